//! Watch clients. Each member has a recorder, which watches all keys. The `watch` workload adds many persistent
//! watchers, and churn clients, which create and cancel random watchers and sometimes stop reading.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::stream::{ResumePoint, Stream};
use crate::history::WatchSpec;
use crate::world::World;

/// The delay before a stream is reopened.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// How often persistent watchers request a progress notification.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(700);
/// The mean interval between the actions of a churn client.
const CHURN_INTERVAL: Duration = Duration::from_millis(150);
/// Streams with persistent watchers, per member.
const PERSISTENT_STREAMS: usize = 2;
const WATCHERS_PER_STREAM: usize = 16;
const CHURN_CLIENTS: usize = 4;
/// Maximum number of concurrent watchers per churn client.
const MAX_CHURN_WATCHERS: usize = 8;
/// Flow-control windows in bytes. With the smallest, a slow client soon applies backpressure to the server.
const WINDOWS: [u32; 3] = [16 << 10, 64 << 10, 4 << 20];
const WINDOW: u32 = 4 << 20;

/// Watches all keys on one member from the first revision, and resumes when the stream breaks.
pub(crate) async fn recorder(world: Arc<World>, node: usize) {
    let synced_revision = Arc::clone(&world.recorders[node]);
    watch_forever(world, node, vec![WatchSpec::everything(1)], synced_revision).await;
}

/// Starts the persistent watchers, which run until the set is dropped, and the churn clients, which stop with the run.
pub(crate) fn start_watch_clients(world: &Arc<World>, rng: &mut ChaCha8Rng) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for node in world.members() {
        for stream in 0..PERSISTENT_STREAMS {
            let mut spec = vec![WatchSpec::prefix("w/"); WATCHERS_PER_STREAM];
            spec[0] = WatchSpec {
                start: 0,
                ..WatchSpec::everything(0)
            };
            for watcher in spec.iter_mut().skip(1).step_by(3) {
                watcher.previous = stream == 0;
                watcher.progress = true;
            }
            let synced_revision = Arc::new(AtomicI64::new(0));
            world
                .persistent_watchers
                .lock()
                .push(Arc::clone(&synced_revision));
            tasks.spawn(watch_forever(
                Arc::clone(world),
                node,
                spec,
                synced_revision,
            ));
        }
        for _ in 0..CHURN_CLIENTS {
            let rng = ChaCha8Rng::seed_from_u64(rng.random());
            tasks.spawn(churn_client(Arc::clone(world), node, rng));
        }
    }
    tasks
}

/// Keeps these watchers open on one stream to one member. Stores the revision that all have reached in
/// `synced_revision`.
async fn watch_forever(
    world: Arc<World>,
    node: usize,
    spec: Vec<WatchSpec>,
    synced_revision: Arc<AtomicI64>,
) {
    let mut next: Vec<(WatchSpec, Option<usize>)> =
        spec.into_iter().map(|spec| (spec, None)).collect();
    loop {
        if let Ok(mut stream) = Stream::open(&world, node, WINDOW).await {
            let _ = watch_until_error(&mut stream, &mut next, &synced_revision).await;
            next.extend(stream.end().into_iter().map(resume));
        }
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

fn resume(resume_point: ResumePoint) -> (WatchSpec, Option<usize>) {
    (resume_point.spec, Some(resume_point.number))
}

/// Watches until the stream breaks.
async fn watch_until_error(
    stream: &mut Stream,
    next: &mut Vec<(WatchSpec, Option<usize>)>,
    synced_revision: &AtomicI64,
) -> anyhow::Result<()> {
    let mut next_progress = Instant::now() + PROGRESS_INTERVAL;
    loop {
        while let Some((spec, resumes)) = next.last().cloned() {
            stream.watch(spec, resumes, true)?;
            next.pop();
        }
        tokio::select! {
            result = stream.next() => result?,
            () = tokio::time::sleep_until(next_progress) => {
                stream.request_progress()?;
                next_progress = Instant::now() + PROGRESS_INTERVAL;
            }
        }
        next.extend(stream.take_compacted().into_iter().map(resume));
        if let Some(revision) = stream.synced_revision() {
            synced_revision.fetch_max(revision, Ordering::Relaxed);
        }
    }
}

/// Opens one stream after another, mostly to its home member. Resumes some watchers of each stream on the next.
async fn churn_client(world: Arc<World>, home: usize, mut rng: ChaCha8Rng) {
    let mut carried: Vec<ResumePoint> = Vec::new();
    while !world.is_stopped() {
        let members = world.members();
        let node = match rng.random_range(0..3) {
            0 => members[rng.random_range(0..members.len())],
            _ => home,
        };
        let window = WINDOWS[rng.random_range(0..WINDOWS.len())];
        if let Ok(mut stream) = Stream::open(&world, node, window).await {
            // Watchers that could not be resumed are dropped, since they are not persistent.
            let _ = churn(&world, &mut stream, std::mem::take(&mut carried), &mut rng).await;
            carried = stream.end();
            let kept = rng.random_range(0..=MAX_CHURN_WATCHERS);
            carried.truncate(kept);
        }
        tokio::time::sleep(RECONNECT_DELAY).await;
    }
}

async fn churn(
    world: &World,
    stream: &mut Stream,
    carried: Vec<ResumePoint>,
    rng: &mut ChaCha8Rng,
) -> anyhow::Result<()> {
    for resume_point in carried {
        stream.watch(resume_point.spec, Some(resume_point.number), false)?;
    }
    let duration_ms = rng.random_range(200..8_000);
    let until = Instant::now() + Duration::from_millis(duration_ms);
    let mut next_action = Instant::now();
    while Instant::now() < until && !world.is_stopped() {
        tokio::select! {
            result = stream.next() => result?,
            () = tokio::time::sleep_until(next_action) => {
                next_action = Instant::now() + CHURN_INTERVAL.mul_f64(rng.random_range(0.0..2.0));
                random_action(world, stream, rng).await?;
            }
        }
    }
    Ok(())
}

async fn random_action(
    world: &World,
    stream: &mut Stream,
    rng: &mut ChaCha8Rng,
) -> anyhow::Result<()> {
    match rng.random_range(0..20) {
        0..8 if stream.watchers() < MAX_CHURN_WATCHERS => {
            let spec = WatchSpec::random(world.newest(), world.compacted(), rng);
            stream.watch(spec, None, false)
        }
        8..10 => stream.cancel(rng.random_range(0..MAX_CHURN_WATCHERS)),
        10..18 => stream.request_progress(),
        18 => {
            // Stop reading for a while, to act as a slow consumer.
            tokio::time::sleep(Duration::from_millis(rng.random_range(100..2_500))).await;
            Ok(())
        }
        _ => Ok(()),
    }
}
