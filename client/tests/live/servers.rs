//! Real servers on this machine. etcd and Holdfast take the same flags.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use holdfast_client::Client;
use tempfile::TempDir;
use testkit::{Node, free_port};

/// How long a test waits for something that must happen.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Holdfast,
    Etcd,
}

/// A cluster; killed and removed when it is dropped.
pub(crate) struct Servers {
    /// They end before their folder is removed.
    nodes: Vec<Option<Node>>,
    binary: PathBuf,
    folder: TempDir,
    peers: Vec<String>,
    endpoints: Vec<String>,
}

impl Servers {
    /// Starts so many members and waits until they serve.
    pub(crate) async fn start(kind: Kind, count: usize) -> Servers {
        let address = |_| format!("127.0.0.1:{}", free_port());
        let mut servers = Servers {
            binary: match kind {
                Kind::Holdfast => testkit::holdfast(),
                Kind::Etcd => testkit::tool("etcd"),
            },
            folder: TempDir::new().unwrap(),
            peers: (0..count).map(address).collect(),
            endpoints: (0..count).map(address).collect(),
            nodes: (0..count).map(|_| None).collect(),
        };
        (0..count).for_each(|place| servers.launch(place));
        for endpoint in &servers.endpoints {
            servers.await_answer(endpoint).await;
        }
        servers
    }

    pub(crate) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.endpoints()).await.unwrap()
    }

    fn launch(&mut self, place: usize) {
        let [peer, endpoint] = [&self.peers[place], &self.endpoints[place]];
        let (peer, endpoint) = (format!("http://{peer}"), format!("http://{endpoint}"));
        let members = self.peers.iter().enumerate();
        let members: Vec<_> = members
            .map(|(place, peer)| format!("n{place}=http://{peer}"))
            .collect();
        let name = format!("n{place}");
        self.nodes[place] = Some(Node::member(
            &self.binary,
            &self.folder.path().join(&name),
            &name,
            [&endpoint, &peer],
            &members.join(","),
            &["--heartbeat-interval=50", "--election-timeout=500"],
        ));
    }

    /// Waits until a member answers a linearizable read.
    async fn await_answer(&self, endpoint: &str) {
        let until = Instant::now() + PATIENCE;
        loop {
            if let Ok(client) = holdfast_client::raw::connect(endpoint).await
                && client.get("ready").await.is_ok()
            {
                return;
            }
            assert!(Instant::now() < until, "{endpoint} does not serve");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// The place of the leader.
    pub(crate) async fn leader(&self) -> usize {
        let until = Instant::now() + PATIENCE;
        loop {
            for (place, endpoint) in self.endpoints.iter().enumerate() {
                if let Ok(client) = holdfast_client::raw::connect(endpoint).await
                    && let Ok(status) = client.status().await
                    && status.leads()
                {
                    return place;
                }
            }
            assert!(Instant::now() < until, "nobody leads");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Kills a member with `kill -9`, and starts it again.
    pub(crate) async fn kill_and_restart(&mut self, place: usize) {
        self.nodes[place].take().unwrap().kill();
        self.launch(place);
        self.await_answer(&self.endpoints[place]).await;
    }
}
