//! The catalog of faults and their requirements.

use std::path::Path;
use std::sync::OnceLock;

use super::{clock, data_dir, disk, kill, membership, partition, pause, power};
use crate::mount::{self, ShutdownMode};
use crate::network;

/// What a fault requires of the testbed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Requirement {
    /// More than one member.
    Peers,
    /// A network namespace for each member.
    Network,
    /// A file system for each member.
    Disk,
    /// A slot for an additional member.
    Spare,
    /// System call fault injection.
    Trace,
    /// A wall clock that can be skewed.
    Clock,
}

/// One kind of fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    /// The description shown by `jepsen list`.
    pub(crate) description: &'static str,
    pub(crate) requires: &'static [Requirement],
    /// Whether this is a negative control: it violates an assumption of every store, so the checker must report
    /// violations.
    pub(crate) is_control: bool,
    pub(super) action: Action,
}

/// The nemesis method that injects a fault, and its arguments.
#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Kill(kill::Target),
    Stop(pause::Target),
    Partition(partition::Topology),
    Slow,
    Power(power::Target, ShutdownMode),
    Disk(disk::DiskFault),
    Members(membership::Change),
    DataDir(data_dir::Loss),
    Clock,
}

const fn kind(
    name: &'static str,
    action: Action,
    requires: &'static [Requirement],
    description: &'static str,
) -> Kind {
    Kind {
        name,
        description,
        requires,
        is_control: false,
        action,
    }
}

const fn control(kind: Kind) -> Kind {
    Kind {
        is_control: true,
        ..kind
    }
}

const PEERS: &[Requirement] = &[Requirement::Peers];
const NET: &[Requirement] = &[Requirement::Peers, Requirement::Network];
const DISK: &[Requirement] = &[Requirement::Disk];
const TRACE: &[Requirement] = &[Requirement::Trace];

/// All kinds of faults.
pub(crate) const KINDS: &[Kind] = &[
    kind(
        "kill-one",
        Action::Kill(kill::Target::One),
        &[],
        "kill -9 of any member, then a restart",
    ),
    kind(
        "kill-leader",
        Action::Kill(kill::Target::Leader),
        &[],
        "kill -9 of the leader, then a restart",
    ),
    kind(
        "kill-majority",
        Action::Kill(kill::Target::Majority),
        &[],
        "kill -9 of a majority that includes the leader",
    ),
    kind(
        "kill-all",
        Action::Kill(kill::Target::All),
        &[],
        "kill -9 of all members simultaneously",
    ),
    kind(
        "kill-loop",
        Action::Kill(kill::Target::Loop),
        &[],
        "kill -9 of random members in turn, each restarted immediately",
    ),
    kind(
        "term-one",
        Action::Kill(kill::Target::Graceful),
        &[],
        "SIGTERM of any member, which must exit cleanly, then a restart",
    ),
    kind(
        "stop-leader",
        Action::Stop(pause::Target::Leader),
        PEERS,
        "SIGSTOP of the leader, then SIGCONT",
    ),
    kind(
        "stop-follower",
        Action::Stop(pause::Target::Follower),
        PEERS,
        "SIGSTOP of a follower, then SIGCONT",
    ),
    kind(
        "stop-flap",
        Action::Stop(pause::Target::Flap),
        PEERS,
        "SIGSTOP and SIGCONT of the leader, each for 50 to 1500 ms",
    ),
    kind(
        "part-leader",
        Action::Partition(partition::Topology::Leader),
        NET,
        "the leader is isolated",
    ),
    kind(
        "part-follower",
        Action::Partition(partition::Topology::Follower),
        NET,
        "a follower is isolated",
    ),
    kind(
        "part-halves",
        Action::Partition(partition::Topology::Halves),
        NET,
        "a partition into a majority and a minority",
    ),
    kind(
        "part-bridge",
        Action::Partition(partition::Topology::Bridge),
        NET,
        "a partition into two halves, with one member that reaches both",
    ),
    kind(
        "part-oneway",
        Action::Partition(partition::Topology::OneWay),
        NET,
        "one member can send and not receive, or receive and not send",
    ),
    kind(
        "part-inbound",
        Action::Partition(partition::Topology::Inbound),
        NET,
        "the leader's peer port is closed, while its own connections work",
    ),
    kind(
        "part-mtu",
        Action::Partition(partition::Topology::BlackHole),
        NET,
        "the leader's large packets are dropped: an MTU black hole",
    ),
    kind(
        "part-flap",
        Action::Partition(partition::Topology::Flap),
        NET,
        "the leader is isolated and reconnected every 50 to 500 ms",
    ),
    kind(
        "part-kill",
        Action::Partition(partition::Topology::Kill),
        NET,
        "a minority is isolated, and another member is killed and restarted",
    ),
    kind(
        "loss",
        Action::Partition(partition::Topology::Loss),
        NET,
        "between all members 10 to 40 % of the packets are lost",
    ),
    kind(
        "slow",
        Action::Slow,
        NET,
        "outbound traffic is delayed or rate limited",
    ),
    kind(
        "power-one",
        Action::Power(power::Target::One, ShutdownMode::NoLogFlush),
        DISK,
        "a power loss of one member: unsynced data is lost",
    ),
    kind(
        "power-all",
        Action::Power(power::Target::All, ShutdownMode::NoLogFlush),
        DISK,
        "a power loss of all members simultaneously",
    ),
    kind(
        "power-journal",
        Action::Power(power::Target::One, ShutdownMode::LogFlush),
        DISK,
        "a power loss of one member: unsynced names and sizes survive",
    ),
    kind(
        "power-flushed",
        Action::Power(power::Target::One, ShutdownMode::Default),
        DISK,
        "a power loss of one member after everything was flushed",
    ),
    kind(
        "part-power",
        Action::Power(power::Target::MajorityAtHeal, ShutdownMode::NoLogFlush),
        &[Requirement::Peers, Requirement::Disk, Requirement::Network],
        "the leader is isolated; when the partition heals, all others lose power",
    ),
    kind(
        "disk-full",
        Action::Disk(disk::DiskFault::Full),
        DISK,
        "the disk of a member is temporarily full",
    ),
    kind(
        "disk-read-only",
        Action::Disk(disk::DiskFault::ReadOnly),
        DISK,
        "the file system of a member becomes read-only, also for its next start",
    ),
    kind(
        "disk-error",
        Action::Disk(disk::DiskFault::Error),
        TRACE,
        "every sync of a member fails with EIO",
    ),
    kind(
        "disk-slow",
        Action::Disk(disk::DiskFault::Slow),
        TRACE,
        "every sync of a member takes 200 ms longer",
    ),
    kind(
        "member-replace",
        Action::Members(membership::Change::Replace),
        PEERS,
        "a follower loses its disk and rejoins as a new member",
    ),
    kind(
        "data-dir-lost",
        Action::DataDir(data_dir::Loss::All),
        PEERS,
        "a member loses its data while another one lacks writes and the leader is down",
    ),
    kind(
        "data-dir-stale",
        Action::DataDir(data_dir::Loss::Newest),
        PEERS,
        "the same, but the member is restored from a stale copy",
    ),
    kind(
        "member-grow",
        Action::Members(membership::Change::Grow),
        &[Requirement::Peers, Requirement::Spare],
        "a member is added and then removed",
    ),
    kind(
        "move-leader",
        Action::Members(membership::Change::MoveLeader),
        PEERS,
        "repeated leadership transfers",
    ),
    kind(
        "clock",
        Action::Clock,
        &[Requirement::Clock],
        "the wall clocks of members jump by up to an hour, forwards or backwards",
    ),
    control(kind(
        "power-lie",
        Action::Power(power::Target::AllAfterFakeSyncs, ShutdownMode::NoLogFlush),
        &[Requirement::Disk, Requirement::Trace],
        "negative control, never part of `all`: syncs do nothing, then the power fails",
    )),
];

/// Looks up a kind of fault by name.
fn find(wanted: &str) -> Result<&'static Kind, String> {
    let found = KINDS.iter().find(|kind| kind.name == wanted);
    found.ok_or_else(|| {
        let names: Vec<&str> = KINDS.iter().map(|kind| kind.name).collect();
        format!("no such fault; there are {}", names.join(", "))
    })
}

/// The environment in which faults are injected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Testbed<'a> {
    pub(crate) binary: &'a Path,
    pub(crate) members: usize,
    pub(crate) has_network: bool,
    /// Whether the servers already run under strace.
    pub(crate) is_traced: bool,
}

impl Testbed<'_> {
    /// Returns why this kind of fault is unsupported here, if it is.
    pub(crate) fn missing_requirement(&self, kind: &Kind) -> Option<String> {
        kind.requires.iter().find_map(|need| match need {
            Requirement::Peers => (self.members < 2).then(|| "there is only one member".to_owned()),
            Requirement::Network if self.has_network => None,
            Requirement::Network => {
                let reason = network::unsupported_reason();
                Some(reason.unwrap_or_else(|| "members have no network namespaces".to_owned()))
            }
            Requirement::Disk => {
                // The check mounts a disk, so cache its result.
                static REASON: OnceLock<Option<String>> = OnceLock::new();
                REASON.get_or_init(mount::unsupported_reason).clone()
            }
            Requirement::Spare => None,
            Requirement::Trace if self.is_traced => {
                Some("it needs strace, which --sync-ms already uses".to_owned())
            }
            Requirement::Trace => disk::unsupported_reason(),
            Requirement::Clock => clock::unsupported_reason(self.binary),
        })
    }

    /// Returns whether a kind of fault has a meaning for this server and these options, on any machine.
    fn is_applicable(&self, kind: &Kind) -> bool {
        kind.requires.iter().all(|need| match need {
            Requirement::Peers => self.members > 1,
            Requirement::Trace => !self.is_traced,
            Requirement::Clock => clock::is_dynamically_linked(self.binary),
            Requirement::Network | Requirement::Disk | Requirement::Spare => true,
        })
    }

    /// Parses a list such as `a,b,c`. `all` selects every applicable kind except the negative controls. Fails if this
    /// machine cannot inject one of them.
    pub(crate) fn parse(&self, list: &str) -> anyhow::Result<Vec<&'static Kind>> {
        let kinds = match list {
            "none" | "" => Vec::new(),
            "all" => KINDS
                .iter()
                .filter(|kind| !kind.is_control && self.is_applicable(kind))
                .collect(),
            _ => list
                .split(',')
                .map(|name| find(name).map_err(|error| anyhow::anyhow!("{name}: {error}")))
                .collect::<Result<_, _>>()?,
        };
        for kind in &kinds {
            if let Some(reason) = self.missing_requirement(kind) {
                anyhow::bail!(
                    "{} is unsupported here: {reason}; select other faults with --faults",
                    kind.name
                );
            }
        }
        Ok(kinds)
    }
}

/// Returns the function that prepares a member's directory and environment for these faults.
pub(crate) fn environment(
    kinds: &[&Kind],
) -> fn(&Path) -> anyhow::Result<crate::members::Environment> {
    if kinds
        .iter()
        .any(|kind| kind.requires.contains(&Requirement::Clock))
    {
        return clock::environment;
    }
    |_| Ok(Vec::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_faults_cannot_be_selected_if_some_would_not_run() {
        let testbed = Testbed {
            binary: Path::new("/bin/true"),
            members: 3,
            has_network: false,
            is_traced: false,
        };
        assert!(testbed.parse("all").is_err());
        assert!(testbed.parse("kill-one").is_ok());
    }
}
