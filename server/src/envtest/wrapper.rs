//! `holdfast envtest -- COMMAND`: runs a test command with a server of its own.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, ExitCode};

use holdfast_apiserver::faults::SEED_VARIABLE;
use holdfast_apiserver::pki::KUBECONFIG;
use holdfast_store::internal::types::error_chain;
use rustix::process::{Pid, Signal, kill_process};

use super::{runtime, server_config};
use crate::serve;
use crate::signals::Signals;

/// Runs the command and returns its exit code.
pub(super) fn run(
    assets: &Path,
    program: &OsStr,
    arguments: &[OsString],
) -> Result<ExitCode, String> {
    let describe = |error: io::Error| error.to_string();
    // Only the certificates and the kubeconfig are written there.
    let directory = tempfile::tempdir().map_err(describe)?;
    let config = server_config(&[
        ("listen-api-urls", "https://127.0.0.1:0"),
        ("data-dir", &directory.path().to_string_lossy()),
        ("disable-admission-plugins", "ServiceAccount"),
    ])?;
    let seed = config.api_faults.as_ref().map(|faults| faults.seed());
    let status = runtime()?.block_on(async {
        let mut signals = Signals::new(false).map_err(describe)?;
        let running = serve::start(config).map_err(|error| error_chain(&error))?;
        running.bootstrapped().await;
        let mut child = Command::new(program)
            .args(arguments)
            .env("KUBECONFIG", directory.path().join(KUBECONFIG))
            .env("KUBEBUILDER_ASSETS", assets)
            .envs(seed.map(|seed| (SEED_VARIABLE, seed.to_string())))
            .spawn()
            .map_err(|error| format!("cannot run {}: {error}", program.display()))?;
        let pid = Pid::from_child(&child);
        let mut exit = tokio::task::spawn_blocking(move || child.wait());
        let status = loop {
            tokio::select! {
                status = &mut exit => break status,
                // The server stays up while the tests clean up. The terminal sends SIGINT to the command too.
                signal = signals.next() => if signal == "SIGTERM" {
                    let _ = kill_process(pid, Signal::TERM);
                },
            }
        };
        std::mem::forget(running);
        status.map_err(io::Error::other).flatten().map_err(describe)
    })?;
    if let Some(seed) = seed.filter(|_| !status.success()) {
        let _ = writeln!(
            io::stderr(),
            "holdfast envtest: to repeat these faults, set {SEED_VARIABLE}={seed}"
        );
    }
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(code
        .and_then(|code| u8::try_from(code).ok())
        .map_or(ExitCode::FAILURE, ExitCode::from))
}
