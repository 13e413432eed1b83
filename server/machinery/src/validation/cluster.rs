//! Checks for Nodes, ResourceQuotas, LimitRanges, PriorityClasses and StorageVersionMigrations.

use std::collections::{BTreeSet, HashSet};

use super::error_list::{ErrorList, IMMUTABLE};
use super::field::Field;
use super::names;
use super::resources::{self, Context};
use crate::json::json;
use crate::resource::quantity::Quantity;

/// The highest user-definable priority.
const MAX_USER_PRIORITY: i64 = 1_000_000_000;

/// The system priority classes and their values.
const SYSTEM_CLASSES: [(&str, i64); 2] = [
    ("system-cluster-critical", 2_000_000_000),
    ("system-node-critical", 2_000_001_000),
];

/// The supported quota scopes.
const SCOPES: [&str; 7] = [
    "BestEffort",
    "CrossNamespacePodAffinity",
    "NotBestEffort",
    "NotTerminating",
    "PriorityClass",
    "Terminating",
    "VolumeAttributesClass",
];

/// The maximum number of resources in one list of a LimitRange. Each may be applied to every container of every pod.
const MAX_RESOURCES: usize = 1000;

/// Upstream's message for a scope that is incompatible with a tracked resource.
const UNSUPPORTED_SCOPE_MSG: &str = "unsupported scope applied to resource";

/// Checks a node update. Some fields can be set only once.
pub(super) fn check_node(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let mut seen = HashSet::new();
    for address in new.at("status.addresses").items() {
        if !seen.insert((address.at("type").as_str(), address.at("address").as_str())) {
            errs.duplicate(&address);
        }
    }
    errs.forbid_change(
        &new.at("spec.externalID"),
        &old.at("spec.externalID"),
        "may not be updated",
    );
    for (field, displayed) in [("podCIDRs", "podCIDR"), ("providerID", "providerID")] {
        let (now, before) = (new.at("spec").at(field), old.at("spec").at(field));
        if !before.is_empty() {
            let detail =
                format!("node updates may not change {displayed} except from \"\" to valid");
            errs.forbid_change(&now, &before, &detail);
        }
    }
}

/// Checks that the features of a node are sorted.
pub(super) fn check_declared_features(features: &Field<'_>, errs: &mut ErrorList) {
    for (previous, feature) in features.items().zip(features.items().skip(1)) {
        if previous.as_str() > feature.as_str() {
            errs.invalid(&feature, "list must be sorted alphabetically");
        }
    }
}

/// Checks that the outcome and the resourceVersion of a migration are final.
pub(super) fn check_migration_status(
    new: &Field<'_>,
    old: Option<&Field<'_>>,
    errs: &mut ErrorList,
) {
    let Some(old) = old else { return };
    let (status, before) = (new.at("status"), old.at("status"));
    if !before.at("resourceVersion").is_empty() {
        errs.check_immutable(&status.at("resourceVersion"), &before.at("resourceVersion"));
    }
    let conditions = status.at("conditions");
    if status.has_condition("Succeeded", "True") && status.has_condition("Failed", "True") {
        errs.invalid(
            &conditions,
            "Both success and failed conditions cannot be true at the same time",
        );
    }
    for (kind, name) in [("Succeeded", "Success"), ("Failed", "Failed")] {
        if before.has_condition(kind, "True") && !status.has_condition(kind, "True") {
            errs.invalid(
                &conditions,
                format!("{name} condition cannot be set to false once it is true"),
            );
        }
    }
}

/// Checks a node's capacity or allocatable resources.
pub(super) fn check_node_resources(quantities: &Field<'_>, errs: &mut ErrorList) {
    for (name, quantity) in quantities.entries() {
        let field = quantity.with_path(format!("{}.{name}", quantities.path));
        resources::check_quantity(&field, name, errs);
    }
}

/// Checks that the scopes of a quota are unchanged, ignoring order.
pub(super) fn check_scope_update(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let field = new.at("spec.scopes");
    let before = old.map_or_else(|| field.clone(), |old| old.at("spec.scopes"));
    let [now, before] = [&field, &before].map(|list| BTreeSet::from_iter(list.strings()));
    if now != before {
        errs.invalid(&field, IMMUTABLE);
    }
}

/// Checks that the scopes of a quota are supported, and compatible with each other and with its resources.
pub(super) fn check_scopes(spec: &Field<'_>, errs: &mut ErrorList) {
    let scopes = spec.at("scopes");
    let names = scopes.strings();
    let incompatible = incompatible_scopes(spec);
    let mut reported = Vec::new();
    for scope in &names {
        let detail = if !SCOPES.contains(scope) {
            "unsupported scope"
        } else if incompatible.contains(scope) {
            UNSUPPORTED_SCOPE_MSG
        } else {
            continue;
        };
        // Each error contains the whole list, so report it only once.
        if !reported.contains(&detail) {
            reported.push(detail);
            errs.invalid(&scopes, detail);
        }
    }
    if has_conflict(&names) {
        errs.invalid(&scopes, "conflicting scopes");
    }
}

/// Like [`check_scopes`] for `scopeSelector`, including operators and values.
pub(super) fn check_selected_scopes(spec: &Field<'_>, errs: &mut ErrorList) {
    let selector = spec.at("scopeSelector");
    let expressions = selector.at("matchExpressions");
    let incompatible = incompatible_scopes(spec);
    let mut has_incompatible = false;
    let mut names = Vec::new();
    for expression in expressions.items() {
        let field = |name: &str| {
            // Upstream omits the index of the expression.
            let value = expression.at(name);
            value.with_path(format!("{}.{name}", expressions.path))
        };
        let (scope, operator, values) = (field("scopeName"), field("operator"), field("values"));
        if !SCOPES.contains(&scope.as_str()) {
            errs.invalid_str(&scope, "unsupported scope");
        }
        // Report this only once, because the error contains the whole selector.
        if !has_incompatible && incompatible.contains(&scope.as_str()) {
            has_incompatible = true;
            errs.invalid_value(&expressions, selector.value.clone(), UNSUPPORTED_SCOPE_MSG);
        }
        let has_values = ["PriorityClass", "VolumeAttributesClass"].contains(&scope.as_str());
        if SCOPES.contains(&scope.as_str()) && !has_values && operator.as_str() != "Exists" {
            errs.invalid_str(
                &operator,
                "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, \
                 ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, \
                 ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity",
            );
        }
        match operator.as_str() {
            "In" | "NotIn" if values.is_empty() => errs.required(
                &values,
                "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector",
            ),
            "Exists" | "DoesNotExist" if !values.is_empty() => errs.invalid(
                &values,
                "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector",
            ),
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            _ => errs.invalid_str(&operator, "not a valid selector operator"),
        }
        names.push(scope.as_str());
    }
    if has_conflict(&names) {
        let scopes = spec.at("scopes").with_path(expressions.path);
        errs.invalid(&scopes, "conflicting scopes");
    }
}

/// Returns the scopes that are incompatible with at least one resource of a quota.
fn incompatible_scopes(spec: &Field<'_>) -> Vec<&'static str> {
    let hard = spec.at("hard");
    let mut scopes = SCOPES.to_vec();
    scopes.retain(|scope| {
        let mut counted = hard.entries();
        counted.any(|(resource, _)| !is_scope_valid_for(scope, resource))
    });
    scopes
}

/// Returns whether a quota with `scope` may track `resource`. Non-standard resources are valid in all scopes.
fn is_scope_valid_for(scope: &str, resource: &str) -> bool {
    let compute = [
        "cpu",
        "limits.cpu",
        "limits.memory",
        "memory",
        "requests.cpu",
        "requests.memory",
    ];
    match scope {
        _ if !resources::is_standard_quota_resource(resource) => true,
        "Terminating"
        | "NotTerminating"
        | "NotBestEffort"
        | "PriorityClass"
        | "CrossNamespacePodAffinity" => resource == "pods" || compute.contains(&resource),
        "BestEffort" => resource == "pods",
        "VolumeAttributesClass" => {
            ["persistentvolumeclaims", "requests.storage"].contains(&resource)
        }
        _ => true,
    }
}

fn has_conflict(scopes: &[&str]) -> bool {
    let has = |scope: &str| scopes.contains(&scope);
    (has("BestEffort") && has("NotBestEffort")) || (has("Terminating") && has("NotTerminating"))
}

/// Checks the items of a LimitRange.
pub(super) fn check_limits(limits: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for limit in limits.items() {
        let kind = limit.at("type");
        let errors = names::qualified(kind.as_str());
        let standard = ["Container", "PersistentVolumeClaim", "Pod"];
        if !errors.is_empty() {
            errs.invalid_each(&kind, errors);
        } else if !kind.as_str().contains('/') && !standard.contains(&kind.as_str()) {
            errs.invalid(&kind, "must be a standard limit type or fully qualified");
        }
        if !seen.insert(kind.as_str()) {
            errs.duplicate_value(&kind, json!(kind.as_str()), "");
        }
        check_limit(&limit, errs);
    }
}

fn check_limit(limit: &Field<'_>, errs: &mut ErrorList) {
    let kind = limit.at("type").as_str();
    let context = match kind {
        "Pod" | "Container" => Context::Container,
        _ => Context::Any,
    };
    let mut keys = BTreeSet::new();
    for field in [
        "max",
        "min",
        "default",
        "defaultRequest",
        "maxLimitRequestRatio",
    ] {
        let quantities = limit.at(field);
        if kind == "Pod" && field.starts_with("default") {
            if !quantities.is_empty() {
                errs.forbidden(&quantities, "may not be specified when `type` is 'Pod'");
            }
            continue;
        }
        if quantities.len() > MAX_RESOURCES {
            errs.too_many(&quantities, MAX_RESOURCES);
            continue;
        }
        for (name, quantity) in quantities.entries() {
            resources::check_name(&quantity, name, context, errs);
            keys.insert(name);
        }
    }
    if kind == "PersistentVolumeClaim"
        && !["max", "min"]
            .iter()
            .any(|field| limit.at(field).key("storage").is_set())
    {
        let detail =
            "either minimum or maximum storage value is required, but neither was provided";
        errs.required(&limit.at("limits"), detail);
    }
    for key in keys {
        check_order(limit, key, errs);
    }
}

/// Checks that min <= default request <= default <= max for one resource.
fn check_order(limit: &Field<'_>, key: &str, errs: &mut ErrorList) {
    let entry = |field: &str| limit.at(field).key(key);
    let quantity = |field: &str| Quantity::from_value(entry(field).value).ok();
    // Each pair, and the field that the error is reported on.
    for (low, high, reported) in [
        ("min", "max", "min"),
        ("min", "defaultRequest", "defaultRequest"),
        ("defaultRequest", "max", "defaultRequest"),
        ("defaultRequest", "default", "defaultRequest"),
        ("min", "default", "default"),
        ("default", "max", "default"),
    ] {
        if let (Some(min), Some(max)) = (quantity(low), quantity(high))
            && min > max
        {
            let label = |field: &str| match field {
                "defaultRequest" => "default request value".to_owned(),
                "default" if low == "defaultRequest" => "default limit value".to_owned(),
                _ => format!("{field} value"),
            };
            let (min, max) = (
                entry(low).to_display_string(),
                entry(high).to_display_string(),
            );
            let (low, high) = (label(low), label(high));
            let detail = format!("{low} {min} is greater than {high} {max}");
            errs.invalid(&entry(reported), detail);
        }
    }
    if let (Some(limit), Some(request)) = (quantity("default"), quantity("defaultRequest"))
        && limit != request
        && !resources::may_be_overcommitted(key)
    {
        errs.invalid(
            &entry("defaultRequest"),
            format!("default value {limit} must equal to defaultRequest value {request} in {key}"),
        );
    }
    let ratio = entry("maxLimitRequestRatio");
    let Ok(max) = Quantity::from_value(ratio.value) else {
        return;
    };
    let displayed = ratio.to_display_string();
    if max < Quantity::from_units(1) {
        errs.invalid(&ratio, format!("ratio {displayed} is less than 1"));
    }
    if let (Some(low), Some(high)) = (quantity("min"), quantity("max"))
        && !low.is_zero()
        && max.to_float() > high.to_float() / low.to_float()
    {
        let max_ratio = high.to_float() / low.to_float();
        let detail = format!("ratio {displayed} is greater than max/min = {max_ratio:.6}");
        errs.invalid(&ratio, detail);
    }
}

/// Checks that user-defined priorities are below the system ones, and that the `system-` prefix is not misused.
pub(super) fn check_priority_class(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let (name, value) = (new.at("metadata.name"), new.at("value"));
    let number = value.as_i64().unwrap_or_default();
    if !name.as_str().starts_with("system-") {
        if number > MAX_USER_PRIORITY {
            let detail =
                format!("maximum allowed value of a user defined priority is {MAX_USER_PRIORITY}");
            errs.forbidden(&value, detail);
        }
        return;
    }
    let mut system_class = SYSTEM_CLASSES.iter();
    let reason = match system_class.find(|(system_class, _)| *system_class == name.as_str()) {
        Some((_, expected)) if *expected == number => return,
        Some((system_class, expected)) => {
            format!("value of {system_class} PriorityClass must be {expected}")
        }
        None => format!("{} is not a known system priority class", name.as_str()),
    };
    if old.is_none() {
        let detail =
            "priority class names with 'system-' prefix are reserved for system use only. error:";
        errs.forbidden(&name, format!("{detail} {reason}"));
    }
}
