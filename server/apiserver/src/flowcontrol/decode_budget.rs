//! Bounds the memory of writes to large objects.
//!
//! A write holds several decoded copies of its object until it is committed, and each can be ten times as large as the
//! stored bytes. The size of the request says nothing about that: a DELETE has no body.

use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::meta::status::{Reason, Status};
use prometheus::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The total stored size that writes may hold in decoded form: two objects of the default maximum size.
const MAX_BYTES: u32 = 3 << 20;

/// Smaller objects are not charged. Flow control bounds how many of them are written concurrently.
const MIN_BYTES: usize = 64 << 10;

const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Hands out [`MAX_BYTES`], first come, first served.
pub(crate) struct DecodeBudget(Arc<Semaphore>);

impl Default for DecodeBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_BYTES as usize)))
    }
}

impl DecodeBudget {
    /// Waits until an object of this stored size may be decoded. `peak` records the highest usage.
    pub(crate) async fn acquire(
        &self,
        bytes: usize,
        peak: &IntGauge,
    ) -> Result<Option<OwnedSemaphorePermit>, Status> {
        if bytes < MIN_BYTES {
            return Ok(None);
        }
        let bytes = u32::try_from(bytes).map_or(MAX_BYTES, |bytes| bytes.min(MAX_BYTES));
        let acquired = tokio::time::timeout(WAIT_TIMEOUT, self.0.clone().acquire_many_owned(bytes));
        let Ok(Ok(permit)) = Box::pin(acquired).await else {
            let message = "too many writes to large objects, please try again later";
            return Err(Status::new(Reason::TooManyRequests, message).with_retry_after(1));
        };
        let available = i64::try_from(self.0.available_permits()).unwrap_or(0);
        peak.set(peak.get().max(i64::from(MAX_BYTES) - available));
        Ok(Some(permit))
    }
}
