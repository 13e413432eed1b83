//! The stages of a graceful shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::watch;

/// Watches end this far apart, so that their clients do not all reconnect at once.
const WATCH_INTERVAL: Duration = Duration::from_micros(100);

/// With more watches than this, several end in each interval, so that all of them end in time.
const MAX_INTERVALS: u32 = 30_000;

/// How far the shutdown has come.
#[derive(Default)]
pub(crate) struct Shutdown {
    is_announced: AtomicBool,
    is_draining: watch::Sender<bool>,
    ended_watches: Arc<AtomicU32>,
    /// Held while this member's address is advertised or withdrawn.
    pub(crate) advertisement: tokio::sync::Mutex<()>,
}

impl Shutdown {
    pub(crate) fn announce(&self) {
        self.is_announced.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_announced(&self) -> bool {
        self.is_announced.load(Ordering::Relaxed)
    }

    pub(crate) fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Resolves when it is a watch's turn to end.
    pub(crate) fn watch_end(&self) -> impl Future<Output = ()> + use<> {
        let (mut is_draining, ended) = (self.is_draining.subscribe(), self.ended_watches.clone());
        async move {
            drop(is_draining.wait_for(|is_draining| *is_draining).await);
            let turn = ended.fetch_add(1, Ordering::Relaxed) % MAX_INTERVALS;
            Box::pin(tokio::time::sleep(WATCH_INTERVAL * turn)).await;
        }
    }
}
