//! Certificates for runs with TLS. Both servers and all clients present the same certificate.
//!
//! Clients offer only the TLS version and cipher suite that Go clients negotiate, because etcd and Holdfast would
//! otherwise choose different ones. Session resumption is disabled, so every connection costs a full handshake.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Result;
use holdfast_testkit::certificates::CertificateAuthority;
use rcgen::DnType;
use serde_json::json;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::wire::Endpoint;

// The file names under which Holdfast expects its CA.
const CA_CERTIFICATE: &str = "ca.crt";
const CERTIFICATE: &str = "all.crt";
const KEY: &str = "all.key";

/// Kubernetes' superuser group.
const MASTERS: &str = "system:masters";

/// A CA and the certificates that it issued.
#[derive(Clone)]
pub(crate) struct Certificates {
    pub(crate) dir: PathBuf,
    /// The client configuration with the shared certificate.
    client: &'static Arc<ClientConfig>,
    /// The client configurations for [`Self::USER`], who only has RBAC permissions, and for a client without a
    /// certificate.
    unprivileged: [&'static Arc<ClientConfig>; 2],
}

impl Certificates {
    /// Generates the certificates, and writes the files that servers need to `dir`.
    pub(crate) fn generate(dir: &Path) -> Result<Certificates> {
        let ca = CertificateAuthority::new(dir, "ca");
        ca.write_key("ca");
        let mut provider = ring::default_provider();
        provider.cipher_suites = vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256];
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(dir.join(CA_CERTIFICATE))?)?;
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots);
        let finish = |mut client: ClientConfig| {
            client.alpn_protocols = vec![b"h2".to_vec()];
            client.resumption = Resumption::disabled();
            &*Box::leak(Box::new(Arc::new(client)))
        };
        let client = |name: &str, group: &str| {
            ca.issue_with(name, &["127.0.0.1"], |params| {
                params
                    .distinguished_name
                    .push(DnType::OrganizationName, group)
            });
            let certificate = CertificateDer::from_pem_file(dir.join(format!("{name}.crt")))?;
            let key = PrivateKeyDer::from_pem_file(dir.join(format!("{name}.key")))?;
            anyhow::Ok(finish(
                builder
                    .clone()
                    .with_client_auth_cert(vec![certificate], key)?,
            ))
        };
        Ok(Certificates {
            dir: dir.to_owned(),
            client: client("all", MASTERS)?,
            unprivileged: [
                client(Self::USER, "users")?,
                finish(builder.with_no_client_auth()),
            ],
        })
    }

    /// The common name of the unprivileged user.
    pub(crate) const USER: &str = "ann";

    /// Returns copies of `endpoint` for [`Self::USER`] and for a client without a certificate.
    pub(crate) fn unprivileged(&self, endpoint: Endpoint) -> [Endpoint; 2] {
        self.unprivileged.map(|tls| Endpoint {
            tls: Some(tls),
            ..endpoint
        })
    }

    /// Returns an endpoint whose clients present the shared certificate.
    pub(crate) fn endpoint(&self, address: SocketAddr) -> Endpoint {
        Endpoint {
            tls: Some(self.client),
            ..address.into()
        }
    }

    /// Formats `flags` with the paths of the CA certificate, the certificate and its key.
    pub(crate) fn files(&self, flags: [&str; 3]) -> [String; 3] {
        let files = [CA_CERTIFICATE, CERTIFICATE, KEY].map(|name| self.dir.join(name));
        std::array::from_fn(|index| format!("--{}={}", flags[index], files[index].display()))
    }

    /// Returns the server flags for mutual TLS.
    pub(super) fn flags(&self) -> Vec<String> {
        let mut flags = self
            .files(["trusted-ca-file", "cert-file", "key-file"])
            .to_vec();
        flags.push("--client-cert-auth".to_owned());
        flags
    }

    /// Returns a kubeconfig for the API server at `api`.
    pub(crate) fn kubeconfig(&self, api: SocketAddr) -> String {
        json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "bench",
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "all"}}],
            "clusters": [{"name": "bench", "cluster": {
                "server": format!("https://{api}"),
                "certificate-authority": self.dir.join(CA_CERTIFICATE),
            }}],
            "users": [{"name": "all", "user": {
                "client-certificate": self.dir.join(CERTIFICATE),
                "client-key": self.dir.join(KEY),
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

    use super::{CA_CERTIFICATE, CERTIFICATE, Certificates, KEY};
    use crate::wire;

    #[tokio::test]
    async fn a_client_presents_its_certificate_and_offers_one_cipher() {
        let dir = tempfile::tempdir().unwrap();
        let certificates = Certificates::generate(dir.path()).unwrap();
        let read = |name: &str| CertificateDer::from_pem_file(dir.path().join(name)).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(read(CA_CERTIFICATE)).unwrap();
        let provider = Arc::new(ring::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let key = PrivateKeyDer::from_pem_file(dir.path().join(KEY)).unwrap();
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
