//! Rules for containers that are code: what they refer to in their pod, and what only some kinds of them may have.

use std::collections::{BTreeSet, HashSet};

use super::place::Place;
use super::report::Report;
use super::resources::{self, Owner};
use super::{address, names, rows, volume};
use crate::json::{Value, json};

/// Fields of a pod whose value a variable may have.
const FIELDS: [&str; 9] = [
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
];

/// Resources of a container whose amount a variable may have.
const RESOURCES: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];

/// What only containers that keep running may have.
const LIFE: [&str; 4] = [
    "lifecycle",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
];

/// What containers may refer to in their pod.
pub(super) struct Pod<'a> {
    /// The names of volumes that may be used as devices.
    pub(super) claim_volumes: BTreeSet<&'a str>,
    /// The names of all valid volumes.
    pub(super) volume_names: BTreeSet<&'a str>,
    /// The names of its claims of resources.
    pub(super) claims: BTreeSet<&'a str>,
    /// The error for a claim that the pod does not have.
    pub(super) unknown_claim: String,
    /// The seconds that its containers have to end.
    pub(super) grace: i64,
}

/// Containers, init containers and ephemeral containers of a pod.
pub(super) fn check_all(spec: &Place<'_>, pod: &Pod<'_>, report: &mut Report) {
    let containers = spec.at("containers");
    if containers.is_empty() {
        report.required(&containers, "");
    }
    let mut known = HashSet::new();
    let policies = ["Always", "Never", "OnFailure"];
    for container in containers.items() {
        check_common(&container, pod, report);
        check_new(&container.at("name"), &mut known, report);
        check_life(&container, pod, report);
        report.check_choice(&container.at("restartPolicy"), &policies);
    }
    check_host_ports(&mut containers.items(), report);
    for container in spec.at("initContainers").items() {
        check_common(&container, pod, report);
        let policy = container.at("restartPolicy");
        report.check_choice(&policy, &policies);
        check_new(&container.at("name"), &mut known, report);
        check_host_ports(&mut std::iter::once(container.clone()), report);
        if policy.text() == "Always" {
            check_life(&container, pod, report);
            continue;
        }
        for place in LIFE.iter().map(|field| container.at(field)) {
            if place.is_there() {
                let detail = "may not be set for init containers without restartPolicy=Always";
                report.forbidden(&place, detail);
            }
        }
    }
    let targets = known.clone();
    for container in spec.at("ephemeralContainers").items() {
        check_common(&container, pod, report);
        check_new(&container.at("name"), &mut known, report);
        let target = container.at("targetContainerName");
        if !target.is_empty() && !targets.contains(target.text()) {
            report.not_found(&target, "");
        }
        let refused = ["ports"].iter().chain(&LIFE[1..]);
        for field in refused.chain(&["lifecycle", "resources"]) {
            if !container.at(field).is_empty() {
                let detail = "cannot be set for an Ephemeral Container";
                report.forbidden(&container.at(field), detail);
            }
        }
    }
}

/// Checks that a name is not among the known ones.
fn check_new<'a>(name: &Place<'a>, known: &mut HashSet<&'a str>, report: &mut Report) {
    if !known.insert(name.text()) {
        report.duplicate_value(name, json!(name.text()), "");
    }
}

fn check_common(container: &Place<'_>, pod: &Pod<'_>, report: &mut Report) {
    rows::check("Container", container, report);
    check_mounts(&container.at("volumeMounts"), pod, report);
    check_devices(&container.at("volumeDevices"), pod, report);
    let policies = ["Always", "IfNotPresent", "Never"];
    report.check_choice(&container.at("imagePullPolicy"), &policies);
    let resources = container.at("resources");
    resources::check_requirements(&resources, Owner::Container, report);
    for claim in resources.at("claims").items() {
        let name = claim.at("name").called(&claim.path);
        match name.text() {
            "" => report.required(&name, ""),
            text if pod.claims.contains(text) => {}
            _ => report.not_found(&name, &pod.unknown_claim),
        }
    }
    for policy in container.at("resizePolicy").items() {
        rows::check("ContainerResizePolicy", &policy, report);
    }
    let security = container.at("securityContext");
    rows::check("SecurityContext", &security, report);
    let escalation = security.at("allowPrivilegeEscalation");
    if escalation.value == &Value::Bool(false) && security.at("privileged").is_true() {
        let detail = "cannot set `allowPrivilegeEscalation` to false and `privileged` to true";
        report.invalid(&security, detail);
    }
}

/// Ports of one container.
pub(super) fn check_ports(ports: &Place<'_>, report: &mut Report) {
    let mut known = HashSet::new();
    for port in ports.items() {
        let name = port.at("name");
        if !name.is_empty() {
            let errors = names::port_name(name.text());
            if errors.is_empty() && !known.insert(name.text()) {
                report.duplicate(&name);
            }
            report.invalid_each(&name, errors);
        }
        rows::check("ContainerPort", &port, report);
    }
}

/// A port of a container must be given.
pub(super) fn check_needed_port(port: &Place<'_>, report: &mut Report) {
    match port.number().unwrap_or_default() {
        0 => report.required(port, ""),
        _ => report.check_port(port),
    }
}

/// Two containers that run at the same time may not use the same port of their host.
fn check_host_ports<'a>(containers: &mut dyn Iterator<Item = Place<'a>>, report: &mut Report) {
    let mut known = HashSet::new();
    for port in containers.flat_map(|container| container.at("ports").items()) {
        let (host, address) = (port.at("hostPort"), port.at("hostIP"));
        let number = host.number().unwrap_or_default();
        if number == 0 {
            continue;
        }
        let key = format!("{}/{}/{number}", port.at("protocol").text(), address.text());
        if !known.insert(key.clone()) {
            report.duplicate_value(&host, json!(key), "");
        }
        if !address.is_empty() {
            address::check(&address, report);
        }
    }
}

/// A variable has a value or exactly one source.
pub(super) fn check_sources(variable: &Place<'_>, report: &mut Report) {
    let source = variable.at("valueFrom");
    let refuse = match source.len() {
        _ if !source.is_there() => return,
        0 => {
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef` or `secretKeyRef`"
        }
        _ if !variable.at("value").is_empty() => "may not be specified when `value` is not empty",
        1 => return,
        _ => "may not have more than one field specified at a time",
    };
    report.invalid_value(&source, json!(""), refuse);
}

/// Checks which field of its pod a variable shows.
pub(super) fn check_field(reference: &Place<'_>, report: &mut Report) {
    let path = reference.at("fieldPath");
    let key = |start: &str| {
        let key = path.text().strip_prefix(start);
        key.and_then(|rest| rest.strip_suffix("']"))
    };
    if let Some(key) = key("metadata.annotations['") {
        report.invalid_each(reference, names::qualified(&key.to_lowercase()));
    } else if let Some(key) = key("metadata.labels['") {
        report.invalid_each(reference, names::qualified(key));
    } else if path.is_empty() {
        report.required(&path, "");
    } else {
        report.check_choice(&path, &FIELDS);
    }
}

/// Checks which resource of its container a variable shows.
pub(super) fn check_resource(resource: &Place<'_>, report: &mut Report) {
    let huge_pages = ["limits.hugepages-", "requests.hugepages-"];
    if !huge_pages
        .iter()
        .any(|start| resource.text().starts_with(start))
    {
        report.check_choice(resource, &RESOURCES);
    }
}

/// Checks the sources of many variables at once.
pub(super) fn check_environments(environments: &Place<'_>, report: &mut Report) {
    for source in environments.items() {
        rows::check("EnvFromSource", &source, report);
        let references = [source.at("configMapRef"), source.at("secretRef")];
        let detail = match references.each_ref().map(Place::is_there) {
            [false, false] => "must specify one of: `configMapRef` or `secretRef`",
            [true, true] => "may not have more than one field specified at a time",
            _ => continue,
        };
        report.invalid_value(environments, json!(""), detail);
    }
}

fn check_mounts(mounts: &Place<'_>, pod: &Pod<'_>, report: &mut Report) {
    let mut known = HashSet::new();
    for mount in mounts.items() {
        let (name, path) = (mount.at("name"), mount.at("mountPath"));
        report.check_there(&name);
        if !pod.volume_names.contains(name.text()) {
            report.not_found(&name, "");
        }
        report.check_there(&path);
        if !known.insert(path.text()) {
            report.invalid_text(&path, "must be unique");
        }
        // These errors name the list without the place in it, as upstream's do.
        let field = |name: &str| mount.at(name).called(format!("{}.{name}", mounts.path));
        let (below, expression) = (field("subPath"), mount.at("subPathExpr"));
        volume::check_descending(&below, report);
        if !below.is_empty() && !expression.is_empty() {
            let detail = "subPathExpr and subPath are mutually exclusive";
            report.invalid_text(&expression, detail);
        }
        volume::check_descending(&field("subPathExpr"), report);
        let kinds = ["Bidirectional", "HostToContainer", "None"];
        report.check_choice(&field("mountPropagation"), &kinds);
    }
}

fn check_devices(devices: &Place<'_>, pod: &Pod<'_>, report: &mut Report) {
    let (mut names, mut paths) = (HashSet::new(), HashSet::new());
    for device in devices.items() {
        let (name, path) = (device.at("name"), device.at("devicePath"));
        report.check_there(&name);
        if !names.insert(name.text()) {
            report.invalid_text(&name, "must be unique");
        } else if !pod.volume_names.contains(name.text()) {
            report.not_found(&name, "");
        } else if !pod.claim_volumes.contains(name.text()) {
            let detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode";
            report.invalid_text(&name, detail);
        }
        report.check_there(&path);
        if !paths.insert(path.text()) {
            report.invalid_text(&path, "must be unique");
        }
        if path.text().split('/').any(|part| part == "..") {
            report.invalid_text(&path, "can not contain backsteps ('..')");
        }
    }
}

/// The error for a claim that is not among those of a pod.
pub(super) fn unknown_claim(claims: &BTreeSet<&str>) -> String {
    let start = "must be one of the names in pod.spec.resourceClaims";
    if claims.is_empty() {
        return format!("{start} which is empty");
    }
    // Show only some of the names, because each such error repeats them. Names that are too long have their own error.
    let known = claims.iter().copied().filter(|name| name.len() <= 63);
    let known: Vec<&str> = known.take(100).collect();
    format!("{start}: {}", known.join(", "))
}

fn check_life(container: &Place<'_>, pod: &Pod<'_>, report: &mut Report) {
    for hook in ["lifecycle.postStart", "lifecycle.preStop"] {
        let kinds = ["exec", "httpGet", "tcpSocket", "sleep"];
        check_handler(&container.at(hook), kinds, pod, report);
    }
    for kind in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let probe = container.at(kind);
        let kinds = ["exec", "httpGet", "tcpSocket", "grpc"];
        check_handler(&probe, kinds, pod, report);
        rows::check("Probe", &probe, report);
        let grace = probe.at("terminationGracePeriodSeconds");
        let successes = probe.at("successThreshold");
        if kind != "readinessProbe" {
            if successes.number().is_some_and(|count| count != 1) {
                report.invalid(&successes, "must be 1");
            }
        } else if grace.is_there() {
            report.invalid(&grace, "must not be set for readinessProbes");
        }
    }
}

/// A hook or probe says in exactly one way what to do.
fn check_handler(place: &Place<'_>, kinds: [&str; 4], pod: &Pod<'_>, report: &mut Report) {
    if !place.is_there() {
        return;
    }
    let mut given = kinds.into_iter().filter(|kind| place.at(kind).is_there());
    match given.next() {
        None => report.required(place, "must specify a handler type"),
        Some("exec") => report.check_there(&place.at("exec.command")),
        Some("httpGet") => rows::check("HTTPGetAction", &place.at("httpGet"), report),
        Some("sleep") => {
            let seconds = place.at("sleep.seconds");
            if !(0..=pod.grace).contains(&seconds.number().unwrap_or_default()) {
                let detail = "must be non-negative and less than terminationGracePeriodSeconds";
                let place = seconds.called(place.at("sleep").path);
                report.invalid(&place, format!("{detail} ({})", pod.grace));
            }
        }
        Some(kind) => report.check_port_or_name(&place.at(kind).at("port")),
    }
    for kind in given {
        report.forbidden(&place.at(kind), "may not specify more than 1 handler type");
    }
}

/// Checks names of headers.
pub(super) fn check_headers(headers: &Place<'_>, report: &mut Report) {
    for header in headers.items() {
        let name = header.at("name").called(&headers.path);
        report.invalid_each(&name, names::header(name.text()));
    }
}
