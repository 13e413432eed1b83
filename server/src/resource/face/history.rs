//! `/holdfast/history?key=..`: all versions of a key, the newest first, as far back as history is kept.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use holdfast_machinery::apiextensions::in_place;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_state::Version;
use holdfast_store::auth::registry_guard::SIGNING_KEY;

use super::Viewer;
use super::keys::{ALL, Owner};
use crate::resource::objects::stored;
use crate::resource::request::path::Query;
use crate::resource::{Api, error, meta, strategy};

/// The most revisions in one answer. With `before`, the next answer continues from there.
const REVISIONS: usize = 100;

/// The most bytes of values in one answer. Only a single value may be longer.
const BYTES: usize = 4 * 1024 * 1024;

impl Api {
    pub(super) async fn history(&self, query: &Query, viewer: Viewer) -> Result<Value, Status> {
        let key = query.text("key");
        if key.is_empty() {
            return Err(Status::bad_request("key: is missing"));
        }
        if key == SIGNING_KEY {
            return Err(Status::new(
                Reason::Forbidden,
                "this key signs tokens, and is not shown",
            ));
        }
        let catalogue = self.live.now();
        let owner = catalogue.keys.owner(key);
        // As for any read of a Secret. A partitioned member would not know that etcd's authentication was enabled either.
        let is_plain = !key.starts_with(ALL);
        if is_plain || owner.kind.is_some_and(|kind| strategy::is_secret(kind)) {
            self.registry.barrier().await?;
        }
        let view = self.registry.reader().view();
        if is_plain && !viewer.sees_plain_keys(&view) {
            let message = "keys outside /registry/ are shown only to system:masters, and only while etcd's authentication is \
                           disabled; read them with etcdctl";
            return Err(Status::new(Reason::Forbidden, message));
        }
        let limit = query
            .number("limit")
            .and_then(|limit| limit.try_into().ok());
        let limit = limit.unwrap_or(REVISIONS).clamp(1, REVISIONS);
        let before = query.number("before").filter(|before| *before > 0);
        let (mut versions, mut bytes, mut has_more) = (Vec::new(), 0, false);
        let visited = self.registry.reader().versions(
            key.as_bytes(),
            before.map_or(view.revision, |before| before - 1),
            &mut |version| {
                bytes += version.record.value().len();
                // If this version no longer fits, there are more.
                has_more = versions.len() == limit || !versions.is_empty() && bytes > BYTES;
                if !has_more {
                    versions.push(version);
                }
                !has_more
            },
        );
        if let Err(error) = visited {
            let node = &self.registry.node;
            node.stop_for(format!("a history cannot be read: {error}"));
            return Err(error::broken());
        }
        let versions: Vec<Value> = versions
            .iter()
            .map(|version| tell(version, &owner))
            .collect();
        let mut answer = owner.fields();
        answer.insert("key", key.into());
        answer.insert("revision", view.revision.into());
        answer.insert("compacted", view.compact_revision.max(0).into());
        answer.insert("hasMore", has_more.into());
        answer.insert("versions", versions.into());
        Ok(answer.into())
    }
}

fn tell(version: &Version, owner: &Owner<'_>) -> Value {
    let fields = version.record.fields();
    let what = match version.is_delete {
        true => "DELETED",
        false if fields.create_revision == fields.mod_revision => "ADDED",
        false => "MODIFIED",
    };
    let mut told = json!({ "revision": fields.mod_revision, "type": what });
    if let Some(time) = meta::time_of_change(version.time_ms) {
        told["time"] = time.into();
    }
    if !version.author.is_empty() {
        told["user"] = version.author.as_str().into();
    }
    if version.is_delete {
        return told;
    }
    let object = match owner.kind {
        Some(kind) => stored::parse(fields.value, fields.mod_revision, &in_place(kind)).ok(),
        None => serde_json::from_slice(fields.value).ok(),
    };
    // A value that is not an object is shown as text or as base64.
    match (object, std::str::from_utf8(fields.value)) {
        (Some(object), _) => told["object"] = object,
        (None, Ok(text)) => told["text"] = text.into(),
        (None, Err(_)) => told["base64"] = BASE64_STANDARD.encode(fields.value).into(),
    }
    told
}
