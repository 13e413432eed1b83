//! TODO

pub mod entry;
pub mod error;
pub mod feature_level;
pub mod record;
pub mod response;
