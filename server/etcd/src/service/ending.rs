//! Ends streams: at the client's deadline, and, if they asked for a leader, when there has been none for long.
//!
//! Opening a stream again costs more than repeating a request. So an open stream is cut only when this member has found
//! no leader three times in a row, one election timeout apart, as in etcd.

use std::pin::Pin;
use std::sync::Weak;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use tokio::sync::watch;

use super::Service;
use super::error::{self, Status};

/// How often in a row no leader is found before streams are cut.
const LOOKS: u32 = 3;

/// Cuts the streams that asked for a leader. There is one for each service.
pub(super) struct Cuts(watch::Sender<()>);

impl Default for Cuts {
    fn default() -> Self {
        Self(watch::Sender::new(()))
    }
}

/// Pieces of an answer that end when `end` is ready.
pub(super) struct Ending<S> {
    pieces: S,
    end: Pin<Box<dyn Future<Output = Status> + Send>>,
}

impl<S> Ending<S> {
    /// Ends `pieces` after `timeout`, and at the next cut if it needs a leader. Called where its connection runs.
    pub(super) fn new(
        pieces: S,
        timeout: Option<Duration>,
        cuts: &Cuts,
        needs_leader: bool,
    ) -> Self {
        let cut = needs_leader.then(|| cuts.0.subscribe());
        let cut = async move {
            // Without a sender, the service is gone, and the stream is about to end anyway.
            if let Some(mut cut) = cut
                && cut.changed().await.is_ok()
            {
                return error::NO_LEADER;
            }
            std::future::pending().await
        };
        let end = async move {
            match timeout {
                Some(timeout) => tokio::time::timeout(timeout, cut)
                    .await
                    .unwrap_or(error::DEADLINE_EXCEEDED),
                None => cut.await,
            }
        };
        Self {
            pieces,
            end: Box::pin(end),
        }
    }
}

impl<S> Stream for Ending<S>
where
    S: Stream<Item = Result<Bytes, Status>> + Unpin,
{
    type Item = Result<Bytes, Status>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        match this.end.as_mut().poll(context) {
            Poll::Ready(status) => Poll::Ready(Some(Err(status))),
            Poll::Pending => Pin::new(&mut this.pieces).poll_next(context),
        }
    }
}

/// Looks after the leader, and cuts streams when there has been none for long. Ends with the service.
pub(super) async fn look_after_leader(service: Weak<Service>, election_timeout: Duration) {
    let mut missing = 0;
    loop {
        tokio::time::sleep(election_timeout).await;
        let Some(service) = service.upgrade() else {
            return;
        };
        if service.node.status().has_leader {
            missing = 0;
            continue;
        }
        missing += 1;
        if missing >= LOOKS {
            service.cuts.0.send_replace(());
        }
        if missing == LOOKS {
            tracing::warn!(
                "no leader for three election timeouts: ending the streams that need a leader"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt as _, stream};
    use tonic::Code;

    use super::*;

    /// An answer that has nothing to say and never ends.
    type Silent = stream::Pending<Result<Bytes, Status>>;

    /// Code and text of the end; nothing if it does not come.
    async fn end(mut pieces: Ending<Silent>) -> Option<(Code, String)> {
        let end = tokio::time::timeout(Duration::from_millis(200), pieces.next()).await;
        let status = end.ok()?.unwrap().unwrap_err();
        Some((status.code(), status.text().to_owned()))
    }

    #[tokio::test]
    async fn a_cut_ends_only_streams_that_need_a_leader_and_a_deadline_ends_any() {
        let cuts = Cuts::default();
        let (soon, late) = (Duration::from_millis(1), Duration::from_secs(600));
        let answers = [
            Ending::new(stream::pending(), None, &cuts, true),
            Ending::new(stream::pending(), Some(late), &cuts, true),
            Ending::new(stream::pending(), None, &cuts, false),
            Ending::new(stream::pending(), Some(soon), &cuts, false),
        ];
        cuts.0.send_replace(());
        let told = |code, text: &str| Some((code, text.to_owned()));
        let cut = told(Code::Unavailable, "etcdserver: no leader");
        let deadline = told(Code::DeadlineExceeded, "context deadline exceeded");
        for (answer, expected) in answers.into_iter().zip([cut.clone(), cut, None, deadline]) {
            assert_eq!(end(answer).await, expected);
        }
        // A cut ends only streams that are open.
        assert_eq!(
            end(Ending::new(stream::pending(), None, &cuts, true)).await,
            None
        );
    }
}
