//! A server on a folder and ports of its own: Holdfast or the real etcd, which take the same flags.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Instant;

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};

use crate::{TIMEOUT, eventually, free_port, holdfast};

/// What both servers log when they are ready.
pub(crate) const READY: &str = "ready to serve client requests";

/// The command for `program`, behind a wrapper command if there is one.
pub(crate) fn command(wrapper: &[&str], program: &Path) -> Command {
    let Some((first, arguments)) = wrapper.split_first() else {
        return Command::new(program);
    };
    let mut command = Command::new(first);
    command.args(arguments).arg(program);
    command
}

/// A started server. It is killed when it is dropped.
pub struct Node {
    /// The host and port for clients.
    pub endpoint: String,
    /// Its data folder.
    pub data_dir: PathBuf,
    child: Child,
    log: Receiver<String>,
    seen: Vec<String>,
}

impl Node {
    /// Starts Holdfast and waits until it serves.
    pub fn start(data_dir: &Path) -> Self {
        Self::start_with(data_dir, &[])
    }

    /// The same with more flags.
    pub fn start_with(data_dir: &Path, flags: &[&str]) -> Self {
        Self::start_under(&[], data_dir, flags)
    }

    /// The same, but started by another program, which replaces itself with the node.
    pub fn start_under(wrapper: &[&str], data_dir: &Path, flags: &[&str]) -> Self {
        let mut node = Self::launch(wrapper, data_dir, flags);
        node.wait_for_log(READY);
        node
    }

    /// Starts Holdfast, which may end by itself.
    pub fn launch(wrapper: &[&str], data_dir: &Path, flags: &[&str]) -> Self {
        let mut command = command(wrapper, &holdfast());
        let client = format!("http://127.0.0.1:{}", free_port());
        Self::serve(&mut command, data_dir, &client, flags)
    }

    /// Starts the only member of a cluster, with these URLs for clients and peers. It does not wait for it.
    pub fn single(
        program: &Path,
        data_dir: &Path,
        urls: [&str; 2],
        flags: &[impl AsRef<OsStr>],
    ) -> Self {
        let cluster = format!("default={}", urls[1]);
        Self::member(program, data_dir, "default", urls, &cluster, flags)
    }

    /// Starts a member of a new cluster, or starts it again. `cluster` has the form of `--initial-cluster`.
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

    /// Runs a command that becomes a node with this endpoint and folder.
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

    /// Waits for a log line that contains `text`, if there was none yet.
    pub fn wait_for_log(&mut self, text: &str) -> String {
        if let Some(line) = self.seen.iter().find(|line| line.contains(text)) {
            return line.clone();
        }
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.log.recv_timeout(left) {
                Ok(line) => {
                    let found = line.contains(text);
                    self.seen.push(line.clone());
                    if found {
                        return line;
                    }
                }
                Err(error) => panic!(
                    "no log line with {text:?} ({error}); the log so far:\n{}",
                    self.seen.join("\n")
                ),
            }
        }
    }

    /// Asks again and again whether the server is ready. It must not end meanwhile.
    pub fn wait_until(&mut self, mut is_ready: impl FnMut() -> bool) {
        eventually("the server to be ready", || {
            assert!(!self.has_ended(), "the server has exited");
            is_ready()
        });
    }

    /// The log lines so far that contain `text`.
    pub fn logged(&mut self, text: &str) -> Vec<&String> {
        self.seen.extend(self.log.try_iter());
        let lines = self.seen.iter();
        lines.filter(|line| line.contains(text)).collect()
    }

    /// Whether it has ended by itself.
    pub fn has_ended(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits until it serves (true) or has ended.
    pub fn serves(&mut self) -> bool {
        while let Ok(line) = self.log.recv_timeout(TIMEOUT) {
            let is_ready = line.contains(READY);
            self.seen.push(line);
            if is_ready {
                return true;
            }
        }
        false
    }

    /// Waits until it ends by itself; gives the exit code and all log lines.
    pub fn wait(mut self) -> (Option<i32>, Vec<String>) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.log.recv_timeout(left) {
                Ok(line) => self.seen.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {
                    panic!("it still runs; its log:\n{}", self.seen.join("\n"))
                }
            }
        }
        let code = self.child.wait().unwrap().code();
        (code, std::mem::take(&mut self.seen))
    }

    /// SIGTERM, then the exit status.
    pub fn terminate(mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.child.wait().unwrap()
    }

    /// Sends a signal. After SIGSTOP, it returns when all threads have stopped: the others run on until the first one
    /// has seen the signal.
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
            // A thread that is gone runs no more.
            let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            let state = stat.rsplit_once(") ").map_or("T", |(_, rest)| &rest[..1]);
            state == "T"
        })
    }

    /// SIGKILL.
    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// The id of its process.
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
                Ok(Some(status)) => format!("has ended ({status})"),
                _ => "still runs".to_owned(),
            };
            eprintln!(
                "the node at {} {state}; its log ends:\n{last}",
                self.endpoint
            );
        }
        // The node may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
