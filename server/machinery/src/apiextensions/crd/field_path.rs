//! Resolves simple JSON paths, such as `.spec.color` and `.spec['color']`, against a schema.

use crate::json::Value;

/// The segments of a path, and the schema of the field.
type Found<'a> = (Vec<String>, &'a Value);

/// Resolves a path. The error messages are upstream's.
pub(crate) fn find<'a>(
    schema: &'a Value,
    path: &str,
    has_brackets: bool,
) -> Result<Found<'a>, String> {
    let mut found = (Vec::new(), schema);
    let mut tokens = Tokens { rest: path };
    while let Some(token) = tokens.next() {
        let mut next = || tokens.next().ok_or("unexpected end of JSON path");
        match token {
            "[" if !has_brackets => return Err("array notation is not allowed".to_owned()),
            "[" => {
                let quoted = next()?;
                let inner = quoted.strip_prefix('\'');
                let name = inner.and_then(|inner| inner.strip_suffix('\''));
                let name =
                    name.ok_or_else(|| format!("expected single quoted string but got {quoted}"))?;
                step(&mut found, &name.replace("\\'", "'").replace("\\\\", "\\"))?;
                let end = next()?;
                if end != "]" {
                    return Err(format!("expected ] but got {end}"));
                }
            }
            "." => step(&mut found, next()?)?,
            _ => return Err(format!("expected [ or . but got: {token}")),
        }
    }
    Ok(found)
}

fn step(found: &mut Found<'_>, name: &str) -> Result<(), String> {
    let schema = found.1;
    let below = match (
        schema["properties"].as_object(),
        &schema["additionalProperties"],
    ) {
        (Some(properties), _) if !properties.is_empty() => properties.get(name),
        (_, Value::Null) => None,
        (_, others) => Some(others),
    };
    found.1 = below.ok_or("does not refer to a valid field")?;
    found.0.push(name.to_owned());
    Ok(())
}

/// Splits a path at `.`, `[` and `]`, which are tokens themselves. A quoted string is a single token.
struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let length = match self.rest.chars().next()? {
            '.' | '[' | ']' => 1,
            '\'' => self.quoted(),
            _ => self.rest.find(['.', '[', ']']).unwrap_or(self.rest.len()),
        };
        let (token, rest) = self.rest.split_at(length);
        self.rest = rest;
        Some(token)
    }
}

impl Tokens<'_> {
    fn quoted(&self) -> usize {
        let bytes = self.rest.as_bytes();
        let is_end =
            |field_path: &usize| bytes[*field_path] == b'\'' && bytes[*field_path - 1] != b'\\';
        let end = (1..bytes.len()).find(is_end);
        end.map_or(bytes.len(), |end| end + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn only_fields_of_the_schema_are_found() {
        let schema = json!({ "properties": {
            "a": { "properties": { "b.c": { "type": "string" }, "d": { "type": "integer" } } },
            "m": { "additionalProperties": { "type": "boolean" } },
        } });
        let find = |path, has_brackets| {
            let found = find(&schema, path, has_brackets);
            found.map(|(names, schema)| (names.join("/"), schema["type"].as_str().unwrap_or("")))
        };
        assert_eq!(find(".a.d", false), Ok(("a/d".to_owned(), "integer")));
        assert_eq!(find(".a['b.c']", true), Ok(("a/b.c".to_owned(), "string")));
        assert_eq!(find(".m.x", false), Ok(("m/x".to_owned(), "boolean")));
        for (path, expected) in [
            (".a.x", "does not refer to a valid field"),
            (".a.d.x", "does not refer to a valid field"),
            ("a", "expected [ or . but got: a"),
            (".a.", "unexpected end of JSON path"),
            (".a[d]", "expected single quoted string but got d"),
            (".a['d'", "unexpected end of JSON path"),
            (".a['d'.", "expected ] but got ."),
        ] {
            assert_eq!(find(path, true), Err(expected.to_owned()), "{path}");
        }
        let rejected = find(".a['d']", false);
        assert_eq!(rejected, Err("array notation is not allowed".to_owned()));
    }
}
