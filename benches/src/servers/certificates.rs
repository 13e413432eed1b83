//! Certificates for runs with TLS. Both servers and all clients show the same one.
//!
//! Clients offer one version and one cipher, those that Go's clients get. With a choice, etcd would take another cipher
//! than Holdfast. No session is resumed, so every connection costs a whole handshake.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use serde_json::json;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::wire::Endpoint;

// The names under which a node looks for its authority.
const AUTHORITY: &str = "ca.crt";
const AUTHORITY_KEY: &str = "ca.key";
const CERTIFICATE: &str = "all.crt";
const KEY: &str = "all.key";

/// The group that may do everything in a Kubernetes API.
const MASTERS: &str = "system:masters";

/// An authority and what it has signed.
#[derive(Clone)]
pub(crate) struct Certificates {
    pub(crate) folder: PathBuf,
    /// What clients accept and show.
    client: &'static Arc<ClientConfig>,
    /// The same for a user of a Kubernetes API who has only the rights of its roles, and for a client without a certificate.
    others: [&'static Arc<ClientConfig>; 2],
}

impl Certificates {
    /// Makes them, and writes what servers need into `folder`.
    pub(crate) fn make(folder: &Path) -> Result<Certificates> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()])?;
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, "all");
        subject.push(DnType::OrganizationName, MASTERS);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &*authority)?;
        fs::write(folder.join(AUTHORITY), authority.pem())?;
        fs::write(folder.join(AUTHORITY_KEY), authority.key().serialize_pem())?;
        fs::write(folder.join(CERTIFICATE), certificate.pem())?;
        fs::write(folder.join(KEY), key.serialize_pem())?;

        let mut provider = ring::default_provider();
        provider.cipher_suites = vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256];
        let mut authorities = RootCertStore::empty();
        authorities.add(authority.der().clone())?;
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(authorities);
        let finish = |mut client: ClientConfig| {
            client.alpn_protocols = vec![b"h2".to_vec()];
            client.resumption = Resumption::disabled();
            &*Box::leak(Box::new(Arc::new(client)))
        };
        params
            .distinguished_name
            .push(DnType::CommonName, Self::USER);
        params
            .distinguished_name
            .push(DnType::OrganizationName, "users");
        let of_user = vec![params.signed_by(&key, &*authority)?.der().clone()];
        let key = PrivateKeyDer::from(key);
        let user = builder
            .clone()
            .with_client_auth_cert(of_user, key.clone_key())?;
        let others = [finish(user), finish(builder.clone().with_no_client_auth())];
        Ok(Certificates {
            folder: folder.to_owned(),
            client: finish(builder.with_client_auth_cert(vec![certificate.der().clone()], key)?),
            others,
        })
    }

    /// The name in the second certificate.
    pub(crate) const USER: &str = "ann";

    /// The same port for that user, and for a client without a certificate.
    pub(crate) fn others(&self, endpoint: Endpoint) -> [Endpoint; 2] {
        self.others.map(|tls| Endpoint {
            tls: Some(tls),
            ..endpoint
        })
    }

    /// A port whose clients show the certificate.
    pub(crate) fn endpoint(&self, address: SocketAddr) -> Endpoint {
        Endpoint {
            tls: Some(self.client),
            ..address.into()
        }
    }

    /// Flags that name the files of the authority, the certificate and its key.
    pub(crate) fn files(&self, flags: [&str; 3]) -> [String; 3] {
        let files = [AUTHORITY, CERTIFICATE, KEY].map(|name| self.folder.join(name));
        std::array::from_fn(|place| format!("--{}={}", flags[place], files[place].display()))
    }

    /// The flags with which a server shows its certificate and wants one from every client.
    pub(super) fn flags(&self) -> Vec<String> {
        let mut flags = self
            .files(["trusted-ca-file", "cert-file", "key-file"])
            .to_vec();
        flags.push("--client-cert-auth".to_owned());
        flags
    }

    /// What leads Kubernetes' programs to an API.
    pub(crate) fn kubeconfig(&self, api: SocketAddr) -> String {
        json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "bench",
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "all"}}],
            "clusters": [{"name": "bench", "cluster": {
                "server": format!("https://{api}"),
                "certificate-authority": self.folder.join(AUTHORITY),
            }}],
            "users": [{"name": "all", "user": {
                "client-certificate": self.folder.join(CERTIFICATE),
                "client-key": self.folder.join(KEY),
            }}],
        })
        .to_string()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;
    use tokio_rustls::rustls::crypto::ring;
    use tokio_rustls::rustls::pki_types::pem::PemObject as _;
    use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
    use tokio_rustls::rustls::server::WebPkiClientVerifier;
    use tokio_rustls::rustls::{CipherSuite, ProtocolVersion, RootCertStore, ServerConfig};

    use super::{AUTHORITY, CERTIFICATE, Certificates, KEY};
    use crate::wire;

    #[tokio::test]
    async fn a_client_shows_its_certificate_and_offers_one_cipher() {
        let folder = tempfile::tempdir().unwrap();
        let certificates = Certificates::make(folder.path()).unwrap();
        let read = |name: &str| CertificateDer::from_pem_file(folder.path().join(name)).unwrap();
        let mut authorities = RootCertStore::empty();
        authorities.add(read(AUTHORITY)).unwrap();
        let provider = Arc::new(ring::default_provider());
        let clients =
            WebPkiClientVerifier::builder_with_provider(authorities.into(), provider.clone());
        let key = PrivateKeyDer::from_pem_file(folder.path().join(KEY)).unwrap();
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients.build().unwrap())
            .with_single_cert(vec![read(CERTIFICATE)], key)
            .unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let endpoint = certificates.endpoint(address);
        assert_eq!(endpoint.url(), format!("https://{address}"));
        let accept = async {
            let (socket, _) = listener.accept().await.unwrap();
            let accepting = TlsAcceptor::from(Arc::new(config)).accept(socket);
            accepting.await.unwrap()
        };
        let (stream, channel) = tokio::join!(accept, wire::connect(endpoint));
        channel.unwrap();
        let (_, session) = stream.get_ref();
        assert_eq!(session.protocol_version(), Some(ProtocolVersion::TLSv1_3));
        let suite = session.negotiated_cipher_suite().unwrap().suite();
        assert_eq!(suite, CipherSuite::TLS13_AES_128_GCM_SHA256);
        assert_eq!(session.alpn_protocol(), Some(&b"h2"[..]));
        assert_eq!(session.peer_certificates().unwrap(), [read(CERTIFICATE)]);
    }
}
