//! The backend of a client in the same process. It has all permissions.

mod errors;
mod slots;
mod watch;

use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::time::Duration;

use holdfast_api::{
    Backend, BoxFuture, Error, ErrorKind, Outcome, Request, Response, WatchError, Watcher,
    error_chain,
};
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb as pb;
use holdfast_state::auth::Access;
use holdfast_state::{CommandResponse, Reader, Record, RequestError, StoreError, View};

use self::errors::transfer_error;
pub(super) use self::errors::{defragment_error, membership_error, read_error, write_error};
pub(super) use self::slots::Slots;
use super::shutdown::STOPPED_MESSAGE;
use super::{Inner, Read, Store};
use crate::types::{KeepAliveResult, NodeError};
use crate::validation::is_read_only;

/// How much work a read may do on the caller's task: a few milliseconds. Longer reads move to the blocking pool.
const MAX_INLINE_WORK: u64 = 10_000;

/// The delay before a renewal is retried whose result depends on a command that is not applied yet.
const RENEW_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Keeps neither the member running nor its database open.
#[derive(Debug)]
struct Embedded {
    node: Weak<Inner>,
    request_timeout: Duration,
}

/// The backend for `holdfast_client::Client::embedded`.
impl From<&Store> for Arc<dyn Backend> {
    fn from(store: &Store) -> Self {
        Arc::new(Embedded {
            node: Arc::downgrade(&store.inner),
            request_timeout: store.config().request_timeout,
        })
    }
}

impl Embedded {
    fn store(&self) -> Result<Store, Error> {
        let store = Store {
            inner: self.node.upgrade().ok_or_else(stopped)?,
            owner: None,
        };
        store.check_running().map(|()| store)
    }
}

impl Backend for Embedded {
    fn call(&self, request: Request) -> BoxFuture<'_, Result<Response, Error>> {
        Box::pin(async {
            let slot = {
                let store = self.store()?;
                let node = store.inner.clone();
                let call = Box::pin(async move { execute(&store, request).await });
                node.slots.insert(call).ok_or_else(stopped)?
            };
            let response =
                poll_fn(|context| slot.poll(context, |call, context| call.as_mut().poll(context)));
            response
                .await
                .unwrap_or_else(|| Err(stopped().with_outcome(Outcome::Unknown)))
        })
    }

    fn watch(
        &self,
        request: pb::WatchCreateRequest,
    ) -> BoxFuture<'_, Result<Box<dyn Watcher>, WatchError>> {
        let watcher = self
            .store()
            .and_then(|store| watch::create(&store, &request));
        Box::pin(std::future::ready(watcher.map_err(WatchError::Failed)))
    }

    fn request_timeout(&self) -> Duration {
        self.request_timeout
    }
}

async fn execute(store: &Store, request: Request) -> Result<Response, Error> {
    let (ctx, header) = (&store.context(), Some(store.header(0)));
    let confirmed_view = async || store.read(ctx, Access::Public).await.map_err(read_error);
    Ok(match request {
        Request::Range(request) => range(store, request).await?.into(),
        Request::Txn(request) if is_read_only(&request) => {
            let view = store
                .read_keys(ctx, Read::Txn(&request))
                .await
                .map_err(read_error)?;
            let read = move |reader: &Reader, view: &View, work| {
                reader.txn_with_budget(view, &request, work, &|| true)
            };
            evaluate(store, view, read).await?.into()
        }
        Request::Txn(request) => propose(store, Op::Txn(request)).await?,
        Request::Put(request) => propose(store, Op::Put(request)).await?,
        Request::DeleteRange(request) => propose(store, Op::DeleteRange(request)).await?,
        Request::Compact(request) => propose(store, Op::Compact(request)).await?,
        Request::LeaseRevoke(request) => propose(store, Op::LeaseRevoke(request)).await?,
        Request::LeaseGrant(request) => store
            .grant_lease(ctx, request)
            .await
            .map_err(write_error)?
            .into(),
        Request::LeaseKeepAlive(pb::LeaseKeepAliveRequest { id }) => loop {
            if let [KeepAliveResult::Ttl(ttl)] =
                store.keep_alive(ctx, vec![id]).await.map_err(read_error)?[..]
            {
                break pb::LeaseKeepAliveResponse { header, id, ttl }.into();
            }
            tokio::time::sleep(RENEW_RETRY_DELAY).await;
        },
        Request::LeaseTimeToLive(pb::LeaseTimeToLiveRequest { id, .. }) => {
            let status = store
                .lease_time_to_live(ctx, id)
                .await
                .map_err(read_error)?;
            // This member must catch up with what the leader had applied when it responded.
            confirmed_view().await?;
            pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: status.map_or(-1, |status| {
                    status.remaining.as_secs().try_into().unwrap_or(i64::MAX)
                }),
                granted_ttl: status.map_or(0, |status| status.granted_ttl),
                keys: store.reader().leases().keys(id).unwrap_or_default(),
            }
            .into()
        }
        Request::LeaseLeases(_) => {
            confirmed_view().await?;
            let leases = store.leases().into_iter().map(|id| pb::LeaseStatus { id });
            pb::LeaseLeasesResponse {
                header,
                leases: leases.collect(),
            }
            .into()
        }
        Request::MemberList(_) => {
            confirmed_view().await?;
            pb::MemberListResponse {
                header,
                members: store.members(),
            }
            .into()
        }
        Request::MemberAdd(request) => {
            let added = store
                .add_member(ctx, &request.peer_urls, request.is_learner)
                .await;
            let (member, members) = added.map_err(membership_error)?;
            pb::MemberAddResponse {
                header,
                member: Some(member),
                members,
            }
            .into()
        }
        Request::MemberRemove(request) => {
            let members = store
                .remove_member(ctx, request.id)
                .await
                .map_err(membership_error)?;
            pb::MemberRemoveResponse { header, members }.into()
        }
        Request::MemberUpdate(request) => {
            let members = store
                .update_member(ctx, request.id, &request.peer_urls)
                .await
                .map_err(membership_error)?;
            pb::MemberUpdateResponse { header, members }.into()
        }
        Request::MemberPromote(request) => {
            let members = store
                .promote_member(ctx, request.id)
                .await
                .map_err(membership_error)?;
            pb::MemberPromoteResponse { header, members }.into()
        }
        Request::Status(_) => store.status_message().into(),
        Request::Alarm(request) if request.action() == pb::alarm_request::AlarmAction::Get => {
            let alarms = confirmed_view().await?.alarms.list(request.alarm);
            pb::AlarmResponse { header, alarms }.into()
        }
        Request::Alarm(request) => store
            .change_alarm(ctx, request)
            .await
            .map_err(write_error)?
            .into(),
        Request::Defragment(_) => {
            let store = store.clone();
            run_blocking(move || store.defragment())
                .await?
                .map_err(defragment_error)?;
            pb::DefragmentResponse { header }.into()
        }
        Request::MoveLeader(request) => {
            store
                .move_leader(request.target_id)
                .await
                .map_err(transfer_error)?;
            pb::MoveLeaderResponse { header }.into()
        }
    })
}

async fn propose(store: &Store, op: Op) -> Result<Response, Error> {
    Ok(
        match store
            .propose(&store.context(), op)
            .await
            .map_err(write_error)?
        {
            CommandResponse::Put(response) => response.into(),
            CommandResponse::DeleteRange(response) => response.into(),
            CommandResponse::Txn(response) => response.into(),
            CommandResponse::Compact(response) => response.into(),
            CommandResponse::LeaseRevoke(response) => response.into(),
            _ => return Err(write_error(NodeError::unexpected_response())),
        },
    )
}

async fn range(store: &Store, request: pb::RangeRequest) -> Result<pb::RangeResponse, Error> {
    let view = store
        .read_keys(&store.context(), Read::Range(&request))
        .await
        .map_err(read_error)?;
    let range = request.clone();
    let read = move |reader: &Reader, view: &View, work| {
        reader.range_with_budget(view, &range, work, &|| true)
    };
    let result = evaluate(store, view.clone(), read).await?;
    if result.more || request.revision > 0 {
        store.record_page(&view, &request, result.more);
    }
    Ok(pb::RangeResponse {
        header: Some(store.header(view.revision)),
        kvs: result.records.iter().map(Record::to_key_value).collect(),
        more: result.more,
        count: result.count,
    })
}

/// Evaluates a read inline, or on the blocking pool if it exceeds its work limit, which `read` reports with `None`.
async fn evaluate<T: Send + 'static>(
    store: &Store,
    view: Arc<View>,
    read: impl Fn(&Reader, &View, u64) -> Result<Result<Option<T>, RequestError>, StoreError>
    + Send
    + 'static,
) -> Result<T, Error> {
    let store = store.clone();
    let attempt = move |work| match read(store.reader(), &view, work) {
        Ok(result) => result.map_err(|error| read_error(error.into())),
        Err(error) => {
            store.stop_with_error(format!("the store cannot be read: {}", error_chain(&error)));
            Err(Error::new(ErrorKind::Io, error_chain(&error)))
        }
    };
    match attempt(MAX_INLINE_WORK)? {
        Some(result) => Ok(result),
        None => run_blocking(move || attempt(u64::MAX))
            .await??
            .ok_or_else(stopped),
    }
}

/// Runs blocking work on tokio's blocking pool, and propagates its panic.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_) => stopped(),
        })
}

fn stopped() -> Error {
    Error::new(ErrorKind::Stopped, STOPPED_MESSAGE)
}
