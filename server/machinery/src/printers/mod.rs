//! Objects as rows of a table, as `kubectl get` prints them: `data/columns.yaml`.
//!
//! The columns of a kind are data, which is read when the first table is made (`layout`). For each cell, columns.yaml
//! has an expression (`expression`): a path into the object (`path`), or a function over paths (`functions`). Custom
//! kinds have columns of their own (`custom`).

mod age;
mod cluster;
mod custom;
mod expression;
mod functions;
mod layout;
mod networks;
mod path;
mod pods;
mod selectors;
mod storage;
#[cfg(test)]
mod tests;
mod tree;
mod workloads;

use std::cell::OnceCell;

pub use age::seconds;
pub use custom::custom_columns;
use expression::{Context, Expression, List};
use layout::{Layout, RowCondition, layout_of};
use path::Path;

use crate::json::{Map, Value, json};
use crate::scheme::kind::Kind;

/// What goes into `object` of each row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Include {
    /// `PartialObjectMetadata`.
    #[default]
    Metadata,
    /// The whole object.
    Object,
    /// Nothing.
    None,
}

/// A column of a kind's table.
#[derive(Clone, Debug)]
pub struct Column {
    /// As it is printed, except for upper and lower case.
    pub name: String,
    /// Type of its cells, as OpenAPI names it.
    pub cell_type: String,
    /// More about the type, such as `name` for the name of the object.
    pub format: String,
    /// For people.
    pub description: String,
    /// 0, or more if it is printed only when asked for.
    pub priority: i64,
    cells: Cells,
}

/// How the cells of a column are made.
#[derive(Clone, Debug)]
enum Cells {
    /// An expression of columns.yaml, and the cell of objects that have no value for it.
    Builtin(Expression, Value),
    /// By the path that a custom kind gave.
    Custom(Path),
}

impl Column {
    /// As it stands in `columnDefinitions`.
    #[must_use]
    pub fn definition(&self) -> Value {
        json!({
            "name": self.name,
            "type": self.cell_type,
            "format": self.format,
            "description": self.description,
            "priority": self.priority,
        })
    }

    fn cell(&self, context: &Context<'_>) -> Value {
        match &self.cells {
            Cells::Builtin(expression, otherwise) => expression
                .evaluate(context)
                .unwrap_or_else(|| otherwise.clone()),
            Cells::Custom(path) => {
                custom::custom_cell(&self.cell_type, path.first(context.object), context.now)
            }
        }
    }
}

/// The columns of a kind.
#[must_use]
pub fn columns(kind: &Kind) -> &[Column] {
    Look::of(kind).columns
}

/// Makes the rows of a list one at a time, so that its objects need not all be decoded at once.
pub struct ListRows<'a> {
    rows: Rows<'a>,
    list: List<'a>,
}

impl<'a> ListRows<'a> {
    /// Whether a row depends on the other objects of the list. Only one storage class is marked as the default.
    #[must_use]
    pub fn needs_list(kind: &Kind) -> bool {
        kind.group == "storage.k8s.io" && kind.kind == "StorageClass"
    }

    /// `list` may be empty unless [`Self::needs_list`]. `now` is in seconds since 1970.
    #[must_use]
    pub fn new(kind: &'a Kind, list: &'a [Value], include: Include, now: i64) -> Self {
        let look = Look::of(kind);
        Self {
            rows: Rows { look, include, now },
            list: List::of(list),
        }
    }

    /// The row of an object.
    #[must_use]
    pub fn row(&self, object: &Value) -> Value {
        self.rows.row(object, &self.list)
    }

    /// A `Table` of some rows; `metadata` becomes the table's.
    #[must_use]
    pub fn table(&self, rows: Vec<Value>, has_columns: bool, metadata: Value) -> Value {
        whole(self.rows.look.columns, rows, has_columns, metadata)
    }
}

/// A `Table` of one object that is not in a list, as for a get or an event of a watch. It differs from a list of one:
/// only lists mark the default storage class.
#[must_use]
pub fn table_of_one(
    kind: &Kind,
    object: &Value,
    include: Include,
    has_columns: bool,
    metadata: Value,
    now: i64,
) -> Value {
    one(Look::of(kind), object, include, has_columns, metadata, now)
}

/// A `Table` of a `Scale` of `autoscaling/v1`, as the subresource `scale` has it, whatever kind it is of.
#[must_use]
pub fn table_of_scale(
    scale: &Value,
    include: Include,
    has_columns: bool,
    metadata: Value,
    now: i64,
) -> Value {
    let look = layout_of("autoscaling", "Scale").into();
    one(look, scale, include, has_columns, metadata, now)
}

fn one(
    look: Look<'_>,
    object: &Value,
    include: Include,
    has_columns: bool,
    metadata: Value,
    now: i64,
) -> Value {
    let rows = Rows { look, include, now };
    let row = rows.row(object, &List::of(&[]));
    whole(look.columns, vec![row], has_columns, metadata)
}

/// An object reduced to its metadata: `PartialObjectMetadata`.
#[must_use]
pub fn partial(object: &Value) -> Value {
    let mut partial = Map::new();
    partial.insert("kind", "PartialObjectMetadata".into());
    partial.insert("apiVersion", "meta.k8s.io/v1".into());
    // Built by hand, because this is most of the work for a row, and `json!` would use a serializer.
    let metadata = object.get("metadata").cloned();
    let metadata = metadata.unwrap_or_else(|| Value::Object(Map::new()));
    partial.insert("metadata", metadata);
    Value::Object(partial)
}

fn whole(columns: &[Column], rows: Vec<Value>, has_columns: bool, metadata: Value) -> Value {
    let mut table = Map::new();
    table.insert("kind", "Table".into());
    table.insert("apiVersion", "meta.k8s.io/v1".into());
    table.insert("metadata", metadata);
    if has_columns {
        let definitions = columns.iter().map(Column::definition).collect();
        table.insert("columnDefinitions", definitions);
    }
    table.insert("rows", Value::Array(rows));
    Value::Object(table)
}

fn row(cells: Vec<Value>, object: &Value, include: Include) -> Value {
    let mut row = Map::new();
    row.insert("cells", Value::Array(cells));
    let object = match include {
        Include::Metadata => Some(partial(object)),
        Include::Object => Some(object.clone()),
        Include::None => None,
    };
    row.extend(object.map(|object| ("object".to_owned(), object)));
    Value::Object(row)
}

impl<'a> List<'a> {
    fn of(objects: &'a [Value]) -> Self {
        let default_class = OnceCell::new();
        Self {
            objects,
            default_class,
        }
    }
}

/// How the rows of a kind are made.
#[derive(Clone, Copy)]
struct Look<'a> {
    columns: &'a [Column],
    conditions: &'a [RowCondition],
}

impl<'a> Look<'a> {
    fn of(kind: &'a Kind) -> Self {
        match &kind.custom {
            Some(custom) => Self {
                columns: &custom.columns,
                conditions: &[],
            },
            None => layout_of(&kind.group, &kind.kind).into(),
        }
    }
}

impl From<&'static Layout> for Look<'_> {
    fn from(layout: &'static Layout) -> Self {
        Self {
            columns: &layout.columns,
            conditions: &layout.conditions,
        }
    }
}

/// What all rows of a table have in common.
struct Rows<'a> {
    look: Look<'a>,
    include: Include,
    now: i64,
}

impl Rows<'_> {
    fn row(&self, object: &Value, list: &List<'_>) -> Value {
        let context = Context {
            object,
            now: self.now,
            list,
        };
        let columns = self.look.columns.iter();
        let cells = columns.map(|column| column.cell(&context)).collect();
        let mut row = row(cells, object, self.include);
        let conditions = self.look.conditions.iter();
        let mut conditions = conditions
            .filter(|condition| condition.holds(&context))
            .peekable();
        if conditions.peek().is_some() {
            row["conditions"] = conditions.map(|one| one.condition.clone()).collect();
        }
        row
    }
}
