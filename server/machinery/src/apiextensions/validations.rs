//! The rules of a schema in CEL, `x-kubernetes-validations`, compiled. `definition` checks them, and `check` runs them.

use std::sync::{Arc, OnceLock};

use super::Document;
use super::crd::field;
use crate::cel::{Declared, Program, Refusal, Type, Variable};
use crate::json::{Text, Value};

pub(super) const WORD: &str = "x-kubernetes-validations";

/// The rules of a kind. They are compiled when its first object is written: many kinds never have one.
#[derive(Clone, Default)]
pub struct Validations(Arc<OnceLock<Option<Tree>>>);

impl std::fmt::Debug for Validations {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Validations")
    }
}

impl Validations {
    pub(super) fn get(&self, document: &Document) -> Option<&Tree> {
        self.0
            .get_or_init(|| Tree::of(&document.read(), None, true, &|_| true))
            .as_ref()
    }
}

/// The rules at a place of a schema, and below it.
pub(super) struct Tree {
    /// The `type` of the schema.
    pub(super) type_name: String,
    /// How many such values fit into a request.
    pub(super) most_in_request: u64,
    pub(super) rules: Vec<Rule>,
    pub(super) fields: Vec<(String, Tree)>,
    /// Of items, or of the values of a map.
    pub(super) inner: Option<Box<Tree>>,
}

pub(super) struct Rule {
    /// As the definition has it.
    pub(super) written: Value,
    pub(super) program: Result<Program, String>,
    pub(super) message: Option<Result<Program, String>>,
    pub(super) has_optional_old: bool,
    /// `fieldPath` as errors write it.
    pub(super) field: String,
}

impl Tree {
    /// `None` if there are no rules. `known` is what a rule further up sees of this place. `is_stored` says whether an
    /// expression was accepted before.
    pub(super) fn of(
        schema: &Value,
        known: Option<&Arc<Declared>>,
        is_root: bool,
        is_stored: &dyn Fn(&str) -> bool,
    ) -> Option<Self> {
        let written = schema
            .as_object()?
            .get(WORD)
            .and_then(Value::as_array)
            .map_or(&[][..], Vec::as_slice);
        let declared = known
            .cloned()
            .or_else(|| written.first().and_then(|_| Declared::of(schema, is_root)));
        let declared = declared.as_ref();
        let field = |(name, field): (&Text, _)| {
            let tree = Self::of(
                field,
                declared.and_then(|object| object.field(name)),
                false,
                is_stored,
            )?;
            Some((name.to_string(), tree))
        };
        let fields: Vec<_> = schema["properties"]
            .as_object()
            .into_iter()
            .flatten()
            .filter_map(field)
            .collect();
        let inner = Self::of(
            &schema[inner_word(schema)],
            declared.and_then(|outer| outer.inner()),
            false,
            is_stored,
        );
        (!written.is_empty() || !fields.is_empty() || inner.is_some()).then(|| Self {
            type_name: schema["type"].as_str().unwrap_or_default().to_owned(),
            most_in_request: declared.map_or(0, |declared| declared.most_in_request()),
            rules: written
                .iter()
                .map(|rule| Rule::of(rule, schema, declared, is_stored))
                .collect(),
            fields,
            inner: inner.map(Box::new),
        })
    }
}

/// The word under which a schema has that of its items or values.
pub(super) fn inner_word(schema: &Value) -> &'static str {
    if schema["type"] == "array" {
        "items"
    } else {
        "additionalProperties"
    }
}

impl Rule {
    fn of(
        written: &Value,
        schema: &Value,
        declared: Option<&Arc<Declared>>,
        is_stored: &dyn Fn(&str) -> bool,
    ) -> Self {
        let text = |word: &str| written[word].as_str().unwrap_or_default();
        let has_optional_old = written["optionalOldSelf"] == true;
        let compile = |word: &str,
                       wanted: Type,
                       [compilation, instantiation, mistyped]: [&str; 3]| {
            let declared = declared
                .ok_or("rules need a schema that names the type of the value, and of its items")?;
            let variables =
                [("self", false), ("oldSelf", has_optional_old)].map(|(name, is_optional)| {
                    Variable {
                        name,
                        declared,
                        is_optional,
                    }
                });
            match Program::compile(text(word), &variables, is_stored(text(word))) {
                Ok(program) if program.result == wanted => Ok(program),
                Ok(_) => Err(format!("{mistyped} must evaluate to a {wanted}")),
                Err(Refusal::Compilation(why)) => Err(format!("{compilation} failed: {why}")),
                Err(Refusal::Instantiation(why)) => {
                    Err(format!("{instantiation} instantiation failed: {why}"))
                }
            }
        };
        let program = compile(
            "rule",
            Type::BOOL,
            ["compilation", "program", "cel expression"],
        );
        let word = "messageExpression";
        let has_message = program.is_ok() && !text(word).is_empty();
        let (mut path, mut place) = (String::new(), schema);
        for name in field::find(schema, text("fieldPath"), true)
            .map(|(names, _)| names)
            .unwrap_or_default()
        {
            let field = place["properties"].get(&name);
            path += &if field.is_some() {
                format!(".{name}")
            } else {
                format!("[{name}]")
            };
            place = field.unwrap_or(&place["additionalProperties"]);
        }
        Self {
            written: written.clone(),
            message: has_message.then(|| {
                compile(
                    word,
                    Type::TEXT,
                    ["messageExpression compilation", word, word],
                )
            }),
            program,
            has_optional_old,
            field: path.strip_prefix('.').unwrap_or(&path).to_owned(),
        }
    }

    pub(super) fn text(&self, word: &str) -> &str {
        self.written[word].as_str().unwrap_or_default().trim()
    }

    pub(super) fn uses_old(&self) -> bool {
        self.program.as_ref().is_ok_and(|program| program.uses(1))
    }
}
