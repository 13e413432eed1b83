//! Buffers a connection's reads and writes, because a system call costs more than processing a response.

use std::io::Result;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufStream, ReadBuf};

/// Large enough for what a server sends while the previous chunk is processed, even during a long list.
const READ_BYTES: usize = 64 * 1024;
/// The size of `h2`'s own write buffer.
const WRITE_BYTES: usize = 16 * 1024;

/// A buffer between `h2` and the socket. `h2` reads one frame at a time, and on a transport with vectored writes it
/// writes each request of 256 bytes or more separately. This wrapper does not support vectored writes, so `h2` copies
/// requests below a kilobyte into one buffer and writes those that are ready together.
pub(super) struct Buffered<S>(BufStream<S>);

impl<S: AsyncRead + AsyncWrite> Buffered<S> {
    pub(super) fn new(stream: S) -> Buffered<S> {
        Buffered(BufStream::with_capacity(READ_BYTES, WRITE_BYTES, stream))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Buffered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Buffered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{IoSlice, Result};
    use std::pin::Pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Poll};

    use bytes::Bytes;
    use http::{Request, Response};
    use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
    use tokio::task::JoinSet;

    use crate::wire::client::open;

    const RESPONSE_BYTES: usize = 1 << 20;

    /// Counts the reads and writes that would be system calls on a socket.
    struct Counted {
        stream: DuplexStream,
        reads: Arc<AtomicUsize>,
        writes: Arc<AtomicUsize>,
    }

    impl AsyncRead for Counted {
        fn poll_read(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            buffer: &mut ReadBuf<'_>,
        ) -> Poll<Result<()>> {
            self.reads.fetch_add(1, Ordering::Relaxed);
            Pin::new(&mut self.stream).poll_read(context, buffer)
        }
    }

    impl AsyncWrite for Counted {
        fn poll_write(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<Result<usize>> {
            self.writes.fetch_add(1, Ordering::Relaxed);
            Pin::new(&mut self.stream).poll_write(context, bytes)
        }

        fn poll_write_vectored(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            buffers: &[IoSlice<'_>],
        ) -> Poll<Result<usize>> {
            self.writes.fetch_add(1, Ordering::Relaxed);
            Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
        }

        fn is_write_vectored(&self) -> bool {
            true
        }

        fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
            Pin::new(&mut self.stream).poll_flush(context)
        }

        fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
            Pin::new(&mut self.stream).poll_shutdown(context)
        }
    }

    /// Responds to each complete request with [`RESPONSE_BYTES`] bytes.
    async fn serve(stream: DuplexStream) {
        let mut connection = h2::server::handshake(stream).await.unwrap();
        while let Some(Ok((mut request, mut respond))) = connection.accept().await {
            tokio::spawn(async move {
                while let Some(chunk) = request.body_mut().data().await {
                    chunk.unwrap();
                }
                let mut response = respond.send_response(Response::new(()), false).unwrap();
                let bytes = Bytes::from(vec![7_u8; RESPONSE_BYTES]);
                response.send_data(bytes, true).unwrap();
            });
        }
    }

    /// Sends `requests` concurrent requests with bodies of `bytes` bytes, and returns the number of reads and writes.
    async fn count(requests: usize, bytes: usize) -> (usize, usize) {
        let (stream, other_end) = tokio::io::duplex(RESPONSE_BYTES);
        tokio::spawn(serve(other_end));
        let (reads, writes) = (Arc::default(), Arc::default());
        let counted = Counted {
            stream,
            reads: Arc::clone(&reads),
            writes: Arc::clone(&writes),
        };
        let channel = open(counted, 1 << 24).await.unwrap();
        let mut calls = JoinSet::new();
        for _ in 0..requests {
            let mut channel = channel.clone();
            calls.spawn(async move {
                let head = Request::post("http://server/").body(()).unwrap();
                let mut response = channel
                    .send_http(head, vec![1_u8; bytes].into())
                    .await
                    .unwrap();
                let mut length = 0;
                while let Some(chunk) = response.next().await.unwrap() {
                    length += chunk.len();
                }
                length
            });
        }
        assert_eq!(calls.join_all().await, vec![RESPONSE_BYTES; requests]);
        (
            reads.load(Ordering::Relaxed),
            writes.load(Ordering::Relaxed),
        )
    }

    #[tokio::test]
    async fn requests_that_are_ready_together_are_written_together() {
        let (one, many) = (count(1, 300).await.1, count(40, 300).await.1);
        assert!(many <= one + 20, "{many} writes, for one request {one}");
    }

    #[tokio::test]
    async fn a_long_response_is_read_in_large_chunks() {
        let reads = count(1, 300).await.0;
        assert!(reads <= 40, "{reads}");
    }
}
