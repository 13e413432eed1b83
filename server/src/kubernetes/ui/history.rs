//! `/holdfast/history?key=..`: the versions of a key that have not been compacted, newest first.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use holdfast_apiserver::storage::keys::{OBJECT_PREFIX, ParsedKey, SIGNING_KEY};
use holdfast_apiserver::storage::{KeyVersion, StorageError, codec};
use holdfast_apiserver::{Query, ResourceSet};
use holdfast_machinery::apiextensions::without_conversion;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};

use super::{Ui, Viewer, time_of_change};

/// The maximum number of versions in one response. The `before` parameter requests the next page.
const MAX_VERSIONS: usize = 100;

/// The maximum size of the values in one response. Only a single value may exceed it.
const MAX_VALUE_BYTES: usize = 4 * 1024 * 1024;

const REDACTED: &str = "(hidden)";

impl Ui {
    pub(super) async fn history(
        &self,
        resource_set: &ResourceSet,
        query: &Query,
        viewer: Viewer,
    ) -> Result<Value, Status> {
        let key = query.get("key");
        if key.is_empty() {
            return Err(Status::bad_request("key: is missing"));
        }
        if key == SIGNING_KEY {
            return Err(Status::new(
                Reason::Forbidden,
                "the service account signing key is not shown",
            ));
        }

        let parsed = resource_set.keys.parse(key);
        // As for any read of a Secret. A partitioned member would not learn that etcd's authentication was enabled
        // either.
        let is_etcd_key = !key.starts_with(OBJECT_PREFIX);
        if is_etcd_key
            || parsed
                .resource
                .is_some_and(|resource| resource.group.is_empty() && resource.kind == "Secret")
        {
            self.storage
                .read_barrier()
                .await
                .map_err(StorageError::into_read_status)?;
        }
        let snapshot = self.storage.snapshot();
        if is_etcd_key && !viewer.may_see_etcd_keys(&self.store) {
            let message = "keys outside /registry/ are shown only to system:masters, and only while etcd's authentication is \
                           disabled; read them with etcdctl";
            return Err(Status::new(Reason::Forbidden, message));
        }
        let limit = query
            .get_int("limit")
            .and_then(|limit| limit.try_into().ok());
        let limit = limit.unwrap_or(MAX_VERSIONS).clamp(1, MAX_VERSIONS);
        let before = query.get_int("before").filter(|before| *before > 0);
        let (mut versions, mut bytes, mut has_more) = (Vec::new(), 0, false);
        self.storage.history(
            key.as_bytes(),
            before.map_or(snapshot.revision, |before| before - 1),
            &mut |version| {
                bytes += version.record.value.size();
                // If this version no longer fits, there are more.
                has_more =
                    versions.len() == limit || !versions.is_empty() && bytes > MAX_VALUE_BYTES;
                if !has_more {
                    versions.push(version);
                }
                !has_more
            },
        )?;
        let versions: Vec<Value> = versions
            .iter()
            .map(|version| to_json(version, &parsed))
            .collect();
        let mut response = parsed.fields();
        response.insert("key", key.into());
        response.insert("revision", snapshot.revision.into());
        response.insert("compacted", snapshot.compact_revision.max(0).into());
        response.insert("hasMore", has_more.into());
        response.insert("versions", versions.into());
        Ok(response.into())
    }
}

fn to_json(version: &KeyVersion, parsed: &ParsedKey<'_>) -> Value {
    let record = &version.record;
    let event_type = match version.is_delete {
        true => "DELETED",
        false if record.create_revision == record.mod_revision => "ADDED",
        false => "MODIFIED",
    };
    let mut entry = json!({ "revision": record.mod_revision, "type": event_type });
    if let Some(time) = time_of_change(version.time_ms) {
        entry["time"] = time.into();
    }
    if !version.author.is_empty() {
        entry["user"] = version.author.as_str().into();
    }
    if version.is_delete {
        return entry;
    }
    let is_secret = record.key.starts_with(b"/registry/secrets/");
    let object = match parsed.resource {
        Some(resource) => codec::decode(
            &record.value,
            record.mod_revision,
            &without_conversion(resource),
        )
        .ok(),
        None => codec::decode_json(&record.value).ok(),
    };
    let bytes = codec::decode_opaque(&record.value);
    // A value that is not an object is shown as a string or as base64.
    match (object, std::str::from_utf8(&bytes)) {
        (Some(mut object), _) if is_secret => {
            redact(&mut object);
            entry["object"] = object;
        }
        (None, _) if is_secret => entry["text"] = REDACTED.into(),
        (Some(object), _) => entry["object"] = object,
        (None, Ok(text)) => entry["text"] = text.into(),
        (None, Err(_)) => entry["base64"] = BASE64_STANDARD.encode(&bytes).into(),
    }
    entry
}

/// Removes the values of a Secret, and its annotations, where some tools keep a copy.
fn redact(secret: &mut Value) {
    let hide = |map: Option<&mut Value>| {
        for (_, value) in map
            .and_then(Value::as_object_mut)
            .into_iter()
            .flat_map(|map| map.iter_mut())
        {
            *value = REDACTED.into();
        }
    };
    hide(secret.get_mut("data"));
    hide(secret.get_mut("stringData"));
    hide(
        secret
            .get_mut("metadata")
            .and_then(|metadata| metadata.get_mut("annotations")),
    );
}
