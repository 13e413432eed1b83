//! Who a client is: the user that its token or its certificate stands for.
//!
//! - `passwords`: hashes and checks passwords, away from the threads that serve.
//! - `sessions`: tokens that the log has told every member; `jwt`: signed tokens, which no member must remember.

mod jwt;
mod passwords;

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_net::listener::Peer;
use holdfast_net::tls::Holder;
use holdfast_store::auth::{Caller, Session};
use holdfast_store::raft::node::Node;
use http::HeaderValue;
use jwt::Signer;
use parking_lot::Mutex;
pub(crate) use passwords::Passwords;

/// Which tokens there are (`--auth-token`).
pub enum Tokens {
    /// None: users log in by certificate.
    Off,
    /// Random ones, which every member remembers.
    Simple,
    /// Signed ones.
    Signed(Box<Signer>),
}

impl Tokens {
    /// Reads the value of the flag. The error says what is wrong with it.
    pub fn new(text: &str) -> Result<Self, String> {
        let mut parts = text.split(',');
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
            "" => Ok(Self::Off),
            "simple" => Ok(Self::Simple),
            "jwt" => match Signer::new(&options) {
                Ok(signer) => Ok(Self::Signed(Box::new(signer))),
                Err(reason) => Err(format!("--auth-token=jwt cannot be used: {reason}")),
            },
            other => Err(format!(
                "--auth-token is {other:?}, but it must be simple, jwt with its options, or empty"
            )),
        }
    }
}

/// What clients log in with.
pub struct Login {
    pub(crate) tokens: Tokens,
    pub(crate) passwords: Passwords,
}

impl Login {
    /// Starts the threads for passwords.
    pub fn start(tokens: Tokens, bcrypt_cost: u32) -> io::Result<Self> {
        Ok(Self {
            tokens,
            passwords: Passwords::start(bcrypt_cost)?,
        })
    }

    /// Who sends a request with this token, which may stand after the word `Bearer`. None if the token is not known here;
    /// another member may know it already.
    pub(crate) fn caller(
        &self,
        node: &Node,
        peer: &Peer,
        token: Option<&HeaderValue>,
    ) -> Option<Caller> {
        let Some(token) = token else {
            let name = peer.user.clone();
            return Some(name.map_or(Caller::Nobody, Caller::Certificate));
        };
        if let Some(session) = ConnectionAuth::of(peer).last_login.of(token) {
            return Some(Caller::Session(session));
        }
        let bytes = token.as_bytes();
        let bytes = bytes.strip_prefix(b"Bearer ").unwrap_or(bytes);
        let session = match &self.tokens {
            Tokens::Off => None,
            Tokens::Simple => Some(node.sessions().find(bytes)?),
            Tokens::Signed(signer) => {
                let token = std::str::from_utf8(bytes).ok();
                let claims = token.and_then(|token| signer.check(token, wall(node)));
                claims.map(|claims| Arc::new(Session::signed(claims, node.now())))
            }
        };
        let Some(session) = session else {
            return Some(Caller::Stranger);
        };
        ConnectionAuth::of(peer).last_login.set(token, &session);
        Some(Caller::Session(session))
    }
}

/// The time since 1970.
pub(crate) fn wall(node: &Node) -> Duration {
    Duration::from_millis(node.wall_ms())
}

/// The token that a connection used last, so that it need not be looked up or verified for each request.
#[derive(Clone, Debug, Default)]
pub struct LastLogin(Arc<Mutex<Option<LoggedIn>>>);

/// The credentials that are cached for one connection.
#[derive(Default)]
pub struct ConnectionAuth {
    last_login: LastLogin,
    subject: OnceLock<Option<Holder>>,
}

impl ConnectionAuth {
    fn of(peer: &Peer) -> &Self {
        peer.state(Self::default)
    }

    /// The subject of the client certificate, which need not be trusted.
    pub fn subject(peer: &Peer) -> Option<&Holder> {
        let parse = || Holder::of(&peer.shown.as_ref()?.certificate);
        Self::of(peer).subject.get_or_init(parse).as_ref()
    }
}

/// A token, and whose it is.
type LoggedIn = (HeaderValue, Arc<Session>);

impl LastLogin {
    fn of(&self, token: &HeaderValue) -> Option<Arc<Session>> {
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
    fn kinds_of_tokens_are_read_as_in_etcd() {
        assert!(matches!(Tokens::new(""), Ok(Tokens::Off)));
        assert!(matches!(Tokens::new("simple"), Ok(Tokens::Simple)));
        for (text, reason) in [
            ("secret", "it must be simple, jwt"),
            ("jwt", "its sign-method is \"\""),
            ("jwt,sign-method", "where it needs name=value"),
            ("jwt,priv-key=a=b", "where it needs name=value"),
            ("jwt,ttl=1m,ttl=2m", "the option ttl twice"),
        ] {
            let error = Tokens::new(text).err().unwrap();
            assert!(error.contains(reason), "{text}: {error}");
        }
    }
}
