//! The comparison modes, each with its servers and workloads.

use crate::load::Workload;

/// Measures memory usage and restart time with many keys.
pub(super) const BULK: &str = "bulk";
/// [`Workload::PutLone`] against a follower instead of the leader.
pub(super) const PUT_LONE_FOLLOWER: &str = "put-lone-follower";

/// What is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// A single Holdfast node and a single etcd.
    Node,
    /// Three-member clusters.
    Cluster,
}

impl Mode {
    /// Returns the workloads with their row names.
    pub(super) fn workloads(self) -> Vec<(&'static str, Workload)> {
        let workloads = Workload::ALL.into_iter().filter(|workload| match workload {
            Workload::Create | Workload::Fill => false,
            // Streams and idle watchers cost the same on a cluster member as on a single node.
            Workload::WatchStreams | Workload::WatchIdle => self == Mode::Node,
            _ => true,
        });
        let mut workloads: Vec<_> = workloads
            .map(|workload| (workload.name(), workload))
            .collect();
        match self {
            Mode::Node => workloads.push((BULK, Workload::Fill)),
            _ => workloads.insert(2, (PUT_LONE_FOLLOWER, Workload::PutLone)),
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
    }
}
