//! A watch whose connection is cut again and again tells every change once, and in order.

use std::time::Duration;

use holdfast_client::{Client, Keys, Update};

use super::proxy::Proxy;
use super::servers::{self, Kind};

/// Watches that are cut at the same time, and how often each of them is.
const WATCHES: usize = 4;
const CUTS: usize = 250;

/// Reads the numbers that a writer counts up, and cuts the connection after each update.
async fn read_and_cut(server: String, prefix: &'static str) {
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
    for cut in 0..CUTS {
        let update = tokio::time::timeout(holdfast_testkit::TIMEOUT, watch.next()).await;
        let update = update.unwrap_or_else(|_| panic!("nothing after {next} and {cut} cuts"));
        match update.unwrap() {
            Update::Changes(events) => {
                for event in events {
                    assert_eq!(event.kv.value_str(), Ok(&*next.to_string()));
                    next += 1;
                }
            }
            Update::Progress(_) => {}
            state => panic!("nothing was compacted: {state:?}"),
        }
        proxy.cut();
    }
    writer.abort();
}

async fn a_thousand_cuts(kind: Kind) {
    let (cluster, _) = servers::start(kind, 1).await;
    let watches = ["a/", "b/", "c/", "d/"].map(|prefix| {
        let server = cluster.clients[0].replace("http://", "");
        tokio::spawn(read_and_cut(server, prefix))
    });
    assert_eq!(watches.len(), WATCHES);
    for watch in watches {
        watch.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_cuts_neither_lose_nor_double_a_change() {
    a_thousand_cuts(Kind::Holdfast).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_cuts_neither_lose_nor_double_a_change_of_etcd() {
    a_thousand_cuts(Kind::Etcd).await;
}
