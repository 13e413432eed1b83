//! Atomic installation of another member's state.
//!
//! The state machine either switches to a received database ([`StateMachine::switch_engine`]) or, if its engine keeps
//! no files, copies all items into it ([`StateMachine::install`]). Both mark the new state as installed
//! ([`meta::installed`]): until Raft has purged this member's log, the log may end before the new state or hold other
//! entries at its index.

use std::mem;
use std::sync::Arc;

use super::{Options, StateMachine};
use crate::engine::{Batch, StateEngine, Step, meta};
use crate::schema;
use crate::schema::ColumnFamily;
use crate::types::entry::LogId;
use crate::types::error::StoreError;

impl StateMachine {
    /// Replaces the whole state with the contents of `source` in one engine batch, and makes it durable.
    ///
    /// Readers see the new state immediately; views of the old state are unaffected.
    pub fn install(&mut self, source: &dyn StateEngine) -> Result<(), StoreError> {
        if mem::replace(&mut self.is_stopped, true) {
            return Err(StoreError::Stopped);
        }
        // Exclude GC steps. The next one continues in the new state, from the position stored there.
        let pins = self.reader.pins.clone();
        let _exclusive = pins.exclusive();
        let mut batch = Batch::default();
        for family in ColumnFamily::ALL {
            self.engine.scan(family, &[], None, &mut |key, _, _| {
                batch.delete(family, |out| out.extend_from_slice(key));
                Step::Next
            })?;
            source.scan(family, &[], None, &mut |key, value, _| {
                batch.put(
                    family,
                    |out| out.extend_from_slice(key),
                    |out| out.extend_from_slice(value),
                );
                Step::Next
            })?;
        }
        if let Some(meta) = meta::current(source)? {
            mark_installed(&mut batch, meta.applied);
        }
        self.engine.write(&batch)?;
        self.engine.flush()?;
        let installed = self.open_installed(self.engine.clone())?;
        self.publish_installed(installed);
        Ok(())
    }

    /// Switches to another database, which holds the state at `applied` and has no other writer. Once it is complete
    /// and durable, calls `switch`, which must make it the database to open on restart.
    ///
    /// Until then nothing changes, and after an error the state machine continues with the old state. If `switch`
    /// itself fails, the state machine stays stopped: a restart may find either database.
    ///
    /// Readers see the new state immediately. A view of the old state still reads the old database, which is closed
    /// when the last such view is dropped.
    pub fn switch_engine(
        &mut self,
        engine: Arc<dyn StateEngine>,
        applied: LogId,
        switch: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.is_stopped {
            return Err(StoreError::Stopped);
        }
        // Load the index before anything refers to the database: if that fails, the old state stays.
        let installed = self.open_installed(engine.clone())?;
        if installed.applied != Some(applied) {
            return Err(StoreError::corrupt(format!(
                "the database should be at log entry {}, but is at {}",
                applied.index,
                installed.applied.map_or(0, |id| id.index)
            )));
        }
        let mut batch = Batch::default();
        mark_installed(&mut batch, applied);
        engine.write(&batch)?;
        engine.flush()?;
        self.is_stopped = true;
        // Exclude GC steps: each must stay within one database.
        let pins = self.reader.pins.clone();
        let _exclusive = pins.exclusive();
        switch()?;
        self.publish_installed(installed);
        Ok(())
    }

    fn open_installed(&self, engine: Arc<dyn StateEngine>) -> Result<Self, StoreError> {
        let options = Options {
            value_budget_bytes: self.cache.budget,
        };
        Self::open_with(engine, options, self.max_feature_level)
    }

    /// Publishes the new state to the readers of the old one.
    fn publish_installed(&mut self, mut installed: Self) {
        installed.operations = self.operations;
        installed.respond_to = self.respond_to;
        self.leases.replace_with(&installed.leases);
        installed.leases = self.leases.clone();
        installed.reader = self.reader.clone();
        installed.indexes.begin();
        installed.publish();
        // Running lists keep their own views and databases. Views retained only as an optimization are dropped.
        self.reader.retained.clear();
        *self = installed;
    }
}

/// Records in the new state the entry at which it was installed.
fn mark_installed(batch: &mut Batch, applied: LogId) {
    batch.put(
        ColumnFamily::Meta,
        |out| out.extend_from_slice(schema::META_INSTALLED),
        |out| schema::put_log_id(out, applied),
    );
}
