//! Checks that a partitioned minority serves no linearizable requests.

use super::{Findings, describe};
use crate::config::RunConfig;
use crate::history::{Fault, History, Operation, Outcome};

/// Returns the time after which the minority must not complete linearizable requests.
pub(super) fn unavailable_from(config: &RunConfig, fault: &Fault) -> u64 {
    fault.begin + 2 * config.election_timeout_ms * 1_000_000
}

/// Returns the linearizable operations that were sent to the minority during the partition.
pub(super) fn requests<'a>(
    history: &'a History,
    fault: &'a Fault,
) -> impl Iterator<Item = &'a Operation> {
    history.operations.iter().filter(|operation| {
        fault.minority.contains(&operation.node)
            && operation.op.is_linearizable()
            && operation.invoke > fault.begin
            && operation.invoke < fault.end
    })
}

pub(super) fn check(config: &RunConfig, history: &History, findings: &mut Findings) {
    for fault in history.faults.iter().filter(|fault| fault.injected) {
        let deadline = unavailable_from(config, fault);
        for operation in requests(history, fault) {
            let is_ok = operation.outcome == Outcome::Ok;
            if is_ok && operation.returned > deadline && operation.returned < fault.end {
                let late = (operation.returned - fault.begin) / 1_000_000;
                findings.add(
                    "minority",
                    format!(
                        "succeeded {late} ms after the partition began ({}): {}",
                        fault.kind,
                        describe(operation)
                    ),
                );
            }
        }
    }
}
