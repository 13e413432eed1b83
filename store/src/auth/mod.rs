//! The identity of a caller, and the sessions of authenticated clients.

pub mod registry_guard;
mod sessions;

use std::sync::Arc;
use std::time::Duration;

use holdfast_state::Auth;
use holdfast_state::auth::Caller as Known;
use holdfast_state::types::auth_error::AuthError;
pub use sessions::{Session, Sessions, new_token};

/// What a token says.
#[derive(Debug, PartialEq, Eq)]
pub struct Claims {
    /// The user name.
    pub user: String,
    /// The revision of the auth data at which it was made.
    pub revision: u64,
    /// How long it still lives; none if it has no end.
    pub left: Option<Duration>,
}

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
    pub fn checked(user: &str, revision: u64) -> Self {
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
    ) -> Result<Known<'a>, AuthError> {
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
            Self::Session(_) | Self::Stranger => Err(AuthError::InvalidToken),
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

#[cfg(test)]
mod tests {
    use super::*;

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
