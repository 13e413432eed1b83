//! etcd's v3 API on Holdfast's store.

pub mod grpc;
pub mod watch;
pub mod maintenance;
pub(crate) mod lock;
pub(crate) mod lease;
pub mod kv;
pub mod health;
pub(crate) mod registry_guard;
pub(crate) mod concurrency;
pub(crate) mod election;
pub mod cluster;
pub(crate) mod auth;
pub(crate) mod gateway;
pub mod authentication;
pub mod duration;
pub mod http;
pub mod service;
