//! Fault injection for test servers: what a production cluster occasionally does to a controller.
//!
//! Each decision is a function of the seed, the fault, the resource, and the number of earlier decisions for both. Names
//! play no part, because tests generate them.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use holdfast_machinery::scheme::api_resource::ApiResource;
use http::HeaderMap;
use http::header::USER_AGENT;
use parking_lot::Mutex;

use crate::meta;

/// The environment variable that repeats the faults of an earlier run.
pub const SEED_VARIABLE: &str = "HOLDFAST_FAULT_SEED";

const DEFAULT_RATE: f64 = 0.1;
const MAX_WATCH_DELAY_MS: u64 = 300;
const MAX_STALE_REVISIONS: u64 = 20;

/// Test frameworks install these groups' objects without retries.
const EXEMPT_GROUPS: [&str; 2] = ["apiextensions.k8s.io", "admissionregistration.k8s.io"];

/// Something that a correct controller tolerates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Fault {
    /// A watch ends instead of delivering an event. The client must resume it.
    WatchCut,
    /// A watch ends with 410 Gone instead of delivering an event. The client must list again, and misses events.
    WatchExpiry,
    /// A watch delivers an event up to 300 ms late, so the client's cache is stale.
    WatchDelay,
    /// A list with `resourceVersion=0` returns an older state, as a lagging member would.
    StaleList,
    /// Another client writes the object just before an update or a patch, without changing its content. The request
    /// fails with 409 Conflict if it has a `resourceVersion`.
    Conflict,
    /// A write is applied, but the client gets 504 Timeout.
    LostResponse,
}

impl Fault {
    const NAMES: [(Fault, &str); 6] = [
        (Fault::WatchCut, "watch-cut"),
        (Fault::WatchExpiry, "watch-expiry"),
        (Fault::WatchDelay, "watch-delay"),
        (Fault::StaleList, "stale-list"),
        (Fault::Conflict, "conflict"),
        (Fault::LostResponse, "lost-response"),
    ];
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let found = Fault::NAMES.iter().find(|(fault, _)| fault == self);
        f.write_str(found.map_or("", |(_, name)| name))
    }
}

/// Which faults to inject into the Kubernetes API, how often, and for whom.
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use]
pub struct Faults {
    rates: HashMap<Fault, f64>,
    seed: Option<u64>,
    user_agent: String,
}

impl Faults {
    /// Injects nothing, until you set a [`rate`](Faults::rate).
    pub fn none() -> Faults {
        Faults::default()
    }

    /// Injects each fault on a tenth of its occasions.
    pub fn all() -> Faults {
        let add = |faults: Faults, (fault, _)| faults.rate(fault, DEFAULT_RATE);
        Fault::NAMES.into_iter().fold(Faults::none(), add)
    }

    /// Sets the probability of a fault on each occasion.
    ///
    /// # Panics
    ///
    /// Panics unless `rate` is between 0 and 1.
    pub fn rate(mut self, fault: Fault, rate: f64) -> Faults {
        assert!((0.0..=1.0).contains(&rate), "a rate is between 0 and 1");
        self.rates.insert(fault, rate);
        self
    }

    /// Fixes the seed. By default it is that in `HOLDFAST_FAULT_SEED`, or else random.
    pub fn seed(mut self, seed: u64) -> Faults {
        self.seed = Some(seed);
        self
    }

    /// Affects only clients whose `User-Agent` contains this text, so that the test's own requests are reliable.
    pub fn user_agent(mut self, text: impl Into<String>) -> Faults {
        self.user_agent = text.into();
        self
    }

    /// Parses a list such as `all`, `conflict,watch-cut` or `all=0.05,lost-response=0.3`.
    ///
    /// # Errors
    ///
    /// Returns a message that describes the valid values.
    pub fn parse(list: &str) -> Result<Faults, String> {
        let mut faults = Faults::none();
        for item in list
            .split(',')
            .map(str::trim)
            .filter(|item| *item != "none")
        {
            let (name, rate) = match item.split_once('=') {
                Some((name, rate)) => (name, rate.parse().unwrap_or(f64::NAN)),
                None => (item, DEFAULT_RATE),
            };
            let named = Fault::NAMES
                .iter()
                .filter(|(_, known)| ["all", known].contains(&name));
            let named: Vec<_> = named.map(|(fault, _)| (*fault, rate)).collect();
            if named.is_empty() || !(0.0..=1.0).contains(&rate) {
                let names = Fault::NAMES.map(|(_, name)| name).join(", ");
                return Err(format!(
                    "invalid fault {item:?}: expected all, {names}, each optionally with a rate from 0 to 1, as in all=0.2"
                ));
            }
            faults.rates.extend(named);
        }
        Ok(faults)
    }
}

/// Decides when to inject faults, and counts them.
#[derive(Debug)]
pub struct FaultInjector {
    faults: Faults,
    seed: u64,
    is_stopped: AtomicBool,
    counts: Mutex<HashMap<(Fault, String), Counts>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    occasions: u64,
    injected: u64,
}

impl FaultInjector {
    /// Chooses the seed.
    ///
    /// # Errors
    ///
    /// Fails if [`SEED_VARIABLE`] is not a number.
    pub fn new(faults: Faults) -> Result<FaultInjector, String> {
        let variable = std::env::var(SEED_VARIABLE).unwrap_or_default();
        let seed = match faults.seed {
            Some(seed) => seed,
            None if variable.is_empty() => u32::from_be_bytes(meta::random()).into(),
            None => variable
                .parse()
                .map_err(|_| format!("{SEED_VARIABLE} is {variable:?}: expected a number"))?,
        };
        Ok(FaultInjector {
            faults,
            seed,
            is_stopped: AtomicBool::new(false),
            counts: Mutex::default(),
        })
    }

    /// The seed.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Injects no further faults.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    /// Returns how often a fault has been injected.
    pub fn injected(&self, fault: Fault) -> u64 {
        let counts = self.counts.lock();
        let matching = counts.iter().filter(|((counted, _), _)| *counted == fault);
        matching.map(|(_, counts)| counts.injected).sum()
    }

    /// Returns how many faults have been injected in total.
    pub fn total(&self) -> u64 {
        self.counts
            .lock()
            .values()
            .map(|counts| counts.injected)
            .sum()
    }

    /// Returns whether a request is subject to faults.
    pub(crate) fn applies_to(&self, resource: &ApiResource, headers: &HeaderMap) -> bool {
        let agent = headers
            .get(USER_AGENT)
            .and_then(|agent| agent.to_str().ok());
        resource.is_stored()
            && !EXEMPT_GROUPS.contains(&resource.group.as_str())
            && agent.unwrap_or_default().contains(&self.faults.user_agent)
    }

    /// Decides one occasion. If the fault is to be injected, returns a random number for its details.
    pub(crate) fn decide(&self, fault: Fault, resource: &ApiResource) -> Option<u64> {
        let rate = *self.faults.rates.get(&fault)?;
        if self.is_stopped.load(Ordering::Relaxed) {
            return None;
        }
        let name = format!("{}.{}", resource.plural, resource.group);
        let stream = crc32c::crc32c(format!("{fault} {name}").as_bytes());
        let mut counts = self.counts.lock();
        let counts = counts.entry((fault, name)).or_default();
        counts.occasions += 1;
        let random = mix(mix(mix(self.seed) ^ u64::from(stream)) ^ counts.occasions);
        if (random >> 11) as f64 >= rate * (1_u64 << 53) as f64 {
            return None;
        }
        counts.injected += 1;
        tracing::info!(%fault, resource = resource.plural, seed = self.seed, "injected a fault");
        Some(mix(random))
    }

    pub(crate) fn watch_delay(&self, resource: &ApiResource) -> Option<Duration> {
        let random = self.decide(Fault::WatchDelay, resource)?;
        Some(Duration::from_millis(1 + random % MAX_WATCH_DELAY_MS))
    }

    /// Returns by how many revisions a list is to be stale.
    pub(crate) fn staleness(&self, resource: &ApiResource) -> Option<i64> {
        let random = self.decide(Fault::StaleList, resource)?;
        Some((1 + random % MAX_STALE_REVISIONS).cast_signed())
    }

    /// Describes an injected fault to the client, whose log is all that a failed test shows.
    pub(crate) fn describe(&self, what: impl fmt::Display) -> String {
        format!("injected fault: {what} ({SEED_VARIABLE}={})", self.seed)
    }
}

/// The finalizer of SplitMix64. A seed must mean the same faults in every version, which libraries do not promise.
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decisions(seed: u64, interleaves: bool) -> Vec<bool> {
        let injector = FaultInjector::new(Faults::all().seed(seed)).unwrap();
        let decide = |plural| injector.decide(Fault::Conflict, meta::builtin("", "v1", plural));
        let next = |_| {
            if interleaves {
                decide("secrets");
            }
            decide("pods").is_some()
        };
        (0..1000).map(next).collect()
    }

    #[test]
    fn the_seed_determines_the_faults_of_each_resource() {
        assert_eq!(decisions(1, false), decisions(1, true));
        assert_ne!(decisions(1, false), decisions(2, false));
        let injected = decisions(1, false).into_iter().filter(|is| *is).count();
        assert!((60..140).contains(&injected), "{injected}");
    }

    #[test]
    fn lists_of_faults_are_parsed() {
        let expected = Faults::all().rate(Fault::Conflict, 0.5);
        assert_eq!(Faults::parse("all, conflict=0.5"), Ok(expected));
        for invalid in ["", "conflicts", "all=2", "all=x"] {
            assert!(Faults::parse(invalid).is_err(), "{invalid}");
        }
    }
}
