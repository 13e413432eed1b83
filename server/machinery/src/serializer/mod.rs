//! Decoding of request bodies and encoding of responses.

pub mod decode;
pub mod encode;
