//! Classifies requests by FlowSchemas.

use crate::auth::{Attributes, UserInfo, split_service_account_username};
use crate::json::Value;

/// What a PriorityLevelConfiguration of type `Limited` allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PriorityLevel {
    /// The name.
    pub name: String,
    /// The `nominalConcurrencyShares`.
    pub shares: usize,
    /// How many requests of a flow may be queued, or `None` if requests are rejected instead.
    pub queue_length: Option<usize>,
}

/// A FlowSchema whose priority level exists.
#[derive(Debug)]
pub struct FlowSchema {
    /// The name.
    pub name: String,
    /// `None` for a level of type `Exempt`.
    pub level: Option<PriorityLevel>,
    /// The `distinguisherMethod`: `ByUser`, `ByNamespace`, or empty.
    pub distinguisher: String,
    rules: Value,
}

/// The FlowSchemas, in the order in which they are matched.
#[derive(Debug, Default)]
pub struct FlowSchemas(Vec<FlowSchema>);

impl FlowSchemas {
    /// Compiles stored objects. A schema whose priority level does not exist is ignored.
    pub fn new(mut schemas: Vec<Value>, levels: &[Value]) -> Self {
        schemas.sort_by_cached_key(|schema| {
            (
                schema["spec"]["matchingPrecedence"].as_i64(),
                schema["metadata"]["name"].text().to_owned(),
            )
        });
        let compile = |mut schema: Value| {
            let name = &schema["spec"]["priorityLevelConfiguration"]["name"];
            let limited = &levels
                .iter()
                .find(|level| level["metadata"]["name"] == *name)?["spec"]["limited"];
            let number = |value: &Value| {
                value
                    .as_u64()
                    .and_then(|number| usize::try_from(number).ok())
                    .unwrap_or(0)
            };
            let queuing = &limited["limitResponse"]["queuing"];
            Some(FlowSchema {
                name: schema["metadata"]["name"].text().to_owned(),
                level: limited.is_object().then(|| PriorityLevel {
                    name: name.text().to_owned(),
                    shares: number(&limited["nominalConcurrencyShares"]),
                    queue_length: queuing.is_object().then(|| {
                        number(&queuing["queueLengthLimit"])
                            .saturating_mul(number(&queuing["handSize"]))
                    }),
                }),
                distinguisher: schema["spec"]["distinguisherMethod"]["type"]
                    .text()
                    .to_owned(),
                rules: schema["spec"]["rules"].take(),
            })
        };
        Self(schemas.into_iter().filter_map(compile).collect())
    }

    /// Returns the first schema that matches a request.
    pub fn classify(&self, user: &UserInfo, attrs: &Attributes<'_>) -> Option<&FlowSchema> {
        let matches = |rule: &Value| {
            rule["subjects"]
                .items()
                .iter()
                .any(|subject| matches_subject(subject, user))
                && match attrs.path {
                    Some(path) => rule["nonResourceRules"]
                        .items()
                        .iter()
                        .any(|rule| matches_path(rule, attrs.verb, path)),
                    None => rule["resourceRules"]
                        .items()
                        .iter()
                        .any(|rule| matches_resource(rule, attrs)),
                }
        };
        self.0
            .iter()
            .find(|schema| schema.rules.items().iter().any(matches))
    }
}

fn is_name(pattern: &Value, name: &str) -> bool {
    pattern == "*" || pattern == name
}

fn has_name(patterns: &Value, name: &str) -> bool {
    patterns
        .items()
        .iter()
        .any(|pattern| is_name(pattern, name))
}

fn matches_subject(subject: &Value, user: &UserInfo) -> bool {
    match subject["kind"].text() {
        "User" => is_name(&subject["user"]["name"], &user.name),
        "Group" => {
            subject["group"]["name"] == "*" || user.is_in_group(subject["group"]["name"].text())
        }
        _ => split_service_account_username(&user.name).is_some_and(|(namespace, name)| {
            subject["serviceAccount"]["namespace"] == namespace
                && is_name(&subject["serviceAccount"]["name"], name)
        }),
    }
}

fn matches_resource(rule: &Value, attrs: &Attributes<'_>) -> bool {
    let is_resource = |pattern: &Value| {
        pattern == "*"
            || pattern
                .text()
                .split_once('/')
                .unwrap_or((pattern.text(), ""))
                == (attrs.resource, attrs.subresource)
    };
    has_name(&rule["verbs"], attrs.verb)
        && has_name(&rule["apiGroups"], attrs.group)
        && rule["resources"].items().iter().any(is_resource)
        && match attrs.namespace {
            "" => rule["clusterScope"] == true,
            namespace => has_name(&rule["namespaces"], namespace),
        }
}

fn matches_path(rule: &Value, verb: &str, path: &str) -> bool {
    let is_path = |pattern: &Value| {
        let parent = pattern.text().trim_end_matches('*').trim_end_matches('/');
        is_name(pattern, path)
            || path
                .strip_prefix(parent)
                .is_some_and(|rest| rest.starts_with('/'))
    };
    has_name(&rule["verbs"], verb) && rule["nonResourceURLs"].items().iter().any(is_path)
}
