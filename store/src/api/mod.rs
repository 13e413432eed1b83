//! The public API: [`Store`], its builder, and the types of requests and responses.

mod builder;
mod cluster;
mod error;
mod kv;
mod lease;
mod store;
mod txn;
mod types;
mod watch;

pub use builder::Builder;
pub use cluster::{Member, Status};
pub use error::{Error, ErrorKind};
pub use kv::{Page, Put, Range};
pub use store::Store;
pub use txn::{Compare, Op, OpResponse, Txn, TxnResponse};
pub use types::{KeyValue, Keys, LeaseId, MemberId, Revision};
pub use watch::{Event, Watch};
