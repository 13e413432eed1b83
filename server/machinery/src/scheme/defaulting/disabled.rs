//! Drops the fields of disabled features, which `data/disabled_fields.yaml` lists.

use std::collections::HashMap;

use serde::Deserialize;

use crate::budget::Lazy;
use crate::json::Value;
use crate::scheme::api_resource::ApiResource;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    pod_specs: HashMap<String, String>,
    pod_spec: Vec<String>,
    kinds: HashMap<String, Vec<String>>,
}

enum Step {
    /// Any of these fields.
    Fields(Vec<String>),
    /// All items of a list, or entries of a map.
    Children,
}

fn parse(path: &str) -> Vec<Step> {
    let step = |name: &str| match name {
        "*" => Step::Children,
        _ => Step::Fields(name.split('|').map(str::to_owned).collect()),
    };
    path.replace("[]", ".*").split('.').map(step).collect()
}

static PATHS: Lazy<HashMap<String, Vec<Vec<Step>>>> = Lazy::new(|| {
    let text = include_str!("../../../data/disabled_fields.yaml");
    let File {
        pod_specs,
        pod_spec,
        mut kinds,
    } = serde_saphyr::from_str(text).expect("the embedded disabled_fields.yaml is valid");
    for (kind, prefix) in pod_specs {
        kinds
            .entry(kind)
            .or_default()
            .extend(pod_spec.iter().map(|path| format!("{prefix}.{path}")));
    }
    kinds
        .into_iter()
        .map(|(kind, paths)| (kind, paths.iter().map(|path| parse(path)).collect()))
        .collect()
});

/// Removes the fields of disabled features from `new`, except those that `old` uses.
pub(super) fn drop_fields(resource: &ApiResource, new: &mut Value, old: &Value) {
    let paths = PATHS
        .get(&resource.kind)
        .filter(|_| resource.custom.is_none());
    for path in paths.into_iter().flatten() {
        if exists(new, path) && !exists(old, path) {
            remove(new, path);
        }
    }
}

fn exists(value: &Value, path: &[Step]) -> bool {
    match (path.split_first(), value) {
        (_, Value::Null) => false,
        (None, _) => true,
        (Some((Step::Fields(names), rest)), _) => {
            names.iter().any(|name| exists(&value[name.as_str()], rest))
        }
        (Some((Step::Children, rest)), Value::Object(entries)) => {
            entries.values().any(|entry| exists(entry, rest))
        }
        (Some((Step::Children, rest)), _) => value.items().iter().any(|item| exists(item, rest)),
    }
}

fn remove(value: &mut Value, path: &[Step]) {
    match (path.split_first(), value) {
        (Some((Step::Fields(names), rest)), Value::Object(fields)) => {
            for name in names {
                match fields.get_mut(name) {
                    Some(field) if !rest.is_empty() => remove(field, rest),
                    _ => drop(fields.remove(name)),
                }
            }
        }
        (Some((Step::Children, rest)), Value::Object(entries)) => {
            entries.values_mut().for_each(|entry| remove(entry, rest))
        }
        (Some((Step::Children, rest)), Value::Array(items)) => {
            items.iter_mut().for_each(|item| remove(item, rest))
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;
    use crate::scheme::api_resource::Scheme;

    #[test]
    fn a_disabled_field_is_kept_only_if_the_stored_object_has_it() {
        let leases = Scheme::builtin()
            .find_kind("coordination.k8s.io", "v1", "Lease")
            .unwrap();
        let lease = json!({ "spec": { "strategy": "OldestEmulationVersion" } });
        for (old, expected) in [(&Value::Null, &json!({ "spec": {} })), (&lease, &lease)] {
            let mut new = lease.clone();
            drop_fields(leases, &mut new, old);
            assert_eq!(&new, expected);
        }
    }
}
