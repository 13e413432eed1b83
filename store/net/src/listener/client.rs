//! The client that a connection belongs to. Addresses cannot tell: a load balancer hides them, and a tenant has many.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

/// Identifies a client. Authenticated ones are a keyed hash of their name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct ClientId(u64);

impl ClientId {
    /// The service has not named a client for the connection.
    pub(super) const UNKNOWN: Self = Self(0);
    pub(super) const ANONYMOUS: Self = Self(1);

    /// Authenticated clients are hashed to this many buckets, so that tables by client have a fixed size.
    pub(super) const BUCKETS: u16 = 1024;

    /// Returns the bucket of an authenticated client.
    pub(super) fn bucket(self) -> Option<usize> {
        let bucket = usize::try_from(self.0 % u64::from(Self::BUCKETS)).ok();
        bucket.filter(|_| !matches!(self, Self::UNKNOWN | Self::ANONYMOUS))
    }
}

/// The client of a connection, which the service names. The connections of one client take turns to be read, and those
/// of the client that has most are closed when the port is full.
#[derive(Clone, Debug, Default)]
pub struct Client(Arc<AtomicU64>);

impl Client {
    /// Assigns the connection to the client that all anonymous callers share, unless it has a client.
    pub fn set_anonymous(&self) {
        if self.id() == ClientId::UNKNOWN {
            self.0.store(ClientId::ANONYMOUS.0, Ordering::Relaxed);
        }
    }

    /// Assigns the connection to an authenticated client, unless it has one.
    pub fn set_authenticated(&self, name: &str) {
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        if matches!(self.id(), ClientId::UNKNOWN | ClientId::ANONYMOUS) {
            self.0.store(HASHER.hash_one(name), Ordering::Relaxed);
        }
    }

    pub(super) fn id(&self) -> ClientId {
        ClientId(self.0.load(Ordering::Relaxed))
    }
}
