//! Gives an embedded store the same retries as a remote cluster.

use std::sync::Arc;
use std::time::Duration;

use holdfast_api::{Backend, BoxFuture, Request, Response, WatchError, Watcher};
use holdfast_proto::etcd::etcdserverpb::WatchCreateRequest;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::{self, Error, ErrorKind, Outcome};

const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Repeats a request while the store is unavailable, unless that could apply a write twice.
#[derive(Debug)]
pub(crate) struct Retrying(pub(crate) Arc<dyn Backend>);

impl Backend for Retrying {
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async move {
            // It takes as long as the database needs.
            if let Request::Defragment(_) = request {
                return self.0.call(request).await;
            }
            let deadline = Instant::now() + self.request_timeout();
            loop {
                let response = timeout_at(deadline, self.0.call(request.clone())).await;
                match response.map_err(|_| error::timeout())? {
                    Err(error)
                        if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout)
                            && (error.outcome() == Outcome::NotApplied
                                || request.is_idempotent())
                            && Instant::now() + RETRY_DELAY < deadline =>
                    {
                        sleep(RETRY_DELAY).await
                    }
                    response => return response,
                }
            }
        })
    }

    fn watch(
        &self,
        request: WatchCreateRequest,
    ) -> BoxFuture<'_, Result<Box<dyn Watcher>, WatchError>> {
        self.0.watch(request)
    }

    fn request_timeout(&self) -> Duration {
        self.0.request_timeout()
    }
}
