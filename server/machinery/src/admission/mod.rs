//! Checks before a request is carried out: ranges of limits, quotas, and warnings for the client.
//!
//! The caller looks up other objects of the namespace, such as quotas. This module only knows what they mean.

pub mod limitranger;
pub mod noderestriction;
pub mod resourcequota;
