//! Joins an existing cluster, sets up the peer transport, and publishes this member.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_net::dialer::Dialer;
use holdfast_net::listener;
use holdfast_net::listener::{Listeners, Socket};
use holdfast_net::tls::Tls;
use holdfast_proto::etcd::etcdserverpb::Member;
use tokio::runtime::Handle;

use super::StartError;
use super::storage::MemberStorage;
use crate::config::Config;
use crate::membership::{InitialCluster, ids};
use crate::metrics::Metrics;
use crate::raft::BootstrapMode;
use crate::storage::data_dir::{self, DataDirError, Identity};
use crate::storage::peer_progress;
use crate::storage::peer_progress::PeerProgressStore;
use crate::transport;
use crate::transport::addresses::PeerAddresses;
use crate::transport::client::{GrpcTransport, PeerClientConfig, SLOW_LINK_FACTOR};
use crate::transport::handshake::{Handshaker, unsupported_feature_level};
use crate::transport::identity::IdentityVerifier;
use crate::transport::server::{MAX_MESSAGE_BYTES, PeerService};
use crate::transport::{Inbound, Transport};
use holdfast_net::rlimit::OpenFiles;

/// Members that start together connect faster than this, so no warning is logged earlier.
const JOIN_WARNING_DELAY: Duration = Duration::from_secs(2);

/// How long a joining member keeps trying to reach the cluster.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Fetches the IDs from a cluster to which this member has been added. `is_first` means that it has no data yet.
pub(super) fn join(
    config: &Config,
    dialer: &Dialer,
    is_first: bool,
    timeout: Duration,
) -> Result<InitialCluster, StartError> {
    let others = config.initial_cluster.iter();
    let others: Vec<&String> = others
        .filter(|(name, _)| *name != config.name)
        .map(|(_, url)| url)
        .collect();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let started = Instant::now();
    let mut has_warned = false;
    let mut reason = "--initial-cluster names no other member".to_owned();
    while !others.is_empty() {
        for url in &others {
            let response = match runtime.block_on(transport::client::members(dialer, url)) {
                Ok(response) => response,
                Err(error) => {
                    reason = format!("{url}: {}", crate::types::error_chain(&error));
                    continue;
                }
            };
            if let Some(reason) = unsupported_feature_level(
                response.feature_level,
                holdfast_state::types::feature_level::max_supported(),
            ) {
                return Err(StartError::Join(reason));
            }
            let urls = &config.initial_advertise_peer_urls;
            match own_id(&response.members, urls, is_first) {
                Ok(member_id) => {
                    return Ok(InitialCluster {
                        identity: Identity {
                            cluster_id: response.cluster_id,
                            member_id,
                        },
                        members: response.members,
                    });
                }
                Err(error) => reason = format!("{url} {error}"),
            }
        }
        if started.elapsed() >= timeout {
            break;
        }
        if started.elapsed() >= JOIN_WARNING_DELAY && !has_warned {
            tracing::warn!(
                reason,
                seconds = timeout.as_secs(),
                "cannot join the cluster yet; retrying"
            );
            has_warned = true;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    Err(StartError::Join(reason))
}

/// Returns the ID of the member with these peer URLs. A member that was started before has data. If this one has none,
/// it is a replacement, and the queried member has not yet applied the removal and the addition.
fn own_id(members: &[Member], urls: &[String], is_first: bool) -> Result<u64, String> {
    let own = members.iter().find(|member| {
        member.peer_urls.len() == urls.len()
            && member.peer_urls.iter().all(|url| urls.contains(url))
    });
    let Some(own) = own else {
        return Err(format!(
            "has no member with the peer URLs {}; add it first (etcdctl member add)",
            urls.join(",")
        ));
    };
    if is_first && !own.name.is_empty() {
        return Err(format!(
            "reports that member {:x} has these peer URLs and was started before, but the local data directory is \
             empty. If its data is lost, remove it (etcdctl member remove), add it again, and start it again",
            own.id
        ));
    }
    Ok(own.id)
}

/// The outgoing and incoming peer transport.
pub(super) struct Peers {
    pub(super) bootstrap_mode: BootstrapMode,
    pub(super) addresses: Arc<PeerAddresses>,
    pub(super) handshaker: Arc<Handshaker>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) inbound: Arc<Inbound>,
    /// Starts serving peers on the current runtime.
    pub(super) listen: Box<dyn FnOnce() -> io::Result<()> + Send>,
}

/// The peer connection limit: a few per member, plus headroom for broken connections.
const MAX_PEER_CONNECTIONS: usize = 1024;

pub(super) fn peers(
    config: &Config,
    storage: &MemberStorage,
    members: Vec<Member>,
    (sockets, tls): (Vec<Socket>, Option<Arc<Tls>>),
    metrics: &Arc<Metrics>,
    files: OpenFiles,
) -> Result<Peers, StartError> {
    let Identity {
        cluster_id,
        member_id,
    } = storage.identity;
    let bootstrap_mode = if config.is_joining {
        BootstrapMode::Join
    } else if members.iter().any(|member| member.id == member_id) {
        BootstrapMode::New(members.iter().map(|member| member.id).collect())
    } else if ids::cluster_id(&[member_id]) == cluster_id {
        // The configuration has changed since the first start, when this was a single-member cluster.
        BootstrapMode::New([member_id].into())
    } else {
        // This member belongs to a larger cluster whose leader has not reached it yet. It must not bootstrap one with
        // that ID.
        BootstrapMode::Join
    };
    let progress = PeerProgressStore::open(storage.files.clone());
    let progress = progress.map_err(|source| DataDirError::Io {
        path: storage.files.describe(peer_progress::FILE).into(),
        source,
    })?;
    if config.is_joining && members.iter().any(|member| member.id == member_id) {
        // One of them may be removed before this member receives its first member table.
        progress.record_urls(members.iter(), member_id);
    }
    let addresses = Arc::new(PeerAddresses::new(members));
    addresses.restore(progress.urls());
    let client_config = PeerClientConfig {
        cluster_id,
        member_id,
        timeout: config.election_timeout,
        verifies_peers: config
            .peer_tls
            .as_ref()
            .is_some_and(|tls| !tls.insecure_skip_verify),
    };
    let inbound = Arc::<Inbound>::default();
    let dialer = Arc::new(Dialer::new(tls.clone()));
    let identities = config
        .checks_peer_names
        .then(|| IdentityVerifier::new(cluster_id, addresses.clone(), dialer.clone()));
    let service = Arc::new(PeerService::new(
        (cluster_id, member_id),
        storage
            .dir
            .as_ref()
            .map_or(Ok(Vec::new()), |dir| data_dir::superseded(dir.member()))?,
        inbound.clone(),
        addresses.clone(),
        identities,
        metrics.clone(),
    ));
    let timeout = config.election_timeout;
    let boot_ids = storage.boot_ids.clone();
    let handshaker = Handshaker::new(member_id, boot_ids, Arc::new(progress), &inbound);
    let handshaker = Arc::new(handshaker);
    let metrics = metrics.clone();
    let transport = GrpcTransport::new(
        client_config,
        addresses.clone(),
        handshaker.clone(),
        metrics,
        dialer,
    );
    Ok(Peers {
        bootstrap_mode,
        transport: Arc::new(transport),
        handshaker,
        addresses,
        inbound,
        listen: Box::new(move || {
            let options = listener::Options {
                max_connections: MAX_PEER_CONNECTIONS.min(files.connections),
                max_partial_body_bytes: MAX_MESSAGE_BYTES,
                keepalive_interval: Some(timeout),
                keepalive_timeout: timeout * SLOW_LINK_FACTOR,
                endpoint: "peer",
                max_frame_bytes: 1 << 20,
                ..listener::Options::default()
            };
            let shards = [Handle::current()];
            let listeners = Listeners::start(sockets, tls, service, &shards, options)?;
            // The listeners are dropped with the runtime.
            tokio::spawn(async move {
                let _listeners = listeners;
                std::future::pending::<()>().await;
            });
            Ok(())
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_previously_started_member_cannot_join_with_an_empty_data_directory() {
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
            "its own data determines its identity"
        );
        let error = own_id(&old[..1], &urls, true).unwrap_err();
        assert!(error.contains("add it first"), "{error}");
    }
}
