//! Writes small values as YAML, for the parts of a binary document that are text.

use std::fmt::Write as _;

use crate::json::Value;

/// Words that are not text in YAML.
const WORDS: [&str; 4] = ["true", "false", "null", "~"];

/// What text without quotes may not begin with.
const MARKS: [&str; 17] = [
    ",", "[", "]", "{", "}", "#", "&", "*", "!", "|", ">", "'", "\"", "%", "@", "`", " ",
];

/// The value in the form of Go's library: blocks, with quotes only where they are needed.
pub(super) fn write(value: &Value) -> String {
    let mut out = String::new();
    block(value, 0, &mut out);
    out
}

/// Writes a value, each line but the first with an indent. Values are as deep as the documents that they are from.
fn block(value: &Value, indent: usize, out: &mut String) {
    let start = " ".repeat(indent);
    match value {
        Value::Array(items) if !items.is_empty() => {
            for (number, item) in items.iter().enumerate() {
                out.push_str(if number > 0 { &start } else { "" });
                out.push_str("- ");
                block(item, indent + 2, out);
            }
        }
        Value::Object(fields) if !fields.is_empty() => {
            for (number, (name, value)) in fields.iter().enumerate() {
                out.push_str(if number > 0 { &start } else { "" });
                out.push_str(&text(name));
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
            out.push_str(&text(value));
            out.push('\n');
        }
        value => {
            let _ = writeln!(out, "{value}");
        }
    }
}

/// Text, with quotes if it would be something else without them.
fn text(text: &str) -> String {
    let is_word = WORDS.iter().any(|word| text.eq_ignore_ascii_case(word));
    let is_number = text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first))
        && text
            .chars()
            .all(|one| one.is_ascii_digit() || "+-._:eTZxo ".contains(one));
    let has_controls = text.chars().any(char::is_control);
    if text.is_empty() || is_word || is_number || has_controls {
        return Value::from(text).to_string();
    }
    let is_marked = MARKS.iter().any(|mark| text.starts_with(mark));
    let is_item = text.starts_with("- ") || text.starts_with("? ") || text == "-" || text == "?";
    let is_entry = text.starts_with(':') || text.contains(": ") || text.ends_with(':');
    if !(is_marked || is_item || is_entry || text.contains(" #") || text.ends_with(' ')) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn values_are_written_as_gos_library_does() {
        for (value, written) in [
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
            assert_eq!(write(&value), written);
        }
    }
}
