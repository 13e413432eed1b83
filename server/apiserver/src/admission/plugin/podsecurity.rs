//! PodSecurity: holds pods to the Pod Security Standard that the labels of their namespace name.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_machinery::admission::podsecurity::{self, Configuration, Level, PREFIX, Policy};
use holdfast_machinery::admission::{Attributes, Operation};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::meta;
use crate::options::load_file;
use crate::storage::RangeRequest;
use crate::storage::codec::StoredObject;

/// How many existing pods are checked when the enforced standard of a namespace changes.
const MAX_CHECKED_PODS: usize = 3000;

const FLAG: &str = "admission-control-config-file";

/// Loads the configuration of this plugin from an `AdmissionConfiguration`. No other plugin has one.
pub(crate) fn load_configuration(path: &Path) -> Result<Configuration, String> {
    let parse =
        |text: &str| serde_saphyr::from_str::<Value>(text).map_err(|error| error.to_string());
    load_file(FLAG, path, |text| {
        let document = parse(text)?;
        if document["kind"] != "AdmissionConfiguration" {
            return Err("the kind must be AdmissionConfiguration".to_owned());
        }
        let mut configuration = Configuration::default();
        for plugin in document["plugins"].items() {
            if plugin["name"] != "PodSecurity" {
                return Err(format!(
                    "only PodSecurity can be configured; remove the entry for {}",
                    plugin["name"]
                ));
            }
            configuration = match plugin
                .get("configuration")
                .filter(|inline| !inline.is_null())
            {
                Some(inline) => Configuration::parse(inline)?,
                None if plugin["path"].text().is_empty() => {
                    return Err(
                        "the entry for PodSecurity needs `configuration` or `path`".to_owned()
                    );
                }
                None => load_file(
                    FLAG,
                    &path.with_file_name("").join(plugin["path"].text()),
                    |text| Configuration::parse(&parse(text)?),
                )?,
            };
        }
        Ok(configuration)
    })
}

pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    object: &Value,
) -> Result<(), Status> {
    if attrs.operation == Operation::Delete {
        return Ok(());
    }
    if attrs.is_for("", "namespaces") && attrs.subresource.is_empty() {
        return validate_namespace(chain, attrs, object);
    }
    let Some(path) = podsecurity::template_path(attrs.resource) else {
        return Ok(());
    };
    // Workloads are never rejected, but they get the warnings and the audit annotations.
    let is_pod = path.is_empty();
    let is_checked = match attrs.operation {
        Operation::Update if is_pod => {
            matches!(attrs.subresource, "" | "ephemeralcontainers")
                && changes_images(attrs.old, object)
        }
        _ => attrs.subresource.is_empty(),
    };
    let pod = path.iter().fold(object, |value, name| &value[name]);
    if !is_checked || pod.is_null() {
        return Ok(());
    }
    let configuration = &chain.admission.pod_security;
    if let Some(reason) = exemption(configuration, attrs, pod) {
        chain.annotate(|| (format!("{PREFIX}exempt"), reason.to_owned()));
        return Ok(());
    }
    let policy = policy_of(configuration, &*chain.namespace()?);
    if let Some(violations) = policy.audit.describe_violations(pod) {
        chain.annotate(|| {
            (
                format!("{PREFIX}audit-violations"),
                format!("would violate {violations}"),
            )
        });
    }
    if is_pod {
        chain.annotate(|| {
            (
                format!("{PREFIX}enforce-policy"),
                policy.enforce.to_string(),
            )
        });
        if let Some(violations) = policy.enforce.describe_violations(pod) {
            return Err(attrs.forbidden(object, &format!("violates {violations}")));
        }
    }
    let violations = policy.warn.describe_violations(pod);
    chain
        .notes
        .warnings
        .extend(violations.map(|violations| format!("would violate {violations}")));
    Ok(())
}

fn policy_of(configuration: &Configuration, namespace: &Value) -> Policy {
    configuration
        .defaults
        .with_labels(&namespace["metadata"]["labels"])
        .0
}

fn exemption(
    configuration: &Configuration,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Option<&'static str> {
    let exemptions = &configuration.exemptions;
    let candidates = [
        ("namespace", &exemptions.namespaces, attrs.namespace),
        ("user", &exemptions.usernames, &attrs.user.name),
        (
            "runtimeClass",
            &exemptions.runtime_classes,
            pod["spec"]["runtimeClassName"].text(),
        ),
    ];
    let found = candidates
        .into_iter()
        .find(|(_, exempt, name)| contains(exempt, name));
    found.map(|(reason, ..)| reason)
}

fn contains(names: &[String], name: &str) -> bool {
    !name.is_empty() && names.iter().any(|item| item == name)
}

/// Returns whether an update changes what a pod runs. Other updates are allowed even if the pod violates the standard.
fn changes_images(old: &Value, new: &Value) -> bool {
    let images = |pod| {
        podsecurity::containers(pod).map(|container| (&container["name"], &container["image"]))
    };
    !images(old).eq(images(new))
}

/// Rejects invalid labels, unless the namespace already has them.
fn validate_namespace(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    namespace: &Value,
) -> Result<(), Status> {
    let configuration = &chain.admission.pod_security;
    let [(policy, errors), (old_policy, old_errors)] = [namespace, attrs.old].map(|namespace| {
        configuration
            .defaults
            .with_labels(&namespace["metadata"]["labels"])
    });
    let name = attrs.name_of(namespace);
    if !errors.is_empty() && errors != old_errors {
        return Err(meta::invalid(attrs.resource, name, &errors));
    }
    if policy != old_policy
        && policy != configuration.defaults
        && contains(&configuration.exemptions.namespaces, name)
    {
        let warning = format!(
            "namespace {name:?} is exempt from Pod Security, and its policy will be ignored"
        );
        chain.notes.warnings.push(warning);
    }
    Ok(())
}

/// Warns about the pods of a namespace that violate its new enforced standard.
pub(in crate::admission) async fn check_existing_pods(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    namespace: &Value,
) -> Result<(), Status> {
    let (configuration, storage) = (&chain.admission.pod_security, &chain.admission.storage);
    let [new, old] =
        [namespace, attrs.old].map(|namespace| policy_of(configuration, namespace).enforce);
    let is_stricter =
        new.level > old.level || new.version != old.version && new.level != Level::Privileged;
    if !is_stricter || contains(&configuration.exemptions.namespaces, attrs.name) {
        return Ok(());
    }
    let pods = meta::builtin("", "v1", "pods");
    let (snapshot, range) = (
        storage.snapshot(),
        RangeRequest::prefix(&pods.key(attrs.name, "")),
    );
    let count = storage.count(&snapshot, range.clone()).await?;
    // The first pod and the number of pods, by what they violate.
    let mut violators: BTreeMap<String, (String, usize)> = BTreeMap::new();
    for record in storage.scan(&snapshot, range).take(MAX_CHECKED_PODS) {
        tokio::task::yield_now().await;
        let pod = StoredObject::from(record?).decode_object(pods)?.value;
        let reasons: Vec<_> = new
            .violations(&pod)
            .iter()
            .map(|violation| violation.reason)
            .collect();
        if !reasons.is_empty()
            && !contains(
                &configuration.exemptions.runtime_classes,
                pod["spec"]["runtimeClassName"].text(),
            )
        {
            violators
                .entry(reasons.join(", "))
                .or_insert_with(|| (meta::field(&pod, "name").to_owned(), 0))
                .1 += 1;
        }
    }
    let warnings = &mut chain.notes.warnings;
    if count > MAX_CHECKED_PODS as i64 {
        warnings.push(format!("new PodSecurity enforce level only checked against the first {MAX_CHECKED_PODS} of {count} existing pods"));
    }
    if !violators.is_empty() {
        let name = attrs.name;
        warnings.push(format!("existing pods in namespace {name:?} violate the new PodSecurity enforce level \"{new}\""));
    }
    let first = warnings.len();
    warnings.extend(
        violators
            .iter()
            .map(|(reasons, (name, count))| match count - 1 {
                0 => format!("{name}: {reasons}"),
                1 => format!("{name} (and 1 other pod): {reasons}"),
                others => format!("{name} (and {others} other pods): {reasons}"),
            }),
    );
    warnings[first..].sort();
    Ok(())
}
