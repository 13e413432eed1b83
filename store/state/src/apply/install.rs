//! Taking over another member's state, whole or not at all.
//!
//! Either the machine switches to a database that was received ([`Machine::move_to`]), or it copies all items into its
//! present engine, if that keeps no files ([`Machine::install`]). Both mark the new state as installed
//! ([`snapshot::installed`]): until consensus has purged this member's raft log, the log may end before the new state,
//! or hold other entries at its place.

use std::mem;
use std::sync::Arc;

use super::{Machine, Options};
use crate::engine::{Batch, Family, StateEngine, Step};
use crate::types::entry::LogId;
use crate::types::error::StoreError;
use crate::{schema, snapshot};

impl Machine {
    /// Replaces everything with what `source` holds, as one engine batch, and makes it durable.
    ///
    /// Readers see the new state at once; views of the old state stay as they are.
    pub fn install(&mut self, source: &dyn StateEngine) -> Result<(), StoreError> {
        if mem::replace(&mut self.is_stopped, true) {
            return Err(StoreError::Stopped);
        }
        // No step of the sweep may run now. The next step continues in the new state, from the position stored there.
        let pins = self.reader.pins.clone();
        let _exclusive = pins.exclusive();
        let mut batch = Batch::default();
        for family in Family::ALL {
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
        if let Some(name) = snapshot::current(source)? {
            mark(&mut batch, name.applied);
        }
        self.engine.write(&batch)?;
        self.engine.flush()?;
        let installed = self.open_beside(self.engine.clone())?;
        self.become_installed(installed);
        Ok(())
    }

    /// Switches to another database, which holds the state at `applied` and which nobody else writes to. When it is
    /// complete and durable, `switch` is called and makes it the database of the next start.
    ///
    /// Until then nothing changes, and after an error the machine continues with the old state. After an error of
    /// `switch` itself the machine stays stopped: the next start may find either of the two.
    ///
    /// Readers see the new state at once. A view of the old state still reads the old database, which is closed when
    /// the last such view is dropped.
    pub fn move_to(
        &mut self,
        engine: Arc<dyn StateEngine>,
        applied: LogId,
        switch: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if self.is_stopped {
            return Err(StoreError::Stopped);
        }
        // The index is read before anything refers to the database: if that fails, the old state stays.
        let installed = self.open_beside(engine.clone())?;
        if installed.applied != Some(applied) {
            return Err(StoreError::damaged(format!(
                "the database should be at log entry {}, but is at {}",
                applied.index,
                installed.applied.map_or(0, |id| id.index)
            )));
        }
        let mut batch = Batch::default();
        mark(&mut batch, applied);
        engine.write(&batch)?;
        engine.flush()?;
        self.is_stopped = true;
        // No step of the sweep may run now: each step must stay within one database.
        let pins = self.reader.pins.clone();
        let _exclusive = pins.exclusive();
        switch()?;
        self.become_installed(installed);
        Ok(())
    }

    fn open_beside(&self, engine: Arc<dyn StateEngine>) -> Result<Self, StoreError> {
        let options = Options {
            value_budget_bytes: self.cache.budget,
        };
        Self::open_with(engine, options, self.newest_level)
    }

    /// Shows the new state to the readers of the old one.
    fn become_installed(&mut self, mut installed: Self) {
        installed.operations = self.operations;
        installed.answers_to = self.answers_to;
        self.leases.become_other(&installed.leases);
        installed.leases = self.leases.clone();
        installed.reader = self.reader.clone();
        installed.twin.begin();
        installed.publish();
        // Running lists keep their own views and databases. Views that are held only for speed are dropped.
        self.reader.retained.clear();
        *self = installed;
    }
}

/// Notes in the new state at which entry it was installed.
fn mark(batch: &mut Batch, applied: LogId) {
    batch.put(
        Family::Meta,
        |out| out.extend_from_slice(schema::META_INSTALLED),
        |out| schema::put_log_id(out, applied),
    );
}
