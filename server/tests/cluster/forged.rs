//! Anybody who reaches the peer port can send anything there. Members that get valid messages with absurd values, in
//! every field, keep running, lose nothing, and start again.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use holdfast_client::ListOptions;
use holdfast_proto::command::membership::Voters;
use holdfast_proto::command::{Batch, Command, Membership};
use holdfast_proto::peer::append_reply::Result as Appended;
use holdfast_proto::peer::entry::Payload;
use holdfast_proto::peer::peer_client::PeerClient;
use holdfast_proto::peer::snapshot_request::{Begin, Chunk, EndFile, Part};
use holdfast_proto::peer::{
    AppendRequest, Entry, ForwardRequest, HashRequest, HealthRequest, HelloRequest, LeasesRequest,
    LogId, ReadIndexRequest, Remembered, SnapshotRequest, TransferLeaderRequest, Vote, VoteRequest,
};
use holdfast_testkit::{Cluster, NAMES, Node, eventually_async};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use tempfile::TempDir;

use crate::clients::Clients as _;
use crate::members::insist;

/// Messages to each member.
const MESSAGES: usize = 400;

/// How long to wait for an answer: some requests wait for something that never comes.
const TIMEOUT: Duration = Duration::from_millis(300);

const NUMBERS: [u64; 12] = [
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

/// Sends absurd messages in the name of a member, or of nobody.
struct Forger {
    rng: StdRng,
    cluster: u64,
    members: Vec<u64>,
    /// The newest term that was seen.
    term: u64,
}

type Client = PeerClient<tonic::transport::Channel>;

impl Forger {
    fn number(&mut self) -> u64 {
        match self.rng.random_range(0..4) {
            0 => self.term + self.rng.random_range(0..3),
            _ => *NUMBERS.choose(&mut self.rng).unwrap(),
        }
    }

    fn signed(&mut self) -> i64 {
        self.number().cast_signed()
    }

    fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.rng.random_bool(0.8).then(|| make(self))
    }

    fn several<T>(&mut self, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        let count = self.rng.random_range(0..4);
        (0..count).map(|_| make(self)).collect()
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

    /// Commands for the leader: bytes without a meaning, or commands that ask for nothing.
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
            member: self.member(),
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

    fn remembered(&mut self) -> Remembered {
        Remembered {
            boot: self.number(),
            term: self.number(),
            last: self.maybe(Self::id),
            leader_term: self.number(),
            starts: self.several(Self::number),
            member: self.member(),
            level: self.rng.random(),
        }
    }

    fn append(&mut self) -> AppendRequest {
        AppendRequest {
            vote: self.maybe(Self::vote),
            previous: self.maybe(Self::id),
            entries: self.several(Self::entry),
            committed: self.maybe(Self::id),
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

    /// Sends one message, and ignores the answer.
    async fn send(&mut self, to: u64, mut peer: Client) {
        macro_rules! ask {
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
                if let Ok(answers) = peer.$method(request).await {
                    answers.into_inner().for_each(async |_| ()).await;
                }
            }};
        }
        match self.rng.random_range(0..13) {
            0..3 => stream!(append, self.several(Self::append)),
            3..5 => ask!(
                vote,
                VoteRequest {
                    vote: self.maybe(Self::vote),
                    last: self.maybe(Self::id),
                    is_transfer: self.rng.random(),
                    is_pre_vote: self.rng.random(),
                }
            ),
            5 => ask!(
                transfer_leader,
                TransferLeaderRequest {
                    vote: self.maybe(Self::vote),
                    to: self.member(),
                    last: self.maybe(Self::id),
                }
            ),
            6 => ask!(read_index, ReadIndexRequest {}),
            7 => ask!(health, HealthRequest {}),
            8 => ask!(
                leases,
                LeasesRequest {
                    renew: self.several(Self::signed),
                    look: self.signed(),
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
            11 => ask!(
                hello,
                HelloRequest {
                    remembered: self.maybe(Self::remembered),
                    applied: self.maybe(Self::id),
                }
            ),
            _ => ask!(
                hash,
                HashRequest {
                    revision: self.signed(),
                    differs: self.rng.random(),
                    applied: self.number(),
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
    for place in 0..NAMES.len() {
        members.push(cluster.status(place).await.member_id);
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
        for (place, &id) in members.iter().enumerate() {
            let endpoint = cluster.peers[place].trim_start_matches("http://");
            let channel = holdfast_client::raw::connect(endpoint.to_owned())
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
    for (place, name) in NAMES.iter().enumerate() {
        assert!(!cluster.node(place).has_ended(), "{name} has ended");
        assert!(cluster.node(place).logged("is quarantined").is_empty());
    }
    cluster.agree().await;
    for place in 0..NAMES.len() {
        assert!(cluster.nodes[place].take().unwrap().terminate().success());
    }
    for place in 0..NAMES.len() {
        cluster.nodes[place] = Some(cluster.launch(place));
    }
    for place in 0..NAMES.len() {
        cluster.await_ready(place);
    }
    cluster.put(0, "after", "value").await;
    let found = cluster.client(1).await;
    for number in 0..30 {
        let key = format!("key-{number}");
        assert!(found.get(key.clone()).await.unwrap().is_some(), "{key}");
    }
    cluster.agree().await;
}

/// A member without others, and its peer address.
fn alone(folder: &TempDir) -> (Node, String) {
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
    let node = Node::start_with(&folder.path().join("data"), &flags);
    (node, peer)
}

#[tokio::test]
async fn a_question_of_a_peer_may_not_be_long() {
    let folder = TempDir::new().unwrap();
    let (_node, peer) = alone(&folder);
    let channel = holdfast_client::raw::connect(peer).await.unwrap().channel();
    // It does not say who calls: such a message is read before anybody asks.
    let long = LeasesRequest {
        renew: vec![1; 5 << 20],
        look: 0,
    };
    let refused = PeerClient::new(channel).leases(long).await.unwrap_err();
    assert!(refused.message().contains("too large"), "{refused}");
}

#[tokio::test]
async fn a_member_accepts_no_call_in_its_own_name() {
    let folder = TempDir::new().unwrap();
    let (node, peer) = alone(&folder);
    let status = holdfast_client::raw::connect(node.endpoint.clone())
        .await
        .unwrap()
        .status()
        .await
        .unwrap();
    let request =
        crate::tls::as_member(stream::empty::<ForwardRequest>(), &status, status.member_id);
    let channel = holdfast_client::raw::connect(peer).await.unwrap().channel();
    let refused = PeerClient::new(channel).forward(request).await.unwrap_err();
    assert!(
        refused
            .message()
            .contains("which is the member that it calls"),
        "{refused}"
    );
}

#[test]
fn the_peer_port_answers_no_browser() {
    let folder = TempDir::new().unwrap();
    let (_node, peer) = alone(&folder);
    let endpoint = peer.trim_start_matches("http://");
    // A page that made its own name point to this port could ask for the ids of all members, and then act as one.
    let path = "/holdfast.peer.v1.Peer/Members";
    let answer = holdfast_testkit::http::post(endpoint, path, "\0\0\0\0\0");
    assert_eq!((answer.status, &*answer.body), (505, ""));
}

#[tokio::test]
async fn a_learner_that_follows_a_forged_leader_hears_the_true_one_again() {
    let folder = TempDir::new().unwrap();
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
        Node::start_with(&folder.path().join(name), &flags)
    };
    let alone = format!("a={}", peers[0]);
    let both = format!("{alone},d={}", peers[1]);
    let voter = start("a", &peers[0], "new", &alone);
    let url = format!("--peer-urls={}", peers[1]);
    insist(&voter.endpoint, &["member", "add", "d", "--learner", &url]);
    let learner = start("d", &peers[1], "existing", &both);
    let learner = holdfast_client::raw::connect(learner.endpoint.clone())
        .await
        .unwrap();
    let status = learner.status().await.unwrap();
    let header = &status;
    voter.kill();

    // The next term has a forged leader before it has a true one.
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
    let channel = holdfast_client::raw::connect(peers[1].clone())
        .await
        .unwrap()
        .channel();
    let answers = PeerClient::new(channel).append(request).await.unwrap();
    let answer = answers.into_inner().next().await.unwrap().unwrap();
    assert!(matches!(answer.result, Some(Appended::Matched(_))));

    let voter = start("a", &peers[0], "new", &alone);
    let client = holdfast_client::raw::connect(voter.endpoint.clone())
        .await
        .unwrap();
    let here = ListOptions {
        serializable: true,
        ..ListOptions::default()
    };
    eventually_async("the learner to get the key", async || {
        // This fails while the leader changes.
        let _ = client.put("key", "value").await;
        !learner.list_with("key", here).await.unwrap().kvs.is_empty()
    })
    .await;
}
