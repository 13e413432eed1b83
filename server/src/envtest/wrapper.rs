//! `holdfast envtest -- COMMAND`: runs a test command with a server of its own.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus};

use futures_util::{StreamExt as _, stream};
use holdfast_api::error_chain;
use holdfast_apiserver::faults::SEED_VARIABLE;
use rustix::process::{Pid, Signal, getpgrp, kill_process};
use rustix::termios::tcgetpgrp;
use tokio::signal::unix::{SignalKind, signal};

use super::{runtime, server_config};
use crate::pki::kubeconfig::KUBECONFIG;
use crate::{logging, serve};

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
    let faults = config.api_faults.clone();
    let seed = faults.as_ref().map(|faults| faults.seed());
    if std::env::var_os("KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT")
        .is_some_and(|value| value == "true")
    {
        logging::start(&config.log).map_err(describe)?;
    }
    let status = runtime()?.block_on(async {
        let mut signals = Vec::new();
        for forwarded in [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT] {
            let mut handler = signal(SignalKind::from_raw(forwarded.as_raw())).map_err(describe)?;
            signals.push(stream::poll_fn(move |context| handler.poll_recv(context)).map(move |()| forwarded));
        }
        let mut signals = stream::select_all(signals);
        let running = serve::start(config).map_err(|error| error_chain(&error))?;
        running.bootstrapped().await;
        let child = Command::new(program)
            .args(arguments)
            .env("KUBECONFIG", directory.path().join(KUBECONFIG))
            .env("KUBEBUILDER_ASSETS", assets)
            .envs(seed.map(|seed| (SEED_VARIABLE, seed.to_string())))
            .spawn();
        let mut child = match child {
            Ok(child) => child,
            // The exit codes of a shell.
            Err(error) => {
                let _ = writeln!(io::stderr(), "holdfast envtest: cannot run {}: {error}", program.display());
                let code = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
                return Ok(ExitStatus::from_raw(code << 8));
            }
        };
        let pid = Pid::from_child(&child);
        let mut exit = tokio::task::spawn_blocking(move || child.wait());
        let status = loop {
            tokio::select! {
                status = &mut exit => break status,
                // The server stays up while the tests clean up. A terminal sends its signals to the command too.
                Some(signal) = signals.next() => if signal == Signal::TERM || tcgetpgrp(io::stdin()) != Ok(getpgrp()) {
                    let _ = kill_process(pid, signal);
                },
            }
        };
        std::mem::forget(running);
        status.map_err(io::Error::other).flatten().map_err(describe)
    })?;
    logging::flush();
    if faults.is_some_and(|faults| faults.total() == 0) {
        let _ = writeln!(
            io::stderr(),
            "holdfast envtest: no fault was injected into the server of KUBECONFIG. Unless the tests start their own \
             servers, check HOLDFAST_FAULT_USER_AGENT"
        );
    }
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
