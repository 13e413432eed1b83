//! `HashKV` returns the same hashes as etcd when both servers get the same random commands.

use std::path::Path;
use std::process::Command;

use holdfast_proto::etcd::etcdserverpb::request_op::Request;
use holdfast_proto::etcd::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, HashKvRequest, HashRequest, PutRequest, RequestOp,
    TxnRequest,
};
use holdfast_testkit::Node;
use holdfast_testkit::raw::Client;
use holdfast_testkit::upstream_etcd::Etcd;
use holdfast_testkit::upstream_etcd::peer_url;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Number of random commands.
const STEPS: usize = 1_500;

/// Starts the real etcd, and connects to it.
async fn etcd_on(data_dir: &Path) -> (Etcd, Client) {
    let etcd = Etcd::start_on(data_dir, &peer_url(), &["--unsafe-no-fsync"]);
    let client = holdfast_testkit::raw::connect(&etcd.endpoint)
        .await
        .unwrap();
    (etcd, client)
}

/// The part of a response that must match.
#[derive(Debug, PartialEq)]
enum Outcome {
    Revision(i64),
    Hash {
        hash: u32,
        compact_revision: i64,
        hash_revision: i64,
        revision: i64,
    },
    Error(String),
}

/// A random operation. A transaction writes each key at most once.
#[derive(Clone)]
enum Step {
    Put(PutRequest),
    Delete(DeleteRangeRequest),
    Txn(TxnRequest),
    Compact(i64),
    Hash(i64),
}

fn key(number: u32) -> bytes::Bytes {
    format!("key/{number:02}").into()
}

fn random_put(rng: &mut StdRng, number: u32) -> PutRequest {
    let len = *[0, 1, 20, 127, 128, 300, 20_000]
        .get(rng.random_range(0..7))
        .unwrap();
    PutRequest {
        key: key(number),
        value: vec![rng.random(); len].into(),
        ..Default::default()
    }
}

fn random_delete(rng: &mut StdRng, from: u32) -> DeleteRangeRequest {
    let range_end = match rng.random_range(0..8) {
        0 => vec![0].into(),
        1 => key(from + rng.random_range(1..6)),
        _ => bytes::Bytes::new(),
    };
    DeleteRangeRequest {
        key: key(from),
        range_end,
        ..Default::default()
    }
}

fn random_step(rng: &mut StdRng, (compacted, current): (i64, i64)) -> Step {
    match rng.random_range(0..100) {
        0..35 => {
            let number = rng.random_range(0..20);
            Step::Put(random_put(rng, number))
        }
        35..50 => {
            let from = rng.random_range(0..20);
            Step::Delete(random_delete(rng, from))
        }
        50..65 => {
            let mut success = Vec::new();
            for number in 0..20 {
                let request = match rng.random_range(0..12) {
                    0 => Request::RequestPut(random_put(rng, number)),
                    1 => Request::RequestDeleteRange(DeleteRangeRequest {
                        key: key(number),
                        ..Default::default()
                    }),
                    _ => continue,
                };
                success.push(RequestOp {
                    request: Some(request),
                });
            }
            Step::Txn(TxnRequest {
                success,
                ..Default::default()
            })
        }
        65..70 => Step::Compact(rng.random_range(compacted.max(0)..=current + 1)),
        _ => Step::Hash(match rng.random_range(0..6) {
            0 => 0,
            1 => -rng.random_range(1..9),
            2 => current + rng.random_range(0..2),
            _ => rng.random_range(compacted.max(1) - 1..=current),
        }),
    }
}

async fn execute(client: &Client, step: &Step) -> Outcome {
    let result = match step.clone() {
        Step::Put(request) => client
            .kv()
            .put(request)
            .await
            .map(|response| response.into_inner().header),
        Step::Delete(request) => client
            .kv()
            .delete_range(request)
            .await
            .map(|response| response.into_inner().header),
        Step::Txn(request) => client
            .kv()
            .txn(request)
            .await
            .map(|response| response.into_inner().header),
        Step::Compact(revision) => {
            let request = CompactionRequest {
                revision,
                physical: true,
            };
            client
                .kv()
                .compact(request)
                .await
                .map(|response| response.into_inner().header)
        }
        Step::Hash(revision) => match client
            .maintenance()
            .hash_kv(HashKvRequest { revision })
            .await
        {
            Ok(response) => {
                let response = response.into_inner();
                return Outcome::Hash {
                    hash: response.hash,
                    compact_revision: response.compact_revision,
                    hash_revision: response.hash_revision,
                    revision: response.header.unwrap().revision,
                };
            }
            Err(status) => Err(status),
        },
    };
    match result {
        Ok(header) => Outcome::Revision(header.unwrap().revision),
        Err(status) => Outcome::Error(format!("{:?} {}", status.code(), status.message())),
    }
}

#[tokio::test]
async fn hash_kv_is_the_same_as_in_etcd_after_random_commands() {
    let seed = holdfast_testkit::seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("holdfast"));
    let ours = holdfast_testkit::raw::connect(&node.endpoint)
        .await
        .unwrap();
    let (etcd, theirs) = etcd_on(&dir.path().join("etcd")).await;

    // On each compaction, etcd caches a hash of that revision, computed as of the previous compaction. It returns that
    // hash until it restarts, even once the revision is compacted. So these revisions are compared after a restart.
    let mut cached = Vec::new();
    let (mut compacted, mut current) = (-1, 1);
    let mut hashes = 0;
    for number in 0..STEPS {
        let step = random_step(&mut rng, (compacted, current));
        if let Step::Hash(revision) = step
            && cached.contains(&revision)
        {
            continue;
        }
        let (our, their) = (execute(&ours, &step).await, execute(&theirs, &step).await);
        assert_eq!(our, their, "step {number}, SEED={seed}");
        match (step, our) {
            (Step::Compact(revision), Outcome::Revision(_)) => {
                compacted = revision;
                cached.push(revision);
            }
            (_, Outcome::Revision(revision)) => current = revision,
            (_, Outcome::Hash { .. }) => hashes += 1,
            (_, Outcome::Error(_)) => {}
        }
    }
    assert!(hashes > STEPS / 10, "{hashes} hashes were compared");

    drop(etcd);
    let (_etcd, theirs) = etcd_on(&dir.path().join("etcd")).await;
    for revision in compacted.max(1) - 1..=current + 1 {
        let step = Step::Hash(revision);
        let (our, their) = (execute(&ours, &step).await, execute(&theirs, &step).await);
        assert_eq!(
            our, their,
            "revision {revision} after a restart, SEED={seed}"
        );
    }
}

#[tokio::test]
async fn hash_without_live_keys_matches_etcd() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("holdfast"));
    let ours = holdfast_testkit::raw::connect(&node.endpoint)
        .await
        .unwrap();
    let (_etcd, theirs) = etcd_on(&dir.path().join("etcd")).await;
    let put = |number| {
        Step::Put(PutRequest {
            key: key(number),
            value: "value".into(),
            ..Default::default()
        })
    };
    let delete = |number, range_end: &'static [u8]| {
        Step::Delete(DeleteRangeRequest {
            key: key(number),
            range_end: range_end.into(),
            ..Default::default()
        })
    };
    let steps = [
        // Start empty. Revisions 2, 3 and 4 are a key, another key, and the first key's tombstone.
        put(1),
        put(2),
        delete(1, b""),
        Step::Compact(4),
        // Revision 5 is the other key's tombstone. The compaction has kept a version of it, but no key is live.
        delete(2, b""),
        put(3),
        delete(0, b"\0"),
        Step::Compact(6),
    ];
    for (number, step) in steps.iter().enumerate() {
        for revision in 0..9 {
            // At these revisions, etcd returns the hashes that it cached during compaction.
            if revision == 4 || revision == 6 {
                continue;
            }
            let step = Step::Hash(revision);
            let (our, their) = (execute(&ours, &step).await, execute(&theirs, &step).await);
            assert_eq!(our, their, "before step {number}, revision {revision}");
        }
        assert_eq!(
            execute(&ours, step).await,
            execute(&theirs, step).await,
            "step {number}"
        );
    }
}

#[tokio::test]
async fn the_hash_changes_with_the_data_and_etcdctl_prints_the_kv_hash() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    let client = holdfast_testkit::raw::connect(&node.endpoint)
        .await
        .unwrap();
    let hash = async || {
        let response = client.maintenance().hash(HashRequest {}).await.unwrap();
        response.into_inner().hash
    };
    let empty = hash().await;
    assert_eq!(hash().await, empty);
    client.put("key", "value").await.unwrap();
    assert_ne!(hash().await, empty);

    let request = HashKvRequest { revision: 0 };
    let response = client.maintenance().hash_kv(request).await.unwrap();
    let output = Command::new(holdfast_testkit::etcdctl())
        .args(["--endpoints", &node.endpoint, "endpoint", "hashkv"])
        .output()
        .unwrap();
    let expected = format!("{}, {}, 2\n", node.endpoint, response.into_inner().hash);
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
}
