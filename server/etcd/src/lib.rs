//! etcd's v3 API on Holdfast's store.

pub mod authentication;
pub mod duration;
pub mod http;
pub mod metrics;
pub mod service;
