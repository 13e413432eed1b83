//! Three members in one process lose their leader and keep serving.
//!
//! Run it with `cargo run -p holdfast-store --example failover`.

#![allow(clippy::print_stdout)]

use std::error::Error;
use std::net::TcpListener;

use futures_util::StreamExt;
use holdfast_store::{ErrorKind, Event, Keys, Revision, Store};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let members = [
        ("n1", free_url()?),
        ("n2", free_url()?),
        ("n3", free_url()?),
    ];
    // A real member would use `.data_dir(path)` instead of `.in_memory()`.
    let start = |name| {
        Store::builder()
            .name(name)
            .in_memory()
            .cluster(members.clone())
            .start()
    };
    // Each start waits for a majority, so they must run concurrently.
    let mut stores = Vec::from(<[Store; 3]>::from(tokio::try_join!(
        start("n1"),
        start("n2"),
        start("n3")
    )?));

    let revision = put(&stores[0], "config/color", "blue").await?;

    let is_leader = |store: &Store| store.status().is_ok_and(|status| status.is_leader());
    let leader = stores.remove(stores.iter().position(is_leader).unwrap_or(0));
    let mut changes = stores[0]
        .watch(Keys::prefix("config/"))
        .starting_at(revision);
    println!("stopping the leader {}", leader.status()?.id);
    leader.shutdown().await;

    // Two of three members are still a majority, and the watch misses nothing.
    put(&stores[1], "config/color", "green").await?;
    'watch: while let Some(events) = changes.next().await {
        for event in events? {
            if let Event::Put { kv, .. } = event {
                println!(
                    "revision {}: {:?} = {:?}",
                    kv.mod_revision, kv.key, kv.value
                );
                if kv.value == "green" {
                    break 'watch;
                }
            }
        }
    }

    for store in stores {
        store.shutdown().await;
    }
    Ok(())
}

/// Writes a value, and retries during an election. Writing the same value twice is harmless here.
async fn put(store: &Store, key: &str, value: &str) -> Result<Revision, holdfast_store::Error> {
    loop {
        match store.put(key, value).await {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::Unavailable | ErrorKind::UnknownOutcome
                ) =>
            {
                println!("retrying: {error}")
            }
            result => return result,
        }
    }
}

/// Returns a peer URL with a port that is currently free.
fn free_url() -> std::io::Result<String> {
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    Ok(format!("http://{address}"))
}
