//! Members that reach each other with TLS: who is let in, who is not, and what becomes of a member that was refused.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use futures_util::stream;
use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::{
    MemberAddRequest, MemberRemoveRequest, MoveLeaderRequest,
};
use holdfast_proto::peer::peer_client::PeerClient;
use holdfast_proto::peer::{AppendRequest, HelloRequest, MembersRequest, Vote};
use holdfast_testkit::certificates::Authority;
use holdfast_testkit::{Cluster, NAMES, Node, check, eventually, eventually_async};
use tonic::transport::Channel;

use crate::clients::Clients as _;
use crate::members::insist;

/// The flags of a member for TLS with its peers. Its certificate is `<name>.crt`.
fn flags(authority: &Authority, name: &str) -> Vec<String> {
    vec![
        format!(
            "--peer-cert-file={}",
            authority.file(&format!("{name}.crt"))
        ),
        format!("--peer-key-file={}", authority.file(&format!("{name}.key"))),
        format!("--peer-trusted-ca-file={}", authority.file("ca.crt")),
        format!("--peer-crl-file={}", authority.file("crl")),
        "--peer-client-cert-auth".to_owned(),
        "--strict-reconfig-check=false".to_owned(),
    ]
}

/// Three members with an address and a certificate of their own each. They are not started yet.
fn prepare() -> (Cluster, Authority) {
    let mut cluster = Cluster::new(3).election_timeout(700);
    let authority = Authority::new(cluster.folder.path(), "ca");
    authority.revoke("crl", &["revoked"]);
    for (place, name) in NAMES.iter().enumerate() {
        let host = format!("127.0.0.{}", place + 1);
        authority.issue(name, &[&host]);
        cluster.peers[place] = format!("https://{host}:{}", holdfast_testkit::free_port());
        cluster.flags[place].extend(flags(&authority, name));
    }
    (cluster, authority)
}

/// A client of the first member's peer port that shows a certificate.
async fn connect(
    cluster: &Cluster,
    authority: &Authority,
    shown: &str,
) -> Result<PeerClient<Channel>, String> {
    let read = |name: &str| std::fs::read(authority.file(name)).unwrap();
    let options = holdfast_client::Options {
        tls: holdfast_client::Tls {
            ca: read("ca.crt"),
            certificate: read(&format!("{shown}.crt")),
            key: read(&format!("{shown}.key")),
        },
        ..client::Options::default()
    };
    let connected = options.connect(cluster.peers[0].clone()).await;
    Ok(PeerClient::new(
        connected.map_err(|error| error.to_string())?.channel(),
    ))
}

/// A request to the member with this status, in the name of another one.
pub(crate) fn as_member<T>(
    message: T,
    to: &holdfast_client::Status,
    from: u64,
) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    for (name, id) in [
        ("holdfast-cluster", to.cluster_id),
        ("holdfast-from", from),
        ("holdfast-to", to.member_id),
    ] {
        let id = format!("{id:x}").parse().unwrap();
        request.metadata_mut().insert(name, id);
    }
    request
}

/// Greets the first member with a certificate, in the name of another member.
async fn greet(
    cluster: &mut Cluster,
    authority: &Authority,
    shown: &str,
    as_place: usize,
) -> Result<(), String> {
    let to = cluster.status(0).await;
    let request = as_member(
        HelloRequest::default(),
        &to,
        cluster.status(as_place).await.member_id,
    );
    let answer = connect(cluster, authority, shown)
        .await?
        .hello(request)
        .await;
    answer
        .map(drop)
        .map_err(|status| status.message().to_owned())
}

#[tokio::test]
async fn a_removed_member_cannot_take_over_even_on_a_stream_that_was_open() {
    const TERM: u64 = 1_000;
    let (mut cluster, authority) = prepare();
    cluster.start_all();
    cluster.move_leader(0).await;
    let (to, removed) = (cluster.status(0).await, cluster.status(2).await.member_id);
    let takeover = AppendRequest {
        vote: Some(Vote {
            term: TERM,
            voted_for: removed,
            committed: true,
        }),
        ..AppendRequest::default()
    };
    let mut peer = connect(&cluster, &authority, "c").await.unwrap();
    let (sender, receiver) = tokio::sync::oneshot::channel::<AppendRequest>();
    let later = stream::once(async { receiver.await.unwrap() });
    let mut open = peer
        .append(as_member(later, &to, removed))
        .await
        .unwrap()
        .into_inner();

    let mut members = ClusterClient::new(cluster.client(0).await.channel());
    members
        .member_remove(MemberRemoveRequest { id: removed })
        .await
        .unwrap();
    sender.send(takeover.clone()).unwrap();
    assert!(!matches!(open.message().await, Ok(Some(_))));
    let new = peer
        .append(as_member(stream::iter([takeover]), &to, removed))
        .await;
    assert!(new.unwrap_err().message().contains("removed"));
    cluster.put(0, "key", "value").await;
    assert!(cluster.status(0).await.raft_term < TERM);
}

#[tokio::test]
async fn a_caller_must_show_a_valid_certificate_of_the_member_that_it_claims_to_be() {
    let (mut cluster, authority) = prepare();
    authority.issue("shared", &["127.0.0.1", "127.0.0.2", "127.0.0.3"]);
    authority.issue("client", &[]);
    authority.issue("revoked", &["127.0.0.2"]);
    authority.issue_with("expired", &["127.0.0.2"], |params| {
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    });
    let other = Authority::new(cluster.folder.path(), "other");
    other.issue("foreign", &["127.0.0.2"]);
    cluster.start_all();
    cluster.put(0, "key", "value").await;

    for (shown, place) in [("b", 1), ("c", 2), ("shared", 1), ("shared", 2)] {
        let greeted = greet(&mut cluster, &authority, shown, place).await;
        assert_eq!(greeted, Ok(()), "{shown}");
    }
    for (shown, place) in [("b", 2), ("c", 1), ("client", 1)] {
        let greeted = greet(&mut cluster, &authority, shown, place).await;
        let refusal = greeted.unwrap_err();
        assert!(
            refusal.contains("for none of that member's addresses"),
            "{refusal}"
        );
    }
    for shown in ["revoked", "expired", "foreign"] {
        let greeted = greet(&mut cluster, &authority, shown, 1).await;
        assert!(greeted.is_err(), "{shown}");
    }
    // Without a certificate, or without TLS, there is no answer at all.
    let bare = cluster.peers[0].replace("https:", "http:");
    let bare = holdfast_client::raw::connect(bare)
        .await
        .map(|client| client.channel());
    if let Ok(channel) = bare {
        let asked = PeerClient::new(channel).members(MembersRequest {}).await;
        assert!(asked.is_err());
    }
    cluster.put(0, "key", "other").await;
    cluster.agree().await;
}

#[tokio::test]
async fn a_member_that_was_refused_returns_as_soon_as_its_certificate_is_right() {
    let (mut cluster, authority) = prepare();
    cluster.start_all();
    cluster.put(0, "key", "1").await;
    cluster.kill(2);
    let (certificate, key) = (authority.file("c.crt"), authority.file("c.key"));
    let other = Authority::new(cluster.folder.path(), "other");
    for wrong in ["foreign", "revoked", "expired", "elsewhere"] {
        match wrong {
            "foreign" => other.issue(wrong, &["127.0.0.3"]),
            "expired" => authority.issue_with(wrong, &["127.0.0.3"], |params| {
                params.not_after = rcgen::date_time_ymd(2021, 1, 1);
            }),
            "elsewhere" => authority.issue(wrong, &["127.0.0.9"]),
            _ => authority.issue(wrong, &["127.0.0.3"]),
        }
        std::fs::copy(authority.file(&format!("{wrong}.key")), &key).unwrap();
        std::fs::copy(authority.file(&format!("{wrong}.crt")), &certificate).unwrap();
        let mut refused = cluster.launch(2);
        let line = refused.wait_for_log("cannot reach a peer");
        assert!(wrong == "elsewhere" || line.contains("alert"), "{line}");
        // The others go on without it, and it does not end.
        cluster.put(0, "key", wrong).await;
        assert!(!refused.has_ended(), "{wrong}");
        authority.issue("c", &["127.0.0.3"]);
        refused.wait_for_log("ready to serve client requests");
        cluster.nodes[2] = Some(refused);
        cluster.agree().await;
        assert!(cluster.node(2).logged("quarantined").is_empty());
        cluster.kill(2);
    }
}

#[tokio::test]
async fn a_member_that_was_away_follows_a_leader_that_was_added_meanwhile() {
    let (mut cluster, authority) = prepare();
    cluster.start_all();
    cluster.put(0, "key", "1").await;
    cluster.agree().await;
    cluster.kill(2);

    let peer = format!("https://127.0.0.4:{}", holdfast_testkit::free_port());
    authority.issue("d", &["127.0.0.4"]);
    let request = MemberAddRequest {
        peer_urls: vec![peer.clone()],
        ..MemberAddRequest::default()
    };
    let added = eventually_async("the member to be added", async || {
        let mut members = ClusterClient::new(cluster.client(0).await.channel());
        members.member_add(request.clone()).await
    })
    .await;
    let added = added.into_inner().member.unwrap().id;
    let named = NAMES.iter().zip(&cluster.peers);
    let mut members: Vec<_> = named.map(|(name, url)| format!("{name}={url}")).collect();
    members.push(format!("d={peer}"));
    let members = members.join(",");
    let mut arguments = vec![
        "--name=d",
        "--election-timeout=700",
        "--initial-cluster-state=existing",
        "--listen-peer-urls",
        &peer,
        "--initial-advertise-peer-urls",
        &peer,
        "--initial-cluster",
        &members,
    ];
    let tls = flags(&authority, "d");
    arguments.extend(tls.iter().map(String::as_str));
    let mut fourth = Node::launch(&[], &cluster.folder.path().join("d"), &arguments);
    fourth.wait_for_log("ready to serve client requests");

    let new = holdfast_client::raw::connect(fourth.endpoint.clone())
        .await
        .unwrap();
    eventually_async("the new member to lead", async || {
        for place in 0..2 {
            // Only the leader can do this, and the new member may lag behind.
            let request = MoveLeaderRequest { target_id: added };
            let _ = cluster
                .client(place)
                .await
                .maintenance()
                .move_leader(request)
                .await;
        }
        new.status().await.unwrap().leader == added
    })
    .await;
    // The old leader may have been asked once more to hand over, and then there is another election.
    cluster.put(0, "key", "2").await;
    cluster.restart(2);
    cluster.agree().await;
    let found = cluster.client(2).await.get("key").await.unwrap().unwrap();
    assert_eq!(&*found.value, b"2");
}

#[tokio::test]
async fn a_running_cluster_changes_to_tls_member_by_member() {
    let mut cluster = Cluster::new(3).election_timeout(700);
    let authority = Authority::new(cluster.folder.path(), "ca");
    authority.revoke("crl", &[]);
    cluster.start_all();
    cluster.put(0, "key", "1").await;
    let urls = cluster.peers.iter();
    let secure: Vec<_> = urls.map(|url| url.replace("http:", "https:")).collect();

    // First all members take connections of both kinds, then they are told to use TLS, then it is the only way in.
    for (place, name) in NAMES.iter().enumerate() {
        authority.issue(name, &["127.0.0.1"]);
        let both = format!("{},{}", cluster.peers[place], secure[place]);
        cluster.flags[place].extend(flags(&authority, name));
        cluster.flags[place].push(format!("--listen-peer-urls={both}"));
        assert!(cluster.nodes[place].take().unwrap().terminate().success());
        cluster.restart(place);
        cluster.put(place, "key", name).await;
    }
    for (place, url) in secure.iter().enumerate() {
        let id = cluster.status(place).await.member_id;
        let endpoint = cluster.node(place).endpoint.clone();
        let id = format!("{id:x}");
        let update = ["member", "update", &id, "--peer-urls", url];
        insist(&endpoint, &update);
    }
    for (place, url) in secure.iter().enumerate() {
        cluster.flags[place].push(format!("--listen-peer-urls={url}"));
        assert!(cluster.nodes[place].take().unwrap().terminate().success());
        cluster.restart(place);
        cluster.put(place, "key", "2").await;
    }
    cluster.agree().await;
}

#[test]
fn three_members_over_mtls_take_the_command_lines_of_etcd() {
    let holdfast = PathBuf::from(env!("CARGO_BIN_EXE_holdfast-tested"));
    for program in [holdfast_testkit::tool("etcd"), holdfast] {
        serve_over_mtls(&program);
    }
}

fn serve_over_mtls(program: &Path) {
    let mut cluster = Cluster::new(3).election_timeout(1000);
    cluster.program = program.to_owned();
    let authority = Authority::new(cluster.folder.path(), "ca");
    for url in cluster.clients.iter_mut().chain(&mut cluster.peers) {
        *url = url.replace("http:", "https:");
    }
    for (name, flags) in NAMES.iter().zip(&mut cluster.flags) {
        authority.issue(name, &["127.0.0.1", "localhost"]);
        let file = |kind: &str| authority.file(&format!("{name}.{kind}"));
        for side in ["", "peer-"] {
            flags.extend([
                format!("--{side}cert-file={}", file("crt")),
                format!("--{side}key-file={}", file("key")),
                format!("--{side}trusted-ca-file={}", authority.file("ca.crt")),
                format!("--{side}client-cert-auth=true"),
            ]);
        }
    }
    let start = |place| cluster.launch(place);
    authority.issue("user", &[]);
    let etcdctl = |places: &[usize], arguments: &[&str]| -> Output {
        let endpoints: Vec<_> = places
            .iter()
            .map(|&place| &*cluster.clients[place])
            .collect();
        Command::new(holdfast_testkit::etcdctl())
            .args(["--endpoints", &endpoints.join(",")])
            .args(["--cacert", &authority.file("ca.crt")])
            .args(["--cert", &authority.file("user.crt")])
            .args(["--key", &authority.file("user.key")])
            .args(arguments)
            .output()
            .unwrap()
    };
    let insist = |places: &[usize], arguments: &[&str]| {
        eventually(&format!("{arguments:?} on {}", program.display()), || {
            let output = etcdctl(places, arguments);
            check(
                output.status.success(),
                String::from_utf8_lossy(&output.stderr).into_owned(),
            )
            .map(|()| String::from_utf8(output.stdout).unwrap())
        })
    };
    let mut running = [0, 1, 2].map(|place| Some(start(place)));
    assert_eq!(insist(&[0], &["put", "key", "1"]), "OK\n");
    for place in 0..NAMES.len() {
        assert_eq!(insist(&[place], &["get", "key"]), "key\n1\n");
    }
    let health = insist(&[0], &["endpoint", "health", "--cluster", "-w", "json"]);
    assert_eq!(health.matches(r#""health":true"#).count(), 3, "{health}");

    // All certificates are replaced while the members run. Whoever connects from now on shows a new one.
    for name in NAMES {
        authority.issue(name, &["127.0.0.1", "localhost"]);
    }
    for (place, server) in running.iter_mut().enumerate() {
        drop(server.take());
        let others: Vec<_> = (0..NAMES.len()).filter(|&other| other != place).collect();
        let value = place.to_string();
        assert_eq!(insist(&others, &["put", "key", &value]), "OK\n");
        *server = Some(start(place));
        assert_eq!(insist(&[place], &["get", "key"]), format!("key\n{value}\n"));
    }
}
