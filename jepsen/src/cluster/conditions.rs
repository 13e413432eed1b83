//! The conditions of a run: everything that is needed to repeat it.

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::fault::{self, Site};
use super::members::version;

/// The conditions of a run. They are stored beside its history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Conditions {
    /// Everything random follows from it: operations, order, length and targets of faults. Not the machine's timing.
    pub seed: u64,
    /// The server's binary; takes etcd's flags.
    pub binary: PathBuf,
    /// What the binary prints for `--version`.
    pub version: String,
    /// Members of the cluster.
    pub nodes: usize,
    /// For how many seconds clients send requests.
    pub seconds: u64,
    /// The name of the workload.
    pub workload: String,
    /// Names of the faults. One that is named twice comes twice as often.
    pub faults: Vec<String>,
    /// How often at least each of them has its turn.
    pub rounds: u32,
    /// Operations a second that all clients together ask for.
    pub rate: f64,
    /// Clients of each member.
    pub clients: usize,
    /// How many of 1,000 operations write a long value, of up to 256 KiB.
    pub long_values: u32,
    /// How long a client waits for an answer.
    pub timeout_ms: u64,
    /// The servers' election timeout. The checker uses it as a measure; it is not passed to the servers.
    pub election_timeout_ms: u64,
    /// The longest time allowed from the end of a fault until all members have the same hash. Holdfast promises five
    /// seconds. etcd promises nothing, and waits seven seconds before it tries again to announce a member.
    pub converge_ms: u64,
    /// Whether members have a network of their own.
    pub has_network: bool,
    /// More flags for the servers.
    pub flags: Vec<String>,
    /// Seconds since 1970 when it began.
    pub started: u64,
    /// Release of the kernel.
    pub kernel: String,
}

impl Conditions {
    /// Three members, and everything else at its default.
    pub fn new(binary: &Path, seed: u64) -> anyhow::Result<Conditions> {
        let started = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
        Ok(Conditions {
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
            election_timeout_ms: if is_holdfast(binary) { 700 } else { 1_000 },
            converge_ms: if is_holdfast(binary) { 5_000 } else { 15_000 },
            has_network: super::network::impossible().is_none(),
            flags: Vec::new(),
            started,
            kernel: kernel(),
        })
    }

    pub(crate) fn is_holdfast(&self) -> bool {
        is_holdfast(&self.binary)
    }

    /// Where faults are to happen.
    pub(crate) fn site(&self) -> Site<'_> {
        Site {
            binary: &self.binary,
            members: self.nodes,
            has_network: self.has_network,
        }
    }

    /// Why one of the faults cannot happen on this machine; `None` if all can. Unknown names are errors of the run.
    #[must_use]
    pub fn impossible(&self) -> Option<String> {
        let site = self.site();
        self.faults.iter().find_map(|name| {
            let why = site.lacks(fault::find(name).ok()?)?;
            Some(format!("{name} is not possible here: {why}"))
        })
    }

    /// `mixed, part-leader` and so on.
    #[must_use]
    pub fn title(&self) -> String {
        let faults = if self.faults.is_empty() {
            "no faults".to_owned()
        } else {
            self.faults.join(" ")
        };
        format!("{}: {faults}", self.workload)
    }

    /// The system's name and version number, without the rest of the version text.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_that_does_not_exist_is_not_taken_for_an_impossible_one() -> anyhow::Result<()> {
        let mut conditions = Conditions::new(Path::new("/bin/true"), 1)?;
        conditions.nodes = 1;
        conditions.faults = vec!["kill-nobody".to_owned()];
        assert_eq!(conditions.impossible(), None);
        conditions.faults = vec!["part-leader".to_owned()];
        assert!(conditions.impossible().is_some());
        Ok(())
    }
}
