//! RBAC privilege escalation prevention: users may only grant permissions that they hold.

use std::collections::BTreeMap;

use super::rbac::{PolicyRule, contains_or_wildcard};
use super::{UserInfo, path_matches, resource_matches};
use crate::json::Value;

/// The maximum number of rule entries that one comparison inspects. A short rule can expand to billions of permissions.
const MAX_STEPS: usize = 5_000_000;

/// The maximum number of uncovered permissions that are collected.
const MAX_UNCOVERED: usize = 1000;

/// The rules are too large to compare.
#[derive(Debug, PartialEq, Eq)]
pub struct TooLarge;

/// Collects the requested permissions that are not held.
struct Comparison {
    steps: usize,
    count: usize,
    /// The uncovered verbs by group, resource and name.
    resource_verbs: BTreeMap<(String, String, Option<String>), Vec<String>>,
    non_resource_rules: Vec<PolicyRule>,
}

impl Comparison {
    /// Returns the rules whose `list` matches, and charges the work to the step budget.
    fn filter_rules<'a>(
        &mut self,
        rules: &[&'a PolicyRule],
        list: fn(&PolicyRule) -> &[String],
        matches: impl Fn(&[String]) -> bool,
    ) -> Result<Vec<&'a PolicyRule>, TooLarge> {
        let cost = rules.iter().map(|rule| list(rule).len() + 1).sum::<usize>() + 4;
        self.steps = self.steps.checked_sub(cost).ok_or(TooLarge)?;
        Ok(rules
            .iter()
            .copied()
            .filter(|rule| matches(list(rule)))
            .collect())
    }

    fn is_full(&self) -> bool {
        self.count >= MAX_UNCOVERED
    }

    fn compare_resources(
        &mut self,
        held: &[&PolicyRule],
        requested: &PolicyRule,
    ) -> Result<(), TooLarge> {
        let mut names: Vec<_> = requested.resource_names.iter().map(Some).collect();
        if names.is_empty() {
            names.push(None);
        }
        for group in &requested.api_groups {
            let held = self.filter_rules(
                held,
                |rule| &rule.api_groups,
                |list| contains_or_wildcard(list, group),
            )?;
            for full_resource in &requested.resources {
                let (resource, subresource) =
                    full_resource.split_once('/').unwrap_or((full_resource, ""));
                let matches = |pattern: &String| {
                    pattern == full_resource
                        || pattern == "*"
                        || !subresource.is_empty()
                            && resource_matches(pattern, resource, subresource)
                };
                let held = self.filter_rules(
                    &held,
                    |rule| &rule.resources,
                    |list| list.iter().any(matches),
                )?;
                for verb in &requested.verbs {
                    let held = self.filter_rules(
                        &held,
                        |rule| &rule.verbs,
                        |list| contains_or_wildcard(list, verb),
                    )?;
                    for &name in &names {
                        let matches = |list: &[String]| {
                            list.is_empty() || name.is_some_and(|name| list.contains(name))
                        };
                        if self
                            .filter_rules(&held, |rule| &rule.resource_names, matches)?
                            .is_empty()
                        {
                            if self.is_full() {
                                return Ok(());
                            }
                            self.count += 1
                                + (group.len()
                                    + full_resource.len()
                                    + verb.len()
                                    + name.map_or(0, String::len))
                                    / 256;
                            let key = (group.clone(), full_resource.clone(), name.cloned());
                            self.resource_verbs
                                .entry(key)
                                .or_default()
                                .push(verb.clone());
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn paths(&mut self, held: &[&PolicyRule], requested: &PolicyRule) -> Result<(), TooLarge> {
        for path in &requested.paths {
            let held = self.filter_rules(
                held,
                |rule| &rule.paths,
                |list| list.iter().any(|pattern| path_matches(pattern, path)),
            )?;
            for verb in &requested.verbs {
                if self
                    .filter_rules(
                        &held,
                        |rule| &rule.verbs,
                        |list| contains_or_wildcard(list, verb),
                    )?
                    .is_empty()
                    && !self.is_full()
                {
                    self.count += 1 + (path.len() + verb.len()) / 256;
                    self.non_resource_rules.push(PolicyRule {
                        verbs: vec![verb.clone()],
                        paths: vec![path.clone()],
                        ..PolicyRule::default()
                    });
                }
            }
        }
        Ok(())
    }
}

/// Returns the permissions in `requested` that `held` does not cover, up to about a thousand.
///
/// # Errors
///
/// Fails if the comparison would take too long.
pub fn uncovered(
    held: &[&PolicyRule],
    requested: &[PolicyRule],
) -> Result<Vec<PolicyRule>, TooLarge> {
    let mut comparison = Comparison {
        steps: MAX_STEPS,
        count: 0,
        resource_verbs: BTreeMap::new(),
        non_resource_rules: Vec::new(),
    };
    for rule in requested {
        comparison.compare_resources(held, rule)?;
        comparison.paths(held, rule)?;
        if comparison.is_full() {
            break;
        }
    }
    let resource_verbs =
        comparison
            .resource_verbs
            .into_iter()
            .map(|((group, resource, name), verbs)| PolicyRule {
                verbs,
                api_groups: vec![group],
                resources: vec![resource],
                resource_names: name.into_iter().collect(),
                paths: Vec::new(),
            });
    Ok(resource_verbs
        .chain(comparison.non_resource_rules)
        .collect())
}

/// Checks that a user who holds the rules `held` may grant the rules `requested`.
///
/// # Errors
///
/// Returns upstream's error message, which lists the missing permissions.
pub fn confirm_no_escalation(
    user: &UserInfo,
    held: &[&PolicyRule],
    requested: &[PolicyRule],
) -> Result<(), String> {
    let uncovered = uncovered(held, requested).map_err(|TooLarge| {
        "the role has too many rules to be compared with yours; split it, or ask for the verb escalate or bind".to_owned()
    })?;
    if uncovered.is_empty() {
        return Ok(());
    }
    let mut lines: Vec<String> = uncovered.iter().map(compact_string).collect();
    lines.sort();
    lines.dedup();
    Err(format!(
        "user {:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
        user.name,
        quoted(&user.groups),
        lines.join("\n")
    ))
}

/// Returns the rules that grant every permission.
pub fn full_authority() -> [PolicyRule; 2] {
    let all = || vec!["*".to_owned()];
    [
        PolicyRule {
            verbs: all(),
            api_groups: all(),
            resources: all(),
            ..PolicyRule::default()
        },
        PolicyRule {
            verbs: all(),
            paths: all(),
            ..PolicyRule::default()
        },
    ]
}

/// Returns whether an update changes only `ownerReferences` and finalizers. The garbage collector makes such updates
/// and has few permissions.
pub fn is_only_mutating_gc_fields(old: &Value, new: &Value) -> bool {
    let without_gc_fields = |object: &Value| {
        let mut object = object.clone();
        if let Some(metadata) = object["metadata"].as_object_mut() {
            metadata.retain(|name, _| {
                !["ownerReferences", "finalizers", "selfLink"].contains(&name.as_str())
            });
        }
        object
    };
    without_gc_fields(old) == without_gc_fields(new)
}

/// Formats a list like Go's `%q`.
pub fn quoted(list: &[String]) -> String {
    let items: Vec<String> = list.iter().map(|item| format!("{item:?}")).collect();
    format!("[{}]", items.join(" "))
}

fn compact_string(rule: &PolicyRule) -> String {
    let parts = [
        ("APIGroups", &rule.api_groups),
        ("Resources", &rule.resources),
        ("NonResourceURLs", &rule.paths),
        ("ResourceNames", &rule.resource_names),
        ("Verbs", &rule.verbs),
    ];
    let parts = parts.iter().filter(|(_, list)| !list.is_empty());
    let parts: Vec<String> = parts
        .map(|(name, list)| format!("{name}:{}", quoted(list)))
        .collect();
    format!("{{{}}}", parts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `verbs groups resources names`, each a comma-separated list.
    fn rule(source: &str) -> PolicyRule {
        let mut lists = source
            .split(' ')
            .map(|list| list.split(',').map(str::to_owned).collect());
        let mut next = || lists.next().unwrap_or_default();
        PolicyRule {
            verbs: next(),
            api_groups: next(),
            resources: next(),
            resource_names: next(),
            paths: Vec::new(),
        }
    }

    #[test]
    fn wildcard_is_covered_only_by_wildcard() {
        for (held, requested, is_covered) in [
            ("get,list g a,b", "get g a", true),
            ("get g a", "get g a n", true),
            ("get g a n", "get g a", false),
            ("get g a n", "get g a n,m", false),
            ("get,list g a", "* g a", false),
            ("get g a", "get * a", false),
            ("get g a", "get g *", false),
            ("get g a", "get g a/status", false),
            ("get g a", "get g a/", false),
            ("get g */status", "get g a/status", true),
            ("get g a/status", "get g */status", false),
            ("* * *", "* * *,a/b", true),
        ] {
            let uncovered = uncovered(&[&rule(held)], &[rule(requested)]).unwrap();
            assert_eq!(uncovered.is_empty(), is_covered, "{held} / {requested}");
        }
        assert_eq!(
            uncovered(&[&rule("* * *")], &full_authority())
                .unwrap()
                .len(),
            1
        );
    }

    #[test]
    fn rule_that_expands_to_billions_of_permissions_is_rejected_early() {
        let many: Vec<String> = (0..2000).map(|number| format!("w{number}")).collect();
        let huge = [rule(
            &[many.join(","), many.join(","), many.join(",")].join(" "),
        )];
        assert_eq!(uncovered(&[&rule("* * *")], &huge), Err(TooLarge));
        assert!(
            confirm_no_escalation(&UserInfo::default(), &[], &huge)
                .unwrap_err()
                .len()
                < 100_000
        );
    }
}
