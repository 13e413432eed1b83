//! A server process with its own data directory and ports: Holdfast or etcd, which take the same flags.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Instant;

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

use crate::{TIMEOUT, eventually, free_port, holdfast};

/// The message that both servers log when they are ready.
pub(crate) const READY: &str = "ready to serve client requests";

/// Builds the command for `program`, prefixed by `wrapper` unless that is empty.
pub(crate) fn command(wrapper: &[&str], program: &Path) -> Command {
    let Some((first, arguments)) = wrapper.split_first() else {
        return Command::new(program);
    };
    let mut command = Command::new(first);
    command.args(arguments).arg(program);
    command
}

/// A running server process. Killed when dropped, which fails the test if the server has recovered from a panic.
pub struct Node {
    /// The host and port for clients.
    pub endpoint: String,
    /// The data directory.
    pub data_dir: PathBuf,
    child: Child,
    log: Receiver<String>,
    seen: Vec<String>,
}

impl Node {
    /// Starts Holdfast and waits until it is ready.
    pub fn start(data_dir: &Path) -> Self {
        Self::start_with(data_dir, &[])
    }

    /// Like [`Self::start`], with additional flags.
    pub fn start_with(data_dir: &Path, flags: &[&str]) -> Self {
        Self::start_with_wrapper(&[], data_dir, flags)
    }

    /// Like [`Self::start_with`], but through `wrapper`, a command that execs the node.
    pub fn start_with_wrapper(wrapper: &[&str], data_dir: &Path, flags: &[&str]) -> Self {
        let mut node = Self::launch(wrapper, data_dir, flags);
        node.wait_for_log(READY);
        node
    }

    /// Starts Holdfast without waiting for it to become ready.
    pub fn launch(wrapper: &[&str], data_dir: &Path, flags: &[&str]) -> Self {
        let mut command = command(wrapper, &holdfast());
        let client = format!("http://127.0.0.1:{}", free_port());
        Self::serve(&mut command, data_dir, &client, flags)
    }

    /// Starts a single-member cluster with the given client and peer URLs, without waiting for it to become ready.
    pub fn single(
        program: &Path,
        data_dir: &Path,
        urls: [&str; 2],
        flags: &[impl AsRef<OsStr>],
    ) -> Self {
        let cluster = format!("default={}", urls[1]);
        Self::member(program, data_dir, "default", urls, &cluster, flags)
    }

    /// Starts or restarts a member of a static cluster. `cluster` is the value of `--initial-cluster`.
    pub fn member(
        program: &Path,
        data_dir: &Path,
        name: &str,
        [client, peer]: [&str; 2],
        cluster: &str,
        flags: &[impl AsRef<OsStr>],
    ) -> Self {
        let mut command = Command::new(program);
        command
            .args(["--name", name, "--initial-cluster", cluster])
            .args(["--listen-peer-urls", peer])
            .args(["--initial-advertise-peer-urls", peer]);
        Self::serve(&mut command, data_dir, client, flags)
    }

    pub(crate) fn serve(
        command: &mut Command,
        data_dir: &Path,
        client: &str,
        flags: &[impl AsRef<OsStr>],
    ) -> Self {
        command
            .args(["--listen-client-urls", client])
            .args(["--advertise-client-urls", client])
            .arg("--data-dir")
            .arg(data_dir)
            .args(flags);
        let (_, endpoint) = client.split_once("://").unwrap();
        Self::spawn(command, endpoint.to_owned(), data_dir)
    }

    /// Spawns `command`, which must run a server with the given endpoint and data directory.
    pub fn spawn(command: &mut Command, endpoint: String, data_dir: &Path) -> Self {
        command.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command
            .spawn()
            .unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
        let (lines, log) = channel();
        let stderr = child.stderr.take().unwrap();
        std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                if lines.send(line).is_err() {
                    break;
                }
            }
        });
        Self {
            endpoint,
            data_dir: data_dir.to_owned(),
            child,
            log,
            seen: Vec::new(),
        }
    }

    /// Returns the first log line that contains `needle`, waiting for one if necessary.
    pub fn wait_for_log(&mut self, needle: &str) -> String {
        if let Some(line) = self.seen.iter().find(|line| line.contains(needle)) {
            return line.clone();
        }
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            match self.log.recv_timeout(remaining) {
                Ok(line) => {
                    let found = line.contains(needle);
                    self.seen.push(line.clone());
                    if found {
                        return line;
                    }
                }
                Err(error) => panic!(
                    "no log line with {needle:?} ({error}); the log so far:\n{}",
                    self.seen.join("\n")
                ),
            }
        }
    }

    /// Polls `is_ready` until it returns true. Panics if the server exits first.
    pub fn wait_until(&mut self, mut is_ready: impl FnMut() -> bool) {
        eventually("the server to be ready", || {
            assert!(!self.has_exited(), "the server has exited");
            is_ready()
        });
    }

    /// Returns the lines logged so far that contain `needle`.
    pub fn logs_containing(&mut self, needle: &str) -> Vec<&String> {
        self.seen.extend(self.log.try_iter());
        let lines = self.seen.iter();
        lines.filter(|line| line.contains(needle)).collect()
    }

    /// Returns whether the process has exited.
    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits until the server is ready (`true`) or has exited (`false`).
    pub fn becomes_ready(&mut self) -> bool {
        while let Ok(line) = self.log.recv_timeout(TIMEOUT) {
            let is_ready = line.contains(READY);
            self.seen.push(line);
            if is_ready {
                return true;
            }
        }
        false
    }

    /// Waits for the process to exit, and returns its exit code and all log lines.
    pub fn wait(mut self) -> (Option<i32>, Vec<String>) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            match self.log.recv_timeout(remaining) {
                Ok(line) => self.seen.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    panic!(
                        "the process did not exit; its log:\n{}",
                        self.seen.join("\n")
                    )
                }
            }
        }
        let code = self.child.wait().unwrap().code();
        (code, std::mem::take(&mut self.seen))
    }

    /// Sends SIGTERM and waits for the exit status.
    pub fn terminate(mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        eventually("the process to exit", || self.child.try_wait().unwrap())
    }

    /// Sends a signal. For SIGSTOP, waits until all threads have stopped, because the other threads keep running until
    /// one of them handles the signal.
    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.child.id()).unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
        if signal == Signal::STOP {
            eventually("all threads to stop", || self.is_stopped());
        }
    }

    fn is_stopped(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        threads.flatten().all(|thread| {
            // A thread that has exited counts as stopped.
            let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            let state = stat.rsplit_once(") ").map_or("T", |(_, rest)| &rest[..1]);
            state == "T"
        })
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// The process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.seen.extend(self.log.try_iter());
            let last = self.seen[self.seen.len().saturating_sub(10)..].join("\n");
            let state = match self.child.try_wait() {
                Ok(Some(status)) => format!("has exited ({status})"),
                _ => "is still running".to_owned(),
            };
            eprintln!(
                "the node at {} {state}; last log lines:\n{last}",
                self.endpoint
            );
        }
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if !std::thread::panicking() && !self.logs_containing("recovered from a panic").is_empty() {
            panic!("the server panicked: {:#?}", self.logs_containing("panic"));
        }
    }
}
