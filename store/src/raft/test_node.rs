//! A node without Raft, for unit tests. Proposed commands stay in the queue.

use std::sync::Arc;

use holdfast_net::BoxFuture;
use holdfast_state::StateMachine;
use holdfast_state::engine::memory::MemoryEngine;

use super::Core;
use super::core::CoreParts;
use super::node::{Control, Node};
use crate::metrics::Metrics;
use crate::runtime::{Clock, Supervisor, SystemClock};
use crate::storage::write_gate::WriteGate;
use crate::types::{LeaseTtlStatus, NodeError, NodeStatus, TransferLeaderError};
use crate::watch::{self, Hub, Identity};

struct NoConsensus;

impl Control for NoConsensus {
    fn status(&self) -> NodeStatus {
        NodeStatus::default()
    }

    fn lease_time_to_live(&self, _: i64) -> BoxFuture<Result<Option<LeaseTtlStatus>, NodeError>> {
        Box::pin(std::future::ready(Err(NodeError::NoLeader)))
    }

    fn move_leader(&self, _: u64) -> BoxFuture<Result<(), TransferLeaderError>> {
        Box::pin(std::future::ready(Err(TransferLeaderError::NotLeader)))
    }

    fn shutdown(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}

/// Creates an empty node, and returns it with its core.
pub(crate) fn node(write_gate: WriteGate) -> (Node, Arc<Core>) {
    let engine = Arc::new(MemoryEngine::new());
    let machine = StateMachine::open(engine, holdfast_state::Options::default())
        .expect("an empty engine opens");
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let (hub, _, _) = Hub::new(
        machine.reader(),
        Identity::default(),
        watch::Options::default(),
        clock.clone(),
    );
    let core = Core::new(CoreParts {
        cluster_id: 1,
        member_id: 1,
        boot_count: 1,
        max_feature_level: machine.max_feature_level(),
        term: Arc::default(),
        clock,
        reader: machine.reader(),
        hub,
        databases: Arc::default(),
        metrics: Arc::new(Metrics::new()),
        write_gate: Arc::new(write_gate),
        applied: (machine.applied(), machine.membership().clone()),
        election_timeout: std::time::Duration::ZERO,
        supervisor: Supervisor::default(),
        on_quarantine: Box::new(|_| {}),
    });
    (Node::new(core.clone(), Arc::new(NoConsensus)), core)
}
