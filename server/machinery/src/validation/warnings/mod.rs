//! Warnings for the client about a request that is carried out, in kube-apiserver's words and order. Where upstream has
//! the random order of a Go map, these are in the order of the keys. `data/warnings.yaml` says what is looked at; this
//! module and those below it have the checks that are code.

pub(crate) mod labels;
pub(crate) mod network;
pub(crate) mod pods;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

use super::{Place, Report, name_errors, qualified, rows};
use crate::json::Value;
use crate::resource::quantity::Quantity;
use crate::scheme::kind::{Kind, NameRule};

/// Kinds that webhooks are not asked about, by group and plural.
const WITHOUT_WEBHOOKS: [(&str, &str); 6] = [
    ("authentication.k8s.io", "selfsubjectreviews"),
    ("authentication.k8s.io", "tokenreviews"),
    ("authorization.k8s.io", "localsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectaccessreviews"),
    ("authorization.k8s.io", "selfsubjectrulesreviews"),
    ("authorization.k8s.io", "subjectaccessreviews"),
];

/// The warnings about a new object, or about one that replaces an old one. Defaults must be filled in already. Warnings
/// about deprecated kinds are in [`Kind::deprecated`].
pub fn warnings(kind: &Kind, object: &Value, old: Option<&Value>) -> Vec<String> {
    let (new, old) = (Place::whole(object), old.map(Place::whole));
    let mut report = Report::default();
    if kind.schema.is_none() {
        check_finalizers(&new, old.as_ref(), &mut report);
    } else if is_due(kind, &new, old.as_ref()) {
        let name = format!("{} warnings", rows::name_of(kind));
        rows::check_object(&name, &new, old.as_ref(), &mut report);
    }
    report.warnings
}

/// The same where only the status is written.
pub fn status_warnings(kind: &Kind, object: &Value) -> Vec<String> {
    let mut report = Report::default();
    let name = format!("{} status warnings", rows::name_of(kind));
    rows::check_object(&name, &Place::whole(object), None, &mut report);
    report.warnings
}

/// Whether there may be warnings. Upstream does not repeat some of them if what they are about stays.
fn is_due(kind: &Kind, new: &Place<'_>, old: Option<&Place<'_>>) -> bool {
    let Some(old) = old else { return true };
    let is_changed = |field: &str| new.at(field).value != old.at(field).value;
    match (kind.group.as_str(), kind.kind.as_str()) {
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

/// The name of a new kind that makes pods.
pub(crate) fn check_name(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let errors = name_errors(NameRule::Label, new.at("metadata.name").text());
    if old.is_none() && !errors.is_empty() {
        report.warn(format!(
            "metadata.name: this is used in Pod names and hostnames, which can result in surprising \
             behavior; a DNS label is recommended: [{}]",
            errors.join(" ")
        ));
    }
}

/// For a changed replication controller, upstream checks the old template.
pub(crate) fn check_former(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let template = old.unwrap_or(new).at("spec.template");
    rows::check("PodTemplateSpec warnings", &template, report);
}

/// The number of pods of a job.
pub(crate) fn check_job(spec: &Place<'_>, report: &mut Report) {
    let number = |field: &str| spec.at(field).number().unwrap_or_default();
    let is_indexed = spec.at("completionMode").text() == "Indexed";
    if is_indexed && number("completions") > 100_000 && number("parallelism") > 10_000 {
        report.warn(format!(
            "{}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than \
             10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail",
            spec.path
        ));
    }
}

/// Schedules with a time zone, and the jobs that are made.
pub(crate) fn check_cron_job(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    if old.is_none_or(|old| old.at("spec").value != new.at("spec").value) {
        check_name(new, old, report);
        let spec = new.at("spec.jobTemplate.spec");
        rows::check("JobSpec warnings", &spec, report);
    }
    if old.is_some() && new.at("spec.schedule").text().contains("TZ") {
        report.warn(
            "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see \
             https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details",
        );
    }
}

/// The templates of a StatefulSet.
pub(crate) fn check_stateful_set(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    if old.is_none_or(|old| old.at("spec").value != new.at("spec").value) {
        rows::check("PodTemplateSpec warnings", &new.at("spec.template"), report);
    }
    for claim in new.at("spec.volumeClaimTemplates").items() {
        // Upstream writes this field differently for an update.
        let name = if old.is_some() { "Spec" } else { "spec" };
        let spec = claim.at("spec").called(format!("{}.{name}", claim.path));
        rows::check("PersistentVolumeClaimSpec warnings", &spec, report);
    }
}

/// Accounts that newly say which secrets may be mounted.
pub(crate) fn check_account(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let has = |account: &Place<'_>| {
        let annotations = account.at("metadata.annotations");
        let annotation = annotations.key("kubernetes.io/enforce-mountable-secrets");
        annotation.is_there()
    };
    if has(new) && !old.is_some_and(has) {
        report.warn(
            "metadata.annotations[kubernetes.io/enforce-mountable-secrets]: deprecated in v1.32+; prefer \
             separate namespaces to isolate access to mounted secrets",
        );
    }
}

/// Pod Security admission is not implemented, so its labels protect nothing.
pub(crate) fn check_pod_security(labels: &Place<'_>, report: &mut Report) {
    for mode in ["enforce", "audit", "warn"] {
        let label = labels.key(&format!("pod-security.kubernetes.io/{mode}"));
        if label.is_there() && label.text() != "privileged" {
            report.warn(format!(
                "{}: has no effect: Holdfast does not implement Pod Security admission, and accepts privileged pods in this namespace",
                label.path
            ));
        }
    }
}

/// Requests that are limited to more than limits are.
pub(crate) fn check_quota(hard: &Place<'_>, report: &mut Report) {
    let amount = |name: &str| Quantity::of(hard.key(name).value).ok();
    for name in ["cpu", "memory", "storage", "ephemeral-storage"] {
        let (of_requests, of_limits) = (format!("requests.{name}"), format!("limits.{name}"));
        let requests = match (amount(&of_requests), name) {
            (Some(requests), _) => Some((of_requests.as_str(), requests)),
            (None, "cpu" | "memory") => amount(name).map(|requests| (name, requests)),
            (None, _) => None,
        };
        if let (Some((shown, requests)), Some(limits)) = (requests, amount(&of_limits))
            && requests > limits
        {
            report.warn(format!(
                "ResourceQuota {shown} ({requests}) should be less than {of_limits} ({limits})"
            ));
        }
    }
}

/// Checks that there are a certificate and a key, but not that they belong together.
pub(crate) fn check_certificate(data: &Place<'_>, report: &mut Report) {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD;

    for (key, what) in [("tls.crt", "certificate"), ("tls.key", "key")] {
        let bytes = STANDARD.decode(data.key(key).text());
        let begin = b"-----BEGIN";
        if !bytes.is_ok_and(|bytes| bytes.windows(begin.len()).any(|part| part == begin)) {
            report.warn(format!("tls: failed to find any PEM data in {what} input"));
            return;
        }
    }
}

/// Policies and webhooks.
pub(crate) fn check_admission(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    if old.is_some() && new.at("metadata.name").text().ends_with(".static.k8s.io") {
        report.warn(
            "metadata.name: names ending with \".static.k8s.io\" are reserved for static manifest-based \
             configurations and cannot be managed via the API"
        );
    }
    let webhooks = new.at("webhooks");
    let rules = webhooks
        .items()
        .flat_map(|webhook| webhook.at("rules").items());
    for rule in rules {
        let (groups, plurals) = (rule.at("apiGroups").texts(), rule.at("resources").texts());
        if groups.contains(&"*") || plurals.contains(&"*") {
            continue;
        }
        // Find those of the few kinds that the rule names, in the order of the rule.
        let place = |list: &[&str], name: &str| list.iter().position(|one| *one == name);
        let mut named: Vec<_> = WITHOUT_WEBHOOKS
            .iter()
            .filter_map(|(group, plural)| {
                let places = (place(&groups, group)?, place(&plurals, plural)?);
                Some((places, group, plural))
            })
            .collect();
        named.sort_unstable();
        for (_, group, plural) in named {
            report.warn(format!(
                "{}: {plural}.{group} is excluded from admission webhooks; this rule will have no effect",
                rule.path
            ));
        }
    }
}

/// New finalizers of custom objects should name their domain.
fn check_finalizers(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let finalizers = new.at("metadata.finalizers");
    let before = old.map(|old| old.at("metadata.finalizers").texts());
    let before: HashSet<&str> = before.into_iter().flatten().collect();
    let mut added = finalizers.texts();
    added.retain(|name| !before.contains(name));
    added.sort_unstable();
    added.dedup();
    for name in added {
        for error in qualified(name) {
            report.warn(format!("{}: {name:?}: {error}", finalizers.path));
        }
        let standard = ["foregroundDeletion", "kubernetes", "orphan"];
        if !name.contains('/') && !standard.contains(&name) {
            let path = if name.contains('.') {
                " including a path (/)"
            } else {
                ""
            };
            report.warn(format!(
                "{}: {name:?}: prefer a domain-qualified finalizer name{path} to avoid accidental conflicts \
                 with other finalizer writers",
                finalizers.path
            ));
        }
    }
}

/// Names of drivers with capital letters.
pub(crate) fn check_driver(driver: &Place<'_>, report: &mut Report) {
    let name = driver.text();
    if name != name.to_lowercase() {
        report.warn(format!(
            "{}: driver names should be lowercase; {name:?} contains uppercase characters",
            driver.path
        ));
    }
}

/// An amount of bytes must be whole.
pub(crate) fn check_bytes(place: &Place<'_>, report: &mut Report) {
    if let Ok(amount) = Quantity::of(place.value)
        && amount.millis() % 1000 != 0
    {
        report.warn(format!(
            "{}: fractional byte value \"{amount}\" is invalid, must be an integer",
            place.path
        ));
    }
}
