//! Directories of generated certificates. Each has a CA, and certificates that are issued when they are missing, expire
//! soon or lack a name. The files have the names that kubeadm uses.

pub(crate) mod authority;
pub(crate) mod kubeconfig;

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use holdfast_net::tls::{Identity, Settings, write_private_file};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::KeyPair;

use self::authority::{Authority, Existing, Leaf, certificates, parse_key};

/// The organization of the certificates of administrators, as in Kubernetes.
pub(crate) const MASTERS_GROUP: &str = "system:masters";

/// The server name that selects the certificate of the cluster API, which shares the port of the Kubernetes API.
pub(crate) const JOIN_SERVER_NAME: &str = "join.holdfast.internal";

const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The in-cluster DNS names of the API.
const SERVICE_NAMES: [&str; 4] = [
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
];

/// The file of [`Authority::cross_certificate`].
const CROSS_CERTIFICATE: &str = "ca-cross.crt";

/// A directory of certificates.
#[derive(Clone, Debug)]
pub(crate) struct Pki {
    directory: PathBuf,
}

/// Writes a file that only its owner can read, unless it already has this content.
pub(crate) fn write_if_changed(path: &Path, text: &str) -> io::Result<()> {
    if fs::read_to_string(path).is_ok_and(|old| old == text) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
    }
    write_private_file(path, text)
}

impl Pki {
    pub(crate) fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            directory: directory.into(),
        }
    }

    pub(crate) fn ca_file(&self) -> PathBuf {
        self.directory.join("ca.crt")
    }

    pub(crate) fn identity(&self, name: &str) -> Identity {
        Identity {
            certificate: self.directory.join(format!("{name}.crt")),
            key: self.directory.join(format!("{name}.key")),
        }
    }

    /// Returns the settings of a client that uses the certificate `name`.
    pub(crate) fn client_settings(&self, name: &str) -> Settings {
        Settings {
            client_identity: Some(self.identity(name)),
            ca_file: Some(self.ca_file()),
            ..Settings::default()
        }
    }

    fn read(&self, name: &str) -> io::Result<Option<String>> {
        match fs::read_to_string(self.directory.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        }
    }

    /// Writes the files of a CA. `previous` stays trusted.
    pub(crate) fn install(&self, authority: &Authority, previous: &str) -> io::Result<()> {
        let write = |name, text: &str| write_if_changed(&self.directory.join(name), text);
        write("ca.key", &authority.key)?;
        write("ca.crt", &(authority.certificate.clone() + previous))?;
        if !authority.cross_certificate.is_empty() {
            return write(CROSS_CERTIFICATE, &authority.cross_certificate);
        }
        match fs::remove_file(self.directory.join(CROSS_CERTIFICATE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Creates the CA if there is none. An existing `ca.key` is never replaced.
    fn ensure_ca(&self, now: SystemTime) -> io::Result<()> {
        if self.read("ca.crt")?.is_some() {
            return Ok(());
        }
        let key = self.read("ca.key")?;
        let parsed = key
            .as_ref()
            .map(|pem| parse_key(pem).ok_or_else(invalid_ca_key));
        let mut authority = Authority::with_key("holdfast-ca", parsed.transpose()?, None, now)?;
        authority.key = key.unwrap_or(authority.key);
        self.install(&authority, "")
    }

    /// Returns the CA, unless its key is kept elsewhere.
    fn authority(&self) -> io::Result<Option<Authority>> {
        let Some(key) = self.read("ca.key")? else {
            return Ok(None);
        };
        let parsed = parse_key(&key).ok_or_else(invalid_ca_key)?;
        let is_own =
            |pem: &String| Existing::parse(pem).is_some_and(|found| found.has_key(&parsed));
        let certificate = certificates(&self.read("ca.crt")?.unwrap_or_default()).find(is_own);
        Ok(Some(Authority {
            certificate: certificate.ok_or_else(|| {
                io::Error::other("ca.key is not the key of ca.crt; restore both from a backup")
            })?,
            key,
            cross_certificate: self.read(CROSS_CERTIFICATE)?.unwrap_or_default(),
        }))
    }

    /// Issues the certificate `name` if necessary. One with another common name is the user's, and is left alone.
    fn ensure(&self, name: &str, mut leaf: Leaf, now: SystemTime) -> io::Result<()> {
        self.ensure_ca(now)?;
        let pem = self.read(&format!("{name}.crt"))?.unwrap_or_default();
        let key = self.read(&format!("{name}.key"))?;
        let existing = Existing::parse(&pem).filter(|_| key.is_some());
        if existing
            .as_ref()
            .is_some_and(|existing| existing.common_name != leaf.common_name)
        {
            return Ok(());
        }
        let authority = match (self.authority(), &existing) {
            (Ok(Some(authority)), _) => authority,
            (Ok(None), Some(_)) => return Ok(()),
            (Err(error), Some(_)) => {
                tracing::warn!(%error, "cannot renew {name}.crt");
                return Ok(());
            }
            (Err(error), None) => return Err(error),
            (Ok(None), None) => {
                return Err(io::Error::other(format!(
                    "{name}.crt or {name}.key is missing, and cannot be issued without ca.key; provide either"
                )));
            }
        };
        // Another CA gets another key. Otherwise the key is kept, so that only one file changes.
        let mut kept_key = None;
        if let Some(existing) = existing {
            let key = key.and_then(|key| parse_key(&key));
            kept_key = key.filter(|key| existing.has_key(key) && existing.is_issued_by(&authority));
            let intermediates: String = certificates(&pem).skip(1).collect();
            if kept_key.is_some()
                && !existing.is_due(now)
                && intermediates == authority.cross_certificate
                && leaf.names.iter().all(|name| existing.names.contains(name))
            {
                return Ok(());
            }
            // Members with different addresses may share the directory.
            leaf.names.extend(existing.names);
            tracing::info!(directory = %self.directory.display(), "reissuing {name}.crt");
        }
        leaf.names.sort();
        leaf.names.dedup();
        let key = kept_key
            .map_or_else(KeyPair::generate, Ok)
            .map_err(io::Error::other)?;
        let certificate = authority.issue(&leaf, &key, now)?;
        let files = self.identity(name);
        write_if_changed(&files.key, &key.serialize_pem())?;
        write_if_changed(&files.certificate, &certificate)
    }

    /// Ensures the serving certificate of the Kubernetes API, and that of its administrator.
    pub(crate) fn ensure_api(&self, names: &[String], now: SystemTime) -> io::Result<()> {
        let fixed = LOOPBACK_NAMES
            .into_iter()
            .chain(SERVICE_NAMES)
            .map(str::to_owned);
        let server = Leaf {
            common_name: "holdfast".to_owned(),
            organization: None,
            names: fixed.chain(names.iter().cloned()).collect(),
            usages: vec![ServerAuth],
        };
        self.ensure("apiserver", server, now)?;
        self.ensure_admin("admin", "kubernetes-admin", now)
    }

    /// Ensures the serving certificate of the cluster API.
    pub(crate) fn ensure_join(&self, now: SystemTime) -> io::Result<()> {
        let server = Leaf {
            common_name: "join".to_owned(),
            organization: None,
            names: vec![JOIN_SERVER_NAME.to_owned()],
            usages: vec![ServerAuth],
        };
        self.ensure("join", server, now)
    }

    /// Ensures a client certificate with all permissions.
    pub(crate) fn ensure_admin(&self, name: &str, user: &str, now: SystemTime) -> io::Result<()> {
        let admin = Leaf {
            common_name: user.to_owned(),
            organization: Some(MASTERS_GROUP),
            names: Vec::new(),
            usages: vec![ClientAuth],
        };
        self.ensure(name, admin, now)
    }

    /// Ensures the certificate for the client and peer ports of the members at these hosts.
    pub(crate) fn ensure_member(&self, names: &[String], now: SystemTime) -> io::Result<()> {
        let member = Leaf {
            common_name: "member".to_owned(),
            organization: None,
            names: names.to_vec(),
            usages: vec![ServerAuth, ClientAuth],
        };
        self.ensure("member", member, now)
    }

    /// Ensures one certificate for all members on this machine.
    pub(crate) fn ensure_local_members(&self, now: SystemTime) -> io::Result<()> {
        self.ensure_member(&LOOPBACK_NAMES.map(str::to_owned), now)
    }
}

fn invalid_ca_key() -> io::Error {
    io::Error::other(
        "ca.key is not an unencrypted PEM key of a supported type (RSA with 2048 to 4096 bits, ECDSA with P-256 or P-384, \
         or Ed25519); if the file is corrupt, restore it from a backup",
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn certificates_are_reissued_only_when_necessary() {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path());
        let start = SystemTime::now();
        let ensure = |names: &[&str], days: u64| {
            let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
            pki.ensure_api(&names, start + Duration::from_secs(days * 86_400))
                .unwrap();
            ["apiserver.crt", "apiserver.key"].map(|name| pki.read(name).unwrap().unwrap())
        };
        let first = ensure(&["10.0.0.1"], 0);
        assert_eq!(ensure(&["10.0.0.1"], 240), first);
        let renewed = ensure(&["10.0.0.1"], 250);
        assert!(renewed[0] != first[0] && renewed[1] == first[1]);

        let extended = ensure(&["lb.example.com"], 250);
        let names = Existing::parse(&extended[0]).unwrap().names;
        assert!(
            ["10.0.0.1", "lb.example.com"]
                .iter()
                .all(|name| names.contains(&(*name).to_owned()))
        );

        let other = Authority::generate("other", None, start).unwrap();
        pki.install(&other, "").unwrap();
        let replaced = ensure(&[], 250);
        assert!(Existing::parse(&replaced[0]).unwrap().is_issued_by(&other));
        assert_ne!(replaced[1], first[1]);

        // A certificate that Holdfast did not generate stays, whatever it lacks.
        for (from, to) in [
            ("admin.crt", "apiserver.crt"),
            ("admin.key", "apiserver.key"),
        ] {
            fs::copy(dir.path().join(from), dir.path().join(to)).unwrap();
        }
        assert_eq!(
            ensure(&["10.0.0.2"], 251)[0],
            pki.read("admin.crt").unwrap().unwrap()
        );
    }
}
