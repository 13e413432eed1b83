//! Checks for resource names and quantities in containers, quotas and nodes.

use super::error_list::ErrorList;
use super::field::Field;
use super::names;
use crate::json::json;
use crate::resource::list::{self, Accounting};
use crate::resource::quantity::Quantity;

/// The unqualified resources that a container or pod may request.
const CONTAINER_RESOURCES: [&str; 3] = ["cpu", "ephemeral-storage", "memory"];

/// The other standard unqualified resources.
const STANDARD: [&str; 15] = [
    "configmaps",
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
    "requests.storage",
    "resourcequotas",
    "secrets",
    "services",
    "storage",
];

/// Additional standard quota resources.
const QUOTA_RESOURCES: [&str; 2] = ["services.loadbalancers", "services.nodeports"];

/// Resources whose quantities must be integers.
const INTEGER_RESOURCES: [&str; 9] = [
    "configmaps",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "services",
    "services.loadbalancers",
    "services.nodeports",
];

/// Where a resource name is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Context {
    /// A container.
    Container,
    /// The resources of a whole pod.
    Pod,
    /// A quota.
    Quota,
    /// A PVC, or a LimitRange item for PVCs.
    Any,
}

fn is_huge_pages(name: &str) -> bool {
    name.starts_with("hugepages-")
}

/// Returns whether a resource name has no domain or is in the `kubernetes.io` domain.
fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

pub(super) fn may_be_overcommitted(name: &str) -> bool {
    is_native(name) && !is_huge_pages(name)
}

fn is_standard(name: &str) -> bool {
    CONTAINER_RESOURCES.contains(&name)
        || STANDARD.contains(&name)
        || QUOTA_RESOURCES.contains(&name)
        || is_huge_pages(name)
}

/// Returns whether a resource is a standard quota resource.
pub(super) fn is_standard_quota_resource(name: &str) -> bool {
    let is_huge = is_huge_pages(name) || name.starts_with("requests.hugepages-");
    is_huge || (is_standard(name) && name != "storage")
}

/// Checks a resource name.
pub(super) fn check_name(field: &Field<'_>, name: &str, context: Context, errs: &mut ErrorList) {
    let mut reject = |detail: &str| errs.invalid_value(field, json!(name), detail);
    let errors = names::qualified(name);
    if !errors.is_empty() {
        return errors.iter().for_each(|detail| reject(detail));
    }
    let has_domain = name.contains('/');
    let is_standard =
        is_standard(name) || (context == Context::Quota && name.starts_with("requests.hugepages-"));
    if !has_domain && !is_standard {
        reject("must be a standard resource type or fully qualified");
    }
    match context {
        Context::Container
            if !has_domain && !CONTAINER_RESOURCES.contains(&name) && !is_huge_pages(name) =>
        {
            reject("must be a standard resource for containers");
        }
        Context::Container if has_domain && !is_native(name) && name.starts_with("requests.") => {
            reject("doesn't follow extended resource name standard");
        }
        Context::Quota if !has_domain && !is_standard_quota_resource(name) => {
            reject("must be a standard resource for quota")
        }
        Context::Pod if !list::is_pod_level_resource(name, Accounting::Allocated) => {
            errs.unsupported_value(field, json!(name), &["cpu", "hugepages-", "memory"]);
        }
        _ => {}
    }
}

/// Checks the name of an extended resource.
pub(super) fn check_extended_name(field: &Field<'_>, errs: &mut ErrorList) {
    let name = field.as_str();
    if is_native(name)
        || name.starts_with("requests.")
        || !names::qualified(&format!("requests.{name}")).is_empty()
    {
        errs.invalid_str(field, "must be a valid extended resource name");
    }
}

pub(super) fn check_non_negative(field: &Field<'_>, errs: &mut ErrorList) {
    check_quantity(field, "cpu", errs);
}

pub(super) fn check_positive(field: &Field<'_>, errs: &mut ErrorList) {
    if Quantity::from_value(field.value).is_ok_and(|quantity| quantity <= Quantity::ZERO) {
        errs.invalid(field, "must be positive");
    }
}

/// Checks the overhead of a pod like the limits of a container.
pub(super) fn check_overhead(overhead: &Field<'_>, errs: &mut ErrorList) {
    let resources = json!({ "limits": overhead.value });
    check_requirements(
        &Field::root(&resources).with_path(&overhead.path),
        Context::Container,
        errs,
    );
}

/// Checks the resources of a whole pod, which must cover those of its containers.
pub(super) fn check_pod_level(spec: &Field<'_>, errs: &mut ErrorList) {
    let resources = spec.at("resources");
    check_requirements(&resources, Context::Pod, errs);
    let quantity = |field: &Field<'_>| Quantity::from_value(field.value).ok();
    for kind in ["requests", "limits"] {
        for (name, total) in list::container_totals(spec.value, kind) {
            let field = resources.at(kind).key(&name);
            if (kind == "requests" || is_huge_pages(&name))
                && quantity(&field).is_some_and(|pod| pod < total)
            {
                errs.invalid(
                    &field,
                    format!(
                        "must be greater than or equal to aggregate container {kind} of {total}"
                    ),
                );
            }
        }
    }
    for (index, container) in spec.at("containers").items().enumerate() {
        for (name, limit) in container.at("resources.limits").entries() {
            if let Some(max) = quantity(&resources.at("limits").key(name))
                .filter(|max| quantity(&limit).as_ref() > Some(max))
            {
                let path = format!("{}.containers[{index}][{name}].limits", resources.path);
                errs.invalid(
                    &limit.with_path(path),
                    format!("must be less than or equal to pod limits of {max}"),
                );
            }
        }
    }
}

/// Checks that an amount of huge pages is a whole number of pages.
fn check_page_multiple(field: &Field<'_>, name: &str, errs: &mut ErrorList) {
    let (Some(size), Ok(quantity)) = (
        name.strip_prefix("hugepages-"),
        Quantity::from_value(field.value),
    ) else {
        return;
    };
    let size = size
        .parse::<Quantity>()
        .ok()
        .filter(|size| size.is_integer() && size.units() > 0);
    if size.is_none_or(|size| quantity.units() % size.units() != 0) {
        errs.invalid(
            field,
            format!("{quantity} is not positive integer multiple of {name}"),
        );
    }
}

/// Checks the names and quantities in a resource list.
pub(super) fn check_all(quantities: &Field<'_>, context: Context, errs: &mut ErrorList) {
    for (name, quantity) in quantities.entries() {
        check_name(&quantity, name, context, errs);
        check_quantity(&quantity, name, errs);
    }
}

/// Checks that a quantity is non-negative, and an integer if the resource requires it.
pub(super) fn check_quantity(
    field: &Field<'_>,
    name: &str,
    errs: &mut ErrorList,
) -> Option<Quantity> {
    let quantity = Quantity::from_value(field.value);
    match &quantity {
        Err(error) => errs.invalid(field, error.to_string()),
        Ok(quantity) if quantity.is_negative() => {
            errs.invalid(field, "must be greater than or equal to 0");
        }
        Ok(quantity)
            if !quantity.is_integer()
                && (INTEGER_RESOURCES.contains(&name) || !is_native(name)) =>
        {
            errs.invalid(field, "must be an integer");
        }
        Ok(_) => {}
    }
    quantity.ok()
}

/// Checks resource requirements: names, quantities, and that requests do not exceed limits.
pub(super) fn check_requirements(resources: &Field<'_>, context: Context, errs: &mut ErrorList) {
    let (limits, requests) = (resources.at("limits"), resources.at("requests"));
    check_all(&limits, context, errs);
    for (name, field) in requests.entries() {
        check_name(&field, name, context, errs);
        let requested = check_quantity(&field, name, errs);
        let limit = limits.key(name);
        if !limit.is_set() {
            if !may_be_overcommitted(name) {
                let detail = "Limit must be set for non overcommitable resources";
                errs.required(&limits, detail);
            }
            continue;
        }
        let (Some(requested), Ok(max)) = (requested, Quantity::from_value(limit.value)) else {
            continue;
        };
        let relation = if requested != max && !may_be_overcommitted(name) {
            "equal to"
        } else if requested > max {
            "less than or equal to"
        } else {
            continue;
        };
        let detail = format!(
            "must be {relation} {name} limit of {}",
            limit.to_display_string()
        );
        errs.invalid_value(&requests, field.value.clone(), detail);
    }
    for (name, field) in limits.entries().chain(requests.entries()) {
        check_page_multiple(&field, name, errs);
    }
    let has = |predicate: fn(&str) -> bool| {
        let mut all = limits.entries().chain(requests.entries());
        all.any(|(name, _)| predicate(name))
    };
    if has(is_huge_pages) && !has(|name| ["cpu", "memory"].contains(&name)) {
        errs.forbidden(resources, "HugePages require cpu or memory");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Value;

    fn validate(resources: &Value) -> Vec<String> {
        let mut errs = ErrorList::default();
        check_requirements(
            &Field::root(resources).with_path("resources"),
            Context::Container,
            &mut errs,
        );
        let errors = errs.into_errors();
        errors
            .iter()
            .map(|error| format!("{}: {}", error.field, error.body()))
            .collect()
    }

    #[test]
    fn resource_requests_may_not_exceed_the_limits() {
        assert!(
            validate(&json!({ "requests": { "cpu": "100m" }, "limits": { "cpu": "0.1" } }))
                .is_empty()
        );
        assert_eq!(
            validate(&json!({ "requests": { "memory": "2Gi" }, "limits": { "memory": "1Gi" } })),
            [
                "resources.requests: Invalid value: \"2Gi\": must be less than or equal to memory limit of 1Gi"
            ]
        );
        assert_eq!(
            validate(&json!({ "requests": { "a.b/gpu": "1" }, "limits": { "a.b/gpu": "2" } })),
            ["resources.requests: Invalid value: \"1\": must be equal to a.b/gpu limit of 2"]
        );
        assert_eq!(
            validate(&json!({ "requests": { "a.b/gpu": "1" } })),
            [
                "resources.limits: Required value: Limit must be set for non overcommitable resources"
            ]
        );
    }

    #[test]
    fn resources_need_valid_names_and_quantities() {
        assert_eq!(
            validate(&json!({ "limits": { "cpu": "-1", "gpus": "1" } })),
            [
                "resources.limits[cpu]: Invalid value: \"-1\": must be greater than or equal to 0",
                "resources.limits[gpus]: Invalid value: \"gpus\": must be a standard resource type or fully qualified",
                "resources.limits[gpus]: Invalid value: \"gpus\": must be a standard resource for containers",
            ]
        );
        assert_eq!(
            validate(&json!({ "limits": { "a.b/gpu": "500m" } })),
            ["resources.limits[a.b/gpu]: Invalid value: \"500m\": must be an integer"]
        );
        assert_eq!(
            validate(&json!({ "limits": { "hugepages-2Mi": "2Mi" } })),
            ["resources: Forbidden: HugePages require cpu or memory"]
        );
        assert!(
            validate(&json!({ "limits": { "cpu": "x" } }))[0].contains("quantities must match")
        );
    }
}
