//! Generates nearly valid JSON, YAML and protobuf bodies by mutating an object's values or its encoded bytes. The
//! output is determined by a seed.

use serde_json::{Map, Value, json};

use super::protobuf;

/// A portable, deterministic random number generator (SplitMix64).
#[derive(Clone, Debug)]
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn from_seed(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    /// Returns a number in `0..end`. `end` must not be 0.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next() % end as u64).unwrap()
    }

    /// Returns true with the given probability, in percent.
    pub(crate) fn percent(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(crate) fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }
}

/// The format of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Yaml,
    Protobuf,
}

pub(crate) const FORMATS: [Format; 3] = [Format::Json, Format::Yaml, Format::Protobuf];

/// Encodes an object.
pub(crate) fn encoded(format: Format, object: &Value) -> Vec<u8> {
    match format {
        Format::Json => object.to_string().into_bytes(),
        Format::Yaml => {
            let mut text = String::new();
            yaml(object, 0, &mut text);
            text.into_bytes()
        }
        Format::Protobuf => protobuf::encode(object),
    }
}

/// Mutates a valid object into a body. About two thirds of the bodies only have changed values and still parse.
pub(crate) fn mutated(rng: &mut Rng, format: Format, object: &Value) -> Vec<u8> {
    let mut object = object.clone();
    let changes_bytes = rng.percent(35);
    for _ in 0..rng.below(4) {
        mutate_tree(rng, &mut object);
    }
    let mut bytes = encoded(format, &object);
    if changes_bytes {
        for _ in 0..=rng.below(3) {
            mutate_bytes(rng, &mut bytes);
        }
    }
    bytes
}

/// Returns a random edge-case value.
fn edge_case(rng: &mut Rng) -> Value {
    let strings = [
        "",
        " ",
        "x",
        "X_y",
        "a.b-c",
        "..",
        "a/b",
        "a/b/c",
        "-1",
        "0",
        "007",
        "1e999999999",
        "10Gi",
        "0.0000000001n",
        "9223372036854775808",
        "1E",
        "100%",
        "-5%",
        "2026-01-02T03:04:05Z",
        "2026-13-45T99:00:00Z",
        "9999-12-31T23:59:60.999999999+23:59",
        "1h30m",
        "null",
        "true",
        "*",
        "10.0.0.1",
        "::1",
        "10.0.0.0/33",
        "AAAA",
        "AA=A",
        "\u{0}",
        "\u{fffd}\u{1f980}\u{202e}",
        "%s%n{}\\\"'",
        "kubernetes.io/x",
        "*/5 * * * *",
        "@every 1ns",
        "v1",
        "ConfigMap",
    ];
    match rng.below(14) {
        0 => Value::Null,
        1 => json!(rng.percent(50)),
        2 => json!(i64::MAX),
        3 => json!(u64::MAX),
        4 => json!(i64::MIN),
        5 => json!(f64::MAX),
        6 => json!(*rng.pick(&[
            -1_i64,
            0,
            1,
            2,
            255,
            256,
            65_535,
            65_536,
            1 << 31,
            (1 << 31) - 1
        ])),
        7 => json!(*rng.pick(&[0.5, -0.0, 1e-300, 1.0, 3e18])),
        8 => json!([]),
        9 => json!({}),
        10 => json!([[null], {}]),
        11 => json!({ "a": { "b": [1] } }),
        12 => json!("y".repeat(*rng.pick(&[63, 64, 253, 254, 1_000]))),
        _ => json!(*rng.pick(&strings)),
    }
}

fn count(value: &Value) -> usize {
    1 + match value {
        Value::Object(fields) => fields.values().map(count).sum(),
        Value::Array(items) => items.iter().map(count).sum(),
        _ => 0,
    }
}

/// Returns the value at the given index in pre-order.
fn nth<'a>(value: &'a mut Value, number: &mut usize) -> Option<&'a mut Value> {
    if *number == 0 {
        return Some(value);
    }
    *number -= 1;
    match value {
        Value::Object(fields) => fields.values_mut().find_map(|one| nth(one, number)),
        Value::Array(items) => items.iter_mut().find_map(|one| nth(one, number)),
        _ => None,
    }
}

fn random_node<'a>(rng: &mut Rng, value: &'a mut Value) -> &'a mut Value {
    let mut number = rng.below(count(value));
    nth(value, &mut number).expect("there are as many values as were counted")
}

fn mutate_tree(rng: &mut Rng, object: &mut Value) {
    match rng.below(8) {
        0..=2 => {
            let value = edge_case(rng);
            *random_node(rng, object) = value;
        }
        // Copy a subtree to another position.
        3 => {
            let subtree = random_node(rng, object).clone();
            let target = random_node(rng, object);
            // Skip large subtrees, or the object would keep growing.
            if count(&subtree) < 200 {
                *target = subtree;
            }
        }
        4 => match random_node(rng, object) {
            Value::Object(fields) if !fields.is_empty() => {
                let name = rng
                    .pick(&fields.keys().cloned().collect::<Vec<_>>())
                    .clone();
                fields.remove(&name);
            }
            Value::Array(items) if !items.is_empty() => {
                items.remove(rng.below(items.len()));
            }
            other => *other = Value::Null,
        },
        5 => match random_node(rng, object) {
            Value::Object(fields) if !fields.is_empty() => {
                let name = rng
                    .pick(&fields.keys().cloned().collect::<Vec<_>>())
                    .clone();
                let value = fields.remove(&name).unwrap_or_default();
                let other = match rng.below(3) {
                    0 => name.to_uppercase(),
                    1 => format!("{name}x"),
                    _ => edge_case(rng).to_string(),
                };
                fields.insert(other, value);
            }
            Value::Array(items) if !items.is_empty() => {
                let item = rng.pick(items).clone();
                items.push(item);
            }
            other => *other = json!([other.clone()]),
        },
        6 => {
            let value = edge_case(rng);
            if let Value::Object(fields) = random_node(rng, object) {
                let names = [
                    "metadata",
                    "spec",
                    "status",
                    "name",
                    "generateName",
                    "finalizers",
                    "ownerReferences",
                    "managedFields",
                    "labels",
                    "unknown",
                    "",
                    "$patch",
                ];
                fields.insert((*rng.pick(&names)).to_owned(), value);
            }
        }
        _ => {
            let depth = *rng.pick(&[5, 90, 120]);
            let deep = (0..depth).fold(json!(1), |inner, _| json!([inner]));
            *random_node(rng, object) = deep;
        }
    }
}

fn mutate_bytes(rng: &mut Rng, bytes: &mut Vec<u8>) {
    let tokens: [&[u8]; 24] = [
        b"{",
        b"}",
        b"[",
        b"]",
        b",",
        b":",
        b": ",
        b"\"",
        b"'",
        b"\\",
        b"\\ud800",
        b"\\u0000",
        b"\x00",
        b"\xff",
        b"\xc3\x28",
        b"&a ",
        b"*a",
        b"!!binary ",
        b"---\n",
        b"<<: ",
        b"|\n",
        b"1e9999",
        b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
        b"\"name\":\"again\",",
    ];
    if bytes.is_empty() {
        return;
    }
    let at = rng.below(bytes.len());
    let end = (at + 1 + rng.below(20)).min(bytes.len());
    match rng.below(6) {
        0 => bytes[at] ^= 1 << rng.below(8),
        1 => {
            bytes.drain(at..end);
        }
        2 => {
            let again = bytes[at..end].to_vec();
            bytes.splice(at..at, again);
        }
        3 => bytes.truncate(at),
        _ => {
            let token = rng.pick(&tokens).to_vec();
            bytes.splice(at..at, token);
        }
    }
}

/// Writes block-style YAML. Scalars other than plain words are written as JSON.
fn yaml(value: &Value, indent: usize, out: &mut String) {
    let start = |out: &mut String| {
        out.push('\n');
        out.push_str(&" ".repeat(indent));
    };
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (name, field) in fields {
                start(out);
                out.push_str(&scalar(&json!(name)));
                out.push_str(": ");
                yaml(field, indent + 2, out);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for item in items {
                start(out);
                out.push_str("- ");
                yaml(item, indent + 2, out);
            }
        }
        other => out.push_str(&scalar(other)),
    }
}

fn scalar(value: &Value) -> String {
    match value {
        Value::String(text)
            if text.len() > 2
                && text.starts_with(|first: char| first.is_ascii_lowercase())
                && text
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && !["null", "true", "false", "yes", "off"].contains(&text.as_str()) =>
        {
            text.clone()
        }
        other => other.to_string(),
    }
}

/// Returns a copy of an object with a different name.
pub(crate) fn named(object: &Value, name: &str) -> Value {
    let mut object = object.clone();
    if let Some(metadata) = object["metadata"].as_object_mut() {
        metadata.insert("name".to_owned(), json!(name));
    } else {
        object["metadata"] = Value::Object(Map::from_iter([("name".to_owned(), json!(name))]));
    }
    object
}
