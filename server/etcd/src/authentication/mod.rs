//! Authentication: maps a client's token or certificate to a user.
//!
//! Simple tokens are replicated through the Raft log to every member. JWTs are stateless.

mod jwt;
mod passwords;

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_net::listener::Peer;
use holdfast_net::tls::CertificateSubject;
use holdfast_store::Store;
use holdfast_store::auth::{Caller, Session};
use http::HeaderValue;
use jwt::Signer;
use parking_lot::Mutex;
pub(crate) use passwords::PasswordHasher;

/// The token provider (`--auth-token`).
pub enum TokenProvider {
    /// No tokens: users authenticate with client certificates.
    Disabled,
    /// Random tokens, which every member stores.
    Simple,
    /// JSON Web Tokens.
    Jwt(Box<Signer>),
}

impl TokenProvider {
    /// Parses the value of `--auth-token`.
    pub fn parse(spec: &str) -> Result<Self, String> {
        let mut parts = spec.split(',');
        let kind = parts.next().unwrap_or_default();
        let mut options: Vec<(&str, &str)> = Vec::new();
        for part in parts {
            let option = part.split_once('=');
            let option = option.filter(|(_, value)| !value.contains('='));
            let Some((name, value)) = option else {
                return Err(format!(
                    "--auth-token has {part:?} where it needs name=value"
                ));
            };
            if options.iter().any(|(known, _)| *known == name) {
                return Err(format!("--auth-token has the option {name} twice"));
            }
            options.push((name, value));
        }
        match kind {
            "" => Ok(Self::Disabled),
            "simple" => Ok(Self::Simple),
            "jwt" => match Signer::new(&options) {
                Ok(signer) => Ok(Self::Jwt(Box::new(signer))),
                Err(reason) => Err(format!("--auth-token=jwt cannot be used: {reason}")),
            },
            other => Err(format!(
                "--auth-token is {other:?}, but it must be simple, jwt with its options, or empty"
            )),
        }
    }
}

/// Authenticates clients by token, certificate or password.
pub struct Authenticator {
    pub(crate) token_provider: TokenProvider,
    pub(crate) password_hasher: PasswordHasher,
}

impl Authenticator {
    /// Creates an authenticator and starts its password hashing threads.
    pub fn start(token_provider: TokenProvider, bcrypt_cost: u32) -> io::Result<Self> {
        Ok(Self {
            token_provider,
            password_hasher: PasswordHasher::start(bcrypt_cost)?,
        })
    }

    /// Identifies the caller of a request. The token may have a `Bearer` prefix. Returns `None` for a simple token that
    /// this member does not know, although another member may already have applied it.
    pub(crate) fn caller(
        &self,
        store: &Store,
        peer: &Peer,
        token: Option<&HeaderValue>,
    ) -> Option<Caller> {
        let Some(token) = token else {
            let name = peer.user.clone();
            return Some(name.map_or(Caller::Anonymous, Caller::Certificate));
        };
        if let Some(session) = ConnectionAuth::for_peer(peer).token_cache.get(token) {
            return Some(Caller::Session(session));
        }
        let bytes = token.as_bytes();
        let bytes = bytes.strip_prefix(b"Bearer ").unwrap_or(bytes);
        let session = match &self.token_provider {
            TokenProvider::Disabled => None,
            TokenProvider::Simple => Some(store.sessions().find(bytes)?),
            TokenProvider::Jwt(signer) => {
                let token = std::str::from_utf8(bytes).ok();
                let claims = token.and_then(|token| signer.verify(token, unix_time(store)));
                claims.map(|claims| Arc::new(Session::signed(claims, store.now())))
            }
        };
        let Some(session) = session else {
            return Some(Caller::UnknownToken);
        };
        ConnectionAuth::for_peer(peer)
            .token_cache
            .set(token, &session);
        Some(Caller::Session(session))
    }
}

/// Returns the time since the Unix epoch.
pub(crate) fn unix_time(store: &Store) -> Duration {
    Duration::from_millis(store.wall_ms())
}

/// The most recent token of a connection, cached to avoid a lookup or a signature check on every request.
#[derive(Clone, Debug, Default)]
struct TokenCache(Arc<Mutex<Option<CachedToken>>>);

/// The credentials that are cached for one connection.
#[derive(Default)]
pub(crate) struct ConnectionAuth {
    token_cache: TokenCache,
    subject: OnceLock<Option<CertificateSubject>>,
}

impl ConnectionAuth {
    fn for_peer(peer: &Peer) -> &Self {
        peer.state(Self::default)
    }

    /// The subject of the client certificate, which need not be trusted.
    pub(crate) fn subject(peer: &Peer) -> Option<&CertificateSubject> {
        let parse = || CertificateSubject::from_der(&peer.client_certificate.as_ref()?.certificate);
        Self::for_peer(peer).subject.get_or_init(parse).as_ref()
    }
}

/// A token and its session.
type CachedToken = (HeaderValue, Arc<Session>);

impl TokenCache {
    fn get(&self, token: &HeaderValue) -> Option<Arc<Session>> {
        let last = self.0.lock();
        let (_, session) = last.as_ref().filter(|(known, _)| known == token)?;
        Some(session.clone())
    }

    fn set(&self, token: &HeaderValue, session: &Arc<Session>) {
        let mut token = token.clone();
        token.set_sensitive(true);
        *self.0.lock() = Some((token, session.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auth_token_flag_is_parsed_as_in_etcd() {
        assert!(matches!(
            TokenProvider::parse(""),
            Ok(TokenProvider::Disabled)
        ));
        assert!(matches!(
            TokenProvider::parse("simple"),
            Ok(TokenProvider::Simple)
        ));
        for (spec, reason) in [
            ("secret", "it must be simple, jwt"),
            ("jwt", "invalid sign-method \"\""),
            ("jwt,sign-method", "where it needs name=value"),
            ("jwt,priv-key=a=b", "where it needs name=value"),
            ("jwt,ttl=1m,ttl=2m", "the option ttl twice"),
        ] {
            let error = TokenProvider::parse(spec).err().unwrap();
            assert!(error.contains(reason), "{spec}: {error}");
        }
    }
}
