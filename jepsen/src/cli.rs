//! The command-line interface.
#![allow(
    clippy::print_stdout,
    reason = "a command-line tool prints its results"
)]

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, bail, ensure};
use holdfast_testkit::delay::Delays;

use super::config::RunConfig;
use super::history::read_json;
use super::nemesis::{self, Testbed};
use super::report::write_index;
use super::run::{self, CONFIG_FILE, clear_line};
use super::{robustness, suite, workload};

const USAGE: &str = "\
usage: jepsen run    [--workload W] [--faults A,B,..|all|none] [--seconds N] [options]    one run
       jepsen suite  [--minutes M] [--faults A,B,..] [options]       every workload and fault
       jepsen robustness [--minutes M] [--faults A,B,..] [options]   traffic and checkers of etcd's robustness suite
       jepsen demo   [--binary PATH] [--out DIR]   partition a cluster and tell what happens; needs no root
       jepsen replay RUN [--out DIR]        repeat a run with the same seed and options
       jepsen check  RUN_OR_SUITE ..        recheck stored histories and rewrite their reports
       jepsen report RUN_OR_SUITE .. [--out FILE]   write an index that compares runs and systems
       jepsen list                          workloads and faults, and which of them cannot run here

options:
  --binary PATH        a server that accepts etcd's flags (target/release/holdfast)
  --checker PATH       the program of jepsen/robustness (robustness, from PATH)
  --nodes N            members (3)
  --seconds N          how long clients send requests (30)
  --seed S             the random seed; printed, and stored with the run (the current time)
  --rate N             operations per second, over all clients (300)
  --clients N          clients per member (3)
  --long-values N      operations per 1,000 that write a value of up to 256 KiB (0)
  --rounds N           minimum number of injections of each fault (1)
  --timeout-ms N       the client request timeout (3000)
  --election-timeout-ms N   the servers' election timeout, used to check minorities (1000); it is
                       not passed to the servers
  --converge-ms N      how long members may take after a fault until all have the same hash (5000; 15000 for other
                       servers than holdfast)
  --server-flag=FLAG   an extra flag for the servers; may be repeated
  --network netns|none a separate network for each member, or all on 127.0.0.1 (netns if run as root)
  --round-trip-ms N    add this round trip between members (0)
  --sync-ms N          add this time to each fsync and fdatasync (0)
  --out DIR            the output directory (target/jepsen/<system>-<seed>)

It exits with 1 if a guarantee was violated, a fault was not injected, or too few operations succeeded.";

/// Parsed command-line arguments.
#[derive(Debug, Default)]
struct Args {
    given: Vec<(String, String)>,
    paths: Vec<PathBuf>,
}

const OPTIONS: [&str; 20] = [
    "checker",
    "binary",
    "nodes",
    "seconds",
    "seed",
    "rate",
    "clients",
    "long-values",
    "rounds",
    "timeout-ms",
    "election-timeout-ms",
    "converge-ms",
    "server-flag",
    "network",
    "round-trip-ms",
    "sync-ms",
    "out",
    "workload",
    "faults",
    "minutes",
];

impl Args {
    fn parse(arguments: Vec<String>) -> anyhow::Result<Args> {
        let mut args = Args::default();
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            let Some(body) = argument.strip_prefix("--") else {
                args.paths.push(PathBuf::from(argument));
                continue;
            };
            let (name, value) = match body.split_once('=') {
                Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                None => (body.to_owned(), arguments.next()),
            };
            ensure!(
                OPTIONS.contains(&name.as_str()),
                "unknown option --{name} (`jepsen help` lists the options)"
            );
            let value = value.with_context(|| format!("--{name} needs a value"))?;
            args.given.push((name, value));
        }
        Ok(args)
    }

    fn value(&self, name: &str) -> Option<&str> {
        let found = self.given.iter().rev().find(|(given, _)| given == name);
        found.map(|(_, value)| value.as_str())
    }

    fn set<T: FromStr<Err: std::fmt::Display>>(
        &self,
        name: &str,
        target: &mut T,
    ) -> anyhow::Result<()> {
        if let Some(value) = self.value(name) {
            *target = value
                .parse()
                .map_err(|error| anyhow::anyhow!("--{name} {value}: {error}"))?;
        }
        Ok(())
    }

    fn binary(&self) -> &Path {
        Path::new(self.value("binary").unwrap_or("target/release/holdfast"))
    }

    fn config(&self) -> anyhow::Result<RunConfig> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let mut config = RunConfig::new(self.binary(), now.as_secs())?;
        self.set("seed", &mut config.seed)?;
        self.set("nodes", &mut config.nodes)?;
        self.set("seconds", &mut config.seconds)?;
        self.set("rate", &mut config.rate)?;
        self.set("clients", &mut config.clients)?;
        self.set("long-values", &mut config.long_values)?;
        self.set("rounds", &mut config.rounds)?;
        self.set("timeout-ms", &mut config.timeout_ms)?;
        self.set("election-timeout-ms", &mut config.election_timeout_ms)?;
        self.set("converge-ms", &mut config.converge_ms)?;
        self.set("round-trip-ms", &mut config.delays.round_trip_ms)?;
        self.set("sync-ms", &mut config.delays.sync_ms)?;
        let delays = [config.delays.round_trip_ms, config.delays.sync_ms];
        ensure!(
            delays.iter().all(|delay| Delays::RANGE.contains(delay)),
            "--round-trip-ms and --sync-ms must be 0 to 1000"
        );
        self.set("workload", &mut config.workload)?;
        config
            .workload
            .parse::<workload::Kind>()
            .map_err(anyhow::Error::msg)?;
        ensure!(
            (1..=9).contains(&config.nodes),
            "--nodes {}: must be 1 to 9",
            config.nodes
        );
        ensure!(
            config.rate > 0.0,
            "--rate {}: must be more than 0",
            config.rate
        );
        let flags = self.given.iter().filter(|(name, _)| name == "server-flag");
        config.flags = flags.map(|(_, flag)| flag.clone()).collect();
        match self.value("network") {
            None => {}
            Some("none") => config.has_network = false,
            Some("netns") => {
                if let Some(reason) = super::network::unsupported_reason() {
                    bail!("--network netns: {reason}");
                }
            }
            Some(other) => bail!("--network {other}: must be netns or none"),
        }
        Ok(config)
    }

    fn dir(&self, config: &RunConfig) -> PathBuf {
        let system = config.system().replace(' ', "-");
        let default = format!("target/jepsen/{system}-{}", config.seed);
        PathBuf::from(self.value("out").unwrap_or(&default))
    }
}

/// Runs the command and returns the exit code of the process.
#[must_use]
pub fn main(mut arguments: Vec<String>) -> ExitCode {
    if arguments.is_empty() {
        println!("{USAGE}");
        return ExitCode::from(2);
    }
    let command = arguments.remove(0);
    let outcome = Args::parse(arguments).and_then(|args| match command.as_str() {
        "run" => run_one(&args),
        "suite" => run_suite(&args),
        "robustness" => run_robustness(&args),
        "demo" => {
            let out = Path::new(args.value("out").unwrap_or("target/jepsen"));
            super::demo(args.binary(), &out.join("split-brain.svg")).map(|()| true)
        }
        "replay" => replay(&args),
        "check" => check(&args),
        "report" => report(&args),
        "list" => list(&args),
        "help" | "--help" | "-h" => {
            println!("{USAGE}");
            Ok(true)
        }
        other => bail!("no such command: {other} (`jepsen help` lists them)"),
    });
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            clear_line();
            eprintln!("jepsen: {error:#}");
            ExitCode::from(2)
        }
    }
}

fn run_one(args: &Args) -> anyhow::Result<bool> {
    let mut config = args.config()?;
    let kinds = config
        .testbed()
        .parse(args.value("faults").unwrap_or("none"))?;
    config.faults = kinds.iter().map(|kind| kind.name.to_owned()).collect();
    run_and_report(&config, &args.dir(&config))
}

fn run_and_report(config: &RunConfig, dir: &Path) -> anyhow::Result<bool> {
    println!(
        "{} on {}, seed {}",
        config.title(),
        config.system(),
        config.seed
    );
    let verdict = run::run(config, dir, Some(""));
    clear_line();
    let verdict = verdict?;
    let entry = super::report::Entry {
        dir: dir.to_owned(),
        config: config.clone(),
        verdict: verdict.clone(),
    };
    print!("{}", suite::table(&[entry]));
    suite::problems(&verdict, "");
    println!("report: {}", dir.join(super::report::PAGE).display());
    Ok(verdict.is_pass())
}

fn run_suite(args: &Args) -> anyhow::Result<bool> {
    let config = args.config()?;
    let mut minutes = 3;
    args.set("minutes", &mut minutes)?;
    let dir = args.dir(&config);
    println!(
        "suite of {minutes} min on {}, seed {}",
        config.system(),
        config.seed
    );
    suite::suite(
        &config,
        args.value("faults").unwrap_or("all"),
        minutes,
        &dir,
    )
}

fn run_robustness(args: &Args) -> anyhow::Result<bool> {
    let config = args.config()?;
    let mut minutes = 0;
    args.set("minutes", &mut minutes)?;
    println!(
        "etcd's robustness suite on {}, seed {}",
        config.system(),
        config.seed
    );
    robustness::suite(
        &config,
        args.value("faults").unwrap_or("all"),
        Duration::from_secs(60 * minutes),
        Path::new(args.value("checker").unwrap_or("robustness")),
        &args.dir(&config),
    )
}

fn replay(args: &Args) -> anyhow::Result<bool> {
    let [dir] = args.paths.as_slice() else {
        bail!("replay needs the directory of one run");
    };
    let config: RunConfig = read_json(&dir.join(CONFIG_FILE))?;
    let default = format!("{}-again", dir.display());
    let out = PathBuf::from(args.value("out").unwrap_or(&default));
    run_and_report(&config, &out)
}

fn check(args: &Args) -> anyhow::Result<bool> {
    ensure!(
        !args.paths.is_empty(),
        "check needs directories of runs or suites"
    );
    let entries = suite::entries(&args.paths)?;
    ensure!(!entries.is_empty(), "there is no run in these directories");
    print!("{}", suite::table(&entries));
    for entry in &entries {
        if !entry.verdict.is_pass() {
            println!("{}:", entry.dir.display());
            suite::problems(&entry.verdict, "  ");
        }
    }
    Ok(entries.iter().all(|entry| entry.verdict.is_pass()))
}

fn report(args: &Args) -> anyhow::Result<bool> {
    ensure!(
        !args.paths.is_empty(),
        "report needs directories of runs or suites"
    );
    let entries = suite::entries(&args.paths)?;
    let out = PathBuf::from(args.value("out").unwrap_or("target/jepsen/index.html"));
    if let Some(dir) = out.parent() {
        std::fs::create_dir_all(dir)?;
    }
    write_index(&out, &entries)?;
    println!("{} runs: {}", entries.len(), out.display());
    Ok(true)
}

fn list(args: &Args) -> anyhow::Result<bool> {
    let binary = args.binary();
    let mut members = 3;
    args.set("nodes", &mut members)?;
    let testbed = Testbed {
        binary,
        members,
        has_network: super::network::unsupported_reason().is_none(),
        is_traced: false,
    };
    println!("workloads");
    for (name, _) in workload::KINDS {
        println!("  {name}");
    }
    println!("faults");
    for kind in nemesis::KINDS {
        let missing = testbed
            .missing_requirement(kind)
            .map_or(String::new(), |reason| format!(" (unsupported: {reason})"));
        println!("  {:<16} {}{missing}", kind.name, kind.description);
    }
    Ok(true)
}
