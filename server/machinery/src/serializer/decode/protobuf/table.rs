//! Maps Kubernetes' protobuf messages to JSON, using `data/protobuf.txt`, which `import protobuf` generates.
//!
//! A `package` line applies to the lines after it. A `message` line is followed by one line per field: field number,
//! JSON name, cardinality, type, and the Go type name if it differs. An `items` line declares a message that is a list
//! in JSON.

use crate::budget::Lazy;
use std::collections::HashMap;

const TABLE: &str = include_str!("../../../../data/protobuf.txt");

/// All messages.
#[derive(Debug, Default)]
pub(crate) struct Table {
    indices: HashMap<String, usize>,
    messages: Vec<Message>,
}

/// A message type, with its OpenAPI schema name.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) name: String,
    pub(crate) json_form: JsonForm,
    /// Sorted by number.
    fields: Vec<Field>,
}

/// The JSON representation of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonForm {
    /// An object of its fields.
    Object,
    /// The list in its only field.
    Items,
    Time,
    MicroTime,
    Quantity,
    IntOrString,
    /// The raw JSON in its only field.
    Raw,
    /// A schema or its alternative, as in `JSONSchemaPropsOrBool`.
    SchemaOr,
}

#[derive(Debug)]
pub(crate) struct Field {
    pub(crate) number: u32,
    pub(crate) name: &'static str,
    pub(crate) cardinality: Cardinality,
    pub(crate) ty: Type,
    /// The Go type name.
    go_type: Option<&'static str>,
}

/// The cardinality and presence semantics of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cardinality {
    /// Encoded only if set, so zero is a meaningful value.
    Pointer,
    /// Always encoded, so zero means unset.
    Value,
    /// Always encoded, and always present in JSON.
    Always,
    /// A repeated field.
    List,
    /// A map field.
    Map,
    /// An embedded struct, whose fields JSON flattens into the outer object.
    Inline,
}

/// The type of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Boolean,
    Integer {
        is_int64: bool,
    },
    Number,
    Text,
    Bytes,
    /// A message, by its table index.
    Message(usize),
}

impl Table {
    /// The table that ships with the binary.
    pub(crate) fn builtin() -> &'static Self {
        static BUILTIN: Lazy<Table> = Lazy::new(|| Table::parse(TABLE));
        &BUILTIN
    }

    /// Parses the table. Malformed lines are skipped; a test checks that there are none.
    fn parse(text: &'static str) -> Self {
        let mut table = Self::default();
        let mut package = "";
        let mut index = 0;
        for line in text.lines() {
            let words: Vec<&'static str> = line.split(' ').collect();
            match words[..] {
                ["package", name] => package = name,
                ["message", name] => index = table.index(package, name),
                ["items", name] => {
                    index = table.index(package, name);
                    table.messages[index].json_form = JsonForm::Items;
                    let items = Field {
                        number: 1,
                        name: "items",
                        cardinality: Cardinality::List,
                        ty: Type::Text,
                        go_type: None,
                    };
                    table.messages[index].fields.push(items);
                }
                [number, name, cardinality, ty, ..] => {
                    let (Ok(number), Some(cardinality)) =
                        (number.parse(), parse_cardinality(cardinality))
                    else {
                        continue;
                    };
                    let field = Field {
                        number,
                        name,
                        cardinality,
                        ty: table.type_of(package, ty),
                        go_type: words.get(4).copied(),
                    };
                    table.messages[index].fields.push(field);
                }
                _ => {}
            }
        }
        for message in &mut table.messages {
            message.fields.sort_by_key(|field| field.number);
        }
        table
    }

    /// Returns the index of a message, adding it if necessary.
    fn index(&mut self, package: &str, name: &str) -> usize {
        let name = match name.contains('.') {
            true => name.to_owned(),
            false => format!("{package}.{name}"),
        };
        if let Some(index) = self.indices.get(&name) {
            return *index;
        }
        let json_form = match name.rsplit('.').next() {
            Some("Time") => JsonForm::Time,
            Some("MicroTime") => JsonForm::MicroTime,
            Some("Quantity") => JsonForm::Quantity,
            Some("IntOrString") => JsonForm::IntOrString,
            Some("RawExtension" | "FieldsV1" | "JSON") => JsonForm::Raw,
            Some(
                "JSONSchemaPropsOrArray" | "JSONSchemaPropsOrBool" | "JSONSchemaPropsOrStringArray",
            ) => JsonForm::SchemaOr,
            _ => JsonForm::Object,
        };
        self.messages.push(Message {
            name: name.clone(),
            json_form,
            fields: Vec::new(),
        });
        self.indices.insert(name, self.messages.len() - 1);
        self.messages.len() - 1
    }

    fn type_of(&mut self, package: &str, name: &str) -> Type {
        match name {
            "bool" => Type::Boolean,
            "int32" => Type::Integer { is_int64: false },
            "int64" => Type::Integer { is_int64: true },
            "float64" => Type::Number,
            "string" => Type::Text,
            "bytes" => Type::Bytes,
            message => Type::Message(self.index(package, message)),
        }
    }

    /// Returns the index of the message with this schema name.
    pub(crate) fn named(&self, name: &str) -> Option<usize> {
        self.indices.get(name).copied()
    }

    pub(crate) fn message(&self, index: usize) -> &Message {
        &self.messages[index]
    }

    /// Returns the number of messages.
    pub(crate) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Returns the embedded Go structs that contain a field, outermost first. Empty for a direct field.
    pub(crate) fn embedding(&self, message: &str, field: &str) -> Vec<&str> {
        let index = self.named(message);
        index
            .and_then(|index| self.path(index, field))
            .map(|(path, _)| path)
            .unwrap_or_default()
    }

    /// Returns the Go type name of a field if it is a named type.
    pub(crate) fn go_type(&self, message: &str, field: &str) -> Option<&'static str> {
        let (_, field) = self.path(self.named(message)?, field)?;
        field.go_type
    }

    /// Finds a field, also in embedded structs. No struct is embedded in itself.
    fn path(&self, index: usize, name: &str) -> Option<(Vec<&str>, &Field)> {
        let fields = &self.messages[index].fields;
        if let Some(direct) = fields
            .iter()
            .find(|field| field.name == name && field.cardinality != Cardinality::Inline)
        {
            return Some((Vec::new(), direct));
        }
        fields.iter().find_map(|field| {
            let (Cardinality::Inline, Type::Message(inner)) = (field.cardinality, field.ty) else {
                return None;
            };
            let (mut path, found) = self.path(inner, name)?;
            path.insert(0, self.messages[inner].name.rsplit('.').next()?);
            Some((path, found))
        })
    }
}

impl Message {
    /// Returns all fields, sorted by number.
    pub(crate) fn fields(&self) -> &[Field] {
        &self.fields
    }

    /// Looks up a field by number.
    pub(crate) fn field(&self, number: u32) -> Option<&Field> {
        let index = self
            .fields
            .binary_search_by_key(&number, |field| field.number);
        index.ok().map(|index| &self.fields[index])
    }
}

fn parse_cardinality(word: &str) -> Option<Cardinality> {
    Some(match word {
        "pointer" => Cardinality::Pointer,
        "value" => Cardinality::Value,
        "always" => Cardinality::Always,
        "list" => Cardinality::List,
        "map" => Cardinality::Map,
        "inline" => Cardinality::Inline,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheme::schema::{Models, documents};

    /// Returns the JSON names of all fields of a message.
    fn names(table: &Table, index: usize) -> Vec<&'static str> {
        let fields = table.messages[index].fields.iter();
        let mut names: Vec<&str> = fields
            .flat_map(|field| match (field.cardinality, field.ty) {
                (Cardinality::Inline, Type::Message(inner)) => names(table, inner),
                _ => vec![field.name],
            })
            .collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn every_schema_definition_has_a_message_with_the_same_fields() {
        let table = Table::builtin();
        let documents = documents();
        for (definition, document) in &documents {
            let Some(index) = table.named(definition) else {
                // In Go, and thus in the table, this is an alias of the v1 type.
                assert_eq!(
                    definition,
                    "io.k8s.api.admissionregistration.v1alpha1.MatchCondition"
                );
                continue;
            };
            // The response of `/version` is never sent as protobuf.
            if table.message(index).json_form != JsonForm::Object
                || definition.ends_with("version.Info")
            {
                continue;
            }
            let schema_fields = document["properties"].as_object();
            let schema_fields = schema_fields.into_iter().flat_map(|fields| fields.keys());
            let mut names = names(table, index);
            // These two are in the envelope.
            let expected: Vec<&str> = schema_fields
                .map(|name| name.as_str())
                .filter(|name| !matches!(*name, "apiVersion" | "kind") || names.contains(name))
                .collect();
            names.retain(|name| expected.contains(name) || !matches!(*name, "apiVersion" | "kind"));
            assert_eq!(names, expected, "{definition}");
        }
    }

    #[test]
    fn every_line_of_the_table_is_parsed() {
        let lines = TABLE
            .lines()
            .filter(|line| line.starts_with(|first: char| first.is_ascii_digit()));
        let table = Table::builtin();
        let items = table
            .messages
            .iter()
            .filter(|message| message.json_form == JsonForm::Items);
        let fields: usize = table
            .messages
            .iter()
            .map(|message| message.fields.len())
            .sum();
        assert_eq!(lines.count(), fields - items.count());
        for message in &table.messages {
            let numbers = message.fields.windows(2);
            assert!(
                numbers.clone().all(|pair| pair[0].number < pair[1].number),
                "{}",
                message.name
            );
            let is_empty = message.fields.is_empty() && message.json_form == JsonForm::Object;
            let is_known = Models::builtin().by_name(&message.name).is_some();
            assert!(
                !is_empty || is_known,
                "{} is referenced but not declared",
                message.name
            );
        }
    }
}
