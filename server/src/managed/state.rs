//! The document that all members share. Its methods are pure, apart from generating keys.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use super::token::Token;
use crate::pki::authority::{Authority, fingerprint, random, sha256, unix_time};

/// A CA, and during a rotation the certificate of its predecessor.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TrustRoot {
    pub(crate) current: Authority,
    pub(crate) previous: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TokenRecord {
    secret_digest: String,
    /// The fingerprint of the CA that was current when the token was created.
    ca: String,
    /// A Unix timestamp.
    pub(crate) expires: i64,
}

/// What a member has reported about itself.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberRecord {
    pub(crate) api_url: String,
    /// The fingerprint of the CA that has issued its certificates.
    pub(crate) ca: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterState {
    /// Increases with each change. The higher of the stored and a local copy wins, so an etcd client that deletes the key
    /// or writes back an old value changes nothing.
    pub(crate) generation: u64,
    /// Encrypts the copy in the store.
    key: [u8; 32],
    pub(crate) api_ca: TrustRoot,
    pub(crate) etcd_ca: TrustRoot,
    /// By ID.
    pub(crate) tokens: BTreeMap<String, TokenRecord>,
    /// By name.
    pub(crate) members: BTreeMap<String, MemberRecord>,
}

const CA_NAMES: [&str; 2] = ["holdfast-ca", "holdfast-etcd-ca"];

impl ClusterState {
    pub(crate) fn generate(now: SystemTime) -> io::Result<Self> {
        let [api_ca, etcd_ca] = CA_NAMES.map(|name| {
            Authority::generate(name, None, now).map(|current| TrustRoot {
                current,
                previous: String::new(),
            })
        });
        Ok(Self {
            generation: 1,
            key: random(),
            api_ca: api_ca?,
            etcd_ca: etcd_ca?,
            tokens: BTreeMap::new(),
            members: BTreeMap::new(),
        })
    }

    /// Starts a new generation. It is at least the time, so that it also exceeds that in a restored snapshot.
    pub(crate) fn advance(&mut self, now: SystemTime) {
        let millis = now
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis();
        self.generation = u64::try_from(millis).unwrap_or(0).max(self.generation + 1);
    }

    /// Identifies the CA that tokens pin. That of the Kubernetes API would not do: it also signs for kubelets.
    pub(crate) fn ca_fingerprint(&self) -> String {
        fingerprint(&self.etcd_ca.current.certificate)
    }

    /// Creates a token, and forgets the expired ones.
    pub(crate) fn create_token(&mut self, ttl: Duration, now: SystemTime) -> Token {
        let now = unix_time(now);
        self.tokens.retain(|_, record| record.expires > now);
        let token = Token::generate(self.ca_fingerprint());
        let record = TokenRecord {
            secret_digest: sha256(token.secret.as_bytes()),
            ca: token.ca_fingerprint.clone(),
            expires: now.saturating_add_unsigned(ttl.as_secs()),
        };
        self.tokens.insert(token.id.clone(), record);
        token
    }

    pub(crate) fn check_token(&self, token: &Token, now: SystemTime) -> Result<(), String> {
        let record = self.tokens.get(&token.id);
        let problem =
            match record.filter(|record| record.secret_digest == sha256(token.secret.as_bytes())) {
                Some(record) if record.expires > unix_time(now) => return Ok(()),
                Some(_) => "has expired",
                None => "is wrong, has expired or was revoked",
            };
        Err(format!(
            "the token {problem}; run `holdfast token create` on a member for a new one"
        ))
    }

    pub(crate) fn is_rotating(&self) -> bool {
        !self.api_ca.previous.is_empty()
    }

    /// Replaces both CAs. The old ones stay trusted, and certify the new ones.
    pub(crate) fn begin_rotation(&mut self, now: SystemTime) -> Result<(), String> {
        if self.is_rotating() {
            return Err(
                "a rotation is in progress; end it with `holdfast rotate ca --finish`".to_owned(),
            );
        }
        for (root, name) in [&mut self.api_ca, &mut self.etcd_ca]
            .into_iter()
            .zip(CA_NAMES)
        {
            let new = Authority::generate(name, Some(&root.current), now)
                .map_err(|error| error.to_string())?;
            root.previous = std::mem::replace(&mut root.current, new).certificate;
        }
        Ok(())
    }

    /// Stops trusting the old CAs and their tokens, provided that all `members` have certificates from the new ones.
    pub(crate) fn finish_rotation(&mut self, members: &[String]) -> Result<(), String> {
        if !self.is_rotating() {
            return Err(
                "no rotation is in progress; start one with `holdfast rotate ca`".to_owned(),
            );
        }
        let ca = self.ca_fingerprint();
        let is_behind =
            |name: &&String| self.members.get(*name).is_none_or(|member| member.ca != ca);
        if let Some(name) = members.iter().find(is_behind) {
            return Err(format!(
                "member {name} does not use the new CA yet, and would be locked out; start it or replace it, and try again"
            ));
        }
        for root in [&mut self.api_ca, &mut self.etcd_ca] {
            root.previous.clear();
            root.current.cross_certificate.clear();
        }
        self.tokens.retain(|_, record| record.ca == ca);
        Ok(())
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.key).expect("the key has 32 bytes"))
    }

    pub(crate) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    /// Returns the value for the store.
    pub(crate) fn seal(&self) -> Vec<u8> {
        let (nonce, mut value) = (random::<NONCE_LEN>(), self.to_json().into_bytes());
        let cipher = self.cipher();
        let sealed = cipher.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut value,
        );
        sealed.expect("the document is small");
        [&nonce[..], &value].concat()
    }

    /// Decrypts a value from the store with this document's key.
    pub(crate) fn unseal(&self, value: &[u8]) -> Option<Self> {
        let (nonce, ciphertext) = value.split_first_chunk()?;
        let mut buffer = ciphertext.to_vec();
        let json = self.cipher().open_in_place(
            Nonce::assume_unique_for_key(*nonce),
            Aad::empty(),
            &mut buffer,
        );
        serde_json::from_slice(json.ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_token_is_valid_until_it_expires() {
        let now = SystemTime::now();
        let mut state = ClusterState::generate(now).unwrap();
        let mut token: Token = state.create_token(HOUR, now).to_string().parse().unwrap();
        assert_eq!(state.check_token(&token, now + HOUR / 2), Ok(()));
        assert!(
            state
                .check_token(&token, now + HOUR)
                .unwrap_err()
                .contains("token has expired")
        );
        assert!(!state.to_json().contains(&token.secret));
        token.secret = "0".repeat(32);
        assert!(state.check_token(&token, now).is_err());
    }

    #[test]
    fn only_the_cluster_can_read_and_write_the_stored_copy() {
        let [state, other] = [(); 2].map(|()| ClusterState::generate(SystemTime::now()).unwrap());
        assert!(state.unseal(&state.seal()) == Some(state.clone()));
        assert!(state.unseal(&other.seal()).is_none() && state.unseal(b"").is_none());
    }
}
