//! The benchmark scenarios, one for each subcommand.

pub(crate) mod catchup;
pub(crate) mod compare;
pub(crate) mod control_plane;
pub(crate) mod failover;
pub(crate) mod fanout;
pub(crate) mod isolation;
pub(crate) mod kubernetes;
pub(crate) mod latency;
pub(crate) mod load;
pub(crate) mod operations;
pub(crate) mod scale;
mod testbed;
