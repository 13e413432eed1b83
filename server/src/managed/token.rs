//! Join tokens: `hf1.<fingerprint of the CA>.<ID>.<secret>`.

use std::fmt;
use std::str::FromStr;

use crate::pki::authority::{hex, random};

const PREFIX: &str = "hf1";

/// Authenticates the cluster to a new member, and the member to the cluster.
#[derive(Clone)]
pub(crate) struct Token {
    pub(crate) ca_fingerprint: String,
    /// Names the token in lists and logs.
    pub(crate) id: String,
    pub(crate) secret: String,
}

impl Token {
    pub(crate) fn generate(ca_fingerprint: String) -> Self {
        Self {
            ca_fingerprint,
            id: hex(&random::<4>()),
            secret: hex(&random::<16>()),
        }
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{PREFIX}.{}.{}.{}",
            self.ca_fingerprint, self.id, self.secret
        )
    }
}

impl FromStr for Token {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts: Vec<_> = text.trim().split('.').collect();
        // A token from a server becomes part of a command that root pastes.
        let hex_length = |part: &str| {
            part.bytes()
                .all(|byte| byte.is_ascii_hexdigit())
                .then_some(part.len())
        };
        match parts[..] {
            [PREFIX, ca, id, secret] if [ca, id, secret].map(hex_length) == [64, 8, 32].map(Some) => Ok(Self {
                ca_fingerprint: ca.to_owned(),
                id: id.to_owned(),
                secret: secret.to_owned(),
            }),
            _ => Err("the token is malformed or incomplete; copy all of it, or run `holdfast token create` on a member".to_owned()),
        }
    }
}
