//! The Election service: the client with the oldest key under a name leads. The key's value is what the leader says.
//!
//! To act as the leader, a client compares the key's revision of creation in the same transaction (docs/guarantees.md).

use std::task::{Poll, ready};

use bytes::Bytes;
use futures_util::stream;
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::{PutRequest, RangeRequest, ResponseHeader, TxnRequest};
use holdfast_proto::etcd::mvccpb::KeyValue;
use holdfast_proto::etcd::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use holdfast_state::auth::Access;
use holdfast_store::watch::{KeyRange, end_of_prefix};
use tokio::sync::mpsc;

use super::error::{self, Status};
use super::follow::{self, Inside, Watching};
use super::{Context, Outcome, Rpc, Service, codec};

/// How many responses may wait until the client takes them.
const UNREAD: usize = 16;

/// Answers `Campaign`, once the caller leads.
pub(super) async fn campaign(
    service: &Service,
    context: &Context,
    request: CampaignRequest,
) -> Result<Outcome, Status> {
    let inside = Inside::new(service, context);
    let lease = inside.lease(service, request.lease).await?;
    let key: Bytes = follow::place(&request.name, lease).into();
    let put = PutRequest {
        key: key.clone(),
        value: request.value.clone(),
        lease,
        ..PutRequest::default()
    };
    let own = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let mut leader = LeaderKey {
        name: request.name.clone(),
        key: key.clone(),
        rev: 0,
        lease,
    };
    let mut candidacy = Candidacy {
        inside: inside.alone(),
        leader: None,
    };
    let entered = inside
        .txn(TxnRequest {
            compare: vec![follow::created_at(&key, 0)],
            success: vec![follow::operation(Operation::RequestPut(put))],
            failure: vec![follow::operation(Operation::RequestRange(own))],
        })
        .await?;
    leader.rev = entered.header.map_or(0, |header| header.revision);
    if let Some(before) = follow::found(&entered, 0).first() {
        leader.rev = before.create_revision;
        candidacy.leader = Some(leader.clone());
        if before.value != request.value {
            say(&inside, &leader, request.value).await?;
        }
    }
    candidacy.leader = Some(leader.clone());
    inside
        .wait_for_turn(&follow::prefix(&request.name), leader.rev)
        .await?;
    let held = inside
        .txn(TxnRequest {
            compare: vec![follow::created_at(&leader.key, leader.rev)],
            ..TxnRequest::default()
        })
        .await?;
    candidacy.leader = None;
    if !held.succeeded {
        return Err(error::SESSION_EXPIRED_IN_ELECTION);
    }
    Ok(Outcome::of_message(&CampaignResponse {
        header: entered.header,
        leader: Some(leader),
    }))
}

/// Answers `Proclaim`.
pub(super) async fn proclaim(
    service: &Service,
    context: &Context,
    request: ProclaimRequest,
) -> Result<Outcome, Status> {
    let leader = request.leader.ok_or(error::MISSING_LEADER_KEY)?;
    let inside = Inside::new(service, context);
    let header = say(&inside, &leader, request.value).await?;
    Ok(Outcome::of_message(&ProclaimResponse { header }))
}

/// Changes what a leader says, if it still leads.
async fn say(
    inside: &Inside,
    leader: &LeaderKey,
    value: Bytes,
) -> Result<Option<ResponseHeader>, Status> {
    let put = PutRequest {
        key: leader.key.clone(),
        value,
        lease: leader.lease,
        ..PutRequest::default()
    };
    let said = inside
        .txn(TxnRequest {
            compare: vec![follow::created_at(&leader.key, leader.rev)],
            success: vec![follow::operation(Operation::RequestPut(put))],
            failure: Vec::new(),
        })
        .await?;
    if said.succeeded {
        Ok(said.header)
    } else {
        Err(error::NOT_ELECTED)
    }
}

/// Answers `Leader`.
pub(super) async fn leader(
    service: &Service,
    context: &Context,
    request: LeaderRequest,
) -> Result<Outcome, Status> {
    let inside = Inside::new(service, context);
    let found = inside
        .range(&follow::oldest(&follow::prefix(&request.name)))
        .await?;
    let kv = found.kvs.into_iter().next().ok_or(error::NOBODY_ELECTED)?;
    Ok(Outcome::of_message(&LeaderResponse {
        header: found.header,
        kv: Some(kv),
    }))
}

/// Answers `Resign`. If the caller does not lead any more, nothing happens.
pub(super) async fn resign(
    service: &Service,
    context: &Context,
    request: ResignRequest,
) -> Result<Outcome, Status> {
    let leader = request.leader.ok_or(error::MISSING_LEADER_KEY)?;
    let inside = Inside::new(service, context);
    let resigned = inside.txn(follow::remove(&leader.key, leader.rev)).await?;
    let header = resigned.header;
    Ok(Outcome::of_message(&ResignResponse { header }))
}

/// A candidate that waits. A call that stops waiting, also because its client is gone, resigns.
struct Candidacy {
    inside: Inside,
    leader: Option<LeaderKey>,
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        let Some(leader) = self.leader.take() else {
            return;
        };
        let inside = self.inside.alone();
        // The call is over, so nobody waits for this. If it fails, the key ends with its lease.
        tokio::spawn(async move {
            let resigned = inside.txn(follow::remove(&leader.key, leader.rev)).await;
            if let Err(error) = resigned {
                tracing::debug!(
                    reason = error.text(),
                    "cannot remove the key of a candidate that has left the election"
                );
            }
        });
    }
}

/// Answers `Observe`: the leader, and everything that it or the next ones say.
pub(super) async fn observe(
    service: &Service,
    context: &Context,
    request: LeaderRequest,
) -> Result<Outcome, Status> {
    let inside = Inside::new(service, context);
    let (news, mut unread) = mpsc::channel::<News>(UNREAD);
    let prefix = follow::prefix(&request.name);
    let method = service.counters(Rpc::Observe);
    // As in etcd, who may not see the leader sees a stream without news.
    let end = end_of_prefix(&prefix);
    context.guard.read(&prefix, &end)?;
    let asked = Access::Read(&prefix, &end);
    if service.node.permit(&context.call, asked).await.is_err() {
        return Ok(Outcome::of_messages(method, stream::empty()));
    }
    // This task ends with the call, when nobody takes its news any more.
    tokio::spawn(async move {
        let ended = tokio::select! {
            ended = tell(&inside, &prefix, &news) => ended,
            () = news.closed() => return,
        };
        if let Err(status) = ended {
            let _ = news.send(Err(status)).await;
        }
    });
    let (guard, guarded) = (context.guard.clone(), follow::prefix(&request.name));
    let messages = stream::poll_fn(move |context| {
        let news = ready!(unread.poll_recv(context)).unwrap_or(Err(error::STOPPED));
        // The guard may have come into force since the stream began.
        let news = guard.read(&guarded, &end).and(news);
        Poll::Ready(Some(news.map(|response| codec::frame(&response))))
    });
    Ok(Outcome::of_messages(method, messages))
}

type News = Result<LeaderResponse, Status>;

/// Sends the news of one leader after the other.
async fn tell(inside: &Inside, prefix: &[u8], news: &mpsc::Sender<News>) -> Result<(), Status> {
    let end = end_of_prefix(prefix);
    loop {
        let found = inside.range(&follow::oldest(prefix)).await?;
        let mut header = found.header.unwrap_or_default();
        let kv = match found.kvs.into_iter().next() {
            Some(kv) => kv,
            None => {
                let range = KeyRange::new(prefix, &end);
                let mut watching = Watching::new(inside, range, header.revision + 1);
                let Some((seen, kv)) = first_put(inside, &mut watching).await? else {
                    continue;
                };
                header = ResponseHeader {
                    revision: kv.mod_revision,
                    ..seen
                };
                kv
            }
        };
        let range = KeyRange::new(&kv.key, &[]);
        let from = header.revision + 1;
        send(news, header, kv).await?;
        let mut watching = Watching::new(inside, range, from);
        'leader: while let Some(seen) = inside.in_time(watching.next()).await?? {
            for event in seen.events {
                if follow::is_delete(&event) {
                    break 'leader;
                }
                if let Some(kv) = event.kv {
                    send(news, seen.header, kv).await?;
                }
            }
        }
    }
}

async fn send(
    news: &mpsc::Sender<News>,
    header: ResponseHeader,
    kv: KeyValue,
) -> Result<(), Status> {
    let response = LeaderResponse {
        header: Some(header),
        kv: Some(kv),
    };
    news.send(Ok(response)).await.map_err(|_| error::CANCELED)
}

/// The first put that a watcher sees; none if a compaction ended the watcher.
async fn first_put(
    inside: &Inside,
    watching: &mut Watching,
) -> Result<Option<(ResponseHeader, KeyValue)>, Status> {
    while let Some(seen) = inside.in_time(watching.next()).await?? {
        let mut puts = seen
            .events
            .into_iter()
            .filter(|event| !follow::is_delete(event));
        if let Some(kv) = puts.next().and_then(|event| event.kv) {
            return Ok(Some((seen.header, kv)));
        }
    }
    Ok(None)
}
