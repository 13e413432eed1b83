//! The certificates of the Kubernetes API, which are generated on the first start: a CA, a serving certificate, and a
//! client certificate for the administrator. The files have the names that other tools use.
//!
//! To reach all members of a cluster with one `admin.kubeconfig`, they must share the directory, or copies of `ca.crt`
//! and `ca.key`. Missing files are created.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::{fs, io, iter};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_machinery::auth::MASTERS_GROUP;
use holdfast_net::jwt;
use holdfast_net::tls::{ClientAuthMode, Identity, Settings, write_private_file};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};

/// Certificates are valid until the start of this year.
const EXPIRY_YEAR: i32 = 2046;

/// A directory of certificates.
pub struct Pki {
    directory: PathBuf,
}

fn path(directory: &Path, name: &str) -> PathBuf {
    directory.join(name)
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
    params.not_after = rcgen::date_time_ymd(EXPIRY_YEAR, 1, 1);
    params
}

/// The in-cluster DNS names of the API.
const SERVICE_NAMES: [&str; 4] = [
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
];

/// Returns the subject alternative names: these names and addresses, and those of loopback.
fn subject_alt_names(
    names: &[&str],
    addresses: impl IntoIterator<Item = IpAddr>,
) -> io::Result<Vec<SanType>> {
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
    /// Opens a certificate directory, and creates missing certificates. `addresses` are the IP addresses of the server.
    pub fn open(directory: &Path, addresses: &[IpAddr]) -> io::Result<Self> {
        let pki = Self::open_ca(directory)?;
        pki.ensure_certificate("apiserver", || {
            let mut params = params("holdfast", None);
            params.subject_alt_names =
                subject_alt_names(&SERVICE_NAMES, addresses.iter().copied())?;
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            Ok(params)
        })?;
        pki.ensure_certificate("admin", || {
            let mut params = params("kubernetes-admin", Some(MASTERS_GROUP));
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            Ok(params)
        })?;
        Ok(pki)
    }

    /// Opens a directory with only a CA, and creates the CA if it is missing.
    pub fn open_ca(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let pki = Self {
            directory: directory.to_owned(),
        };
        pki.ensure_ca()?;
        Ok(pki)
    }

    /// Returns the TLS settings for the client and peer ports of members on this machine, and issues their certificate
    /// if it is missing. Clients can use the administrator's certificate.
    pub fn member_settings(&self) -> io::Result<Settings> {
        self.ensure_certificate("member", || {
            let mut params = params("member", None);
            params.subject_alt_names = subject_alt_names(&[], [])?;
            params.extended_key_usages = vec![
                ExtendedKeyUsagePurpose::ServerAuth,
                ExtendedKeyUsagePurpose::ClientAuth,
            ];
            Ok(params)
        })?;
        Ok(Settings {
            identity: Some(self.identity("member")),
            client_identity: Some(self.identity("admin")),
            ca_file: Some(path(&self.directory, "ca.crt")),
            ..Settings::default()
        })
    }

    fn identity(&self, name: &str) -> Identity {
        Identity {
            certificate: path(&self.directory, &format!("{name}.crt")),
            key: path(&self.directory, &format!("{name}.key")),
        }
    }

    fn read(&self, name: &str) -> io::Result<String> {
        fs::read_to_string(path(&self.directory, name))
    }

    fn exists(&self, name: &str) -> bool {
        path(&self.directory, name).exists()
    }

    /// Reads a private key in PKCS#8, PKCS#1 or SEC1 form, or creates it. An existing key is never replaced.
    fn key(&self, name: &str) -> io::Result<KeyPair> {
        if !self.exists(name) {
            let key = KeyPair::generate().map_err(io::Error::other)?;
            write_private_file(&path(&self.directory, name), &key.serialize_pem())?;
            return Ok(key);
        }
        let pem = self.read(name)?;
        let mut keys = jwt::pkcs8_candidates(pem.as_bytes());
        keys.find_map(|der| KeyPair::try_from(der).ok()).ok_or_else(|| {
            io::Error::other(format!(
                "{name} is not an unencrypted PEM key of a supported type (RSA with 2048 to 4096 bits, ECDSA with P-256 or \
                 P-384, or Ed25519); if the file is corrupt, restore it from a backup"
            ))
        })
    }

    /// Creates the CA certificate if there is none.
    fn ensure_ca(&self) -> io::Result<()> {
        if self.exists("ca.crt") {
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
        write_private_file(&path(&self.directory, "ca.crt"), &certificate.pem())
    }

    /// Issues a certificate, unless it exists. Only issuing needs the CA key, so that key may be kept elsewhere.
    fn ensure_certificate(
        &self,
        name: &str,
        params: impl FnOnce() -> io::Result<CertificateParams>,
    ) -> io::Result<()> {
        let (certificate, key) = (format!("{name}.crt"), format!("{name}.key"));
        if self.exists(&certificate) && self.exists(&key) {
            return Ok(());
        }
        if !self.exists("ca.key") {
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
        write_private_file(&path(&self.directory, &certificate), &signed.pem())
    }

    /// Returns the TLS settings of the listener. Client certificates are optional.
    pub fn settings(&self) -> Settings {
        Settings {
            identity: Some(self.identity("apiserver")),
            ca_file: Some(path(&self.directory, "ca.crt")),
            client_auth: ClientAuthMode::Optional,
            ..Settings::default()
        }
    }

    /// Returns the CA certificate as PEM.
    pub fn ca_certificate(&self) -> io::Result<String> {
        self.read("ca.crt")
    }

    /// Returns a kubeconfig that connects to a server as the administrator.
    pub fn kubeconfig(&self, server: SocketAddr) -> io::Result<String> {
        let encoded = |name: &str| self.read(name).map(|pem| STANDARD.encode(pem));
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
        write_private_file(to, &self.kubeconfig(server)?)
    }
}

/// The file name of the administrator's kubeconfig in the data directory.
pub const KUBECONFIG: &str = "admin.kubeconfig";
