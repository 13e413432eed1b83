//! Checks for pods, pod templates and pod updates.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::container::{self, PodContext};
use super::error_list::ErrorList;
use super::field::{Field, diff, semantic_eq};
use super::{labels, names, rules, scheduling, security, volume};
use crate::json::Value;
use crate::meta::MIRROR_POD_ANNOTATION;
use crate::resource::list;

const DEFAULT_GRACE_PERIOD_SECONDS: i64 = 30;

const MAX_ACTIVE_DEADLINE_SECONDS: i64 = i32::MAX as i64;

/// The mutable pod fields, as listed in upstream's message.
const MUTABLE_FIELDS: &str = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,\
     `spec.tolerations` (only additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to be \
     set to 1 if it was previously negative)";

const ONLY_CPU_AND_MEMORY: &str = "only cpu and memory resources are mutable";

/// Checks a pod.
pub(super) fn check(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    if errs.skip_pod_spec {
        return;
    }
    let spec = new.at("spec");
    check_spec(&spec, errs);
    for image in container::all(&spec).map(|container| container.at("image")) {
        if image.as_str() != image.as_str().trim() {
            errs.invalid_str(&image, "must not have leading or trailing whitespace");
        }
    }
    volume::check_for_pod(new, errs);
    if is_mirror(new) && !spec.at("resourceClaims").is_empty() {
        errs.forbidden(new, "static pods do not support resource claims");
    }
    match old {
        Some(old) => check_update(&spec, &old.at("spec"), errs),
        None => {
            check_annotations(&new.at("metadata.annotations"), &spec, errs);
            security::check_profiles_match(&new.at("metadata.annotations"), &spec, errs);
            let (gates, ephemeral) = (spec.at("schedulingGates"), spec.at("ephemeralContainers"));
            if !ephemeral.is_empty() {
                errs.forbidden(&ephemeral, "cannot be set on create");
            }
            if !spec.at("nodeName").is_empty() && !gates.is_empty() {
                let detail = "cannot be set until all schedulingGates have been cleared";
                errs.forbidden(&spec.at("nodeName"), detail);
            }
        }
    }
}

/// Checks a pod template.
pub(super) fn check_template(template: &Field<'_>, errs: &mut ErrorList) {
    if errs.skip_pod_spec {
        return;
    }
    check_metadata(template, errs);
    check_spec(&template.at("spec"), errs);
    let ephemeral = template.at("spec.ephemeralContainers");
    if !ephemeral.is_empty() {
        let detail = "ephemeral containers not allowed in pod template";
        errs.forbidden(&ephemeral, detail);
    }
}

/// Checks the labels and annotations of a template. Like upstream, omits `metadata` from the paths.
fn check_metadata(template: &Field<'_>, errs: &mut ErrorList) {
    let metadata = template.at("metadata");
    let field = |name: &str| {
        metadata
            .at(name)
            .with_path(format!("{}.{name}", template.path))
    };
    labels::check(&field("labels"), errs);
    labels::check_annotations(&field("annotations"), errs);
    check_annotations(&field("annotations"), &template.at("spec"), errs);
    security::check_profiles_match(&field("annotations"), &template.at("spec"), errs);
}

/// Checks the annotations of a pod that Kubernetes acts on.
fn check_annotations(annotations: &Field<'_>, spec: &Field<'_>, errs: &mut ErrorList) {
    for (key, value) in annotations.entries() {
        match key {
            MIRROR_POD_ANNOTATION if spec.at("nodeName").is_empty() => {
                errs.invalid(
                    &value,
                    "must set spec.nodeName if mirror pod annotation is set",
                );
            }
            "controller.kubernetes.io/pod-deletion-cost" => {
                let text = value.as_str();
                let is_padded = text.starts_with('+') || (text.starts_with('0') && text != "0");
                if is_padded || text.parse::<i32>().is_err() {
                    errs.invalid(&value, "must be a 32bit integer");
                }
            }
            "scheduler.alpha.kubernetes.io/tolerations" => {
                scheduling::check_toleration_annotation(&value, errs)
            }
            _ => {}
        }
    }
    security::check_profile_annotations(annotations, spec, errs);
}

/// The mirror pod and AppArmor annotations are immutable, through every subresource.
pub(super) fn check_annotation_update(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    let (annotations, before) = (
        new.at("metadata.annotations"),
        old.at("metadata.annotations"),
    );
    if annotations.value == before.value {
        return;
    }
    let immutable = |key: &str| match key {
        MIRROR_POD_ANNOTATION => Some("mirror pod annotation"),
        _ if key.starts_with("container.apparmor.security.beta.kubernetes.io/") => {
            Some("AppArmor annotations")
        }
        _ => None,
    };
    for (key, value) in before.entries() {
        if let Some(what) = immutable(key).filter(|_| annotations.key(key).value != value.value) {
            errs.forbidden(&value, format!("may not remove or update {what}"));
        }
    }
    for (key, value) in annotations.entries() {
        if let Some(what) = immutable(key).filter(|_| !before.key(key).is_set()) {
            errs.forbidden(&value, format!("may not add {what}"));
        }
    }
    check_annotations(&annotations, &new.at("spec"), errs);
}

/// Checks an update to the `ephemeralcontainers` subresource: containers can only be added.
pub(super) fn check_ephemeral_containers(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    if is_mirror(old) {
        return errs.forbidden(new, "static pods do not support ephemeral containers");
    }
    check(new, Some(new), errs);
    let containers = new.at("spec.ephemeralContainers");
    let by_name: HashMap<&str, &Value> = containers
        .items()
        .map(|container| (container.at("name").as_str(), container.value))
        .collect();
    for before in old.at("spec.ephemeralContainers").items() {
        let name = before.at("name").as_str();
        let what = match by_name.get(name) {
            None => "removed",
            Some(now) if !semantic_eq(now, before.value) => "changed",
            Some(_) => continue,
        };
        errs.forbidden(
            &containers,
            format!("existing ephemeral containers {name:?} may not be {what}\n"),
        );
    }
}

/// Checks an update to the `resize` subresource: only the CPU and memory of existing containers or the pod can change.
pub(super) fn check_resize(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    if is_mirror(old) {
        return errs.forbidden(new, "static pods cannot be resized");
    }
    if old.at("spec.os.name").as_str() == "windows" {
        return errs.forbidden(new, "windows pods cannot be resized");
    }
    check(new, Some(new), errs);
    let (spec, before) = (new.at("spec"), old.at("spec"));
    if list::qos_class(spec.value) != list::qos_class(before.value) {
        let class = old.at("status.qosClass").value.clone();
        errs.invalid_value(
            &spec,
            class,
            "Pod QOS Class may not change as a result of resizing",
        );
    }
    let mut statuses = old.at("status.containerStatuses").items();
    let running = statuses.find(|status| status.at("state.running").is_set());
    if running.is_some_and(|status| !status.at("resources").is_set()) {
        errs.forbidden(&spec, "Pod running on node without support for resize");
    }
    check_resized_resources(&spec, &before, &spec, errs);
    for list in ["containers", "initContainers"] {
        let (containers, before) = (spec.at(list), before.at(list));
        if containers.len() != before.len() {
            errs.forbidden(
                &containers,
                format!("{list} may not be added or removed on resize"),
            );
            continue;
        }
        for (container, before) in containers.items().zip(before.items()) {
            let name = container.at("name");
            if name.value != before.at("name").value {
                errs.forbidden(
                    &name,
                    format!("{list} may not be renamed or reordered on resize"),
                );
                continue;
            }
            let error_field = if list == "containers" {
                &spec
            } else {
                &container
            };
            check_resized_resources(&container, &before, error_field, errs);
            if !semantic_eq(
                container.at("resizePolicy").value,
                before.at("resizePolicy").value,
            ) {
                errs.forbidden(error_field, ONLY_CPU_AND_MEMORY);
            }
        }
    }
}

/// Compares the `resources` of two containers or pod specs. Upstream reports changes to other resources on
/// `error_field`.
fn check_resized_resources(
    new: &Field<'_>,
    old: &Field<'_>,
    error_field: &Field<'_>,
    errs: &mut ErrorList,
) {
    let (resources, before) = (new.at("resources"), old.at("resources"));
    let mut is_other_changed =
        !semantic_eq(resources.at("claims").value, before.at("claims").value);
    for list in ["requests", "limits"] {
        let (now, before) = (resources.at(list), before.at(list));
        if before.entries().any(|(name, _)| !now.key(name).is_set()) {
            errs.forbidden(&now, format!("resource {list} cannot be removed"));
        }
        let others = |list: &Field<'_>| {
            let mut quantities = list::from_value(list.value);
            quantities.retain(|name, _| name != "cpu" && name != "memory");
            quantities
        };
        is_other_changed |= others(&now) != others(&before);
    }
    if is_other_changed {
        errs.forbidden(error_field, ONLY_CPU_AND_MEMORY);
    }
}

fn is_mirror(pod: &Field<'_>) -> bool {
    pod.at("metadata.annotations")
        .key(MIRROR_POD_ANNOTATION)
        .is_set()
}

fn check_spec(spec: &Field<'_>, errs: &mut ErrorList) {
    let (volumes, claims) = (spec.at("volumes"), spec.at("resourceClaims"));
    let volume_names = volume::check_all(&volumes, errs);
    errs.check_unique_names(&claims);
    for claim in claims.items() {
        rules::check("PodResourceClaim", &claim, errs);
    }
    let names = claims.items().map(|claim| claim.at("name").as_str());
    let claims: BTreeSet<&str> = names.collect();
    let volumes_of = |kinds: &[&str]| {
        let volumes = volumes.value.items().iter();
        let matching = volumes.filter(|volume| kinds.iter().any(|kind| !volume[kind].is_null()));
        matching.map(|volume| volume["name"].text()).collect()
    };
    let grace_period = spec.at("terminationGracePeriodSeconds").as_i64();
    let pod = PodContext {
        claim_volumes: volumes_of(&["persistentVolumeClaim", "ephemeral"]),
        empty_dirs: volumes_of(&["emptyDir"]),
        restart_policy: spec.at("restartPolicy").as_str(),
        volume_names,
        unknown_claim: container::unknown_claim(&claims),
        claims,
        grace_period: grace_period.unwrap_or(DEFAULT_GRACE_PERIOD_SECONDS),
    };
    container::check_all(spec, &pod, errs);
    rules::check("PodSpec", spec, errs);
}

/// Checks that host ports equal container ports in a pod that uses the host network.
pub(super) fn check_host_network(spec: &Field<'_>, errs: &mut ErrorList) {
    let containers = spec.at("containers").items();
    for port in containers.flat_map(|container| container.at("ports").items()) {
        let (host, inner) = (port.at("hostPort"), port.at("containerPort"));
        if host.as_i64().is_some_and(|number| number != 0) && host.as_i64() != inner.as_i64() {
            let detail = "must match `containerPort` when `hostNetwork` is true";
            errs.invalid(&host, detail);
        }
    }
}

/// Checks the DNS policy and configuration.
pub(super) fn check_dns(spec: &Field<'_>, errs: &mut ErrorList) {
    let config = spec.at("dnsConfig");
    if spec.at("dnsPolicy").as_str() == "None" {
        if !config.is_set() {
            return errs.required(&config, "must provide `dnsConfig` when `dnsPolicy` is None");
        }
        if config.at("nameservers").is_empty() {
            let detail = "must provide at least one DNS nameserver when `dnsPolicy` is None";
            return errs.required(&config.at("nameservers"), detail);
        }
    }
    rules::check("PodDNSConfig", &config, errs);
}

/// Checks the total length of the DNS search list.
pub(super) fn check_searches(searches: &Field<'_>, errs: &mut ErrorList) {
    if searches.strings().join(" ").len() > 2048 {
        let detail =
            "must not have more than 2048 characters (including spaces) in the search list";
        errs.invalid(searches, detail);
    }
    for search in searches.items().filter(|search| search.as_str() != ".") {
        // A label may start with an underscore, and contain more of them.
        let domain = search.as_str().strip_suffix('.').unwrap_or(search.as_str());
        let labels = domain
            .split('.')
            .map(|label| label.strip_prefix('_').unwrap_or(label).replace('_', "-"));
        errs.invalid_each(
            &search,
            names::subdomain(&labels.collect::<Vec<_>>().join(".")),
        );
    }
}

/// Checks the names of scheduling gates.
pub(super) fn check_gates(gates: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for gate in gates.items() {
        let name = gate.at("name").with_path(&gate.path);
        errs.invalid_each(&name, names::qualified(name.as_str()));
        if !seen.insert(name.as_str()) {
            errs.duplicate(&name);
        }
    }
}

/// Checks that only mutable fields of a pod spec have changed.
fn check_update(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    let mut allowed = new.value.clone();
    for kind in ["containers", "initContainers"] {
        let (new_containers, old_containers) = (new.at(kind), old.at(kind));
        if new_containers.len() != old_containers.len() {
            let detail = format!("pod updates may not add or remove {kind}");
            return errs.forbidden(&new_containers, detail);
        }
        for (index, container) in old_containers.items().enumerate() {
            if let Some(changed) = allowed.get_mut(kind).and_then(|list| list.item_mut(index)) {
                restore(changed, "image", &container);
            }
        }
    }
    let deadline = new.at("activeDeadlineSeconds");
    let before = old.at("activeDeadlineSeconds").as_i64();
    match (deadline.as_i64(), before) {
        (Some(now), _) if !(0..=MAX_ACTIVE_DEADLINE_SECONDS).contains(&now) => {
            let detail = format!("must be between 0 and {MAX_ACTIVE_DEADLINE_SECONDS}, inclusive");
            return errs.invalid(&deadline, detail);
        }
        (Some(now), Some(before)) if before < now => {
            return errs.invalid(&deadline, "must be less than or equal to previous value");
        }
        (None, Some(_)) => {
            let detail = "must not update from a positive integer to nil value";
            errs.invalid(&deadline, detail);
        }
        _ => {}
    }
    let both = |field: &str| (new.at(field), old.at(field));
    let (tolerations, gates) = (both("tolerations"), both("schedulingGates"));
    check_added_tolerations(&tolerations.0, &tolerations.1, errs);
    check_removed_gates(&gates.0, &gates.1, errs);
    for field in ["activeDeadlineSeconds", "tolerations", "schedulingGates"] {
        restore(&mut allowed, field, old);
    }
    let (grace_period, before) = both("terminationGracePeriodSeconds");
    if before.as_i64().is_some_and(|before| before < 0) && grace_period.as_i64() == Some(1) {
        restore(&mut allowed, "terminationGracePeriodSeconds", old);
    }
    // While a pod has scheduling gates, its node selection can still be tightened.
    if !gates.1.is_empty() {
        let (selector, before) = both("nodeSelector");
        let is_kept =
            |(key, value): (&str, Field<'_>)| selector.key(key).as_str() == value.as_str();
        if !before.entries().all(is_kept) {
            let detail =
                "only additions to spec.nodeSelector are allowed (no mutations or deletions)";
            errs.invalid(&selector, detail);
        }
        restore(&mut allowed, "nodeSelector", old);
        let (affinity, before) = both("affinity");
        check_gated_affinity_update(&affinity, &before, errs);
        let is_same_part =
            |part: &&str| semantic_eq(affinity.at(part).value, before.at(part).value);
        if ["podAffinity", "podAntiAffinity"].iter().all(is_same_part) {
            restore(&mut allowed, "affinity", old);
        }
    }
    if !semantic_eq(&allowed, old.value) {
        let changes = diff(&allowed, old.value);
        let detail = "pod updates may not change fields other than";
        errs.forbidden(new, format!("{detail} {MUTABLE_FIELDS}\n{changes}"));
    }
}

/// The required node affinity of a gated pod may only gain requirements.
fn check_gated_affinity_update(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    const TERMS: &str =
        "nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms";
    let (terms, before) = (new.at(TERMS), old.at(TERMS));
    if !before.is_empty() && terms.len() != before.len() {
        let detail = "no additions/deletions to non-empty NodeSelectorTerms list are allowed";
        return errs.invalid(&terms, detail);
    }
    for (term, before) in terms.items().zip(before.items()) {
        let is_extended = |list: &&str| {
            let (now, before) = (term.at(list), before.at(list));
            let mut pairs = now.items().zip(before.items());
            now.len() >= before.len()
                && pairs.all(|(now, before)| semantic_eq(now.value, before.value))
        };
        // An empty term matches no node, so that any addition would widen it.
        let is_widened = before.is_empty() && !term.is_empty();
        if is_widened || !["matchExpressions", "matchFields"].iter().all(is_extended) {
            errs.invalid(
                &term,
                "only additions are allowed (no mutations or deletions)",
            );
        }
    }
}

/// Restores the old value of a field, if `object` is an object.
fn restore(object: &mut Value, field: &str, old: &Field<'_>) {
    if let Value::Object(fields) = object {
        fields.insert(field, old.at(field).value.clone());
    }
}

fn check_added_tolerations(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    if semantic_eq(new.value, old.value) {
        return;
    }
    let without_seconds = |toleration: Field<'_>| {
        let mut value = toleration.value.clone();
        if let Value::Object(fields) = &mut value {
            fields.remove("tolerationSeconds");
        }
        value.to_string()
    };
    let existing: HashSet<String> = new.items().map(without_seconds).collect();
    let mut before = old.items().map(without_seconds);
    if !before.all(|toleration| existing.contains(&toleration)) {
        let detail = "existing toleration can not be modified except its tolerationSeconds";
        errs.forbidden(new, detail);
    }
}

fn check_removed_gates(new: &Field<'_>, old: &Field<'_>, errs: &mut ErrorList) {
    let existing: HashSet<&str> = old.items().map(|gate| gate.at("name").as_str()).collect();
    for name in new.items().map(|gate| gate.at("name")) {
        if !existing.contains(name.as_str()) {
            let detail = "only deletion is allowed, but found new scheduling gate";
            errs.forbidden(&name, format!("{detail} '{}'", name.as_str()));
        }
    }
}
