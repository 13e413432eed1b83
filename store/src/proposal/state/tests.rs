use holdfast_net::shard::reply;
use holdfast_proto::command::MemberChange;
use holdfast_proto::command::member_change::Remove;
use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest};
use holdfast_state::engine::memory::MemoryEngine;
use tokio::sync::oneshot::Receiver;

use super::*;
use crate::storage::quota::Quota;

const NOW: Duration = Duration::ZERO;
const DEADLINE: Duration = Duration::from_secs(5);
const APPLIED: Option<NodeError> = Some(NodeError::Rejected(RequestError::KeyNotFound));
const LOCAL: u64 = 1;

fn route(term: u64, leader: u64) -> Route {
    Route {
        term,
        leader: Some(leader),
        ..Route::default()
    }
}

/// Returns the state of member 1, which has applied the first entry of term 1.
fn following(leader: u64) -> State {
    let mut state = State::new(Origin {
        member_id: LOCAL,
        ..Origin::default()
    });
    state.set_route(route(1, leader));
    apply(&mut state, 1, &[]);
    state
}

fn submit_with(
    state: &mut State,
    op: Op,
    bytes: usize,
    reservation: Option<QuotaReservation>,
) -> Receiver<ProposalResult> {
    let (reply, response) = reply();
    let waiter = Waiter {
        reply,
        since: NOW,
        deadline: DEADLINE,
    };
    state
        .submit(Queued {
            command: state.origin.command(op),
            bytes,
            waiter,
            reservation,
        })
        .unwrap();
    response
}

fn put() -> Op {
    Op::Put(PutRequest::default())
}

fn submit(state: &mut State) -> Receiver<ProposalResult> {
    submit_with(state, put(), 1, None)
}

fn start(state: &mut State) -> Option<Attempt> {
    state.start(true, NOW)
}

/// Submits a put, and starts an attempt with it.
fn send(state: &mut State) -> (Receiver<ProposalResult>, Attempt) {
    (submit(state), start(state).unwrap())
}

fn resolve(state: &mut State, attempt: &Attempt, outcome: Outcome) {
    state.resolve(
        attempt.id,
        attempt.stream.map(|(_, stream)| stream),
        outcome,
        NOW,
    );
}

fn forward(
    state: &mut State,
    bytes: usize,
    term: u64,
    id: u64,
) -> Result<Receiver<Outcome>, NodeError> {
    let (reply, outcome) = reply();
    let forwarded = Forwarded {
        commands: vec![0; bytes].into(),
        count: 2,
        term: Some(term),
        member_id: 2,
        position: (1, id),
        reply,
    };
    state.submit_forwarded(forwarded).map(|()| outcome)
}

fn apply(state: &mut State, term: u64, sequences: &[u64]) {
    let result = |&sequence| CommandResult {
        member: LOCAL,
        boot: 1,
        sequence,
        result: Err(RequestError::KeyNotFound),
    };
    state.applied(term, sequences.iter().map(result), NOW);
}

fn response(state: &mut State, receiver: &mut Receiver<ProposalResult>) -> Option<NodeError> {
    take(&mut state.responses).send();
    receiver.try_recv().ok()?.result.err()
}

#[test]
fn a_response_follows_the_apply_and_not_the_commit() {
    let state = &mut following(LOCAL);
    let (mut first, (mut second, attempt)) = (submit(state), send(state));
    resolve(state, &attempt, Outcome::Committed);
    state.released(attempt.id);
    assert_eq!(response(state, &mut first), None);
    apply(state, 1, &[1, 2]);
    assert_eq!(
        [response(state, &mut first), response(state, &mut second)],
        [APPLIED; 2]
    );
    assert_eq!(state.pending(), 0);
}

#[test]
fn only_what_was_never_sent_fails_as_not_proposed() {
    let isolate: fn(&mut State) = |state| {
        state.set_route(Route {
            term: 1,
            is_isolated: true,
            ..Route::default()
        })
    };
    for (end, error) in [
        (isolate, NodeError::NoLeader),
        (|state| state.tick(DEADLINE), NodeError::TooManyRequests),
    ] {
        let state = &mut following(LOCAL);
        let ((mut sent, _), mut queued) = (send(state), submit(state));
        end(state);
        assert_eq!(response(state, &mut sent), Some(NodeError::Timeout));
        assert_eq!(response(state, &mut queued), Some(error));
    }
}

#[test]
fn a_write_is_repeated_only_after_an_entry_of_a_later_term_is_applied() {
    let state = &mut following(2);
    let ((mut committed, _), (mut lost, _)) = (send(state), send(state));
    state.stream_ended(1, Outcome::Unknown, NOW);
    state.set_route(route(2, 3));
    assert!(
        start(state).is_none(),
        "the new leader may still commit both"
    );
    apply(state, 2, &[1]);
    assert_eq!(
        [response(state, &mut committed), response(state, &mut lost)],
        [APPLIED, None]
    );
    let again = start(state).unwrap();
    assert_eq!(
        (
            again.id,
            again.term,
            again.stream,
            again.commands.commands.len()
        ),
        (3, 2, Some((3, 3)), 1)
    );
    apply(state, 2, &[3]);
    assert_eq!(response(state, &mut lost), APPLIED);
}

#[test]
fn after_a_broken_stream_a_later_attempt_decides_the_earlier_ones() {
    let state = &mut following(2);
    let (mut lost, _) = send(state);
    for fence in [2, 3] {
        state.stream_ended(fence - 1, Outcome::Unknown, NOW);
        assert!(start(state).is_none(), "it backs off");
        state.tick(NOW);
        let attempt = start(state).unwrap();
        assert!(
            attempt.id == fence && matches!(attempt.commands.commands[0].op, Some(Op::Alarm(_)))
        );
    }
    apply(state, 1, &[3]);
    assert_eq!(start(state).unwrap().commands.commands[0].op, Some(put()));
    apply(state, 1, &[4]);
    assert_eq!((response(state, &mut lost), state.pending()), (APPLIED, 0));
}

#[test]
fn a_write_is_not_repeated_after_a_snapshot_an_earlier_version_or_its_deadline() {
    let ends: [(_, fn(&mut State), _); 3] = [
        (
            true,
            |state| state.snapshot_installed(2),
            NodeError::LeaderChanged,
        ),
        (false, |_| {}, NodeError::LeaderChanged),
        (true, |state| state.tick(DEADLINE), NodeError::Timeout),
    ];
    for (is_ordered, end, error) in ends {
        let state = &mut following(2);
        let mut write = submit(state);
        state.start(is_ordered, NOW).unwrap();
        state.set_route(route(2, 3));
        end(state);
        apply(state, 2, &[]);
        assert_eq!(
            (response(state, &mut write), state.pending()),
            (Some(error), 0)
        );
    }
}

#[test]
fn a_membership_change_is_left_to_its_sender() {
    let state = &mut following(2);
    let change = Some(Change::Remove(Remove { id: 3 }));
    let mut removal = submit_with(state, Op::MemberChange(MemberChange { change }), 1, None);
    start(state).unwrap();
    apply(state, 2, &[]);
    assert_eq!(response(state, &mut removal), Some(NodeError::NoLeader));
}

#[test]
fn a_late_apply_of_a_failed_attempt_reaches_no_other_waiter() {
    let state = &mut following(2);
    let (mut failed, _also_failed) = (submit(state), send(state));
    state.snapshot_installed(1);
    let (mut later, _) = send(state);
    apply(state, 1, &[1, 2]);
    assert_eq!(response(state, &mut failed), Some(NodeError::LeaderChanged));
    assert_eq!(response(state, &mut later), None);
    apply(state, 1, &[3]);
    assert_eq!(response(state, &mut later), APPLIED);
}

#[test]
fn a_stream_decides_only_about_its_own_attempts() {
    let state = &mut following(2);
    let _first = send(state);
    state.stream_ended(1, Outcome::Unknown, NOW);
    state.tick(NOW);
    let (_second, attempt) = send(state);
    state.resolve(attempt.id, Some(1), Outcome::NoLeader, NOW);
    assert!(!state.stream_ended(1, Outcome::NoLeader, NOW) && state.queued.is_empty());
}

#[test]
fn a_put_without_space_does_not_fail_a_delete() {
    let state = &mut following(2);
    let mut delete = submit_with(
        state,
        Op::DeleteRange(DeleteRangeRequest::default()),
        1,
        None,
    );
    let (mut put, attempt) = send(state);
    resolve(state, &attempt, Outcome::NoSpace);
    assert_eq!(
        [response(state, &mut put), response(state, &mut delete)],
        [Some(NodeError::NoSpace), None]
    );
    state.tick(NOW);
    let attempt = start(state).unwrap();
    resolve(state, &attempt, Outcome::NoSpace);
    assert_eq!(response(state, &mut delete), Some(NodeError::NoSpace));
}

#[test]
fn a_leader_appends_forwarded_batches_only_in_their_term_and_order() {
    let state = &mut following(LOCAL);
    let mut queued = forward(state, 1, 1, 5).unwrap();
    for (term, id) in [(1, 5), (1, 4), (2, 6)] {
        assert_eq!(forward(state, 1, term, id).err(), Some(NodeError::NoLeader));
    }
    state.set_route(route(3, LOCAL));
    take(&mut state.responses).send();
    assert_eq!(
        (queued.try_recv(), state.queued_bytes),
        (Ok(Outcome::NoLeader), 0)
    );
    assert_eq!(forward(state, 1, 1, 6).err(), Some(NodeError::NoLeader));
    state.set_route(route(4, 2));
    assert_eq!(forward(state, 1, 4, 6).err(), Some(NodeError::NoLeader));
}

#[test]
fn a_cancelled_write_counts_against_the_quota_until_it_completes() {
    let (state, quota, engine) = (
        &mut following(LOCAL),
        Quota::new(10_000),
        MemoryEngine::new(),
    );
    let fits = |charge| {
        quota.refresh(&engine);
        quota.reserve(charge).is_some()
    };
    drop(submit_with(state, put(), 1, quota.reserve(6_000)));
    assert!(!fits(5_000), "it is queued");
    start(state).unwrap();
    state.tick(DEADLINE);
    assert!(!fits(5_000), "it is in the log, and has no waiter");
    apply(state, 1, &[1]);
    assert!(fits(5_000), "it has completed");
}

#[test]
fn large_batches_from_other_members_do_not_delay_own_commands() {
    let state = &mut following(LOCAL);
    for round in 1..=10 {
        drop([2 * round, 2 * round + 1].map(|id| forward(state, MAX_ENTRY_BYTES, 1, id)));
        drop(submit_with(state, put(), MAX_ENTRY_BYTES / 2, None));
        let attempt = start(state).unwrap();
        assert_eq!(
            (attempt.forwarded.len(), attempt.commands.commands.len()),
            (1, 1)
        );
        resolve(state, &attempt, Outcome::Committed);
    }
    assert_eq!(state.queued_bytes, 10 * MAX_ENTRY_BYTES);
}

#[test]
fn a_batch_waits_for_the_disk_but_not_for_the_network() {
    let propose = |state: &mut State, bytes| {
        drop(submit_with(state, put(), bytes, None));
        start(state)
    };
    let state = &mut following(LOCAL);
    let first = propose(state, 1).unwrap();
    assert!(propose(state, 1).is_none(), "the leader is syncing");
    state.synced();
    let second = propose(state, 1).expect("the entry need not be committed");
    assert_eq!(second.commands.commands.len(), 2);
    resolve(state, &first, Outcome::Committed);
    assert!(
        propose(state, 0).is_none(),
        "only an earlier entry is committed"
    );
    resolve(state, &second, Outcome::Committed);
    assert!(state.is_ready(), "the followers were faster");

    let state = &mut following(2);
    propose(state, MAX_INFLIGHT_BYTES - 1).unwrap();
    let last = propose(state, 1).unwrap();
    assert!(propose(state, 1).is_none(), "too much is in flight");
    resolve(state, &last, Outcome::Committed);
    assert!(state.is_ready());
}
