//! Checks for dynamic resource allocation: DeviceClasses, ResourceClaims and ResourceSlices.

use std::collections::HashSet;

use super::error_list::ErrorList;
use super::field::Field;
use super::{names, storage};
use crate::json::{Value, json};
use crate::resource::quantity::Quantity;

const MAX_POOL_NAME_LEN: usize = 253;
const MAX_IDENTIFIER_LEN: usize = 32;
const MAX_DATA_BYTES: usize = 10 * 1024;
const MAX_ATTRIBUTES_AND_CAPACITIES: usize = 32;

/// The maximum number of devices in a slice that has taints or consumes counters.
const MAX_ADVANCED_DEVICES: usize = 64;

const NODE_FIELDS: [&str; 4] = [
    "nodeName",
    "nodeSelector",
    "allNodes",
    "perDeviceNodeSelection",
];

pub(super) fn check_pool_name(name: &Field<'_>, errs: &mut ErrorList) {
    if name.is_empty() {
        errs.required(name, "");
    } else if name.len() > MAX_POOL_NAME_LEN {
        errs.too_long(name, MAX_POOL_NAME_LEN);
    } else {
        errs.invalid_each(
            name,
            name.as_str()
                .split('/')
                .flat_map(names::subdomain)
                .collect(),
        );
    }
}

/// Checks the name of an attribute or capacity: a C identifier with an optional domain.
fn check_qualified_name(field: &Field<'_>, name: &str, errs: &mut ErrorList) {
    let (domain, identifier) = name
        .split_once('/')
        .map_or((None, name), |(domain, identifier)| {
            (Some(domain), identifier)
        });
    if let Some(domain) = domain {
        storage::check_driver_name(
            &Field::root(&Value::from(domain)).with_path(&field.path),
            errs,
        );
    }
    if identifier.len() > MAX_IDENTIFIER_LEN {
        errs.too_long(field, MAX_IDENTIFIER_LEN);
    }
    let is_allowed = |ch: char| ch.is_ascii_alphanumeric() || ch == '_';
    if !identifier.starts_with(|ch: char| !ch.is_ascii_digit())
        || !identifier.chars().all(is_allowed)
    {
        let detail = "a valid C identifier must start with alphabetic character or '_', followed by a string of alphanumeric characters or '_'";
        errs.invalid_value(field, json!(identifier), detail);
    }
}

pub(super) fn check_fully_qualified_name(name: &Field<'_>, errs: &mut ErrorList) {
    check_qualified_name(name, name.as_str(), errs);
    if !name.as_str().contains('/') {
        errs.invalid_str(
            name,
            "a fully qualified name must be a domain and a name separated by a slash",
        );
    }
}

/// Checks the size of a CEL selector. [`crate::strategy`] checks its syntax.
pub(super) fn check_selector_expression(expression: &Field<'_>, errs: &mut ErrorList) {
    if expression.len() > MAX_DATA_BYTES {
        errs.too_long(expression, MAX_DATA_BYTES);
    }
}

/// Checks data that only a driver understands.
pub(super) fn check_data(data: &Field<'_>, errs: &mut ErrorList) {
    if !data.value.is_object() {
        errs.invalid_value(
            data,
            json!("<value omitted>"),
            "must be a valid JSON object",
        );
    } else if data.value.to_string().len() > MAX_DATA_BYTES {
        errs.too_long(data, MAX_DATA_BYTES);
    }
}

/// Checks that `references` name requests or subrequests of a claim.
fn check_references<'a>(
    claim: &Value,
    references: impl Iterator<Item = Field<'a>>,
    errs: &mut ErrorList,
) {
    let mut names = HashSet::new();
    for request in claim["requests"].items() {
        let name = request["name"].text();
        names.insert((name, None));
        names.extend(
            request["firstAvailable"]
                .items()
                .iter()
                .map(|subrequest| (name, Some(subrequest["name"].text()))),
        );
    }
    for reference in references {
        let name = reference.as_str();
        if !names.contains(
            &name
                .split_once('/')
                .map_or((name, None), |(name, subrequest)| (name, Some(subrequest))),
        ) {
            errs.invalid_str(&reference, "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'");
        }
    }
}

pub(super) fn check_request_references(claim: &Field<'_>, errs: &mut ErrorList) {
    let users = claim
        .at("constraints")
        .items()
        .chain(claim.at("config").items());
    check_references(
        claim.value,
        users.flat_map(|user| user.at("requests").items()),
        errs,
    );
}

/// Checks the status of a claim against its spec and its previous status.
pub(super) fn check_claim_status(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let (allocation, consumers) = (new.at("status.allocation"), new.at("status.reservedFor"));
    let results = allocation.at("devices.results");
    let configured = allocation
        .at("devices.config")
        .items()
        .flat_map(|config| config.at("requests").items());
    check_references(
        &new.value["spec"]["devices"],
        results
            .items()
            .map(|result| result.at("request"))
            .chain(configured),
        errs,
    );
    if allocation.is_set() && old.at("status.allocation").is_set() {
        errs.check_immutable(&allocation, &old.at("status.allocation"));
    }
    let id = |device: &Value| {
        ["driver", "pool", "device", "shareID"]
            .map(|name| device[name].text())
            .join("/")
    };
    let allocated: HashSet<String> = results.value.items().iter().map(id).collect();
    for device in new
        .at("status.devices")
        .items()
        .filter(|device| !allocated.contains(&id(device.value)))
    {
        errs.invalid_value(
            &device,
            json!(id(device.value)),
            "must be an allocated device in the claim",
        );
    }
    if new.at("metadata.deletionTimestamp").is_set() {
        let before: HashSet<&str> = old
            .at("status.reservedFor")
            .items()
            .map(|consumer| consumer.at("uid").as_str())
            .collect();
        if consumers
            .items()
            .any(|consumer| !before.contains(consumer.at("uid").as_str()))
        {
            errs.forbidden(&consumers, "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set");
        }
    }
}

pub(super) fn check_counters(counters: &Field<'_>, errs: &mut ErrorList) {
    errs.check_required(counters);
    for (name, _) in counters.entries() {
        names::label(name)
            .into_iter()
            .for_each(|detail| errs.invalid_value(counters, json!(name), detail));
    }
}

/// Checks that no binding condition also stands for a failure.
pub(super) fn check_binding_conditions(device: &Field<'_>, errs: &mut ErrorList) {
    let conditions: HashSet<&str> = HashSet::from_iter(device.at("bindingConditions").strings());
    for failure in device
        .at("bindingFailureConditions")
        .items()
        .filter(|failure| conditions.contains(failure.as_str()))
    {
        errs.invalid(
            &failure,
            "bindingFailureConditions must not overlap with bindingConditions",
        );
    }
}

/// Checks that either a slice or each of its devices selects nodes, in exactly one way.
pub(super) fn check_node_selection(spec: &Field<'_>, errs: &mut ErrorList) {
    let count = |object: &Field<'_>| {
        NODE_FIELDS
            .iter()
            .filter(|name| !object.value[**name].is_null())
            .count()
    };
    if count(spec) != 1 {
        errs.required(spec, "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required");
    }
    let (devices, is_per_device) = (
        spec.at("devices"),
        spec.at("perDeviceNodeSelection").is_true(),
    );
    for device in devices
        .items()
        .filter(|device| count(device) != usize::from(is_per_device))
    {
        let detail = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required if, and only if, `perDeviceNodeSelection` is true";
        errs.invalid_str(&device, detail);
    }
    let is_advanced = |device: Field<'_>| {
        !device.at("taints").is_empty() || !device.at("consumesCounters").is_empty()
    };
    if devices.len() > MAX_ADVANCED_DEVICES && devices.items().any(is_advanced) {
        errs.too_many_with_count(&devices, devices.len(), MAX_ADVANCED_DEVICES);
    }
}

/// Checks the attributes and capacities of a device.
pub(super) fn check_device(device: &Field<'_>, errs: &mut ErrorList) {
    let (attributes, capacities) = (device.at("attributes"), device.at("capacity"));
    let total = attributes.len() + capacities.len();
    if total > MAX_ATTRIBUTES_AND_CAPACITIES {
        let detail = format!(
            "the total number of attributes and capacities must not exceed {MAX_ATTRIBUTES_AND_CAPACITIES}"
        );
        return errs.invalid_value(device, json!(total), detail);
    }
    for (name, attribute) in attributes.entries() {
        check_qualified_name(&attributes, name, errs);
        if attribute.len() != 1 {
            errs.invalid(&attribute, "exactly one value must be specified");
        }
        let version = attribute.at("version");
        if version.is_set() && semver::Version::parse(version.as_str()).is_err() {
            errs.invalid(
                &version,
                "must be a string compatible with semver.org spec 2.0.0",
            );
        }
    }
    for (name, capacity) in capacities.entries() {
        check_qualified_name(&capacities, name, errs);
        let policy = capacity.at("requestPolicy");
        if policy.is_set() && !device.at("allowMultipleAllocations").is_true() {
            errs.forbidden(&policy, "allowMultipleAllocations must be true");
        } else if let Some(default) = quantity(&policy.at("default")) {
            let capacity = quantity(&capacity.at("value")).unwrap_or(Quantity::ZERO);
            check_valid_values(&policy.at("validValues"), &default, &capacity, errs);
            check_valid_range(&policy.at("validRange"), &default, &capacity, errs);
        }
    }
}

fn quantity(field: &Field<'_>) -> Option<Quantity> {
    Quantity::from_value(field.value)
        .ok()
        .filter(|_| field.is_set())
}

fn check_valid_values(
    field: &Field<'_>,
    default: &Quantity,
    capacity: &Quantity,
    errs: &mut ErrorList,
) {
    let values: Vec<Quantity> = field.items().filter_map(|value| quantity(&value)).collect();
    let detail = match values.last() {
        None => return,
        _ if !values.is_sorted_by(|one, next| one < next) => {
            "values must be unique and sorted in ascending order"
        }
        Some(last) if last > capacity => "option is larger than capacity value",
        _ if !values.contains(default) => {
            "default value is not valid according to the requestPolicy"
        }
        _ => return,
    };
    errs.invalid(field, detail);
}

fn check_valid_range(
    field: &Field<'_>,
    default: &Quantity,
    capacity: &Quantity,
    errs: &mut ErrorList,
) {
    let Some(min) = quantity(&field.at("min")) else {
        return;
    };
    let max = quantity(&field.at("max"));
    let is_on_step =
        |value: &Quantity, step: &Quantity| value.minus(&min).millis() % step.millis() == 0;
    let detail = match quantity(&field.at("step")) {
        _ if min > *capacity || max.as_ref() > Some(capacity) => {
            "min and max must not be larger than capacity value"
        }
        _ if *default < min || max.as_ref().is_some_and(|max| default > max) => {
            "default must be between min and max"
        }
        None => return,
        Some(step) if step.millis() <= 0 => "step must be greater than zero",
        Some(_) if min.is_negative() => "min must be greater than or equal to 0",
        Some(step) if min.plus(&step) > *capacity => "one step is larger than capacity value",
        Some(step)
            if !max
                .iter()
                .chain([default])
                .all(|value| is_on_step(value, &step)) =>
        {
            "default and max must be a multiple of step from min"
        }
        Some(_) => return,
    };
    errs.invalid(field, detail);
}
