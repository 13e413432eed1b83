//! A cursor into an OpenAPI schema that tracks its field path for errors.

use crate::json::Value;
use crate::validation::Field;

static NULL: Value = Value::Null;

/// The maximum length of a field path in an error. Property names can be as long as the request.
const MAX_PATH_LEN: usize = 4000;

/// A node of a schema. A large CRD has tens of thousands, so the path is only formatted for errors.
///
/// Recursion over schemas is safe, because [`crate::serializer::decode`] limits their depth.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) value: &'a Value,
    parent: Option<&'a Node<'a>>,
    segment: Segment<'a>,
}

#[derive(Clone, Copy)]
enum Segment<'a> {
    Keyword(&'a str),
    Key(&'a str),
    Index(usize),
}

impl<'a> Node<'a> {
    /// Creates the root node of the schema at `path`.
    pub(super) fn new(path: &'a str, value: &'a Value) -> Self {
        Self {
            value,
            parent: None,
            segment: Segment::Keyword(path),
        }
    }

    fn child<'b>(&'b self, value: Option<&'b Value>, segment: Segment<'b>) -> Node<'b> {
        Node {
            value: value.unwrap_or(&NULL),
            parent: Some(self),
            segment,
        }
    }

    /// Returns the child under a keyword, such as `items`.
    pub(super) fn at<'b>(&'b self, keyword: &'b str) -> Node<'b> {
        self.child(self.value.get(keyword), Segment::Keyword(keyword))
    }

    /// Returns an entry of a map, such as `properties`.
    pub(super) fn key<'b>(&'b self, key: &'b str) -> Node<'b> {
        self.child(self.value.get(key), Segment::Key(key))
    }

    /// Returns an item of a list, such as `allOf`.
    pub(super) fn item(&self, index: usize) -> Node<'_> {
        self.child(self.value.item(index), Segment::Index(index))
    }

    /// Returns the items of a list.
    pub(super) fn items(&self) -> impl Iterator<Item = Node<'_>> {
        let count = self.value.as_array().map_or(0, Vec::len);
        (0..count).map(move |index| self.item(index))
    }

    /// Returns the entries of a map with their keys.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&str, Node<'_>)> {
        let entries = self.value.as_object().into_iter().flatten();
        entries.map(move |(key, value)| (key.as_str(), self.child(Some(value), Segment::Key(key))))
    }

    /// Returns the string value of a keyword, or `""`.
    pub(super) fn str_value(&self, keyword: &str) -> &'a str {
        self.get(keyword).as_str().unwrap_or_default()
    }

    /// Returns whether a keyword is `true`.
    pub(super) fn is_true(&self, keyword: &str) -> bool {
        self.get(keyword).as_bool() == Some(true)
    }

    /// Returns whether a keyword is set.
    pub(super) fn has(&self, keyword: &str) -> bool {
        !self.get(keyword).is_null()
    }

    /// Returns whether a keyword is set and not empty.
    pub(super) fn has_non_empty(&self, keyword: &str) -> bool {
        match self.get(keyword) {
            Value::Null => false,
            Value::Array(items) => !items.is_empty(),
            Value::Object(entries) => !entries.is_empty(),
            Value::String(str_value) => !str_value.is_empty(),
            _ => true,
        }
    }

    /// Returns the value of a keyword, or null.
    pub(super) fn get(&self, keyword: &str) -> &'a Value {
        self.value.get(keyword).unwrap_or(&NULL)
    }

    /// Returns whether this node exists.
    pub(super) fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    /// Formats the field path.
    pub(super) fn path(&self) -> String {
        let mut segments = Vec::new();
        let mut node = Some(self);
        while let Some(item) = node {
            segments.push(item.segment);
            node = item.parent;
        }
        let mut path = String::new();
        for segment in segments.into_iter().rev() {
            match segment {
                Segment::Keyword(keyword) if path.is_empty() => path.push_str(keyword),
                Segment::Keyword(keyword) => path.extend([".", keyword]),
                Segment::Key(key) => path.extend(["[", key, "]"]),
                Segment::Index(index) => path.push_str(&format!("[{index}]")),
            }
            if path.len() > MAX_PATH_LEN {
                let end = (0..=MAX_PATH_LEN)
                    .rev()
                    .find(|end| path.is_char_boundary(*end));
                path.truncate(end.unwrap_or(0));
                return path + "…";
            }
        }
        path
    }

    /// Converts the node to a [`Field`], for reporting an error.
    pub(super) fn field_path(&self) -> Field<'a> {
        Field {
            path: self.path(),
            value: self.value,
        }
    }
}

/// Visits a schema and all of its subschemas, including those of value validations, until the callback returns `Some`.
pub(super) fn find<T>(
    schema: &Value,
    mut predicate: impl FnMut(&Node<'_>) -> Option<T>,
) -> Option<T> {
    let mut stack = vec![schema];
    while let Some(value) = stack.pop() {
        if !value.is_object() {
            continue;
        }
        let node = Node::new("", value);
        if let Some(found) = predicate(&node) {
            return Some(found);
        }
        for keyword in ["not", "additionalProperties", "additionalItems"] {
            stack.push(node.get(keyword));
        }
        for keyword in ["allOf", "anyOf", "oneOf", "items"] {
            stack.extend(node.get(keyword).as_array().into_iter().flatten());
        }
        for keyword in [
            "properties",
            "patternProperties",
            "definitions",
            "dependencies",
        ] {
            let entries = node.get(keyword).as_object().into_iter();
            stack.extend(entries.flat_map(|map| map.values()));
        }
        stack.push(node.get("items"));
    }
    None
}

/// Returns whether a schema or any of its subschemas matches a predicate.
pub(super) fn any(schema: &Value, predicate: impl Fn(&Node<'_>) -> bool) -> bool {
    find(schema, |node| predicate(node).then_some(())).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn node_tracks_its_path() {
        let schema = json!({ "properties": { "a.b": { "allOf": [{ "type": "x" }] } } });
        let root = Node::new("spec.validation", &schema);
        let properties = root.at("properties");
        let (name, property) = properties.entries().next().unwrap();
        assert_eq!(name, "a.b");
        let all = property.at("allOf");
        let first = all.item(0);
        assert_eq!(first.str_value("type"), "x");
        assert_eq!(
            first.at("type").path(),
            "spec.validation.properties[a.b].allOf[0].type"
        );
        let long = "ä".repeat(MAX_PATH_LEN);
        assert!(root.key(&long).path().len() < MAX_PATH_LEN + 4);
    }
}
