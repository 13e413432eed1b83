//! Clients that keep leases alive. Each client has its own stream, and renews one lease after the other.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};

use crate::latency::Histogram;
use crate::load::drive::{self, Place, Signals};
use crate::load::pace::Pace;
use crate::load::{Outcome, Plan, measure, outcome, share};
use crate::wire::{Answer, Channel, Method, Stream, framed};

/// In a run each lease is renewed much more often. Afterwards, all of them end by themselves.
pub(crate) const TTL_SECONDS: i64 = 60;

/// A lease, and the request that keeps it alive.
struct Lease {
    id: u64,
    request: Bytes,
}

/// The paths of both calls.
#[derive(Clone)]
struct Methods {
    grant: Method,
    keep_alive: Method,
}

/// Grants the plan's leases, and then keeps them alive for its time.
pub(crate) fn run(plan: &Plan) -> Result<Outcome> {
    let (clients, leases) = (
        plan.connections * plan.in_flight,
        usize::try_from(plan.keys)?,
    );
    ensure!(
        leases >= clients,
        "{clients} clients need a lease each, there are {leases}"
    );
    let round = plan.rate.map_or(0.0, |rate| plan.keys as f64 / rate);
    ensure!(
        round.min(plan.duration.as_secs_f64()) < TTL_SECONDS as f64 / 2.0,
        "{leases} leases end before each one's turn comes again, after {round} s: take fewer, or a higher rate"
    );
    let methods = Methods {
        grant: Method::new(plan.endpoints[0], "/etcdserverpb.Lease/LeaseGrant")?,
        keep_alive: Method::new(plan.endpoints[0], "/etcdserverpb.Lease/LeaseKeepAlive")?,
    };
    let granted = Arc::new(AtomicU64::new(0));
    let (latencies, pace) = (Arc::new(Histogram::new()), Arc::new(Pace::new(plan.rate)));
    let start_worker = |place: Place, mut channel: Channel, signals: Signals| {
        let (methods, granted) = (methods.clone(), granted.clone());
        let (latencies, pace) = (latencies.clone(), pace.clone());
        async move {
            let mut own = Vec::new();
            for _ in share::of(leases, clients, place.worker) {
                own.push(grant(&mut channel, &methods.grant).await?);
                granted.fetch_add(1, Ordering::Relaxed);
            }
            let schedule = signals.schedule().await?;
            let mut own = own.iter().cycle();
            let mut open: Option<Stream> = None;
            while let Some(turn) = pace.turn(&signals, schedule).await {
                if !turn.is_missed {
                    let lease = own.next().context("a client without a lease")?;
                    keep_alive(&mut channel, &methods.keep_alive, &mut open, lease).await?;
                }
                pace.note(turn, schedule, &latencies);
            }
            Ok(())
        }
    };
    let conduct = |signals: &Signals| {
        signals.wait("leases granted", || {
            let granted = granted.load(Ordering::Relaxed);
            (granted, granted == plan.keys)
        })?;
        measure(plan, signals)
    };
    let samples = drive::drive(&plan.links(), plan.threads, start_worker, conduct)?;
    let operations = pace.done(&latencies);
    ensure!(operations > 0, "no answer within {:?}", plan.duration);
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
    let answer = channel.call(method, framed(&request)).await?;
    let id = answer.numbers[2];
    ensure!(id > 0 && answer.counts[4] == 0, "a lease was not granted");
    let request = LeaseKeepAliveRequest {
        id: id.cast_signed(),
    };
    Ok(Lease {
        id,
        request: framed(&request),
    })
}

/// Renews a lease, on the client's open stream if it has one.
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
    let mut answers = 0;
    while answers == 0 {
        let check = |answer: &Answer| {
            answers += 1;
            check(lease.id, answer)
        };
        ensure!(
            stream.receive(None, check).await?,
            "the server ended a stream of keep-alives"
        );
    }
    ensure!(answers == 1, "{answers} answers to one keep-alive");
    Ok(())
}

/// Fails unless the answer says that this lease lives on.
fn check(id: u64, answer: &Answer) -> Result<()> {
    ensure!(
        answer.numbers[2] == id,
        "lease {} was kept alive, not {id}",
        answer.numbers[2]
    );
    ensure!(answer.numbers[3] > 0, "lease {id} is gone");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::check;
    use crate::wire::Answer;

    #[test]
    fn a_keep_alive_answer_needs_the_right_lease_and_time_left() {
        let verdict = |id, ttl| {
            let mut answer = Answer::default();
            (answer.numbers[2], answer.numbers[3]) = (id, ttl);
            check(7, &answer).map_err(|error| error.to_string())
        };
        assert_eq!(verdict(7, 600), Ok(()));
        assert!(verdict(8, 600).unwrap_err().contains("lease 8"));
        assert!(verdict(7, 0).unwrap_err().contains("is gone"));
    }
}
