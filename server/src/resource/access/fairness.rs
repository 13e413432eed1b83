//! Shares the server among its users: one who floods it waits and gets 429, and the others go on.
//!
//! Each user has a *flow*: a few seats for each sort of request, and a short queue. Flows belong to *levels*, each with places
//! of its own. So tenants cannot crowd out kubelets and controllers, and nobody can crowd out administrators.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use machinery::access::{ANONYMOUS, MASTERS, User, account_of};
use machinery::status::{Reason, Status};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

/// How many reads and writes of a level run at the same time, not counting watches that have begun.
const READS: usize = 400;
const WRITES: usize = 200;

/// How many lists, gets and writes of a flow run at the same time. Writes mostly wait for the disk, and lists compute.
const SEATS: [usize; 3] = [2, 16, 32];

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
    seats: [Arc<Semaphore>; 3],
}

/// The places of all levels and flows.
pub(crate) struct Fairness {
    /// For reads and for writes.
    levels: [[Semaphore; 2]; 4],
    flows: Mutex<HashMap<String, Arc<Flow>>>,
}

/// The right to run, until it is dropped.
pub(crate) struct Seat<'a> {
    _place: SemaphorePermit<'a>,
    _of_flow: Option<(Arc<Flow>, OwnedSemaphorePermit, OwnedSemaphorePermit)>,
}

impl Default for Fairness {
    fn default() -> Self {
        Self {
            levels: std::array::from_fn(|_| [Semaphore::new(READS), Semaphore::new(WRITES)]),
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
        let places = &self.levels[level as usize][usize::from(sort == Sort::Write)];
        if level == Level::Administrators {
            return take(places);
        }
        let flow = self.flow(name);
        let weight = u32::try_from(1 + bytes / UNIT).unwrap_or(u32::MAX);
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
            _of_flow: Some((flow.clone(), queued, seat)),
        })
    }

    fn flow(&self, name: &str) -> Arc<Flow> {
        let mut flows = self.flows.lock();
        if let Some(flow) = flows.get(name) {
            return flow.clone();
        }
        if flows.len() >= FLOWS && flows.len().is_multiple_of(FLOWS) {
            flows.retain(|_, flow| Arc::strong_count(flow) > 1);
        }
        let flow = Arc::new(Flow {
            queue: Arc::new(Semaphore::new(QUEUE)),
            seats: SEATS.map(|seats| Arc::new(Semaphore::new(seats))),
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
        _of_flow: None,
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
}
