//! etcd's v3 API on Holdfast's store: the gRPC services, the JSON gateway, and the health and metrics endpoints.
//!
//! The entry point is [`Router`], which serves a client port. Each module imports only those listed before it:
//!
//! | Module | Purpose |
//! |---|---|
//! | [`duration`] | Go's duration syntax |
//! | [`grpc`] | wire format, statuses, the RPC table, metrics, stream helpers |
//! | [`authentication`] | tokens, client certificates and password hashing |
//! | `registry_guard` | protects the keys of the Kubernetes API |
//! | `service` | the state shared by all handlers, and the request pipeline around them |
//! | `kv`, [`watch`], `lease`, `auth`, `cluster`, `maintenance`, `health` | one gRPC service each |
//! | `concurrency`, `lock`, `election` | the Lock and Election services, and their shared helpers |
//! | `dispatch` | maps each RPC to its handler |
//! | `gateway` | the JSON gateway, which translates HTTP requests to gRPC calls |
//! | [`http`] | `/health`, `/livez`, `/readyz`, `/version`, `/metrics`, CORS and the host whitelist |
//! | `router` | separates gRPC from HTTP requests |

mod auth;
pub mod authentication;
mod cluster;
mod concurrency;
mod dispatch;
pub mod duration;
mod election;
mod gateway;
pub mod grpc;
mod health;
pub mod http;
mod kv;
mod lease;
mod lock;
mod maintenance;
pub mod registry_guard;
mod router;
mod service;
pub mod watch;

pub use maintenance::parse_storage_version;
pub use router::{HttpOnlyRouter, Router};
pub use service::Options;
