//! Lazily parsed schemas. Clusters commonly have a thousand CRDs, many of them 100 kB, and most are never used. So the
//! JSON is kept compressed and parsed on first use.

use std::io::{Read as _, Write as _};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::Schema;
use crate::json::Value;

/// A structural schema with its source JSON, from which OpenAPI documents and CEL rules are built. Clones share both.
#[derive(Clone, Debug, Default)]
pub struct LazySchema(Arc<(Box<[u8]>, OnceLock<Schema>)>);

impl LazySchema {
    /// Compresses an OpenAPI schema.
    #[must_use]
    pub fn new(document: &Value) -> Self {
        Self::from_json(&document.to_string())
    }

    pub(crate) fn from_json(json: &str) -> Self {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
        let written = encoder.write_all(json.as_bytes());
        // Writing to memory cannot fail.
        let bytes = written.and_then(|()| encoder.finish()).unwrap_or_default();
        Self(Arc::new((bytes.into(), OnceLock::new())))
    }

    /// Decompresses and returns the source JSON, or null if there is none.
    #[must_use]
    pub fn to_value(&self) -> Value {
        let mut raw = Vec::new();
        let read = DeflateDecoder::new(&*self.0.0).read_to_end(&mut raw);
        read.ok()
            .and_then(|_| serde_json::from_slice(&raw).ok())
            .unwrap_or_default()
    }
}

impl From<Schema> for LazySchema {
    /// Wraps a parsed schema that has no source JSON.
    fn from(schema: Schema) -> Self {
        Self(Arc::new((Box::default(), schema.into())))
    }
}

impl Deref for LazySchema {
    type Target = Schema;

    fn deref(&self) -> &Schema {
        self.0
            .1
            .get_or_init(|| super::structural::parse_structural(&self.to_value()))
    }
}

/// Replaces each schema in the JSON of a CRD with an index. Returns the remaining JSON, which is much faster to parse,
/// and the extracted schemas. Input that cannot be parsed is returned unchanged.
pub fn extract_schemas(json: &[u8]) -> (Vec<u8>, Vec<&str>) {
    #[derive(Deserialize)]
    struct Crd<'a> {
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
        schema: Validation<'a>,
    }
    #[derive(Deserialize)]
    struct Validation<'a> {
        #[serde(borrow, rename = "openAPIV3Schema")]
        raw: &'a RawValue,
    }
    let versions = serde_json::from_slice(json).map(|all: Crd<'_>| all.spec.versions);
    let schemas: Vec<&str> = versions
        .iter()
        .flatten()
        .map(|version| version.schema.raw.get())
        .collect();
    let (mut rest, mut copied) = (Vec::new(), 0);
    for (index, raw) in schemas.iter().enumerate() {
        let begin = raw.as_ptr().addr() - json.as_ptr().addr();
        rest.extend_from_slice(&json[copied..begin]);
        rest.extend_from_slice(index.to_string().as_bytes());
        copied = begin + raw.len();
    }
    rest.extend_from_slice(&json[copied..]);
    (rest, schemas)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[test]
    fn source_json_round_trips() {
        let document = json!({ "type": "object", "default": { "a": [1.5, null, "ä"] } });
        assert_eq!(LazySchema::new(&document).to_value(), document);
        assert_eq!(LazySchema::default().to_value(), Value::Null);
    }

    #[test]
    fn schemas_are_extracted_from_a_crd() {
        let with = |first, second| {
            format!(
                r#"{{"spec":{{"versions":[{{"schema":{{"openAPIV3Schema":{first}}}}},{{"schema":{{"openAPIV3Schema": {second} }}}}]}}}}"#
            )
        };
        let schemas = [r#"{"a":"}"}"#, "{ }"];
        assert_eq!(
            extract_schemas(with(schemas[0], schemas[1]).as_bytes()),
            (with("0", "1").into(), schemas.into())
        );
        assert_eq!(extract_schemas(b"k8s\0"), (b"k8s\0".into(), Vec::new()));
    }
}
