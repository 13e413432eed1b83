//! Assertions that print a line on success and return an error on failure.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use kube::core::Status;

/// How long to wait for an expected condition.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn ensure_true(description: &str, condition: bool) -> Result<()> {
    if !condition {
        bail!("check failed: {description}");
    }
    println!("  ok: {description}");
    Ok(())
}

pub(crate) fn ensure_equal<Found: PartialEq<Expected> + Debug, Expected: Debug>(
    description: &str,
    found: Found,
    expected: Expected,
) -> Result<()> {
    if found != expected {
        bail!("{description}: {found:?}, should be {expected:?}");
    }
    println!("  ok: {description}");
    Ok(())
}

/// Checks that a call failed with the given status code and reason, and returns the Status.
pub(crate) fn ensure_rejected<T: Debug>(
    description: &str,
    outcome: kube::Result<T>,
    code: u16,
    reason: &str,
) -> Result<Status> {
    match outcome {
        Ok(value) => bail!("{description}: succeeded ({value:?}), expected {code} {reason}"),
        Err(kube::Error::Api(status)) => {
            if (status.code, &*status.reason) != (code, reason) {
                bail!("{description}: failed with {status:?}, expected {code} {reason}");
            }
            println!("  ok: {description} is rejected with {code} {reason}");
            Ok(*status)
        }
        Err(other) => bail!("{description}: {other:?}, expected {code} {reason}"),
    }
}

/// Polls `find` until it returns a value.
pub(crate) async fn eventually<T>(
    description: &str,
    mut find: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(found) = find().await? {
            println!("  ok: {description}");
            return Ok(found);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    bail!("timed out after {WAIT_TIMEOUT:?}: {description}")
}

/// Waits until a condition is true.
pub(crate) async fn wait_until(
    description: &str,
    mut condition: impl AsyncFnMut() -> Result<bool>,
) -> Result<()> {
    eventually(description, async || Ok(condition().await?.then_some(()))).await
}

/// Awaits a future with a timeout.
pub(crate) async fn with_timeout<T>(
    description: &str,
    future: impl Future<Output = T>,
) -> Result<T> {
    match tokio::time::timeout(WAIT_TIMEOUT, future).await {
        Ok(result) => {
            println!("  ok: {description}");
            Ok(result)
        }
        Err(_) => bail!("timed out after {WAIT_TIMEOUT:?}: {description}"),
    }
}
