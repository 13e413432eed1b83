//! What an answer about a user or a right rests on: some objects, as they were.
//!
//! Indexes and caches may be behind the store. So nobody trusts their answers: a read checks the proof when it has read, a
//! watch before it sends, and a write in its transaction. A right is therefore gone at the revision that removed it.

use std::sync::Arc;

use holdfast_machinery::auth::rbac::Source;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_state::View;
use smallvec::SmallVec;

use super::Pass;
use crate::resource::Api;
use crate::resource::objects::{Change, Registry};

#[derive(Clone, Debug)]
struct Fact {
    key: Arc<str>,
    changed: i64,
    /// If it is enough that the object still exists: the revision that created it.
    created: Option<i64>,
}

/// The default rests on nothing, and holds for ever.
#[derive(Clone, Debug, Default)]
pub(crate) struct Proof {
    facts: SmallVec<[Fact; 2]>,
    /// When it ends, in seconds since 1970.
    until: Option<i64>,
    /// From when on it must be made anew for new requests. Those that run may go on.
    stale: Option<i64>,
    /// A revision at which all facts were true. A read that ends at the same one need not look them up again.
    true_at: Option<i64>,
}

impl Proof {
    /// It needs an object as it is.
    pub(super) fn as_it_is(&mut self, source: &Source) {
        self.true_at = None;
        self.facts.push(Fact {
            key: source.key.clone(),
            changed: source.revision,
            created: None,
        });
    }

    /// It needs an object of a view, which may change. A pod's token stays good when the pod's status changes.
    pub(super) fn while_there(&mut self, view: &View, key: &str) {
        let (created, changed) = view.index.revisions(key.as_bytes()).unwrap_or_default();
        self.true_at = None;
        self.facts.push(Fact {
            key: key.into(),
            changed,
            created: Some(created),
        });
    }

    /// It ends at a time, or earlier.
    pub(super) fn end_at(&mut self, time: i64) {
        self.until = Some(self.until.map_or(time, |until| until.min(time)));
    }

    /// New requests cannot use it from a time on.
    pub(super) fn check_again_at(&mut self, time: i64) {
        self.stale = Some(time);
    }

    /// It also needs what another one needs.
    pub(super) fn add(&mut self, other: &Self) {
        self.true_at = None;
        self.facts.extend(other.facts.iter().cloned());
        other.until.into_iter().for_each(|until| self.end_at(until));
    }

    /// Whether it holds, as far as this member knows.
    pub(crate) fn holds(&self, registry: &Registry) -> bool {
        self.is(registry, |fact, (created, changed)| {
            fact.created
                .map_or(fact.changed == changed, |own| own == created)
        })
    }

    /// The same proof, unless one of its objects has changed.
    pub(super) fn checked(mut self, registry: &Registry) -> Option<Self> {
        let view = registry.reader().view();
        self.true_at = Some(view.revision);
        self.all(&view, |fact, (_, changed)| fact.changed == changed)
            .then_some(self)
    }

    /// Whether it holds, and none of its objects has changed at all.
    pub(super) fn is_untouched(&self, registry: &Registry) -> bool {
        self.stale.is_none_or(|stale| registry.now() < stale)
            && self.is(registry, |fact, (_, changed)| fact.changed == changed)
    }

    fn is(&self, registry: &Registry, is_true: impl Fn(&Fact, (i64, i64)) -> bool) -> bool {
        if self.until.is_some_and(|until| registry.now() >= until) {
            return false;
        }
        self.facts.is_empty() || {
            let view = registry.reader().view();
            self.true_at == Some(view.revision) || self.all(&view, is_true)
        }
    }

    fn all(&self, view: &View, is_true: impl Fn(&Fact, (i64, i64)) -> bool) -> bool {
        let found = |fact: &Fact| view.index.revisions(fact.key.as_bytes());
        self.facts
            .iter()
            .all(|fact| found(fact).is_some_and(|found| is_true(fact, found)))
    }

    /// Lets a transaction fail unless it holds.
    pub(crate) fn require(&self, change: &mut Change) {
        for fact in &self.facts {
            match fact.created {
                Some(created) => change.only_created_at(&fact.key, created),
                None => change.only_at(&fact.key, fact.changed),
            };
        }
    }
}

impl Pass {
    /// Whether the client is still this user, and still has the right.
    pub(crate) fn holds(&self, registry: &Registry) -> bool {
        self.identity.holds(registry) && self.right.holds(registry)
    }
}

impl Api {
    /// Catches up with the leader, and fails if a pass no longer holds then. The door begins such a request again.
    pub(crate) async fn confirm(&self, pass: &Pass) -> Result<(), Status> {
        self.registry.barrier().await?;
        if pass.holds(&self.registry) {
            return Ok(());
        }
        Err(Status::new(
            Reason::Conflict,
            "the rights of the user have changed; please try again",
        ))
    }
}
