//! The roles and bindings that every cluster has (`data/roles.json.gz`), and roles that are made of others.

use std::collections::{BTreeMap, HashSet};
use std::io::Read as _;

use flate2::read::GzDecoder;

use super::escalation::missing;
use super::rbac::Rule;
use super::text_at;
use crate::json::{Value, json};
use crate::meta::selector::labels::Labels;

const ROLES: &[u8] = include_bytes!("../../data/roles.json.gz");

/// All of them, as a new cluster has them once the roles that are made of others are filled.
///
/// # Panics
///
/// If the table in the binary is damaged.
pub fn builtin() -> Vec<Value> {
    let mut text = Vec::new();
    GzDecoder::new(ROLES)
        .read_to_end(&mut text)
        .expect("the roles are part of the binary");
    let mut all: Vec<Value> =
        serde_json::from_slice(&text).expect("the roles are part of the binary");
    for (place, rules) in aggregate(&all) {
        all[place]["rules"] = rules;
    }
    all
}

/// The cluster roles whose rules are not those of the roles that they select: their places, and the rules that they should have.
///
/// Rules come only from roles that are not made of others themselves. So one pass is enough, and roles that select each other
/// do not keep a right alive.
pub fn aggregate(objects: &[Value]) -> Vec<(usize, Value)> {
    let mut places: Vec<usize> = (0..objects.len())
        .filter(|place| objects[*place]["kind"] == "ClusterRole")
        .collect();
    places.sort_by_key(|place| text_at(&objects[*place], "metadata.name"));
    let parts_of = |place: &usize| {
        let selectors = objects[*place]["aggregationRule"]["clusterRoleSelectors"].as_array()?;
        let mut parts = Vec::new();
        for selector in selectors
            .iter()
            .filter_map(|selector| Labels::of_object(selector).ok())
        {
            parts.extend(
                places
                    .iter()
                    .filter(|other| selector.matches(&objects[**other])),
            );
        }
        Some((*place, parts))
    };
    let made: BTreeMap<usize, Vec<usize>> = places.iter().filter_map(parts_of).collect();
    let rules_of = |place: usize| objects[place]["rules"].as_array().into_iter().flatten();
    let mut changed = Vec::new();
    for &place in made.keys() {
        let (mut open, mut seen) = (vec![place], HashSet::new());
        let (mut rules, mut known) = (Vec::new(), HashSet::new());
        while let Some(next) = open.pop() {
            match made.get(&next) {
                _ if !seen.insert(next) => {}
                Some(parts) => open.extend(parts.iter().rev()),
                None => rules.extend(rules_of(next).filter(|rule| known.insert(*rule))),
            }
        }
        if rules_of(place).collect::<HashSet<_>>() != known {
            changed.push((
                place,
                if rules.is_empty() {
                    Value::Null
                } else {
                    Value::of(&rules)
                },
            ));
        }
    }
    changed
}

/// Adds to a stored role or binding what the built-in one has and it lacks. Nothing is taken away, and an object that says
/// `autoupdate: "false"` stays as it is.
pub fn top_up(stored: &mut Value, builtin: &Value) {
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
        // A binding of the same name for another role is somebody else's.
        let lacking =
            subjects.filter(|subject| stored["roleRef"] == builtin["roleRef"] && !has(subject));
        ("subjects", lacking.cloned().collect::<Vec<_>>())
    } else if builtin["aggregationRule"].is_null() && stored["rules"] != builtin["rules"] {
        let held = Rule::all_of(stored);
        let lacking = missing(&held.iter().collect::<Vec<_>>(), &Rule::all_of(builtin));
        ("rules", lacking.iter().flatten().map(Value::of).collect())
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
    use crate::auth::Action;

    fn named(name: &str) -> Value {
        builtin()
            .into_iter()
            .find(|role| role["metadata"]["name"] == name)
            .unwrap()
    }

    #[test]
    fn all_roles_of_kubernetes_are_there() {
        let all = builtin();
        let count = |kind: &str| all.iter().filter(|object| object["kind"] == kind).count();
        assert_eq!(
            ["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"].map(count),
            [73, 54, 7, 7]
        );
        let list = Action {
            verb: "list",
            resource: "pods",
            ..Action::default()
        };
        assert!(
            Rule::all_of(&named("admin"))
                .iter()
                .any(|rule| rule.allows(&list))
        );
    }

    #[test]
    fn roles_that_select_each_other_keep_no_right_of_a_role_that_is_gone() {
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
    fn a_changed_role_gets_back_what_it_lacks_unless_it_says_no() {
        let builtin = named("system:basic-user");
        let own = json!({ "verbs": ["get"], "nonResourceURLs": ["/a"] });
        let mut stored = json!({ "metadata": {}, "rules": [own] });
        let mut kept = stored.clone();
        top_up(&mut stored, &builtin);
        assert_eq!(
            (&stored["rules"][0], Rule::all_of(&stored).len()),
            (&own, 4)
        );
        kept["metadata"]["annotations"] =
            json!({ "rbac.authorization.kubernetes.io/autoupdate": "false" });
        top_up(&mut kept, &builtin);
        assert_eq!(kept["rules"], json!([own]));
    }
}
