//! The format of inputs, and the valid objects from which seeds are made.

use std::path::{Path, PathBuf};

use holdfast_machinery::conversion;
use holdfast_machinery::json::Value;
use holdfast_machinery::scheme::api_resource::{ApiResource, Scheme};
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode};
use holdfast_machinery::serializer::encode::protobuf::{Encoder, MessageType};
use holdfast_testkit::corruption::samples;

/// Builds an input for a harness.
pub(crate) fn input(harness: &str, payload: impl AsRef<[u8]>) -> Vec<u8> {
    [harness.as_bytes(), b"\n", payload.as_ref()].concat()
}

/// Splits off the first line.
pub(crate) fn split(input: &[u8]) -> (&[u8], &[u8]) {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    (parts.next().unwrap(), parts.next().unwrap_or_default())
}

/// Parses a JSON payload. A malformed one is null.
pub(crate) fn parse(payload: &[u8]) -> Value {
    serde_json::from_slice(payload).unwrap_or_default()
}

/// Resolves a path relative to the root of the repository.
pub(crate) fn path(relative: impl AsRef<Path>) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(relative)
}

pub(crate) fn read_yaml(file: impl AsRef<Path>) -> Value {
    let text = std::fs::read(path(file)).unwrap();
    decode(MediaType::Yaml, &text, Models::builtin(), None)
        .unwrap()
        .value
}

/// Returns an input for each file in `seeds/<harness>`.
pub(crate) fn from_directory(harness: &str) -> Vec<Vec<u8>> {
    samples(harness)
        .iter()
        .map(|sample| input(harness, sample))
        .collect()
}

/// Returns an input for each item of `seeds/<harness>.yaml`.
pub(crate) fn from_yaml(harness: &str) -> Vec<Vec<u8>> {
    let seeds = read_yaml(format!("jepsen/fuzz/seeds/{harness}.yaml"));
    seeds
        .items()
        .iter()
        .map(|seed| input(harness, seed.to_string()))
        .collect()
}

pub(crate) fn resource_of(object: &Value) -> Option<&'static ApiResource> {
    let text = object["apiVersion"].text();
    let (group, version) = text.rsplit_once('/').unwrap_or(("", text));
    Some(Scheme::builtin().find_kind(group, version, object["kind"].text())?)
}

pub(crate) fn to_protobuf(object: &Value) -> Option<Vec<u8>> {
    let message_type = MessageType::for_kind(object["apiVersion"].text(), object["kind"].text())?;
    let (json, mut out) = (object.to_string(), Vec::new());
    Encoder::default()
        .encode(message_type, json.as_bytes(), &mut out)
        .ok()?;
    Some(out)
}

/// Returns the objects of the differential tests in every version, each with the bodies for its subresources.
pub(crate) fn objects() -> Vec<(&'static ApiResource, Value, Value)> {
    let directory = path("server/tests/api/differential/mutation/seeds");
    let mut objects = Vec::new();
    for file in std::fs::read_dir(directory).unwrap() {
        for seed in read_yaml(file.unwrap().path()).items() {
            let original = resource_of(&seed["object"]).unwrap();
            for resource in Scheme::builtin()
                .all()
                .iter()
                .filter(|other| other.kind == original.kind)
            {
                let mut object = seed["object"].clone();
                conversion::to_storage_version(original, &mut object);
                conversion::to_served_version(resource, &mut object);
                objects.push((&**resource, object, seed["subresources"].clone()));
            }
        }
    }
    objects
}
