//! A job scheduler that survives the loss of any one of its three processes, and needs no other server.
//!
//! Each process embeds a member of the store and is a worker. One of them is elected to assign the jobs. Start it in
//! three terminals, as `n1`, `n2` and `n3`, and type the name of a job into any of them:
//!
//! ```text
//! cargo run -p holdfast-store --example scheduler n1 \
//!     n1=http://127.0.0.1:7001,n2=http://127.0.0.1:7002,n3=http://127.0.0.1:7003
//! ```
//!
//! A job is assigned once, even during a partition. It stays with its worker, which runs it again after a restart.
#![allow(clippy::print_stdout, reason = "the example prints its progress")]

use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use holdfast_client::{Action, Cache, Client, Compare, Controller, Item, Op, PutOptions, Txn};
use holdfast_store::Store;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt as _, BufReader};

type Result<T, E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;

/// How long a process may be silent before the others go on without it.
const TTL: Duration = Duration::from_secs(5);

/// The desired state, at `jobs/desired/<job>`.
#[derive(Deserialize, Serialize)]
struct Job {
    submitted_by: String,
}

/// The actual state, at `jobs/actual/<job>`.
#[derive(Deserialize, Serialize)]
struct Assignment {
    worker: String,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [name, members, listen_url @ ..] = &arguments[..] else {
        return Err("usage: scheduler NAME NAME=URL,NAME=URL,NAME=URL [LISTEN_URL]".into());
    };
    let members = members.split(',').filter_map(|pair| pair.split_once('='));
    let mut builder = Store::builder()
        .name(name)
        .data_dir(format!("{name}.data"))
        .cluster(members);
    if let [url] = listen_url {
        builder = builder.listen_peer_url(url);
    }
    println!("waiting for a second process");
    let store = builder.start().await?;
    // With `Client::connect(..)` here, everything below runs against Holdfast's server or etcd.
    let client = Client::embedded(&store);

    let workers = retry(|| client.cache::<()>("workers/")).await?;
    let controller = Controller::new(&client, "jobs").lease_ttl(TTL);
    let assignments = controller.actual().clone();
    println!("ready: type the name of a job");
    tokio::select! {
        result = controller.run(|job| assign(job, &workers), store.stopped()) => Err(result?.into()),
        result = register(&client, name) => result,
        result = work(&assignments, name) => result,
        result = submit(&client, name) => result,
    }
}

/// Assigns a job to a live worker. The controller calls this only in the elected process.
async fn assign(mut job: Item<Job, Assignment>, workers: &Cache<()>) -> Result<Action> {
    if job.desired.is_none() || job.actual.is_some() {
        return Ok(Action::await_change());
    }
    let (workers, random) = (workers.view(), RandomState::new());
    let Some((worker, _)) = workers.iter().min_by_key(|(name, _)| random.hash_one(name)) else {
        return Ok(Action::requeue_with_backoff());
    };
    // This commits only if a majority agrees that this process still leads, and that the job has no worker yet.
    job.set_actual(&Assignment {
        worker: worker.to_owned(),
    })
    .await?;
    println!("assigned {} to {worker}", job.name);
    Ok(Action::await_change())
}

/// Keeps the key `workers/<name>` for as long as this process reaches a majority.
async fn register(client: &Client, name: &str) -> Result<()> {
    loop {
        let register = || async {
            let lease = client.lease(TTL).await?;
            let options = PutOptions::new().lease(lease.id());
            client
                .put_with(format!("workers/{name}"), "null", options)
                .await?;
            Ok(lease)
        };
        match retry(register).await {
            Ok(lease) => lease.lost().await,
            Err(error) if error.kind() == holdfast_client::ErrorKind::LeaseNotFound => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Runs the jobs that are assigned to this process.
async fn work(assignments: &Cache<Assignment>, name: &str) -> Result<()> {
    let mut changes = assignments.changes();
    loop {
        let job = changes.recv().await;
        if assignments
            .get(&job)?
            .is_some_and(|assignment| assignment.worker == name)
        {
            println!("running {job}");
        }
    }
}

/// Submits a job for each line of the input.
async fn submit(client: &Client, name: &str) -> Result<()> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let (key, submitted_by) = (format!("jobs/desired/{line}"), name.to_owned());
        let create = Txn::new()
            .when(Compare::missing(&key))
            .and_then(Op::put_json(key, &Job { submitted_by })?);
        // The condition makes it safe to repeat, even if the first attempt was applied.
        retry(|| client.txn(create.clone())).await?;
    }
    std::future::pending().await
}

/// Repeats an idempotent operation while there is no majority.
async fn retry<T, F>(operation: impl Fn() -> F) -> Result<T, holdfast_client::Error>
where
    F: Future<Output = Result<T, holdfast_client::Error>>,
{
    loop {
        match operation().await {
            Err(error) if error.is_transient() => println!("retrying: {error}"),
            result => return result,
        }
    }
}
