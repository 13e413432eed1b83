//! Tests of the Kubernetes API over HTTP. Clients must get the same responses as from kube-apiserver.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod admission;
mod aggregation;
mod amplification;
mod auth;
mod backend;
mod bodies;
mod cluster;
mod conversion;
mod custom_resources;
mod deadlines;
mod deletes;
mod differential;
mod discovery;
mod encryption;
mod errors;
mod expensive_requests;
mod foreign_data;
mod garbage_collection;
mod harness;
mod http_client;
mod json_server;
mod kubectl;
mod kueue;
mod limits;
mod manifests;
mod negotiation;
mod operators;
mod panics;
mod partitions;
mod pki;
mod protobuf_responses;
mod reads;
mod resource_exhaustion;
mod round_trip;
mod services;
mod streams;
mod subresource_isolation;
mod subresources;
mod tls;
mod tls_proxy;
mod ui;
mod unreadable;
mod watches;
mod writes;
