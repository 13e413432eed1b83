//! A minimal YAML writer for the values that are embedded in the protobuf document.

use std::fmt::Write as _;

use crate::json::Value;

/// Plain scalars that YAML does not parse as strings.
const RESERVED: [&str; 4] = ["true", "false", "null", "~"];

/// Characters that may not start a plain scalar.
const INDICATORS: [&str; 17] = [
    ",", "[", "]", "{", "}", "#", "&", "*", "!", "|", ">", "'", "\"", "%", "@", "`", " ",
];

/// Formats a value like go-yaml: block style, quoted only where necessary.
pub(super) fn write(value: &Value) -> String {
    let mut out = String::new();
    block(value, 0, &mut out);
    out
}

/// Writes a value, indenting all lines but the first. Recursion is bounded by the depth of the source document.
fn block(value: &Value, indent: usize, out: &mut String) {
    let start = " ".repeat(indent);
    match value {
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index > 0 { &start } else { "" });
                out.push_str("- ");
                block(item, indent + 2, out);
            }
        }
        Value::Object(fields) if !fields.is_empty() => {
            for (index, (name, value)) in fields.iter().enumerate() {
                out.push_str(if index > 0 { &start } else { "" });
                out.push_str(&scalar(name));
                out.push(':');
                let is_block = match value {
                    Value::Array(items) => !items.is_empty(),
                    Value::Object(fields) => !fields.is_empty(),
                    _ => false,
                };
                if is_block {
                    let indent = (indent + 4) / 4 * 4;
                    let _ = write!(out, "\n{}", " ".repeat(indent));
                    block(value, indent, out);
                } else {
                    out.push(' ');
                    block(value, indent, out);
                }
            }
        }
        Value::String(value) => {
            out.push_str(&scalar(value));
            out.push('\n');
        }
        value => {
            let _ = writeln!(out, "{value}");
        }
    }
}

/// Formats a string, with quotes if it would otherwise parse as something else.
fn scalar(string: &str) -> String {
    let is_reserved = RESERVED
        .iter()
        .any(|word| string.eq_ignore_ascii_case(word));
    let is_number = string
        .starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first))
        && string
            .chars()
            .all(|one| one.is_ascii_digit() || "+-._:eTZxo ".contains(one));
    let has_controls = string.chars().any(char::is_control);
    if string.is_empty() || is_reserved || is_number || has_controls {
        return Value::from(string).to_string();
    }
    let has_indicator = INDICATORS
        .iter()
        .any(|indicator| string.starts_with(indicator));
    let is_item =
        string.starts_with("- ") || string.starts_with("? ") || string == "-" || string == "?";
    let is_entry = string.starts_with(':') || string.contains(": ") || string.ends_with(':');
    if !(has_indicator || is_item || is_entry || string.contains(" #") || string.ends_with(' ')) {
        return string.to_owned();
    }
    format!("'{}'", string.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn values_are_written_as_gos_library_does() {
        for (value, expected) in [
            (json!("merge,retainKeys"), "merge,retainKeys\n"),
            (json!(""), "\"\"\n"),
            (json!("*"), "'*'\n"),
            (json!("true"), "\"true\"\n"),
            (json!("1.5"), "\"1.5\"\n"),
            (json!("1.5a"), "1.5a\n"),
            (json!("it's"), "it's\n"),
            (json!("a: b"), "'a: b'\n"),
            (json!("a:"), "'a:'\n"),
            (json!("a #b"), "'a #b'\n"),
            (json!("- a"), "'- a'\n"),
            (json!("-a"), "-a\n"),
            (json!("=a"), "=a\n"),
            (json!("!a"), "'!a'\n"),
            (
                json!("self.x == 'a' || has(b)"),
                "self.x == 'a' || has(b)\n",
            ),
            (json!(true), "true\n"),
            (json!(7), "7\n"),
            (json!({}), "{}\n"),
            (json!([]), "[]\n"),
            (json!(["a", "b"]), "- a\n- b\n"),
            (
                json!([{"a": "b", "c": {"d": ["e"], "f": []}}, {"g": 1}]),
                "- a: b\n  c:\n    d:\n        - e\n    f: []\n- g: 1\n",
            ),
        ] {
            assert_eq!(write(&value), expected);
        }
    }
}
