//! Coalesces the frames that an HTTP/2 connection writes during one poll of its task into a single write.
//!
//! h2 writes and flushes each frame of 256 bytes or more separately. That costs a system call, a TLS record and a
//! client wake-up for every response and every event. No timer is involved: the buffer is flushed when the poll
//! returns.

use std::future::{Future, poll_fn};
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The maximum buffer size. Writes larger than half of it bypass the buffer.
const MAX_BUFFER_BYTES: usize = 32 * 1024;

/// A stream that buffers small writes until the current poll returns. Use it only within [`Coalescing::run`].
pub(super) struct Coalescing<S>(Arc<Mutex<State<S>>>);

struct State<S> {
    stream: S,
    buffer: Vec<u8>,
    /// How much of the buffer has been written to the stream.
    written: usize,
    /// Whether anything was written since the last flush.
    is_unflushed: bool,
}

impl<S: AsyncWrite + Unpin> State<S> {
    fn write_buffer(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.buffer.len() {
            let rest = &self.buffer[self.written..];
            match ready!(Pin::new(&mut self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        // An idle connection keeps no buffer.
        (self.buffer, self.written) = (Vec::new(), 0);
        Poll::Ready(Ok(()))
    }

    fn send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_unflushed {
            ready!(self.write_buffer(context))?;
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            self.is_unflushed = false;
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> Coalescing<S> {
    /// Runs the future that `build` creates from the stream, and flushes its writes after each poll.
    pub(super) async fn run<F: Future>(
        stream: S,
        build: impl FnOnce(Self) -> F,
    ) -> io::Result<F::Output> {
        let state = Arc::new(Mutex::new(State {
            stream,
            buffer: Vec::new(),
            written: 0,
            is_unflushed: false,
        }));
        let mut task = pin!(build(Self(state.clone())));
        poll_fn(|context| {
            // Flush the remainder of the last poll first: the future may exhaust the task's cooperative budget again.
            let _ = state.lock().send(context)?;
            let done = task.as_mut().poll(context);
            let sent = state.lock().send(context);
            // A future that completes normally has shut the stream down, which flushed everything.
            if done.is_pending() {
                let _ = sent?;
            }
            done.map(Ok)
        })
        .await
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Coalescing<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Coalescing<S> {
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
        chunks: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let state = &mut *self.0.lock();
        let length: usize = chunks.iter().map(|chunk| chunk.len()).sum();
        let is_long = length > MAX_BUFFER_BYTES / 2;
        if is_long || state.buffer.len() + length > MAX_BUFFER_BYTES {
            ready!(state.write_buffer(context))?;
        }
        state.is_unflushed = true;
        if is_long {
            return Pin::new(&mut state.stream).poll_write_vectored(context, chunks);
        }
        // Allocate exactly for a single response, and the full buffer once a second one follows.
        let additional = match state.buffer.len() {
            0 => length,
            buffer => MAX_BUFFER_BYTES - buffer,
        };
        state.buffer.reserve_exact(additional);
        for chunk in chunks {
            state.buffer.extend_from_slice(chunk);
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
    async fn writes_of_one_poll_are_sent_together() {
        let (local, mut remote) = duplex(1024);
        let task = async |mut stream: Coalescing<_>| {
            let mut seen = [0; 8];
            for text in [b"ab", b"cd"] {
                stream.write_all(text).await.unwrap();
                stream.flush().await.unwrap();
                assert!(remote.read(&mut seen).now_or_never().is_none());
            }
            assert_eq!(remote.read(&mut seen).await.unwrap(), 4);
        };
        Coalescing::run(local, task).await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_reader_gets_short_and_long_writes_in_their_order() {
        let (local, mut remote) = duplex(700);
        let lengths = [
            1,
            300,
            MAX_BUFFER_BYTES / 2,
            MAX_BUFFER_BYTES / 2,
            9,
            MAX_BUFFER_BYTES / 2 + 1,
            5,
            3 * MAX_BUFFER_BYTES,
            2,
        ];
        let chunks: Vec<_> = (0u8..)
            .zip(lengths)
            .map(|(byte, length)| vec![byte; length])
            .collect();
        let task = async |mut stream: Coalescing<_>| {
            for chunk in &chunks {
                stream.write_all(chunk).await.unwrap();
            }
            stream.shutdown().await.unwrap();
        };
        let mut seen = Vec::new();
        let (ran, read) = tokio::join!(Coalescing::run(local, task), remote.read_to_end(&mut seen));
        assert!(ran.is_ok() && read.is_ok() && seen == chunks.concat());
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_blocks_the_writer() {
        let (local, _far) = duplex(100);
        let mut written = 0;
        let task = async |mut stream: Coalescing<_>| {
            while written < 10 * MAX_BUFFER_BYTES {
                written += stream.write(&[0; 100]).await.unwrap();
            }
        };
        let ran =
            tokio::time::timeout(Duration::from_millis(50), Coalescing::run(local, task)).await;
        assert!(ran.is_err() && written <= MAX_BUFFER_BYTES + 100);
    }

    #[tokio::test]
    async fn the_task_ends_on_a_write_error() {
        let (local, _) = duplex(100);
        let task = async |mut stream: Coalescing<_>| {
            stream.write_all(b"a").await.unwrap();
            std::future::pending::<()>().await;
        };
        assert!(Coalescing::run(local, task).await.is_err());
    }
}
