//! The resource API over HTTP: clients of Kubernetes must get the answers that kube-apiserver gives.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod access;
mod binary;
mod bodies;
mod busy;
mod cluster;
mod compared;
mod conversion;
mod crowds;
mod custom;
mod decoding;
mod deletes;
mod documents;
mod errors;
mod face;
mod fuzz;
mod garbage;
mod hook;
mod kubectl;
mod limits;
mod manifests;
mod mutate;
mod negotiation;
mod operators;
mod parts;
mod pki;
mod protobuf;
mod reads;
mod relay;
mod round_trip;
mod shared;
mod subresources;
mod watches;
mod wire;
mod writes;
