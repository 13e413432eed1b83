//! A partitioned leader is replaced, so that writes through the other members continue.

use holdfast_jepsen::RunConfig;

use crate::run_expecting_pass;

fn survives(fault: &str) -> anyhow::Result<()> {
    let mut config = RunConfig::new(&holdfast_testkit::holdfast(), holdfast_testkit::seed())?;
    config.faults = vec![fault.to_owned()];
    config.seconds = 5;
    config.rate = 100.0;
    // The machine may be busy with other tests.
    config.converge_ms = 30_000;
    run_expecting_pass(&config).map(drop)
}

#[test]
fn every_claim_of_the_demo_holds() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    holdfast_jepsen::demo(
        &holdfast_testkit::holdfast(),
        &dir.path().join("timeline.svg"),
    )
}

#[test]
fn an_isolated_leader_serves_nothing_and_is_replaced_as_root() -> anyhow::Result<()> {
    survives("part-leader")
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
