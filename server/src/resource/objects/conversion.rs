//! Objects of kinds whose versions a webhook converts: brings stored values into the version that is served, and new
//! objects into the version that is stored. For all other kinds, nothing is done here: `stored` converts them.

use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::apiextensions::Review;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_proto::etcd::mvccpb::event::EventType;
use holdfast_proto::etcd::mvccpb::{Event, KeyValue};
use holdfast_state::Record;

use crate::resource::objects::Registry;
use crate::resource::objects::stored::{self, Object, Stored};
use crate::resource::read::previous;

/// How long a webhook may take for one request.
const PATIENCE: Duration = Duration::from_secs(30);

/// After so many objects, other connections on this thread get their turn.
const TURN: usize = 100;

/// The most objects in one request. No more are added once there are this many bytes.
const AT_ONCE: usize = 500;
const BYTES: usize = 2 * 1024 * 1024;

impl Registry {
    /// An object as this member knows it, which may be old, in the version of its kind. `None` if there is no such object.
    pub(crate) async fn look_as(&self, kind: &Kind, key: &str) -> Result<Option<Stored>, Status> {
        let mut found = self.look(key)?;
        if let (Some(webhook), Some(found)) = (kind.webhook(), &mut found) {
            let values = vec![&mut found.bytes];
            Box::pin(self.convert(webhook, kind, values)).await?;
        }
        Ok(found)
    }

    /// Brings the values of records into the version of their kind.
    pub(crate) async fn convert_records(
        &self,
        kind: &Kind,
        records: &mut [Record],
    ) -> Result<(), Status> {
        let Some(webhook) = kind.webhook() else {
            return Ok(());
        };
        let values = records.iter().map(|record| record.to_key_value().value);
        let mut values: Vec<Bytes> = values.collect();
        Box::pin(self.convert(webhook, kind, values.iter_mut().collect())).await?;
        for (record, value) in records.iter_mut().zip(&values) {
            let mut fields = record.fields();
            if fields.value != value {
                fields.value = value;
                *record = Record::new(&fields);
            }
        }
        Ok(())
    }

    /// Brings the values in events into the version of their kind. Afterwards, a deletion has the previous value, unless
    /// that is compacted.
    pub(crate) async fn convert_events(
        &self,
        kind: &Kind,
        events: &mut [Event],
    ) -> Result<(), Status> {
        let Some(webhook) = kind.webhook() else {
            return Ok(());
        };
        for event in events.iter_mut() {
            let is_delete = event.r#type == EventType::Delete as i32;
            if let Some(kv) = event.kv.as_ref().filter(|_| is_delete)
                && event.prev_kv.is_none()
            {
                let before = previous(self, &kv.key, kv.mod_revision)?;
                event.prev_kv = before.map(|value| KeyValue {
                    value,
                    ..KeyValue::default()
                });
            }
        }
        let values = events.iter_mut();
        let values = values.flat_map(|event| event.kv.iter_mut().chain(&mut event.prev_kv));
        let values = values.map(|kv| &mut kv.value);
        let values = values.filter(|value| !value.is_empty()).collect();
        Box::pin(self.convert(webhook, kind, values)).await
    }

    /// The bytes that are stored for an object.
    pub(crate) async fn keep(&self, kind: &Kind, object: &Object) -> Result<Bytes, Status> {
        let (Some(webhook), Some(wanted)) = (kind.webhook(), &kind.stored_as) else {
            return Ok(object.keep(kind));
        };
        let wanted = format!("{}/{}", wanted.group, wanted.version);
        // The webhook gets what would be stored.
        let mut values = [object.keep(kind)];
        let sent = values.iter_mut().collect();
        Box::pin(self.convert_to(webhook, &wanted, sent)).await?;
        let [kept] = values;
        Ok(kept)
    }

    /// Whether an object of a custom kind is still stored in a former version. Then it is written even if a client changes
    /// nothing: people do that with all objects before they remove the version.
    pub(crate) fn is_outdated(&self, kind: &Kind, key: &str) -> Result<bool, Status> {
        if kind.custom.is_none() {
            return Ok(false);
        }
        let (group, version) = kind.stored();
        let wanted = format!("{group}/{version}");
        let found = self.look(key)?;
        Ok(found.is_some_and(|found| !stored::is_in(&found.bytes, &wanted)))
    }

    async fn convert(
        &self,
        webhook: &Value,
        kind: &Kind,
        values: Vec<&mut Bytes>,
    ) -> Result<(), Status> {
        self.convert_to(webhook, &kind.api_version(), values).await
    }

    /// Converts those values that are not in a version yet. After an error, some may be converted, and some not.
    async fn convert_to(
        &self,
        webhook: &Value,
        wanted: &str,
        values: Vec<&mut Bytes>,
    ) -> Result<(), Status> {
        let (mut objects, mut places, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (number, value) in values.into_iter().enumerate() {
            if number % TURN == TURN - 1 {
                tokio::task::yield_now().await;
            }
            if stored::is_in(value, wanted) {
                continue;
            }
            let object: Value = serde_json::from_slice(value).map_err(|error| {
                let message = format!("a stored object cannot be read: {error}");
                Status::new(Reason::InternalError, message)
            })?;
            // Others may have written the fields in another order.
            if object["apiVersion"] == wanted {
                continue;
            }
            bytes += value.len();
            objects.push(object);
            places.push(value);
            if objects.len() >= AT_ONCE || bytes >= BYTES {
                let full = std::mem::take(&mut objects);
                let converted = self.ask(webhook, wanted, full).await?;
                put(converted, places.drain(..));
                bytes = 0;
            }
        }
        if !objects.is_empty() {
            let converted = self.ask(webhook, wanted, objects).await?;
            put(converted, places.drain(..));
        }
        Ok(())
    }

    /// Lets the webhook convert objects.
    pub(crate) async fn ask(
        &self,
        webhook: &Value,
        wanted: &str,
        objects: Vec<Value>,
    ) -> Result<Vec<Value>, Status> {
        let failed = |why: String| Status::new(Reason::Unknown, why);
        let uid = uuid::Uuid::new_v4().to_string();
        let review = Review::new(webhook, wanted, objects, uid).map_err(failed)?;
        let client = self.webhooks.of(&webhook["clientConfig"]);
        let answer = client.call(self, PATIENCE, &review).await;
        let answer = answer.map_err(|why| failed(review.failed(&why)))?;
        review.converted(answer).map_err(failed)
    }
}

fn put<'a>(converted: Vec<Value>, places: impl Iterator<Item = &'a mut Bytes>) {
    for (object, place) in converted.iter().zip(places) {
        *place = stored::encode(object);
    }
}
