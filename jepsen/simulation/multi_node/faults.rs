//! The faults of a simulated cluster, and their random generation.

use std::time::Duration;

use rand::RngExt;

use crate::node::environment::STALLED;
use crate::runtime::SimRng;
use crate::runtime::network::LinkQuality;

/// How a member crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CrashKind {
    /// The power fails between two steps. Unsynced data may be lost.
    PowerLoss,
    /// The process is killed. Its writes survive in the page cache.
    Kill,
}

/// A directed link between two members.
pub(super) type Link = (u64, u64);

/// A fault. `host` is the index of the affected member.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Fault {
    /// These members crash simultaneously, and restart after their downtimes.
    Crash {
        hosts: Vec<usize>,
        kind: CrashKind,
        downtimes: Vec<Duration>,
    },
    /// A member loses power after this many disk operations, in the middle of a worker's step.
    PowerLossDuringIo { host: usize, operations: u64 },
    /// A sync fails. The member stops itself, and is restarted.
    FailedSync { host: usize, syncs: u64 },
    /// A graceful shutdown, as on SIGTERM.
    Stop { host: usize },
    /// The member's process is paused for this time.
    Pause { host: usize, time: Duration },
    /// Each WAL write and each applied batch is delayed by up to this many milliseconds.
    SlowDisk {
        host: usize,
        log: u64,
        apply: u64,
        time: Duration,
    },
    /// Each sync takes this many milliseconds.
    SlowSyncs {
        host: usize,
        sync_ms: u64,
        time: Duration,
    },
    /// These links are cut.
    Cut { links: Vec<Link>, time: Duration },
    /// These links are repeatedly cut and healed.
    Flap {
        links: Vec<Link>,
        half_period: Duration,
        times: u32,
    },
    /// These links delay, lose and duplicate messages.
    DegradedLinks {
        links: Vec<Link>,
        quality: LinkQuality,
        time: Duration,
    },
    /// Time advances while no member runs.
    TimeJump { time: Duration },
    /// A member's wall clock is skewed.
    ClockSkew { host: usize, clock_skew_ms: u64 },
}

fn millis(rng: &mut SimRng, from: u64, to: u64) -> Duration {
    Duration::from_millis(rng.random_range(from..to))
}

/// Draws a roughly log-uniform duration, from a few milliseconds to longer than any election.
fn time(rng: &mut SimRng) -> Duration {
    let magnitude = rng.random_range(4..13);
    millis(rng, 1 << (magnitude - 1), 1 << magnitude)
}

fn both(a: u64, b: u64) -> [Link; 2] {
    [(a, b), (b, a)]
}

pub(super) fn shuffled(rng: &mut SimRng, mut values: Vec<usize>) -> Vec<usize> {
    for at in (1..values.len()).rev() {
        values.swap(at, rng.random_range(0..=at));
    }
    values
}

/// Returns all links between two sets of members, in both directions.
pub(super) fn between(one: &[u64], other: &[u64]) -> Vec<Link> {
    let pairs = one.iter().flat_map(|&a| other.iter().map(move |&b| (a, b)));
    pairs.flat_map(|(a, b)| both(a, b)).collect()
}

/// Returns the links that isolate `one` from all but one member, which stays connected to all others.
fn all_but_one(rng: &mut SimRng, one: u64, others: &[u64]) -> Vec<Link> {
    let spared = others[rng.random_range(0..others.len())];
    let cut: Vec<u64> = others.iter().copied().filter(|&id| id != spared).collect();
    between(&[one], &cut)
}

/// Generates a persistent partition, often one in which the leader loses its quorum but still reaches a follower.
pub(super) fn persistent_partition(
    rng: &mut SimRng,
    ids: &[u64],
    leader: Option<usize>,
) -> Vec<Link> {
    match leader {
        Some(leader) if rng.random_bool(0.4) => {
            let leader = ids[leader];
            let others: Vec<u64> = ids.iter().copied().filter(|&id| id != leader).collect();
            all_but_one(rng, leader, &others)
        }
        _ => partition(rng, ids, leader),
    }
}

/// Generates a random partition of the members with these IDs.
fn partition(rng: &mut SimRng, ids: &[u64], leader: Option<usize>) -> Vec<Link> {
    let order = shuffled(rng, (0..ids.len()).collect());
    let order: Vec<u64> = order.into_iter().map(|host| ids[host]).collect();
    let one = match leader {
        Some(leader) if rng.random_bool(0.6) => ids[leader],
        _ => order[0],
    };
    let others: Vec<u64> = ids.iter().copied().filter(|&id| id != one).collect();
    match rng.random_range(0..100) {
        // Isolate one member, often the leader.
        0..25 => between(&[one], &others),
        // One member only reaches one other. If it is the leader, it may keep that one from voting for a new leader.
        25..35 => all_but_one(rng, one, &others),
        // Two halves.
        35..50 => {
            let at = rng.random_range(1..order.len());
            between(&order[..at], &order[at..])
        }
        // Two halves with a bridge member that reaches both.
        50..65 => {
            let rest = &order[1..];
            let at = rng
                .random_range(1..rest.len().max(2))
                .min(rest.len() - 1)
                .max(1);
            between(&rest[..at], &rest[at..])
        }
        // An asymmetric partition: one member can only send, or only receive.
        65..80 => {
            let drops_inbound = rng.random_bool(0.5);
            let link = |&other: &u64| {
                if drops_inbound {
                    (other, one)
                } else {
                    (one, other)
                }
            };
            others.iter().map(link).collect()
        }
        // Random links.
        _ => {
            let all = ids.iter().flat_map(|&a| ids.iter().map(move |&b| (a, b)));
            all.filter(|(a, b)| a != b && rng.random_bool(0.3))
                .collect()
        }
    }
}

/// Returns whether a majority of the members is fully connected.
pub(super) fn has_majority(ids: &[u64], cut: &[Link]) -> bool {
    let reach = |a: u64, b: u64| !cut.contains(&(a, b)) && !cut.contains(&(b, a));
    (0..1_u32 << ids.len()).any(|set| {
        let members = ids.iter().enumerate();
        let members = members.filter(|(nth, _)| set & 1 << nth != 0);
        let members: Vec<u64> = members.map(|(_, id)| *id).collect();
        let mut pairs = members
            .iter()
            .flat_map(|a| members.iter().map(move |b| (a, b)));
        members.len() > ids.len() / 2 && pairs.all(|(a, b)| reach(*a, *b))
    })
}

impl Fault {
    /// Generates a random fault. `leader` is the index of the current leader, if known.
    pub(super) fn random(rng: &mut SimRng, ids: &[u64], leader: Option<usize>) -> Fault {
        let count = ids.len();
        let host = match leader {
            Some(leader) if rng.random_bool(0.4) => leader,
            _ => rng.random_range(0..count),
        };
        let op_count = {
            let magnitude = rng.random_range(1..8);
            rng.random_range(0..1_u64 << magnitude)
        };
        match rng.random_range(0..100) {
            0..28 => {
                let hosts = match rng.random_range(0..100) {
                    0..60 => vec![host],
                    60..80 => {
                        let some = rng.random_range(1..=count);
                        shuffled(rng, (0..count).collect())
                            .into_iter()
                            .take(some)
                            .collect()
                    }
                    _ => (0..count).collect(),
                };
                let kind = if rng.random_bool(0.7) {
                    CrashKind::PowerLoss
                } else {
                    CrashKind::Kill
                };
                let downtimes = hosts.iter().map(|_| time(rng)).collect();
                Fault::Crash {
                    hosts,
                    kind,
                    downtimes,
                }
            }
            28..38 => Fault::PowerLossDuringIo {
                host,
                operations: op_count,
            },
            38..42 => Fault::FailedSync {
                host,
                syncs: op_count,
            },
            42..48 => Fault::Stop { host },
            48..55 => Fault::Pause {
                host,
                time: time(rng),
            },
            55..57 => Fault::SlowSyncs {
                host,
                sync_ms: STALLED,
                time: time(rng),
            },
            57..61 => {
                let max_delay_ms = 1 << rng.random_range(3..11);
                let (log, apply) = match rng.random_range(0..4) {
                    0 => (0, max_delay_ms),
                    1 => (max_delay_ms, max_delay_ms),
                    _ => (max_delay_ms, 0),
                };
                Fault::SlowDisk {
                    host,
                    log,
                    apply,
                    time: time(rng),
                }
            }
            61..80 => Fault::Cut {
                links: partition(rng, ids, leader),
                time: time(rng),
            },
            80..86 => Fault::Flap {
                links: partition(rng, ids, leader),
                half_period: millis(rng, 20, 1_000),
                times: rng.random_range(2..8),
            },
            86..96 => {
                let max_delay_us = 1 << rng.random_range(10..19);
                let quality = LinkQuality {
                    delay: 50..max_delay_us,
                    loss: [0.0, 0.01, 0.1, 0.3][rng.random_range(0..4)],
                    duplication: [0.0, 0.1, 0.5][rng.random_range(0..3)],
                };
                Fault::DegradedLinks {
                    links: partition(rng, ids, leader),
                    quality,
                    time: time(rng),
                }
            }
            96..98 => Fault::TimeJump { time: time(rng) },
            _ => Fault::ClockSkew {
                host,
                clock_skew_ms: rng.random_range(0..10_000_000),
            },
        }
    }
}
