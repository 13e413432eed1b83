//! A part of a schema and where it is: what the rules for schemas read, and what their errors name.

use crate::json::Value;
use crate::validation::Place;

static NOTHING: Value = Value::Null;

/// The longest name of a place in an error. Names of properties may be as long as a request.
const LONGEST: usize = 4000;

/// A part of a schema. A large definition has ten thousands of them, so where it is becomes text only for errors.
///
/// Schemas are walked by recursion: they are no deeper than what [`crate::serializer::decode`] accepts.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    pub(super) value: &'a Value,
    above: Option<&'a Node<'a>>,
    part: Part<'a>,
}

#[derive(Clone, Copy)]
enum Part<'a> {
    Word(&'a str),
    Key(&'a str),
    Index(usize),
}

impl<'a> Node<'a> {
    /// A whole schema at a place.
    pub(super) fn new(path: &'a str, value: &'a Value) -> Self {
        Self {
            value,
            above: None,
            part: Part::Word(path),
        }
    }

    fn below<'b>(&'b self, value: Option<&'b Value>, part: Part<'b>) -> Node<'b> {
        Node {
            value: value.unwrap_or(&NOTHING),
            above: Some(self),
            part,
        }
    }

    /// What a word of the schema says, such as `items`.
    pub(super) fn at<'b>(&'b self, word: &'b str) -> Node<'b> {
        self.below(self.value.get(word), Part::Word(word))
    }

    /// An entry of a map, such as one of `properties`.
    pub(super) fn key<'b>(&'b self, key: &'b str) -> Node<'b> {
        self.below(self.value.get(key), Part::Key(key))
    }

    /// An item of a list, such as one of `allOf`.
    pub(super) fn item(&self, index: usize) -> Node<'_> {
        self.below(self.value.item(index), Part::Index(index))
    }

    /// All items of a list.
    pub(super) fn items(&self) -> impl Iterator<Item = Node<'_>> {
        let count = self.value.as_array().map_or(0, Vec::len);
        (0..count).map(move |index| self.item(index))
    }

    /// All entries of a map, with their names.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&str, Node<'_>)> {
        let entries = self.value.as_object().into_iter().flatten();
        entries.map(move |(key, value)| (key.as_str(), self.below(Some(value), Part::Key(key))))
    }

    /// The text that a word has; empty if there is none.
    pub(super) fn text(&self, word: &str) -> &'a str {
        self.get(word).as_str().unwrap_or_default()
    }

    /// Whether a word is there and `true`.
    pub(super) fn is_true(&self, word: &str) -> bool {
        self.get(word).as_bool() == Some(true)
    }

    /// Whether a word is there.
    pub(super) fn has(&self, word: &str) -> bool {
        !self.get(word).is_null()
    }

    /// Whether a word is there and has something in it.
    pub(super) fn has_some(&self, word: &str) -> bool {
        match self.get(word) {
            Value::Null => false,
            Value::Array(items) => !items.is_empty(),
            Value::Object(entries) => !entries.is_empty(),
            Value::String(text) => !text.is_empty(),
            _ => true,
        }
    }

    /// The value of a word; null if it is not there.
    pub(super) fn get(&self, word: &str) -> &'a Value {
        self.value.get(word).unwrap_or(&NOTHING)
    }

    /// Whether there is anything here.
    pub(super) fn is_there(&self) -> bool {
        !self.value.is_null()
    }

    /// Where it is.
    pub(super) fn path(&self) -> String {
        let mut parts = Vec::new();
        let mut node = Some(self);
        while let Some(one) = node {
            parts.push(one.part);
            node = one.above;
        }
        let mut path = String::new();
        for part in parts.into_iter().rev() {
            match part {
                Part::Word(word) if path.is_empty() => path.push_str(word),
                Part::Word(word) => path.extend([".", word]),
                Part::Key(key) => path.extend(["[", key, "]"]),
                Part::Index(index) => path.push_str(&format!("[{index}]")),
            }
            if path.len() > LONGEST {
                let end = (0..=LONGEST).rev().find(|end| path.is_char_boundary(*end));
                path.truncate(end.unwrap_or(0));
                return path + "…";
            }
        }
        path
    }

    /// The same for reports.
    pub(super) fn place(&self) -> Place<'a> {
        Place {
            path: self.path(),
            value: self.value,
        }
    }
}

/// Looks at a schema and all schemas in it, also those that only restrict values, until it finds something.
pub(super) fn find<T>(schema: &Value, mut wanted: impl FnMut(&Node<'_>) -> Option<T>) -> Option<T> {
    let mut open = vec![schema];
    while let Some(value) = open.pop() {
        if !value.is_object() {
            continue;
        }
        let node = Node::new("", value);
        if let Some(found) = wanted(&node) {
            return Some(found);
        }
        for word in ["not", "additionalProperties", "additionalItems"] {
            open.push(node.get(word));
        }
        for word in ["allOf", "anyOf", "oneOf", "items"] {
            open.extend(node.get(word).as_array().into_iter().flatten());
        }
        for word in [
            "properties",
            "patternProperties",
            "definitions",
            "dependencies",
        ] {
            let entries = node.get(word).as_object().into_iter();
            open.extend(entries.flat_map(|map| map.values()));
        }
        open.push(node.get("items"));
    }
    None
}

/// Whether a schema, or one in it, has some property.
pub(super) fn any(schema: &Value, wanted: impl Fn(&Node<'_>) -> bool) -> bool {
    find(schema, |node| wanted(node).then_some(())).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn a_node_knows_where_it_is() {
        let schema = json!({ "properties": { "a.b": { "allOf": [{ "type": "x" }] } } });
        let whole = Node::new("spec.validation", &schema);
        let properties = whole.at("properties");
        let (name, property) = properties.entries().next().unwrap();
        assert_eq!(name, "a.b");
        let all = property.at("allOf");
        let first = all.item(0);
        assert_eq!(first.text("type"), "x");
        assert_eq!(
            first.at("type").path(),
            "spec.validation.properties[a.b].allOf[0].type"
        );
        let long = "ä".repeat(LONGEST);
        assert!(whole.key(&long).path().len() < LONGEST + 4);
    }
}
