//! Authentication by client certificate.

use std::sync::Arc;

use holdfast_machinery::auth::{CREDENTIAL_ID_KEY, UserInfo};
use holdfast_net::listener::Peer;
use holdfast_net::tls::CertificateSubject;
use ring::digest;

/// Returns the user that the client certificate names, and its expiry time. The certificate need not be trusted.
pub(crate) fn certificate_user(peer: &Peer) -> Option<&(Arc<UserInfo>, i64)> {
    let read = || {
        let certificate = &peer.client_certificate.as_ref()?.certificate;
        let CertificateSubject {
            name,
            organizations: groups,
            uid,
            expires,
        } = CertificateSubject::from_der(certificate)?;
        let hash = digest::digest(&digest::SHA256, certificate);
        let hash: String = hash
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let extra = [(
            CREDENTIAL_ID_KEY.to_owned(),
            vec![format!("X509SHA256={hash}")],
        )]
        .into();
        Some((
            Arc::new(
                UserInfo {
                    name,
                    uid,
                    groups,
                    extra,
                }
                .with_authentication_group(),
            ),
            expires,
        ))
    };
    peer.state(read).as_ref()
}
