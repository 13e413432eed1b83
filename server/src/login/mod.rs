//! Who a client is: the user that its token or its certificate stands for.
//!
//! - `passwords`: hashes and checks passwords, away from the threads that serve.
//! - `sessions`: tokens that the log has told every member; `jwt`: signed tokens, which no member must remember.

mod jwt;
mod passwords;
mod sessions;

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use holdfast_net::listener::Peer;
use holdfast_net::tls::Holder;
use holdfast_state::Auth;
use holdfast_state::auth::{Caller as Known, Denial};
use http::HeaderValue;
use parking_lot::Mutex;

use self::jwt::{Claims, Signer};
pub(crate) use self::passwords::Passwords;
pub use self::sessions::Session;
pub(crate) use self::sessions::{Sessions, new_token};
use crate::node::Node;

/// In whose name something is done.
#[derive(Clone, Debug)]
pub enum Caller {
    /// The node itself, which may do everything.
    Node,
    /// A client that has not logged in.
    Nobody,
    /// A client whose token nobody knows.
    Stranger,
    /// A client with a token.
    Session(Arc<Session>),
    /// A client whose certificate names this user.
    Certificate(Arc<str>),
}

impl Caller {
    /// A client whose password was checked when the auth data had this revision.
    pub(crate) fn checked(user: &str, revision: u64) -> Self {
        let claims = Claims {
            user: user.to_owned(),
            revision,
            left: None,
        };
        Self::Session(Arc::new(Session::signed(claims, Duration::ZERO)))
    }

    /// The user; empty if there is none.
    pub fn name(&self) -> &str {
        match self {
            Self::Node | Self::Nobody | Self::Stranger => "",
            Self::Session(session) => session.user(),
            Self::Certificate(user) => user,
        }
    }

    /// The caller as the rule must know it. `now` tells the time of the node's clock, which only tokens need.
    pub(crate) fn known<'a>(
        &'a self,
        auth: &Auth,
        now: impl FnOnce() -> Duration,
    ) -> Result<Known<'a>, Denial> {
        let client = |user: &'a str, revision: u64| {
            Ok(Known::Client {
                user,
                // In a command, 0 means the node itself.
                revision: revision.max(1),
            })
        };
        match self {
            Self::Node | Self::Nobody => Ok(self.unnamed()),
            // As in etcd, tokens mean nothing as long as rights are not enforced.
            _ if !auth.is_enabled() => Ok(self.unnamed()),
            Self::Session(session) if session.is_alive(now()) => {
                let revision = session.revision().unwrap_or(auth.revision());
                client(session.user(), revision)
            }
            Self::Session(_) | Self::Stranger => Err(Denial::BadToken),
            Self::Certificate(user) => client(user, auth.revision()),
        }
    }

    /// The caller as long as rights are not enforced: the node, or nobody.
    pub(crate) fn unnamed(&self) -> Known<'static> {
        match self {
            Self::Node => Known::Node,
            // Who has no name has no rights, at whatever revision.
            _ => Known::Client {
                user: "",
                revision: 1,
            },
        }
    }
}

/// Which tokens there are (`--auth-token`).
pub(crate) enum Tokens {
    /// None: users log in by certificate.
    Off,
    /// Random ones, which every member remembers.
    Simple,
    /// Signed ones.
    Signed(Box<Signer>),
}

impl Tokens {
    /// Reads the value of the flag. The error says what is wrong with it.
    pub(crate) fn new(text: &str) -> Result<Self, String> {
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
    pub(crate) fn start(tokens: Tokens, bcrypt_cost: u32) -> io::Result<Self> {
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

    #[test]
    fn a_caller_whose_token_is_over_never_counts_as_the_node_or_as_nobody() {
        let now = Duration::from_secs(1);
        let auth = Auth::default();
        let session = Caller::Session(Arc::new(Session::signed(
            Claims {
                user: "ann".to_owned(),
                revision: 0,
                left: Some(Duration::from_secs(1)),
            },
            now,
        )));
        // Before rights are enforced, everybody is nobody, and a token that claims revision 0 is still a client's.
        for caller in [&session, &Caller::Stranger, &Caller::Nobody] {
            let known = caller.known(&auth, || unreachable!("nobody has a token"));
            assert_eq!(
                known,
                Ok(Known::Client {
                    user: "",
                    revision: 1
                })
            );
        }
        assert_eq!(session.name(), "ann");
    }
}
