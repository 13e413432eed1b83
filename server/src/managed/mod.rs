//! Clusters that `holdfast init` created: their CAs, join tokens and joins.
//!
//! All members share one document, the [`ClusterState`](state::ClusterState). It is replicated as an encrypted key of
//! the store, and each member keeps a copy on disk, from which it derives its certificates before the store starts.
//!
//! - `token`, `state`: the join token and the document. `files`: what a member derives from it.
//! - `manager`: keeps both copies in step, and promotes a member that has joined.
//! - `protocol`, `service`, `client`: the HTTP API for joins and administration.

pub(crate) mod client;
pub(crate) mod files;
pub(crate) mod manager;
pub(crate) mod protocol;
pub(crate) mod service;
pub(crate) mod state;
pub(crate) mod token;
