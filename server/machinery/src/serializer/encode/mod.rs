//! Writes objects in forms other than JSON.

pub mod protobuf;
