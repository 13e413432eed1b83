//! Random commands with all options against the model, on both engines, with restarts, and crashes at any write.
//!
//! A second state machine, which caches no values and batches entries differently, must return the same results. The
//! seeds are those of `testkit`. `SEED` replays one run on each engine; `COMMANDS` sets how many commands each engine
//! gets.

use std::sync::Arc;

use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use holdfast_state::engine::StateEngine;
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{
    ApplyResult, Entry, GarbageCollector, LogId, Options, RequestError, StateMachine, StoreError,
    View,
};
use holdfast_testkit::{from_env, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::check::{check_all_revisions, check_changes, check_history, check_range, check_view};
use crate::commands::entry;
use crate::engines::{Memory, TestEngine};
use crate::faulty_engine::{CrashPoint, Faulty};
use crate::generate::{command, range};
use crate::model::Model;

type Results = Vec<Result<holdfast_state::CommandResponse, RequestError>>;

/// Commands of one run: all states are kept, and at its end all of them are compared.
const RUN: usize = 2_500;
/// Queries run against each new state.
const QUERIES: usize = 12;
/// Queries that are repeated at the revision at which they first ran.
const MAX_SAVED_QUERIES: usize = 16;

/// All in memory, nothing in memory, and two budgets that are always overrun.
const BUDGETS: [usize; 4] = [1 << 20, 0, 1500, 400];

struct Run<'a> {
    backend: &'a mut dyn TestEngine,
    random: StdRng,
    options: Options,
    /// None while it is down.
    up: Option<(StateMachine, Arc<Faulty>)>,
    /// Holds no value in memory, and may lag after the end of the log.
    shadow: StateMachine,
    model: Model,
    log: Vec<Entry>,
    results: Vec<Results>,
    commands: usize,
    /// Views that are still held, each with its compacted revision.
    held: Vec<(Arc<View>, i64)>,
    /// Earlier queries, each with its revision.
    saved_queries: Vec<RangeRequest>,
    crashes: usize,
}

fn open(backend: &dyn TestEngine, options: &Options) -> (StateMachine, Arc<Faulty>) {
    let engine = Faulty::new(backend.engine());
    let machine = StateMachine::open(engine.clone(), options.clone()).unwrap();
    (machine, engine)
}

fn crash_point(random: &mut StdRng) -> CrashPoint {
    [CrashPoint::BeforeWrite, CrashPoint::AfterWrite][random.random_range(0..2)]
}

/// The index of the last entry applied.
fn applied(machine: &StateMachine) -> usize {
    machine.applied().map_or(0, |id| id.index as usize)
}

impl<'a> Run<'a> {
    fn new(backend: &'a mut dyn TestEngine, seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let value_budget_bytes = BUDGETS[random.random_range(0..BUDGETS.len())];
        let options = Options { value_budget_bytes };
        let none = Options {
            value_budget_bytes: 0,
        };
        Self {
            up: Some(open(backend, &options)),
            shadow: StateMachine::open(Arc::new(MemoryEngine::new()), none).unwrap(),
            backend,
            random,
            options,
            model: Model::new(),
            log: Vec::new(),
            results: Vec::new(),
            commands: 0,
            held: Vec::new(),
            saved_queries: Vec::new(),
            crashes: 0,
        }
    }

    fn machine(&mut self) -> &mut StateMachine {
        &mut self.up.as_mut().unwrap().0
    }

    /// Commands of one entry: mostly few, now and then as many as a busy proposer packs.
    fn entry(&mut self) {
        let max = [2, 6, 65][self.random.random_range(0..3)];
        let count = self.random.random_range(0..max);
        let mut ops = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..count {
            let op = command(&mut self.random, &self.model);
            expected.push(self.model.apply(&op));
            ops.push(op);
        }
        self.commands += count;
        self.results.push(expected);
        self.log.push(entry(self.log.len() as u64 + 1, ops));
    }

    /// Applies new entries as one batch; sometimes the engine crashes during it.
    fn step(&mut self) {
        let from = self.log.len();
        for _ in 0..self.random.random_range(1..4) {
            self.entry();
        }
        // Entries that are applied again change nothing.
        let from = from.saturating_sub(2 * usize::from(self.random.random_bool(0.2)));
        let (machine, engine) = self.up.as_mut().unwrap();
        if self.random.random_bool(0.04) {
            engine.crash_after(0, crash_point(&mut self.random));
            let crash_error = machine.apply(&self.log[from..]);
            assert!(matches!(crash_error, Err(StoreError::Engine { .. })));
            let stopped = machine.apply(&self.log[from..]);
            assert!(matches!(stopped, Err(StoreError::Stopped)));
            assert!(matches!(machine.flush(), Err(StoreError::Stopped)));
            return self.crash();
        }
        let before = applied(machine);
        let outcome = machine.apply(&self.log[from..]).unwrap();
        check_outcome(&outcome, &self.results[before..], &self.model);
        self.check();
        self.follow();
        if self.random.random_bool(0.1) {
            let view = self.machine().reader().view();
            self.held.push((view, self.model.compact_revision));
        }
    }

    fn check(&mut self) {
        let revision = self.model.revision();
        let mut queries: Vec<_> = (0..QUERIES)
            .map(|_| range(&mut self.random, revision))
            .collect();
        queries.extend(self.saved_queries.iter().cloned());
        let machine = &self.up.as_ref().unwrap().0;
        check_view(machine, &self.model, &queries);
        let reader = machine.reader();
        check_history(&reader, &reader.view(), &self.model, &mut self.random);
        if applied(&self.shadow) == self.log.len() {
            check_view(&self.shadow, &self.model, &queries);
            let reader = self.shadow.reader();
            check_history(&reader, &reader.view(), &self.model, &mut self.random);
        }
        // Save a query with the current revision, to repeat it when that revision is in the past.
        let pos = self.random.random_range(0..MAX_SAVED_QUERIES);
        let query = RangeRequest {
            revision,
            ..queries.swap_remove(0)
        };
        match self.saved_queries.get_mut(pos) {
            Some(old) => *old = query,
            None => self.saved_queries.push(query),
        }
    }

    /// The second state machine applies the entries that it lacks, or some of them.
    fn follow(&mut self) {
        while applied(&self.shadow) < self.log.len() && self.random.random_bool(0.8) {
            let from = applied(&self.shadow);
            let to = (from + self.random.random_range(1..5)).min(self.log.len());
            let outcome = self.shadow.apply(&self.log[from..to]).unwrap();
            check_outcome(&outcome, &self.results[from..to], &self.model);
        }
    }

    /// Crashes: the state reverts to a flush, and the rest is replayed from the log in batches of any size.
    fn crash(&mut self) {
        self.crashes += 1;
        let durable = self.machine().durable().unwrap();
        self.held.clear();
        self.up = None;
        self.backend.crash();
        self.up = Some(open(self.backend, &self.options));
        assert_eq!(
            self.machine().applied(),
            durable.as_ref().map(|meta| meta.applied)
        );
        let revision = self.machine().reader().view().revision;
        assert_eq!(revision, durable.map_or(1, |meta| meta.revision));
        let mut from = applied(self.machine());
        while from < self.log.len() {
            let max = [3, 50, usize::MAX][self.random.random_range(0..3)];
            let to = (from + self.random.random_range(1..=max.min(self.log.len() - from)))
                .min(self.log.len());
            let (machine, _) = self.up.as_mut().unwrap();
            let outcome = machine.apply(&self.log[from..to]).unwrap();
            check_outcome(&outcome, &self.results[from..to], &self.model);
            from = to;
            if self.random.random_bool(0.05) {
                self.machine().flush().unwrap();
            }
        }
        self.check();
    }

    /// Runs a random event between two batches.
    fn between(&mut self) {
        match self.random.random_range(0..40) {
            0 => {
                let meta = self.machine().flush().unwrap().unwrap();
                assert_eq!(Some(meta.applied), self.machine().applied());
                assert_eq!(meta.revision, self.model.revision());
            }
            // The engine may also flush by itself.
            1 | 2 => self.up.as_ref().unwrap().1.flush().unwrap(),
            3 => {
                self.held.clear();
                self.up = None;
                self.backend.restart();
                self.up = Some(open(self.backend, &self.options));
                let end = self.log.len();
                assert_eq!(applied(self.machine()), end);
                self.check();
            }
            4 => self.crash(),
            9..15 => {
                let mut gc = GarbageCollector::new(self.machine().reader());
                gc.advance_horizon().unwrap();
                let (_, engine) = self.up.as_ref().unwrap();
                if self.random.random_bool(0.1) {
                    engine.crash_after(
                        self.random.random_range(0..2),
                        crash_point(&mut self.random),
                    );
                }
                // GC often stops before its end.
                for _ in 0..self.random.random_range(0..4) {
                    let progress = gc.step(self.random.random_range(1..20));
                    if engine.has_crashed() {
                        assert!(matches!(progress, Err(StoreError::Engine { .. })));
                        drop(gc);
                        return self.crash();
                    }
                    progress.unwrap();
                }
                engine.cancel_crash();
                self.check();
            }
            15..18 => {
                self.backend.compact_some(&mut self.random);
                self.check();
            }
            18 => {
                self.check_held();
                self.held.clear();
            }
            5..9 => {
                let items = self.random.random_range(1..30);
                self.machine().warm(items).unwrap();
                self.check();
            }
            _ => {}
        }
    }

    fn end(mut self) {
        self.random = StdRng::seed_from_u64(0);
        while applied(&self.shadow) < self.log.len() {
            self.follow();
        }
        let machine = &self.up.as_ref().unwrap().0;
        check_all_revisions(machine, &self.model);
        check_all_revisions(&self.shadow, &self.model);
        self.check_held();
    }

    /// Checks that held views still show their revisions.
    fn check_held(&self) {
        let machine = &self.up.as_ref().unwrap().0;
        for (view, compacted) in &self.held {
            let mut model = self.model.clone();
            model.states.truncate(view.revision as usize);
            model.compact_revision = *compacted;
            let request = RangeRequest {
                key: "\0".into(),
                range_end: "\0".into(),
                ..Default::default()
            };
            check_range(&machine.reader(), view, &model, &request);
        }
    }
}

fn check_outcome(outcome: &ApplyResult, expected: &[Results], model: &Model) {
    let expected: Vec<_> = expected.iter().flatten().collect();
    assert_eq!(outcome.results.len(), expected.len());
    for (found, expected) in outcome.results.iter().zip(expected) {
        assert_eq!(&found.result, expected);
    }
    for set in &outcome.changes {
        check_changes(set, &model.changes[set.revision as usize - 1], -1);
    }
    let first = outcome.changes.first().map_or(0, |set| set.revision);
    let revisions = outcome.changes.iter().map(|set| set.revision);
    assert!(revisions.eq(first..first + outcome.changes.len() as i64));
}

/// Runs until there were `commands` commands.
fn run(commands: usize, mut new_backend: impl FnMut() -> Box<dyn TestEngine>) {
    let commands = from_env("COMMANDS").map_or(commands, |commands| commands as usize);
    let (mut done, mut crashes, mut revisions) = (0, 0, 0);
    for seed in seed().. {
        // A failed run leaves its seed as the last one.
        eprintln!("SEED={seed}");
        let mut backend = new_backend();
        let mut run = Run::new(&mut *backend, seed);
        while run.commands < RUN {
            run.step();
            run.between();
        }
        done += run.commands;
        crashes += run.crashes;
        revisions += run.model.revision();
        run.end();
        if done >= commands || from_env("SEED").is_some() {
            break;
        }
    }
    eprintln!("{done} commands, {revisions} revisions, {crashes} crashes");
    assert!(crashes > 10 || from_env("SEED").is_some());
}

#[test]
fn the_memory_engine_follows_the_model() {
    run(80_000, || Box::new(Memory(Arc::new(MemoryEngine::new()))));
}

#[test]
fn the_rocksdb_engine_follows_the_model() {
    run(holdfast_testkit::repetitions(10_000, 25_000), || {
        Box::new(crate::engines::Rocks::new())
    });
}

#[test]
fn members_that_batch_differently_agree() {
    let mut random = StdRng::seed_from_u64(seed());
    let mut model = Model::new();
    let log: Vec<Entry> = (1..200)
        .map(|index| {
            let ops: Vec<_> = (0..3).map(|_| command(&mut random, &model)).collect();
            ops.iter().for_each(|op| drop(model.apply(op)));
            entry(index, ops)
        })
        .collect();
    let run = |batch: usize, value_budget_bytes| {
        let engine = Arc::new(MemoryEngine::new());
        let mut machine = StateMachine::open(engine, Options { value_budget_bytes }).unwrap();
        let outcomes: Vec<_> = log
            .chunks(batch)
            .map(|entries| machine.apply(entries).unwrap())
            .collect();
        let results: Vec<_> = outcomes
            .iter()
            .flat_map(|outcome| outcome.results.clone())
            .collect();
        assert_eq!(
            machine.applied(),
            Some(LogId {
                term: 1,
                index: 199
            })
        );
        (results, machine.reader().view().revision)
    };
    let expected = run(1, 1 << 20);
    for (batch, budget) in [(2, 0), (7, 1000), (199, 1 << 20)] {
        assert_eq!(run(batch, budget), expected);
    }
}
