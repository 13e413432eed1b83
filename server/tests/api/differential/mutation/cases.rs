//! Generates the mutations of an object from its OpenAPI schema.

use std::collections::HashSet;
use std::fs::File;
use std::io::BufReader;

use flate2::read::GzDecoder;
use serde_json::{Map, Value, json};

/// Fields of the root object that address the request, or that other tests cover.
const SKIPPED: [&str; 6] = [
    "/apiVersion",
    "/kind",
    "/metadata/managedFields",
    "/metadata/namespace",
    "/metadata/resourceVersion",
    "/metadata/selfLink",
];

/// A change to one field.
pub(super) struct Case {
    /// The JSON pointer of the field.
    pub(super) pointer: String,
    pub(super) mutation: String,
    /// Whether it is also sent as an update of a stored object.
    pub(super) is_for_update: bool,
    /// The values to set: first the missing ancestors of the field, then the field. Null removes.
    edits: Vec<(String, Value)>,
}

impl Case {
    pub(super) fn apply(&self, object: &mut Value) {
        for (pointer, value) in &self.edits {
            let (parent, name) = pointer.rsplit_once('/').unwrap();
            let name = name.replace("~1", "/");
            match (object.pointer_mut(parent), value) {
                (Some(Value::Object(fields)), Value::Null) => drop(fields.remove(&name)),
                (Some(Value::Object(fields)), _) => drop(fields.insert(name, value.clone())),
                (Some(Value::Array(items)), _) => {
                    items[name.parse::<usize>().unwrap()] = value.clone()
                }
                // The server has dropped the parent from the stored object.
                _ => {}
            }
        }
    }
}

/// A position in an object.
#[derive(Clone, Default)]
struct Position {
    pointer: String,
    /// The type and field that contain the current type. A shared type is mutated once in each such place.
    owner: String,
    /// The edits that create the ancestors which the seed lacks.
    ancestors: Vec<(String, Value)>,
}

impl Position {
    fn child(&self, name: &str) -> Self {
        Self {
            pointer: format!("{}/{}", self.pointer, name.replace('/', "~1")),
            ..self.clone()
        }
    }
}

/// Walks seeds along their schemas. Remembers what it has mutated, so that shared types are not repeated.
pub(super) struct Generator<'a> {
    definitions: &'a Value,
    seen: HashSet<String>,
    cases: Vec<Case>,
    /// The kind and subresource of the current seed.
    scope: String,
    mutates_siblings: bool,
}

pub(super) fn definitions() -> Value {
    let file = File::open(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../machinery/data/definitions.json.gz"
    ))
    .unwrap();
    serde_json::from_reader(BufReader::new(GzDecoder::new(file))).unwrap()
}

impl<'a> Generator<'a> {
    pub(super) fn new(definitions: &'a Value) -> Self {
        Self {
            definitions,
            seen: HashSet::new(),
            cases: Vec::new(),
            scope: String::new(),
            mutates_siblings: false,
        }
    }

    /// Returns the mutations of the fields that `seed` sets, and of those that it lacks and no earlier seed has covered.
    /// With `mutates_siblings`, the fields next to those of the seed are always added. `is_included` selects top-level
    /// fields.
    pub(super) fn cases(
        &mut self,
        scope: &str,
        seed: &Value,
        mutates_siblings: bool,
        is_included: impl Fn(&str) -> bool,
    ) -> Vec<Case> {
        (self.scope, self.mutates_siblings) = (scope.to_owned(), mutates_siblings);
        let api_version = seed["apiVersion"].as_str().unwrap();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let gvk = json!({ "group": group, "version": version, "kind": seed["kind"] });
        let mut definitions = self.definitions.as_object().unwrap().values();
        let schema = definitions
            .find(|schema| schema["x-kubernetes-group-version-kind"][0] == gvk)
            .unwrap();
        for (name, field) in schema["properties"]
            .as_object()
            .unwrap()
            .iter()
            .filter(|(name, _)| is_included(name))
        {
            let owner = if name == "metadata" {
                String::new()
            } else {
                format!("{scope}.{name}")
            };
            self.visit(
                field,
                &seed[name],
                Position {
                    owner,
                    ..Position::default()
                }
                .child(name),
            );
        }
        std::mem::take(&mut self.cases)
    }

    /// Follows a reference. Returns the name of the type, if it has one, and its schema.
    fn resolve(&self, schema: &'a Value) -> (&'a str, &'a Value) {
        match schema["$ref"]
            .as_str()
            .or(schema["allOf"][0]["$ref"].as_str())
        {
            Some(reference) => {
                let name = reference.rsplit('/').next().unwrap();
                (name, &self.definitions[name])
            }
            None => ("", schema),
        }
    }

    fn visit(&mut self, schema: &'a Value, value: &Value, mut position: Position) {
        if SKIPPED.contains(&position.pointer.as_str()) {
            return;
        }
        let (type_name, schema_with_enum, schema) =
            (self.resolve(schema).0, schema, self.resolve(schema).1);
        let unindexed = position.pointer.replace(|ch: char| ch.is_ascii_digit(), "");
        if value.is_null()
            || !position.ancestors.is_empty()
            || self
                .seen
                .insert(format!("{} {unindexed} {value}", self.scope))
        {
            let is_item = position
                .pointer
                .rsplit('/')
                .next()
                .unwrap()
                .parse::<usize>()
                .is_ok();
            let mut mutations = mutations(type_name, schema, &schema_with_enum["enum"], value);
            mutations.extend((!is_item).then(|| ("missing".to_owned(), Value::Null, true)));
            for (mutation, new, is_for_update) in
                mutations.into_iter().filter(|(_, new, _)| new != value)
            {
                let edits = [&position.ancestors[..], &[(position.pointer.clone(), new)]].concat();
                self.cases.push(Case {
                    pointer: position.pointer.clone(),
                    mutation,
                    is_for_update,
                    edits,
                });
            }
        }
        let sample;
        let value = if value.is_null() {
            sample = self.sample(schema);
            position
                .ancestors
                .push((position.pointer.clone(), sample.clone()));
            &sample
        } else {
            value
        };
        for (index, item) in value.as_array().into_iter().flatten().enumerate() {
            self.visit(&schema["items"], item, position.child(&index.to_string()));
        }
        if schema["additionalProperties"].is_object() {
            for (key, entry) in value.as_object().into_iter().flatten() {
                self.visit(&schema["additionalProperties"], entry, position.child(key));
            }
        }
        for (name, field) in schema["properties"].as_object().into_iter().flatten() {
            // This type is recursive, and the same everywhere.
            let owner = if type_name.ends_with("JSONSchemaProps") {
                ""
            } else {
                &position.owner
            };
            let is_new = self.seen.insert(format!("{owner} {type_name}.{name}"));
            let is_in_seed =
                position.ancestors.is_empty() && (self.mutates_siblings || !value[name].is_null());
            if is_new || is_in_seed {
                self.visit(
                    field,
                    &value[name],
                    Position {
                        owner: format!("{type_name}.{name}"),
                        ..position.child(name)
                    },
                );
            }
        }
    }

    /// Returns a plausible value with only the required fields.
    fn sample(&self, schema: &'a Value) -> Value {
        let (type_name, resolved) = self.resolve(schema);
        match (resolved["type"].as_str(), resolved["format"].as_str()) {
            _ if schema["enum"].is_array() => schema["enum"][0].clone(),
            (Some("array"), _) => json!([self.sample(&resolved["items"])]),
            (Some("object"), _) if resolved["additionalProperties"].is_object() => {
                json!({ "cpu": self.sample(&resolved["additionalProperties"]) })
            }
            (Some("object"), _) => {
                let required = resolved["required"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .map(|name| name.as_str().unwrap());
                Value::Object(
                    required
                        .map(|name| (name.to_owned(), self.sample(&resolved["properties"][name])))
                        .collect(),
                )
            }
            (Some("boolean"), _) => json!(true),
            (_, Some("date-time")) => time(type_name),
            (_, Some("byte")) => json!("c2FtcGxl"),
            (Some("string"), _) => json!("sample"),
            _ => json!(1),
        }
    }
}

fn time(type_name: &str) -> Value {
    json!(if type_name.ends_with("MicroTime") {
        "2020-02-02T00:00:00.000001Z"
    } else {
        "2020-02-02T00:00:00Z"
    })
}

/// Returns the mutations that apply to a type: their names, the new values, and whether they are also sent as updates.
fn mutations(
    type_name: &str,
    schema: &Value,
    enum_values: &Value,
    value: &Value,
) -> Vec<(String, Value, bool)> {
    let malformed = json!("Not/../Valid !");
    let mutations = match (schema["type"].as_str(), schema["format"].as_str()) {
        _ if type_name.ends_with(".Quantity") => vec![
            ("zero", json!("0"), false),
            ("negative", json!("-1"), true),
            ("fraction", json!("1500m"), true),
            ("too large", json!("1Pi"), false),
        ],
        (_, Some("int-or-string")) => vec![
            ("zero", json!(0), false),
            ("negative", json!(-1), true),
            ("too large", json!(70_000), false),
            ("changed", json!(7), true),
            ("name", json!("other"), false),
            ("percentage", json!("101%"), false),
        ],
        (_, Some("date-time")) => vec![("changed", time(type_name), true)],
        (_, Some("byte")) => vec![
            ("empty", json!(""), false),
            ("changed", json!("b3RoZXI="), true),
        ],
        (Some("string"), _) if enum_values.is_array() => {
            let known = enum_values
                .as_array()
                .unwrap()
                .iter()
                .take(6)
                .map(|one| (one.as_str().unwrap(), one.clone(), true));
            known
                .chain([
                    ("empty", json!(""), false),
                    ("unknown", json!("Unknown-"), true),
                ])
                .collect()
        }
        (Some("string"), _) => vec![
            ("empty", json!(""), false),
            ("changed", json!("other"), true),
            ("malformed", malformed, true),
            ("absolute", json!("/other"), false),
            ("too long", json!("a".repeat(300)), false),
            ("far too long", json!("a".repeat(33_000)), false),
        ],
        (Some("integer" | "number"), _) => vec![
            ("zero", json!(0), false),
            ("negative", json!(-1), true),
            ("too large", json!(i32::MAX), false),
            (
                "changed",
                json!(value.as_i64().unwrap_or_default() + 1),
                true,
            ),
        ],
        (Some("boolean"), _) => vec![("true", json!(true), true), ("false", json!(false), true)],
        (Some("array"), _) => {
            let items = value.as_array().map_or(&[][..], Vec::as_slice);
            let duplicate = items.first().map(|first| {
                (
                    "duplicate",
                    items.iter().chain([first]).cloned().collect(),
                    true,
                )
            });
            [("empty", json!([]), false)]
                .into_iter()
                .chain(duplicate)
                .collect()
        }
        _ => {
            let entries = value
                .as_object()
                .filter(|_| schema["additionalProperties"].is_object());
            let with_key = |key: &str| {
                let mut entries: Map<_, _> = entries?.clone();
                entries.insert(key.to_owned(), entries.values().next()?.clone());
                Some(Value::Object(entries))
            };
            let keys = [("malformed key", "Not/../Valid !"), ("added key", "other")].into_iter();
            keys.filter_map(|(name, key)| Some((name, with_key(key)?, true)))
                .chain([("empty", json!({}), true)])
                .collect()
        }
    };
    mutations
        .into_iter()
        .map(|(name, value, is_for_update)| (name.to_owned(), value, is_for_update))
        .collect()
}
