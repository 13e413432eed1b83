//! Any client that can reach the peer port can send arbitrary messages. Members that receive well-formed messages with
//! extreme values in every field keep running, lose no data, and can restart.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use holdfast_proto::command::membership::Voters;
use holdfast_proto::command::{Batch, Command, Membership};
use holdfast_proto::peer::append_response::Result as AppendResult;
use holdfast_proto::peer::entry::Payload;
use holdfast_proto::peer::peer_client::PeerClient;
use holdfast_proto::peer::snapshot_request::{Begin, Chunk, EndFile, Part};
use holdfast_proto::peer::{
    AppendRequest, Entry, ForwardRequest, HandshakeRequest, HashRequest, HealthRequest,
    LeasesRequest, LogId, PeerProgress, ReadIndexRequest, SnapshotRequest, TermRequest,
    TransferLeaderRequest, Vote, VoteRequest,
};
use holdfast_testkit::{Cluster, NAMES, Node, eventually_async};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tempfile::TempDir;

use crate::cluster::clients::Clients as _;
use crate::cluster::members::retry_etcdctl;

/// Number of messages sent to each member.
const MESSAGES: usize = 400;

/// The per-request timeout. Some forged requests would block forever.
const TIMEOUT: Duration = Duration::from_millis(300);

const EDGE_CASES: [u64; 12] = [
    0,
    1,
    2,
    7,
    1 << 31,
    (1 << 32) - 1,
    1 << 32,
    (1 << 32) + 9,
    1 << 62,
    i64::MAX as u64,
    u64::MAX - 1,
    u64::MAX,
];

/// Sends random messages that claim to come from a member or from an unknown ID.
struct Forger {
    rng: StdRng,
    cluster: u64,
    members: Vec<u64>,
    /// The highest term seen so far.
    term: u64,
}

type Client = PeerClient<tonic::transport::Channel>;

impl Forger {
    fn number(&mut self) -> u64 {
        match self.rng.random_range(0..4) {
            0 => self.term + self.rng.random_range(0..3),
            _ => *EDGE_CASES.choose(&mut self.rng).unwrap(),
        }
    }

    fn signed(&mut self) -> i64 {
        self.number().cast_signed()
    }

    fn maybe<T>(&mut self, generate: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.rng.random_bool(0.8).then(|| generate(self))
    }

    fn several<T>(&mut self, mut generate: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let count = self.rng.random_range(0..4);
        (0..count).map(|_| generate(self)).collect()
    }

    fn member(&mut self) -> u64 {
        match self.rng.random_range(0..4) {
            0 => self.number(),
            _ => *self.members.choose(&mut self.rng).unwrap(),
        }
    }

    fn id(&mut self) -> LogId {
        LogId {
            term: self.number(),
            index: self.number(),
        }
    }

    fn vote(&mut self) -> Vote {
        Vote {
            term: self.number(),
            voted_for: self.member(),
            committed: self.rng.random(),
        }
    }

    fn entry(&mut self) -> Entry {
        let payload = match self.rng.random_range(0..4) {
            0 => None,
            1 => Some(Payload::Commands(
                self.number().to_be_bytes().to_vec().into(),
            )),
            2 => {
                let batch = Batch {
                    format: self.rng.random(),
                    leader_time_ms: self.number(),
                    ..Batch::default()
                };
                Some(Payload::Commands(batch.encode_to_vec().into()))
            }
            _ => Some(Payload::Membership(Membership {
                voters: self.several(|forger| Voters {
                    ids: forger.several(Self::number),
                }),
                members: self.several(Self::number),
            })),
        };
        Entry {
            id: self.maybe(Self::id),
            payload,
        }
    }

    /// Generates a forwarded proposal: either garbage bytes or empty commands.
    fn commands(&mut self) -> ForwardRequest {
        let count = self.rng.random_range(0..3);
        if count == 0 {
            return ForwardRequest {
                commands: self.number().to_be_bytes().to_vec().into(),
                count: self.number(),
                ..ForwardRequest::default()
            };
        }
        let command = Command {
            member_id: self.member(),
            sequence: self.number(),
            ..Command::default()
        };
        let batch = Batch {
            commands: vec![command; count],
            ..Batch::default()
        };
        ForwardRequest {
            commands: batch.encode_to_vec().into(),
            count: count as u64,
            ..ForwardRequest::default()
        }
    }

    fn peer_progress(&mut self) -> PeerProgress {
        PeerProgress {
            boot_count: self.number(),
            term: self.number(),
            last_log_id: self.maybe(Self::id),
            leader_term: self.number(),
            boot_ids: self.several(Self::number),
            member_id: self.member(),
            feature_level: self.rng.random(),
        }
    }

    fn append(&mut self) -> AppendRequest {
        AppendRequest {
            vote: self.maybe(Self::vote),
            prev_log_id: self.maybe(Self::id),
            entries: self.several(Self::entry),
            leader_commit: self.maybe(Self::id),
        }
    }

    fn snapshot(&mut self) -> SnapshotRequest {
        let part = match self.rng.random_range(0..3) {
            0 => Part::Begin(Begin {
                vote: self.maybe(Self::vote),
                manifest: self.number().to_be_bytes().to_vec().into(),
                terms: self.several(Self::id),
            }),
            1 => Part::Chunk(Chunk {
                file: u32::MAX,
                offset: self.number(),
                data: vec![1; 9].into(),
            }),
            _ => Part::EndFile(EndFile {
                file: u32::MAX,
                crc32c: 1,
            }),
        };
        SnapshotRequest { part: Some(part) }
    }

    fn request<T>(&mut self, to: u64, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        let ids = [
            ("holdfast-cluster", self.cluster),
            ("holdfast-from", self.member()),
            ("holdfast-to", to),
        ];
        for (name, id) in ids {
            let id = format!("{id:x}").parse().unwrap();
            request.metadata_mut().insert(name, id);
        }
        request
    }

    /// Sends one message and ignores the response.
    async fn send(&mut self, to: u64, mut peer: Client) {
        macro_rules! unary {
            ($method:ident, $message:expr) => {{
                let message = $message;
                let request = self.request(to, message);
                drop(peer.$method(request).await);
            }};
        }
        macro_rules! stream {
            ($method:ident, $messages:expr) => {{
                let messages = $messages;
                let request = self.request(to, stream::iter(messages));
                if let Ok(responses) = peer.$method(request).await {
                    responses.into_inner().for_each(async |_| ()).await;
                }
            }};
        }
        match self.rng.random_range(0..14) {
            0..3 => stream!(append, self.several(Self::append)),
            3..5 => unary!(
                vote,
                VoteRequest {
                    vote: self.maybe(Self::vote),
                    last_log_id: self.maybe(Self::id),
                    transferred_from: self.maybe(Self::vote),
                    is_pre_vote: self.rng.random(),
                }
            ),
            5 => unary!(
                transfer_leader,
                TransferLeaderRequest {
                    vote: self.maybe(Self::vote),
                    transferee: self.member(),
                    last_log_id: self.maybe(Self::id),
                }
            ),
            6 => unary!(
                read_index,
                ReadIndexRequest {
                    member_id: self.member(),
                    term: self.number()
                }
            ),
            7 => unary!(health, HealthRequest {}),
            8 => unary!(
                leases,
                LeasesRequest {
                    renew: self.several(Self::signed),
                    time_to_live_id: self.signed(),
                }
            ),
            9 => stream!(
                forward,
                self.several(|forger| ForwardRequest {
                    id: forger.number(),
                    ..forger.commands()
                })
            ),
            10 => stream!(snapshot, self.several(Self::snapshot)),
            11 => unary!(
                hello,
                HandshakeRequest {
                    expected_progress: self.maybe(Self::peer_progress),
                    applied: self.maybe(Self::id),
                }
            ),
            12 => unary!(term, TermRequest {}),
            _ => unary!(
                hash,
                HashRequest {
                    revision: self.signed(),
                    mismatch_detected: self.rng.random(),
                    applied_index: self.number(),
                }
            ),
        }
    }
}

#[tokio::test]
async fn forged_messages_neither_stop_a_member_nor_lose_a_write() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    for number in 0..30 {
        cluster.put(0, &format!("key-{number}"), "value").await;
    }
    let mut members = Vec::new();
    for index in 0..NAMES.len() {
        members.push(cluster.status(index).await.member_id);
    }
    let status = cluster.status(0).await;
    let seed = holdfast_testkit::seed();
    let mut forger = Forger {
        rng: StdRng::seed_from_u64(seed),
        cluster: status.cluster_id,
        members: members.clone(),
        term: status.raft_term,
    };
    for round in 0..4 {
        for (index, &id) in members.iter().enumerate() {
            let endpoint = cluster.peers[index].trim_start_matches("http://");
            let channel = holdfast_testkit::raw::connect(endpoint.to_owned())
                .await
                .unwrap()
                .channel();
            for _ in 0..MESSAGES / 4 {
                let peer = PeerClient::new(channel.clone());
                let _ = tokio::time::timeout(TIMEOUT, forger.send(id, peer)).await;
            }
        }
        cluster.put(0, &format!("round-{round}"), "value").await;
        forger.term = cluster.status(0).await.raft_term;
    }
    for (index, name) in NAMES.iter().enumerate() {
        assert!(!cluster.node(index).has_exited(), "{name} has exited");
        assert!(
            cluster
                .node(index)
                .logs_containing("is quarantined")
                .is_empty()
        );
    }
    cluster.wait_for_consistency().await;
    for index in 0..NAMES.len() {
        assert!(cluster.nodes[index].take().unwrap().terminate().success());
    }
    for index in 0..NAMES.len() {
        cluster.nodes[index] = Some(cluster.launch(index));
    }
    for index in 0..NAMES.len() {
        cluster.await_ready(index);
    }
    cluster.put(0, "after", "value").await;
    let found = cluster.client(1).await;
    for number in 0..30 {
        let key = format!("key-{number}");
        assert!(found.get(key.clone()).await.unwrap().is_some(), "{key}");
    }
    cluster.wait_for_consistency().await;
}

/// Starts a single-member cluster. Also returns its peer URL.
fn start_single_member(dir: &TempDir) -> (Node, String) {
    let peer = format!("http://127.0.0.1:{}", holdfast_testkit::free_port());
    let members = format!("default={peer}");
    let flags = [
        "--listen-peer-urls",
        &peer,
        "--initial-advertise-peer-urls",
        &peer,
        "--initial-cluster",
        &members,
    ];
    let node = Node::start_with(&dir.path().join("data"), &flags);
    (node, peer)
}

// The client must respond to keep-alive pings while it encodes the message.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_peer_request_is_rejected() {
    let dir = TempDir::new().unwrap();
    let (_node, peer) = start_single_member(&dir);
    let channel = holdfast_testkit::raw::connect(peer)
        .await
        .unwrap()
        .channel();
    // The request has no sender ID, because the message is decoded before the sender is checked.
    let long = LeasesRequest {
        renew: vec![i64::MAX; (5 << 20) / 9],
        time_to_live_id: 0,
    };
    let rejected = PeerClient::new(channel).leases(long).await.unwrap_err();
    assert!(rejected.message().contains("too large"), "{rejected}");
}

#[tokio::test]
async fn member_rejects_peer_requests_with_its_own_id() {
    let dir = TempDir::new().unwrap();
    let (node, peer) = start_single_member(&dir);
    let status = holdfast_testkit::raw::connect(&node.endpoint)
        .await
        .unwrap()
        .status()
        .await
        .unwrap();
    let request = crate::cluster::tls::as_member(
        stream::empty::<ForwardRequest>(),
        &status,
        status.member_id,
    );
    let channel = holdfast_testkit::raw::connect(peer)
        .await
        .unwrap()
        .channel();
    let rejected = PeerClient::new(channel).forward(request).await.unwrap_err();
    assert!(
        rejected.message().contains("which is the callee's own ID"),
        "{rejected}"
    );
}

#[test]
fn peer_port_rejects_http1() {
    let dir = TempDir::new().unwrap();
    let (_node, peer) = start_single_member(&dir);
    let endpoint = peer.trim_start_matches("http://");
    // With DNS rebinding, a web page could otherwise list the member IDs and then impersonate a member.
    let path = "/holdfast.peer.v1.Peer/Members";
    let response = holdfast_testkit::http::post(endpoint, path, "\0\0\0\0\0");
    assert_eq!((response.status, &*response.body), (505, ""));
}

#[tokio::test]
async fn learner_returns_to_the_real_leader_after_following_a_forged_one() {
    let dir = TempDir::new().unwrap();
    let peers = [(); 2].map(|()| format!("http://127.0.0.1:{}", holdfast_testkit::free_port()));
    let start = |name: &str, peer: &str, state: &str, members: &str| {
        let flags = [
            "--name",
            name,
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
            "--initial-cluster-state",
            state,
            "--initial-cluster",
            members,
        ];
        Node::start_with(&dir.path().join(name), &flags)
    };
    let alone = format!("a={}", peers[0]);
    let both = format!("{alone},d={}", peers[1]);
    let voter = start("a", &peers[0], "new", &alone);
    let url = format!("--peer-urls={}", peers[1]);
    retry_etcdctl(&voter.endpoint, &["member", "add", "d", "--learner", &url]);
    let learner = start("d", &peers[1], "existing", &both);
    let learner = holdfast_testkit::raw::connect(&learner.endpoint)
        .await
        .unwrap();
    let status = learner.status().await.unwrap();
    let header = &status;
    voter.kill();

    // The forged leader claims the next term before a real one does.
    let mut forger = Forger {
        rng: StdRng::seed_from_u64(1),
        cluster: header.cluster_id,
        members: vec![status.leader],
        term: status.raft_term,
    };
    let heartbeat = AppendRequest {
        vote: Some(Vote {
            term: status.raft_term + 1,
            voted_for: 77,
            committed: true,
        }),
        ..AppendRequest::default()
    };
    let request = forger.request(header.member_id, stream::iter([heartbeat]));
    let channel = holdfast_testkit::raw::connect(peers[1].clone())
        .await
        .unwrap()
        .channel();
    let responses = PeerClient::new(channel).append(request).await.unwrap();
    let response = responses.into_inner().next().await.unwrap().unwrap();
    assert!(matches!(response.result, Some(AppendResult::Matched(_))));

    let voter = start("a", &peers[0], "new", &alone);
    let client = holdfast_testkit::raw::connect(&voter.endpoint)
        .await
        .unwrap();
    eventually_async("the learner to get the key", async || {
        // This fails during the election.
        let _ = client.put("key", "value").await;
        !learner
            .list_serializable("key")
            .await
            .unwrap()
            .kvs
            .is_empty()
    })
    .await;
}
