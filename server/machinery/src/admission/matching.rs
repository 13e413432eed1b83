//! Decides which requests a webhook, a policy or a binding applies to.

use std::sync::Arc;

use super::Attributes;
use crate::json::Value;
use crate::scheme::api_resource::{ApiResource, Scheme};
use crate::selector::labels::LabelSelector;

/// The rules and selectors of a webhook, or a `MatchResources`. The default matches every request.
#[derive(Default)]
pub struct Matcher {
    /// `None` matches every resource.
    rules: Option<Vec<Rule>>,
    exclusions: Vec<Rule>,
    /// Whether a rule also matches the other versions of its resources.
    is_equivalent: bool,
    namespace_selector: Option<LabelSelector>,
    object_selector: Option<LabelSelector>,
}

struct Rule {
    operations: Vec<String>,
    groups: Vec<String>,
    versions: Vec<String>,
    /// Pairs of resource and subresource.
    resources: Vec<(String, String)>,
    names: Vec<String>,
    scope: String,
}

impl Matcher {
    pub(super) fn for_webhook(webhook: &Value) -> Self {
        Self {
            rules: Some(parse_rules(&webhook["rules"])),
            ..Self::for_match_resources(webhook)
        }
    }

    pub(super) fn for_match_resources(criteria: &Value) -> Self {
        // An invalid selector matches everything, so that it cannot switch a policy off.
        let selector = |name: &str| {
            let selector = Some(&criteria[name]).filter(|selector| selector.is_object())?;
            let selector = LabelSelector::from_value(selector).ok();
            selector.filter(|selector| !selector.is_everything())
        };
        Self {
            rules: Some(parse_rules(&criteria["resourceRules"])).filter(|rules| !rules.is_empty()),
            exclusions: parse_rules(&criteria["excludeResourceRules"]),
            is_equivalent: criteria["matchPolicy"] == "Equivalent",
            namespace_selector: selector("namespaceSelector"),
            object_selector: selector("objectSelector"),
        }
    }

    /// Returns false if no request for a resource can match. This is cheaper than [`Self::match_rules`].
    pub fn may_match(&self, resource: &ApiResource, subresource: &str) -> bool {
        // Events are the only resource that is served in two groups.
        let is_in_group =
            |rule: &Rule| contains(&rule.groups, &resource.group) || resource.plural == "events";
        let may_match = |rule: &Rule| rule.has_resource(resource, subresource) && is_in_group(rule);
        self.rules
            .as_ref()
            .is_none_or(|rules| rules.iter().any(may_match))
    }

    /// Returns the version of the resource that a rule matches, if any. `name` is that of the object.
    pub fn match_rules<'a>(
        &self,
        attrs: &Attributes<'a>,
        name: &str,
        scheme: &'a Scheme,
    ) -> Option<&'a Arc<ApiResource>> {
        let find = |rules: &[Rule]| {
            let mut rules = rules
                .iter()
                .filter(|rule| rule.matches_request(attrs, name));
            if rules.clone().any(|rule| rule.has_version(attrs.resource)) {
                return Some(attrs.resource);
            }
            rules.find_map(|rule| {
                let mut versions = scheme.all().iter().filter(|_| self.is_equivalent);
                versions
                    .find(|other| other.prefix == attrs.resource.prefix && rule.has_version(other))
            })
        };
        let found = self.rules.as_deref().map_or(Some(attrs.resource), find)?;
        find(&self.exclusions).is_none().then_some(found)
    }

    /// Returns whether the object selector matches the new or the old object.
    pub fn matches_object(&self, attrs: &Attributes<'_>, object: &Value) -> bool {
        self.object_selector.as_ref().is_none_or(|selector| {
            [object, attrs.old]
                .iter()
                .any(|object| !object.is_null() && selector.matches(object))
        })
    }

    /// Returns the selector that the namespace of a request must match, unless it matches all.
    pub fn namespace_selector(&self) -> Option<&LabelSelector> {
        self.namespace_selector.as_ref()
    }
}

impl Rule {
    fn has_resource(&self, resource: &ApiResource, subresource: &str) -> bool {
        let matches = |pattern: &str, name: &str| pattern == "*" || pattern == name;
        self.resources
            .iter()
            .any(|(plural, sub)| matches(plural, &resource.plural) && matches(sub, subresource))
    }

    fn has_version(&self, resource: &ApiResource) -> bool {
        contains(&self.groups, &resource.group) && contains(&self.versions, &resource.version)
    }

    /// Checks everything except the group and the version.
    fn matches_request(&self, attrs: &Attributes<'_>, name: &str) -> bool {
        let other_scope = if attrs.resource.namespaced {
            "Cluster"
        } else {
            "Namespaced"
        };
        self.has_resource(attrs.resource, attrs.subresource)
            && contains(&self.operations, attrs.operation.name())
            && self.scope != other_scope
            && (self.names.is_empty() || self.names.iter().any(|item| item == name))
    }
}

fn contains(patterns: &[String], name: &str) -> bool {
    patterns
        .iter()
        .any(|pattern| pattern == "*" || pattern == name)
}

fn parse_rules(rules: &Value) -> Vec<Rule> {
    let strings = |list: &Value| {
        list.items()
            .iter()
            .map(|item| item.text().to_owned())
            .collect()
    };
    let split = |item: &Value| {
        let (resource, subresource) = item.text().split_once('/').unwrap_or((item.text(), ""));
        (resource.to_owned(), subresource.to_owned())
    };
    let parse = |rule: &Value| Rule {
        operations: strings(&rule["operations"]),
        groups: strings(&rule["apiGroups"]),
        versions: strings(&rule["apiVersions"]),
        resources: rule["resources"].items().iter().map(split).collect(),
        names: strings(&rule["resourceNames"]),
        scope: rule["scope"].text().to_owned(),
    };
    rules.items().iter().map(parse).collect()
}
