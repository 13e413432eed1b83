//! `jepsen demo`: partitions a `holdfast dev` cluster, narrates what its clients see, and checks each claim.
#![allow(clippy::print_stdout, reason = "the narration is the output")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use holdfast_testkit::raw::{self, Keys};
use holdfast_testkit::{TIMEOUT, check, eventually_async, free_base_port};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::connection::{Connection, change};
use crate::history::{Fault, History, Operation, Outcome};
use crate::model::{Body, Change, Condition, Op, Step};
use crate::node::name;
use crate::world::World;
use crate::{convergence, report, traffic};

const MEMBERS: [usize; 3] = [0, 1, 2];
const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const LOCK_TTL_SECONDS: i64 = 5;

/// Longer than the server's own timeout, so that each request gets the server's response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);

/// Time for the reader, between the parts.
const PAUSE: Duration = Duration::from_secs(3);

/// The error with which Holdfast rejects a request that it has not proposed.
const NO_LEADER: &str = "etcdserver: no leader";

/// Runs the demo with a Holdfast binary, and draws its timeline to `picture`. Fails if a claim is untrue.
pub fn demo(binary: &Path, picture: &Path) -> Result<()> {
    let cluster = DevCluster::start(binary)?;
    tokio::runtime::Runtime::new()?.block_on(cluster.narrate())?;
    std::fs::create_dir_all(picture.parent().unwrap_or(Path::new(".")))?;
    std::fs::write(picture, report::figure(&cluster.world.history.lock()))?;
    println!(
        "\nThere was no split brain. The timeline: {}",
        picture.display()
    );
    Ok(())
}

/// A running `holdfast dev`, and the history of its clients.
struct DevCluster {
    binary: PathBuf,
    process: Child,
    dir: TempDir,
    world: Arc<World>,
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = kill_process(Pid::from_child(&self.process), Signal::TERM);
        let _ = self.process.wait();
    }
}

impl DevCluster {
    fn start(binary: &Path) -> Result<Self> {
        let (dir, port) = (TempDir::new()?, free_base_port());
        let mut command = Command::new(binary);
        command
            .args([
                "dev",
                "--etcd-only",
                "--base-port",
                &port.to_string(),
                "--data-dir",
            ])
            .arg(dir.path());
        let process = command.stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        let endpoints = [0, 10, 20].map(|offset| format!("http://127.0.0.1:{}", port + offset));
        Ok(Self {
            binary: binary.to_owned(),
            process: process.with_context(|| format!("cannot run {}", binary.display()))?,
            dir,
            world: World::new(endpoints.into(), MEMBERS.len(), REQUEST_TIMEOUT),
        })
    }

    async fn narrate(&self) -> Result<()> {
        let world = &self.world;
        println!("1. A cluster of three members");
        let mut clients = JoinSet::new();
        for node in MEMBERS {
            tokio::spawn(traffic::observer(world.clone(), node));
            self.succeed(node, get_config).await;
        }
        for node in MEMBERS {
            clients.spawn(repeat(world.clone(), node, WRITE_INTERVAL, |number| {
                put(&format!("writes/{number}"), 0)
            }));
        }
        let old = self.leader_except(None).await;
        let (old_name, other) = (name(old), (old + 1) % MEMBERS.len());
        let mut watch = raw::connect(&world.endpoints[old])
            .await?
            .stream(Keys::all(), 1)
            .await?;
        self.say(&format!(
            "{old_name} is the leader. Clients write to every member, and one watches {old_name}."
        ));
        let alice = self
            .request_lock(old, "alice", LOCK_TTL_SECONDS, &mut clients)
            .await;
        ensure!(
            self.write_with_lock(old, "alice", alice).await,
            "Alice holds the lock, but cannot write"
        );
        let bob = self.request_lock(other, "bob", 600, &mut clients).await;
        self.say(&format!("Alice, on {old_name}, holds a lock with fencing token {alice}. Bob, on {}, waits for it.", name(other)));
        sleep(PAUSE).await;

        println!("\n2. The leader is cut off: holdfast dev partition {old_name}");
        self.control(&["partition", &old_name])?;
        let begin = world.now();
        let new = self.leader_except(Some(old)).await;
        let revision = self.succeed(other, || put("majority", 0)).await.revision;
        self.say(&format!(
            "The majority has elected {}, and continues: a write got revision {revision}.",
            name(new)
        ));
        for (request, op) in [
            ("a write", put("minority", 0)),
            ("a linearizable read", get_config()),
        ] {
            let error = call(world, old, op).await.error;
            let error =
                error.with_context(|| format!("{old_name} served {request} without a quorum"))?;
            self.say(&format!("{old_name} refuses {request}: {error}"));
        }
        eventually_async("Alice's lease to expire", async || {
            let waiters = call(
                world,
                other,
                Op::List {
                    prefix: "lock/".to_owned(),
                    serializable: false,
                },
            )
            .await;
            matches!(waiters.body, Some(Body::Read { count: 1, .. }))
        })
        .await;
        ensure!(
            self.write_with_lock(other, "bob", bob).await,
            "Bob holds the lock, but cannot write"
        );
        self.say(&format!("Alice cannot renew her lease, so it has expired. Bob holds the lock, and writes with token {bob}."));
        sleep(PAUSE).await;

        println!("\n3. The partition ends: holdfast dev heal");
        let partition = Fault {
            kind: "partition".to_owned(),
            nodes: vec![old],
            begin,
            end: world.now(),
            injected: true,
            ..Fault::default()
        };
        world.history.lock().faults.push(partition);
        self.control(&["heal"])?;
        ensure!(
            !self.write_with_lock(old, "alice", alice).await,
            "Alice has written without the lock"
        );
        let config = self.succeed(old, get_config).await.body;
        ensure!(
            matches!(&config, Some(Body::Read { kvs, .. }) if kvs.iter().any(|kv| kv.value == "bob")),
            "Bob's write is lost: {config:?}"
        );
        self.say(&format!(
            "Alice's late write with token {alice} is fenced. {old_name} returns what Bob wrote."
        ));
        sleep(PAUSE).await;

        world.end();
        clients.join_all().await;
        let revision = self.succeed(old, || put("end", 0)).await.revision;
        let mut events: Vec<Change> = Vec::new();
        while events.last().is_none_or(|event| event.revision < revision) {
            let response = timeout(TIMEOUT, watch.next())
                .await
                .context("the watch has stalled")??;
            events.extend(response.events.into_iter().filter_map(change));
        }
        verify(&world.history.lock(), &events)?;
        self.say(&format!("The watch saw {} events, each once and in order: every acknowledged write, and no refused one.", events.len()));
        let hashes = convergence::wait(world, &MEMBERS, revision).await?;
        self.say(&format!(
            "At revision {revision}, the hashes of the members agree: {hashes:x?}"
        ));
        Ok(())
    }

    fn say(&self, line: &str) {
        println!("{:6.1} s  {line}", self.world.elapsed().as_secs_f64());
    }

    fn control(&self, arguments: &[&str]) -> Result<()> {
        let output = Command::new(&self.binary)
            .arg("dev")
            .args(arguments)
            .arg("--data-dir")
            .arg(self.dir.path())
            .output()?;
        let message = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{message}");
        self.say(message.trim());
        Ok(())
    }

    async fn leader_except(&self, excluded: Option<usize>) -> usize {
        eventually_async("a leader", async || {
            traffic::leader(&self.world)
                .await
                .map(|status| status.node)
                .filter(|&node| Some(node) != excluded)
        })
        .await
    }

    /// Repeats a request until it succeeds.
    async fn succeed(&self, node: usize, mut op: impl FnMut() -> Op) -> Operation {
        eventually_async("a request to succeed", async || {
            let operation = call(&self.world, node, op()).await;
            check(operation.error.is_none(), operation.error.clone()).map(|()| operation)
        })
        .await
    }

    /// Queues for the lock, as etcd's clients do: the oldest key below `lock/` holds it. Returns the fencing token.
    async fn request_lock(
        &self,
        node: usize,
        user: &str,
        ttl: i64,
        clients: &mut JoinSet<()>,
    ) -> i64 {
        let mut lease = 0;
        self.succeed(node, || {
            lease = 1 + self.world.unique().cast_signed();
            Op::Grant { lease, ttl }
        })
        .await;
        clients.spawn(repeat(
            self.world.clone(),
            node,
            Duration::from_secs(1),
            move |_| Op::KeepAlive { lease },
        ));
        self.succeed(node, || put(&format!("lock/{user}"), lease))
            .await
            .revision
    }

    /// Writes in a transaction that checks the fencing token. Returns whether the token was valid.
    async fn write_with_lock(&self, node: usize, user: &str, token: i64) -> bool {
        let txn = || Op::Txn {
            when: vec![Condition::Modified(format!("lock/{user}"), token)],
            then: vec![Step::Put("config".to_owned(), user.to_owned())],
            otherwise: Vec::new(),
        };
        matches!(
            self.succeed(node, txn).await.body,
            Some(Body::Txn {
                succeeded: true,
                ..
            })
        )
    }
}

fn put(key: &str, lease: i64) -> Op {
    Op::Put {
        key: key.to_owned(),
        value: String::new(),
        previous: false,
        lease,
    }
}

fn get_config() -> Op {
    Op::Get {
        key: "config".to_owned(),
        serializable: false,
    }
}

/// Sends a request once, and records it.
async fn call(world: &World, node: usize, op: Op) -> Operation {
    let mut connection =
        Connection::new(world.endpoints[node].clone(), world.timeout).rejected_with(NO_LEADER);
    world
        .invoke(&mut connection, world.new_process(), node, op)
        .await
}

/// Sends numbered requests at a fixed rate until the run ends, and waits for their responses.
async fn repeat(world: Arc<World>, node: usize, interval: Duration, op: impl Fn(u64) -> Op) {
    let (mut ticks, mut requests) = (tokio::time::interval(interval), JoinSet::new());
    while !world.is_stopped() {
        ticks.tick().await;
        let (world, op) = (world.clone(), op(world.unique()));
        requests.spawn(async move { call(&world, node, op).await });
    }
    requests.join_all().await;
}

/// Checks all responses against the partition, and against the events of a watch. Each revision has one event.
fn verify(history: &History, events: &[Change]) -> Result<()> {
    let mut revisions = BTreeMap::<&str, Vec<i64>>::new();
    for (expected, event) in (2..).zip(events) {
        ensure!(
            event.revision == expected,
            "the watch saw {event:?} instead of revision {expected}"
        );
        revisions
            .entry(&event.key)
            .or_default()
            .push(event.revision);
    }
    for operation in &history.operations {
        let is_cut_off = |fault: &Fault| {
            fault.nodes.contains(&operation.node)
                && fault.begin < operation.invoke
                && operation.returned < fault.end
        };
        ensure!(
            operation.outcome != Outcome::Ok || !history.faults.iter().any(is_cut_off),
            "the minority served {operation:?}"
        );
        if let Op::Put { key, .. } = &operation.op
            && key.starts_with("writes/")
        {
            let seen = revisions.remove(&**key).unwrap_or_default();
            let is_consistent = match operation.outcome {
                Outcome::Ok => seen == [operation.revision],
                Outcome::Failed => seen.is_empty(),
                Outcome::Indeterminate => seen.len() <= 1,
            };
            ensure!(
                is_consistent,
                "the watch saw the revisions {seen:?} for {operation:?}"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_repeated_and_invented_writes_and_a_serving_minority_are_detected() {
        for (node, outcome, revisions, is_valid) in [
            (1, Outcome::Ok, &[2][..], true),
            (0, Outcome::Failed, &[], true),
            (0, Outcome::Ok, &[2], false),
            (1, Outcome::Ok, &[], false),
            (0, Outcome::Failed, &[2], false),
            (0, Outcome::Indeterminate, &[2, 3], false),
            (0, Outcome::Indeterminate, &[3], false),
        ] {
            let write = Operation {
                process: 0,
                node,
                incarnation: (0, 0),
                invoke: 1,
                returned: 2,
                op: put("writes/1", 0),
                outcome,
                revision: 2,
                term: 1,
                body: None,
                error: None,
            };
            let history = History {
                operations: vec![write],
                faults: vec![Fault {
                    nodes: vec![0],
                    end: 3,
                    ..Fault::default()
                }],
                ..History::default()
            };
            let events: Vec<_> = revisions
                .iter()
                .map(|&revision| Change {
                    revision,
                    key: "writes/1".to_owned(),
                    after: None,
                    previous: None,
                })
                .collect();
            assert_eq!(
                verify(&history, &events).is_ok(),
                is_valid,
                "{history:?} {revisions:?}"
            );
        }
    }
}
