//! Kubernetes' rules for objects, as pure functions over JSON trees: no I/O, no clock, no randomness.
//!
//! A kind is data: a row in the table of [`kind`], its [`schema`], its defaults, rules and columns. The tables are
//! files in `data/`. The command `import` makes some of them from files that upstream publishes. Nothing here knows
//! HTTP or the store.

pub mod admission;
pub mod apiextensions;
pub mod auth;
pub mod cel;
pub mod discovery;
pub mod fieldmanager;
pub mod json;
pub mod meta;
pub mod openapi;
pub mod patch;
pub mod printers;
pub mod resource;
pub mod scheme;
pub mod serializer;
pub mod validation;
