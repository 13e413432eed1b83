//! The process of one member, which can be started, paused and killed.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::net::SocketAddr;
use std::os::fd::AsFd as _;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use holdfast_testkit::delay::{DelayProxy, Delays};
use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// How much of the log to show after a failure.
const LOG_TAIL_BYTES: u64 = 4 << 10;
/// How long a process may take to react to SIGSTOP or SIGCONT.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a process may take to exit on a loaded machine.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The start configuration of a member.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) binary: PathBuf,
    /// The directory for its log and, unless mounted elsewhere, its data.
    pub(crate) dir: PathBuf,
    pub(crate) data_dir: PathBuf,
    /// The network namespace to run in, or `None` for that of the harness.
    pub(crate) namespace: Option<String>,
    pub(crate) client_url: String,
    pub(crate) peer_url: String,
    pub(crate) delays: Delays,
    /// Extra flags, the same for all members.
    pub(crate) flags: Vec<String>,
    /// Environment variables.
    pub(crate) environment: Vec<(String, String)>,
    /// Whether the WAL uses the page cache in every incarnation, instead of every other one.
    pub(crate) always_caches_log: bool,
}

/// A member, running or not. Its process is killed on drop.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) index: usize,
    pub(crate) setup: Setup,
    /// The number of starts. Clients record it with each operation.
    incarnations: Arc<AtomicU64>,
    child: Option<Child>,
    /// If the network is delayed: the proxy at the peer URL, and the address at which the member listens instead.
    proxy: Option<(DelayProxy, SocketAddr)>,
}

/// The cluster bootstrap flags of a member.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    /// `n1=http://..,n2=..`
    pub(crate) initial_cluster: String,
    /// `new`, or `existing` for a joining member.
    pub(crate) state: &'static str,
}

impl Setup {
    /// Starts a proxy at the peer URL, if the network is delayed. It is behind the bridge, so partitions still apply.
    fn start_proxy(&self) -> anyhow::Result<Option<(DelayProxy, SocketAddr)>> {
        if let Some(namespace) = &self.namespace {
            let file = File::open(format!("/run/netns/{namespace}"))?;
            move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
        }
        let Some(proxy) = self.delays.proxy()? else {
            return Ok(None);
        };
        let target = SocketAddr::from(([127, 0, 0, 1], holdfast_testkit::free_ports(1)?));
        proxy.forward(self.peer_url.trim_start_matches("http://").parse()?, target)?;
        Ok(Some((proxy, target)))
    }
}

impl Node {
    pub(crate) fn new(
        index: usize,
        setup: Setup,
        incarnations: Arc<AtomicU64>,
    ) -> anyhow::Result<Node> {
        // On its own thread, because it enters the member's network namespace.
        let proxy = std::thread::scope(|scope| scope.spawn(|| setup.start_proxy()).join());
        let proxy = proxy.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok(Node {
            index,
            setup,
            incarnations,
            child: None,
            proxy: proxy.context("cannot start the peer proxy")?,
        })
    }

    pub(crate) fn name(&self) -> String {
        name(self.index)
    }

    pub(crate) fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Starts the process, without waiting for it to serve.
    pub(crate) fn start(&mut self, membership: &Membership) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} is already running", self.name());
        let setup = &self.setup;
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.log_path())?;
        let mut command_line = setup.delays.command_line(&setup.binary);
        if let Some(namespace) = &setup.namespace {
            // Not `ip netns exec`: it also creates a mount namespace, which would keep a shut-down file system busy.
            let nsenter = ["nsenter", &format!("--net=/run/netns/{namespace}"), "--"];
            command_line.splice(..0, nsenter.map(Into::into));
        }
        let listen_peer_url = match &self.proxy {
            Some((_, target)) => format!("http://{target}"),
            None => setup.peer_url.clone(),
        };
        let mut command = Command::new(&command_line[0]);
        command
            .args(&command_line[1..])
            .args(["--name", &name(self.index)])
            .arg("--data-dir")
            .arg(&setup.data_dir)
            .args(["--listen-client-urls", &setup.client_url])
            .args(["--advertise-client-urls", &setup.client_url])
            .args(["--listen-peer-urls", &listen_peer_url])
            .args(["--initial-advertise-peer-urls", &setup.peer_url])
            .args(["--initial-cluster", &membership.initial_cluster])
            .args(["--initial-cluster-state", membership.state])
            .args(&setup.flags)
            .envs(setup.environment.iter().cloned())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        // A power loss only loses data in the page cache, so the WAL must use it. Every other incarnation uses direct
        // I/O instead, which tests each mode on the files that the other one wrote.
        let incarnation = self.incarnations.load(Ordering::SeqCst) + self.index as u64;
        if setup.always_caches_log || incarnation % 2 == 1 {
            command.env("ETCD_WAL_DIRECT_WRITES", "false");
        }
        let child = command
            .spawn()
            .with_context(|| format!("cannot start {}", setup.binary.display()))?;
        self.child = Some(child);
        self.incarnations.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// Sends SIGKILL and waits for the exit. Returns evidence that the signal terminated the process.
    pub(crate) fn kill(&mut self) -> anyhow::Result<String> {
        let mut child = self
            .child
            .take()
            .with_context(|| format!("{} is not running", name(self.index)))?;
        if let Some(status) = child.try_wait()? {
            bail!(
                "{} had already exited with {status}:\n{}",
                self.name(),
                self.log_tail()
            );
        }
        let pid = child.id();
        child.kill()?;
        let status = child.wait()?;
        ensure!(
            status.signal() == Some(9),
            "{} exited with {status}",
            self.name()
        );
        Ok(format!(
            "{} (pid {pid}) terminated by signal 9",
            self.name()
        ))
    }

    /// Like [`Node::kill`], but the process may have exited already. Returns a description of its exit.
    pub(crate) fn kill_or_reap(&mut self) -> anyhow::Result<String> {
        let Some(mut child) = self.child.take() else {
            return Ok(format!("{} was not running", self.name()));
        };
        if let Some(status) = child.try_wait()? {
            return Ok(format!("{} had exited with {status}", self.name()));
        }
        child.kill()?;
        child.wait()?;
        Ok(format!("{} killed", self.name()))
    }

    /// Sends SIGTERM and waits for a clean exit. Returns the evidence.
    pub(crate) fn terminate(&mut self) -> anyhow::Result<String> {
        self.signal(Signal::TERM)?;
        let exit_status = self.wait_for_exit()?;
        // etcd cleans up, and then re-raises the signal.
        let is_clean = exit_status.contains("exit status: 0") || exit_status.contains("signal: 15");
        ensure!(
            is_clean,
            "after SIGTERM, {exit_status}:\n{}",
            self.log_tail()
        );
        Ok(format!("{exit_status} after SIGTERM"))
    }

    /// Waits for the process to exit, and returns a description of its exit.
    pub(crate) fn wait_for_exit(&mut self) -> anyhow::Result<String> {
        let start = Instant::now();
        loop {
            if let Some(exit_status) = self.exited()? {
                return Ok(exit_status);
            }
            ensure!(
                start.elapsed() < EXIT_TIMEOUT,
                "{} did not exit:\n{}",
                self.name(),
                self.log_tail()
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Returns a description of the exit, if the process has exited.
    pub(crate) fn exited(&mut self) -> anyhow::Result<Option<String>> {
        let Some(child) = &mut self.child else {
            return Ok(None);
        };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status.map(|status| format!("{} exited with {status}", name(self.index))))
    }

    pub(crate) fn pid(&self) -> anyhow::Result<u32> {
        let child = self.child.as_ref();
        let child = child.with_context(|| format!("{} is not running", self.name()))?;
        Ok(child.id())
    }

    /// Sends SIGSTOP, and waits until the kernel reports the process as stopped.
    pub(crate) fn stop(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)?;
        self.wait_for_state(|state| state == 'T')
    }

    /// Sends SIGCONT, and waits until the process runs.
    pub(crate) fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)?;
        self.wait_for_state(|state| state != 'T')
    }

    fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = i32::try_from(self.pid()?).ok().and_then(Pid::from_raw);
        Ok(kill_process(pid.context("a process id")?, signal)?)
    }

    /// Returns the process state from `/proc/<pid>/stat`.
    pub(crate) fn state(&self) -> anyhow::Result<char> {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid()?))?;
        // The format is `pid (name) state ..`, where the name may contain any character.
        let after = stat.rsplit_once(") ").map(|(_, after)| after);
        after
            .and_then(|after| after.chars().next())
            // A stopped process that is traced has a lowercase state.
            .map(|state| if state == 't' { 'T' } else { state })
            .context("/proc/<pid>/stat has an unexpected format")
    }

    fn wait_for_state(&self, is_expected: impl Fn(char) -> bool) -> anyhow::Result<()> {
        let start = Instant::now();
        while !is_expected(self.state()?) {
            ensure!(
                start.elapsed() < SIGNAL_TIMEOUT,
                "{} does not react to the signal",
                self.name()
            );
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    pub(crate) fn log_path(&self) -> PathBuf {
        self.setup.dir.join("server.log")
    }

    /// Returns the size of the log file.
    pub(crate) fn log_bytes(&self) -> u64 {
        std::fs::metadata(self.log_path()).map_or(0, |log| log.len())
    }

    /// Returns the end of the log file.
    pub(crate) fn log_tail(&self) -> String {
        tail(&self.log_path()).unwrap_or_else(|error| format!("(no log: {error})"))
    }

    /// Deletes the member's data directory.
    pub(crate) fn wipe(&self) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} is still running", self.name());
        match std::fs::remove_dir_all(&self.setup.data_dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Best effort: a failed run must not leak a process.
            child.kill().ok();
            child.wait().ok();
        }
    }
}

/// Returns the name of a member, as used in reports and for `--name`.
pub(crate) fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

/// Formats a list of members, such as `n1, n3`.
pub(crate) fn names(nodes: &[usize]) -> String {
    let names: Vec<String> = nodes.iter().map(|&node| name(node)).collect();
    names.join(", ")
}

fn tail(path: &Path) -> std::io::Result<String> {
    let mut log = File::open(path)?;
    let size = log.metadata()?.len();
    log.seek(SeekFrom::Start(size.saturating_sub(LOG_TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    log.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
