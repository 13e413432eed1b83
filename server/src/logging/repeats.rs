//! Limits the warnings of dependencies: openraft warns of every failed call to a dead member.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::callsite::Identifier;

/// Each call site logs once in this time.
const INTERVAL: Duration = Duration::from_secs(60);

/// When each call site last logged, and how many of its events were suppressed since.
#[derive(Default)]
pub(super) struct Repeats(Mutex<HashMap<Identifier, (Instant, u64)>>);

impl Repeats {
    /// Returns how many events were suppressed before this one, or `None` if this one is suppressed too.
    pub(super) fn admit(&self, site: Identifier, now: Instant) -> Option<u64> {
        let mut sites = self.0.lock();
        if let Some((logged_at, suppressed)) = sites.get_mut(&site)
            && now < *logged_at + INTERVAL
        {
            *suppressed += 1;
            return None;
        }
        Some(
            sites
                .insert(site, (now, 0))
                .map_or(0, |(_, suppressed)| suppressed),
        )
    }
}
