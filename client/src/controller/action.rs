//! What follows a reconcile.

use std::error::Error as StdError;
use std::time::Duration;

/// When to reconcile a name again. A change to its desired state, or a trigger, always does so at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[must_use]
pub struct Action(pub(super) Requeue);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Requeue {
    Never,
    After(Duration),
    WithBackoff,
}

impl Action {
    /// Waits for a change, or for the [resync period](super::Controller::resync_period).
    pub const fn await_change() -> Action {
        Action(Requeue::Never)
    }

    /// Reconciles again after `delay`.
    pub const fn requeue(delay: Duration) -> Action {
        Action(Requeue::After(delay))
    }

    /// Reconciles again after a delay that starts at 200 ms and doubles each time, up to one minute.
    pub const fn requeue_with_backoff() -> Action {
        Action(Requeue::WithBackoff)
    }
}

/// A failed reconcile, as passed to the [error policy](super::Controller::error_policy).
#[derive(Debug)]
pub struct Failure {
    pub(super) name: String,
    pub(super) error: Box<dyn StdError + Send + Sync>,
    pub(super) is_panic: bool,
    pub(super) attempts: u32,
}

impl Failure {
    /// The name of the object.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// What the reconcile function returned; use `downcast_ref` to get your type, unless it was wrapped in an
    /// `anyhow::Error`, which hides it. For a stored value that cannot be
    /// deserialized it is an [`Error`](crate::Error), and for a panic it has the panic's message.
    pub fn error(&self) -> &(dyn StdError + Send + Sync + 'static) {
        &*self.error
    }

    /// Returns whether the reconcile function panicked.
    pub fn is_panic(&self) -> bool {
        self.is_panic
    }

    /// The number of attempts since the last success or change, including this one.
    pub fn attempts(&self) -> u32 {
        self.attempts
    }
}
