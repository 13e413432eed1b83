//! The commands that create and maintain a secure cluster.
//!
//! - `setup`: prepares a data directory and starts its member. `init`, `join` and `backup` build on it.
//! - `admin`: tokens and rotations, through the cluster API of the local member.

mod admin;
mod backup;
mod init;
mod join;
mod setup;

use std::error::Error;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use holdfast_api::error_chain;

use crate::config::Config;
use crate::config::layout::Layout;

type Result<T = (), E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

#[derive(Debug, clap::Subcommand)]
pub(super) enum ClusterCommand {
    Init(init::InitArgs),
    Join(join::JoinArgs),
    /// Create, list and revoke join tokens
    #[command(subcommand)]
    Token(admin::TokenCommand),
    Rotate(admin::RotateArgs),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
}

/// Runs a command, and reports a failure on standard error.
pub(super) fn run(command: &ClusterCommand) -> ExitCode {
    let (name, result) = match command {
        ClusterCommand::Init(args) => ("init", init::run(args)),
        ClusterCommand::Join(args) => ("join", join::run(args)),
        ClusterCommand::Token(command) => ("token", admin::token(command)),
        ClusterCommand::Rotate(args) => ("rotate", admin::rotate(args)),
        ClusterCommand::Backup(args) => ("backup", backup::backup(args)),
        ClusterCommand::Restore(args) => ("restore", backup::restore(args)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            note(&format!("holdfast {name}: {}", error_chain(&*error)));
            ExitCode::FAILURE
        }
    }
}

/// Selects the member on this machine.
#[derive(Debug, clap::Args)]
pub(crate) struct LocalMember {
    /// The member's data directory [default: /var/lib/holdfast, or else ./default.etcd]
    #[arg(long)]
    data_dir: Option<PathBuf>,
}

impl LocalMember {
    fn config(&self) -> Result<Config> {
        let layout = Layout::find(self.data_dir.as_deref());
        if !layout.is_initialized() {
            return Err(format!(
                "cannot find {}, which `holdfast init` and `holdfast join` create. Run this on a member, as root or with its \
                 --data-dir",
                layout.config_file().display()
            )
            .into());
        }
        Ok(Config::from_data_dir(&layout)?)
    }
}

fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime?.block_on(work)
}

fn print(text: &str) -> Result {
    Ok(writeln!(io::stdout(), "{text}")?)
}

/// Writes progress or an error to standard error.
fn note(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}
