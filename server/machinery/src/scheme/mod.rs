//! The registry of API resources, with their schemas and defaults.

pub mod api_resource;
pub mod crd_info;
pub mod defaulting;
pub mod schema;
