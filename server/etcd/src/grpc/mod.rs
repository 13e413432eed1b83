//! TODO

pub(crate) mod backpressure;
pub(crate) mod rpc;
pub(crate) mod reader;
pub(crate) mod body;
pub mod status;
pub(crate) mod cancel;
pub mod codec;
pub mod metrics;

