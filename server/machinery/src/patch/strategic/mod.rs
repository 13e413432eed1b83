//! Strategic merge patch: a merge patch that merges lists according to the schema's `patchStrategy` and supports
//! directives.
//!
//! - `$patch: replace` or `delete` in a map replaces or empties it; `merge` is the default. In an item of a merged
//!   list, `delete` removes the item with that merge key, and `replace` drops all existing items.
//! - `$retainKeys` removes the fields that it does not list.
//! - `$deleteFromPrimitiveList/<field>` removes values from a list.
//! - `$setElementOrder/<field>` sets the order of a list.
//!
//! Fields without a schema behave as in a JSON merge patch. Recursion is bounded by the depth of the patch, which
//! [`super::apply`] checks.

mod list;

use std::cell::Cell;
use std::collections::HashSet;

use super::{cannot_unmarshal, inapplicable};
use crate::json::{Map, Text, Value};
use crate::meta::status::{Reason, Status};
use crate::scheme::schema::{Models, Schema, Shape};

/// Limits the approximate total in-memory size of the lists that a patch merges. A patch may repeat an item many times,
/// and each repetition merges that item's lists in full.
const MAX_MERGED_BYTES: usize = 64 << 20;

/// Replaces or deletes the enclosing map.
const PATCH: &str = "$patch";
/// Lists the fields to keep.
const RETAIN_KEYS: &str = "$retainKeys";
/// Followed by `/` and the name of a list field.
const DELETE_FROM_PRIMITIVE_LIST: &str = "$deleteFromPrimitiveList";
/// Followed by `/` and the name of a list field.
const SET_ELEMENT_ORDER: &str = "$setElementOrder";

/// The schema and field name of the only map whose patch strategy is `replace`. All other maps are merged.
const REPLACED_MAP: (&str, &str) = ("io.k8s.api.policy.v1.PodDisruptionBudgetSpec", "selector");

/// Applies a strategic merge patch to an object with the given schema.
pub(super) fn apply(
    object: &Value,
    patch: &Value,
    schemas: &Models,
    schema: &Schema,
) -> Result<Value, Status> {
    let Value::Object(original) = object else {
        return Err(Status::bad_request("invalid JSON document"));
    };
    let patch = match patch {
        Value::Object(patch) => patch,
        // Upstream treats null as an empty map.
        Value::Null => return Ok(object.clone()),
        other => {
            let message = cannot_unmarshal(other, "value of type map[string]interface {}");
            return Err(Status::bad_request(message));
        }
    };
    let meta = PatchMeta {
        schemas,
        schema: Some(schema),
        merged: &Cell::new(0),
    };
    let mut merged = original.clone();
    merge_map(meta, &mut merged, patch)?;
    Ok(Value::Object(merged))
}

/// The patch metadata (strategy and merge key) of the current value.
#[derive(Clone, Copy)]
struct PatchMeta<'a> {
    schemas: &'a Models,
    schema: Option<&'a Schema>,
    /// Counted against [`MAX_MERGED_BYTES`].
    merged: &'a Cell<usize>,
}

impl<'a> PatchMeta<'a> {
    fn field(self, name: &str) -> Self {
        let schema = self
            .schema
            .and_then(|schema| self.schemas.field(schema, name));
        Self { schema, ..self }
    }

    fn items(self) -> Self {
        let schema = self.schema.and_then(|schema| self.schemas.items(schema));
        Self { schema, ..self }
    }

    /// Charges a live list against the merge limit.
    fn count(self, live: &[Value]) -> Result<(), Status> {
        let merged = self.merged.get() + live.iter().map(size).sum::<usize>();
        self.merged.set(merged);
        if merged <= MAX_MERGED_BYTES {
            return Ok(());
        }
        let message = format!(
            "Request entity too large: The allowed maximum of bytes in lists that a patch merges is {MAX_MERGED_BYTES}"
        );
        Err(Status::new(Reason::RequestEntityTooLarge, message))
    }

    fn is_merged_list(self) -> bool {
        self.schema.is_some_and(|schema| schema.patch.is_merged)
    }

    fn merge_key(self) -> Option<&'a str> {
        self.schema?.patch.merge_key.as_deref()
    }

    /// Returns whether a map field is replaced instead of merged.
    fn is_replaced_map(self, field: &str) -> bool {
        let (definition, name) = REPLACED_MAP;
        field == name
            && matches!(
                self.schema.map(|schema| &schema.shape),
                Some(Shape::Ref(here)) if self.schemas.by_name(definition) == Some(*here)
            )
    }
}

/// Returns the approximate in-memory size of a value.
fn size(value: &Value) -> usize {
    let inner: usize = match value {
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| name.len() + size(value))
            .sum(),
        Value::Array(items) => items.iter().map(size).sum(),
        Value::String(text) => text.len(),
        _ => 0,
    };
    size_of::<Value>() + inner
}

fn merge_map(meta: PatchMeta<'_>, original: &mut Map, patch: &Map) -> Result<(), Status> {
    match patch.get(PATCH).map(Value::as_str) {
        None | Some(Some("merge")) => {}
        Some(Some("replace")) => {
            *original = strip_map(patch);
            return Ok(());
        }
        Some(Some("delete")) => {
            original.clear();
            return Ok(());
        }
        Some(_) => return Err(unknown_directive(patch)),
    }
    retain_keys(original, patch)?;
    for (name, value) in patch {
        if let Some(field) = directive_field(
            name,
            SET_ELEMENT_ORDER,
            "invalid patch format of setElementOrder list",
        )? {
            let order = as_list(value)?;
            merge_ordered(meta.field(field), original, patch, field, order)?;
        }
    }
    for (name, value) in patch {
        if let Some(field) = directive_field(
            name,
            DELETE_FROM_PRIMITIVE_LIST,
            "invalid patch format of primitive list",
        )? {
            let Value::Array(values) = value else {
                return Err(Status::bad_request(
                    "invalid patch format of primitive list",
                ));
            };
            if let Some(Value::Array(items)) = original.get_mut(field) {
                meta.count(items)?;
                list::remove_values(items, values);
            }
        } else if !is_directive(name) && !is_ordered(name, value, patch) {
            merge_field(meta, original, name, value)?;
        }
    }
    Ok(())
}

fn merge_field(
    meta: PatchMeta<'_>,
    original: &mut Map,
    name: &str,
    value: &Value,
) -> Result<(), Status> {
    match (original.get_mut(name), value) {
        (_, Value::Null) => {
            original.remove(name);
        }
        (Some(Value::Object(live)), Value::Object(fields)) if !meta.is_replaced_map(name) => {
            merge_map(meta.field(name), live, fields)?;
        }
        (Some(Value::Array(live)), Value::Array(items)) if meta.field(name).is_merged_list() => {
            meta.count(live)?;
            let (merged, new) = list::merge(meta.field(name), live, items)?;
            let key = meta.field(name).merge_key();
            *live = list::normalize_order(merged, &new, live, key)?;
        }
        _ => match strip_directives(value) {
            Some(value) => {
                original.insert(name, value);
            }
            None => {
                original.remove(name);
            }
        },
    }
    Ok(())
}

/// Merges a list that has a `$setElementOrder` directive.
fn merge_ordered(
    meta: PatchMeta<'_>,
    original: &mut Map,
    patch: &Map,
    field: &str,
    order: &[Value],
) -> Result<(), Status> {
    let live = match original.get(field) {
        None | Some(Value::Null) => None,
        Some(live) => Some(as_list(live)?),
    };
    let items = match patch.get(field) {
        // `merge_field` handles null.
        Some(Value::Null) => return Ok(()),
        None => None,
        Some(items) => Some(as_list(items)?),
    };
    meta.count(live.unwrap_or_default())?;
    let key = meta.merge_key();
    let empty: &[Value] = &[];
    let merged = match (live, items) {
        (None, None) => return Ok(()),
        (Some(live), None) => live.to_vec(),
        (live, Some(items)) => {
            list::check_order(items, order, key)?;
            if meta.is_merged_list() {
                list::merge(meta, live.unwrap_or(empty), items)?.0
            } else {
                items.iter().filter_map(strip_item).collect()
            }
        }
    };
    let sorted = list::normalize_order(merged, order, live.unwrap_or(empty), key)?;
    original.insert(field, Value::Array(sorted));
    Ok(())
}

/// Removes all fields but those that the patch says to retain.
fn retain_keys(original: &mut Map, patch: &Map) -> Result<(), Status> {
    let Some(retained) = patch.get(RETAIN_KEYS) else {
        return Ok(());
    };
    let bad_format = || Status::bad_request("invalid patch format of retainKeys");
    let retained = retained.as_array().ok_or_else(bad_format)?;
    let retained: HashSet<&str> = retained.iter().filter_map(Value::as_str).collect();
    let is_retained = |name: &str| retained.contains(name);
    let contradicts = |(name, value): (&Text, &Value)| {
        !value.is_null() && !is_directive(name) && !is_retained(name)
    };
    if patch.iter().any(contradicts) {
        return Err(bad_format());
    }
    original.retain(|name, _| is_retained(name));
    Ok(())
}

/// Returns the field that `name` targets, or `None` if it is not this directive.
fn directive_field<'a>(
    name: &'a str,
    directive: &str,
    bad_format: &str,
) -> Result<Option<&'a str>, Status> {
    match name.strip_prefix(directive) {
        None => Ok(None),
        Some(rest) => match rest.strip_prefix('/') {
            None => Err(Status::bad_request(bad_format)),
            some => Ok(some),
        },
    }
}

fn is_directive(name: &str) -> bool {
    name == PATCH
        || name == RETAIN_KEYS
        || name.starts_with(DELETE_FROM_PRIMITIVE_LIST)
        || name.starts_with(SET_ELEMENT_ORDER)
}

/// Returns whether [`merge_ordered`] has already handled a field.
fn is_ordered(name: &str, value: &Value, patch: &Map) -> bool {
    !value.is_null() && patch.contains_key(&format!("{SET_ELEMENT_ORDER}/{name}"))
}

/// Strips directives and null fields from a patch value that has no live counterpart. Returns `None` if a directive
/// deletes it.
fn strip_directives(value: &Value) -> Option<Value> {
    match value {
        Value::Object(fields) => match fields.get(PATCH).map(Value::as_str) {
            Some(Some("delete")) => None,
            _ => Some(Value::Object(strip_map(fields))),
        },
        Value::Array(items) => Some(items.iter().filter_map(strip_item).collect()),
        other => Some(other.clone()),
    }
}

fn strip_map(fields: &Map) -> Map {
    fields
        .iter()
        .filter(|(name, value)| !value.is_null() && !is_directive(name))
        .filter_map(|(name, value)| Some((name.clone(), strip_directives(value)?)))
        .collect()
}

/// Like [`strip_directives`], for a list item. A map with `$patch` is a directive, not an item.
fn strip_item(item: &Value) -> Option<Value> {
    match item.get(PATCH) {
        Some(_) => None,
        None => strip_directives(item),
    }
}

fn as_list(value: &Value) -> Result<&[Value], Status> {
    match value {
        Value::Array(items) => Ok(items),
        other => Err(Status::bad_request(format!(
            "expected a []interface {{}}, but received a {}",
            go_type(other)
        ))),
    }
}

fn unknown_directive(patch: &Map) -> Status {
    let directive = go_string(&patch[PATCH]);
    Status::bad_request(format!(
        "unknown patch type: {directive} in map: {}",
        go_map(patch)
    ))
}

/// Returns the Go type name of a value.
fn go_type(value: &Value) -> &'static str {
    match value {
        Value::Null => "%!s(<nil>)",
        Value::Bool(_) => "bool",
        Value::Number(number) if number.is_f64() => "float64",
        Value::Number(_) => "int64",
        Value::String(_) => "string",
        Value::Array(_) => "[]interface {}",
        Value::Object(_) => "map[string]interface {}",
    }
}

/// Formats a value like Go's `%v`, as it appears in upstream's error messages.
pub(super) fn go_string(value: &Value) -> String {
    match value {
        Value::Null => "<nil>".to_owned(),
        Value::String(text) => text.to_string(),
        Value::Array(items) => go_list(items),
        Value::Object(fields) => go_map(fields),
        other => other.to_string(),
    }
}

fn go_list(items: &[Value]) -> String {
    let items: Vec<String> = items.iter().map(go_string).collect();
    format!("[{}]", items.join(" "))
}

fn go_map(fields: &Map) -> String {
    let fields: Vec<String> = fields
        .iter()
        .map(|(name, value)| format!("{name}:{}", go_string(value)))
        .collect();
    format!("map[{}]", fields.join(" "))
}

#[cfg(test)]
mod tests;
