//! Takes the requests and watchers of embedded clients away at shutdown.
//!
//! Each of them refers to the database. One that its owner neither polls nor drops would keep the database open.

use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

/// All slots of a member, or `None` once it has shut down.
pub(in crate::node) struct Slots(Mutex<Option<Vec<Weak<dyn Close>>>>);

/// Holds a value until the member shuts down.
pub(super) struct Slot<T>(Mutex<Option<(T, Waker)>>);

trait Close: Send + Sync {
    fn close(&self);
}

impl Default for Slots {
    fn default() -> Self {
        Self(Mutex::new(Some(Vec::new())))
    }
}

impl Slots {
    /// Returns `None` if the member has shut down.
    pub(super) fn insert<T: Send + 'static>(&self, value: T) -> Option<Arc<Slot<T>>> {
        let slot = Arc::new(Slot(Mutex::new(Some((value, Waker::noop().clone())))));
        let mut slots = self.0.lock();
        let slots = slots.as_mut()?;
        if slots.len() == slots.capacity() {
            slots.retain(|slot| slot.strong_count() > 0);
            slots.reserve(slots.len());
        }
        slots.push(Arc::<Slot<T>>::downgrade(&slot));
        Some(slot)
    }

    pub(in crate::node) fn close(&self) {
        let slots = self.0.lock().take();
        for slot in slots.iter().flatten().filter_map(Weak::upgrade) {
            slot.close();
        }
    }
}

impl<T> Slot<T> {
    /// Polls the value. Returns `None` once it has been taken away.
    pub(super) fn poll<R>(
        &self,
        context: &mut Context<'_>,
        poll: impl FnOnce(&mut T, &mut Context<'_>) -> Poll<R>,
    ) -> Poll<Option<R>> {
        let mut slot = self.0.lock();
        let Some((value, waker)) = &mut *slot else {
            return Poll::Ready(None);
        };
        waker.clone_from(context.waker());
        poll(value, context).map(Some)
    }

    pub(super) fn inspect(&self, inspect: impl FnOnce(&T)) {
        if let Some((value, _)) = &*self.0.lock() {
            inspect(value);
        }
    }
}

impl<T: Send> Close for Slot<T> {
    fn close(&self) {
        let taken = self.0.lock().take();
        if let Some((_, waker)) = taken {
            waker.wake();
        }
    }
}
