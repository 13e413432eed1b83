//! The seeded scheduler: tasks, timers and the trace.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::clock::SimInstant;

/// The simulation's random generator. It is portable, so a seed gives the same run on every machine.
pub(crate) type SimRng = ChaCha8Rng;

pub(super) type TaskFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The ID of the future passed to `block_on`. It is polled from the stack, so its slot in `tasks` is empty.
const MAIN: usize = 0;
/// Virtual time starts well above zero, so that subtracting a duration from the current time does not saturate.
const START: Duration = Duration::from_secs(1_000_000);
/// Upper bound of the virtual time one step takes, in nanoseconds.
const MAX_STEP_NANOS: u64 = 4_000;
/// The maximum virtual time until a condition is detected that its own group did not make true.
const CONDITION_POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A set of tasks that are paused and killed together. It models a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TaskGroup(pub u32);

/// The result of one scheduling decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// A ready task was polled once.
    Ran,
    /// No task was ready; the clock jumped to the next timer.
    Waited,
    /// No task is ready and no timer is set, so no progress is possible.
    Idle,
}

/// A digest of a run. Two runs with the same seed have equal traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trace {
    /// A hash of all decisions, times and named events, in order.
    pub(crate) hash: u64,
    /// Scheduling decisions taken.
    pub(crate) steps: u64,
    /// Virtual time elapsed since the start.
    pub(crate) elapsed: Duration,
}

/// A panic of a task, recorded so that a test can assert that there was none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Panicked {
    /// Group of the task.
    pub(crate) group: TaskGroup,
    /// The panic message.
    pub(crate) message: String,
}

struct Task {
    group: TaskGroup,
    /// Absent while it is being polled.
    future: Option<TaskFuture>,
    waker: Waker,
}

/// The tasks by ID. IDs increase and are never reused.
struct Tasks(Vec<Option<Box<Task>>>);

impl Tasks {
    fn get(&mut self, id: usize) -> Option<&mut Task> {
        self.0[id].as_deref_mut()
    }

    fn iter(&self) -> impl Iterator<Item = (usize, &Task)> {
        let all = self.0.iter().enumerate();
        all.filter_map(|(id, task)| Some((id, task.as_deref()?)))
    }
}

struct State {
    now: SimInstant,
    /// When the conditions of all groups were last polled.
    polled_at: SimInstant,
    rng: SimRng,
    /// Seeds the forked generators. It is separate from `rng`, so that forking more of them does not change the
    /// schedule.
    seeds: SimRng,
    tasks: Tasks,
    /// Ascending ids. Few are ready at a time, so a sorted vector beats a tree.
    ready: Vec<usize>,
    /// The paused groups, and their ready tasks.
    paused: BTreeSet<TaskGroup>,
    held: BTreeSet<usize>,
    /// The killed groups, which never run again.
    killed: BTreeSet<TaskGroup>,
    timers: BTreeMap<(SimInstant, u64), Waker>,
    next_timer: u64,
    group: TaskGroup,
    steps: u64,
    hash: u64,
    panics: Vec<Panicked>,
}

impl State {
    fn fold(&mut self, value: u64) {
        // FNV-1a over words, with a rotation that mixes the high bits into the low ones.
        self.hash = (self.hash ^ value)
            .wrapping_mul(0x0000_0100_0000_01b3)
            .rotate_left(23);
    }

    fn wake(&mut self, id: usize) {
        if id != MAIN {
            let Some(task) = self.tasks.get(id) else {
                return;
            };
            if self.paused.contains(&task.group) {
                self.held.insert(id);
                return;
            }
        }
        if let Err(at) = self.ready.binary_search(&id) {
            self.ready.insert(at, id);
        }
    }

    /// Removes a finished task from the ready sets.
    fn forget(&mut self, id: usize) {
        self.held.remove(&id);
        if let Ok(at) = self.ready.binary_search(&id) {
            self.ready.remove(at);
        }
    }

    /// Returns whether to poll the conditions of all groups before the clock jumps. Time, or test code between two
    /// steps, may have made one true. Most jumps are tiny, and polling before each would cost a tenth of the run time.
    fn should_poll_all_conditions(&mut self) -> bool {
        let next = self.timers.first_key_value();
        let is_due = self.ready.is_empty()
            && next.is_none_or(|((at, _), _)| *at >= self.polled_at + CONDITION_POLL_INTERVAL);
        if is_due {
            self.polled_at = self.now;
        }
        is_due
    }

    /// Removes the expired timers and returns their wakers, in deadline order.
    fn due(&mut self) -> Vec<Waker> {
        let mut due = Vec::new();
        while let Some(entry) = self.timers.first_entry() {
            if entry.key().0 > self.now {
                break;
            }
            due.push(entry.remove());
        }
        due
    }
}

/// The state that tasks, timers and channels share with the scheduler.
pub(super) struct Shared {
    state: Mutex<State>,
    /// Polled after every step of their group. They have their own lock, since a predicate may do anything except use
    /// the simulation.
    conditions: Mutex<BTreeMap<(TaskGroup, u64), Condition>>,
}

struct Condition {
    predicate: Arc<dyn Fn() -> bool + Send + Sync>,
    waker: Waker,
}

struct TaskWaker {
    shared: Weak<Shared>,
    id: usize,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // A waker may outlive the simulation in a value that a test still holds.
        if let Some(shared) = self.shared.upgrade() {
            shared.state.lock().wake(self.id);
        }
    }
}

const NO_SIMULATION: &str = "the simulated runtime is used inside Simulation::enter only";

thread_local! {
    static CURRENT: RefCell<Option<Arc<Shared>>> = const { RefCell::new(None) };
}

impl Shared {
    /// Returns this thread's current simulation.
    #[track_caller]
    pub(super) fn current() -> Arc<Shared> {
        CURRENT.with_borrow(Clone::clone).expect(NO_SIMULATION)
    }

    /// Returns the time of this thread's current simulation.
    #[track_caller]
    pub(super) fn current_time() -> SimInstant {
        let now = CURRENT.with_borrow(|shared| shared.as_deref().map(Shared::now));
        now.expect(NO_SIMULATION)
    }

    pub(super) fn now(&self) -> SimInstant {
        self.state.lock().now
    }

    /// Wakes `waker` after the first step of the current group that makes `predicate` true.
    fn set_condition(
        &self,
        predicate: Arc<dyn Fn() -> bool + Send + Sync>,
        waker: Waker,
    ) -> (TaskGroup, u64) {
        let key = {
            let mut state = self.state.lock();
            state.next_timer += 1;
            (state.group, state.next_timer)
        };
        let condition = Condition { predicate, waker };
        self.conditions.lock().insert(key, condition);
        key
    }

    /// Spawns a task in the group of the running task.
    pub(super) fn spawn(self: &Arc<Self>, future: TaskFuture) {
        let group = self.state.lock().group;
        self.spawn_in(group, future);
    }

    pub(super) fn spawn_in(self: &Arc<Self>, group: TaskGroup, future: TaskFuture) {
        // A killed group runs no more tasks, although another member may still consider its connection open.
        if self.state.lock().killed.contains(&group) {
            return;
        }
        let mut state = self.state.lock();
        let id = state.tasks.0.len();
        let waker = Waker::from(Arc::new(TaskWaker {
            shared: Arc::downgrade(self),
            id,
        }));
        state.tasks.0.push(Some(Box::new(Task {
            group,
            future: Some(future),
            waker,
        })));
        state.wake(id);
    }

    /// Sets a timer and returns its key for [`Shared::clear_timer`].
    pub(super) fn set_timer(&self, at: SimInstant, waker: Waker) -> (SimInstant, u64) {
        let mut state = self.state.lock();
        let key = (at, state.next_timer);
        state.next_timer += 1;
        state.timers.insert(key, waker);
        key
    }

    /// Replaces the waker of a timer that is still set.
    pub(super) fn rearm_timer(&self, key: (SimInstant, u64), waker: &Waker) {
        if let Some(held) = self.state.lock().timers.get_mut(&key) {
            held.clone_from(waker);
        }
    }

    pub(super) fn clear_timer(&self, key: (SimInstant, u64)) {
        self.state.lock().timers.remove(&key);
    }

    /// Returns a new random generator, seeded by the simulation.
    pub(super) fn fork_rng(&self) -> SimRng {
        let seed = self.state.lock().seeds.next_u64();
        SimRng::seed_from_u64(seed)
    }

    pub(super) fn record_panic(&self, message: String) {
        let mut state = self.state.lock();
        let group = state.group;
        state.panics.push(Panicked { group, message });
    }

    /// Makes the next scheduling decision: which task runs, and how long it takes.
    fn decide(&self) -> Result<Turn, Step> {
        let mut state = self.state.lock();
        let state = &mut *state;
        if state.ready.is_empty() {
            let Some((&(at, _), _)) = state.timers.first_key_value() else {
                return Err(Step::Idle);
            };
            state.now = state.now.max(at);
            return Ok(Turn::Wait);
        }
        let at = state.rng.random_range(0..state.ready.len());
        let id = state.ready.remove(at);
        state.now += Duration::from_nanos(state.rng.random_range(0..MAX_STEP_NANOS));
        state.fold(id as u64);
        state.group = TaskGroup::default();
        if id == MAIN {
            return Ok(Turn::Main);
        }
        let task = state.tasks.get(id).expect("a ready task exists");
        state.group = task.group;
        // It is only absent if a task steps the simulation that polls it, which is a bug in the test.
        let future = task.future.take().expect("a task is polled by one step");
        Ok(Turn::Task(id, future, task.waker.clone()))
    }

    fn step(self: &Arc<Self>, main: Option<&mut dyn FnMut()>) -> Step {
        if self.state.lock().should_poll_all_conditions() {
            for waker in self.take_satisfied(None) {
                waker.wake();
            }
        }
        let turn = match self.decide() {
            Ok(turn) => turn,
            Err(step) => return step,
        };
        let step = match turn {
            Turn::Wait => Step::Waited,
            Turn::Main => {
                if let Some(main) = main {
                    main();
                }
                Step::Ran
            }
            Turn::Task(id, mut future, waker) => {
                let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
                let mut state = self.state.lock();
                match (polled, state.tasks.get(id)) {
                    (Poll::Pending, Some(task)) => {
                        task.future = Some(future);
                    }
                    // The task completed or killed its own group. Destructors run outside the lock.
                    _ => {
                        let task = state.tasks.0[id].take();
                        // It may have woken itself in its last step.
                        state.forget(id);
                        drop(state);
                        drop(future);
                        drop(task);
                    }
                }
                Step::Ran
            }
        };
        let (mut due, group) = {
            let mut state = self.state.lock();
            let group = std::mem::take(&mut state.group);
            state.steps += 1;
            let nanos = state.now.nanos();
            state.fold(nanos);
            (state.due(), group)
        };
        due.append(&mut self.take_satisfied(Some(group)));
        for waker in due {
            waker.wake();
        }
        step
    }

    /// Removes the satisfied conditions of one group, or of all, and returns their wakers.
    fn take_satisfied(&self, group: Option<TaskGroup>) -> Vec<Waker> {
        let mut conditions = self.conditions.lock();
        let from = group.unwrap_or_default();
        let to = group.unwrap_or(TaskGroup(u32::MAX));
        let all = (from, 0)..=(to, u64::MAX);
        let take_satisfied = conditions.extract_if(all, |_, condition| (condition.predicate)());
        take_satisfied
            .map(|(_, condition)| condition.waker)
            .collect()
    }

    /// Removes the tasks that match `should_remove`. Their futures are dropped after the lock is released, because
    /// destructors wake other tasks.
    fn remove_tasks(&self, should_remove: impl Fn(&Task) -> bool) -> usize {
        let mut state = self.state.lock();
        let dead = state.tasks.iter().filter(|(_, task)| should_remove(task));
        let dead: Vec<usize> = dead.map(|(id, _)| id).collect();
        let mut removed = Vec::with_capacity(dead.len());
        for id in dead {
            removed.extend(state.tasks.0[id].take());
            state.forget(id);
        }
        drop(state);
        removed.len()
    }
}

/// A future that waits for a condition that has no waker, such as work in the queue of an OS thread.
pub(crate) struct Until {
    shared: Arc<Shared>,
    predicate: Arc<dyn Fn() -> bool + Send + Sync>,
    key: Option<(TaskGroup, u64)>,
}

impl fmt::Debug for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Until").finish_non_exhaustive()
    }
}

impl Until {
    fn forget(&mut self) {
        if let Some(key) = self.key.take() {
            let condition = self.shared.conditions.lock().remove(&key);
            drop(condition);
        }
    }
}

impl Future for Until {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        self.forget();
        if (self.predicate)() {
            return Poll::Ready(());
        }
        let key = self
            .shared
            .set_condition(Arc::clone(&self.predicate), cx.waker().clone());
        self.key = Some(key);
        Poll::Pending
    }
}

impl Drop for Until {
    fn drop(&mut self) {
        self.forget();
    }
}

/// What a decision runs next.
enum Turn {
    Wait,
    Main,
    Task(usize, TaskFuture, Waker),
}

/// A deterministic runtime with one seed. Dropping it drops its tasks.
pub(crate) struct Simulation {
    shared: Arc<Shared>,
}

impl fmt::Debug for Simulation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace = self.trace();
        f.debug_struct("Simulation")
            .field("steps", &trace.steps)
            .field("elapsed", &trace.elapsed)
            .finish_non_exhaustive()
    }
}

/// A guard that makes a simulation this thread's current one.
#[derive(Debug)]
pub(crate) struct Entered {
    before: Option<Arc<Shared>>,
    /// The guard restores a thread-local, and so must stay on its thread.
    _thread: PhantomData<*const ()>,
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.before.take());
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        // Tasks hold timers and timers hold the simulation, so break the reference cycle.
        let _entered = self.enter();
        self.shared.remove_tasks(|_| true);
    }
}

impl Simulation {
    /// Creates an empty simulation whose schedule is determined by `seed`.
    #[must_use]
    pub(crate) fn with_seed(seed: u64) -> Simulation {
        let mut seeds = SimRng::seed_from_u64(seed);
        seeds.set_stream(1);
        Simulation {
            shared: Arc::new(Shared {
                state: Mutex::new(State {
                    now: SimInstant::after(START),
                    polled_at: SimInstant::after(START),
                    rng: SimRng::seed_from_u64(seed),
                    seeds,
                    tasks: Tasks(vec![None]),
                    ready: Vec::new(),
                    paused: BTreeSet::new(),
                    held: BTreeSet::new(),
                    killed: BTreeSet::new(),
                    timers: BTreeMap::new(),
                    next_timer: 0,
                    group: TaskGroup::default(),
                    steps: 0,
                    hash: seed,
                    panics: Vec::new(),
                }),
                conditions: Mutex::default(),
            }),
        }
    }

    /// Makes this the simulation that timers and `spawn` use on this thread.
    #[must_use]
    pub(crate) fn enter(&self) -> Entered {
        Entered {
            before: CURRENT.replace(Some(Arc::clone(&self.shared))),
            _thread: PhantomData,
        }
    }

    /// Spawns a task in a group. Tasks that it spawns inherit the group.
    pub(crate) fn spawn_in<F>(&self, group: TaskGroup, future: F) -> super::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        let (handle, task) = super::async_runtime::joined(future, Arc::downgrade(&self.shared));
        self.shared.spawn_in(group, task);
        handle
    }

    /// Waits until `predicate` is true. It is polled after each step of the waiting group, at least once per
    /// millisecond of virtual time, and always before the simulation becomes idle. It must not use the simulation.
    pub(crate) fn until(predicate: impl Fn() -> bool + Send + Sync + 'static) -> Until {
        Until {
            shared: Shared::current(),
            predicate: Arc::new(predicate),
            key: None,
        }
    }

    /// Makes and executes one scheduling decision.
    pub(crate) fn step(&self) -> Step {
        let _entered = self.enter();
        self.shared.step(None)
    }

    /// Runs until the simulation is idle or reaches `deadline`.
    ///
    /// Returns [`Step::Idle`] in the first case. Timers after `deadline` stay set.
    pub(crate) fn run_until(&self, deadline: SimInstant) -> Step {
        let _entered = self.enter();
        loop {
            let next = {
                let state = self.shared.state.lock();
                if state.ready.is_empty() {
                    state.timers.first_key_value().map(|(key, _)| key.0)
                } else {
                    Some(state.now)
                }
            };
            match next {
                None => return Step::Idle,
                Some(at) if at >= deadline => return Step::Waited,
                Some(_) => {
                    self.shared.step(None);
                }
            }
        }
    }

    /// Like [`Simulation::run_until`], with a deadline relative to now.
    pub(crate) fn run_for(&self, duration: Duration) -> Step {
        self.run_until(self.now() + duration)
    }

    /// Runs until `future` completes. It need not be `Send` or `'static`.
    ///
    /// Panics if the simulation becomes idle while the future is pending.
    pub(crate) fn block_on<F: Future>(&self, future: F) -> F::Output {
        let _entered = self.enter();
        let waker = Waker::from(Arc::new(TaskWaker {
            shared: Arc::downgrade(&self.shared),
            id: MAIN,
        }));
        let mut future = std::pin::pin!(future);
        let mut output = None;
        waker.wake_by_ref();
        while output.is_none() {
            let mut poll = || {
                if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                    output = Some(value);
                }
            };
            let step = self.shared.step(Some(&mut poll));
            assert!(
                step != Step::Idle || output.is_some(),
                "the simulation is stuck: block_on waits and nothing can wake it"
            );
        }
        output.expect("the loop ends with an output")
    }

    /// Drops all tasks of a group between two steps, and returns their number.
    ///
    /// Unlike in a killed process, destructors run, so disconnect the group from its disk first.
    pub(crate) fn kill(&self, group: TaskGroup) -> usize {
        let _entered = self.enter();
        self.shared.state.lock().killed.insert(group);
        let killed = self.shared.remove_tasks(|task| task.group == group);
        self.shared.state.lock().paused.remove(&group);
        self.note("kill", u64::from(group.0));
        killed
    }

    /// Pauses a group until [`Simulation::resume`]. Time keeps advancing, as for a stopped process.
    pub(crate) fn pause(&self, group: TaskGroup) {
        let mut state = self.shared.state.lock();
        let state = &mut *state;
        state.paused.insert(group);
        let (tasks, held) = (&mut state.tasks, &mut state.held);
        state.ready.retain(|id| {
            let is_held = tasks.get(*id).is_some_and(|task| task.group == group);
            if is_held {
                held.insert(*id);
            }
            !is_held
        });
    }

    /// Resumes a paused group.
    pub(crate) fn resume(&self, group: TaskGroup) {
        let mut state = self.shared.state.lock();
        if !state.paused.remove(&group) {
            return;
        }
        for id in std::mem::take(&mut state.held) {
            // Tasks of another paused group are held again.
            state.wake(id);
        }
    }

    /// Advances the clock without running any task.
    pub(crate) fn advance(&self, duration: Duration) {
        let due = {
            let mut state = self.shared.state.lock();
            state.now += duration;
            state.due()
        };
        for waker in due {
            waker.wake();
        }
    }

    /// Folds a named event into the trace.
    pub(crate) fn note(&self, name: &str, value: u64) {
        let mut state = self.shared.state.lock();
        for byte in name.bytes() {
            state.fold(u64::from(byte));
        }
        state.fold(value);
    }

    /// Returns the virtual time.
    #[must_use]
    pub(crate) fn now(&self) -> SimInstant {
        self.shared.now()
    }

    /// Returns a new random generator, seeded by the simulation.
    #[must_use]
    pub(crate) fn rng(&self) -> SimRng {
        self.shared.fork_rng()
    }

    /// Returns the trace so far.
    #[must_use]
    pub(crate) fn trace(&self) -> Trace {
        let state = self.shared.state.lock();
        Trace {
            hash: state.hash,
            steps: state.steps,
            elapsed: state.now - SimInstant::after(START),
        }
    }

    /// Returns the task panics since the last call.
    pub(crate) fn take_panics(&self) -> Vec<Panicked> {
        std::mem::take(&mut self.shared.state.lock().panics)
    }

    /// Returns the number of unfinished tasks.
    #[must_use]
    pub(crate) fn tasks(&self) -> usize {
        self.shared.state.lock().tasks.iter().count()
    }
}
