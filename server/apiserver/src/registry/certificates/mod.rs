//! The `certificates.k8s.io` API group.

pub(crate) mod certificatesigningrequest;
