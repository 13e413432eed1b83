//! How two members find out whether each has all that the other one has seen of it.
//!
//! The first thing said on a connection, and again once a second, is a greeting: the caller says what it remembers of the
//! other member, and is told what that one remembers of everybody. Then
//!
//! - a member that is called and lacks something refuses, so the caller does not use its votes and acknowledgements;
//! - a caller that lacks something is *quarantined*: it takes no part any more, also after a restart.
//!
//! Only answers count, because they come from the address at which the other member is known. What a caller says of
//! itself, or of the member it calls, could be said by anybody: it has no effect beyond the refusal.
//!
//! Answers also tell which levels the members know, and which one the cluster has (`store/src/level.rs`).

use std::sync::{Arc, Weak};

use holdfast_proto::peer::{HelloReply, HelloRequest, LogId, Remembered};

use super::authorization::Standing;
use super::{Inbound, LinkError};
use crate::storage::data_dir::Starts;
use crate::storage::peer_progress::{Memory, Own, REPLACE};
use crate::version::HOLDFAST_VERSION;

/// This member's own data, to be compared with what others remember of it.
pub trait Myself: Send + Sync + 'static {
    /// The term it is in, and the newest entry in its log or its state.
    fn standing(&self) -> (u64, (u64, u64));

    /// Whether another member was removed, and what is left of its part.
    fn standing_of(&self, member: u64) -> Standing;

    /// The newest entry it has applied.
    fn applied(&self) -> Option<LogId>;

    /// Its data cannot be trusted: from now on it takes no part, also after a restart.
    fn quarantine(&self, reason: String);

    /// Another member says that this one was removed from the cluster.
    fn hear_of_removal(&self, by: u64);

    /// The cluster's level, as far as this member has applied the log.
    fn level(&self) -> u32;

    /// Another member says which level the cluster has. If this version does not know it, the member stops, and the answer
    /// says why.
    fn hear_of_level(&self, level: u32) -> Result<(), String>;
}

/// Why a version that knows the levels up to `newest` cannot take part in a cluster, and what to do; none if it can.
pub(crate) fn too_old(cluster: u32, newest: u32) -> Option<String> {
    (cluster > newest).then(|| {
        format!(
            "the cluster has level {cluster}, but this version of Holdfast ({HOLDFAST_VERSION}) knows levels only up to \
             {newest}; start the version that the other members run"
        )
    })
}

/// Greets other members for this one.
pub struct Greeter {
    member_id: u64,
    starts: Starts,
    memory: Arc<Memory>,
    /// Weak, because `Inbound` holds this greeter.
    inbound: Weak<Inbound>,
}

/// A greeting that has no answer yet.
pub struct Greeting {
    to: u64,
    request: HelloRequest,
    myself: Arc<dyn Myself>,
}

impl Greeting {
    /// What is to be sent.
    pub fn request(&self) -> HelloRequest {
        self.request.clone()
    }

    /// Ends a greeting that was refused because this member was removed.
    pub fn refused_for_removal(self) {
        self.myself.hear_of_removal(self.to);
    }
}

impl Greeter {
    /// A greeter for a member. `inbound` must be held elsewhere; it knows the member's data once consensus runs.
    pub fn new(
        member_id: u64,
        starts: Starts,
        memory: Arc<Memory>,
        inbound: &Arc<Inbound>,
    ) -> Self {
        Self {
            member_id,
            starts,
            memory,
            inbound: Arc::downgrade(inbound),
        }
    }

    /// The number of this start.
    pub fn start(&self) -> u64 {
        self.starts.newest
    }

    /// What is remembered of the others.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// What this member lacks of what another one remembers of it, in words; none if it lacks nothing.
    pub fn lacks(&self, myself: &dyn Myself, remembered: &Remembered) -> Option<String> {
        let (term, last) = myself.standing();
        let own = Own {
            starts: &self.starts.all,
            term,
            last,
        };
        own.lacks(remembered)
    }

    /// Begins a greeting.
    pub fn greet(&self, to: u64) -> Result<Greeting, LinkError> {
        let starting = || LinkError::NotConnected(to);
        let inbound = self.inbound.upgrade();
        let myself = inbound
            .and_then(|inbound| inbound.myself())
            .ok_or_else(starting)?;
        let request = HelloRequest {
            remembered: Some(self.memory.of(to)),
            applied: myself.applied(),
        };
        Ok(Greeting {
            to,
            request,
            myself,
        })
    }

    /// Ends a greeting that was answered at the other member's known address. On return, news from the answer is on
    /// this member's disk.
    ///
    /// An error means that the two must not deal with each other.
    pub async fn answered(&self, greeting: Greeting, reply: HelloReply) -> Result<(), LinkError> {
        let Greeting {
            to,
            request,
            myself,
        } = greeting;
        myself
            .hear_of_level(reply.level)
            .map_err(LinkError::Refused)?;
        let of_this = reply.known.iter().find(|one| one.member == self.member_id);
        if of_this.is_some_and(|remembered| self.starts.is_of_other_restore(remembered)) {
            // Nothing is wrong with this folder, so it is not quarantined. It waits for members of its own restore.
            return Err(LinkError::Refused(format!(
                "member {to:x} runs on another restore of the same backup; restore that member too. If the others are \
                 healthy and only this member was to be repaired, {REPLACE}"
            )));
        }
        let lacking = of_this.and_then(|remembered| self.lacks(&*myself, remembered));
        let lost = lacking
            .map(|lacking| format!("its data folder was lost, or is an old copy: {lacking}"))
            .or_else(|| differs(request.applied, myself.standing().0, &reply));
        if let Some(reason) = lost {
            let reason = format!("{reason} (found by member {to:x})");
            myself.quarantine(reason.clone());
            return Err(LinkError::Refused(reason));
        }
        let asked = request.remembered.unwrap_or_default();
        let has = reply.has.unwrap_or_default();
        self.memory.met(to, &asked, &has);
        for third in &reply.known {
            if third.member != self.member_id && third.member != to && third.member != 0 {
                self.memory.told(third);
            }
        }
        // If this fails on a full disk, the cluster must go on anyway; the worker has logged it.
        let _ = self.memory.saved().await;
        // Members acknowledge entries only to the leader: a follower learns here what they have. This is saved soon.
        if let Some(applied) = reply.applied {
            self.memory.acknowledged(to, has.term, applied);
        }
        Ok(())
    }
}

/// Says how this member contradicts a leader of its own or a later term: it has applied an entry that this leader
/// lacks, or has of another term. None if it does not.
fn differs(applied: Option<LogId>, own_term: u64, reply: &HelloReply) -> Option<String> {
    let applied = applied?;
    if reply.leads_in == 0 || reply.leads_in < own_term {
        return None;
    }
    let last = reply.has.as_ref().and_then(|has| has.last);
    let there = match reply.applied_term {
        0 if last.is_some_and(|last| last.index < applied.index) => {
            "the leader's log ends before it".to_owned()
        }
        // The leader does not know that term any more, or not yet.
        0 => return None,
        term if term == applied.term => return None,
        term => format!("on the leader it has term {term}"),
    };
    Some(format!(
        "it has applied an entry that the cluster does not have: entry {} of term {} ({there}). The folder may have the \
         only copy of an acknowledged write",
        applied.index, applied.term
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_that_does_not_know_the_level_of_the_cluster_is_told_what_to_do() {
        assert_eq!(too_old(0, 5), None, "the other version tells no level");
        assert_eq!(too_old(5, 5), None);
        let text = too_old(6, 5).unwrap();
        assert!(
            text.contains("level 6") && text.contains("up to 5; start"),
            "{text}"
        );
    }

    #[test]
    fn a_leader_that_lacks_applied_entries_is_detected() {
        let id = |term, index| Some(LogId { term, index });
        let leader = |leads_in, last, applied_term| HelloReply {
            has: Some(Remembered {
                last,
                ..Remembered::default()
            }),
            leads_in,
            applied_term,
            ..HelloReply::default()
        };
        for sound in [
            leader(5, id(5, 90), 4),
            leader(5, id(5, 80), 0),
            // Deposed, or no leader at all.
            leader(4, id(4, 70), 3),
            leader(0, id(5, 70), 3),
        ] {
            assert_eq!(differs(id(4, 80), 5, &sound), None, "{sound:?}");
        }
        for other in [leader(5, id(5, 79), 0), leader(6, id(6, 90), 5)] {
            let text = differs(id(4, 80), 5, &other).unwrap();
            assert!(text.contains("entry 80 of term 4 ("), "{text}");
        }
    }
}
