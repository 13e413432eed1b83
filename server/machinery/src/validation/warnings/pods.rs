//! Warnings about pods and pod templates.

use std::collections::{HashMap, HashSet};

use crate::scheme::api_resource::NameRule;
use crate::validation::{ErrorList, Field, name_errors, rules};

/// The maximum number of ports or paths that are compared pairwise. Real pods have fewer, and a request with more must
/// not delay others.
const MAX_COMPARED: usize = 500;

const SECCOMP: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
const SECCOMP_CONTAINER_PREFIX: &str = "container.seccomp.security.alpha.kubernetes.io/";
const APPARMOR: &str = "deprecated since v1.30; use the \"appArmorProfile\" field instead";
const APPARMOR_CONTAINER_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// Warns if a pod's name, which becomes its hostname, is not a DNS label.
pub(crate) fn check_name(pod: &Field<'_>, errs: &mut ErrorList) {
    let errors = name_errors(NameRule::Label, pod.at("metadata.name").as_str());
    if !errors.is_empty() {
        errs.warn(format!(
            "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS \
             label is recommended: [{}]",
            errors.join(" ")
        ));
    }
}

/// Returns all containers in upstream's order.
fn containers<'a>(spec: &Field<'a>) -> Vec<Field<'a>> {
    let lists = ["initContainers", "containers", "ephemeralContainers"];
    let lists = lists.iter().flat_map(|list| spec.at(list).items());
    lists.collect()
}

/// Warns about individual containers and about port conflicts between them.
pub(crate) fn check_containers(pod: &Field<'_>, errs: &mut ErrorList) {
    let spec = pod.at("spec");
    let containers = containers(&spec);
    let is_annotated = pod.at("metadata.annotations").is_set();
    for container in &containers {
        if is_annotated {
            check_annotations(container, pod, errs);
        }
        check_container(container, errs);
    }
    let ports: Vec<_> = containers
        .iter()
        .flat_map(|one| one.at("ports").items())
        .collect();
    check_ports(&ports, errs);
    check_port_names(&ports, errs);
}

/// Warns about duplicate host aliases and image pull secrets.
pub(crate) fn check_duplicates(spec: &Field<'_>, errs: &mut ErrorList) {
    for (list, field) in [("hostAliases", "ip"), ("imagePullSecrets", "name")] {
        let mut seen = HashSet::new();
        for value in spec.at(list).items().map(|item| item.at(field)) {
            let key = value.as_str();
            if !seen.insert(key) {
                errs.warn(format!("{}: duplicate {field} {key:?}", value.path));
            }
        }
    }
}

fn check_annotations(container: &Field<'_>, pod: &Field<'_>, errs: &mut ErrorList) {
    let (annotations, name) = (
        pod.at("metadata.annotations"),
        container.at("name").as_str(),
    );
    let security = container.at("securityContext");
    let seccomp = annotations.key(&format!("{SECCOMP_CONTAINER_PREFIX}{name}"));
    if seccomp.is_set() && !security.at("seccompProfile").is_set() {
        errs.warn(format!("{}: {SECCOMP}", seccomp.path));
    }
    // Only for templates: pods are covered by `check_profiles`.
    if !pod.path.is_empty() {
        check_profile(container, pod, errs);
    }
}

fn check_container(container: &Field<'_>, errs: &mut ErrorList) {
    rules::check("Container warnings", container, errs);
    let mut seen = HashSet::new();
    for variable in container.at("env").items() {
        let name = variable.at("name").as_str();
        if seen.insert(name) {
            continue;
        }
        // A variable that extends its former value does not hide it.
        let (value, reference) = (variable.at("value").as_str(), format!("$({name})"));
        let extends_previous = value.contains(&reference) && value != reference;
        if variable.at("valueFrom").is_set() || !extends_previous {
            errs.warn(format!(
                "{}: hides previous definition of {name:?}, which may be dropped when using apply",
                variable.path
            ));
        }
    }
}

/// Returns the type and name of the profile in an AppArmor annotation.
fn profile(annotation: &str) -> Option<(&'static str, &str)> {
    match annotation {
        "unconfined" => Some(("Unconfined", "")),
        "runtime/default" => Some(("RuntimeDefault", "")),
        _ => {
            let name = annotation.strip_prefix("localhost/")?;
            (!name.is_empty()).then_some(("Localhost", name))
        }
    }
}

fn is_profile(field: &Field<'_>, (kind, name): (&str, &str)) -> bool {
    field.at("type").as_str() == kind && field.at("localhostProfile").as_str() == name
}

/// Warns about AppArmor annotations in a new pod. Windows pods are skipped.
pub(crate) fn check_profiles(pod: &Field<'_>, errs: &mut ErrorList) {
    let spec = pod.at("spec");
    if spec.at("os.name").as_str() != "windows" {
        for container in containers(&spec) {
            check_profile(&container, pod, errs);
        }
    }
}

/// Warns about a container's AppArmor annotation unless an equivalent field is set.
fn check_profile(container: &Field<'_>, pod: &Field<'_>, errs: &mut ErrorList) {
    let key = format!(
        "{APPARMOR_CONTAINER_PREFIX}{}",
        container.at("name").as_str()
    );
    let annotation = pod.at("metadata.annotations").key(&key);
    let has_field = container.at("securityContext.appArmorProfile").is_set();
    let pod_profile = pod.at("spec.securityContext.appArmorProfile");
    if annotation.is_set()
        && !has_field
        && profile(annotation.as_str()).is_none_or(|profile| !is_profile(&pod_profile, profile))
    {
        errs.warn(format!("{}: {APPARMOR}", annotation.path));
    }
}

fn check_ports(ports: &[Field<'_>], errs: &mut ErrorList) {
    let mut seen: HashMap<(i64, &str), Vec<&Field<'_>>> = HashMap::new();
    for port in ports.iter().take(MAX_COMPARED) {
        let number = |port: &Field<'_>, field: &str| port.value[field].as_i64().unwrap_or_default();
        let (host, protocol) = (number(port, "hostPort"), port.at("protocol").as_str());
        let address = port.at("hostIP").as_str();
        if !address.is_empty() && host == 0 {
            errs.warn(format!(
                    "{}: hostIP set without hostPort: {{Name:{} HostPort:0 ContainerPort:{} Protocol:{protocol} \
                     HostIP:{address}}}",
                    port.path,
                    port.at("name").as_str(),
                    number(port, "containerPort"),
                ));
        }
        let others = seen
            .entry((number(port, "containerPort"), protocol))
            .or_default();
        for other in others.iter() {
            let (other_host, other_address) =
                (number(other, "hostPort"), other.at("hostIP").as_str());
            let problem = if address == other_address && host == other_host {
                "duplicate"
            } else if host == 0 || other_host == 0 {
                "overlapping"
            } else if host == other_host && (address.is_empty() != other_address.is_empty()) {
                "dangerously ambiguous"
            } else {
                continue;
            };
            errs.warn(format!(
                "{}: {problem} port definition with {}",
                port.path, other.path
            ));
        }
        others.push(port);
    }
}

fn check_port_names(ports: &[Field<'_>], errs: &mut ErrorList) {
    let mut seen: HashMap<&str, &str> = HashMap::new();
    for port in ports {
        let name = port.at("name").as_str();
        if name.is_empty() {
            continue;
        }
        match seen.get(name) {
                Some(other) => errs.warn(format!(
                    "{}: duplicate port name {name:?} with {other}, services and probes that select ports by name \
                     will use {other}",
                    port.path
                )),
                None => {
                    seen.insert(name, &port.path);
                }
        }
    }
}

/// A path in a volume, and the source that writes it.
struct Path<'a> {
    path: &'a str,
    source: Source<'a>,
}

/// The type and optional name of a source. Both are empty if all paths have the same source.
type Source<'a> = (&'static str, Option<&'a str>);

const ONLY_SOURCE: Source<'static> = ("", None);

impl Path<'_> {
    fn to_display_string(&self) -> String {
        match self.source {
            ("", _) => format!("{:?}", self.path),
            (kind, None) => format!("{:?} ({kind})", self.path),
            (kind, Some(name)) => format!("{:?} ({kind} {name:?})", self.path),
        }
    }

    fn is_within(&self, other: &Path<'_>) -> bool {
        let rest = self.path.strip_prefix(other.path);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// Returns the paths of a source's items.
fn paths<'a>(items: &Field<'a>, source: Source<'a>) -> Vec<Path<'a>> {
    let path = |item: Field<'a>| Path {
        path: item.at("path").as_str(),
        source,
    };
    items.items().map(path).collect()
}

/// Warns if two paths in a volume are equal or nested. `what` describes the volume source.
fn check_overlaps(volume: &str, what: &str, all: Vec<Path<'_>>, errs: &mut ErrorList) {
    let mut seen: Vec<Path<'_>> = Vec::new();
    for mut path in all.into_iter().take(MAX_COMPARED) {
        path.path = path.path.trim_end_matches('/');
        if !path.path.is_empty() {
            for other in seen.iter().filter(|other| !other.path.is_empty()) {
                if !path.is_within(other) && !other.is_within(&path) {
                    continue;
                }
                if !errs.accepts_warnings() {
                    return;
                }
                errs.warn(format!(
                    "volume {volume:?} ({what}): overlapping paths: {} with {}",
                    path.to_display_string(),
                    other.to_display_string()
                ));
            }
        }
        seen.push(path);
    }
}

/// Warns about overlapping paths in volumes.
pub(crate) fn check_paths(volumes: &Field<'_>, errs: &mut ErrorList) {
    for volume in volumes.items() {
        let name = volume.at("name").as_str();
        let map = volume.at("configMap");
        let what = format!("ConfigMap {:?}", map.at("name").as_str());
        check_overlaps(name, &what, paths(&map.at("items"), ONLY_SOURCE), errs);
        let secret = volume.at("secret");
        let what = format!("Secret {:?}", secret.at("secretName").as_str());
        check_overlaps(name, &what, paths(&secret.at("items"), ONLY_SOURCE), errs);
        let items = volume.at("downwardAPI.items");
        check_overlaps(name, "DownwardAPI", paths(&items, ONLY_SOURCE), errs);
        let mut all = Vec::new();
        for source in volume.at("projected.sources").items() {
            if !source.is_empty() {
                all.extend(projected_paths(&source));
            } else if errs.accepts_warnings() {
                errs.warn(format!(
                    "volume {name:?} (Projected) has no sources provided"
                ));
            }
        }
        check_overlaps(name, "Projected", all, errs);
    }
}

fn projected_paths<'a>(source: &Field<'a>) -> Vec<Path<'a>> {
    let one = |field: Field<'a>, source: Source<'a>| Path {
        path: field.as_str(),
        source,
    };
    for (field, kind) in [("configMap", "ConfigMap"), ("secret", "Secret")] {
        let items = source.at(field).at("items");
        if items.is_set() {
            let name = source.at(field).at("name").as_str();
            return paths(&items, (kind, Some(name)));
        }
    }
    let items = source.at("downwardAPI.items");
    if items.is_set() {
        return paths(&items, ("DownwardAPI", None));
    }
    let token = source.at("serviceAccountToken");
    if token.is_set() {
        return vec![one(token.at("path"), ("ServiceAccountToken", None))];
    }
    let bundle = source.at("clusterTrustBundle");
    if bundle.is_set() {
        let name = match bundle.at("name").is_set() {
            true => bundle.at("name").as_str(),
            false => bundle.at("signerName").as_str(),
        };
        return vec![one(bundle.at("path"), ("ClusterTrustBundle", Some(name)))];
    }
    let certificate = source.at("podCertificate");
    let parts = [
        ("certificateChainPath", "PodCertificate chain"),
        ("keyPath", "PodCertificate key"),
        ("credentialBundlePath", "PodCertificate credential bundle"),
    ];
    let parts = parts
        .into_iter()
        .map(|(field, what)| one(certificate.at(field), (what, None)));
    parts.filter(|part| !part.path.is_empty()).collect()
}
