//! A leader that is only partly cut off is replaced, so that writes through the other members go on.

use holdfast_jepsen::cluster::Conditions;

use crate::{is_skipped, pass};

fn survives(fault: &str) -> anyhow::Result<()> {
    let mut conditions = Conditions::new(&holdfast_testkit::holdfast(), holdfast_testkit::seed())?;
    conditions.faults = vec![fault.to_owned()];
    conditions.seconds = 5;
    conditions.rate = 100.0;
    // The machine may be busy with other tests.
    conditions.converge_ms = 30_000;
    if is_skipped(&conditions) {
        return Ok(());
    }
    pass(&conditions).map(drop)
}

#[test]
#[ignore = "make test-long PARTS=faults"]
fn a_leader_whose_peer_port_is_closed_is_replaced() -> anyhow::Result<()> {
    survives("part-inbound")
}

#[test]
#[ignore = "make test-long PARTS=faults"]
fn a_leader_whose_large_packets_are_dropped_is_replaced() -> anyhow::Result<()> {
    survives("part-mtu")
}
