//! What a version has apart from its schema: warnings, columns, subresources and selectable fields.

use std::collections::HashSet;

use super::field;
use super::ratchet::Strictness;
use crate::json::{Value, json};
use crate::validation::{Place, Report};

/// The most fields that the objects of a version can be selected by.
const MOST_FIELDS: usize = 8;

const COLUMN_TYPES: &str = "must be one of boolean,date,integer,number,string";
const COLUMN_FORMATS: &str = "must be one of byte,date,date-time,double,float,int32,int64,password";

/// Checks the warning for clients of a deprecated version.
pub(super) fn check_warning(version: &Place<'_>, report: &mut Report) {
    let warning = version.at("deprecationWarning");
    if !warning.is_there() {
        return;
    }
    if !version.at("deprecated").is_true() {
        return report.invalid(&warning, "can only be set for deprecated versions");
    }
    if warning.len() > 256 {
        report.invalid(&warning, "must be <= 256 characters long");
    }
    if warning.is_empty() {
        report.invalid(&warning, "must not be an empty string");
    }
    let is_hidden = |letter: char| letter != ' ' && (letter.is_control() || letter.is_whitespace());
    if let Some(place) = warning.text().find(is_hidden) {
        let detail = format!(
            "must only contain printable UTF-8 characters; non-printable character found at index {place}"
        );
        report.invalid(&warning, detail);
    }
}

/// Checks a column of tables.
pub(super) fn check_column(column: &Place<'_>, report: &mut Report) {
    report.check_there(&column.at("name"));
    let is_one_of = |text: &str, words: &str| {
        let known = words.rsplit(' ').next().unwrap_or_default();
        known.split(',').any(|one| one == text)
    };
    let (of, format) = (column.at("type"), column.at("format"));
    match of.text() {
        "" => report.required(&of, COLUMN_TYPES),
        name if is_one_of(name, COLUMN_TYPES) => {}
        _ => report.invalid(&of, COLUMN_TYPES),
    }
    if !format.is_empty() && !is_one_of(format.text(), COLUMN_FORMATS) {
        report.invalid(&format, COLUMN_FORMATS);
    }
    let path = column.at("jsonPath").called(column.at("JSONPath").path);
    check_path(&path, &[""], "", report);
}

/// Checks the paths of the subresource `scale`.
pub(super) fn check_subresources(subresources: &Place<'_>, report: &mut Report) {
    let scale = subresources.at("scale");
    if !scale.is_there() {
        return;
    }
    let wanted = "should be a json path under .spec";
    check_path(&scale.at("specReplicasPath"), &[".spec."], wanted, report);
    let current = "should be a json path under .status";
    check_path(
        &scale.at("statusReplicasPath"),
        &[".status."],
        current,
        report,
    );
    let selector = scale.at("labelSelectorPath");
    if !selector.is_empty() {
        let detail = "should be a json path under either .spec or .status";
        check_path(&selector, &[".spec.", ".status."], detail, report);
    }
}

/// A path must be given, and begin in one of some ways.
fn check_path(path: &Place<'_>, starts: &[&str], detail: &str, report: &mut Report) {
    let text = path.text();
    if text.is_empty() {
        report.required(path, "");
    } else if !text.starts_with('.') {
        report.invalid(path, "must be a simple json path starting with .");
    } else if !starts.iter().any(|start| text.starts_with(start)) {
        report.invalid(path, detail);
    }
}

fn check_fields(fields: &Place<'_>, schema: &Value, may_be_many: bool, report: &mut Report) {
    let mut known = HashSet::new();
    for one in fields.items() {
        let path = one.at("jsonPath");
        if path.is_empty() {
            report.required(&path, "");
            continue;
        }
        let (names, found) = match field::find(schema, path.text(), false) {
            Ok(found) => found,
            Err(why) => {
                report.invalid(&path, format!("is an invalid path: {why}"));
                continue;
            }
        };
        if names.first().is_some_and(|name| name == "metadata") {
            report.invalid(&path, "must not point to fields in metadata");
        }
        let of = found["type"].as_str().unwrap_or_default();
        if !["string", "boolean", "integer"].contains(&of) {
            let detail = "must point to a field of type string, boolean or integer. Enum string fields and strings with \
                          formats are allowed.";
            report.invalid(&path, detail);
        }
        if !known.insert(names) {
            report.duplicate(&path);
        }
    }
    if known.len() > MOST_FIELDS && !may_be_many {
        report.too_many_of(fields, known.len(), MOST_FIELDS);
    }
}

/// The versions that had too many selectable fields before, and have the same ones now. An empty name is for fields that
/// all versions share.
pub(super) fn with_many_fields<'a>(new: &Place<'a>, old: &[Place<'a>]) -> HashSet<&'a str> {
    let is_same = |version: &Place<'_>| {
        let fields = version.at("selectableFields");
        old.iter().any(|old| {
            let before = old.at("selectableFields");
            let is_it = old.at("name").text() == version.at("name").text();
            is_it && before.len() > MOST_FIELDS && before.value == fields.value
        })
    };
    let versions = new.at("spec.versions");
    let same = versions.items().filter(is_same);
    let mut names: HashSet<&str> = same.map(|version| version.at("name").text()).collect();
    if versions.items().all(|version| is_same(&version)) {
        names.insert("");
    }
    names
}

/// What a version has of its own, or what all versions share.
pub(super) struct Parts<'a> {
    pub(super) schema: Place<'a>,
    pub(super) subresources: Place<'a>,
    pub(super) columns: Place<'a>,
    pub(super) fields: Place<'a>,
}

impl<'a> Parts<'a> {
    /// The parts that are the same in all versions. Upstream keeps them for the definition as a whole, and its errors say
    /// so.
    pub(super) fn shared(spec: &Place<'a>) -> Self {
        let versions: Vec<Place<'a>> = spec.at("versions").items().collect();
        let shared = |part: &str, name: &str| {
            let values: Vec<&'a Value> = versions.iter().map(|one| one.at(part).value).collect();
            let is_same = values.windows(2).all(|pair| pair[0] == pair[1]);
            Place {
                path: spec.at(name).path,
                value: values
                    .first()
                    .copied()
                    .filter(|_| is_same)
                    .unwrap_or(&Value::Null),
            }
        };
        Self {
            schema: shared("schema", "validation"),
            subresources: shared("subresources", "subresources"),
            columns: shared("additionalPrinterColumns", "additionalPrinterColumns"),
            fields: shared("selectableFields", "selectableFields"),
        }
    }

    /// The parts of a version that are not shared.
    pub(super) fn own(version: &Place<'a>, shared: &Self) -> Self {
        let own = |part: &str, shared: &Place<'_>| {
            let place = version.at(part);
            Place {
                value: if shared.is_there() {
                    &Value::Null
                } else {
                    place.value
                },
                path: place.path,
            }
        };
        Self {
            schema: own("schema", &shared.schema),
            subresources: own("subresources", &shared.subresources),
            columns: own("additionalPrinterColumns", &shared.columns),
            fields: own("selectableFields", &shared.fields),
        }
    }
}

/// Checks the fields that objects can be selected by. `name` is that of the version; empty for what all share.
pub(super) fn check_selection(
    parts: &Parts<'_>,
    name: &str,
    strictness: &Strictness<'_>,
    report: &mut Report,
) {
    let fields = &parts.fields;
    if fields.is_empty() {
        return;
    }
    let document = parts.schema.at("openAPIV3Schema");
    if !document.is_there() {
        let detail = match name {
            "" => "may only be set when validations.schema is included",
            _ => "may only be set when `version.schema.openAPIV3Schema` is not included",
        };
        return report.invalid_value(fields, json!(""), detail);
    }
    let may_be_many = strictness.many_fields.contains(name);
    check_fields(fields, document.value, may_be_many, report);
}
