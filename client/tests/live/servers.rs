//! Starts local servers. etcd and Holdfast accept the same flags.

use holdfast_client::Client;
use holdfast_testkit::Cluster;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Holdfast,
    Etcd,
}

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
