//! Reads now and then as another client would, and ends the run if that takes too long: then the cluster suffers.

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

/// From an answer to the next read.
const PAUSE: Duration = Duration::from_millis(100);

/// Beats until it is dropped.
pub(super) struct Pulse {
    _alive: Sender<()>,
}

impl Pulse {
    /// Reads a key below `prefix`; no read may take longer than `limit`.
    pub(super) fn start(endpoint: Endpoint, prefix: &str, limit: Duration) -> Result<Pulse> {
        let method = Method::new(endpoint, RANGE)?;
        let read = Request::get(prefix, false).fill(0, 0, &mut SmallRng::seed_from_u64(0));
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let mut channel = runtime.block_on(wire::connect(endpoint))?;
        let (alive, dropped) = mpsc::channel();
        thread::spawn(move || {
            while dropped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
                let answer = runtime.block_on(async {
                    let answer = timeout(limit, channel.call(&method, read.clone())).await;
                    answer.with_context(|| format!("no answer within {limit:?}"))?
                });
                if let Err(error) = answer {
                    return stop::request(format!(
                        "stopped, to spare the cluster: a read beside the load failed: {}: {error:#}",
                        endpoint.url()
                    ));
                }
            }
        });
        Ok(Pulse { _alive: alive })
    }
}
