//! Conversion by CRD webhooks: converts stored values to the served version, and new objects to the storage version.
//! For resources without a webhook this module does nothing, and the codec converts them.

use std::time::Duration;

use holdfast_machinery::apiextensions::ConversionReview;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::serializer::decode::{MAX_DEPTH, is_within};

use super::client::StorageClient;
use super::codec::{Encoded, Object, StoredObject};
use super::{Event, KeyValue, codec};
use crate::webhook::MAX_EVENT_BYTES;

/// The timeout of one webhook call.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(30);

/// Yields to the other connections on this thread after this many objects.
const YIELD_EVERY: usize = 100;

/// The maximum number of objects in one call. A batch is also closed once it reaches the size limit.
const MAX_BATCH_OBJECTS: usize = 500;
const MAX_BATCH_BYTES: usize = 2 * 1024 * 1024;

impl StorageClient {
    /// Returns an object from the local replica in the version of `resource`, or `None` if it does not exist.
    pub(crate) async fn get_converted(
        &self,
        resource: &ApiResource,
        key: &str,
    ) -> Result<Option<StoredObject>, Status> {
        let mut found = self.get(key)?;
        if let (Some(webhook), Some(found)) = (resource.webhook(), &mut found) {
            let values = vec![&mut found.encoded];
            Box::pin(self.convert(webhook, resource, values)).await?;
        }
        Ok(found)
    }

    /// Converts the values of records to the version of `resource`.
    pub(crate) async fn convert_records(
        &self,
        resource: &ApiResource,
        records: &mut [KeyValue],
    ) -> Result<(), Status> {
        let Some(webhook) = resource.webhook() else {
            return Ok(());
        };
        let values = records.iter_mut().map(|record| &mut record.value).collect();
        Box::pin(self.convert(webhook, resource, values)).await
    }

    /// Converts the values in events to the version of `resource`. Afterwards, a deletion has its previous value,
    /// unless that is compacted.
    pub(crate) async fn convert_events(
        &self,
        resource: &ApiResource,
        events: &mut [Event],
    ) -> Result<(), Status> {
        let Some(webhook) = resource.webhook() else {
            return Ok(());
        };
        for event in events.iter_mut() {
            if event.is_delete && event.prev_value.is_none() {
                event.prev_value = self.previous_value(&event.kv.key, event.kv.mod_revision)?;
            }
        }
        let values = events.iter_mut();
        let values = values
            .flat_map(|event| std::iter::once(&mut event.kv.value).chain(&mut event.prev_value));
        let api_version = resource.api_version();
        let values: Vec<_> = values
            .filter(|value| value.size() > 0 && !codec::is_in_version(value, &api_version))
            .collect();
        let bytes = u32::try_from(values.iter().map(|value| value.size()).sum::<usize>())
            .unwrap_or(u32::MAX);
        let client = self.webhooks.get(&webhook["clientConfig"]);
        let _permit = client
            .event_bytes
            .acquire_many(bytes.min(MAX_EVENT_BYTES))
            .await;
        Box::pin(self.convert(webhook, resource, values)).await
    }

    /// Encodes an object for storage.
    pub(crate) async fn encode(
        &self,
        resource: &ApiResource,
        object: &Object,
    ) -> Result<Encoded, Status> {
        let (Some(webhook), Some(stored_as)) = (resource.webhook(), &resource.stored_as) else {
            return Ok(object.encode(resource));
        };
        let api_version = format!("{}/{}", stored_as.group, stored_as.version);
        // The webhook receives the object as it would be stored.
        let mut values = [object.encode(resource)];
        let sent = values.iter_mut().collect();
        Box::pin(self.convert_to(webhook, &api_version, sent)).await?;
        let [encoded] = values;
        Ok(encoded)
    }

    /// Returns whether a custom resource is stored in a version other than the storage version. Such an object is
    /// rewritten even by a no-op update, which is how users migrate objects before they remove a version.
    pub(crate) fn needs_migration(
        &self,
        resource: &ApiResource,
        key: &str,
    ) -> Result<bool, Status> {
        if self.is_stale(key)? {
            return Ok(true);
        }
        if resource.custom.is_none() {
            return Ok(false);
        }
        let (group, version) = resource.stored();
        let api_version = format!("{group}/{version}");
        let found = self.get(key)?;
        Ok(found.is_some_and(|found| !codec::is_in_version(&found.encoded, &api_version)))
    }

    async fn convert(
        &self,
        webhook: &Value,
        resource: &ApiResource,
        values: Vec<&mut Encoded>,
    ) -> Result<(), Status> {
        self.convert_to(webhook, &resource.api_version(), values)
            .await
    }

    /// Converts the values that are not yet in a version. After an error, only some may be converted.
    async fn convert_to(
        &self,
        webhook: &Value,
        api_version: &str,
        values: Vec<&mut Encoded>,
    ) -> Result<(), Status> {
        let (mut objects, mut slots, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (index, value) in values.into_iter().enumerate() {
            if index % YIELD_EVERY == YIELD_EVERY - 1 {
                tokio::task::yield_now().await;
            }
            if codec::is_in_version(value, api_version) {
                continue;
            }
            let object: Value = codec::decode_json(value).map_err(|error| {
                let message = format!("a stored object cannot be read: {error}");
                Status::new(Reason::InternalError, message)
            })?;
            // Another writer may have stored the fields in a different order.
            if object["apiVersion"] == api_version {
                continue;
            }
            bytes += value.size();
            objects.push(object);
            slots.push(value);
            if objects.len() >= MAX_BATCH_OBJECTS || bytes >= MAX_BATCH_BYTES {
                let batch = std::mem::take(&mut objects);
                let converted = self
                    .call_conversion_webhook(webhook, api_version, batch)
                    .await?;
                store_converted(converted, slots.drain(..));
                bytes = 0;
            }
        }
        if !objects.is_empty() {
            let converted = self
                .call_conversion_webhook(webhook, api_version, objects)
                .await?;
            store_converted(converted, slots.drain(..));
        }
        Ok(())
    }

    /// Sends a ConversionReview to the webhook.
    pub(crate) async fn call_conversion_webhook(
        &self,
        webhook: &Value,
        api_version: &str,
        objects: Vec<Value>,
    ) -> Result<Vec<Value>, Status> {
        let failed = |message: String| Status::new(Reason::Unknown, message);
        let uid = uuid::Uuid::new_v4().to_string();
        let review = ConversionReview::new(webhook, api_version, objects, uid).map_err(failed)?;
        let client = self.webhooks.get(&webhook["clientConfig"]);
        let response = client.call(self, WEBHOOK_TIMEOUT, &review).await;
        let response = response.map_err(|message| failed(review.call_error(&message)))?;
        let converted = review.parse_response(response).map_err(failed)?;
        if !converted.iter().all(|object| is_within(object, MAX_DEPTH)) {
            return Err(failed(format!(
                "the conversion webhook returned an object with more than {MAX_DEPTH} levels"
            )));
        }
        Ok(converted)
    }
}

fn store_converted<'a>(converted: Vec<Value>, slots: impl Iterator<Item = &'a mut Encoded>) {
    for (object, slot) in converted.iter().zip(slots) {
        *slot = codec::encode_unconverted(object);
    }
}
