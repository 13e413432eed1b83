//! Disk faults on a running machine: full, failing, slow and read-only disks.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use rand::RngExt;
use rustix::fs::{FallocateFlags, fallocate};
use rustix::process::{Pid, Signal, kill_process};

use super::{Injection, Nemesis, sleep};
use crate::node::name;
use crate::shell;

#[derive(Clone, Copy, Debug)]
pub(super) enum DiskFault {
    Full,
    ReadOnly,
    Error,
    Slow,
}

/// The system calls that count as a sync.
const SYNC_CALLS: &str = "fsync,fdatasync,sync_file_range";
const SYNC_DELAY_US: u64 = 200_000;
/// How long strace may take to attach.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns why errors cannot be injected into system calls on this machine, if so.
pub(super) fn unsupported_reason() -> Option<String> {
    let is_installed = shell::run("strace -V").is_ok();
    (!is_installed).then(|| "install the package strace".to_owned())
}

impl Nemesis {
    pub(super) async fn disk(
        &mut self,
        fault: DiskFault,
        leader: usize,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let members = self.world.members();
        // Target the leader half of the time, since it matters most.
        let target = if self.rng.random() {
            leader
        } else {
            self.any(&members)?
        };
        // The member is allowed to exit on a disk error.
        self.cluster.allow_exit(target);
        match fault {
            DiskFault::Full => self.fill(target, duration).await,
            DiskFault::ReadOnly => self.make_read_only(target),
            DiskFault::Error => self.inject(target, leader, "error=EIO", duration).await,
            DiskFault::Slow => {
                let delay = format!("delay_enter={SYNC_DELAY_US}");
                self.inject(target, leader, &delay, duration).await
            }
        }
    }

    async fn fill(&mut self, target: usize, duration: Duration) -> anyhow::Result<Injection> {
        let dir = self.cluster.nodes[target].setup.dir.join("disk");
        let ballast = dir.join("ballast");
        let bytes = fill(&ballast)?;
        let begin = self.begin("disk full:", &[target]);
        sleep(duration).await;
        let rejected = File::create(dir.join("one-more"))
            .and_then(|mut file| file.write_all(&[1; 65_536]))
            .err();
        let end = self.world.now();
        let ended = self.cluster.nodes[target].exited()?;
        fs::remove_file(&ballast)?;
        fs::remove_file(dir.join("one-more")).ok();
        let rejected = rejected.map_or("but it was accepted in the end".to_owned(), |error| {
            error.to_string()
        });
        Ok(Injection {
            nodes: vec![target],
            begin,
            end,
            injected: rejected.contains("No space"),
            evidence: format!(
                "{bytes} bytes allocated; 64 KiB more on the disk of {}: {rejected}; {}",
                name(target),
                ended.unwrap_or_else(|| "the process kept running".to_owned())
            ),
            ..Injection::default()
        })
    }

    /// Remounts read-only, as after a file system error. The member must exit, and its next start must fail.
    fn make_read_only(&mut self, target: usize) -> anyhow::Result<Injection> {
        self.cluster.disk(target)?.abort()?;
        let begin = self.begin("read-only:", &[target]);
        let under_load = self.cluster.nodes[target].wait_for_exit()?;
        self.cluster.disk(target)?.restore_read_only()?;
        self.cluster.start(target)?;
        let at_start = self.cluster.nodes[target].wait_for_exit()?;
        self.cluster.disk(target)?.restore()?;
        let is_failure = |exit_status: &str| exit_status.ends_with("exit status: 1");
        Ok(Injection {
            nodes: vec![target],
            begin,
            end: self.world.now(),
            injected: is_failure(&under_load) && is_failure(&at_start),
            evidence: format!("under load, {under_load}; started on a read-only mount, {at_start}"),
            ..Injection::default()
        })
    }

    async fn inject(
        &mut self,
        target: usize,
        leader: usize,
        injection: &str,
        duration: Duration,
    ) -> anyhow::Result<Injection> {
        let node = &self.cluster.nodes[target];
        let trace = node
            .setup
            .dir
            .join(format!("strace-{}.log", self.world.now()));
        let mut strace = attach(node.pid()?, injection, &trace)?;
        let begin = self.begin(injection, &[target]);
        let survivors = self.others(&[target]);
        let has_majority = survivors.len() >= self.majority();
        let deposes_leader = target == leader && injection.starts_with("error") && has_majority;
        if deposes_leader {
            self.probe(survivors);
        }
        sleep(duration).await;
        let end = self.world.now();
        let ended = self.cluster.nodes[target].exited()?;
        detach(&mut strace)?;
        let log = fs::read_to_string(&trace).unwrap_or_default();
        let injected = log
            .lines()
            .filter(|line| line.contains("INJECTED") || line.contains("DELAYED"))
            .count();
        let deposed_leader = deposes_leader && ended.is_some();
        Ok(Injection {
            nodes: vec![target],
            begin,
            end,
            deposed_leader,
            injected: injected > 0,
            evidence: format!(
                "strace injected {injection} into {injected} syncs of {}; {}",
                name(target),
                ended.unwrap_or_else(|| "the process kept running".to_owned())
            ),
            ..Injection::default()
        })
    }
}

/// Allocates all free space of the file system to `path`. Returns the number of bytes.
fn fill(path: &Path) -> anyhow::Result<u64> {
    let file = File::create(path)?;
    let mut allocated = 0;
    let mut chunk = 64 << 20;
    while chunk >= 4_096 {
        match fallocate(&file, FallocateFlags::empty(), allocated, chunk) {
            Ok(()) => allocated += chunk,
            Err(_) => chunk /= 2,
        }
    }
    Ok(allocated)
}

/// Attaches strace to a running process to inject a fault into its syncs.
pub(super) fn attach(pid: u32, injection: &str, trace: &Path) -> anyhow::Result<Child> {
    let mut strace = Command::new("strace")
        .args(["-f", "-qq", "-p", &pid.to_string()])
        .args(["-e", &format!("trace={SYNC_CALLS}")])
        .args(["-e", &format!("inject={SYNC_CALLS}:{injection}")])
        .arg("-o")
        .arg(trace)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot run strace")?;
    let start = Instant::now();
    while !is_traced(pid)? {
        if let Some(status) = strace.try_wait()? {
            bail!("strace exited with {status}: it is not allowed to attach to processes here");
        }
        ensure!(start.elapsed() < ATTACH_TIMEOUT, "strace does not attach");
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(strace)
}

fn is_traced(pid: u32) -> anyhow::Result<bool> {
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let tracer = status
        .lines()
        .find_map(|line| line.strip_prefix("TracerPid:"));
    Ok(tracer.is_some_and(|tracer| tracer.trim() != "0"))
}

/// Terminates strace, which detaches it from the traced process.
pub(super) fn detach(strace: &mut Child) -> anyhow::Result<()> {
    if strace.try_wait()?.is_none()
        && let Some(pid) = Pid::from_raw(i32::try_from(strace.id())?)
    {
        kill_process(pid, Signal::TERM)?;
    }
    strace.wait()?;
    Ok(())
}
