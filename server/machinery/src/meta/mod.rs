//! TODO

pub mod selector;
pub mod status;
pub mod time;
