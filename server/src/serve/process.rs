//! Runs a node as a process: logs its configuration, serves until a signal or a fatal error, and exits.

use std::io::{self, IsTerminal as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::time::Duration;

use holdfast_net::rlimit;
use holdfast_net::url::ListenUrl;
use holdfast_store::data_dir::is_quarantined;
use holdfast_store::request::Readiness;
use holdfast_store::version::{ETCD_VERSION, HOLDFAST_VERSION};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::banner::banner;
use super::{API, CLIENTS, HTTP, METRICS, Running, StartError, quarantine, start, systemd};
use crate::config::{Config, ConfigWarning};
use crate::signals::Signals;
use crate::{logging, managed};

/// On a terminal, the log waits this long for the banner.
const BANNER_TIMEOUT: Duration = Duration::from_secs(3);

const READY_MESSAGE: &str = "ready to serve client requests";

/// Runs a node until it receives a signal or hits a fatal error.
pub fn run(mut config: Config) -> ExitCode {
    if config.has_default_log && io::stderr().is_terminal() {
        config.log.format = logging::Format::Terminal;
        logging::hold(BANNER_TIMEOUT);
    }
    if let Err(error) = logging::start(&config.log) {
        let _ = writeln!(io::stderr(), "holdfast: {error}");
        return ExitCode::FAILURE;
    }
    let code = serve(config);
    logging::flush();
    code
}

fn serve(config: Config) -> ExitCode {
    // This comes first, because threads need address space too.
    if let Err(error) = rlimit::address_space(config.store.memory.total()) {
        return fail(&error.into());
    }
    let runtime = match tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
    {
        Ok(runtime) => runtime,
        Err(error) => return fail(&error.into()),
    };
    runtime.block_on(async {
        let mut signals = match Signals::new(config.ends_with_stdin) {
            Ok(signals) => signals,
            Err(error) => return fail(&error.into()),
        };
        log_config(&config);
        rlimit::raise_open_files();
        let saved_config = config.clone();
        if config.is_managed && config.store.is_joining {
            let config = config.clone();
            // The member promotes itself whether or not this works.
            tokio::spawn(async move {
                let _ = managed::client::await_promotion(&config, |progress| tracing::info!("{progress}")).await;
            });
        }
        let started = tokio::select! {
            started = tokio::task::spawn_blocking(move || start(config)) => started,
            // Exit without cleanup: startup is crash-safe at every point.
            name = signals.next() => {
                tracing::info!(signal = name, "received signal while starting; exiting immediately");
                logging::flush();
                std::process::exit(0);
            }
        };
        let running = match started.map_err(io::Error::other) {
            Ok(Ok(running)) => running,
            Ok(Err(error)) if error.is_quarantine() => {
                return quarantine::serve(&saved_config, &holdfast_api::error_chain(&error), &mut signals).await;
            }
            // The member was quarantined during startup, because of what another member reported.
            Ok(Err(_)) if is_quarantined(&saved_config.store.data_dir) => return reexec(),
            Ok(Err(error)) => return fail(&error),
            Err(error) => return fail(&error.into()),
        };
        let unready_reason = running.store().unready_reason();
        match &unready_reason {
            None => tracing::info!("{READY_MESSAGE}"),
            Some(reason) => tracing::warn!(reason, "serving only status, metrics and backups for now"),
        }
        for bound in running.bound(CLIENTS) {
            let message = match (bound.schemes.plain, bound.schemes.tls) {
                (true, false) => "serving client traffic insecurely; this is strongly discouraged!",
                (true, true) => "serving client traffic insecurely, and with TLS for clients that use https",
                (false, _) => "serving client traffic securely",
            };
            tracing::info!(traffic = "grpc+http", address = %bound, "{message}");
        }
        for (listener, traffic) in [(HTTP, "http"), (METRICS, "metrics")] {
            for bound in running.bound(listener) {
                let with_or_without = if bound.schemes.plain { "without" } else { "with" };
                tracing::info!(traffic, address = %bound, "serving {with_or_without} encryption");
            }
        }
        for bound in running.bound(API) {
            let traffic = if bound.schemes.tls { "https" } else { "http" };
            let service = if saved_config.listen_api_urls.is_empty() { "joins" } else { "the Kubernetes API" };
            tracing::info!(traffic, address = %bound, "serving {service}");
        }
        if saved_config.listen_api_urls.is_empty() {
            tracing::info!("the Kubernetes API is off; --listen-api-urls turns it on");
        }
        match unready_reason {
            None => systemd::notify("READY=1"),
            // Without a quorum, the boot of the machine must go on.
            Some(reason) => {
                systemd::notify(&format!("READY=1\nSTATUS={reason}"));
                tokio::spawn(report_ready(running.store().readiness()));
            }
        }
        if io::stdout().is_terminal() || std::env::args_os().len() == 1 {
            // If this fails, there is no reader.
            let _ = writeln!(io::stdout(), "{}", banner(&saved_config, running.client_addr()));
        }
        logging::release(false);
        let exit_cause = tokio::select! {
            name = signals.next() => Ok(name),
            reason = running.store().stopped() => Err(reason.to_string()),
        };
        match exit_cause {
            Ok(name) => {
                tracing::info!(signal = name, "received signal; shutting down");
                systemd::notify("STOPPING=1");
                stop(running, &mut signals).await
            }
            // Do not flush the state, which cannot be trusted. All acknowledged writes are in the WAL.
            Err(reason) => {
                tracing::error!(target: logging::FATAL, reason, "the node cannot continue");
                if is_quarantined(&saved_config.store.data_dir) {
                    return reexec();
                }
                // Its threads may still be running, even inside the database, so nothing may be closed.
                std::mem::forget(running);
                ExitCode::FAILURE
            }
        }
    })
}

/// Reports when a member that has started without a quorum is ready.
async fn report_ready(mut readiness: watch::Receiver<Readiness>) {
    if readiness
        .wait_for(|readiness| *readiness == Readiness::Ready)
        .await
        .is_ok()
    {
        tracing::info!("{READY_MESSAGE}");
        systemd::notify("STATUS=");
    }
}

/// Re-executes the program with the same arguments and process ID. This frees the memory and threads of a quarantined
/// node, and the new process reports the reason for the quarantine.
fn reexec() -> ExitCode {
    let mut arguments = std::env::args_os();
    let mut command = Command::new("/proc/self/exe");
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    logging::flush();
    let error = command.args(arguments).exec();
    tracing::error!(%error, "cannot restart; start the node again to see why it is quarantined");
    ExitCode::FAILURE
}

/// Shuts a node down gracefully, or exits immediately on a second signal.
async fn stop(running: Running, signals: &mut Signals) -> ExitCode {
    // Shut down on another thread: parts of it block, and signals must still be handled.
    let runtime = Handle::current();
    let stopped = tokio::task::spawn_blocking(move || runtime.block_on(running.stop()));
    tokio::select! {
        stopped = stopped => {
            if let Err(error) = stopped {
                tracing::error!(error = holdfast_api::error_chain(&error), "shutdown failed");
                return ExitCode::FAILURE;
            }
            tracing::info!("stopped");
            ExitCode::SUCCESS
        }
        name = signals.next() => {
            tracing::warn!(
                signal = name,
                "received a second signal; exiting immediately, the next start will replay the WAL"
            );
            logging::flush();
            std::process::exit(1);
        }
    }
}

/// Reports a startup failure with a structured log line and, on a terminal, a plain message.
fn fail(error: &StartError) -> ExitCode {
    let message = holdfast_api::error_chain(error);
    tracing::error!(target: logging::FATAL, error = message, "cannot start");
    if io::stderr().is_terminal() {
        logging::flush();
        let _ = writeln!(io::stderr(), "\nholdfast: {message}");
    }
    ExitCode::FAILURE
}

/// Logs the configuration, and warns about settings that may not have the intended effect.
fn log_config(config: &Config) {
    let list = |urls: &[ListenUrl]| {
        urls.iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(",")
    };
    tracing::info!(
        holdfast_version = HOLDFAST_VERSION,
        etcd_version = ETCD_VERSION,
        name = config.store.name,
        data_dir = %config.store.data_dir.display(),
        listen_client_urls = list(&config.listen_client_urls),
        advertise_client_urls = config.store.advertise_client_urls.join(","),
        client_shards = config.client_shards,
        "starting"
    );
    for warning in &config.warnings {
        match warning {
            ConfigWarning::NoEffect(setting) => {
                tracing::warn!(setting, "this setting is accepted but has no effect");
            }
            ConfigWarning::UnknownVariable(variable) => {
                tracing::warn!(variable, "unrecognized environment variable");
            }
            ConfigWarning::ShadowedVariable(variable) => {
                tracing::info!(
                    variable,
                    "this environment variable is overridden by its flag"
                );
            }
            ConfigWarning::WithoutTls(url) => tracing::warn!(
                url,
                "scheme is http or unix although there are certificates: connections to this address are not encrypted, \
                 and clients need no certificate there"
            ),
            ConfigWarning::WeakCipher(suite) => {
                tracing::warn!(suite, "this cipher suite is insecure and is not offered");
            }
            ConfigWarning::ConfigFileOverrides(path) => tracing::warn!(
                path = %path.display(),
                "a config file is given: all other flags and variables are ignored"
            ),
        }
    }
}
