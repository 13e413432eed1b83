//! A slow network without packet loss.

use std::time::Duration;

use super::{Injection, Nemesis, sleep};
use crate::node::name;

impl Nemesis {
    /// Slows down all outbound traffic of the leader or of all members. A bandwidth limit may be too low for the leader
    /// and still suffice for the followers.
    pub(super) async fn slow(&mut self, duration: Duration) -> anyhow::Result<Injection> {
        let members = self.world.members();
        let nodes = if rand::RngExt::random(&mut self.rng) {
            vec![self.leader().await?]
        } else {
            members
        };
        let network = self.cluster.network()?;
        let mut method = "";
        for &node in &nodes {
            method = network.slow_down(node)?;
        }
        let begin = self.begin("slow", &nodes);
        sleep(duration).await;
        let end = self.world.now();
        let network = self.cluster.network()?;
        let mut waited = Vec::new();
        let mut injected = false;
        for &node in &nodes {
            let packets = network.speed_up(node)?;
            injected |= packets > 0;
            waited.push(format!("{} {packets}", name(node)));
        }
        Ok(Injection {
            begin,
            end,
            injected,
            evidence: format!("{method}; delayed packets: {}", waited.join(", ")),
            nodes,
            ..Injection::default()
        })
    }
}
