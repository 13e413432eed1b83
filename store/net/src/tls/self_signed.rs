//! Certificates that a node makes for itself (`--auto-tls`, `--peer-auto-tls`), and how keys are written.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair};

use super::Identity;
use super::load::expiry;

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// What a certificate is made for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Making {
    /// Names and addresses of this machine.
    pub hosts: Vec<String>,
    /// How long it is valid.
    pub years: u32,
}

/// Writes a file that only its owner may read, whole or not at all.
pub fn write(path: &Path, text: &str) -> io::Result<()> {
    let part = path.with_extension("part");
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&part)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&part, path)
}

impl Making {
    /// Makes a certificate that nobody else has signed, unless there is one that is still valid.
    pub(super) fn make(&self, identity: &Identity) -> io::Result<()> {
        let now = SystemTime::now();
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let until = expiry(&identity.certificate, false);
        if identity.key.exists() && until.is_ok_and(|until| until > seconds.cast_signed()) {
            return Ok(());
        }
        if let Some(folder) = identity.certificate.parent() {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(folder)?;
        }
        let mut params = CertificateParams::new(&*self.hosts).map_err(io::Error::other)?;
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationName, "holdfast");
        // The clocks of clients may be behind.
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = (now + YEAR * self.years).into();
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = params.self_signed(&key).map_err(io::Error::other)?;
        write(&identity.key, &key.serialize_pem())?;
        write(&identity.certificate, &certificate.pem())?;
        tracing::warn!(
            file = %identity.certificate.display(),
            years = self.years,
            "made a certificate for this node; clients cannot know that it is genuine unless they get a copy of the file"
        );
        Ok(())
    }
}
