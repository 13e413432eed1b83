//! Flow control: a user who overloads the server is queued and then gets 429, while other users are unaffected.
//!
//! FlowSchemas assign each request to a *flow*, which is usually that of its user: a few seats for each request class, and
//! a short queue. Flows belong to *priority levels*, each with its own concurrency limit. Tenants therefore cannot starve
//! kubelets and controllers, and no one can starve administrators.

pub(crate) mod decode_budget;
pub(crate) mod pacer;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::poll_immediate;
use holdfast_machinery::auth::{
    ANONYMOUS_USER, Attributes, MASTERS_GROUP, UserInfo, split_service_account_username,
};
use holdfast_machinery::flowcontrol::{FlowSchemas, PriorityLevel};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_net::body::Body;
use holdfast_net::offload::Offload;
use http_body::Body as _;
use http_body_util::{BodyExt as _, Full};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use self::decode_budget::DecodeBudget;
use self::pacer::{CHEAP_WITH_SEAT, Pacer};

/// The concurrent reads and writes that each share of a priority level allows. Established watches do not count.
const SEATS_PER_SHARE: [usize; 2] = [20, 10];

/// The shares of the exempt level, and of requests that no FlowSchema matches.
const DEFAULT_SHARES: usize = 20;

/// How many streams to kubelets, pods and extension API servers a flow may have open.
const STREAMS_PER_FLOW: usize = 1024;

/// How many watches a flow may have open, such as those of a DaemonSet on thousands of nodes. One with a long selector
/// counts as several.
const WATCHES_PER_FLOW: usize = 32_768;
const WATCH_QUERY_UNIT_BYTES: usize = 256;

/// How many requests with a large body run concurrently, each on a dedicated thread.
pub(crate) const MAX_CONCURRENT_LARGE_REQUESTS: usize = 2;

/// The seats of a flow for each [`RequestClass`]. Gets and writes mostly wait for the leader and the disk, while lists
/// use the CPU. Large writes run on a few threads, of which a flow gets one. A deletecollection holds a whole list.
const SEATS_PER_FLOW: [usize; 5] = [2, 64, 32, 1, 2];

/// How many KiB of large responses the clients of a flow may leave unread. Watch events have a second budget of this
/// size.
const MAX_UNREAD_KIB: usize = 64 * 1024;

/// A flow whose unread responses, large or small, have this size in their final form gets no more seats.
const MAX_UNSENT_BYTES: usize = 128 << 20;

/// The default number of executing and queued requests of a flow, and its bounds. Each 64 KiB of a body count as one more
/// request, so the minimum fits the largest body.
const DEFAULT_QUEUE_LENGTH: usize = 256;
const QUEUE_LENGTHS: [usize; 2] = [64, 65_536];
const WEIGHT_UNIT_BYTES: usize = 64 * 1024;

/// How long a request may wait for a seat.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// Rejections are delayed. Otherwise a client that retries immediately would get a larger share of the server than
/// before.
const REJECT_DELAY: Duration = Duration::from_millis(250);

/// How many requests may wait outside of any queue: for their authentication, and as many for their rejection.
/// A quarter as many of one tenant may wait for their authorization.
const MAX_UNQUEUED: usize = 4096;

/// How many deletes of the built-in controllers may wait for the same webhooks. Upstream has as many GC workers.
const CONTROLLER_SEATS: usize = 20;

/// Idle flows are evicted when there are more flows than this.
const MAX_FLOWS: usize = 8192;

/// The kind of work that a request causes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestClass {
    List,
    Get,
    Write,
    LargeWrite,
    DeleteCollection,
}

/// The flow that a request belongs to.
pub(crate) struct FlowId {
    name: String,
    level: PriorityLevel,
}

impl FlowId {
    /// Classifies a request. Returns `None` if it is exempt, which an administrator's always is.
    pub(crate) fn classify(
        schemas: &FlowSchemas,
        user: &UserInfo,
        attrs: &Attributes<'_>,
        peer_ip: IpAddr,
    ) -> Option<Self> {
        if user.is_in_group(MASTERS_GROUP) {
            return None;
        }
        let (schema, distinguisher, mut level) = match schemas.classify(user, attrs) {
            Some(schema) => (&*schema.name, &*schema.distinguisher, schema.level.clone()?),
            None => (
                "",
                "ByUser",
                PriorityLevel {
                    name: String::new(),
                    shares: DEFAULT_SHARES,
                    queue_length: Some(DEFAULT_QUEUE_LENGTH),
                },
            ),
        };
        let name = match distinguisher {
            // Anyone can send these requests, so they do not compete with those of users.
            _ if user.name == ANONYMOUS_USER => {
                level.name += "/anonymous";
                format!("{schema}//{peer_ip}")
            }
            "ByUser" => format!("{schema}/{}", tenant(user)),
            "ByNamespace" => format!("{schema}/{}", attrs.namespace),
            _ => schema.to_owned(),
        };
        Some(Self { name, level })
    }
}

/// Returns the name that a user's limits apply to. A tenant can create any number of service accounts, so those of a
/// namespace share one.
pub(crate) fn tenant(user: &UserInfo) -> &str {
    match split_service_account_username(&user.name) {
        Some((namespace, account)) if namespace != "kube-system" => {
            &user.name[..user.name.len() - account.len()]
        }
        _ => &user.name,
    }
}

/// The seats of a priority level, for reads and for writes. A change of its configuration replaces it.
struct Level {
    configuration: PriorityLevel,
    seats: [Arc<Semaphore>; 2],
}

struct Flow {
    level: Arc<Level>,
    streams: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    queue: Arc<Semaphore>,
    seats: [Arc<Semaphore>; 5],
    response_budget: Arc<Semaphore>,
    event_budget: Arc<Semaphore>,
    unsent_bytes: AtomicUsize,
    pacer: Pacer,
}

/// Limits the bytes that a user's clients have not read yet, so that they cannot exhaust memory. The default value is
/// unlimited.
#[derive(Clone, Default)]
pub(crate) struct ResponseBudget(Option<Arc<Flow>>);

/// A part of a [`ResponseBudget`]. It is released when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct BudgetPermit {
    _permit: Arc<OwnedSemaphorePermit>,
}

impl ResponseBudget {
    /// Waits until the budget can hold a response. Small responses do not wait.
    pub(crate) async fn reserve(&self, bytes: usize) -> Option<BudgetPermit> {
        let flow = self.0.as_ref().filter(|_| bytes >= WEIGHT_UNIT_BYTES)?;
        let permit = flow.response_budget.clone().acquire_many_owned(kib(bytes));
        let _permit = Arc::new(Box::pin(permit).await.ok()?);
        Some(BudgetPermit { _permit })
    }

    /// Counts a body that is complete in memory until the connection has sent it.
    pub(crate) fn count_unsent(self, body: Body) -> Body {
        let Some(flow) = self
            .0
            .filter(|_| body.size_hint().exact().is_some_and(|size| size > 0))
        else {
            return body;
        };
        let bytes = body
            .collect()
            .now_or_never()
            .and_then(Result::ok)
            .expect("a body of a known size is in memory")
            .to_bytes();
        flow.unsent_bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        Body::Other(Box::pin(Full::new(Bytes::from_owner(Unsent(bytes, flow)))))
    }

    /// Returns the permit for one more watch, which is not needed if the request is exempt.
    pub(crate) fn watch_permit(
        &self,
        query_bytes: usize,
    ) -> Result<Option<OwnedSemaphorePermit>, Status> {
        let weight = u32::try_from(1 + query_bytes / WATCH_QUERY_UNIT_BYTES).unwrap_or(u32::MAX);
        let permit = self
            .0
            .as_ref()
            .map(|flow| flow.watches.clone().try_acquire_many_owned(weight));
        permit.transpose().map_err(|_| too_many_requests())
    }

    /// Returns the time slice that the watches of the flow share.
    pub(crate) fn pacer(&self) -> Pacer {
        self.0
            .as_ref()
            .map_or_else(Pacer::default, |flow| flow.pacer.clone())
    }

    /// Charges watch events until they are sent. Returns `None` if the budget is exhausted: the events are already in
    /// memory, so waiting would not help. `behind` is the size of those that wait behind them.
    pub(crate) fn try_reserve_events(&self, bytes: Bytes, behind: usize) -> Option<Bytes> {
        let Some(flow) = &self.0 else {
            return Some(bytes);
        };
        let permit = flow
            .event_budget
            .clone()
            .try_acquire_many_owned(kib(bytes.len() + behind));
        Some(Bytes::from_owner(BytesWithPermit(bytes, permit.ok()?)))
    }
}

/// Returns how many requests one with a body of this size counts as.
fn weight(bytes: usize) -> u32 {
    u32::try_from(1 + bytes / WEIGHT_UNIT_BYTES).unwrap_or(u32::MAX)
}

fn kib(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(1024).min(MAX_UNREAD_KIB)).unwrap_or(u32::MAX)
}

impl BudgetPermit {
    /// Returns the same bytes, which hold the permit until the connection has sent them.
    pub(crate) fn hold(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(BytesWithPermit(bytes, self.clone()))
    }
}

struct Unsent(Bytes, Arc<Flow>);

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.1
            .unsent_bytes
            .fetch_sub(self.0.len(), Ordering::Relaxed);
    }
}

struct BytesWithPermit<T>(Bytes, T);

impl<T> AsRef<[u8]> for BytesWithPermit<T> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Seat<'_> {
    /// Runs the request within the time slice of its flow.
    pub(crate) async fn run<F: Future>(&self, request: Pin<&mut F>) -> F::Output {
        match &self.flow_permits {
            Some((flow, _)) => {
                // The requests that have already arrived now find this seat taken, even if this one never waits.
                tokio::task::yield_now().await;
                flow.pacer.run(CHEAP_WITH_SEAT, request).await
            }
            None => request.await,
        }
    }

    pub(crate) fn response_budget(&self) -> ResponseBudget {
        ResponseBudget(self.flow_permits.as_ref().map(|(flow, ..)| flow.clone()))
    }
}

/// The state of all priority levels and flows.
pub(crate) struct FlowControl {
    /// The seats of exempt requests, for reads and for writes, and the queue that they share.
    exempt_seats: [Semaphore; 2],
    exempt_queue: Semaphore,
    authenticating: Semaphore,
    /// Shared by the tenants whose names have the same hash.
    authorizing: [Semaphore; 16],
    authorizing_anonymous: Semaphore,
    hasher: RandomState,
    rejected: Semaphore,
    levels: Mutex<HashMap<String, Arc<Level>>>,
    flows: Mutex<HashMap<String, Arc<Flow>>>,
}

/// Separate limits for the requests that wait for the same admission webhooks. If one of those hangs, or calls the API
/// back, the other requests still get their seats, threads and memory.
pub(crate) struct Bulkhead {
    pub(crate) flow_control: FlowControl,
    pub(crate) large_requests: Offload,
    pub(crate) decode_budget: DecodeBudget,
    /// Limits the concurrent deletes of the built-in controllers.
    pub(crate) controller_seats: Semaphore,
}

impl Default for Bulkhead {
    fn default() -> Self {
        Self {
            flow_control: FlowControl::default(),
            large_requests: Offload::new(MAX_CONCURRENT_LARGE_REQUESTS),
            decode_budget: DecodeBudget::default(),
            controller_seats: Semaphore::new(CONTROLLER_SEATS),
        }
    }
}

/// Allows a request to execute until it is dropped.
pub(crate) struct Seat<'a> {
    _permit: Option<SemaphorePermit<'a>>,
    /// The flow, with the permits of its queue, its seats and its priority level.
    flow_permits: Option<(Arc<Flow>, [OwnedSemaphorePermit; 3])>,
}

impl Default for FlowControl {
    fn default() -> Self {
        Self {
            exempt_seats: SEATS_PER_SHARE.map(|seats| Semaphore::new(seats * DEFAULT_SHARES)),
            exempt_queue: Semaphore::new(8 * DEFAULT_QUEUE_LENGTH),
            authenticating: Semaphore::new(MAX_UNQUEUED),
            authorizing: std::array::from_fn(|_| Semaphore::new(MAX_UNQUEUED / 4)),
            authorizing_anonymous: Semaphore::new(MAX_UNQUEUED / 4),
            hasher: RandomState::new(),
            rejected: Semaphore::new(MAX_UNQUEUED),
            levels: Mutex::default(),
            flows: Mutex::default(),
        }
    }
}

impl FlowControl {
    /// Runs the steps of a request before its flow is known. Fails if they have to wait, and too many others do.
    pub(crate) async fn run_unclassified<T>(
        &self,
        user: Option<&UserInfo>,
        mut steps: Pin<&mut impl Future<Output = Result<T, Status>>>,
    ) -> Result<T, Status> {
        if let Some(result) = poll_immediate(steps.as_mut()).await {
            return result;
        }
        let _seat = try_seat(match user {
            Some(user) if user.name == ANONYMOUS_USER => &self.authorizing_anonymous,
            Some(user) => {
                &self.authorizing[usize::from(self.hasher.hash_one(tenant(user)).to_le_bytes()[0])
                    % self.authorizing.len()]
            }
            None => &self.authenticating,
        })?;
        steps.await
    }

    /// Waits for a seat for a request with a body of `bytes` bytes.
    pub(crate) async fn seat(
        &self,
        id: Option<FlowId>,
        class: RequestClass,
        bytes: usize,
    ) -> Result<Seat<'_>, Status> {
        let access = usize::from(matches!(
            class,
            RequestClass::Write | RequestClass::LargeWrite | RequestClass::DeleteCollection
        ));
        let weight = weight(bytes);
        let Some(id) = id else {
            return match try_seat(&self.exempt_seats[access]) {
                Ok(seat) => Ok(seat),
                Err(_) => Box::pin(self.wait_as_exempt(&self.exempt_seats[access], weight)).await,
            };
        };
        let flow = self.flow(id);
        let (seats, level_seats) = (&flow.seats[class as usize], &flow.level.seats[access]);
        let queued = flow.queue.clone().try_acquire_many_owned(weight).ok();
        // Most requests need not wait, and then need no timer.
        let immediate = seats
            .clone()
            .try_acquire_owned()
            .ok()
            .zip(level_seats.clone().try_acquire_owned().ok());
        let PriorityLevel {
            shares,
            queue_length,
            ..
        } = flow.level.configuration;
        let Some(queued) =
            queued.filter(|_| immediate.is_some() || queue_length.is_some() && shares > 0)
        else {
            drop(immediate);
            // A large body would stay in memory meanwhile.
            if weight == 1
                && let Ok(_permit) = self.rejected.try_acquire()
            {
                sleep(REJECT_DELAY).await;
            }
            return Err(too_many_requests());
        };
        let acquire = async {
            Some((
                seats.clone().acquire_owned().await.ok()?,
                level_seats.clone().acquire_owned().await.ok()?,
            ))
        };
        let (seat, level_seat) = match immediate {
            Some(both) => both,
            None => Box::pin(timeout(QUEUE_TIMEOUT, acquire))
                .await
                .ok()
                .flatten()
                .ok_or_else(too_many_requests)?,
        };
        if flow.unsent_bytes.load(Ordering::Relaxed) > MAX_UNSENT_BYTES {
            return Err(too_many_requests());
        }
        Ok(Seat {
            _permit: None,
            flow_permits: Some((flow.clone(), [queued, seat, level_seat])),
        })
    }

    /// Returns the permit for a stream to another server, which is not needed if the request is exempt.
    pub(crate) fn stream_permit(
        &self,
        id: Option<FlowId>,
        body_bytes: usize,
    ) -> Result<Option<OwnedSemaphorePermit>, Status> {
        let acquire = |id| {
            self.flow(id)
                .streams
                .clone()
                .try_acquire_many_owned(weight(body_bytes))
        };
        id.map(acquire).transpose().map_err(|_| too_many_requests())
    }

    /// Returns the time slice of a flow, for work that takes no seat.
    pub(crate) fn pacer(&self, id: Option<FlowId>) -> Pacer {
        id.map_or_else(Pacer::default, |id| self.flow(id).pacer.clone())
    }

    /// Queues an exempt request. kube-apiserver never rejects these, and controllers send hundreds of
    /// concurrent writes.
    async fn wait_as_exempt<'a>(
        &self,
        level_seats: &'a Semaphore,
        weight: u32,
    ) -> Result<Seat<'a>, Status> {
        let _queued = self
            .exempt_queue
            .try_acquire_many(weight)
            .map_err(|_| too_many_requests())?;
        let level_permit = timeout(QUEUE_TIMEOUT, level_seats.acquire())
            .await
            .ok()
            .and_then(Result::ok);
        Ok(Seat {
            _permit: Some(level_permit.ok_or_else(too_many_requests)?),
            flow_permits: None,
        })
    }

    fn level(&self, configuration: PriorityLevel) -> Arc<Level> {
        let mut levels = self.levels.lock();
        if let Some(level) = levels
            .get(&configuration.name)
            .filter(|level| level.configuration == configuration)
        {
            return level.clone();
        }
        levels.retain(|_, level| Arc::strong_count(level) > 1);
        let seats = |per_share: usize| {
            Arc::new(Semaphore::new(
                per_share
                    .saturating_mul(configuration.shares)
                    .min(Semaphore::MAX_PERMITS),
            ))
        };
        let level = Arc::new(Level {
            seats: SEATS_PER_SHARE.map(seats),
            configuration,
        });
        levels.insert(level.configuration.name.clone(), level.clone());
        level
    }

    fn flow(&self, FlowId { name, level }: FlowId) -> Arc<Flow> {
        let mut flows = self.flows.lock();
        if let Some(flow) = flows
            .get(&name)
            .filter(|flow| flow.level.configuration == level)
        {
            return flow.clone();
        }
        if flows.len() >= MAX_FLOWS && flows.len().is_multiple_of(MAX_FLOWS) {
            flows.retain(|_, flow| {
                Arc::strong_count(flow) > 1
                    || Arc::strong_count(&flow.response_budget) > 1
                    || Arc::strong_count(&flow.streams) > 1
            });
        }
        let queue_length = level.queue_length.unwrap_or(DEFAULT_QUEUE_LENGTH);
        let flow = Arc::new(Flow {
            level: self.level(level),
            streams: Arc::new(Semaphore::new(STREAMS_PER_FLOW)),
            watches: Arc::new(Semaphore::new(WATCHES_PER_FLOW)),
            queue: Arc::new(Semaphore::new(
                queue_length.clamp(QUEUE_LENGTHS[0], QUEUE_LENGTHS[1]),
            )),
            seats: SEATS_PER_FLOW.map(|seats| Arc::new(Semaphore::new(seats))),
            response_budget: Arc::new(Semaphore::new(MAX_UNREAD_KIB)),
            unsent_bytes: AtomicUsize::new(0),
            pacer: Pacer::default(),
            event_budget: Arc::new(Semaphore::new(MAX_UNREAD_KIB)),
        });
        flows.insert(name, flow.clone());
        flow
    }
}

/// Takes a seat from a semaphore, or fails with 429 if none is free.
pub(crate) fn try_seat(level_seats: &Semaphore) -> Result<Seat<'_>, Status> {
    let level_permit = level_seats.try_acquire().map_err(|_| too_many_requests())?;
    Ok(Seat {
        _permit: Some(level_permit),
        flow_permits: None,
    })
}

fn too_many_requests() -> Status {
    Status::new(
        Reason::TooManyRequests,
        "too many requests, please try again later",
    )
    .with_retry_after(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flow_of(user: &UserInfo) -> Option<FlowId> {
        FlowId::classify(
            &FlowSchemas::default(),
            user,
            &Attributes::default(),
            [127, 0, 0, 1].into(),
        )
    }

    #[tokio::test]
    async fn service_accounts_of_a_namespace_share_a_queue_and_do_not_block_others() {
        let (flow_control, other) = (
            FlowControl::default(),
            UserInfo::for_service_account("b", "u"),
        );
        let users: Vec<_> = (0..=DEFAULT_QUEUE_LENGTH)
            .map(|number| UserInfo::for_service_account("a", &format!("u{number}")))
            .collect();
        let list = |user| Box::pin(flow_control.seat(flow_of(user), RequestClass::List, 0));
        let mut requested: Vec<_> = users[1..].iter().map(list).collect();
        // Without `unconstrained`, tokio's cooperative budget would make the polls return `Pending`.
        let mut poll = |item: &mut _| tokio::task::unconstrained(item).now_or_never();
        let running: Vec<_> = requested.iter_mut().filter_map(&mut poll).collect();
        assert_eq!(running.len(), SEATS_PER_FLOW[0]);
        assert_eq!(
            list(&users[0]).await.err().unwrap().reason,
            Reason::TooManyRequests
        );
        assert!(list(&other).now_or_never().unwrap().is_ok());
        drop(running);
        assert!(requested.swap_remove(SEATS_PER_FLOW[0]).await.is_ok());
    }

    #[tokio::test]
    async fn administrator_waits_for_a_seat_unless_the_queue_is_full() {
        let (flow_control, user) = (FlowControl::default(), UserInfo::new("a", &[MASTERS_GROUP]));
        let write = |bytes| Box::pin(flow_control.seat(flow_of(&user), RequestClass::Write, bytes));
        let mut running: Vec<_> = (0..SEATS_PER_SHARE[1] * DEFAULT_SHARES)
            .filter_map(|_| write(0).now_or_never())
            .collect();
        let mut waiting = write((8 * DEFAULT_QUEUE_LENGTH - 1) * WEIGHT_UNIT_BYTES);
        assert!((&mut waiting).now_or_never().is_none());
        assert!(write(0).await.is_err());
        running.pop();
        assert!(waiting.await.is_ok());
    }

    #[tokio::test]
    async fn a_user_has_one_large_write_and_limits_for_watches_and_unread_events() {
        let (flow_control, user) = (
            FlowControl::default(),
            UserInfo::for_service_account("a", "u"),
        );
        let write = || {
            Box::pin(flow_control.seat(flow_of(&user), RequestClass::LargeWrite, WEIGHT_UNIT_BYTES))
        };
        let seat = write().await.unwrap();
        assert!(write().now_or_never().is_none());
        let (budget, event) = (seat.response_budget(), Bytes::from(vec![0; 1 << 20]));
        let mut existing: Vec<_> = (0..100)
            .map_while(|_| budget.try_reserve_events(event.clone(), 0))
            .collect();
        assert_eq!(existing.len(), 64);
        existing.pop();
        assert!(budget.try_reserve_events(event, 0).is_some());
        let watches: Vec<_> = std::iter::from_fn(|| budget.watch_permit(65_535).ok()).collect();
        assert_eq!(watches.len(), 128);
    }

    #[test]
    fn only_a_limited_number_of_requests_wait_for_authentication() {
        let flow_control = &FlowControl::default();
        let wait = || {
            Box::pin(async {
                flow_control
                    .run_unclassified::<()>(None, std::pin::pin!(std::future::pending()))
                    .await
            })
        };
        let mut waiting: Vec<_> = (0..MAX_UNQUEUED).map(|_| wait()).collect();
        assert!(
            waiting
                .iter_mut()
                .all(|request| request.now_or_never().is_none())
        );
        assert!(wait().now_or_never().unwrap().is_err());
        for name in ["system:node:a", ANONYMOUS_USER] {
            let user = UserInfo {
                name: name.into(),
                ..UserInfo::default()
            };
            let barrier = std::pin::pin!(std::future::pending());
            let authorization = flow_control.run_unclassified::<()>(Some(&user), barrier);
            assert!(authorization.now_or_never().is_none());
        }
        let cached = std::pin::pin!(async { Ok(()) });
        assert!(
            flow_control
                .run_unclassified(None, cached)
                .now_or_never()
                .unwrap()
                .is_ok()
        );
    }
}
