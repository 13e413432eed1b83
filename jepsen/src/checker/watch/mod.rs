//! Checks that each watcher receives exactly the events that it requested, in order. The first nine rules are named
//! after the checks in etcd's robustness suite.
//!
//! | rule | property |
//! |---|---|
//! | `watch-filter` | no event for another key, or of a filtered type |
//! | `watch-ordered` | revisions never decrease |
//! | `watch-unique` | no event is delivered twice |
//! | `watch-atomic` | no revision is split across responses |
//! | `watch-bookmarkable` | a progress notification follows all events up to its revision, and precedes all later ones |
//! | `watch-resumable` | the first event is the first one at or after the start revision |
//! | `watch-reliable` | no event is dropped, altered or invented; persistent watchers receive all events |
//! | `watch-is-create` | an event reports a creation if and only if the key did not exist |
//! | `watch-prev-kv` | previous values are correct unless they may be compacted, and are only sent on request |
//! | `watch-start` | no event or progress notification is below the start revision |
//! | `watch-cancelled` | a watcher is only canceled by its client, or by a compaction whose revision is reported |
//! | `watch-fragments` | fragments are only sent on request, are contiguous, and form complete responses |
//! | `watch-empty` | a response without events is a requested progress notification |

mod reference;

use std::collections::{BTreeSet, HashMap};

use self::reference::{EventCheck, Previous, Reference};
use super::{Findings, seconds};
use crate::history::{Delivery, ResponseKind, Watcher};
use crate::history::{History, Outcome};
use crate::model::{Change, Op};
use crate::node::name;

pub(super) fn check(history: &History, findings: &mut Findings) {
    let Some(log) = history.logs.first() else {
        return;
    };
    let reference = Reference::new(log);
    let record = &history.watch;
    let events = &record.events;
    let context = Context {
        checked: events
            .iter()
            .map(|event| reference.check_event(event))
            .collect(),
        compactions: compactions(history),
        reference,
        events,
    };
    let mut checks: Vec<WatcherCheck<'_>> = record.watchers.iter().map(WatcherCheck::new).collect();
    // The watchers that are active on each stream at the current delivery.
    let mut active: HashMap<usize, BTreeSet<usize>> = HashMap::new();
    for delivery in &record.deliveries {
        let event_ids = record.event_ids(delivery);
        let on_stream = active.entry(delivery.stream).or_default();
        let Some(number) = delivery.watcher else {
            if delivery.kind != ResponseKind::Empty {
                let message = format!(
                    "a response for no known watcher at {:.3} s: {:?}",
                    seconds(delivery.time),
                    delivery.kind
                );
                findings.add("watch-empty", message);
            }
            // A progress notification that is not newer than a watcher may predate that watcher.
            for &number in on_stream.iter() {
                if checks[number].created < delivery.revision {
                    checks[number].progress(&context, delivery);
                }
            }
            continue;
        };
        match delivery.kind {
            ResponseKind::Created => drop(on_stream.insert(number)),
            ResponseKind::Rejected | ResponseKind::Cancelled(_) => drop(on_stream.remove(&number)),
            _ => {}
        }
        checks[number].on_response(&context, delivery, event_ids);
    }
    let resumed: BTreeSet<usize> = record.watchers.iter().filter_map(|w| w.resumes).collect();
    for (number, mut check) in checks.into_iter().enumerate() {
        if check.watcher.persistent && !resumed.contains(&number) {
            check.end(&context);
        }
        for (rule, message) in check.violations {
            let node = name(check.watcher.node);
            findings.add(rule, format!("watcher {number} on {node}: {message}"));
        }
    }
}

/// Returns the invocation time and revision of each compaction that may have taken effect.
fn compactions(history: &History) -> Vec<(u64, i64)> {
    let compactions = history.operations.iter().filter_map(|operation| {
        let is_rejected = operation.outcome == Outcome::Failed;
        match operation.op {
            Op::Compact { revision } if !is_rejected => Some((operation.invoke, revision)),
            _ => None,
        }
    });
    compactions.collect()
}

/// The data that all watchers are checked against.
struct Context<'a> {
    reference: Reference<'a>,
    /// Indexed by event ID.
    checked: Vec<EventCheck>,
    events: &'a [Change],
    compactions: Vec<(u64, i64)>,
}

impl Context<'_> {
    /// Returns whether the state preceding revision `before` may be compacted at `time`.
    fn may_be_compacted(&self, before: i64, time: u64) -> bool {
        let mut compactions = self.compactions.iter();
        compactions.any(|&(invoke, revision)| invoke <= time && before - 1 < revision)
    }
}

/// The checker state of one watcher.
struct WatcherCheck<'a> {
    watcher: &'a Watcher,
    /// The store's revision when the watcher was created.
    created: i64,
    /// The first revision that it must receive, once known.
    start: Option<i64>,
    /// The index of the next change that it must receive.
    next: Option<usize>,
    /// Revision of the last event.
    last: i64,
    /// Revision of the last progress notification.
    bookmark: i64,
    has_events: bool,
    fragments: Vec<u32>,
    /// A bitset of the changes in the history that the watcher has received.
    seen: Vec<u64>,
    /// Only the first violation of each rule, since later ones follow from it.
    violations: Vec<(&'static str, String)>,
}

impl<'a> WatcherCheck<'a> {
    fn new(watcher: &'a Watcher) -> WatcherCheck<'a> {
        WatcherCheck {
            watcher,
            created: 0,
            start: None,
            next: None,
            last: 0,
            bookmark: 0,
            has_events: false,
            fragments: Vec::new(),
            seen: Vec::new(),
            violations: Vec::new(),
        }
    }

    fn report(
        &mut self,
        rule: &'static str,
        delivery: &Delivery,
        message: impl FnOnce() -> String,
    ) {
        if self
            .violations
            .iter()
            .all(|(violations, _)| *violations != rule)
        {
            let message = format!("{} at {:.3} s", message(), seconds(delivery.time));
            self.violations.push((rule, message));
        }
    }

    fn on_response(&mut self, context: &Context<'_>, delivery: &Delivery, event_ids: &[u32]) {
        let spec = &self.watcher.spec;
        if !self.fragments.is_empty()
            && !matches!(delivery.kind, ResponseKind::Events | ResponseKind::Fragment)
        {
            let kind = delivery.kind;
            self.report("watch-fragments", delivery, || {
                format!("{kind:?} between the fragments of a response")
            });
        }
        match delivery.kind {
            ResponseKind::Created => {
                let start = match spec.start {
                    0 => delivery.revision + 1,
                    start => start,
                };
                self.created = delivery.revision;
                self.start = Some(start);
                self.next = context.reference.next(spec, context.reference.from(start));
            }
            ResponseKind::Rejected => {
                self.report("watch-cancelled", delivery, || "rejected".to_owned())
            }
            ResponseKind::Cancelled(compacted) => self.cancelled(context, delivery, compacted),
            ResponseKind::Empty => {
                if !spec.progress {
                    self.report("watch-empty", delivery, || {
                        "unrequested progress notification".to_owned()
                    });
                }
                self.progress(context, delivery);
            }
            ResponseKind::Fragment => {
                if !spec.fragment || event_ids.is_empty() {
                    let count = event_ids.len();
                    self.report("watch-fragments", delivery, || {
                        format!("unrequested or empty fragment of {count} events")
                    });
                }
                self.fragments.extend(event_ids);
            }
            ResponseKind::Events if self.fragments.is_empty() => {
                self.on_events(context, delivery, event_ids)
            }
            ResponseKind::Events => {
                let mut on_events = std::mem::take(&mut self.fragments);
                on_events.extend(event_ids);
                self.on_events(context, delivery, &on_events);
            }
        }
    }

    /// Checks a complete response, after reassembling any fragments.
    fn on_events(&mut self, context: &Context<'_>, delivery: &Delivery, event_ids: &[u32]) {
        let Some(start) = self.start else {
            self.report("watch-start", delivery, || {
                "events before it was created".to_owned()
            });
            return;
        };
        let first = event_ids
            .first()
            .map(|number| &context.events[*number as usize]);
        if let Some(first) = first
            && first.revision == self.last
        {
            let revision = first.revision;
            self.report("watch-atomic", delivery, || {
                format!("revision {revision} was split across two responses")
            });
        }
        for &number in event_ids {
            let event = &context.events[number as usize];
            self.event(
                context,
                delivery,
                start,
                event,
                context.checked[number as usize],
            );
        }
        let last = self.last;
        if let Some(next) = self.next
            && context.reference.log[next].revision == last
        {
            self.report("watch-atomic", delivery, || {
                format!("revision {last} is missing some of its events")
            });
        }
        if delivery.revision < last {
            let revision = delivery.revision;
            self.report("watch-bookmarkable", delivery, || {
                format!("revision {last} in a response with header revision {revision}")
            });
        }
    }

    fn event(
        &mut self,
        context: &Context<'_>,
        delivery: &Delivery,
        start: i64,
        event: &Change,
        checked: EventCheck,
    ) {
        let spec = &self.watcher.spec;
        let revision = event.revision;
        if !spec.matches(event) {
            self.report("watch-filter", delivery, || {
                format!("{event:?} does not match the watcher")
            });
        }
        if revision < start {
            self.report("watch-start", delivery, || {
                format!("revision {revision} below the start {start}")
            });
        }
        if revision < self.last {
            let last = self.last;
            self.report("watch-ordered", delivery, || {
                format!("revision {revision} after {last}")
            });
        }
        if revision <= self.bookmark {
            let bookmark = self.bookmark;
            self.report("watch-bookmarkable", delivery, || {
                format!("revision {revision} after progress at {bookmark}")
            });
        }
        self.last = revision;
        if !checked.is_same {
            self.report("watch-reliable", delivery, || {
                format!("{event:?} differs from the history")
            });
        }
        if !checked.is_create_correct {
            self.report("watch-is-create", delivery, || {
                format!("{event:?} is wrong about whether the key existed before")
            });
        }
        let is_previous_correct = match checked.previous {
            Previous::Correct => spec.previous,
            Previous::Wrong => false,
            Previous::Missing => {
                // etcd drops a watcher's options as soon as it is canceled, but still sends the events in flight.
                let is_ending = self.watcher.cancelled.is_some_and(|at| at <= delivery.time);
                !spec.previous
                    || !checked.had_previous
                    || is_ending
                    || context.may_be_compacted(revision, delivery.time)
            }
        };
        if !is_previous_correct {
            self.report("watch-prev-kv", delivery, || {
                format!("{event:?} has a wrong previous value")
            });
        }
        if let Some(index) = checked.index {
            self.check_position(context, delivery, index);
        }
        self.has_events = true;
    }

    /// Checks that the received change is the next expected one.
    fn check_position(&mut self, context: &Context<'_>, delivery: &Delivery, index: usize) {
        let (word, bit) = (index / 64, 1 << (index % 64));
        if self.seen.len() <= word {
            self.seen.resize(word + 1, 0);
        }
        if self.seen[word] & bit != 0 {
            let change = &context.reference.log[index];
            self.report("watch-unique", delivery, || {
                format!("{change:?} was delivered twice")
            });
        }
        self.seen[word] |= bit;
        let Some(next) = self.next else { return };
        if index > next {
            let missed = &context.reference.log[next];
            let rule = match self.has_events {
                false => "watch-resumable",
                true => "watch-reliable",
            };
            self.report(rule, delivery, || format!("{missed:?} was skipped"));
        }
        if index >= next {
            self.next = context.reference.next(&self.watcher.spec, index + 1);
        }
    }

    fn progress(&mut self, context: &Context<'_>, delivery: &Delivery) {
        let revision = delivery.revision;
        if !self.fragments.is_empty() {
            self.report("watch-fragments", delivery, || {
                "progress between the fragments of a response".to_owned()
            });
        }
        if self.start.is_some_and(|start| revision + 1 < start)
            || revision < self.watcher.spec.start
        {
            self.report("watch-start", delivery, || {
                format!("progress at {revision}, below the start")
            });
        }
        if revision < self.last {
            let last = self.last;
            self.report("watch-bookmarkable", delivery, || {
                format!("progress at {revision} after an event of {last}")
            });
        }
        if let Some(next) = self.next
            && context.reference.log[next].revision <= revision
        {
            let missed = &context.reference.log[next];
            self.report("watch-bookmarkable", delivery, || {
                format!("progress at {revision} before {missed:?}")
            });
        }
        self.bookmark = self.bookmark.max(revision);
    }

    fn cancelled(&mut self, context: &Context<'_>, delivery: &Delivery, compacted: i64) {
        if compacted == 0 {
            if self.watcher.cancelled.is_none() {
                self.report("watch-cancelled", delivery, || {
                    "canceled without a request and without a reason".to_owned()
                });
            }
            return;
        }
        let mut spec = context.compactions.iter();
        let is_known =
            spec.any(|&(invoke, revision)| invoke <= delivery.time && revision == compacted);
        if !is_known {
            self.report("watch-cancelled", delivery, || {
                format!("canceled by a compaction at {compacted}, which no client requested")
            });
        }
        let needed = self
            .start
            .unwrap_or(0)
            .max(self.last + 1)
            .max(self.bookmark + 1);
        if compacted <= needed {
            self.report("watch-cancelled", delivery, || {
                format!(
                    "canceled by a compaction at {compacted}, although it needed only {needed} and above"
                )
            });
        }
    }

    /// Checks that a persistent watcher received all events.
    fn end(&mut self, context: &Context<'_>) {
        let missed = match self.start {
            Some(_) => self.next,
            // The creation was never confirmed, so all requested events are outstanding.
            None if self.watcher.spec.start > 0 => {
                let from = context.reference.from(self.watcher.spec.start);
                context.reference.next(&self.watcher.spec, from)
            }
            None => None,
        };
        if let Some(missed) = missed
            && self
                .violations
                .iter()
                .all(|(rule, _)| *rule != "watch-reliable")
        {
            let message = format!(
                "never received {:?} and the events after it",
                context.reference.log[missed]
            );
            self.violations.push(("watch-reliable", message));
        }
    }
}
