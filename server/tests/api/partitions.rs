//! A member without a quorum ends its watches, and sends its clients to other members. So does one that stops.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use bytes::Bytes;
use holdfast_testkit::fault::Fault;
use holdfast_testkit::{Cluster, TIMEOUT, eventually, free_port};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};

use crate::api::cluster::Requests as _;
use crate::api::harness::{CONFIG_MAPS, config_map};
use crate::api::http_client::{Watch, get, post};

fn partitionable(members: usize) -> Cluster {
    Cluster::new(members)
        .election_timeout(1000)
        .with_api()
        .partitionable()
}

/// Creates a ConfigMap, despite elections.
fn create(cluster: &Cluster, index: usize, name: &str) {
    let response = cluster.send_to_leader(index, &post(CONFIG_MAPS, &config_map(name)));
    assert!(matches!(response.status, 201 | 409), "{}", response.text());
}

fn watch(cluster: &Cluster, index: usize, query: &str) -> Watch {
    let request = get(format!("{CONFIG_MAPS}?watch=1&{query}"));
    eventually("a watch", || {
        Watch::open(&cluster.apis[index], &request)
            .ok()
            .filter(|watch| watch.status == 200)
    })
}

/// Asserts that an HTTP/2 request gets 503, and that the server then closes the connection.
async fn assert_goes_away(endpoint: &str) {
    let stream = tokio::net::TcpStream::connect(endpoint).await.unwrap();
    let (mut requests, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .unwrap();
    let connection = tokio::spawn(connection);
    let request = http::Request::get(format!("http://{endpoint}{CONFIG_MAPS}?watch=1"));
    let response = requests
        .send_request(request.body(Empty::<Bytes>::new()).unwrap())
        .await
        .unwrap();
    assert_eq!(response.status(), 503);
    response.collect().await.unwrap();
    let closed = tokio::time::timeout(TIMEOUT, connection).await;
    closed
        .expect("the server should send GOAWAY")
        .unwrap()
        .unwrap();
}

async fn cut_off(cluster: &Cluster, minority: &[usize], other: usize) {
    create(cluster, other, "before");
    let (mut watches, mut resume) = (Vec::new(), String::new());
    for &index in minority {
        for query in ["", "labelSelector=!x"] {
            let mut watch = watch(cluster, index, query);
            resume = format!(
                "resourceVersion={}",
                watch.next().unwrap().unwrap().version()
            );
            watches.push(watch);
        }
    }
    cluster.partition(minority);
    create(cluster, other, "during");
    for watch in watches {
        assert!(watch.rest().expect("the watch should end").is_empty());
    }
    for &index in minority {
        for path in ["?", "/before?", "?watch=1&"] {
            for version in ["", "resourceVersion=0", &resume] {
                let response = cluster.send(index, &get(format!("{CONFIG_MAPS}{path}{version}")));
                response.assert_error_contains(503, "ServiceUnavailable", "try another member");
                assert_eq!(response.header("retry-after"), Some("1"));
                assert_eq!(response.header("connection"), Some("close"));
            }
        }
        assert_goes_away(&cluster.apis[index]).await;
        assert_eq!(cluster.send(index, &get("/readyz")).status, 500);
        assert_eq!(cluster.send(index, &get("/livez")).status, 200);
    }
    let resumed = |index| watch(cluster, index, &resume).next().unwrap().unwrap();
    assert_eq!(resumed(other).name(), "during");
    cluster.heal();
    for &index in minority {
        cluster.send_until(index, &get("/readyz"), 200);
        assert_eq!(resumed(index).name(), "during");
    }
}

#[tokio::test]
async fn an_isolated_follower_ends_its_watches() {
    let cluster = partitionable(3).started();
    let leader = cluster.leader();
    cut_off(&cluster, &[(leader + 1) % 3], leader).await;
}

/// The follower keeps receiving heartbeats.
#[tokio::test]
async fn a_leader_and_its_follower_in_a_minority_end_their_watches() {
    let cluster = partitionable(5).started();
    let leader = cluster.leader();
    cut_off(&cluster, &[leader, (leader + 1) % 5], (leader + 2) % 5).await;
}

#[test]
fn a_follower_with_a_stalled_disk_ends_its_watches_as_root() {
    let mut cluster = crate::api::cluster::start();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let stale = watch(&cluster, follower, "");
    let stall = Fault::new(cluster.node(follower), &[], "fdatasync", "delay_enter=600s");
    create(&cluster, leader, "during");
    stale.rest().expect("the watch should end");
    assert_eq!(cluster.send(follower, &get("/readyz")).status, 500);
    drop(stall);
    cluster.send_until(follower, &get("/readyz"), 200);
}

#[test]
fn an_election_ends_no_watch() {
    let mut cluster = Cluster::new(3).with_api().started();
    let leader = cluster.leader();
    let followers = [1, 2].map(|step| (leader + step) % 3);
    let watches = followers.map(|index| watch(&cluster, index, ""));
    cluster.kill(leader);
    let stale = get(format!("{CONFIG_MAPS}?resourceVersion=0"));
    cluster.send(followers[0], &stale).ok(200);
    create(&cluster, followers[0], "after");
    for mut watch in watches {
        assert_eq!(watch.next().unwrap().unwrap().name(), "after");
    }
}

#[test]
#[ignore = "make test-long PARTS=clients"]
fn a_client_go_informer_moves_to_another_member() {
    let mut cluster = partitionable(3).flag("--authorization-mode=AlwaysAllow");
    // client-go uses HTTP/2 only with TLS.
    let secure = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    for ((flags, plain), secure) in cluster.flags.iter_mut().zip(&cluster.apis).zip(&secure) {
        flags.push(format!("--listen-api-urls=http://{plain},https://{secure}"));
    }
    let tokens = cluster.dir.path().join("tokens.csv");
    std::fs::write(&tokens, "token-of-the-informer,informer,1\n").unwrap();
    let cluster = cluster
        .flag(&format!("--token-auth-file={}", tokens.display()))
        .started();
    let mut informer = Command::new(holdfast_testkit::tool("client-go-check"))
        .arg("failover")
        .env("KUBECONFIG", cluster.path(0).join("admin.kubeconfig"))
        .env("MEMBERS", secure.join(","))
        .env("TOKEN", "token-of-the-informer")
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let synced = BufReader::new(informer.stdout.take().unwrap())
        .lines()
        .next();
    assert_eq!(synced.unwrap().unwrap(), "synced");
    cluster.partition(&[0]);
    create(&cluster, 1, "during");
    assert!(informer.wait().unwrap().success());
}

/// The clients act as a load balancer does: they leave a member when it fails `/readyz`.
#[test]
fn a_rolling_restart_fails_no_request() {
    let mut cluster = Cluster::new(3)
        .with_api()
        .flag("--shutdown-delay-duration=1s");
    for (index, flags) in cluster.flags.iter_mut().enumerate() {
        flags.push(format!("--advertise-address=192.0.2.{index}"));
    }
    cluster.start_all();
    let is_advertised = |cluster: &Cluster, index: usize| {
        let endpoints = cluster.send(
            (index + 1) % 3,
            &get("/api/v1/namespaces/default/endpoints/kubernetes"),
        );
        endpoints.text().contains(&format!("192.0.2.{index}"))
    };
    let mut names = (0..).map(|number| format!("map-{number}"));
    for index in 0..3 {
        eventually("its address", || is_advertised(&cluster, index));
        let watch = watch(&cluster, index, "");
        let mut create = |cluster: &Cluster, index| {
            let response = cluster.send(
                index,
                &post(CONFIG_MAPS, &config_map(&names.next().unwrap())),
            );
            assert_eq!(response.status, 201, "{}", response.text());
        };
        cluster.node(index).signal(rustix::process::Signal::TERM);
        while cluster.send(index, &get("/readyz")).status == 200 {
            create(&cluster, index);
        }
        create(&cluster, index);
        while !cluster.node(index).has_exited() {
            create(&cluster, (index + 1) % 3);
        }
        assert!(
            watch
                .rest()
                .expect("the watch should end")
                .iter()
                .all(|event| event.name().starts_with("map-"))
        );
        assert!(
            cluster
                .node(index)
                .logs_containing("cannot withdraw")
                .is_empty()
        );
        eventually("its withdrawal", || !is_advertised(&cluster, index));
        cluster.restart(index);
    }
}

#[test]
fn a_member_that_starts_without_a_quorum_serves_only_its_probes() {
    let mut cluster = Cluster::new(3).election_timeout(500).with_api().started();
    create(&cluster, 0, "before");
    (0..3).for_each(|index| cluster.kill(index));
    cluster.nodes[0] = Some(cluster.launch(0));
    cluster.node(0).wait_for_log("serving the Kubernetes API");
    for (path, status) in [
        ("/livez", 200),
        ("/readyz", 500),
        ("/apis", 503),
        ("/ui/", 503),
        (CONFIG_MAPS, 503),
    ] {
        assert_eq!(cluster.send(0, &get(path)).status, status, "{path}");
    }
    cluster.restart(1);
    cluster.send_until(0, &get(format!("{CONFIG_MAPS}/before")), 200);
}
