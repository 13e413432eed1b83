//! Shares a shard among clients, however many connections each has.
//!
//! A task waits behind all connections that are ready, and no limit applies to a request before its task runs. A few KiB
//! of compressed headers take milliseconds to decode, and a hundred times as much memory. So after a client has sent a
//! certain amount, its connections queue, and the other tasks of the shard run before the next few are read.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use super::client::{Client, ClientId};

/// How much a queued connection may read in its turn, and how many get a turn before the other tasks run.
const TURN_BYTES: usize = 16 * 1024;
const TURNS_PER_ROUND: usize = 16;

/// A connection counts as anonymous once it has sent this much without getting a client.
const NEW_CONNECTION_BYTES: usize = 4096;

/// The queues of a shard: one for new connections, one for anonymous ones, and those of authenticated clients.
pub(super) struct FairQueues(Box<[Mutex<Queue>]>);

#[derive(Default)]
struct Queue {
    /// The bytes read since the queue was last drained.
    read: usize,
    waiting: VecDeque<oneshot::Sender<()>>,
}

impl FairQueues {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(
            (0..2 + ClientId::BUCKETS)
                .map(|_| Mutex::default())
                .collect(),
        ))
    }

    /// Returns the turn that a connection has to wait for, if any.
    fn enqueue(self: &Arc<Self>, index: usize) -> Option<oneshot::Receiver<()>> {
        let mut queue = self.0[index].lock();
        if queue.read < TURNS_PER_ROUND * TURN_BYTES {
            return None;
        }
        if queue.waiting.is_empty() {
            tokio::spawn(self.clone().drain(index));
        }
        let (sender, turn) = oneshot::channel();
        queue.waiting.push_back(sender);
        Some(turn)
    }

    /// Hands out turns until the queue is empty. It never waits for a connection, which may have stopped reading.
    async fn drain(self: Arc<Self>, index: usize) {
        loop {
            tokio::task::yield_now().await;
            let mut queue = self.0[index].lock();
            let count = queue.waiting.len().min(TURNS_PER_ROUND);
            for turn in queue.waiting.drain(..count) {
                // The connection may have been closed.
                let _ = turn.send(());
            }
            if queue.waiting.is_empty() {
                queue.read = 0;
                return;
            }
        }
    }
}

/// A socket whose reads wait in the queue of its client. It lies below TLS, whose records also take time.
pub(super) struct FairStream<S> {
    stream: S,
    /// `None` during the handshake, which does not run on the shard.
    reader: Option<Reader>,
}

struct Reader {
    queues: Arc<FairQueues>,
    client: Client,
    total_bytes: usize,
    /// The queue that the connection waits in, and its turn. It changes the queue when it gets a client.
    turn: Option<(usize, oneshot::Receiver<()>)>,
    /// What remains of the current turn.
    turn_bytes: usize,
}

impl Reader {
    fn queue_index(&self) -> usize {
        match self.client.id() {
            ClientId::UNKNOWN if self.total_bytes < NEW_CONNECTION_BYTES => 0,
            client => client.bucket().map_or(1, |bucket| 2 + bucket),
        }
    }
}

impl<S> FairStream<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            reader: None,
        }
    }

    /// Makes further reads wait in `queues`.
    pub(super) fn join(&mut self, queues: Arc<FairQueues>, client: Client) {
        self.reader = Some(Reader {
            queues,
            client,
            total_bytes: 0,
            turn: None,
            turn_bytes: 0,
        });
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FairStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { stream, reader } = self.get_mut();
        let Some(reader) = reader else {
            return Pin::new(stream).poll_read(context, buffer);
        };
        let index = reader.queue_index();
        if reader.turn_bytes == 0
            && reader
                .turn
                .as_ref()
                .is_none_or(|(queue, _)| *queue != index)
        {
            reader.turn = reader.queues.enqueue(index).map(|turn| (index, turn));
        }
        if let Some((_, turn)) = &mut reader.turn {
            // An error means that the shard is stopping.
            let _ = ready!(Pin::new(turn).poll(context));
            (reader.turn, reader.turn_bytes) = (
                None,
                if index == 0 {
                    NEW_CONNECTION_BYTES
                } else {
                    TURN_BYTES
                },
            );
        }
        // A turn ends when there is nothing to read. Otherwise, connections could save theirs for one burst.
        let (turn_bytes, before) = (
            std::mem::take(&mut reader.turn_bytes),
            buffer.filled().len(),
        );
        ready!(Pin::new(stream).poll_read(context, buffer))?;
        let count = buffer.filled().len() - before;
        reader.turn_bytes = turn_bytes.saturating_sub(count);
        reader.total_bytes = reader.total_bytes.saturating_add(count);
        let read = &mut reader.queues.0[index].lock().read;
        *read = read.saturating_add(count);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FairStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        chunks: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, chunks)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, Repeat, repeat};

    use super::*;

    const ROUND_BYTES: usize = TURNS_PER_ROUND * TURN_BYTES;

    fn connect(queues: &Arc<FairQueues>, client: &Client) -> FairStream<Repeat> {
        let mut stream = FairStream::new(repeat(0));
        stream.join(queues.clone(), client.clone());
        stream
    }

    async fn read(stream: &mut FairStream<Repeat>, bytes: usize) {
        for _ in 0..bytes / 4096 {
            stream.read_exact(&mut [0; 4096]).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_client_with_many_connections_does_not_crowd_out_one_with_a_single_connection() {
        let (queues, flooded) = (FairQueues::new(), Arc::new(AtomicUsize::new(0)));
        let [flooder, user] = [(); 2].map(|()| Client::default());
        flooder.set_anonymous();
        user.set_authenticated("alice");
        for _ in 0..2000 {
            let (mut stream, flooded) = (connect(&queues, &flooder), flooded.clone());
            tokio::spawn(async move {
                loop {
                    read(&mut stream, 4096).await;
                    flooded.fetch_add(4096, Ordering::Relaxed);
                }
            });
        }
        let mut stream = connect(&queues, &user);
        tokio::spawn(async move { read(&mut stream, 10 * ROUND_BYTES).await })
            .await
            .unwrap();
        assert!(
            flooded.load(Ordering::Relaxed) < 40 * ROUND_BYTES,
            "{flooded:?}"
        );
    }

    #[tokio::test]
    async fn connections_that_never_take_their_turn_do_not_block_the_queue() {
        let (queues, client) = (FairQueues::new(), Client::default());
        client.set_anonymous();
        let mut stream = connect(&queues, &client);
        read(&mut stream, ROUND_BYTES).await;
        let mut stalled: Vec<_> = (0..100).map(|_| connect(&queues, &client)).collect();
        for stream in &mut stalled {
            assert!(stream.read_u8().now_or_never().is_none());
        }
        read(&mut stream, 2 * ROUND_BYTES).await;
    }
}
