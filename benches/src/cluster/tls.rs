//! Client TLS configuration, built from the same files that etcdctl takes.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

/// PEM file paths and the server verification setting.
#[derive(Default)]
pub(super) struct TlsFiles {
    /// The CA bundle that verifies servers. Defaults to the system roots.
    pub(super) ca: Option<String>,
    /// The client certificate.
    pub(super) certificate: Option<String>,
    pub(super) key: Option<String>,
    pub(super) skip_verify: bool,
}

impl TlsFiles {
    /// Returns whether any TLS option is set, in which case URLs without a scheme use TLS.
    pub(super) fn is_configured(&self) -> bool {
        self.ca.is_some() || self.certificate.is_some() || self.skip_verify
    }

    /// Loads the files and builds the client configuration.
    pub(super) fn load(&self) -> Result<ClientConfig> {
        let provider = ring::default_provider();
        let algorithms = provider.signature_verification_algorithms;
        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?;
        let builder = if self.skip_verify {
            let accept = Arc::new(SkipVerification(algorithms));
            builder.dangerous().with_custom_certificate_verifier(accept)
        } else {
            builder.with_root_certificates(self.roots()?)
        };
        let mut config = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                let chain = certificates("--cert", certificate)?;
                let key = PrivateKeyDer::from_pem_file(key);
                let key = key.with_context(|| format!("--key {}", self.key_name()))?;
                builder.with_client_auth_cert(chain, key)?
            }
            (None, None) => builder.with_no_client_auth(),
            _ => anyhow::bail!("--cert and --key must be set together"),
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(config)
    }

    fn key_name(&self) -> &str {
        self.key.as_deref().unwrap_or_default()
    }

    fn roots(&self) -> Result<RootCertStore> {
        let mut roots = RootCertStore::empty();
        let Some(file) = &self.ca else {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            return Ok(roots);
        };
        for ca in certificates("--cacert", file)? {
            roots.add(ca).with_context(|| format!("--cacert {file}"))?;
        }
        Ok(roots)
    }
}

fn certificates(option: &str, file: &str) -> Result<Vec<CertificateDer<'static>>> {
    let found =
        CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let found = found.with_context(|| format!("{option} {file}"))?;
    ensure!(!found.is_empty(), "{option} {file}: no certificate found");
    Ok(found)
}

/// Accepts any server certificate, for `--insecure-skip-tls-verify`.
#[derive(Debug)]
struct SkipVerification(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for SkipVerification {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
