//! Watches: what is told, where they go on after a break, and what they say if they cannot.

use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_client::{
    Client, Code, Error, Event, EventType, Keys, Update, Watch, WatchOptions, Why,
};
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    RangeResponse, ResponseHeader, WatchCreateRequest, WatchResponse,
};
use tonic::Status;

use super::fake::{CLUSTER, Server, WatchEnd, at, delete_event, header, kv, put_event, soon};

/// A watch of `a/` that begins after revision 10, and the server's side of it.
async fn watch(server: &mut Server) -> (Watch, WatchEnd) {
    let client = server.client().await;
    let (watch, _) = tokio::join!(
        client.watch(Keys::prefix("a/")),
        server.answer_range(10, Vec::new())
    );
    let mut watch = watch.unwrap();
    let end = accept(&mut watch, server).await.0;
    (watch, end)
}

/// Lets a watch connect.
async fn accept(watch: &mut Watch, server: &mut Server) -> (WatchEnd, WatchCreateRequest) {
    tokio::select! {
        update = watch.next() => panic!("nothing has happened, but it told {update:?}"),
        accepted = server.accept_watch() => accepted,
    }
}

/// The revisions of the next update, which must be changes.
async fn changes(watch: &mut Watch) -> Vec<i64> {
    match watch.next().await.unwrap() {
        Update::Changes(events) => events.iter().map(|event| event.kv.mod_revision).collect(),
        other => panic!("{other:?}"),
    }
}

/// The cluster says that it still has the change that was told last.
async fn confirm(server: &mut Server, revision: i64, key: &'static str, at: i64) {
    let request = server.answer_range(revision, vec![kv(key, at)]).await;
    assert_eq!((&request.key[..], request.revision), (key.as_bytes(), at));
}

#[tokio::test]
async fn a_watch_begins_after_the_revision_that_the_cluster_had() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let options = WatchOptions {
        prev_kv: true,
        no_delete: true,
        ..WatchOptions::default()
    };
    let (watch, asked) = tokio::join!(
        client.watch_with(Keys::prefix("a/"), options),
        server.answer_range(10, Vec::new())
    );
    assert!(!asked.serializable, "the answer may be old");
    let mut watch = watch.unwrap();
    assert_eq!(watch.revision(), 10);
    let (end, create) = accept(&mut watch, &mut server).await;
    let expected = WatchCreateRequest {
        key: "a/".into(),
        range_end: "a0".into(),
        start_revision: 11,
        progress_notify: true,
        filters: vec![1],
        prev_kv: true,
        watch_id: 0,
        fragment: true,
    };
    assert_eq!(create, expected);
    assert_eq!(end.has_leader.as_deref(), Some("true"));
}

#[tokio::test]
async fn changes_and_bookmarks_are_told_as_they_come() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.events(vec![put_event("a/1", 11), delete_event("a/1", 13)])
        .await;
    let Update::Changes(events) = watch.next().await.unwrap() else {
        panic!("no changes")
    };
    let types: Vec<_> = events
        .iter()
        .map(|event: &Event| event.event_type)
        .collect();
    assert_eq!(types, [EventType::Put, EventType::Delete]);
    assert_eq!(watch.revision(), 13, "the header is ahead");

    watch.request_progress();
    let mut end = end;
    assert!(matches!(
        end.request().await,
        RequestUnion::ProgressRequest(_)
    ));
    end.answer(WatchResponse {
        watch_id: -1,
        ..at(15)
    })
    .await;
    assert_eq!(watch.next().await, Ok(Update::Progress(15)));
    assert_eq!(watch.revision(), 15);
}

#[tokio::test]
async fn a_revision_in_pieces_is_told_when_it_is_whole() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    let piece = |events| WatchResponse {
        events,
        fragment: true,
        ..at(1_000)
    };
    end.answer(piece(vec![put_event("a/1", 11), put_event("a/1", 12)]))
        .await;
    assert_eq!(changes(&mut watch).await, [11], "the other may go on");
    end.answer(piece(vec![put_event("a/2", 12)])).await;
    assert!(watch.next().now_or_never().is_none());
    end.events(vec![put_event("a/3", 12), put_event("a/3", 13)])
        .await;
    assert_eq!(changes(&mut watch).await, [12, 12, 12, 13]);
}

#[tokio::test]
async fn after_a_break_it_goes_on_with_the_first_revision_that_was_not_whole() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.events(vec![put_event("a/1", 12)]).await;
    end.answer(WatchResponse {
        events: vec![put_event("a/1", 13)],
        fragment: true,
        ..at(13)
    })
    .await;
    end.fail(Status::unavailable("etcdserver: no leader")).await;
    assert_eq!(changes(&mut watch).await, [12]);

    let (told, create) = tokio::join!(changes(&mut watch), async {
        confirm(&mut server, 14, "a/1", 12).await;
        let (end, create) = server.accept_watch().await;
        // A member that lags behind may tell what it has not told yet.
        end.events(vec![put_event("a/1", 12)]).await;
        end.events(vec![put_event("a/1", 13), put_event("a/2", 13)])
            .await;
        create
    });
    assert_eq!(create.start_revision, 13);
    assert_eq!(told, [13, 13]);
}

#[tokio::test]
async fn work_that_has_begun_goes_on_if_the_future_is_dropped() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    drop(end);
    // No single call of `next` lasts long enough to connect again.
    let connect = async {
        server.answer_range(10, Vec::new()).await;
        let (end, _) = server.accept_watch().await;
        end.events(vec![put_event("a/1", 11)]).await;
        end
    };
    let impatient = async {
        loop {
            let next = tokio::time::timeout(Duration::from_millis(1), watch.next());
            if let Ok(update) = next.await {
                return update;
            }
        }
    };
    let (update, _end) = tokio::join!(impatient, connect);
    assert!(matches!(update, Ok(Update::Changes(_))), "{update:?}");
}

/// Breaks a watch and answers its question, which must lead to a state.
async fn gap(answer: Result<RangeResponse, Status>, expected: Why) {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.events(vec![put_event("a/1", 12)]).await;
    assert_eq!(changes(&mut watch).await, [12]);
    drop(end);
    let (update, ()) = tokio::join!(watch.next(), async {
        let (_, reply) = server.range().await;
        reply.send(answer).unwrap();
        let list = server.answer_range(8, vec![kv("a/2", 5)]).await;
        assert_eq!(
            (&list.key[..], &list.range_end[..]),
            (&b"a/"[..], &b"a0"[..])
        );
    });
    let Update::State { revision, kvs, why } = update.unwrap() else {
        panic!("no state")
    };
    assert_eq!((revision, kvs[0].mod_revision, why), (8, 5, expected));
    // It goes on from there, although that is further back.
    let (_, create) = accept(&mut watch, &mut server).await;
    assert_eq!(create.start_revision, 9);
}

#[tokio::test]
async fn another_history_is_noticed() {
    let answer = |header, kvs| RangeResponse {
        header,
        kvs,
        ..RangeResponse::default()
    };
    // The store was never that far.
    let future = "etcdserver: mvcc: required revision is a future revision";
    gap(Err(Status::out_of_range(future)), Why::Replaced).await;
    // It is further by now, but another change has the revision of the last one that was told.
    gap(Ok(answer(header(20), vec![kv("a/1", 3)])), Why::Replaced).await;
    gap(Ok(answer(header(20), Vec::new())), Why::Replaced).await;
    // Another cluster answers at the same address.
    let other = ResponseHeader {
        cluster_id: CLUSTER + 1,
        revision: 20,
        ..ResponseHeader::default()
    };
    gap(Ok(answer(Some(other), vec![kv("a/1", 12)])), Why::Replaced).await;
}

#[tokio::test]
async fn a_watch_that_a_compaction_has_overtaken_tells_the_state() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.answer(WatchResponse {
        canceled: true,
        compact_revision: 40,
        ..at(50)
    })
    .await;
    let (update, ()) = tokio::join!(watch.next(), async {
        // Two pages at one revision.
        let (first, reply) = server.range().await;
        let page = RangeResponse {
            header: header(50),
            kvs: vec![kv("a/1", 45)],
            more: true,
            count: 2,
        };
        reply.send(Ok(page)).unwrap();
        let second = server.answer_range(51, vec![kv("a/2", 46)]).await;
        assert_eq!((first.revision, second.revision), (0, 50));
        assert_eq!(&second.key[..], b"a/1\0");
    });
    let Update::State { revision, kvs, why } = update.unwrap() else {
        panic!("no state")
    };
    assert_eq!((revision, kvs.len(), why), (50, 2, Why::Compacted));
}

#[tokio::test]
async fn a_list_goes_on_if_a_page_is_too_long_or_its_history_is_gone() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let mut watch = client.list_and_watch(Keys::prefix("a/"));
    let serve = async {
        let (first, reply) = server.range().await;
        let too_long = "grpc: trying to send message larger than max (3 vs. 2)";
        let too_long = Status::resource_exhausted(too_long);
        reply.send(Err(too_long)).unwrap();
        let (second, reply) = server.range().await;
        assert!(second.limit < first.limit);
        let page = RangeResponse {
            header: header(50),
            kvs: vec![kv("a/1", 45)],
            more: true,
            count: 2,
        };
        reply.send(Ok(page)).unwrap();
        // The cluster is restored from a snapshot meanwhile.
        let (_, reply) = server.range().await;
        let future = "etcdserver: mvcc: required revision is a future revision";
        reply.send(Err(Status::out_of_range(future))).unwrap();
        let again = server.answer_range(20, vec![kv("a/2", 9)]).await;
        assert_eq!((&again.key[..], again.revision), (&b"a/"[..], 0));
    };
    let (update, ()) = soon(async { tokio::join!(watch.next(), serve) }).await;
    let Update::State { revision, kvs, .. } = update.unwrap() else {
        panic!("no state")
    };
    assert_eq!((revision, kvs.len()), (20, 1));
}

#[tokio::test]
async fn a_member_without_room_for_a_watch_does_not_end_it() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (watch, _) = tokio::join!(client.watch("a"), server.answer_range(10, Vec::new()));
    let mut watch = watch.unwrap();
    let (told, _end) = tokio::join!(changes(&mut watch), async {
        for _ in 0..2 {
            let (end, _) = server.watch().await;
            let full = Status::resource_exhausted("holdfast: too many watch streams are open");
            end.fail(full).await;
            server.answer_range(10, Vec::new()).await;
        }
        let (end, _) = server.accept_watch().await;
        end.events(vec![put_event("a", 11)]).await;
        end
    });
    assert_eq!(told, [11]);
}

#[tokio::test]
async fn watches_that_nobody_reads_hold_up_nothing_else() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let mut unread = Vec::new();
    for _ in 0..5 {
        let (watch, _) = tokio::join!(client.watch("a"), server.answer_range(10, Vec::new()));
        let mut watch = watch.unwrap();
        let (end, _) = accept(&mut watch, &mut server).await;
        for revision in 11..17 {
            let mut event = put_event("a", revision);
            event.kv.as_mut().unwrap().value = vec![0_u8; 1 << 20].into();
            end.events(vec![event]).await;
        }
        unread.push((watch, end));
    }
    // While these go on, the events fill whatever room the connection has.
    for _ in 0..500 {
        let (found, _) = tokio::join!(client.get("b"), server.answer_range(20, Vec::new()));
        assert_eq!(found, Ok(None));
    }
}

#[tokio::test]
async fn a_start_that_the_store_has_not_reached_is_another_history() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let options = WatchOptions {
        start_revision: 100,
        ..WatchOptions::default()
    };
    let (watch, _) = tokio::join!(
        client.watch_with("a", options),
        server.answer_range(10, Vec::new())
    );
    let mut watch = watch.unwrap();
    let (update, _) = tokio::join!(watch.next(), server.answer_range(10, Vec::new()));
    let why = Why::Replaced;
    let kvs = Vec::new();
    let revision = 10;
    assert_eq!(update, Ok(Update::State { revision, kvs, why }));
}

#[tokio::test]
async fn who_may_not_read_the_keys_is_told_so_and_may_try_again() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let mut watch = client.list_and_watch(Keys::prefix("a/"));
    let (refused, ()) = tokio::join!(watch.next(), async {
        let (_, reply) = server.range().await;
        let denied = Status::permission_denied("etcdserver: permission denied");
        reply.send(Err(denied)).unwrap();
    });
    assert!(
        matches!(
            &refused,
            Err(Error::Refused {
                code: Code::PermissionDenied,
                ..
            })
        ),
        "{refused:?}"
    );
    let (update, _) = tokio::join!(watch.next(), server.answer_range(9, Vec::new()));
    assert!(matches!(
        update,
        Ok(Update::State {
            why: Why::Beginning,
            ..
        })
    ));
}

#[tokio::test]
async fn dropping_a_watch_ends_its_stream() {
    let mut server = Server::start().await;
    let (watch, mut end) = watch(&mut server).await;
    drop(watch);
    assert!(end.requests.recv().await.is_none());
}

#[tokio::test]
async fn a_cache_is_ready_after_one_list_and_tells_what_it_cannot_read() {
    let mut server = Server::start().await;
    let client: Client = server.client().await;
    let pod = |key, revision, value: &'static str| holdfast_proto::etcd::mvccpb::KeyValue {
        value: value.into(),
        ..kv(key, revision)
    };
    let (cache, _) = tokio::join!(
        client.cache::<u32>("a/"),
        server.answer_range(10, vec![pod("a/good", 4, "7"), pod("a/bad", 5, "x")])
    );
    let cache = cache.unwrap();
    assert_eq!(**cache.get("good").unwrap().unwrap(), 7);
    let bad = cache.get("bad").unwrap_err();
    assert!(
        matches!(&bad, Error::Invalid { key, .. } if key == "a/bad"),
        "{bad}"
    );
    assert_eq!(cache.get("none"), Ok(None));

    let mut changes = cache.changes();
    let all = [changes.next().await, changes.next().await];
    assert_eq!(all, ["bad", "good"]);
    let before = cache.view();
    let (end, _) = server.accept_watch().await;
    let changed = holdfast_proto::etcd::mvccpb::Event {
        kv: Some(pod("a/bad", 11, "8")),
        ..put_event("a/bad", 11)
    };
    end.events(vec![changed, delete_event("a/good", 12)]).await;
    let all = [changes.next().await, changes.next().await];
    assert_eq!(all, ["bad", "good"]);
    let now = cache.at(12).await.unwrap();
    assert_eq!((now.revision(), now.len()), (12, 1));
    assert_eq!(**now.get("bad").unwrap().unwrap(), 8);
    assert_eq!(before.len(), 2, "a view never changes");

    // Somebody waits for more: progress is asked for.
    let mut end = end;
    let (view, ()) = tokio::join!(cache.at(20), async {
        end.request().await;
        end.answer(at(20)).await;
    });
    assert_eq!(view.unwrap().revision(), 20);
}

#[tokio::test]
async fn a_cache_forgets_a_refusal_when_it_may_read_again() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (cache, _) = tokio::join!(
        client.cache::<u32>("a/"),
        server.answer_range(10, Vec::new())
    );
    let cache = cache.unwrap();
    drop(server.accept_watch().await);
    let (_, reply) = server.range().await;
    let denied = Status::permission_denied("etcdserver: permission denied");
    reply.send(Err(denied)).unwrap();
    let refused = cache.at(20).await;
    assert!(matches!(refused, Err(Error::Refused { .. })), "{refused:?}");

    server.answer_range(10, Vec::new()).await;
    let (mut end, _) = server.accept_watch().await;
    let progress = async {
        end.request().await;
        end.answer(at(20)).await;
    };
    let (view, ()) = soon(async { tokio::join!(cache.at(20), progress) }).await;
    assert_eq!(view.unwrap().revision(), 20);
}
