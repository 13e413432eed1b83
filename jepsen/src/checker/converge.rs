//! Checks that all members serve requests and hold the same data soon after each fault.

use super::{Findings, seconds};
use crate::config::RunConfig;
use crate::history::History;

pub(super) fn check(config: &RunConfig, history: &History, findings: &mut Findings) {
    for fault in &history.faults {
        let when = format!("{} at {:.1} s", fault.kind, seconds(fault.begin));
        if let Some(failure) = &fault.failure {
            findings.add("converge", format!("after {when}: {failure}"));
        } else if let Some(converged) = fault.converged {
            let took = converged.saturating_sub(fault.end);
            if took > config.converge_ms * 1_000_000 {
                let took = seconds(took);
                findings.add(
                    "converge",
                    format!(
                        "{took:.1} s from the end of {when} until all members had the same hash"
                    ),
                );
            }
        }
    }
    let revisions = &history.final_state.revisions;
    if revisions.windows(2).any(|pair| pair[0] != pair[1]) {
        let message = format!(
            "after the last request, members are still at different revisions {revisions:?}"
        );
        findings.add("converge", message);
    }
}
