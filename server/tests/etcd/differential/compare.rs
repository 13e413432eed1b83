//! Defines when two responses are equivalent.
//!
//! Everything is compared except the server's identity (cluster, member and term), what etcd leaves unspecified (the
//! order of items with equal sort keys), and the [`EXCEPTIONS`].

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::range_request::{SortOrder, SortTarget};
use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::response_op::Response as OpResponse;
use holdfast_proto::etcd::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use holdfast_proto::etcd::mvccpb::KeyValue;
use tonic::Code;

use crate::etcd::differential::command::{Command, RangeStreamResult, Response};

/// An intentional difference from etcd.
pub(crate) struct Exception {
    /// Its name in `docs/reference/etcd-compatibility.md`.
    pub(crate) name: &'static str,
    covers: fn(&Command, &Response, &Response) -> bool,
}

/// All intentional differences. `docs/reference/etcd-compatibility.md` gives the reasons, and a test checks that it lists them all.
pub(crate) const EXCEPTIONS: &[Exception] = &[
    Exception {
        name: "`RangeStream` with a sort target but no order",
        // Holdfast's response is compared with that of another command. See `reference_command`.
        covers: |command, _, _| reference_command(command).is_some(),
    },
    Exception {
        name: "the previous value of an event at the compacted revision",
        covers: has_extra_prev_kv,
    },
    Exception {
        name: "`HashKV` at the revision of a compaction",
        covers: is_cached_hash,
    },
];

/// Returns the command to send to etcd if its response to `command` cannot serve as the reference. etcd sorts such a
/// stream chunk by chunk, and gets `count` and `more` wrong. Holdfast's stream must match the unary range.
pub(crate) fn reference_command(command: &Command) -> Option<Command> {
    match command {
        Command::RangeStream(request)
            if request.sort_target() != SortTarget::Key
                && request.sort_order() == SortOrder::None =>
        {
            Some(Command::Range(request.clone()))
        }
        _ => None,
    }
}

/// Returns whether Holdfast's merged stream equals etcd's response to the [`reference_command`].
pub(crate) fn matches_reference(
    reference_command: &Command,
    etcd: &Response,
    holdfast: &Response,
) -> bool {
    let merged_response = match holdfast {
        Response::RangeStream(RangeStreamResult {
            merged,
            violations,
            error: None,
        }) if violations.is_empty() => Response::Range(merged.clone()),
        other => other.clone(),
    };
    matches!(
        compare(reference_command, etcd, &merged_response),
        Verdict::Same
    )
}

/// Returns whether Holdfast differs only by having previous values at the watch's start revision.
fn has_extra_prev_kv(command: &Command, etcd: &Response, holdfast: &Response) -> bool {
    let (Command::Watch(request), Response::WatchResult(etcd), Response::WatchResult(holdfast)) =
        (command, etcd, holdfast)
    else {
        return false;
    };
    let mut without = holdfast.clone();
    for (event, other) in without.events.iter_mut().zip(&etcd.events) {
        let revision = event.kv.as_ref().map(|kv| kv.mod_revision);
        if revision == Some(request.start_revision) && other.prev_kv.is_none() {
            event.prev_kv = None;
        }
    }
    without == *etcd
}

/// Returns whether etcd returned a hash that it cached during a compaction, of the data before that compaction.
fn is_cached_hash(command: &Command, etcd: &Response, holdfast: &Response) -> bool {
    let (Command::HashKv(request), Response::HashKv(etcd)) = (command, etcd) else {
        return false;
    };
    if etcd.hash_revision != request.revision {
        return false;
    }
    match holdfast {
        // Revision 0 means the latest, unless there was a compaction at 0.
        Response::HashKv(holdfast) => {
            request.revision == 0 || holdfast.compact_revision == request.revision
        }
        Response::Error(code, _) => *code == Code::OutOfRange,
        _ => false,
    }
}

/// The result of comparing two responses.
pub(crate) enum Verdict {
    Same,
    Excepted(&'static str),
    Different,
}

/// Compares etcd's response to a command with Holdfast's.
pub(crate) fn compare(command: &Command, etcd: &Response, holdfast: &Response) -> Verdict {
    let (mut left, mut right) = (etcd.clone(), holdfast.clone());
    normalize(command, &mut left);
    normalize(command, &mut right);
    if left == right {
        return Verdict::Same;
    }
    match EXCEPTIONS
        .iter()
        .find(|exception| (exception.covers)(command, etcd, holdfast))
    {
        Some(exception) => Verdict::Excepted(exception.name),
        None => Verdict::Different,
    }
}

/// Removes the parts of a response that may differ.
fn normalize(command: &Command, response: &mut Response) {
    match (command, response) {
        (Command::Range(request), Response::Range(response)) => normalize_range(request, response),
        (Command::RangeStream(_), Response::RangeStream(response)) => {
            normalize_header(&mut response.merged.header);
        }
        (Command::Txn(request), Response::Txn(response)) => normalize_txn(request, response),
        (_, Response::Put(response)) => normalize_header(&mut response.header),
        (_, Response::DeleteRange(response)) => normalize_header(&mut response.header),
        (_, Response::Compact(response)) => normalize_header(&mut response.header),
        (_, Response::HashKv(response)) => normalize_header(&mut response.header),
        (_, Response::Alarm(response)) => normalize_header(&mut response.header),
        _ => {}
    }
}

fn normalize_header(header: &mut Option<ResponseHeader>) {
    if let Some(header) = header {
        // The values differ, but they must be either set or unset on both servers.
        header.cluster_id = header.cluster_id.min(1);
        header.member_id = header.member_id.min(1);
        header.raft_term = header.raft_term.min(1);
    }
}

fn normalize_txn(request: &TxnRequest, response: &mut TxnResponse) {
    normalize_header(&mut response.header);
    let branch = if response.succeeded {
        &request.success
    } else {
        &request.failure
    };
    for (op, op_response) in branch.iter().zip(&mut response.responses) {
        match (&op.request, &mut op_response.response) {
            (Some(Request::RequestRange(request)), Some(OpResponse::ResponseRange(response))) => {
                normalize_range(request, response);
            }
            (Some(Request::RequestTxn(request)), Some(OpResponse::ResponseTxn(response))) => {
                normalize_txn(request, response);
            }
            _ => {}
        }
    }
}

/// etcd's sort is not stable: items with equal sort keys come in any order, and any of them may be cut off by the
/// limit. So sort each group of equal items by key, and compare only the size of a group that the limit cuts.
fn normalize_range(request: &RangeRequest, response: &mut RangeResponse) {
    normalize_header(&mut response.header);
    let target = request.sort_target();
    if target == SortTarget::Key {
        return;
    }
    // With `keys_only`, the response lacks the values it was sorted by, so all items form one group.
    let is_hidden = target == SortTarget::Value && request.keys_only;
    let sorted_by = |kv: &KeyValue| match target {
        _ if is_hidden => (0, Bytes::new()),
        SortTarget::Version => (kv.version, Bytes::new()),
        SortTarget::Create => (kv.create_revision, Bytes::new()),
        SortTarget::Mod => (kv.mod_revision, Bytes::new()),
        SortTarget::Value | SortTarget::Key => (0, kv.value.clone()),
    };
    let mut normalized = Vec::with_capacity(response.kvs.len());
    let groups: Vec<_> = response
        .kvs
        .chunk_by(|left, right| sorted_by(left) == sorted_by(right))
        .collect();
    let last = groups.len();
    for (index, group) in groups.into_iter().enumerate() {
        let mut group = group.to_vec();
        if response.more && index + 1 == last {
            for kv in &mut group {
                let (number, value) = sorted_by(kv);
                *kv = KeyValue {
                    version: number,
                    value,
                    ..KeyValue::default()
                };
            }
        }
        group.sort_by(|left, right| left.key.cmp(&right.key));
        normalized.extend(group);
    }
    response.kvs = normalized;
}

#[test]
fn every_exception_is_in_the_docs() {
    let docs = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/etcd-compatibility.md"
    );
    let docs = std::fs::read_to_string(docs).unwrap();
    for exception in EXCEPTIONS {
        assert!(docs.contains(exception.name), "{}", exception.name);
    }
}

#[test]
fn sorted_stream_must_match_the_unary_range() {
    let sorted = RangeRequest {
        key: "a".into(),
        range_end: "z".into(),
        sort_target: SortTarget::Mod.into(),
        ..RangeRequest::default()
    };
    let command = Command::RangeStream(sorted);
    let reference_command = reference_command(&command).unwrap();
    let kv = |key: &'static str, mod_revision| KeyValue {
        key: key.into(),
        mod_revision,
        ..KeyValue::default()
    };
    let merged = RangeResponse {
        header: Some(ResponseHeader {
            revision: 7,
            ..ResponseHeader::default()
        }),
        kvs: vec![kv("a", 3), kv("c", 4), kv("b", 5)],
        more: true,
        count: 5,
    };
    let etcd = Response::Range(merged.clone());
    let is_match = |streamed: RangeStreamResult| {
        matches_reference(&reference_command, &etcd, &Response::RangeStream(streamed))
    };
    let streamed = |merged: RangeResponse| RangeStreamResult {
        merged,
        ..RangeStreamResult::default()
    };
    assert!(is_match(streamed(merged.clone())));
    let mutations: [fn(&mut RangeResponse); 6] = [
        |merged| drop(merged.kvs.remove(1)),
        |merged| merged.kvs.swap(0, 1),
        |merged| merged.kvs[1].version = 1,
        |merged| merged.count = 3,
        |merged| merged.more = false,
        |merged| merged.header.as_mut().unwrap().revision = 8,
    ];
    for mutate in mutations {
        let mut other = merged.clone();
        mutate(&mut other);
        assert!(!is_match(streamed(other.clone())), "{other:?}");
    }
    let status = || (Code::OutOfRange, "compacted".to_owned());
    assert!(!is_match(RangeStreamResult {
        error: Some(status()),
        ..streamed(merged.clone())
    }));
    assert!(!is_match(RangeStreamResult {
        violations: vec!["an empty chunk"],
        ..streamed(merged)
    }));
    let (code, text) = status();
    let error = Response::Error(code, text);
    assert!(!matches_reference(&reference_command, &etcd, &error));
    assert!(matches_reference(&reference_command, &error, &error));
}
