//! Aborts a run on Ctrl-C or when the cluster is overloaded.

use std::sync::OnceLock;

use anyhow::Result;
use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};

/// The reason for stopping. The process runs one benchmark at a time, so a global suffices.
static REASON: OnceLock<Stopped> = OnceLock::new();

/// The error of an aborted run.
#[derive(Clone, Debug)]
pub(crate) struct Stopped(String);

/// The reason for Ctrl-C.
pub(crate) const INTERRUPTED: &str = "interrupted";

impl Stopped {
    /// Returns whether the user interrupted the run.
    pub(crate) fn is_interrupt(&self) -> bool {
        self.0 == INTERRUPTED
    }
}

impl std::fmt::Display for Stopped {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::error::Error for Stopped {}

/// Stops the current run and all later ones. Only the first reason is kept.
pub(crate) fn request(reason: impl Into<String>) {
    let _ = REASON.set(Stopped(reason.into()));
}

/// Fails if a stop was requested.
pub(crate) fn check() -> Result<()> {
    match REASON.get() {
        Some(stopped) => Err(stopped.clone().into()),
        None => Ok(()),
    }
}

/// Calls `handler` on a dedicated thread for each SIGINT, SIGHUP or SIGTERM.
pub(crate) fn on_signals(mut handler: impl FnMut() + Send + 'static) -> Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let (mut interrupt, mut terminate, mut hang_up) = {
        let _context = runtime.enter();
        (
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
        )
    };
    std::thread::spawn(move || {
        loop {
            runtime.block_on(async {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                    _ = hang_up.recv() => {}
                }
            });
            handler();
        }
    });
    Ok(())
}
