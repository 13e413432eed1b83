//! Defragmentation: rewrites the database while the node keeps serving.

use std::time::Instant;

use holdfast_state::engine::MAX_COMPACTION_OVERHEAD;
use holdfast_state::{GarbageCollector, Reader, StateEngine, StoreError};

use super::write_gate::WriteGate;
use crate::metrics::Metrics;
use crate::runtime::Supervisor;
use crate::types::error_chain;

/// Why the database was not defragmented.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DefragmentError {
    /// There is too little free disk space.
    #[error("the database was not defragmented: {0}")]
    NoSpace(String),
    /// The engine failed.
    #[error("defragmentation failed: {0}")]
    Failed(String),
}

/// Rewrites the database, if the disk has space for one rewrite step in addition to the reserve for writes.
pub(crate) fn defragment(
    reader: &Reader,
    write_gate: &WriteGate,
    metrics: &Metrics,
    supervisor: &Supervisor,
) -> Result<(), DefragmentError> {
    let engine = reader.engine_handle();
    let sizes = || {
        write_gate.quota.refresh(&engine);
        write_gate.quota.size()
    };
    let (started, before) = (Instant::now(), sizes());
    if let Some(reason) = write_gate
        .space
        .shortage_for(before.min(MAX_COMPACTION_OVERHEAD))
    {
        tracing::warn!(reason, "did not defragment: too little free disk space");
        return Err(DefragmentError::NoSpace(reason));
    }
    tracing::info!(size_bytes = before, "starting defragment");
    metrics.defrag_inflight.inc();
    let result = rewrite(reader, &engine);
    metrics.defrag_inflight.dec();
    metrics
        .defrag_duration
        .observe(started.elapsed().as_secs_f64());
    let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    let after = sizes();
    match result {
        Ok(()) => {
            tracing::info!(
                before_bytes = before,
                after_bytes = after,
                took_ms,
                "finished defragment"
            );
            Ok(())
        }
        Err(error) => {
            let message = error_chain(&error);
            tracing::warn!(error = message, took_ms, "failed to defragment");
            if let StoreError::Corrupt { .. } = error {
                supervisor.fail(format!("the store cannot be read: {message}"));
            }
            Err(DefragmentError::Failed(message))
        }
    }
}

fn rewrite(reader: &Reader, engine: &dyn StateEngine) -> Result<(), StoreError> {
    // Compacted history may be dropped only when the compaction is durable. So flush first, then rewrite.
    engine.flush()?;
    GarbageCollector::new(reader.clone()).advance_horizon()?;
    engine.compact_all()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use holdfast_state::engine::memory::MemoryEngine;
    use holdfast_state::{Options, StateMachine};

    use super::*;
    use crate::storage::disk_monitor::{DiskSpace, SpaceLevel, VolumeStatus};

    #[test]
    fn defragmentation_is_rejected_without_space_for_one_step() {
        let run_with = |spare: u64| {
            let space = DiskSpace::default();
            let finding = VolumeStatus {
                name: "data",
                dir: "/data".into(),
                free: (160 << 20) + spare,
                needed: 160 << 20,
                level: SpaceLevel::Sufficient,
            };
            space.update(vec![finding], false);
            let gate = WriteGate {
                space: Arc::new(space),
                ..WriteGate::default()
            };
            let machine =
                StateMachine::open(Arc::new(MemoryEngine::new()), Options::default()).unwrap();
            defragment(
                &machine.reader(),
                &gate,
                &Metrics::new(),
                &Supervisor::default(),
            )
        };
        assert_eq!(run_with(MAX_COMPACTION_OVERHEAD), Ok(()));
        let reason = "/data has 160 MiB free of 161 MiB needed".to_owned();
        assert_eq!(run_with(0), Err(DefragmentError::NoSpace(reason)));
    }
}
