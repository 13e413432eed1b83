//! Replicated cluster metadata: members, alarms and the history of Raft terms.

pub mod alarms;
pub mod members;
pub mod term_history;
