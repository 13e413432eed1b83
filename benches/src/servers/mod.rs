//! The servers that are measured: which ones, where their data goes, and on what machine.

mod certificates;
mod cluster;
mod conditions;
pub(crate) mod guard;
pub(crate) mod program;
mod server;
pub(crate) mod tools;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::process::{Pid, test_kill_process};

use crate::cli::{SERVERS_HEADING, reject_if};
use crate::console::note;
use crate::stop;
use crate::wire::Endpoint;

pub(crate) use certificates::Certificates;
pub(crate) use cluster::{Cluster, MEMBERS, member_count};
pub(crate) use conditions::Conditions;
pub(crate) use program::Program;
pub(crate) use server::{Kind, PATIENCE, Server, free_addresses};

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
pub(crate) struct SidesArgs {
    /// The servers to measure (default: holdfast,etcd)
    #[arg(long, value_delimiter = ',')]
    servers: Vec<Kind>,
    #[command(flatten)]
    pub(crate) server: ServerArgs,
}

/// A server that can be started, alone or as the members of a cluster.
#[derive(Clone)]
pub(crate) struct Side {
    pub(crate) kind: Kind,
    pub(crate) binary: PathBuf,
    /// If set, clients use TLS and show a certificate. Members of a cluster speak without TLS to each other.
    certificates: Option<Certificates>,
}

/// What can be started of a side: a server or a cluster.
pub(crate) trait Start: Sized {
    /// Starts it on fresh data in `folder`, with more flags, and waits until it serves.
    fn start(side: &Side, folder: &Path, flags: &[String]) -> Result<Self>;

    /// What it said last.
    fn last_words(&self) -> String;
}

impl Side {
    /// A side without TLS.
    pub(crate) fn new(kind: Kind, args: &ServerArgs) -> Result<Side> {
        Ok(Side {
            kind,
            binary: kind.binary(args)?,
            certificates: None,
        })
    }

    /// The same with TLS.
    pub(crate) fn with_tls(&self, certificates: &Certificates) -> Side {
        Side {
            certificates: Some(certificates.clone()),
            ..self.clone()
        }
    }

    /// Starts a server or a cluster on fresh data in `folder`, with more flags, for as long as `work` uses it, and removes
    /// the data. An error shows what it said last.
    pub(crate) fn run<S: Start, T>(
        &self,
        folder: &Path,
        flags: &[String],
        work: impl FnOnce(&mut S) -> Result<T>,
    ) -> Result<T> {
        let mut started = S::start(self, folder, flags)?;
        let done = work(&mut started);
        let done = done.with_context(|| {
            format!(
                "the last words of {}:\n{}",
                self.kind.name(),
                started.last_words()
            )
        })?;
        drop(started);
        fs::remove_dir_all(folder).with_context(|| format!("removing {}", folder.display()))?;
        Ok(done)
    }

    /// The port for clients at an address.
    fn endpoint(&self, address: SocketAddr) -> Endpoint {
        match &self.certificates {
            Some(certificates) => certificates.endpoint(address),
            None => address.into(),
        }
    }
}

/// What every side-by-side run begins with.
pub(crate) struct Sides {
    pub(crate) servers: Vec<Side>,
    /// Removed when dropped, and on signals.
    pub(crate) folder: Folder,
    pub(crate) conditions: Conditions,
}

impl Sides {
    /// Those of `kinds` that `--servers` names, or all of them.
    pub(crate) fn of(args: &SidesArgs, kinds: &[Kind], has_tls: bool) -> Result<Sides> {
        let is_selected = |kind: &Kind| args.servers.is_empty() || args.servers.contains(kind);
        args.server.check(is_selected(&Kind::Holdfast))?;
        let mut servers = Vec::new();
        for kind in kinds.iter().copied().filter(is_selected) {
            servers.push(Side::new(kind, &args.server)?);
        }
        let folder = Folder::of(&args.server)?;
        let mut conditions = Conditions::now(&folder.path, servers.iter().map(|side| &side.binary));
        if has_tls {
            let certificates = Certificates::make(&folder.path)?;
            servers = servers
                .iter()
                .map(|side| side.with_tls(&certificates))
                .collect();
            conditions.has_tls = true;
        }
        if conditions.file_system == "tmpfs" {
            note!(
                "holdfast-bench: {} is in memory, so syncs cost nothing; --data-dir names another",
                folder.path.display()
            );
        }
        Ok(Sides {
            servers,
            folder,
            conditions,
        })
    }
}

/// A folder of this process for data and logs, removed when dropped.
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
}

impl Folder {
    /// A new folder in the one that `--data-dir` names. Also removes what a process that was killed has left there.
    pub(crate) fn of(args: &ServerArgs) -> Result<Folder> {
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
        Ok(Folder { path })
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        // If this fails, the next comparison tries again.
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// On Ctrl-C or SIGTERM, removes the data before this process ends. The kernel ends the server with it.
fn remove_on_signals(folder: PathBuf) -> Result<()> {
    stop::on_signals(move || {
        // The server may still write: what it leaves, the next comparison removes.
        let _ = fs::remove_dir_all(&folder);
        note!("holdfast-bench: interrupted");
        std::process::exit(130);
    })
}
