//! What is done with values along their type: list their fields, compare them, merge them, remove fields.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::set::{Set, Step};
use super::text::Cursor;
use super::typed::{Form, Type};
use crate::json::{Map, Text, Value, are_equal};

fn items(value: Option<&Value>) -> &[Value] {
    value.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Whether a value has no parts of a form. A value of another form has none.
fn is_hollow(form: Form, value: Option<&Value>) -> bool {
    match form {
        Form::Whole => true,
        Form::ByFields => value.and_then(Value::as_object).is_none_or(Map::is_empty),
        Form::ByItems => items(value).is_empty(),
    }
}

/// The fields that somebody owns who applies a value.
pub(super) fn fields(of: Type<'_>, value: &Value) -> Set {
    let mut set = Set::default();
    match of.form(value) {
        Form::Whole => return Set::ITSELF,
        Form::ByFields => {
            for (name, field) in value.as_object().into_iter().flatten() {
                let (inner, is_named) = of.field(name);
                let mut below = fields(inner, field);
                below.is_member |=
                    !is_named || field.is_null() || field.as_object().is_some_and(Map::is_empty);
                set.push(|| Step::name(name), below);
            }
        }
        Form::ByItems => {
            for (step, [same, _]) in paired(of, Some(value), None) {
                // Items with the same key are owned together, as a whole.
                let below = if let [item] = same[..] {
                    fields(of.items(), item).below
                } else {
                    Vec::new()
                };
                set.below.push((
                    step,
                    Set {
                        is_member: true,
                        below,
                    },
                ));
            }
        }
    }
    set.sort();
    set
}

/// The items of two lists by their keys.
fn paired<'v>(
    of: Type<'_>,
    old: Option<&'v Value>,
    new: Option<&'v Value>,
) -> BTreeMap<Step, [Vec<&'v Value>; 2]> {
    let mut pairs: BTreeMap<Step, [Vec<&Value>; 2]> = BTreeMap::new();
    for (side, list) in [old, new].into_iter().enumerate() {
        for item in items(list) {
            pairs.entry(of.step(item)).or_default()[side].push(item);
        }
    }
    pairs
}

/// A set with the fields on the way to its members, as far as the schema names them.
pub(super) fn with_ways(of: Type<'_>, mut set: Set) -> Set {
    for (step, below) in set
        .below
        .iter_mut()
        .filter(|(_, below)| !below.below.is_empty())
    {
        let (inner, is_named) = of.part(step);
        *below = with_ways(inner, std::mem::take(below));
        below.is_member |= is_named;
    }
    set
}

/// Follows a change of the schema: whoever owns a part of what is now owned as a whole owns the whole.
pub(super) fn follow_schema(of: Type<'_>, set: &mut Set) {
    for (step, below) in set
        .below
        .iter_mut()
        .filter(|(_, below)| !below.below.is_empty())
    {
        match of.part(step).0 {
            inner if inner.is_declared_whole() => *below = Set::ITSELF,
            inner => follow_schema(inner, below),
        }
    }
}

/// Whether [`follow_schema`] would change nothing in fields that are still `fieldsV1`. False if only a parser can tell.
pub(super) fn follows_schema(of: Type<'_>, fields: &str) -> bool {
    fn read(of: Type<'_>, text: &mut Cursor<'_>, depth: u8) -> Option<()> {
        text.eat("{")?;
        while text.eat("}").is_none() {
            text.eat(",");
            let step = text.string()?.strip_suffix('"')?;
            text.eat(":")?;
            if text.eat("{}").is_some() {
                continue;
            }
            let inner = match step.strip_prefix("\"f:") {
                Some(name) if name.contains('\\') => return None,
                Some(name) => of.field(name).0,
                None => of.items(),
            };
            if inner.is_declared_whole() {
                return None;
            }
            read(inner, text, depth.checked_sub(1)?)?;
        }
        Some(())
    }
    const DEEPEST: u8 = 64;
    read(of, &mut Cursor(fields), DEEPEST).is_some()
}

/// How two values differ.
#[derive(Clone, Default)]
pub(super) struct Changes {
    /// Added or changed.
    pub(super) written: Set,
    pub(super) removed: Set,
}

impl Changes {
    /// Whether those of some fields that have changed are exactly these. The fields are still `fieldsV1`.
    pub(super) fn touch_only(&self, fields: &str, these: &Set) -> bool {
        self.removed
            .common_with_text(fields)
            .is_some_and(|had| had.is_empty())
            && self
                .written
                .common_with_text(fields)
                .is_some_and(|had| had == *these)
    }
}

/// Compares values.
#[derive(Clone, Copy)]
pub(super) struct Comparer {
    /// The values lack the fields that upstream has as null.
    pub(super) implies_nulls: bool,
    /// The values are whole objects, and it does not matter if they differ in metadata that only the server writes.
    pub(super) skips_stamps: bool,
}

/// Whether metadata differs in more than what only the server writes. Clients often leave that out.
fn differs_beyond_stamps(old: Option<&Value>, new: Option<&Value>) -> bool {
    let is_no_stamp = |(name, _): &(&Text, &Value)| {
        !matches!(
            name.as_str(),
            "creationTimestamp" | "generation" | "resourceVersion" | "uid"
        )
    };
    match (old, new) {
        (Some(Value::Object(old)), Some(Value::Object(new))) => old
            .iter()
            .filter(is_no_stamp)
            .ne(new.iter().filter(is_no_stamp)),
        _ => old != new,
    }
}

impl Comparer {
    pub(super) fn compare(self, of: Type<'_>, old: Option<&Value>, new: Option<&Value>) -> Changes {
        if old == new {
            return Changes::default();
        }
        self.compare_different(of, old, new)
    }

    /// The same for values that are known to differ.
    pub(super) fn compare_different(
        self,
        of: Type<'_>,
        old: Option<&Value>,
        new: Option<&Value>,
    ) -> Changes {
        let mut changes = Changes::default();
        changes.written.is_member = old.is_none();
        changes.removed.is_member = new.is_none();
        let (before, after) = (old.map(|old| of.form(old)), new.map(|new| of.form(new)));
        for form in before.filter(|_| before != after).into_iter().chain(after) {
            let is_hollow = |value| {
                is_hollow(form, value)
                    && (form != Form::ByFields || self.nulls(of, value).is_empty())
            };
            if is_hollow(old) && is_hollow(new) {
                changes.written.is_member |= new.is_some();
            } else if form == Form::ByFields {
                self.fields(of, old, new, &mut changes);
            } else {
                self.items(of, old, new, &mut changes);
            }
        }
        changes.written.sort();
        changes.removed.sort();
        changes
    }

    fn nulls(self, of: Type<'_>, value: Option<&Value>) -> &'static [String] {
        if self.implies_nulls && value.is_some_and(Value::is_object) {
            of.nulls()
        } else {
            &[]
        }
    }

    fn fields(self, of: Type<'_>, old: Option<&Value>, new: Option<&Value>, changes: &mut Changes) {
        let mut note = |name: &str, before: Option<&Value>, after: Option<&Value>| {
            // The other side may have the field as a null that it leaves out.
            let implied = |side| {
                self.nulls(of, side)
                    .iter()
                    .any(|one| one == name)
                    .then_some(&Value::Null)
            };
            let (before, after) = (
                before.or_else(|| implied(old)),
                after.or_else(|| implied(new)),
            );
            let differs = match name {
                "metadata" if self.skips_stamps => differs_beyond_stamps(before, after),
                _ => before != after,
            };
            if differs {
                let is_plain = |side: Option<&Value>| {
                    side.is_none_or(|one| one.is_string() || one.is_number() || one.is_boolean())
                };
                // Whatever the type is, such values have no parts. So the schema need not be asked.
                if is_plain(before) && is_plain(after) {
                    let set = if after.is_some() {
                        &mut changes.written
                    } else {
                        &mut changes.removed
                    };
                    return set.push(|| Step::name(name), Set::ITSELF);
                }
                let inner = Self {
                    skips_stamps: false,
                    ..self
                };
                let below = inner.compare_different(of.field(name).0, before, after);
                changes.written.push(|| Step::name(name), below.written);
                changes.removed.push(|| Step::name(name), below.removed);
            }
        };
        // Both have their fields in the order of the names.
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
            note(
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
                .nulls(of, Some(only))
                .iter()
                .filter(|name| only.get(name).is_none())
            {
                note(name, None, None);
            }
        }
    }

    fn items(self, of: Type<'_>, old: Option<&Value>, new: Option<&Value>, changes: &mut Changes) {
        for (step, [before, after]) in paired(of, old, new) {
            let [one, other] =
                [&before, &after].map(|same| same.first().copied().filter(|_| same.len() == 1));
            let mut below = self.compare(of.items(), one, other);
            below.written.is_member |= after.len() > 1 && before != after;
            below.removed.is_member |= before.len() > 1 && after.len() < 2;
            changes.written.push(|| step.clone(), below.written);
            changes.removed.push(|| step, below.removed);
        }
    }
}

/// Merges an applied value into the one that is there.
pub(super) fn merge(of: Type<'_>, live: &mut Value, applied: &Value) {
    let form = of.form(applied);
    if is_hollow(form, Some(live)) {
        return live.clone_from(applied);
    }
    match (live, applied) {
        (Value::Object(live), Value::Object(applied)) => {
            for (name, field) in applied {
                match live.get_mut(name) {
                    Some(there) if there == field => {}
                    Some(there) => merge(of.field(name).0, there, field),
                    None => drop(live.insert(name.clone(), field.clone())),
                }
            }
        }
        (Value::Array(live), Value::Array(applied)) => {
            *live = merge_items(of, std::mem::take(live), applied)
        }
        _ => {}
    }
}

/// Applied items come in their own order. The others stay where they are, as far as that can be.
fn merge_items(of: Type<'_>, live: Vec<Value>, applied: &[Value]) -> Vec<Value> {
    /// An item of the list that is there.
    enum Item {
        Other(Value),
        /// The number of the applied item with its key.
        Applied(usize),
    }
    let numbers: BTreeMap<Step, usize> =
        applied.iter().map(|item| of.step(item)).zip(0..).collect();
    // What each applied item is merged into. Several items with its key are replaced.
    let mut bases: Vec<Option<Value>> = vec![None; applied.len()];
    let sort = |item: Value| match numbers.get(&of.step(&item)) {
        Some(&number) => {
            bases[number] = Some(if bases[number].is_none() {
                item
            } else {
                Value::Null
            });
            Item::Applied(number)
        }
        None => Item::Other(item),
    };
    let live: Vec<Item> = live.into_iter().map(sort).collect();
    let shared: Vec<usize> = (0..applied.len())
        .filter(|number| bases[*number].is_some())
        .collect();
    let mut out = Vec::with_capacity(live.len().max(applied.len()));
    let mut take = |numbers: std::ops::Range<usize>, out: &mut Vec<Value>| {
        for number in numbers {
            let mut item = bases[number].take().unwrap_or_default();
            merge(of.items(), &mut item, &applied[number]);
            out.push(item);
        }
    };
    let (mut shared, mut taken) = (shared.into_iter().peekable(), 0);
    for item in live {
        let until = match item {
            Item::Other(item) => {
                out.push(item);
                continue;
            }
            Item::Applied(number) if shared.next_if_eq(&number).is_some() => number + 1,
            Item::Applied(_) if shared.peek().is_some() => continue,
            // The second item with a key gives its place to the next applied one.
            Item::Applied(_) => applied.len().min(taken + 1),
        };
        take(taken..until, &mut out);
        taken = until;
    }
    take(taken..applied.len(), &mut out);
    out
}

/// A value without the members of a set. What becomes empty becomes null.
pub(super) fn without(of: Type<'_>, value: &Value, set: &Set) -> Value {
    let rest = |inner: Type<'_>, part: &Value, below: Option<&Set>| match below {
        None => Some(part.clone()),
        Some(below) if below.is_member => None,
        Some(below) => Some(without(inner, part, below)),
    };
    let form = of.form(value);
    let left: Value = match (form, value) {
        (Form::ByFields, Value::Object(fields)) => {
            let left = |(name, field): (&Text, _)| {
                Some((
                    name.clone(),
                    rest(of.field(name).0, field, set.field(name))?,
                ))
            };
            fields.iter().filter_map(left).collect()
        }
        (Form::ByItems, Value::Array(items)) => items
            .iter()
            .filter_map(|item| rest(of.items(), item, set.get(&of.step(item))))
            .collect(),
        (_, Value::Object(_) | Value::Array(_)) => Value::Null,
        _ => return value.clone(),
    };
    if is_hollow(form, Some(&left)) {
        Value::Null
    } else {
        left
    }
}
