//! Clusters whose members are far apart.

use holdfast_testkit::delay::Delays;
use holdfast_testkit::{Cluster, free_port};

use crate::cluster::clients::Clients as _;

#[tokio::test]
async fn followers_forward_writes_when_connecting_takes_over_half_a_second() {
    let delays = Delays {
        round_trip_ms: 550.0,
        sync_ms: 0.0,
    };
    let proxy = delays.proxy().unwrap().unwrap();
    let mut cluster = Cluster::new(3).election_timeout(5500);
    for (advertised, flags) in cluster.peers.iter().zip(&mut cluster.flags) {
        let advertised = advertised.trim_start_matches("http://").parse().unwrap();
        let listening = ([127, 0, 0, 1], free_port()).into();
        proxy.forward(advertised, listening).unwrap();
        flags.push(format!("--listen-peer-urls=http://{listening}"));
    }
    cluster.start_all();
    for index in 0..3 {
        cluster.put(index, "key", "value").await;
    }
}
