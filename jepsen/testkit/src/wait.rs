//! Waiting for a condition. Tests wait for events; the timeout only turns a hang into a failure.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// How long a test waits for something that must happen, even on a very busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);

const MIN_INTERVAL: Duration = Duration::from_millis(1);
const MAX_INTERVAL: Duration = Duration::from_millis(100);

/// The result of one attempt: `true`, `Some` and `Ok` end the wait.
pub trait Attempt {
    /// What the wait returns.
    type Value;
    /// What is shown if the wait times out.
    type Error;

    /// Whether the attempt succeeded.
    fn into_result(self) -> Result<Self::Value, Self::Error>;
}

impl Attempt for bool {
    type Value = ();
    type Error = ();

    fn into_result(self) -> Result<(), ()> {
        check(self, ())
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;
    type Error = ();

    fn into_result(self) -> Result<T, ()> {
        self.ok_or(())
    }
}

impl<T, E> Attempt for Result<T, E> {
    type Value = T;
    type Error = E;

    fn into_result(self) -> Self {
        self
    }
}

/// Converts a condition into an attempt. `state` is shown if the wait times out.
pub fn check<E>(condition: bool, state: E) -> Result<(), E> {
    if condition { Ok(()) } else { Err(state) }
}

/// Repeats `attempt` until it succeeds, and returns its value. Panics with the last error after [`TIMEOUT`].
#[track_caller]
pub fn eventually<A: Attempt<Error: Debug>>(what: &str, attempt: impl FnMut() -> A) -> A::Value {
    match retry(TIMEOUT, attempt) {
        Ok(value) => value,
        Err(error) => panic!("timed out waiting for {what}: {error:?}"),
    }
}

/// [`eventually`] for async tests.
pub async fn eventually_async<A: Attempt<Error: Debug>>(
    what: &str,
    mut attempt: impl AsyncFnMut() -> A,
) -> A::Value {
    let mut intervals = intervals(TIMEOUT);
    loop {
        let interval = match (attempt().await.into_result(), intervals.next()) {
            (Ok(value), _) => return value,
            (Err(error), None) => panic!("timed out waiting for {what}: {error:?}"),
            (Err(_), Some(interval)) => interval,
        };
        tokio::time::sleep(interval).await;
    }
}

/// Like [`eventually`], but returns the last error after `timeout`.
pub fn retry<A: Attempt>(
    timeout: Duration,
    mut attempt: impl FnMut() -> A,
) -> Result<A::Value, A::Error> {
    let mut intervals = intervals(timeout);
    loop {
        match (attempt().into_result(), intervals.next()) {
            (Err(_), Some(interval)) => std::thread::sleep(interval),
            (result, _) => return result,
        }
    }
}

/// Yields the delays between attempts, each a twentieth of the elapsed time, until `timeout` expires.
fn intervals(timeout: Duration) -> impl Iterator<Item = Duration> {
    let start = Instant::now();
    std::iter::repeat_with(move || start.elapsed())
        .take_while(move |&elapsed| elapsed < timeout)
        .map(|elapsed| (elapsed / 20).clamp(MIN_INTERVAL, MAX_INTERVAL))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_returns_the_first_value_or_the_last_error() {
        let mut attempts = [None, None, Some(3), Some(4)].into_iter();
        assert_eq!(eventually("a value", || attempts.next().unwrap()), 3);
        assert_eq!(
            retry(Duration::ZERO, || check(false, "state")),
            Err("state")
        );
    }
}
