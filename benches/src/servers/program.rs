//! Child processes that log to a file and are killed when dropped.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::servers::guard;

/// Prefixes of environment variables that configure servers and clients. They would bias a comparison.
const CONFIG_ENV_PREFIXES: [&str; 7] = [
    "ETCD",
    "HOLDFAST",
    "KUBE",
    "KWOK",
    "GOGC",
    "GOMAXPROCS",
    "GODEBUG",
];

/// A running child process. Killed when dropped.
pub(crate) struct ChildProcess {
    pub(crate) name: String,
    child: Child,
    log: PathBuf,
}

/// Builds a guarded command for `program`, with configuration variables removed from its environment.
pub(crate) fn command(program: &Path) -> Result<Command> {
    let mut command = guard::command(program)?;
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if CONFIG_ENV_PREFIXES
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            command.env_remove(&name);
        }
    }
    Ok(command)
}

impl ChildProcess {
    /// Spawns a command, and appends its output to `log`.
    pub(crate) fn start(name: &str, mut command: Command, log: PathBuf) -> Result<ChildProcess> {
        let file = File::options().create(true).append(true).open(&log);
        let file = file.with_context(|| format!("opening {}", log.display()))?;
        command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file);
        let child = command.spawn();
        Ok(ChildProcess {
            name: name.to_owned(),
            child: child.with_context(|| format!("starting {name}"))?,
            log,
        })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal, and does not wait for its effect.
    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, signal).with_context(|| format!("signalling {}", self.name))
    }

    /// Returns the exit status if the process has exited.
    pub(crate) fn exit_status(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Fails if the process has exited.
    pub(crate) fn check(&mut self) -> Result<()> {
        let Some(status) = self.exit_status()? else {
            return Ok(());
        };
        let tail = self.log_tail();
        bail!(
            "{} exited with {status}; last log lines:\n{tail}",
            self.name
        )
    }

    /// Returns the last lines of its log.
    pub(crate) fn log_tail(&self) -> String {
        let log = fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<_> = log.lines().rev().take(10).collect();
        lines.into_iter().rev().collect::<Vec<_>>().join("\n")
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Its data is discarded, so it needs no clean shutdown. Errors mean that it has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
