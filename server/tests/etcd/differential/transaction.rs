//! Generates random transactions: nested, with every compare type, and with or without duplicate keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::compare::TargetUnion;
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use rand::Rng;

use crate::etcd::differential::generate::Generator;

/// Options for generating one transaction.
struct Plan {
    /// The keys written so far, or `None` if duplicate keys are allowed.
    written: Option<BTreeSet<Bytes>>,
    reads_only: bool,
    /// Whether ranges may request revisions that do not exist.
    has_revisions: bool,
}

impl Generator {
    pub(crate) fn txn(&mut self) -> TxnRequest {
        let mut plan = Plan {
            written: self.chance(80).then(BTreeSet::new),
            reads_only: self.chance(15),
            has_revisions: self.chance(15),
        };
        let mut txn = if self.chance(2) {
            self.deeply_nested(&mut plan)
        } else {
            self.txn_at(&mut plan, 0)
        };
        if has_put(&txn) {
            close_deletes(&mut txn);
        }
        txn
    }

    fn txn_at(&mut self, plan: &mut Plan, depth: u32) -> TxnRequest {
        let compares = self.rng.random_range(0..3);
        let compare = (0..compares).map(|_| self.compare()).collect();
        TxnRequest {
            compare,
            success: self.ops(plan, depth),
            failure: self.ops(plan, depth),
        }
    }

    /// Generates a chain of transactions that is nested up to the operation limit, or beyond.
    fn deeply_nested(&mut self, plan: &mut Plan) -> TxnRequest {
        let mut txn = self.txn_at(plan, 9);
        for _ in 0..self.rng.random_range(4..14) {
            let inner = op(Request::RequestTxn(txn));
            let compare = (0..self.rng.random_range(0..2)).map(|_| self.compare());
            let compare = compare.collect();
            let (mut success, mut failure) = (vec![], vec![]);
            if self.chance(75) {
                success.push(inner);
            } else {
                failure.push(inner);
            }
            txn = TxnRequest {
                compare,
                success,
                failure,
            };
        }
        txn
    }

    fn ops(&mut self, plan: &mut Plan, depth: u32) -> Vec<RequestOp> {
        let count = match self.rng.random_range(0..100) {
            0..20 => 0,
            20..94 => self.rng.random_range(1..5),
            // Near the operation limit.
            _ => self.rng.random_range(8..14),
        };
        (0..count).map(|_| self.op(plan, depth)).collect()
    }

    fn op(&mut self, plan: &mut Plan, depth: u32) -> RequestOp {
        if self.rng.random_ratio(1, 400) {
            return RequestOp { request: None };
        }
        // Each transaction must average less than one nested transaction, or the recursion would not terminate.
        if self.rng.random_ratio(1, 6 + depth) && !plan.reads_only {
            return op(Request::RequestTxn(self.txn_at(plan, depth + 1)));
        }
        op(match self.rng.random_range(0..100) {
            _ if plan.reads_only => Request::RequestRange(self.range_in(plan)),
            0..35 => Request::RequestRange(self.range_in(plan)),
            35..75 => {
                let mut request = self.put();
                request.key = self.unwritten(plan, request.key);
                Request::RequestPut(request)
            }
            _ => {
                let mut request = self.delete_range();
                request.key = self.unwritten(plan, request.key);
                Request::RequestDeleteRange(request)
            }
        })
    }

    fn range_in(&mut self, plan: &Plan) -> RangeRequest {
        let request = self.range();
        if plan.has_revisions || self.chance(2) {
            return request;
        }
        RangeRequest {
            revision: 0,
            ..request
        }
    }

    /// Returns a key that the transaction does not write yet, if the plan forbids duplicates.
    fn unwritten(&mut self, plan: &mut Plan, mut key: Bytes) -> Bytes {
        let Some(written) = &mut plan.written else {
            return key;
        };
        for _ in 0..5 {
            if written.insert(key.clone()) {
                break;
            }
            key = self.key();
        }
        key
    }

    fn compare(&mut self) -> Compare {
        let key = self.key();
        let range_end = if self.chance(70) {
            Bytes::new()
        } else {
            self.range_end(&key)
        };
        let target = match self.rng.random_range(0..100) {
            0..97 => self.rng.random_range(0..5),
            97 => 5,
            98 => -1,
            _ => i32::MAX,
        };
        // The union usually matches the target.
        let union_kind = match self.rng.random_range(0..20) {
            0 => self.rng.random_range(0..6),
            _ => target,
        };
        let target_union = match union_kind {
            0 => Some(TargetUnion::Version(self.rng.random_range(-1..5))),
            1 => Some(TargetUnion::CreateRevision(self.some_revision())),
            2 => Some(TargetUnion::ModRevision(self.some_revision())),
            3 => Some(TargetUnion::Value(self.value())),
            4 => Some(TargetUnion::Lease(self.rng.random_range(-1..2))),
            _ => None,
        };
        Compare {
            result: match self.rng.random_range(0..100) {
                0..97 => self.rng.random_range(0..4),
                97 => 4,
                _ => -1,
            },
            target,
            key,
            range_end,
            target_union,
        }
    }

    /// Generates a revision close enough to those of the keys that comparisons go both ways.
    fn some_revision(&mut self) -> i64 {
        match self.rng.random_range(0..10) {
            0..3 => 0,
            3 => -1,
            4..9 => (self.revision - self.rng.random_range(0..60)).max(0),
            _ => self.revision + 1,
        }
    }
}

fn has_put(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.any(|op| match &op.request {
        Some(Request::RequestPut(_)) => true,
        Some(Request::RequestTxn(txn)) => has_put(txn),
        _ => false,
    })
}

/// Bounds open-ended deletes with an end after all keys. etcd's duplicate key check treats an open end as a plain key,
/// so it accepts a put after such a delete, and then panics if the put keeps the deleted value. After a compaction at
/// the put's revision, etcd also removes what the put wrote, and panics when it is read.
fn close_deletes(txn: &mut TxnRequest) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut op.request {
            Some(Request::RequestDeleteRange(request)) if &*request.range_end == b"\0" => {
                request.range_end = Bytes::from_static(b"\xff\xff\xff\xff");
            }
            Some(Request::RequestTxn(txn)) => close_deletes(txn),
            _ => {}
        }
    }
}

fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}
