//! Rules for pods and templates of pods that are code, and the little of a pod that may change.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::container::{self, Pod};
use super::place::{Place, difference, is_same};
use super::report::Report;
use super::{labels, names, rows, volume};
use crate::auth::node_authorizer::MIRROR;
use crate::json::Value;
use crate::resource::list;

/// The seconds that containers have to end by default.
const GRACE: i64 = 30;

/// The most seconds a pod may be active.
const MOST_ACTIVE: i64 = i32::MAX as i64;

/// The fields of a pod that may change.
const CHANGEABLE: &str = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,\
     `spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be \
     set to 1 if it was previously negative)";

const ONLY_CPU_AND_MEMORY: &str = "only cpu and memory resources are mutable";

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
            check_annotations(new, report);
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
    check_seccomp_annotations(&field("annotations"), report);
}

/// Checks the annotations of a pod that the kubelet acts on.
fn check_annotations(pod: &Place<'_>, report: &mut Report) {
    let annotations = pod.at("metadata.annotations");
    let mirror = annotations.key(MIRROR);
    if mirror.is_there() && pod.at("spec.nodeName").is_empty() {
        report.invalid(
            &mirror,
            "must set spec.nodeName if mirror pod annotation is set",
        );
    }
    check_seccomp_annotations(&annotations, report);
}

fn check_seccomp_annotations(annotations: &Place<'_>, report: &mut Report) {
    for (key, profile) in annotations.entries() {
        if key != "seccomp.security.alpha.kubernetes.io/pod"
            && !key.starts_with("container.seccomp.security.alpha.kubernetes.io/")
        {
            continue;
        }
        let profile = profile.called(format!("{}.{key}", annotations.path));
        match profile.text() {
            "runtime/default" | "docker/default" | "unconfined" => {}
            text => match text.strip_prefix("localhost/") {
                Some(path) => {
                    let path = Value::from(path);
                    volume::check_descending(&Place::whole(&path).called(&profile.path), report);
                }
                None => report.invalid(&profile, "must be a valid seccomp profile"),
            },
        }
    }
}

/// The mirror pod and AppArmor annotations are immutable, through every subresource.
pub(super) fn check_annotation_update(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    let (annotations, before) = (
        new.at("metadata.annotations"),
        old.at("metadata.annotations"),
    );
    if annotations.value == before.value {
        return;
    }
    let immutable = |key: &str| match key {
        MIRROR => Some("mirror pod annotation"),
        _ if key.starts_with("container.apparmor.security.beta.kubernetes.io/") => {
            Some("AppArmor annotations")
        }
        _ => None,
    };
    for (key, value) in before.entries() {
        if let Some(what) = immutable(key).filter(|_| annotations.key(key).value != value.value) {
            report.forbidden(&value, format!("may not remove or update {what}"));
        }
    }
    for (key, value) in annotations.entries() {
        if let Some(what) = immutable(key).filter(|_| !before.key(key).is_there()) {
            report.forbidden(&value, format!("may not add {what}"));
        }
    }
    check_annotations(new, report);
}

/// Rules for the `ephemeralcontainers` subresource: containers can only be added.
pub(super) fn check_ephemeral_containers(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    if is_mirror(old) {
        return report.forbidden(new, "static pods do not support ephemeral containers");
    }
    check(new, Some(new), report);
    let containers = new.at("spec.ephemeralContainers");
    let by_name: HashMap<&str, &Value> = containers
        .items()
        .map(|container| (container.at("name").text(), container.value))
        .collect();
    for before in old.at("spec.ephemeralContainers").items() {
        let name = before.at("name").text();
        let what = match by_name.get(name) {
            None => "removed",
            Some(now) if !is_same(now, before.value) => "changed",
            Some(_) => continue,
        };
        report.forbidden(
            &containers,
            format!("existing ephemeral containers {name:?} may not be {what}\n"),
        );
    }
}

/// Rules for the `resize` subresource: only the CPU and memory of existing containers, or of the pod, can change.
pub(super) fn check_resize(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    if is_mirror(old) {
        return report.forbidden(new, "static pods cannot be resized");
    }
    if old.at("spec.os.name").text() == "windows" {
        return report.forbidden(new, "windows pods cannot be resized");
    }
    check(new, Some(new), report);
    let (spec, before) = (new.at("spec"), old.at("spec"));
    if list::qos_class(spec.value) != list::qos_class(before.value) {
        let class = old.at("status.qosClass").value.clone();
        report.invalid_value(
            &spec,
            class,
            "Pod QOS Class may not change as a result of resizing",
        );
    }
    let mut statuses = old.at("status.containerStatuses").items();
    let running = statuses.find(|status| status.at("state.running").is_there());
    if running.is_some_and(|status| !status.at("resources").is_there()) {
        report.forbidden(&spec, "Pod running on node without support for resize");
    }
    check_resized_resources(&spec, &before, &spec, report);
    for list in ["containers", "initContainers"] {
        let (containers, before) = (spec.at(list), before.at(list));
        if containers.len() != before.len() {
            report.forbidden(
                &containers,
                format!("{list} may not be added or removed on resize"),
            );
            continue;
        }
        for (container, before) in containers.items().zip(before.items()) {
            let name = container.at("name");
            if name.value != before.at("name").value {
                report.forbidden(
                    &name,
                    format!("{list} may not be renamed or reordered on resize"),
                );
                continue;
            }
            let blamed = if list == "containers" {
                &spec
            } else {
                &container
            };
            check_resized_resources(&container, &before, blamed, report);
            if !is_same(
                container.at("resizePolicy").value,
                before.at("resizePolicy").value,
            ) {
                report.forbidden(blamed, ONLY_CPU_AND_MEMORY);
            }
        }
    }
}

/// Compares the `resources` of two containers or pod specs. Upstream reports changes of other resources at `blamed`.
fn check_resized_resources(
    new: &Place<'_>,
    old: &Place<'_>,
    blamed: &Place<'_>,
    report: &mut Report,
) {
    let (resources, before) = (new.at("resources"), old.at("resources"));
    let mut is_other_changed = !is_same(resources.at("claims").value, before.at("claims").value);
    for list in ["requests", "limits"] {
        let (now, before) = (resources.at(list), before.at(list));
        if before.entries().any(|(name, _)| !now.key(name).is_there()) {
            report.forbidden(&now, format!("resource {list} cannot be removed"));
        }
        let others = |list: &Place<'_>| {
            let mut quantities = list::read(list.value);
            quantities.retain(|name, _| name != "cpu" && name != "memory");
            quantities
        };
        is_other_changed |= others(&now) != others(&before);
    }
    if is_other_changed {
        report.forbidden(blamed, ONLY_CPU_AND_MEMORY);
    }
}

fn is_mirror(pod: &Place<'_>) -> bool {
    pod.at("metadata.annotations").key(MIRROR).is_there()
}

/// Checks the name of a sysctl. The kubelet makes a path below `/proc/sys` of it.
pub(super) fn check_sysctl_name(name: &Place<'_>, report: &mut Report) {
    const MAX_LENGTH: usize = 253;
    const SEGMENT: &str = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?";
    let is_alphanumeric = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    let is_segment = |segment: &str| {
        segment.starts_with(is_alphanumeric)
            && segment.ends_with(is_alphanumeric)
            && segment
                .chars()
                .all(|letter| is_alphanumeric(letter) || "-_".contains(letter))
    };
    if name.len() > MAX_LENGTH || !name.text().split(['.', '/']).all(is_segment) {
        let detail = format!(
            "must have at most {MAX_LENGTH} characters and match regex ^({SEGMENT}[\\./])*{SEGMENT}$"
        );
        report.invalid_text(name, detail);
    }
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
        let (affinity, before) = both("affinity");
        check_narrowed_affinity(&affinity, &before, report);
        let is_same_part = |part: &&str| is_same(affinity.at(part).value, before.at(part).value);
        if ["podAffinity", "podAntiAffinity"].iter().all(is_same_part) {
            keep(&mut allowed, "affinity", old);
        }
    }
    if !is_same(&allowed, old.value) {
        let changes = difference(&allowed, old.value);
        let detail = "pod updates may not change fields other than";
        report.forbidden(new, format!("{detail} {CHANGEABLE}\n{changes}"));
    }
}

/// The required node affinity of a gated pod may only gain requirements.
fn check_narrowed_affinity(new: &Place<'_>, old: &Place<'_>, report: &mut Report) {
    const TERMS: &str =
        "nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms";
    let (terms, before) = (new.at(TERMS), old.at(TERMS));
    if !before.is_empty() && terms.len() != before.len() {
        let detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return report.invalid(&terms, detail);
    }
    for (term, before) in terms.items().zip(before.items()) {
        let is_extended = |list: &&str| {
            let (now, before) = (term.at(list), before.at(list));
            let mut pairs = now.items().zip(before.items());
            now.len() >= before.len() && pairs.all(|(now, before)| is_same(now.value, before.value))
        };
        if !["matchExpressions", "matchFields"].iter().all(is_extended) {
            report.invalid(
                &term,
                "only additions are allowed (no mutations or deletions)",
            );
        }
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
