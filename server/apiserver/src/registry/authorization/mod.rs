//! The `authorization.k8s.io` API group.

pub(crate) mod selfsubjectrulesreview;
pub(crate) mod subjectaccessreview;
