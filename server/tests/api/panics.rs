//! A panic fails one request, and nothing else. The servers run in this process, because the binary has no failpoints.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt as _, stream};
use holdfast_net::body::Body;
use holdfast_net::listener::{Listeners, Options, Peer, RequestBody, Serve, Socket};
use holdfast_net::offload::Offload;
use holdfast_net::panics;
use holdfast_net::shard::Shards;
use holdfast_proto::etcd::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use holdfast_server::Config;
use holdfast_testkit::raw;
use http_body_util::StreamBody;
use tonic::Code;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

use crate::api::harness::{CONFIG_MAPS, config_map};
use crate::api::http_client::{Connection, Watch, get, post};

/// Panics in the handler, in offloaded work, or in the response body.
struct Buggy(Offload);

impl Serve for Buggy {
    async fn respond(&self, _: &Peer, request: http::Request<RequestBody>) -> http::Response<Body> {
        http::Response::new(match request.uri().path().rsplit('/').next().unwrap() {
            "Put" => panic!("in the handler"),
            "Range" => self.0.run(None, |_| panic!("offloaded")).await.unwrap(),
            "DeleteRange" => {
                let frames = stream::iter([()]).map(|()| panic!("in the body"));
                Body::Other(Box::pin(StreamBody::new(frames)))
            }
            _ => Body::Empty,
        })
    }
}

#[tokio::test]
async fn a_panic_in_a_handler_its_offloaded_work_or_its_body_fails_only_that_request() {
    let shards = Shards::start(1).unwrap();
    let mut socket = Socket::bind(([127, 0, 0, 1], 0).into(), None).unwrap();
    socket.allow_scheme(false);
    let endpoint = socket.bound().address.to_string();
    let service = Arc::new(Buggy(Offload::new(1)));
    let _listeners = Listeners::start(
        vec![socket],
        None,
        service,
        shards.handles(),
        Options::default(),
    )
    .unwrap();
    let before = panics::count();

    let mut kv = raw::connect(endpoint.clone()).await.unwrap().kv();
    for error in [
        kv.put(PutRequest::default()).await.unwrap_err(),
        kv.range(RangeRequest::default()).await.unwrap_err(),
        kv.delete_range(DeleteRangeRequest::default())
            .await
            .unwrap_err(),
    ] {
        assert_eq!(error.code(), Code::Internal);
        assert!(error.message().contains("hit a bug"), "{error}");
    }

    let mut connection = Connection::open(&endpoint).unwrap();
    for (path, status) in [("/Put", 500), ("/Range", 500), ("/", 200)] {
        assert_eq!(connection.call(&get(path)).unwrap().status, status);
    }
    connection
        .call(&get("/DeleteRange"))
        .expect_err("the body must not look complete");
    assert!(panics::count() >= before + 6);
}

#[tokio::test]
async fn a_background_task_restarts_after_a_panic() {
    let starts = AtomicUsize::new(0);
    panics::restarting("test", || async {
        assert_eq!(starts.fetch_add(1, Ordering::Relaxed), 2)
    })
    .await;
    assert_eq!(starts.into_inner(), 3);
}

/// A log that panics on two lines, and so inside the handlers that write them.
struct BuggyLog;

impl io::Write for BuggyLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        // After a panic, the earlier line is still in the buffer.
        let text = text.lines().last().unwrap_or_default();
        assert!(!text.contains("cannot authenticate a request") && !text.contains("panic.invalid"));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_member_keeps_its_connections_and_watches_after_a_panic() {
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_writer(|| BuggyLog)
        .finish()
        // The subscriber is global, and other tests would spend their time on the messages of libraries.
        .with(Targets::new().with_target("holdfast", tracing::Level::DEBUG))
        .init();
    let (pki, secure) = (
        tempfile::tempdir().unwrap(),
        format!("127.0.0.1:{}", holdfast_testkit::free_port()),
    );
    let config = Config::in_memory(&[
        ("listen-client-urls", "http://127.0.0.1:0"),
        ("advertise-client-urls", "http://127.0.0.1:0"),
        (
            "listen-api-urls",
            &format!("http://127.0.0.1:0,https://{secure}"),
        ),
        ("api-cert-dir", pki.path().to_str().unwrap()),
        ("host-whitelist", "localhost"),
    ]);
    let running = holdfast_server::start(config.unwrap()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(running.bootstrapped());
    let api = running.api_addr().unwrap().to_string();
    let watch = get(format!(
        "{CONFIG_MAPS}?watch=1&fieldSelector=metadata.name=after"
    ));
    let mut watch = Watch::open(&api, &watch).unwrap();

    let mut anonymous =
        Connection::open(&crate::api::tls_proxy::open(&secure, pki.path(), None)).unwrap();
    let response = anonymous.call(&get(CONFIG_MAPS).header("authorization", "Bearer invalid"));
    response
        .unwrap()
        .assert_error_contains(500, "InternalError", "hit a bug");
    anonymous.call(&get("/version")).unwrap().ok(200);

    let mut etcd = Connection::open(&running.client_addr().to_string()).unwrap();
    assert_eq!(
        etcd.call(&get("/version").header("host", "panic.invalid"))
            .unwrap()
            .status,
        500
    );
    let metrics = etcd.call(&get("/metrics")).unwrap().text();
    let count = metrics
        .lines()
        .find_map(|line| line.strip_prefix("holdfast_panics_total "));
    assert!(count.unwrap().parse::<u64>().unwrap() >= 2);

    Connection::open(&api)
        .unwrap()
        .call(&post(CONFIG_MAPS, &config_map("after")))
        .unwrap()
        .ok(201);
    assert_eq!(watch.next().unwrap().unwrap().name(), "after");
    runtime.block_on(running.stop_within(std::time::Duration::ZERO));
}
