//! Client-side load balancing and health tracking.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::status::was_never_sent;

/// How long a member is skipped after its first failure. The backoff doubles with each further one.
const INITIAL_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(10);

/// A round-robin balancer. A failed member is skipped during its backoff, unless all members have failed.
///
/// After the backoff, and before first use, a member is probed by one request at a time. Otherwise, if its host is
/// down, requests would queue up there, each waiting for its own connection attempt.
#[derive(Debug)]
pub(crate) struct Balancer {
    list: Vec<Arc<Subchannel>>,
    cursor: AtomicUsize,
}

/// A member and its connection. If the connection is lost, the next request reconnects.
#[derive(Debug)]
pub(crate) struct Subchannel {
    pub(crate) endpoint: String,
    transport: Endpoint,
    channel: Mutex<Channel>,
    /// `None` if the last request succeeded.
    suspect: Mutex<Option<Suspect>>,
}

/// The state of a member that has failed or has not been used yet.
#[derive(Clone, Copy, Debug)]
struct Suspect {
    /// The member is skipped until this time.
    until: Instant,
    /// The backoff after the last failure.
    backoff: Duration,
    /// Whether a probe request is in flight.
    is_probing: bool,
}

impl Balancer {
    /// Creates a balancer that starts with the member at index `first`.
    pub(crate) fn new(list: Vec<Arc<Subchannel>>, first: usize) -> Balancer {
        Balancer {
            list,
            cursor: AtomicUsize::new(first),
        }
    }

    pub(crate) fn list(&self) -> &[Arc<Subchannel>] {
        &self.list
    }

    /// Picks the member for the next request.
    pub(crate) fn next(&self, now: Instant) -> &Arc<Subchannel> {
        let first = self.cursor.fetch_add(1, Ordering::Relaxed);
        let indices = (0..self.list.len()).map(|step| first.wrapping_add(step) % self.list.len());
        let ready = |index: &usize| {
            self.list[*index]
                .suspect()
                .map_or(now, |suspect| suspect.until)
        };
        // Ties go to the first member in round-robin order.
        let index = indices.min_by_key(|index| ready(index).max(now));
        let member = &self.list[index.unwrap_or(0)];
        if let Some(suspect) = &mut *member.suspect() {
            suspect.until = now + MAX_BACKOFF;
            suspect.is_probing = true;
        }
        member
    }
}

impl Subchannel {
    pub(crate) fn new(endpoint: String, transport: Endpoint, channel: Channel) -> Subchannel {
        let suspect = Suspect {
            until: Instant::now(),
            backoff: Duration::ZERO,
            is_probing: false,
        };
        Subchannel {
            endpoint,
            transport,
            channel: Mutex::new(channel),
            suspect: Mutex::new(Some(suspect)),
        }
    }

    pub(crate) fn channel(&self) -> Channel {
        let channel = self.channel.lock();
        channel.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Recreates the channel if a request could not even be sent. A channel is bound to the runtime that created it,
    /// which may have shut down, as happens after each `#[tokio::test]`.
    pub(crate) fn reset_channel_if_dead(&self, status: &Status) {
        if was_never_sent(status) {
            let mut channel = self.channel.lock().unwrap_or_else(PoisonError::into_inner);
            *channel = self.transport.connect_lazy();
        }
    }

    fn suspect(&self) -> MutexGuard<'_, Option<Suspect>> {
        self.suspect.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the member as healthy.
    pub(crate) fn record_success(&self) {
        *self.suspect() = None;
    }

    /// Records a timeout or a transient error, and starts a backoff.
    pub(crate) fn record_failure(&self, now: Instant) {
        let mut suspect = self.suspect();
        let last = match *suspect {
            // Concurrent failures count as one.
            Some(known) if known.until > now && !known.is_probing => return,
            Some(known) => known.backoff,
            None => Duration::ZERO,
        };
        let backoff = (last * 2).clamp(INITIAL_BACKOFF, MAX_BACKOFF);
        *suspect = Some(Suspect {
            until: now + backoff,
            backoff,
            is_probing: false,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a balancer over healthy members.
    fn members(count: usize) -> Balancer {
        let member = |index: usize| {
            let transport = Endpoint::from_static("http://127.0.0.1:1");
            let channel = transport.connect_lazy();
            let member = Subchannel::new(index.to_string(), transport, channel);
            member.record_success();
            Arc::new(member)
        };
        Balancer::new((0..count).map(member).collect(), 0)
    }

    fn picks(members: &Balancer, count: usize, now: Instant) -> String {
        let picks = (0..count).map(|_| members.next(now).endpoint.as_str());
        picks.collect()
    }

    #[tokio::test]
    async fn round_robin_skips_members_in_backoff() {
        let three = members(3);
        let start = Instant::now();
        assert_eq!(picks(&three, 6, start), "012012");
        three.list()[1].record_failure(start);
        assert!(!picks(&three, 6, start).contains('1'));
        let later = start + INITIAL_BACKOFF;
        assert!(
            picks(&three, 3, later).contains('1'),
            "it is probed after the backoff"
        );
        three.list()[1].record_failure(later);
        let after_backoff = later + INITIAL_BACKOFF;
        assert!(
            !picks(&three, 3, after_backoff).contains('1'),
            "the backoff grows"
        );
        three.list()[1].record_success();
        assert!(picks(&three, 3, after_backoff).contains('1'));
    }

    #[tokio::test]
    async fn failed_member_is_probed_by_one_request_at_a_time() {
        let two = members(2);
        let start = Instant::now();
        two.list()[1].record_failure(start);
        let later = start + INITIAL_BACKOFF;
        assert_eq!(picks(&two, 6, later).matches('1').count(), 1);
        two.list()[1].record_success();
        assert_eq!(picks(&two, 6, later).matches('1').count(), 3);
    }

    #[tokio::test]
    async fn earliest_backoff_is_picked_if_all_members_failed() {
        let two = members(2);
        let start = Instant::now();
        two.list()[1].record_failure(start);
        let later = start + INITIAL_BACKOFF / 2;
        two.list()[0].record_failure(later);
        assert_eq!(picks(&two, 2, later), "10");
        assert_eq!(picks(&members(1), 2, later), "00");
    }
}
