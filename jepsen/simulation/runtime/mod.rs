//! A deterministic single-threaded runtime: virtual clock, seeded scheduler, reproducible trace.
//!
//! All nondeterminism of a real process (which thread runs next, how long a step takes, when a timer fires) is drawn
//! from one seed. A run is therefore a function of its seed:
//!
//! - the next task is picked at random from the ready ones;
//! - each step costs a few random microseconds of virtual time, so that timers also fire in a busy system; when no task
//!   is ready, the clock jumps to the next timer;
//! - ready tasks are sorted by ID, so the order in which a channel wakes its waiters does not affect the trace;
//! - every decision, and every event passed to [`Simulation::note`], is hashed into the [`Simulation::trace`]; a test
//!   checks that two runs with one seed have the same hash.
//!
//! The runtime cannot control real clocks, real threads, or the iteration order of a randomly keyed `HashMap`.
//! Simulated code avoids all three.
//!
//! The runtime is found through a thread-local that [`Simulation::enter`] sets, because openraft's
//! [`AsyncRuntime`](openraft_rt::AsyncRuntime) has no `self`. All types are `Send` because openraft requires it, but no
//! value ever moves between threads.
//!
//! Each task belongs to a [`TaskGroup`], which the tasks that it spawns inherit. [`Simulation::kill`] drops a group
//! between two steps, which models a process crash. [`Simulation::pause`] suspends one.
//!
//! [`network`] carries the messages between the members of a cluster.

mod async_runtime;
mod clock;
mod executor;
mod mpsc;
mod mutex;
pub(crate) mod network;
mod oneshot;
mod watch;

pub(crate) use async_runtime::{JoinError, JoinHandle};
pub(crate) use clock::SimInstant;
pub(crate) use executor::{Panicked, SimRng, Simulation, Step, TaskGroup, Trace};
pub(crate) use mpsc::SimMpsc;
pub(crate) use mutex::SimMutex;
pub(crate) use oneshot::SimOneshot;
pub(crate) use watch::{SimWatch, SimWatchReceiver, SimWatchSender};
