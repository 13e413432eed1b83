//! The logic of the LimitRanger, NodeRestriction and ResourceQuota admission plugins.
//!
//! These functions are pure. The caller fetches the objects that they need, such as the quotas of the namespace.

pub mod limitranger;
pub mod noderestriction;
pub mod resourcequota;
