//! Warnings for requests that succeed, with kube-apiserver's messages and order. Where upstream iterates over a Go map
//! in random order, these are sorted by key. The rules are in `data/warnings.yaml`; this module and its submodules
//! implement the checks that they name.

pub(crate) mod labels;
pub(crate) mod network;
pub(crate) mod pods;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use super::{ErrorList, Field, name_errors, qualified, rules};
use crate::json::Value;
use crate::resource::quantity::Quantity;
use crate::scheme::api_resource::{ApiResource, NameRule};

/// The resources, by group and name, that are never sent to admission webhooks.
const EXCLUDED_FROM_WEBHOOKS: [(&str, &str); 6] = [
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
];

/// Returns the warnings for a create or update of a defaulted object. Warnings about deprecated resources are in
/// [`ApiResource::deprecated`].
pub fn warnings(resource: &ApiResource, object: &Value, old: Option<&Value>) -> Vec<String> {
    let (new, old) = (Field::root(object), old.map(Field::root));
    let mut errs = ErrorList::default();
    if resource.schema.is_none() {
        check_finalizers(&new, old.as_ref(), &mut errs);
    } else if should_warn(resource, &new, old.as_ref()) {
        let name = format!("{} warnings", rules::rule_set_name(resource));
        rules::check_object(&name, &new, old.as_ref(), &mut errs);
    }
    errs.warnings
}

/// Returns the warnings for a status update.
pub fn status_warnings(resource: &ApiResource, object: &Value) -> Vec<String> {
    let mut errs = ErrorList::default();
    let name = format!("{} status warnings", rules::rule_set_name(resource));
    rules::check_object(&name, &Field::root(object), None, &mut errs);
    errs.warnings
}

/// Returns whether warnings apply. On update, upstream skips some of them if the relevant fields are unchanged.
fn should_warn(resource: &ApiResource, new: &Field<'_>, old: Option<&Field<'_>>) -> bool {
    let Some(old) = old else { return true };
    let is_changed = |field: &str| new.at(field).value != old.at(field).value;
    match (resource.group.as_str(), resource.kind.as_str()) {
        ("", "Pod" | "ResourceQuota") | ("networking.k8s.io", "Ingress") => false,
        ("", "PodTemplate") => is_changed("template"),
        ("", "ReplicationController") | ("apps", "ReplicaSet") | ("batch", "Job") => {
            is_changed("spec")
        }
        ("apps", "Deployment") => is_changed("spec") || is_changed("metadata.annotations"),
        ("apps", "DaemonSet") => is_changed("spec.template"),
        ("storage.k8s.io", "CSIDriver") => is_changed("spec.tokenRequests"),
        ("apiextensions.k8s.io", "CustomResourceDefinition") => is_changed("spec"),
        _ => true,
    }
}

/// Warns if the name of a new workload is not a DNS label.
pub(crate) fn check_name(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let errors = name_errors(NameRule::Label, new.at("metadata.name").as_str());
    if old.is_none() && !errors.is_empty() {
        errs.warn(format!(
            "metadata.name: this is used in Pod names and hostnames, which can result in surprising \
             behavior; a DNS label is recommended: [{}]",
            errors.join(" ")
        ));
    }
}

/// Warns about a ReplicationController's template. On update, upstream checks the old template.
pub(crate) fn check_old_template(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let template = old.unwrap_or(new).at("spec.template");
    rules::check("PodTemplateSpec warnings", &template, errs);
}

/// Warns about very large indexed jobs.
pub(crate) fn check_job(spec: &Field<'_>, errs: &mut ErrorList) {
    let number = |field: &str| spec.at(field).as_i64().unwrap_or_default();
    let is_indexed = spec.at("completionMode").as_str() == "Indexed";
    if is_indexed && number("completions") > 100_000 && number("parallelism") > 10_000 {
        errs.warn(format!(
            "{}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than \
             10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail",
            spec.path
        ));
    }
}

/// Warns about the job template, and about a time zone in the schedule.
pub(crate) fn check_cron_job(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    if old.is_none_or(|old| old.at("spec").value != new.at("spec").value) {
        check_name(new, old, errs);
        let spec = new.at("spec.jobTemplate.spec");
        rules::check("JobSpec warnings", &spec, errs);
    }
    if old.is_some() && new.at("spec.schedule").as_str().contains("TZ") {
        errs.warn(
            "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see \
             https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details",
        );
    }
}

/// Warns about the pod and claim templates of a StatefulSet.
pub(crate) fn check_stateful_set(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    if old.is_none_or(|old| old.at("spec").value != new.at("spec").value) {
        rules::check("PodTemplateSpec warnings", &new.at("spec.template"), errs);
    }
    for claim in new.at("spec.volumeClaimTemplates").items() {
        // Upstream capitalizes this field on update.
        let name = if old.is_some() { "Spec" } else { "spec" };
        let spec = claim.at("spec").with_path(format!("{}.{name}", claim.path));
        rules::check("PersistentVolumeClaimSpec warnings", &spec, errs);
    }
}

/// Warns if the `enforce-mountable-secrets` annotation is added.
pub(crate) fn check_service_account(
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    let has = |account: &Field<'_>| {
        let annotations = account.at("metadata.annotations");
        let annotation = annotations.key("kubernetes.io/enforce-mountable-secrets");
        annotation.is_set()
    };
    if has(new) && !old.is_some_and(has) {
        errs.warn(
            "metadata.annotations[kubernetes.io/enforce-mountable-secrets]: deprecated in v1.32+; prefer \
             separate namespaces to isolate access to mounted secrets",
        );
    }
}

/// Warns if a quota for requests exceeds the one for limits.
pub(crate) fn check_quota(hard: &Field<'_>, errs: &mut ErrorList) {
    let quantity = |name: &str| Quantity::from_value(hard.key(name).value).ok();
    for name in ["cpu", "memory", "storage", "ephemeral-storage"] {
        let (requests_name, limits_name) = (format!("requests.{name}"), format!("limits.{name}"));
        let requests = match (quantity(&requests_name), name) {
            (Some(requests), _) => Some((requests_name.as_str(), requests)),
            (None, "cpu" | "memory") => quantity(name).map(|requests| (name, requests)),
            (None, _) => None,
        };
        if let (Some((displayed, requests)), Some(limits)) = (requests, quantity(&limits_name))
            && requests > limits
        {
            errs.warn(format!(
                "ResourceQuota {displayed} ({requests}) should be less than {limits_name} ({limits})"
            ));
        }
    }
}

/// Warns if the certificate or key contains no PEM data. Does not check that they match.
pub(crate) fn check_certificate(data: &Field<'_>, errs: &mut ErrorList) {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    for (key, what) in [("tls.crt", "certificate"), ("tls.key", "key")] {
        let bytes = STANDARD.decode(data.key(key).as_str());
        let begin = b"-----BEGIN";
        if !bytes.is_ok_and(|bytes| bytes.windows(begin.len()).any(|part| part == begin)) {
            errs.warn(format!("tls: failed to find any PEM data in {what} input"));
            return;
        }
    }
}

/// Warns about admission policies and webhook configurations.
pub(crate) fn check_admission(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    if old.is_some() && new.at("metadata.name").as_str().ends_with(".static.k8s.io") {
        errs.warn(
            "metadata.name: names ending with \".static.k8s.io\" are reserved for static manifest-based \
             configurations and cannot be managed via the API"
        );
    }
    let webhooks = new.at("webhooks");
    let rules = webhooks
        .items()
        .flat_map(|webhook| webhook.at("rules").items());
    for rule in rules {
        let (groups, plurals) = (
            rule.at("apiGroups").strings(),
            rule.at("resources").strings(),
        );
        if groups.contains(&"*") || plurals.contains(&"*") {
            continue;
        }
        // Find the excluded resources that the rule names, in the rule's order.
        let position = |list: &[&str], name: &str| list.iter().position(|one| *one == name);
        let mut named: Vec<_> = EXCLUDED_FROM_WEBHOOKS
            .iter()
            .filter_map(|(group, plural)| {
                let positions = (position(&groups, group)?, position(&plurals, plural)?);
                Some((positions, group, plural))
            })
            .collect();
        named.sort_unstable();
        for (_, group, plural) in named {
            errs.warn(format!(
                "{}: {plural}.{group} is excluded from admission webhooks; this rule will have no effect",
                rule.path
            ));
        }
    }
}

/// Warns about new finalizers on custom resources that are not domain-qualified.
fn check_finalizers(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let finalizers = new.at("metadata.finalizers");
    let before = old.map(|old| old.at("metadata.finalizers").strings());
    let before: HashSet<&str> = before.into_iter().flatten().collect();
    let mut added = finalizers.strings();
    added.retain(|name| !before.contains(name));
    added.sort_unstable();
    added.dedup();
    for name in added {
        for error in qualified(name) {
            errs.warn(format!("{}: {name:?}: {error}", finalizers.path));
        }
        let standard = ["foregroundDeletion", "kubernetes", "orphan"];
        if !name.contains('/') && !standard.contains(&name) {
            let path = if name.contains('.') {
                " including a path (/)"
            } else {
                ""
            };
            errs.warn(format!(
                "{}: {name:?}: prefer a domain-qualified finalizer name{path} to avoid accidental conflicts \
                 with other finalizer writers",
                finalizers.path
            ));
        }
    }
}

/// Warns about uppercase letters in a driver name.
pub(crate) fn check_driver(driver: &Field<'_>, errs: &mut ErrorList) {
    let name = driver.as_str();
    if name != name.to_lowercase() {
        errs.warn(format!(
            "{}: driver names should be lowercase; {name:?} contains uppercase characters",
            driver.path
        ));
    }
}

/// Warns about a fractional number of bytes.
pub(crate) fn check_bytes(field: &Field<'_>, errs: &mut ErrorList) {
    if let Ok(quantity) = Quantity::from_value(field.value)
        && quantity.millis() % 1000 != 0
    {
        errs.warn(format!(
            "{}: fractional byte value \"{quantity}\" is invalid, must be an integer",
            field.path
        ));
    }
}
