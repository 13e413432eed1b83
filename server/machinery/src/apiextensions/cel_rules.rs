//! Compiles the CEL rules of a schema (`x-kubernetes-validations`). `crd` validates them, and `validation` runs them.

use std::sync::Arc;

use super::CrdInfo;
use super::crd::field_path;
use crate::cel::{CompileError, DeclType, Program, Type, Variable};
use crate::json::{Text, Value};

pub(super) const VALIDATIONS_KEYWORD: &str = "x-kubernetes-validations";

/// Returns the compiled rules of a custom resource, or `None` if it has none. They are compiled on the first write,
/// because many CRDs never have an object.
pub(super) fn compiled(custom: &CrdInfo) -> Option<&RuleTree> {
    let compile = || RuleTree::compile_node(&custom.schema.to_value(), None, true, &|_| true);
    custom.compiled_rules.get_or_init(compile).as_ref()
}

/// The compiled rules of a schema node and its descendants.
pub(super) struct RuleTree {
    /// The `type` of the schema.
    pub(super) type_name: String,
    /// The maximum number of such values that fit in a request.
    pub(super) max_cardinality: u64,
    pub(super) rules: Vec<Rule>,
    pub(super) fields: Vec<(String, RuleTree)>,
    /// The rules of the list items or map values.
    pub(super) inner: Option<Box<RuleTree>>,
}

pub(super) struct Rule {
    /// The rule as declared in the CRD.
    pub(super) source: Value,
    pub(super) program: Result<Program, String>,
    pub(super) message: Option<Result<Program, String>>,
    pub(super) optional_old_self: bool,
    /// `fieldPath` in the notation of error messages.
    pub(super) field: String,
}

impl RuleTree {
    /// Compiles a schema, or returns `None` if it has no rules. `known_type` is the node's CEL type if an ancestor has
    /// already computed it. `is_stored` returns whether an expression was accepted earlier.
    pub(super) fn compile_node(
        schema: &Value,
        known_type: Option<&Arc<DeclType>>,
        is_root: bool,
        is_stored: &dyn Fn(&str) -> bool,
    ) -> Option<Self> {
        let source = schema
            .as_object()?
            .get(VALIDATIONS_KEYWORD)
            .and_then(Value::as_array)
            .map_or(&[][..], Vec::as_slice);
        let declared = known_type.cloned().or_else(|| {
            source
                .first()
                .and_then(|_| DeclType::from_schema(schema, is_root))
        });
        let declared = declared.as_ref();
        let field = |(name, field): (&Text, _)| {
            let tree = Self::compile_node(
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
        let inner = Self::compile_node(
            &schema[inner_keyword(schema)],
            declared.and_then(|outer| outer.elem_type()),
            false,
            is_stored,
        );
        (!source.is_empty() || !fields.is_empty() || inner.is_some()).then(|| Self {
            type_name: schema["type"].as_str().unwrap_or_default().to_owned(),
            max_cardinality: declared.map_or(0, |declared| declared.max_cardinality()),
            rules: source
                .iter()
                .map(|rule| Rule::new(rule, schema, declared, is_stored))
                .collect(),
            fields,
            inner: inner.map(Box::new),
        })
    }
}

/// Returns the keyword that holds the schema of the list items or map values.
pub(super) fn inner_keyword(schema: &Value) -> &'static str {
    if schema["type"] == "array" {
        "items"
    } else {
        "additionalProperties"
    }
}

impl Rule {
    fn new(
        source: &Value,
        schema: &Value,
        declared: Option<&Arc<DeclType>>,
        is_stored: &dyn Fn(&str) -> bool,
    ) -> Self {
        let str_field = |keyword: &str| source[keyword].as_str().unwrap_or_default();
        let optional_old_self = source["optionalOldSelf"] == true;
        let compile =
            |keyword: &str,
             expected: Type,
             [compilation, instantiation, result_label]: [&str; 3]| {
                let declared = declared.ok_or(
                    "rules need a schema that names the type of the value, and of its items",
                )?;
                let variables =
                    [("self", false), ("oldSelf", optional_old_self)].map(|(name, is_optional)| {
                        Variable {
                            name,
                            decl_type: declared,
                            is_optional,
                        }
                    });
                match Program::compile(
                    str_field(keyword),
                    &variables,
                    is_stored(str_field(keyword)),
                ) {
                    Ok(program) if program.output_type == expected => Ok(program),
                    Ok(_) => Err(format!("{result_label} must evaluate to a {expected}")),
                    Err(CompileError::Compilation(message)) => {
                        Err(format!("{compilation} failed: {message}"))
                    }
                    Err(CompileError::Instantiation(message)) => {
                        Err(format!("{instantiation} instantiation failed: {message}"))
                    }
                }
            };
        let program = compile(
            "rule",
            Type::BOOL,
            ["compilation", "program", "cel expression"],
        );
        let keyword = "messageExpression";
        let has_message = program.is_ok() && !str_field(keyword).is_empty();
        let (mut path, mut node) = (String::new(), schema);
        for name in field_path::find(schema, str_field("fieldPath"), true)
            .map(|(names, _)| names)
            .unwrap_or_default()
        {
            let field = node["properties"].get(&name);
            path += &if field.is_some() {
                format!(".{name}")
            } else {
                format!("[{name}]")
            };
            node = field.unwrap_or(&node["additionalProperties"]);
        }
        Self {
            source: source.clone(),
            message: has_message.then(|| {
                compile(
                    keyword,
                    Type::STRING,
                    ["messageExpression compilation", keyword, keyword],
                )
            }),
            program,
            optional_old_self,
            field: path.strip_prefix('.').unwrap_or(&path).to_owned(),
        }
    }

    pub(super) fn str_field(&self, keyword: &str) -> &str {
        self.source[keyword].as_str().unwrap_or_default().trim()
    }

    pub(super) fn uses_old_self(&self) -> bool {
        self.program.as_ref().is_ok_and(|program| program.uses(1))
    }
}
