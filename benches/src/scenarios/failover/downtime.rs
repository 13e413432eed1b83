//! Measures write downtime: the longest time without an acknowledged write after the leader fails.

use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::load::unary::{PUT, check_revision};
use crate::process;
use crate::scenarios::failover::Event;
use crate::servers::{SERVER_TIMEOUT, Server};
use crate::wire::{self, Channel, Endpoint, Method, Request};

/// Interval between puts, which is also the resolution of the measurement.
const PUT_INTERVAL: Duration = Duration::from_millis(5);
/// Limits the puts in flight to 200.
const PUT_TIMEOUT: Duration = Duration::from_secs(1);
const KEYS: u64 = 1_000;
const PREFIX: &str = "/bench/failover/";
const VALUE_BYTES: usize = 256;

/// Tracks the longest gap between acknowledgements.
///
/// The measurement ends when a put is acknowledged that was sent after the leader was gone. Earlier puts may still have
/// been committed by the old leader. Their acknowledgements count, but do not end the measurement: during a graceful
/// leadership transfer the leader keeps serving for a while, and the gap comes later.
#[derive(Debug)]
struct Downtime {
    last: Instant,
    longest: Duration,
    gone: Option<Instant>,
}

impl Downtime {
    fn new(begin: Instant) -> Downtime {
        Downtime {
            last: begin,
            longest: Duration::ZERO,
            gone: None,
        }
    }

    /// Records an acknowledgement, and returns whether the measurement is complete.
    fn acknowledge(&mut self, sent: Instant, at: Instant) -> bool {
        self.longest = self.longest.max(at.saturating_duration_since(self.last));
        self.last = self.last.max(at);
        self.gone.is_some_and(|gone| sent >= gone)
    }
}

/// The result of one put.
struct Completion {
    target: usize,
    sent: Instant,
    at: Instant,
    outcome: Result<()>,
}

/// Applies `event` to the leader, and sends puts to `targets` round-robin, without waiting for earlier puts and without
/// retries. Returns the longest gap between the event and the first acknowledgement that did not involve the old
/// leader.
pub(crate) fn measure(targets: &[Endpoint], leader: &mut Server, event: Event) -> Result<Duration> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(measure_downtime(targets, leader, event))
}

async fn measure_downtime(
    targets: &[Endpoint],
    leader: &mut Server,
    event: Event,
) -> Result<Duration> {
    let mut clients = Vec::new();
    for target in targets {
        clients.push(Client::new(*target).await?);
    }
    let (sender, mut completions) = mpsc::channel(1_024);
    let mut random = SmallRng::seed_from_u64(1);
    let mut ticks = interval(PUT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut next, mut last_error) = (0, None);
    let begin = Instant::now();
    let mut downtime = Downtime::new(begin);
    leader.signal(event.signal())?;
    while begin.elapsed() < SERVER_TIMEOUT {
        tokio::select! {
            _ = ticks.tick() => {
                if downtime.gone.is_none() && is_gone(leader, event)? {
                    downtime.gone = Some(Instant::now());
                }
                let sender = sender.clone();
                let put = clients[next].put(&mut random).await;
                let target = next;
                next = (next + 1) % clients.len();
                tokio::spawn(async move {
                    let sent = Instant::now();
                    let outcome = match put {
                        Ok(put) => timeout(PUT_TIMEOUT, put).await.context("no response").flatten(),
                        Err(error) => Err(error),
                    };
                    // The receiver is dropped once the measurement is complete.
                    let _ = sender.send(Completion { target, sent, at: Instant::now(), outcome }).await;
                });
            }
            Some(Completion { target, sent, at, outcome }) = completions.recv() => match outcome {
                Ok(()) if downtime.acknowledge(sent, at) => return Ok(downtime.longest),
                Ok(()) => {}
                Err(error) => {
                    clients[target].handle_error(&error);
                    last_error = Some(error);
                }
            },
        }
    }
    let error = last_error.unwrap_or_else(|| anyhow!("the leader did not stop"));
    Err(error).with_context(|| format!("no put was acknowledged within {SERVER_TIMEOUT:?}"))
}

fn is_gone(leader: &mut Server, event: Event) -> Result<bool> {
    match event {
        Event::Kill | Event::Terminate => leader.has_exited(),
        Event::Stop => process::is_stopped(leader.pid()),
    }
}

/// A client of one member.
struct Client {
    endpoint: Endpoint,
    method: Method,
    request: Request,
    channel: Option<Channel>,
}

impl Client {
    /// Connects, and checks that the member accepts puts.
    async fn new(endpoint: Endpoint) -> Result<Client> {
        let mut client = Client {
            endpoint,
            method: Method::new(endpoint, PUT)?,
            request: Request::put(PREFIX, VALUE_BYTES),
            channel: None,
        };
        client.put(&mut SmallRng::seed_from_u64(0)).await?.await?;
        Ok(client)
    }

    /// Prepares a put, reconnecting if necessary, and returns the future that sends it.
    async fn put(
        &mut self,
        random: &mut SmallRng,
    ) -> Result<impl Future<Output = Result<()>> + use<>> {
        let channel = match &self.channel {
            Some(channel) => channel,
            None => self.channel.insert(
                timeout(PUT_INTERVAL, wire::connect(self.endpoint))
                    .await
                    .context("no connection")??,
            ),
        };
        let mut channel = channel.clone();
        let method = self.method.clone();
        let request = self.request.fill(random.random_range(0..KEYS), 0, random);
        Ok(async move { check_revision(&channel.call(&method, request).await?) })
    }

    /// Drops a broken connection, so that the next put reconnects.
    fn handle_error(&mut self, error: &Error) {
        if error.chain().any(|cause| cause.is::<h2::Error>()) {
            self.channel = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::Downtime;

    #[test]
    fn downtime_after_a_kill_lasts_until_the_first_acknowledgement() {
        let begin = Instant::now();
        let at = |milliseconds| begin + Duration::from_millis(milliseconds);
        let mut downtime = Downtime::new(begin);
        downtime.gone = Some(at(0));
        assert!(downtime.acknowledge(at(5), at(800)));
        assert_eq!(downtime.longest, Duration::from_millis(800));
    }

    #[test]
    fn a_leadership_transfer_is_measured_by_its_longest_gap() {
        let begin = Instant::now();
        let at = |milliseconds| begin + Duration::from_millis(milliseconds);
        let mut downtime = Downtime::new(begin);
        assert!(!downtime.acknowledge(at(0), at(2)));
        assert!(!downtime.acknowledge(at(5), at(90)));
        // Responses may arrive out of order.
        assert!(!downtime.acknowledge(at(10), at(80)));
        downtime.gone = Some(at(100));
        assert!(!downtime.acknowledge(at(95), at(110)));
        assert!(downtime.acknowledge(at(105), at(112)));
        assert_eq!(downtime.longest, Duration::from_millis(88));
    }
}
