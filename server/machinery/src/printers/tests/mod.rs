//! Compares the cells of typical objects with those from kube-apiserver 1.37.

mod cluster;
mod custom;
mod networking;
mod pods;
mod storage;
mod workloads;

use super::layout::LAYOUTS;
use super::*;

/// The current time in all tests: 2026-01-10T12:00:00Z.
const NOW: i64 = 1_768_046_400;

fn table(
    resource: &ApiResource,
    objects: &[Value],
    include: IncludeObject,
    with_columns: bool,
    metadata: Value,
    now: i64,
) -> Value {
    let list = if TableConvertor::needs_list(resource) {
        objects
    } else {
        &[]
    };
    let rows = TableConvertor::new(resource, list, include, now);
    rows.table(
        objects.iter().map(|object| rows.row(object)).collect(),
        with_columns,
        metadata,
    )
}

fn kind(group: &str, name: &str) -> ApiResource {
    serde_saphyr::from_str(&format!(
        "{{group: {group:?}, kind: {name}, plural: {}s}}",
        name.to_lowercase()
    ))
    .unwrap()
}

/// Returns the cells of an object after giving it a name and an age of five minutes.
fn cells(group: &str, name: &str, object: &str) -> Value {
    let mut object: Value = serde_saphyr::from_str(object).unwrap();
    let metadata = &mut object["metadata"];
    if metadata["name"].is_null() {
        metadata["name"] = "web".into();
    }
    metadata["creationTimestamp"] = "2026-01-10T11:55:00Z".into();
    let table = object_table(
        &kind(group, name),
        &object,
        IncludeObject::None,
        true,
        json!({}),
        NOW,
    );
    let cells = table["rows"][0]["cells"].as_array().unwrap();
    let columns = table["columnDefinitions"].as_array().unwrap();
    assert_eq!(cells.len(), columns.len());
    cells.iter().cloned().collect()
}

fn names(group: &str, name: &str) -> Vec<String> {
    let kind = kind(group, name);
    let columns = columns(&kind).iter();
    columns.map(|column| column.name.clone()).collect()
}

#[test]
fn every_column_has_a_description() {
    // Upstream's OpenAPI documents do not describe these either.
    let undescribed = ["Handler", "BinaryVersion", "EmulationVersion"];
    for layout in &LAYOUTS.by_kind {
        for column in &layout.columns {
            let is_described = !column.description.is_empty();
            let name = column.name.as_str();
            assert_eq!(
                is_described,
                !undescribed.contains(&name),
                "{} {name}",
                layout.kind
            );
        }
    }
}

#[test]
fn no_kind_has_two_layouts() {
    let mut all: Vec<_> = LAYOUTS
        .by_kind
        .iter()
        .map(|one| (&one.group, &one.kind))
        .collect();
    all.sort();
    all.dedup();
    assert_eq!(all.len(), LAYOUTS.by_kind.len());
}

#[test]
fn an_empty_object_also_has_all_cells() {
    for layout in &LAYOUTS.by_kind {
        for object in [
            json!({}),
            json!(null),
            json!([]),
            json!({"spec": 1, "status": "x"}),
        ] {
            let kind = kind(&layout.group, &layout.kind);
            let table = object_table(&kind, &object, IncludeObject::Object, false, json!({}), NOW);
            let cells = table["rows"][0]["cells"].as_array().unwrap();
            assert_eq!(cells.len(), layout.columns.len(), "{}", layout.kind);
        }
    }
}

#[test]
fn a_table_has_column_definitions_only_on_request() {
    let objects = [json!({"metadata": {"name": "a", "uid": "1"}, "spec": {}})];
    let metadata = json!({"resourceVersion": "7", "continue": "x"});
    let kind = kind("", "ConfigMap");
    let with = table(
        &kind,
        &objects,
        IncludeObject::Metadata,
        true,
        metadata.clone(),
        NOW,
    );
    assert_eq!(
        with["columnDefinitions"][0],
        json!({
            "name": "Name", "type": "string", "format": "name", "priority": 0,
            "description": columns(&kind)[0].description,
        })
    );
    assert!(
        columns(&kind)[0]
            .description
            .starts_with("Name must be unique within a namespace.")
    );
    let without = table(
        &kind,
        &objects,
        IncludeObject::Metadata,
        false,
        metadata,
        NOW,
    );
    assert_eq!(
        without,
        json!({
            "kind": "Table", "apiVersion": "meta.k8s.io/v1",
            "metadata": {"resourceVersion": "7", "continue": "x"},
            "rows": [{
                "cells": ["a", 0, "<unknown>"],
                "object": {
                    "kind": "PartialObjectMetadata", "apiVersion": "meta.k8s.io/v1",
                    "metadata": {"name": "a", "uid": "1"},
                },
            }],
        })
    );
}

#[test]
fn rows_include_the_object_only_on_request() {
    let objects = [json!({"kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"x": "y"}})];
    let row = |include| {
        let kind = kind("", "ConfigMap");
        table(&kind, &objects, include, false, json!({}), NOW)["rows"][0].clone()
    };
    assert_eq!(row(IncludeObject::Object)["object"], objects[0]);
    assert_eq!(
        row(IncludeObject::None),
        json!({"cells": ["a", 1, "<unknown>"]})
    );
}
