//! The comparison modes, each with its servers and workloads.

use crate::load::Workload;
use crate::servers::ServerKind;

/// Measures memory usage and restart time with many keys.
pub(super) const BULK: &str = "bulk";
/// Measures memory usage and startup time of an empty node.
pub(super) const IDLE: &str = "idle";
/// [`Workload::PutLone`] against a follower instead of the leader.
pub(super) const PUT_LONE_FOLLOWER: &str = "put-lone-follower";

/// What is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// A single Holdfast node and a single etcd.
    Node,
    /// Three-member clusters.
    Cluster,
    /// The Kubernetes API and the etcd port of the same node. Corresponding operations transfer the same bytes and do
    /// the same work in the store: a create is a put if absent, an update is a put at a known revision, and a list
    /// returns everything in one response.
    Api,
}

impl Mode {
    /// Returns the server under test and its baseline.
    pub(super) fn servers(self) -> &'static [ServerKind] {
        match self {
            Mode::Node | Mode::Cluster => &ServerKind::BOTH,
            Mode::Api => &[ServerKind::Api, ServerKind::EtcdPort],
        }
    }

    /// Returns the workloads with their row names. [`IDLE`] sends no requests.
    pub(super) fn workloads(self) -> Vec<(&'static str, Option<Workload>)> {
        if self == Mode::Api {
            return vec![
                ("create", Some(Workload::Create)),
                ("get", Some(Workload::Get)),
                ("list", Some(Workload::ListAll)),
                ("update", Some(Workload::Update)),
                // Over HTTP, each watch has its own stream.
                ("watch", Some(Workload::WatchStreams)),
                (IDLE, None),
            ];
        }
        let workloads = Workload::ALL.into_iter().filter(|workload| match workload {
            Workload::Create | Workload::Fill => false,
            // Streams and idle watchers cost the same on a cluster member as on a single node.
            Workload::WatchStreams | Workload::WatchIdle => self == Mode::Node,
            _ => true,
        });
        let mut workloads: Vec<_> = workloads
            .map(|workload| (workload.name(), Some(workload)))
            .collect();
        match self {
            Mode::Node => workloads.push((BULK, Some(Workload::Fill))),
            _ => workloads.insert(2, (PUT_LONE_FOLLOWER, Some(Workload::PutLone))),
        }
        workloads
    }

    /// Returns the explanation that precedes the tables.
    pub(super) fn description(self) -> &'static str {
        match self {
            Mode::Node => "Each server is a single node.",
            Mode::Cluster => {
                "Each server is a cluster of three members on this machine, and `us` is their total CPU time. Clients \
                 are spread over all members, except that the client of `put-lone` talks only to the leader, and \
                 that of `put-lone-follower` only to a follower."
            }
            Mode::Api => {
                "The API speaks JSON over HTTP/2, the etcd port of the same node gRPC. Objects are ConfigMaps of 1 KiB \
                 as they are sent, and values of keys have 1 KiB. In `watch`, an operation is an event delivered to \
                 one of 1,000 watchers. Each watcher has its own stream, on one of 100 connections. There are 64 \
                 writers, which do not wait for deliveries; the latencies are those of their writes. The memory of a \
                 fresh node is measured three seconds after the node was ready. The time until it is ready includes \
                 generating its certificates."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BULK, Mode, PUT_LONE_FOLLOWER};

    #[test]
    fn each_mode_has_the_workloads_that_apply_to_it() {
        let names = |mode: Mode| -> Vec<_> {
            let workloads = mode.workloads().into_iter();
            workloads.map(|(name, _)| name).collect()
        };
        let (node, cluster) = (names(Mode::Node), names(Mode::Cluster));
        assert!(node.contains(&BULK) && !cluster.contains(&BULK));
        assert!(node.contains(&"watch-idle") && !cluster.contains(&"watch-idle"));
        assert_eq!(cluster[1..3], ["put-lone", PUT_LONE_FOLLOWER]);
        assert_eq!(
            names(Mode::Api),
            ["create", "get", "list", "update", "watch", "idle"]
        );
    }
}
