//! The `admissionregistration.k8s.io` group.

pub(crate) mod validatingadmissionpolicy;
