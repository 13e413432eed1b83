//! Whether a caller is the member that it claims to be: its certificate must be for one of that member's peer addresses.
//!
//! A certificate that several members share proves only that the caller is one of them. A certificate of the same
//! authority that belongs to no member, such as that of a client, proves nothing.
//!
//! A member that was away does not know members that were added meanwhile, nor addresses that were changed. When one of
//! those members calls, this member asks those that it knows who is one, and where; the next call finds the answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_net::dialer::Connector;
use holdfast_net::tls;
use holdfast_net::url::host_of;
use holdfast_proto::etcd::etcdserverpb::Member;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::addresses::Addresses;
use super::client;

/// How long one member may take to say who the members are.
const PATIENCE: Duration = Duration::from_secs(5);

/// The shortest time between two rounds of questions: a caller with a wrong certificate tries again and again.
const PAUSE: Duration = Duration::from_millis(500);

/// Checks callers that show a certificate.
pub struct Identities {
    cluster_id: u64,
    addresses: Arc<Addresses>,
    connector: Arc<dyn Connector>,
    /// Others are asked by one task at a time, however many strangers call.
    asking: Arc<Semaphore>,
    /// The last certificate that was accepted from each member, and the addresses that the member had then. Nearly
    /// every call shows the same one, which need not be read again.
    accepted: Mutex<BTreeMap<u64, (Bytes, Vec<String>)>>,
}

impl Identities {
    /// Compares certificates with what `addresses` knows. `connector` reaches the members.
    pub fn new(cluster_id: u64, addresses: Arc<Addresses>, connector: Arc<dyn Connector>) -> Self {
        Self {
            cluster_id,
            addresses,
            connector,
            asking: Arc::new(Semaphore::new(1)),
            accepted: Mutex::default(),
        }
    }

    /// Why a certificate does not belong to a member, in words; none if it does.
    pub(super) fn refuses(&self, member: u64, certificate: &Bytes) -> Option<String> {
        let shown = (certificate.clone(), self.addresses.all_of(member));
        if self.accepted.lock().get(&member) == Some(&shown) {
            return None;
        }
        let urls = &shown.1;
        let is_for =
            |url: &String| host_of(url).is_ok_and(|(host, _)| tls::is_for(certificate, host));
        if urls.iter().any(is_for) {
            // Others may tell of any number of members; those in the table are few.
            if self.addresses.knows(member) {
                self.accepted.lock().insert(member, shown);
            }
            return None;
        }
        self.ask_others();
        Some(if urls.is_empty() {
            format!(
                "member {member:x} is not known here; the other members are being asked whether it is one"
            )
        } else {
            format!(
                "the caller says that it is member {member:x}, but its certificate is for none of that member's addresses \
                 ({}). Give the member a certificate for one of them, or start all members with \
                 --peer-skip-client-san-verification",
                urls.join(", ")
            )
        })
    }

    fn ask_others(&self) {
        let Ok(turn) = self.asking.clone().try_acquire_owned() else {
            return;
        };
        let (cluster_id, addresses) = (self.cluster_id, self.addresses.clone());
        let connector = self.connector.clone();
        tokio::spawn(async move {
            let known = addresses.all().into_iter();
            let urls: Vec<String> = known.flat_map(|member| member.peer_urls).collect();
            for url in &urls {
                let told = tokio::time::timeout(PATIENCE, client::members(&*connector, url)).await;
                if let Ok(Ok(told)) = told
                    && told.cluster_id == cluster_id
                {
                    // This member is asked, too. What it knows itself must not replace what others tell.
                    let is_news = |member: &Member| addresses.of(member.id) != member.peer_urls;
                    let news: Vec<_> = told.members.into_iter().filter(is_news).collect();
                    addresses.introduce(news);
                }
            }
            tokio::time::sleep(PAUSE).await;
            drop(turn);
        });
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
        let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        Bytes::copy_from_slice(made.der())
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
        let addresses = Arc::new(Addresses::new(members));
        let identities = Identities::new(7, addresses, Arc::new(Dialer::default()));
        for (hosts, is_first, is_second) in [
            (&["10.0.0.1"][..], true, false),
            (&["b.my.example"], false, true),
            (&["*.my.example"], true, true),
            (&["10.0.0.1", "b.my.example"], true, true),
            (&["10.0.0.2", "my.example"], false, false),
            (&[], false, false),
        ] {
            let certificate = certificate(hosts);
            let is = |member| identities.refuses(member, &certificate).is_none();
            assert_eq!((is(1), is(2)), (is_first, is_second), "{hosts:?}");
        }
        let refusal = identities.refuses(3, &certificate(&["10.0.0.1"]));
        assert!(refusal.unwrap().contains("not known here"));
    }

    #[tokio::test]
    async fn an_address_that_was_changed_while_this_member_was_away_counts_once_others_tell_it() {
        let member = |url: &str| Member {
            id: 1,
            peer_urls: vec![url.to_owned()],
            ..Member::default()
        };
        let addresses = Arc::new(Addresses::new([member("https://old.example:1")]));
        let dialer = Arc::new(Dialer::default());
        let identities = Identities::new(7, addresses.clone(), dialer);
        let (old, new) = (certificate(&["old.example"]), certificate(&["new.example"]));
        assert_eq!(identities.refuses(1, &old), None);
        assert!(identities.refuses(1, &new).is_some());
        assert_eq!(identities.asking.available_permits(), 0, "others are asked");
        addresses.introduce([member("https://new.example:1")]);
        assert_eq!(identities.refuses(1, &new), None);
        assert_eq!(identities.refuses(1, &old), None);
        // The log has brought the change: the old address is no longer one of the member.
        addresses.set([member("https://new.example:1")], []);
        assert_eq!(identities.refuses(1, &new), None);
        assert!(identities.refuses(1, &old).is_some());
    }
}
