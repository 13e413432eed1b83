//! Tests of the checker: valid histories pass, and each anomaly is reported under the right rule.

mod lease;
mod watch;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Verdict, check};
use crate::config::RunConfig;
use crate::history::{Fault, FinalState, History, Operation, Outcome, Status};
use crate::history::{Record, ResponseKind, WatchSpec, Watcher};
use crate::model::{Body, Change, Kv, Op, State, StepResult};
use crate::workload::{Kind, Workload};

const MS: u64 = 1_000_000;
const NODES: usize = 3;

fn config() -> RunConfig {
    RunConfig {
        seed: 0,
        binary: "etcd".into(),
        version: String::new(),
        nodes: NODES,
        seconds: 0,
        workload: "mixed".into(),
        faults: Vec::new(),
        rounds: 1,
        rate: 1.0,
        clients: 1,
        long_values: 0,
        timeout_ms: 1_000,
        election_timeout_ms: 1_000,
        converge_ms: 5_000,
        has_network: false,
        delays: holdfast_testkit::delay::Delays::default(),
        flags: Vec::new(),
        started: 0,
        kernel: String::new(),
    }
}

fn verdict(history: &History) -> Verdict {
    check(&config(), history)
}

/// Asserts that exactly these rules were violated.
fn assert_violations(history: &History, rules: &[&str]) {
    let verdict = verdict(history);
    let violation_counts: Vec<&str> = verdict
        .violation_counts
        .keys()
        .map(String::as_str)
        .collect();
    assert_eq!(violation_counts, rules, "{:#?}", verdict.violations);
}

/// A correct store and its recorded history. Each operation advances time by one second.
struct Scenario {
    history: History,
    state: State,
    log: Vec<Change>,
    now: u64,
}

impl Scenario {
    fn new() -> Scenario {
        Scenario {
            history: History::default(),
            state: State::new(),
            log: Vec::new(),
            now: 0,
        }
    }

    /// Applies an operation and records its response.
    fn ok(&mut self, op: Op) -> usize {
        let (body, revision) = self.apply(&op);
        self.record(op, Outcome::Ok, revision, body)
    }

    /// Applies an operation whose response is lost.
    fn indeterminate(&mut self, op: Op) -> usize {
        self.apply(&op);
        self.record(op, Outcome::Indeterminate, 0, None)
    }

    fn apply(&mut self, op: &Op) -> (Option<Body>, i64) {
        let (body, changes) = self.state.evaluate(op);
        if !changes.is_empty() {
            let revision = self.state.revision() + 1;
            self.state.apply(&changes, revision);
            self.log.extend(changes);
        }
        (body, self.state.revision())
    }

    fn record(&mut self, op: Op, outcome: Outcome, revision: i64, body: Option<Body>) -> usize {
        let invoke = self.now;
        self.now += 1_000 * MS;
        self.history.operations.push(Operation {
            process: self.history.operations.len() as u64,
            node: self.history.operations.len() % NODES,
            incarnation: (1, 1),
            invoke,
            returned: invoke + 500 * MS,
            op,
            outcome,
            revision,
            term: 2,
            body,
            error: (outcome != Outcome::Ok).then(|| "no".to_owned()),
        });
        self.history.operations.len() - 1
    }

    /// Completes the history correctly: all members hold the same data, and every watcher received every event.
    fn end(mut self) -> History {
        let bare = |change: &Change| Change {
            previous: None,
            ..change.clone()
        };
        let log: Vec<Change> = self.log.iter().map(bare).collect();
        self.history.logs = vec![log; NODES];
        for node in 0..NODES {
            recorder(&mut self.history.watch, node, &self.log, self.now);
        }
        self.history.final_state = FinalState {
            quiesced_at: self.now,
            revisions: vec![self.state.revision(); NODES],
            hashes: vec![1; NODES],
            unexpected_errors: Vec::new(),
        };
        self.history
    }
}

/// Adds a persistent watcher on a member that receives all events at `time`.
fn recorder(record: &mut Record, node: usize, log: &[Change], time: u64) {
    let stream = record.open();
    let watcher = Some(record.watch(Watcher {
        stream,
        node,
        spec: WatchSpec::everything(1),
        resumes: None,
        persistent: true,
        cancelled: None,
    }));
    record.add(stream, watcher, time, 1, ResponseKind::Created, Vec::new());
    for changes in log.chunk_by(|a, b| a.revision == b.revision) {
        let revision = changes[0].revision;
        record.add(
            stream,
            watcher,
            time,
            revision,
            ResponseKind::Events,
            changes.to_vec(),
        );
    }
}

fn put(key: &str, value: &str) -> Op {
    Op::Put {
        key: key.into(),
        value: value.into(),
        previous: true,
        lease: 0,
    }
}

fn get(key: &str) -> Op {
    Op::Get {
        key: key.into(),
        serializable: false,
    }
}

fn get_serializable(key: &str) -> Op {
    Op::Get {
        key: key.into(),
        serializable: true,
    }
}

fn delete(key: &str) -> Op {
    Op::Delete {
        key: key.into(),
        previous: true,
    }
}

/// Returns the common prefix of the tests: two writes and a read of one key.
fn scenario() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.ok(put("k", "a"));
    scenario.ok(put("k", "b"));
    scenario.ok(get("k"));
    scenario
}

#[test]
fn a_valid_history_passes() {
    let mut scenario = scenario();
    scenario.indeterminate(put("k", "c"));
    scenario.indeterminate(delete("k"));
    scenario.ok(get("k"));
    scenario.record(put("k", "d"), Outcome::Indeterminate, 0, None);
    scenario.record(put("k", "e"), Outcome::Failed, 0, None);
    scenario.ok(delete("k"));
    assert_violations(&scenario.end(), &[]);
}

#[test]
fn a_lost_write_is_detected() {
    let mut scenario = scenario();
    let revision = scenario.state.revision() + 1;
    scenario.record(
        put("k", "c"),
        Outcome::Ok,
        revision,
        Some(Body::Put {
            previous: scenario.state.get("k").cloned(),
        }),
    );
    assert_violations(&scenario.end(), &["write"]);
}

#[test]
fn a_lost_write_is_detected_if_another_write_has_its_revision() {
    let mut scenario = scenario();
    let body = Body::Put {
        previous: scenario.state.get("k").cloned(),
    };
    scenario.record(put("k", "c"), Outcome::Ok, 4, Some(body));
    scenario.ok(put("k", "d"));
    // Both writes are acknowledged at revision 4, but only one of them is in the history.
    assert_violations(&scenario.end(), &["order", "write"]);
}

#[test]
fn a_stale_read_is_detected() {
    let mut scenario = scenario();
    let old = scenario.state.get("k").cloned().unwrap();
    let revision = scenario.state.revision();
    scenario.ok(put("k", "c"));
    let body = Body::Read {
        kvs: vec![old],
        count: 1,
    };
    scenario.record(get("k"), Outcome::Ok, revision, Some(body));
    assert_violations(&scenario.end(), &["order"]);
}

#[test]
fn a_stale_read_under_a_new_revision_is_detected() {
    let mut scenario = scenario();
    let old = scenario.state.get("k").cloned().unwrap();
    scenario.ok(put("k", "c"));
    let body = Body::Read {
        kvs: vec![old],
        count: 1,
    };
    let revision = scenario.state.revision();
    scenario.record(get("k"), Outcome::Ok, revision, Some(body));
    assert_violations(&scenario.end(), &["response"]);
}

#[test]
fn a_read_that_is_older_than_a_delivered_event_is_detected() {
    let mut scenario = scenario();
    let old = scenario.state.get("k").cloned().unwrap();
    let revision = scenario.state.revision();
    scenario.indeterminate(put("k", "c"));
    let at = scenario.now;
    let body = Body::Read {
        kvs: vec![old],
        count: 1,
    };
    scenario.record(get("k"), Outcome::Ok, revision, Some(body));
    let mut history = scenario.end();
    for delivery in &mut history.watch.deliveries {
        delivery.time = at - 1;
    }
    assert_violations(&history, &["order"]);
}

#[test]
fn write_without_a_request_is_detected() {
    let mut scenario = scenario();
    let (_, changes) = scenario.state.evaluate(&put("k", "never requested"));
    scenario
        .state
        .apply(&changes, scenario.state.revision() + 1);
    scenario.log.extend(changes);
    assert_violations(&scenario.end(), &["write"]);
}

#[test]
fn failed_write_that_took_effect_is_detected() {
    let mut scenario = scenario();
    scenario.apply(&put("k", "c"));
    scenario.record(put("k", "c"), Outcome::Failed, 0, None);
    assert_violations(&scenario.end(), &["write"]);
}

#[test]
fn a_write_that_took_effect_twice_is_detected() {
    let mut scenario = scenario();
    scenario.indeterminate(put("k", "c"));
    scenario.ok(put("k", "d"));
    scenario.apply(&put("k", "c"));
    assert_violations(&scenario.end(), &["write"]);
}

#[test]
fn a_deletion_without_a_request_is_detected() {
    let mut scenario = scenario();
    scenario.apply(&delete("k"));
    assert_violations(&scenario.end(), &["write"]);
}

#[test]
fn two_writes_with_the_same_revision_are_detected() {
    let mut scenario = scenario();
    let index = scenario.ok(put("k", "c"));
    let mut history = scenario.end();
    history.operations[index].revision -= 1;
    assert_violations(&history, &["write"]);
}

#[test]
fn a_gap_in_the_revisions_is_detected() {
    let mut scenario = scenario();
    scenario.log.remove(0);
    let verdict = verdict(&scenario.end());
    assert!(verdict.violation_counts.contains_key("log"), "{verdict:#?}");
}

#[test]
fn members_with_different_histories_are_detected() {
    let mut history = scenario().end();
    history.logs[2].pop();
    assert_violations(&history, &["log"]);
}

#[test]
fn a_write_with_a_lower_revision_than_an_earlier_write_is_detected() {
    // The write at revision 3 is invoked after the write at revision 4 was acknowledged.
    let mut scenario = scenario();
    scenario.ok(put("k", "c"));
    let mut history = scenario.end();
    let (early, late) = (history.operations[1].invoke, history.operations[3].invoke);
    history.operations[3].invoke = early - 1;
    history.operations[3].returned = early;
    history.operations[1].invoke = late;
    history.operations[1].returned = late + 1;
    assert!(verdict(&history).violation_counts.contains_key("order"));
}

#[test]
fn a_read_that_shows_a_later_write_is_detected() {
    let mut scenario = scenario();
    let index = scenario.ok(get("k"));
    scenario.indeterminate(put("k", "c"));
    let kv = scenario.state.get("k").cloned().unwrap();
    let mut history = scenario.end();
    history.operations[index].revision += 1;
    history.operations[index].body = Some(Body::Read {
        kvs: vec![kv],
        count: 1,
    });
    assert_violations(&history, &["order"]);
}

#[test]
fn a_wrong_previous_value_is_detected() {
    let mut scenario = scenario();
    let index = scenario.ok(put("k", "c"));
    let mut history = scenario.end();
    history.operations[index].body = Some(Body::Put { previous: None });
    assert_violations(&history, &["response"]);
}

#[test]
fn a_transaction_that_takes_the_wrong_branch_is_detected() {
    let mut scenario = scenario();
    let op = Op::Txn {
        when: vec![crate::model::Condition::Value("k".into(), "a".into())],
        then: vec![crate::model::Step::Put("k".into(), "c".into())],
        otherwise: vec![crate::model::Step::Get("k".into())],
    };
    let body = Body::Txn {
        succeeded: true,
        steps: vec![StepResult::Put],
    };
    scenario.apply(&put("k", "c"));
    let revision = scenario.state.revision();
    scenario.record(op, Outcome::Ok, revision, Some(body));
    assert_violations(&scenario.end(), &["response", "write"]);
}

#[test]
fn serializable_reads_may_be_stale_but_must_be_monotonic() {
    let mut scenario = Scenario::new();
    scenario.ok(put("k", "a"));
    let old = scenario.state.get("k").cloned().unwrap();
    scenario.ok(put("k", "b"));
    let read_old = Body::Read {
        kvs: vec![old],
        count: 1,
    };
    let index = scenario.record(
        get_serializable("k"),
        Outcome::Ok,
        2,
        Some(read_old.clone()),
    );
    scenario.history.operations[index].node = 0;
    let index = scenario.ok(get_serializable("k"));
    scenario.history.operations[index].node = 0;
    let mut fresh = scenario;
    let index = fresh.record(get_serializable("k"), Outcome::Ok, 2, Some(read_old));
    fresh.history.operations[index].node = 1;
    let mut history = fresh.end();
    assert_violations(&history, &[]);
    // Reads may go backwards across a restart.
    history.operations[index].node = 0;
    history.operations[index].incarnation = (2, 2);
    assert_violations(&history, &[]);
    history.operations[index].incarnation = (1, 1);
    assert_violations(&history, &["serializable"]);
}

#[test]
fn two_leaders_in_one_term_and_a_decreasing_term_are_detected() {
    let mut history = scenario().end();
    let status = |ms: u64, member: u64, term| Status {
        time: ms * MS,
        node: 0,
        incarnation: 1,
        member,
        leader: member,
        term,
        revision: 3,
    };
    // The old leader is unaware of the new one, and the new one reports the old term at first.
    history.statuses = vec![
        status(0, 1, 2),
        status(900, 2, 2),
        status(1_000, 2, 3),
        status(5_000, 1, 2),
        status(6_000, 2, 3),
    ];
    assert_violations(&history, &[]);
    history.statuses = vec![
        status(0, 1, 2),
        status(1_000, 2, 2),
        status(4_000, 1, 2),
        status(5_000, 2, 2),
    ];
    assert_violations(&history, &["election"]);
    history.statuses = vec![status(0, 1, 3), status(1, 1, 2)];
    assert_violations(&history, &["election"]);
    history.statuses[1].incarnation = 2;
    assert_violations(&history, &[]);
}

fn fault(begin: u64, end: u64) -> Fault {
    Fault {
        kind: "part-leader".into(),
        nodes: vec![0],
        begin,
        end,
        recovered: Some(end + MS),
        converged: Some(end + 2 * MS),
        failure: None,
        leader: Some(0),
        deposed_leader: true,
        minority: vec![0],
        injected: true,
        evidence: String::new(),
    }
}

#[test]
fn linearizable_response_from_a_minority_is_detected() {
    let mut scenario = scenario();
    let begin = scenario.now - 1;
    for _ in 0..3 {
        let index = scenario.ok(get("k"));
        scenario.history.operations[index].node = 0;
    }
    let end = scenario.now;
    let mut history = scenario.end();
    history.faults = vec![fault(begin, end)];
    assert_violations(&history, &["minority"]);
    history.faults[0].minority = vec![1];
    assert_violations(&history, &[]);
}

#[test]
fn a_cluster_that_does_not_converge_is_detected() {
    let mut history = scenario().end();
    let mut late = fault(0, 1_000 * MS);
    late.converged = Some(7_000 * MS);
    history.faults = vec![late];
    assert_violations(&history, &["converge"]);
    let mut diverged = fault(0, 1_000 * MS);
    diverged.failure = Some("the hashes differ".into());
    history.faults = vec![diverged];
    assert_violations(&history, &["converge"]);
}

#[test]
fn a_wrong_total_of_all_accounts_is_detected() {
    let mut scenario = Scenario::new();
    let workload = Workload::new(Kind::Multi, 0);
    let mut unique = 0;
    let prepared = workload.setup_ops(|| {
        unique += 1;
        unique
    });
    for op in prepared {
        scenario.ok(op);
    }
    scenario.ok(put("account/0", "101#x"));
    assert_violations(&scenario.end(), &["invariant"]);
}

#[test]
fn a_stale_read_of_a_register_is_detected() {
    let mut scenario = Scenario::new();
    scenario.ok(put("register/0/0", "a"));
    let old = scenario.state.get("register/0/0").cloned().unwrap();
    scenario.ok(put("register/0/0", "b"));
    let body = Body::Read {
        kvs: vec![old],
        count: 1,
    };
    scenario.record(get("register/0/0"), Outcome::Ok, 2, Some(body));
    assert_violations(&scenario.end(), &["order"]);
}

#[test]
fn a_crashed_process_or_a_skipped_fault_prevents_a_pass() {
    let mut history = scenario().end();
    history
        .final_state
        .unexpected_errors
        .push("n1 ended".into());
    assert_violations(&history, &["process"]);
    history.final_state.unexpected_errors.clear();
    let mut skipped = fault(0, MS);
    skipped.injected = false;
    history.faults = vec![skipped];
    let verdict = verdict(&history);
    assert!(verdict.violation_counts.is_empty() && !verdict.is_pass());
    assert_eq!(verdict.label(), "INVALID");
}

/// Generates a history of the mixed workload on a correct store with lagging members. It contains concurrent,
/// indeterminate and failed operations.
fn random(seed: u64) -> History {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let workload = Workload::new(Kind::Mixed, 0);
    let mut scenario = Scenario::new();
    let mut unique = 0;
    let mut number = || {
        unique += 1;
        unique
    };
    for op in workload.setup_ops(&mut number) {
        scenario.ok(op);
    }
    // The applied state of each member, for serializable reads.
    let mut applied: Vec<State> = vec![scenario.state.clone(); NODES];
    for _ in 0..400 {
        let op = workload.next(number(), &mut rng);
        let index = match rng.random_range(0..20) {
            0 => scenario.indeterminate(op),
            1 => scenario.record(op, Outcome::Indeterminate, 0, None),
            2 => scenario.record(op, Outcome::Failed, 0, None),
            _ if !op.is_linearizable() => {
                let node = scenario.history.operations.len() % NODES;
                let (body, _) = applied[node].evaluate(&op);
                scenario.record(op, Outcome::Ok, applied[node].revision(), body)
            }
            _ => scenario.ok(op),
        };
        let operation = &mut scenario.history.operations[index];
        workload.observe(operation);
        // Each operation takes effect at its midpoint, so neighbors may overlap by up to half.
        let overlap = rng.random_range(0..400) * MS;
        operation.invoke = operation.invoke.saturating_sub(overlap);
        operation.returned += overlap / 4;
        let node = rng.random_range(0..NODES);
        applied[node] = scenario.state.clone();
    }
    scenario.end()
}

#[test]
fn random_valid_histories_pass() {
    for seed in holdfast_testkit::each_seed(20) {
        let history = random(seed);
        let verdict = verdict(&history);
        assert!(
            verdict.violation_counts.is_empty(),
            "seed {seed}: {:#?}",
            verdict.violations
        );
        assert!(verdict.stats.revisions > 100);
    }
}

/// Corrupts one field of a response. Returns whether the result must be a violation.
fn corrupt(operation: &mut Operation, rng: &mut ChaCha8Rng) -> bool {
    let alter = |kv: &mut Kv, rng: &mut ChaCha8Rng| match rng.random_range(0..5) {
        0 => kv.value.push('x'),
        1 => kv.created -= 1,
        2 => kv.modified -= 1,
        3 => kv.version += 1,
        _ => kv.key.push('x'),
    };
    if rng.random_range(0..4) == 0 {
        operation.revision += 1;
        return operation.op.is_linearizable() || operation.op.may_write();
    }
    match &mut operation.body {
        Some(Body::Put { previous: Some(kv) }) => alter(kv, rng),
        Some(Body::Delete { deleted, .. }) => *deleted = 1 - *deleted,
        Some(Body::Read { kvs, count }) => match kvs.first_mut() {
            Some(kv) if rng.random() => alter(kv, rng),
            _ => *count += 1,
        },
        Some(Body::Txn { succeeded, steps }) => {
            if let Some(StepResult::Get(Some(kv))) = steps.first_mut() {
                alter(kv, rng);
            } else {
                *succeeded = !*succeeded;
            }
        }
        _ => return false,
    }
    true
}

/// An indeterminate delete may take effect at any later time, so a later delete of its key may validly find nothing.
fn follows_indeterminate_delete(operation: &Operation, earlier: &[Operation]) -> bool {
    let Op::Delete { key, .. } = &operation.op else {
        return false;
    };
    earlier.iter().any(|other| {
        other.outcome == Outcome::Indeterminate
            && matches!(&other.op, Op::Delete { key: same, .. } if same == key)
    })
}

#[test]
fn history_with_one_corrupted_response_is_rejected() {
    let mut corrupted = 0;
    let first = holdfast_testkit::seed();
    for seed in first..first + 10 {
        let good = random(seed);
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        for _ in 0..40 {
            let mut history = good.clone();
            let index = rng.random_range(0..history.operations.len());
            let operation = &mut history.operations[index];
            let is_explained = follows_indeterminate_delete(operation, &good.operations[..index]);
            if operation.outcome != Outcome::Ok || is_explained || !corrupt(operation, &mut rng) {
                continue;
            }
            corrupted += 1;
            let mutated = history.operations[index].clone();
            assert!(
                !verdict(&history).violation_counts.is_empty(),
                "seed {seed}: {mutated:?}"
            );
        }
    }
    assert!(corrupted > 200, "{corrupted}");
}

#[test]
fn a_saved_history_is_loaded_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let mut history = random(3);
    history.faults = vec![fault(0, MS)];
    history.save(dir.path()).unwrap();
    let read = History::load(dir.path()).unwrap();
    assert_eq!(read.operations, history.operations);
    assert_eq!(read.watch.watchers, history.watch.watchers);
    assert_eq!(read.watch.deliveries, history.watch.deliveries);
    assert_eq!(read.watch.events, history.watch.events);
    assert_eq!(read.faults, history.faults);
    assert_eq!(read.logs, history.logs);
    assert_eq!(read.final_state, history.final_state);
    assert_eq!(verdict(&read), verdict(&history));
}
