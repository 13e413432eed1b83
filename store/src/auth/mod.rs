//! The identity of a caller, and the sessions of authenticated clients.

mod guard;
mod sessions;

use std::sync::Arc;
use std::time::Duration;

pub use guard::{Enforcement, Marker, WatchRule};
use holdfast_state::Auth;
use holdfast_state::auth::Caller as ResolvedCaller;
use holdfast_state::types::auth_error::AuthError;
pub use sessions::{Session, Sessions, new_token};

/// The claims of a token.
#[derive(Debug, PartialEq, Eq)]
pub struct Claims {
    /// The user name.
    pub user: String,
    /// The auth revision at which the token was issued.
    pub revision: u64,
    /// The remaining lifetime, or `None` if the token does not expire.
    pub expires_in: Option<Duration>,
}

/// The identity on whose behalf a request runs.
#[derive(Clone, Debug)]
pub enum Caller {
    /// The node itself, which has all permissions.
    Node,
    /// A client without credentials.
    Anonymous,
    /// A client with an unknown token.
    UnknownToken,
    /// A client with a token.
    Session(Arc<Session>),
    /// A client whose certificate names this user.
    Certificate(Arc<str>),
}

impl Caller {
    /// Returns the caller for a user whose password was verified at this auth revision.
    pub fn authenticated(user: &str, revision: u64) -> Self {
        let claims = Claims {
            user: user.to_owned(),
            revision,
            expires_in: None,
        };
        Self::Session(Arc::new(Session::signed(claims, Duration::ZERO)))
    }

    /// Returns the user name, or an empty string if there is none.
    pub fn name(&self) -> &str {
        match self {
            Self::Node | Self::Anonymous | Self::UnknownToken => "",
            Self::Session(session) => session.user(),
            Self::Certificate(user) => user,
        }
    }

    /// Resolves the caller for authorization. `now` reads the node's clock, and is called only for tokens.
    pub(crate) fn resolve<'a>(
        &'a self,
        auth: &Auth,
        now: impl FnOnce() -> Duration,
    ) -> Result<ResolvedCaller<'a>, AuthError> {
        let client = |user: &'a str, revision: u64| {
            Ok(ResolvedCaller::Client {
                user,
                // In a command, 0 means the node itself.
                revision: revision.max(1),
            })
        };
        match self {
            Self::Node | Self::Anonymous => Ok(self.without_user()),
            // As in etcd, tokens are ignored while auth is disabled.
            _ if !auth.is_enabled() => Ok(self.without_user()),
            Self::Session(session) if session.is_alive(now()) => {
                let revision = session.revision().unwrap_or(auth.revision());
                client(session.user(), revision)
            }
            Self::Session(_) | Self::UnknownToken => Err(AuthError::InvalidToken),
            Self::Certificate(user) => client(user, auth.revision()),
        }
    }

    /// Resolves the caller while auth is disabled: either the node or an anonymous client.
    pub(crate) fn without_user(&self) -> ResolvedCaller<'static> {
        match self {
            Self::Node => ResolvedCaller::Node,
            // An anonymous client has no permissions at any revision.
            _ => ResolvedCaller::Client {
                user: "",
                revision: 1,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_anonymous_while_auth_is_disabled() {
        let now = Duration::from_secs(1);
        let auth = Auth::default();
        let session = Caller::Session(Arc::new(Session::signed(
            Claims {
                user: "ann".to_owned(),
                revision: 0,
                expires_in: Some(Duration::from_secs(1)),
            },
            now,
        )));
        // While auth is disabled, every client is anonymous, and a token with revision 0 does not count as the node.
        for caller in [&session, &Caller::UnknownToken, &Caller::Anonymous] {
            let known = caller.resolve(&auth, || unreachable!("tokens are ignored"));
            assert_eq!(
                known,
                Ok(ResolvedCaller::Client {
                    user: "",
                    revision: 1
                })
            );
        }
        assert_eq!(session.name(), "ann");
    }
}
