//! Plain data types that all other modules share: log entries, records, responses, errors and feature levels.

pub mod auth_error;
pub mod entry;
pub mod error;
pub mod feature_level;
pub mod lease_ttl;
pub mod record;
pub mod response;
pub mod snapshot_meta;
pub(crate) mod varint;
