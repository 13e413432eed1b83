//! Tests against scripted fake servers: which requests the client sends, and in what order.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod calls;
mod fake;
mod unresponsive;
mod watches;
