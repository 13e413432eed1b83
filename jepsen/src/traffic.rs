//! The tasks that use the cluster during a run: clients, probes, and observers that poll each member's status.

use std::sync::Arc;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::connection::Connection;
use super::history::{Outcome, Status};
use super::model::Op;
use super::watch;
use super::workload::Workload;
use super::world::World;

/// How often observers poll a member's status.
const STATUS_INTERVAL: Duration = Duration::from_millis(200);
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// The minimum delay after a failed operation, since requests to a member that is down fail immediately.
const FAILURE_BACKOFF: Duration = Duration::from_millis(20);

/// Runs a client that is pinned to one member and sends one request at a time at a fixed rate.
pub(crate) async fn client(
    world: Arc<World>,
    workload: Arc<Workload>,
    node: usize,
    interval: Duration,
    mut rng: ChaCha8Rng,
) {
    let mut connection = Connection::new(world.endpoints[node].clone(), world.timeout);
    let mut process = world.new_process();
    // Stagger the start of the clients.
    let mut next = Instant::now() + interval.mul_f64(rng.random());
    while !world.is_stopped() {
        tokio::time::sleep_until(next).await;
        // Do not catch up on requests that a slow response delayed.
        next = (next + interval).max(Instant::now());
        let op = workload.next(world.unique(), &mut rng);
        let operation = world.invoke(&mut connection, process, node, op).await;
        workload.observe(&operation);
        match operation.outcome {
            Outcome::Ok => {}
            Outcome::Failed => next = next.max(Instant::now() + FAILURE_BACKOFF),
            Outcome::Indeterminate => process = world.new_process(),
        }
    }
}

/// Sends open-loop writes until one is acknowledged. This measures unavailability, which clients that wait for a lost
/// request would hide. Values are at least `value_bytes` long. Returns whether a write was acknowledged.
pub(crate) async fn probe(
    world: Arc<World>,
    nodes: Vec<usize>,
    value_bytes: usize,
    timeout: Duration,
) -> bool {
    const INTERVAL: Duration = Duration::from_millis(20);
    const MAX_IN_FLIGHT: usize = 150;
    let until = Instant::now() + timeout;
    let mut in_flight: JoinSet<bool> = JoinSet::new();
    while Instant::now() < until && !world.is_stopped() {
        for &node in &nodes {
            if in_flight.len() >= MAX_IN_FLIGHT {
                break;
            }
            let world = Arc::clone(&world);
            in_flight.spawn(async move {
                let process = world.new_process();
                let mut connection = Connection::new(world.endpoints[node].clone(), world.timeout);
                let op = Op::Put {
                    key: format!("probe/{node}"),
                    value: format!("{:.<value_bytes$}", world.unique()),
                    previous: false,
                    lease: 0,
                };
                let operation = world.invoke(&mut connection, process, node, op).await;
                operation.outcome == Outcome::Ok
            });
        }
        tokio::time::sleep(INTERVAL).await;
        while let Some(response) = in_flight.try_join_next() {
            if matches!(response, Ok(true)) {
                // Let the requests in flight finish, so that they are recorded.
                in_flight.detach_all();
                return true;
            }
        }
    }
    in_flight.detach_all();
    false
}

/// Sends open-loop linearizable reads for `duration`, to record how members without a quorum respond.
pub(crate) async fn probe_reads(world: Arc<World>, nodes: Vec<usize>, duration: Duration) {
    const INTERVAL: Duration = Duration::from_millis(150);
    let until = Instant::now() + duration;
    while Instant::now() < until && !world.is_stopped() {
        for &node in &nodes {
            let world = Arc::clone(&world);
            tokio::spawn(async move {
                let process = world.new_process();
                let mut connection = Connection::new(world.endpoints[node].clone(), world.timeout);
                let op = Op::Get {
                    key: format!("probe/{node}"),
                    serializable: false,
                };
                world.invoke(&mut connection, process, node, op).await;
            });
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Polls the status of one member.
pub(crate) async fn observer(world: Arc<World>, node: usize) {
    let mut connection = Connection::new(world.endpoints[node].clone(), STATUS_TIMEOUT);
    loop {
        if let Some(status) = status(&world, &mut connection, node).await {
            world.observe(status);
        }
        tokio::time::sleep(STATUS_INTERVAL).await;
    }
}

async fn status(world: &World, connection: &mut Connection, node: usize) -> Option<Status> {
    let client = connection.client().await.ok()?;
    let incarnation = world.incarnation(node);
    let response = client.status().await.ok()?;
    if world.incarnation(node) != incarnation {
        return None;
    }
    Some(Status {
        incarnation,
        time: world.now(),
        node,
        member: response.member_id,
        leader: response.leader,
        term: response.raft_term,
        revision: response.revision,
    })
}

/// Queries all members, and returns the status of the one that claims leadership in the highest term.
pub(crate) async fn leader(world: &Arc<World>) -> Option<Status> {
    let mut in_flight = JoinSet::new();
    for node in world.members() {
        let world = Arc::clone(world);
        in_flight.spawn(async move {
            let mut connection = Connection::new(world.endpoints[node].clone(), STATUS_TIMEOUT);
            let status = status(&world, &mut connection, node).await?;
            world.observe(status);
            Some(status)
        });
    }
    let mut newest: Option<Status> = None;
    while let Some(response) = in_flight.join_next().await {
        let Ok(Some(status)) = response else { continue };
        if status.leads() && newest.is_none_or(|newest| newest.term < status.term) {
            newest = Some(status);
        }
    }
    newest
}

/// Starts `clients` clients per member, which together send `rate` requests per second until [`World::end`].
pub(crate) fn start_clients(
    world: &Arc<World>,
    workload: &Arc<Workload>,
    clients: usize,
    rate: f64,
    rng: &mut ChaCha8Rng,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    let members = world.members();
    let count = u32::try_from(members.len() * clients).unwrap_or(u32::MAX);
    let interval = Duration::from_secs_f64(f64::from(count) / rate);
    for &node in members.iter().cycle().take(members.len() * clients) {
        let rng = ChaCha8Rng::seed_from_u64(rng.random());
        let (world, workload) = (Arc::clone(world), Arc::clone(workload));
        tasks.spawn(client(world, workload, node, interval, rng));
    }
    tasks
}

/// Starts a recorder and an observer for each member. They run until the set is dropped.
pub(crate) fn start_observers(world: &Arc<World>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for node in world.members() {
        tasks.spawn(observer(Arc::clone(world), node));
        tasks.spawn(watch::recorder(Arc::clone(world), node));
    }
    tasks
}
