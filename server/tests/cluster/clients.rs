//! gRPC clients for the members of a [`Cluster`].

use holdfast_proto::etcd::etcdserverpb::{HashKvRequest, MoveLeaderRequest};
use holdfast_testkit::raw::{Client, MemberStatus};
use holdfast_testkit::{Cluster, check, eventually_async};

pub(crate) trait Clients {
    /// Returns a client that connects to one member and never retries.
    async fn client(&self, index: usize) -> Client;

    async fn status(&self, index: usize) -> MemberStatus {
        self.client(index).await.status().await.unwrap()
    }

    /// Retries a put until it succeeds, since an election may be in progress.
    async fn put(&self, index: usize, key: &str, value: &str) {
        let client = self.client(index).await;
        eventually_async("a put", async || {
            client.put(key.to_owned(), value.to_owned()).await
        })
        .await;
    }

    /// Transfers leadership to a member.
    async fn move_leader(&self, index: usize);

    /// Waits until all members have the same hash at the same revision.
    async fn wait_for_consistency(&self);
}

impl Clients for Cluster {
    async fn client(&self, index: usize) -> Client {
        let node = self.nodes[index].as_ref().unwrap();
        holdfast_testkit::raw::connect(&node.endpoint)
            .await
            .unwrap()
    }

    async fn move_leader(&self, index: usize) {
        let target_id = self.status(index).await.member_id;
        eventually_async("the leadership transfer", async || {
            let leader = self.leader();
            if leader != index {
                // This may fail if the member lags or an election is in progress.
                let mut maintenance = self.client(leader).await.maintenance();
                let _ = maintenance
                    .move_leader(MoveLeaderRequest { target_id })
                    .await;
            }
            leader == index
        })
        .await;
    }

    async fn wait_for_consistency(&self) {
        eventually_async("equal hashes", async || {
            let mut hashes = Vec::new();
            for index in 0..self.nodes.len() {
                let mut maintenance = self.client(index).await.maintenance();
                let hash = maintenance.hash_kv(HashKvRequest::default()).await;
                let hash = hash.unwrap().into_inner();
                hashes.push((hash.hash, hash.hash_revision, hash.header.unwrap().revision));
            }
            check(hashes.iter().all(|hash| *hash == hashes[0]), hashes)
        })
        .await;
    }
}
