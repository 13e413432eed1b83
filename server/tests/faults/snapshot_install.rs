//! A node that is killed after installing a snapshot, before its log has caught up with the new database.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use holdfast_state::engine::StateEngine;
use holdfast_state::engine::checkpoint::MAX_CHUNK_BYTES;
use holdfast_state::engine::dirs::DbDirs;
use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
use holdfast_state::snapshot::{Received, ReceivedState};
use holdfast_state::{Options, StateMachine};
use holdfast_testkit::raw::{Client, Keys};
use holdfast_testkit::{Node, Signal};

async fn connect(node: &Node) -> Client {
    holdfast_testkit::raw::connect(format!("http://{}", node.endpoint))
        .await
        .unwrap()
}

fn engine(dir: &Path) -> Arc<dyn StateEngine> {
    Arc::new(RocksEngine::open(dir, &RocksOptions::default()).unwrap())
}

/// Transfers the state of a stopped node to another one, as a snapshot from a peer.
fn send(from: &Path, to: &DbDirs) -> Received {
    let source = engine(&from.join("member/db"));
    let checkpoint = source.checkpoint().unwrap();
    let manifest = checkpoint.manifest().clone();
    let mut receiver =
        holdfast_state::snapshot::Receiver::begin(&to.next_path(), manifest, 0).unwrap();
    let mut buffer = vec![0; MAX_CHUNK_BYTES];
    for (number, file) in checkpoint.manifest().files.iter().enumerate() {
        let mut offset = 0;
        while offset < file.size {
            let len = checkpoint.read(number, offset, &mut buffer).unwrap();
            receiver.write(number, offset, &buffer[..len]).unwrap();
            offset += len as u64;
        }
        let sum = checkpoint.checksum(number).unwrap();
        receiver.end_file(number, sum).unwrap();
    }
    receiver.finish().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn node_killed_after_a_snapshot_install_restarts_with_the_new_state() {
    let dir = tempfile::tempdir().unwrap();
    let (one, two) = (dir.path().join("one"), dir.path().join("two"));
    // Both nodes have the same name and addresses, and therefore the same IDs.
    let sender = Node::start(&one);
    let client = connect(&sender).await;
    for number in 0..50 {
        client.put(format!("k{number:02}"), "new").await.unwrap();
    }
    assert!(sender.terminate().success());
    let receiver = Node::start(&two);
    let client = connect(&receiver).await;
    client.put("k00", "old").await.unwrap();
    client.put("unknown elsewhere", "old").await.unwrap();
    assert!(receiver.terminate().success());

    let member = two.join("member");
    let place = DbDirs::open(&member).unwrap();
    let mut received = send(&one, &place);
    let applied = received.meta().applied;
    {
        let current = engine(&place.current().unwrap());
        let mut machine = StateMachine::open(current, Options::default()).unwrap();
        let ReceivedState::Database(arrived) = received.state() else {
            panic!("expected a database");
        };
        let arrived = arrived.to_owned();
        let switch = || {
            received.keep();
            place.switch(&arrived).unwrap();
            Ok(())
        };
        machine
            .switch_engine(engine(&arrived), applied, switch)
            .unwrap();
    }
    drop(place);
    // The receiver's log has only about three entries.
    fs::create_dir(member.join("checkpoint-3.tmp")).unwrap();

    let mut node = Node::start(&two);
    node.wait_for_log("continue after the snapshot");
    assert!(!member.join("db").exists() && member.join("db-1").exists());
    assert!(!member.join("checkpoint-3.tmp").exists());
    let client = connect(&node).await;
    let all = client.list(Keys::all()).await.unwrap();
    assert_eq!(all.kvs.len(), 50);
    assert!(all.kvs.iter().all(|kv| kv.value == "new"));
    let revision = client.put("k50", "after").await.unwrap();
    assert_eq!(revision, 52);
    node.signal(Signal::KILL);
    drop(node);

    let mut node = Node::start(&two);
    assert!(
        node.logs_containing("continue after the snapshot")
            .is_empty()
    );
    let client = connect(&node).await;
    let all = client.list(Keys::all()).await.unwrap();
    assert_eq!(all.kvs.len(), 51);
    assert!(node.terminate().success());
    let dumped = Command::new(env!("CARGO_BIN_EXE_holdfast-tested"))
        .args(["dump", "state", "--data-dir"])
        .arg(&two)
        .output()
        .unwrap();
    assert!(dumped.status.success(), "{dumped:?}");
    let text = String::from_utf8(dumped.stdout).unwrap();
    assert!(text.contains("k50"), "{text}");
}
