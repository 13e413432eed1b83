//! The schema of a version as people wrote it. A thousand definitions are normal, many have a hundred kilobytes, and most are
//! never used. So the text is kept compressed, and is read when it is first needed.

use std::io::{Read as _, Write as _};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::json::Value;
use crate::scheme::schema::Schema;

/// A schema with its text, from which documents about the API and rules in CEL are made. Copies share both.
#[derive(Clone, Debug, Default)]
pub struct Document(Arc<(Box<[u8]>, OnceLock<Schema>)>);

impl Document {
    /// Keeps a document.
    #[must_use]
    pub fn of(document: &Value) -> Self {
        Self::of_text(&document.to_string())
    }

    pub(super) fn of_text(json: &str) -> Self {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
        let written = encoder.write_all(json.as_bytes());
        // Writing to memory cannot fail.
        let bytes = written.and_then(|()| encoder.finish()).unwrap_or_default();
        Self(Arc::new((bytes.into(), OnceLock::new())))
    }

    /// The document; null if there is none.
    #[must_use]
    pub fn read(&self) -> Value {
        let mut text = Vec::new();
        let read = DeflateDecoder::new(&*self.0.0).read_to_end(&mut text);
        read.ok()
            .and_then(|_| serde_json::from_slice(&text).ok())
            .unwrap_or_default()
    }
}

impl From<Schema> for Document {
    /// One without text.
    fn from(schema: Schema) -> Self {
        Self(Arc::new((Box::default(), schema.into())))
    }
}

impl Deref for Document {
    type Target = Schema;

    fn deref(&self) -> &Schema {
        self.0.1.get_or_init(|| super::schema(&self.read()))
    }
}

/// The JSON of a definition with a number in place of each schema, and the texts that these numbers stand for. That is
/// much quicker to read. What cannot be taken apart stays as it is.
pub fn without_schemas(json: &[u8]) -> (Vec<u8>, Vec<&str>) {
    #[derive(Deserialize)]
    struct Definition<'a> {
        #[serde(borrow)]
        spec: Spec<'a>,
    }
    #[derive(Deserialize)]
    struct Spec<'a> {
        #[serde(borrow)]
        versions: Vec<Version<'a>>,
    }
    #[derive(Deserialize)]
    struct Version<'a> {
        #[serde(borrow)]
        schema: Written<'a>,
    }
    #[derive(Deserialize)]
    struct Written<'a> {
        #[serde(borrow, rename = "openAPIV3Schema")]
        text: &'a RawValue,
    }
    let versions = serde_json::from_slice(json).map(|all: Definition<'_>| all.spec.versions);
    let texts: Vec<&str> = versions
        .iter()
        .flatten()
        .map(|version| version.schema.text.get())
        .collect();
    let (mut rest, mut done) = (Vec::new(), 0);
    for (number, text) in texts.iter().enumerate() {
        let begin = text.as_ptr().addr() - json.as_ptr().addr();
        rest.extend_from_slice(&json[done..begin]);
        rest.extend_from_slice(number.to_string().as_bytes());
        done = begin + text.len();
    }
    rest.extend_from_slice(&json[done..]);
    (rest, texts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn a_document_comes_back_as_it_was() {
        let document = json!({ "type": "object", "default": { "a": [1.5, null, "ä"] } });
        assert_eq!(Document::of(&document).read(), document);
        assert_eq!(Document::default().read(), Value::Null);
    }

    #[test]
    fn schemas_are_taken_out_of_a_definition() {
        let with = |one, other| {
            format!(
                r#"{{"spec":{{"versions":[{{"schema":{{"openAPIV3Schema":{one}}}}},{{"schema":{{"openAPIV3Schema": {other} }}}}]}}}}"#
            )
        };
        let texts = [r#"{"a":"}"}"#, "{ }"];
        assert_eq!(
            without_schemas(with(texts[0], texts[1]).as_bytes()),
            (with("0", "1").into(), texts.into())
        );
        assert_eq!(without_schemas(b"k8s\0"), (b"k8s\0".into(), Vec::new()));
    }
}
