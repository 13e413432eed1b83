//! Checks for the status of a pod, against its spec and its previous status.

use std::collections::{HashMap, HashSet};

use super::error_list::ErrorList;
use super::field::Field;
use super::{container, rules};
use crate::json::Value;

/// The lists of containers in the spec, and of their statuses.
const LISTS: [(&str, &str); 3] = [
    ("containers", "containerStatuses"),
    ("initContainers", "initContainerStatuses"),
    ("ephemeralContainers", "ephemeralContainerStatuses"),
];

pub(super) fn check(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let (spec, status, before) = (new.at("spec"), new.at("status"), old.at("status"));
    let nominated = status.at("nominatedNodeName");
    if !nominated.is_empty()
        && !spec.at("nodeName").is_empty()
        && nominated.value != &before.value["nominatedNodeName"]
    {
        errs.forbidden(
            &nominated,
            "may not be set on pods that are already bound to a node",
        );
    }
    if before.at("qosClass").is_set() {
        errs.check_immutable(&status.at("qosClass"), &before.at("qosClass"));
    }
    if let Some(first) = status
        .at("hostIPs")
        .items()
        .next()
        .map(|item| item.at("ip"))
        && first.value != &status.value["hostIP"]
    {
        errs.invalid_str(&first, "must be equal to `hostIP`");
    }
    check_claims(&spec, &status, errs);
    for (containers, statuses) in LISTS {
        if status.value[statuses].is_null() {
            continue;
        }
        let by_name = by_name(&spec.value[containers]);
        check_restarts(
            &spec,
            &by_name,
            &status.at(statuses),
            &before.at(statuses),
            errs,
        );
        for container_status in status.at(statuses).items() {
            rules::check("ContainerStatus", &container_status, errs);
            let user = container_status.at("user.linux");
            if user.is_set() && spec.value["os"]["name"] == "windows" {
                errs.forbidden(&user, "cannot be set for a windows pod");
            }
            if let Some(container) = by_name.get(container_status.value["name"].text()) {
                check_allocated(
                    container,
                    &container_status.at("allocatedResourcesStatus"),
                    &status,
                    errs,
                );
            }
        }
    }
}

fn by_name(list: &Value) -> HashMap<&str, &Value> {
    list.items()
        .iter()
        .map(|item| (item["name"].text(), item))
        .collect()
}

/// Checks that a terminated container runs again only if its restart policy says so.
fn check_restarts(
    spec: &Field<'_>,
    containers: &HashMap<&str, &Value>,
    new: &Field<'_>,
    old: &Field<'_>,
    errs: &mut ErrorList,
) {
    let statuses = by_name(new.value);
    let restarts_all = |container: Field<'_>| {
        container.value["restartPolicyRules"]
            .items()
            .iter()
            .any(|rule| rule["action"] == "RestartAllContainers")
    };
    let is_ephemeral = new.path.ends_with("ephemeralContainerStatuses");
    let mut may_all_restart = None;
    for before in old.items() {
        let (name, terminated) = (
            before.value["name"].text(),
            &before.value["state"]["terminated"],
        );
        if terminated.is_null()
            || statuses
                .get(name)
                .is_none_or(|now| !now["state"]["terminated"].is_null())
        {
            continue;
        }
        let exit_code = terminated["exitCode"].as_i64().unwrap_or_default();
        let may_restart = *may_all_restart
            .get_or_insert_with(|| container::all(spec).any(restarts_all))
            || containers
                .get(name)
                .is_some_and(|container| should_restart(spec.value, container, exit_code));
        if is_ephemeral || !may_restart {
            errs.forbidden(
                &before.at("state"),
                "may not be transitioned to non-terminated state",
            );
        }
    }
}

fn should_restart(spec: &Value, container: &Value, exit_code: i64) -> bool {
    let matches = |rule: &Value| {
        let codes = &rule["exitCodes"];
        codes["values"]
            .items()
            .iter()
            .any(|code| code.as_i64() == Some(exit_code))
            == (codes["operator"] == "In")
    };
    match container["restartPolicy"]
        .as_str()
        .unwrap_or(spec["restartPolicy"].text())
    {
        _ if container["restartPolicyRules"].items().iter().any(matches) => true,
        "Never" => false,
        "OnFailure" => exit_code != 0,
        _ => true,
    }
}

/// Checks that the statuses of claims refer to the spec.
fn check_claims(spec: &Field<'_>, status: &Field<'_>, errs: &mut ErrorList) {
    let claims = by_name(&spec.value["resourceClaims"]);
    for name in status
        .at("resourceClaimStatuses")
        .items()
        .map(|claim| claim.at("name"))
    {
        if !claims.contains_key(name.as_str()) {
            errs.invalid_str(
                &name,
                "must match the name of an entry in `spec.resourceClaims`",
            );
        }
    }
    let mappings = status.at("extendedResourceClaimStatus.requestMappings");
    if mappings.is_empty() {
        return;
    }
    let mut containers = by_name(&spec.value["initContainers"]);
    containers.extend(by_name(&spec.value["containers"]));
    for mapping in mappings.items() {
        let (container, resource) = (mapping.at("containerName"), mapping.at("resourceName"));
        match containers.get(container.as_str()) {
            None => errs.invalid_str(&container, "must match the name of an entry in spec.initContainers.name or spec.containers.name"),
            Some(container) if container["resources"]["requests"][resource.as_str()].is_null() => errs.invalid_str(
                &resource,
                "must match the extended resource name of an entry in spec.initContainers.resources.requests or spec.containers.resources.requests",
            ),
            Some(_) => {}
        }
    }
}

/// Checks that health is only reported for resources that a container has requested.
fn check_allocated(
    container: &Value,
    allocated: &Field<'_>,
    status: &Field<'_>,
    errs: &mut ErrorList,
) {
    if allocated.is_empty() {
        return;
    }
    let name_of = |claim: &str, request: &str| {
        format!("claim:{claim}/{request}")
            .trim_end_matches('/')
            .to_owned()
    };
    let claims = container["resources"]["claims"].items().iter();
    let mut claims: HashSet<String> = claims
        .map(|claim| name_of(claim["name"].text(), claim["request"].text()))
        .collect();
    let extended = &status.value["extendedResourceClaimStatus"];
    let mappings = extended["requestMappings"]
        .items()
        .iter()
        .filter(|mapping| mapping["containerName"] == container["name"]);
    claims.extend(mappings.map(|mapping| {
        name_of(
            extended["resourceClaimName"].text(),
            mapping["requestName"].text(),
        )
    }));
    for name in allocated.items().map(|resource| resource.at("name")) {
        if !name.as_str().starts_with("claim:") {
            if container["resources"]["requests"][name.as_str()].is_null() {
                errs.invalid_str(&name, "must match one of the container's resource requests");
            }
        } else if !claims.contains(name.as_str()) {
            let detail = "must match one of the container's resource claims as 'claim:<claimName>/<requestName>' when \
                          container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty";
            errs.invalid_str(&name, detail);
        }
    }
}
