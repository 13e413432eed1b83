//! Starts local servers and clusters to benchmark, and manages their data directories.

mod certificates;
mod cluster;
mod environment;
pub(crate) mod guard;
pub(crate) mod program;
mod server;
pub(crate) mod tools;
mod topology;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
pub(crate) use certificates::Certificates;
pub(crate) use cluster::{Cluster, MEMBERS, member_count};
pub(crate) use environment::Environment;
use holdfast_testkit::delay::Delays;
pub(crate) use program::ChildProcess;
use rustix::process::{Pid, test_kill_process};
pub(crate) use server::{Server, ServerKind, free_addresses};
use topology::DelayArgs;
pub(crate) use topology::Topology;

use crate::args::{SERVERS_HEADING, reject_if};
use crate::console::note;
use crate::stop;
use crate::wire::Endpoint;

/// Options of every subcommand that starts servers.
#[derive(clap::Args, Clone, Default, PartialEq)]
#[command(next_help_heading = SERVERS_HEADING)]
pub(crate) struct ServerArgs {
    /// The Holdfast binary (default: holdfast in this program's directory). Other programs are looked up on the PATH,
    /// then in $HOLDFAST_CACHE/tools/bin (~/.cache/holdfast/tools/bin); $ETCD overrides the path of etcd
    #[arg(long, value_name = "PATH")]
    holdfast: Option<PathBuf>,
    /// Parent of the temporary data directories; selects the disk under test (default: target/bench)
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

impl ServerArgs {
    /// Rejects `--holdfast` unless Holdfast is among the selected servers.
    pub(crate) fn check(&self, runs_holdfast: bool) -> Result<()> {
        reject_if(
            self.holdfast.is_some() && !runs_holdfast,
            "--holdfast does not apply: holdfast is not among the selected servers",
        )
    }
}

/// Options of subcommands that compare Holdfast with etcd.
#[derive(clap::Args, Default, PartialEq)]
#[command(next_help_heading = SERVERS_HEADING)]
pub(crate) struct LocalServersArgs {
    /// The servers to measure (default: holdfast,etcd)
    #[arg(long, value_delimiter = ',')]
    servers: Vec<ServerKind>,
    #[command(flatten)]
    pub(crate) server: ServerArgs,
    #[command(flatten)]
    delays: DelayArgs,
}

/// How to start a server, standalone or as a cluster member.
#[derive(Clone)]
pub(crate) struct ServerSpec {
    pub(crate) kind: ServerKind,
    pub(crate) binary: PathBuf,
    /// If set, clients use mutual TLS. Peer traffic is always plaintext.
    certificates: Option<Certificates>,
    pub(crate) delays: Delays,
    /// The member of a cluster whose syncs are not delayed, so that [`Server::stall_syncs`] can attach to it.
    pub(crate) untraced_member: Option<usize>,
    /// Whether the links of a cluster can be [cut](Cluster::cut).
    pub(crate) has_partition_proxy: bool,
}

/// A server or cluster that can be started from a [`ServerSpec`].
pub(crate) trait Start: Sized {
    /// Starts it on fresh data in `dir` with additional flags, and waits until it is ready.
    fn start(spec: &ServerSpec, dir: &Path, flags: &[String]) -> Result<Self>;

    /// Returns its last log lines.
    fn log_tail(&self) -> String;
}

impl ServerSpec {
    /// Creates a spec without TLS.
    pub(crate) fn new(kind: ServerKind, args: &ServerArgs) -> Result<ServerSpec> {
        Ok(ServerSpec {
            kind,
            binary: kind.binary(args)?,
            certificates: None,
            delays: Delays::default(),
            untraced_member: None,
            has_partition_proxy: false,
        })
    }

    /// Returns a copy that uses mutual TLS.
    pub(crate) fn with_tls(&self, certificates: &Certificates) -> ServerSpec {
        ServerSpec {
            certificates: Some(certificates.clone()),
            ..self.clone()
        }
    }

    /// Starts a server or cluster on fresh data in `dir`, runs `body`, then stops it and removes the data. Errors
    /// include its last log lines.
    pub(crate) fn run<S: Start, T>(
        &self,
        dir: &Path,
        flags: &[String],
        body: impl FnOnce(&mut S) -> Result<T>,
    ) -> Result<T> {
        let mut started = S::start(self, dir, flags)?;
        let done = body(&mut started);
        let done = done.with_context(|| {
            format!(
                "last log lines of {}:\n{}\nerror",
                self.kind.name(),
                started.log_tail()
            )
        })?;
        drop(started);
        fs::remove_dir_all(dir).with_context(|| format!("removing {}", dir.display()))?;
        Ok(done)
    }

    /// Returns the client endpoint for `address`.
    fn endpoint(&self, address: SocketAddr) -> Endpoint {
        match &self.certificates {
            Some(certificates) => certificates.endpoint(address),
            None => address.into(),
        }
    }
}

/// The local servers that a scenario compares, with their directory and environment.
pub(crate) struct LocalServers {
    pub(crate) servers: Vec<ServerSpec>,
    /// Removed when dropped, and on signals.
    pub(crate) dir: RunDir,
    pub(crate) environment: Environment,
}

impl LocalServers {
    /// Prepares those of `kinds` that `--servers` selects, or all by default.
    pub(crate) fn new(
        args: &LocalServersArgs,
        kinds: &[ServerKind],
        has_tls: bool,
    ) -> Result<LocalServers> {
        LocalServers::with_topology(args, kinds, has_tls, Topology::Loopback)
    }

    /// Like [`LocalServers::new`], with a different default for `--topology`.
    pub(crate) fn with_topology(
        args: &LocalServersArgs,
        kinds: &[ServerKind],
        has_tls: bool,
        default: Topology,
    ) -> Result<LocalServers> {
        let delays = args.delays.resolve(default)?;
        let is_selected =
            |kind: &ServerKind| args.servers.is_empty() || args.servers.contains(kind);
        args.server.check(is_selected(&ServerKind::Holdfast))?;
        let mut servers = Vec::new();
        for kind in kinds.iter().copied().filter(is_selected) {
            servers.push(ServerSpec {
                delays,
                ..ServerSpec::new(kind, &args.server)?
            });
        }
        let dir = RunDir::new(&args.server)?;
        let mut environment = Environment::now(&dir.path, servers.iter().map(|spec| &spec.binary));
        environment.delays = delays;
        if has_tls {
            let certificates = Certificates::generate(&dir.path)?;
            servers = servers
                .iter()
                .map(|spec| spec.with_tls(&certificates))
                .collect();
            environment.has_tls = true;
        }
        if environment.file_system == "tmpfs" {
            note!(
                "holdfast-bench: {} is on tmpfs, so fsync is free; choose another directory with --data-dir",
                dir.path.display()
            );
        }
        Ok(LocalServers {
            servers,
            dir,
            environment,
        })
    }
}

/// A per-process directory for data and logs. Removed when dropped.
pub(crate) struct RunDir {
    pub(crate) path: PathBuf,
}

impl RunDir {
    /// Creates the directory under `--data-dir`, and removes directories that killed processes left there.
    pub(crate) fn new(args: &ServerArgs) -> Result<RunDir> {
        let parent = args
            .data_dir
            .as_deref()
            .unwrap_or(Path::new("target/bench"));
        fs::create_dir_all(parent).with_context(|| format!("creating {}", parent.display()))?;
        for entry in fs::read_dir(parent)? {
            let entry = entry?;
            let name = entry.file_name();
            let owner = name
                .to_str()
                .and_then(|name| name.strip_prefix("run-")?.parse().ok());
            if owner
                .and_then(Pid::from_raw)
                .is_some_and(|pid| test_kill_process(pid).is_err())
            {
                fs::remove_dir_all(entry.path())?;
            }
        }
        let path = parent
            .canonicalize()?
            .join(format!("run-{}", std::process::id()));
        fs::create_dir_all(&path)?;
        remove_on_signals(path.clone())?;
        Ok(RunDir { path })
    }
}

impl Drop for RunDir {
    fn drop(&mut self) {
        // If this fails, the next run cleans up.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Removes `dir` and exits on Ctrl-C or SIGTERM. The parent-death signal then kills the servers.
fn remove_on_signals(dir: PathBuf) -> Result<()> {
    stop::on_signals(move || {
        // The server may still be writing. The next run removes any leftovers.
        let _ = fs::remove_dir_all(&dir);
        note!("holdfast-bench: interrupted");
        std::process::exit(130);
    })
}
