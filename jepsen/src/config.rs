//! The configuration of a run.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use holdfast_testkit::delay::Delays;
use serde::{Deserialize, Serialize};

use super::members::version;
use super::nemesis::Testbed;

/// Everything needed to repeat a run. It is stored next to the history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunConfig {
    /// Determines the operations and the order, duration and targets of faults, but not the machine's timing.
    pub seed: u64,
    /// The server binary, which must accept etcd's flags.
    pub binary: PathBuf,
    /// The binary's `--version` output.
    pub version: String,
    /// Number of members.
    pub nodes: usize,
    /// How long clients send requests, in seconds.
    pub seconds: u64,
    /// The name of the workload.
    pub workload: String,
    /// Names of the faults. A fault that is listed twice is injected twice as often.
    pub faults: Vec<String>,
    /// Minimum number of injections of each fault.
    pub rounds: u32,
    /// Operations per second, over all clients.
    pub rate: f64,
    /// Clients per member.
    pub clients: usize,
    /// Operations per 1,000 that write a large value of up to 256 KiB.
    pub long_values: u32,
    /// The client request timeout.
    pub timeout_ms: u64,
    /// The servers' election timeout. Only the checker uses it; it is not passed to the servers.
    pub election_timeout_ms: u64,
    /// Maximum time from the end of a fault until all members have the same hash. Holdfast guarantees five seconds.
    /// etcd gives no guarantee, and waits seven seconds before it retries publishing a member.
    pub converge_ms: u64,
    /// Whether each member has its own network namespace.
    pub has_network: bool,
    /// The delays of the network and the disks, throughout the run.
    #[serde(default)]
    pub delays: Delays,
    /// Extra flags for the servers.
    pub flags: Vec<String>,
    /// Start of the run, in seconds since the Unix epoch.
    pub started: u64,
    /// The kernel release.
    pub kernel: String,
}

impl RunConfig {
    /// Creates the default configuration, with three members.
    pub fn new(binary: &Path, seed: u64) -> anyhow::Result<RunConfig> {
        let started = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        Ok(RunConfig {
            seed,
            binary: binary.to_owned(),
            version: version(binary)?,
            nodes: 3,
            seconds: 30,
            workload: "mixed".to_owned(),
            faults: Vec::new(),
            rounds: 1,
            rate: 300.0,
            clients: 3,
            long_values: 0,
            timeout_ms: 3_000,
            election_timeout_ms: 1_000,
            converge_ms: if is_holdfast(binary) { 5_000 } else { 15_000 },
            has_network: super::network::unsupported_reason().is_none(),
            delays: Delays::default(),
            flags: Vec::new(),
            started,
            kernel: kernel(),
        })
    }

    pub(crate) fn is_holdfast(&self) -> bool {
        is_holdfast(&self.binary)
    }

    /// Returns the environment in which faults are injected.
    pub(crate) fn testbed(&self) -> Testbed<'_> {
        Testbed {
            binary: &self.binary,
            members: self.nodes,
            has_network: self.has_network,
            is_traced: self.delays.sync_ms > 0.0,
        }
    }

    /// Returns a title such as `mixed: part-leader`.
    #[must_use]
    pub fn title(&self) -> String {
        let faults = if self.faults.is_empty() {
            "no faults".to_owned()
        } else {
            self.faults.join(" ")
        };
        format!("{}: {faults}", self.workload)
    }

    /// Returns the server's name and version number.
    #[must_use]
    pub fn system(&self) -> String {
        let name = self
            .binary
            .file_name()
            .unwrap_or_default()
            .to_string_lossy();
        let number = self
            .version
            .split_whitespace()
            .find(|word| word.starts_with(|c: char| c.is_ascii_digit()));
        format!("{name} {}", number.unwrap_or("?"))
    }
}

fn is_holdfast(binary: &Path) -> bool {
    let name = binary.file_name().unwrap_or_default();
    name.to_string_lossy().contains("holdfast")
}

fn kernel() -> String {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease");
    release.map_or("?".to_owned(), |release| release.trim().to_owned())
}
