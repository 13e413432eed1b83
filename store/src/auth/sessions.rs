//! The tokens that any member of the cluster has issued, and their expiry.
//!
//! New tokens are replicated through the log. Only their hashes are logged and stored.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_state::TokenChange;
use parking_lot::RwLock;
use ring::digest::{Digest, SHA256, digest};
use ring::rand::{SecureRandom as _, SystemRandom};

use super::Claims;

/// The maximum number of tokens. Beyond it, the least recently used ones are revoked.
const MAX_SESSIONS: usize = 100_000;

/// The default lifetime of a token after its last use.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

/// A token is renewed only if the last renewal is at least this old, or half the TTL. On many cores, renewing on every
/// use would cost more than the request.
const RENEW_INTERVAL_MS: u64 = 1_000;

/// An authenticated client.
#[derive(Debug)]
pub struct Session {
    user: Box<str>,
    /// For a signed token, the auth revision at which it was issued.
    revision: Option<u64>,
    /// In milliseconds on the node's clock, or 0 if the token was revoked.
    expires_at: AtomicU64,
    /// The lifetime after the last use, or 0 if the expiry is fixed.
    ttl: u64,
}

impl Session {
    /// Creates a session for a signed token that was verified at `now`.
    pub fn signed(claims: Claims, now: Duration) -> Self {
        let expires_at = claims
            .expires_in
            .map_or(u64::MAX, |expires_in| millis(now + expires_in));
        Self {
            user: claims.user.into(),
            revision: Some(claims.revision),
            expires_at: AtomicU64::new(expires_at),
            ttl: 0,
        }
    }

    /// Returns the user name.
    pub fn user(&self) -> &str {
        &self.user
    }

    pub(super) fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Returns whether the token is still valid, and renews it if so.
    pub(super) fn is_alive(&self, now: Duration) -> bool {
        let now = millis(now);
        let expires_at = self.expires_at.load(Ordering::Relaxed);
        if now >= expires_at {
            return false;
        }
        let renewed = now + self.ttl;
        if self.ttl > 0 && renewed >= expires_at + RENEW_INTERVAL_MS.min(self.ttl / 2) {
            // A failure means that another request renewed the session, or that it was revoked.
            let _ = self.expires_at.compare_exchange(
                expires_at,
                renewed,
                Ordering::Relaxed,
                Ordering::Relaxed,
            );
        }
        true
    }

    fn end(&self) {
        self.expires_at.store(0, Ordering::Relaxed);
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// All sessions, by token hash.
pub struct Sessions {
    by_hash: RwLock<HashMap<Box<[u8]>, Arc<Session>>>,
    ttl: AtomicU64,
}

impl Default for Sessions {
    fn default() -> Self {
        Self {
            by_hash: RwLock::default(),
            ttl: AtomicU64::new(millis(DEFAULT_TTL)),
        }
    }
}

impl Sessions {
    /// Sets the TTL of tokens, with zero for the default. Revokes the tokens replayed from the log so far, because
    /// their age is unknown.
    pub fn reset(&self, ttl: Duration) {
        let ttl = if ttl.is_zero() { DEFAULT_TTL } else { ttl };
        self.ttl.store(millis(ttl), Ordering::Relaxed);
        self.clear();
    }

    /// Returns the session of a token.
    pub fn find(&self, token: &[u8]) -> Option<Arc<Session>> {
        let hash = hash(token);
        let bytes: &[u8] = hash.as_ref();
        self.by_hash.read().get(bytes).cloned()
    }

    /// Applies the token changes of applied commands.
    pub fn apply(&self, changes: &[TokenChange], now: Duration) {
        for change in changes {
            match change {
                TokenChange::Issued { user, token } => self.insert(user, token, now),
                TokenChange::Revoked { user } => {
                    self.revoke_where(|session| *session.user == **user)
                }
                TokenChange::AllRevoked => self.clear(),
            }
        }
    }

    /// Revokes all sessions.
    pub fn clear(&self) {
        self.revoke_where(|_| true);
    }

    fn insert(&self, user: &str, hash: &[u8], now: Duration) {
        if self.by_hash.read().len() >= MAX_SESSIONS {
            self.evict_oldest();
        }
        let ttl = self.ttl.load(Ordering::Relaxed);
        let session = Session {
            user: user.into(),
            revision: None,
            expires_at: AtomicU64::new(millis(now) + ttl),
            ttl,
        };
        self.by_hash.write().insert(hash.into(), Arc::new(session));
    }

    /// Revokes the least recently used half of the sessions.
    fn evict_oldest(&self) {
        let expires_at = |session: &Session| session.expires_at.load(Ordering::Relaxed);
        let mut all: Vec<u64> = self
            .by_hash
            .read()
            .values()
            .map(|one| expires_at(one))
            .collect();
        let middle = all.len() / 2;
        let (_, &mut middle, _) = all.select_nth_unstable(middle);
        self.revoke_where(|session| expires_at(session) <= middle);
    }

    fn revoke_where(&self, should_revoke: impl Fn(&Session) -> bool) {
        self.by_hash.write().retain(|_, session| {
            let should_revoke = should_revoke(session);
            if should_revoke {
                // Connections cache their last session.
                session.end();
            }
            !should_revoke
        });
    }
}

/// Generates a token and its hash. Returns `None` if the system RNG fails.
pub fn new_token() -> Option<(String, Vec<u8>)> {
    let mut random = [0; 24];
    SystemRandom::new().fill(&mut random).ok()?;
    let token = URL_SAFE_NO_PAD.encode(random);
    let hash = hash(token.as_bytes()).as_ref().to_vec();
    Some((token, hash))
}

fn hash(token: &[u8]) -> Digest {
    digest(&SHA256, token)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::from_secs(50);

    fn log_in(sessions: &Sessions, user: &str, now: Duration) -> String {
        let (token, hash) = new_token().unwrap();
        let insert = TokenChange::Issued {
            user: user.to_owned(),
            token: hash.into(),
        };
        sessions.apply(&[insert], now);
        token
    }

    #[test]
    fn a_token_lives_as_long_as_it_is_used() {
        let sessions = Sessions::default();
        for ttl in [10, 1].map(Duration::from_secs) {
            sessions.reset(ttl);
            let token = log_in(&sessions, "ann", START);
            let session = sessions.find(token.as_bytes()).unwrap();
            for uses in 1..=3 {
                assert!(session.is_alive(START + ttl * uses * 9 / 10));
            }
            assert!(!session.is_alive(START + ttl * 37 / 10));
        }
        assert!(sessions.find(b"guessed").is_none());
    }

    #[test]
    fn revocation_invalidates_cached_sessions() {
        let sessions = Sessions::default();
        let find = |token: &String| sessions.find(token.as_bytes());
        let (ann, bob) = (
            log_in(&sessions, "ann", START),
            log_in(&sessions, "bob", START),
        );
        let (anns, bobs) = (find(&ann).unwrap(), find(&bob).unwrap());
        let ended = TokenChange::Revoked {
            user: "ann".to_owned(),
        };
        sessions.apply(&[ended], START);
        assert!(!anns.is_alive(START) && find(&ann).is_none());
        assert!(bobs.is_alive(START) && find(&bob).is_some());
        sessions.apply(&[TokenChange::AllRevoked], START);
        assert!(!bobs.is_alive(START) && find(&bob).is_none());
    }

    #[test]
    fn the_least_recently_used_tokens_are_evicted() {
        let sessions = Sessions::default();
        let first = log_in(&sessions, "ann", START);
        let at = |number: usize| START + Duration::from_millis(number as u64);
        for number in 1..MAX_SESSIONS {
            let hash = number.to_be_bytes();
            sessions.insert("bob", &hash, at(number));
        }
        let last = log_in(&sessions, "ann", at(MAX_SESSIONS));
        assert!(sessions.find(first.as_bytes()).is_none());
        assert!(sessions.find(last.as_bytes()).is_some());
        assert!(sessions.by_hash.read().len() <= MAX_SESSIONS / 2 + 1);
    }
}
