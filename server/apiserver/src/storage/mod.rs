//! The storage layer: the [`Storage`] trait that the embedding process implements, and everything that is built on it.
//!
//! - `interface`, `txn`: the trait and its types. `client`: the operations that the rest of the crate uses.
//! - [`keys`]: the key layout. [`codec`]: the only module that reads or writes stored bytes.
//! - `list`, `predicate`: the cursor of lists, and its filter. `cacher`: shared dispatch of watch events. `reflector`: in-memory mirrors.
//! - [`encryption`]: encryption at rest.
//! - `conversion`: CRD conversion webhooks. `lease_manager`: leases for objects with a TTL.

pub(crate) mod cacher;
pub(crate) mod client;
pub mod codec;
pub(crate) mod conversion;
pub mod encryption;
pub(crate) mod errors;
pub(crate) mod interface;
pub mod keys;
pub(crate) mod lease_manager;
pub(crate) mod list;
pub(crate) mod predicate;
pub(crate) mod protobuf;
pub(crate) mod reflector;
pub(crate) mod txn;

pub use self::errors::StorageError;
pub use self::interface::{
    Event, KeyRange, KeyValue, KeyVersion, PAGE_BYTES, RangeRequest, RangeResponse, Records,
    Snapshot, Storage, WatchClosed, WatchRequest, WatchResponse, Watcher,
};
pub use self::txn::{Compare, Op, Txn};
