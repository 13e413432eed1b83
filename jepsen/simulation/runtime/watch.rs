//! A multi-consumer channel that only retains the latest value.

use std::future::poll_fn;
use std::ops::Deref;
use std::sync::Arc;
use std::task::{Poll, Waker};

use openraft_rt::watch::{RecvError, SendError};
use openraft_rt::{OptionalSend, OptionalSync, WatchReceiver, WatchSender};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

/// The watch channel of the simulated runtime.
#[derive(Debug)]
pub(crate) struct SimWatch;

#[derive(Debug)]
struct State {
    version: u64,
    senders: usize,
    receivers: usize,
    waiting: Vec<Waker>,
}

#[derive(Debug)]
struct Channel<T> {
    value: RwLock<T>,
    state: Mutex<State>,
}

impl<T> Channel<T> {
    /// Increments the version and wakes the receivers in FIFO order.
    fn changed(&self) {
        let waiting = {
            let mut state = self.state.lock();
            state.version += 1;
            std::mem::take(&mut state.waiting)
        };
        for waker in waiting {
            waker.wake();
        }
    }

    /// Uses a recursive read lock, because one thread may hold two borrows while a writer waits.
    fn borrow(&self) -> WatchRef<'_, T> {
        WatchRef(self.value.read_recursive())
    }
}

/// The value of a watch channel, borrowed.
#[derive(Debug)]
pub(crate) struct WatchRef<'a, T>(RwLockReadGuard<'a, T>);

impl<T> Deref for WatchRef<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// The sending half.
#[derive(Debug)]
pub(crate) struct SimWatchSender<T>(Arc<Channel<T>>);

/// The receiving half. It tracks the last version that it has seen.
#[derive(Debug)]
pub(crate) struct SimWatchReceiver<T> {
    channel: Arc<Channel<T>>,
    seen: u64,
}

impl<T> Clone for SimWatchSender<T> {
    fn clone(&self) -> Self {
        self.0.state.lock().senders += 1;
        SimWatchSender(Arc::clone(&self.0))
    }
}

impl<T> Drop for SimWatchSender<T> {
    fn drop(&mut self) {
        let waiting = {
            let mut state = self.0.state.lock();
            state.senders -= 1;
            if state.senders > 0 {
                return;
            }
            std::mem::take(&mut state.waiting)
        };
        for waker in waiting {
            waker.wake();
        }
    }
}

impl<T> Clone for SimWatchReceiver<T> {
    fn clone(&self) -> Self {
        self.channel.state.lock().receivers += 1;
        SimWatchReceiver {
            channel: Arc::clone(&self.channel),
            seen: self.seen,
        }
    }
}

impl<T> Drop for SimWatchReceiver<T> {
    fn drop(&mut self) {
        self.channel.state.lock().receivers -= 1;
    }
}

impl openraft_rt::Watch for SimWatch {
    type Sender<T: OptionalSend + OptionalSync> = SimWatchSender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = SimWatchReceiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = WatchRef<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(
        value: T,
    ) -> (SimWatchSender<T>, SimWatchReceiver<T>) {
        let channel = Arc::new(Channel {
            value: RwLock::new(value),
            state: Mutex::new(State {
                version: 0,
                senders: 1,
                receivers: 1,
                waiting: Vec::new(),
            }),
        });
        let receiver = SimWatchReceiver {
            channel: Arc::clone(&channel),
            seen: 0,
        };
        (SimWatchSender(channel), receiver)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<SimWatch, T> for SimWatchSender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.state.lock().receivers == 0 {
            return Err(SendError(value));
        }
        let before = std::mem::replace(&mut *self.0.value.write(), value);
        self.0.changed();
        drop(before);
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let is_modified = modify(&mut self.0.value.write());
        if is_modified {
            self.0.changed();
        }
        is_modified
    }

    fn borrow_watched(&self) -> WatchRef<'_, T> {
        self.0.borrow()
    }

    fn subscribe(&self) -> SimWatchReceiver<T> {
        let mut state = self.0.state.lock();
        state.receivers += 1;
        SimWatchReceiver {
            channel: Arc::clone(&self.0),
            seen: state.version,
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<SimWatch, T> for SimWatchReceiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        let channel = &self.channel;
        let seen = &mut self.seen;
        poll_fn(|cx| {
            let mut state = channel.state.lock();
            if state.version != *seen {
                *seen = state.version;
                return Poll::Ready(Ok(()));
            }
            if state.senders == 0 {
                return Poll::Ready(Err(RecvError(())));
            }
            // A receiver that is polled again by a select must not be registered twice.
            if !state.waiting.iter().any(|held| held.will_wake(cx.waker())) {
                state.waiting.push(cx.waker().clone());
            }
            Poll::Pending
        })
        .await
    }

    fn borrow_watched(&self) -> WatchRef<'_, T> {
        self.channel.borrow()
    }

    fn borrow_and_update(&mut self) -> WatchRef<'_, T> {
        self.seen = self.channel.state.lock().version;
        self.channel.borrow()
    }
}
