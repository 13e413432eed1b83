//! The members with which a cluster begins.

use holdfast_proto::etcd::etcdserverpb::Member;

use super::ids;
use crate::config::Config;
use crate::storage::data_dir::Identity;

/// The members of a cluster that this node creates or joins.
pub(crate) struct InitialCluster {
    /// The IDs of the cluster and of this member.
    pub identity: Identity,
    /// The members, with their IDs, names and peer URLs.
    pub members: Vec<Member>,
}

/// Computes the IDs of a new cluster from the configuration.
pub(crate) fn bootstrap(config: &Config) -> Result<InitialCluster, String> {
    let member = |(name, peer_urls): (String, Vec<String>)| Member {
        id: ids::bootstrap_member_id(&peer_urls, &config.initial_cluster_token),
        name,
        peer_urls,
        ..Member::default()
    };
    let members: Vec<_> = config.initial_members()?.into_iter().map(member).collect();
    let own = members.iter().find(|member| member.name == config.name);
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    Ok(InitialCluster {
        identity: Identity {
            cluster_id: ids::cluster_id(&ids),
            // `initial_members` has checked that there is one.
            member_id: own.map_or(0, |own| own.id),
        },
        members,
    })
}
