//! Loads the configured files and builds the rustls configurations.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io, iter};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::server::{
    ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509Certificate};

use super::verify::{ClientVerifier, Rules, ServerVerifier};
use super::{ClientAuthMode, Identity, Settings};

/// The configuration built from the files when they were last read.
#[derive(Clone)]
pub(super) struct Loaded {
    pub(super) stamps: Vec<FileStamp>,
    /// For incoming connections. `None` if there is no server certificate.
    pub(super) server: Option<Arc<ServerConfig>>,
    /// Verifies client certificates, if they are requested.
    pub(super) clients: Option<Arc<ClientVerifier>>,
    /// For outgoing connections.
    pub(super) client: Arc<ClientConfig>,
    /// The expiry of each certificate file, as a Unix timestamp.
    pub(super) expiries: Vec<(PathBuf, i64)>,
}

/// File metadata that is compared to detect changes. `None` if the file does not exist.
type FileStamp = Option<[i64; 6]>;

fn stamp(path: &Path) -> FileStamp {
    let found = fs::metadata(path).ok()?;
    Some([
        found.ino().cast_signed(),
        found.size().cast_signed(),
        found.mtime(),
        found.mtime_nsec(),
        found.ctime(),
        found.ctime_nsec(),
    ])
}

fn file_error(path: &Path, error: impl Display) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    let found: Vec<_> = found.map_err(|error| file_error(path, error))?;
    if found.is_empty() {
        return Err(file_error(path, "the file contains no PEM certificate"));
    }
    Ok(found)
}

/// Returns the certificates in `paths` as PEM, without duplicates and without any private keys in the same files.
pub fn certificates_pem<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> io::Result<String> {
    let mut all = String::new();
    for path in paths {
        for one in certificates(path)? {
            let lines: Vec<_> = one.chunks(48).map(|line| STANDARD.encode(line)).collect();
            let pem = format!(
                "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
                lines.join("\n")
            );
            if !all.contains(&pem) {
                all += &pem;
            }
        }
    }
    Ok(all)
}

fn load_roots<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> io::Result<RootCertStore> {
    let mut all = RootCertStore::empty();
    for path in paths {
        for one in certificates(path)? {
            all.add(one).map_err(|error| file_error(path, error))?;
        }
    }
    Ok(all)
}

/// Returns the expiry of a certificate file as a Unix timestamp. For a chain this is the earliest one. For a CA bundle
/// it is the latest, because an old CA may remain next to its replacement.
pub(super) fn expiry(path: &Path, is_ca: bool) -> io::Result<i64> {
    let mut ends = Vec::new();
    for one in certificates(path)? {
        let (_, parsed) =
            X509Certificate::from_der(&one).map_err(|error| file_error(path, error))?;
        ends.push(parsed.validity().not_after.timestamp());
    }
    let end = if is_ca {
        ends.into_iter().max()
    } else {
        ends.into_iter().min()
    };
    Ok(end.unwrap_or_default())
}

/// Returns the serial numbers of revoked certificates. The file is DER, as etcd requires, or PEM.
fn revoked(path: &Path) -> io::Result<BTreeSet<Vec<u8>>> {
    let bytes = fs::read(path).map_err(|error| file_error(path, error))?;
    let lists = CertificateRevocationListDer::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>();
    let lists = match lists {
        Ok(lists) if !lists.is_empty() => lists,
        _ => vec![CertificateRevocationListDer::from(bytes)],
    };
    let mut serials = BTreeSet::new();
    for list in &lists {
        let (_, list) =
            CertificateRevocationList::from_der(list).map_err(|error| file_error(path, error))?;
        let revoked = list.iter_revoked_certificates();
        serials.extend(revoked.map(|one| one.raw_serial().to_vec()));
    }
    Ok(serials)
}

impl Identity {
    fn read(&self) -> io::Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let key = PrivateKeyDer::from_pem_file(&self.key);
        let key = key.map_err(|error| file_error(&self.key, error))?;
        Ok((certificates(&self.certificate)?, key))
    }
}

/// Selects the server certificate by the name that the client requests.
#[derive(Debug)]
struct Resolver {
    default: Arc<CertifiedKey>,
    named: Option<(&'static str, Arc<CertifiedKey>)>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(match &self.named {
            Some((name, key)) if hello.server_name() == Some(name) => key.clone(),
            _ => self.default.clone(),
        })
    }
}

impl Settings {
    fn identities(&self) -> impl Iterator<Item = &Identity> {
        let named = self.named_identity.iter().map(|(_, identity)| identity);
        self.identity
            .iter()
            .chain(named)
            .chain(&self.client_identity)
    }

    /// Returns the stamps of all files. They are taken before reading, so that a concurrent change is detected.
    pub(super) fn stamps(&self) -> Vec<FileStamp> {
        let identities = self
            .identities()
            .flat_map(|one| [&one.certificate, &one.key]);
        let others = [
            &self.ca_file,
            &self.extra_ca_file,
            &self.proxy_ca_file,
            &self.crl_file,
        ];
        identities
            .chain(others.into_iter().flatten())
            .map(|path| stamp(path))
            .collect()
    }

    pub(super) fn load(&self) -> io::Result<Loaded> {
        let stamps = self.stamps();
        let roots = Arc::new(self.trusted()?);
        let rules = Arc::new(Rules {
            allowed: self.allowed.clone(),
            revoked: self
                .crl_file
                .as_deref()
                .map_or(Ok(BTreeSet::new()), revoked)?,
        });
        let requests_certificate =
            self.identity.is_some() && self.client_auth != ClientAuthMode::Disabled;
        let clients = requests_certificate
            .then(|| self.client_verifier(&roots, &rules))
            .transpose()?;
        let server = match &self.identity {
            Some(identity) => Some(Arc::new(self.server(identity, clients.clone())?)),
            None => None,
        };
        let mut expiries = Vec::new();
        for identity in self.identities() {
            let path = &identity.certificate;
            expiries.push((path.clone(), expiry(path, false)?));
        }
        for path in [&self.ca_file, &self.extra_ca_file, &self.proxy_ca_file]
            .into_iter()
            .flatten()
        {
            expiries.push((path.clone(), expiry(path, true)?));
        }
        Ok(Loaded {
            stamps,
            server,
            clients,
            client: Arc::new(self.client(roots, rules)?),
            expiries,
        })
    }

    fn trusted(&self) -> io::Result<RootCertStore> {
        let mut trusted = RootCertStore::empty();
        if let Some(ca_bundle) = &self.ca_bundle {
            let found = CertificateDer::pem_slice_iter(ca_bundle).collect::<Result<Vec<_>, _>>();
            let (added, _) = trusted.add_parsable_certificates(found.unwrap_or_default());
            // The message matches upstream's.
            return match added {
                0 => Err(io::Error::other(
                    "unable to load root certificates: unable to parse bytes as PEM block",
                )),
                _ => Ok(trusted),
            };
        }
        match &self.ca_file {
            Some(path) => trusted = load_roots(iter::once(path).chain(&self.extra_ca_file))?,
            // As in etcd, fall back to the system roots.
            None if !self.insecure_skip_verify || self.client_auth != ClientAuthMode::Disabled => {
                trusted.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
            None => {}
        }
        Ok(trusted)
    }

    fn client_verifier(
        &self,
        trusted: &Arc<RootCertStore>,
        rules: &Arc<Rules>,
    ) -> io::Result<Arc<ClientVerifier>> {
        let verifier = |roots| {
            let builder =
                WebPkiClientVerifier::builder_with_provider(roots, self.protocol.provider.clone());
            builder.build().map_err(io::Error::other)
        };
        let proxies = Arc::new(load_roots(&self.proxy_ca_file)?);
        Ok(Arc::new(ClientVerifier {
            hints: [trusted.subjects(), proxies.subjects()].concat(),
            signed: verifier(trusted.clone())?,
            proxies: (!proxies.is_empty())
                .then(|| verifier(proxies))
                .transpose()?,
            is_required: self.client_auth == ClientAuthMode::Required,
            rules: rules.clone(),
        }))
    }

    fn server(
        &self,
        identity: &Identity,
        clients: Option<Arc<ClientVerifier>>,
    ) -> io::Result<ServerConfig> {
        let provider = &self.protocol.provider;
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.protocol.versions)
            .map_err(io::Error::other)?;
        let builder = match clients {
            Some(clients) => builder.with_client_cert_verifier(clients),
            None => builder.with_no_client_auth(),
        };
        let load = |identity: &Identity| {
            let (chain, key) = identity.read()?;
            CertifiedKey::from_der(chain, key, provider)
                .map(Arc::new)
                .map_err(|error| file_error(&identity.certificate, error))
        };
        let mut config = builder.with_cert_resolver(Arc::new(Resolver {
            default: load(identity)?,
            named: match &self.named_identity {
                Some((name, identity)) => Some((*name, load(identity)?)),
                None => None,
            },
        }));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // A resumed session would not present its certificate again.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    fn client(&self, roots: Arc<RootCertStore>, rules: Arc<Rules>) -> io::Result<ClientConfig> {
        let provider = &self.protocol.provider;
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.protocol.versions)
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(ServerVerifier {
                roots: (!self.insecure_skip_verify).then_some(roots),
                pinned: CertificateDer::pem_slice_iter(
                    self.ca_bundle.as_deref().unwrap_or_default(),
                )
                .flatten()
                .collect(),
                algorithms: provider.signature_verification_algorithms,
                rules,
            }));
        let mut config = match self.client_identity.as_ref().or(self.identity.as_ref()) {
            Some(identity) => {
                let (chain, key) = identity.read()?;
                builder
                    .with_client_auth_cert(chain, key)
                    .map_err(|error| file_error(&identity.certificate, error))?
            }
            None => match &self.client_pem {
                Some(pem) => {
                    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>();
                    let key = PrivateKeyDer::from_pem_slice(pem).map_err(io::Error::other)?;
                    builder
                        .with_client_auth_cert(chain.map_err(io::Error::other)?, key)
                        .map_err(io::Error::other)?
                }
                None => builder.with_no_client_auth(),
            },
        };
        config.alpn_protocols = vec![match self.is_http_1 {
            true => b"http/1.1".to_vec(),
            false => b"h2".to_vec(),
        }];
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
