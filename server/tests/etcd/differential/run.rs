//! Runs random commands, and shrinks and reports any difference.

use std::collections::BTreeMap;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use holdfast_testkit::from_env;
use tokio::runtime::Builder;

use crate::etcd::differential::command::{Command, Response};
use crate::etcd::differential::compare::{Verdict, compare, matches_reference, reference_command};
use crate::etcd::differential::connection::Connection;
use crate::etcd::differential::generate::Generator;
use crate::etcd::differential::servers::Servers;

/// Number of commands sent to one pair of servers before it is replaced.
const EPISODE_LENGTH: usize = 5_000;
/// How long to spend shrinking a failing sequence.
const SHRINK_TIMEOUT: Duration = Duration::from_secs(60);

/// Counts of each command kind and outcome.
type Stats = BTreeMap<(&'static str, String), usize>;

/// A sequence of commands whose last one got different responses.
struct Difference {
    /// All commands that were sent.
    commands: Vec<Command>,
    etcd: Response,
    holdfast: Response,
}

fn flags(episode: u64) -> [&'static str; 2] {
    // Usually use a low limit, so that random transactions reach it.
    ["--max-txn-ops", if episode % 4 == 3 { "128" } else { "12" }]
}

#[test]
fn responses_to_random_requests_match_etcd() {
    let seed = holdfast_testkit::seed();
    let commands = usize::try_from(
        from_env("COMMANDS").unwrap_or(holdfast_testkit::repetitions(20_000, 30_000)),
    )
    .unwrap();
    let episodes = commands.div_ceil(EPISODE_LENGTH) as u64;
    let length = commands / usize::try_from(episodes).unwrap();
    let pairs = from_env("PAIRS").unwrap_or(4).min(episodes);
    println!("SEED={seed} COMMANDS={commands}: {episodes} episodes of {length} on {pairs} pairs");
    let started = Instant::now();
    let threads: Vec<_> = (0..pairs)
        .map(|pair| {
            std::thread::spawn(move || {
                let mut stats = Stats::new();
                for episode in (pair..episodes).step_by(usize::try_from(pairs).unwrap()) {
                    run_episode(seed, episode, length, &mut stats);
                }
                stats
            })
        })
        .collect();
    let mut stats = Stats::new();
    // Wait for all threads, as each may report a difference.
    let parts: Vec<_> = threads.into_iter().map(JoinHandle::join).collect();
    for part in parts {
        let part = part.unwrap_or_else(|_| {
            panic!("responses differ, see above; SEED={seed} COMMANDS={commands} PAIRS={pairs}")
        });
        for (key, count) in part {
            *stats.entry(key).or_default() += count;
        }
    }
    for ((kind, outcome), count) in &stats {
        println!("{count:8}  {kind:12} {outcome}");
    }
    println!("{:?}: no difference", started.elapsed());
    if commands >= 20_000 {
        assert_covers(&stats);
    }
}

/// Asserts that every important outcome occurred often enough. Otherwise the run proves nothing.
fn assert_covers(stats: &Stats) {
    let expected = [
        ("Range", "ok", 1000),
        ("Range", "key is not provided", 10),
        ("Range", "invalid sort option", 10),
        ("Range", "required revision is a future revision", 10),
        ("Range", "required revision has been compacted", 10),
        ("RangeStream", "ok", 300),
        ("RangeStream", "required revision has been compacted", 1),
        ("Put", "ok", 1000),
        ("Put", "value is provided", 5),
        ("Put", "lease is provided", 1),
        ("Put", "key not found", 5),
        ("Put", "requested lease not found", 5),
        ("DeleteRange", "ok", 500),
        ("Txn", "ok", 1000),
        ("Txn", "too many operations in txn request", 5),
        ("Txn", "duplicate key given in txn request", 50),
        ("Txn", "key not found", 5),
        ("Txn", "required revision is a future revision", 5),
        ("Compact", "ok", 20),
        ("Compact", "required revision has been compacted", 5),
        ("Compact", "required revision is a future revision", 1),
        ("Put", "database space exceeded", 1),
        ("Txn", "database space exceeded", 1),
        ("Put", "corrupt cluster", 1),
        ("HashKV", "ok", 50),
        ("HashKV", "required revision has been compacted", 1),
        ("Alarm", "ok", 50),
        ("Watch", "ok", 20),
        ("StopWatch", "ok", 20),
    ];
    for (kind, outcome, minimum) in expected {
        let found: usize = stats
            .iter()
            .filter(|((known, text), _)| *known == kind && text.ends_with(outcome))
            .map(|(_, count)| count)
            .sum();
        assert!(found >= minimum, "only {found} of {kind}: {outcome}");
    }
}

pub(crate) fn runtime() -> tokio::runtime::Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Runs `length` commands against a fresh pair of servers.
fn run_episode(seed: u64, episode: u64, length: usize, stats: &mut Stats) {
    let mut servers = Servers::start(&flags(episode));
    let mut generator = Generator::new(seed.wrapping_mul(1_000_003).wrapping_add(episode));
    let mut sent = Vec::with_capacity(length);
    let found = runtime().block_on(async {
        let (mut etcd, mut holdfast) = servers.connect().await;
        while sent.len() < length {
            let command = generator.command();
            sent.push(command.clone());
            let (left, right, verdict) = exchange(&mut etcd, &mut holdfast, &command).await;
            generator.observe(&command, &left);
            let outcome = match verdict {
                Verdict::Same => left.outcome(),
                Verdict::Excepted(name) => name,
                Verdict::Different => return Some((left, right)),
            };
            *stats
                .entry((command.kind(), outcome.to_owned()))
                .or_default() += 1;
        }
        None
    });
    let Some((etcd, holdfast)) = found else {
        return;
    };
    let log = servers.etcd_log();
    drop(servers);
    let number = sent.len();
    let difference = Difference {
        commands: sent,
        etcd,
        holdfast,
    };
    println!(
        "SEED={seed}, episode {episode}: command {number} got different responses\n{}\n{log}",
        describe(&difference, 1)
    );
    let shrunk = shrink(difference, episode);
    panic!(
        "SEED={seed}, episode {episode}; {} commands reproduce it on fresh servers:\n{}",
        shrunk.commands.len(),
        describe(&shrunk, 40)
    );
}

/// Sends a command to both servers concurrently.
async fn exchange(
    etcd: &mut Connection,
    holdfast: &mut Connection,
    command: &Command,
) -> (Response, Response, Verdict) {
    for retries_left in (0..1000).rev() {
        let (left, right) =
            tokio::join!(etcd.send(command.clone()), holdfast.send(command.clone()));
        let verdict = compare(command, &left, &right);
        if matches!(verdict, Verdict::Excepted(_))
            && let Some(other) = reference_command(command)
        {
            let merged = etcd.send(other.clone()).await;
            if !matches_reference(&other, &merged, &right) {
                return (merged, right, Verdict::Different);
            }
        }
        // While etcd is removing compacted data and no key is live, its hash still covers the data not yet removed.
        let may_converge = matches!(command, Command::HashKv(_)) && retries_left > 0;
        if !matches!(verdict, Verdict::Different) || !may_converge {
            return (left, right, verdict);
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    unreachable!("the last attempt returns")
}

/// Formats the last commands and both responses.
fn describe(difference: &Difference, last: usize) -> String {
    let Difference {
        commands,
        etcd,
        holdfast,
    } = difference;
    let from = commands.len().saturating_sub(last);
    let commands: Vec<String> = commands[from..]
        .iter()
        .map(|command| format!("{command:?}"))
        .collect();
    format!(
        "{}\netcd:     {etcd:?}\nholdfast: {holdfast:?}",
        commands.join("\n")
    )
}

/// Removes commands for as long as the last one still gets different responses.
fn shrink(mut difference: Difference, episode: u64) -> Difference {
    let deadline = Instant::now() + SHRINK_TIMEOUT;
    let mut step = difference.commands.len() / 2;
    while step > 0 {
        let mut from = 0;
        while from < difference.commands.len() - 1 {
            if Instant::now() > deadline {
                return difference;
            }
            let until = (from + step).min(difference.commands.len() - 1);
            let mut fewer = difference.commands.clone();
            fewer.drain(from..until);
            match replay(fewer, episode) {
                Some(still) => difference = still,
                None => from = until,
            }
        }
        step /= 2;
    }
    difference
}

/// Sends commands to fresh servers until the first one that gets different responses.
fn replay(mut commands: Vec<Command>, episode: u64) -> Option<Difference> {
    let mut servers = Servers::start(&flags(episode));
    runtime().block_on(async {
        let (mut etcd, mut holdfast) = servers.connect().await;
        for number in 0..commands.len() {
            let (left, right, verdict) =
                exchange(&mut etcd, &mut holdfast, &commands[number]).await;
            if matches!(verdict, Verdict::Different) {
                commands.truncate(number + 1);
                return Some(Difference {
                    commands,
                    etcd: left,
                    holdfast: right,
                });
            }
        }
        None
    })
}
