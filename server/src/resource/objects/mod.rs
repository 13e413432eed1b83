//! Objects in the store: read at a revision, and written by transactions that compare revisions.

pub(crate) mod budget;
mod conversion;
pub(crate) mod glance;
mod leases;
pub(crate) mod stored;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::meta::status::Status;
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use holdfast_state::{CommandResponse, Reader, Record, View};
use holdfast_store::auth::registry_guard;
use holdfast_store::raft::node::{Call, Node};
use holdfast_store::types::CallError;
use prost::Message as _;

use crate::resource::error;
use crate::resource::objects::leases::Leases;
use crate::resource::objects::stored::Stored;
use crate::resource::webhook::Webhooks;

/// How often to check whether this member has applied a revision.
const LOOK: Duration = Duration::from_millis(10);

/// How many objects are read at once if there may be very many.
pub(crate) const PAGE: i64 = 500;

/// How long a read waits for a revision that is not there yet.
const PATIENCE: Duration = Duration::from_secs(3);

/// The most bytes of a user's name that the history keeps.
const LONGEST_AUTHOR: usize = 256;

/// Access to all objects.
#[derive(Clone)]
pub(crate) struct Registry {
    pub(crate) node: Node,
    pub(crate) timeout: Duration,
    /// The longest transaction that the log takes.
    pub(crate) most_bytes: usize,
    pub(crate) leases: Arc<Leases>,
    pub(crate) webhooks: Arc<Webhooks>,
}

/// What a list found.
pub(crate) struct Found {
    pub(crate) records: Vec<Record>,
    /// How many objects the range has, also beyond the limit.
    pub(crate) count: i64,
    /// Whether the limit left any out.
    pub(crate) has_more: bool,
}

impl Registry {
    fn call(&self) -> Call {
        Call::new(self.timeout)
    }

    pub(crate) fn reader(&self) -> &Reader {
        self.node.reader()
    }

    /// Returns once this member has applied all writes that were acknowledged before.
    pub(crate) async fn barrier(&self) -> Result<(), Status> {
        // As in `commit`: requests that have arrived together share one question to the leader.
        tokio::task::yield_now().await;
        let call = self.call();
        self.node.read_barrier(&call).await.map_err(error::of_read)
    }

    /// The same, but it fails at once if there is no leader.
    pub(crate) async fn barrier_if_led(&self) -> Result<(), Status> {
        if !self.node.status().has_leader {
            return Err(error::of_read(CallError::NoLeader));
        }
        self.barrier().await
    }

    /// Returns once this member has applied a revision.
    pub(crate) async fn reach(&self, revision: i64) -> Result<(), Status> {
        if self.reader().view().revision >= revision {
            return Ok(());
        }
        self.barrier().await?;
        let until = tokio::time::Instant::now() + PATIENCE;
        loop {
            let current = self.reader().view().revision;
            if current >= revision {
                return Ok(());
            }
            if tokio::time::Instant::now() >= until {
                return Err(error::too_large(revision, current));
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// An object as this member knows it, which may be old. `None` if there is no such object.
    pub(crate) fn look(&self, key: &str) -> Result<Option<Stored>, Status> {
        self.look_at(&self.reader().view(), key)
    }

    pub(crate) fn look_at(&self, view: &View, key: &str) -> Result<Option<Stored>, Status> {
        let request = RangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            ..RangeRequest::default()
        };
        let found = self.range(view, &request)?;
        Ok(found.records.first().map(Stored::of))
    }

    pub(crate) fn range(&self, view: &View, request: &RangeRequest) -> Result<Found, Status> {
        match self.reader().range(view, request) {
            Ok(Ok(answer)) => Ok(Found {
                records: answer.records,
                count: answer.count,
                has_more: answer.more,
            }),
            Ok(Err(refusal)) => Err(error::of_refusal(&refusal)),
            Err(error) => {
                self.node
                    .stop_for(format!("an object cannot be read: {error}"));
                Err(error::broken())
            }
        }
    }

    /// All objects whose keys begin with a prefix, as of a view.
    pub(crate) fn all_at(&self, view: &View, prefix: &str) -> Result<Vec<Record>, Status> {
        let request = RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: end_of_prefix(prefix),
            ..RangeRequest::default()
        };
        Ok(self.range(view, &request)?.records)
    }

    /// The objects that some keys have at a revision.
    pub(crate) fn read(&self, view: &View, keys: &[Bytes], revision: i64) -> Result<Found, Status> {
        let mut records = Vec::with_capacity(keys.len());
        for key in keys {
            let request = RangeRequest {
                key: key.clone(),
                revision,
                ..RangeRequest::default()
            };
            records.append(&mut self.range(view, &request)?.records);
        }
        Ok(Found {
            count: i64::try_from(records.len()).unwrap_or(i64::MAX),
            records,
            has_more: false,
        })
    }

    /// Shows all objects whose keys begin with a prefix, as of a view. Only a page of them is in memory at a time, and other
    /// tasks get their turn between pages.
    pub(crate) async fn each(
        &self,
        view: &View,
        prefix: &str,
        mut show: impl FnMut(&Record),
    ) -> Result<(), Status> {
        let mut request = RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: end_of_prefix(prefix),
            limit: PAGE,
            ..RangeRequest::default()
        };
        loop {
            let found = self.range(view, &request)?;
            found.records.iter().for_each(&mut show);
            match found.records.last() {
                Some(last) if found.has_more => request.key = after(last.key()),
                _ => return Ok(()),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Carries out a change and returns its revision. `None` if one of its comparisons does not hold. The history of the keys
    /// names the author, who is empty for the server itself.
    pub(crate) async fn commit(
        &self,
        mut change: Change,
        author: &str,
    ) -> Result<Option<i64>, Status> {
        if self
            .reader()
            .view()
            .index
            .revisions(registry_guard::KEY.as_bytes())
            .is_none()
        {
            change.put(registry_guard::KEY, Bytes::from_static(b"{}"), 0);
        }
        let request = TxnRequest {
            compare: change.compares,
            success: change.operations,
            failure: Vec::new(),
        };
        if request.encoded_len() > self.most_bytes {
            return Err(error::of_call(CallError::TooLarge));
        }
        let call = Call {
            author: author[..author.floor_char_boundary(LONGEST_AUTHOR)].to_owned(),
            ..self.call()
        };
        // Requests that have arrived together get here together, and share an entry. Otherwise the first ones would get an
        // entry each, while this thread still works on the others.
        tokio::task::yield_now().await;
        let answered = self.node.propose(&call, Op::Txn(request)).await;
        match answered.map_err(error::of_call)? {
            CommandResponse::Txn(answer) => {
                let revision = answer.header.map_or(0, |header| header.revision);
                Ok(answer.succeeded.then_some(revision))
            }
            _ => Err(error::broken()),
        }
    }

    /// The lease for an object that is to be deleted after about `ttl` seconds.
    pub(crate) async fn lease(&self, ttl: i64) -> Result<i64, Status> {
        let exists = |id| self.reader().leases().lease_ttl(id).is_some();
        let grant = |ttl| self.grant(ttl);
        self.leases.get(ttl, self.node.now(), exists, grant).await
    }

    /// Grants a lease of `ttl` seconds.
    async fn grant(&self, ttl: i64) -> Result<i64, Status> {
        // The id is negative, which keeps etcd's clients from ending the lease, and the objects with it.
        let id = i64::from_be_bytes(crate::resource::random()) | i64::MIN;
        let op = Op::LeaseGrant(LeaseGrantRequest { ttl, id });
        let granted = self.node.propose(&self.call(), op).await;
        match granted.map_err(error::of_call)? {
            CommandResponse::LeaseGrant(granted) => Ok(granted.id),
            _ => Err(error::broken()),
        }
    }
}

/// The first key that may follow another.
pub(crate) fn after(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

/// The end of the range of all keys with a prefix. The prefix must be plain text, and not empty.
pub(crate) fn end_of_prefix(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end.into()
}

/// A transaction: it is carried out whole, or not at all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Change {
    compares: Vec<Compare>,
    operations: Vec<RequestOp>,
}

impl Change {
    /// Requires that a key is at this revision, or that the key does not exist if the revision is 0.
    pub(crate) fn only_at(&mut self, key: &str, revision: i64) -> &mut Self {
        self.compares.push(Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Mod as i32,
            key: Bytes::copy_from_slice(key.as_bytes()),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Compare::default()
        });
        self
    }

    /// Requires that a key exists, and was created at this revision.
    pub(crate) fn only_created_at(&mut self, key: &str, revision: i64) -> &mut Self {
        self.compares.push(Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Create as i32,
            key: Bytes::copy_from_slice(key.as_bytes()),
            target_union: Some(TargetUnion::CreateRevision(revision)),
            ..Compare::default()
        });
        self
    }

    /// Requires that no key with a prefix has been written after a revision.
    pub(crate) fn none_newer(&mut self, prefix: &str, revision: i64) -> &mut Self {
        self.compares.push(Compare {
            result: CompareResult::Less as i32,
            target: CompareTarget::Mod as i32,
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: end_of_prefix(prefix),
            target_union: Some(TargetUnion::ModRevision(revision + 1)),
        });
        self
    }

    pub(crate) fn put(&mut self, key: &str, value: Bytes, lease: i64) -> &mut Self {
        let put = PutRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value,
            lease,
            ..PutRequest::default()
        };
        self.operation(Operation::RequestPut(put))
    }

    pub(crate) fn delete(&mut self, key: &str) -> &mut Self {
        let delete = DeleteRangeRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            ..DeleteRangeRequest::default()
        };
        self.operation(Operation::RequestDeleteRange(delete))
    }

    fn operation(&mut self, request: Operation) -> &mut Self {
        self.operations.push(RequestOp {
            request: Some(request),
        });
        self
    }
}
