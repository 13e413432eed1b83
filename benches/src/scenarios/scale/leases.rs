//! Measures a large number of leases: memory usage, restart time, and the effect of mass expiry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest};
use rand::Rng as _;
use rand::rngs::SmallRng;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::phases::fill;
use super::phases::has_revision;
use super::phases::puts;
use super::{Settings, ensure_keys};
use crate::latency::{Histogram, Latency};
use crate::load::drive::{self, ConnectionSpec, RunControl, Schedule, WorkerId};
use crate::load::timed::{self, RequestFactory, TimedLoad};
use crate::load::unary::{self, PUT};
use crate::load::{Plan, Workload, keep_alive};
use crate::servers::Server;
use crate::wire::{AdminClient, Channel, Method, ResponseSummary, framed};

const GRANT: &str = "/etcdserverpb.Lease/LeaseGrant";
const TIME_TO_LIVE: &str = "/etcdserverpb.Lease/LeaseTimeToLive";

const CONNECTIONS: usize = 16;
const IN_FLIGHT: usize = 8;

/// In seconds. Longer than any run.
const LONG_TTL: i64 = 7_200;
/// The TTL of the expiring leases: long enough to grant all of them and to measure baseline put latency.
const SHORT_TTL: i64 = 30;
/// The number of keys that the background puts use.
const KEYS: u64 = 100_000;
/// The prefix of the keys that are attached to a lease.
const LEASED_PREFIX: &str = "/rented/";

/// Grants a million long-lived leases, then lets others, each with one key, expire together under write load.
pub(super) fn leases(settings: &Settings, server: &mut Server) -> Result<Value> {
    let count = settings.keys.unwrap_or(1_000_000);
    let expiring = count / 20;
    fill(server, KEYS, 256)?;
    let before = server.megabytes()?;
    let granted = call_each(server, GRANT, count, |number| grant(number + 1, LONG_TTL))?;
    let after = server.megabytes()?;

    let keep_alives = keep_alive::run(&Plan {
        pids: vec![server.pid()],
        ..Plan::new(Workload::KeepAlive, vec![server.endpoint()])
    })?;
    let ttl_load = TimedLoad {
        endpoint: server.endpoint(),
        connections: 4,
        in_flight: 8,
        rate: None,
        duration: Duration::from_secs(5),
        interval: Duration::from_secs(5),
        path: TIME_TO_LIVE,
    };
    let ttl_requests = || -> RequestFactory {
        Box::new(move |_, random: &mut SmallRng| {
            framed(&LeaseTimeToLiveRequest {
                id: random.random_range(0..count).cast_signed() + 1,
                keys: false,
            })
        })
    };
    let ttl_series = timed::run(&ttl_load, ttl_requests, is_alive, |_| Ok(()))?;
    let (listed, listing) = AdminClient::new(server.endpoint())?.leases()?;
    ensure_count(listed, count)?;

    let restart = server.restart(Signal::KILL)?;
    let (listed, _) = AdminClient::new(server.endpoint())?.leases()?;
    ensure_count(listed, count)?;
    let restarted = server.megabytes()?;

    let begin = Instant::now();
    call_each(server, GRANT, expiring, move |number| {
        grant(count + number + 1, SHORT_TTL)
    })?;
    call_each(server, PUT, expiring, move |number| {
        leased_put(count, number)
    })?;
    let attached = begin.elapsed();
    let put_load = TimedLoad {
        endpoint: server.endpoint(),
        connections: 4,
        in_flight: 8,
        rate: Some(settings.rate.unwrap_or(2_000.0)),
        // etcd revokes 1,000 expired leases per second.
        duration: Duration::from_secs(SHORT_TTL.unsigned_abs() + expiring / 1_000 + 20),
        interval: Duration::from_secs(1),
        path: PUT,
    };
    let mut admin = AdminClient::new(server.endpoint())?;
    let (mut first, mut last) = (None, None);
    let series = timed::run(&put_load, puts(KEYS, 256), has_revision, |at| {
        let remaining = match last {
            Some(_) => 0,
            None => admin.count(LEASED_PREFIX, true)?.0,
        };
        if remaining < expiring {
            first.get_or_insert(at);
        }
        if remaining == 0 {
            last.get_or_insert(at);
        }
        Ok(())
    })?;
    let (Some(first), Some(last)) = (first, last) else {
        anyhow::bail!(
            "not all of {expiring} leases had expired after {:?}",
            put_load.duration
        );
    };
    ensure_keys(admin.count(LEASED_PREFIX, false)?.0, 0)?;
    let p99 = |from: f64, to: f64| {
        let within = series
            .intervals
            .iter()
            .filter(|interval| (from..to).contains(&interval.at_seconds));
        let mut values: Vec<f64> = within.map(|interval| interval.latency.p99_us).collect();
        values.sort_by(f64::total_cmp);
        json!({
            "median_p99_us": values.get(values.len() / 2),
            "worst_p99_us": values.last(),
        })
    };
    let elapsed = last - first;
    Ok(json!({
        "leases": count,
        "granted_per_second": granted.0,
        "grant_latency": granted.1,
        "mb_before": before,
        "mb_after": after,
        "bytes_a_lease": (after - before) * 1e6 / count as f64,
        "keep_alive": { "per_second": keep_alives.per_second, "latency": keep_alives.latency },
        "time_to_live": { "per_second": ttl_series.per_second, "latency": ttl_series.latency },
        "seconds_to_list_all": listing.as_secs_f64(),
        "seconds_to_restart": restart.as_secs_f64(),
        "mb_after_restart": restarted,
        "over_together": {
            "leases": expiring,
            "seconds_to_grant_and_put": attached.as_secs_f64(),
            "seconds_to_end_all": elapsed.as_secs_f64(),
            "per_second": expiring as f64 / elapsed.as_secs_f64(),
            "puts_per_second": put_load.rate,
            "puts_before": p99(1.0, first.as_secs_f64().floor()),
            "puts_meanwhile": p99(first.as_secs_f64().floor(), last.as_secs_f64()),
            "puts_after": p99(last.as_secs_f64().ceil(), put_load.duration.as_secs_f64()),
        },
    }))
}

fn grant(id: u64, ttl: i64) -> Bytes {
    let id = id.cast_signed();
    framed(&LeaseGrantRequest { ttl, id })
}

/// Builds a put whose key is attached to the expiring lease with index `number`.
fn leased_put(count: u64, number: u64) -> Bytes {
    framed(&PutRequest {
        key: format!("{LEASED_PREFIX}{number:010}").into(),
        value: Bytes::from_static(&[b'x'; 64]),
        lease: (count + number + 1).cast_signed(),
        ..PutRequest::default()
    })
}

fn is_alive(response: &ResponseSummary) -> Result<()> {
    let remaining = response.numbers[3].cast_signed();
    ensure!(
        remaining > 0,
        "lease {} has {remaining} s left",
        response.numbers[2]
    );
    Ok(())
}

fn ensure_count(found: u64, expected: u64) -> Result<()> {
    ensure!(found >= expected, "found {found} leases, not {expected}");
    Ok(())
}

/// Sends `count` requests as fast as possible, and returns their throughput and latency.
fn call_each(
    server: &Server,
    path: &str,
    count: u64,
    request: impl Fn(u64) -> Bytes + Copy + Send + Sync + 'static,
) -> Result<(f64, Latency)> {
    let (next, latency) = (Arc::new(AtomicU64::new(0)), Arc::new(Histogram::new()));
    let method = Method::new(server.endpoint(), path)?;
    let connection_specs = ConnectionSpec::round_robin(
        &[server.endpoint()],
        std::iter::repeat_n(IN_FLIGHT, CONNECTIONS),
    );
    let worker = |_: WorkerId, mut channel: Channel, control: RunControl| {
        let (next, latency, method) = (next.clone(), latency.clone(), method.clone());
        async move {
            control.schedule().await?;
            loop {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= count {
                    return Ok(());
                }
                let begin = Instant::now();
                let response = channel.call(&method, request(number)).await?;
                unary::check_revision(&response)?;
                latency.record(unary::nanoseconds(begin.elapsed()));
            }
        }
    };
    let elapsed = drive::drive(&connection_specs, 1, worker, |control| {
        let start = Instant::now();
        control.begin(Schedule { start, stop: start });
        control.wait("calls", || (latency.count(), latency.count() == count))?;
        Ok(start.elapsed())
    })?;
    Ok((count as f64 / elapsed.as_secs_f64(), latency.latency()))
}
