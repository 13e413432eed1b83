//! Schema-directed operations on values: list their fields, compare them, merge them, and remove fields.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};

use super::fieldpath::{PathElement, Set};
use super::typed::{Granularity, Type};
use crate::json::{Map, Text, Value, are_equal};

fn items(value: Option<&Value>) -> &[Value] {
    value.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns whether a value has no children of this shape. A value of another shape has none.
fn has_no_children(granularity: Granularity, value: Option<&Value>) -> bool {
    match granularity {
        Granularity::Atomic => true,
        Granularity::ByFields => value.and_then(Value::as_object).is_none_or(Map::is_empty),
        Granularity::ByItems => items(value).is_empty(),
    }
}

/// Returns the fields that a manager acquires by applying a value.
pub(super) fn fields(ty: Type<'_>, value: &Value) -> Set {
    let mut set = Set::default();
    match ty.granularity(value) {
        Granularity::Atomic => return Set::ROOT,
        Granularity::ByFields => {
            for (name, field) in value.as_object().into_iter().flatten() {
                let (inner, is_declared) = ty.field(name);
                let mut children = fields(inner, field);
                children.is_member |=
                    !is_declared || field.is_null() || field.as_object().is_some_and(Map::is_empty);
                set.push(|| PathElement::name(name), children);
            }
        }
        Granularity::ByItems => {
            for (element, [same, _]) in paired(ty, Some(value), None) {
                // Items with duplicate keys are managed together, atomically.
                let children = if let [item] = same[..] {
                    fields(ty.items(), item).children
                } else {
                    Vec::new()
                };
                set.children.push((
                    element,
                    Set {
                        is_member: true,
                        children,
                    },
                ));
            }
        }
    }
    set.sort();
    set
}

/// Groups the items of two lists by their keys.
fn paired<'v>(
    ty: Type<'_>,
    old: Option<&'v Value>,
    new: Option<&'v Value>,
) -> BTreeMap<PathElement, [Vec<&'v Value>; 2]> {
    let mut pairs: BTreeMap<PathElement, [Vec<&Value>; 2]> = BTreeMap::new();
    for (side, list) in [old, new].into_iter().enumerate() {
        for item in items(list) {
            pairs.entry(ty.element(item)).or_default()[side].push(item);
        }
    }
    pairs
}

/// Adds the ancestors of a set's members, as far as the schema declares them. This is upstream's
/// `EnsureNamedFieldsAreMembers`.
pub(super) fn with_named_ancestors(ty: Type<'_>, mut set: Set) -> Set {
    for (element, children) in set
        .children
        .iter_mut()
        .filter(|(_, children)| !children.children.is_empty())
    {
        let (inner, is_declared) = ty.child(element);
        *children = with_named_ancestors(inner, std::mem::take(children));
        children.is_member |= is_declared;
    }
    set
}

/// Reconciles a set with a changed schema: the manager of a part of a now atomic value manages the whole value.
pub(super) fn reconcile_with_schema(ty: Type<'_>, set: &mut Set) {
    for (element, children) in set
        .children
        .iter_mut()
        .filter(|(_, children)| !children.children.is_empty())
    {
        match ty.child(element).0 {
            inner if inner.is_declared_atomic() => *children = Set::ROOT,
            inner => reconcile_with_schema(inner, children),
        }
    }
}

/// Returns whether [`reconcile_with_schema`] would leave a set in `fieldsV1` form unchanged. Returns false if it is
/// malformed.
pub(super) fn matches_schema(ty: Type<'_>, fields: &str) -> bool {
    let check = SchemaCheck { ty, is_root: true };
    check
        .deserialize(&mut serde_json::Deserializer::from_str(fields))
        .is_ok()
}

/// Fails on a `fieldsV1` that has members inside an atomic value.
struct SchemaCheck<'a> {
    ty: Type<'a>,
    is_root: bool,
}

impl<'de> DeserializeSeed<'de> for SchemaCheck<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for SchemaCheck<'_> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a set of fields")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(key) = map.next_key::<Text>()? {
            if !self.is_root && self.ty.is_declared_atomic() {
                return Err(A::Error::custom("the value is atomic"));
            }
            let ty = key
                .strip_prefix("f:")
                .map_or_else(|| self.ty.items(), |name| self.ty.field(name).0);
            map.next_value_seed(SchemaCheck { ty, is_root: false })?;
        }
        Ok(())
    }
}

/// The difference between two values.
#[derive(Clone, Default)]
pub(super) struct Changes {
    /// The added and the modified fields.
    pub(super) written: Set,
    pub(super) removed: Set,
}

impl Changes {
    /// Returns whether, of the fields in an unparsed `fieldsV1`, exactly `expected` were written and none was removed.
    pub(super) fn touches_only(&self, fields: &str, expected: &Set) -> bool {
        self.removed
            .intersect_raw(fields)
            .is_some_and(|overlap| overlap.is_empty())
            && self
                .written
                .intersect_raw(fields)
                .is_some_and(|overlap| overlap == *expected)
    }
}

/// Compares values.
#[derive(Clone, Copy)]
pub(super) struct Comparer {
    /// Whether the values omit the fields that upstream serializes as null.
    pub(super) implies_nulls: bool,
    /// Whether the values are whole objects, whose server-set metadata is ignored.
    pub(super) ignores_system_fields: bool,
}

/// Returns whether metadata differs in more than the server-set fields, which clients often omit.
fn differs_in_user_metadata(old: Option<&Value>, new: Option<&Value>) -> bool {
    let is_user_field = |(name, _): &(&Text, &Value)| {
        !matches!(
            name.as_str(),
            "creationTimestamp" | "generation" | "resourceVersion" | "uid"
        )
    };
    match (old, new) {
        (Some(Value::Object(old)), Some(Value::Object(new))) => old
            .iter()
            .filter(is_user_field)
            .ne(new.iter().filter(is_user_field)),
        _ => old != new,
    }
}

impl Comparer {
    pub(super) fn compare(self, ty: Type<'_>, old: Option<&Value>, new: Option<&Value>) -> Changes {
        if old == new {
            return Changes::default();
        }
        self.compare_different(ty, old, new)
    }

    /// Like [`Comparer::compare`], for values that are known to differ.
    pub(super) fn compare_different(
        self,
        ty: Type<'_>,
        old: Option<&Value>,
        new: Option<&Value>,
    ) -> Changes {
        let mut changes = Changes::default();
        changes.written.is_member = old.is_none();
        changes.removed.is_member = new.is_none();
        let (before, after) = (
            old.map(|old| ty.granularity(old)),
            new.map(|new| ty.granularity(new)),
        );
        for granularity in before.filter(|_| before != after).into_iter().chain(after) {
            let has_no_children = |value| {
                has_no_children(granularity, value)
                    && (granularity != Granularity::ByFields || self.nulls(ty, value).is_empty())
            };
            if has_no_children(old) && has_no_children(new) {
                changes.written.is_member |= new.is_some();
            } else if granularity == Granularity::ByFields {
                self.fields(ty, old, new, &mut changes);
            } else {
                self.items(ty, old, new, &mut changes);
            }
        }
        changes.written.sort();
        changes.removed.sort();
        changes
    }

    fn nulls(self, ty: Type<'_>, value: Option<&Value>) -> &'static [String] {
        if self.implies_nulls && value.is_some_and(Value::is_object) {
            ty.nulls()
        } else {
            &[]
        }
    }

    fn fields(self, ty: Type<'_>, old: Option<&Value>, new: Option<&Value>, changes: &mut Changes) {
        let mut compare_field = |name: &str, before: Option<&Value>, after: Option<&Value>| {
            // The other side may have the field as an implied null.
            let implied = |side| {
                self.nulls(ty, side)
                    .iter()
                    .any(|one| one == name)
                    .then_some(&Value::Null)
            };
            let (before, after) = (
                before.or_else(|| implied(old)),
                after.or_else(|| implied(new)),
            );
            let differs = match name {
                "metadata" if self.ignores_system_fields => differs_in_user_metadata(before, after),
                _ => before != after,
            };
            if differs {
                let is_scalar = |side: Option<&Value>| {
                    side.is_none_or(|one| one.is_string() || one.is_number() || one.is_boolean())
                };
                // Scalars have no children whatever their type is, so the schema is not needed.
                if is_scalar(before) && is_scalar(after) {
                    let set = if after.is_some() {
                        &mut changes.written
                    } else {
                        &mut changes.removed
                    };
                    return set.push(|| PathElement::name(name), Set::ROOT);
                }
                let inner = Self {
                    ignores_system_fields: false,
                    ..self
                };
                let children = inner.compare_different(ty.field(name).0, before, after);
                changes
                    .written
                    .push(|| PathElement::name(name), children.written);
                changes
                    .removed
                    .push(|| PathElement::name(name), children.removed);
            }
        };
        // Both maps are sorted by name.
        let [mut before, mut after] = [old, new].map(|side| {
            side.and_then(Value::as_object)
                .into_iter()
                .flatten()
                .peekable()
        });
        loop {
            let order = match (before.peek(), after.peek()) {
                (Some((one, _)), Some((other, _))) if are_equal(one, other) => Ordering::Equal,
                (Some((one, _)), Some((other, _))) => one.cmp(other),
                (Some(_), None) => Ordering::Less,
                (None, _) => Ordering::Greater,
            };
            let (one, other) = (
                before.next_if(|_| order.is_le()),
                after.next_if(|_| order.is_ge()),
            );
            let Some((name, _)) = one.or(other) else {
                break;
            };
            compare_field(
                name,
                one.map(|(_, value)| value),
                other.map(|(_, value)| value),
            );
        }
        // Where only one side is an object, only that side has the nulls.
        if let [Some(only), None] | [None, Some(only)] =
            [old, new].map(|side| side.filter(|value| value.is_object()))
        {
            for name in self
                .nulls(ty, Some(only))
                .iter()
                .filter(|name| only.get(name).is_none())
            {
                compare_field(name, None, None);
            }
        }
    }

    fn items(self, ty: Type<'_>, old: Option<&Value>, new: Option<&Value>, changes: &mut Changes) {
        for (element, [before, after]) in paired(ty, old, new) {
            let [one, other] =
                [&before, &after].map(|same| same.first().copied().filter(|_| same.len() == 1));
            let mut children = self.compare(ty.items(), one, other);
            children.written.is_member |= after.len() > 1 && before != after;
            children.removed.is_member |= before.len() > 1 && after.len() < 2;
            changes.written.push(|| element.clone(), children.written);
            changes.removed.push(|| element, children.removed);
        }
    }
}

/// Merges an applied value into the live one.
pub(super) fn merge(ty: Type<'_>, live: &mut Value, applied: &Value) {
    let granularity = ty.granularity(applied);
    if has_no_children(granularity, Some(live)) {
        return live.clone_from(applied);
    }
    match (live, applied) {
        (Value::Object(live), Value::Object(applied)) => {
            for (name, field) in applied {
                match live.get_mut(name) {
                    Some(existing) if existing == field => {}
                    Some(existing) => merge(ty.field(name).0, existing, field),
                    None => drop(live.insert(name.clone(), field.clone())),
                }
            }
        }
        (Value::Array(live), Value::Array(applied)) => {
            *live = merge_items(ty, std::mem::take(live), applied)
        }
        _ => {}
    }
}

/// Merges two lists. Applied items keep their order, and the others keep their position as far as possible.
fn merge_items(ty: Type<'_>, live: Vec<Value>, applied: &[Value]) -> Vec<Value> {
    /// An item of the live list.
    enum Item {
        Other(Value),
        /// The index of the applied item with the same key.
        Applied(usize),
    }
    let indexes: BTreeMap<PathElement, usize> = applied
        .iter()
        .map(|item| ty.element(item))
        .zip(0..)
        .collect();
    // The live item that each applied item is merged into. Live items with duplicate keys are replaced.
    let mut bases: Vec<Option<Value>> = vec![None; applied.len()];
    let sort = |item: Value| match indexes.get(&ty.element(&item)) {
        Some(&index) => {
            bases[index] = Some(if bases[index].is_none() {
                item
            } else {
                Value::Null
            });
            Item::Applied(index)
        }
        None => Item::Other(item),
    };
    let live: Vec<Item> = live.into_iter().map(sort).collect();
    let shared: Vec<usize> = (0..applied.len())
        .filter(|index| bases[*index].is_some())
        .collect();
    let mut out = Vec::with_capacity(live.len().max(applied.len()));
    let mut take = |indexes: std::ops::Range<usize>, out: &mut Vec<Value>| {
        for index in indexes {
            let mut item = bases[index].take().unwrap_or_default();
            merge(ty.items(), &mut item, &applied[index]);
            out.push(item);
        }
    };
    let (mut shared, mut taken) = (shared.into_iter().peekable(), 0);
    for item in live {
        let end = match item {
            Item::Other(item) => {
                out.push(item);
                continue;
            }
            Item::Applied(index) if shared.next_if_eq(&index).is_some() => index + 1,
            Item::Applied(_) if shared.peek().is_some() => continue,
            // A duplicate of a key yields its position to the next applied item.
            Item::Applied(_) => applied.len().min(taken + 1),
        };
        take(taken..end, &mut out);
        taken = end;
    }
    take(taken..applied.len(), &mut out);
    out
}

/// Returns a value without the members of a set. A value that becomes empty becomes null.
pub(super) fn without(ty: Type<'_>, value: &Value, set: &Set) -> Value {
    let rest = |inner: Type<'_>, child: &Value, children: Option<&Set>| match children {
        None => Some(child.clone()),
        Some(children) if children.is_member => None,
        Some(children) => Some(without(inner, child, children)),
    };
    let granularity = ty.granularity(value);
    let remaining: Value = match (granularity, value) {
        (Granularity::ByFields, Value::Object(fields)) => {
            let remaining = |(name, field): (&Text, _)| {
                Some((
                    name.clone(),
                    rest(ty.field(name).0, field, set.field(name))?,
                ))
            };
            fields.iter().filter_map(remaining).collect()
        }
        (Granularity::ByItems, Value::Array(items)) => items
            .iter()
            .filter_map(|item| rest(ty.items(), item, set.get(&ty.element(item))))
            .collect(),
        (_, Value::Object(_) | Value::Array(_)) => Value::Null,
        _ => return value.clone(),
    };
    if has_no_children(granularity, Some(&remaining)) {
        Value::Null
    } else {
        remaining
    }
}
