//! Self-signed certificates (`--auto-tls`, `--peer-auto-tls`), and writing key files.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair};

use super::Identity;
use super::load::expiry;

const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// The parameters of a self-signed certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfSignedOptions {
    /// The host names and IP addresses of this machine.
    pub hosts: Vec<String>,
    /// The validity period.
    pub years: u32,
}

/// Atomically writes a file that only its owner can read.
pub fn write_private_file(path: &Path, text: &str) -> io::Result<()> {
    // Members may share a directory.
    let part = path.with_added_extension(format!("{}.part", std::process::id()));
    // A crash may have left the file behind. It is never reused, because it could also be a link.
    let _ = fs::remove_file(&part);
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600);
    let mut file = options.open(&part)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&part, path)?;
    let directory = path.parent().filter(|path| !path.as_os_str().is_empty());
    fs::File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

impl SelfSignedOptions {
    /// Generates a self-signed certificate, unless a valid one exists.
    pub(super) fn ensure_exists(&self, identity: &Identity) -> io::Result<()> {
        let now = SystemTime::now();
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let until = expiry(&identity.certificate, false);
        if identity.key.exists() && until.is_ok_and(|until| until > seconds.cast_signed()) {
            return Ok(());
        }
        if let Some(dir) = identity.certificate.parent() {
            DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        }
        let mut params = CertificateParams::new(&*self.hosts).map_err(io::Error::other)?;
        params.distinguished_name = DistinguishedName::new();
        params
            .distinguished_name
            .push(DnType::OrganizationName, "holdfast");
        // Client clocks may be behind.
        params.not_before = rcgen::date_time_ymd(2020, 1, 1);
        params.not_after = (now + YEAR * self.years).into();
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = params.self_signed(&key).map_err(io::Error::other)?;
        write_private_file(&identity.key, &key.serialize_pem())?;
        write_private_file(&identity.certificate, &certificate.pem())?;
        tracing::warn!(
            file = %identity.certificate.display(),
            years = self.years,
            "generated a self-signed certificate; clients need a copy of the file to verify it"
        );
        Ok(())
    }
}
