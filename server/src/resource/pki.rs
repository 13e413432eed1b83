//! The certificates of the resource API, made at the first start: one for an authority, one for the server, and one for
//! the first user. The files have the names that other tools use.
//!
//! To reach all members of a cluster with one `admin.kubeconfig`, they must share the folder, or copies of `ca.crt` and
//! `ca.key`. Missing files are created.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fs, io, iter};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_machinery::auth::MASTERS;
use holdfast_net::jwt;
use holdfast_net::tls::{Clients, Identity, Settings, write};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};

/// Certificates are valid until this many years after 2036.
const YEARS: i32 = 10;

/// A folder of certificates.
pub struct Pki {
    folder: PathBuf,
}

fn path(folder: &Path, name: &str) -> PathBuf {
    folder.join(name)
}

fn params(name: &str, organization: Option<&str>) -> CertificateParams {
    let mut params = CertificateParams::default();
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, name);
    if let Some(organization) = organization {
        subject.push(DnType::OrganizationName, organization);
    }
    params.distinguished_name = subject;
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(2026 + YEARS + 10, 1, 1);
    params
}

/// The names of the API within a cluster.
const SERVICE: [&str; 4] = [
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
];

/// Names for a certificate: those by which a machine reaches itself, and these.
fn names(names: &[&str], addresses: impl IntoIterator<Item = IpAddr>) -> io::Result<Vec<SanType>> {
    let mut all = Vec::new();
    for &name in iter::once(&"localhost").chain(names) {
        all.push(SanType::DnsName(name.try_into().map_err(io::Error::other)?));
    }
    let loopback: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let addresses = loopback.into_iter().chain(addresses);
    let addresses = addresses.filter(|address| !address.is_unspecified());
    all.extend(addresses.map(SanType::IpAddress));
    Ok(all)
}

impl Pki {
    /// Opens the certificates of a folder, and creates missing ones. `addresses` are those by which the server is reached.
    pub fn open(folder: &Path, addresses: &[IpAddr]) -> io::Result<Self> {
        let pki = Self::open_authority(folder)?;
        pki.certify("apiserver", || {
            let mut params = params("holdfast", None);
            params.subject_alt_names = names(&SERVICE, addresses.iter().copied())?;
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            Ok(params)
        })?;
        pki.certify("admin", || {
            let mut params = params("kubernetes-admin", Some(MASTERS));
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            Ok(params)
        })?;
        Ok(pki)
    }

    /// Opens a folder with only a CA, and creates the CA if it is missing.
    pub fn open_authority(folder: &Path) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let pki = Self {
            folder: folder.to_owned(),
        };
        pki.ensure_authority()?;
        Ok(pki)
    }

    /// The settings with which members on this machine serve etcd's clients and reach each other. Their certificate is
    /// made if it is missing. Clients can use that of the first user.
    pub fn members(&self) -> io::Result<Settings> {
        self.certify("member", || {
            let mut params = params("member", None);
            params.subject_alt_names = names(&[], [])?;
            params.extended_key_usages = vec![
                ExtendedKeyUsagePurpose::ServerAuth,
                ExtendedKeyUsagePurpose::ClientAuth,
            ];
            Ok(params)
        })?;
        Ok(Settings {
            identity: Some(self.identity("member")),
            client_identity: Some(self.identity("admin")),
            authorities: Some(path(&self.folder, "ca.crt")),
            ..Settings::default()
        })
    }

    fn identity(&self, name: &str) -> Identity {
        Identity {
            certificate: path(&self.folder, &format!("{name}.crt")),
            key: path(&self.folder, &format!("{name}.key")),
        }
    }

    fn read(&self, name: &str) -> io::Result<String> {
        fs::read_to_string(path(&self.folder, name))
    }

    fn has(&self, name: &str) -> bool {
        path(&self.folder, name).exists()
    }

    /// Reads a private key in PKCS#8, PKCS#1 or SEC1 form, or creates it. An existing key is never replaced.
    fn key(&self, name: &str) -> io::Result<KeyPair> {
        if !self.has(name) {
            let key = KeyPair::generate().map_err(io::Error::other)?;
            write(&path(&self.folder, name), &key.serialize_pem())?;
            return Ok(key);
        }
        let pem = self.read(name)?;
        let mut keys = jwt::pkcs8_candidates(pem.as_bytes());
        keys.find_map(|der| KeyPair::try_from(der).ok()).ok_or_else(|| {
            io::Error::other(format!(
                "{name} is not an unencrypted PEM key of a supported type (RSA with 2048 to 4096 bits, ECDSA with P-256 or \
                 P-384, or Ed25519); if the file is damaged, restore it from a backup"
            ))
        })
    }

    /// Creates the CA certificate if there is none.
    fn ensure_authority(&self) -> io::Result<()> {
        if self.has("ca.crt") {
            return Ok(());
        }
        let mut params = params("holdfast-ca", None);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        let certificate = params
            .self_signed(&self.key("ca.key")?)
            .map_err(io::Error::other)?;
        write(&path(&self.folder, "ca.crt"), &certificate.pem())
    }

    /// Issues a certificate, unless it exists. Only issuing needs the CA's key, so that key may be kept elsewhere.
    fn certify(
        &self,
        name: &str,
        params: impl FnOnce() -> io::Result<CertificateParams>,
    ) -> io::Result<()> {
        let (certificate, key) = (format!("{name}.crt"), format!("{name}.key"));
        if self.has(&certificate) && self.has(&key) {
            return Ok(());
        }
        if !self.has("ca.key") {
            return Err(io::Error::other(format!(
                "{certificate} or {key} is missing, and cannot be issued without ca.key; provide either"
            )));
        }
        let issuer = Issuer::from_ca_cert_pem(&self.read("ca.crt")?, self.key("ca.key")?)
            .map_err(io::Error::other)?;
        let mut params = params()?;
        params.key_usages = vec![
            KeyUsagePurpose::DigitalSignature,
            KeyUsagePurpose::KeyEncipherment,
        ];
        let signed = params
            .signed_by(&self.key(&key)?, &issuer)
            .map_err(io::Error::other)?;
        write(&path(&self.folder, &certificate), &signed.pem())
    }

    /// The TLS settings of the listener. A client need not have a certificate.
    pub fn settings(&self) -> Settings {
        Settings {
            identity: Some(self.identity("apiserver")),
            authorities: Some(path(&self.folder, "ca.crt")),
            clients: Clients::Asked,
            ..Settings::default()
        }
    }

    /// The authority's certificate, as PEM.
    pub fn authority_certificate(&self) -> io::Result<String> {
        self.read("ca.crt")
    }

    /// The kubeconfig that lets kubectl reach a server as the first user.
    pub fn kubeconfig(&self, server: SocketAddr) -> io::Result<String> {
        let encoded = |name: &str| self.read(name).map(|text| STANDARD.encode(text));
        let host = match server.ip() {
            ip if ip.is_unspecified() => "127.0.0.1".to_owned(),
            IpAddr::V6(ip) => format!("[{ip}]"),
            IpAddr::V4(ip) => ip.to_string(),
        };
        Ok(format!(
            "apiVersion: v1\nkind: Config\nclusters:\n- name: holdfast\n  cluster:\n    server: https://{host}:{}\n    \
             certificate-authority-data: {}\ncontexts:\n- name: holdfast\n  context:\n    cluster: holdfast\n    user: \
             kubernetes-admin\ncurrent-context: holdfast\nusers:\n- name: kubernetes-admin\n  user:\n    \
             client-certificate-data: {}\n    client-key-data: {}\n",
            server.port(),
            encoded("ca.crt")?,
            encoded("admin.crt")?,
            encoded("admin.key")?,
        ))
    }

    /// Writes the kubeconfig to a file.
    pub fn write_kubeconfig(&self, to: &Path, server: SocketAddr) -> io::Result<()> {
        write(to, &self.kubeconfig(server)?)
    }
}
