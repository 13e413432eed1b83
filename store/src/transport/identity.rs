//! Verifies that a caller is the member that it claims to be: its certificate must be valid for one of that member's
//! peer URLs.
//!
//! A certificate shared by several members proves only that the caller is one of them. A certificate from the same CA
//! that belongs to no member, such as a client's, proves nothing.
//!
//! A member that was offline does not know about members that were added or URLs that changed meanwhile. When such a
//! member calls, this member requests the member list from the peers that it knows, and the next call is checked
//! against the result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::dialer::Connector;
use holdfast_net::tls;
use holdfast_net::url::parse_host_port;
use holdfast_proto::etcd::etcdserverpb::Member;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::addresses::PeerAddresses;
use super::client;
use crate::runtime::supervised;

/// The timeout for one member list request.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum interval between discovery rounds, because a caller with a wrong certificate keeps retrying.
const MIN_DISCOVERY_INTERVAL: Duration = Duration::from_millis(500);

/// Verifies callers that present a certificate.
pub(crate) struct IdentityVerifier {
    cluster_id: u64,
    addresses: Arc<PeerAddresses>,
    connector: Arc<dyn Connector>,
    /// Limits discovery to one task, regardless of how many unknown peers call.
    discovery_permits: Arc<Semaphore>,
    /// The last certificate accepted from each member, and that member's URLs at the time. Nearly every call presents
    /// the same certificate, which need not be parsed again.
    accepted: Mutex<BTreeMap<u64, (Bytes, Vec<String>)>>,
}

impl IdentityVerifier {
    /// Creates a verifier that checks certificates against `addresses`, and uses `connector` for discovery.
    pub(crate) fn new(
        cluster_id: u64,
        addresses: Arc<PeerAddresses>,
        connector: Arc<dyn Connector>,
    ) -> Self {
        Self {
            cluster_id,
            addresses,
            connector,
            discovery_permits: Arc::new(Semaphore::new(1)),
            accepted: Mutex::default(),
        }
    }

    /// Returns why a certificate does not belong to a member, or `None` if it does.
    pub(super) fn find_mismatch(&self, member: u64, certificate: &Bytes) -> Option<String> {
        let presented = (certificate.clone(), self.addresses.all_peer_urls(member));
        if self.accepted.lock().get(&member) == Some(&presented) {
            return None;
        }
        let urls = &presented.1;
        let is_for = |url: &String| {
            parse_host_port(url).is_ok_and(|(host, _)| tls::matches_host(certificate, host))
        };
        if urls.iter().any(is_for) {
            // Cache only members in the table. The number of discovered members can be much larger.
            if self.addresses.contains(member) {
                self.accepted.lock().insert(member, presented);
            }
            return None;
        }
        self.start_discovery();
        Some(if urls.is_empty() {
            format!(
                "member {member:x} is unknown; requesting the member list from the other members"
            )
        } else {
            format!(
                "the caller claims to be member {member:x}, but its certificate is for none of that member's \
                 addresses ({}). Give the member a certificate for one of them, or start all members with \
                 --peer-skip-client-san-verification",
                urls.join(", ")
            )
        })
    }

    fn start_discovery(&self) {
        let Ok(permit) = self.discovery_permits.clone().try_acquire_owned() else {
            return;
        };
        let (cluster_id, addresses) = (self.cluster_id, self.addresses.clone());
        let connector = self.connector.clone();
        tokio::spawn(supervised(async move {
            let known = addresses.members().into_iter();
            let urls: Vec<String> = known.flat_map(|member| member.peer_urls).collect();
            for url in &urls {
                let response =
                    tokio::time::timeout(DISCOVERY_TIMEOUT, client::members(&*connector, url))
                        .await;
                if let Ok(Ok(response)) = response
                    && response.cluster_id == cluster_id
                {
                    // This member is queried too. Its own stale URLs must not replace those that peers report.
                    let is_changed =
                        |member: &Member| addresses.peer_urls(member.id) != member.peer_urls;
                    let changed: Vec<_> = response.members.into_iter().filter(is_changed).collect();
                    addresses.add_discovered(changed);
                }
            }
            tokio::time::sleep(MIN_DISCOVERY_INTERVAL).await;
            drop(permit);
        }));
    }
}

#[cfg(test)]
mod tests {
    use holdfast_net::dialer::Dialer;
    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    fn certificate(hosts: &[&str]) -> Bytes {
        let hosts: Vec<_> = hosts.iter().map(|&host| host.to_owned()).collect();
        let params = CertificateParams::new(hosts).unwrap();
        let signed = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        Bytes::copy_from_slice(signed.der())
    }

    #[tokio::test]
    async fn a_certificate_must_be_for_an_address_of_the_member() {
        let member = |id, url: &str| Member {
            id,
            peer_urls: vec!["https://old.my.example:1".to_owned(), url.to_owned()],
            ..Member::default()
        };
        let members = [
            member(1, "https://10.0.0.1:2380"),
            member(2, "https://b.my.example:2380"),
        ];
        let addresses = Arc::new(PeerAddresses::new(members));
        let verifier = IdentityVerifier::new(7, addresses, Arc::new(Dialer::default()));
        for (hosts, is_first, is_second) in [
            (&["10.0.0.1"][..], true, false),
            (&["b.my.example"], false, true),
            (&["*.my.example"], true, true),
            (&["10.0.0.1", "b.my.example"], true, true),
            (&["10.0.0.2", "my.example"], false, false),
            (&[], false, false),
        ] {
            let certificate = certificate(hosts);
            let is = |member| verifier.find_mismatch(member, &certificate).is_none();
            assert_eq!((is(1), is(2)), (is_first, is_second), "{hosts:?}");
        }
        let reason = verifier.find_mismatch(3, &certificate(&["10.0.0.1"]));
        assert!(reason.unwrap().contains("is unknown"));
    }

    #[tokio::test]
    async fn an_address_that_changed_while_offline_is_accepted_once_discovered() {
        let member = |url: &str| Member {
            id: 1,
            peer_urls: vec![url.to_owned()],
            ..Member::default()
        };
        let addresses = Arc::new(PeerAddresses::new([member("https://old.example:1")]));
        let dialer = Arc::new(Dialer::default());
        let verifier = IdentityVerifier::new(7, addresses.clone(), dialer);
        let (old, new) = (certificate(&["old.example"]), certificate(&["new.example"]));
        assert_eq!(verifier.find_mismatch(1, &old), None);
        assert!(verifier.find_mismatch(1, &new).is_some());
        assert_eq!(
            verifier.discovery_permits.available_permits(),
            0,
            "discovery is running"
        );
        addresses.add_discovered([member("https://new.example:1")]);
        assert_eq!(verifier.find_mismatch(1, &new), None);
        assert_eq!(verifier.find_mismatch(1, &old), None);
        // Once the change is applied, the old URL no longer belongs to the member.
        addresses.set([member("https://new.example:1")], []);
        assert_eq!(verifier.find_mismatch(1, &new), None);
        assert!(verifier.find_mismatch(1, &old).is_some());
    }
}
