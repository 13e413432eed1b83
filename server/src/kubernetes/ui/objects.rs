//! `/holdfast/objects`: the objects of one resource with the columns of `kubectl get`, or a search of all objects by name.

use bytes::Bytes;
use holdfast_apiserver::storage::keys::{OBJECT_PREFIX, end_of_prefix};
use holdfast_apiserver::storage::{RangeRequest, Snapshot, codec};
use holdfast_apiserver::{Query, ResourceSet};
use holdfast_machinery::apiextensions::without_conversion;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::printers::{IncludeObject, object_table};
use holdfast_machinery::scheme::api_resource::ApiResource;

use super::Ui;

const MAX_ROWS: usize = 200;

/// How many keys are searched before other requests get a turn.
const PAGE_SIZE: i64 = 2000;

impl Ui {
    pub(super) async fn objects(
        &self,
        resource_set: &ResourceSet,
        query: &Query,
    ) -> Result<Value, Status> {
        let (namespace, search) = (query.get("namespace"), query.get("search").to_lowercase());
        let mut resources = resource_set.keys.resources().iter();
        let selected = resources.find(|resource| resource.key("", "") == query.get("prefix"));
        let prefix = selected.map_or_else(
            || OBJECT_PREFIX.to_owned(),
            |resource| resource.key(namespace, ""),
        );
        let snapshot = self.storage.snapshot();
        let mut request = RangeRequest {
            key: Bytes::copy_from_slice(prefix.as_bytes()),
            range_end: end_of_prefix(&prefix),
            keys_only: true,
            limit: PAGE_SIZE,
            ..RangeRequest::default()
        };
        let (mut rows, mut columns) = (Vec::<Value>::new(), Value::Null);
        loop {
            let page = self.storage.range(&snapshot, &request)?;
            for record in page.records {
                request.key = [&record.key[..], b"\0"].concat().into();
                let key = String::from_utf8_lossy(&record.key);
                let parsed = resource_set.keys.parse(&key);
                let is_in_namespace =
                    selected.is_some() || namespace.is_empty() || parsed.namespace == namespace;
                if parsed.resource.is_none()
                    || !is_in_namespace
                    || !parsed.name.to_lowercase().contains(&search)
                {
                    continue;
                }
                if rows.len() == MAX_ROWS {
                    return Ok(json!({ "columns": columns, "rows": rows, "hasMore": true }));
                }
                let mut row = parsed.fields();
                row.insert("key", key.as_ref().into());
                if let Some(table) =
                    selected.and_then(|resource| self.table(&snapshot, resource, &record.key))
                {
                    row.insert("cells", table["rows"][0]["cells"].clone());
                    columns = table["columnDefinitions"].clone();
                    tokio::task::yield_now().await;
                }
                rows.push(row.into());
            }
            if page.count <= PAGE_SIZE {
                return Ok(json!({ "columns": columns, "rows": rows, "hasMore": false }));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns a table of one object. It has no metadata, in which a Secret may have a copy of its data.
    fn table(
        &self,
        snapshot: &Snapshot,
        resource: &std::sync::Arc<ApiResource>,
        key: &Bytes,
    ) -> Option<Value> {
        let request = RangeRequest {
            key: key.clone(),
            ..RangeRequest::default()
        };
        let record = self
            .storage
            .range(snapshot, &request)
            .ok()?
            .records
            .next()?;
        let object = codec::decode(
            &record.value,
            record.mod_revision,
            &without_conversion(resource),
        )
        .ok()?;
        Some(object_table(
            resource,
            &object,
            IncludeObject::None,
            true,
            json!({}),
            self.storage.now(),
        ))
    }
}
