//! The subcommands: each measures one thing, and reports it.

pub(crate) mod catchup;
pub(crate) mod compare;
pub(crate) mod control_plane;
pub(crate) mod failover;
pub(crate) mod fanout;
pub(crate) mod isolation;
pub(crate) mod kubernetes;
pub(crate) mod operations;
mod place;
pub(crate) mod scale;
