//! Using one client from several runtimes, as test suites do.

use holdfast_client::Keys;
use tokio::runtime::Runtime;

use crate::servers::{self, Kind};

#[test]
fn client_outlives_its_runtime() {
    let first = Runtime::new().unwrap();
    let (cluster, client) = first.block_on(async {
        let (cluster, client) = servers::start(Kind::Holdfast, 1).await;
        client.put("a", "1").await.unwrap();
        (cluster, client)
    });
    drop(first);
    Runtime::new().unwrap().block_on(async {
        client.put("a", "2").await.unwrap();
        assert_eq!(client.get("a").await.unwrap().unwrap().value, "2");
    });
    Runtime::new().unwrap().block_on(async {
        let mut watch = client.watch(Keys::prefix("a")).await.unwrap();
        client.put("a", "3").await.unwrap();
        watch.recv().await.unwrap();
    });
    drop(cluster);
}
