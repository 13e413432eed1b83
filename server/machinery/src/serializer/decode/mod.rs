//! Turns bodies of requests into JSON trees: JSON, YAML and protobuf, checked against their schema.
//!
//! Each format has its own module. `json` checks the schema while it reads. `yaml` makes a tree first, and `tree`
//! checks it; `tree` also checks patched objects. `protobuf` can only read what its table has. `Findings` collects what
//! all of them find wrong, and `leaf` checks single values.
//!
//! Wrong types and damaged text are errors. Unknown and duplicate fields are left out and reported: the request says
//! how serious they are (`fieldValidation`).

mod findings;
mod json;
mod leaf;
pub(crate) mod protobuf;
mod quantity;
mod tree;
mod yaml;

#[cfg(test)]
mod tests;

use findings::Findings;

use crate::json::Value;
use crate::meta::status::Status;
use crate::scheme::schema::{Definition, Schemas};

/// How deep values may be nested. Stored objects are read again by parsers that refuse 128 levels.
pub(crate) const DEPTH_LIMIT: usize = 100;

/// How many maps and lists a body may have. Each takes two bytes to write, and a few thousand in memory once defaults
/// are filled in; large objects have some ten thousand.
const NESTED_LIMIT: usize = 200_000;

/// The error for a body that has more.
fn too_many_nested() -> String {
    format!("exceeded max count of {NESTED_LIMIT} maps and lists")
}

/// The format of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Media {
    /// `application/json`.
    Json,
    /// `application/yaml`.
    Yaml,
    /// `application/vnd.kubernetes.protobuf`.
    Protobuf,
}

/// A decoded body.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// As the schema has it: no unknown fields, no nulls.
    pub value: Value,
    /// What strict decoding finds, in order: `unknown field "spec.x"`, `duplicate field "spec.y"`.
    pub faults: Vec<String>,
}

/// Decodes a body. Without a definition, it accepts any JSON or YAML; protobuf names its kind in the envelope.
///
/// If a protobuf body names its kind, it is decoded as that kind. A caller that expects another kind sees this in
/// `kind` and `apiVersion`.
///
/// # Errors
///
/// If the body is damaged, or has values of wrong types.
pub fn decode(
    media: Media,
    body: &[u8],
    schemas: &Schemas,
    definition: Option<Definition>,
) -> Result<Decoded, Status> {
    let mut findings = Findings::new(schemas);
    let read = match media {
        Media::Json => json::read(body, schemas, definition, &mut findings),
        Media::Yaml => yaml::read(body, schemas, definition, &mut findings),
        Media::Protobuf => protobuf::read(body, schemas, definition, &mut findings),
    };
    let subject = Subject {
        schemas,
        definition,
        body,
    };
    let value = read.map_err(|why| subject.unrecognized(&why))?;
    subject.judge(value, findings)
}

/// The same check for a tree that has no text any more, such as a patched object.
///
/// # Errors
///
/// If something in it is of the wrong type.
pub fn conform(value: Value, schemas: &Schemas, definition: Definition) -> Result<Decoded, Status> {
    check_tree(value, schemas, definition, Findings::new(schemas))
}

/// The same for what a strategic merge patch made. Upstream does not write that as text to read it again, so its errors
/// about types have other words.
///
/// # Errors
///
/// If something in it is of the wrong type.
pub fn restore(value: Value, schemas: &Schemas, definition: Definition) -> Result<Decoded, Status> {
    let mut findings = Findings::new(schemas);
    findings.is_restored = true;
    check_tree(value, schemas, definition, findings)
}

/// The same for a part of an object, such as its metadata, in place. The faults name fields from there on.
///
/// # Errors
///
/// The reason, if something in it is of the wrong type.
pub(crate) fn conform_part(
    value: &mut Value,
    definition: Definition,
) -> Result<Vec<String>, String> {
    let schemas = Schemas::builtin();
    let what = match value {
        Value::Null | Value::Object(_) => None,
        Value::Bool(_) => Some("bool"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(_) => Some("array"),
    };
    if let Some(what) = what {
        let mut names = schemas.name(definition).rsplit('.');
        let kind = names.next().unwrap_or_default();
        let version = names.next().unwrap_or_default();
        return Err(format!(
            "json: cannot unmarshal {what} into Go value of type {version}.{kind}"
        ));
    }
    let mut findings = Findings::new(schemas);
    tree::hold(value, schemas, definition, &mut findings);
    match findings.error {
        Some(why) => Err(why),
        None => Ok(findings.faults),
    }
}

fn check_tree(
    mut value: Value,
    schemas: &Schemas,
    definition: Definition,
    mut findings: Findings<'_>,
) -> Result<Decoded, Status> {
    tree::hold(&mut value, schemas, definition, &mut findings);
    let subject = Subject {
        schemas,
        definition: Some(definition),
        body: &[],
    };
    subject.judge(value, findings)
}

/// What an error is about.
struct Subject<'a> {
    schemas: &'a Schemas,
    definition: Option<Definition>,
    body: &'a [u8],
}

impl Subject<'_> {
    /// What was read, unless there is an error among the findings.
    fn judge(&self, value: Value, findings: Findings<'_>) -> Result<Decoded, Status> {
        if let Some(why) = findings.type_meta_error {
            return Err(self.unrecognized(&why));
        }
        match findings.error {
            Some(why) => Err(self.mistyped(&value, &why)),
            None => Ok(Decoded {
                value,
                faults: findings.faults,
            }),
        }
    }

    /// The error for a body whose kind cannot be read.
    fn unrecognized(&self, why: &str) -> Status {
        let (kind, _) = self.expected();
        let summary = summary(self.body);
        Status::bad_request(match kind {
            "" => format!("{why} ({summary})"),
            _ => format!(
                "the object provided is unrecognized (must be of type {kind}): {why} ({summary})"
            ),
        })
    }

    /// The error for a body whose kind can be read, but not all of its values.
    fn mistyped(&self, value: &Value, why: &str) -> Status {
        let text = |name: &str| value[name].as_str().unwrap_or_default();
        let (expected_kind, expected_version) = self.expected();
        let kind = match text("kind") {
            "" => expected_kind,
            kind => kind,
        };
        let version = match text("apiVersion").rsplit('/').next() {
            None | Some("") => expected_version,
            Some(version) => version,
        };
        Status::bad_request(match expected_kind {
            "" => why.to_owned(),
            _ => format!(
                "{kind} in version {version:?} cannot be handled as a {expected_kind}: {why}"
            ),
        })
    }

    /// Kind and version of the definition: `io.k8s.api.apps.v1.Deployment` ends in both.
    fn expected(&self) -> (&str, &str) {
        let name = self
            .definition
            .map_or("", |definition| self.schemas.name(definition));
        let mut parts = name.rsplit('.');
        (
            parts.next().unwrap_or_default(),
            parts.next().unwrap_or_default(),
        )
    }
}

/// The beginning of a body, to be shown to the client that sent it.
fn summary(body: &[u8]) -> String {
    const SHOWN: usize = 30;
    let shown = &body[..body.len().min(SHOWN)];
    let mut text = match body.first() {
        None => return "<empty>".to_owned(),
        Some(b'{') => String::from_utf8_lossy(shown).into_owned(),
        Some(_) => shown.iter().map(|byte| format!("{byte:02x}")).collect(),
    };
    if body.len() > SHOWN {
        text.push_str(" ...");
    }
    text
}
