//! Health, backups and the maintenance of the database.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_api::{Error, ErrorKind, error_chain};
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, AlarmResponse, AlarmType, DowngradeInfo, StatusResponse,
};
use holdfast_state::CommandResponse;
use holdfast_state::backup::export::{ExportError, ExportStats};

use super::embedded::{defragment_error, read_error, run_blocking, write_error};
use super::{RequestContext, Store};
use crate::backup::save;
use crate::storage::data_dir::superseded_message;
use crate::storage::defragment::{self, DefragmentError};
use crate::types::NodeError;
use crate::version::ETCD_VERSION;

/// Health, backups and maintenance.
impl Store {
    /// Checks that this member can serve a linearizable read, and that no alarm blocks writes.
    pub async fn check_health(&self) -> Result<(), Error> {
        self.check_running()?;
        self.read_barrier(&self.context())
            .await
            .map_err(read_error)?;
        let Some(alarm) = self
            .reader()
            .view()
            .alarms
            .list(AlarmType::None.into())
            .pop()
        else {
            return Ok(());
        };
        let kind = match alarm.alarm() {
            AlarmType::Corrupt => ErrorKind::Corrupt,
            _ => ErrorKind::NoSpace,
        };
        let message = format!(
            "member {:x} has raised the alarm {}",
            alarm.member_id,
            alarm.alarm().as_str_name()
        );
        Err(Error::new(kind, message))
    }

    /// Saves a snapshot of this member's state to a file, and returns the revision of the snapshot.
    ///
    /// The snapshot contains every write that was acknowledged before the call, unless the cluster has no quorum. The
    /// file appears atomically and has etcd's format. [`Builder::restore`](crate::Builder::restore) creates a data directory from it.
    pub async fn save_snapshot(&self, path: impl AsRef<Path>) -> Result<i64, Error> {
        self.check_running()?;
        // A backup is most valuable when the quorum is lost, so the local state is used in that case.
        match self.read_barrier(&self.context()).await {
            Err(error @ NodeError::Stopped) => return Err(read_error(error)),
            Err(error) => tracing::warn!(%error, "saving a snapshot that may lack recent writes"),
            Ok(()) => {}
        }
        let (node, path) = (self.inner.clone(), path.as_ref().to_owned());
        let revision = run_blocking(move || save::save(&node.reader, &node.own, &path)).await?;
        revision.map_err(|error| Error::new(ErrorKind::Io, error_chain(&*error)))
    }

    /// Writes a snapshot without its checksum to `out`, for a server that sends it. This blocks. `check_cancelled` is
    /// called periodically, and its error aborts the export.
    pub fn export_snapshot(
        &self,
        out: &mut File,
        check_cancelled: impl Fn() -> Result<(), String>,
    ) -> Result<ExportStats, ExportError> {
        save::export(
            self.reader(),
            &self.inner.own,
            out,
            &self.temp_dir(),
            check_cancelled,
        )
    }

    /// Returns a directory for temporary files, on the same volume as the data.
    pub fn temp_dir(&self) -> PathBuf {
        if self.inner.config.is_in_memory {
            std::env::temp_dir()
        } else {
            self.inner.config.data_dir.join("member")
        }
    }

    /// Rewrites this member's database without the compacted revisions, and clears the cluster's NOSPACE alarms.
    ///
    /// A member that reaches its quota raises that alarm, and the whole cluster then rejects puts. To recover, delete
    /// keys, compact, and then call this method on every member.
    pub async fn reclaim_space(&self) -> Result<(), Error> {
        let ctx = self.context();
        self.read_barrier(&ctx).await.map_err(read_error)?;
        self.wait_for_gc(self.reader().view().compact_revision, None)
            .await
            .map_err(read_error)?;
        let store = self.detached();
        run_blocking(move || store.defragment())
            .await?
            .map_err(defragment_error)?;
        for alarm in self.reader().view().alarms.list(AlarmType::Nospace.into()) {
            let request = AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: alarm.member_id,
                alarm: alarm.alarm,
            };
            self.change_alarm(&ctx, request)
                .await
                .map_err(write_error)?;
        }
        Ok(())
    }

    /// Rewrites the database, if the disk has space for one rewrite step in addition to the reserve for writes. This
    /// blocks.
    pub fn defragment(&self) -> Result<(), DefragmentError> {
        let node = &self.inner;
        defragment::defragment(
            &node.reader,
            &node.write_gate,
            &node.metrics,
            &node.runtime.supervisor,
        )
    }

    /// Waits until garbage collection has durably removed the versions compacted up to `revision`. Does not wait for
    /// versions that running reads still need.
    pub async fn wait_for_gc(
        &self,
        revision: i64,
        timeout: Option<Duration>,
    ) -> Result<(), NodeError> {
        let node = &self.inner;
        let deadline = timeout.map(|timeout| node.runtime.now() + timeout);
        node.queues.gc.wait_for(revision, deadline).await
    }

    /// Resolves when writes need the space of the compacted history at `revision`, so that a read of it must end.
    pub async fn history_reclaimed(&self, revision: i64) {
        match &self.inner.write_gate.reclaim {
            Some(reclaim) => reclaim.read_aborted(revision).await,
            None => std::future::pending().await,
        }
    }

    /// Raises or clears an alarm.
    pub async fn change_alarm(
        &self,
        ctx: &RequestContext,
        request: AlarmRequest,
    ) -> Result<AlarmResponse, NodeError> {
        let node = &self.inner;
        // A client that clears the alarm has just freed space and will write immediately, so refresh the size now.
        node.write_gate.quota.refresh(&*node.engine);
        let is_corrupt = request.alarm() == AlarmType::Corrupt;
        let CommandResponse::Alarm(response) = self.propose(ctx, Op::Alarm(request)).await? else {
            return Err(NodeError::unexpected_response());
        };
        // If the members still diverge, the alarm must be raised again.
        if is_corrupt {
            node.corruption_checker
                .request(self.reader().view().revision);
        }
        Ok(response)
    }

    /// Returns the status as etcd's message. Its errors hold only a warning about the disk, if there is one.
    pub fn status_message(&self) -> StatusResponse {
        let status = self.status();
        let bytes = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        let superseded = (self.inner.metrics.superseded.get() == 1).then(|| {
            format!(
                "a peer reports that {}",
                superseded_message(self.inner.cluster_id)
            )
        });
        StatusResponse {
            header: Some(self.header(self.reader().view().revision)),
            version: ETCD_VERSION.to_owned(),
            db_size: bytes(status.db_size),
            db_size_in_use: bytes(status.db_size_in_use),
            db_size_quota: self.inner.config.quota_backend_bytes,
            leader: status.leader,
            raft_index: status.committed_index,
            raft_term: status.term,
            raft_applied_index: status.applied_index,
            is_learner: status.is_learner,
            errors: self
                .inner
                .write_gate
                .space
                .warning()
                .into_iter()
                .chain(superseded)
                .collect(),
            storage_version: String::new(),
            downgrade_info: Some(DowngradeInfo::default()),
        }
    }
}
