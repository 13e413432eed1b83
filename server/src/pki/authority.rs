//! Certificate authorities, and the certificates that they issue.

use std::io;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_net::jwt;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData as _,
};
use serde::{Deserialize, Serialize};
use x509_parser::extensions::GeneralName;
use x509_parser::pem::Pem;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const CA_LIFETIME: Duration = DAY.saturating_mul(3650);
const LIFETIME: Duration = DAY.saturating_mul(365);
/// A certificate is renewed when a third of its lifetime remains.
const RENEW_BEFORE: Duration = DAY.saturating_mul(120);
/// Certificates are backdated by this much, for machines whose clocks are behind.
const CLOCK_SKEW: Duration = DAY;

/// A CA with its key, as PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Authority {
    pub(crate) certificate: String,
    pub(crate) key: String,
    /// During a rotation, this CA as certified by the previous one. It follows each issued certificate, so that clients
    /// that trust only the previous CA accept those.
    pub(crate) cross_certificate: String,
}

/// What a certificate must say.
pub(crate) struct Leaf {
    pub(crate) common_name: String,
    pub(crate) organization: Option<&'static str>,
    /// DNS names and IP addresses.
    pub(crate) names: Vec<String>,
    pub(crate) usages: Vec<ExtendedKeyUsagePurpose>,
}

fn params(name: &str, now: SystemTime, lifetime: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (now - CLOCK_SKEW).into();
    params.not_after = (now + lifetime).into();
    params
}

pub(crate) fn unix_time(time: SystemTime) -> i64 {
    let elapsed = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    elapsed.as_secs().cast_signed()
}

/// Parses a private key in PKCS#8, PKCS#1 or SEC1 form.
pub(super) fn parse_key(pem: &str) -> Option<KeyPair> {
    jwt::pkcs8_candidates(pem.as_bytes()).find_map(|der| KeyPair::try_from(der).ok())
}

/// Splits a bundle into its PEM certificates.
pub(crate) fn certificates(bundle: &str) -> impl Iterator<Item = String> {
    let blocks = bundle.split_inclusive("-----END CERTIFICATE-----");
    blocks.filter_map(|block| {
        Some(format!(
            "{}\n",
            &block[block.find("-----BEGIN CERTIFICATE")?..]
        ))
    })
}

fn first_block(pem: &str) -> Option<Pem> {
    Pem::iter_from_buffer(pem.as_bytes()).next()?.ok()
}

/// Returns the SHA-256 digest of the first certificate, in hexadecimal.
pub(crate) fn fingerprint(pem: &str) -> String {
    sha256(
        &first_block(pem)
            .map(|block| block.contents)
            .unwrap_or_default(),
    )
}

pub(crate) fn sha256(bytes: &[u8]) -> String {
    hex(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref())
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Authority {
    /// Generates a CA. If it succeeds `previous`, that one certifies it.
    pub(crate) fn generate(
        name: &str,
        previous: Option<&Authority>,
        now: SystemTime,
    ) -> io::Result<Self> {
        Self::with_key(name, None, previous, now)
    }

    /// Like [`generate`](Self::generate), optionally with an existing key.
    pub(super) fn with_key(
        name: &str,
        key: Option<KeyPair>,
        previous: Option<&Authority>,
        now: SystemTime,
    ) -> io::Result<Self> {
        let key = key
            .map_or_else(KeyPair::generate, Ok)
            .map_err(io::Error::other)?;
        // Clients find an issuer by its name, so each CA has its own.
        let name = format!("{name}-{}", &sha256(key.der_bytes())[..8]);
        let mut params = params(&name, now, CA_LIFETIME);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        let certificate = params.self_signed(&key).map_err(io::Error::other)?.pem();
        params.use_authority_key_identifier_extension = true;
        let cross = previous.map(|previous| previous.sign(&params, &key));
        Ok(Self {
            certificate,
            key: key.serialize_pem(),
            cross_certificate: cross.transpose()?.unwrap_or_default(),
        })
    }

    fn sign(&self, params: &CertificateParams, key: &KeyPair) -> io::Result<String> {
        let own = parse_key(&self.key).ok_or_else(|| io::Error::other("the CA key is invalid"))?;
        let issuer = Issuer::from_ca_cert_pem(&self.certificate, own).map_err(io::Error::other)?;
        Ok(params
            .signed_by(key, &issuer)
            .map_err(io::Error::other)?
            .pem())
    }

    /// Issues a certificate, and returns it with its intermediate.
    pub(super) fn issue(&self, leaf: &Leaf, key: &KeyPair, now: SystemTime) -> io::Result<String> {
        let mut params = params(&leaf.common_name, now, LIFETIME);
        if let Some(organization) = leaf.organization {
            params
                .distinguished_name
                .push(DnType::OrganizationName, organization);
        }
        let names = CertificateParams::new(&*leaf.names).map_err(io::Error::other)?;
        params.subject_alt_names = names.subject_alt_names;
        params.extended_key_usages.clone_from(&leaf.usages);
        params.key_usages = vec![
            KeyUsagePurpose::DigitalSignature,
            KeyUsagePurpose::KeyEncipherment,
        ];
        params.use_authority_key_identifier_extension = true;
        // By default the serial number would be derived from the key, which a renewal keeps.
        params.serial_number = Some(random::<16>().map(|byte| byte & 0x7f).to_vec().into());
        Ok(self.sign(&params, key)? + &self.cross_certificate)
    }
}

/// Returns secure random bytes.
pub(crate) fn random<const LENGTH: usize>() -> [u8; LENGTH] {
    let bytes = ring::rand::generate(&ring::rand::SystemRandom::new());
    let bytes: ring::rand::Random<[u8; LENGTH]> = bytes.expect("the OS provides random numbers");
    bytes.expose()
}

/// The facts about an existing certificate that decide whether it is replaced.
pub(super) struct Existing {
    pub(super) common_name: String,
    pub(super) names: Vec<String>,
    block: Pem,
    expires: i64,
    public_key: Vec<u8>,
}

impl Existing {
    pub(super) fn parse(pem: &str) -> Option<Self> {
        let block = first_block(pem)?;
        let certificate = block.parse_x509().ok()?;
        let name = |name: &GeneralName<'_>| match *name {
            GeneralName::DNSName(name) => Some(name.to_owned()),
            GeneralName::IPAddress(bytes) => {
                let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                Some(address.ok()?.to_string())
            }
            _ => None,
        };
        let names = certificate.subject_alternative_name().ok()?;
        let common_name = certificate.subject().iter_common_name().next();
        Some(Self {
            common_name: common_name
                .and_then(|name| name.as_str().ok())
                .unwrap_or_default()
                .to_owned(),
            names: names
                .iter()
                .flat_map(|names| &names.value.general_names)
                .filter_map(name)
                .collect(),
            expires: certificate.validity().not_after.timestamp(),
            public_key: certificate.public_key().subject_public_key.data.to_vec(),
            block: block.clone(),
        })
    }

    pub(super) fn has_key(&self, key: &KeyPair) -> bool {
        self.public_key == key.der_bytes()
    }

    pub(super) fn is_issued_by(&self, authority: &Authority) -> bool {
        let verify = || {
            let issuer = first_block(&authority.certificate)?;
            let issuer = issuer.parse_x509().ok()?;
            self.block
                .parse_x509()
                .ok()?
                .verify_signature(Some(issuer.public_key()))
                .ok()
        };
        verify().is_some()
    }

    /// Returns whether the certificate expires soon, or later than any that is issued now.
    pub(super) fn is_due(&self, now: SystemTime) -> bool {
        !(unix_time(now + RENEW_BEFORE)..=unix_time(now + LIFETIME + CLOCK_SKEW))
            .contains(&self.expires)
    }
}
