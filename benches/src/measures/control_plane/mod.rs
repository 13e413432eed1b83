//! What a Kubernetes control plane costs: the real controllers and scheduler start pods on machines that run nothing, on
//! Holdfast's resource API, and on the real kube-apiserver with the real etcd.

pub(crate) mod access;
mod api;
pub(crate) mod objects;
mod pace;
mod plane;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use serde::Serialize;

use crate::args::{Args, Command, Misuse};
use crate::report::{self, Found, Goal, Layout, Limit, Report, Table, count};

use plane::{Plane, Setup};

/// `holdfast-bench control-plane`.
pub(crate) const COMMAND: Command = Command {
    name: "control-plane",
    about: "what a server costs on which a real Kubernetes control plane starts pods",
    help: &[
        "\
the real kube-controller-manager and kube-scheduler start pods on kwok's fake nodes: on one node of Holdfast, and on
kube-apiserver with etcd; prints a table
  --size NAME         usual: 3,000 pods on 500 nodes; large: 10,000 pods on 1,000 nodes (usual)
  --pods N  --nodes N another size, to see that everything works
  --rounds N          times that both run, in turn (3)
  --qps N             requests a second that each controller and the scheduler may send (1000)",
PROGRAMS,
        report::HELP,
    ],
    run: main,
};

const PROGRAMS: &str = "
the programs, which it starts on this machine with fresh data, and removes
  --servers A,B       only these: holdfast, kube-apiserver
  --holdfast PATH     binary to measure (target/dist/holdfast)
  --folder DIR        where data folders go; decides which disk is measured (target/bench)
`make kubernetes kwok etcd` builds the others. They come from the PATH, else from where make keeps them
(${HOLDFAST_CACHE:-~/.cache/holdfast}/tools)";

const HOLDFAST: &str = "holdfast";
const KUBE_APISERVER: &str = "kube-apiserver";
const SERVERS: [&str; 2] = [HOLDFAST, KUBE_APISERVER];

const ALL_RUN: &str = "all pods run after, s";
const CPU: &str = "server CPU meanwhile, s";
const CPU_IN_ALL: &str = "server CPU from its start to the end, s";
/// Shows that both did the same work.
const CHANGES: &str = "changes of objects meanwhile";
const CLIENTS_CPU: &str = "CPU of its clients meanwhile, s";
const PEAK: &str = "most server memory, MB";
const END: &str = "server memory at the end, MB";

/// A seventh of the CPU and an eighth of the memory are the least. A tenth is the aim.
const USUAL_GOALS: &[Goal] = &[
    (CPU, "", Limit::RatioAtMost(1.0 / 7.0)),
    (PEAK, "", Limit::RatioAtMost(1.0 / 8.0)),
    (END, "", Limit::RatioAtMost(1.0 / 8.0)),
];
const LARGE_GOALS: &[Goal] = &[(CPU, "", Limit::AtMost(25.0))];

/// How long the programs may finish what they do, before the Deployments are created and after all pods run.
const REST: Duration = Duration::from_secs(10);
/// For so long, no more pods may begin to run.
const STANDSTILL: Duration = Duration::from_secs(180);
/// Time between two words about how far it is.
const NEWS: Duration = Duration::from_secs(10);

/// How much there is to start, and what it may cost.
struct Size {
    nodes: u32,
    pods: u32,
    goals: &'static [Goal],
}

/// What one server needed in one round.
#[derive(Debug, Serialize)]
struct Run {
    round: usize,
    server: &'static str,
    nodes: u32,
    pods: u32,
    /// From the first Deployment until all pods are ready.
    seconds: f64,
    /// CPU time of the server meanwhile.
    cpu_seconds: f64,
    /// The same from its start until it has rested at the end.
    cpu_seconds_in_all: f64,
    /// Revisions of the store meanwhile.
    changes: u64,
    /// CPU time meanwhile of the controllers, the scheduler and the nodes.
    clients_cpu_seconds: f64,
    /// The most resident memory of the server at any time.
    peak_megabytes: f64,
    /// The same after the rest.
    end_megabytes: f64,
}

fn main(args: &Args) -> Result<()> {
    report::prepare(args)?;
    let size = Size::of(args)?;
    let rounds: usize = args.value("rounds")?.unwrap_or(3);
    let qps: u32 = args.value("qps")?.unwrap_or(1_000);
    let names = args.choice("servers", &SERVERS)?;
    let (setup, conditions) = Setup::new(args, &names, Some(qps))?;
    let mut runs = Vec::new();
    for round in 1..=rounds {
        let mut names = names.clone();
        // A machine that slows down for a while slows both of them down.
        if round % 2 == 0 {
            names.reverse();
        }
        for server in names {
            eprintln!(
                "[{round}/{rounds}] {server}: starting it, and {} nodes",
                size.nodes
            );
            let run = setup.run(server, |plane| size.measure(round, server, plane));
            let run = run.with_context(|| format!("a control plane on {server}"))?;
            eprintln!("[{round}/{rounds}] {}", run.words());
            runs.push(run);
        }
    }

    let mut report = Report::new(conditions);
    report.say(size.words(rounds, qps));
    report.show(table(&runs, size.goals));
    report.publish(args, &runs)
}

fn table(runs: &[Run], goals: &[Goal]) -> Table {
    let found = runs.iter().flat_map(|run| {
        let figures = [
            (ALL_RUN, run.seconds),
            (CPU, run.cpu_seconds),
            (CPU_IN_ALL, run.cpu_seconds_in_all),
            (CHANGES, run.changes as f64),
            (CLIENTS_CPU, run.clients_cpu_seconds),
            (PEAK, run.peak_megabytes),
            (END, run.end_megabytes),
        ];
        figures.map(|(name, value)| Found::one(name, run.server, value))
    });
    let found: Vec<_> = found.collect();
    Layout::of_figures("control plane", &SERVERS, goals).table(&found)
}

impl Size {
    fn of(args: &Args) -> Result<Size> {
        let (nodes, pods, goals) = match args.text("size").unwrap_or("usual") {
            "usual" => (500, 3_000, USUAL_GOALS),
            "large" => (1_000, 10_000, LARGE_GOALS),
            other => {
                let fault = format!("--size: `{other}` is neither usual nor large");
                return Err(Misuse(fault).into());
            }
        };
        let given = (args.value("nodes")?, args.value("pods")?);
        let size = Size {
            nodes: given.0.unwrap_or(nodes),
            pods: given.1.unwrap_or(pods),
            // The limits are for the whole sizes: a small one costs little more than the start.
            goals: if given == (None, None) { goals } else { &[] },
        };
        if size.nodes == 0 || size.pods == 0 {
            return Err(Misuse("--nodes and --pods: at least 1".to_owned()).into());
        }
        Ok(size)
    }

    fn words(&self, rounds: usize, qps: u32) -> String {
        let small = match self.goals.is_empty() {
            true => " This is not one of the two sizes with goals: see --size.",
            false => "",
        };
        format!(
            "The real kube-controller-manager and kube-scheduler start {} pods of {} Deployments on {} of kwok's nodes, with at \
             most {qps} requests a second for each controller. `holdfast` is one node with its resource API; `kube-apiserver` \
             is that and its etcd, added up. `Meanwhile` is from the first Deployment until all pods are ready. The memory at \
             the end is that after {REST:?} more. Rounds: {rounds}. A figure is the median over the rounds.{small}",
            count(self.pods.into()),
            api::deployments(self.pods).len(),
            count(self.nodes.into()),
        )
    }

    /// Starts all pods, and looks at what the server needs for that.
    fn measure(&self, round: usize, server: &'static str, plane: &mut Plane) -> Result<Run> {
        plane.add_nodes(self.nodes)?;
        plane.rest(REST)?;
        eprintln!(
            "  {} nodes are ready: creating the Deployments",
            count(self.nodes.into())
        );
        let revision = plane.api.revision()?;
        let (server_before, clients_before) = (plane.server_usage()?, plane.clients_usage()?);
        let begin = Instant::now();
        for (name, replicas) in api::deployments(self.pods) {
            plane
                .api
                .create(api::DEPLOYMENTS, &api::deployment(&name, replicas))?;
        }
        self.wait(plane)?;
        let seconds = begin.elapsed().as_secs_f64();
        let (server_after, clients_after) = (plane.server_usage()?, plane.clients_usage()?);
        let changes = plane.api.revision()?.saturating_sub(revision);
        plane.rest(REST)?;
        let end = plane.server_usage()?;
        let megabytes = |kib: u64| kib as f64 * 1024.0 / 1e6;
        Ok(Run {
            round,
            server,
            nodes: self.nodes,
            pods: self.pods,
            seconds,
            cpu_seconds: server_after.cpu_seconds - server_before.cpu_seconds,
            cpu_seconds_in_all: end.cpu_seconds,
            changes,
            clients_cpu_seconds: clients_after.cpu_seconds - clients_before.cpu_seconds,
            peak_megabytes: megabytes(plane.peak_kib),
            end_megabytes: megabytes(end.rss_kib),
        })
    }

    /// Waits until all pods are ready, and says from time to time how many are.
    fn wait(&self, plane: &mut Plane) -> Result<()> {
        let (mut ready, mut changed, mut told) = (0, Instant::now(), Instant::now());
        loop {
            plane.tick()?;
            let now_ready = plane.api.ready_pods()?;
            if now_ready >= u64::from(self.pods) {
                return Ok(());
            }
            if now_ready != ready {
                (ready, changed) = (now_ready, Instant::now());
            }
            let state = || format!("{} of {} pods run", count(ready), count(self.pods.into()));
            if changed.elapsed() > STANDSTILL {
                bail!(
                    "{}, and no more for {STANDSTILL:?}; the last words of its clients:\n{}",
                    state(),
                    plane.last_words()
                );
            }
            if told.elapsed() > NEWS {
                eprintln!("  {}", state());
                told = Instant::now();
            }
        }
    }
}

impl Run {
    fn words(&self) -> String {
        format!(
            "{}: {} pods run after {:.1} s; server CPU {:.1} s, memory {:.0} MB, at the end {:.0} MB",
            self.server,
            count(self.pods.into()),
            self.seconds,
            self.cpu_seconds,
            self.peak_megabytes,
            self.end_megabytes
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{COMMAND, HOLDFAST, KUBE_APISERVER, Run, Size, USUAL_GOALS, table};
    use crate::args::Args;

    fn size(line: &str) -> Result<Size, String> {
        let words = line.split(' ').map(str::to_owned).collect();
        let args = Args::parse(words, COMMAND.help).unwrap();
        Size::of(&args).map_err(|error| error.to_string())
    }

    #[test]
    fn only_whole_sizes_have_goals() {
        let large = size("control-plane --size large").unwrap();
        assert_eq!(
            (large.nodes, large.pods, large.goals.len()),
            (1_000, 10_000, 1)
        );
        let small = size("control-plane --pods 300 --nodes 50").unwrap();
        assert_eq!((small.nodes, small.pods, small.goals.len()), (50, 300, 0));
        assert!(size("control-plane --size huge").is_err());
        assert!(size("control-plane --pods 0").is_err());
    }

    #[test]
    fn a_seventh_of_the_cpu_and_an_eighth_of_the_memory_meet_the_goals() {
        let run = |server, cpu_seconds, megabytes| Run {
            round: 1,
            server,
            nodes: 500,
            pods: 3_000,
            seconds: 30.0,
            cpu_seconds,
            cpu_seconds_in_all: cpu_seconds,
            changes: 20_000,
            clients_cpu_seconds: 40.0,
            peak_megabytes: megabytes,
            end_megabytes: megabytes,
        };
        let runs = [
            run(HOLDFAST, 10.0, 130.0),
            run(KUBE_APISERVER, 70.0, 1_000.0),
        ];
        let verdicts: Vec<_> = table(&runs, USUAL_GOALS).verdicts().collect();
        assert_eq!(verdicts, [true, false, false]);
    }
}
