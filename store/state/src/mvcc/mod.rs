//! Multi-version keys: the index of live keys, and one file per verb.

pub(crate) mod by_value;
pub mod chosen;
pub(crate) mod compact;
pub(crate) mod delete;
pub(crate) mod double_buffer;
pub mod gc;
pub mod hash;
pub(crate) mod heads;
pub mod history;
pub mod index;
pub(crate) mod lease;
pub(crate) mod pace;
pub mod pins;
pub(crate) mod put;
pub mod range;
pub(crate) mod reach;
pub(crate) mod read_txn;
pub mod reader;
pub mod retained;
pub(crate) mod retention;
pub mod room;
pub(crate) mod txn;
pub(crate) mod writer;
