//! A watch delivers every event once and in order, even if its connection is dropped repeatedly.

use std::time::Duration;

use holdfast_client::{Client, Keys, Update};

use super::proxy::Proxy;
use super::servers::{self, Kind};

/// The number of concurrent watches, and of disconnects for each.
const WATCHES: usize = 4;
const DISCONNECTS: usize = 250;

/// Watches an incrementing counter and drops the connection after each update.
async fn read_and_disconnect(server: String, prefix: &'static str) {
    let proxy = Proxy::to(&server).await;
    let client = Client::connect(&proxy.address).await.unwrap();
    let mut watch = client.watch(Keys::prefix(prefix)).await.unwrap();
    let writer = tokio::spawn(async move {
        let client = Client::connect(server).await.unwrap();
        for number in 0_usize.. {
            let key = format!("{prefix}{}", number % 7);
            client.put(key, number.to_string()).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    let mut next = 0;
    for cut in 0..DISCONNECTS {
        let update = tokio::time::timeout(holdfast_testkit::TIMEOUT, watch.recv()).await;
        let update = update
            .unwrap_or_else(|_| panic!("timed out after {next} events and {cut} disconnects"));
        match update.unwrap() {
            Update::Changes(events) => {
                for event in events {
                    assert_eq!(event.kv().unwrap().value_str().unwrap(), next.to_string());
                    next += 1;
                }
            }
            Update::Progress(_) => {}
            state => panic!("unexpected resync: {state:?}"),
        }
        proxy.cut();
    }
    writer.abort();
}

async fn check_repeated_disconnects(kind: Kind) {
    let (cluster, _) = servers::start(kind, 1).await;
    let watches = ["a/", "b/", "c/", "d/"].map(|prefix| {
        let server = cluster.clients[0].replace("http://", "");
        tokio::spawn(read_and_disconnect(server, prefix))
    });
    assert_eq!(watches.len(), WATCHES);
    for watch in watches {
        watch.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnects_neither_lose_nor_duplicate_events() {
    check_repeated_disconnects(Kind::Holdfast).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn disconnects_from_etcd_neither_lose_nor_duplicate_events() {
    check_repeated_disconnects(Kind::Etcd).await;
}
