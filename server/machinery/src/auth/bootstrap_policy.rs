//! The default RBAC roles and bindings (`data/roles.json.gz`), and ClusterRole aggregation.

use std::collections::{BTreeMap, HashSet};
use std::io::Read as _;

use flate2::read::GzDecoder;

use super::escalation::uncovered;
use super::rbac::PolicyRule;
use super::str_at;
use crate::json::{Value, json};
use crate::selector::labels::LabelSelector;

const ROLES: &[u8] = include_bytes!("../../data/roles.json.gz");

/// Returns all default roles and bindings, with the rules of aggregated roles filled in.
///
/// # Panics
///
/// Panics if the embedded data is corrupt.
pub fn builtin() -> Vec<Value> {
    let mut bytes = Vec::new();
    GzDecoder::new(ROLES)
        .read_to_end(&mut bytes)
        .expect("the embedded bootstrap policy is valid");
    let mut all: Vec<Value> =
        serde_json::from_slice(&bytes).expect("the embedded bootstrap policy is valid");
    for (index, rules) in aggregate(&all) {
        all[index]["rules"] = rules;
    }
    all
}

/// Returns the index and the desired rules of each aggregated ClusterRole that is out of date.
///
/// Rules are taken only from roles that are not aggregated themselves. One pass is therefore enough, and roles that
/// select each other cannot keep a stale permission alive.
pub fn aggregate(objects: &[Value]) -> Vec<(usize, Value)> {
    let mut indices: Vec<usize> = (0..objects.len())
        .filter(|index| objects[*index]["kind"] == "ClusterRole")
        .collect();
    indices.sort_by_key(|index| str_at(&objects[*index], "metadata.name"));
    let selected_by = |index: &usize| {
        let selectors = objects[*index]["aggregationRule"]["clusterRoleSelectors"].as_array()?;
        let mut selected = Vec::new();
        for selector in selectors
            .iter()
            .filter_map(|selector| LabelSelector::from_value(selector).ok())
        {
            selected.extend(
                indices
                    .iter()
                    .filter(|other| selector.matches(&objects[**other])),
            );
        }
        Some((*index, selected))
    };
    let aggregated: BTreeMap<usize, Vec<usize>> = indices.iter().filter_map(selected_by).collect();
    let rules_of = |index: usize| objects[index]["rules"].as_array().into_iter().flatten();
    let mut changed = Vec::new();
    for &index in aggregated.keys() {
        let (mut stack, mut seen) = (vec![index], HashSet::new());
        let (mut rules, mut unique) = (Vec::new(), HashSet::new());
        while let Some(next) = stack.pop() {
            match aggregated.get(&next) {
                _ if !seen.insert(next) => {}
                Some(selected) => stack.extend(selected.iter().rev()),
                None => rules.extend(rules_of(next).filter(|rule| unique.insert(*rule))),
            }
        }
        if rules_of(index).collect::<HashSet<_>>() != unique {
            changed.push((
                index,
                if rules.is_empty() {
                    Value::Null
                } else {
                    Value::from_serialize(&rules)
                },
            ));
        }
    }
    changed
}

/// Adds the labels, rules or subjects of a default role or binding that the stored one is missing. Never removes
/// anything, and skips objects annotated with `autoupdate: "false"`.
pub fn reconcile(stored: &mut Value, builtin: &Value) {
    if stored["metadata"]["annotations"]["rbac.authorization.kubernetes.io/autoupdate"] == "false" {
        return;
    }
    for (name, value) in builtin["metadata"]["labels"]
        .as_object()
        .into_iter()
        .flatten()
    {
        if stored["metadata"]["labels"][name].is_null() {
            stored["metadata"]["labels"][name] = value.clone();
        }
    }
    let (field, added) = if builtin["roleRef"].is_object() {
        let has = |subject: &Value| {
            stored["subjects"]
                .as_array()
                .is_some_and(|all| all.contains(subject))
        };
        let subjects = builtin["subjects"].as_array().into_iter().flatten();
        // A binding with the same name but a different `roleRef` is user-defined.
        let missing =
            subjects.filter(|subject| stored["roleRef"] == builtin["roleRef"] && !has(subject));
        ("subjects", missing.cloned().collect::<Vec<_>>())
    } else if builtin["aggregationRule"].is_null() && stored["rules"] != builtin["rules"] {
        let held = PolicyRule::from_role(stored);
        let missing = uncovered(
            &held.iter().collect::<Vec<_>>(),
            &PolicyRule::from_role(builtin),
        );
        (
            "rules",
            missing
                .iter()
                .flatten()
                .map(Value::from_serialize)
                .collect(),
        )
    } else {
        return;
    };
    for item in added {
        match stored[field].as_array_mut() {
            Some(items) => items.push(item),
            None => stored[field] = json!([item]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::Attributes;

    fn named(name: &str) -> Value {
        builtin()
            .into_iter()
            .find(|role| role["metadata"]["name"] == name)
            .unwrap()
    }

    #[test]
    fn all_bootstrap_roles_are_present() {
        let all = builtin();
        let count = |kind: &str| all.iter().filter(|object| object["kind"] == kind).count();
        assert_eq!(
            ["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"].map(count),
            [73, 54, 7, 7]
        );
        let list = Attributes {
            verb: "list",
            resource: "pods",
            ..Attributes::default()
        };
        assert!(
            PolicyRule::from_role(&named("admin"))
                .iter()
                .any(|rule| rule.allows(&list))
        );
    }

    #[test]
    fn aggregation_cycle_does_not_retain_stale_rules() {
        let role = |name: &str| {
            let all = json!({ "clusterRoleSelectors": [{}] });
            json!({ "kind": "ClusterRole", "metadata": { "name": name }, "aggregationRule": all, "rules": [{ "verbs": ["get"] }] })
        };
        assert_eq!(
            aggregate(&[role("a"), role("b")]),
            [(0, Value::Null), (1, Value::Null)]
        );
    }

    #[test]
    fn reconcile_restores_missing_rules_unless_autoupdate_is_false() {
        let builtin = named("system:basic-user");
        let custom = json!({ "verbs": ["get"], "nonResourceURLs": ["/a"] });
        let mut stored = json!({ "metadata": {}, "rules": [custom] });
        let mut opted_out = stored.clone();
        reconcile(&mut stored, &builtin);
        assert_eq!(
            (&stored["rules"][0], PolicyRule::from_role(&stored).len()),
            (&custom, 4)
        );
        opted_out["metadata"]["annotations"] =
            json!({ "rbac.authorization.kubernetes.io/autoupdate": "false" });
        reconcile(&mut opted_out, &builtin);
        assert_eq!(opted_out["rules"], json!([custom]));
    }
}
