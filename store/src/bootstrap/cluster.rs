//! The other members of a node that starts: who they are, how they are reached, and what they are told of it.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_net::dialer::Dialer;
use holdfast_net::listener;
use holdfast_net::listener::{Listeners, Socket};
use holdfast_net::tls::Tls;
use holdfast_proto::etcd::etcdserverpb::Member;
use tokio::runtime::Handle;

use super::storage::Home;
use super::{Config, StartError, ids, publish};
use crate::metrics::Metrics;
use crate::raft::Beginning;
use crate::raft::node::{Call, Node};
use crate::runtime::rlimit::OpenFiles;
use crate::storage::data_dir::{DataDirError, Identity};
use crate::storage::peer_progress;
use crate::storage::peer_progress::Memory;
use crate::transport;
use crate::transport::addresses::Addresses;
use crate::transport::client::{Grpc, Speaker};
use crate::transport::handshake::{Greeter, too_old};
use crate::transport::identity::Identities;
use crate::transport::server::{MAX_MESSAGE, PeerService};
use crate::transport::{Inbound, Transport};
use crate::types::CallError;

/// How long after a failed try this member is published again.
const PUBLISH_AGAIN: Duration = Duration::from_secs(1);

/// The members of a cluster that this node founds or joins.
pub struct Founding {
    /// The IDs of the cluster and of this member.
    pub identity: Identity,
    /// With their ids, names and peer addresses.
    pub members: Vec<Member>,
}

/// The ids of a new cluster, computed from the settings.
pub fn bootstrap(config: &Config) -> Result<Founding, StartError> {
    let member = |(name, peer_urls): (String, Vec<String>)| Member {
        id: ids::bootstrap_member_id(&peer_urls, &config.initial_cluster_token),
        name,
        peer_urls,
        ..Member::default()
    };
    let members: Vec<_> = config.initial_members()?.into_iter().map(member).collect();
    let own = members.iter().find(|member| member.name == config.name);
    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    Ok(Founding {
        identity: Identity {
            cluster_id: ids::cluster_id(&ids),
            // `initial_members` has checked that there is one.
            member_id: own.map_or(0, |own| own.id),
        },
        members,
    })
}

/// Members that are started together find each other in less time, so nothing is logged before.
const QUIET: Duration = Duration::from_secs(2);

/// How long a joining member looks for one that knows the cluster.
pub(super) const JOIN_PATIENCE: Duration = Duration::from_secs(30);

/// Asks the others for the ids of a cluster that knows this member already. `is_first`: this member has no data yet.
pub(super) fn join(
    config: &Config,
    dialer: &Dialer,
    is_first: bool,
    patience: Duration,
) -> Result<Founding, StartError> {
    let others = config.initial_cluster.iter();
    let others: Vec<&String> = others
        .filter(|(name, _)| *name != config.name)
        .map(|(_, url)| url)
        .collect();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let began = Instant::now();
    let mut is_told = false;
    let mut reason = "--initial-cluster names no other member".to_owned();
    while !others.is_empty() {
        for url in &others {
            let reply = match runtime.block_on(transport::client::members(dialer, url)) {
                Ok(reply) => reply,
                Err(error) => {
                    reason = format!("{url}: {}", crate::types::error_chain(&error));
                    continue;
                }
            };
            if let Some(reason) = too_old(
                reply.level,
                holdfast_state::types::feature_level::max_supported(),
            ) {
                return Err(StartError::Join(reason));
            }
            let urls = &config.initial_advertise_peer_urls;
            match own_id(&reply.members, urls, is_first) {
                Ok(member_id) => {
                    return Ok(Founding {
                        identity: Identity {
                            cluster_id: reply.cluster_id,
                            member_id,
                        },
                        members: reply.members,
                    });
                }
                Err(error) => reason = format!("{url} {error}"),
            }
        }
        if began.elapsed() >= patience {
            break;
        }
        if began.elapsed() >= QUIET && !is_told {
            tracing::warn!(
                reason,
                seconds = patience.as_secs(),
                "cannot join the cluster yet; trying again for a while"
            );
            is_told = true;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    Err(StartError::Join(reason))
}

/// The id of the member with these peer addresses. If it was started before, it has data somewhere. So a member without
/// data is a new one, and the asked member has not heard yet that the old one was removed and this one added.
fn own_id(members: &[Member], urls: &[String], is_first: bool) -> Result<u64, String> {
    let own = members.iter().find(|member| {
        member.peer_urls.len() == urls.len()
            && member.peer_urls.iter().all(|url| urls.contains(url))
    });
    let Some(own) = own else {
        return Err(format!(
            "knows no member with the peer addresses {}; add it first (etcdctl member add)",
            urls.join(",")
        ));
    };
    if is_first && !own.name.is_empty() {
        return Err(format!(
            "says that member {:x} has these peer addresses and was started before, but the data folder here is empty. If \
             its data is lost, remove it (etcdctl member remove), add it again, and start it again",
            own.id
        ));
    }
    Ok(own.id)
}

/// How this node reaches the other members, and how they reach it.
pub(super) struct Peers {
    pub(super) beginning: Beginning,
    pub(super) addresses: Arc<Addresses>,
    pub(super) greeter: Arc<Greeter>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) inbound: Arc<Inbound>,
    /// Answers peers on the runtime that it is called on.
    pub(super) listen: Box<dyn FnOnce() -> io::Result<()> + Send>,
}

/// Connections that peers may have at once: a handful for each member, and room for those that break.
const PEER_CONNECTIONS: usize = 1024;

pub(super) fn peers(
    config: &Config,
    home: &Home,
    members: Vec<Member>,
    (sockets, tls): (Vec<Socket>, Option<Arc<Tls>>),
    metrics: &Arc<Metrics>,
    files: OpenFiles,
) -> Result<Peers, StartError> {
    let Identity {
        cluster_id,
        member_id,
    } = home.identity;
    let beginning = if config.is_joining {
        Beginning::Join
    } else if members.iter().any(|member| member.id == member_id) {
        Beginning::New(members.iter().map(|member| member.id).collect())
    } else if ids::cluster_id(&[member_id]) == cluster_id {
        // The settings have changed since the first start, when this member began alone.
        Beginning::New([member_id].into())
    } else {
        // This member is of a larger cluster, whose leader has not reached it yet. It must not found one under that id.
        Beginning::Join
    };
    let addresses = Arc::new(Addresses::new(members));
    let speaker = Speaker {
        cluster_id,
        member_id,
        patience: config.election_timeout,
    };
    let inbound = Arc::<Inbound>::default();
    let dialer = Arc::new(Dialer::new(tls.clone()));
    let identities = config
        .checks_peer_names
        .then(|| Identities::new(cluster_id, addresses.clone(), dialer.clone()));
    let service = Arc::new(PeerService::new(
        (cluster_id, member_id),
        inbound.clone(),
        addresses.clone(),
        identities,
        metrics.clone(),
    ));
    let patience = config.election_timeout;
    let memory = Memory::open(home.files.clone());
    let memory = memory.map_err(|source| DataDirError::Io {
        path: home.files.describe(peer_progress::FILE).into(),
        source,
    })?;
    let starts = home.starts.clone();
    let greeter = Greeter::new(member_id, starts, Arc::new(memory), &inbound);
    let greeter = Arc::new(greeter);
    let metrics = metrics.clone();
    let transport = Grpc::new(speaker, addresses.clone(), greeter.clone(), metrics, dialer);
    Ok(Peers {
        beginning,
        transport: Arc::new(transport),
        greeter,
        addresses,
        inbound,
        listen: Box::new(move || {
            let options = listener::Options {
                max_connections: PEER_CONNECTIONS.min(files.connections),
                max_unfinished: MAX_MESSAGE,
                keepalive_interval: Some(patience),
                keepalive_timeout: patience,
                endpoint: "peer",
                ..listener::Options::default()
            };
            let here = [Handle::current()];
            let listeners = Listeners::start(sockets, tls, service, &here, options)?;
            // They end with the runtime.
            tokio::spawn(async move {
                let _listeners = listeners;
                std::future::pending::<()>().await;
            });
            Ok(())
        }),
    })
}

/// Enters this member into the table of members. Waits for the first try, so that the first clients find the entry; if
/// that try fails, others follow while the node serves.
pub(super) fn publish(
    node: &Node,
    founders: Vec<Member>,
    own: &Member,
    timeout: Duration,
    runtime: &Handle,
) {
    let (first, tried) = std::sync::mpsc::channel();
    let (node, own) = (node.clone(), own.clone());
    // The settings may have changed since the first start. Then the founders are known only if this member began alone.
    let is_founder = founders.iter().any(|founder| founder.id == own.id);
    let began_alone = ids::cluster_id(&[own.id]) == node.header(0).cluster_id;
    let founders = match (is_founder, began_alone) {
        (true, _) => founders,
        (false, true) => vec![own.clone()],
        (false, false) => Vec::new(),
    };
    runtime.spawn(async move {
        loop {
            let call = Call::new(timeout);
            let published = publish::publish(&node, &call, founders.clone(), own.clone()).await;
            // Nobody waits for the later tries.
            let _ = first.send(());
            match published {
                Ok(()) | Err(CallError::Stopped) => return,
                Err(error @ CallError::Refused(_)) => {
                    tracing::warn!(%error, "the other members do not know this one any more");
                    return;
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot publish the name and addresses of this member; will retry");
                }
            }
            tokio::time::sleep(PUBLISH_AGAIN).await;
        }
    });
    // An error means that the runtime is gone, and with it everything that would serve.
    let _ = tried.recv();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_was_started_before_cannot_start_with_an_empty_folder() {
        let member = |id, name: &str, url: &str| Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![url.to_owned()],
            ..Member::default()
        };
        let urls = ["http://b:1".to_owned()];
        let added = [member(1, "a", "http://a:1"), member(2, "", "http://b:1")];
        assert_eq!(own_id(&added, &urls, true), Ok(2));
        assert_eq!(own_id(&added, &urls, false), Ok(2));
        // A list from before the old member was removed.
        let old = [member(1, "a", "http://a:1"), member(7, "b", "http://b:1")];
        let error = own_id(&old, &urls, true).unwrap_err();
        assert!(
            error.contains("member 7") && error.contains("started before"),
            "{error}"
        );
        assert_eq!(
            own_id(&old, &urls, false),
            Ok(7),
            "its own data says who it is"
        );
        let error = own_id(&old[..1], &urls, true).unwrap_err();
        assert!(error.contains("add it first"), "{error}");
    }
}
