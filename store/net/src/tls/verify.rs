//! Which certificates are accepted: those that a trusted authority has signed, that are not revoked, and that have an
//! allowed name.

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

use super::Shown;

/// Which names a certificate must have, beside being signed by a trusted authority.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Allowed {
    /// Any.
    #[default]
    All,
    /// One of these common names.
    CommonNames(Vec<String>),
    /// One of these names or addresses of hosts.
    Hosts(Vec<String>),
}

/// What is checked of every certificate, whoever shows it.
#[derive(Debug)]
pub(super) struct Rules {
    pub(super) allowed: Allowed,
    /// Serial numbers. As in etcd, it does not matter who issued the list.
    pub(super) revoked: BTreeSet<Vec<u8>>,
}

/// Whom a certificate names.
#[derive(Clone, Debug, Default)]
pub struct Holder {
    /// The common name; empty if there is none. Of several names the last one counts, as in Go's library: etcd and
    /// Kubernetes must see the same user.
    pub name: String,
    /// Kubernetes takes these for groups.
    pub organizations: Vec<String>,
    /// The uid, in the attribute that Kubernetes has for it.
    pub uid: String,
    /// When the certificate expires, in seconds since 1970.
    pub expires: i64,
}

impl Holder {
    /// Reads a certificate in DER.
    pub fn of(certificate: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        Some(Self {
            expires: certificate.validity().not_after.timestamp(),
            ..Self::named(certificate.subject())?
        })
    }

    /// Reads the subject of a certificate, or of a request for one. None if a name in it cannot be read.
    pub fn named(subject: &X509Name<'_>) -> Option<Self> {
        let mut holder = Self::default();
        for attribute in subject.iter_attributes() {
            let text = || attribute.as_str().ok().map(str::to_owned);
            match &*attribute.attr_type().to_id_string() {
                "2.5.4.3" => holder.name = text()?,
                "2.5.4.10" => holder.organizations.push(text()?),
                "1.3.6.1.4.1.57683.2" => holder.uid = text()?,
                _ => {}
            }
        }
        Some(holder)
    }
}

/// The common name of a certificate, if it has one.
pub(super) fn common_name(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    let name = certificate.subject().iter_common_name().last()?;
    let name = name.as_str().ok()?;
    (!name.is_empty()).then(|| name.to_owned())
}

/// Whether a certificate, in DER, is for a host: a name or an IP address.
pub fn is_for(certificate: &[u8], host: &str) -> bool {
    let certificate = CertificateDer::from(certificate);
    let (Ok(certificate), Ok(host)) = (
        ParsedCertificate::try_from(&certificate),
        ServerName::try_from(host),
    ) else {
        return false;
    };
    verify_server_name(&certificate, &host).is_ok()
}

impl Allowed {
    fn has(&self, certificate: &[u8]) -> bool {
        match self {
            Self::All => true,
            Self::CommonNames(names) => {
                common_name(certificate).is_some_and(|name| names.contains(&name))
            }
            Self::Hosts(hosts) => hosts.iter().any(|host| is_for(certificate, host)),
        }
    }
}

impl Rules {
    fn check(
        &self,
        shown: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        if !self.revoked.is_empty() {
            for one in iter::once(shown).chain(issuers) {
                let (_, parsed) =
                    X509Certificate::from_der(one).map_err(|_| CertificateError::BadEncoding)?;
                if self.revoked.contains(parsed.raw_serial()) {
                    return Err(CertificateError::Revoked.into());
                }
            }
        }
        if !self.allowed.has(shown) {
            // The text is etcd's.
            let text = "client certificate authentication failed: its name is not allowed";
            let error: Box<dyn std::error::Error + Send + Sync> = text.into();
            return Err(CertificateError::Other(OtherError(error.into())).into());
        }
        Ok(())
    }
}

/// Checks the certificates of clients.
#[derive(Debug)]
pub(super) struct OfClients {
    /// Checks who signed them, and when they are valid.
    pub(super) signed: Arc<dyn ClientCertVerifier>,
    /// The same for those of proxies.
    pub(super) proxies: Option<Arc<dyn ClientCertVerifier>>,
    /// The names of all these authorities. Some clients show only a certificate that comes from one of them.
    pub(super) hints: Vec<DistinguishedName>,
    /// Whether a client without a trusted certificate is refused.
    pub(super) is_strict: bool,
    pub(super) rules: Arc<Rules>,
}

impl OfClients {
    /// What is known of the certificate of a client whose handshake is over.
    pub(super) fn judge(&self, own: &CertificateDer<'_>, issuers: &[CertificateDer<'_>]) -> Shown {
        let is_signed = |by: &Arc<dyn ClientCertVerifier>| {
            by.verify_client_cert(own, issuers, UnixTime::now()).is_ok()
                && self.rules.check(own, issuers).is_ok()
        };
        Shown {
            certificate: Bytes::copy_from_slice(own),
            is_trusted: self.is_strict || is_signed(&self.signed),
            is_of_proxy: self.proxies.as_ref().is_some_and(is_signed),
        }
    }
}

impl ClientCertVerifier for OfClients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_strict
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.is_strict {
            return Ok(ClientCertVerified::assertion());
        }
        let verified = self.signed.verify_client_cert(shown, issuers, now)?;
        self.rules.check(shown, issuers)?;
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

/// Checks the certificates of servers.
#[derive(Debug)]
pub(super) struct OfServers {
    /// The trusted authorities. Without them, every server is trusted: the connection is only encrypted.
    pub(super) authorities: Option<Arc<RootCertStore>>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) rules: Arc<Rules>,
}

impl ServerCertVerifier for OfServers {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };
        let parsed = ParsedCertificate::try_from(shown)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(&parsed, authorities, issuers, now, algorithms)?;
        verify_server_name(&parsed, host)?;
        self.rules.check(shown, issuers)?;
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

    /// Its subject is `CN=first, CN=last`. `rcgen` makes no certificate with two names.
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
