//! A latency probe that reads periodically, like another client, and aborts the run if the cluster is overloaded.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use tokio::runtime::Builder;
use tokio::time::timeout;

use crate::load::unary::RANGE;
use crate::stop;
use crate::wire::{self, Endpoint, Method, Request};

/// Delay between a response and the next read.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);

/// A running probe. Stops when dropped.
pub(super) struct Probe {
    _alive: Sender<()>,
}

impl Probe {
    /// Starts reading a key under `prefix`. Aborts the run if a read fails or takes longer than `limit`.
    pub(super) fn start(endpoint: Endpoint, prefix: &str, limit: Duration) -> Result<Probe> {
        let method = Method::new(endpoint, RANGE)?;
        let read = Request::get(prefix, false).fill(0, 0, &mut SmallRng::seed_from_u64(0));
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let mut channel = runtime.block_on(wire::connect(endpoint))?;
        let (alive, dropped) = mpsc::channel();
        thread::spawn(move || {
            while dropped.recv_timeout(PROBE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let response = runtime.block_on(async {
                    let response = timeout(limit, channel.call(&method, read.clone())).await;
                    response.with_context(|| format!("no response within {limit:?}"))?
                });
                if let Err(error) = response {
                    return stop::request(format!(
                        "aborted to protect the cluster: a probe read failed: {}: {error:#}",
                        endpoint.url()
                    ));
                }
            }
        });
        Ok(Probe { _alive: alive })
    }
}
