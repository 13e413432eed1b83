//! The deadline of a request: `--request-timeout`, or a shorter `?timeout=`.

use std::pin::Pin;
use std::time::Duration;

use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::strfmt::parse_go_duration;
use tokio::time::{Instant, timeout_at};

use crate::endpoints::{Handler, connect};
use crate::request::info::RequestInfo;
use crate::request::path::Path;

impl Handler {
    /// Returns the deadline of a request. As in upstream, a long-running one has none.
    pub(super) fn deadline(&self, info: &RequestInfo) -> Result<Option<Instant>, Status> {
        let is_connect = matches!(&info.path, Path::Resource(target) if connect::SUBRESOURCES.contains(&&*target.subresource));
        if is_connect || self.is_watch(info) {
            return Ok(None);
        }
        let requested = match info.query.get("timeout") {
            "" => 0,
            text => parse_go_duration(text).ok_or_else(|| {
                Status::bad_request(format!(
                    "invalid timeout specified in the request URL - time: invalid duration {text:?}"
                ))
            })?,
        };
        let mut timeout = self.registry.options.request_timeout;
        if requested > 0 {
            timeout = timeout.min(Duration::from_nanos(requested.unsigned_abs()));
        }
        Ok(info.received_at.checked_add(timeout).map(Instant::from))
    }

    /// Returns whether the response is a stream of events.
    pub(crate) fn is_watch(&self, info: &RequestInfo) -> bool {
        info.verb == "watch"
            || matches!(&info.path, Path::Ui(name) if self.ui.is_long_running(name))
    }
}

/// Runs a handler until its deadline. The error has no `Retry-After`, because client-go would then repeat a write.
pub(crate) async fn enforce<T>(
    deadline: Option<Instant>,
    is_read: bool,
    handler: Pin<&mut impl Future<Output = Result<T, Status>>>,
) -> Result<T, Status> {
    let Some(deadline) = deadline else {
        return handler.await;
    };
    timeout_at(deadline, handler).await.unwrap_or_else(|_| {
        let outcome = if is_read {
            ""
        } else {
            ": the change may or may not have happened"
        };
        let message =
            format!("Timeout: request did not complete within the allotted timeout{outcome}");
        Err(Status::new(Reason::Timeout, message))
    })
}
