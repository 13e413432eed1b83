//! Hashes and checks passwords. This is slow on purpose, so it runs on threads of its own, behind everything else.
//!
//! Clients take turns: the addresses, and within each address its connections. So however many passwords one of them
//! sends, the others wait for a few of them only.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{io, thread};

use bcrypt::{BcryptError, Version};
use holdfast_store::types::CallError;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

/// How many passwords of one connection may wait. One more is refused.
const MOST_WAITING: usize = 100;

/// As for Go's library.
const DEFAULT_COST: u32 = 10;

/// How much later than others these threads get a processor.
const NICE: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

/// The way to the threads. They end with it.
pub(crate) struct Passwords {
    jobs: Sender<Job>,
    /// A place for each thread: who has none waits here, where places are given in the order of the requests.
    free: Arc<Semaphore>,
    clients: Clients,
    cost: u32,
}

impl Passwords {
    /// Starts a thread for every second processor.
    pub(super) fn start(cost: u32) -> io::Result<Self> {
        let cost = if (4..=31).contains(&cost) {
            cost
        } else {
            tracing::warn!(
                given = cost,
                used = DEFAULT_COST,
                "--bcrypt-cost must be between 4 and 31"
            );
            DEFAULT_COST
        };
        let processors = thread::available_parallelism().map_or(1, usize::from);
        Self::with_threads((processors / 2).max(1), cost)
    }

    fn with_threads(threads: usize, cost: u32) -> io::Result<Self> {
        let (jobs, queue) = channel::<Job>();
        let queue = Arc::new(Mutex::new(queue));
        for _ in 0..threads {
            let queue = queue.clone();
            let work = move || {
                if let Err(error) = rustix::process::nice(NICE) {
                    tracing::warn!(%error, "passwords are checked at normal priority");
                }
                while let Some(job) = next(&queue) {
                    job();
                }
            };
            thread::Builder::new()
                .name("passwords".to_owned())
                .spawn(work)?;
        }
        Ok(Self {
            jobs,
            free: Arc::new(Semaphore::new(threads)),
            clients: Clients {
                at_once: threads,
                waiting: Mutex::default(),
            },
            cost,
        })
    }

    /// Hashes a password that `client` sent. It may have 72 bytes.
    pub(crate) async fn hash(
        &self,
        client: SocketAddr,
        password: String,
    ) -> Result<String, CallError> {
        let cost = self.cost;
        let hashed = self.run(client, move || {
            // As Go writes them.
            let hashed = bcrypt::hash_with_result(password, cost)?;
            Ok::<_, BcryptError>(hashed.format_for_version(Version::TwoA))
        });
        hashed.await?.map_err(|error| {
            tracing::error!(%error, "a password cannot be hashed");
            CallError::Store(error.to_string().into())
        })
    }

    /// Whether a password that `client` sent has this hash.
    pub(crate) async fn check(
        &self,
        client: SocketAddr,
        password: Box<[u8]>,
        hash: String,
    ) -> Result<bool, CallError> {
        let is_right = move || bcrypt::verify(password, &hash).unwrap_or(false);
        self.run(client, is_right).await
    }

    async fn run<T: Send + 'static>(
        &self,
        client: SocketAddr,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, CallError> {
        let connection = self.clients.join((client.ip(), Some(client.port())));
        if connection.number > MOST_WAITING {
            return Err(CallError::TooManyRequests);
        }
        let address = self.clients.join((client.ip(), None));
        // Whoever has a turn keeps it until the end. No semaphore here is ever closed.
        let _turns = (
            connection.turns.acquire().await,
            address.turns.acquire().await,
        );
        let place = self.free.clone().acquire_owned().await;
        let (reply, answer) = oneshot::channel();
        let job = Box::new(move || {
            // The client may have left meanwhile.
            if !reply.is_closed() {
                let _ = reply.send(work());
            }
            // The thread is busy until here, even if nobody waits any more.
            drop(place);
        });
        self.jobs.send(job).map_err(|_| CallError::Stopped)?;
        answer.await.map_err(|_| CallError::Stopped)
    }
}

/// Waits for a job; none once nobody can send any more.
fn next(queue: &Mutex<Receiver<Job>>) -> Option<Job> {
    queue.lock().recv().ok()
}

/// An address, or one of its connections by its port.
type Client = (IpAddr, Option<u16>);

/// Those who wait for passwords.
struct Clients {
    /// How many passwords of one client may have their turn at once.
    at_once: usize,
    waiting: Mutex<HashMap<Client, Waiting>>,
}

/// What waits of one client.
struct Waiting {
    passwords: usize,
    turns: Arc<Semaphore>,
}

/// One password among those of its client.
struct Place<'a> {
    clients: &'a Clients,
    client: Client,
    /// How many the client has now, with this one.
    number: usize,
    turns: Arc<Semaphore>,
}

impl Clients {
    fn join(&self, client: Client) -> Place<'_> {
        let mut waiting = self.waiting.lock();
        let own = waiting.entry(client).or_insert_with(|| Waiting {
            passwords: 0,
            turns: Arc::new(Semaphore::new(self.at_once)),
        });
        own.passwords += 1;
        Place {
            clients: self,
            client,
            number: own.passwords,
            turns: own.turns.clone(),
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut waiting = self.clients.waiting.lock();
        if let Some(own) = waiting.get_mut(&self.client) {
            own.passwords -= 1;
            if own.passwords == 0 {
                waiting.remove(&self.client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use futures_util::future::join_all;

    use super::*;

    const CLIENT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

    #[tokio::test]
    async fn passwords_are_hashed_and_checked() {
        let passwords = Passwords::start(4).unwrap();
        let hash = passwords.hash(CLIENT, "secret".to_owned()).await.unwrap();
        assert!(hash.starts_with("$2a$04$"), "{hash}");
        for (password, expected) in [("secret", true), ("Secret", false), ("", false)] {
            let is_right = passwords.check(CLIENT, password.as_bytes().into(), hash.clone());
            assert_eq!(is_right.await, Ok(expected));
        }
        let broken = passwords.check(CLIENT, (*b"secret").into(), "no hash".to_owned());
        assert_eq!(broken.await, Ok(false));
    }

    #[tokio::test]
    async fn addresses_and_their_connections_take_turns_and_too_many_of_one_are_refused() {
        let passwords = Passwords::with_threads(1, 4).unwrap();
        let done = Arc::new(Mutex::new(Vec::new()));
        let ask = |name: &'static str, client: &'static str| {
            let done = done.clone();
            passwords.run(client.parse().unwrap(), move || done.lock().push(name))
        };
        // This one keeps the thread busy until all others wait.
        let (go, wait) = channel::<()>();
        let first = passwords.run("10.0.0.1:1".parse().unwrap(), move || wait.recv().is_ok());
        let flood = join_all((1..MOST_WAITING).map(|_| ask("flood", "10.0.0.1:1")));
        let last = async {
            let refused = ask("flood", "10.0.0.1:1").await;
            assert_eq!(refused, Err(CallError::TooManyRequests));
            go.send(()).unwrap();
        };
        let neighbour = ask("neighbour", "10.0.0.1:2");
        let other = ask("other", "10.0.0.2:1");
        let (first, ..) = tokio::join!(biased; first, flood, neighbour, other, last);
        assert_eq!(first, Ok(true));
        let done = done.lock();
        assert_eq!(done[..3], ["other", "neighbour", "flood"]);
        assert_eq!(done.len(), MOST_WAITING + 1);
        assert!(passwords.clients.waiting.lock().is_empty());
    }
}
