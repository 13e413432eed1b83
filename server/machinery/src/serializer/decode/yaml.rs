//! Decodes YAML like Kubernetes: with YAML 1.1 booleans and numbers, keys converted to strings, and only the first
//! document.
//!
//! It consumes parser events instead of using a higher-level crate, because only events reveal whether a `yes` was
//! quoted and where a duplicate key is.

use std::collections::HashMap;

use granit_parser::{Event, Parser, ScalarStyle, ScanError, Span, Tag};

use super::errors::{DecodeErrors, MAX_STRICT_ERRORS};
use super::{MAX_CONTAINERS, MAX_DEPTH, too_many_containers, tree};
use crate::json::{Map, Number, Value};
use crate::scheme::schema::{Model, Models};

/// Limits alias expansion, counting one unit per string byte plus a fixed weight per value. Without a limit, a few
/// lines could exhaust memory ("billion laughs").
const MAX_ALIAS_WEIGHT: usize = 4 << 20;

/// The weight of a value excluding string contents: roughly its size in memory.
const VALUE_WEIGHT: usize = 40;

/// Decodes a body. Fails on a syntax error.
pub(super) fn read(
    body: &[u8],
    schemas: &Models,
    definition: Option<Model>,
    errors: &mut DecodeErrors<'_>,
) -> Result<Value, String> {
    let text = str::from_utf8(body).map_err(|_| "yaml: invalid leading UTF-8 octet".to_owned())?;
    let mut options = granit_parser::Options::default();
    options.set_emit_comments(false);
    let mut reader = Reader {
        events: Parser::new_from_str_with_options(text, options),
        anchors: HashMap::new(),
        aliased: 0,
        containers: 0,
        duplicates: Vec::new(),
    };
    let mut value = reader.document()?;
    if !reader.duplicates.is_empty() {
        let lines = reader.duplicates.join("\n  ");
        errors.strict_error(|| format!("yaml: unmarshal errors:\n  {lines}"));
    }
    if let Some(definition) = definition {
        tree::coerce(&mut value, schemas, definition, errors);
    }
    Ok(value)
}

struct Reader<'t> {
    events: Parser<'t, granit_parser::StrInput<'t>>,
    anchors: HashMap<usize, Anchored>,
    /// Counted against [`MAX_ALIAS_WEIGHT`].
    aliased: usize,
    /// The number of maps and lists parsed so far, excluding alias expansions.
    containers: usize,
    duplicates: Vec<String>,
}

/// A value with an anchor.
struct Anchored {
    value: Value,
    weight: usize,
    /// The nesting depth of the value.
    depth: usize,
}

/// A YAML key. `1` and `"1"` are distinct in YAML but the same in JSON.
#[derive(Clone, Debug, PartialEq)]
enum Key {
    Text(String),
    Boolean(bool),
    Number(Number),
}

impl<'t> Reader<'t> {
    fn next(&mut self) -> Result<(Event<'t>, Span), String> {
        match self.events.next_event() {
            Some(event) => event.map_err(|error| describe(&error)),
            None => Ok((Event::StreamEnd, Span::default())),
        }
    }

    /// Parses the first document. Returns null if there is none.
    fn document(&mut self) -> Result<Value, String> {
        loop {
            match self.next()?.0 {
                Event::StreamEnd => return Ok(Value::Null),
                Event::DocumentStart(..) => {
                    let (event, _) = self.next()?;
                    return match event {
                        Event::DocumentEnd => Ok(Value::Null),
                        event => self.node(event, 0),
                    };
                }
                _ => {}
            }
        }
    }

    fn node(&mut self, event: Event<'t>, depth: usize) -> Result<Value, String> {
        let is_nested = matches!(event, Event::SequenceStart(..) | Event::MappingStart(..));
        if is_nested && depth >= MAX_DEPTH {
            return Err("yaml: exceeded max depth".to_owned());
        }
        self.containers += usize::from(is_nested);
        if self.containers > MAX_CONTAINERS {
            return Err(format!("yaml: {}", too_many_containers()));
        }
        let (value, anchor) = match event {
            Event::Alias(anchor) => return self.alias(anchor, depth),
            Event::Scalar(text, style, anchor, tag) => {
                (scalar(&text, style, tag.as_deref())?, anchor)
            }
            Event::SequenceStart(_, anchor, _) => (self.list(depth)?, anchor),
            Event::MappingStart(_, anchor, _) => (self.map(depth)?, anchor),
            _ => return Err("yaml: did not find expected node content".to_owned()),
        };
        if anchor != 0 {
            let (weight, depth) = measure(&value);
            self.charge(weight)?;
            let anchored = Anchored {
                value: value.clone(),
                weight,
                depth,
            };
            self.anchors.insert(anchor, anchored);
        }
        Ok(value)
    }

    fn list(&mut self, depth: usize) -> Result<Value, String> {
        let mut list = Vec::new();
        loop {
            match self.next()?.0 {
                Event::SequenceEnd => return Ok(Value::Array(list)),
                event => list.push(self.node(event, depth + 1)?),
            }
        }
    }

    fn map(&mut self, depth: usize) -> Result<Value, String> {
        let mut map = Map::new();
        // Non-string keys, by their JSON names. Most maps have none.
        let mut non_string_keys: HashMap<String, Key> = HashMap::new();
        loop {
            let (event, span) = self.next()?;
            let line = span.start.line();
            if matches!(event, Event::MappingEnd) {
                return Ok(Value::Object(map));
            }
            if is_merge(&event) {
                let (event, _) = self.next()?;
                let merged = self.node(event, depth + 1)?;
                self.merge(merged, line, &mut map, &mut non_string_keys)?;
                continue;
            }
            let key = self.key(event, depth)?;
            let (event, _) = self.next()?;
            let value = self.node(event, depth + 1)?;
            self.put(key, value, line, &mut map, &mut non_string_keys);
        }
    }

    fn key(&mut self, event: Event<'t>, depth: usize) -> Result<Key, String> {
        match self.node(event, depth + 1)? {
            Value::String(text) => Ok(Key::Text(text.into())),
            Value::Bool(value) => Ok(Key::Boolean(value)),
            Value::Number(number) => Ok(Key::Number(number)),
            Value::Null => Err("unsupported map key of type: %!s(<nil>), key: <nil>".to_owned()),
            other => Err(format!("yaml: invalid map key: {other}")),
        }
    }

    /// Inserts a value. The last one for a key wins.
    fn put(
        &mut self,
        key: Key,
        value: Value,
        line: usize,
        map: &mut Map,
        non_string_keys: &mut HashMap<String, Key>,
    ) {
        let name = key.name();
        let is_duplicate = match &key {
            // A non-string key may have the same JSON name, but YAML considers it a different key.
            Key::Text(_) => map.contains_key(&name) && !non_string_keys.contains_key(&name),
            _ => non_string_keys.get(&name) == Some(&key),
        };
        if is_duplicate && self.duplicates.len() < MAX_STRICT_ERRORS {
            let display = key.display();
            self.duplicates
                .push(format!("line {line}: key {display} already set in map"));
        }
        if !matches!(key, Key::Text(_)) {
            non_string_keys.insert(name.clone(), key);
        }
        map.insert(name, value);
    }

    /// Applies a merge key (`<<`). As in upstream's parser, it overwrites earlier keys.
    fn merge(
        &mut self,
        merged: Value,
        line: usize,
        map: &mut Map,
        non_string_keys: &mut HashMap<String, Key>,
    ) -> Result<(), String> {
        let maps = match merged {
            Value::Object(_) => vec![merged],
            // The first map takes precedence, so it is applied last.
            Value::Array(maps) => maps.into_iter().rev().collect(),
            _ => Vec::new(),
        };
        let is_map = !maps.is_empty() && maps.iter().all(Value::is_object);
        if !is_map {
            let reason = "yaml: map merge requires map or sequence of maps as the value";
            return Err(reason.to_owned());
        }
        for source in maps {
            let Value::Object(members) = source else {
                continue;
            };
            for (name, value) in members {
                self.put(Key::Text(name.into()), value, line, map, non_string_keys);
            }
        }
        Ok(())
    }

    fn alias(&mut self, anchor: usize, depth: usize) -> Result<Value, String> {
        let Some(anchored) = self.anchors.get(&anchor) else {
            // The parser knows the anchor, but its value is not complete yet.
            return Err("yaml: anchor value contains itself".to_owned());
        };
        if depth + anchored.depth > MAX_DEPTH {
            return Err("yaml: exceeded max depth".to_owned());
        }
        let weight = anchored.weight;
        self.charge(weight)?;
        let anchored = self.anchors.get(&anchor);
        Ok(anchored.map_or(Value::Null, |anchored| anchored.value.clone()))
    }

    fn charge(&mut self, weight: usize) -> Result<(), String> {
        self.aliased = self.aliased.saturating_add(weight);
        if self.aliased > MAX_ALIAS_WEIGHT {
            return Err("yaml: document contains excessive aliasing".to_owned());
        }
        Ok(())
    }
}

impl Key {
    /// Returns the key's JSON name.
    fn name(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Boolean(value) => value.to_string(),
            Self::Number(number) => number.to_string(),
        }
    }

    /// Formats the key as upstream does.
    fn display(&self) -> String {
        match self {
            Self::Text(text) => format!("{text:?}"),
            other => other.name(),
        }
    }
}

/// Returns the weight and depth of a value. `node` has bounded the depth, so recursion is safe.
fn measure(value: &Value) -> (usize, usize) {
    match value {
        Value::Object(map) => {
            let inner = map.iter().map(|(key, value)| {
                let (weight, depth) = measure(value);
                (weight + key.len(), depth)
            });
            measure_all(inner)
        }
        Value::Array(list) => measure_all(list.iter().map(measure)),
        Value::String(text) => (VALUE_WEIGHT + text.len(), 0),
        _ => (VALUE_WEIGHT, 0),
    }
}

fn measure_all(inner: impl Iterator<Item = (usize, usize)>) -> (usize, usize) {
    inner.fold(
        (VALUE_WEIGHT, 1),
        |(weight, depth), (inner, inner_depth)| {
            (weight.saturating_add(inner), depth.max(inner_depth + 1))
        },
    )
}

fn is_merge(event: &Event<'_>) -> bool {
    match event {
        Event::Scalar(text, ScalarStyle::Plain, _, tag) => text == "<<" && tag.is_none(),
        _ => false,
    }
}

fn describe(error: &ScanError) -> String {
    format!("yaml: line {}: {}", error.marker().line(), error.info())
}

/// Resolves a scalar according to its style and tag.
fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, String> {
    let tag = tag.filter(|tag| tag.is_yaml_core_schema() || is_binary(tag));
    let Some(tag) = tag else {
        return Ok(match style {
            ScalarStyle::Plain => plain(text)?,
            _ => text.into(),
        });
    };
    let name = tag.suffix();
    if name == "str" {
        return Ok(text.into());
    }
    if name == "binary" {
        return binary(text);
    }
    let value = plain(text)?;
    let matches_tag = match name {
        "bool" => value.is_boolean(),
        "int" => value.is_i64() || value.is_u64(),
        "float" => value.is_number(),
        "null" => value.is_null(),
        _ => true,
    };
    if matches_tag {
        Ok(value)
    } else {
        Err(format!("yaml: cannot decode !!str `{text}` as a !!{name}"))
    }
}

fn is_binary(tag: &Tag) -> bool {
    tag.handle() == "tag:yaml.org,2002:" && tag.suffix() == "binary"
}

fn binary(text: &str) -> Result<Value, String> {
    use base64::Engine as _;
    let joined: String = text.split_ascii_whitespace().collect();
    match base64::engine::general_purpose::STANDARD.decode(joined) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned().into()),
        Err(_) => Err("yaml: !!binary value contains invalid base64 data".to_owned()),
    }
}

/// Resolves a plain (unquoted) scalar.
fn plain(text: &str) -> Result<Value, String> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Ok(Value::Null),
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => {
            return Ok(true.into());
        }
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => {
            return Ok(false.into());
        }
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => return Err(not_json("+Inf")),
        "-.inf" | "-.Inf" | "-.INF" => return Err(not_json("-Inf")),
        ".nan" | ".NaN" | ".NAN" => return Err(not_json("NaN")),
        _ => {}
    }
    let is_number = text
        .bytes()
        .next()
        .is_some_and(|first| matches!(first, b'0'..=b'9' | b'+' | b'-' | b'.'));
    if is_number {
        let digits = text.replace('_', "");
        if let Some(number) = integer(&digits) {
            return Ok(Value::Number(number));
        }
        if let Some(number) = float(&digits)? {
            return Ok(Value::Number(number));
        }
    }
    Ok(text.into())
}

fn not_json(number: &str) -> String {
    format!("json: unsupported value: {number}")
}

/// Parses an integer: decimal, or with a C- or Go-style prefix. A leading zero means octal.
fn integer(text: &str) -> Option<Number> {
    let (sign, digits) = match text.strip_prefix(['+', '-']) {
        Some(digits) => (&text[..1], digits),
        None => ("", text),
    };
    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    // Rust's parser would accept a second sign.
    if !digits.starts_with(|first: char| first.is_digit(radix)) {
        return None;
    }
    if sign == "-" {
        return i64::from_str_radix(&format!("-{digits}"), radix)
            .ok()
            .map(Number::from);
    }
    u64::from_str_radix(digits, radix).ok().map(Number::from)
}

/// Parses a number with a fraction or exponent. An integral value becomes a JSON integer.
fn float(text: &str) -> Result<Option<Number>, String> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (unsigned, None),
    };
    let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let has_mantissa = match mantissa.split_once('.') {
        Some((before, after)) => {
            are_digits(before) && are_digits(after) && !(before.is_empty() && after.is_empty())
        }
        None => are_digits(mantissa) && !mantissa.is_empty(),
    };
    let has_exponent = exponent.is_none_or(|exponent| {
        let digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        are_digits(digits) && !digits.is_empty()
    });
    if !has_mantissa || !has_exponent {
        return Ok(None);
    }
    let Ok(value) = text.parse::<f64>() else {
        return Ok(None);
    };
    if value.is_infinite() {
        return Err(not_json(if value > 0.0 { "+Inf" } else { "-Inf" }));
    }
    /// Integers up to this magnitude are exactly representable.
    const MAX_SAFE_INTEGER: f64 = 9_007_199_254_740_992.0;
    if value.fract() == 0.0 && value.abs() <= MAX_SAFE_INTEGER {
        #[expect(
            clippy::cast_possible_truncation,
            reason = "the value is an integer within range"
        )]
        return Ok(Some(Number::from(value as i64)));
    }
    Ok(Number::from_f64(value))
}
