//! Certificates for tests: an authority, and what it signs.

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

/// An authority. All files are in one folder.
pub struct Authority {
    folder: PathBuf,
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    /// Makes an authority, and writes its certificate to `<name>.crt`.
    pub fn new(folder: &Path, name: &str) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().unwrap();
        let authority = Self {
            folder: folder.to_owned(),
            issuer: CertifiedIssuer::self_signed(params, key).unwrap(),
        };
        authority.write(&format!("{name}.crt"), authority.issuer.pem().as_bytes());
        authority
    }

    /// The path of a file, for flags.
    pub fn file(&self, name: &str) -> String {
        self.folder.join(name).display().to_string()
    }

    /// Makes `<name>.crt` and `<name>.key`, in place of those that are there. They are for servers at these hosts and for
    /// clients, and their common name is `name`.
    pub fn issue(&self, name: &str, hosts: &[&str]) {
        self.issue_with(name, hosts, |_| ());
    }

    /// The same with changes.
    pub fn issue_with(
        &self,
        name: &str,
        hosts: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) {
        let hosts: Vec<_> = hosts.iter().map(|&host| host.to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(serial(name));
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &*self.issuer).unwrap();
        self.write(&format!("{name}.key"), key.serialize_pem().as_bytes());
        self.write(&format!("{name}.crt"), certificate.pem().as_bytes());
    }

    /// Writes its own key to `<name>.key`, for programs that sign.
    pub fn write_key(&self, name: &str) {
        self.write(
            &format!("{name}.key"),
            self.issuer.key().serialize_pem().as_bytes(),
        );
    }

    /// Writes a list of revoked certificates, in the only form that etcd reads.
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

    /// Replaces a file as a whole.
    fn write(&self, name: &str, bytes: &[u8]) {
        let part = self.folder.join(format!("{name}.part"));
        std::fs::write(&part, bytes).unwrap();
        std::fs::rename(&part, self.folder.join(name)).unwrap();
    }
}

/// The serial number of a certificate with this common name.
fn serial(name: &str) -> SerialNumber {
    let add = |sum: u64, byte: u8| sum.wrapping_mul(31).wrapping_add(u64::from(byte));
    SerialNumber::from(name.bytes().fold(1, add) >> 1)
}
