//! The versions that a member reports.

/// The etcd version whose behaviour is followed; clients and tools look at it.
pub const ETCD_VERSION: &str = "3.7.1";
/// The etcd cluster and storage version reported.
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";
/// Our own version.
pub const HOLDFAST_VERSION: &str = env!("CARGO_PKG_VERSION");
