//! Rules for pods and templates of pods that are code, and the little of a pod that may change.

use std::collections::{BTreeSet, HashSet};

use super::container::{self, Pod};
use super::place::{Place, difference, is_same};
use super::report::Report;
use super::{labels, names, rows, volume};
use crate::json::Value;

/// The seconds that containers have to end by default.
const GRACE: i64 = 30;

/// The most seconds a pod may be active.
const MOST_ACTIVE: i64 = i32::MAX as i64;

/// The fields of a pod that may change.
const CHANGEABLE: &str = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,\
     `spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be \
     set to 1 if it was previously negative)";

/// Rules for pods.
pub(super) fn check(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    if report.is_pod_known {
        return;
    }
    let spec = new.at("spec");
    check_spec(&spec, report);
    for kind in ["containers", "initContainers", "ephemeralContainers"] {
        for container in spec.at(kind).items() {
            let image = container.at("image");
            if image.text() != image.text().trim() {
                report.invalid_text(&image, "must not have leading or trailing whitespace");
            }
        }
    }
    match old {
        Some(old) => check_change(&spec, &old.at("spec"), report),
        None => {
            let (gates, ephemeral) = (spec.at("schedulingGates"), spec.at("ephemeralContainers"));
            if !ephemeral.is_empty() {
                report.forbidden(&ephemeral, "cannot be set on create");
            }
            if !spec.at("nodeName").is_empty() && !gates.is_empty() {
                let detail = "cannot be set until all schedulingGates have been cleared";
                report.forbidden(&spec.at("nodeName"), detail);
            }
        }
    }
}

/// Rules for a template of pods in another object.
pub(super) fn check_template(template: &Place<'_>, report: &mut Report) {
    if report.is_pod_known {
        return;
    }
    check_metadata(template, report);
    check_spec(&template.at("spec"), report);
    let ephemeral = template.at("spec.ephemeralContainers");
    if !ephemeral.is_empty() {
        let detail = "ephemeral containers not allowed in pod template";
        report.forbidden(&ephemeral, detail);
    }
}

/// Checks labels and annotations of a template. These errors leave out `metadata`, as upstream's do.
pub(super) fn check_metadata(template: &Place<'_>, report: &mut Report) {
    let metadata = template.at("metadata");
    let field = |name: &str| {
        metadata
            .at(name)
            .called(format!("{}.{name}", template.path))
    };
    labels::check(&field("labels"), report);
    labels::check_annotations(&field("annotations"), report);
}

fn check_spec(spec: &Place<'_>, report: &mut Report) {
    let (volumes, claims) = (spec.at("volumes"), spec.at("resourceClaims"));
    let volume_names = volume::check_all(&volumes, report);
    report.check_unique_names(&claims);
    for claim in claims.items() {
        rows::check("PodResourceClaim", &claim, report);
    }
    let names = claims.items().map(|claim| claim.at("name").text());
    let claims: BTreeSet<&str> = names.collect();
    let of_claims = volumes.items().filter(|volume| {
        let mut kinds = ["persistentVolumeClaim", "ephemeral"].iter();
        kinds.any(|kind| volume.at(kind).is_there())
    });
    let grace = spec.at("terminationGracePeriodSeconds").number();
    let pod = Pod {
        claim_volumes: of_claims.map(|volume| volume.at("name").text()).collect(),
        volume_names,
        unknown_claim: container::unknown_claim(&claims),
        claims,
        grace: grace.unwrap_or(GRACE),
    };
    container::check_all(spec, &pod, report);
    rows::check("PodSpec", spec, report);
}

/// If a pod uses the network of its host, a port of the host is the port of the container.
pub(super) fn check_host_network(spec: &Place<'_>, report: &mut Report) {
    let containers = spec.at("containers").items();
    for port in containers.flat_map(|container| container.at("ports").items()) {
        let (host, inner) = (port.at("hostPort"), port.at("containerPort"));
        if host.number().is_some_and(|number| number != 0) && host.number() != inner.number() {
            let detail = "must match `containerPort` when `hostNetwork` is true";
            report.invalid(&host, detail);
        }
    }
}

/// Checks how a pod finds names.
pub(super) fn check_dns(spec: &Place<'_>, report: &mut Report) {
    let config = spec.at("dnsConfig");
    if spec.at("dnsPolicy").text() == "None" {
        if !config.is_there() {
            return report.required(&config, "must provide `dnsConfig` when `dnsPolicy` is None");
        }
        if config.at("nameservers").is_empty() {
            let detail = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            return report.required(&config.at("nameservers"), detail);
        }
    }
    rows::check("PodDNSConfig", &config, report);
}

/// Checks that there are not too many letters in the list of domains.
pub(super) fn check_searches(searches: &Place<'_>, report: &mut Report) {
    if searches.texts().join(" ").len() > 2048 {
        let detail =
            "must not have more than 2048 characters (including spaces) in the search list";
        report.invalid(searches, detail);
    }
}

/// Checks the names of what a pod waits for.
pub(super) fn check_gates(gates: &Place<'_>, report: &mut Report) {
    let mut known = HashSet::new();
    for gate in gates.items() {
        let name = gate.at("name").called(&gate.path);
        report.invalid_each(&name, names::qualified(name.text()));
        if !known.insert(name.text()) {
            report.duplicate(&name);
        }
    }
}

/// Checks that only fields that upstream lists have changed in a pod's spec.
fn check_change(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    let mut allowed = new.value.clone();
    for kind in ["containers", "initContainers"] {
        let (news, olds) = (new.at(kind), old.at(kind));
        if news.len() != olds.len() {
            let detail = format!("pod updates may not add or remove {kind}");
            return report.forbidden(&news, detail);
        }
        for (place, container) in olds.items().enumerate() {
            if let Some(changed) = allowed.get_mut(kind).and_then(|list| list.item_mut(place)) {
                keep(changed, "image", &container);
            }
        }
    }
    let deadline = new.at("activeDeadlineSeconds");
    let before = old.at("activeDeadlineSeconds").number();
    match (deadline.number(), before) {
        (Some(now), _) if !(0..=MOST_ACTIVE).contains(&now) => {
            let detail = format!("must be between 0 and {MOST_ACTIVE}, inclusive");
            return report.invalid(&deadline, detail);
        }
        (Some(now), Some(before)) if before < now => {
            return report.invalid(&deadline, "must be less than or equal to previous value");
        }
        (None, Some(_)) => {
            let detail = "must not update from a positive integer to nil value";
            report.invalid(&deadline, detail);
        }
        _ => {}
    }
    let both = |field: &str| (new.at(field), old.at(field));
    let (tolerations, gates) = (both("tolerations"), both("schedulingGates"));
    check_added_tolerations(&tolerations.0, &tolerations.1, report);
    check_removed_gates(&gates.0, &gates.1, report);
    for field in ["activeDeadlineSeconds", "tolerations", "schedulingGates"] {
        keep(&mut allowed, field, old);
    }
    let (grace, before) = both("terminationGracePeriodSeconds");
    if before.number().is_some_and(|before| before < 0) && grace.number() == Some(1) {
        keep(&mut allowed, "terminationGracePeriodSeconds", old);
    }
    // While a pod has gates, its choice of nodes can still be narrowed down.
    if !gates.1.is_empty() {
        let (selector, before) = both("nodeSelector");
        let is_kept = |(key, value): (&str, Place<'_>)| selector.key(key).text() == value.text();
        if !before.entries().all(is_kept) {
            let detail =
                "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
            report.invalid(&selector, detail);
        }
        keep(&mut allowed, "nodeSelector", old);
        if let Some(affinity) = allowed.get_mut("affinity") {
            keep(affinity, "nodeAffinity", &old.at("affinity"));
        }
    }
    if !is_same(&allowed, old.value) {
        let changes = difference(&allowed, old.value);
        let detail = "pod updates may not change fields other than";
        report.forbidden(new, format!("{detail} {CHANGEABLE}\n{changes}"));
    }
}

/// Restores the old value of a field, if the value around it is an object.
fn keep(object: &mut Value, field: &str, old: &Place<'_>) {
    if let Value::Object(fields) = object {
        fields.insert(field, old.at(field).value.clone());
    }
}

fn check_added_tolerations(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    if is_same(new.value, old.value) {
        return;
    }
    let without_seconds = |toleration: Place<'_>| {
        let mut value = toleration.value.clone();
        if let Value::Object(fields) = &mut value {
            fields.remove("tolerationSeconds");
        }
        value.to_string()
    };
    let known: HashSet<String> = new.items().map(without_seconds).collect();
    let mut before = old.items().map(without_seconds);
    if !before.all(|toleration| known.contains(&toleration)) {
        let detail = "existing toleration can not be modified except its tolerationSeconds";
        report.forbidden(new, detail);
    }
}

fn check_removed_gates(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    let known: HashSet<&str> = old.items().map(|gate| gate.at("name").text()).collect();
    for name in new.items().map(|gate| gate.at("name")) {
        if !known.contains(name.text()) {
            let detail = "only deletion is allowed, but found new scheduling gate";
            report.forbidden(&name, format!("{detail} '{}'", name.text()));
        }
    }
}
