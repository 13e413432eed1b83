//! Regression tests for the etcd bugs that etcd's robustness suite reproduces.
//!
//! The table in `docs/internals/fault-tests.md` describes each bug. Each test is the smallest run that would expose it here: the state
//! machine alone, or a simulated node or cluster with seeds that cover it. The watch bugs are in
//! `server/tests/watch/known_bugs.rs`.

use std::sync::Arc;

use crate::{multi_node, single_node};
use holdfast_proto::command::auth_change::Change;
use holdfast_proto::command::command::Op;
use holdfast_proto::command::{AuthChange, Batch, Command};
use holdfast_proto::etcd::authpb::User;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    AuthEnableRequest, AuthUserGrantRoleRequest, CompactionRequest, DeleteRangeRequest, PutRequest,
    RangeRequest, RequestOp, TxnRequest,
};
use holdfast_state::engine::memory::MemoryEngine;
use holdfast_state::{
    BATCH_FORMAT, CommandResult, Entry, FEATURE_LEVEL, GarbageCollector, LogId, Payload,
    StateEngine, StateMachine,
};
use prost::Message;

/// Runs the single-node crash simulation with these seeds.
fn crash(seeds: std::ops::Range<u64>) -> single_node::Coverage {
    let mut coverage = single_node::Coverage::default();
    for seed in seeds {
        let plan = single_node::Plan {
            seed,
            crashes: 12,
            mutant: None,
        };
        let report = single_node::run(plan).unwrap_or_else(|violation| {
            panic!("SEED={seed}: {violation}");
        });
        coverage = coverage.plus(report.coverage);
    }
    coverage
}

/// #13766, #14685: members had different revisions after a crash under high load.
#[test]
fn apply_batch_atomicity() {
    let coverage = crash(0..12);
    // The data and the applied index agreed after each crash, wherever the power failed.
    assert!(
        coverage.power_losses_during_io > 0 && coverage.replays > 0,
        "{coverage:?}"
    );
}

/// #14370: a single node acknowledged a write before it was on disk, and a crash lost it.
#[test]
fn ack_after_fsync_1node() {
    let coverage = crash(100..112);
    assert!(
        coverage.power_losses > 0 && coverage.failed_syncs > 0,
        "{coverage:?}"
    );
    // Negative control: with fake syncs, the same runs do lose writes.
    let no_sync = single_node::Plan {
        seed: 100,
        crashes: 12,
        mutant: Some(single_node::Mutant::SyncsNothing),
    };
    let found =
        (100..112).any(|seed| single_node::run(single_node::Plan { seed, ..no_sync }).is_err());
    assert!(found, "fake syncs were not detected");
}

/// The state machine in isolation.
struct Store {
    engine: Arc<MemoryEngine>,
    machine: StateMachine,
    index: u64,
}

impl Store {
    fn new() -> Store {
        let engine = Arc::new(MemoryEngine::new());
        let machine = open(&engine);
        Store {
            engine,
            machine,
            index: 0,
        }
    }

    fn apply(&mut self, op: Op) -> CommandResult {
        self.command(Command {
            op: Some(op),
            ..Command::default()
        })
    }

    fn command(&mut self, command: Command) -> CommandResult {
        self.index += 1;
        let batch = Batch {
            format: BATCH_FORMAT,
            feature_level: FEATURE_LEVEL,
            leader_time_ms: 0,
            commands: vec![command],
        };
        let entry = Entry {
            id: LogId {
                term: 1,
                index: self.index,
            },
            payload: Payload::Commands(batch.encode_to_vec().into()),
        };
        self.machine.apply(&[entry]).unwrap().results.remove(0)
    }

    fn put(&mut self, key: &'static str) {
        self.apply(Op::Put(PutRequest {
            key: key.into(),
            ..PutRequest::default()
        }));
    }

    fn delete(&mut self, key: &'static str) {
        self.apply(Op::DeleteRange(DeleteRangeRequest {
            key: key.into(),
            ..DeleteRangeRequest::default()
        }));
    }

    fn compact(&mut self, revision: i64) {
        self.apply(Op::Compact(CompactionRequest {
            revision,
            physical: false,
        }));
    }

    fn revision(&self) -> i64 {
        self.machine.reader().view().revision
    }
}

fn open(engine: &Arc<MemoryEngine>) -> StateMachine {
    StateMachine::open(engine.clone(), holdfast_state::Options::default()).unwrap()
}

/// #17780: the revision decreased after a crash during a compaction that removed the latest revision.
#[test]
fn compact_crash_revision() {
    // Compacted revisions are collected in steps. Crash after each number of steps, with and without a flush.
    for steps in 0..6 {
        for is_flushed in [false, true] {
            let mut store = Store::new();
            for key in ["a", "b", "c"] {
                store.put(key);
            }
            for key in ["a", "b", "c"] {
                store.delete(key);
            }
            let revision = store.revision();
            store.compact(revision);
            store.engine.flush().unwrap();
            let mut gc = GarbageCollector::new(store.machine.reader());
            gc.advance_horizon().unwrap();
            for _ in 0..steps {
                gc.step(1).unwrap();
            }
            if is_flushed {
                store.engine.flush().unwrap();
            }
            drop(gc);
            store.engine.crash();
            let machine = open(&store.engine);
            assert_eq!(machine.reader().view().revision, revision, "{steps} steps");
        }
    }
}

/// #14571: a member that restarted after authentication was enabled applied different permissions than the others.
#[test]
fn auth_in_log_order() {
    let user = |name: &'static str| {
        Change::AddUser(User {
            name: name.into(),
            ..User::default()
        })
    };
    let grant = AuthUserGrantRoleRequest {
        user: "root".to_owned(),
        role: "root".to_owned(),
    };
    let enable = Change::Enable(AuthEnableRequest {});
    let changes = [user("root"), user("ann"), Change::GrantRole(grant), enable];
    let changes = changes.map(|change| Command {
        op: Some(Op::AuthChange(AuthChange {
            change: Some(change),
        })),
        ..Command::default()
    });
    let puts = ["root", "ann", ""].map(|user| Command {
        user: user.to_owned(),
        auth_revision: 4,
        op: Some(Op::Put(PutRequest {
            key: "a".into(),
            ..PutRequest::default()
        })),
        ..Command::default()
    });
    let commands: Vec<Command> = changes.into_iter().chain(puts).collect();
    let responses = |restarts_at: usize| {
        let mut store = Store::new();
        let mut responses = Vec::new();
        for (index, command) in commands.iter().enumerate() {
            if index == restarts_at {
                store.engine.flush().unwrap();
                store.machine = open(&store.engine);
            }
            responses.push(store.command(command.clone()).result);
        }
        (responses, store.revision())
    };
    let expected = responses(usize::MAX);
    assert_eq!(expected.1, 2, "only root may write");
    for index in 0..commands.len() {
        assert_eq!(responses(index), expected, "restarted before {index}");
    }
}

/// #18667: a transaction that read a compacted revision was applied on some members and not on others.
#[test]
fn txn_compacted_deterministic() {
    let read_and_write = |revision| {
        let range = Request::RequestRange(RangeRequest {
            key: "a".into(),
            revision,
            ..RangeRequest::default()
        });
        let put = Request::RequestPut(PutRequest {
            key: "b".into(),
            ..PutRequest::default()
        });
        let op = |request| RequestOp {
            request: Some(request),
        };
        Op::Txn(TxnRequest {
            success: vec![op(put), op(range)],
            ..TxnRequest::default()
        })
    };
    for revision in 1..6 {
        let mut members = [Store::new(), Store::new()];
        let mut responses = Vec::new();
        for (nth, store) in members.iter_mut().enumerate() {
            for _ in 0..4 {
                store.put("a");
            }
            store.compact(4);
            if nth == 1 {
                store.engine.flush().unwrap();
                let mut gc = GarbageCollector::new(store.machine.reader());
                gc.advance_horizon().unwrap();
                while !gc.step(1).unwrap().is_done {}
            }
            let response = store.apply(read_and_write(revision));
            responses.push((format!("{:?}", response.result), store.revision()));
        }
        assert_eq!(responses[0], responses[1], "at revision {revision}");
    }
}

/// #20271: a read accessed a page that a write had just freed, and the process crashed.
#[test]
fn storage_panic_scan() {
    let mut store = Store::new();
    for _ in 0..200 {
        for key in ["a", "b", "c", "d"] {
            store.put(key);
        }
    }
    let reader = store.machine.reader();
    let view = reader.view();
    let read = || {
        let everything = RangeRequest {
            key: vec![0].into(),
            range_end: vec![0].into(),
            ..RangeRequest::default()
        };
        for _ in 0..500 {
            let found = reader.range(&view, &everything).unwrap().unwrap();
            let revisions: Vec<i64> = found
                .records
                .iter()
                .map(|record| record.mod_revision())
                .collect();
            assert_eq!(revisions, [798, 799, 800, 801]);
        }
    };
    std::thread::scope(|scope| {
        let readers: Vec<_> = (0..2).map(|_| scope.spawn(read)).collect();
        while readers.iter().any(|reader| !reader.is_finished()) {
            store.put("a");
            store.delete("b");
            let revision = store.revision();
            store.compact(revision);
            store.engine.flush().unwrap();
            let mut gc = GarbageCollector::new(store.machine.reader());
            gc.advance_horizon().unwrap();
            while !gc.step(10).unwrap().is_done {}
            store.engine.compact(&mut |_| true);
        }
    });
}

/// #20418: a linearizable read used a read index that was requested before a leader change.
#[test]
fn readindex_unique_per_attempt() {
    let mut pauses = 0;
    let mut terms = 0;
    for seed in 0..3 {
        let plan = multi_node::Plan {
            seed,
            verbose: false,
        };
        let report = multi_node::run(plan).unwrap_or_else(|violation| {
            panic!("SEED={seed}: {violation}");
        });
        pauses += report.coverage.pauses;
        terms += report.coverage.terms;
    }
    assert!(pauses > 0 && terms > 3, "{pauses} pauses, {terms} terms");
}
