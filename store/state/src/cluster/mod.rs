//! TODO

pub mod alarms;
pub mod members;
pub mod term_history;
