//! The bugs that etcd's robustness suite keeps reproducible, each as a test of what is promised instead.
//!
//! The names are those of the table in `docs/jepsen.md`, which tells what happened in etcd. Each is the shortest run
//! that would show the bug here: the state machine alone, or a simulated node or cluster with seeds that meet it.
//! The watch bugs are in `server/tests/watch/known_bugs.rs`.

use std::sync::Arc;

use holdfast_jepsen::{many_nodes, one_node};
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
    Answered, BATCH_FORMAT, Entry, FEATURE_LEVEL, LogId, Machine, Payload, StateEngine, Sweep,
};
use prost::Message;

/// A node alone, crashed at any step under these seeds.
fn crash(seeds: std::ops::Range<u64>) -> one_node::Coverage {
    let mut met = one_node::Coverage::default();
    for seed in seeds {
        let plan = one_node::Plan {
            seed,
            crashes: 12,
            mutant: None,
        };
        let report = one_node::run(plan).unwrap_or_else(|violation| {
            panic!("SEED={seed}: {violation}");
        });
        met = met.plus(report.coverage);
    }
    met
}

/// #13766, #14685: after a crash at high load members stood at different revisions.
#[test]
fn apply_batch_atomicity() {
    let met = crash(0..12);
    // The data and the applied index agreed after each crash, wherever the power failed.
    assert!(met.power_cuts > 0 && met.replays > 0, "{met:?}");
}

/// #14370: a single node acknowledged a write before it was on disk, and a crash lost it.
#[test]
fn ack_after_fsync_1node() {
    let met = crash(100..112);
    assert!(met.power_losses > 0 && met.failed_syncs > 0, "{met:?}");
    // The control: with syncs that do nothing the same runs do lose writes.
    let lies = one_node::Plan {
        seed: 100,
        crashes: 12,
        mutant: Some(one_node::Mutant::SyncsNothing),
    };
    let found = (100..112).any(|seed| one_node::run(one_node::Plan { seed, ..lies }).is_err());
    assert!(found, "nobody notices a disk that lies");
}

/// The state machine by itself.
struct Store {
    engine: Arc<MemoryEngine>,
    machine: Machine,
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

    fn apply(&mut self, op: Op) -> Answered {
        self.command(Command {
            op: Some(op),
            ..Command::default()
        })
    }

    fn command(&mut self, command: Command) -> Answered {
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
        self.machine.apply(&[entry]).unwrap().answers.remove(0)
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

fn open(engine: &Arc<MemoryEngine>) -> Machine {
    Machine::open(engine.clone(), holdfast_state::Options::default()).unwrap()
}

/// #17780: a crash in a compaction that removed the newest revision took the revision back.
#[test]
fn compact_crash_revision() {
    // A compaction removes in steps. Crash after each number of steps, with and without a flush before.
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
            let mut sweep = Sweep::new(store.machine.reader());
            sweep.raise_horizon().unwrap();
            for _ in 0..steps {
                sweep.step(1).unwrap();
            }
            if is_flushed {
                store.engine.flush().unwrap();
            }
            drop(sweep);
            store.engine.crash();
            let machine = open(&store.engine);
            assert_eq!(machine.reader().view().revision, revision, "{steps} steps");
        }
    }
}

/// #14571: a member that restarted after authentication was turned on judged commands by other rights than the rest.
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
    let answers = |restarts_at: usize| {
        let mut store = Store::new();
        let mut answers = Vec::new();
        for (place, command) in commands.iter().enumerate() {
            if place == restarts_at {
                store.engine.flush().unwrap();
                store.machine = open(&store.engine);
            }
            answers.push(store.command(command.clone()).outcome);
        }
        (answers, store.revision())
    };
    let expected = answers(usize::MAX);
    assert_eq!(expected.1, 2, "only root may write");
    for place in 0..commands.len() {
        assert_eq!(answers(place), expected, "restarted before {place}");
    }
}

/// #18667: a transaction that read a compacted revision was done on members that had removed it, and on others not.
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
        let mut answers = Vec::new();
        for (nth, store) in members.iter_mut().enumerate() {
            for _ in 0..4 {
                store.put("a");
            }
            store.compact(4);
            if nth == 1 {
                store.engine.flush().unwrap();
                let mut sweep = Sweep::new(store.machine.reader());
                sweep.raise_horizon().unwrap();
                while !sweep.step(1).unwrap().is_done {}
            }
            let answer = store.apply(read_and_write(revision));
            answers.push((format!("{:?}", answer.outcome), store.revision()));
        }
        assert_eq!(answers[0], answers[1], "at revision {revision}");
    }
}

/// #20271: a read met a page that a write had just freed, and the process ended.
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
            let mut sweep = Sweep::new(store.machine.reader());
            sweep.raise_horizon().unwrap();
            while !sweep.step(10).unwrap().is_done {}
            store.engine.compact(&mut |_| true);
        }
    });
}

/// #20418: a linearizable read was answered by an index that had been asked for before the leader changed.
#[test]
fn readindex_unique_per_attempt() {
    let mut pauses = 0;
    let mut terms = 0;
    for seed in 0..3 {
        let plan = many_nodes::Plan {
            seed,
            is_told: false,
        };
        let report = many_nodes::run(plan).unwrap_or_else(|violation| {
            panic!("SEED={seed}: {violation}");
        });
        pauses += report.coverage.pauses;
        terms += report.coverage.terms;
    }
    assert!(pauses > 0 && terms > 3, "{pauses} pauses, {terms} terms");
}
