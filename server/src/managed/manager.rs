//! Keeps a member's copy of the [`ClusterState`] and the stored one in step, and promotes the member once it has caught
//! up.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use holdfast_state::CommandResponse;
use holdfast_store::Store;
use holdfast_store::request::{NodeError, RequestContext};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::files;
use super::protocol::Failure;
use super::state::{ClusterState, MemberRecord};
use crate::config::Config;

/// It is outside `/registry/`, which a kube-apiserver may use on a member that serves no Kubernetes API itself.
const KEY: &[u8] = b"/holdfast/cluster";

const INTERVAL: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(2);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(3600);
const MAX_UPDATE_ATTEMPTS: usize = 16;

pub(crate) struct Manager {
    pub(super) config: Arc<Config>,
    pub(super) store: Store,
    /// Called after the files have been written.
    on_write: Box<dyn Fn() + Send + Sync>,
    /// Held while the files are written.
    local: Mutex<Local>,
}

/// What the files were last derived from.
struct Local {
    state: ClusterState,
    written_at: Instant,
}

impl Manager {
    pub(crate) fn new(
        config: Config,
        store: Store,
        state: ClusterState,
        on_write: Box<dyn Fn() + Send + Sync>,
    ) -> Self {
        Self {
            config: Arc::new(config),
            store,
            on_write,
            local: Mutex::new(Local {
                state,
                written_at: Instant::now(),
            }),
        }
    }

    /// Returns the newer of the two copies, the revision of the stored one, and whether that is up to date.
    async fn read(&self) -> Result<(ClusterState, i64, bool), NodeError> {
        let local = self.local.lock().await.state.clone();
        let request = RangeRequest {
            key: Bytes::from_static(KEY),
            ..RangeRequest::default()
        };
        let reader = self.store.reader();
        let found = reader.range(&reader.view(), &request).map_err(|error| {
            self.store
                .stop_with_error(format!("the cluster state cannot be read: {error}"));
            NodeError::Stopped
        })??;
        let record = found
            .records
            .first()
            .map(holdfast_state::Record::to_key_value);
        let revision = record.as_ref().map_or(0, |record| record.mod_revision);
        let stored = record.and_then(|record| local.unseal(&record.value));
        Ok(match stored {
            Some(stored) if stored.generation >= local.generation => (stored, revision, true),
            _ => (local, revision, false),
        })
    }

    /// Returns the state, without contacting other members.
    pub(super) async fn state(&self) -> Result<ClusterState, Failure> {
        Ok(self.read().await?.0)
    }

    /// Returns the state, including all acknowledged changes.
    pub(super) async fn latest(&self) -> Result<ClusterState, Failure> {
        self.store
            .read_barrier(&self.store.context())
            .await
            .map_err(|_| Failure::no_quorum())?;
        self.state().await
    }

    /// Changes the state with a compare-and-swap loop, and updates this member's files.
    pub(super) async fn update<T>(
        &self,
        change: impl Fn(&mut ClusterState) -> Result<T, String>,
    ) -> Result<T, Failure> {
        for _ in 0..MAX_UPDATE_ATTEMPTS {
            self.store
                .read_barrier(&self.store.context())
                .await
                .map_err(|_| Failure::no_quorum())?;
            let (old, revision, is_stored) = self.read().await?;
            let mut state = old.clone();
            let output = change(&mut state).map_err(Failure::conflict)?;
            if is_stored && state == old {
                return Ok(output);
            }
            state.advance(SystemTime::now());
            if self.replace(revision, &state).await? {
                self.write_files(state).await?;
                return Ok(output);
            }
        }
        Err(Failure::unavailable(
            "the cluster state keeps changing; try again",
        ))
    }

    /// Stores the state, unless the stored one has changed since `revision`. Returns whether it did.
    async fn replace(&self, revision: i64, state: &ClusterState) -> Result<bool, NodeError> {
        let unchanged = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: Bytes::from_static(KEY),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Compare::default()
        };
        let put = PutRequest {
            key: Bytes::from_static(KEY),
            value: state.seal().into(),
            ..PutRequest::default()
        };
        let txn = TxnRequest {
            compare: vec![unchanged],
            success: vec![RequestOp {
                request: Some(Request::RequestPut(put)),
            }],
            failure: Vec::new(),
        };
        let ctx = RequestContext {
            author: "holdfast".to_owned(),
            ..self.store.context()
        };
        let response = self.store.propose(&ctx, Op::Txn(txn)).await?;
        Ok(matches!(response, CommandResponse::Txn(response) if response.succeeded))
    }

    /// Writes the files, if the state has changed or certificates may be due.
    async fn write_files(&self, state: ClusterState) -> Result<(), Failure> {
        let mut local = self.local.lock().await;
        let is_current = state.generation == local.state.generation;
        if state.generation < local.state.generation
            || is_current && local.written_at.elapsed() < RENEWAL_INTERVAL
        {
            return Ok(());
        }
        let config = self.config.clone();
        let written = tokio::task::spawn_blocking(move || {
            files::write(&config, &state).map(|()| Local {
                state,
                written_at: Instant::now(),
            })
        });
        let written = written.await.map_err(std::io::Error::other).flatten();
        *local = written.map_err(|error| {
            Failure::unavailable(format!("cannot write the certificates: {error}"))
        })?;
        (self.on_write)();
        Ok(())
    }

    /// Never returns.
    pub(crate) async fn run(self: Arc<Self>) {
        let (store, id) = (&self.store, self.store.id());
        let mut is_joining = !store.is_voter(id);
        loop {
            if is_joining && store.is_voter(id) {
                is_joining = false;
                tracing::info!("caught up with the leader, and was promoted to a voting member");
            }
            match self.reconcile().await {
                Ok(()) => tokio::time::sleep(INTERVAL).await,
                Err(failure) => {
                    tracing::warn!(
                        error = failure.message,
                        "cannot update the cluster state; will retry"
                    );
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    async fn reconcile(&self) -> Result<(), Failure> {
        let (state, _, is_stored) = self.read().await?;
        self.write_files(state.clone()).await?;
        let status = self.store.status();
        if !status.has_leader {
            return Ok(());
        }
        if status.is_learner {
            if status.applied_index >= status.committed_index {
                // This fails until the leader agrees that the member has caught up.
                let _ = self
                    .store
                    .promote_member(&self.store.context(), status.member_id)
                    .await;
            }
            return Ok(());
        }
        let own = MemberRecord {
            api_url: self.config.join_url(),
            ca: state.ca_fingerprint(),
        };
        let report = |state: &mut ClusterState| {
            let members = self.store.members();
            state
                .members
                .retain(|name, _| members.iter().any(|member| member.name == *name));
            state
                .members
                .insert(self.config.store.name.clone(), own.clone());
            Ok(())
        };
        let mut reported = state.clone();
        if !is_stored || report(&mut reported).is_ok() && reported != state {
            self.update(report).await?;
        }
        Ok(())
    }
}
