//! Runs connections and workers on the load generator's threads, directed by a coordinator on the calling thread.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, ensure};
use tokio::runtime::Builder;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::stop;
use crate::wire::{self, Channel, Endpoint};

/// How long to wait for progress, or for in-flight operations after a run. A hung server fails the run.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for in-flight operations after a cancelled run, before abandoning them.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(1);

/// The measurement window of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    /// When the warm-up ends and measurement starts.
    pub(crate) start: Instant,
    /// No operation starts after this.
    pub(crate) stop: Instant,
}

/// State shared by the coordinator and the workers: the schedule, cancellation and the first error.
#[derive(Clone)]
pub(crate) struct RunControl {
    schedule: watch::Sender<Option<Schedule>>,
    finished: watch::Sender<bool>,
    is_cancelled: Arc<AtomicBool>,
    failure: Arc<Mutex<Option<Error>>>,
}

impl RunControl {
    pub(super) fn new() -> RunControl {
        RunControl {
            schedule: watch::Sender::new(None),
            finished: watch::Sender::new(false),
            is_cancelled: Arc::new(AtomicBool::new(false)),
            failure: Arc::new(Mutex::new(None)),
        }
    }

    /// Publishes the schedule, which starts the workers. Called by the coordinator.
    pub(crate) fn begin(&self, schedule: Schedule) {
        self.schedule.send_replace(Some(schedule));
    }

    /// Sleeps until `until`, but fails as soon as a worker fails. Called by the coordinator.
    pub(crate) fn sleep_until(&self, until: Instant) -> Result<()> {
        loop {
            self.check()?;
            let remaining = until.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return Ok(());
            }
            thread::sleep(remaining.min(Duration::from_millis(20)));
        }
    }

    /// Fails if a worker has failed or a stop was requested. Called by the coordinator.
    pub(crate) fn check(&self) -> Result<()> {
        stop::check()?;
        match self
            .failure
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()
        {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Waits for [`RunControl::begin`]. Called by workers.
    pub(crate) async fn schedule(&self) -> Result<Schedule> {
        let mut receiver = self.schedule.subscribe();
        let schedule = receiver
            .wait_for(Option::is_some)
            .await
            .context("the run ended before it was scheduled")?;
        schedule.context("the run has no schedule")
    }

    /// Waits until the coordinator has finished. Called by workers.
    pub(crate) async fn finished(&self) {
        // An error means that the coordinator was dropped, which also counts as finished.
        let _ = self
            .finished
            .subscribe()
            .wait_for(|finished| *finished)
            .await;
    }

    /// Stops workers from starting new operations.
    pub(super) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    /// Returns whether the run was cancelled.
    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    /// Polls `state`, which returns a progress counter and a completion flag, until the flag is set. Fails if there is
    /// no progress for [`STALL_TIMEOUT`]. Called by the coordinator.
    pub(crate) fn wait(&self, what: &str, state: impl Fn() -> (u64, bool)) -> Result<()> {
        ensure!(
            self.wait_while_progressing(&state)?,
            "{what}: {}, and no progress for {STALL_TIMEOUT:?}",
            state().0
        );
        Ok(())
    }

    /// Like [`Self::wait`], but returns `false` instead of failing when progress stalls.
    pub(crate) fn wait_while_progressing(&self, state: impl Fn() -> (u64, bool)) -> Result<bool> {
        let (mut last, mut deadline) = (0, Instant::now() + STALL_TIMEOUT);
        loop {
            let (progress, is_done) = state();
            if is_done {
                return Ok(true);
            }
            if progress > last {
                (last, deadline) = (progress, Instant::now() + STALL_TIMEOUT);
            }
            if Instant::now() >= deadline {
                return Ok(false);
            }
            self.sleep_until(Instant::now() + Duration::from_millis(5))?;
        }
    }

    fn fail(&self, error: Error) {
        self.failure
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get_or_insert(error);
    }
}

/// A connection to open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionSpec {
    pub(crate) endpoint: Endpoint,
    /// The number of workers that share the connection.
    pub(crate) workers: usize,
    /// The HTTP/2 flow-control window of each stream, in bytes.
    pub(crate) stream_window: u32,
}

impl ConnectionSpec {
    /// Creates a spec with the default window, which is large enough for readers that keep up.
    pub(crate) fn new(endpoint: Endpoint, workers: usize) -> ConnectionSpec {
        ConnectionSpec {
            endpoint,
            workers,
            stream_window: wire::STREAM_WINDOW,
        }
    }

    /// Creates one connection for each worker count in `workers`, assigned to `endpoints` round-robin.
    pub(crate) fn round_robin(
        endpoints: &[Endpoint],
        workers: impl IntoIterator<Item = usize>,
    ) -> Vec<ConnectionSpec> {
        let connection_specs = endpoints.iter().cycle().zip(workers);
        connection_specs
            .map(|(endpoint, workers)| ConnectionSpec::new(*endpoint, workers))
            .collect()
    }
}

/// Identifies a worker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkerId {
    /// Zero-based index of its thread.
    pub(crate) thread: usize,
    /// Zero-based index among all workers.
    pub(crate) worker: usize,
}

/// Opens all connections, then runs their workers on `threads` threads and `coordinate` on the calling thread. Returns
/// when all have finished, with the first error if any.
pub(crate) fn drive<T, W>(
    connection_specs: &[ConnectionSpec],
    threads: usize,
    worker: impl Fn(WorkerId, Channel, RunControl) -> W + Sync,
    coordinate: impl FnOnce(&RunControl) -> Result<T>,
) -> Result<T>
where
    W: Future<Output = Result<()>> + Send + 'static,
{
    let control = RunControl::new();
    thread::scope(|scope| {
        let (connected, connections) = mpsc::channel::<Result<()>>();
        for thread in 0..threads {
            let (control, worker, connected) = (control.clone(), &worker, connected.clone());
            scope.spawn(move || {
                let task = run_thread(
                    connection_specs,
                    (thread, threads),
                    worker,
                    &control,
                    &connected,
                );
                if let Err(error) = task {
                    control.fail(error);
                }
            });
        }
        drop(connected);
        let result = connections
            .iter()
            .take(threads)
            .collect::<Result<()>>()
            .and_then(|()| coordinate(&control));
        if result.is_err() {
            control.cancel();
        }
        control.finished.send_replace(true);
        // An empty schedule releases the workers that are still waiting for one, and they exit immediately.
        let now = Instant::now();
        if result.is_err() {
            control.begin(Schedule {
                start: now,
                stop: now,
            });
        }
        result
    })
    .and_then(|result| control.check().map(|()| result))
}

fn run_thread<W>(
    connection_specs: &[ConnectionSpec],
    (thread, threads): (usize, usize),
    worker: &(impl Fn(WorkerId, Channel, RunControl) -> W + Sync),
    control: &RunControl,
    connected: &mpsc::Sender<Result<()>>,
) -> Result<()>
where
    W: Future<Output = Result<()>> + Send + 'static,
{
    let runtime = Builder::new_current_thread()
        .enable_all()
        .build()
        .context("starting a runtime")?;
    runtime.block_on(async {
        let mut workers = Vec::new();
        let mut first = 0;
        for (connection, spec) in connection_specs.iter().enumerate() {
            if connection % threads == thread {
                let channel = match wire::connect_with(spec.endpoint, spec.stream_window).await {
                    Ok(channel) => channel,
                    Err(error) => {
                        // The coordinator reports the error. If it no longer receives, another thread failed first.
                        let _ = connected.send(Err(error));
                        return Ok(());
                    }
                };
                for worker_on_connection in 0..spec.workers {
                    let id = WorkerId {
                        thread,
                        worker: first + worker_on_connection,
                    };
                    let task = worker(id, channel.clone(), control.clone());
                    let endpoint = spec.endpoint;
                    let task = async move { task.await.with_context(|| endpoint.url()) };
                    workers.push((worker_on_connection, task));
                }
            }
            first += spec.workers;
        }
        // At a fixed rate, the workers take turns in this order. Interleave them, so that the connections do too.
        workers.sort_by_key(|(worker_on_connection, _)| *worker_on_connection);
        let mut tasks: JoinSet<_> = workers.into_iter().map(|(_, task)| task).collect();
        let _ = connected.send(Ok(()));
        let finished = async {
            control.finished().await;
            let grace_period = match control.is_cancelled() {
                true => CANCEL_TIMEOUT,
                false => STALL_TIMEOUT,
            };
            tokio::time::sleep(grace_period).await;
        };
        tokio::pin!(finished);
        loop {
            tokio::select! {
                joined = tasks.join_next() => match joined {
                    None => return Ok(()),
                    Some(joined) => joined.context("a worker panicked")??,
                },
                () = &mut finished => {
                    ensure!(
                        control.is_cancelled(),
                        "{} requests got no response within {STALL_TIMEOUT:?}",
                        tasks.len()
                    );
                    return Ok(());
                }
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::ConnectionSpec;
    use crate::wire::Endpoint;

    #[test]
    fn connections_are_assigned_round_robin() {
        let members = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let members = members.map(Endpoint::from);
        let connection_specs = ConnectionSpec::round_robin(&members, [5, 6, 7, 8]);
        let connection_specs = connection_specs
            .iter()
            .map(|spec| (spec.endpoint.address.port(), spec.workers));
        assert_eq!(
            connection_specs.collect::<Vec<_>>(),
            [(1, 5), (2, 6), (3, 7), (1, 8)]
        );
    }
}
