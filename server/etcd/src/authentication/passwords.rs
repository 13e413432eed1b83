//! Hashes and verifies passwords. bcrypt is slow by design, so it runs on dedicated low-priority threads.
//!
//! Scheduling is fair between IP addresses, and between the connections of each address. However many passwords one
//! client sends, the others wait for only a few of them.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::{io, thread};

use bcrypt::{BcryptError, Version};
use holdfast_net::panics;
use holdfast_store::request::NodeError;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};

/// The maximum number of pending passwords per connection. Further requests are rejected.
const MAX_PENDING_PER_CONNECTION: usize = 100;

/// The default of Go's bcrypt package.
const DEFAULT_COST: u32 = 10;

/// The nice value of the hashing threads.
const NICE: i32 = 10;

type Job = Box<dyn FnOnce() + Send>;

/// A handle to the hashing threads, which exit when it is dropped.
pub(crate) struct PasswordHasher {
    jobs: Sender<Job>,
    /// One permit per thread, granted in FIFO order.
    free: Arc<Semaphore>,
    clients: Clients,
    cost: u32,
}

impl PasswordHasher {
    /// Starts one thread per two CPUs.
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
                // Elsewhere, this would affect the whole process.
                if cfg!(target_os = "linux")
                    && let Err(error) = rustix::process::nice(NICE)
                {
                    tracing::warn!(%error, "failed to lower the priority of password hashing");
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
                max_concurrent: threads,
                waiting: Mutex::default(),
            },
            cost,
        })
    }

    /// Hashes a password of at most 72 bytes on behalf of `client`.
    pub(crate) async fn hash(
        &self,
        client: SocketAddr,
        password: String,
    ) -> Result<String, NodeError> {
        let cost = self.cost;
        let hashed = self.run(client, move || {
            // Version 2a is what Go writes.
            let hashed = bcrypt::hash_with_result(password, cost)?;
            Ok::<_, BcryptError>(hashed.format_for_version(Version::TwoA))
        });
        hashed.await?.map_err(|error| {
            tracing::error!(%error, "a password cannot be hashed");
            NodeError::Store(error.to_string().into())
        })
    }

    /// Returns whether `password` matches `hash`, on behalf of `client`.
    pub(crate) async fn verify(
        &self,
        client: SocketAddr,
        password: Box<[u8]>,
        hash: String,
    ) -> Result<bool, NodeError> {
        let is_valid = move || bcrypt::verify(password, &hash).unwrap_or(false);
        self.run(client, is_valid).await
    }

    async fn run<T: Send + 'static>(
        &self,
        client: SocketAddr,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, NodeError> {
        let connection = self.clients.join((client.ip(), Some(client.port())));
        if connection.pending > MAX_PENDING_PER_CONNECTION {
            return Err(NodeError::TooManyRequests);
        }
        let address = self.clients.join((client.ip(), None));
        // The permits are held until the job completes. These semaphores are never closed.
        let _permits = (
            connection.permits.acquire().await,
            address.permits.acquire().await,
        );
        let permit = self.free.clone().acquire_owned().await;
        let (reply, receiver) = oneshot::channel();
        let job = Box::new(move || {
            // The client may have disconnected in the meantime.
            if !reply.is_closed() {
                let _ = reply.send(panics::catch("password hashing", work));
            }
            // The thread is busy up to this point, even if the request was canceled.
            drop(permit);
        });
        self.jobs.send(job).map_err(|_| NodeError::Stopped)?;
        let result = receiver.await.map_err(|_| NodeError::Stopped)?;
        Ok(result.unwrap_or_else(|panicked| panicked.resume()))
    }
}

/// Waits for the next job. Returns `None` once the sender is dropped.
fn next(queue: &Mutex<Receiver<Job>>) -> Option<Job> {
    queue.lock().recv().ok()
}

/// An IP address, or one of its connections, identified by port.
type Client = (IpAddr, Option<u16>);

/// The clients with pending passwords.
struct Clients {
    /// The maximum number of passwords per client that compete for a thread.
    max_concurrent: usize,
    waiting: Mutex<HashMap<Client, ClientQueue>>,
}

/// The pending passwords of one client.
struct ClientQueue {
    passwords: usize,
    permits: Arc<Semaphore>,
}

/// Counts one password as pending for its client until dropped.
struct Ticket<'a> {
    clients: &'a Clients,
    client: Client,
    /// The number of pending passwords of the client, including this one.
    pending: usize,
    permits: Arc<Semaphore>,
}

impl Clients {
    fn join(&self, client: Client) -> Ticket<'_> {
        let mut waiting = self.waiting.lock();
        let queue = waiting.entry(client).or_insert_with(|| ClientQueue {
            passwords: 0,
            permits: Arc::new(Semaphore::new(self.max_concurrent)),
        });
        queue.passwords += 1;
        Ticket {
            clients: self,
            client,
            pending: queue.passwords,
            permits: queue.permits.clone(),
        }
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut waiting = self.clients.waiting.lock();
        if let Some(queue) = waiting.get_mut(&self.client) {
            queue.passwords -= 1;
            if queue.passwords == 0 {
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
        let passwords = PasswordHasher::start(4).unwrap();
        let hash = passwords.hash(CLIENT, "secret".to_owned()).await.unwrap();
        assert!(hash.starts_with("$2a$04$"), "{hash}");
        for (password, expected) in [("secret", true), ("Secret", false), ("", false)] {
            let is_valid = passwords.verify(CLIENT, password.as_bytes().into(), hash.clone());
            assert_eq!(is_valid.await, Ok(expected));
        }
        let broken = passwords.verify(CLIENT, (*b"secret").into(), "no hash".to_owned());
        assert_eq!(broken.await, Ok(false));
    }

    #[tokio::test]
    async fn clients_are_scheduled_fairly_and_floods_are_rejected() {
        let passwords = PasswordHasher::with_threads(1, 4).unwrap();
        let done = Arc::new(Mutex::new(Vec::new()));
        let submit = |name: &'static str, client: &'static str| {
            let done = done.clone();
            passwords.run(client.parse().unwrap(), move || done.lock().push(name))
        };
        // This job blocks the thread until all others are queued.
        let (go, wait) = channel::<()>();
        let first = passwords.run("10.0.0.1:1".parse().unwrap(), move || wait.recv().is_ok());
        let flood =
            join_all((1..MAX_PENDING_PER_CONNECTION).map(|_| submit("flood", "10.0.0.1:1")));
        let last = async {
            let rejected = submit("flood", "10.0.0.1:1").await;
            assert_eq!(rejected, Err(NodeError::TooManyRequests));
            go.send(()).unwrap();
        };
        let neighbour = submit("neighbour", "10.0.0.1:2");
        let other = submit("other", "10.0.0.2:1");
        let (first, ..) = tokio::join!(biased; first, flood, neighbour, other, last);
        assert_eq!(first, Ok(true));
        let done = done.lock();
        assert_eq!(done[..3], ["other", "neighbour", "flood"]);
        assert_eq!(done.len(), MAX_PENDING_PER_CONNECTION + 1);
        assert!(passwords.clients.waiting.lock().is_empty());
    }
}
