//! Shares the server among its users: one who floods it waits and gets 429, and the others go on.
//!
//! Each user has a *flow*: a few seats for each sort of request, and a short queue. Flows belong to *levels*, each with places
//! of its own. So tenants cannot crowd out kubelets and controllers, and nobody can crowd out administrators.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::auth::{ANONYMOUS, MASTERS, User, account_of};
use holdfast_machinery::meta::status::{Reason, Status};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

/// How many reads and writes of a level run at the same time, not counting watches that have begun.
const READS: usize = 400;
const WRITES: usize = 200;

/// How many requests of each [`Sort`] a flow runs at the same time. Gets and writes mostly wait, for the leader and the
/// disk, and lists compute. Large writes run on a few threads, of which a flow gets one.
const SEATS: [usize; 4] = [2, 64, 32, 1];

/// How many KiB may wait for the clients of a flow to read them: of long answers, and as many again of watches.
const UNREAD: usize = 64 * 1024;

/// What a response counts for if it is encoded while the client reads it.
pub(crate) const STREAMED_BYTES: usize = 4 << 20;

/// How many requests of a flow may run or wait. Each 64 KiB of a body count as one more.
const QUEUE: usize = 256;
const UNIT: usize = 64 * 1024;

/// How long a request waits for its turn.
const PATIENCE: Duration = Duration::from_secs(15);

/// A refusal waits this long. Otherwise a client that asks again at once would get more of the server than before.
const PAUSE: Duration = Duration::from_millis(250);

/// With more flows than this, the idle ones are forgotten.
const FLOWS: usize = 8192;

/// What sort of work a request is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sort {
    List,
    Get,
    Write,
    LargeWrite,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    /// `system:masters`, which has no flows, as in upstream.
    Administrators,
    /// Kubelets, and the controllers of Kubernetes.
    System,
    Users,
    Anonymous,
}

struct Flow {
    queue: Arc<Semaphore>,
    seats: [Arc<Semaphore>; 4],
    unread_answers: Arc<Semaphore>,
    unread_events: Arc<Semaphore>,
}

/// Counts what a user's clients have not read yet, so that they cannot fill the server's memory. The default counts nothing.
#[derive(Clone, Default)]
pub(crate) struct Unread(Option<Arc<Flow>>);

/// Room for unread bytes. It is free again when the last copy is dropped.
#[derive(Clone)]
pub(crate) struct Room {
    _taken: Arc<OwnedSemaphorePermit>,
}

impl Unread {
    /// Waits until there is room for an answer. Short ones need none.
    pub(crate) async fn answer(&self, bytes: usize) -> Option<Room> {
        let flow = self.0.as_ref().filter(|_| bytes >= UNIT)?;
        let taken = flow.unread_answers.clone().acquire_many_owned(kib(bytes));
        let _taken = Arc::new(Box::pin(taken).await.ok()?);
        Some(Room { _taken })
    }

    /// Counts events until they are sent. `None` if there is no room: they exist already, so waiting would not help.
    pub(crate) fn events(&self, bytes: Bytes) -> Option<Bytes> {
        let Some(flow) = &self.0 else {
            return Some(bytes);
        };
        let taken = flow
            .unread_events
            .clone()
            .try_acquire_many_owned(kib(bytes.len()));
        Some(Bytes::from_owner(Held(bytes, taken.ok()?)))
    }
}

fn kib(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(1024).min(UNREAD)).unwrap_or(u32::MAX)
}

impl Room {
    /// The same bytes, which keep the room until the connection has sent them.
    pub(crate) fn hold(&self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Held(bytes, self.clone()))
    }
}

struct Held<T>(Bytes, T);

impl<T> AsRef<[u8]> for Held<T> {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Seat<'_> {
    pub(crate) fn unread(&self) -> Unread {
        Unread(self.of_flow.as_ref().map(|(flow, ..)| flow.clone()))
    }
}

/// The places of all levels and flows.
pub(crate) struct Fairness {
    /// For reads and for writes.
    levels: [[Semaphore; 2]; 4],
    /// The queue that all administrators share.
    administrators: Semaphore,
    flows: Mutex<HashMap<String, Arc<Flow>>>,
}

/// The right to run, until it is dropped.
pub(crate) struct Seat<'a> {
    _place: SemaphorePermit<'a>,
    of_flow: Option<(Arc<Flow>, OwnedSemaphorePermit, OwnedSemaphorePermit)>,
}

impl Default for Fairness {
    fn default() -> Self {
        Self {
            levels: std::array::from_fn(|_| [Semaphore::new(READS), Semaphore::new(WRITES)]),
            administrators: Semaphore::new(8 * QUEUE),
            flows: Mutex::default(),
        }
    }
}

impl Fairness {
    /// Waits for the turn of a request with a body of so many bytes.
    pub(crate) async fn seat(
        &self,
        user: &User,
        from: IpAddr,
        sort: Sort,
        bytes: usize,
    ) -> Result<Seat<'_>, Status> {
        let address;
        let (level, name) = match account_of(&user.name) {
            _ if user.is_in(MASTERS) => (Level::Administrators, ""),
            Some(("kube-system", _)) => (Level::System, &*user.name),
            // A tenant can make any number of accounts, so those of a namespace share a flow.
            Some((_, account)) => (Level::Users, &user.name[..user.name.len() - account.len()]),
            None if user.name == ANONYMOUS => {
                address = format!("{ANONYMOUS}:{from}");
                (Level::Anonymous, &*address)
            }
            None if user.node().is_some() || user.name.starts_with("system:kube-") => {
                (Level::System, &*user.name)
            }
            None => (Level::Users, &*user.name),
        };
        let places = &self.levels[level as usize]
            [usize::from(matches!(sort, Sort::Write | Sort::LargeWrite))];
        let weight = u32::try_from(1 + bytes / UNIT).unwrap_or(u32::MAX);
        if level == Level::Administrators {
            return match take(places) {
                Ok(seat) => Ok(seat),
                Err(_) => Box::pin(self.wait_as_administrator(places, weight)).await,
            };
        }
        let flow = self.flow(name);
        let Ok(queued) = flow.queue.clone().try_acquire_many_owned(weight) else {
            sleep(PAUSE).await;
            return Err(too_many());
        };
        let seats = &flow.seats[sort as usize];
        // Most requests need not wait, and then need no timer.
        let at_once = seats
            .clone()
            .try_acquire_owned()
            .ok()
            .zip(places.try_acquire().ok());
        let turn = async {
            Some((
                seats.clone().acquire_owned().await.ok()?,
                places.acquire().await.ok()?,
            ))
        };
        let (seat, place) = match at_once {
            Some(both) => both,
            None => Box::pin(timeout(PATIENCE, turn))
                .await
                .ok()
                .flatten()
                .ok_or_else(too_many)?,
        };
        Ok(Seat {
            _place: place,
            of_flow: Some((flow.clone(), queued, seat)),
        })
    }

    /// Upstream never refuses an administrator, and controllers send hundreds of writes at once.
    async fn wait_as_administrator<'a>(
        &self,
        places: &'a Semaphore,
        weight: u32,
    ) -> Result<Seat<'a>, Status> {
        let _queued = self
            .administrators
            .try_acquire_many(weight)
            .map_err(|_| too_many())?;
        let place = timeout(PATIENCE, places.acquire())
            .await
            .ok()
            .and_then(Result::ok);
        Ok(Seat {
            _place: place.ok_or_else(too_many)?,
            of_flow: None,
        })
    }

    fn flow(&self, name: &str) -> Arc<Flow> {
        let mut flows = self.flows.lock();
        if let Some(flow) = flows.get(name) {
            return flow.clone();
        }
        if flows.len() >= FLOWS && flows.len().is_multiple_of(FLOWS) {
            flows.retain(|_, flow| {
                Arc::strong_count(flow) > 1 || Arc::strong_count(&flow.unread_answers) > 1
            });
        }
        let flow = Arc::new(Flow {
            queue: Arc::new(Semaphore::new(QUEUE)),
            seats: SEATS.map(|seats| Arc::new(Semaphore::new(seats))),
            unread_answers: Arc::new(Semaphore::new(UNREAD)),
            unread_events: Arc::new(Semaphore::new(UNREAD)),
        });
        flows.insert(name.to_owned(), flow.clone());
        flow
    }
}

/// One of some places, if one is free now.
pub(crate) fn take(places: &Semaphore) -> Result<Seat<'_>, Status> {
    let place = places.try_acquire().map_err(|_| too_many())?;
    Ok(Seat {
        _place: place,
        of_flow: None,
    })
}

fn too_many() -> Status {
    Status::new(
        Reason::TooManyRequests,
        "too many requests, please try again later",
    )
    .again_after(1)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn the_accounts_of_a_namespace_share_a_queue_and_hold_up_nobody_else() {
        let (fairness, other) = (Fairness::default(), User::of_account("b", "u"));
        let users: Vec<_> = (0..=QUEUE)
            .map(|number| User::of_account("a", &format!("u{number}")))
            .collect();
        let list =
            |user| Box::pin(fairness.seat(user, IpAddr::from([127, 0, 0, 1]), Sort::List, 0));
        let mut asked: Vec<_> = users[1..].iter().map(list).collect();
        // Without `unconstrained`, tokio would let this task have only so many turns.
        let mut poll = |one: &mut _| tokio::task::unconstrained(one).now_or_never();
        let running: Vec<_> = asked.iter_mut().filter_map(&mut poll).collect();
        assert_eq!(running.len(), SEATS[0]);
        assert_eq!(
            list(&users[0]).await.err().unwrap().reason,
            Reason::TooManyRequests
        );
        assert!(list(&other).now_or_never().unwrap().is_ok());
        drop(running);
        assert!(asked.swap_remove(SEATS[0]).await.is_ok());
    }

    #[tokio::test]
    async fn an_administrator_waits_for_a_place_unless_too_much_waits() {
        let (fairness, user) = (Fairness::default(), User::new("a", &[MASTERS]));
        let write = |bytes| {
            Box::pin(fairness.seat(&user, IpAddr::from([127, 0, 0, 1]), Sort::Write, bytes))
        };
        let mut running: Vec<_> = (0..WRITES)
            .filter_map(|_| write(0).now_or_never())
            .collect();
        let mut waiting = write((8 * QUEUE - 1) * UNIT);
        assert!((&mut waiting).now_or_never().is_none());
        assert!(write(0).await.is_err());
        running.pop();
        assert!(waiting.await.is_ok());
    }

    #[tokio::test]
    async fn a_user_has_one_large_write_and_a_limit_for_unread_events() {
        let (fairness, user) = (Fairness::default(), User::of_account("a", "u"));
        let write =
            || Box::pin(fairness.seat(&user, IpAddr::from([127, 0, 0, 1]), Sort::LargeWrite, UNIT));
        let seat = write().await.unwrap();
        assert!(write().now_or_never().is_none());
        let (unread, event) = (seat.unread(), Bytes::from(vec![0; 1 << 20]));
        let mut held: Vec<_> = (0..100)
            .map_while(|_| unread.events(event.clone()))
            .collect();
        assert_eq!(held.len(), 64);
        held.pop();
        assert!(unread.events(event).is_some());
    }
}
