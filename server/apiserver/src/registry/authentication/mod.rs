//! The `authentication.k8s.io` API group.

pub(crate) mod tokenreview;
