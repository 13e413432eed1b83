//! Reads the files that the settings name, and makes of them what connections need.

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
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509Certificate};

use super::verify::{OfClients, OfServers, Rules};
use super::{Clients, Identity, Settings};

/// What the files held when they were last read.
#[derive(Clone)]
pub(super) struct Loaded {
    pub(super) stamps: Vec<Stamp>,
    /// For connections that come in; none without a certificate to show.
    pub(super) server: Option<Arc<ServerConfig>>,
    /// Checks the certificates of these, if they are asked for one.
    pub(super) clients: Option<Arc<OfClients>>,
    /// For connections that this side makes.
    pub(super) client: Arc<ClientConfig>,
    /// When the certificates of each file expire, in seconds since 1970.
    pub(super) expiries: Vec<(PathBuf, i64)>,
}

/// Tells whether a file has changed; none if it is not there.
type Stamp = Option<[i64; 6]>;

fn stamp(path: &Path) -> Stamp {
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

fn about(path: &Path, error: impl Display) -> io::Error {
    io::Error::other(format!("{}: {error}", path.display()))
}

fn certificates(path: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let found = CertificateDer::pem_file_iter(path).and_then(Iterator::collect);
    let found: Vec<_> = found.map_err(|error| about(path, error))?;
    if found.is_empty() {
        return Err(about(
            path,
            "there is no certificate in PEM form in this file",
        ));
    }
    Ok(found)
}

/// The certificates of some files as PEM, each once, and without any key that lies beside them.
pub fn public_parts<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> io::Result<String> {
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

fn authorities<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> io::Result<RootCertStore> {
    let mut all = RootCertStore::empty();
    for path in paths {
        for one in certificates(path)? {
            all.add(one).map_err(|error| about(path, error))?;
        }
    }
    Ok(all)
}

/// When the certificates of a file expire, in seconds since 1970. Of a chain, all are needed; of authorities, the last
/// one counts, since an old one may stay in the file beside the new one.
pub(super) fn expiry(path: &Path, are_authorities: bool) -> io::Result<i64> {
    let mut ends = Vec::new();
    for one in certificates(path)? {
        let (_, parsed) = X509Certificate::from_der(&one).map_err(|error| about(path, error))?;
        ends.push(parsed.validity().not_after.timestamp());
    }
    let end = if are_authorities {
        ends.into_iter().max()
    } else {
        ends.into_iter().min()
    };
    Ok(end.unwrap_or_default())
}

/// The serial numbers of revoked certificates. The file is DER, as etcd needs it, or PEM.
fn revoked(path: &Path) -> io::Result<BTreeSet<Vec<u8>>> {
    let bytes = fs::read(path).map_err(|error| about(path, error))?;
    let lists = CertificateRevocationListDer::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>();
    let lists = match lists {
        Ok(lists) if !lists.is_empty() => lists,
        _ => vec![CertificateRevocationListDer::from(bytes)],
    };
    let mut serials = BTreeSet::new();
    for list in &lists {
        let (_, list) =
            CertificateRevocationList::from_der(list).map_err(|error| about(path, error))?;
        let revoked = list.iter_revoked_certificates();
        serials.extend(revoked.map(|one| one.raw_serial().to_vec()));
    }
    Ok(serials)
}

impl Identity {
    fn read(&self) -> io::Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let key = PrivateKeyDer::from_pem_file(&self.key);
        let key = key.map_err(|error| about(&self.key, error))?;
        Ok((certificates(&self.certificate)?, key))
    }
}

impl Settings {
    /// The state of all files. Taken before they are read, so that a later change is noticed.
    pub(super) fn stamps(&self) -> Vec<Stamp> {
        let identities = self.identity.iter().chain(&self.client_identity);
        let identities = identities.flat_map(|one| [&one.certificate, &one.key]);
        let others = [
            &self.authorities,
            &self.more_authorities,
            &self.proxy_authorities,
            &self.revoked,
        ];
        identities
            .chain(others.into_iter().flatten())
            .map(|path| stamp(path))
            .collect()
    }

    pub(super) fn load(&self) -> io::Result<Loaded> {
        let stamps = self.stamps();
        let authorities = Arc::new(self.trusted()?);
        let rules = Arc::new(Rules {
            allowed: self.allowed.clone(),
            revoked: self
                .revoked
                .as_deref()
                .map_or(Ok(BTreeSet::new()), revoked)?,
        });
        let asks = self.identity.is_some() && self.clients != Clients::Unasked;
        let clients = asks
            .then(|| self.of_clients(&authorities, &rules))
            .transpose()?;
        let server = match &self.identity {
            Some(identity) => Some(Arc::new(self.server(identity, clients.clone())?)),
            None => None,
        };
        let mut expiries = Vec::new();
        for identity in self.identity.iter().chain(&self.client_identity) {
            let path = &identity.certificate;
            expiries.push((path.clone(), expiry(path, false)?));
        }
        for path in [
            &self.authorities,
            &self.more_authorities,
            &self.proxy_authorities,
        ]
        .into_iter()
        .flatten()
        {
            expiries.push((path.clone(), expiry(path, true)?));
        }
        Ok(Loaded {
            stamps,
            server,
            clients,
            client: Arc::new(self.client(authorities, rules)?),
            expiries,
        })
    }

    fn trusted(&self) -> io::Result<RootCertStore> {
        let mut trusted = RootCertStore::empty();
        if let Some(bundle) = &self.bundle {
            let found = CertificateDer::pem_slice_iter(bundle).collect::<Result<Vec<_>, _>>();
            let (added, _) = trusted.add_parsable_certificates(found.unwrap_or_default());
            // The text is upstream's.
            return match added {
                0 => Err(io::Error::other(
                    "unable to load root certificates: unable to parse bytes as PEM block",
                )),
                _ => Ok(trusted),
            };
        }
        match &self.authorities {
            Some(path) => trusted = authorities(iter::once(path).chain(&self.more_authorities))?,
            // As in etcd, those of the system.
            None if !self.trusts_any_server || self.clients != Clients::Unasked => {
                trusted.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            }
            None => {}
        }
        Ok(trusted)
    }

    fn of_clients(
        &self,
        trusted: &Arc<RootCertStore>,
        rules: &Arc<Rules>,
    ) -> io::Result<Arc<OfClients>> {
        let verifier = |authorities| {
            let builder = WebPkiClientVerifier::builder_with_provider(
                authorities,
                self.protocol.provider.clone(),
            );
            builder.build().map_err(io::Error::other)
        };
        let proxies = Arc::new(authorities(&self.proxy_authorities)?);
        Ok(Arc::new(OfClients {
            hints: [trusted.subjects(), proxies.subjects()].concat(),
            signed: verifier(trusted.clone())?,
            proxies: (!proxies.is_empty())
                .then(|| verifier(proxies))
                .transpose()?,
            is_strict: self.clients == Clients::Required,
            rules: rules.clone(),
        }))
    }

    fn server(
        &self,
        identity: &Identity,
        clients: Option<Arc<OfClients>>,
    ) -> io::Result<ServerConfig> {
        let provider = &self.protocol.provider;
        let builder = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.protocol.versions)
            .map_err(io::Error::other)?;
        let builder = match clients {
            Some(clients) => builder.with_client_cert_verifier(clients),
            None => builder.with_no_client_auth(),
        };
        let (chain, key) = identity.read()?;
        let mut config = builder
            .with_single_cert(chain, key)
            .map_err(|error| about(&identity.certificate, error))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // A resumed connection would not show its certificate again.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    fn client(
        &self,
        authorities: Arc<RootCertStore>,
        rules: Arc<Rules>,
    ) -> io::Result<ClientConfig> {
        let provider = &self.protocol.provider;
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.protocol.versions)
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(OfServers {
                authorities: (!self.trusts_any_server).then_some(authorities),
                algorithms: provider.signature_verification_algorithms,
                rules,
            }));
        let mut config = match self.client_identity.as_ref().or(self.identity.as_ref()) {
            Some(identity) => {
                let (chain, key) = identity.read()?;
                builder
                    .with_client_auth_cert(chain, key)
                    .map_err(|error| about(&identity.certificate, error))?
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
