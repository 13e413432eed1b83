//! TODO

pub mod conversion;
pub mod defaulting;
pub mod kind;
pub mod schema;
