//! Checks for `ObjectMeta`, on create and update.

use std::collections::BTreeSet;

use super::error_list::ErrorList;
use super::field::Field;
use super::{labels, names};
use crate::json::json;
use crate::scheme::api_resource::{ApiResource, NameRule};

/// The maximum length of a field manager name.
const MAX_MANAGER_LEN: usize = 128;
/// The maximum length of a subresource name in `managedFields`.
const MAX_SUBRESOURCE_LEN: usize = 256;
/// Finalizers that need no domain.
const STANDARD_FINALIZERS: [&str; 3] = ["foregroundDeletion", "kubernetes", "orphan"];

/// Checks the metadata of any object. `generateName` must already have been resolved to a name.
pub(super) fn check(resource: &ApiResource, metadata: &Field<'_>, errs: &mut ErrorList) {
    let prefix = metadata.at("generateName");
    if !prefix.as_str().is_empty() {
        errs.invalid_each(
            &prefix,
            names::generate_name_errors(resource.names, prefix.as_str()),
        );
    }
    let name = metadata.at("name");
    match name.as_str() {
        "" => errs.required(&name, "name or generateName is required"),
        value => errs.invalid_each(&name, names::name_errors(resource.names, value)),
    }
    let namespace = metadata.at("namespace");
    match (resource.namespaced, namespace.as_str()) {
        (true, "") => errs.required(&namespace, ""),
        (true, value) => errs.invalid_each(&namespace, names::label(value)),
        (false, "") => {}
        (false, _) => errs.forbidden(&namespace, "not allowed on this type"),
    }
    // Upstream serves these groups from extension servers, which do not restrict unqualified finalizers.
    let is_extension =
        ["apiextensions.k8s.io", "apiregistration.k8s.io"].contains(&resource.group.as_str());
    check_common(metadata, !is_extension && resource.custom.is_none(), errs);
}

/// Checks the metadata of a resource embedded in a custom resource. The name is optional.
pub(super) fn check_embedded(metadata: &Field<'_>, errs: &mut ErrorList) {
    let prefix = metadata.at("generateName");
    errs.invalid_each(
        &prefix,
        names::generate_name_errors(NameRule::Path, prefix.as_str()),
    );
    errs.check_name(&metadata.at("name"), NameRule::Path);
    errs.check_name(&metadata.at("namespace"), NameRule::Label);
    check_common(metadata, false, errs);
}

/// Checks the metadata of a claim template, which may only have labels and annotations.
pub(super) fn check_template(metadata: &Field<'_>, errs: &mut ErrorList) {
    for (name, _) in metadata.entries() {
        match name {
            "annotations" => labels::check_annotations(&metadata.at(name), errs),
            "labels" => labels::check(&metadata.at(name), errs),
            _ => errs.forbidden(&metadata.at(name), "cannot be set"),
        }
    }
}

/// Checks a finalizer in the spec of a namespace.
pub(super) fn check_finalizer(finalizer: &Field<'_>, errs: &mut ErrorList) {
    let name = finalizer.as_str();
    errs.invalid_each(finalizer, names::qualified(name));
    if !name.contains('/') && !STANDARD_FINALIZERS.contains(&name) {
        errs.invalid_str(
            finalizer,
            "name is neither a standard finalizer name nor is it fully qualified",
        );
    }
}

/// Checks everything except the name and the namespace.
fn check_common(metadata: &Field<'_>, require_standard_finalizers: bool, errs: &mut ErrorList) {
    errs.check_non_negative(&metadata.at("generation"));
    labels::check(&metadata.at("labels"), errs);
    labels::check_annotations(&metadata.at("annotations"), errs);
    check_owner_references(&metadata.at("ownerReferences"), errs);
    check_finalizers(
        &metadata.at("finalizers"),
        require_standard_finalizers,
        errs,
    );
    check_managed_fields(&metadata.at("managedFields"), errs);
}

/// Like upstream, reports errors on the list, so identical errors from two owners are reported once.
fn check_owner_references(owners: &Field<'_>, errs: &mut ErrorList) {
    let mut controller: Option<String> = None;
    let mut has_two = false;
    for owner in owners.items() {
        let owner = owner.with_path(&owners.path);
        let (version, kind) = (owner.at("apiVersion"), owner.at("kind"));
        let is_versioned = version
            .as_str()
            .rsplit('/')
            .next()
            .is_some_and(|last| !last.is_empty());
        if !is_versioned || version.as_str().matches('/').count() > 1 {
            errs.invalid_str(&version, "version must not be empty");
        }
        for field in [&kind, &owner.at("name"), &owner.at("uid")] {
            if field.as_str().is_empty() {
                errs.invalid_str(field, "must not be empty");
            }
        }
        if (version.as_str(), kind.as_str()) == ("v1", "Event") {
            errs.invalid(&owner, "/v1, Kind=Event is disallowed from being an owner");
        }
        if !owner.at("controller").is_true() {
            continue;
        }
        let this = format!("{}/{}", kind.as_str(), owner.at("name").as_str());
        match &controller {
            // Report this only once, because the error contains the whole list.
            Some(_) if has_two => {}
            Some(first) => {
                has_two = true;
                let detail = format!(
                    "Only one reference can have Controller set to true. Found \"true\" in references for {first} and \
                     {this}"
                );
                errs.invalid(owners, detail);
            }
            None => controller = Some(this),
        }
    }
}

/// Checks finalizer names. Most resources allow only the standard finalizers to omit a domain.
fn check_finalizers(finalizers: &Field<'_>, require_standard: bool, errs: &mut ErrorList) {
    let values = finalizers.strings();
    for value in &values {
        for detail in names::qualified(value) {
            errs.invalid_value(finalizers, json!(value), detail);
        }
    }
    if require_standard {
        for finalizer in finalizers.items() {
            let value = finalizer.as_str();
            if !value.contains('/') && !STANDARD_FINALIZERS.contains(&value) {
                let detail = "name is neither a standard finalizer name nor is it fully qualified";
                errs.invalid_str(&finalizer, detail);
            }
        }
    }
    if values.contains(&"orphan") && values.contains(&"foregroundDeletion") {
        errs.invalid(
            finalizers,
            "finalizer orphan and foregroundDeletion cannot be both set",
        );
    }
}

pub(super) fn check_managed_fields(managed: &Field<'_>, errs: &mut ErrorList) {
    for entry in managed.items() {
        let operation = entry.at("operation");
        if !["Apply", "Update"].contains(&operation.as_str()) {
            errs.invalid_str(&operation, "must be `Apply` or `Update`");
        }
        let fields_type = entry.at("fieldsType");
        if !["", "FieldsV1"].contains(&fields_type.as_str()) {
            errs.invalid_str(&fields_type, "must be `FieldsV1`");
        }
        for (field, max) in [
            ("manager", MAX_MANAGER_LEN),
            ("subresource", MAX_SUBRESOURCE_LEN),
        ] {
            let field = entry.at(field);
            if field.len() > max {
                errs.too_long(&field, max);
            }
        }
    }
}

/// Checks a metadata update. The new object may omit server-set fields (UID, timestamps), which are carried over from
/// the old object as in upstream.
pub(super) fn check_update(
    resource: &ApiResource,
    new: &Field<'_>,
    old: &Field<'_>,
    errs: &mut ErrorList,
) {
    if old.at("deletionTimestamp").is_set() {
        let finalizers = new.at("finalizers");
        let existing: BTreeSet<&str> = old.at("finalizers").strings().into_iter().collect();
        let expected: BTreeSet<&str> = finalizers.strings().into_iter().collect();
        let added: Vec<String> = expected
            .difference(&existing)
            .map(|one| format!("{one:?}"))
            .collect();
        if !added.is_empty() {
            let detail = format!(
                "no new finalizers can be added if the object is being deleted, found new finalizers []string{{{}}}",
                added.join(", ")
            );
            errs.forbidden(&finalizers, detail);
        }
    }
    let version = new.at("resourceVersion");
    if resource.needs_version && ["", "0"].contains(&version.as_str()) {
        errs.invalid_value(&version, json!(0), "must be specified for an update");
    }
    let fields = [
        "name",
        "namespace",
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ];
    for field in fields {
        if new
            .value
            .get(field)
            .is_some_and(|value| !value.is_null() && *value != old.value[field])
        {
            errs.check_immutable(&new.at(field), &old.at(field));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Value;

    fn kind(namespaced: bool, needs_version: bool) -> ApiResource {
        let row = json!({
            "kind": "Thing", "plural": "things", "namespaced": namespaced, "needsVersion": needs_version,
        });
        serde::Deserialize::deserialize(&row).unwrap()
    }

    fn lines(errs: ErrorList) -> Vec<String> {
        let errors = errs.into_errors();
        errors
            .iter()
            .map(|error| format!("{}: {}", error.field, error.body()))
            .collect()
    }

    fn validate(resource: &ApiResource, metadata: &Value) -> Vec<String> {
        let mut errs = ErrorList::default();
        check(
            resource,
            &Field::root(metadata).with_path("metadata"),
            &mut errs,
        );
        lines(errs)
    }

    fn changed(resource: &ApiResource, new: &Value, old: &Value) -> Vec<String> {
        let mut errs = ErrorList::default();
        let field = |value| Field::root(value).with_path("metadata");
        check_update(resource, &field(new), &field(old), &mut errs);
        lines(errs)
    }

    #[test]
    fn an_object_needs_a_name_and_a_namespace_if_its_kind_is_namespaced() {
        assert_eq!(
            validate(&kind(true, false), &json!({})),
            [
                "metadata.name: Required value: name or generateName is required",
                "metadata.namespace: Required value"
            ]
        );
        assert_eq!(
            validate(
                &kind(false, false),
                &json!({ "name": "a", "namespace": "b" })
            ),
            ["metadata.namespace: Forbidden: not allowed on this type"]
        );
        assert!(
            validate(
                &kind(true, false),
                &json!({ "name": "a", "namespace": "b" })
            )
            .is_empty()
        );
    }

    #[test]
    fn errors_of_labels_and_finalizers_name_the_whole_field() {
        let metadata = json!({
            "name": "a", "labels": { "a b": "x y" }, "finalizers": ["a/b/c"], "annotations": { "a b": "" },
        });
        let fields: Vec<String> = validate(&kind(false, false), &metadata)
            .iter()
            .map(|line| {
                line.split(": must")
                    .next()
                    .unwrap()
                    .split(": a valid")
                    .next()
                    .unwrap()
                    .to_owned()
            })
            .collect();
        assert!(
            fields[0]
                .starts_with("metadata.labels: Invalid value: \"a b\": name part must consist of")
        );
        assert_eq!(fields[1], "metadata.labels: Invalid value: \"x y\"");
        assert!(fields[2].starts_with("metadata.annotations: Invalid value: \"a b\": name part"));
        assert_eq!(fields[3], "metadata.finalizers: Invalid value: \"a/b/c\"");
    }

    #[test]
    fn owner_references_are_complete_and_at_most_one_is_the_controller() {
        let owner = |name: &str| {
            json!({
                "apiVersion": "apps/v1", "kind": "Deployment", "name": name, "uid": "u",
                "controller": true,
            })
        };
        let metadata =
            json!({ "name": "a", "ownerReferences": [owner("b"), owner("c"), owner("d")] });
        let lines = validate(&kind(false, false), &metadata);
        assert_eq!(lines.len(), 1);
        assert!(lines[0].ends_with(
            "Only one reference can have Controller set to true. Found \"true\" in references for Deployment/b and \
             Deployment/c"
        ));
        assert_eq!(
            validate(
                &kind(false, false),
                &json!({ "name": "a", "ownerReferences": [{}] })
            ),
            [
                "metadata.ownerReferences.apiVersion: Invalid value: \"\": version must not be empty",
                "metadata.ownerReferences.kind: Invalid value: \"\": must not be empty",
                "metadata.ownerReferences.name: Invalid value: \"\": must not be empty",
                "metadata.ownerReferences.uid: Invalid value: \"\": must not be empty",
            ]
        );
    }

    #[test]
    fn fields_that_the_server_sets_cannot_be_changed() {
        let old =
            json!({ "name": "a", "uid": "1", "creationTimestamp": "x", "resourceVersion": "5" });
        assert!(
            changed(
                &kind(false, true),
                &json!({ "name": "a", "resourceVersion": "5" }),
                &old
            )
            .is_empty()
        );
        let new =
            json!({ "name": "a", "uid": "2", "creationTimestamp": "y", "deletionTimestamp": "z" });
        assert_eq!(
            changed(&kind(false, true), &new, &old),
            [
                "metadata.resourceVersion: Invalid value: 0: must be specified for an update",
                "metadata.uid: Invalid value: \"2\": field is immutable",
                "metadata.creationTimestamp: Invalid value: \"y\": field is immutable",
                "metadata.deletionTimestamp: Invalid value: \"z\": field is immutable",
            ]
        );
        assert!(changed(&kind(false, false), &json!({ "name": "a" }), &old).is_empty());
    }

    #[test]
    fn an_object_that_is_being_deleted_gets_no_new_finalizers() {
        let old = json!({ "deletionTimestamp": "x", "finalizers": ["a.b/c"] });
        let new = json!({ "deletionTimestamp": "x", "finalizers": ["a.b/c", "z", "x"] });
        assert_eq!(
            changed(&kind(false, false), &new, &old),
            [
                "metadata.finalizers: Forbidden: no new finalizers can be added if the object is being deleted, found new \
              finalizers []string{\"x\", \"z\"}"
            ]
        );
        assert!(changed(&kind(false, false), &json!({ "finalizers": [] }), &old).is_empty());
    }
}
