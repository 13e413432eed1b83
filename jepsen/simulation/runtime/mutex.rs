//! An async mutex that wraps the one from futures-util, which needs no runtime and has a `Send` guard.

use futures_util::lock;
use openraft_rt::OptionalSend;

/// The mutex of the simulated runtime.
#[derive(Debug)]
pub(crate) struct SimMutex<T>(lock::Mutex<T>);

impl<T: OptionalSend + 'static> openraft_rt::Mutex<T> for SimMutex<T> {
    type Guard<'a> = lock::MutexGuard<'a, T>;

    fn new(value: T) -> Self {
        SimMutex(lock::Mutex::new(value))
    }

    async fn lock(&self) -> Self::Guard<'_> {
        self.0.lock().await
    }
}
