//! Watches: delivery, resuming after a disconnect, and resyncing when that is impossible.

use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_client::{Client, ErrorKind, Event, Keys, ResyncReason, Update, Watch, WatchOptions};
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    RangeResponse, ResponseHeader, WatchCreateRequest, WatchResponse,
};
use tonic::Status;

use super::fake::{
    CLUSTER, Server, ServerWatch, at, delete_event, header, kv, put_event, rev, with_timeout,
};

/// Opens a watch on `a/` after revision 10, and returns it with its server side.
async fn watch(server: &mut Server) -> (Watch, ServerWatch) {
    let client = server.client().await;
    let (watch, _) = tokio::join!(
        client.watch(Keys::prefix("a/")),
        server.respond_to_range(10, Vec::new())
    );
    let mut watch = watch.unwrap();
    let end = accept(&mut watch, server).await.0;
    (watch, end)
}

/// Drives a watch until it has connected.
async fn accept(watch: &mut Watch, server: &mut Server) -> (ServerWatch, WatchCreateRequest) {
    tokio::select! {
        update = watch.recv() => panic!("unexpected update: {update:?}"),
        accepted = server.accept_watch() => accepted,
    }
}

/// Returns the revisions of the next update, which must contain events.
async fn changes(watch: &mut Watch) -> Vec<i64> {
    match watch.recv().await.unwrap() {
        Update::Changes(events) => events.iter().map(|event| event.revision().get()).collect(),
        other => panic!("{other:?}"),
    }
}

/// Responds to the history check, confirming that the last delivered event still exists.
async fn confirm(server: &mut Server, revision: i64, key: &'static str, at: i64) {
    let request = server.respond_to_range(revision, vec![kv(key, at)]).await;
    assert_eq!((&request.key[..], request.revision), (key.as_bytes(), at));
}

#[tokio::test]
async fn watch_starts_after_the_current_revision() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let options = WatchOptions::new().prev_kv().no_delete();
    let (watch, request) = tokio::join!(
        client.watch_with(Keys::prefix("a/"), options),
        server.respond_to_range(10, Vec::new())
    );
    assert!(!request.serializable, "the read must be linearizable");
    let mut watch = watch.unwrap();
    assert_eq!(watch.revision(), Some(rev(10)));
    let (end, create) = accept(&mut watch, &mut server).await;
    let expected = WatchCreateRequest {
        key: "a/".into(),
        range_end: "a0".into(),
        start_revision: 10,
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
async fn events_and_progress_notifications_are_delivered() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.events(vec![put_event("a/1", 11), delete_event("a/1", 13)])
        .await;
    let Update::Changes(events) = watch.recv().await.unwrap() else {
        panic!("no changes")
    };
    assert!(matches!(
        events[..],
        [Event::Put { .. }, Event::Delete { .. }]
    ));
    assert_eq!(watch.revision(), Some(rev(13)), "the header is ahead");

    watch.request_progress();
    let mut end = end;
    assert!(matches!(
        end.request().await,
        RequestUnion::ProgressRequest(_)
    ));
    end.send(WatchResponse {
        watch_id: -1,
        ..at(15)
    })
    .await;
    assert_eq!(watch.recv().await.unwrap(), Update::Progress(rev(15)));
    assert_eq!(watch.revision(), Some(rev(15)));
}

#[tokio::test]
async fn fragmented_revision_is_delivered_once_complete() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    let fragment = |events| WatchResponse {
        events,
        fragment: true,
        ..at(1_000)
    };
    end.send(fragment(vec![put_event("a/1", 11), put_event("a/1", 12)]))
        .await;
    assert_eq!(
        changes(&mut watch).await,
        [11],
        "revision 12 may be incomplete"
    );
    end.send(fragment(vec![put_event("a/2", 12)])).await;
    assert!(watch.recv().now_or_never().is_none());
    end.events(vec![put_event("a/3", 12), put_event("a/3", 13)])
        .await;
    assert_eq!(changes(&mut watch).await, [12, 12, 12, 13]);
}

#[tokio::test]
async fn watch_resumes_at_the_first_incomplete_revision() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.events(vec![put_event("a/1", 12)]).await;
    end.send(WatchResponse {
        events: vec![put_event("a/1", 13)],
        fragment: true,
        ..at(13)
    })
    .await;
    end.fail(Status::unavailable("etcdserver: no leader")).await;
    assert_eq!(changes(&mut watch).await, [12]);

    let (delivered, create) = tokio::join!(changes(&mut watch), async {
        confirm(&mut server, 14, "a/1", 12).await;
        let (end, create) = server.accept_watch().await;
        // A lagging member may resend events that were already delivered.
        end.events(vec![put_event("a/1", 12)]).await;
        end.events(vec![put_event("a/1", 13), put_event("a/2", 13)])
            .await;
        create
    });
    assert_eq!(create.start_revision, 12);
    assert_eq!(delivered, [13, 13]);
}

#[tokio::test]
async fn reconnect_continues_if_the_future_is_dropped() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    drop(end);
    // No single call to `next` lasts long enough to reconnect.
    let connect = async {
        server.respond_to_range(10, Vec::new()).await;
        let (end, _) = server.accept_watch().await;
        end.events(vec![put_event("a/1", 11)]).await;
        end
    };
    let polling = async {
        loop {
            let next = tokio::time::timeout(Duration::from_millis(1), watch.recv());
            if let Ok(update) = next.await {
                return update;
            }
        }
    };
    let (update, _end) = tokio::join!(polling, connect);
    assert!(matches!(update, Ok(Update::Changes(_))), "{update:?}");
}

/// Disconnects a watch, sends `response` to its history check, and expects a resync.
async fn assert_resync(response: Result<RangeResponse, Status>, expected: ResyncReason) {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.events(vec![put_event("a/1", 12)]).await;
    assert_eq!(changes(&mut watch).await, [12]);
    drop(end);
    let (update, ()) = tokio::join!(watch.recv(), async {
        let (_, reply) = server.range().await;
        reply.send(response).unwrap();
        let list = server.respond_to_range(8, vec![kv("a/2", 5)]).await;
        assert_eq!(
            (&list.key[..], &list.range_end[..]),
            (&b"a/"[..], &b"a0"[..])
        );
    });
    let Update::State {
        revision,
        kvs,
        reason,
        ..
    } = update.unwrap()
    else {
        panic!("no state")
    };
    assert_eq!(
        (revision, kvs[0].mod_revision, reason),
        (rev(8), rev(5), expected)
    );
    // The watch resumes from the listed revision, even though it is lower.
    let (_, create) = accept(&mut watch, &mut server).await;
    assert_eq!(create.start_revision, 8);
}

#[tokio::test]
async fn replaced_history_triggers_a_resync() {
    let response = |header, kvs| RangeResponse {
        header,
        kvs,
        ..RangeResponse::default()
    };
    // The store has not reached the revision.
    let future = "etcdserver: mvcc: required revision is a future revision";
    assert_resync(
        Err(Status::out_of_range(future)),
        ResyncReason::HistoryReplaced,
    )
    .await;
    // The store is past the revision, but it holds a different change than the one delivered.
    assert_resync(
        Ok(response(header(20), vec![kv("a/1", 3)])),
        ResyncReason::HistoryReplaced,
    )
    .await;
    assert_resync(
        Ok(response(header(20), Vec::new())),
        ResyncReason::HistoryReplaced,
    )
    .await;
    // A different cluster is at the same address.
    let other = ResponseHeader {
        cluster_id: CLUSTER + 1,
        revision: 20,
        ..ResponseHeader::default()
    };
    assert_resync(
        Ok(response(Some(other), vec![kv("a/1", 12)])),
        ResyncReason::HistoryReplaced,
    )
    .await;
}

#[tokio::test]
async fn compaction_triggers_a_resync() {
    let mut server = Server::start().await;
    let (mut watch, end) = watch(&mut server).await;
    end.send(WatchResponse {
        canceled: true,
        compact_revision: 40,
        ..at(50)
    })
    .await;
    let (update, ()) = tokio::join!(watch.recv(), async {
        // Two pages at one revision.
        let (first, reply) = server.range().await;
        let page = RangeResponse {
            header: header(50),
            kvs: vec![kv("a/1", 45)],
            more: true,
            count: 2,
        };
        reply.send(Ok(page)).unwrap();
        let second = server.respond_to_range(51, vec![kv("a/2", 46)]).await;
        assert_eq!((first.revision, second.revision), (0, 50));
        assert_eq!(&second.key[..], b"a/1\0");
    });
    let Update::State {
        revision,
        kvs,
        reason,
        ..
    } = update.unwrap()
    else {
        panic!("no state")
    };
    assert_eq!(
        (revision, kvs.len(), reason),
        (rev(50), 2, ResyncReason::Compacted)
    );
}

#[tokio::test]
async fn list_recovers_from_oversized_pages_and_lost_history() {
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
        let again = server.respond_to_range(20, vec![kv("a/2", 9)]).await;
        assert_eq!((&again.key[..], again.revision), (&b"a/"[..], 0));
    };
    let (update, ()) = with_timeout(async { tokio::join!(watch.recv(), serve) }).await;
    let Update::State { revision, kvs, .. } = update.unwrap() else {
        panic!("no state")
    };
    assert_eq!((revision, kvs.len()), (rev(20), 1));
}

#[tokio::test]
async fn watch_retries_if_a_member_is_at_capacity() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (watch, _) = tokio::join!(client.watch("a"), server.respond_to_range(10, Vec::new()));
    let mut watch = watch.unwrap();
    let (delivered, _end) = tokio::join!(changes(&mut watch), async {
        for _ in 0..2 {
            let (end, _) = server.watch().await;
            let full = Status::resource_exhausted("holdfast: too many watch streams are open");
            end.fail(full).await;
            server.respond_to_range(10, Vec::new()).await;
        }
        let (end, _) = server.accept_watch().await;
        end.events(vec![put_event("a", 11)]).await;
        end
    });
    assert_eq!(delivered, [11]);
}

/// Drives a watch until its watcher is created with this ID on an existing stream.
async fn accept_on(watch: &mut Watch, end: &mut ServerWatch, watch_id: i64) -> WatchCreateRequest {
    let request = tokio::select! {
        update = watch.recv() => panic!("unexpected update: {update:?}"),
        request = end.request() => request,
    };
    let RequestUnion::CreateRequest(create) = request else {
        panic!("{request:?}")
    };
    end.send(WatchResponse {
        created: true,
        watch_id,
        ..at(20)
    })
    .await;
    create
}

/// Opens a watch on `a/` after revision 10, without connecting it.
async fn open(client: &Client, server: &mut Server) -> Watch {
    let (watch, _) = tokio::join!(
        client.watch(Keys::prefix("a/")),
        server.respond_to_range(10, Vec::new())
    );
    watch.unwrap()
}

#[tokio::test]
async fn a_slow_consumer_is_cancelled_on_the_shared_stream_and_resumed() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (mut fast, mut slow) = (
        open(&client, &mut server).await,
        open(&client, &mut server).await,
    );
    let (mut end, _) = accept(&mut fast, &mut server).await;
    accept_on(&mut slow, &mut end, 4).await;
    let for_slow = |revision| {
        let mut event = put_event("a/1", revision);
        event.kv.as_mut().unwrap().value = vec![0_u8; 1 << 20].into();
        WatchResponse {
            watch_id: 4,
            events: vec![event],
            ..at(1_000)
        }
    };
    for revision in 11..40 {
        end.send(for_slow(revision)).await;
    }
    end.events(vec![put_event("a/1", 40)]).await;
    assert_eq!(changes(&mut fast).await, [40]);
    assert!(
        matches!(end.request().await, RequestUnion::CancelRequest(cancel) if cancel.watch_id == 4)
    );

    // It has kept one batch and 4 MiB.
    for revision in 11..16 {
        assert_eq!(changes(&mut slow).await, [revision]);
    }
    let (create, ()) = tokio::join!(
        accept_on(&mut slow, &mut end, 4),
        confirm(&mut server, 40, "a/1", 15)
    );
    assert_eq!(create.start_revision, 15);
    end.send(for_slow(16)).await;
    assert_eq!(changes(&mut slow).await, [16]);
    assert!(server.is_idle(), "there is no second stream");
}

#[tokio::test]
async fn a_progress_notification_skips_watchers_that_are_newer_than_its_request() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (mut old, mut new) = (
        open(&client, &mut server).await,
        open(&client, &mut server).await,
    );
    let (mut end, _) = accept(&mut old, &mut server).await;
    end.events(vec![put_event("a/1", 11)]).await;
    changes(&mut old).await;
    old.request_progress();
    end.request().await;

    accept_on(&mut new, &mut end, 4).await;
    end.send(WatchResponse {
        watch_id: -1,
        ..at(20)
    })
    .await;
    end.send(WatchResponse {
        watch_id: 4,
        events: vec![put_event("a/1", 11)],
        ..at(20)
    })
    .await;
    assert_eq!(old.recv().await.unwrap(), Update::Progress(rev(20)));
    assert_eq!(changes(&mut new).await, [11]);
}

#[tokio::test]
async fn future_start_revision_triggers_a_resync() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let options = WatchOptions::new().start_revision(rev(100));
    let (watch, _) = tokio::join!(
        client.watch_with("a", options),
        server.respond_to_range(10, Vec::new())
    );
    let mut watch = watch.unwrap();
    let (update, _) = tokio::join!(watch.recv(), server.respond_to_range(10, Vec::new()));
    let Update::State {
        revision, reason, ..
    } = update.unwrap()
    else {
        panic!("no state")
    };
    assert_eq!((revision, reason), (rev(10), ResyncReason::HistoryReplaced));
}

#[tokio::test]
async fn permission_denied_is_returned_and_can_be_retried() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let mut watch = client.list_and_watch(Keys::prefix("a/"));
    let (rejected, ()) = tokio::join!(watch.recv(), async {
        let (_, reply) = server.range().await;
        let denied = Status::permission_denied("etcdserver: permission denied");
        reply.send(Err(denied)).unwrap();
    });
    assert_eq!(rejected.unwrap_err().kind(), ErrorKind::PermissionDenied);
    let (update, _) = tokio::join!(watch.recv(), server.respond_to_range(9, Vec::new()));
    assert!(matches!(
        update,
        Ok(Update::State {
            reason: ResyncReason::Initial,
            ..
        })
    ));
}

#[tokio::test]
async fn dropping_a_watch_ends_its_stream() {
    let mut server = Server::start().await;
    let (watch, mut end) = watch(&mut server).await;
    drop(watch);
    while let Some(request) = end.requests.recv().await {
        assert!(matches!(
            request.request_union,
            Some(RequestUnion::CancelRequest(_))
        ));
    }
}

#[tokio::test]
async fn cache_syncs_with_one_list_and_reports_undecodable_values() {
    let mut server = Server::start().await;
    let client: Client = server.client().await;
    let pod = |key, revision, value: &'static str| holdfast_proto::etcd::mvccpb::KeyValue {
        value: value.into(),
        ..kv(key, revision)
    };
    let (cache, _) = tokio::join!(
        client.cache::<u32>("a/"),
        server.respond_to_range(10, vec![pod("a/good", 4, "7"), pod("a/bad", 5, "x")])
    );
    let cache = cache.unwrap();
    assert_eq!(**cache.get("good").unwrap().unwrap(), 7);
    let bad = cache.get("bad").unwrap_err();
    assert!(
        bad.kind() == ErrorKind::InvalidValue && bad.to_string().contains("a/bad"),
        "{bad}"
    );
    assert_eq!(cache.get("none").unwrap(), None);

    let mut changes = cache.changes();
    let all = [changes.recv().await, changes.recv().await];
    assert_eq!(all, ["bad", "good"]);
    let before = cache.view();
    let (end, _) = server.accept_watch().await;
    let changed = holdfast_proto::etcd::mvccpb::Event {
        kv: Some(pod("a/bad", 11, "8")),
        ..put_event("a/bad", 11)
    };
    end.events(vec![changed, delete_event("a/good", 12)]).await;
    let all = [changes.recv().await, changes.recv().await];
    assert_eq!(all, ["bad", "good"]);
    let now = cache.at(rev(12)).await.unwrap();
    assert_eq!((now.revision(), now.len()), (rev(12), 1));
    assert_eq!(**now.get("bad").unwrap().unwrap(), 8);
    assert_eq!(before.len(), 2, "a view never changes");

    // Waiting for a later revision triggers a progress request.
    let mut end = end;
    let (view, ()) = tokio::join!(cache.at(rev(20)), async {
        end.request().await;
        end.send(at(20)).await;
    });
    assert_eq!(view.unwrap().revision(), rev(20));
}

#[tokio::test]
async fn cache_recovers_when_permission_is_restored() {
    let mut server = Server::start().await;
    let client = server.client().await;
    let (cache, _) = tokio::join!(
        client.cache::<u32>("a/"),
        server.respond_to_range(10, Vec::new())
    );
    let cache = cache.unwrap();
    drop(server.accept_watch().await);
    let (_, reply) = server.range().await;
    let denied = Status::permission_denied("etcdserver: permission denied");
    reply.send(Err(denied)).unwrap();
    let rejected = cache.at(rev(20)).await;
    assert_eq!(rejected.unwrap_err().kind(), ErrorKind::PermissionDenied);

    server.respond_to_range(10, Vec::new()).await;
    let (mut end, _) = server.accept_watch().await;
    let progress = async {
        end.request().await;
        end.send(at(20)).await;
    };
    let (view, ()) = with_timeout(async { tokio::join!(cache.at(rev(20)), progress) }).await;
    assert_eq!(view.unwrap().revision(), rev(20));
}
