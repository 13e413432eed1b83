//! Options for the network and disk delays that both servers get.

use std::process::Command;

use anyhow::{Result, ensure};
use holdfast_testkit::delay::Delays;

use crate::args::{self, SERVERS_HEADING};

/// Where the members of a cluster run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Topology {
    /// No added delays
    Loopback,
    /// One rack: no round trip, 0.5 ms per sync
    Rack,
    /// Three availability zones: 1 ms round trip, 2 ms per sync
    Zones,
    /// Three regions: 20 ms round trip, 1 ms per sync
    Regions,
}

/// Options that select the delays.
#[derive(clap::Args, Default, PartialEq)]
#[command(next_help_heading = SERVERS_HEADING)]
pub(crate) struct DelayArgs {
    /// Add the network and disk delays of a deployment (default: zones for `latency`, otherwise loopback)
    #[arg(long)]
    topology: Option<Topology>,
    /// Override the topology's round trip between members
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    round_trip_ms: Option<f64>,
    /// Override the time that the topology adds to each fsync and fdatasync. Requires strace
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    sync_ms: Option<f64>,
}

fn milliseconds(text: &str) -> Result<f64, &'static str> {
    let value = args::non_negative(text)
        .ok()
        .filter(|value| Delays::RANGE.contains(value));
    value
        .ok_or("expected a number from 0 to 1000: servers run with their default election timeouts")
}

impl DelayArgs {
    /// Returns the selected delays.
    pub(crate) fn resolve(&self, default: Topology) -> Result<Delays> {
        let (round_trip_ms, sync_ms) = match self.topology.unwrap_or(default) {
            Topology::Loopback => (0.0, 0.0),
            Topology::Rack => (0.0, 0.5),
            Topology::Zones => (1.0, 2.0),
            Topology::Regions => (20.0, 1.0),
        };
        let delays = Delays {
            round_trip_ms: self.round_trip_ms.unwrap_or(round_trip_ms),
            sync_ms: self.sync_ms.unwrap_or(sync_ms),
        };
        ensure!(
            delays.sync_ms == 0.0 || Command::new("strace").arg("-V").output().is_ok(),
            "delaying syncs requires strace: install it, or pass --sync-ms=0"
        );
        Ok(delays)
    }
}
