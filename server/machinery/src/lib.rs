//! Kubernetes API machinery as pure functions over JSON values: no I/O, no clock, no randomness.
//!
//! Resources are described by data, not by generated types: an entry in the [`scheme`], an OpenAPI model, defaults,
//! validation rules and printer columns. The tables are in `data/`; the `import` binary generates some of them from
//! upstream's published files. This crate knows nothing about HTTP or storage.
//!
//! A module only imports modules of the layers listed before it:
//!
//! 1. [`budget`], [`json`], [`meta`], [`resource`], [`regexp`], [`strfmt`]: values and their string formats;
//! 2. [`scheme`]: API resources, their schemas and their defaults;
//! 3. [`selector`], [`serializer`], `pruning`, [`conversion`], [`patch`], [`printers`], [`openapi`], [`discovery`];
//! 4. [`validation`], [`cel`], [`auth`];
//! 5. [`apiextensions`], [`fieldmanager`], [`aggregation`], [`flowcontrol`];
//! 6. [`admission`], [`strategy`].

pub mod admission;
pub mod aggregation;
pub mod apiextensions;
pub mod auth;
pub mod budget;
pub mod cel;
pub mod conversion;
pub mod discovery;
pub mod fieldmanager;
pub mod flowcontrol;
pub mod json;
pub mod meta;
pub mod openapi;
pub mod patch;
pub mod printers;
mod pruning;
pub mod regexp;
pub mod resource;
pub mod scheme;
pub mod selector;
pub mod serializer;
pub mod strategy;
pub mod strfmt;
pub mod validation;
