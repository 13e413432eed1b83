//! The messages and services of etcd v3, gRPC health checks, and Holdfast's own log format and peer protocol.
//!
//! The `.proto` files under `etcd/` and `health/` define upstream wire formats. Their packages, names and field numbers
//! must not change, which a test checks. `holdfast/` defines Holdfast's log format and peer protocol. This crate
//! depends on no other crate in the workspace.
//!
//! Every `bytes` field is a [`bytes::Bytes`] that shares the buffer it was decoded from. Copy such a field before
//! storing it long term, or it keeps the whole request in memory.

/// The encoded `google.protobuf.FileDescriptorSet` of all packages, with upstream's field names.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    rust_2018_idioms,
    clippy::all,
    reason = "generated code"
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/tree.rs"));
}

/// etcd's protobuf packages, under their upstream names.
pub mod etcd {
    pub use crate::generated::{authpb, etcdserverpb, mvccpb, v3electionpb, v3lockpb};
}

pub use crate::generated::grpc::health::v1 as health;
pub use crate::generated::holdfast::command::v1 as command;
pub use crate::generated::holdfast::peer::v1 as peer;
