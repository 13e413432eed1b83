//! Parses `columns.yaml` into a table layout for each kind.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::expression::{Context, Expression};
use super::{Cells, Column};
use crate::budget::Lazy;
use crate::json::{Map, Value, json};
use crate::scheme::schema;

/// The embedded column definitions.
const COLUMNS: &str = include_str!("../../data/columns.yaml");

/// The columns and row conditions of a kind.
pub(super) struct Layout {
    pub(super) group: String,
    pub(super) kind: String,
    pub(super) columns: Vec<Column>,
    pub(super) conditions: Vec<RowCondition>,
}

/// A condition that is added to a row if an expression has a given value.
pub(super) struct RowCondition {
    value: Expression,
    is: String,
    /// The `TableRowCondition` to add.
    pub(super) condition: Value,
}

impl RowCondition {
    pub(super) fn matches(&self, context: &Context<'_>) -> bool {
        let value = self.value.evaluate(context);
        value.is_some_and(|value| value.as_str() == Some(&self.is))
    }
}

/// The compiled contents of `columns.yaml`.
pub(super) struct Layouts {
    pub(super) by_kind: Vec<Layout>,
    /// The layout for unlisted kinds: name and age.
    fallback: Layout,
    pub(super) name: Column,
    pub(super) age: Column,
}

/// The built-in layouts.
pub(super) static LAYOUTS: Lazy<Layouts> =
    Lazy::new(|| Layouts::compile(COLUMNS).expect("the embedded columns.yaml is valid"));

/// Returns the layout of a built-in kind.
pub(super) fn layout_for(group: &str, kind: &str) -> &'static Layout {
    let layouts = &*LAYOUTS;
    let mut known = layouts.by_kind.iter();
    known
        .find(|layout| layout.kind == kind && layout.group == group)
        .unwrap_or(&layouts.fallback)
}

/// The file format of `columns.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    common: BTreeMap<String, ColumnSpec>,
    kinds: Vec<LayoutSpec>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct LayoutSpec {
    #[serde(default)]
    group: String,
    kind: String,
    columns: Vec<ColumnEntry>,
    #[serde(default)]
    row_conditions: Vec<RowConditionSpec>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum ColumnEntry {
    Common(String),
    Inline(Box<ColumnSpec>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ColumnSpec {
    name: String,
    #[serde(default = "string")]
    r#type: String,
    #[serde(default)]
    format: String,
    #[serde(default)]
    priority: i64,
    value: String,
    or: Option<Value>,
    /// The field whose description the column reuses, such as `core.v1.PodStatus.podIP`.
    about: Option<String>,
    words: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RowConditionSpec {
    value: String,
    is: String,
    r#type: String,
    reason: String,
    message: String,
}

fn string() -> String {
    "string".to_owned()
}

impl Layouts {
    fn compile(input: &str) -> Result<Self, String> {
        let file: File = serde_saphyr::from_str(input).map_err(|error| error.to_string())?;
        let documents = schema::documents();
        let mut common = BTreeMap::new();
        for (name, column) in &file.common {
            common.insert(name.clone(), column.compile(&documents)?);
        }
        let find = |name: &str| {
            let column = common.get(name).cloned();
            column.ok_or_else(|| format!("no common column {name:?}"))
        };
        let mut by_kind = Vec::with_capacity(file.kinds.len());
        for entry in file.kinds {
            let columns = entry.columns.iter().map(|column| match column {
                ColumnEntry::Common(name) => find(name),
                ColumnEntry::Inline(column) => column.compile(&documents),
            });
            let conditions = entry
                .row_conditions
                .into_iter()
                .map(RowConditionSpec::compile);
            by_kind.push(Layout {
                columns: columns.collect::<Result<_, _>>()?,
                conditions: conditions.collect::<Result<_, _>>()?,
                group: entry.group,
                kind: entry.kind,
            });
        }
        let (name, age) = (find("Name")?, find("Age")?);
        let fallback = Layout {
            group: String::new(),
            kind: String::new(),
            columns: vec![name.clone(), age.clone()],
            conditions: Vec::new(),
        };
        Ok(Self {
            by_kind,
            fallback,
            name,
            age,
        })
    }
}

impl ColumnSpec {
    fn compile(&self, documents: &Map) -> Result<Column, String> {
        let default = self
            .or
            .clone()
            .unwrap_or_else(|| match self.r#type.as_str() {
                "integer" => json!(0),
                "boolean" => json!(false),
                _ => json!(""),
            });
        let words = self.words.clone();
        let description = match &self.about {
            Some(field) => field_description(field, documents)
                .ok_or_else(|| format!("{field} has no description"))?,
            None => words.unwrap_or_default(),
        };
        Ok(Column {
            name: self.name.clone(),
            cell_type: self.r#type.clone(),
            format: self.format.clone(),
            description,
            priority: self.priority,
            cells: Cells::Builtin(Expression::parse(&self.value)?, default),
        })
    }
}

impl RowConditionSpec {
    fn compile(self) -> Result<RowCondition, String> {
        Ok(RowCondition {
            value: Expression::parse(&self.value)?,
            is: self.is,
            condition: json!({
                "type": self.r#type,
                "status": "True",
                "reason": self.reason,
                "message": self.message,
            }),
        })
    }
}

/// Returns the OpenAPI description of a field. The model name is given without its common package prefix.
fn field_description(field: &str, documents: &Map) -> Option<String> {
    let (definition, field) = field.rsplit_once('.')?;
    let package = match definition.starts_with("meta.") {
        true => "io.k8s.apimachinery.pkg.apis",
        false => "io.k8s.api",
    };
    let definition = documents.get(&format!("{package}.{definition}"))?;
    let description = definition["properties"][field]["description"].as_str()?;
    Some(description.to_owned())
}
