//! Certificate verification. A certificate must be signed by a trusted CA, not be revoked, and have an allowed name.

use std::collections::BTreeSet;
use std::iter;
use std::sync::Arc;

use bytes::Bytes;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use x509_parser::x509::X509Name;

use super::PresentedCertificate;

/// The names that a certificate must have, in addition to being signed by a trusted CA.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowedNames {
    /// Any name.
    #[default]
    All,
    /// One of these common names.
    CommonNames(Vec<String>),
    /// One of these host names or IP addresses.
    Hosts(Vec<String>),
}

/// Checks that apply to both client and server certificates.
#[derive(Debug)]
pub(super) struct Rules {
    pub(super) allowed: AllowedNames,
    /// Revoked serial numbers. As in etcd, the issuer of the list is ignored.
    pub(super) revoked: BTreeSet<Vec<u8>>,
}

/// The subject of a certificate.
#[derive(Clone, Debug, Default)]
pub struct CertificateSubject {
    /// The common name, or empty. If there are several, the last one is used, as in Go: etcd and Kubernetes must see
    /// the same user.
    pub name: String,
    /// The organizations, which Kubernetes treats as groups.
    pub organizations: Vec<String>,
    /// The UID, from the attribute that Kubernetes defines for it.
    pub uid: String,
    /// The expiry of the certificate, as a Unix timestamp.
    pub expires: i64,
}

impl CertificateSubject {
    /// Parses a DER certificate.
    pub fn from_der(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        Some(Self {
            expires: certificate.validity().not_after.timestamp(),
            ..Self::from_name(certificate.subject())?
        })
    }

    /// Parses the subject of a certificate or of a signing request. Returns `None` if an attribute cannot be decoded.
    pub fn from_name(subject: &X509Name<'_>) -> Option<Self> {
        let mut parsed = Self::default();
        for attribute in subject.iter_attributes() {
            let text = || attribute.as_str().ok().map(str::to_owned);
            match &*attribute.attr_type().to_id_string() {
                "2.5.4.3" => parsed.name = text()?,
                "2.5.4.10" => parsed.organizations.push(text()?),
                "1.3.6.1.4.1.57683.2" => parsed.uid = text()?,
                _ => {}
            }
        }
        Some(parsed)
    }
}

/// Returns the common name of a certificate, if it has one.
pub(super) fn common_name(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?;
    let name = name.as_str().ok()?;
    (!name.is_empty()).then(|| name.to_owned())
}

/// Returns whether a DER certificate is valid for `host`, a name or an IP address.
pub fn matches_host(certificate: &[u8], host: &str) -> bool {
    let certificate = CertificateDer::from(certificate);
    let (Ok(certificate), Ok(host)) = (
        ParsedCertificate::try_from(&certificate),
        ServerName::try_from(host),
    ) else {
        return false;
    };
    verify_server_name(&certificate, &host).is_ok()
}

impl AllowedNames {
    fn allows(&self, certificate: &[u8]) -> bool {
        match self {
            Self::All => true,
            Self::CommonNames(names) => {
                common_name(certificate).is_some_and(|name| names.contains(&name))
            }
            Self::Hosts(hosts) => hosts.iter().any(|host| matches_host(certificate, host)),
        }
    }
}

impl Rules {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        if !self.revoked.is_empty() {
            for one in iter::once(end_entity).chain(intermediates) {
                let (_, parsed) =
                    X509Certificate::from_der(one).map_err(|_| CertificateError::BadEncoding)?;
                if self.revoked.contains(parsed.raw_serial()) {
                    return Err(CertificateError::Revoked.into());
                }
            }
        }
        if !self.allowed.allows(end_entity) {
            // The message matches etcd's.
            let text = "client certificate authentication failed: its name is not allowed";
            let error: Box<dyn std::error::Error + Send + Sync> = text.into();
            return Err(CertificateError::Other(OtherError(error.into())).into());
        }
        Ok(())
    }
}

/// Verifies client certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    /// Verifies the chain and the validity period.
    pub(super) signed: Arc<dyn ClientCertVerifier>,
    /// The same for proxy certificates.
    pub(super) proxies: Option<Arc<dyn ClientCertVerifier>>,
    /// The subjects of all these CAs. Some clients present only a certificate that one of them issued.
    pub(super) hints: Vec<DistinguishedName>,
    /// Whether a client without a trusted certificate is rejected.
    pub(super) is_required: bool,
    pub(super) rules: Arc<Rules>,
}

impl ClientVerifier {
    /// Determines, after the handshake, which CAs trust the client's certificate.
    pub(super) fn inspect(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> PresentedCertificate {
        let is_signed = |by: &Arc<dyn ClientCertVerifier>| {
            by.verify_client_cert(end_entity, intermediates, UnixTime::now())
                .is_ok()
                && self.rules.check(end_entity, intermediates).is_ok()
        };
        PresentedCertificate {
            certificate: Bytes::copy_from_slice(end_entity),
            is_trusted: self.is_required || is_signed(&self.signed),
            is_proxy: self.proxies.as_ref().is_some_and(is_signed),
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.is_required {
            return Ok(ClientCertVerified::assertion());
        }
        let verified = self
            .signed
            .verify_client_cert(end_entity, intermediates, now)?;
        self.rules.check(end_entity, intermediates)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}

fn check_validity(certificate: &[u8], now: UnixTime) -> Result<(), CertificateError> {
    let (_, parsed) =
        X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (parsed.validity(), now.as_secs().cast_signed());
    if now < validity.not_before.timestamp() {
        Err(CertificateError::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(CertificateError::Expired)
    } else {
        Ok(())
    }
}

/// Verifies server certificates.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// The trusted CAs. If `None`, any server is accepted and the connection is only encrypted.
    pub(super) roots: Option<Arc<RootCertStore>>,
    /// Certificates that are trusted as they are. As in Go, a CA bundle may hold the server's own certificate.
    pub(super) pinned: Vec<CertificateDer<'static>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) rules: Arc<Rules>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else {
            return Ok(ServerCertVerified::assertion());
        };
        let parsed = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.algorithms.all;
        if self.pinned.contains(end_entity) {
            check_validity(end_entity, now)?;
        } else {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )?;
        }
        verify_server_name(&parsed, host)?;
        self.rules.check(end_entity, intermediates)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    /// The subject is `CN=first, CN=last`. `rcgen` cannot generate a certificate with two common names.
    const TWO_NAMES: &str = "-----BEGIN CERTIFICATE-----\n\
MIIBkzCCATmgAwIBAgIUS/JeCzXS0NJ4v2zWgnrIvf8lr9AwCgYIKoZIzj0EAwIw\n\
HzEOMAwGA1UEAwwFZmlyc3QxDTALBgNVBAMMBGxhc3QwHhcNMjYxMjIxMDY1NzMw\n\
WhcNMzYxMjE4MDY1NzMwWjAfMQ4wDAYDVQQDDAVmaXJzdDENMAsGA1UEAwwEbGFz\n\
dDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABPjXsLklV7Pdq7D21CPXYSlGFK3A\n\
PZx3lCvN81MiqWg7LuW4o09UBcRKsCnFQLgeU1aZ2ND5eBP81NIOxEPpOz6jUzBR\n\
MB0GA1UdDgQWBBT3MVJnz6LqFG8OmfPtblxOVsIsQjAfBgNVHSMEGDAWgBT3MVJn\n\
z6LqFG8OmfPtblxOVsIsQjAPBgNVHRMBAf8EBTADAQH/MAoGCCqGSM49BAMCA0gA\n\
MEUCIDsmnrHtv/ayla5MSiaoUIvGoj0/HBLsQMcfMbs2SnZpAiEA9KsL8oA0wfiY\n\
fjr0WPMINlRmZbq4Nzh/HvFs2a7uaKk=\n\
-----END CERTIFICATE-----";

    #[test]
    fn the_last_common_name_is_the_user() {
        let certificate = CertificateDer::from_pem_slice(TWO_NAMES.as_bytes()).unwrap();
        assert_eq!(common_name(&certificate).as_deref(), Some("last"));
    }
}
