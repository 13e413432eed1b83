//! The clients during a fault: writes with one attempt each, and a lease that is kept alive.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::Either;
use futures_util::stream::FuturesUnordered;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, CompactionResponse, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, StatusRequest, StatusResponse,
};
use prost::Message;
use serde::Serialize;
use tokio::sync::Mutex;
use tokio::time::{interval, timeout};

use crate::load::unary::PUT;
use crate::wire::{self, Channel, Endpoint, Method};

pub(super) const WRITES_PER_SECOND: u32 = 200;
pub(super) const DEADLINE: Duration = Duration::from_secs(5);
pub(super) const LEASE_TTL: Duration = Duration::from_secs(5);
/// The writes in flight under saturating load.
pub(super) const SATURATING_WRITERS: usize = 512;
/// Saturating load would otherwise reach the quota.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(10);
/// The plot shows the slowest of the writes that were sent in each such interval.
pub(super) const PLOT_INTERVAL: Duration = Duration::from_millis(100);

/// All writes go to this key, so its version counts them.
const KEY: Bytes = Bytes::from_static(b"/bench/failover");
const VALUE: Bytes = Bytes::from_static(&[b'v'; 256]);

/// What the clients saw in one round.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Outcome {
    pub(super) acknowledged: u64,
    pub(super) failed: u64,
    /// The writes that were rejected because of overload. They do not count as failed.
    pub(super) rejected: u64,
    pub(super) first_error: Option<String>,
    /// The longest time without an acknowledged write.
    pub(super) pause_ms: f64,
    pub(super) is_lease_lost: bool,
    pub(super) elections: u64,
    /// The latency of the slowest write in each [`PLOT_INTERVAL`]. A failed write counts as [`DEADLINE`].
    #[serde(skip)]
    pub(super) slowest: Vec<Duration>,
    #[serde(skip)]
    acknowledged_at: Duration,
}

impl Outcome {
    /// Records a write. The times count from the beginning of the round.
    fn record(&mut self, sent: Duration, now: Duration, result: Result<()>) {
        let latency = if result.is_ok() { now - sent } else { DEADLINE };
        match result.map_err(|error| format!("{error:#}")) {
            Ok(()) => {
                self.acknowledged += 1;
                self.pause_until(now);
            }
            Err(error) if error.replace("%20", " ").contains("too many requests") => {
                self.rejected += 1
            }
            Err(error) => {
                self.failed += 1;
                self.first_error.get_or_insert(error);
            }
        }
        let slot =
            usize::try_from(sent.as_millis() / PLOT_INTERVAL.as_millis()).unwrap_or_default();
        self.slowest
            .resize(self.slowest.len().max(slot + 1), Duration::ZERO);
        self.slowest[slot] = self.slowest[slot].max(latency);
    }

    fn pause_until(&mut self, now: Duration) {
        self.pause_ms = self
            .pause_ms
            .max(now.saturating_sub(self.acknowledged_at).as_secs_f64() * 1e3);
        self.acknowledged_at = now;
    }
}

/// Directs the clients from another thread.
#[derive(Default)]
pub(super) struct Control {
    /// The member that gets no requests.
    pub(super) avoided: AtomicUsize,
    pub(super) is_done: AtomicBool,
}

/// Sends requests to the members in turn.
pub(super) struct Clients {
    members: Vec<(Endpoint, Mutex<Option<Channel>>)>,
    control: Arc<Control>,
    turn: AtomicUsize,
}

impl Clients {
    pub(super) fn new(endpoints: Vec<Endpoint>, control: Arc<Control>) -> Self {
        let members = endpoints
            .into_iter()
            .map(|endpoint| (endpoint, Mutex::default()))
            .collect();
        Self {
            members,
            control,
            turn: AtomicUsize::new(0),
        }
    }

    async fn call<T: Message + Default>(&self, path: &str, request: &impl Message) -> Result<T> {
        let (avoided, count) = (
            self.control.avoided.load(Ordering::Relaxed),
            self.members.len(),
        );
        // It may restart, and then needs a new connection.
        if let Ok(mut connection) = self.members[avoided].1.try_lock() {
            *connection = None;
        }
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % (count - 1);
        let (endpoint, connection) = &self.members[(avoided + 1 + turn) % count];
        let call = async {
            let mut channel = match &mut *connection.lock().await {
                Some(channel) => channel.clone(),
                none => none.insert(wire::connect(*endpoint).await?).clone(),
            };
            channel.fetch(&Method::new(*endpoint, path)?, request).await
        };
        timeout(DEADLINE, call).await.context("no response")?
    }

    fn is_done(&self) -> bool {
        self.control.is_done.load(Ordering::Relaxed)
    }

    async fn status(&self) -> Result<StatusResponse> {
        self.call(
            "/etcdserverpb.Maintenance/Status",
            &StatusRequest::default(),
        )
        .await
    }

    /// Runs until it is told to stop. Calls `on_start` when the first write is due.
    pub(super) async fn run(
        &self,
        is_saturating: bool,
        on_start: impl FnOnce(),
    ) -> Result<Outcome> {
        let grant = LeaseGrantRequest {
            id: 0,
            ttl: LEASE_TTL.as_secs().try_into()?,
        };
        let lease: LeaseGrantResponse = self.call("/etcdserverpb.Lease/LeaseGrant", &grant).await?;
        let first_term = self.status().await?.raft_term;
        on_start();
        let (mut outcome, is_kept) = tokio::select! {
            done = async { tokio::join!(self.write(is_saturating), self.keep_alive(lease.id)) } => done,
            Err(error) = self.compact(), if is_saturating => return Err(error),
        };
        outcome.is_lease_lost = !is_kept;
        outcome.elections = self.status().await?.raft_term - first_term;
        let request = RangeRequest {
            key: KEY,
            ..RangeRequest::default()
        };
        // Without a leader there is nothing to check, and the failed writes show that.
        if let Ok(RangeResponse { kvs, .. }) = self.call("/etcdserverpb.KV/Range", &request).await {
            let applied = kvs.first().map_or(0, |kv| kv.version.unsigned_abs());
            let Outcome {
                acknowledged,
                failed,
                ..
            } = outcome;
            ensure!(
                (acknowledged..=acknowledged + failed).contains(&applied),
                "{applied} writes were applied, but {acknowledged} were acknowledged and {failed} failed"
            );
        }
        Ok(outcome)
    }

    async fn write(&self, is_saturating: bool) -> Outcome {
        let (began, mut outcome) = (Instant::now(), Outcome::default());
        let request = PutRequest {
            key: KEY,
            value: VALUE,
            ..PutRequest::default()
        };
        let put = async || {
            (
                began.elapsed(),
                self.call::<PutResponse>(PUT, &request).await.map(drop),
            )
        };
        let (mut pending, mut ticks) = (
            FuturesUnordered::new(),
            interval(Duration::from_secs(1) / WRITES_PER_SECOND),
        );
        while !self.is_done() {
            let due = match is_saturating {
                true => Either::Left(std::future::ready(())),
                false => Either::Right(async {
                    ticks.tick().await;
                }),
            };
            tokio::select! {
                () = due, if !is_saturating || pending.len() < SATURATING_WRITERS => pending.push(put()),
                Some((sent, result)) = pending.next() => outcome.record(sent, began.elapsed(), result),
            }
        }
        let (ended, before) = (began.elapsed(), outcome.acknowledged);
        while let Some((sent, result)) = pending.next().await {
            outcome.record(sent, began.elapsed(), result);
        }
        if outcome.acknowledged == before {
            outcome.pause_until(ended);
        }
        outcome
    }

    /// Renews a lease three times in each TTL, as etcd's client does. Returns whether its holder could rely on it
    /// throughout.
    async fn keep_alive(&self, id: i64) -> bool {
        let (began, request) = (Instant::now(), LeaseKeepAliveRequest { id });
        let renew = async || {
            let response: LeaseKeepAliveResponse = self
                .call("/etcdserverpb.Lease/LeaseKeepAlive", &request)
                .await
                .ok()?;
            (response.ttl > 0).then(Instant::now)
        };
        let (mut pending, mut ticks, mut renewed) = (
            FuturesUnordered::new(),
            interval(LEASE_TTL / 3),
            vec![began],
        );
        while !self.is_done() {
            tokio::select! {
                _ = ticks.tick() => pending.push(renew()),
                Some(at) = pending.next() => renewed.extend(at),
                () = tokio::time::sleep(PLOT_INTERVAL) => {}
            }
        }
        // The lease must still exist.
        let Some(last) = renew().await else {
            return false;
        };
        renewed.push(last);
        renewed
            .windows(2)
            .all(|pair| pair[1].duration_since(pair[0]) < LEASE_TTL)
    }

    async fn compact(&self) -> Result<()> {
        loop {
            tokio::time::sleep(COMPACTION_INTERVAL).await;
            let revision = self
                .status()
                .await?
                .header
                .context("a status without a header")?
                .revision;
            let request = CompactionRequest {
                revision,
                physical: false,
            };
            // After a rejection, the next compaction covers more.
            let _: Result<CompactionResponse> =
                self.call("/etcdserverpb.KV/Compact", &request).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[test]
    fn only_an_acknowledged_write_ends_a_pause() {
        let (ms, mut outcome) = (Duration::from_millis, Outcome::default());
        outcome.record(ms(0), ms(10), Ok(()));
        outcome.record(ms(150), ms(160), Err(anyhow!("no leader")));
        outcome.record(
            ms(155),
            ms(165),
            Err(anyhow!("etcdserver: too many requests")),
        );
        outcome.record(ms(50), ms(260), Ok(()));
        assert_eq!(
            (
                outcome.acknowledged,
                outcome.failed,
                outcome.rejected,
                outcome.pause_ms
            ),
            (2, 1, 1, 250.0)
        );
        assert_eq!(outcome.slowest, [ms(210), DEADLINE]);
    }
}
