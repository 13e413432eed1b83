//! Converts objects to `Table` rows for `kubectl get`.
//!
//! The columns of built-in kinds are defined in `data/columns.yaml`, which is parsed on first use (`layout`). Each
//! column has an `expression`: a path (`jsonpath`), or a function applied to paths (`functions`). Custom resources
//! define their columns in the CRD (`custom`).

mod accessors;
mod cluster;
mod custom;
mod duration;
mod expression;
mod functions;
mod jsonpath;
mod layout;
mod networking;
mod pods;
mod selectors;
mod storage;
#[cfg(test)]
mod tests;
mod workloads;

use std::cell::OnceCell;

pub use custom::custom_columns;
pub use duration::parse_timestamp;
use expression::{Context, Expression, List};
use jsonpath::Path;
use layout::{Layout, RowCondition, layout_for};

use crate::json::{Map, Value, json};
use crate::scheme::api_resource::ApiResource;

/// The `includeObject` option: what the `object` field of each row contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IncludeObject {
    /// `PartialObjectMetadata`.
    #[default]
    Metadata,
    /// The full object.
    Object,
    /// No object.
    None,
}

/// A table column.
#[derive(Clone, Debug)]
pub struct Column {
    /// The column header, which kubectl prints in uppercase.
    pub name: String,
    /// The OpenAPI type of the cells.
    pub cell_type: String,
    /// An OpenAPI format modifier, such as `name` for the object's name.
    pub format: String,
    /// A human-readable description.
    pub description: String,
    /// Columns with a priority above 0 are printed only with `-o wide`.
    pub priority: i64,
    cells: Cells,
}

/// The source of a column's cells.
#[derive(Clone, Debug)]
enum Cells {
    /// An expression from `columns.yaml`, and the default for objects where it has no value.
    Builtin(Expression, Value),
    /// A JSONPath from a CRD.
    Custom(Path),
}

impl Column {
    /// Returns the entry for `columnDefinitions`.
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
            Cells::Builtin(expression, default) => expression
                .evaluate(context)
                .unwrap_or_else(|| default.clone()),
            Cells::Custom(path) => {
                custom::custom_cell(&self.cell_type, path.first(context.object), context.now)
            }
        }
    }
}

/// Returns the columns of a resource.
#[must_use]
pub fn columns(resource: &ApiResource) -> &[Column] {
    TableLayout::new(resource).columns
}

/// Converts a list one row at a time, so that its objects need not all be decoded up front.
pub struct TableConvertor<'a> {
    rows: Rows<'a>,
    list: List<'a>,
}

impl<'a> TableConvertor<'a> {
    /// Returns whether a row depends on the other objects in the list: only one storage class is marked as the default.
    #[must_use]
    pub fn needs_list(resource: &ApiResource) -> bool {
        resource.group == "storage.k8s.io" && resource.kind == "StorageClass"
    }

    /// Creates a convertor. `list` may be empty unless [`Self::needs_list`] is true. `now` is in Unix seconds.
    #[must_use]
    pub fn new(
        resource: &'a ApiResource,
        list: &'a [Value],
        include: IncludeObject,
        now: i64,
    ) -> Self {
        let layout = TableLayout::new(resource);
        Self {
            rows: Rows {
                layout,
                include,
                now,
            },
            list: List::new(list),
        }
    }

    /// Returns the row for an object.
    #[must_use]
    pub fn row(&self, object: &Value) -> Value {
        self.rows.row(object, &self.list)
    }

    /// Builds a `Table` from rows and list metadata.
    #[must_use]
    pub fn table(&self, rows: Vec<Value>, with_columns: bool, metadata: Value) -> Value {
        build_table(self.rows.layout.columns, rows, with_columns, metadata)
    }
}

/// Builds a `Table` for a single object, as for a get or a watch event. Unlike a list with one item, it does not mark
/// the default storage class.
#[must_use]
pub fn object_table(
    resource: &ApiResource,
    object: &Value,
    include: IncludeObject,
    with_columns: bool,
    metadata: Value,
    now: i64,
) -> Value {
    single_row_table(
        TableLayout::new(resource),
        object,
        include,
        with_columns,
        metadata,
        now,
    )
}

/// Builds a `Table` for an `autoscaling/v1` `Scale`, the `scale` subresource of any resource.
#[must_use]
pub fn scale_table(
    scale: &Value,
    include: IncludeObject,
    with_columns: bool,
    metadata: Value,
    now: i64,
) -> Value {
    let layout = layout_for("autoscaling", "Scale").into();
    single_row_table(layout, scale, include, with_columns, metadata, now)
}

fn single_row_table(
    layout: TableLayout<'_>,
    object: &Value,
    include: IncludeObject,
    with_columns: bool,
    metadata: Value,
    now: i64,
) -> Value {
    let rows = Rows {
        layout,
        include,
        now,
    };
    let row = rows.row(object, &List::new(&[]));
    build_table(layout.columns, vec![row], with_columns, metadata)
}

/// Converts an object to `PartialObjectMetadata`.
#[must_use]
pub fn partial_object_metadata(object: &Value) -> Value {
    let mut partial = Map::new();
    partial.insert("kind", "PartialObjectMetadata".into());
    partial.insert("apiVersion", "meta.k8s.io/v1".into());
    // Built by hand because this dominates the cost of a row, and `json!` would go through a serializer.
    let metadata = object.get("metadata").cloned();
    let metadata = metadata.unwrap_or_else(|| Value::Object(Map::new()));
    partial.insert("metadata", metadata);
    Value::Object(partial)
}

fn build_table(columns: &[Column], rows: Vec<Value>, with_columns: bool, metadata: Value) -> Value {
    let mut table = Map::new();
    table.insert("kind", "Table".into());
    table.insert("apiVersion", "meta.k8s.io/v1".into());
    table.insert("metadata", metadata);
    if with_columns {
        let definitions = columns.iter().map(Column::definition).collect();
        table.insert("columnDefinitions", definitions);
    }
    table.insert("rows", Value::Array(rows));
    Value::Object(table)
}

fn row(cells: Vec<Value>, object: &Value, include: IncludeObject) -> Value {
    let mut row = Map::new();
    row.insert("cells", Value::Array(cells));
    let object = match include {
        IncludeObject::Metadata => Some(partial_object_metadata(object)),
        IncludeObject::Object => Some(object.clone()),
        IncludeObject::None => None,
    };
    row.extend(object.map(|object| ("object".to_owned(), object)));
    Value::Object(row)
}

impl<'a> List<'a> {
    fn new(objects: &'a [Value]) -> Self {
        let default_class = OnceCell::new();
        Self {
            objects,
            default_class,
        }
    }
}

/// The columns and row conditions of a built-in or custom resource.
#[derive(Clone, Copy)]
struct TableLayout<'a> {
    columns: &'a [Column],
    conditions: &'a [RowCondition],
}

impl<'a> TableLayout<'a> {
    fn new(resource: &'a ApiResource) -> Self {
        match &resource.custom {
            Some(custom) => Self {
                columns: custom::columns_of(custom),
                conditions: &[],
            },
            None => layout_for(&resource.group, &resource.kind).into(),
        }
    }
}

impl From<&'static Layout> for TableLayout<'_> {
    fn from(layout: &'static Layout) -> Self {
        Self {
            columns: &layout.columns,
            conditions: &layout.conditions,
        }
    }
}

/// The state shared by all rows of a table.
struct Rows<'a> {
    layout: TableLayout<'a>,
    include: IncludeObject,
    now: i64,
}

impl Rows<'_> {
    fn row(&self, object: &Value, list: &List<'_>) -> Value {
        let context = Context {
            object,
            now: self.now,
            list,
        };
        let columns = self.layout.columns.iter();
        let cells = columns.map(|column| column.cell(&context)).collect();
        let mut row = row(cells, object, self.include);
        let conditions = self.layout.conditions.iter();
        let mut conditions = conditions
            .filter(|condition| condition.matches(&context))
            .peekable();
        if conditions.peek().is_some() {
            row["conditions"] = conditions.map(|one| one.condition.clone()).collect();
        }
        row
    }
}
