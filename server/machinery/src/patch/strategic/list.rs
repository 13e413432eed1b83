//! List merging for strategic merge patch: matching items by merge key and ordering the result.

use std::collections::{HashMap, HashSet};
use std::mem::discriminant;

use super::{
    PATCH, PatchMeta, go_list, go_map, inapplicable, merge_map, strip_item, unknown_directive,
};
use crate::json::Value;
use crate::meta::status::Status;

/// Merges the items of a patch into a list. Returns the merged list, with new items last, and the items of the patch
/// that are not directives.
pub(super) fn merge(
    meta: PatchMeta<'_>,
    live: &[Value],
    patch: &[Value],
) -> Result<(Vec<Value>, Vec<Value>), Status> {
    match element(live, patch)? {
        None => Ok((Vec::new(), Vec::new())),
        Some(Value::Object(_)) => {
            let key = meta.merge_key().ok_or_else(|| {
                Status::bad_request("cannot merge lists without merge key for type struct")
            })?;
            merge_maps(meta.items(), live, patch, key)
        }
        Some(_) => {
            let mut seen = HashSet::new();
            let both = live.iter().chain(patch);
            let merged = both.filter(|value| seen.insert(*value)).cloned();
            Ok((merged.collect(), patch.to_vec()))
        }
    }
}

/// Returns the first element of either list. Fails unless all elements have the same type.
fn element<'a>(live: &'a [Value], patch: &'a [Value]) -> Result<Option<&'a Value>, Status> {
    let Some(first) = live.iter().chain(patch).next() else {
        return Ok(None);
    };
    if first.is_array() {
        // Lists of lists are not supported.
        return Err(inapplicable());
    }
    let is_other = |value: &Value| discriminant(value) != discriminant(first);
    if live.iter().chain(patch).any(is_other) {
        return Err(Status::bad_request(format!(
            "list element types are not identical: [{} {}]",
            go_list(live),
            go_list(patch)
        )));
    }
    Ok(Some(first))
}

fn merge_maps(
    items: PatchMeta<'_>,
    live: &[Value],
    patch: &[Value],
    key: &str,
) -> Result<(Vec<Value>, Vec<Value>), Status> {
    let mut deleted = HashSet::new();
    let mut is_replaced = false;
    let mut changes = Vec::new();
    for item in patch {
        match item.get(PATCH).map(Value::as_str) {
            None | Some(Some("merge")) => changes.push(item),
            Some(Some("delete")) => {
                deleted.insert(identity(item, Some(key))?);
            }
            Some(Some("replace")) => is_replaced = true,
            Some(_) => {
                return Err(item
                    .as_object()
                    .map_or_else(inapplicable, unknown_directive));
            }
        }
    }
    if is_replaced {
        let replaced: Vec<Value> = changes.into_iter().filter_map(strip_item).collect();
        return Ok((replaced.clone(), replaced));
    }
    let is_deleted = |item: &Value| item.get(key).is_some_and(|value| deleted.contains(value));
    let mut merged: Vec<Value> = live
        .iter()
        .filter(|item| !is_deleted(item))
        .cloned()
        .collect();
    let mut positions: HashMap<Value, usize> = HashMap::new();
    for (position, item) in merged.iter().enumerate() {
        if let Some(value) = item.get(key) {
            // If two live items have the same key, the patch changes the first. This happens with Service ports that
            // differ only in protocol.
            positions.entry(value.clone()).or_insert(position);
        }
    }
    for change in &changes {
        let value = identity(change, Some(key))?;
        match (
            positions.get(value).map(|position| &mut merged[*position]),
            change,
        ) {
            (Some(Value::Object(live)), Value::Object(change)) => merge_map(items, live, change)?,
            _ => {
                if let Value::Object(change) = change {
                    positions.insert(value.clone(), merged.len());
                    merged.push(Value::Object(super::strip_map(change)));
                }
            }
        }
    }
    Ok((merged, changes.into_iter().cloned().collect()))
}

/// Returns the value of an item's `patchMergeKey`, or the item itself if the list has none.
fn identity<'a>(item: &'a Value, key: Option<&str>) -> Result<&'a Value, Status> {
    let (Some(key), Value::Object(fields)) = (key, item) else {
        return Ok(item);
    };
    fields.get(key).ok_or_else(|| {
        Status::bad_request(format!(
            "map: {} does not contain declared merge key: {key}",
            go_map(fields)
        ))
    })
}

/// Sorts a merged list, which holds the live items in order followed by the new ones. Items named in `order` follow
/// that order. Live-only items keep their relative order and stay ahead of the first named item that follows them in
/// the live list. A new item goes as far to the front as `order` allows, so a container added by a patch comes first,
/// as in upstream's tutorial.
pub(super) fn normalize_order(
    merged: Vec<Value>,
    order: &[Value],
    live: &[Value],
    key: Option<&str>,
) -> Result<Vec<Value>, Status> {
    let order = positions(order, key)?;
    let live = positions(live, key)?;
    let mut ordered_items = Vec::new();
    let mut others = Vec::new();
    for item in merged {
        let identity = identity(&item, key)?;
        let in_live = live.get(identity).copied();
        match order.get(identity).copied() {
            Some(position) => ordered_items.push((position, in_live, item)),
            None => others.push((in_live.unwrap_or(usize::MAX), item)),
        }
    }
    ordered_items.sort_by_key(|(position, _, _)| *position);
    let mut sorted = Vec::with_capacity(ordered_items.len() + others.len());
    let mut others = others.into_iter().peekable();
    for (_, in_live, item) in ordered_items {
        if let Some(position) = in_live {
            while let Some((_, other)) = others.next_if(|(other, _)| *other < position) {
                sorted.push(other);
            }
        }
        sorted.push(item);
    }
    sorted.extend(others.map(|(_, item)| item));
    Ok(sorted)
}

/// Maps each item's identity to its first position.
fn positions<'a>(
    items: &'a [Value],
    key: Option<&str>,
) -> Result<HashMap<&'a Value, usize>, Status> {
    let mut positions = HashMap::with_capacity(items.len());
    for (position, item) in items.iter().enumerate() {
        positions.entry(identity(item, key)?).or_insert(position);
    }
    Ok(positions)
}

/// Checks that `$setElementOrder` lists every item of the patch, in the same order.
pub(super) fn check_order(
    patch: &[Value],
    order: &[Value],
    key: Option<&str>,
) -> Result<(), Status> {
    if order.is_empty() {
        return Ok(());
    }
    let mut ordered = order.iter();
    for item in patch.iter().filter(|item| item.get(PATCH).is_none()) {
        let order_key = identity(item, key)?;
        loop {
            match ordered.next() {
                Some(next) if identity(next, key)? == order_key => break,
                Some(_) => {}
                None => {
                    return Err(Status::bad_request(format!(
                        "The order in patch list:\n{}\n doesn't match $setElementOrder list:\n{}\n",
                        go_list(patch),
                        go_list(order)
                    )));
                }
            }
        }
    }
    Ok(())
}

/// Removes values from a list.
pub(super) fn remove_values(items: &mut Vec<Value>, values: &[Value]) {
    let values: HashSet<&Value> = values.iter().collect();
    items.retain(|item| !values.contains(item));
}
