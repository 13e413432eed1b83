//! Violates each watch rule in isolation.

use super::{Scenario, assert_violations, delete, put, verdict};
use crate::history::{History, Outcome};
use crate::history::{ResponseKind, WatchSpec, Watcher};
use crate::model::{Body, Change, Kv, Op, Step};

/// Returns revisions 2 to 8: a key is written, deleted and recreated, and two others are written in one transaction.
fn scenario() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.ok(put("a/1", "1"));
    scenario.ok(put("a/1", "2"));
    scenario.ok(Op::Txn {
        when: Vec::new(),
        then: vec![
            Step::Put("a/2".into(), "3".into()),
            Step::Put("b/1".into(), "3".into()),
        ],
        otherwise: Vec::new(),
    });
    scenario.ok(delete("a/1"));
    scenario.ok(put("a/1", "4"));
    scenario.ok(put("b/1", "5"));
    scenario.ok(put("a/2", "6"));
    scenario
}

fn all() -> WatchSpec {
    WatchSpec {
        progress: false,
        fragment: false,
        ..WatchSpec::everything(1)
    }
}

/// A watch response: header revision, kind and events.
type Response = (i64, ResponseKind, Vec<Change>);

/// Adds a watcher that received `responses` to the history.
fn with_watcher(mut history: History, spec: WatchSpec, responses: Vec<Response>) -> History {
    let time = history.final_state.quiesced_at;
    let record = &mut history.watch;
    let stream = record.open();
    let watcher = Some(record.watch(Watcher {
        stream,
        node: 1,
        spec,
        resumes: None,
        persistent: false,
        cancelled: None,
    }));
    for (revision, kind, events) in responses {
        record.add(stream, watcher, time, revision, kind, events);
    }
    history
}

/// Returns what a correct server sends to a watcher, one response per revision.
fn expected_responses(scenario: &Scenario, spec: &WatchSpec) -> Vec<Response> {
    let mut responses = vec![(8, ResponseKind::Created, Vec::new())];
    let wanted = scenario
        .log
        .iter()
        .filter(|change| change.revision >= spec.start && spec.matches(change));
    let wanted: Vec<Change> = wanted
        .map(|change| Change {
            previous: change.previous.clone().filter(|_| spec.previous),
            ..change.clone()
        })
        .collect();
    for changes in wanted.chunk_by(|a, b| a.revision == b.revision) {
        responses.push((changes[0].revision, ResponseKind::Events, changes.to_vec()));
    }
    responses
}

/// Asserts that altering a watcher's responses violates exactly these rules.
fn assert_rules(spec: WatchSpec, alter: impl FnOnce(&mut Vec<Response>), rules: &[&str]) {
    let scenario = scenario();
    let mut responses = expected_responses(&scenario, &spec);
    alter(&mut responses);
    assert_violations(&with_watcher(scenario.end(), spec, responses), rules);
}

/// Returns the first event of a response.
fn event(responses: &mut [Response], response: usize) -> &mut Change {
    &mut responses[response].2[0]
}

#[test]
fn a_watcher_that_gets_the_requested_events_violates_no_rule() {
    assert_rules(all(), |_| {}, &[]);
    assert_rules(WatchSpec::everything(4), |_| {}, &[]);
    let puts = WatchSpec {
        no_delete: true,
        start: 3,
        ..WatchSpec::prefix("a/")
    };
    assert_rules(
        puts,
        |responses| {
            // One response with all events and a header ahead of them, as for an unsynced watcher.
            let events = responses
                .drain(1..)
                .flat_map(|(.., events)| events)
                .collect();
            responses.push((8, ResponseKind::Events, events));
        },
        &[],
    );
}

#[test]
fn an_event_that_was_filtered_out_violates_the_filter_rule() {
    let one = WatchSpec {
        previous: true,
        start: 1,
        ..WatchSpec::prefix("a/")
    };
    let other = scenario().log[3].clone();
    assert_eq!(other.key, "b/1");
    assert_rules(
        one,
        |responses| responses[3].2.push(other),
        &["watch-filter"],
    );
    let deletions = WatchSpec {
        no_put: true,
        start: 5,
        ..all()
    };
    let put = scenario().log[5].clone();
    assert_rules(
        deletions,
        |responses| responses.push((6, ResponseKind::Events, vec![put])),
        &["watch-filter"],
    );
}

#[test]
fn an_event_out_of_order_violates_the_ordered_rule() {
    assert_rules(
        all(),
        |responses| responses.swap(5, 6),
        &["watch-ordered", "watch-reliable"],
    );
}

#[test]
fn an_event_that_is_duplicated_violates_the_unique_rule() {
    // Within one response, so that no other rule is violated.
    assert_rules(
        all(),
        |responses| {
            let duplicate = responses[6].2[0].clone();
            responses[6].2.push(duplicate);
        },
        &["watch-unique"],
    );
    assert_rules(
        all(),
        |responses| responses.insert(2, responses[1].clone()),
        &["watch-atomic", "watch-unique"],
    );
}

#[test]
fn a_revision_in_two_responses_violates_the_atomic_rule() {
    assert_rules(
        all(),
        |responses| {
            let half = responses[3].2.split_off(1);
            responses.insert(4, (4, ResponseKind::Events, half));
        },
        &["watch-atomic"],
    );
}

#[test]
fn progress_ahead_of_an_event_violates_the_bookmarkable_rule() {
    let spec = || WatchSpec {
        progress: true,
        ..all()
    };
    assert_rules(
        spec(),
        |responses| responses.insert(4, (4, ResponseKind::Empty, Vec::new())),
        &[],
    );
    assert_rules(
        spec(),
        |responses| responses.insert(4, (5, ResponseKind::Empty, Vec::new())),
        &["watch-bookmarkable"],
    );
    // Progress that is older than the last event.
    assert_rules(
        spec(),
        |responses| responses.insert(4, (3, ResponseKind::Empty, Vec::new())),
        &["watch-bookmarkable"],
    );
    // Progress for all watchers of the stream.
    let scenario = scenario();
    let mut responses = expected_responses(&scenario, &all());
    responses.truncate(3);
    responses[0].0 = 1;
    let mut history = with_watcher(scenario.end(), all(), responses);
    let stream = history.watch.watchers[3].stream;
    let time = history.final_state.quiesced_at;
    let mut behind = history.clone();
    behind
        .watch
        .add(stream, None, time, 3, ResponseKind::Empty, Vec::new());
    assert_violations(&behind, &[]);
    history
        .watch
        .add(stream, None, time, 4, ResponseKind::Empty, Vec::new());
    assert_violations(&history, &["watch-bookmarkable"]);
}

#[test]
fn a_watcher_that_begins_too_late_violates_the_resumable_rule() {
    let spec = || WatchSpec { start: 3, ..all() };
    assert_rules(
        spec(),
        |responses| drop(responses.remove(1)),
        &["watch-resumable"],
    );
    // A watcher that starts at the current revision and misses the next events.
    let now = WatchSpec { start: 0, ..all() };
    assert_rules(
        now,
        |responses| {
            responses[0].0 = 5;
            responses.drain(1..6);
        },
        &["watch-resumable"],
    );
}

#[test]
fn a_gap_and_a_wrong_event_violate_the_reliable_rule() {
    assert_rules(
        all(),
        |responses| drop(responses.remove(2)),
        &["watch-reliable"],
    );
    let alter = |kv: &mut Kv| kv.value.push('x');
    assert_rules(
        all(),
        |responses| event(responses, 2).after.iter_mut().for_each(alter),
        &["watch-reliable"],
    );
    assert_rules(
        all(),
        |responses| {
            let event = event(responses, 7);
            event.key = "never".into();
            event.previous = None;
        },
        &["watch-atomic", "watch-reliable"],
    );
}

#[test]
fn an_open_watcher_that_misses_the_last_events_violates_the_reliable_rule() {
    let scenario = scenario();
    let mut responses = expected_responses(&scenario, &all());
    responses.pop();
    let mut history = with_watcher(scenario.end(), all(), responses);
    assert_violations(&history, &[]);
    history.watch.watchers[3].persistent = true;
    assert_violations(&history, &["watch-reliable"]);
    // Unless another watcher resumes it and receives the rest.
    let rest = history.watch.last(&history.watch.deliveries[7]).cloned();
    let spec = WatchSpec { start: 8, ..all() };
    let events = rest.into_iter().collect();
    let mut history = with_watcher(
        history,
        spec,
        vec![
            (8, ResponseKind::Created, Vec::new()),
            (8, ResponseKind::Events, events),
        ],
    );
    history.watch.watchers[4].resumes = Some(3);
    history.watch.watchers[4].persistent = true;
    assert_violations(&history, &[]);
}

#[test]
fn an_old_key_that_is_reported_as_new_violates_the_is_create_rule() {
    let mut scenario = scenario();
    scenario.ok(put("b/1", "7"));
    let mut responses = expected_responses(&scenario, &all());
    let kv = responses[8].2[0].after.as_mut().unwrap();
    (kv.created, kv.version) = (9, 1);
    let history = with_watcher(scenario.end(), all(), responses);
    // The event also differs from the history.
    assert_violations(&history, &["watch-is-create", "watch-reliable"]);
}

#[test]
fn a_wrong_previous_value_violates_the_prev_kv_rule() {
    assert_rules(
        all(),
        |responses| event(responses, 2).previous = None,
        &["watch-prev-kv"],
    );
    let alter = |kv: &mut Kv| kv.value.push('x');
    assert_rules(
        all(),
        |responses| event(responses, 2).previous.iter_mut().for_each(alter),
        &["watch-prev-kv"],
    );
    // A previous value for a watcher that did not request it.
    let without = WatchSpec {
        previous: false,
        ..all()
    };
    let previous = scenario().log[1].previous.clone();
    assert_rules(
        without,
        |responses| event(responses, 2).previous = previous,
        &["watch-prev-kv"],
    );
}

#[test]
fn a_previous_value_may_be_missing_for_a_cancelled_watcher() {
    let scenario = scenario();
    let mut responses = expected_responses(&scenario, &all());
    event(&mut responses, 2).previous = None;
    let mut history = with_watcher(scenario.end(), all(), responses);
    history.watch.watchers[3].cancelled = Some(0);
    assert_violations(&history, &[]);
}

#[test]
fn progress_from_before_a_watcher_was_created_does_not_apply_to_it() {
    let scenario = scenario();
    let future = WatchSpec { start: 8, ..all() };
    let mut responses = expected_responses(&scenario, &future);
    // The creation response shows that the store was at revision 6.
    responses[0].0 = 6;
    responses.truncate(1);
    let mut history = with_watcher(scenario.end(), future, responses);
    let stream = history.watch.watchers[3].stream;
    let time = history.final_state.quiesced_at;
    history
        .watch
        .add(stream, None, time, 6, ResponseKind::Empty, Vec::new());
    assert_violations(&history, &[]);
    history
        .watch
        .add(stream, None, time, 8, ResponseKind::Empty, Vec::new());
    assert_violations(&history, &["watch-bookmarkable"]);
}

#[test]
fn a_compacted_previous_value_may_be_missing() {
    let mut scenario = scenario();
    let op = Op::Compact { revision: 3 };
    scenario.record(op, Outcome::Ok, 8, Some(Body::Compact));
    let mut responses = expected_responses(&scenario, &all());
    event(&mut responses, 2).previous = None;
    let history = with_watcher(scenario.end(), all(), responses.clone());
    assert_violations(&history, &[]);
    event(&mut responses, 4).previous = None;
    let mut scenario = self::scenario();
    scenario.record(
        Op::Compact { revision: 3 },
        Outcome::Ok,
        8,
        Some(Body::Compact),
    );
    assert_violations(
        &with_watcher(scenario.end(), all(), responses),
        &["watch-prev-kv"],
    );
}

#[test]
fn events_and_progress_before_the_start_violate_the_start_rule() {
    let spec = || WatchSpec {
        start: 6,
        progress: true,
        ..all()
    };
    let early = scenario().log[4].clone();
    assert_rules(
        spec(),
        |responses| responses.insert(1, (5, ResponseKind::Events, vec![early])),
        &["watch-start"],
    );
    // A watcher on a future revision that receives progress below its start.
    let future = WatchSpec {
        start: 100,
        progress: true,
        ..all()
    };
    assert_rules(
        future,
        |responses| responses.push((8, ResponseKind::Empty, Vec::new())),
        &["watch-start"],
    );
}

/// Returns a history with a compaction at revision 5, and a watcher from `start` that is canceled after two responses.
fn cancelled(start: i64, compacted: i64) -> History {
    let mut scenario = scenario();
    scenario.record(
        Op::Compact { revision: 5 },
        Outcome::Ok,
        8,
        Some(Body::Compact),
    );
    let spec = WatchSpec { start, ..all() };
    let mut responses = expected_responses(&scenario, &spec);
    responses.truncate(2);
    responses.push((8, ResponseKind::Cancelled(compacted), Vec::new()));
    with_watcher(scenario.end(), spec, responses)
}

#[test]
fn a_cancellation_without_reason_or_with_a_wrong_revision_violates_the_cancelled_rule() {
    assert_violations(&cancelled(2, 5), &[]);
    assert_violations(&cancelled(2, 6), &["watch-cancelled"]);
    // It had already received everything below revision 5.
    assert_violations(&cancelled(4, 5), &["watch-cancelled"]);
    let mut history = cancelled(2, 0);
    assert_violations(&history, &["watch-cancelled"]);
    history.watch.watchers[3].cancelled = Some(0);
    assert_violations(&history, &[]);
    assert_rules(
        all(),
        |responses| *responses = vec![(8, ResponseKind::Rejected, Vec::new())],
        &["watch-cancelled"],
    );
}

#[test]
fn unrequested_or_interrupted_fragments_violate_the_fragments_rule() {
    let split = |responses: &mut Vec<Response>| {
        let rest = responses[3].2.split_off(1);
        responses[3].1 = ResponseKind::Fragment;
        responses.insert(4, (4, ResponseKind::Events, rest));
    };
    let spec = || WatchSpec {
        fragment: true,
        progress: true,
        ..all()
    };
    assert_rules(spec(), split, &[]);
    assert_rules(all(), split, &["watch-fragments"]);
    assert_rules(
        spec(),
        |responses| {
            split(responses);
            responses.insert(4, (3, ResponseKind::Empty, Vec::new()));
        },
        &["watch-fragments"],
    );
    // The last fragment is lost, and the next response is mistaken for it.
    assert_rules(
        spec(),
        |responses| {
            split(responses);
            responses.remove(4);
        },
        &["watch-reliable"],
    );
    // A stream that breaks between two fragments is not a violation.
    assert_rules(
        spec(),
        |responses| {
            split(responses);
            responses.truncate(4);
        },
        &[],
    );
}

#[test]
fn an_empty_response_without_a_request_for_progress_violates_the_empty_rule() {
    assert_rules(
        all(),
        |responses| responses.push((8, ResponseKind::Empty, Vec::new())),
        &["watch-empty"],
    );
    let mut history = scenario().end();
    let time = history.final_state.quiesced_at;
    let stream = history.watch.open();
    let events = vec![history.logs[0][0].clone()];
    history
        .watch
        .add(stream, None, time, 2, ResponseKind::Events, events);
    assert!(
        verdict(&history)
            .violation_counts
            .contains_key("watch-empty")
    );
}
