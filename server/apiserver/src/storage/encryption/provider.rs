//! The providers, with the value formats of kube-apiserver.

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::consts::U12;
use aes::cipher::{BlockModeDecrypt as _, BlockModeEncrypt as _, KeyIvInit as _};
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::aead::{Aead as _, Payload};
use aes_gcm::{AesGcm, KeyInit as _};
use crypto_secretbox::XSalsa20Poly1305;
use crypto_secretbox::aead::{Aead as _, KeyInit as _};

use crate::meta;
use crate::storage::codec::ENCRYPTED_PREFIX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    AesGcm,
    AesCbc,
    Secretbox,
}

/// One key of a provider.
pub(super) struct Key {
    algorithm: Algorithm,
    /// Names the algorithm and the key in each value.
    prefix: String,
    secret: Vec<u8>,
}

/// Evaluates an expression with `$aes` as the cipher for the length of a key.
macro_rules! with_aes {
    ($secret:expr, $aes:ident => $body:expr) => {
        match $secret.len() {
            16 => {
                type $aes = Aes128;
                $body
            }
            24 => {
                type $aes = Aes192;
                $body
            }
            _ => {
                type $aes = Aes256;
                $body
            }
        }
    };
}

impl Key {
    pub(super) fn new(algorithm: Algorithm, name: &str, secret: Vec<u8>) -> Result<Self, String> {
        let (provider, lengths): (_, &[usize]) = match algorithm {
            Algorithm::AesGcm => ("aesgcm", &[16, 24, 32]),
            Algorithm::AesCbc => ("aescbc", &[16, 24, 32]),
            Algorithm::Secretbox => ("secretbox", &[32]),
        };
        if name.is_empty() || !lengths.contains(&secret.len()) {
            return Err(format!(
                "each {provider} key needs a name and a secret of {lengths:?} bytes, but {name:?} has {}",
                secret.len()
            ));
        }
        Ok(Self {
            algorithm,
            prefix: format!("{ENCRYPTED_PREFIX}{provider}:v1:{name}:"),
            secret,
        })
    }

    fn nonce_len(&self) -> usize {
        match self.algorithm {
            Algorithm::AesGcm => 12,
            Algorithm::AesCbc => 16,
            Algorithm::Secretbox => 24,
        }
    }

    /// Returns the stored form of a value. Only AES-GCM binds it to its `storage_key`.
    pub(super) fn encrypt(&self, storage_key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let nonce = &meta::random::<24>()[..self.nonce_len()];
        let secret = &self.secret[..];
        let payload = Payload {
            msg: value,
            aad: storage_key,
        };
        let ciphertext = match self.algorithm {
            Algorithm::AesGcm => with_aes!(secret, Aes => {
                let cipher = AesGcm::<Aes, U12>::new_from_slice(secret).ok()?;
                cipher.encrypt(nonce.try_into().ok()?, payload).ok()?
            }),
            Algorithm::AesCbc => with_aes!(secret, Aes => {
                let cipher = cbc::Encryptor::<Aes>::new_from_slices(secret, nonce).ok()?;
                cipher.encrypt_padded_vec::<Pkcs7>(value)
            }),
            Algorithm::Secretbox => {
                let cipher = XSalsa20Poly1305::new_from_slice(secret).ok()?;
                cipher.encrypt(nonce.into(), value).ok()?
            }
        };
        Some([self.prefix.as_bytes(), nonce, &ciphertext].concat())
    }

    /// Returns `None` if the value is corrupt or was encrypted with another key.
    pub(super) fn decrypt(&self, storage_key: &[u8], stored: &[u8]) -> Option<Vec<u8>> {
        let stored = stored.strip_prefix(self.prefix.as_bytes())?;
        let (nonce, ciphertext) = stored.split_at_checked(self.nonce_len())?;
        let secret = &self.secret[..];
        let payload = Payload {
            msg: ciphertext,
            aad: storage_key,
        };
        match self.algorithm {
            Algorithm::AesGcm => with_aes!(secret, Aes => {
                let cipher = AesGcm::<Aes, U12>::new_from_slice(secret).ok()?;
                cipher.decrypt(nonce.try_into().ok()?, payload).ok()
            }),
            Algorithm::AesCbc => with_aes!(secret, Aes => {
                let cipher = cbc::Decryptor::<Aes>::new_from_slices(secret, nonce).ok()?;
                cipher.decrypt_padded_vec::<Pkcs7>(ciphertext).ok()
            }),
            Algorithm::Secretbox => {
                let cipher = XSalsa20Poly1305::new_from_slice(secret).ok()?;
                cipher.decrypt(nonce.into(), ciphertext).ok()
            }
        }
    }
}
