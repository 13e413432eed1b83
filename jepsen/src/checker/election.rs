//! Checks election safety: at most one leader per term, and terms never decrease.
//!
//! A member's status can be misleading. etcd reports the term of the last entry that it applied, so a new leader may
//! briefly report its predecessor's term, and a restarted member passes through old terms. Two leaders are therefore a
//! violation only if both claim the same term over a long overlapping interval, and terms are only compared within one
//! incarnation of a member.

use std::collections::BTreeMap;

use super::{Findings, seconds};
use crate::config::RunConfig;
use crate::history::{History, Status};
use crate::node::name;

/// The interval between a member's first and last claim to lead a term.
struct Leadership {
    member: u64,
    node: usize,
    from: u64,
    to: u64,
}

pub(super) fn check(config: &RunConfig, history: &History, findings: &mut Findings) {
    let mut statuses = history.statuses.clone();
    statuses.sort_by_key(|status| status.time);
    one_leader(config, &statuses, findings);
    // Keyed by member ID, because a replacement member starts without a term.
    let mut terms: BTreeMap<(u64, u64), u64> = BTreeMap::new();
    for status in &statuses {
        let term = terms
            .entry((status.member, status.incarnation))
            .or_insert(0);
        if status.term < *term {
            let when = seconds(status.time);
            findings.add(
                "election",
                format!(
                    "{} went from term {term} back to {} at {when:.3} s",
                    name(status.node),
                    status.term
                ),
            );
        }
        *term = (*term).max(status.term);
    }
}

fn one_leader(config: &RunConfig, statuses: &[Status], findings: &mut Findings) {
    let mut terms: BTreeMap<u64, Vec<Leadership>> = BTreeMap::new();
    for status in statuses.iter().filter(|status| status.leads()) {
        let leaderships = terms.entry(status.term).or_default();
        match leaderships
            .iter_mut()
            .find(|leadership| leadership.member == status.member)
        {
            Some(leadership) => leadership.to = status.time,
            None => leaderships.push(Leadership {
                member: status.member,
                node: status.node,
                from: status.time,
                to: status.time,
            }),
        }
    }
    let max_overlap = 2 * config.election_timeout_ms * 1_000_000;
    for (term, leaderships) in terms {
        for (index, one) in leaderships.iter().enumerate() {
            for other in &leaderships[index + 1..] {
                let (from, to) = (one.from.max(other.from), one.to.min(other.to));
                if to > from + max_overlap {
                    findings.add(
                        "election",
                        format!(
                            "{} and {} both led in term {term}, from {:.3} to {:.3} s",
                            name(one.node),
                            name(other.node),
                            seconds(from),
                            seconds(to)
                        ),
                    );
                }
            }
        }
    }
}
