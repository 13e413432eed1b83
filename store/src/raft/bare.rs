//! A node without consensus, for tests of the code around it: proposed commands stay in the queue.

use std::sync::Arc;

use holdfast_net::BoxFuture;
use holdfast_state::StateMachine;
use holdfast_state::engine::memory::MemoryEngine;

use super::Core;
use super::core::Parts;
use super::node::{Control, Node};
use crate::metrics::Metrics;
use crate::runtime::{Clock, SystemClock};
use crate::storage::write_gate::Admission;
use crate::types::{CallError, LeaseLeft, MoveError, NodeStatus};
use crate::watch::{self, Hub, Identity};

struct Nobody;

impl Control for Nobody {
    fn status(&self) -> NodeStatus {
        NodeStatus::default()
    }

    fn lease_left(&self, _: i64) -> BoxFuture<Result<Option<LeaseLeft>, CallError>> {
        Box::pin(std::future::ready(Err(CallError::NoLeader)))
    }

    fn move_leader(&self, _: u64) -> BoxFuture<Result<(), MoveError>> {
        Box::pin(std::future::ready(Err(MoveError::NotLeader)))
    }

    fn shutdown(&self) -> BoxFuture<()> {
        Box::pin(std::future::ready(()))
    }
}

/// An empty node, and its core.
pub(crate) fn node(admission: Admission) -> (Node, Arc<Core>) {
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
    let core = Core::new(Parts {
        cluster_id: 1,
        member_id: 1,
        boot: 1,
        newest_level: machine.max_feature_level(),
        term: Arc::default(),
        clock,
        reader: machine.reader(),
        hub,
        databases: Arc::default(),
        metrics: Arc::new(Metrics::new()),
        admission: Arc::new(admission),
        applied: (machine.applied(), machine.membership().clone()),
        election_timeout: std::time::Duration::ZERO,
        on_quarantine: Box::new(|_| {}),
    });
    (Node::new(core.clone(), Arc::new(Nobody)), core)
}
