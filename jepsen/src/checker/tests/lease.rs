//! Violates each lease rule in isolation.

use super::{Scenario, assert_violations, fault};
use crate::history::{History, Outcome};
use crate::model::{Body, Op};

const LEASE: i64 = 7;
const NOT_FOUND: &str = "NotFound: etcdserver: requested lease not found";

/// Operations take half a second each, and start one second apart.
impl Scenario {
    fn grant(&mut self, ttl: i64) -> usize {
        let body = Some(Body::Grant { ttl });
        let op = Op::Grant { lease: LEASE, ttl };
        let revision = self.state.revision();
        self.record(op, Outcome::Ok, revision, body)
    }

    fn keep_alive(&mut self, ttl: i64) -> usize {
        let op = Op::KeepAlive { lease: LEASE };
        let revision = self.state.revision();
        self.record(op, Outcome::Ok, revision, Some(Body::KeepAlive { ttl }))
    }

    fn keys(&mut self, keys: &[&str]) -> usize {
        let body = Body::TimeToLive {
            ttl: 1,
            granted: 3,
            keys: keys.iter().map(|&key| key.to_owned()).collect(),
        };
        let revision = self.state.revision();
        let op = Op::TimeToLive { lease: LEASE };
        self.record(op, Outcome::Ok, revision, Some(body))
    }

    /// Advances time without any operation.
    fn wait(&mut self, seconds: u64) {
        self.now += seconds * 1_000_000_000;
    }

    /// Expires the lease, and observes that with a read.
    fn expire(&mut self) {
        self.apply(&Op::Revoke { lease: LEASE });
        self.ok(super::get("other"));
    }

    fn reject(&mut self, op: Op, error: &str) -> usize {
        let index = self.record(op, Outcome::Failed, 0, None);
        self.history.operations[index].error = Some(error.to_owned());
        index
    }
}

fn attach(key: &str, value: &str) -> Op {
    Op::Put {
        key: key.into(),
        value: value.into(),
        previous: false,
        lease: LEASE,
    }
}

/// Returns a scenario with a renewed three-second lease that has two keys.
fn scenario() -> Scenario {
    let mut scenario = Scenario::new();
    scenario.grant(3);
    scenario.ok(attach("a", "1"));
    scenario.ok(attach("b", "2"));
    scenario.keep_alive(3);
    scenario
}

#[test]
fn a_lease_that_is_kept_alive_and_then_expires_violates_no_rule() {
    let mut scenario = scenario();
    scenario.keys(&["a", "b"]);
    scenario.wait(2);
    scenario.expire();
    scenario.keep_alive(0);
    scenario.reject(attach("a", "3"), NOT_FOUND);
    assert_violations(&scenario.end(), &[]);
}

#[test]
fn revoked_lease_is_valid_even_if_the_response_is_lost() {
    let mut acknowledged = scenario();
    acknowledged.ok(Op::Revoke { lease: LEASE });
    acknowledged.keep_alive(0);
    assert_violations(&acknowledged.end(), &[]);
    let mut indeterminate = scenario();
    indeterminate.indeterminate(Op::Revoke { lease: LEASE });
    indeterminate.ok(super::get("a"));
    assert_violations(&indeterminate.end(), &[]);
}

#[test]
fn an_expiry_before_its_time_violates_the_early_rule() {
    let mut scenario = scenario();
    scenario.expire();
    assert_violations(&scenario.end(), &["lease-early"]);
}

#[test]
fn expiring_a_lease_that_another_leader_kept_alive_violates_the_early_rule() {
    let mut scenario = scenario();
    let begin = scenario.now;
    // The old leader is paused for longer than the TTL, while the new leader renews the lease.
    for _ in 0..5 {
        let index = scenario.keep_alive(3);
        scenario.history.operations[index].node = 1;
    }
    scenario.expire();
    let now = scenario.now;
    let mut history = scenario.end();
    let mut stop = fault(begin, now);
    stop.kind = "stop-leader".into();
    stop.minority.clear();
    history.faults = vec![stop];
    assert_violations(&history, &["lease-early"]);
}

#[test]
fn reporting_a_live_lease_as_gone_violates_the_early_rule_even_without_keys() {
    let mut scenario = Scenario::new();
    scenario.grant(3);
    scenario.keep_alive(0);
    assert_violations(&scenario.end(), &["lease-early", "lease-unknown"]);
}

#[test]
fn a_lease_that_outlives_its_ttl_violates_the_late_rule() {
    let survives = |seconds| {
        let mut scenario = scenario();
        scenario.wait(seconds);
        scenario.keys(&["a", "b"]);
        scenario.end()
    };
    assert_violations(&survives(6), &[]);
    assert_violations(&survives(20), &["lease-late"]);
    // A fault resets the lease to its full TTL.
    let mut history = survives(20);
    history.faults = vec![fault(6_000_000_000, 15_000_000_000)];
    assert_violations(&history, &[]);
    let mut scenario = scenario();
    scenario.wait(20);
    scenario.expire();
    assert_violations(&scenario.end(), &["lease-late"]);
}

#[test]
fn partial_lease_expiry_violates_lease_atomic() {
    let mut scenario = scenario();
    scenario.wait(3);
    let mut half = scenario.state.end_of(LEASE);
    half.truncate(1);
    scenario.state.apply(&half, scenario.state.revision() + 1);
    scenario.log.extend(half);
    scenario.ok(super::get("other"));
    scenario.expire();
    // One lease ends twice.
    assert_violations(&scenario.end(), &["lease-atomic"]);
    let mut wrong = self::scenario();
    wrong.wait(3);
    let mut reversed = wrong.state.end_of(LEASE);
    reversed.reverse();
    wrong.state.apply(&reversed, wrong.state.revision() + 1);
    wrong.log.extend(reversed);
    wrong.ok(super::get("other"));
    assert!(
        super::verdict(&wrong.end())
            .violation_counts
            .contains_key("lease-atomic")
    );
}

fn ended() -> Scenario {
    let mut scenario = scenario();
    scenario.wait(3);
    scenario.expire();
    scenario
}

#[test]
fn any_use_of_a_lease_after_its_end_violates_the_ended_rule() {
    let mut renewed = ended();
    renewed.keep_alive(3);
    assert!(
        super::verdict(&renewed.end())
            .violation_counts
            .contains_key("lease-ended")
    );
    let mut found = ended();
    found.keys(&[]);
    assert_violations(&found.end(), &["lease-ended"]);
    let mut written = ended();
    written.ok(attach("c", "3"));
    assert_violations(&written.end(), &["lease-ended"]);
    let mut outlived = scenario();
    let revision = outlived.state.revision();
    outlived.record(
        Op::Revoke { lease: LEASE },
        Outcome::Ok,
        revision,
        Some(Body::Revoke),
    );
    assert_violations(&outlived.end(), &["lease-ended"]);
}

#[test]
fn wrong_response_for_a_missing_lease_violates_lease_unknown() {
    let rejected = |error: &str| -> History {
        let mut scenario = Scenario::new();
        scenario.reject(attach("a", "1"), error);
        scenario.end()
    };
    assert_violations(&rejected(NOT_FOUND), &[]);
    assert_violations(
        &rejected("NotFound: etcdserver: lease not found"),
        &["lease-unknown"],
    );
    let mut accepted = Scenario::new();
    accepted.ok(attach("a", "1"));
    assert_violations(&accepted.end(), &["lease-unknown"]);
}

#[test]
fn a_wrong_list_of_attached_keys_violates_the_keys_rule() {
    for wrong in [&["a"][..], &["a", "b", "c"], &[]] {
        let mut scenario = scenario();
        scenario.keys(wrong);
        assert_violations(&scenario.end(), &["lease-keys"]);
    }
}
