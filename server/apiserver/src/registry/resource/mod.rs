//! The `resource.k8s.io` API group.

pub(crate) mod resourceclaim;
pub(crate) mod resourceclaimtemplate;
