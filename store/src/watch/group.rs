//! Synced watchers, grouped by spec, so that a thousand watchers of one prefix are matched once.

use std::collections::HashMap;
use std::sync::Arc;

use slab::Slab;

use super::frame::Batch;
use super::index::Index;
use super::watch_spec::WatchSpec;

/// All synced watchers with one spec.
pub(super) struct Group {
    pub(super) spec: Arc<WatchSpec>,
    /// Sorted by stream.
    pub(super) members: Vec<Member>,
    /// The events of the current batch that are in the range.
    hits: Vec<usize>,
}

/// The watchers of a group that are on one stream.
pub(super) struct Member {
    pub(super) stream: usize,
    pub(super) watch_ids: Arc<Vec<i64>>,
    /// Whether they were sent anything since the stream's last progress tick.
    pub(super) was_sent: bool,
}

/// All groups.
#[derive(Default)]
pub(super) struct Groups {
    groups: Slab<Group>,
    by_spec: HashMap<Arc<WatchSpec>, usize>,
    index: Index,
}

impl Groups {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn get(&mut self, id: usize) -> &mut Group {
        &mut self.groups[id]
    }

    /// Adds a watcher. Returns the group's copy of the spec, so that its members keep only that one.
    pub(super) fn join(
        &mut self,
        spec: &Arc<WatchSpec>,
        stream: usize,
        watch_id: i64,
    ) -> Arc<WatchSpec> {
        let id = match self.by_spec.get(spec) {
            Some(id) => *id,
            None => {
                let group = Group {
                    spec: spec.clone(),
                    members: Vec::new(),
                    hits: Vec::new(),
                };
                let id = self.groups.insert(group);
                self.by_spec.insert(spec.clone(), id);
                self.index.insert(&spec.range, id);
                id
            }
        };
        let Group { spec, members, .. } = &mut self.groups[id];
        match members.binary_search_by_key(&stream, |member| member.stream) {
            Ok(position) => Arc::make_mut(&mut members[position].watch_ids).push(watch_id),
            Err(position) => {
                let watch_ids = Arc::new(vec![watch_id]);
                members.insert(
                    position,
                    Member {
                        stream,
                        watch_ids,
                        was_sent: false,
                    },
                );
            }
        }
        spec.clone()
    }

    /// Removes a watcher.
    pub(super) fn leave(&mut self, spec: &WatchSpec, stream: usize, watch_id: i64) {
        self.change_member(spec, stream, |watch_ids| {
            Arc::make_mut(watch_ids).retain(|known| *known != watch_id);
        });
    }

    /// Removes all watchers of a stream from a group, and returns their IDs.
    pub(super) fn leave_all(&mut self, spec: &WatchSpec, stream: usize) -> Arc<Vec<i64>> {
        let mut all = Arc::default();
        self.change_member(spec, stream, |watch_ids| all = std::mem::take(watch_ids));
        all
    }

    /// Returns the watchers of a spec on a stream.
    pub(super) fn member(&mut self, spec: &WatchSpec, stream: usize) -> Option<&mut Member> {
        let members = &mut self.groups[*self.by_spec.get(spec)?].members;
        let position = members
            .binary_search_by_key(&stream, |member| member.stream)
            .ok()?;
        members.get_mut(position)
    }

    /// Matches the events against the groups. Appends the IDs of the groups with matches to `touched`.
    pub(super) fn find(&mut self, batch: &Batch<'_>, touched: &mut Vec<usize>) {
        let Self { groups, index, .. } = self;
        for (event, key) in batch.keys().enumerate() {
            index.for_each(key, |id| {
                let hits = &mut groups[id].hits;
                if hits.is_empty() {
                    touched.push(id);
                }
                hits.push(event);
            });
        }
    }

    /// Takes the matches that [`Groups::find`] recorded for a group. Return the list with [`Groups::reuse`].
    pub(super) fn take_hits(&mut self, id: usize) -> Vec<usize> {
        std::mem::take(&mut self.groups[id].hits)
    }

    /// Keeps a small list for the next batch, so that a busy group does not allocate.
    pub(super) fn reuse(&mut self, id: usize, mut hits: Vec<usize>) {
        if hits.capacity() <= 16 {
            hits.clear();
            self.groups[id].hits = hits;
        }
    }

    fn change_member(
        &mut self,
        spec: &WatchSpec,
        stream: usize,
        change: impl FnOnce(&mut Arc<Vec<i64>>),
    ) {
        let Some(&id) = self.by_spec.get(spec) else {
            return;
        };
        let members = &mut self.groups[id].members;
        let Ok(position) = members.binary_search_by_key(&stream, |member| member.stream) else {
            return;
        };
        change(&mut members[position].watch_ids);
        if !members[position].watch_ids.is_empty() {
            return;
        }
        members.remove(position);
        if members.is_empty() {
            self.groups.remove(id);
            self.by_spec.remove(spec);
            self.index.remove(&spec.range, id);
        }
    }
}
