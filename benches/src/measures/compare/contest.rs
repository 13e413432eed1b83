//! What can be compared: the servers and the workloads of each contest.

use crate::load::Work;
use crate::servers::Kind;

/// Memory with many keys, and restarts on them.
pub(super) const BULK: &str = "bulk";
/// Memory of a fresh node, and how soon it is ready.
pub(super) const IDLE: &str = "idle";
/// [`Work::PutLone`] with a client of a follower. In `PutLone` itself the client talks to the leader.
pub(super) const PUT_LONE_FOLLOWER: &str = "put-lone-follower";

/// Who competes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Contest {
    /// One node and one etcd.
    Node,
    /// Clusters of three members.
    Cluster,
    /// The resource API and the etcd port of the same node. An operation of the API and its counterpart move the same
    /// bytes and ask the store for the same: a create is a put where nothing was, an update a put at a known revision,
    /// a list one answer with everything.
    Api,
}

impl Contest {
    /// The server that is measured, and the one that it is compared with.
    pub(super) fn servers(self) -> &'static [Kind] {
        match self {
            Contest::Node | Contest::Cluster => &Kind::BOTH,
            Contest::Api => &[Kind::Api, Kind::EtcdPort],
        }
    }

    /// Every work with its name in the table. In [`IDLE`] nobody asks the server anything.
    pub(super) fn works(self) -> Vec<(&'static str, Option<Work>)> {
        if self == Contest::Api {
            return vec![
                ("create", Some(Work::Create)),
                ("get", Some(Work::Get)),
                ("list", Some(Work::ListAll)),
                ("update", Some(Work::Update)),
                // Over HTTP a watch is a stream of its own.
                ("watch", Some(Work::WatchStreams)),
                (IDLE, None),
            ];
        }
        let works = Work::ALL.into_iter().filter(|work| match work {
            Work::Create | Work::Fill => false,
            // Streams and idle watchers cost a member the same as a single server.
            Work::WatchStreams | Work::WatchIdle => self == Contest::Node,
            _ => true,
        });
        let mut works: Vec<_> = works.map(|work| (work.name(), Some(work))).collect();
        match self {
            Contest::Node => works.push((BULK, Some(Work::Fill))),
            _ => works.insert(2, (PUT_LONE_FOLLOWER, Some(Work::PutLone))),
        }
        works
    }

    /// What a reader of the tables must know.
    pub(super) fn words(self) -> &'static str {
        match self {
            Contest::Node => "Each server is a single node.",
            Contest::Cluster => {
                "Each server is a cluster of three members on this machine, and `us` adds their CPU up. Clients \
                 connect to each member in turn, except that the client of `put-lone` talks only to the leader, and \
                 that of `put-lone-follower` only to a follower."
            }
            Contest::Api => {
                "The API speaks JSON over HTTP/2, the etcd port of the same node gRPC. Objects are ConfigMaps of 1 KiB \
                 as they are sent, and values of keys have 1 KiB. In `watch`, an operation is an event delivered to \
                 one of 1,000 watchers. Each watcher has its own stream, on one of 100 connections. There are 64 \
                 writers, which do not wait for deliveries; the latencies are those of their writes. The memory of a \
                 fresh node is measured three seconds after the node was ready. The time until it is ready includes \
                 making its certificates."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{BULK, Contest, PUT_LONE_FOLLOWER};

    #[test]
    fn each_contest_has_the_works_that_make_sense_for_it() {
        let names = |contest: Contest| -> Vec<_> {
            let works = contest.works().into_iter();
            works.map(|(name, _)| name).collect()
        };
        let (node, cluster) = (names(Contest::Node), names(Contest::Cluster));
        assert!(node.contains(&BULK) && !cluster.contains(&BULK));
        assert!(node.contains(&"watch-idle") && !cluster.contains(&"watch-idle"));
        assert_eq!(cluster[1..3], ["put-lone", PUT_LONE_FOLLOWER]);
        assert_eq!(
            names(Contest::Api),
            ["create", "get", "list", "update", "watch", "idle"]
        );
    }
}
