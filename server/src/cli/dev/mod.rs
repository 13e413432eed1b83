//! `holdfast dev`: runs a local cluster for evaluation and tests.
//!
//! Each node is a child process of the same binary. The nodes do not outlive this process: their standard input is a
//! pipe from it, and they exit when that is closed. They reach each other through a proxy in this process, which can
//! partition them.

mod control;
mod dir;
mod keyboard;
mod process;
mod proxy;
mod screen;

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::{ExitCode, ExitStatus};
use std::time::{Duration, Instant};

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use futures_util::future::join_all;
use holdfast_net::dialer::Dialer;
use holdfast_net::tls::Tls;
use holdfast_store::version::HOLDFAST_VERSION;
use rustix::process::Signal;

use self::control::{Control, describe_partition};
use self::dir::DevDir;
use self::keyboard::Keyboard;
use self::process::Process;
use self::proxy::PartitionProxy;
use self::screen::Screen;
use crate::cli::format::{Align, table};
use crate::config::Config;
use crate::pki::Pki;
use crate::shell::{self, program};
use crate::signals::Signals;

/// How often the nodes are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often to check whether the nodes have exited.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long the nodes may take to exit. Longer than a node's own shutdown timeouts.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Run a local cluster for evaluation or tests
///
/// Each node is a process with its own data directory, log and ports. Ctrl-C or SIGTERM stops them.
/// The data is kept, and the next run resumes the cluster with the same flags.
///
/// If a node exits, the reason is shown and the others continue. To restart a node, press its
/// number or run `holdfast dev restart n1` in another terminal. If this process is killed, the
/// nodes exit too.
///
/// To cut the leader off from the other nodes, press p. To end the partition, press h. In another
/// terminal, use `holdfast dev partition n1` and `holdfast dev heal`.
///
///   node   client port   peer port   data directory    log
///   n1     2379          2380        holdfast-dev/n1   holdfast-dev/n1.log
///   n2     2389          2390        holdfast-dev/n2   holdfast-dev/n2.log
///   n3     2399          2400        holdfast-dev/n3   holdfast-dev/n3.log
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, args_conflicts_with_subcommands = true)]
pub(super) struct DevArgs {
    #[command(subcommand)]
    command: Option<Control>,
    /// The number of nodes. Three tolerate one failure, five tolerate two [default: 3]
    #[arg(long, value_parser = PossibleValuesParser::new(["1", "3", "5"]).try_map(|n| n.parse::<u16>()))]
    nodes: Option<u16>,
    /// The directory for the nodes' data directories and logs
    #[arg(long, global = true, default_value = "holdfast-dev")]
    data_dir: PathBuf,
    /// The first node's client port. It also uses the next three ports. Each further node adds 10 [default:
    /// 2379]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    base_port: Option<u16>,
    /// Use TLS everywhere, with generated certificates
    #[arg(long)]
    tls: Option<bool>,
    /// Disable the Kubernetes API, so that a kube-apiserver can use the cluster as its etcd
    #[arg(long)]
    etcd_only: Option<bool>,
    /// First remove the nodes and logs that `holdfast dev` created in the directory
    #[arg(long)]
    fresh: bool,
}

/// Runs the cluster until a signal arrives, or sends a request to the running one.
pub(super) fn run(args: &DevArgs) -> ExitCode {
    let result = match &args.command {
        None => launch(args),
        Some(command) => command.run(&args.data_dir).map(|message| {
            let _ = writeln!(io::stderr(), "{message}");
            ExitCode::SUCCESS
        }),
    };
    result.unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "holdfast dev: {error}");
        ExitCode::FAILURE
    })
}

fn launch(args: &DevArgs) -> Result<ExitCode, BoxError> {
    let mut dir = DevDir::open(args)?;
    let is_resumed = dir.has_nodes() && !args.fresh;
    if args.fresh {
        dir.clear(args)?;
    }
    let mut processes = processes(&dir);
    processes.iter().try_for_each(Process::check_ports)?;
    dir.write_marker()?;
    // Create them before the nodes start. Otherwise each node would create its own.
    let (api, now) = (Pki::new(dir.certificates()), std::time::SystemTime::now());
    let dialer = api
        .ensure_api(&Config::default().api_names(), now)
        .and_then(|()| api.ensure_local_members(now))
        .and_then(|()| Pki::new(dir.peer_certificates()).ensure_local_members(now))
        .map(|()| api.client_settings("admin"))
        .and_then(Tls::open)
        .map(|tls| Dialer::new(Some(tls)))
        .map_err(|error| format!("cannot create certificates: {error}"))?;
    processes
        .iter_mut()
        .for_each(|node| node.set_dialer(&dialer));
    let proxy = PartitionProxy::new()?;
    for (index, node) in processes.iter().enumerate() {
        proxy.forward(&node.peer, index, node.peer_listen)?;
    }
    // A request may be left from an earlier run.
    let _ = std::fs::remove_file(dir::partition_file(&args.data_dir));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        // Install the signal handlers before the first node starts.
        let signals = Signals::new(false)?;
        let members: Vec<_> = processes.iter().map(Process::initial_cluster).collect();
        let members = members.join(",");
        for (index, process) in processes.iter_mut().enumerate() {
            process.clear_restart_request();
            proxy.set_pid(index, process.start(&members)?);
        }
        let mut cluster = Cluster {
            last_state: vec![String::new(); processes.len()],
            processes,
            members,
            proxy,
            cut_off: Vec::new(),
            data_dir: args.data_dir.clone(),
            tls: dir.topology().tls.then(|| dir.certificates()),
            has_api: !dir.topology().etcd_only,
            keyboard: Keyboard::new(),
            screen: Screen::new(),
            leader: None,
            is_announced_ready: false,
        };
        cluster.print_banner(args, is_resumed);
        Ok(cluster.run(signals).await)
    })
}

fn processes(dir: &DevDir) -> Vec<Process> {
    let names = dir.topology().names();
    (0..)
        .zip(names)
        .map(|(index, name)| Process::new(dir, index, &name))
        .collect()
}

/// The nodes and the state of the display.
struct Cluster {
    processes: Vec<Process>,
    /// The value of `--initial-cluster`.
    members: String,
    proxy: PartitionProxy,
    /// The nodes on one side of the partition, if there is one.
    cut_off: Vec<String>,
    data_dir: PathBuf,
    /// The certificate directory, if clients need TLS.
    tls: Option<PathBuf>,
    /// Whether the nodes serve the Kubernetes API.
    has_api: bool,
    keyboard: Keyboard,
    screen: Screen,
    /// The state last printed for each node. Used if the output is not a terminal.
    last_state: Vec<String>,
    /// The leader that was last announced.
    leader: Option<String>,
    /// Whether it has been announced that all nodes are ready.
    is_announced_ready: bool,
}

impl Cluster {
    /// Prints what is running and some commands to try.
    fn print_banner(&mut self, args: &DevArgs, is_resumed: bool) {
        let dir = shell::path(&args.data_dir);
        let nodes = self.processes.iter();
        let endpoints: Vec<_> = match &self.tls {
            Some(_) => nodes.map(Process::client_url).collect(),
            None => nodes.map(|node| node.client.clone()).collect(),
        };
        let mut endpoints = endpoints.join(",");
        if let Some(dir) = &self.tls {
            let dir = shell::path(dir);
            endpoints.push_str(&format!(
                " --cacert {dir}/ca.crt --cert {dir}/admin.crt --key {dir}/admin.key"
            ));
        }
        let program = program();
        let nodes = match self.processes.len() {
            1 => "one node".to_owned(),
            count => format!("a cluster of {count}"),
        };
        let origin = if is_resumed { "is reused" } else { "is new" };
        let mut message = format!(
            "Holdfast {HOLDFAST_VERSION}: {nodes} on this machine. The data in {dir} {origin}; logs: {dir}/n1.log, ..\n\n\
             Try it in another terminal:\n  \
             etcdctl --endpoints={endpoints} put greeting hello\n  \
             etcdctl --endpoints={endpoints} get greeting\n  \
             {program} status --endpoints={endpoints}\n"
        );
        if self.has_api {
            message.push_str(&format!(
                "  kubectl --kubeconfig {dir}/n1/admin.kubeconfig get namespaces\n\
                 Open the web UI at http://127.0.0.1:8001/ after running:\n  \
                 kubectl --kubeconfig {dir}/n1/admin.kubeconfig proxy\n"
            ));
        }
        if self.processes.len() > 1 {
            message.push_str(&format!(
                "Kill a node, watch the others continue, and restart it:\n  \
                 kill -9 $(cat {dir}/n1/member/lock)\n  {}\n\
                 Cut a node off from the others, and end the partition:\n  {}\n  {}\n",
                self.restart_command("n1"),
                self.command("partition n1", "p, for the leader,"),
                self.command("heal", "h"),
            ));
        }
        message.push_str(
            "Ctrl-C stops all nodes. The data is kept, and the same command resumes the cluster.\n",
        );
        self.screen.print(&message);
    }

    /// Polls the nodes until a signal arrives or all of them have exited.
    async fn run(&mut self, mut signals: Signals) -> ExitCode {
        loop {
            let signal = tokio::select! {
                signal = signals.next() => Some(signal),
                () = self.poll() => None,
            };
            if let Some(signal) = signal {
                return self.stop(signal, signals).await;
            }
            if self.processes.iter().all(|process| process.pid().is_none()) {
                self.screen.print("No node is running.");
                return ExitCode::FAILURE;
            }
            tokio::select! {
                signal = signals.next() => return self.stop(signal, signals).await,
                key = self.keyboard.next() => self.handle_key(key),
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Restarts a node when its number is pressed, cuts the leader off on `p`, and heals on `h`.
    fn handle_key(&mut self, key: u8) {
        match (key, &self.leader) {
            (b'p', Some(leader)) if self.processes.len() > 1 => {
                self.partition(vec![leader.clone()])
            }
            (b'h', _) => self.partition(Vec::new()),
            (b'1'..=b'9', _) => {
                if let Some(process) = self.processes.get_mut(usize::from(key - b'1')) {
                    process.restart();
                }
            }
            _ => {}
        }
    }

    /// Separates these nodes from the others.
    fn partition(&mut self, side: Vec<String>) {
        let names: Vec<_> = self
            .processes
            .iter()
            .map(|node| node.name.clone())
            .collect();
        let indexes: Vec<_> = (0..names.len())
            .filter(|&index| side.contains(&names[index]))
            .collect();
        self.proxy.partition(&indexes);
        self.screen.print(&describe_partition(names, &side));
        self.cut_off = side;
    }

    /// Polls the nodes once and updates the display.
    async fn poll(&mut self) {
        let request = dir::partition_file(&self.data_dir);
        if let Ok(side) = std::fs::read_to_string(&request) {
            self.partition(side.split_whitespace().map(str::to_owned).collect());
            // If this fails, the command that made the request times out.
            let _ = std::fs::remove_file(request);
        }
        let requested = self
            .processes
            .iter_mut()
            .filter(|node| node.is_restart_requested());
        requested.for_each(Process::restart);
        self.processes.iter().for_each(Process::kill_if_overdue);
        self.reap();
        join_all(self.processes.iter_mut().map(Process::poll_status)).await;
        // A node may have exited during the request.
        self.reap();
        if self.screen.is_terminal() {
            self.draw();
        } else {
            self.print_changes();
        }
        self.print_events();
    }

    /// Reports nodes that have exited unexpectedly, and starts those with a pending restart.
    fn reap(&mut self) {
        for index in 0..self.processes.len() {
            let process = &mut self.processes[index];
            let exit_status = match process.try_wait() {
                Ok(exit_status) => exit_status,
                Err(error) => {
                    self.screen.print(&format!("{}: {error}", process.name));
                    continue;
                }
            };
            if process.should_start() {
                let name = process.name.clone();
                let message = match process.start(&self.members) {
                    Ok(pid) => {
                        self.proxy.set_pid(index, pid);
                        format!("Restarting {name}.")
                    }
                    Err(error) => error.to_string(),
                };
                process.clear_restart_request();
                self.screen.print(&message);
            } else if let Some(status) = exit_status {
                let (name, last_log_message) = (process.name.clone(), process.last_log_message());
                let quorum_status = self.quorum_status(&name);
                self.screen.print(&format!(
                    "{name} exited ({status}). {quorum_status}\n{last_log_message}"
                ));
            }
        }
    }

    /// Returns the command that restarts a node.
    fn restart_command(&self, name: &str) -> String {
        self.command(&format!("restart {name}"), name.trim_start_matches('n'))
    }

    /// Returns a command line that controls this cluster, with its key.
    fn command(&self, arguments: &str, key: &str) -> String {
        let mut command = format!(
            "{} dev {arguments} --data-dir {}",
            program(),
            shell::path(&self.data_dir)
        );
        if self.keyboard.is_enabled() {
            command.push_str(&format!(" (or press {key} here)"));
        }
        command
    }

    /// Describes whether the remaining nodes have a quorum, and how to restart the one that exited.
    fn quorum_status(&self, name: &str) -> String {
        let all = self.processes.len();
        let running = self.processes.iter().filter(|node| node.pid().is_some());
        let (running, majority) = (running.count(), all / 2 + 1);
        if all == 1 {
            return "It was the only node.".to_owned();
        }
        if running == 0 {
            return "It was the last running node.".to_owned();
        }
        let quorum_status = if running >= majority && !self.cut_off.is_empty() {
            format!("Writes need {majority} running nodes on one side of the partition.")
        } else if running >= majority {
            format!("The other {running} still have a quorum.")
        } else {
            format!("Quorum is lost: {running} of {all} are running, and writes need {majority}.")
        };
        format!(
            "{quorum_status} To restart it: {}",
            self.restart_command(name)
        )
    }

    fn draw(&mut self) {
        use Align::{Left, Right};
        let columns = [
            ("NODE", Left),
            ("PID", Right),
            ("CLIENTS", Left),
            ("PEERS", Left),
            ("ROLE", Left),
            ("TERM", Right),
            ("APPLIED", Right),
            ("SIZE", Right),
            ("", Left),
        ];
        let rows: Vec<Vec<String>> = self
            .processes
            .iter()
            .map(|process| {
                let [term, applied, size] = process.status_cells();
                let pid = process.pid();
                vec![
                    process.name.clone(),
                    pid.map_or("-".to_owned(), |pid| pid.to_string()),
                    process.client.clone(),
                    if self.cut_off.contains(&process.name) {
                        "cut off"
                    } else {
                        "linked"
                    }
                    .to_owned(),
                    process.role().to_owned(),
                    term,
                    applied,
                    size,
                    process.error_message(),
                ]
            })
            .collect();
        self.screen.draw(&table(&columns, &rows));
    }

    /// Prints a line for each node whose state has changed.
    fn print_changes(&mut self) {
        for (process, last_state) in self.processes.iter().zip(&mut self.last_state) {
            let (role, error_message) = (process.role(), process.error_message());
            let [term, applied, size] = process.status_cells();
            let state = format!("{role} {term} {error_message}");
            if *last_state == state {
                continue;
            }
            *last_state = state;
            let name = &process.name;
            let pid = process.pid();
            let pid = pid.map_or("-".to_owned(), |pid| pid.to_string());
            let line = format!(
                "{name}  pid {pid}  {}  {role}  term {term}  applied {applied}  size {size}  {error_message}",
                process.client
            );
            self.screen.print(line.trim_end());
        }
    }

    /// Announces when all nodes are ready for the first time, and every leader change after that.
    fn print_events(&mut self) {
        let is_leader = |process: &&Process| process.role() == "leader";
        // A deposed leader that has not stepped down yet has an older term.
        let leader = self
            .processes
            .iter()
            .filter(is_leader)
            .max_by_key(|process| process.status().map(|status| status.raft_term));
        let Some(leader) = leader.map(|process| process.name.clone()) else {
            return;
        };
        if self.leader.as_ref() != Some(&leader) {
            if self.is_announced_ready {
                self.screen.print(&format!("{leader} is the leader now."));
            }
            self.leader = Some(leader.clone());
        }
        let is_ready = |node: &Process| node.status().is_some() && node.knows_client_urls();
        let all_ready = self.processes.iter().all(is_ready);
        if all_ready && !self.is_announced_ready {
            self.is_announced_ready = true;
            let ready_message = || format!("All nodes are ready; {leader} is the leader.");
            self.screen
                .print(&self.split_cluster_warning().unwrap_or_else(ready_message));
        }
    }

    /// Returns a warning if the nodes have different cluster IDs: one was recovered, or its data directory was copied
    /// from elsewhere.
    fn split_cluster_warning(&self) -> Option<String> {
        let mut clusters: BTreeMap<u64, Vec<&str>> = BTreeMap::new();
        for process in &self.processes {
            let header = process.status().and_then(|status| status.header.as_ref());
            let id = header.map_or(0, |header| header.cluster_id);
            clusters.entry(id).or_default().push(&process.name);
        }
        let groups: Vec<_> = clusters
            .values()
            .map(|names| format!("({})", names.join(", ")))
            .collect();
        (groups.len() > 1).then(|| {
            format!(
                "These nodes belong to different clusters and do not share data: {}. This happens after `holdfast recover`. \
                 To delete all their data and start over: {} dev --fresh",
                groups.join(" and "),
                program()
            )
        })
    }

    /// Shuts down all nodes gracefully. Kills them after a timeout or a second signal.
    async fn stop(&mut self, signal: &str, mut signals: Signals) -> ExitCode {
        self.screen.print(&format!("{signal}: stopping the nodes."));
        // A leader hands over to another node before it stops.
        self.proxy.partition(&[]);
        self.signal(Signal::TERM);
        let deadline = Instant::now() + STOP_TIMEOUT;
        let mut code = ExitCode::SUCCESS;
        loop {
            for index in 0..self.processes.len() {
                let process = &mut self.processes[index];
                if let Ok(Some(status)) = process.try_wait()
                    && !status.success()
                {
                    let message = stop_failure_message(process, status);
                    self.screen.print(&message);
                }
            }
            if self.processes.iter().all(|process| process.pid().is_none()) {
                self.screen.print("All nodes have stopped.");
                return code;
            }
            let is_timed_out = Instant::now() >= deadline;
            let second_signal = tokio::select! {
                signal = signals.next() => Some(signal),
                () = tokio::time::sleep(STOP_POLL_INTERVAL) => None,
            };
            if code == ExitCode::SUCCESS && (is_timed_out || second_signal.is_some()) {
                let reason = second_signal.unwrap_or("shutdown timed out");
                self.screen.print(&format!(
                    "{reason}: killing the remaining nodes. No acknowledged write is lost."
                ));
                self.signal(Signal::KILL);
                code = ExitCode::FAILURE;
            }
        }
    }

    fn signal(&self, signal: Signal) {
        self.processes
            .iter()
            .for_each(|process| process.signal(signal));
    }
}

fn stop_failure_message(process: &Process, status: ExitStatus) -> String {
    let name = &process.name;
    format!("{name} exited ({status}). {}", process.last_log_message())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Command;
    use crate::cli::tests::parse_command;

    fn parse(line: &str) -> DevArgs {
        match parse_command(line).unwrap() {
            Command::Dev(args) => args,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn omitted_flags_stay_unset_so_that_the_stored_topology_applies() {
        let args = parse("dev");
        assert_eq!(
            (args.nodes, args.base_port, args.fresh),
            (None, None, false)
        );
        let args = parse("dev --nodes 5 --base-port=4000 --data-dir x --fresh");
        assert_eq!(
            (args.nodes, args.base_port, args.fresh),
            (Some(5), Some(4000), true)
        );
        assert_eq!((args.tls, args.etcd_only), (None, None));
        let args = parse("dev --tls --etcd-only=false");
        assert_eq!((args.tls, args.etcd_only), (Some(true), Some(false)));
    }

    #[test]
    fn restart_takes_a_node_and_a_directory() {
        for (line, name, dir) in [
            ("dev restart n1", "n1", "holdfast-dev"),
            ("dev restart --data-dir x n2", "n2", "x"),
        ] {
            let (args, node) = (parse(line), name.to_owned());
            assert_eq!(
                (args.command, args.data_dir),
                (Some(Control::Restart { node }), dir.into())
            );
        }
    }
}
