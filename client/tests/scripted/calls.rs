//! Unary calls: what is sent, what is retried, and on which member.

use std::time::Duration;

use holdfast_client::{
    Client, Compare, CompareOp, DeleteOptions, ErrorKind, Keys, LeaseId, ListOptions, Op,
    OpResponse, Options, Order, Outcome, PutOptions, Txn,
};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as WireRequest;
use holdfast_proto::etcd::etcdserverpb::response_op::Response as WireResponse;
use holdfast_proto::etcd::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    ResponseOp, TxnResponse,
};
use tonic::Status;

use super::fake::{PendingRequest, Server, header, kv, rev, with_timeout};

/// Returns an address with no listener.
fn unused_address() -> String {
    format!("127.0.0.1:{}", holdfast_testkit::free_port())
}

/// Starts two members, and a client whose next request goes to the first.
async fn two_members() -> (Server, Server, Client) {
    let (first, second) = (Server::start().await, Server::start().await);
    let client = Client::connect([&first.address, &second.address]);
    let client = client.await.unwrap();
    // The client starts with whichever member accepted its connection first.
    let probe = tokio::spawn({
        let client = client.clone();
        async move { client.get("who").await }
    });
    let (mut first, mut second) = (first, second);
    let was_first = tokio::select! {
        (_, reply) = first.range() => {
            let _ = reply.send(Ok(RangeResponse::default()));
            true
        }
        (_, reply) = second.range() => {
            let _ = reply.send(Ok(RangeResponse::default()));
            false
        }
    };
    probe.await.unwrap().unwrap();
    if was_first {
        (second, first, client)
    } else {
        (first, second, client)
    }
}

#[tokio::test]
async fn invalid_and_unreachable_endpoints_are_different_errors() {
    for invalid in ["not an address", ""] {
        let error = Client::connect(invalid).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Config);
    }

    let address = unused_address();
    let unreachable = Client::connect(&address).await.unwrap_err();
    assert_eq!(unreachable.outcome(), Outcome::NotApplied);
    let text = format!("{unreachable:#}");
    assert!(
        text.contains(&address) && text.contains("refused"),
        "{text}"
    );
}

#[tokio::test]
async fn list_sends_its_options_and_returns_the_full_response() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let options = ListOptions::new()
        .limit(1)
        .revision(rev(4))
        .serializable()
        .keys_only()
        .order(Order::NewestFirst);
    let (list, request) = tokio::join!(client.list_with(Keys::range("a", "c"), options), async {
        let (request, reply) = server.range().await;
        let response = RangeResponse {
            header: header(5),
            kvs: vec![kv("a", 4)],
            more: true,
            count: 9,
        };
        reply.send(Ok(response)).unwrap();
        request
    });
    let list = list.unwrap();
    assert_eq!((list.revision, list.count, list.more), (rev(5), 9, true));
    assert_eq!(
        (&list.kvs[0].key[..], list.kvs[0].mod_revision),
        (&b"a"[..], rev(4))
    );
    let expected = RangeRequest {
        key: "a".into(),
        range_end: "c".into(),
        limit: 1,
        revision: 4,
        serializable: true,
        keys_only: true,
        sort_order: 2,
        sort_target: 2,
        ..RangeRequest::default()
    };
    assert_eq!(request, expected);
}

#[tokio::test]
async fn get_is_linearizable_and_names_one_key() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (found, request) = tokio::join!(
        client.get("a"),
        server.respond_to_range(5, vec![kv("a", 4)])
    );
    assert_eq!(found.unwrap().unwrap().mod_revision, rev(4));
    let expected = RangeRequest {
        key: "a".into(),
        ..RangeRequest::default()
    };
    assert_eq!(request, expected);
}

#[tokio::test]
async fn writes_return_their_revision_and_previous_values() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let options = PutOptions::new().lease(LeaseId::new(9).unwrap()).prev_kv();
    let (written, request) = tokio::join!(client.put_with("a", "1", options), async {
        let (request, reply) = server.put().await;
        let response = PutResponse {
            header: header(6),
            prev_kv: Some(kv("a", 4)),
        };
        reply.send(Ok(response)).unwrap();
        request
    });
    let written = written.unwrap();
    assert_eq!(
        (written.revision, written.prev_kv.unwrap().mod_revision),
        (rev(6), rev(4))
    );
    let expected = PutRequest {
        key: "a".into(),
        value: "1".into(),
        lease: 9,
        prev_kv: true,
        ..PutRequest::default()
    };
    assert_eq!(request, expected);

    let (deleted, request) = tokio::join!(
        client.delete_with(Keys::prefix("a"), DeleteOptions::new().prev_kv()),
        async {
            let PendingRequest::Delete(request, reply) = server.next_request().await else {
                panic!("no deletion")
            };
            let response = DeleteRangeResponse {
                header: header(7),
                deleted: 1,
                prev_kvs: vec![kv("a", 6)],
            };
            reply.send(Ok(response)).unwrap();
            request
        }
    );
    let deleted = deleted.unwrap();
    assert_eq!(
        (deleted.revision, deleted.deleted, deleted.prev_kvs.len()),
        (rev(7), 1, 1)
    );
    let expected = DeleteRangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        prev_kv: true,
    };
    assert_eq!(request, expected);
}

#[tokio::test]
async fn transaction_preserves_branches_and_response_order() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let txn = Txn::new()
        .when(Compare::mod_revision("a", CompareOp::Equal, rev(4)))
        .and_then(Op::get("a"))
        .and_then(Op::put("a", "2"))
        .or_else(Op::delete("a"));
    let (response, sent) = tokio::join!(client.txn(txn), async {
        let PendingRequest::Txn(sent, reply) = server.next_request().await else {
            panic!("no transaction")
        };
        let range = RangeResponse {
            kvs: vec![kv("a", 4)],
            count: 1,
            ..RangeResponse::default()
        };
        let responses = [
            WireResponse::ResponseRange(range),
            WireResponse::ResponsePut(PutResponse::default()),
        ];
        let responses = responses.map(|response| ResponseOp {
            response: Some(response),
        });
        let response = TxnResponse {
            header: header(8),
            succeeded: true,
            responses: responses.into(),
        };
        reply.send(Ok(response)).unwrap();
        sent
    });
    let response = response.unwrap();
    assert!(response.succeeded && response.revision == rev(8));
    let [OpResponse::Get(list), OpResponse::Put(_)] = &response.responses[..] else {
        panic!("{response:?}")
    };
    assert_eq!(list.kvs[0].mod_revision, rev(4));

    assert_eq!(sent.compare.len(), 1);
    let [get, put] = &sent.success[..] else {
        panic!("{sent:?}")
    };
    assert!(matches!(get.request, Some(WireRequest::RequestRange(_))));
    assert!(matches!(put.request, Some(WireRequest::RequestPut(_))));
    assert!(matches!(
        sent.failure[0].request,
        Some(WireRequest::RequestDeleteRange(_))
    ));
}

#[tokio::test]
async fn compacting_a_compacted_revision_has_its_own_error() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (error, ()) = tokio::join!(client.compact(rev(3)), async {
        let PendingRequest::Compact(request, reply) = server.next_request().await else {
            panic!("no compaction")
        };
        assert_eq!(request.revision, 3);
        let compacted = "etcdserver: mvcc: required revision has been compacted";
        reply.send(Err(Status::out_of_range(compacted))).unwrap();
    });
    assert_eq!(error.unwrap_err().kind(), ErrorKind::Compacted);
}

#[tokio::test]
async fn rejected_request_is_not_retried() {
    let (mut first, mut second, client) = two_members().await;
    let message = "etcdserver: key is not provided";
    let (error, ()) = tokio::join!(client.put("", "1"), async {
        let (_, reply) = first.put().await;
        reply.send(Err(Status::invalid_argument(message))).unwrap();
    });
    assert_eq!(error.unwrap_err().kind(), ErrorKind::InvalidArgument);
    assert!(first.is_idle() && second.is_idle());
}

#[tokio::test]
async fn write_with_unknown_outcome_is_not_retried() {
    let (mut first, mut second, client) = two_members().await;
    for failure in [
        Some(Status::unavailable("etcdserver: leader changed")),
        Some(Status::unavailable("etcdserver: request timed out")),
        // The server stops without responding.
        None,
    ] {
        let (error, ()) = tokio::join!(client.put("a", "1"), async {
            let (_, reply) = tokio::select! {
                request = first.put() => request,
                request = second.put() => request,
            };
            if let Some(failure) = failure {
                reply.send(Err(failure)).unwrap();
            }
        });
        let error = error.unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
        assert!(first.is_idle() && second.is_idle());
    }
}

#[tokio::test]
async fn write_that_was_never_proposed_is_retried() {
    for message in [
        "etcdserver: no leader",
        "etcdserver: too many requests",
        "raft proposal dropped",
    ] {
        let (mut first, mut second, client) = two_members().await;
        let (revision, ()) = tokio::join!(client.put("a", "1"), async {
            let (sent, reply) = first.put().await;
            reply.send(Err(Status::unavailable(message))).unwrap();
            let (again, reply) = second.put().await;
            assert_eq!(again, sent);
            let response = PutResponse {
                header: header(6),
                prev_kv: None,
            };
            reply.send(Ok(response)).unwrap();
        });
        assert_eq!(revision.unwrap(), rev(6), "{message}");
    }
}

#[tokio::test]
async fn read_with_unknown_outcome_is_retried() {
    let (mut first, mut second, client) = two_members().await;
    let (found, ()) = tokio::join!(client.get("a"), async {
        drop(first.range().await);
        second.respond_to_range(5, vec![kv("a", 4)]).await;
    });
    assert!(found.unwrap().is_some());
}

#[tokio::test]
async fn slow_read_is_hedged() {
    let (mut first, mut second, client) = two_members().await;
    let (found, ()) = tokio::join!(client.get("a"), async {
        let (_, still_waiting) = first.range().await;
        second.respond_to_range(5, vec![kv("a", 4)]).await;
        drop(still_waiting);
    });
    assert!(found.unwrap().is_some());
}

#[tokio::test]
async fn read_finds_the_only_responsive_member() {
    let mut first = Server::start().await;
    let mut second = Server::start().await;
    let mut third = Server::start().await;
    let client = Client::connect([&first.address, &second.address, &third.address]);
    let client = client.await.unwrap();
    let serve = async {
        let mut pending = Vec::new();
        loop {
            let (_, reply) = tokio::select! {
                request = first.range() => request,
                request = second.range() => request,
                request = third.range() => request,
            };
            if pending.len() == 2 {
                reply.send(Ok(RangeResponse::default())).unwrap();
                return pending;
            }
            pending.push(reply);
        }
    };
    let (found, _pending) = with_timeout(async { tokio::join!(client.get("a"), serve) }).await;
    assert_eq!(found.unwrap(), None);
}

#[tokio::test]
async fn writes_skip_unreachable_members() {
    let mut server = Server::start().await;
    let endpoints = [unused_address(), server.address.clone(), unused_address()];
    let client = Client::connect(endpoints).await.unwrap();
    for _ in 0..5 {
        let (revision, ()) = tokio::join!(client.put("a", "1"), async {
            let (_, reply) = server.put().await;
            reply.send(Ok(PutResponse::default())).unwrap();
        });
        assert!(revision.is_ok(), "{revision:?}");
    }
}

#[tokio::test]
async fn timed_out_write_has_an_unknown_outcome() {
    let mut server = Server::start().await;
    let options = Options::new().request_timeout(Duration::from_millis(50));
    let client = options.connect(&server.address).await.unwrap();
    let (error, _waits) = tokio::join!(client.put("a", "1"), server.put());
    assert_eq!(error.unwrap_err().outcome(), Outcome::Unknown);
}

#[tokio::test]
async fn write_without_a_connection_is_not_applied() {
    // The server has its own runtime: shutting that down also closes the connections, as a kill would.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let server = runtime.spawn(Server::start()).await.unwrap();
    let options = Options::new().request_timeout(Duration::from_millis(100));
    let client = options.connect(&server.address).await.unwrap();
    runtime.shutdown_background();

    // The first attempts may still be sent on the closing connection.
    for _ in 0..100 {
        match client.put("a", "1").await.unwrap_err().outcome() {
            Outcome::NotApplied => return,
            Outcome::Unknown => tokio::task::yield_now().await,
            Outcome::Applied => panic!("the server is down"),
        }
    }
    panic!("the client never detected that the server is down");
}
