//! The tokens that clients have got from any member of the cluster, and how long each still lives.
//!
//! The log tells every member of a new token. It carries only the token's hash, and nothing else is kept.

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

/// How many tokens are kept. Beyond that, the ones that were not used for longest end.
const MOST: usize = 100_000;

/// How long a token lives after its last use, if the settings do not say so.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

/// A use is noted only if the last one is at least this old, or half of the time that the token lives. To note each one
/// would cost more than the request, on many processors.
const NOTED_MS: u64 = 1_000;

/// A client that has logged in.
#[derive(Debug)]
pub struct Session {
    user: Box<str>,
    /// For a signed token: the revision of the auth data at which it was made.
    revision: Option<u64>,
    /// In milliseconds of the node's clock; 0 if it has ended early.
    ends: AtomicU64,
    /// How long it lives after its last use; 0 if its end is fixed.
    ttl: u64,
}

impl Session {
    /// For a signed token that was checked now.
    pub fn signed(claims: Claims, now: Duration) -> Self {
        let ends = claims.left.map_or(u64::MAX, |left| millis(now + left));
        Self {
            user: claims.user.into(),
            revision: Some(claims.revision),
            ends: AtomicU64::new(ends),
            ttl: 0,
        }
    }

    /// The user.
    pub fn user(&self) -> &str {
        &self.user
    }

    pub(super) fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Whether the token is still valid. If so, this was a use of it.
    pub(super) fn is_alive(&self, now: Duration) -> bool {
        let now = millis(now);
        let ends = self.ends.load(Ordering::Relaxed);
        if now >= ends {
            return false;
        }
        let renewed = now + self.ttl;
        if self.ttl > 0 && renewed >= ends + NOTED_MS.min(self.ttl / 2) {
            // If this fails, another request has noted its use, or the session was ended.
            let _ = self
                .ends
                .compare_exchange(ends, renewed, Ordering::Relaxed, Ordering::Relaxed);
        }
        true
    }

    fn end(&self) {
        self.ends.store(0, Ordering::Relaxed);
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// All tokens, by their hashes.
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
    /// Sets how long tokens live after their last use; zero for the default. Tokens that the log has told so far end: it
    /// does not tell how old they are.
    pub fn begin(&self, ttl: Duration) {
        let ttl = if ttl.is_zero() { DEFAULT_TTL } else { ttl };
        self.ttl.store(millis(ttl), Ordering::Relaxed);
        self.clear();
    }

    /// The session of a token.
    pub fn find(&self, token: &[u8]) -> Option<Arc<Session>> {
        let hash = hash(token);
        let bytes: &[u8] = hash.as_ref();
        self.by_hash.read().get(bytes).cloned()
    }

    /// Takes over what applied commands did.
    pub fn changed(&self, changes: &[TokenChange], now: Duration) {
        for change in changes {
            match change {
                TokenChange::Issued { user, token } => self.began(user, token, now),
                TokenChange::Revoked { user } => self.end_those(|session| *session.user == **user),
                TokenChange::AllRevoked => self.clear(),
            }
        }
    }

    /// Ends all of them.
    pub fn clear(&self) {
        self.end_those(|_| true);
    }

    fn began(&self, user: &str, hash: &[u8], now: Duration) {
        if self.by_hash.read().len() >= MOST {
            self.make_room();
        }
        let ttl = self.ttl.load(Ordering::Relaxed);
        let session = Session {
            user: user.into(),
            revision: None,
            ends: AtomicU64::new(millis(now) + ttl),
            ttl,
        };
        self.by_hash.write().insert(hash.into(), Arc::new(session));
    }

    /// Ends the half that was not used for longest.
    fn make_room(&self) {
        let ends = |session: &Session| session.ends.load(Ordering::Relaxed);
        let mut all: Vec<u64> = self.by_hash.read().values().map(|one| ends(one)).collect();
        let middle = all.len() / 2;
        let (_, &mut middle, _) = all.select_nth_unstable(middle);
        self.end_those(|session| ends(session) <= middle);
    }

    fn end_those(&self, is_over: impl Fn(&Session) -> bool) {
        self.by_hash.write().retain(|_, session| {
            let is_over = is_over(session);
            if is_over {
                // Connections remember their last session.
                session.end();
            }
            !is_over
        });
    }
}

/// A new token, and its hash; none if the system has no randomness.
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
        let began = TokenChange::Issued {
            user: user.to_owned(),
            token: hash.into(),
        };
        sessions.changed(&[began], now);
        token
    }

    #[test]
    fn a_token_lives_as_long_as_it_is_used() {
        let sessions = Sessions::default();
        for ttl in [10, 1].map(Duration::from_secs) {
            sessions.begin(ttl);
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
    fn the_end_of_tokens_reaches_those_who_remember_them() {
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
        sessions.changed(&[ended], START);
        assert!(!anns.is_alive(START) && find(&ann).is_none());
        assert!(bobs.is_alive(START) && find(&bob).is_some());
        sessions.changed(&[TokenChange::AllRevoked], START);
        assert!(!bobs.is_alive(START) && find(&bob).is_none());
    }

    #[test]
    fn too_many_tokens_push_out_those_that_were_not_used_for_longest() {
        let sessions = Sessions::default();
        let first = log_in(&sessions, "ann", START);
        let at = |number: usize| START + Duration::from_millis(number as u64);
        for number in 1..MOST {
            let hash = number.to_be_bytes();
            sessions.began("bob", &hash, at(number));
        }
        let last = log_in(&sessions, "ann", at(MOST));
        assert!(sessions.find(first.as_bytes()).is_none());
        assert!(sessions.find(last.as_bytes()).is_some());
        assert!(sessions.by_hash.read().len() <= MOST / 2 + 1);
    }
}
