//! Runs in which etcd's robustness suite sends the traffic and validates the history, under our faults.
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

use super::conditions::Conditions;
use super::fault::{Kind, Nemesis};
use super::run;
use crate::sim::SimRng;

const TRAFFICS: [&str; 5] = ["kubernetes", "lease", "put", "create-delete", "delete"];
/// The cost of the search for a linearization grows quickly with the number of requests that got no response.
const FAULTS_PER_RUN: usize = 3;
const SECONDS_PER_RUN: u64 = 15;

/// Makes runs until `duration` is over and each kind of traffic had one. Returns whether all of them passed.
pub(crate) fn suite(
    base: &Conditions,
    faults: &str,
    duration: Duration,
    checker: &Path,
    folder: &Path,
) -> anyhow::Result<bool> {
    let mut kinds = base.site().parse(faults)?;
    kinds.shuffle(&mut SimRng::seed_from_u64(base.seed));
    let mut kinds = kinds.into_iter().cycle();
    let runtime = tokio::runtime::Runtime::new()?;
    let start = Instant::now();
    let mut passed = true;
    for (number, traffic) in TRAFFICS.into_iter().cycle().enumerate() {
        if number >= TRAFFICS.len() && start.elapsed() >= duration {
            break;
        }
        let kinds: Vec<&Kind> = kinds.by_ref().take(FAULTS_PER_RUN).collect();
        let conditions = Conditions {
            seed: base.seed.wrapping_add(number as u64),
            workload: traffic.to_owned(),
            faults: kinds.iter().map(|kind| kind.name.to_owned()).collect(),
            seconds: SECONDS_PER_RUN,
            ..base.clone()
        };
        let folder = folder.join(format!("robustness-{:03}-{traffic}", number + 1));
        let result = runtime.block_on(async {
            tokio::select! {
                result = run_once(&conditions, &kinds, checker, &folder) => Ok(result),
                _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
            }
        })?;
        match result {
            Ok(summary) => {
                println!("ok      {}: {summary}", conditions.title());
                std::fs::remove_dir_all(&folder)?;
            }
            Err(error) => {
                passed = false;
                println!("FAILED  {}: {error:#}", conditions.title());
                println!("        logs and data: {}", folder.display());
            }
        }
    }
    if !passed {
        // `jepsen/explore.sh` looks for this line.
        println!(
            "once more: target/debug/jepsen robustness --binary {} --faults {faults} --seed {}",
            base.binary.display(),
            base.seed
        );
    }
    Ok(passed)
}

/// Returns the checker's summary of a run that passed.
async fn run_once(
    conditions: &Conditions,
    kinds: &[&'static Kind],
    checker: &Path,
    folder: &Path,
) -> anyhow::Result<String> {
    if folder.exists() {
        std::fs::remove_dir_all(folder)?;
    }
    std::fs::create_dir_all(folder)?;
    let (cluster, world) = run::start_cluster(conditions, kinds, Vec::new(), folder).await?;
    let endpoints = &world.endpoints[..conditions.nodes];
    let mut checker = Checker::start(checker, &conditions.workload, endpoints, folder)?;
    checker.expect("started")?;
    let mut nemesis = Nemesis {
        cluster,
        world: Arc::clone(&world),
        rng: SimRng::seed_from_u64(conditions.seed),
        has_external_traffic: true,
    };
    run::harass(&mut nemesis, kinds, conditions).await?;
    checker.send("stop")?;
    checker.expect("stopped")?;

    // Nobody compacts any more, so the members' hashes can be compared.
    nemesis.has_external_traffic = false;
    if let Some(damage) = nemesis.recover().await?.damage {
        bail!(damage);
    }
    let mut logs = Vec::new();
    for node in world.members() {
        let setup = &nemesis.cluster.nodes[node].setup;
        if !conditions.is_holdfast() {
            logs.push(setup.data_dir.display().to_string());
        } else if let Some(path) = export_log(&setup.data_dir, &setup.folder)? {
            logs.push(path.display().to_string());
        }
    }
    ensure!(!logs.is_empty(), "no member has the whole log");
    checker.send(&logs.join(","))?;
    let summary = checker.finish()?;

    let mut problems = nemesis.cluster.alarming_lines();
    problems.append(&mut nemesis.cluster.alarming);
    for fault in &world.history.lock().faults {
        if !fault.happened {
            problems.push(format!("{} did not happen: {}", fault.kind, fault.proof));
        }
        problems.extend(fault.damage.clone());
    }
    ensure!(problems.is_empty(), problems.join("; "));
    Ok(summary)
}

/// Writes the requests in a member's Raft log to a file in `folder`, as etcd's `InternalRaftRequest` messages. Returns
/// `None` if the log does not go back to the first entry.
fn export_log(data_dir: &Path, folder: &Path) -> anyhow::Result<Option<PathBuf>> {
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
    let path = folder.join("requests.pb");
    std::fs::write(&path, requests)?;
    Ok(Some(path))
}

/// The process of the Go program. Its methods block, which holds up only the run itself: it is not on a worker thread.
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
        folder: &Path,
    ) -> anyhow::Result<Checker> {
        let mut process = Command::new(program)
            .args([traffic, &endpoints.join(",")])
            .arg(folder.join("history.html"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(File::create(folder.join("checker.log"))?)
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
        let line = line.context("the checker ended; see checker.log")??;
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
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
