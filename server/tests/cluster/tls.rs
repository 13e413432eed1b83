//! Peer TLS: which certificates are accepted, and how a rejected member recovers.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use futures_util::stream;
use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::{
    MemberAddRequest, MemberRemoveRequest, MoveLeaderRequest,
};
use holdfast_proto::peer::peer_client::PeerClient;
use holdfast_proto::peer::{AppendRequest, HandshakeRequest, MembersRequest, Vote};
use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::{Cluster, NAMES, Node, check, eventually, eventually_async};
use tonic::transport::Channel;

use crate::cluster::clients::Clients as _;
use crate::cluster::members::retry_etcdctl;

/// Returns a member's peer TLS flags. Its certificate is `<name>.crt`.
fn flags(ca: &CertificateAuthority, name: &str) -> Vec<String> {
    vec![
        format!("--peer-cert-file={}", ca.file(&format!("{name}.crt"))),
        format!("--peer-key-file={}", ca.file(&format!("{name}.key"))),
        format!("--peer-trusted-ca-file={}", ca.file("ca.crt")),
        format!("--peer-crl-file={}", ca.file("crl")),
        "--peer-client-cert-auth".to_owned(),
        "--strict-reconfig-check=false".to_owned(),
    ]
}

/// Configures three members, each with its own address and certificate, without starting them.
pub(super) fn prepare() -> (Cluster, CertificateAuthority) {
    let mut cluster = Cluster::new(3).election_timeout(700);
    let ca = CertificateAuthority::new(cluster.dir.path(), "ca");
    ca.revoke("crl", &["revoked"]);
    for (index, name) in NAMES.iter().enumerate() {
        let host = format!("127.0.0.{}", index + 1);
        ca.issue(name, &[&host]);
        cluster.peers[index] = format!("https://{host}:{}", holdfast_testkit::free_port());
        cluster.flags[index].extend(flags(&ca, name));
    }
    (cluster, ca)
}

/// Connects to the first member's peer port with the given client certificate.
async fn connect(
    cluster: &Cluster,
    ca: &CertificateAuthority,
    certificate_name: &str,
) -> Result<PeerClient<Channel>, String> {
    let read = |name: &str| std::fs::read(ca.file(name)).unwrap();
    let options = holdfast_testkit::raw::Options {
        tls: Some([
            read("ca.crt"),
            read(&format!("{certificate_name}.crt")),
            read(&format!("{certificate_name}.key")),
        ]),
        ..holdfast_testkit::raw::Options::default()
    };
    let connected = options.connect(cluster.peers[0].clone()).await;
    Ok(PeerClient::new(
        connected.map_err(|error| error.to_string())?.channel(),
    ))
}

/// Builds a peer request to the member `to` that claims to come from the member `from`.
pub(crate) fn as_member<T>(
    message: T,
    to: &holdfast_testkit::raw::MemberStatus,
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

/// Sends a handshake to the first member with the given certificate, claiming to be another member.
async fn handshake(
    cluster: &mut Cluster,
    ca: &CertificateAuthority,
    certificate_name: &str,
    claimed_index: usize,
) -> Result<(), String> {
    let to = cluster.status(0).await;
    let request = as_member(
        HandshakeRequest::default(),
        &to,
        cluster.status(claimed_index).await.member_id,
    );
    let response = connect(cluster, ca, certificate_name)
        .await?
        .hello(request)
        .await;
    response
        .map(drop)
        .map_err(|status| status.message().to_owned())
}

#[tokio::test]
async fn removed_member_cannot_seize_leadership_even_on_an_open_stream() {
    const TERM: u64 = 1_000;
    let (mut cluster, ca) = prepare();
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
    let mut peer = connect(&cluster, &ca, "c").await.unwrap();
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
async fn peer_must_present_a_valid_certificate_for_the_member_it_claims_to_be() {
    let (mut cluster, ca) = prepare();
    ca.issue("shared", &["127.0.0.1", "127.0.0.2", "127.0.0.3"]);
    ca.issue("client", &[]);
    ca.issue("revoked", &["127.0.0.2"]);
    ca.issue_with("expired", &["127.0.0.2"], |params| {
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    });
    let other = CertificateAuthority::new(cluster.dir.path(), "other");
    other.issue("foreign", &["127.0.0.2"]);
    cluster.start_all();
    cluster.put(0, "key", "value").await;

    for (certificate_name, index) in [("b", 1), ("c", 2), ("shared", 1), ("shared", 2)] {
        let result = handshake(&mut cluster, &ca, certificate_name, index).await;
        assert_eq!(result, Ok(()), "{certificate_name}");
    }
    for (certificate_name, index) in [("b", 2), ("c", 1), ("client", 1)] {
        let result = handshake(&mut cluster, &ca, certificate_name, index).await;
        let error = result.unwrap_err();
        assert!(
            error.contains("for none of that member's addresses"),
            "{error}"
        );
    }
    for certificate_name in ["revoked", "expired", "foreign"] {
        let result = handshake(&mut cluster, &ca, certificate_name, 1).await;
        assert!(result.is_err(), "{certificate_name}");
    }
    // Without a certificate or without TLS, there is no response at all.
    let bare = cluster.peers[0].replace("https:", "http:");
    let bare = holdfast_testkit::raw::connect(bare)
        .await
        .map(|client| client.channel());
    if let Ok(channel) = bare {
        let result = PeerClient::new(channel).members(MembersRequest {}).await;
        assert!(result.is_err());
    }
    cluster.put(0, "key", "other").await;
    cluster.wait_for_consistency().await;
}

#[tokio::test]
async fn rejected_member_rejoins_once_its_certificate_is_fixed() {
    let (mut cluster, ca) = prepare();
    cluster.start_all();
    cluster.put(0, "key", "1").await;
    cluster.kill(2);
    let (certificate, key) = (ca.file("c.crt"), ca.file("c.key"));
    let other = CertificateAuthority::new(cluster.dir.path(), "other");
    for wrong in ["foreign", "revoked", "expired", "elsewhere"] {
        match wrong {
            "foreign" => other.issue(wrong, &["127.0.0.3"]),
            "expired" => ca.issue_with(wrong, &["127.0.0.3"], |params| {
                params.not_after = rcgen::date_time_ymd(2021, 1, 1);
            }),
            "elsewhere" => ca.issue(wrong, &["127.0.0.9"]),
            _ => ca.issue(wrong, &["127.0.0.3"]),
        }
        std::fs::copy(ca.file(&format!("{wrong}.key")), &key).unwrap();
        std::fs::copy(ca.file(&format!("{wrong}.crt")), &certificate).unwrap();
        let mut rejected = cluster.launch(2);
        let line = rejected.wait_for_log("cannot reach a peer");
        assert!(wrong == "elsewhere" || line.contains("alert"), "{line}");
        // The others continue without it, and it keeps running.
        cluster.put(0, "key", wrong).await;
        assert!(!rejected.has_exited(), "{wrong}");
        ca.issue("c", &["127.0.0.3"]);
        rejected.wait_for_log("ready to serve client requests");
        cluster.nodes[2] = Some(rejected);
        cluster.wait_for_consistency().await;
        assert!(cluster.node(2).logs_containing("quarantined").is_empty());
        cluster.kill(2);
    }
}

#[tokio::test]
async fn restarted_member_follows_a_leader_that_was_added_while_it_was_down() {
    let (mut cluster, ca) = prepare();
    cluster.start_all();
    cluster.put(0, "key", "1").await;
    cluster.wait_for_consistency().await;
    cluster.kill(2);

    let peer = format!("https://127.0.0.4:{}", holdfast_testkit::free_port());
    ca.issue("d", &["127.0.0.4"]);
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
    let tls = flags(&ca, "d");
    arguments.extend(tls.iter().map(String::as_str));
    let mut fourth = Node::launch(&[], &cluster.dir.path().join("d"), &arguments);
    fourth.wait_for_log("ready to serve client requests");

    let new = holdfast_testkit::raw::connect(&fourth.endpoint)
        .await
        .unwrap();
    eventually_async("the new member to lead", async || {
        for index in 0..2 {
            // Only the leader accepts this request, and the new member may still lag.
            let request = MoveLeaderRequest { target_id: added };
            let _ = cluster
                .client(index)
                .await
                .maintenance()
                .move_leader(request)
                .await;
        }
        new.status().await.unwrap().leader == added
    })
    .await;
    // A duplicate transfer request to the old leader may cause one more election.
    cluster.put(0, "key", "2").await;
    cluster.restart(2);
    cluster.wait_for_consistency().await;
    let found = cluster.client(2).await.get("key").await.unwrap().unwrap();
    assert_eq!(&*found.value, b"2");
}

#[tokio::test]
async fn running_cluster_migrates_to_peer_tls_one_member_at_a_time() {
    let mut cluster = Cluster::new(3).election_timeout(700);
    let ca = CertificateAuthority::new(cluster.dir.path(), "ca");
    ca.revoke("crl", &[]);
    cluster.start_all();
    cluster.put(0, "key", "1").await;
    let urls = cluster.peers.iter();
    let secure: Vec<_> = urls.map(|url| url.replace("http:", "https:")).collect();

    // First all members listen with and without TLS, then their peer URLs change to TLS, then plaintext is disabled.
    for (index, name) in NAMES.iter().enumerate() {
        ca.issue(name, &["127.0.0.1"]);
        let both = format!("{},{}", cluster.peers[index], secure[index]);
        cluster.flags[index].extend(flags(&ca, name));
        cluster.flags[index].push(format!("--listen-peer-urls={both}"));
        assert!(cluster.nodes[index].take().unwrap().terminate().success());
        cluster.restart(index);
        cluster.put(index, "key", name).await;
    }
    for (index, url) in secure.iter().enumerate() {
        let id = cluster.status(index).await.member_id;
        let endpoint = cluster.node(index).endpoint.clone();
        let id = format!("{id:x}");
        let update = ["member", "update", &id, "--peer-urls", url];
        retry_etcdctl(&endpoint, &update);
    }
    for (index, url) in secure.iter().enumerate() {
        cluster.flags[index].push(format!("--listen-peer-urls={url}"));
        assert!(cluster.nodes[index].take().unwrap().terminate().success());
        cluster.restart(index);
        cluster.put(index, "key", "2").await;
    }
    cluster.wait_for_consistency().await;
}

#[test]
fn three_members_with_mtls_accept_the_same_flags_as_etcd() {
    let holdfast = PathBuf::from(env!("CARGO_BIN_EXE_holdfast-tested"));
    for program in [holdfast_testkit::tool("etcd"), holdfast] {
        serve_over_mtls(&program);
    }
}

fn serve_over_mtls(program: &Path) {
    let mut cluster = Cluster::new(3).election_timeout(1000);
    cluster.program = program.to_owned();
    let ca = CertificateAuthority::new(cluster.dir.path(), "ca");
    for url in cluster.clients.iter_mut().chain(&mut cluster.peers) {
        *url = url.replace("http:", "https:");
    }
    for (name, flags) in NAMES.iter().zip(&mut cluster.flags) {
        ca.issue(name, &["127.0.0.1", "localhost"]);
        let file = |kind: &str| ca.file(&format!("{name}.{kind}"));
        for side in ["", "peer-"] {
            flags.extend([
                format!("--{side}cert-file={}", file("crt")),
                format!("--{side}key-file={}", file("key")),
                format!("--{side}trusted-ca-file={}", ca.file("ca.crt")),
                format!("--{side}client-cert-auth=true"),
            ]);
        }
    }
    let start = |index| cluster.launch(index);
    ca.issue("user", &[]);
    let etcdctl = |indexes: &[usize], arguments: &[&str]| -> Output {
        let endpoints: Vec<_> = indexes
            .iter()
            .map(|&index| &*cluster.clients[index])
            .collect();
        Command::new(holdfast_testkit::etcdctl())
            .args(["--endpoints", &endpoints.join(",")])
            .args(["--cacert", &ca.file("ca.crt")])
            .args(["--cert", &ca.file("user.crt")])
            .args(["--key", &ca.file("user.key")])
            .args(arguments)
            .output()
            .unwrap()
    };
    let retry_etcdctl = |indexes: &[usize], arguments: &[&str]| {
        eventually(&format!("{arguments:?} on {}", program.display()), || {
            let output = etcdctl(indexes, arguments);
            check(
                output.status.success(),
                String::from_utf8_lossy(&output.stderr).into_owned(),
            )
            .map(|()| String::from_utf8(output.stdout).unwrap())
        })
    };
    let mut running = [0, 1, 2].map(|index| Some(start(index)));
    assert_eq!(retry_etcdctl(&[0], &["put", "key", "1"]), "OK\n");
    for index in 0..NAMES.len() {
        assert_eq!(retry_etcdctl(&[index], &["get", "key"]), "key\n1\n");
    }
    let health = retry_etcdctl(&[0], &["endpoint", "health", "--cluster", "-w", "json"]);
    assert_eq!(health.matches(r#""health":true"#).count(), 3, "{health}");

    // Rotate all certificates while the members run. New connections present the new ones.
    for name in NAMES {
        ca.issue(name, &["127.0.0.1", "localhost"]);
    }
    for (index, server) in running.iter_mut().enumerate() {
        drop(server.take());
        let others: Vec<_> = (0..NAMES.len()).filter(|&other| other != index).collect();
        let value = index.to_string();
        assert_eq!(retry_etcdctl(&others, &["put", "key", &value]), "OK\n");
        *server = Some(start(index));
        assert_eq!(
            retry_etcdctl(&[index], &["get", "key"]),
            format!("key\n{value}\n")
        );
    }
}
