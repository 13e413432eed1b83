//! An in-memory Kubernetes API for the tests of controllers, in place of the binaries that controller-runtime's envtest
//! runs.
//!
//! - `assets`: the directory for `KUBEBUILDER_ASSETS`.
//! - `apiserver`, `etcd`: what this binary does when it is run from there.
//! - `wrapper`: runs any test command with a server of its own.

mod apiserver;
mod assets;
mod etcd;
mod wrapper;

use std::ffi::OsString;
use std::io::{self, Write as _};
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use holdfast_apiserver::faults::{FaultInjector, Faults};

use crate::config::{Config, syntax};

/// A parent-death signal would also fire when the Go thread that started this process exits.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Test controllers against an in-memory Kubernetes API
///
/// Prints a directory that replaces the binaries of controller-runtime's envtest:
///   export KUBEBUILDER_ASSETS=$(holdfast envtest)
///   go test ./...
///
/// With a command, starts a server, and runs the command with KUBECONFIG and KUBEBUILDER_ASSETS set:
///   holdfast envtest -- pytest
///
/// Environment variables of the tests:
///   HOLDFAST_CONTROLLERS=true       Collect garbage, finalize namespaces, create default service accounts
///   HOLDFAST_FAULTS=all             Inject faults; or a list such as conflict,lost-response=0.3
///   HOLDFAST_FAULT_USER_AGENT=TEXT  Only into clients whose User-Agent contains this text
///   HOLDFAST_FAULT_SEED=N           Repeat the faults of an earlier run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct EnvtestArgs {
    /// The directory for the binaries [default: in ~/.cache/holdfast]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// The test command and its arguments
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// Runs `holdfast envtest`.
pub(crate) fn run(args: &EnvtestArgs) -> ExitCode {
    let result = assets::install(args.dir.as_deref()).and_then(|directory| {
        if let Some((program, arguments)) = args.command.split_first() {
            return wrapper::run(&directory, program, arguments);
        }
        writeln!(io::stdout(), "{}", directory.display()).map_err(|error| error.to_string())?;
        Ok(ExitCode::SUCCESS)
    });
    report("holdfast envtest", result)
}

/// Acts as one of envtest's binaries, if `program` names one.
pub(crate) fn run_by_name(program: &Path) -> Option<ExitCode> {
    let name = program.file_name()?.to_str()?;
    let run = match name {
        "kube-apiserver" => apiserver::run,
        // Anywhere else, a link with this name is a real member.
        "etcd" if assets::contains(program) => etcd::run,
        _ => return None,
    };
    let parent = parent_id();
    std::thread::spawn(move || {
        while parent_id() == parent {
            std::thread::sleep(PARENT_POLL_INTERVAL);
        }
        std::process::exit(0);
    });
    let arguments = std::env::args_os().skip(1);
    let flags = parse_flags(arguments.map(|argument| argument.to_string_lossy().into_owned()));
    Some(report(name, run(&flags).map(|()| ExitCode::SUCCESS)))
}

fn report(program: &str, result: Result<ExitCode, String>) -> ExitCode {
    result.unwrap_or_else(|message| {
        let _ = writeln!(io::stderr(), "{program}: {message}");
        ExitCode::FAILURE
    })
}

/// Names and values. A flag without a value is `true`.
type Flags = [(String, String)];

/// Parses a command line without knowing its flags, because projects pass any of kube-apiserver's.
fn parse_flags(arguments: impl Iterator<Item = String>) -> Vec<(String, String)> {
    let mut arguments = arguments.peekable();
    let mut flags = Vec::new();
    while let Some(argument) = arguments.next() {
        let flag = argument.trim_start_matches('-');
        flags.push(match flag.split_once('=') {
            Some((name, value)) => (name.to_owned(), value.to_owned()),
            None => {
                let value = arguments.next_if(|next| !next.starts_with('-'));
                (flag.to_owned(), value.unwrap_or_else(|| "true".to_owned()))
            }
        });
    }
    flags
}

fn find_flag<'a>(flags: &'a Flags, name: &str) -> Option<&'a str> {
    let found = flags.iter().rfind(|(flag, _)| flag == name);
    found.map(|(_, value)| value.as_str())
}

fn wants_help(flags: &Flags) -> bool {
    find_flag(flags, "help").or(find_flag(flags, "h")).is_some()
}

/// Returns the configuration of a server that has only the Kubernetes API, from flags and the environment.
fn server_config(flags: &[(&str, &str)]) -> Result<Config, String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let mut config = Config::in_memory(flags).map_err(|error| error.to_string())?;
    config.listen_client_urls.clear();
    config.runs_controllers = match variable("HOLDFAST_CONTROLLERS") {
        Some(value) => syntax::parse_bool(&value)
            .ok_or_else(|| format!("HOLDFAST_CONTROLLERS is {value:?}: expected true or false"))?,
        None => false,
    };
    if let Some(list) = variable("HOLDFAST_FAULTS") {
        let faults = Faults::parse(&list).map_err(|error| format!("HOLDFAST_FAULTS: {error}"))?;
        let faults = faults.user_agent(variable("HOLDFAST_FAULT_USER_AGENT").unwrap_or_default());
        config.api_faults = Some(Arc::new(FaultInjector::new(faults)?));
    }
    Ok(config)
}

fn runtime() -> Result<tokio::runtime::Runtime, String> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder
        .enable_all()
        .build()
        .map_err(|error| error.to_string())
}
