//! Gathers the frames that an HTTP/2 connection writes in one turn of its task, and sends them together.
//!
//! The library writes and flushes each frame of 256 bytes or more on its own. That is a system call, a TLS record and a
//! wake-up of the client for every answer and every event. Nothing waits for a timer here: the bytes leave when the turn ends.

use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most bytes that are gathered. Writes of more than half of this are not copied.
const MOST: usize = 32 * 1024;

/// A stream whose short writes wait until the end of the turn. Use it only within [`Gathering::run`].
pub(super) struct Gathering<S>(Arc<Mutex<State<S>>>);

struct State<S> {
    stream: S,
    gathered: Vec<u8>,
    /// How much of that the stream has taken.
    taken: usize,
    /// Whether anything was written since the last flush.
    is_unflushed: bool,
}

impl<S: AsyncWrite + Unpin> State<S> {
    fn pass_on(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.taken < self.gathered.len() {
            let rest = &self.gathered[self.taken..];
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.taken += count,
            }
        }
        // An idle connection keeps no buffer.
        (self.gathered, self.taken) = (Vec::new(), 0);
        Poll::Ready(Ok(()))
    }

    fn send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_unflushed {
            ready!(self.pass_on(context))?;
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.is_unflushed = false;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Gathering<S> {
    /// Runs the work that `make` makes of a stream, and sends what it has written after each of its turns.
    pub(super) async fn run<F: Future>(
        stream: S,
        make: impl FnOnce(Self) -> F,
    ) -> io::Result<F::Output> {
        let state = Arc::new(Mutex::new(State {
            stream,
            gathered: Vec::new(),
            taken: 0,
            is_unflushed: false,
        }));
        let mut work = pin!(make(Self(state.clone())));
        poll_fn(|context| {
            // What is left from the last turn comes first: the work may use up the task's budget again.
            let _ = state.lock().send(context)?;
            let done = work.as_mut().poll(context);
            let sent = state.lock().send(context);
            // Work that ends in order has shut the stream down, and so has sent everything.
            if done.is_pending() {
                let _ = sent?;
            }
            done.map(Ok)
        })
        .await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Gathering<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Gathering<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let state = &mut *self.0.lock();
        let length: usize = pieces.iter().map(|piece| piece.len()).sum();
        let is_long = length > MOST / 2;
        if is_long || state.gathered.len() + length > MOST {
            ready!(state.pass_on(context))?;
        }
        state.is_unflushed = true;
        if is_long {
            return Pin::new(&mut state.stream).poll_write_vectored(context, pieces);
        }
        // One answer gets the room that it needs, and several get all of it.
        let room = match state.gathered.len() {
            0 => length,
            gathered => MOST - gathered,
        };
        state.gathered.reserve_exact(room);
        for piece in pieces {
            state.gathered.extend_from_slice(piece);
        }
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.lock();
        ready!(state.send(context))?;
        Pin::new(&mut state.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn the_writes_of_a_turn_leave_together_when_it_ends() {
        let (near, mut far) = duplex(1024);
        let work = async |mut stream: Gathering<_>| {
            let mut seen = [0; 8];
            for text in [b"ab", b"cd"] {
                stream.write_all(text).await.unwrap();
                stream.flush().await.unwrap();
                assert!(far.read(&mut seen).now_or_never().is_none());
            }
            assert_eq!(far.read(&mut seen).await.unwrap(), 4);
        };
        Gathering::run(near, work).await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_reader_gets_short_and_long_writes_in_their_order() {
        let (near, mut far) = duplex(700);
        let lengths = [1, 300, MOST / 2, MOST / 2, 9, MOST / 2 + 1, 5, 3 * MOST, 2];
        let pieces: Vec<_> = (0u8..)
            .zip(lengths)
            .map(|(byte, length)| vec![byte; length])
            .collect();
        let work = async |mut stream: Gathering<_>| {
            for piece in &pieces {
                stream.write_all(piece).await.unwrap();
            }
            stream.shutdown().await.unwrap();
        };
        let mut seen = Vec::new();
        let (ran, read) = tokio::join!(Gathering::run(near, work), far.read_to_end(&mut seen));
        assert!(ran.is_ok() && read.is_ok() && seen == pieces.concat());
    }

    #[tokio::test]
    async fn a_client_that_reads_nothing_stops_the_writer() {
        let (near, _far) = duplex(100);
        let mut written = 0;
        let work = async |mut stream: Gathering<_>| {
            while written < 10 * MOST {
                written += stream.write(&[0; 100]).await.unwrap();
            }
        };
        let ran = tokio::time::timeout(Duration::from_millis(50), Gathering::run(near, work)).await;
        assert!(ran.is_err() && written <= MOST + 100);
    }

    #[tokio::test]
    async fn the_work_ends_when_its_bytes_cannot_be_sent() {
        let (near, _) = duplex(100);
        let work = async |mut stream: Gathering<_>| {
            stream.write_all(b"a").await.unwrap();
            std::future::pending::<()>().await;
        };
        assert!(Gathering::run(near, work).await.is_err());
    }
}
