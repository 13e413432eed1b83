//! Lazily decodes the fields of a watch event that the benchmarks need.

use anyhow::{Result, bail};

use crate::wire::fields::{Content, Fields};

/// The field numbers of `Event.kv`, `KeyValue.mod_revision` and `KeyValue.value`.
const KV: u64 = 2;
const MOD_REVISION: u64 = 3;
const VALUE: u64 = 5;
/// Size of the timestamp at the start of a value.
const STAMP_BYTES: usize = 8;

/// The encoded `KeyValue` of a put event. Fields are decoded on demand.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Event<'a>(&'a [u8]);

impl<'a> Event<'a> {
    /// Extracts the `KeyValue` from an encoded event.
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Event<'a>> {
        let mut fields = Fields::new(bytes);
        while let Some(field) = fields.next()? {
            if let (KV, Content::Bytes(kv)) = field {
                return Ok(Event(kv));
            }
        }
        Ok(Event::default())
    }

    /// Returns the mod revision.
    pub(crate) fn revision(&self) -> Result<u64> {
        let mut fields = Fields::new(self.0);
        while let Some(field) = fields.next()? {
            if let (MOD_REVISION, Content::Number(revision)) = field {
                return Ok(revision);
            }
        }
        bail!("an event without a revision")
    }

    /// Returns the timestamp that [`write_timestamp`] wrote, or `None` if the value is too short.
    pub(crate) fn timestamp(&self) -> Option<u64> {
        let mut fields = Fields::new(self.0);
        while let Ok(Some(field)) = fields.next() {
            if let (VALUE, Content::Bytes(value)) = field {
                return value.first_chunk().copied().map(u64::from_le_bytes);
            }
        }
        None
    }
}

/// Writes a timestamp to the start of a value, if it fits.
pub(super) fn write_timestamp(value: &mut [u8], number: u64) {
    if let Some(front) = value.first_chunk_mut::<STAMP_BYTES>() {
        *front = number.to_le_bytes();
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::etcd::mvccpb;
    use prost::Message as _;

    use super::{Event, write_timestamp};

    #[test]
    fn the_revision_and_the_timestamp_of_an_event_are_read() {
        let mut value = vec![0xa5; 20];
        write_timestamp(&mut value, 1 << 40);
        let kv = mvccpb::KeyValue {
            key: "/a/1".into(),
            create_revision: 3,
            mod_revision: 300,
            version: 2,
            value: value.into(),
            lease: 7,
        };
        let event = mvccpb::Event {
            kv: Some(kv.clone()),
            prev_kv: Some(mvccpb::KeyValue {
                mod_revision: 200,
                ..kv
            }),
            ..mvccpb::Event::default()
        };
        let bytes = event.encode_to_vec();
        let event = Event::parse(&bytes).unwrap();
        assert_eq!(
            (event.revision().unwrap(), event.timestamp()),
            (300, Some(1 << 40))
        );
    }

    #[test]
    fn a_short_value_has_no_timestamp() {
        let mut value = [1, 2, 3];
        write_timestamp(&mut value, u64::MAX);
        assert_eq!(value, [1, 2, 3]);
        assert_eq!(Event::default().timestamp(), None);
    }
}
