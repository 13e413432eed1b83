//! The `apiextensions.k8s.io` API group.

pub(crate) mod customresource;
pub(crate) mod customresourcedefinition;
