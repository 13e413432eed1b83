//! The lease keep-alive workload. Each client renews its leases round-robin on its own stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};

use crate::latency::Histogram;
use crate::load::drive::{self, RunControl, WorkerId};
use crate::load::pacer::Pacer;
use crate::load::{Outcome, Plan, measure, outcome, partition};
use crate::wire::{Channel, Method, ResponseSummary, Stream, framed};

/// Much longer than the renewal interval during a run. The leases expire after the run.
pub(crate) const TTL_SECONDS: i64 = 60;

/// A lease and its pre-encoded keep-alive request.
struct Lease {
    id: u64,
    request: Bytes,
}

/// The RPCs that the workload uses.
#[derive(Clone)]
struct Methods {
    grant: Method,
    keep_alive: Method,
}

/// Grants the plan's leases, then keeps them alive for the plan's duration.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    let (clients, leases) = (
        plan.connections * plan.in_flight,
        usize::try_from(plan.keys)?,
    );
    ensure!(
        leases >= clients,
        "{clients} clients need a lease each, there are {leases}"
    );
    let cycle_seconds = plan.rate.map_or(0.0, |rate| plan.keys as f64 / rate);
    ensure!(
        cycle_seconds.min(plan.duration.as_secs_f64()) < TTL_SECONDS as f64 / 2.0,
        "{leases} leases would expire between renewals, which are {cycle_seconds} s apart: lower --keys or raise --rate"
    );
    let methods = Methods {
        grant: Method::new(plan.endpoints[0], "/etcdserverpb.Lease/LeaseGrant")?,
        keep_alive: Method::new(plan.endpoints[0], "/etcdserverpb.Lease/LeaseKeepAlive")?,
    };
    let granted = Arc::new(AtomicU64::new(0));
    let (latencies, pacer) = (Arc::new(Histogram::new()), Arc::new(Pacer::new(plan.rate)));
    let start_worker = |id: WorkerId, mut channel: Channel, control: RunControl| {
        let (methods, granted) = (methods.clone(), granted.clone());
        let (latencies, pacer) = (latencies.clone(), pacer.clone());
        async move {
            let mut assigned = Vec::new();
            for _ in partition::range(leases, clients, id.worker) {
                assigned.push(grant(&mut channel, &methods.grant).await?);
                granted.fetch_add(1, Ordering::Relaxed);
            }
            let schedule = control.schedule().await?;
            let mut assigned = assigned.iter().cycle();
            let mut open: Option<Stream> = None;
            while let Some(slot) = pacer.next_slot(&control, schedule).await {
                if !slot.is_missed {
                    let lease = assigned.next().context("a client without a lease")?;
                    keep_alive(&mut channel, &methods.keep_alive, &mut open, lease).await?;
                }
                pacer.record(slot, schedule, &latencies);
            }
            Ok(())
        }
    };
    let coordinate = |control: &RunControl| {
        control.wait("leases granted", || {
            let granted = granted.load(Ordering::Relaxed);
            (granted, granted == plan.keys)
        })?;
        measure(plan, control)
    };
    let samples = drive::drive(
        &plan.connection_specs(),
        plan.threads,
        start_worker,
        coordinate,
    )?;
    let operations = pacer.completed(&latencies);
    ensure!(operations > 0, "no response within {:?}", plan.duration);
    Ok(outcome(
        plan,
        plan.duration,
        operations,
        latencies.latency(),
        samples,
    ))
}

async fn grant(channel: &mut Channel, method: &Method) -> Result<Lease> {
    let request = LeaseGrantRequest {
        ttl: TTL_SECONDS,
        id: 0,
    };
    let response = channel.call(method, framed(&request)).await?;
    let id = response.numbers[2];
    ensure!(id > 0 && response.counts[4] == 0, "a lease was not granted");
    let request = LeaseKeepAliveRequest {
        id: id.cast_signed(),
    };
    Ok(Lease {
        id,
        request: framed(&request),
    })
}

/// Renews a lease, opening the client's stream on first use.
async fn keep_alive(
    channel: &mut Channel,
    method: &Method,
    open: &mut Option<Stream>,
    lease: &Lease,
) -> Result<()> {
    let stream = match open {
        Some(stream) => {
            stream.send(lease.request.clone())?;
            stream
        }
        None => open.insert(channel.stream(method, lease.request.clone()).await?),
    };
    let mut responses = 0;
    while responses == 0 {
        let check = |response: &ResponseSummary| {
            responses += 1;
            check(lease.id, response)
        };
        ensure!(
            stream.receive(None, check).await?,
            "the server closed a keep-alive stream"
        );
    }
    ensure!(responses == 1, "{responses} responses to one keep-alive");
    Ok(())
}

/// Fails unless the response confirms that lease `id` is alive.
fn check(id: u64, response: &ResponseSummary) -> Result<()> {
    ensure!(
        response.numbers[2] == id,
        "lease {} was kept alive, not {id}",
        response.numbers[2]
    );
    ensure!(response.numbers[3] > 0, "lease {id} has expired");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::wire::ResponseSummary;

    #[test]
    fn a_keep_alive_response_needs_the_right_lease_and_a_positive_ttl() {
        let result = |id, ttl| {
            let mut response = ResponseSummary::default();
            (response.numbers[2], response.numbers[3]) = (id, ttl);
            check(7, &response).map_err(|error| error.to_string())
        };
        assert_eq!(result(7, 600), Ok(()));
        assert!(result(8, 600).unwrap_err().contains("lease 8"));
        assert!(result(7, 0).unwrap_err().contains("has expired"));
    }
}
