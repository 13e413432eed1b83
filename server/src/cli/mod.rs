//! The command line of the `holdfast` binary: a node with etcd's flags, or a subcommand.

mod cluster;
mod connect;
mod dev;
mod dump;
mod flags;
mod format;
mod kubeconfig;
mod recover;
mod snapshot;
mod status;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{FromArgMatches as _, Subcommand};
use holdfast_store::version::{ETCD_VERSION, HOLDFAST_VERSION};

use crate::config::layout::Layout;
use crate::config::{Config, Environment, syntax};
#[cfg(feature = "kubernetes")]
use crate::envtest;
use crate::serve;

/// The exit code for an invalid command line, as in etcd.
const USAGE_EXIT_CODE: u8 = 2;

const ABOUT: &str =
    "Holdfast is a Raft-replicated store that serves etcd's v3 API and the Kubernetes API.";

const WITHOUT_COMMAND: &str = "\
Without a command, it runs a node: the one from init or join, or else one in ./default.etcd.";

const AFTER_SHORT_HELP: &str = "For all flags of the node, which include etcd's: holdfast --help";

const AFTER_HELP: &str = "\
Write a flag as -flag=value, --flag=value or --flag value. The prefix --experimental- is accepted. \
Each flag can also be set by an environment variable, such as ETCD_DATA_DIR for --data-dir. The flag takes precedence.

`holdfast help --markdown` prints all flags as a Markdown table.";

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Cluster(cluster::ClusterCommand),
    Dev(dev::DevArgs),
    #[cfg(feature = "kubernetes")]
    Envtest(envtest::EnvtestArgs),
    Status(status::StatusArgs),
    /// Print the admin kubeconfig for a node's Kubernetes API
    ///
    /// It contains the node's address, its CA, and a client certificate with all permissions.
    ///   holdfast kubeconfig > holdfast.kubeconfig
    ///   export KUBECONFIG=$PWD/holdfast.kubeconfig
    #[command(verbatim_doc_comment)]
    Kubeconfig {
        /// The node's data directory [default: /var/lib/holdfast, or else ./default.etcd]
        #[arg(long)]
        data_dir: Option<PathBuf>,
    },
    Dump(dump::DumpArgs),
    /// Verify, restore and save snapshot files, including etcd's
    ///
    /// Accepts files that `etcdctl snapshot save` wrote for etcd 3.4 to 3.7 or for Holdfast, and copies of
    /// member/snap/db of a stopped etcd. etcdutl can restore Holdfast's snapshots.
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotCommand),
    Recover(recover::RecoverArgs),
    /// Print the completion script for a shell
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write the manual pages into a directory
    #[command(hide = true)]
    Man {
        directory: PathBuf,
    },
    /// Print the version
    Version,
}

/// A parsed command line.
#[derive(Debug)]
enum Invocation {
    Node(Box<Config>),
    Command(Box<Command>),
    MarkdownHelp,
}

/// Parses the arguments and the environment of this process, and runs the node or the subcommand.
pub fn main() -> ExitCode {
    #[cfg(feature = "kubernetes")]
    if let Some(code) =
        envtest::run_by_name(std::env::args_os().next().unwrap_or_default().as_ref())
    {
        return code;
    }
    let environment: Vec<_> = std::env::vars_os().collect();
    parse(std::env::args_os().skip(1), &environment)
        .and_then(run)
        .unwrap_or_else(|error| {
            // clap reports `--help` as an error that goes to standard output.
            match (error.print(), error.use_stderr()) {
                (_, true) => ExitCode::from(USAGE_EXIT_CODE),
                (Ok(()), false) => ExitCode::SUCCESS,
                (Err(_), false) => ExitCode::FAILURE,
            }
        })
}

/// Parses the command line of a node, without the program name, and its environment.
pub fn parse_config(
    arguments: impl IntoIterator<Item: Into<OsString>>,
    environment: &Environment,
) -> Result<Config, clap::Error> {
    match parse(arguments, environment)? {
        Invocation::Node(config) => Ok(*config),
        _ => Err(usage_error("these arguments do not start a node")),
    }
}

fn command(environment: &Environment) -> clap::Command {
    let command = Command::augment_subcommands(clap::Command::new("holdfast"));
    let mut command = flags::with_go_booleans(command);
    // The subcommands that operate on a node's data directory honor its variables.
    for name in ["dump", "kubeconfig", "recover"] {
        command = command.mut_subcommand(name, |subcommand| {
            flags::with_env_defaults(subcommand, environment)
        });
    }
    command
        .bin_name("holdfast")
        .no_binary_name(true)
        .about(format!("{ABOUT}\n{WITHOUT_COMMAND}"))
        .long_about(None)
        .after_help(AFTER_SHORT_HELP)
        .after_long_help(AFTER_HELP)
        .max_term_width(100)
        .args_override_self(true)
        .args_conflicts_with_subcommands(true)
        .args(flags::node_args())
}

fn parse(
    arguments: impl IntoIterator<Item: Into<OsString>>,
    environment: &Environment,
) -> Result<Invocation, clap::Error> {
    let command = command(environment);
    let arguments = flags::normalize(&command, arguments.into_iter().map(Into::into));
    // clap's `help` subcommand cannot have flags.
    if arguments == ["help", "--markdown"] {
        return Ok(Invocation::MarkdownHelp);
    }
    // etcd would take these for flags that it no longer has, and start.
    if arguments == ["--v"] || arguments == ["-V"] {
        return Ok(Invocation::Command(Box::new(Command::Version)));
    }
    let matches = command.try_get_matches_from(arguments)?;
    if matches.subcommand().is_some() {
        return Ok(Invocation::Command(Box::new(Command::from_arg_matches(
            &matches,
        )?)));
    }
    let values = flags::node_values(&matches);
    let version = values.iter().rfind(|(name, _)| *name == "version");
    if version.is_some_and(|(_, value)| syntax::parse_bool(value) == Some(true)) {
        return Ok(Invocation::Command(Box::new(Command::Version)));
    }
    let config = Config::load(&values, environment).map_err(usage_error)?;
    Ok(Invocation::Node(Box::new(config)))
}

/// Runs an invocation. Returns an error if a subcommand's arguments conflict.
fn run(invocation: Invocation) -> Result<ExitCode, clap::Error> {
    Ok(match invocation {
        Invocation::Node(config) => {
            config.layout().check_managed_owner().map_err(usage_error)?;
            serve::run(*config)
        }
        Invocation::MarkdownHelp => print(&flags::markdown()),
        Invocation::Command(command) => match *command {
            Command::Cluster(command) => cluster::run(&command),
            Command::Completion { shell } => {
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut self::command(&[]), "holdfast", &mut script);
                print(&String::from_utf8_lossy(&script))
            }
            Command::Man { directory } => {
                clap_mangen::generate_to(self::command(&[]), directory)?;
                ExitCode::SUCCESS
            }
            Command::Dev(args) => dev::run(&args),
            #[cfg(feature = "kubernetes")]
            Command::Envtest(args) => envtest::run(&args),
            Command::Status(args) => status::run(&args)?,
            Command::Kubeconfig { data_dir } => kubeconfig::run(&Layout::find(data_dir.as_deref())),
            Command::Dump(args) => dump::run(&args),
            Command::Snapshot(command) => snapshot::run(&command)?,
            Command::Recover(args) => recover::run(&args),
            Command::Version => print(&version()),
        },
    })
}

fn usage_error(message: impl std::fmt::Display) -> clap::Error {
    clap::Error::raw(ErrorKind::ValueValidation, format!("{message}\n"))
}

fn print(output: &str) -> ExitCode {
    match io::stdout().write_all(output.as_bytes()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Returns the output of `--version` in etcd's format. Tools parse its first line.
fn version() -> String {
    let os = std::env::consts::OS;
    let arch = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    format!(
        "etcd Version: {ETCD_VERSION}\nGit SHA: none\nGo Version: none (Rust)\nGo OS/Arch: {os}/{arch}\n\
         Holdfast Version: {HOLDFAST_VERSION}\n"
    )
}
