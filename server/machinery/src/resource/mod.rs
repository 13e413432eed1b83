//! TODO

pub(crate) mod list;
pub mod quantity;
