//! The `batch` API group.

pub(crate) mod job;
