//! Starts local stores. etcd and Holdfast accept the same flags.

use holdfast_client::Client;
use holdfast_store::Store;
use holdfast_testkit::Cluster;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Holdfast,
    Etcd,
}

/// Starts a member in this process, and returns a client of it.
pub(crate) async fn embed() -> (Store, Client) {
    let store = Store::builder().in_memory().start().await.unwrap();
    let client = Client::embedded(&store);
    (store, client)
}

/// Runs each of these `async fn(Client)` as three tests: `NAME::embedded`, `NAME::holdfast` and `NAME::etcd`.
macro_rules! on_each_backend {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            use crate::servers::{self, Kind};

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn embedded() {
                let (_store, client) = servers::embed().await;
                super::$test(client).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn holdfast() {
                let (_cluster, client) = servers::start(Kind::Holdfast, 1).await;
                super::$test(client).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn etcd() {
                let (_cluster, client) = servers::start(Kind::Etcd, 1).await;
                super::$test(client).await;
            }
        }
    )*};
}
pub(crate) use on_each_backend;

/// Starts a cluster with a short election timeout, and connects a client to all members.
pub(crate) async fn start(kind: Kind, members: usize) -> (Cluster, Client) {
    let mut cluster = Cluster::new(members)
        .election_timeout(500)
        .flag("--heartbeat-interval=50");
    if kind == Kind::Etcd {
        cluster.program = holdfast_testkit::tool("etcd");
    }
    cluster.start_all();
    let client = connect(&cluster).await;
    (cluster, client)
}

pub(crate) async fn connect(cluster: &Cluster) -> Client {
    Client::connect(&cluster.clients[..]).await.unwrap()
}
