//! A certificate authority (CA) for tests.

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    SerialNumber, date_time_ymd,
};

/// An EC private key in SEC1 format.
pub const EC_TEST_KEY: &str = include_str!("../keys/ec_test_key.pem");
/// An RSA private key. `ring` cannot generate one.
pub const RSA_TEST_KEY: &str = include_str!("../keys/rsa_test_key.pem");
/// The public key of [`RSA_TEST_KEY`].
pub const RSA_TEST_PUBLIC: &str = include_str!("../keys/rsa_test_public.pem");

/// A CA that writes all its files to one directory.
pub struct CertificateAuthority {
    dir: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl CertificateAuthority {
    /// Creates a CA and writes its certificate to `<name>.crt`.
    pub fn new(dir: &Path, name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().unwrap();
        let ca = Self {
            dir: dir.to_owned(),
            issuer: CertifiedIssuer::self_signed(params, key).unwrap(),
        };
        ca.write(&format!("{name}.crt"), ca.issuer.pem().as_bytes());
        ca
    }

    /// Returns the path of a file in the CA's directory, for use in flags.
    pub fn file(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    /// Writes `<name>.crt` and `<name>.key`, replacing existing files. The certificate has the common name `name`, and
    /// is valid for server authentication at `hosts` and for client authentication.
    pub fn issue(&self, name: &str, hosts: &[&str]) {
        self.issue_with(name, hosts, |_| ());
    }

    /// Like [`Self::issue`], but lets `customize` modify the certificate parameters.
    pub fn issue_with(
        &self,
        name: &str,
        hosts: &[&str],
        customize: impl FnOnce(&mut CertificateParams),
    ) {
        let hosts: Vec<_> = hosts.iter().map(|&host| host.to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(serial(name));
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        customize(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &*self.issuer).unwrap();
        self.write(&format!("{name}.key"), key.serialize_pem().as_bytes());
        self.write(&format!("{name}.crt"), certificate.pem().as_bytes());
    }

    /// Writes the CA's private key to `<name>.key`, for programs that sign certificates.
    pub fn write_key(&self, name: &str) {
        self.write(
            &format!("{name}.key"),
            self.issuer.key().serialize_pem().as_bytes(),
        );
    }

    /// Writes a certificate revocation list in DER, the only format that etcd reads.
    pub fn revoke(&self, list: &str, names: &[&str]) {
        let revoked = |name: &&str| RevokedCertParams {
            serial_number: serial(name),
            revocation_time: date_time_ymd(2026, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list_params = CertificateRevocationListParams {
            this_update: date_time_ymd(2026, 1, 1),
            next_update: date_time_ymd(2046, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: names.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.write(list, list_params.signed_by(&*self.issuer).unwrap().der());
    }

    /// Replaces a file atomically.
    fn write(&self, name: &str, bytes: &[u8]) {
        let temporary = self.dir.join(format!("{name}.part"));
        std::fs::write(&temporary, bytes).unwrap();
        std::fs::rename(&temporary, self.dir.join(name)).unwrap();
    }
}

/// Derives a serial number from a common name.
fn serial(name: &str) -> SerialNumber {
    let add = |sum: u64, byte: u8| sum.wrapping_mul(31).wrapping_add(u64::from(byte));
    SerialNumber::from(name.bytes().fold(1, add) >> 1)
}
