//! The `additionalPrinterColumns` of custom resources.

use super::accessors::{as_int, as_str, display, items};
use super::jsonpath::Path;
use super::layout::LAYOUTS;
use super::{Cells, Column, duration};
use crate::json::{Value, json};

/// Returns the columns of a custom resource: the name followed by the `additionalPrinterColumns` of its version, or the
/// name and the age if there are none.
///
/// # Errors
///
/// Fails if a JSONPath cannot be parsed. The message contains the path.
pub fn custom_columns(printer_columns: &Value) -> Result<Vec<Column>, String> {
    let mut columns = vec![LAYOUTS.name.clone()];
    for column in items(printer_columns) {
        columns.push(custom_column(column)?);
    }
    if columns.len() == 1 {
        columns.push(Column {
            cell_type: "date".to_owned(),
            cells: custom_cells(".metadata.creationTimestamp")?,
            ..LAYOUTS.age.clone()
        });
    }
    Ok(columns)
}

fn custom_column(column: &Value) -> Result<Column, String> {
    let path = as_str(&column["jsonPath"]);
    let description = match as_str(&column["description"]) {
        "" => format!("Custom resource definition column (in JSONPath format): {path}"),
        description => description.to_owned(),
    };
    Ok(Column {
        name: as_str(&column["name"]).to_owned(),
        cell_type: as_str(&column["type"]).to_owned(),
        format: as_str(&column["format"]).to_owned(),
        description,
        priority: as_int(&column["priority"]),
        cells: custom_cells(path)?,
    })
}

fn custom_cells(path: &str) -> Result<Cells, String> {
    let parsed = Path::parse(path);
    parsed
        .map(Cells::Custom)
        .map_err(|error| format!("unrecognized column definition {path:?}: {error}"))
}

/// Longer cells are cut, because every column may show the whole object.
const MAX_CELL_BYTES: usize = 16 << 10;

/// Converts a value to a cell of the given type. Returns `null` if the value has another type.
pub(super) fn custom_cell(cell_type: &str, value: Option<&Value>, now: i64) -> Value {
    let Some(value) = value.filter(|value| !value.is_null()) else {
        return Value::Null;
    };
    match cell_type {
        "string" => match display(value) {
            text if text.len() <= MAX_CELL_BYTES => text.into(),
            text => format!("{}...", &text[..text.floor_char_boundary(MAX_CELL_BYTES)]).into(),
        },
        "integer" => truncate_to_integer(value),
        "number" if value.is_number() => value.clone(),
        "boolean" if value.is_boolean() => value.clone(),
        "date" => match value.as_str() {
            Some(time) if duration::parse_timestamp(time).is_none() => json!("<invalid>"),
            Some(time) => duration::since(time, now).into(),
            None => Value::Null,
        },
        _ => Value::Null,
    }
}

fn truncate_to_integer(value: &Value) -> Value {
    if value.is_i64() {
        return value.clone();
    }
    match value.as_f64() {
        #[allow(
            clippy::cast_possible_truncation,
            reason = "truncation is intended, and the cast saturates"
        )]
        Some(number) => (number as i64).into(),
        None => Value::Null,
    }
}

/// Returns the columns of a custom resource. A column with an invalid JSONPath is skipped, whereas upstream shows it
/// with errors in its cells.
pub(super) fn columns_of(crd: &crate::scheme::crd_info::CrdInfo) -> &[Column] {
    let declared = &crd.printer_columns;
    let only_valid = |_| {
        let columns = declared.as_array().into_iter().flatten();
        let valid = columns.filter(|column| custom_column(column).is_ok());
        custom_columns(&valid.cloned().collect())
    };
    let build = || {
        custom_columns(declared)
            .or_else(only_valid)
            .unwrap_or_default()
    };
    crd.compiled_columns.get_or_init::<Vec<Column>>(build)
}
