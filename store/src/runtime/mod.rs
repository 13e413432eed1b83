//! Runs the node's tasks and background workers (WAL writer, apply, watch hub), on OS threads or in a simulation.
//!
//! A worker never blocks inside a step on another worker's step, so that a simulation can run all of
//! them on one thread in any order.

pub(crate) mod batch_queue;
mod supervisor;
mod tasks;
pub(crate) mod throttle;

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Condvar, Mutex};

pub use self::supervisor::Supervisor;
pub(crate) use self::supervisor::{Phase, supervised};
pub(crate) use self::tasks::{Executor, Runtime};

/// A worker that consumes a queue.
pub trait BackgroundWorker: Send {
    /// Processes everything that is queued. Returns whether there was any work.
    fn step(&mut self) -> bool;

    /// Blocks until there may be work. Returns false once the queue is closed and empty.
    fn wait(&mut self) -> bool;

    /// Returns whether a step would do anything now.
    fn has_work(&self) -> bool;

    /// Returns whether the queue may be closed before the node shuts down. Otherwise an early end fails the node.
    fn may_end_early(&self) -> bool {
        false
    }

    /// Runs on the current thread until the queue is closed.
    fn run(mut self: Box<Self>) {
        while self.step() || self.wait() {}
    }
}

/// Runs workers.
pub trait WorkerExecutor: Send + Sync {
    /// Runs the worker until its queue is closed.
    fn start(&self, name: &'static str, worker: Box<dyn BackgroundWorker>);

    /// Blocks until every worker has exited.
    fn join(&self);
}

/// One supervised OS thread for each worker.
#[derive(Default)]
pub struct ThreadExecutor {
    supervisor: Supervisor,
    running: Mutex<Vec<thread::JoinHandle<()>>>,
}

impl ThreadExecutor {
    pub(crate) fn new(supervisor: Supervisor) -> Self {
        Self {
            supervisor,
            running: Mutex::default(),
        }
    }
}

impl WorkerExecutor for ThreadExecutor {
    fn start(&self, name: &'static str, worker: Box<dyn BackgroundWorker>) {
        let supervisor = self.supervisor.clone();
        let run = move || {
            let (name, may_end_early) = (format!("the thread {name}"), worker.may_end_early());
            supervisor.catch(&name, || worker.run());
            if !may_end_early {
                supervisor.ended(&name);
            }
        };
        match thread::Builder::new().name(name.to_owned()).spawn(run) {
            Ok(handle) => self.running.lock().push(handle),
            Err(error) => self.supervisor.fail(format!(
                "cannot start the thread {name}: {error}; raise the thread limit of this process"
            )),
        }
    }

    fn join(&self) {
        let running = std::mem::take(&mut *self.running.lock());
        for handle in running {
            // The supervisor has reported any panic.
            let _ = handle.join();
        }
    }
}

/// The node's time source. The simulation provides its own.
pub trait Clock: Send + Sync {
    /// Returns the monotonic time since a fixed point.
    fn now(&self) -> Duration;

    /// Returns the Unix time in milliseconds.
    fn wall_ms(&self) -> u64;
}

/// The machine's clock.
pub struct SystemClock {
    start: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self {
            start: Instant::now(),
        }
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    }
}

/// A queue that can be closed. The consumer always takes everything, so there is one wake-up for each batch.
pub(crate) struct Queue<T> {
    state: Mutex<State<T>>,
    ready: Condvar,
}

struct State<T> {
    items: Vec<T>,
    closed: bool,
}

impl<T> Queue<T> {
    /// Creates an open, empty queue.
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::new(State {
                items: Vec::new(),
                closed: false,
            }),
            ready: Condvar::new(),
        })
    }

    /// Adds an item, or returns it if the queue is closed.
    pub(crate) fn push(&self, item: T) -> Result<(), T> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(item);
        }
        state.items.push(item);
        if state.items.len() == 1 {
            self.ready.notify_one();
        }
        Ok(())
    }

    /// Takes all items.
    pub(crate) fn take(&self) -> Vec<T> {
        std::mem::take(&mut self.state.lock().items)
    }

    /// Blocks until there is an item. Returns false once the queue is closed and empty.
    pub(crate) fn wait(&self) -> bool {
        let mut state = self.state.lock();
        while state.items.is_empty() && !state.closed {
            self.ready.wait(&mut state);
        }
        !state.items.is_empty()
    }

    /// Returns whether the queue is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.state.lock().items.is_empty()
    }

    /// Atomically adds a last item and closes the queue. Returns the item if the queue was already closed.
    pub(crate) fn finish(&self, item: T) -> Result<(), T> {
        let mut state = self.state.lock();
        if state.closed {
            return Err(item);
        }
        state.items.push(item);
        state.closed = true;
        self.ready.notify_all();
        Ok(())
    }

    /// Returns whether the queue is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }

    /// Closes the queue for new items. Items in the queue are still consumed.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.ready.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_queue_is_drained_and_accepts_no_new_items() {
        let queue = Queue::new();
        queue.push(1).unwrap();
        queue.close();
        assert_eq!(queue.push(2), Err(2));
        assert!(queue.wait());
        assert_eq!(queue.take(), [1]);
        assert!(!queue.wait());
    }
}
