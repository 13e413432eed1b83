//! Checks for containers, including their references to the pod and the restrictions on init and ephemeral containers.

use std::collections::{BTreeSet, HashSet};

use super::error_list::ErrorList;
use super::field::Field;
use super::resources::{self, Context};
use super::{names, rules, volume};
use crate::json::json;
use crate::resource::quantity::Quantity;
use crate::scheme::api_resource::NameRule;

/// The pod fields that the downward API exposes to environment variables.
pub(super) const ENV_FIELDS: [&str; 9] = [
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

/// The pod fields that the downward API exposes to volumes.
pub(super) const VOLUME_FIELDS: [&str; 5] = [
    "metadata.annotations",
    "metadata.labels",
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
];

/// The divisors of resources that are counted in bytes.
const BYTE_DIVISORS: [&str; 13] = [
    "1", "1k", "1M", "1G", "1T", "1P", "1E", "1Ki", "1Mi", "1Gi", "1Ti", "1Pi", "1Ei",
];

/// The container resources that the downward API exposes to environment variables.
const RESOURCES: [&str; 6] = [
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
];

/// Fields that only long-running containers may set.
const LIFECYCLE_FIELDS: [&str; 4] = [
    "lifecycle",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
];

/// The parts of a pod that its containers can reference.
pub(super) struct PodContext<'a> {
    /// The names of volumes that may be used as devices.
    pub(super) claim_volumes: BTreeSet<&'a str>,
    /// The names of `emptyDir` volumes, from which environment files may be read.
    pub(super) empty_dirs: BTreeSet<&'a str>,
    pub(super) restart_policy: &'a str,
    /// The names of all valid volumes.
    pub(super) volume_names: BTreeSet<&'a str>,
    /// The names of the pod's resource claims.
    pub(super) claims: BTreeSet<&'a str>,
    /// The error message for a reference to an undefined claim.
    pub(super) unknown_claim: String,
    /// The termination grace period in seconds.
    pub(super) grace_period: i64,
}

/// Iterates over the init containers, containers and ephemeral containers of a pod.
pub(super) fn all<'a>(spec: &Field<'a>) -> impl Iterator<Item = Field<'a>> + use<'a> {
    ["initContainers", "containers", "ephemeralContainers"]
        .map(|list| spec.at(list).items())
        .into_iter()
        .flatten()
}

/// Checks the containers, init containers and ephemeral containers of a pod.
pub(super) fn check_all(spec: &Field<'_>, pod: &PodContext<'_>, errs: &mut ErrorList) {
    let containers = spec.at("containers");
    if containers.is_empty() {
        errs.required(&containers, "");
    }
    let mut seen = HashSet::new();
    let policies = ["Always", "Never", "OnFailure"];
    for container in containers.items() {
        check_common(&container, pod, errs);
        check_unique_name(&container.at("name"), &mut seen, errs);
        check_lifecycle_and_probes(&container, pod, errs);
        errs.check_enum(&container.at("restartPolicy"), &policies);
    }
    check_host_ports(&mut containers.items(), errs);
    for container in spec.at("initContainers").items() {
        check_common(&container, pod, errs);
        let policy = container.at("restartPolicy");
        errs.check_enum(&policy, &policies);
        check_unique_name(&container.at("name"), &mut seen, errs);
        check_host_ports(&mut std::iter::once(container.clone()), errs);
        if policy.as_str() == "Always" {
            check_lifecycle_and_probes(&container, pod, errs);
            continue;
        }
        for policy in container
            .at("resizePolicy")
            .items()
            .map(|item| item.at("restartPolicy"))
        {
            if policy.as_str() == "RestartContainer" {
                errs.invalid(
                    &policy,
                    "must not be set to 'RestartContainer' for non-sidecar initContainers",
                );
            }
        }
        for field in LIFECYCLE_FIELDS.iter().map(|field| container.at(field)) {
            if field.is_set() {
                let detail = "may not be set for init containers without restartPolicy=Always";
                errs.forbidden(&field, detail);
            }
        }
    }
    let targets = seen.clone();
    for container in spec.at("ephemeralContainers").items() {
        check_common(&container, pod, errs);
        check_unique_name(&container.at("name"), &mut seen, errs);
        let target = container.at("targetContainerName");
        if !target.is_empty() && !targets.contains(target.as_str()) {
            errs.not_found(&target, "");
        }
        rules::check("EphemeralContainer", &container, errs);
    }
}

fn check_unique_name<'a>(name: &Field<'a>, seen: &mut HashSet<&'a str>, errs: &mut ErrorList) {
    if !seen.insert(name.as_str()) {
        errs.duplicate_value(name, json!(name.as_str()), "");
    }
}

fn check_common(container: &Field<'_>, pod: &PodContext<'_>, errs: &mut ErrorList) {
    rules::check("Container", container, errs);
    check_env_files(container, pod, errs);
    check_mounts(container, pod, errs);
    check_devices(&container.at("volumeDevices"), pod, errs);
    check_device_overlap(container, errs);
    let policies = ["Always", "IfNotPresent", "Never"];
    errs.check_enum(&container.at("imagePullPolicy"), &policies);
    let resources = container.at("resources");
    resources::check_requirements(&resources, Context::Container, errs);
    check_claims(&resources.at("claims"), pod, errs);
    let resize_policies = container.at("resizePolicy");
    if pod.restart_policy == "Never"
        && resize_policies
            .items()
            .any(|policy| policy.at("restartPolicy").as_str() != "NotRequired")
    {
        errs.invalid(
            &resize_policies,
            "must be 'NotRequired' when pod `restartPolicy` is 'Never'",
        );
    }
}

/// Checks that a container uses each claim of the pod, or each request of it, at most once.
fn check_claims(claims: &Field<'_>, pod: &PodContext<'_>, errs: &mut ErrorList) {
    let (mut names, mut requests) = (HashSet::new(), HashSet::new());
    for claim in claims.items() {
        let (name, request) = (claim.at("name").with_path(&claim.path), claim.at("request"));
        if name.is_empty() {
            errs.required(&name, "");
            continue;
        }
        errs.check_name(&request, NameRule::Label);
        let overlaps = !names.insert(name.as_str())
            && (request.is_empty() || requests.contains(&(name.as_str(), "")));
        if !requests.insert((name.as_str(), request.as_str())) || overlaps {
            errs.duplicate(&name);
        }
        if !pod.claims.contains(name.as_str()) {
            errs.not_found(&name, &pod.unknown_claim);
        }
    }
}

fn check_env_files(container: &Field<'_>, pod: &PodContext<'_>, errs: &mut ErrorList) {
    for variable in container
        .at("env")
        .items()
        .filter(|variable| variable.value["valueFrom"]["fileKeyRef"].is_object())
    {
        let volume = variable.at("valueFrom.fileKeyRef.volumeName");
        if !pod.volume_names.contains(volume.as_str()) {
            errs.not_found(&volume, "");
        } else if !pod.empty_dirs.contains(volume.as_str()) {
            errs.invalid(&volume, "referenced volume must be of type emptyDir");
        }
    }
}

/// Checks the ports of one container.
pub(super) fn check_ports(ports: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for port in ports.items() {
        let name = port.at("name");
        if !name.is_empty() {
            let errors = names::port_name(name.as_str());
            if errors.is_empty() && !seen.insert(name.as_str()) {
                errs.duplicate(&name);
            }
            errs.invalid_each(&name, errors);
        }
        rules::check("ContainerPort", &port, errs);
    }
}

/// Checks a required container port.
pub(super) fn check_required_port(port: &Field<'_>, errs: &mut ErrorList) {
    match port.as_i64().unwrap_or_default() {
        0 => errs.required(port, ""),
        _ => errs.check_port(port),
    }
}

/// Checks that containers that run concurrently do not share a host port.
fn check_host_ports<'a>(containers: &mut dyn Iterator<Item = Field<'a>>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for port in containers.flat_map(|container| container.at("ports").items()) {
        let (host, address) = (port.at("hostPort"), port.at("hostIP"));
        let number = host.as_i64().unwrap_or_default();
        if number == 0 {
            continue;
        }
        let key = format!(
            "{}/{}/{number}",
            port.at("protocol").as_str(),
            address.as_str()
        );
        if !seen.insert(key.clone()) {
            errs.duplicate_value(&host, json!(key), "");
        }
    }
}

/// Checks that an environment variable has either a value or exactly one source.
pub(super) fn check_sources(variable: &Field<'_>, errs: &mut ErrorList) {
    let source = variable.at("valueFrom");
    let detail = match source.len() {
        _ if !source.is_set() => return,
        0 => {
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
        }
        _ if !variable.at("value").is_empty() => "may not be specified when `value` is not empty",
        1 => return,
        _ => "may not have more than one field specified at a time",
    };
    errs.invalid_value(&source, json!(""), detail);
}

/// Checks a `fieldRef`.
pub(super) fn check_field(reference: &Field<'_>, supported: &[&str], errs: &mut ErrorList) {
    let path = reference.at("fieldPath");
    let key = |prefix: &str| {
        let key = path.as_str().strip_prefix(prefix);
        key.and_then(|rest| rest.strip_suffix("']"))
    };
    let version = reference.at("apiVersion").as_str();
    if !matches!(version, "" | "v1") {
        errs.invalid_str(
            &path,
            format!("error converting fieldPath: unsupported pod version: {version}"),
        );
    } else if let Some(key) = key("metadata.annotations['") {
        errs.invalid_each(reference, names::qualified(&key.to_lowercase()));
    } else if let Some(key) = key("metadata.labels['") {
        errs.invalid_each(reference, names::qualified(key));
    } else if path.is_empty() {
        errs.required(&path, "");
    } else if path.as_str() != "spec.host" || !supported.contains(&"spec.nodeName") {
        errs.check_enum(&path, supported);
    }
}

/// Checks a `resourceFieldRef`.
pub(super) fn check_resource(reference: &Field<'_>, errs: &mut ErrorList) {
    let (resource, divisor) = (reference.at("resource"), reference.at("divisor"));
    let (list, name) = resource.as_str().split_once('.').unwrap_or_default();
    let is_huge_pages = matches!(list, "limits" | "requests") && name.starts_with("hugepages-");
    if !is_huge_pages && !RESOURCES.contains(&resource.as_str()) {
        return errs.check_required_enum(&resource, &RESOURCES);
    }
    let (supported, listed) = match name {
        "cpu" => (&["1m", "1"][..], "1m and 1".to_owned()),
        _ => (&BYTE_DIVISORS[..], BYTE_DIVISORS.join(", ")),
    };
    if Quantity::from_value(divisor.value).is_ok_and(|divisor| {
        !divisor.is_zero() && !supported.contains(&divisor.to_string().as_str())
    }) {
        errs.invalid_value(
            &divisor,
            resource.value.clone(),
            format!("only divisor's values {listed} are supported with the {name} resource"),
        );
    }
}

/// Checks `envFrom`.
pub(super) fn check_env_from(environments: &Field<'_>, errs: &mut ErrorList) {
    for source in environments.items() {
        rules::check("EnvFromSource", &source, errs);
        let references = [source.at("configMapRef"), source.at("secretRef")];
        let detail = match references.each_ref().map(Field::is_set) {
            [false, false] => "must specify one of: `configMapRef` or `secretRef`",
            [true, true] => "may not have more than one field specified at a time",
            _ => continue,
        };
        errs.invalid_value(environments, json!(""), detail);
    }
}

fn check_mounts(container: &Field<'_>, pod: &PodContext<'_>, errs: &mut ErrorList) {
    let mounts = container.at("volumeMounts");
    let mut seen = HashSet::new();
    for mount in mounts.items() {
        let (name, path) = (mount.at("name"), mount.at("mountPath"));
        errs.check_required(&name);
        if !pod.volume_names.contains(name.as_str()) {
            errs.not_found(&name, "");
        }
        errs.check_required(&path);
        if !seen.insert(path.as_str()) {
            errs.invalid_str(&path, "must be unique");
        }
        // Like upstream, omit the index from these paths.
        let field = |name: &str| mount.at(name).with_path(format!("{}.{name}", mounts.path));
        let (sub_path, expression) = (field("subPath"), mount.at("subPathExpr"));
        volume::check_descending(&sub_path, errs);
        if !sub_path.is_empty() && !expression.is_empty() {
            let detail = "subPathExpr and subPath are mutually exclusive";
            errs.invalid_str(&expression, detail);
        }
        volume::check_descending(&field("subPathExpr"), errs);
        let kinds = ["Bidirectional", "HostToContainer", "None"];
        let (propagation, recursive) = (field("mountPropagation"), field("recursiveReadOnly"));
        errs.check_enum(&propagation, &kinds);
        if propagation.as_str() == "Bidirectional"
            && !container.at("securityContext.privileged").is_true()
        {
            errs.forbidden(
                &propagation,
                "Bidirectional mount propagation is available only to privileged containers",
            );
        }
        errs.check_enum(&recursive, &["Disabled", "Enabled", "IfPossible"]);
        if matches!(recursive.as_str(), "Enabled" | "IfPossible") {
            if !mount.at("readOnly").is_true() {
                errs.forbidden(&recursive, "may only be specified when readOnly is true");
            }
            if propagation.is_set() && propagation.as_str() != "None" {
                errs.forbidden(
                    &recursive,
                    "may only be specified when mountPropagation is None or not specified",
                );
            }
        }
    }
}

/// Checks that no volume or path is used for both a mount and a device.
fn check_device_overlap(container: &Field<'_>, errs: &mut ErrorList) {
    if container.value["volumeDevices"].is_null() {
        return;
    }
    let (mounts, devices) = (
        ("volumeMounts", "mountPath"),
        ("volumeDevices", "devicePath"),
    );
    for ((list, path), (other, other_path)) in [(mounts, devices), (devices, mounts)] {
        for (name, other_name, what) in [("name", "name", ""), (path, other_path, " as a path")] {
            let taken: HashSet<&str> = container
                .at(other)
                .items()
                .map(|item| item.at(other_name).as_str())
                .collect();
            for field in container
                .at(list)
                .items()
                .map(|item| item.at(name))
                .filter(|field| taken.contains(field.as_str()))
            {
                errs.invalid_str(&field, format!("must not already exist{what} in {other}"));
            }
        }
    }
}

fn check_devices(devices: &Field<'_>, pod: &PodContext<'_>, errs: &mut ErrorList) {
    let (mut names, mut paths) = (HashSet::new(), HashSet::new());
    for device in devices.items() {
        let (name, path) = (device.at("name"), device.at("devicePath"));
        errs.check_required(&name);
        if !names.insert(name.as_str()) {
            errs.invalid_str(&name, "must be unique");
        } else if !pod.volume_names.contains(name.as_str()) {
            errs.not_found(&name, "");
        } else if !pod.claim_volumes.contains(name.as_str()) {
            let detail = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode";
            errs.invalid_str(&name, detail);
        }
        errs.check_required(&path);
        if !paths.insert(path.as_str()) {
            errs.invalid_str(&path, "must be unique");
        }
        if path.as_str().split('/').any(|segment| segment == "..") {
            errs.invalid_str(&path, "can not contain backsteps ('..')");
        }
    }
}

/// Returns the error message for a claim that the pod does not define.
pub(super) fn unknown_claim(claims: &BTreeSet<&str>) -> String {
    let prefix = "must be one of the names in pod.spec.resourceClaims";
    if claims.is_empty() {
        return format!("{prefix} which is empty");
    }
    // Every such error repeats the names, so list only some. Overlong names get their own error.
    let names = claims.iter().copied().filter(|name| name.len() <= 63);
    let names: Vec<&str> = names.take(100).collect();
    format!("{prefix}: {}", names.join(", "))
}

fn check_lifecycle_and_probes(container: &Field<'_>, pod: &PodContext<'_>, errs: &mut ErrorList) {
    for hook in ["lifecycle.postStart", "lifecycle.preStop"] {
        let kinds = ["exec", "httpGet", "tcpSocket", "sleep"];
        check_handler(&container.at(hook), kinds, pod, errs);
    }
    for kind in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let probe = container.at(kind);
        let kinds = ["exec", "httpGet", "tcpSocket", "grpc"];
        check_handler(&probe, kinds, pod, errs);
        rules::check("Probe", &probe, errs);
        let grace_period = probe.at("terminationGracePeriodSeconds");
        let successes = probe.at("successThreshold");
        if kind != "readinessProbe" {
            if successes.as_i64().is_some_and(|count| count != 1) {
                errs.invalid(&successes, "must be 1");
            }
        } else if grace_period.is_set() {
            errs.invalid(&grace_period, "must not be set for readinessProbes");
        }
    }
}

/// Checks that a lifecycle hook or probe has exactly one valid handler.
fn check_handler(field: &Field<'_>, kinds: [&str; 4], pod: &PodContext<'_>, errs: &mut ErrorList) {
    if !field.is_set() {
        return;
    }
    let mut present = kinds.into_iter().filter(|kind| field.at(kind).is_set());
    match present.next() {
        None => errs.required(field, "must specify a handler type"),
        Some("exec") => errs.check_required(&field.at("exec.command")),
        Some("httpGet") => rules::check("HTTPGetAction", &field.at("httpGet"), errs),
        Some("sleep") => {
            let seconds = field.at("sleep.seconds");
            if !(0..=pod.grace_period).contains(&seconds.as_i64().unwrap_or_default()) {
                let detail = "must be non-negative and less than terminationGracePeriodSeconds";
                let field = seconds.with_path(field.at("sleep").path);
                errs.invalid(&field, format!("{detail} ({})", pod.grace_period));
            }
        }
        Some(kind) => errs.check_port_or_name(&field.at(kind).at("port")),
    }
    for kind in present {
        errs.forbidden(&field.at(kind), "may not specify more than 1 handler type");
    }
}

/// Checks HTTP header names.
pub(super) fn check_headers(headers: &Field<'_>, errs: &mut ErrorList) {
    for header in headers.items() {
        let name = header.at("name").with_path(&headers.path);
        errs.invalid_each(&name, names::header(name.as_str()));
    }
}
