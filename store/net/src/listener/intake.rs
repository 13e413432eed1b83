//! Keeps the HTTP/2 connections of a shard from decoding requests faster than their tasks start.
//!
//! A task waits behind all connections that are ready, and no limit applies to its request until it runs. A few KiB of
//! compressed headers or trailers take a hundred times as much memory.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

/// Connections are not polled while more requests than this have not started.
const MAX_UNSTARTED: usize = 512;

/// Counts the requests of a shard that have not started.
#[derive(Default)]
pub(super) struct Intake(Arc<()>);

impl Intake {
    /// Counts a request until the result is dropped.
    pub(super) fn enter(&self) -> Arc<()> {
        self.0.clone()
    }

    /// Runs a connection. It yields to the requests whenever too many wait.
    pub(super) async fn run<F: Future>(&self, mut connection: Pin<&mut F>) -> F::Output {
        std::future::poll_fn(|context| {
            if Arc::strong_count(&self.0) > MAX_UNSTARTED {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            connection.as_mut().poll(context)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn requests_start_before_further_connections_are_read() {
        const STREAMS: usize = 100;
        let (intake, mut connections) = (Arc::<Intake>::default(), tokio::task::JoinSet::new());
        for intake in vec![intake; 50] {
            connections.spawn(async move {
                let connection = pin!(async {
                    for request in [(); STREAMS].map(|()| intake.enter()) {
                        tokio::spawn(async { drop(request) });
                    }
                    Arc::strong_count(&intake.0)
                });
                intake.run(connection).await
            });
        }
        assert!(
            connections
                .join_all()
                .await
                .iter()
                .all(|&unstarted| unstarted <= MAX_UNSTARTED + STREAMS)
        );
    }
}
