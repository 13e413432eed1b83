//! A single run: starts a cluster, runs the workload and the nemesis, reads the final state, and checks the history.

use std::io::{IsTerminal, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, ensure};
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::checker::{self, Verdict};
use super::config::RunConfig;
use super::connection::Connection;
use super::final_state::finish;
use super::history::{History, Outcome, read_json, write_json};
use super::members::{Cluster, ClusterSpec};
use super::model::Op;
use super::nemesis::{Kind, Nemesis, Requirement, environment};
use super::node::name;
use super::workload::{self, Workload};
use super::world::World;
use super::{traffic, watch};

/// How long a new cluster may take to start serving.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Fault-free time before the first fault, and the minimum after the last one.
const WARM_UP: Duration = Duration::from_millis(1_500);
const COOL_DOWN: Duration = Duration::from_millis(1_500);
/// The approximate duration of a fault, including its recovery and the following delay.
const FAULT_CYCLE: Duration = Duration::from_millis(5_500);

/// Executes a run, stores its artifacts in `dir`, and checks it. `line` is the prefix of the progress output, which
/// `None` disables.
pub fn run(config: &RunConfig, dir: &Path, line: Option<&str>) -> anyhow::Result<Verdict> {
    // Remove an earlier run with the same seed, so that its logs do not count against this one.
    if dir.join(CONFIG_FILE).exists() {
        std::fs::remove_dir_all(dir)
            .with_context(|| format!("cannot remove the earlier run in {}", dir.display()))?;
    }
    std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    write_json(&dir.join(CONFIG_FILE), config)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(3)
        .enable_all()
        .build()?;
    let history = runtime.block_on(async {
        tokio::select! {
            history = record(config, dir, line) => history,
            _ = tokio::signal::ctrl_c() => Err(anyhow::anyhow!("interrupted")),
        }
    });
    // Cancel the tasks that hold connections, without waiting for stuck requests.
    runtime.shutdown_timeout(Duration::from_secs(2));
    let history = history?;
    history.save(dir)?;
    let verdict = checker::check(config, &history);
    write_json(&dir.join(VERDICT_FILE), &verdict)?;
    super::report::write_run(dir, config, &history, &verdict)?;
    if verdict.is_pass() {
        remove_data(dir)?;
    }
    Ok(verdict)
}

/// Removes the members' data, which is large and not needed after a passed run. Their logs are kept.
fn remove_data(dir: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let member = entry?.path();
        for name in ["data", "disk"] {
            if member.join(name).is_dir() {
                std::fs::remove_dir_all(member.join(name))?;
            }
        }
        if member.join("disk.img").exists() {
            std::fs::remove_file(member.join("disk.img"))?;
        }
    }
    Ok(())
}

/// Checks the stored history of a run again, and rewrites its verdict and report.
pub fn recheck(dir: &Path) -> anyhow::Result<(RunConfig, Verdict)> {
    let config: RunConfig = read_json(&dir.join(CONFIG_FILE))?;
    let history = History::load(dir)?;
    let verdict = checker::check(&config, &history);
    write_json(&dir.join(VERDICT_FILE), &verdict)?;
    super::report::write_run(dir, &config, &history, &verdict)?;
    Ok((config, verdict))
}

/// The file that stores a run's [`RunConfig`].
pub(crate) const CONFIG_FILE: &str = "run.json";
/// The file that stores a run's [`Verdict`].
pub(crate) const VERDICT_FILE: &str = "verdict.json";

async fn record(config: &RunConfig, dir: &Path, line: Option<&str>) -> anyhow::Result<History> {
    let kinds = config.testbed().parse(&config.faults.join(","))?;
    let kind: workload::Kind = config.workload.parse().map_err(anyhow::Error::msg)?;
    let (cluster, world) = start_cluster(config, &kinds, kind.flags(), dir).await?;

    // The nemesis has its own random generator, so that its schedule does not depend on the clients.
    let mut rng = ChaCha8Rng::seed_from_u64(config.seed);
    let nemesis_rng = ChaCha8Rng::seed_from_u64(rng.random());
    let workload = Arc::new(Workload::new(kind, config.long_values));
    prepare(&world, &workload).await?;
    let observers = traffic::start_observers(&world);
    let watchers = match kind {
        workload::Kind::Watch => watch::start_watch_clients(&world, &mut rng),
        _ => JoinSet::new(),
    };
    let mut clients =
        traffic::start_clients(&world, &workload, config.clients, config.rate, &mut rng);
    if kind == workload::Kind::Watch {
        let rng = ChaCha8Rng::seed_from_u64(rng.random());
        clients.spawn(watch::compactor(Arc::clone(&world), rng));
    }
    let mut nemesis = Nemesis {
        cluster,
        world: Arc::clone(&world),
        rng: nemesis_rng,
        has_external_traffic: false,
    };
    let progress = line.map(|line| {
        let world = Arc::clone(&world);
        tokio::spawn(show_progress(world, config.seconds, line.to_owned()))
    });
    let outcome = run_nemesis(&mut nemesis, &kinds, config).await;
    world.end();
    if let Some(progress) = progress {
        progress.abort();
    }
    outcome?;
    while clients.join_next().await.is_some() {}
    finish(&mut nemesis).await;
    drop((observers, watchers));
    let mut history = std::mem::take(&mut *world.history.lock());
    history
        .final_state
        .unexpected_errors
        .append(&mut nemesis.cluster.unexpected_errors);
    let lines = nemesis.cluster.unexpected_log_errors();
    history.final_state.unexpected_errors.extend(lines);
    Ok(history)
}

/// Starts the members with everything that these faults require, and waits until they serve.
pub(super) async fn start_cluster(
    config: &RunConfig,
    kinds: &[&'static Kind],
    flags: Vec<String>,
    dir: &Path,
) -> anyhow::Result<(Cluster, Arc<World>)> {
    let binary = std::fs::canonicalize(&config.binary)
        .with_context(|| format!("there is no {}", config.binary.display()))?;
    let spec = ClusterSpec {
        binary,
        dir: std::fs::canonicalize(dir)?,
        environment: environment(kinds),
        always_caches_log: kinds.iter().any(|kind| kind.is_control),
        members: config.nodes,
        spares: usize::from(
            kinds
                .iter()
                .any(|kind| kind.requires.contains(&Requirement::Spare)),
        ),
        has_network: config.has_network,
        has_disks: kinds
            .iter()
            .any(|kind| kind.requires.contains(&Requirement::Disk)),
        delays: config.delays,
        flags: [flags, config.flags.clone()].concat(),
        timeout: Duration::from_millis(config.timeout_ms),
    };
    let (mut cluster, world) = Cluster::new(&spec)?;
    cluster.restart(&world.members())?;
    wait_until_serving(&world, &mut cluster).await?;
    Ok((cluster, world))
}

async fn wait_until_serving(world: &World, cluster: &mut Cluster) -> anyhow::Result<()> {
    let start = Instant::now();
    for node in world.members() {
        loop {
            let mut connection =
                Connection::new(world.endpoints[node].clone(), Duration::from_secs(1));
            let op = Op::Get {
                key: "ready".to_owned(),
                serializable: false,
            };
            if connection.call(&op).await.is_ok() {
                break;
            }
            let ended = cluster.nodes[node].exited()?;
            ensure!(
                ended.is_none() && start.elapsed() < START_TIMEOUT,
                "{} does not serve ({}):\n{}",
                name(node),
                ended.unwrap_or_else(|| format!("after {:?}", start.elapsed())),
                cluster.nodes[node].log_tail()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    Ok(())
}

/// Runs the workload's setup operations, which are recorded in the history.
async fn prepare(world: &World, workload: &Workload) -> anyhow::Result<()> {
    let mut connection = Connection::new(world.endpoints[0].clone(), world.timeout);
    for op in workload.setup_ops(|| world.unique()) {
        let process = world.new_process();
        let operation = world.invoke(&mut connection, process, 0, op).await;
        let error = operation.error.unwrap_or_default();
        ensure!(operation.outcome == Outcome::Ok, "cannot prepare: {error}");
    }
    Ok(())
}

/// Injects faults one at a time, in shuffled rounds of all kinds, until the time is up and all rounds are complete.
pub(super) async fn run_nemesis(
    nemesis: &mut Nemesis,
    kinds: &[&'static Kind],
    config: &RunConfig,
) -> anyhow::Result<()> {
    let time = Duration::from_secs(config.seconds);
    let until = Instant::now() + time;
    tokio::time::sleep(WARM_UP.min(time)).await;
    let mut round: Vec<&Kind> = Vec::new();
    let mut rounds = 0;
    // A single member needs no time for elections, and nothing is tested while it is down.
    let (min_scale, duration_ms, pause_ms) = match config.nodes {
        1 => (0.0, 300..1_000, 50..5_000),
        _ => (0.5, 1_500..4_000, 300..2_000),
    };
    // Shorten the faults if the run is too short for all of them.
    let shares = u32::try_from(kinds.len()).unwrap_or(1) * config.rounds;
    let scale = time.div_duration_f64(FAULT_CYCLE * shares.max(1));
    let scale = scale.clamp(min_scale, 1.0);
    while !kinds.is_empty() {
        if round.is_empty() {
            round = kinds.to_vec();
            round.shuffle(&mut nemesis.rng);
            rounds += 1;
        }
        let duration = nemesis.rng.random_range(duration_ms.clone());
        let duration = Duration::from_millis(duration).mul_f64(scale);
        let pause = nemesis.rng.random_range(pause_ms.clone());
        let pause = Duration::from_millis(pause).mul_f64(scale);
        if rounds > config.rounds && Instant::now() + duration + COOL_DOWN > until {
            break;
        }
        let Some(kind) = round.pop() else { break };
        nemesis.inject_fault(kind, duration).await?;
        tokio::time::sleep(pause).await;
    }
    tokio::time::sleep_until(until.max(Instant::now() + COOL_DOWN)).await;
    Ok(())
}

/// Prints progress: in place on a terminal, and otherwise one line every ten seconds.
async fn show_progress(world: Arc<World>, seconds: u64, line: String) {
    let is_terminal = std::io::stderr().is_terminal();
    let interval = Duration::from_millis(if is_terminal { 300 } else { 10_000 });
    let begin = world.elapsed();
    loop {
        tokio::time::sleep(interval).await;
        let counts = &world.counts;
        let elapsed = (world.elapsed() - begin).as_secs_f64();
        let ok = counts.ok.load(Ordering::Relaxed);
        let leader = world
            .last_known_leader()
            .map_or("no leader".to_owned(), |(node, term)| {
                format!("{} leads term {term}", name(node))
            });
        let active_fault = world.active_fault.lock().clone();
        let text = format!(
            "{line}{elapsed:5.1}/{seconds} s  {ok} ok, {} failed, {} indeterminate  {leader}  {active_fault}",
            counts.failed.load(Ordering::Relaxed),
            counts.indeterminate.load(Ordering::Relaxed),
        );
        let mut err = std::io::stderr();
        // A failure to print progress must not fail the run.
        let _ = if is_terminal {
            write!(err, "\r\x1b[2K{text}")
        } else {
            writeln!(err, "{text}")
        };
    }
}

/// Clears the progress line.
pub(crate) fn clear_line() {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[2K");
    }
}
