//! Replication, membership changes and leases, with real processes and connections.

use std::process::Command;
use std::time::{Duration, Instant};

use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use holdfast_proto::etcd::etcdserverpb::{
    HashKvRequest, LeaseGrantRequest, LeaseKeepAliveRequest, MemberListRequest,
    MemberRemoveRequest, PutRequest,
};
use holdfast_proto::peer::ReadIndexRequest;
use holdfast_proto::peer::peer_client::PeerClient;
use holdfast_testkit::{
    Cluster, NAMES, Node, Signal, TIMEOUT, check, eventually, eventually_async,
};
use tempfile::TempDir;

use crate::cluster::clients::Clients as _;
use crate::cluster::upgrade::NEXT_VERSION;

#[tokio::test]
async fn a_write_at_any_member_can_be_read_at_every_member() {
    let cluster = Cluster::new(3).started();
    for (index, name) in NAMES.iter().enumerate() {
        let writer = cluster.client(index).await;
        for number in 0..20 {
            let key = format!("{name}-{number}");
            writer.put(key.clone(), "value").await.unwrap();
            // Reads are linearizable at every member.
            for (other, reader) in NAMES.iter().enumerate() {
                let found = cluster.client(other).await.get(key.clone()).await.unwrap();
                assert!(found.is_some(), "{key} at {reader}");
            }
        }
    }
    let status = cluster.status(0).await;
    assert_eq!(status.revision, 61);
    cluster.wait_for_consistency().await;
}

#[tokio::test]
async fn killed_leader_is_replaced_and_rejoins() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    cluster.put(0, "before", "1").await;
    for round in 0..2 {
        let leader = cluster.leader();
        cluster.kill(leader);
        let other = (leader + 1) % NAMES.len();
        cluster.put(other, "during", &round.to_string()).await;
        let found = cluster.client(other).await.get("before").await.unwrap();
        assert!(found.is_some());
        cluster.restart(leader);
    }
    cluster.wait_for_consistency().await;
    // Acknowledged writes survive killing all members at the same time.
    for index in 0..NAMES.len() {
        cluster.kill(index);
    }
    for index in 0..NAMES.len() {
        cluster.nodes[index] = Some(cluster.launch(index));
    }
    for index in 0..NAMES.len() {
        cluster.await_ready(index);
        let client = cluster.client(index).await;
        let found = client.get("during").await.unwrap().unwrap();
        assert_eq!(&*found.value, b"1");
    }
    cluster.wait_for_consistency().await;
}

#[tokio::test]
async fn member_without_quorum_serves_only_serializable_reads() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    cluster.put(0, "key", "value").await;
    cluster.wait_for_consistency().await;
    let leader = cluster.leader();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for other in others {
        cluster.node(other).signal(Signal::STOP);
    }
    // The first iteration runs before the leader notices that it has lost quorum, the second after.
    for _ in 0..2 {
        let client = cluster.client(leader).await;
        let rejected = client.put("key", "other").await;
        assert!(rejected.is_err());
        assert!(client.get("key").await.is_err());
        let list = client.list_serializable("key").await.unwrap();
        assert_eq!(&*list.kvs[0].value, b"value");
    }
    for other in others {
        cluster.node(other).signal(Signal::CONT);
    }
    cluster.put(others[0], "after", "1").await;
    cluster.wait_for_consistency().await;
}

#[tokio::test]
async fn leader_transfers_leadership_on_shutdown() {
    // Without the transfer, the next election would start only after ten seconds.
    let mut cluster = Cluster::new(3).election_timeout(10_000).started();
    cluster.put(0, "key", "value").await;
    let leader = cluster.leader();
    let stopping = cluster.nodes[leader].take().unwrap();
    let other = (leader + 1) % NAMES.len();
    let term = cluster.status(other).await.raft_term;
    stopping.signal(Signal::TERM);
    let (code, log) = stopping.wait();
    assert_eq!(code, Some(0));
    // The next term has begun by the time the old leader exits.
    let mut terms = Vec::new();
    for index in [other, (leader + 2) % NAMES.len()] {
        terms.push(cluster.status(index).await.raft_term);
    }
    assert!(terms.contains(&(term + 1)), "{terms:?} {log:#?}");
    cluster.put(other, "key", "again").await;
    assert_eq!(cluster.status(other).await.raft_term, term + 1);
}

#[tokio::test]
async fn leadership_is_moved_by_the_real_etcdctl() {
    let mut cluster = Cluster::new(3).started();
    let leader = cluster.leader();
    let target = (leader + 1) % NAMES.len();
    let id = cluster.status(target).await.member_id;
    let endpoints: Vec<_> = (0..NAMES.len())
        .map(|index| cluster.node(index).endpoint.clone())
        .collect();
    let run = |endpoint: &str, id: u64| {
        let output = Command::new(holdfast_testkit::etcdctl())
            .args(["--endpoints", endpoint, "move-leader", &format!("{id:x}")])
            .output()
            .unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    };
    let (moved, text) = run(&endpoints.join(","), id);
    assert!(moved, "{text}");
    assert!(text.contains("Leadership transferred from"), "{text}");
    assert_eq!(cluster.leader(), target);
    let (moved, text) = run(&endpoints[target], 7);
    assert!(!moved && text.contains("bad leader transferee"), "{text}");
    cluster.put(0, "key", "value").await;
    cluster.wait_for_consistency().await;
}

/// Retries etcdctl until it succeeds.
pub(crate) fn retry_etcdctl(endpoint: &str, arguments: &[&str]) -> String {
    eventually(&format!("etcdctl {arguments:?}"), || {
        let output = Command::new(holdfast_testkit::etcdctl())
            .args(["--endpoints", endpoint])
            .args(arguments)
            .output()
            .unwrap();
        check(
            output.status.success(),
            String::from_utf8_lossy(&output.stderr).into_owned(),
        )
        .map(|()| String::from_utf8(output.stdout).unwrap())
    })
}

#[tokio::test]
async fn members_are_added_and_removed_with_the_real_etcdctl() {
    let mut cluster = Cluster::new(3).started();
    for number in 0..50 {
        cluster.put(0, &format!("key-{number}"), "value").await;
    }
    let leader = cluster.leader();
    let endpoint = cluster.node(leader).endpoint.clone();
    let peer = format!("http://127.0.0.1:{}", holdfast_testkit::free_port());
    let url = format!("--peer-urls={peer}");
    // As in etcd, a cluster rejects this during its first five seconds.
    let added = retry_etcdctl(&endpoint, &["member", "add", "d", "--learner", &url]);
    assert!(added.contains("added as learner"), "{added}");
    let id = added.split_whitespace().nth(1).unwrap().to_owned();

    let mut members: Vec<_> = NAMES
        .iter()
        .zip(&cluster.peers)
        .map(|(name, url)| format!("{name}={url}"))
        .collect();
    members.push(format!("d={peer}"));
    let flags = [
        "--name=d",
        "--election-timeout=3000",
        "--initial-cluster-state=existing",
        "--listen-peer-urls",
        &peer,
        "--initial-advertise-peer-urls",
        &peer,
        "--initial-cluster",
        &members.join(","),
    ];
    let dir = cluster.dir.path().join("d");
    let mut fourth = Node::launch(&[], &dir, &flags);
    fourth.wait_for_log("ready to serve client requests");
    let client = holdfast_testkit::raw::connect(fourth.endpoint.clone())
        .await
        .unwrap();
    let error = client.get("key-0").await.unwrap_err();
    assert!(
        error.to_string().contains("not supported for learner"),
        "{error}"
    );
    let list = client.list_serializable("key-49").await.unwrap();
    assert_eq!(list.kvs.len(), 1, "the learner should have earlier writes");

    // Promote through a follower, which gets the learner's progress from the leader.
    let follower = (leader + 1) % NAMES.len();
    let follower = cluster.node(follower).endpoint.clone();
    retry_etcdctl(&follower, &["member", "promote", &id]);
    eventually_async("a write through the new voter", async || {
        client.put("from-d", "value").await
    })
    .await;

    // Remove the leader, which logs why it exits. Another member is down, so the change needs the leader for quorum.
    let leader = cluster.leader();
    let dead = (leader + 2) % NAMES.len();
    cluster.kill(dead);
    let status = cluster.status(leader).await;
    let id = format!("{:x}", status.member_id);
    // Send the request to a remaining member: the leader may exit before it responds.
    retry_etcdctl(&fourth.endpoint, &["member", "remove", &id]);
    let removed = cluster.nodes[leader].take().unwrap();
    let (code, log) = removed.wait();
    assert_eq!(code, Some(1));
    assert!(
        log.join("\n")
            .contains("this member was removed from the cluster")
    );
    let found = client.get("from-d").await.unwrap();
    assert!(found.is_some());
    cluster
        .put((leader + 1) % NAMES.len(), "after", "value")
        .await;
    let list = retry_etcdctl(&fourth.endpoint, &["member", "list"]);
    assert_eq!(list.lines().count(), 3, "{list}");
    // The removed member cannot rejoin with its old data.
    let again = cluster.launch(leader);
    let (code, _) = again.wait();
    assert_eq!(code, Some(1));
}

#[tokio::test]
async fn a_removed_member_that_restarts_empty_stops_without_harming_the_leader() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    cluster.put(0, "key", "value").await;
    let leader = cluster.leader();
    let removed = (leader + 1) % NAMES.len();
    let status = cluster.status(removed).await;
    let id = format!("{:x}", status.member_id);
    let endpoint = cluster.node(leader).endpoint.clone();
    retry_etcdctl(&endpoint, &["endpoint", "health"]);
    cluster.kill(removed);
    std::fs::remove_dir_all(cluster.path(removed)).unwrap();
    retry_etcdctl(&endpoint, &["member", "remove", &id]);
    // At first the leader still replicates to this member, and the others may not have applied the removal yet.
    let restarted = cluster.launch(removed);
    tokio::time::sleep(Duration::from_secs(3)).await;
    restarted.kill();
    std::fs::remove_dir_all(cluster.path(removed)).unwrap();
    let (code, log) = cluster.launch(removed).wait();
    assert_eq!(code, Some(1));
    let last = log.last().unwrap();
    assert!(last.contains("was removed from the cluster"), "{last}");
    cluster.put(leader, "key", "other").await;
}

#[tokio::test]
async fn member_removed_while_down_exits_on_restart() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    cluster.put(0, "key", "value").await;
    cluster.wait_for_consistency().await;
    let leader = cluster.leader();
    let removed = (leader + 1) % NAMES.len();
    let id = format!("{:x}", cluster.status(removed).await.member_id);
    cluster.kill(removed);
    retry_etcdctl(&cluster.node(leader).endpoint, &["member", "remove", &id]);
    cluster
        .node(leader)
        .wait_for_log("stopped replicating to a removed member");
    let (code, log) = cluster.launch(removed).wait();
    let last = log.last().unwrap();
    assert!(
        code == Some(1) && last.contains("was removed from the cluster"),
        "{last}"
    );
}

/// Removes members until one is left. The last removal needs both remaining members for quorum.
async fn shrink(removes_leader: bool) {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    cluster.put(0, "key", "value").await;
    for size in [2, 1] {
        let leader = cluster.leader();
        let follower =
            (0..NAMES.len()).find(|&index| index != leader && cluster.nodes[index].is_some());
        let follower = follower.unwrap();
        let (removed, remaining) = match removes_leader {
            true => (leader, follower),
            false => (follower, leader),
        };
        let status = cluster.status(removed).await;
        let id = format!("{:x}", status.member_id);
        let endpoint = cluster.node(remaining).endpoint.clone();
        retry_etcdctl(&endpoint, &["member", "remove", &id]);
        let (code, log) = cluster.nodes[removed].take().unwrap().wait();
        let log = log.join("\n");
        assert_eq!(code, Some(1), "{log}");
        assert!(
            log.contains("this member was removed from the cluster"),
            "{log}"
        );
        cluster.put(remaining, "left", &size.to_string()).await;
        let list = retry_etcdctl(&endpoint, &["member", "list"]);
        assert_eq!(list.lines().count(), size, "{list}");
    }
    let last = cluster.leader();
    let found = cluster.client(last).await.get("key").await.unwrap();
    assert!(found.is_some());
}

#[tokio::test]
async fn followers_are_removed_until_one_member_is_left() {
    shrink(false).await;
}

#[tokio::test]
async fn leaders_are_removed_until_one_member_is_left() {
    shrink(true).await;
}

#[tokio::test]
async fn removed_member_can_be_killed_as_soon_as_its_removal_is_acknowledged() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    let survivor = cluster.leader();
    let mut members = ClusterClient::new(cluster.client(survivor).await.channel());
    for index in (0..NAMES.len()).filter(|&index| index != survivor) {
        let id = cluster.status(index).await.member_id;
        eventually_async("the removal", async || {
            let removed = members.member_remove(MemberRemoveRequest { id }).await;
            removed
                .inspect_err(|status| assert!(status.message().contains("unhealthy"), "{status}"))
        })
        .await;
        cluster.kill(index);
    }
    cluster.put(survivor, "key", "value").await;
}

/// Kills one follower, and removes the other before the leader notices. Returns the cluster and both followers.
async fn remove_needed_voter(cluster: Cluster, error: &str) -> (Cluster, usize, usize) {
    let mut cluster = cluster.started();
    let leader = cluster.leader();
    let (dead, removed) = ((leader + 1) % 3, (leader + 2) % 3);
    let id = cluster.status(removed).await.member_id;
    // The replacement never catches up.
    let url = format!(
        "--peer-urls=http://127.0.0.1:{}",
        holdfast_testkit::free_port()
    );
    retry_etcdctl(
        &cluster.node(leader).endpoint,
        &["member", "add", "d", &url],
    );
    let mut members = ClusterClient::new(cluster.client(leader).await.channel());
    cluster.kill(dead);
    let status = members
        .member_remove(MemberRemoveRequest { id })
        .await
        .unwrap_err();
    cluster.put(leader, "key", "value").await;
    assert!(status.message().contains(error), "{status}");
    (cluster, dead, removed)
}

#[tokio::test]
async fn removal_of_a_needed_voter_is_rejected() {
    remove_needed_voter(Cluster::new(3), "unhealthy").await;
}

#[tokio::test]
async fn removal_of_a_needed_voter_is_postponed_without_the_strict_check() {
    let cluster = Cluster::new(3).flag("--strict-reconfig-check=false");
    let (mut cluster, dead, removed) = remove_needed_voter(cluster, "timed out").await;
    cluster.restart(dead);
    cluster
        .node(removed)
        .wait_for_log("this member was removed from the cluster");
    cluster.put(dead, "key", "other").await;
}

#[tokio::test]
async fn a_removed_voter_is_still_reachable_after_a_restart() {
    let cluster = Cluster::new(3).flag("--strict-reconfig-check=false");
    let (mut cluster, dead, removed) = remove_needed_voter(cluster, "timed out").await;
    let survivor = 3 - dead - removed;
    cluster.kill(survivor);
    // Like those of a member that started alone, its flags name no peer.
    let alone = format!(
        "--initial-cluster={}={}",
        NAMES[survivor], cluster.peers[survivor]
    );
    cluster.flags[survivor].push(alone);
    cluster.restart(survivor);
    cluster.put(survivor, "key", "other").await;
}

#[test]
fn a_voter_is_promoted_with_a_short_election_timeout() {
    let mut cluster = Cluster::new(2);
    cluster.flags[0].extend([
        format!("--initial-cluster=a={}", cluster.peers[0]),
        "--election-timeout=50".to_owned(),
        "--heartbeat-interval=10".to_owned(),
    ]);
    cluster.restart(0);
    let url = format!("--peer-urls={}", cluster.peers[1]);
    retry_etcdctl(&cluster.node(0).endpoint, &["member", "add", "b", &url]);
    let _joining = cluster.launch_with_wrapper(&[], 1, &["--initial-cluster-state=existing"]);
    cluster.node(0).wait_for_log("promoting a new member");
}

#[tokio::test]
async fn a_removed_voter_notices_that_it_is_cut_off_from_the_last_member() {
    let mut cluster = Cluster::new(3)
        .flag("--strict-reconfig-check=false")
        .started();
    let leader = cluster.leader();
    let (last, follower) = ((leader + 1) % 3, (leader + 2) % 3);
    // The leader comes second, so that it has no successor and keeps serving.
    let ids = [
        cluster.status(follower).await.member_id,
        cluster.status(leader).await.member_id,
    ];
    cluster.kill(last);
    let mut members = ClusterClient::new(cluster.client(leader).await.channel());
    for id in ids {
        eventually_async("the removal from the member table", async || {
            let removal = members.member_remove(MemberRemoveRequest { id });
            // The removal is postponed, so there is no response to wait for.
            let _ = tokio::time::timeout(Duration::from_millis(500), removal).await;
            let list = members.member_list(MemberListRequest::default()).await;
            list.is_ok_and(|list| list.get_ref().members.iter().all(|member| member.id != id))
        })
        .await;
    }
    cluster.kill(follower);
    cluster
        .node(leader)
        .wait_for_log("this member has no quorum or cannot apply its log");
}

/// While the cluster grows and shrinks under load, no write may be lost, duplicated, or differ between members.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn no_write_is_lost_while_a_single_member_cluster_grows_and_shrinks() {
    let dir = TempDir::new().unwrap();
    let peers = [(); 2].map(|()| format!("http://127.0.0.1:{}", holdfast_testkit::free_port()));
    let launch = |name: &str, index: usize, members: &str, state: &str| {
        let (url, state) = (&peers[index], format!("--initial-cluster-state={state}"));
        let flags = [
            "--name",
            name,
            "--election-timeout=1000",
            "--listen-peer-urls",
            url,
            "--initial-advertise-peer-urls",
            url,
            "--initial-cluster",
            members,
            &state,
        ];
        let mut node = Node::launch(&[], &dir.path().join(name), &flags);
        node.wait_for_log("ready to serve client requests");
        node
    };
    let initial_cluster = format!("first={}", peers[0]);
    let first = launch("first", 0, &initial_cluster, "new");
    let client = holdfast_testkit::raw::connect(first.endpoint.clone())
        .await
        .unwrap();
    let (stop, is_stopped) = tokio::sync::watch::channel(false);
    let (acknowledge, mut written) = tokio::sync::watch::channel(());
    let mut wait_for_writes = async || {
        for _ in 0..10 {
            let next = tokio::time::timeout(TIMEOUT, written.changed()).await;
            next.expect("no write is acknowledged").unwrap();
        }
    };
    let writer = {
        let client = client.clone();
        tokio::spawn(async move {
            // One write at a time. A failed write may still have been applied.
            let (mut acknowledged, mut attempted) = (0, 0);
            while !*is_stopped.borrow() {
                attempted += 1;
                match client.put("count", attempted.to_string()).await {
                    Ok(_) => {
                        acknowledged = attempted;
                        acknowledge.send_replace(());
                    }
                    Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
            (acknowledged, attempted)
        })
    };
    for round in 0..2 {
        let name = format!("second-{round}");
        let url = format!("--peer-urls={}", peers[1]);
        let added = retry_etcdctl(
            &first.endpoint,
            &["member", "add", &name, "--learner", &url],
        );
        let id = added.split_whitespace().nth(1).unwrap().to_owned();
        let members = format!("{initial_cluster},{name}={}", peers[1]);
        let mut second = launch(&name, 1, &members, "existing");
        retry_etcdctl(&first.endpoint, &["member", "promote", &id]);
        wait_for_writes().await;
        let hash = async |endpoint: &str, revision: i64| {
            let client = holdfast_testkit::raw::connect(endpoint.to_owned())
                .await
                .unwrap();
            let request = HashKvRequest { revision };
            client.maintenance().hash_kv(request).await
        };
        let latest = hash(&first.endpoint, 0).await.unwrap().into_inner();
        let found = eventually_async("the new member's hash", async || {
            hash(&second.endpoint, latest.hash_revision).await
        })
        .await
        .into_inner();
        assert_eq!(found.hash, latest.hash, "at {}", latest.hash_revision);
        retry_etcdctl(&first.endpoint, &["member", "remove", &id]);
        second.wait_for_log("this member was removed from the cluster");
        wait_for_writes().await;
    }
    // The first member is the only one again. Kill it in the middle of a write.
    first.signal(Signal::KILL);
    stop.send(true).unwrap();
    let (acknowledged, attempted) = writer.await.unwrap();
    first.wait();
    let first = launch("first", 0, &initial_cluster, "new");
    let client = holdfast_testkit::raw::connect(first.endpoint.clone())
        .await
        .unwrap();
    let found = client.get("count").await.unwrap().unwrap();
    let found: u64 = String::from_utf8_lossy(&found.value).parse().unwrap();
    assert!(
        (acknowledged..=attempted).contains(&found),
        "{acknowledged} was acknowledged, {attempted} attempted, and {found} is stored"
    );
}

#[tokio::test]
async fn a_member_far_behind_installs_a_snapshot_while_writes_continue() {
    let mut cluster = Cluster::new(3).started();
    cluster.put(0, "old", "value").await;
    cluster.wait_for_consistency().await;
    let leader = cluster.leader();
    // Upgrade the leader first. The other members can still install its snapshot.
    assert!(cluster.nodes[leader].take().unwrap().terminate().success());
    cluster.nodes[leader] = Some(cluster.launch_with_wrapper(NEXT_VERSION, leader, &[]));
    cluster.await_ready(leader);
    cluster.move_leader(leader).await;
    let lagging = (leader + 1) % NAMES.len();
    cluster.kill(lagging);
    // Write more than the log retains.
    let client = cluster.client(leader).await;
    let fill = |from: usize| {
        let client = client.clone();
        async move {
            for number in from..from + 100 {
                let value = vec![b'x'; 512 << 10];
                let key = format!("big-{}", number % 64);
                // Leadership may change on a loaded machine.
                eventually_async("a write", async || {
                    client.put(key.clone(), value.clone()).await
                })
                .await;
            }
        }
    };
    for round in 0..6 {
        fill(round * 100).await;
    }
    cluster.nodes[lagging] = Some(cluster.launch(lagging));
    fill(600).await;
    cluster
        .node(lagging)
        .wait_for_log("installed a snapshot from the leader");
    cluster.await_ready(lagging);
    fill(700).await;
    cluster.wait_for_consistency().await;
    let client = cluster.client(lagging).await;
    assert!(client.get("old").await.unwrap().is_some());
    // The member restarts from the installed snapshot.
    cluster.kill(lagging);
    cluster.restart(lagging);
    cluster.wait_for_consistency().await;
}

#[tokio::test]
async fn a_member_that_was_down_catches_up_from_the_log() {
    use rand::{RngCore as _, SeedableRng as _};
    let mut cluster = Cluster::new(3).started();
    cluster.move_leader(0).await;
    let (client, mut value) = (cluster.client(0).await, vec![0; 1 << 20]);
    let mut random = rand::rngs::StdRng::seed_from_u64(holdfast_testkit::seed());
    // It misses more than is always retained, but less than the state.
    for number in 0..320 {
        if number == 64 {
            cluster.wait_for_consistency().await;
            cluster.kill(1);
        }
        random.fill_bytes(&mut value);
        client.put(number.to_string(), value.clone()).await.unwrap();
    }
    cluster.restart(1);
    cluster.wait_for_consistency().await;
    assert!(
        cluster
            .node(1)
            .logs_containing("installed a snapshot")
            .is_empty()
    );
}

#[test]
fn a_peer_of_another_cluster_is_rejected_and_logged_once() {
    let mut cluster = Cluster::new(3).started();
    let dir = TempDir::new().unwrap();
    let peer_url = format!("http://127.0.0.1:{}", holdfast_testkit::free_port());
    let foreign = Node::launch(
        &[],
        dir.path(),
        &[
            "--name=x",
            "--listen-peer-urls",
            &peer_url,
            "--initial-advertise-peer-urls",
            &peer_url,
            "--initial-cluster",
            &format!("x={peer_url},a={}", cluster.peers[0]),
        ],
    );
    cluster.node(0).wait_for_log("rejected a peer");
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(cluster.node(0).logs_containing("rejected a peer").len(), 1);
    drop(foreign);
}

/// An unknown peer may send only Raft messages: it could be a leader whose addition this member has not applied yet.
#[tokio::test]
async fn an_unknown_peer_is_rejected_and_logged_once() {
    let mut cluster = Cluster::new(3).started();
    let header = cluster.status(0).await;
    let request = |cluster_id: u64| {
        let mut request = tonic::Request::new(ReadIndexRequest::default());
        let ids = [
            ("holdfast-cluster", cluster_id),
            ("holdfast-from", 0xdead),
            ("holdfast-to", header.member_id),
        ];
        for (name, id) in ids {
            let id = format!("{id:x}").parse().unwrap();
            request.metadata_mut().insert(name, id);
        }
        request
    };
    let endpoint = cluster.peers[0].trim_start_matches("http://").to_owned();
    let channel = holdfast_testkit::raw::connect(endpoint)
        .await
        .unwrap()
        .channel();
    let mut peer = PeerClient::new(channel);
    for _ in 0..3 {
        let error = peer
            .read_index(request(header.cluster_id))
            .await
            .unwrap_err();
        assert_eq!(error.code(), tonic::Code::FailedPrecondition);
        assert!(error.message().contains("dead is unknown"), "{error}");
    }
    let node = cluster.node(0);
    node.wait_for_log("rejected a peer");
    assert_eq!(node.logs_containing("rejected a peer").len(), 1);
    assert_eq!(node.logs_containing("not in the member table").len(), 1);
}

/// A lease with the key [`Self::KEY`] attached.
struct Leased {
    id: i64,
    ttl: Duration,
}

impl Leased {
    const KEY: &str = "leased";

    async fn grant(cluster: &mut Cluster, index: usize, ttl: i64) -> Self {
        let client = cluster.client(index).await;
        let mut leases = LeaseClient::new(client.channel());
        let request = LeaseGrantRequest { ttl, id: 0 };
        let id = leases.lease_grant(request).await.unwrap().into_inner().id;
        let put = PutRequest {
            key: Self::KEY.into(),
            lease: id,
            ..PutRequest::default()
        };
        KvClient::new(client.channel()).put(put).await.unwrap();
        let ttl = Duration::from_secs(ttl.unsigned_abs());
        Self { id, ttl }
    }

    /// Renews the lease through a member, retrying across elections. Returns the earliest time at which it may expire.
    async fn keep_alive(&self, cluster: &mut Cluster, index: usize) -> Instant {
        let mut leases = LeaseClient::new(cluster.client(index).await.channel());
        eventually_async("a keep-alive response", async || {
            let sent = Instant::now();
            let request = futures_util::stream::iter([LeaseKeepAliveRequest { id: self.id }]);
            let mut responses = leases.lease_keep_alive(request).await?.into_inner();
            let response = responses.message().await?.unwrap();
            assert_eq!(response.ttl.unsigned_abs(), self.ttl.as_secs());
            Ok::<_, tonic::Status>(sent + self.ttl)
        })
        .await
    }

    async fn is_alive(cluster: &mut Cluster, index: usize) -> bool {
        let client = cluster.client(index).await;
        let found = eventually_async("a read", async || client.get(Self::KEY).await).await;
        found.is_some()
    }
}

#[tokio::test]
async fn a_lease_can_be_renewed_through_any_member_and_survives_its_leader() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    let leader = cluster.leader();
    let follower = (leader + 1) % NAMES.len();
    let lease = Leased::grant(&mut cluster, follower, 3).await;
    let mut min_expiry = Instant::now();
    for round in 0..14 {
        min_expiry = lease.keep_alive(&mut cluster, follower).await;
        if round == 6 {
            cluster.kill(leader);
        }
        assert!(Leased::is_alive(&mut cluster, follower).await);
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    eventually_async("the lease to expire", async || {
        !Leased::is_alive(&mut cluster, follower).await
    })
    .await;
    assert!(Instant::now() >= min_expiry, "the lease expired early");
}

#[tokio::test]
async fn paused_leader_does_not_expire_leases_renewed_by_a_new_leader() {
    let mut cluster = Cluster::new(3).election_timeout(700).started();
    let leader = cluster.leader();
    let other = (leader + 1) % NAMES.len();
    let lease = Leased::grant(&mut cluster, leader, 3).await;
    cluster.node(leader).signal(Signal::STOP);
    // By the paused leader's clock, the lease has long expired when that leader resumes.
    for round in 0..20 {
        lease.keep_alive(&mut cluster, other).await;
        if round == 14 {
            cluster.node(leader).signal(Signal::CONT);
        }
        assert!(Leased::is_alive(&mut cluster, other).await);
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    cluster.wait_for_consistency().await;
    assert!(Leased::is_alive(&mut cluster, leader).await);
}
