//! Encoders for formats other than JSON.

pub mod protobuf;
