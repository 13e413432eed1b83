//! The Pod Security Standards: the policy of a namespace, and its evaluation for a pod.

mod checks;

use std::fmt;

use serde::Deserialize;

use crate::json::Value;
use crate::meta::status::{ErrorType, FieldError};
use crate::scheme::api_resource::ApiResource;

/// The prefix of the namespace labels and of the audit annotations.
pub const PREFIX: &str = "pod-security.kubernetes.io/";

/// The minor version that stands for `latest`.
const LATEST: u32 = u32::MAX;

/// How restrictive a standard is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are upstream's")]
pub enum Level {
    Privileged,
    Baseline,
    Restricted,
}

/// A level as of a Kubernetes version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standard {
    /// The level.
    pub level: Level,
    /// The minor version of Kubernetes.
    pub version: u32,
}

impl Default for Standard {
    fn default() -> Self {
        Self {
            level: Level::Privileged,
            version: LATEST,
        }
    }
}

impl fmt::Display for Standard {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = match self.level {
            Level::Privileged => "privileged",
            Level::Baseline => "baseline",
            Level::Restricted => "restricted",
        };
        match self.version {
            LATEST => write!(out, "{level}:latest"),
            minor => write!(out, "{level}:v1.{minor}"),
        }
    }
}

/// A check that a pod fails.
pub struct Violation {
    /// What is forbidden.
    pub reason: &'static str,
    detail: String,
}

impl Standard {
    /// Returns the checks that a pod or a pod template fails.
    pub fn violations(self, pod: &Value) -> Vec<Violation> {
        checks::run(self, pod)
    }

    /// Describes the checks that a pod fails, if any.
    pub fn describe_violations(self, pod: &Value) -> Option<String> {
        let violations = self.violations(pod).into_iter();
        let violations: Vec<_> = violations
            .map(|one| format!("{} ({})", one.reason, one.detail))
            .collect();
        (!violations.is_empty())
            .then(|| format!("PodSecurity \"{self}\": {}", violations.join(", ")))
    }
}

/// The standard for each mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// A violation rejects the pod.
    pub enforce: Standard,
    /// A violation is recorded in the audit log.
    pub audit: Standard,
    /// A violation is returned as a warning.
    pub warn: Standard,
}

impl Policy {
    /// Returns this policy with the labels of a namespace applied, and the errors of invalid labels.
    pub fn with_labels(mut self, labels: &Value) -> (Self, Vec<FieldError>) {
        let labels = labels.as_object().into_iter().flatten();
        let labels: Vec<_> = labels
            .filter_map(|(key, value)| Some((key.strip_prefix(PREFIX)?, value.text())))
            .collect();
        let get = |name: &str| {
            labels
                .iter()
                .find(|(key, _)| *key == name)
                .map(|(_, value)| *value)
        };
        let mut errors = Vec::new();
        for name in SETTINGS {
            if let Some(value) = get(name)
                && let Err(detail) = self.set(name, value)
            {
                let path = format!("metadata.labels[{PREFIX}{name}]");
                errors.push(FieldError::new(path, ErrorType::Invalid, detail).with_value(value));
            }
        }
        // Workloads get a warning if their pods would be rejected.
        let enforces = get("enforce").and_then(parse_level).is_some();
        if enforces && get("warn").is_none() && self.enforce.level > self.warn.level {
            self.warn.level = self.enforce.level;
            if get("warn-version").is_none() {
                self.warn.version = self.enforce.version;
            }
        }
        (self, errors)
    }

    /// Applies one of [`SETTINGS`]. After an invalid value, enforcement is as strict as possible.
    fn set(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        let (standard, fallback) = match name.trim_end_matches("-version") {
            "enforce" => (&mut self.enforce, Level::Restricted),
            "audit" => (&mut self.audit, Level::Privileged),
            _ => (&mut self.warn, Level::Privileged),
        };
        if name.ends_with("-version") {
            let version = parse_version(value);
            standard.version = version.unwrap_or(LATEST);
            version.map(drop).ok_or("must be \"latest\" or \"v1.x\"")
        } else {
            let level = parse_level(value);
            standard.level = level.unwrap_or(fallback);
            level
                .map(drop)
                .ok_or("must be one of privileged, baseline, restricted")
        }
    }
}

/// The names of the labels, and of the defaults in the configuration.
const SETTINGS: [&str; 6] = [
    "enforce",
    "enforce-version",
    "audit",
    "audit-version",
    "warn",
    "warn-version",
];

fn parse_level(name: &str) -> Option<Level> {
    match name {
        "privileged" => Some(Level::Privileged),
        "baseline" => Some(Level::Baseline),
        "restricted" => Some(Level::Restricted),
        _ => None,
    }
}

fn parse_version(name: &str) -> Option<u32> {
    if name == "latest" {
        return Some(LATEST);
    }
    let digits = name.strip_prefix("v1.")?;
    digits
        .parse()
        .ok()
        .filter(|minor: &u32| minor.to_string() == digits)
}

/// A `PodSecurityConfiguration`.
#[derive(Clone, Debug, Default)]
pub struct Configuration {
    /// The policy of namespaces without labels.
    pub defaults: Policy,
    /// What is never checked.
    pub exemptions: Exemptions,
}

/// The users, namespaces and runtime classes whose pods are not checked.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
#[allow(missing_docs, reason = "the names are upstream's")]
pub struct Exemptions {
    pub usernames: Vec<String>,
    pub namespaces: Vec<String>,
    pub runtime_classes: Vec<String>,
}

impl Configuration {
    /// Parses a configuration. Unknown fields are errors.
    pub fn parse(document: &Value) -> Result<Self, String> {
        if document["kind"] != "PodSecurityConfiguration" {
            return Err("the kind must be PodSecurityConfiguration".to_owned());
        }
        let mut this = Self::default();
        for (name, value) in document.as_object().into_iter().flatten() {
            match name.as_str() {
                "apiVersion" | "kind" | "defaults" => {}
                "exemptions" => {
                    this.exemptions = Exemptions::deserialize(value)
                        .map_err(|error| format!("exemptions: {error}"))?
                }
                _ => return Err(format!("unknown field {name}")),
            }
        }
        for (name, value) in document["defaults"].as_object().into_iter().flatten() {
            if !SETTINGS.contains(&name.as_str()) {
                return Err(format!("unknown field defaults.{name}"));
            }
            this.defaults
                .set(name, value.text())
                .map_err(|detail| format!("defaults.{name} {detail}"))?;
        }
        Ok(this)
    }
}

/// Returns the path to the pod template of a built-in resource. It is empty for a pod.
pub fn template_path(resource: &ApiResource) -> Option<&'static [&'static str]> {
    Some(match (resource.group.as_str(), resource.plural.as_str()) {
        ("", "pods") => &[],
        ("", "podtemplates") => &["template"],
        ("", "replicationcontrollers")
        | ("apps", "replicasets" | "deployments" | "statefulsets" | "daemonsets")
        | ("batch", "jobs") => &["spec", "template"],
        ("batch", "cronjobs") => &["spec", "jobTemplate", "spec", "template"],
        _ => return None,
    })
}

/// The fields of a pod spec that list containers.
const CONTAINER_LISTS: [&str; 3] = ["initContainers", "containers", "ephemeralContainers"];

/// Returns all containers of a pod or a pod template.
pub fn containers(pod: &Value) -> impl Iterator<Item = &Value> + Clone {
    CONTAINER_LISTS
        .into_iter()
        .flat_map(|list| pod["spec"][list].items())
}

/// Returns an error for each privileged container of a pod or a workload, for `--allow-privileged=false`.
pub fn forbid_privileged(resource: &ApiResource, object: &Value) -> Vec<FieldError> {
    let Some(path) = template_path(resource) else {
        return Vec::new();
    };
    let spec = &path.iter().fold(object, |value, name| &value[name])["spec"];
    let prefix: String = path.iter().flat_map(|name| [name, "."]).collect();
    let mut errors = Vec::new();
    for list in CONTAINER_LISTS {
        for (index, container) in spec[list].items().iter().enumerate() {
            if container["securityContext"]["privileged"] == true {
                let path = format!("{prefix}spec.{list}[{index}].securityContext.privileged");
                errors.push(FieldError::new(
                    path,
                    ErrorType::Forbidden,
                    "disallowed by cluster policy",
                ));
            }
        }
    }
    errors
}
