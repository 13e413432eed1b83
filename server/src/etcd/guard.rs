//! Keeps etcd's clients from writing keys of the resource API: objects that the API has not checked might be
//! unreadable. Only clients with a certificate or a user may read them: these keys hold every Secret.
//!
//! Some objects end with a lease, so the API's leases are guarded, too. Their ids are negative; the ids that are chosen
//! for etcd's clients are positive. A client may put a key of its own under such a lease: only that key ends early.

use proto::etcd::etcdserverpb::request_op::Request;
use proto::etcd::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest};

use super::error::{self, Status};
use super::{Rpc, Rule};

/// Where the resource API keeps its objects: from the first key up to the second.
const OBJECTS: [&[u8]; 2] = [b"/registry/", b"/registry0"];

/// Refuses a client what it may not do with the resource API's keys. The default refuses nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Guard {
    is_on: bool,
    /// Whether the client may not read them either.
    hides: bool,
}

fn touches_objects(from: &[u8], end: &[u8]) -> bool {
    match end {
        [] => from.starts_with(OBJECTS[0]),
        [0] => from < OBJECTS[1],
        end => from < OBJECTS[1] && end > OBJECTS[0],
    }
}

impl Guard {
    pub(super) fn new(is_on: bool) -> Self {
        Self {
            is_on,
            hides: false,
        }
    }

    /// The same for a client that has shown neither a certificate nor a user.
    pub(super) fn of_stranger(self) -> Self {
        Self {
            hides: self.is_on,
            ..self
        }
    }

    /// Whether a range may be read.
    pub(super) fn read(self, key: &[u8], range_end: &[u8]) -> Result<(), Status> {
        if self.hides && touches_objects(key, range_end) {
            return Err(error::HIDDEN);
        }
        Ok(())
    }

    /// Whether an RPC may be called. A snapshot holds all keys, and a new member is sent them all. Whoever may set up users can
    /// make one for themselves.
    pub(super) fn call(self, rpc: Rpc) -> Result<(), Status> {
        let gives_rights = rpc.rule() == Rule::Root
            && self.hides
            && matches!(rpc.names().0, "etcdserverpb.Auth" | "etcdserverpb.Cluster");
        if gives_rights || rpc == Rpc::Snapshot {
            return self.read(OBJECTS[0], OBJECTS[1]);
        }
        Ok(())
    }

    /// Whether a key may be put.
    pub(super) fn put(self, key: &[u8]) -> Result<(), Status> {
        self.refuse_if(key.starts_with(OBJECTS[0]))
    }

    /// Whether a range may be deleted.
    pub(super) fn delete(self, request: &DeleteRangeRequest) -> Result<(), Status> {
        self.refuse_if(touches_objects(&request.key, &request.range_end))
    }

    /// Whether a lease may be granted, kept alive or revoked.
    pub(super) fn lease(self, id: i64) -> Result<(), Status> {
        if self.is_on && id < 0 {
            return Err(error::GUARDED_LEASE);
        }
        Ok(())
    }

    /// Whether a transaction may be carried out, whichever branch it takes.
    pub(super) fn txn(self, request: &TxnRequest) -> Result<(), Status> {
        if !self.is_on {
            return Ok(());
        }
        let mut operations = request.success.iter().chain(&request.failure);
        operations.try_for_each(|operation| self.operation(operation))?;
        request
            .compare
            .iter()
            .try_for_each(|compare| self.read(&compare.key, &compare.range_end))
    }

    fn operation(self, operation: &RequestOp) -> Result<(), Status> {
        match &operation.request {
            Some(Request::RequestPut(put)) => self.put(&put.key),
            Some(Request::RequestDeleteRange(delete)) => self.delete(delete),
            Some(Request::RequestTxn(txn)) => self.txn(txn),
            Some(Request::RequestRange(range)) => self.read(&range.key, &range.range_end),
            None => Ok(()),
        }
    }

    fn refuse_if(self, is_of_the_api: bool) -> Result<(), Status> {
        if self.is_on && is_of_the_api {
            return Err(error::GUARDED);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proto::etcd::etcdserverpb::PutRequest;

    use super::*;

    fn delete(key: &'static [u8], end: &'static [u8]) -> DeleteRangeRequest {
        DeleteRangeRequest {
            key: key.into(),
            range_end: end.into(),
            ..DeleteRangeRequest::default()
        }
    }

    #[test]
    fn only_requests_that_touch_kubernetes_objects_are_refused() {
        let guard = Guard::new(true);
        for key in [&b"/registry/"[..], b"/registry/pods/a/b"] {
            assert!(guard.put(key).is_err());
        }
        for key in [&b"/registry"[..], b"/registry0", b"a", b"/registr/"] {
            assert!(guard.put(key).is_ok());
        }
        let table: [(&[u8], &[u8], bool); 9] = [
            (b"/registry/a", b"", false),
            (b"/registry/", b"/registry0", false),
            (b"/", b"0", false),
            (b"\0", b"\0", false),
            (b"/registry/z", b"\0", false),
            (b"/registry0", b"\0", true),
            (b"a", b"b", true),
            (b"/registry", b"/registry/", true),
            (b"/registry", b"", true),
        ];
        for (key, end, is_allowed) in table {
            assert_eq!(
                guard.delete(&delete(key, end)).is_ok(),
                is_allowed,
                "{key:?} {end:?}"
            );
        }
    }

    #[test]
    fn only_leases_of_the_api_are_guarded() {
        for (id, is_allowed) in [(i64::MIN, false), (-1, false), (0, true), (i64::MAX, true)] {
            assert_eq!(Guard::new(true).lease(id).is_ok(), is_allowed, "{id}");
            assert!(Guard::new(false).lease(id).is_ok());
        }
    }

    #[test]
    fn a_transaction_is_refused_if_any_branch_touches_an_object() {
        let put = |key: &'static [u8]| RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: key.into(),
                ..PutRequest::default()
            })),
        };
        let inner = TxnRequest {
            failure: vec![put(b"/registry/a")],
            ..TxnRequest::default()
        };
        let outer = TxnRequest {
            success: vec![
                put(b"a"),
                RequestOp {
                    request: Some(Request::RequestTxn(inner.clone())),
                },
            ],
            ..TxnRequest::default()
        };
        for txn in [&inner, &outer] {
            assert!(Guard::new(true).txn(txn).is_err());
            assert!(Guard::new(false).txn(txn).is_ok());
        }
        let elsewhere = TxnRequest {
            success: vec![put(b"a")],
            ..TxnRequest::default()
        };
        assert!(Guard::new(true).txn(&elsewhere).is_ok());
    }
}
