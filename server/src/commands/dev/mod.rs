//! `holdfast dev`: a cluster on this machine with one command, for a try and for tests.
//!
//! Each node is a process of the same program, as it would be on a machine of its own. They live no longer than this
//! process: their standard input is a pipe from it, and they end when that is closed.

mod folder;
mod keys;
mod process;
mod restart;
mod screen;

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{ExitCode, ExitStatus};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use holdfast_net::dialer::Dialer;
use holdfast_net::tls::Tls;
use holdfast_store::version::HOLDFAST_VERSION;
use rustix::process::Signal;

use self::folder::Folder;
use self::keys::Keys;
use self::process::Process;
use self::screen::Screen;
use crate::config::{Config, DevOptions, DevRestartOptions};
use crate::resource::Pki;
use crate::signals::Signals;
use crate::text::{Align, table};

/// How often the nodes are looked at.
const PERIOD: Duration = Duration::from_millis(500);

/// How often to check whether the nodes have ended.
const STOP_PERIOD: Duration = Duration::from_millis(20);

/// How long the nodes may take to end: longer than a node gives its own parts.
const STOP_PATIENCE: Duration = Duration::from_secs(30);

/// What went wrong; the text is for whoever ran the command.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Runs the cluster until it is told to end.
pub fn run(options: &DevOptions) -> ExitCode {
    match launch(options) {
        Ok(code) => code,
        Err(error) => {
            let _ = writeln!(io::stderr(), "holdfast dev: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Asks the running `holdfast dev` to start a node again.
pub fn restart(options: &DevRestartOptions) -> ExitCode {
    let (text, code) = match restart::restart(options) {
        Ok(()) => (format!("{} runs again.", options.name), ExitCode::SUCCESS),
        Err(error) => (format!("holdfast dev restart: {error}"), ExitCode::FAILURE),
    };
    let _ = writeln!(io::stderr(), "{text}");
    code
}

fn launch(options: &DevOptions) -> Result<ExitCode, Failure> {
    let mut folder = Folder::open(options)?;
    let goes_on = folder.has_nodes() && !options.is_fresh;
    if options.is_fresh {
        folder.clear(options)?;
    }
    let mut processes = processes(&folder);
    processes.iter().try_for_each(Process::check_ports)?;
    folder.begin()?;
    // Make them before the nodes start: otherwise each node would make its own.
    let certificates = Pki::open(
        &folder.certificates(),
        &[Config::default().services.first().into()],
    )
    .and_then(|pki| pki.members());
    let peers = Pki::open_authority(&folder.peer_certificates()).and_then(|pki| pki.members());
    let dialer = peers
        .and(certificates)
        .and_then(Tls::open)
        .map(|tls| Dialer::new(Some(tls)))
        .map_err(|error| format!("cannot make certificates: {error}"))?;
    processes.iter_mut().for_each(|node| node.ask_by(&dialer));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        // Catch signals before the first node starts.
        let signals = Signals::new(false)?;
        let members: Vec<_> = processes.iter().map(Process::initial_cluster).collect();
        let members = members.join(",");
        for process in &mut processes {
            process.forget_requests();
            process.start(&members)?;
        }
        let mut cluster = Cluster {
            shown: vec![String::new(); processes.len()],
            processes,
            members,
            data_dir: options.data_dir.clone(),
            tls: folder.plan().tls.then(|| folder.certificates()),
            has_api: !folder.plan().etcd_only,
            keys: Keys::new(),
            screen: Screen::new(),
            leader: None,
            is_complete: false,
        };
        cluster.greet(options, goes_on);
        Ok(cluster.run(signals).await)
    })
}

fn processes(folder: &Folder) -> Vec<Process> {
    let names = folder.plan().names();
    (0..)
        .zip(names)
        .map(|(place, name)| Process::new(folder, place, &name))
        .collect()
}

/// The nodes, and what is shown of them.
struct Cluster {
    processes: Vec<Process>,
    /// All of them, as for `--initial-cluster`.
    members: String,
    data_dir: PathBuf,
    /// The certificates, if clients need them.
    tls: Option<PathBuf>,
    /// Whether the nodes serve the resource API.
    has_api: bool,
    keys: Keys,
    screen: Screen,
    /// The line that was last printed for each, where no table is drawn.
    shown: Vec<String>,
    /// The leader that was announced last.
    leader: Option<String>,
    /// Whether it was announced that all nodes answer.
    is_complete: bool,
}

impl Cluster {
    /// Says what runs here, and what to type next.
    fn greet(&mut self, options: &DevOptions, goes_on: bool) {
        let folder = options.data_dir.display();
        let nodes = self.processes.iter();
        let endpoints: Vec<_> = match &self.tls {
            Some(_) => nodes.map(Process::client_url).collect(),
            None => nodes.map(|node| node.client.clone()).collect(),
        };
        let mut endpoints = endpoints.join(",");
        if let Some(folder) = &self.tls {
            let folder = folder.display();
            endpoints.push_str(&format!(
                " --cacert {folder}/ca.crt --cert {folder}/admin.crt --key {folder}/admin.key"
            ));
        }
        let program = program();
        let nodes = match self.processes.len() {
            1 => "one node".to_owned(),
            count => format!("a cluster of {count}"),
        };
        let is_new = if goes_on { "is kept" } else { "is new" };
        let mut text = format!(
            "Holdfast {HOLDFAST_VERSION}: {nodes} on this machine. The data in {folder} {is_new}; logs: {folder}/n1.log, ..\n\n\
             Try it in another terminal:\n  \
             etcdctl --endpoints={endpoints} put greeting hello\n  \
             etcdctl --endpoints={endpoints} get greeting\n  \
             {program} status --endpoints={endpoints}\n"
        );
        if self.has_api {
            text.push_str(&format!(
                "  kubectl --kubeconfig {folder}/n1/admin.kubeconfig get namespaces\n\
                 See it in a browser, on http://127.0.0.1:8001/, while this runs:\n  \
                 kubectl --kubeconfig {folder}/n1/admin.kubeconfig proxy\n"
            ));
        }
        if self.processes.len() > 1 {
            text.push_str(&format!(
                "Kill a node, see the others go on, and start it again:\n  \
                 kill -9 $(cat {folder}/n1/member/lock)\n  {}\n",
                self.restart_command("n1")
            ));
        }
        text.push_str(
            "Ctrl-C stops all nodes. The data stays, and the same command continues with it.\n",
        );
        self.screen.say(&text);
    }

    /// Looks at the nodes until a signal comes or none is left.
    async fn run(&mut self, mut signals: Signals) -> ExitCode {
        loop {
            let signal = tokio::select! {
                signal = signals.next() => Some(signal),
                () = self.look() => None,
            };
            if let Some(signal) = signal {
                return self.stop(signal, signals).await;
            }
            if self.processes.iter().all(|process| process.pid().is_none()) {
                self.screen.say("No node is left.");
                return ExitCode::FAILURE;
            }
            tokio::select! {
                signal = signals.next() => return self.stop(signal, signals).await,
                key = self.keys.next() => self.press(key),
                () = tokio::time::sleep(PERIOD) => {}
            }
        }
    }

    /// Restarts a node when its number is pressed.
    fn press(&mut self, key: u8) {
        let number = char::from(key).to_digit(10).unwrap_or(0);
        let place = (number as usize).checked_sub(1);
        if let Some(process) = place.and_then(|place| self.processes.get_mut(place)) {
            process.restart();
        }
    }

    /// Looks once, and shows what is there.
    async fn look(&mut self) {
        let asked_for = self.processes.iter_mut().filter(|node| node.is_asked_for());
        asked_for.for_each(Process::restart);
        self.processes.iter().for_each(Process::hurry);
        self.reap();
        join_all(self.processes.iter_mut().map(Process::ask)).await;
        // A node may have ended while it was asked.
        self.reap();
        if self.screen.is_terminal() {
            self.draw();
        } else {
            self.tell_changes();
        }
        self.tell_milestones();
    }

    /// Reports nodes that have ended by themselves, and starts nodes again that are to restart.
    fn reap(&mut self) {
        for place in 0..self.processes.len() {
            let process = &mut self.processes[place];
            let ended = match process.ended() {
                Ok(ended) => ended,
                Err(error) => {
                    self.screen.say(&format!("{}: {error}", process.name));
                    continue;
                }
            };
            if process.is_to_start() {
                let name = process.name.clone();
                let text = match process.start(&self.members) {
                    Ok(()) => format!("{name} starts again."),
                    Err(error) => error.to_string(),
                };
                process.forget_requests();
                self.screen.say(&text);
            } else if let Some(status) = ended {
                let (name, last_words) = (process.name.clone(), process.last_words());
                let rest = self.rest(&name);
                self.screen.say(&format!(
                    "{name} has ended ({status}). {rest}\n{last_words}"
                ));
            }
        }
    }

    /// The command that starts a node again.
    fn restart_command(&self, name: &str) -> String {
        let mut command = format!("{} dev restart {name}", program());
        if self.data_dir != Path::new("holdfast-dev") {
            command.push_str(&format!(" --data-dir {}", self.data_dir.display()));
        }
        if self.keys.are_read() {
            command.push_str(&format!(
                " (or press {} here)",
                name.trim_start_matches('n')
            ));
        }
        command
    }

    /// Says what the remaining nodes can do, and how to start the missing one again.
    fn rest(&self, name: &str) -> String {
        let all = self.processes.len();
        let running = self.processes.iter().filter(|node| node.pid().is_some());
        let (running, majority) = (running.count(), all / 2 + 1);
        if all == 1 {
            return "It was the only one.".to_owned();
        }
        if running == 0 {
            return "It was the last one.".to_owned();
        }
        let rest = if running >= majority {
            format!("The other {running} go on.")
        } else {
            format!("That leaves {running} of {all}, and writes need {majority}.")
        };
        format!("{rest} Start it again: {}", self.restart_command(name))
    }

    fn draw(&mut self) {
        use Align::{Left, Right};
        let head = [
            ("NODE", Left),
            ("PID", Right),
            ("CLIENTS", Left),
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
                let [term, applied, size] = process.figures();
                let pid = process.pid();
                vec![
                    process.name.clone(),
                    pid.map_or("-".to_owned(), |pid| pid.to_string()),
                    process.client.clone(),
                    process.role().to_owned(),
                    term,
                    applied,
                    size,
                    process.remark(),
                ]
            })
            .collect();
        self.screen.draw(&table(&head, &rows));
    }

    /// Prints a line for each node that has changed since its last line.
    fn tell_changes(&mut self) {
        for (process, shown) in self.processes.iter().zip(&mut self.shown) {
            let (role, remark) = (process.role(), process.remark());
            let [term, applied, size] = process.figures();
            let kind = format!("{role} {term} {remark}");
            if *shown == kind {
                continue;
            }
            *shown = kind;
            let name = &process.name;
            let pid = process.pid();
            let pid = pid.map_or("-".to_owned(), |pid| pid.to_string());
            let line = format!(
                "{name}  pid {pid}  {}  {role}  term {term}  applied {applied}  size {size}  {remark}",
                process.client
            );
            self.screen.say(line.trim_end());
        }
    }

    /// Announces when all nodes answer for the first time, and every new leader after that.
    fn tell_milestones(&mut self) {
        let leads = |process: &&Process| process.role() == "leader";
        // A leader that does not know yet that it was replaced has an older term.
        let leader = self
            .processes
            .iter()
            .filter(leads)
            .max_by_key(|process| process.status().map(|status| status.raft_term));
        let Some(leader) = leader.map(|process| process.name.clone()) else {
            return;
        };
        if self.leader.as_ref() != Some(&leader) {
            if self.is_complete {
                self.screen.say(&format!("{leader} is the leader now."));
            }
            self.leader = Some(leader.clone());
        }
        let is_ready = |node: &Process| node.status().is_some() && node.knows_all();
        let all_answer = self.processes.iter().all(is_ready);
        if all_answer && !self.is_complete {
            self.is_complete = true;
            let all_well = || format!("All nodes answer; {leader} is the leader.");
            self.screen.say(&self.strangers().unwrap_or_else(all_well));
        }
    }

    /// A warning if the nodes do not belong together: one of them was recovered, or its folder comes from elsewhere.
    fn strangers(&self) -> Option<String> {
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
                "These nodes are not in one cluster, and do not share their data: {}. This happens after `holdfast recover`. \
                 To delete all their data and begin again: {} dev --fresh",
                groups.join(" and "),
                program()
            )
        })
    }

    /// Ends all nodes in order.
    async fn stop(&mut self, signal: &str, mut signals: Signals) -> ExitCode {
        self.screen.say(&format!("{signal}: ending the nodes."));
        self.signal(Signal::TERM);
        let until = Instant::now() + STOP_PATIENCE;
        let mut code = ExitCode::SUCCESS;
        loop {
            for place in 0..self.processes.len() {
                let process = &mut self.processes[place];
                if let Ok(Some(status)) = process.ended()
                    && !status.success()
                {
                    let text = failed_to_stop(process, status);
                    self.screen.say(&text);
                }
            }
            if self.processes.iter().all(|process| process.pid().is_none()) {
                self.screen.say("All nodes have ended.");
                return code;
            }
            let is_over = Instant::now() >= until;
            let again = tokio::select! {
                signal = signals.next() => Some(signal),
                () = tokio::time::sleep(STOP_PERIOD) => None,
            };
            if code == ExitCode::SUCCESS && (is_over || again.is_some()) {
                let why = again.unwrap_or("the nodes take too long");
                self.screen.say(&format!(
                    "{why}: killing the nodes that still run. No acknowledged write is lost."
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

/// This program, as it was called.
fn program() -> String {
    let program = std::env::args_os().next().unwrap_or_default();
    program.to_string_lossy().into_owned()
}

fn failed_to_stop(process: &Process, status: ExitStatus) -> String {
    let name = &process.name;
    format!("{name} has ended ({status}). {}", process.last_words())
}
