//! The `apps` API group.

pub(crate) mod deployment;
