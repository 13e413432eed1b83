//! The gRPC protocol layer: wire format, statuses, the RPC table, metrics and stream helpers.
//!
//! tonic's server is not used, because responses are assembled from pre-encoded records and shared watch events.

pub(crate) mod backpressure;
mod body;
pub(crate) mod cancel;
pub mod codec;
pub mod metrics;
pub(crate) mod reader;
mod rpc;
pub mod status;
mod timeout;

pub(crate) use body::GrpcBody;
pub use rpc::{AuthRule, Rpc};
pub use status::Status;
pub(crate) use timeout::lazy_timeout;
pub use timeout::parse_timeout;
