//! Key namespaces: a prefix that is added to the keys of requests and removed from those of responses.

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response;
use holdfast_proto::etcd::etcdserverpb::{TxnRequest, TxnResponse};
use holdfast_proto::etcd::mvccpb::KeyValue;

use crate::keys::{Keys, OPEN_END};

/// The default is the empty prefix, which changes nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Namespace(Bytes);

impl Namespace {
    pub(crate) fn join(&self, prefix: &[u8]) -> Namespace {
        Namespace([&self.0, prefix].concat().into())
    }

    /// An empty key stays empty, so that the server rejects it as it does outside a namespace.
    pub(crate) fn prefix_key(&self, key: &mut Bytes) {
        if !self.0.is_empty() && !key.is_empty() {
            *key = [&self.0[..], key].concat().into();
        }
    }

    pub(crate) fn prefix_range(&self, key: &mut Bytes, range_end: &mut Bytes) {
        self.prefix_key(key);
        if *range_end == OPEN_END {
            (_, *range_end) = Keys::prefix(self.0.clone()).into_wire();
        } else {
            self.prefix_key(range_end);
        }
    }

    pub(crate) fn prefix_txn(&self, txn: &mut TxnRequest) {
        for compare in &mut txn.compare {
            self.prefix_range(&mut compare.key, &mut compare.range_end);
        }
        let ops = txn.success.iter_mut().chain(&mut txn.failure);
        for request in ops.filter_map(|op| op.request.as_mut()) {
            match request {
                Request::RequestRange(range) => {
                    self.prefix_range(&mut range.key, &mut range.range_end);
                }
                Request::RequestPut(put) => self.prefix_key(&mut put.key),
                Request::RequestDeleteRange(delete) => {
                    self.prefix_range(&mut delete.key, &mut delete.range_end);
                }
                Request::RequestTxn(txn) => self.prefix_txn(txn),
            }
        }
    }

    /// Returns `None` for a key outside the namespace.
    pub(crate) fn strip_key(&self, key: &Bytes) -> Option<Bytes> {
        key.starts_with(&self.0).then(|| key.slice(self.0.len()..))
    }

    pub(crate) fn strip<'a>(&self, kvs: impl IntoIterator<Item = &'a mut KeyValue>) {
        if self.0.is_empty() {
            return;
        }
        for kv in kvs {
            if let Some(key) = self.strip_key(&kv.key) {
                kv.key = key;
            }
        }
    }

    pub(crate) fn strip_txn(&self, txn: &mut TxnResponse) {
        for op in &mut txn.responses {
            match &mut op.response {
                Some(Response::ResponseRange(range)) => self.strip(&mut range.kvs),
                Some(Response::ResponsePut(put)) => self.strip(&mut put.prev_kv),
                Some(Response::ResponseDeleteRange(delete)) => self.strip(&mut delete.prev_kvs),
                Some(Response::ResponseTxn(txn)) => self.strip_txn(txn),
                None => {}
            }
        }
    }
}
