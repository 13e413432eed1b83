//! The audit policy, in the form of kube-apiserver's `--audit-policy-file`: how much is written down of which requests.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::{Action, User, path_fits, resource_fits};

/// How much is written down.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Level {
    /// Nothing.
    #[default]
    None,
    /// Who did what, and the code of the answer.
    Metadata,
    /// Also what was sent.
    Request,
    /// Also the answer.
    RequestResponse,
}

/// When a line is written.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub enum Stage {
    /// The user is known, and nothing was done yet.
    RequestReceived,
    /// A watch has begun, or the user is not known.
    ResponseStarted,
    /// The request is over.
    ResponseComplete,
    /// Policies name it. Holdfast has no such stage.
    Panic,
}

/// What is written down of one request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// How much.
    pub level: Level,
    /// When not.
    pub omitted: Vec<Stage>,
    /// Whether objects are written without `managedFields`.
    pub omits_owners: bool,
}

/// The first rule that fits a request decides.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Policy {
    api_version: String,
    kind: String,
    metadata: IgnoredAny,
    rules: Vec<Rule>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Rule {
    level: Option<Level>,
    users: Vec<String>,
    user_groups: Vec<String>,
    verbs: Vec<String>,
    resources: Vec<Resources>,
    namespaces: Vec<String>,
    #[serde(rename = "nonResourceURLs")]
    paths: Vec<String>,
    omit_stages: Vec<Stage>,
    omit_managed_fields: Option<bool>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Resources {
    group: String,
    resources: Vec<String>,
    resource_names: Vec<String>,
}

/// Whether a list is empty, or has a word.
fn admits(list: &[String], word: &str) -> bool {
    list.is_empty() || list.iter().any(|one| one == word)
}

impl Policy {
    /// One line for each request, without objects.
    pub fn of_metadata() -> Self {
        Self {
            rules: vec![Rule {
                level: Some(Level::Metadata),
                ..Rule::default()
            }],
            omit_stages: vec![Stage::RequestReceived],
            ..Self::default()
        }
    }

    /// Reads a policy from YAML or JSON.
    ///
    /// # Errors
    ///
    /// What is wrong with it.
    pub fn read(text: &str) -> Result<Self, String> {
        let policy: Self = serde_saphyr::from_str(text).map_err(|error| error.to_string())?;
        if (&*policy.api_version, &*policy.kind) != ("audit.k8s.io/v1", "Policy") {
            return Err("it needs `apiVersion: audit.k8s.io/v1` and `kind: Policy`".to_owned());
        }
        if policy.rules.is_empty() {
            return Err("it has no rules".to_owned());
        }
        for (number, rule) in policy.rules.iter().enumerate() {
            if rule.level.is_none() {
                return Err(format!("rules[{number}] needs a level"));
            }
            if rule.is_for_objects() && !rule.paths.is_empty() {
                return Err(format!(
                    "rules[{number}] cannot have nonResourceURLs beside resources or namespaces"
                ));
            }
            if rule
                .resources
                .iter()
                .any(|one| one.resources.is_empty() && !one.resource_names.is_empty())
            {
                return Err(format!(
                    "rules[{number}] has resourceNames without resources"
                ));
            }
        }
        Ok(policy)
    }

    /// What is written down of a request.
    pub fn choose(&self, user: &User, action: &Action<'_>) -> Choice {
        let found = self.rules.iter().find(|rule| rule.fits(user, action));
        found.map_or_else(Choice::default, |rule| Choice {
            level: rule.level.unwrap_or_default(),
            omitted: [&self.omit_stages[..], &rule.omit_stages].concat(),
            omits_owners: rule.omit_managed_fields.unwrap_or(self.omit_managed_fields),
        })
    }
}

impl Rule {
    fn is_for_objects(&self) -> bool {
        !self.namespaces.is_empty() || !self.resources.is_empty()
    }

    fn fits(&self, user: &User, action: &Action<'_>) -> bool {
        let is_about = match action.path {
            Some(path) => {
                !self.is_for_objects()
                    && (self.paths.is_empty() || self.paths.iter().any(|one| path_fits(one, path)))
            }
            None => {
                self.paths.is_empty()
                    && admits(&self.namespaces, action.namespace)
                    && (self.resources.is_empty()
                        || self.resources.iter().any(|one| one.fit(action)))
            }
        };
        is_about
            && admits(&self.users, &user.name)
            && admits(&self.verbs, action.verb)
            && (self.user_groups.is_empty()
                || self.user_groups.iter().any(|group| user.is_in(group)))
    }
}

impl Resources {
    fn fit(&self, action: &Action<'_>) -> bool {
        let fits = |one: &String| {
            resource_fits(one, action.resource, action.subresource)
                || one.strip_suffix("/*") == Some(action.resource)
        };
        (self.group == action.group || self.group == "*")
            && admits(&self.resource_names, action.name)
            && (self.resources.is_empty() || self.resources.iter().any(fits))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\n";

    #[test]
    fn the_first_rule_that_fits_decides() {
        let rules = r#"rules:
- {level: None, userGroups: [quiet], nonResourceURLs: ["/api*"]}
- {level: Request, namespaces: [a], resources: [{resources: ["pods/*"], resourceNames: [p]}]}
- {level: RequestResponse, verbs: [create], resources: [{group: apps}]}
- {level: Metadata, users: [u]}
"#;
        let policy = Policy::read(&format!("{HEAD}{rules}")).unwrap();
        let level = |user: &User, action| policy.choose(user, &action).level;
        let (user, other) = (User::new("u", &["quiet"]), User::new("v", &[]));
        let path = |path| Action {
            path: Some(path),
            ..Action::default()
        };
        assert_eq!(level(&user, path("/apis")), Level::None);
        assert_eq!(level(&user, path("/version")), Level::Metadata);
        let pod = Action {
            resource: "pods",
            subresource: "log",
            namespace: "a",
            name: "p",
            ..Action::default()
        };
        assert_eq!(level(&other, pod), Level::Request);
        assert_eq!(level(&other, Action { name: "q", ..pod }), Level::None);
        assert_eq!(
            level(
                &other,
                Action {
                    verb: "create",
                    group: "apps",
                    ..pod
                }
            ),
            Level::RequestResponse
        );
    }

    #[test]
    fn a_policy_with_a_mistake_is_refused() {
        for (rules, why) in [
            ("rules: []", "no rules"),
            ("rules: [{users: [a]}]", "level"),
            ("rules: [{level: None, user: [a]}]", "user"),
        ] {
            assert!(
                Policy::read(&format!("{HEAD}{rules}"))
                    .unwrap_err()
                    .contains(why),
                "{rules}"
            );
        }
    }
}
