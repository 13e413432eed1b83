//! Rules for nodes, quotas, ranges of limits, and classes of priorities that are code.

use std::collections::{BTreeSet, HashSet};

use super::names;
use super::place::Place;
use super::report::{IMMUTABLE, Report};
use super::resources::{self, Owner};
use crate::json::json;
use crate::resource::quantity::Quantity;

/// The highest priority that a user may give.
const PRIORITY: i64 = 1_000_000_000;

/// Classes that come with the system, with their priorities.
const SYSTEM_CLASSES: [(&str, i64); 2] = [
    ("system-cluster-critical", 2_000_000_000),
    ("system-node-critical", 2_000_001_000),
];

/// The scopes of a quota: the pods and claims that it may be limited to.
const SCOPES: [&str; 7] = [
    "BestEffort",
    "CrossNamespacePodAffinity",
    "NotBestEffort",
    "NotTerminating",
    "PriorityClass",
    "Terminating",
    "VolumeAttributesClass",
];

/// The most resources in one list of a range of limits: each container of each pod may get all of them.
const MOST_RESOURCES: usize = 1000;

/// Upstream's error for a scope that does not fit what is counted.
const UNFIT_SCOPE: &str = "unsupported scope applied to resource";

/// Checks changes of a node: some of its fields can only be set once.
pub(super) fn check_node(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let Some(old) = old else { return };
    let mut known = HashSet::new();
    for address in new.at("status.addresses").items() {
        if !known.insert((address.at("type").text(), address.at("address").text())) {
            report.duplicate(&address);
        }
    }
    for (field, shown) in [("podCIDRs", "podCIDR"), ("providerID", "providerID")] {
        let (now, before) = (new.at("spec").at(field), old.at("spec").at(field));
        if !before.is_empty() {
            let detail = format!("node updates may not change {shown} except from \"\" to valid");
            report.forbid_change(&now, &before, &detail);
        }
    }
}

/// Checks what a node has and offers.
pub(super) fn check_node_amounts(amounts: &Place<'_>, report: &mut Report) {
    for (name, amount) in amounts.entries() {
        let place = amount.called(format!("{}.{name}", amounts.path));
        resources::check_amount(&place, name, report);
    }
}

/// The scopes of a quota stay, in any order.
pub(super) fn check_scope_change(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let place = new.at("spec.scopes");
    let before = old.map_or_else(|| place.clone(), |old| old.at("spec.scopes"));
    let [now, before] = [&place, &before].map(|list| BTreeSet::from_iter(list.texts()));
    if now != before {
        report.invalid(&place, IMMUTABLE);
    }
}

/// Checks that the scopes of a quota are known, and that they fit each other and what the quota counts.
pub(super) fn check_scopes(spec: &Place<'_>, report: &mut Report) {
    let scopes = spec.at("scopes");
    let names = scopes.texts();
    let unfit = unfit_scopes(spec);
    let mut said = Vec::new();
    for scope in &names {
        let detail = if !SCOPES.contains(scope) {
            "unsupported scope"
        } else if unfit.contains(scope) {
            UNFIT_SCOPE
        } else {
            continue;
        };
        // Each error has the whole list in it, so it is made once.
        if !said.contains(&detail) {
            said.push(detail);
            report.invalid(&scopes, detail);
        }
    }
    if has_conflict(&names) {
        report.invalid(&scopes, "conflicting scopes");
    }
}

/// The same for scopes that a selector names, with their operators and values.
pub(super) fn check_selected_scopes(spec: &Place<'_>, report: &mut Report) {
    let selector = spec.at("scopeSelector");
    let expressions = selector.at("matchExpressions");
    let unfit = unfit_scopes(spec);
    let mut is_any_unfit = false;
    let mut names = Vec::new();
    for expression in expressions.items() {
        let field = |name: &str| {
            // Upstream does not say which expression it is.
            let place = expression.at(name);
            place.called(format!("{}.{name}", expressions.path))
        };
        let (scope, operator, values) = (field("scopeName"), field("operator"), field("values"));
        if !SCOPES.contains(&scope.text()) {
            report.invalid_text(&scope, "unsupported scope");
        }
        // One such error is enough: it has the whole selector in it.
        if !is_any_unfit && unfit.contains(&scope.text()) {
            is_any_unfit = true;
            report.invalid_value(&expressions, selector.value.clone(), UNFIT_SCOPE);
        }
        let has_values = ["PriorityClass", "VolumeAttributesClass"].contains(&scope.text());
        if SCOPES.contains(&scope.text()) && !has_values && operator.text() != "Exists" {
            report.invalid_text(
                &operator,
                "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, \
                 ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, \
                 ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity",
            );
        }
        match operator.text() {
            "In" | "NotIn" if values.is_empty() => report.required(
                &values,
                "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector",
            ),
            "Exists" | "DoesNotExist" if !values.is_empty() => report.invalid(
                &values,
                "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector",
            ),
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            _ => report.invalid_text(&operator, "not a valid selector operator"),
        }
        names.push(scope.text());
    }
    if has_conflict(&names) {
        let scopes = spec.at("scopes").called(expressions.path);
        report.invalid(&scopes, "conflicting scopes");
    }
}

/// The scopes that do not fit something that a quota counts.
fn unfit_scopes(spec: &Place<'_>) -> Vec<&'static str> {
    let hard = spec.at("hard");
    let mut scopes = SCOPES.to_vec();
    scopes.retain(|scope| {
        let mut counted = hard.entries();
        counted.any(|(resource, _)| !does_scope_fit(scope, resource))
    });
    scopes
}

/// Whether a quota with a scope may count a resource. Resources that upstream does not know fit all scopes.
fn does_scope_fit(scope: &str, resource: &str) -> bool {
    let compute = [
        "cpu",
        "limits.cpu",
        "limits.memory",
        "memory",
        "requests.cpu",
        "requests.memory",
    ];
    match scope {
        _ if !resources::is_of_quotas(resource) => true,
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

/// Checks a range of limits.
pub(super) fn check_limits(limits: &Place<'_>, report: &mut Report) {
    let mut known = HashSet::new();
    for limit in limits.items() {
        let kind = limit.at("type");
        let errors = names::qualified(kind.text());
        let standard = ["Container", "PersistentVolumeClaim", "Pod"];
        if !errors.is_empty() {
            report.invalid_each(&kind, errors);
        } else if !kind.text().contains('/') && !standard.contains(&kind.text()) {
            report.invalid(&kind, "must be a standard limit type or fully qualified");
        }
        if !known.insert(kind.text()) {
            report.duplicate_value(&kind, json!(kind.text()), "");
        }
        check_limit(&limit, report);
    }
}

fn check_limit(limit: &Place<'_>, report: &mut Report) {
    let kind = limit.at("type").text();
    let owner = match kind {
        "Pod" | "Container" => Owner::Container,
        _ => Owner::Any,
    };
    let mut keys = BTreeSet::new();
    for field in [
        "max",
        "min",
        "default",
        "defaultRequest",
        "maxLimitRequestRatio",
    ] {
        let amounts = limit.at(field);
        if kind == "Pod" && field.starts_with("default") {
            if !amounts.is_empty() {
                report.forbidden(&amounts, "may not be specified when `type` is 'Pod'");
            }
            continue;
        }
        if amounts.len() > MOST_RESOURCES {
            report.too_many(&amounts, MOST_RESOURCES);
            continue;
        }
        for (name, place) in amounts.entries() {
            resources::check_name(&place, name, owner, report);
            keys.insert(name);
        }
    }
    if kind == "PersistentVolumeClaim"
        && !["max", "min"]
            .iter()
            .any(|field| limit.at(field).key("storage").is_there())
    {
        let detail =
            "either minimum or maximum storage value is required, but neither was provided";
        report.required(&limit.at("limits"), detail);
    }
    for key in keys {
        check_order(limit, key, report);
    }
}

/// Checks the order of the amounts of one resource: minimum, default, maximum.
fn check_order(limit: &Place<'_>, key: &str, report: &mut Report) {
    let place = |field: &str| limit.at(field).key(key);
    let amount = |field: &str| Quantity::of(place(field).value).ok();
    // Each pair, and which of the two is wrong if they are in the wrong order.
    for (low, high, named) in [
        ("min", "max", "min"),
        ("min", "defaultRequest", "defaultRequest"),
        ("defaultRequest", "max", "defaultRequest"),
        ("defaultRequest", "default", "defaultRequest"),
        ("min", "default", "default"),
        ("default", "max", "default"),
    ] {
        if let (Some(least), Some(most)) = (amount(low), amount(high))
            && least > most
        {
            let words = |field: &str| match field {
                "defaultRequest" => "default request value".to_owned(),
                "default" if low == "defaultRequest" => "default limit value".to_owned(),
                _ => format!("{field} value"),
            };
            let (least, most) = (place(low).shown(), place(high).shown());
            let (low, high) = (words(low), words(high));
            let detail = format!("{low} {least} is greater than {high} {most}");
            report.invalid(&place(named), detail);
        }
    }
    let ratio = place("maxLimitRequestRatio");
    let Ok(most) = Quantity::of(ratio.value) else {
        return;
    };
    let shown = ratio.shown();
    if most < Quantity::count(1) {
        report.invalid(&ratio, format!("ratio {shown} is less than 1"));
    }
    if let (Some(low), Some(high)) = (amount("min"), amount("max"))
        && low > Quantity::ZERO
        && most.to_float() > high.to_float() / low.to_float()
    {
        let whole = high.to_float() / low.to_float();
        let detail = format!("ratio {shown} is greater than max/min = {whole:.6}");
        report.invalid(&ratio, detail);
    }
}

/// The priorities of new classes are below those of the system.
pub(super) fn check_priority_class(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let (name, value) = (new.at("metadata.name"), new.at("value"));
    let number = value.number().unwrap_or_default();
    if !name.text().starts_with("system-") {
        if number > PRIORITY {
            let detail = format!("maximum allowed value of a user defined priority is {PRIORITY}");
            report.forbidden(&value, detail);
        }
        return;
    }
    let mut known = SYSTEM_CLASSES.iter();
    let why = match known.find(|(known, _)| *known == name.text()) {
        Some((_, wanted)) if *wanted == number => return,
        Some((known, wanted)) => format!("value of {known} PriorityClass must be {wanted}"),
        None => format!("{} is not a known system priority class", name.text()),
    };
    if old.is_none() {
        let detail =
            "priority class names with 'system-' prefix are reserved for system use only. error:";
        report.forbidden(&name, format!("{detail} {why}"));
    }
}
