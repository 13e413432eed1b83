//! [`Store`], the running member. It is the only way into the parts, none of which knows it.
//!
//! - `start`: creates and connects the parts. `maintenance`: their periodic work. `shutdown`: stops them.
//! - `requests`: validates and authorizes reads and writes. `members`, `admin`: the operator's requests.
//! - `embedded`: the backend of a client in this process. `peer_service`: the requests of other members.
//! - `compaction`: automatic compaction. `readiness`: whether the member should receive traffic.

mod admin;
mod compaction;
mod embedded;
mod maintenance;
mod members;
mod peer_service;
mod readiness;
mod requests;
mod shutdown;
pub(crate) mod start;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use holdfast_proto::etcd::etcdserverpb::{Member, RangeRequest, ResponseHeader};
use holdfast_state::{Reader, StateEngine, View};
use tokio::sync::watch;

use self::embedded::Slots;
pub use self::readiness::Readiness;
pub use self::requests::{Read, RequestContext, Timings};
use self::shutdown::Queues;
use self::start::{Builder, Owner};
use crate::apply::Applied;
use crate::auth::Sessions;
use crate::config::Config;
use crate::integrity::CorruptionChecker;
use crate::leadership::{Leadership, Peers, Transfer};
use crate::metrics::Metrics;
use crate::raft::Raft;
use crate::runtime::Runtime;
use crate::storage::write_gate::WriteGate;
use crate::transport::Inbound;
use crate::types::NodeStatus;
use crate::watch::Hub;

/// A running member of a cluster. [`Store::builder`] starts one, and `holdfast_client::Client::embedded` reads and
/// writes its keys.
///
/// Clones are cheap and share the member. Dropping the last clone shuts it down, and blocks until its threads have
/// ended and its data directory is unlocked. In async code, call [`Store::shutdown`] instead.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
    /// `None` in the member's own tasks, which must not keep it running, and in the simulation. Dropped after `inner`.
    owner: Option<Arc<Owner>>,
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("name", &self.inner.own.name)
            .finish_non_exhaustive()
    }
}

struct Inner {
    config: Config,
    /// The member's own entry in the member list, as configured.
    own: Member,
    cluster_id: u64,
    queues: Queues,
    reader: Reader,
    /// The current engine. It follows snapshot installations.
    engine: Arc<dyn StateEngine>,
    applied: Arc<Applied>,
    sessions: Arc<Sessions>,
    metrics: Arc<Metrics>,
    write_gate: Arc<WriteGate>,
    raft: Raft,
    leadership: Arc<Leadership>,
    peers: Arc<Peers>,
    transfer: Transfer,
    corruption_checker: Arc<CorruptionChecker>,
    is_cut_off: watch::Sender<bool>,
    readiness: watch::Sender<Readiness>,
    has_caught_up: AtomicBool,
    /// The requests and watchers of embedded clients.
    slots: Slots,
    runtime: Runtime,
    /// Kept alive for the handshaker, which needs it until the node has stopped.
    _inbound: Arc<Inbound>,
}

impl Store {
    /// Returns a builder that configures and starts a member.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns the ID of this member.
    pub fn id(&self) -> u64 {
        self.inner.own.id
    }

    /// Returns the configuration with which it was started.
    pub fn config(&self) -> &Config {
        &self.inner.config
    }

    /// Returns the status of this member, without contacting the others.
    pub fn status(&self) -> NodeStatus {
        let Inner {
            leadership,
            applied,
            queues,
            ..
        } = &*self.inner;
        let (raft, leader) = (self.inner.raft.status(), leadership.leader());
        // Read this before the commit index, so that it is never ahead of it.
        let applied_index = applied.index();
        NodeStatus {
            cluster_id: self.inner.cluster_id,
            member_id: leadership.member_id,
            leader: leader.unwrap_or(0),
            is_leader: raft.is_leader && leadership.is_leader(),
            has_leader: leader.is_some(),
            is_learner: applied.is_learner(),
            term: raft.term,
            last_index: raft.last_index,
            committed_index: queues
                .wal
                .committed()
                .map_or(0, |id| id.index)
                .max(applied_index),
            applied_index,
            db_size: self.inner.write_gate.quota.size(),
            db_size_in_use: self.inner.write_gate.quota.size_in_use(),
            leader_changes: leadership.changes(),
            failed_proposals: queues.proposals.failures(),
            pending_proposals: queues.proposals.pending(),
            applied_commands: applied.commands(),
        }
    }

    /// Returns the member's metrics. [`Metrics::render`] formats them for Prometheus.
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.inner.metrics
    }

    /// Returns a clone that does not keep the member running.
    fn detached(&self) -> Store {
        Store {
            inner: self.inner.clone(),
            owner: None,
        }
    }
}

/// The state of the member, for servers that are built on the store. Nothing here checks permissions.
impl Store {
    /// Lock-free access to the applied state.
    pub fn reader(&self) -> &Reader {
        &self.inner.reader
    }

    /// Records a served range, so that the following pages of the same list are read the same way.
    pub fn record_page(&self, view: &Arc<View>, request: &RangeRequest, more: bool) {
        let node = &self.inner;
        node.reader
            .record_page(view, request, more, node.runtime.now());
    }

    /// The watch hub.
    pub fn hub(&self) -> &Hub {
        &self.inner.queues.hub
    }

    /// Builds a response header for a revision.
    pub fn header(&self, revision: i64) -> ResponseHeader {
        let node = &self.inner;
        ResponseHeader {
            cluster_id: node.cluster_id,
            member_id: node.leadership.member_id,
            revision,
            raft_term: node.leadership.term(),
        }
    }

    /// The current time on the node's monotonic clock.
    pub fn now(&self) -> Duration {
        self.inner.runtime.now()
    }

    /// The clients' auth tokens.
    pub fn sessions(&self) -> &Sessions {
        &self.inner.sessions
    }

    /// Returns whether this member has been unable to follow the cluster for longer than an election takes.
    pub fn is_cut_off(&self) -> bool {
        *self.inner.is_cut_off.borrow()
    }

    /// Returns whether this member expects no leader soon, so that requests fail instead of waiting for one. An ordinary
    /// election does not count.
    pub fn is_isolated(&self) -> bool {
        self.inner.leadership.route().is_isolated
    }

    /// Returns a channel with the value of [`Self::is_cut_off`].
    pub fn cut_off(&self) -> watch::Receiver<bool> {
        self.inner.is_cut_off.subscribe()
    }

    /// Returns whether this member is a learner, which does not vote and serves few requests.
    pub fn is_learner(&self) -> bool {
        self.inner.applied.is_learner()
    }

    /// The node's wall-clock time, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.inner.runtime.clock.wall_ms()
    }
}
