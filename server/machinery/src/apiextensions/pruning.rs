//! Leaves out the fields of custom objects that their schema does not have.

use super::Custom;
use super::place::Place;
use super::read::METADATA;
use super::rules::{Said, default, field, inside, is_nullable};
use crate::json::{Map, Value};
use crate::meta::status::Status;
use crate::scheme::schema::{Schema, Shape};
use crate::serializer::decode;
use crate::serializer::decode::{DEPTH_LIMIT, Decoded};

/// The most bytes of all faults together: each may contain a long key.
const FAULTS_BYTES: usize = 1 << 20;

/// The fields that all objects of Kubernetes have.
const META: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// What is left of an object. The faults name the fields that were left out, as strict decoding does. Metadata is read as
/// that of all kinds.
///
/// # Errors
///
/// If the metadata has values of wrong types.
pub fn conform(custom: &Custom, mut value: Value) -> Result<Decoded, Status> {
    match prune(&custom.schema, &mut value) {
        Ok(faults) => Ok(Decoded { value, faults }),
        Err(why) => Err(refused(&value, &why)),
    }
}

/// The error for an object that cannot be read.
fn refused(value: &Value, why: &str) -> Status {
    let text = |name: &str| value[name].as_str().unwrap_or_default();
    let kind = text("kind");
    let version = text("apiVersion").rsplit('/').next().unwrap_or_default();
    Status::bad_request(format!(
        "{kind} in version {version:?} cannot be handled as a {kind}: {why}"
    ))
}

/// The same in place. It returns the faults.
pub(crate) fn prune(schema: &Schema, value: &mut Value) -> Result<Vec<String>, String> {
    prune_with(Walk::default(), schema, value)
}

/// Reads the result of an apply. As upstream, it keeps its nulls, and validation refuses them.
pub(crate) fn conform_applied(custom: &Custom, mut value: Value) -> Result<Value, Status> {
    let walk = Walk {
        keeps_nulls: true,
        ..Walk::default()
    };
    prune_with(walk, &custom.schema, &mut value).map_err(|why| refused(&value, &why))?;
    Ok(value)
}

fn prune_with(mut walk: Walk, schema: &Schema, value: &mut Value) -> Result<Vec<String>, String> {
    if !settle(value, DEPTH_LIMIT) {
        return Err("exceeded max depth".to_owned());
    }
    let Value::Object(object) = value else {
        return Err(format!(
            "json: cannot unmarshal {} into Go value of type map[string]interface {{}}",
            word(value)
        ));
    };
    let mut metadata = Faults::default();
    if let Some(value) = object.get_mut("metadata") {
        metadata.check_metadata(value, &Place::Root)?;
    }

    let keeps = keeps_unknown(schema);
    walk.object(object, schema, keeps, true, &Place::Root);
    if let Some(why) = walk.error {
        return Err(why);
    }
    // Only the faults of each kind are sorted, as upstream finds them one after the other.
    walk.unknown.texts.sort_unstable();
    walk.embedded.texts.sort_unstable();
    let mut faults = metadata.texts;
    faults.append(&mut walk.unknown.texts);
    faults.append(&mut walk.embedded.texts);
    Ok(faults)
}

/// Writes `1.0` as `1` everywhere, as it would be stored.
pub fn settle_numbers(value: &mut Value) {
    settle(value, DEPTH_LIMIT);
}

/// Makes whole numbers of those with a fraction of zero, as they are stored so. Fails if the value is nested too deeply.
fn settle(value: &mut Value, depth: usize) -> bool {
    match value {
        Value::Object(object) => {
            depth > 0 && object.values_mut().all(|value| settle(value, depth - 1))
        }
        Value::Array(items) => depth > 0 && items.iter_mut().all(|item| settle(item, depth - 1)),
        Value::Number(number) => {
            if number.is_f64()
                && let Some(real) = number.as_f64()
                && real.fract() == 0.0
                && real.abs() < 1e19
                && let Ok(whole) = format!("{real}").parse::<i64>()
            {
                *number = whole.into();
            }
            true
        }
        _ => true,
    }
}

fn word(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn keeps_unknown(schema: &Schema) -> bool {
    schema
        .rules
        .as_ref()
        .is_some_and(|rules| rules.keeps_unknown)
}

/// Fields that were left out.
#[derive(Default)]
struct Faults {
    texts: Vec<String>,
    told: usize,
}

impl Faults {
    fn unknown(&mut self, path: impl FnOnce() -> String) {
        if self.told < FAULTS_BYTES {
            let text = format!("unknown field \"{}\"", path());
            self.told += text.len();
            self.texts.push(text);
        }
    }

    /// Reads `metadata` of the object at a place.
    fn check_metadata(&mut self, value: &mut Value, place: &Place<'_>) -> Result<(), String> {
        let Some(definition) = *METADATA else {
            return Ok(());
        };
        for fault in decode::conform_part(value, definition)? {
            if self.told < FAULTS_BYTES {
                let metadata = Place::Field(place, "metadata").path();
                let text = fault.replacen('"', &format!("\"{metadata}."), 1);
                self.told += text.len();
                self.texts.push(text);
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct Walk {
    keeps_nulls: bool,
    unknown: Faults,
    /// Those in the metadata of objects inside.
    embedded: Faults,
    error: Option<String>,
}

impl Walk {
    /// A value with a schema. Unknown fields of an object, or of the objects in a list, are kept if `keeps` is set.
    fn value(&mut self, value: &mut Value, schema: &Schema, keeps: bool, place: &Place<'_>) {
        match value {
            Value::Object(object) => {
                let is_object = inside(schema).objects
                    && schema.rules.as_ref().is_some_and(|rules| rules.is_object);
                self.object(object, schema, keeps, is_object, place);
            }
            Value::Array(items) => {
                let schema = match &schema.shape {
                    Shape::List(schema) => Some(&**schema),
                    _ => None,
                };
                for (index, item) in items.iter_mut().enumerate() {
                    let place = Place::Index(place, index);
                    match schema {
                        Some(schema) => {
                            self.value(item, schema, keeps || keeps_unknown(schema), &place);
                        }
                        None if keeps => {}
                        None => self.empty(item, &place),
                    }
                }
            }
            _ => {}
        }
    }

    fn object(
        &mut self,
        object: &mut Map,
        schema: &Schema,
        keeps: bool,
        is_object: bool,
        place: &Place<'_>,
    ) {
        object.retain(|name, value| {
            let said = field(schema, name);
            let is_meta = is_object && META.contains(&name.as_str());
            if is_meta && place.is_root() {
                return true;
            }
            if let Said::Schema(inner) = said
                && value.is_null()
                && !self.keeps_nulls
                && !is_nullable(inner)
                && default(inner).is_none()
            {
                return false;
            }
            if is_meta {
                self.meta(name, value, place);
                return true;
            }
            let place = Place::below(place, schema, name);
            match said {
                Said::Schema(inner) => self.value(value, inner, keeps_unknown(inner), &place),
                Said::Allowed => self.empty(value, &place),
                Said::Nothing if keeps => {}
                Said::Nothing => {
                    self.unknown.unknown(|| place.dotted());
                    return false;
                }
            }
            true
        });
    }

    /// `apiVersion`, `kind` or `metadata` of an object inside.
    fn meta(&mut self, name: &str, value: &mut Value, place: &Place<'_>) {
        let sent = value.clone();
        let checked = match (name, &*value) {
            ("metadata", _) => self.embedded.check_metadata(value, place),
            (_, Value::String(_)) => Ok(()),
            _ => Err("must be a string".to_owned()),
        };
        if let Err(why) = checked
            && self.error.is_none()
        {
            let path = Place::Field(place, name).path();
            self.error = Some(format!("{path}: Invalid value: {sent}: {why}"));
        }
    }

    /// Drops all fields of a value that has no schema.
    fn empty(&mut self, value: &mut Value, place: &Place<'_>) {
        match value {
            Value::Object(object) => {
                for name in std::mem::take(object).keys() {
                    self.unknown.unknown(|| Place::Field(place, name).dotted());
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.empty(item, &Place::Index(place, index));
                }
            }
            _ => {}
        }
    }
}
