//! Reports changes of the member table, and stops this member once it is removed.

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::{Members, Reader};

use super::may_vote;
use crate::apply::Applied;
use crate::leadership::Leadership;
use crate::raft::Raft;
use crate::runtime::Runtime;
use crate::storage::peer_progress::PeerProgressStore;

/// How long a removed member keeps running, so that it can respond to the request that removed it.
const EXIT_DELAY: Duration = Duration::from_millis(300);

/// The reason with which a removed member stops.
pub(crate) const REMOVED_MESSAGE: &str = "this member was removed from the cluster; it cannot rejoin with this data \
     directory. To rejoin, add it as a new member (etcdctl member add) and start it with an empty data directory and \
     --initial-cluster-state=existing";

/// Watches the member table.
pub(crate) struct Watcher {
    pub(crate) reader: Reader,
    pub(crate) applied: Arc<Applied>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) raft: Raft,
    pub(crate) peer_progress: Arc<PeerProgressStore>,
    pub(crate) runtime: Runtime,
    /// Called with the member table at startup and after each change.
    pub(crate) on_change: Box<dyn Fn(&Members) + Send + Sync>,
    /// The version of the table that needs no further action.
    pub(crate) handled_version: Option<u64>,
    /// When this member found that the cluster no longer needs it.
    pub(crate) dropped_since: Option<Duration>,
}

impl Watcher {
    /// Called periodically.
    pub(crate) fn check(&mut self) {
        let members = self.reader.view().members.clone();
        if self.handled_version == Some(members.version()) {
            return;
        }
        (self.on_change)(&members);
        // Keep the progress of members that are still in the Raft configuration: one of them may have lost its data
        // directory.
        let nodes = self.raft.config().members;
        self.peer_progress
            .remove_members(|id| members.is_removed(id) && !nodes.contains(&id));
        let (local, now) = (self.leadership.member_id, self.runtime.now());
        // Until Raft has removed this member, its vote may be needed to commit that removal.
        if members.is_removed(local)
            && !self.leadership.is_leader()
            && !may_vote(&self.raft, &self.applied, local)
            && now >= *self.dropped_since.get_or_insert(now) + EXIT_DELAY
        {
            self.runtime.supervisor.fail(REMOVED_MESSAGE.to_owned());
        }
        let is_removal_pending = nodes
            .into_iter()
            .chain([local])
            .any(|id| members.is_removed(id));
        self.handled_version = (!is_removal_pending).then(|| members.version());
    }
}
