//! All kinds of faults, what each needs, and whether this machine can have it.

use std::path::Path;
use std::sync::OnceLock;

use super::{clock, disk, folder, kill, membership, partition, power, stop};
use crate::cluster::mount::{self, Cut};
use crate::cluster::network;

/// What a fault needs of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Need {
    /// Other members.
    Peers,
    /// A network of its own for each member.
    Network,
    /// A file system for each member.
    Disk,
    /// A place for one more member.
    Spare,
    /// System calls that can be made to fail.
    Trace,
    /// A wall clock that can be set wrong.
    Clock,
}

/// One kind of fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    /// What it does, for the list of faults.
    pub(crate) about: &'static str,
    pub(crate) needs: &'static [Need],
    /// Whether it breaks what every store relies on: then the checker must find broken promises, or it is blind.
    pub(crate) is_control: bool,
    pub(super) what: What,
}

/// Which function of the nemesis carries it out, and how.
#[derive(Clone, Copy, Debug)]
pub(super) enum What {
    Kill(kill::Whom),
    Stop(stop::Whom),
    Cut(partition::Form),
    Slow,
    Power(power::Whom, Cut),
    Disk(disk::Trouble),
    Members(membership::Change),
    Folder(folder::Loss),
    Clock,
}

const fn kind(name: &'static str, what: What, needs: &'static [Need], about: &'static str) -> Kind {
    Kind {
        name,
        about,
        needs,
        is_control: false,
        what,
    }
}

const fn control(kind: Kind) -> Kind {
    Kind {
        is_control: true,
        ..kind
    }
}

const PEERS: &[Need] = &[Need::Peers];
const NET: &[Need] = &[Need::Peers, Need::Network];
const DISK: &[Need] = &[Need::Disk];
const TRACE: &[Need] = &[Need::Trace];

/// All kinds.
pub(crate) const KINDS: &[Kind] = &[
    kind(
        "kill-one",
        What::Kill(kill::Whom::One),
        &[],
        "kill -9 of any member, started again",
    ),
    kind(
        "kill-leader",
        What::Kill(kill::Whom::Leader),
        &[],
        "kill -9 of the leader, started again",
    ),
    kind(
        "kill-majority",
        What::Kill(kill::Whom::Majority),
        &[],
        "kill -9 of a majority at once, the leader among them",
    ),
    kind(
        "kill-all",
        What::Kill(kill::Whom::All),
        &[],
        "kill -9 of all members at once",
    ),
    kind(
        "kill-loop",
        What::Kill(kill::Whom::Loop),
        &[],
        "kill -9 of one member after the other, each started again at once",
    ),
    kind(
        "term-one",
        What::Kill(kill::Whom::Asked),
        &[],
        "SIGTERM of any member, which must end in order; started again",
    ),
    kind(
        "stop-leader",
        What::Stop(stop::Whom::Leader),
        PEERS,
        "SIGSTOP of the leader, then SIGCONT",
    ),
    kind(
        "stop-follower",
        What::Stop(stop::Whom::Follower),
        PEERS,
        "SIGSTOP of a follower, then SIGCONT",
    ),
    kind(
        "stop-flap",
        What::Stop(stop::Whom::Flap),
        PEERS,
        "SIGSTOP and SIGCONT of the leader, each for 50 to 1500 ms",
    ),
    kind(
        "part-leader",
        What::Cut(partition::Form::Leader),
        NET,
        "the leader is cut off from all others",
    ),
    kind(
        "part-follower",
        What::Cut(partition::Form::Follower),
        NET,
        "a follower is cut off from all others",
    ),
    kind(
        "part-halves",
        What::Cut(partition::Form::Halves),
        NET,
        "a majority and a minority that do not hear each other",
    ),
    kind(
        "part-bridge",
        What::Cut(partition::Form::Bridge),
        NET,
        "two halves that cannot hear each other, and one member that hears both",
    ),
    kind(
        "part-oneway",
        What::Cut(partition::Form::OneWay),
        NET,
        "one member can send and not receive, or receive and not send",
    ),
    kind(
        "part-inbound",
        What::Cut(partition::Form::Inbound),
        NET,
        "the leader's peer port is closed, while its own connections work",
    ),
    kind(
        "part-mtu",
        What::Cut(partition::Form::BlackHole),
        NET,
        "the leader's large packets are dropped: an MTU black hole",
    ),
    kind(
        "part-flap",
        What::Cut(partition::Form::Flap),
        NET,
        "the leader is cut off and let in again every 50 to 500 ms",
    ),
    kind(
        "part-kill",
        What::Cut(partition::Form::Kill),
        NET,
        "a minority is cut off, and one of the others is killed and started again",
    ),
    kind(
        "loss",
        What::Cut(partition::Form::Loss),
        NET,
        "between all members 10 to 40 % of the packets are lost",
    ),
    kind(
        "slow",
        What::Slow,
        NET,
        "members send through a narrow or slow link",
    ),
    kind(
        "power-one",
        What::Power(power::Whom::One, Cut::Hard),
        DISK,
        "a power cut of one member: what it had not synced is gone",
    ),
    kind(
        "power-all",
        What::Power(power::Whom::All, Cut::Hard),
        DISK,
        "a power cut of all members at once",
    ),
    kind(
        "power-journal",
        What::Power(power::Whom::One, Cut::JournalFirst),
        DISK,
        "a power cut of one member: of what it had not synced, names and sizes survive",
    ),
    kind(
        "power-flushed",
        What::Power(power::Whom::One, Cut::AllFirst),
        DISK,
        "the disk of a member ends after everything was written to it",
    ),
    kind(
        "part-power",
        What::Power(power::Whom::MajorityAtHeal, Cut::Hard),
        &[Need::Peers, Need::Disk, Need::Network],
        "the leader is cut off; when it is let in, the power of all others fails",
    ),
    kind(
        "disk-full",
        What::Disk(disk::Trouble::Full),
        DISK,
        "not a byte is left on the disk of a member, then there is space again",
    ),
    kind(
        "disk-read-only",
        What::Disk(disk::Trouble::ReadOnly),
        DISK,
        "the file system of a member becomes read-only, also for its next start",
    ),
    kind(
        "disk-error",
        What::Disk(disk::Trouble::Error),
        TRACE,
        "every sync of a member fails with EIO",
    ),
    kind(
        "disk-slow",
        What::Disk(disk::Trouble::Slow),
        TRACE,
        "every sync of a member takes 200 ms longer",
    ),
    kind(
        "member-replace",
        What::Members(membership::Change::Replace),
        PEERS,
        "a follower loses its disk and comes back as a new member",
    ),
    kind(
        "folder-lost",
        What::Folder(folder::Loss::All),
        PEERS,
        "a member loses its data while another one lacks writes and the leader is away",
    ),
    kind(
        "folder-old",
        What::Folder(folder::Loss::Newest),
        PEERS,
        "the same with a member that gets an old copy of its data back",
    ),
    kind(
        "member-grow",
        What::Members(membership::Change::Grow),
        &[Need::Peers, Need::Spare],
        "one more member joins and is removed again",
    ),
    kind(
        "move-leader",
        What::Members(membership::Change::MoveLeader),
        PEERS,
        "the leader is asked to hand over, again and again",
    ),
    kind(
        "clock",
        What::Clock,
        &[Need::Clock],
        "the wall clocks of members jump by up to an hour, there and back",
    ),
    control(kind(
        "power-lie",
        What::Power(power::Whom::AllAfterLies, Cut::Hard),
        &[Need::Disk, Need::Trace],
        "control, never part of `all`: syncs do nothing, then the power fails",
    )),
];

/// The kind of that name.
pub(crate) fn find(wanted: &str) -> Result<&'static Kind, String> {
    let found = KINDS.iter().find(|kind| kind.name == wanted);
    found.ok_or_else(|| {
        let names: Vec<&str> = KINDS.iter().map(|kind| kind.name).collect();
        format!("no such fault; there are {}", names.join(", "))
    })
}

/// Where faults are to happen.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Site<'a> {
    pub(crate) binary: &'a Path,
    pub(crate) members: usize,
    pub(crate) has_network: bool,
}

impl Site<'_> {
    /// Why this kind of fault is impossible here; `None` if it is possible.
    pub(crate) fn lacks(&self, kind: &Kind) -> Option<String> {
        kind.needs.iter().find_map(|need| match need {
            Need::Peers => (self.members < 2).then(|| "there is only one member".to_owned()),
            Need::Network if self.has_network => None,
            Need::Network => {
                let why = network::impossible();
                Some(why.unwrap_or_else(|| "members have no network of their own".to_owned()))
            }
            Need::Disk => {
                // The check mounts a disk, so it is done only once.
                static ANSWER: OnceLock<Option<String>> = OnceLock::new();
                ANSWER.get_or_init(mount::impossible).clone()
            }
            Need::Spare => None,
            Need::Trace => disk::impossible(),
            Need::Clock => clock::impossible(self.binary),
        })
    }

    /// The kinds in a list such as `a,b,c`; `all` for every kind that is possible here, without controls.
    pub(crate) fn parse(&self, list: &str) -> anyhow::Result<Vec<&'static Kind>> {
        match list {
            "none" | "" => return Ok(Vec::new()),
            "all" => {
                let can_be_had = |kind: &&Kind| !kind.is_control && self.lacks(kind).is_none();
                return Ok(KINDS.iter().filter(can_be_had).collect());
            }
            _ => {}
        }
        list.split(',')
            .map(|name| {
                let kind = find(name).map_err(|error| anyhow::anyhow!("{name}: {error}"))?;
                match self.lacks(kind) {
                    None => Ok(kind),
                    Some(why) => anyhow::bail!("{name} is not possible here: {why}"),
                }
            })
            .collect()
    }
}

/// Variables that the member with this folder needs in its environment for these faults.
pub(crate) fn environment(kinds: &[&Kind], folder: &Path) -> anyhow::Result<Vec<(String, String)>> {
    if kinds.iter().any(|kind| kind.needs.contains(&Need::Clock)) {
        return clock::environment(folder);
    }
    Ok(Vec::new())
}
