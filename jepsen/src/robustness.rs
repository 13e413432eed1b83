//! Runs in which etcd's robustness suite generates the traffic and validates the history, while our nemesis injects
//! faults.
//!
//! The suite is a Go library. `jepsen/robustness` wraps it in a program, whose header describes the protocol.
#![allow(
    clippy::print_stdout,
    reason = "a command-line tool prints its results"
)]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use holdfast_proto::command::Batch;
use holdfast_proto::command::command::Op;
use holdfast_state::fs::RealFs;
use holdfast_state::wal::dump::{Content, EntryKind};
use prost::Message;
use rand::SeedableRng;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;

use super::config::RunConfig;
use super::nemesis::{Kind, Nemesis};
use super::run;

const TRAFFICS: [&str; 5] = ["kubernetes", "lease", "put", "create-delete", "delete"];
/// The cost of the linearizability search grows quickly with the number of indeterminate requests.
const FAULTS_PER_RUN: usize = 3;
const SECONDS_PER_RUN: u64 = 15;

/// Runs until `duration` has elapsed and each kind of traffic has run once. Returns whether all runs passed.
pub(crate) fn suite(
    base: &RunConfig,
    faults: &str,
    duration: Duration,
    checker: &Path,
    dir: &Path,
) -> anyhow::Result<bool> {
    let mut kinds = base.testbed().parse(faults)?;
    kinds.shuffle(&mut ChaCha8Rng::seed_from_u64(base.seed));
    let mut kinds = kinds.into_iter().cycle();
    let runtime = tokio::runtime::Runtime::new()?;
    let start = Instant::now();
    let mut passed = true;
    for (number, traffic) in TRAFFICS.into_iter().cycle().enumerate() {
        if number >= TRAFFICS.len() && start.elapsed() >= duration {
            break;
        }
        let kinds: Vec<&Kind> = kinds.by_ref().take(FAULTS_PER_RUN).collect();
        let config = RunConfig {
            seed: base.seed.wrapping_add(number as u64),
            workload: traffic.to_owned(),
            faults: kinds.iter().map(|kind| kind.name.to_owned()).collect(),
            seconds: SECONDS_PER_RUN,
            ..base.clone()
        };
        let dir = dir.join(format!("robustness-{:03}-{traffic}", number + 1));
        let result = runtime.block_on(async {
            tokio::select! {
                result = run_once(&config, &kinds, checker, &dir) => Ok(result),
                _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
            }
        })?;
        match result {
            Ok(summary) => {
                println!("ok      {}: {summary}", config.title());
                std::fs::remove_dir_all(&dir)?;
            }
            Err(error) => {
                passed = false;
                println!("FAILED  {}: {error:#}", config.title());
                println!("        logs and data: {}", dir.display());
            }
        }
    }
    if !passed {
        // `jepsen/explore.sh` parses this line.
        println!(
            "to reproduce: target/debug/jepsen robustness --binary {} --faults {faults} --seed {}",
            base.binary.display(),
            base.seed
        );
    }
    Ok(passed)
}

/// Executes one run, and returns the checker's summary if it passed.
async fn run_once(
    config: &RunConfig,
    kinds: &[&'static Kind],
    checker: &Path,
    dir: &Path,
) -> anyhow::Result<String> {
    if dir.exists() {
        std::fs::remove_dir_all(dir)?;
    }
    std::fs::create_dir_all(dir)?;
    let (cluster, world) = run::start_cluster(config, kinds, Vec::new(), dir).await?;
    let endpoints = &world.endpoints[..config.nodes];
    let mut checker = Checker::start(checker, &config.workload, endpoints, dir)?;
    checker.expect("started")?;
    let mut nemesis = Nemesis {
        cluster,
        world: Arc::clone(&world),
        rng: ChaCha8Rng::seed_from_u64(config.seed),
        has_external_traffic: true,
    };
    run::run_nemesis(&mut nemesis, kinds, config).await?;
    checker.send("stop")?;
    checker.expect("stopped")?;

    // Compactions have stopped, so the members' hashes can be compared.
    nemesis.has_external_traffic = false;
    if let Some(failure) = nemesis.recover().await?.failure {
        bail!(failure);
    }
    let mut logs = Vec::new();
    for node in world.members() {
        let setup = &nemesis.cluster.nodes[node].setup;
        if !config.is_holdfast() {
            logs.push(setup.data_dir.display().to_string());
        } else if let Some(path) = export_log(&setup.data_dir, &setup.dir)? {
            logs.push(path.display().to_string());
        }
    }
    ensure!(!logs.is_empty(), "no member has the whole log");
    checker.send(&logs.join(","))?;
    let summary = checker.finish()?;

    let mut problems = nemesis.cluster.unexpected_log_errors();
    problems.append(&mut nemesis.cluster.unexpected_errors);
    for fault in &world.history.lock().faults {
        if !fault.injected {
            problems.push(format!(
                "{} was not injected: {}",
                fault.kind, fault.evidence
            ));
        }
        problems.extend(fault.failure.clone());
    }
    ensure!(problems.is_empty(), problems.join("; "));
    Ok(summary)
}

/// Writes the requests in a member's Raft log to a file in `dir`, as etcd's `InternalRaftRequest` messages. Returns
/// `None` if the log does not go back to the first entry.
fn export_log(data_dir: &Path, dir: &Path) -> anyhow::Result<Option<PathBuf>> {
    let mut entries: BTreeMap<u64, Option<Bytes>> = BTreeMap::new();
    for item in holdfast_state::wal::dump::read(&RealFs::new(data_dir.join("member/wal")))? {
        if let Content::Entry { id, kind, payload } = item.content {
            // An entry replaces the one with its index and all later ones.
            entries.split_off(&id.index);
            let commands = matches!(kind, EntryKind::Commands).then_some(payload);
            entries.insert(id.index, commands);
        }
    }
    if !entries.keys().copied().eq(0..entries.len() as u64) {
        return Ok(None);
    }
    let mut requests = Vec::new();
    for payload in entries.into_values().flatten() {
        for command in Batch::decode(payload)?.commands {
            let (field, request) = match command.op {
                Some(Op::Put(put)) => (4, put.encode_to_vec()),
                Some(Op::DeleteRange(delete)) => (5, delete.encode_to_vec()),
                Some(Op::Txn(txn)) => (6, txn.encode_to_vec()),
                Some(Op::Compact(compact)) => (7, compact.encode_to_vec()),
                Some(Op::LeaseGrant(grant)) => (8, grant.encode_to_vec()),
                Some(Op::LeaseRevoke(revoke)) => (9, revoke.encode_to_vec()),
                _ => continue,
            };
            let mut wrapped = Vec::new();
            prost::encoding::bytes::encode(field, &request, &mut wrapped);
            prost::encode_length_delimiter(wrapped.len(), &mut requests)?;
            requests.append(&mut wrapped);
        }
    }
    let path = dir.join("requests.pb");
    std::fs::write(&path, requests)?;
    Ok(Some(path))
}

/// The Go checker process. Its methods block, which only stalls the run itself, since that is not on a worker thread.
struct Checker {
    process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Checker {
    fn start(
        program: &Path,
        traffic: &str,
        endpoints: &[String],
        dir: &Path,
    ) -> anyhow::Result<Checker> {
        let mut process = Command::new(program)
            .args([traffic, &endpoints.join(",")])
            .arg(dir.join("history.html"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(dir.join("checker.log"))?)
            .spawn()
            .with_context(|| {
                let program = program.display();
                format!("cannot start {program}, which `.ci/tools.sh robustness` builds")
            })?;
        let input = process.stdin.take().context("no input")?;
        let output = BufReader::new(process.stdout.take().context("no output")?).lines();
        Ok(Checker {
            process,
            input,
            output,
        })
    }

    fn send(&mut self, line: &str) -> anyhow::Result<()> {
        Ok(writeln!(self.input, "{line}")?)
    }

    fn expect(&mut self, expected: &str) -> anyhow::Result<()> {
        let line = self.output.next();
        let line = line.context("the checker exited; see checker.log")??;
        ensure!(line == expected, line);
        Ok(())
    }

    fn finish(&mut self) -> anyhow::Result<String> {
        let lines: Vec<String> = self.output.by_ref().collect::<Result<_, _>>()?;
        let (status, summary) = (self.process.wait()?, lines.join("\n"));
        ensure!(status.success(), "{summary} ({status})");
        Ok(summary)
    }
}

impl Drop for Checker {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
