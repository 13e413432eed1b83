//! Cancels streams at the client's deadline and, if they require a leader, when the member is cut off.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use tokio::sync::watch;

use super::{Status, status};

/// A response stream that fails when `end` completes.
pub(crate) struct Cancellable<S> {
    chunks: S,
    end: Pin<Box<dyn Future<Output = Status> + Send>>,
}

impl<S> Cancellable<S> {
    /// Cancels `chunks` after `timeout`, or when `cut_off` is true. Must be called on the connection's runtime.
    pub(crate) fn new(
        chunks: S,
        timeout: Option<Duration>,
        cut_off: Option<watch::Receiver<bool>>,
    ) -> Self {
        let leader_lost = async move {
            // If the sender was dropped, the service is shutting down and the stream is about to end anyway.
            if let Some(mut cut_off) = cut_off
                && cut_off.wait_for(|is_cut_off| *is_cut_off).await.is_ok()
            {
                return status::NO_LEADER;
            }
            std::future::pending().await
        };
        let end = async move {
            match timeout {
                Some(timeout) => tokio::time::timeout(timeout, leader_lost)
                    .await
                    .unwrap_or(status::DEADLINE_EXCEEDED),
                None => leader_lost.await,
            }
        };
        Self {
            chunks,
            end: Box::pin(end),
        }
    }
}

impl<S> Stream for Cancellable<S>
where
    S: Stream<Item = Result<Bytes, Status>> + Unpin,
{
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        match this.end.as_mut().poll(context) {
            Poll::Ready(status) => Poll::Ready(Some(Err(status))),
            Poll::Pending => Pin::new(&mut this.chunks).poll_next(context),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt as _, stream};
    use tonic::Code;

    use super::*;

    /// A response stream that never yields.
    type PendingStream = stream::Pending<Result<Bytes, Status>>;

    /// Returns the code and message that end the stream, or `None` if it stays open.
    async fn end(mut chunks: Cancellable<PendingStream>) -> Option<(Code, String)> {
        let end = tokio::time::timeout(Duration::from_millis(200), chunks.next()).await;
        let status = end.ok()?.unwrap().unwrap_err();
        Some((status.code(), status.message().to_owned()))
    }

    #[tokio::test]
    async fn leader_loss_cancels_only_require_leader_streams_and_deadlines_cancel_any() {
        let cut_off = watch::Sender::new(false);
        let (short, long) = (Duration::from_millis(1), Duration::from_secs(600));
        let streams = [
            Cancellable::new(stream::pending(), None, Some(cut_off.subscribe())),
            Cancellable::new(stream::pending(), Some(long), Some(cut_off.subscribe())),
            Cancellable::new(stream::pending(), None, None),
            Cancellable::new(stream::pending(), Some(short), None),
        ];
        cut_off.send_replace(true);
        let status = |code, message: &str| Some((code, message.to_owned()));
        let leader_lost = status(Code::Unavailable, "etcdserver: no leader");
        let deadline = status(Code::DeadlineExceeded, "context deadline exceeded");
        for (stream, expected) in
            streams
                .into_iter()
                .zip([leader_lost.clone(), leader_lost, None, deadline])
        {
            assert_eq!(end(stream).await, expected);
        }
    }
}
