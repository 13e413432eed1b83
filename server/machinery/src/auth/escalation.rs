//! Nobody grants a right that they do not have: compares the rules of a role with those of its author.

use std::collections::BTreeMap;

use super::rbac::{Rule, has};
use super::{User, path_fits, resource_fits};
use crate::json::Value;

/// The most words that one comparison looks at. A short rule can stand for billions of single rights.
const STEPS: usize = 5_000_000;

/// The most missing rights that are collected.
const MOST_MISSING: usize = 1000;

/// The rules are too many to be compared.
#[derive(Debug, PartialEq, Eq)]
pub struct TooLarge;

/// Collects the rights that are missing.
struct Comparison {
    steps: usize,
    count: usize,
    /// The verbs of each group, resource and name.
    of_objects: BTreeMap<(String, String, Option<String>), Vec<String>>,
    of_paths: Vec<Rule>,
}

impl Comparison {
    /// The rules in which a list fits.
    fn keep<'a>(
        &mut self,
        rules: &[&'a Rule],
        list: fn(&Rule) -> &[String],
        fits: impl Fn(&[String]) -> bool,
    ) -> Result<Vec<&'a Rule>, TooLarge> {
        let cost = rules.iter().map(|rule| list(rule).len() + 1).sum::<usize>() + 4;
        self.steps = self.steps.checked_sub(cost).ok_or(TooLarge)?;
        Ok(rules
            .iter()
            .copied()
            .filter(|rule| fits(list(rule)))
            .collect())
    }

    fn is_full(&self) -> bool {
        self.count >= MOST_MISSING
    }

    fn objects(&mut self, held: &[&Rule], wanted: &Rule) -> Result<(), TooLarge> {
        let mut names: Vec<_> = wanted.resource_names.iter().map(Some).collect();
        if names.is_empty() {
            names.push(None);
        }
        for group in &wanted.api_groups {
            let held = self.keep(held, |rule| &rule.api_groups, |list| has(list, group))?;
            for whole in &wanted.resources {
                let (resource, part) = whole.split_once('/').unwrap_or((whole, ""));
                let fits = |one: &String| {
                    one == whole
                        || one == "*"
                        || !part.is_empty() && resource_fits(one, resource, part)
                };
                let held =
                    self.keep(&held, |rule| &rule.resources, |list| list.iter().any(fits))?;
                for verb in &wanted.verbs {
                    let held = self.keep(&held, |rule| &rule.verbs, |list| has(list, verb))?;
                    for &name in &names {
                        let fits = |list: &[String]| {
                            list.is_empty() || name.is_some_and(|name| list.contains(name))
                        };
                        if self
                            .keep(&held, |rule| &rule.resource_names, fits)?
                            .is_empty()
                        {
                            if self.is_full() {
                                return Ok(());
                            }
                            self.count += 1
                                + (group.len()
                                    + whole.len()
                                    + verb.len()
                                    + name.map_or(0, String::len))
                                    / 256;
                            let place = (group.clone(), whole.clone(), name.cloned());
                            self.of_objects.entry(place).or_default().push(verb.clone());
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn paths(&mut self, held: &[&Rule], wanted: &Rule) -> Result<(), TooLarge> {
        for path in &wanted.paths {
            let held = self.keep(
                held,
                |rule| &rule.paths,
                |list| list.iter().any(|one| path_fits(one, path)),
            )?;
            for verb in &wanted.verbs {
                if self
                    .keep(&held, |rule| &rule.verbs, |list| has(list, verb))?
                    .is_empty()
                    && !self.is_full()
                {
                    self.count += 1 + (path.len() + verb.len()) / 256;
                    self.of_paths.push(Rule {
                        verbs: vec![verb.clone()],
                        paths: vec![path.clone()],
                        ..Rule::default()
                    });
                }
            }
        }
        Ok(())
    }
}

/// The rights of `wanted` that `held` lacks; about a thousand of them at most.
///
/// # Errors
///
/// If the comparison would take too long.
pub fn missing(held: &[&Rule], wanted: &[Rule]) -> Result<Vec<Rule>, TooLarge> {
    let mut comparison = Comparison {
        steps: STEPS,
        count: 0,
        of_objects: BTreeMap::new(),
        of_paths: Vec::new(),
    };
    for rule in wanted {
        comparison.objects(held, rule)?;
        comparison.paths(held, rule)?;
        if comparison.is_full() {
            break;
        }
    }
    let of_objects = comparison
        .of_objects
        .into_iter()
        .map(|((group, resource, name), verbs)| Rule {
            verbs,
            api_groups: vec![group],
            resources: vec![resource],
            resource_names: name.into_iter().collect(),
            paths: Vec::new(),
        });
    Ok(of_objects.chain(comparison.of_paths).collect())
}

/// Checks that a user with some rules may grant others.
///
/// # Errors
///
/// Why not, in upstream's words.
pub fn check(user: &User, held: &[&Rule], wanted: &[Rule]) -> Result<(), String> {
    let missing = missing(held, wanted).map_err(|TooLarge| {
        "the role has too many rules to be compared with yours; split it, or ask for the verb escalate or bind".to_owned()
    })?;
    if missing.is_empty() {
        return Ok(());
    }
    let mut lines: Vec<String> = missing.iter().map(line).collect();
    lines.sort();
    lines.dedup();
    Err(format!(
        "user {:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
        user.name,
        quoted(&user.groups),
        lines.join("\n")
    ))
}

/// Every right that there is.
pub fn everything() -> [Rule; 2] {
    let all = || vec!["*".to_owned()];
    [
        Rule {
            verbs: all(),
            api_groups: all(),
            resources: all(),
            ..Rule::default()
        },
        Rule {
            verbs: all(),
            paths: all(),
            ..Rule::default()
        },
    ]
}

/// Whether a change touches only owners and finalizers. The garbage collector makes such changes, and has few rights.
pub fn only_tidies(old: &Value, new: &Value) -> bool {
    let bare = |object: &Value| {
        let mut object = object.clone();
        if let Some(metadata) = object["metadata"].as_object_mut() {
            metadata.retain(|name, _| {
                !["ownerReferences", "finalizers", "selfLink"].contains(&name.as_str())
            });
        }
        object
    };
    bare(old) == bare(new)
}

/// A list as Go's `%q` prints it.
pub fn quoted(list: &[String]) -> String {
    let words: Vec<String> = list.iter().map(|word| format!("{word:?}")).collect();
    format!("[{}]", words.join(" "))
}

fn line(rule: &Rule) -> String {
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

    /// `verbs groups resources names`, each with commas.
    fn rule(text: &str) -> Rule {
        let mut lists = text
            .split(' ')
            .map(|list| list.split(',').map(str::to_owned).collect());
        let mut next = || lists.next().unwrap_or_default();
        Rule {
            verbs: next(),
            api_groups: next(),
            resources: next(),
            resource_names: next(),
            paths: Vec::new(),
        }
    }

    #[test]
    fn a_star_is_covered_only_by_a_star() {
        for (held, wanted, is_covered) in [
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
            let missing = missing(&[&rule(held)], &[rule(wanted)]).unwrap();
            assert_eq!(missing.is_empty(), is_covered, "{held} / {wanted}");
        }
        assert_eq!(missing(&[&rule("* * *")], &everything()).unwrap().len(), 1);
    }

    #[test]
    fn a_rule_that_stands_for_billions_of_rights_is_refused_early() {
        let many: Vec<String> = (0..2000).map(|number| format!("w{number}")).collect();
        let huge = [rule(
            &[many.join(","), many.join(","), many.join(",")].join(" "),
        )];
        assert_eq!(missing(&[&rule("* * *")], &huge), Err(TooLarge));
        assert!(check(&User::default(), &[], &huge).unwrap_err().len() < 100_000);
    }
}
