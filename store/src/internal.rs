//! What Holdfast's own layers need beyond the public API. **This module is not covered by semantic versioning.**
//!
//! The etcd API and the Kubernetes API use it to avoid copies: they send records and watch frames in the encoding in
//! which the store keeps them. The command-line tools use it to work on the data directory of a stopped member, and the
//! simulation to replace the clock, the threads and the network.
//!
//! A server starts with [`bootstrap::PreparedMember`], and serves requests through [`raft::node::Node`]. That type
//! expects its caller to have checked each request with [`validation`].

/// Callers, token sessions, and the guard of the Kubernetes keys.
pub mod auth {
    pub use crate::auth::{Caller, Claims, Session, new_token, registry_guard};
}

/// Saving and restoring snapshot files.
pub mod backup {
    pub use crate::backup::{BackupError, Progress, file, restore, save};
}

/// Starting a member from a full configuration.
pub mod bootstrap {
    pub use crate::bootstrap::{
        Config, MemberHandle, MemoryBudget, PreparedMember, RunningMember, StartError, bind, ids,
    };

    /// Returns the member behind an embedded store.
    pub fn handle_of(store: &crate::Store) -> Result<MemberHandle, crate::Error> {
        store.handle()
    }
}

/// Membership changes.
pub mod membership {
    pub use crate::bootstrap::members::{add, promote, remove, update};
    pub use crate::membership::MembershipError;
}

/// The Prometheus registry of a member.
pub mod metrics {
    pub use crate::metrics::{CONTENT_TYPE, Metrics, Registrar, advance};
}

/// The node: proposals, read barriers, and reads that return pre-encoded records.
pub mod raft {
    pub use crate::integrity::startup_check;
    pub use crate::node::{NodeOptions, StartError, start};
    pub use crate::raft::BootstrapMode;
    pub use crate::storage::defragment;

    /// The node.
    pub mod node {
        pub use crate::node::{Node, RequestContext};
    }
}

/// Clocks and workers, which the simulation replaces.
pub mod runtime {
    pub use crate::runtime::{
        BackgroundWorker, Clock, Supervisor, SystemClock, ThreadExecutor, WorkerExecutor, rlimit,
    };
}

/// The data directory and its background tasks.
pub mod storage {
    pub use crate::storage::{compactor, data_dir, gc, peer_progress};
}

/// The peer protocol, which the simulation replaces.
pub mod transport {
    pub use crate::transport::{
        Inbound, Peer, PeerError, RequestStream, ResponseStream, SingleNodeTransport, Transport,
        handshake,
    };
}

/// Errors and status types.
pub mod types {
    pub use crate::types::{
        KeepAliveResult, LeaderView, NodeError, PeerStatus, TransferLeaderError, error_chain,
    };
}

/// Request validation.
pub mod validation {
    pub use crate::validation::{
        InvalidRequest, MAX_TXN_KEYS, delete_range, is_read_only, is_serializable, put, range,
        range_stream, size, txn,
    };
}

/// Version constants.
pub mod version {
    pub use crate::version::{ETCD_CLUSTER_VERSION, ETCD_VERSION, HOLDFAST_VERSION};
}

/// The watch hub, whose encoded frames are shared between streams.
pub mod watch {
    pub use crate::watch::{
        CatchUpWorker, Create, End, Events, Hub, HubWorker, Identity, Item, KeyRange, LocalWatcher,
        Notice, NoticeKind, Options, Request, SHARED_BYTES, Stream, TakeResult, WatchRejection,
        WatchUpdate, end_of_prefix,
    };
}
