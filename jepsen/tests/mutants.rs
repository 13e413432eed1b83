//! Every mutant of `store::mutant` is turned on in turn, and a test must fail: one that survives fails the run.
//!
//! `make mutants` runs it. The test binaries are those that `make test` runs without a mutant.
//! `ONLY` names the mutants to try, with commas between them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use store::mutant::Mutant;

/// Where a mutant must be caught: package, test target (`lib` for unit tests) and filter.
type Catcher = (&'static str, &'static str, &'static str);

const SUBSETS: Catcher = ("holdfast-store", "log", "subsets::every_cut");
const TRANSFER: Catcher = ("holdfast-store", "state", "transfer::a_state_arrives");
const FLIPS: Catcher = ("holdfast-store", "log", "under_a_running_log");
const MODEL: Catcher = ("holdfast-store", "state", "the_memory_engine_follows");
const ETCD_FILES: Catcher = ("holdfast-store", "state", "etcd_files::a_random_state");
const SIMULATION: Catcher = (
    "holdfast-jepsen",
    "simulation",
    "one_node::nothing_promised_is_broken",
);
const CLUSTER: Catcher = (
    "holdfast-jepsen",
    "simulation",
    "many_nodes::nothing_promised_is_broken",
);

const PAUSED_LEADER: Catcher = (
    "holdfast-jepsen",
    "simulation",
    "many_nodes::a_leader_that_stood_still",
);

const SLOW_LEADER: Catcher = (
    "holdfast-jepsen",
    "simulation",
    "many_nodes::a_slow_leader_does_not_renew",
);

const UPGRADE: Catcher = ("holdfast-server", "cluster", "upgrade::members_go_back");

const OLD_FOLDERS: Catcher = (
    "holdfast-jepsen",
    "simulation",
    "old_folders::a_replaced_folder_loses_no_write",
);
const RETURN: Catcher = (
    "holdfast-jepsen",
    "simulation",
    "old_folders::a_returning_leader",
);

const ALARMS: Catcher = ("holdfast-store", "state", "alarms::");

const LEASES: Catcher = ("holdfast-store", "state", "leases::");

const MEMBERS: Catcher = ("holdfast-store", "state", "members::");

const AUTH: Catcher = ("holdfast-store", "state", "auth::");

const WATCH: Catcher = ("holdfast-server", "etcd", "watch::random::every_watcher");

/// The test that catches a mutant.
fn catcher(mutant: Mutant) -> Catcher {
    match mutant {
        Mutant::BatchTailLost | Mutant::SkipFsync | Mutant::TornTailKept => SUBSETS,
        Mutant::ChecksumIgnored => FLIPS,
        Mutant::CompactedOffByOne
        | Mutant::CountWithLimit
        | Mutant::DropTombstone
        | Mutant::HorizonNotDurable
        | Mutant::IndexDiskDisagree
        | Mutant::OverlayForgotten
        | Mutant::PinForgotten
        | Mutant::RangePastEnd
        | Mutant::WrongNestedBranch => MODEL,
        Mutant::AlarmIgnored => ALARMS,
        Mutant::LeaseExpiredByAnybody => LEASES,
        Mutant::RemovedMemberForgotten => MEMBERS,
        Mutant::RightsForgotten => AUTH,
        Mutant::RenewalUnconfirmed => PAUSED_LEADER,
        Mutant::RenewalBeforeApply => SLOW_LEADER,
        Mutant::LevelForced => UPGRADE,
        Mutant::EventsRepeated
        | Mutant::OverflowLost
        | Mutant::ProgressAhead
        | Mutant::RevisionSkipped
        | Mutant::RevisionSplit => WATCH,
        Mutant::LossUnnoticed => OLD_FOLDERS,
        Mutant::PastReplaced => RETURN,
        Mutant::SnapshotWithoutTail => ETCD_FILES,
        Mutant::HalfSnapshot => TRANSFER,
        Mutant::AnswerBeforeCommit
        | Mutant::AppliedTwice
        | Mutant::FlushAhead
        | Mutant::LeftUnsynced
        | Mutant::PurgeBeforeFlush => SIMULATION,
        Mutant::AckBeforeSync
        | Mutant::BatchSentAgain
        | Mutant::LeaderRestored
        | Mutant::QuorumLossUnnoticed
        | Mutant::QuorumNotAwaited
        | Mutant::ReadBeforeApply
        | Mutant::ReadIndexReused
        | Mutant::ReadLocally
        | Mutant::ReadUnconfirmed
        | Mutant::StaleRevision
        | Mutant::UnknownSaidRefused
        | Mutant::VoteForgotten => CLUSTER,
    }
}

/// How many nodes or clusters are simulated for a mutant.
const SEEDS: &str = "300";

/// Where to begin: few seeds catch these mutants, and those before would take minutes. If another change moves that seed, the
/// run only takes longer.
fn first_seed(mutant: Mutant) -> u32 {
    match mutant {
        Mutant::FlushAhead => 51,
        Mutant::QuorumLossUnnoticed => 19,
        Mutant::PurgeBeforeFlush => 11,
        Mutant::AckBeforeSync | Mutant::LeftUnsynced => 9,
        Mutant::BatchSentAgain | Mutant::UnknownSaidRefused => 5,
        Mutant::LeaderRestored => 3,
        _ => 0,
    }
}

/// Far more than any of the tests takes until it meets a mutant that makes it wait.
const LIMIT: Duration = Duration::from_secs(600);

/// How a test ended.
enum Ended {
    Passed,
    /// The first line that says what is wrong.
    Failed(String),
    TimedOut,
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the package lies in the workspace")
}

/// Finds the test binaries that `cargo test` has left beside this one. If there are several, the newest counts.
fn find(catchers: &BTreeSet<Catcher>) -> BTreeMap<(&'static str, &'static str), PathBuf> {
    let own = std::env::current_exe().expect("this program has a path");
    let folder = own.parent().expect("it lies in a folder");
    let newest = |test: &str| {
        let files = std::fs::read_dir(folder).expect("the folder can be read");
        let is_it = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let hash = name
                .strip_prefix(test)
                .and_then(|rest| rest.strip_prefix('-'));
            hash.is_some_and(|hash| hash.chars().all(|letter| letter.is_ascii_hexdigit()))
        };
        let found = files.flatten().map(|file| file.path()).filter(is_it);
        found.max_by_key(|path| path.metadata().and_then(|file| file.modified()).ok())
    };
    let targets = catchers.iter().map(|(package, test, _)| (*package, *test));
    targets
        .map(|(package, test)| {
            let binary = newest(test);
            let binary =
                binary.unwrap_or_else(|| panic!("{test} was not built: run `make tests-built`"));
            ((package, test), binary)
        })
        .collect()
}

/// Runs one test with a mutant.
fn run(binary: &Path, (package, _, filter): Catcher, mutant: Mutant) -> Ended {
    let folder = root().join(package.trim_start_matches("holdfast-"));
    let log = tempfile::NamedTempFile::new().expect("there is room for a log");
    let output = || Stdio::from(log.reopen().expect("the log can be opened"));
    let mut command = Command::new(binary);
    command
        .current_dir(folder)
        .arg(filter)
        .env("RUST_BACKTRACE", "0")
        // Whether a mutant is caught must not be a matter of luck.
        .env("FIRST_SEED", first_seed(mutant).to_string())
        .env("SEEDS", SEEDS)
        .env("HOLDFAST_MUTANT", mutant.name());
    for name in ["SEED", "RUNS", "ONLY", "KEEP_GOING"] {
        command.env_remove(name);
    }
    command
        .stdin(Stdio::null())
        .stdout(output())
        .stderr(output());
    let since = Instant::now();
    let mut child = command.spawn().expect("the test can be run");
    let status = loop {
        match child.try_wait().expect("the test can be waited for") {
            Some(status) => break Some(status),
            None if since.elapsed() > LIMIT => {
                child
                    .kill()
                    .and_then(|()| child.wait())
                    .expect("it can be killed");
                break None;
            }
            None => std::thread::sleep(Duration::from_millis(5)),
        }
    };
    let text = std::fs::read(log.path()).expect("the log can be read");
    let text = String::from_utf8_lossy(&text);
    match status {
        None => Ended::TimedOut,
        Some(status) if status.success() => {
            assert!(
                !text.contains(" 0 passed"),
                "{filter} names no test of {package}"
            );
            Ended::Passed
        }
        Some(_) => Ended::Failed(reason(&text)),
    }
}

/// What a failed test said first.
fn reason(text: &str) -> String {
    let mut lines = text.lines();
    // A line with nothing but a seed only says that a run begins.
    let tells =
        |line: &&str| line.contains("panicked at") || line.contains("SEED=") && line.contains(' ');
    let first = lines.by_ref().find(tells);
    let line = match first {
        Some(line) if line.contains("panicked at") => lines.next().unwrap_or(line),
        Some(line) => line,
        None => "it ended without a word",
    };
    line.chars().take(100).collect()
}

#[test]
#[ignore = "runs other tests: make mutants"]
fn every_mutant_is_caught() {
    let only = std::env::var("ONLY").ok();
    let is_wanted = |mutant: Mutant| {
        let mut names = only.iter().flat_map(|only| only.split(','));
        only.is_none() || names.any(|name| name == mutant.name())
    };
    let mut mutants: Vec<_> = Mutant::ALL
        .into_iter()
        .filter(|mutant| is_wanted(*mutant))
        .map(|mutant| (mutant, catcher(mutant)))
        .collect();
    // A real cluster mostly waits, so it begins first.
    mutants.sort_by_key(|(_, (_, test, _))| *test != "cluster");
    let catchers: BTreeSet<Catcher> = mutants.iter().map(|(_, catcher)| *catcher).collect();
    let binaries = find(&catchers);
    let binary = |(package, test, _): Catcher| &*binaries[&(package, test)];
    eprintln!("\n| mutant | caught by | after | what it said |\n|---|---|---|---|");
    let survivors = Mutex::new(Vec::new());
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(&(mutant, catcher)) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
            let since = Instant::now();
            let ended = run(binary(catcher), catcher, mutant);
            let took = since.elapsed();
            let name = mutant.name();
            let by = format!("`{}` {}", catcher.1, catcher.2);
            match ended {
                Ended::Failed(said) => {
                    eprintln!("| {name} | {by} | {took:.1?} | {said} |");
                    continue;
                }
                Ended::Passed => eprintln!("| {name} | | {took:.1?} | survived {by} |"),
                Ended::TimedOut => eprintln!("| {name} | | {took:.1?} | {by} did not end |"),
            }
            survivors.lock().expect("no worker panics").push(name);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let survivors = survivors.into_inner().expect("no worker panics");
    assert!(survivors.is_empty(), "not caught: {survivors:?}");
}
