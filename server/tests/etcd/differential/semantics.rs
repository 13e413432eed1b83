//! Semantics that are easy to get wrong. Both servers are queried, and the expected response is spelled out.

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::compare::{CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as TxnOp;
use holdfast_proto::etcd::etcdserverpb::response_op::Response as OpResponse;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest, WatchCreateRequest,
};
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use tonic::Code;

use crate::etcd::differential::command::{Command, Response, WatchResult};
use crate::etcd::differential::compare::{Verdict, compare};
use crate::etcd::differential::connection::Connection;
use crate::etcd::differential::servers::Servers;

struct ServerPair {
    etcd: Connection,
    holdfast: Connection,
    _servers: Servers,
}

impl ServerPair {
    async fn start() -> Self {
        let mut servers = Servers::start(&[]);
        let (etcd, holdfast) = servers.connect().await;
        Self {
            etcd,
            holdfast,
            _servers: servers,
        }
    }

    /// Sends a command to both servers and asserts that their responses match.
    async fn send(&mut self, command: Command) -> Response {
        let (left, right) = (
            self.etcd.send(command.clone()).await,
            self.holdfast.send(command.clone()).await,
        );
        assert!(
            matches!(compare(&command, &left, &right), Verdict::Same),
            "{command:?}\n{left:?}\n{right:?}"
        );
        right
    }

    async fn put(&mut self, key: &'static str, value: &'static str) -> i64 {
        let put = self.send(Command::Put(put(key, value))).await;
        put.revision().unwrap()
    }

    async fn watch(&mut self, start_revision: i64) -> WatchResult {
        let create = WatchCreateRequest {
            start_revision,
            prev_kv: true,
            key: Bytes::from_static(b"\0"),
            range_end: Bytes::from_static(b"\0"),
            ..WatchCreateRequest::default()
        };
        match self.send(Command::Watch(create)).await {
            Response::WatchResult(watched) => watched,
            other => panic!("{other:?}"),
        }
    }
}

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: value.into(),
        ..PutRequest::default()
    }
}

fn all() -> RangeRequest {
    RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..RangeRequest::default()
    }
}

fn txn(compare: Vec<Compare>, success: Vec<TxnOp>) -> Command {
    let success = success.into_iter().map(|request| RequestOp {
        request: Some(request),
    });
    Command::Txn(TxnRequest {
        compare,
        success: success.collect(),
        failure: vec![],
    })
}

#[tokio::test]
async fn revisions_begin_at_one_and_grow_only_with_changes() {
    let mut pair = ServerPair::start().await;
    let empty = pair.send(Command::Range(all())).await;
    assert_eq!(empty.revision(), Some(1));
    assert_eq!(pair.put("a", "1").await, 2);
    assert_eq!(pair.put("a", "1").await, 3, "the same value is a change");
    let delete = |key: &'static str, range_end: &'static str| DeleteRangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        prev_kv: false,
    };
    for (command, revision) in [
        (Command::DeleteRange(delete("x", "z")), 3),
        (
            txn(vec![], vec![TxnOp::RequestDeleteRange(delete("x", ""))]),
            3,
        ),
        (
            txn(
                vec![],
                vec![
                    TxnOp::RequestPut(put("b", "1")),
                    TxnOp::RequestPut(put("c", "1")),
                ],
            ),
            4,
        ),
        (Command::DeleteRange(delete("a", "d")), 5),
    ] {
        assert_eq!(pair.send(command).await.revision(), Some(revision));
    }
    let deletions = pair.watch(5).await.events;
    assert_eq!(deletions.len(), 3);
    for (event, key) in deletions.iter().zip(["a", "b", "c"]) {
        let without_value = KeyValue {
            key: key.into(),
            mod_revision: 5,
            ..KeyValue::default()
        };
        assert_eq!(
            event.kv,
            Some(without_value),
            "a tombstone has only a key and a revision"
        );
        assert_eq!(event.r#type(), EventType::Delete);
    }
}

#[tokio::test]
async fn the_value_of_a_missing_key_never_matches() {
    let mut pair = ServerPair::start().await;
    pair.put("empty", "").await;
    for (key, result, succeeds) in [
        ("missing", 0, false),
        ("missing", 1, false),
        ("missing", 2, false),
        ("missing", 3, false),
        ("empty", 0, true),
        ("empty", 3, false),
    ] {
        let compare = Compare {
            result,
            target: CompareTarget::Value.into(),
            key: key.into(),
            target_union: Some(TargetUnion::Value(Bytes::new())),
            ..Compare::default()
        };
        let Response::Txn(response) = pair.send(txn(vec![compare], vec![])).await else {
            panic!("{key}: unexpected error")
        };
        assert_eq!(response.succeeded, succeeds, "{key} {result}");
    }
}

#[tokio::test]
async fn a_range_in_a_transaction_sees_earlier_writes_but_a_nested_compare_does_not() {
    let mut pair = ServerPair::start().await;
    let is_new = Compare {
        target: CompareTarget::Version.into(),
        key: "a".into(),
        ..Compare::default()
    };
    let nested = TxnRequest {
        compare: vec![is_new.clone()],
        ..TxnRequest::default()
    };
    let writes = txn(
        vec![is_new],
        vec![
            TxnOp::RequestPut(put("a", "1")),
            TxnOp::RequestRange(all()),
            TxnOp::RequestTxn(nested),
        ],
    );
    let Response::Txn(response) = pair.send(writes).await else {
        panic!("unexpected error")
    };
    let responses: Vec<_> = response
        .responses
        .into_iter()
        .map(|op| op.response.unwrap())
        .collect();
    assert!(matches!(&responses[1], OpResponse::ResponseRange(range) if range.count == 1));
    assert!(matches!(&responses[2], OpResponse::ResponseTxn(nested) if nested.succeeded));
}

#[tokio::test]
async fn counts_ignore_limits_and_a_stream_sends_them_at_its_end() {
    let mut pair = ServerPair::start().await;
    for key in ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"] {
        pair.put(key, "1").await;
    }
    let limited = RangeRequest {
        limit: 11,
        max_create_revision: 13,
        ..all()
    };
    let Response::Range(response) = pair.send(Command::Range(limited)).await else {
        panic!("unexpected error")
    };
    assert_eq!(
        (response.count, response.kvs.len(), response.more),
        (12, 11, true)
    );
    for limit in [0, 10, 11, 12, 13] {
        let limited = RangeRequest { limit, ..all() };
        let Response::RangeStream(response) = pair.send(Command::RangeStream(limited)).await else {
            panic!("unexpected error")
        };
        assert_eq!(response.violations, Vec::<&str>::new());
        assert_eq!(
            (response.merged.count, response.merged.more),
            (12, [10, 11].contains(&limit))
        );
    }
    let counted = RangeRequest {
        count_only: true,
        limit: 3,
        ..all()
    };
    let Response::RangeStream(response) = pair.send(Command::RangeStream(counted)).await else {
        panic!("unexpected error")
    };
    assert_eq!((response.merged.count, response.merged.more), (12, false));
}

#[tokio::test]
async fn the_compacted_revision_can_be_read_and_watched_but_no_older_one() {
    let mut pair = ServerPair::start().await;
    for value in ["1", "2", "3", "4"] {
        pair.put("a", value).await;
    }
    let compaction = CompactionRequest {
        revision: 4,
        physical: true,
    };
    pair.send(Command::Compact(compaction)).await;
    let at = |revision| Command::Range(RangeRequest { revision, ..all() });
    let Response::Range(response) = pair.send(at(4)).await else {
        panic!("unexpected error")
    };
    assert_eq!(response.kvs[0].value, "3");
    let compacted_error = "etcdserver: mvcc: required revision has been compacted".to_owned();
    assert_eq!(
        pair.send(at(3)).await,
        Response::Error(Code::OutOfRange, compacted_error)
    );
    let future = "etcdserver: mvcc: required revision is a future revision".to_owned();
    assert_eq!(
        pair.send(at(6)).await,
        Response::Error(Code::OutOfRange, future)
    );
    let watched = pair.watch(3).await;
    assert_eq!(
        watched.canceled,
        Some((4, String::new())),
        "a compaction sets the revision but no cancel reason"
    );
    let mod_revision = |event: &Event| event.kv.as_ref().map(|kv| kv.mod_revision);
    // Start at 5, because the event at 4 may have lost its previous value.
    let newer = pair.watch(5).await.events;
    assert_eq!(
        newer.iter().map(mod_revision).collect::<Vec<_>>(),
        [Some(5)]
    );
    assert_eq!(newer[0].prev_kv.as_ref().unwrap().value, "3");
    assert_eq!(pair.watch(0).await.watch_id, 0, "ids begin at zero");
}
