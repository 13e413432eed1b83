//! The public API of the store, as an embedding program uses it. The client's tests cover reads, writes and watches.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod compatibility;
mod dependent_crate;
mod lifecycle;
mod scheduler;

use std::fmt::Debug;

use holdfast_client::Client;
use holdfast_store::{Error, ErrorKind, Store};

async fn in_memory() -> Store {
    Store::builder().in_memory().start().await.unwrap()
}

fn client(store: &Store) -> Client {
    Client::embedded(store)
}

async fn value(store: &Store, key: &str) -> Option<String> {
    let kv = client(store).get(key).await.unwrap()?;
    Some(String::from_utf8(kv.value.to_vec()).unwrap())
}

#[track_caller]
fn kind(result: Result<impl Debug, Error>) -> ErrorKind {
    result.unwrap_err().kind()
}

fn peer_url(scheme: &str) -> String {
    format!("{scheme}://127.0.0.1:{}", holdfast_testkit::free_port())
}
