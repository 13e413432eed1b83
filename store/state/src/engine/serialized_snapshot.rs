//! An image is all items of an engine serialized as one byte string: the snapshot of an engine without files.
//!
//! Items are ordered by column family, then by key. Each is the column family's number, then the key and the value,
//! each prefixed with its length as a varint.

use std::sync::Arc;

use super::memory::MemoryEngine;
use super::{Batch, StateEngine};
use crate::schema::ColumnFamily;
use crate::types::error::StoreError;
use crate::types::varint;

/// The size of a write batch.
const BATCH_BYTES: usize = 1 << 20;

/// Appends an item.
pub(crate) fn put_item(out: &mut Vec<u8>, family: ColumnFamily, key: &[u8], value: &[u8]) {
    varint::put(out, family as u64);
    for bytes in [key, value] {
        varint::put(out, bytes.len() as u64);
        out.extend_from_slice(bytes);
    }
}

/// Builds an engine from an image and flushes it.
pub(crate) fn read(image: &[u8]) -> Result<Arc<MemoryEngine>, StoreError> {
    let engine = MemoryEngine::new();
    let mut batch = Batch::default();
    let mut rest = image;
    while !rest.is_empty() {
        let (family, key, value) = take_item(&mut rest)
            .ok_or_else(|| StoreError::corrupt("the image of a state cannot be read"))?;
        batch.put(
            family,
            |out| out.extend_from_slice(key),
            |out| out.extend_from_slice(value),
        );
        if batch.bytes() > BATCH_BYTES {
            engine.write(&batch)?;
            batch.clear();
        }
    }
    engine.write(&batch)?;
    engine.flush()?;
    Ok(Arc::new(engine))
}

fn take_item<'a>(rest: &mut &'a [u8]) -> Option<(ColumnFamily, &'a [u8], &'a [u8])> {
    let family = usize::try_from(varint::take(rest)?).ok()?;
    let family = *ColumnFamily::ALL.get(family)?;
    let mut bytes = || {
        let len = usize::try_from(varint::take(rest)?).ok()?;
        let (bytes, tail) = rest.split_at_checked(len)?;
        *rest = tail;
        Some(bytes)
    };
    Some((family, bytes()?, bytes()?))
}
