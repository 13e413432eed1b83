//! Kubernetes' rules for objects, as pure functions over JSON trees: no I/O, no clock, no randomness.
//!
//! A kind is data: a row in the table of [`kind`], its [`schema`], its defaults, rules and columns. The tables are
//! files in `data/`. The command `import` makes some of them from files that upstream publishes. Nothing here knows
//! HTTP or the store.

pub mod access;
pub mod admission;
mod amounts;
pub mod by_name;
pub mod cel;
pub mod convert;
pub mod custom;
pub mod decode;
pub mod defaults;
pub mod discovery;
pub mod encode;
pub mod json;
pub mod kind;
pub mod openapi;
pub mod owned;
pub mod patch;
pub mod quantity;
pub mod schema;
pub mod selector;
pub mod status;
pub mod table;
pub mod time;
pub mod validate;
