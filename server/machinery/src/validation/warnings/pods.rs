//! Warnings about pods and templates of pods.

use std::collections::{HashMap, HashSet};

use crate::scheme::kind::NameRule;
use crate::validation::{Place, Report, name_errors, rows};

/// How many ports or paths are compared with each other, pair by pair. Real pods have fewer, and a request with more
/// must not hold up others.
const COMPARED: usize = 500;

/// After this many bytes of warnings, volumes add no more. The client gets fewer than these anyway.
const MOST_BYTES: usize = 16 << 10;

const SECCOMP: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
const SECCOMP_OF_CONTAINERS: &str = "container.seccomp.security.alpha.kubernetes.io/";
const APPARMOR: &str = "deprecated since v1.30; use the \"appArmorProfile\" field instead";
const APPARMOR_OF_CONTAINERS: &str = "container.apparmor.security.beta.kubernetes.io/";

/// The name of a pod is that of its host.
pub(crate) fn check_name(pod: &Place<'_>, report: &mut Report) {
    let errors = name_errors(NameRule::Label, pod.at("metadata.name").text());
    if !errors.is_empty() {
        report.warn(format!(
            "metadata.name: this is used in the Pod's hostname, which can result in surprising behavior; a DNS \
             label is recommended: [{}]",
            errors.join(" ")
        ));
    }
}

/// All containers, in upstream's order.
fn containers<'a>(spec: &Place<'a>) -> Vec<Place<'a>> {
    let lists = ["initContainers", "containers", "ephemeralContainers"];
    let lists = lists.iter().flat_map(|list| spec.at(list).items());
    lists.collect()
}

/// Containers, one by one and together.
pub(crate) fn check_containers(pod: &Place<'_>, report: &mut Report) {
    let spec = pod.at("spec");
    let containers = containers(&spec);
    let is_annotated = pod.at("metadata.annotations").is_there();
    for container in &containers {
        if is_annotated {
            check_annotations(container, pod, report);
        }
        check_container(container, report);
    }
    let ports: Vec<_> = containers
        .iter()
        .flat_map(|one| one.at("ports").items())
        .collect();
    check_ports(&ports, report);
    check_port_names(&ports, report);
}

/// Items of lists that should be there only once.
pub(crate) fn check_repeated(spec: &Place<'_>, report: &mut Report) {
    for (list, field) in [("hostAliases", "ip"), ("imagePullSecrets", "name")] {
        let mut known = HashSet::new();
        for place in spec.at(list).items().map(|item| item.at(field)) {
            let text = place.text();
            if !known.insert(text) {
                report.warn(format!("{}: duplicate {field} {text:?}", place.path));
            }
        }
    }
}

fn check_annotations(container: &Place<'_>, pod: &Place<'_>, report: &mut Report) {
    let (annotations, name) = (pod.at("metadata.annotations"), container.at("name").text());
    let security = container.at("securityContext");
    let seccomp = annotations.key(&format!("{SECCOMP_OF_CONTAINERS}{name}"));
    if seccomp.is_there() && !security.at("seccompProfile").is_there() {
        report.warn(format!("{}: {SECCOMP}", seccomp.path));
    }
    // Pods have a check of their own for this.
    if !pod.path.is_empty() {
        check_profile(container, pod, report);
    }
}

fn check_container(container: &Place<'_>, report: &mut Report) {
    rows::check("Container warnings", container, report);
    let mut known = HashSet::new();
    for variable in container.at("env").items() {
        let name = variable.at("name").text();
        if known.insert(name) {
            continue;
        }
        // A variable that extends its former value does not hide it.
        let (value, reference) = (variable.at("value").text(), format!("$({name})"));
        let does_add = value.contains(&reference) && value != reference;
        if variable.at("valueFrom").is_there() || !does_add {
            report.warn(format!(
                "{}: hides previous definition of {name:?}, which may be dropped when using apply",
                variable.path
            ));
        }
    }
}

/// The profile that an annotation stands for: its type and name.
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

fn is_profile(place: &Place<'_>, (kind, name): (&str, &str)) -> bool {
    place.at("type").text() == kind && place.at("localhostProfile").text() == name
}

/// Profiles of containers in a new pod. Those for Windows have none.
pub(crate) fn check_profiles(pod: &Place<'_>, report: &mut Report) {
    let spec = pod.at("spec");
    if spec.at("os.name").text() != "windows" {
        for container in containers(&spec) {
            check_profile(&container, pod, report);
        }
    }
}

/// An annotation for the profile of a container only gets a warning if no field says the same.
fn check_profile(container: &Place<'_>, pod: &Place<'_>, report: &mut Report) {
    let key = format!("{APPARMOR_OF_CONTAINERS}{}", container.at("name").text());
    let annotation = pod.at("metadata.annotations").key(&key);
    let has_field = container.at("securityContext.appArmorProfile").is_there();
    let of_pod = pod.at("spec.securityContext.appArmorProfile");
    if annotation.is_there()
        && !has_field
        && profile(annotation.text()).is_none_or(|profile| !is_profile(&of_pod, profile))
    {
        report.warn(format!("{}: {APPARMOR}", annotation.path));
    }
}

fn check_ports(ports: &[Place<'_>], report: &mut Report) {
    let mut known: HashMap<(i64, &str), Vec<&Place<'_>>> = HashMap::new();
    for port in ports.iter().take(COMPARED) {
        let number = |port: &Place<'_>, field: &str| port.value[field].as_i64().unwrap_or_default();
        let (host, protocol) = (number(port, "hostPort"), port.at("protocol").text());
        let address = port.at("hostIP").text();
        if !address.is_empty() && host == 0 {
            report.warn(format!(
                    "{}: hostIP set without hostPort: {{Name:{} HostPort:0 ContainerPort:{} Protocol:{protocol} \
                     HostIP:{address}}}",
                    port.path,
                    port.at("name").text(),
                    number(port, "containerPort"),
                ));
        }
        let others = known
            .entry((number(port, "containerPort"), protocol))
            .or_default();
        for other in others.iter() {
            let (other_host, other_address) =
                (number(other, "hostPort"), other.at("hostIP").text());
            let words = if address == other_address && host == other_host {
                "duplicate"
            } else if host == 0 || other_host == 0 {
                "overlapping"
            } else if host == other_host && (address.is_empty() != other_address.is_empty()) {
                "dangerously ambiguous"
            } else {
                continue;
            };
            report.warn(format!(
                "{}: {words} port definition with {}",
                port.path, other.path
            ));
        }
        others.push(port);
    }
}

fn check_port_names(ports: &[Place<'_>], report: &mut Report) {
    let mut known: HashMap<&str, &str> = HashMap::new();
    for port in ports {
        let name = port.at("name").text();
        if name.is_empty() {
            continue;
        }
        match known.get(name) {
                Some(other) => report.warn(format!(
                    "{}: duplicate port name {name:?} with {other}, services and probes that select ports by name \
                     will use {other}",
                    port.path
                )),
                None => {
                    known.insert(name, &port.path);
                }
        }
    }
}

/// A path in a volume, and what puts a file there.
struct Path<'a> {
    path: &'a str,
    source: Source<'a>,
}

/// A kind of source, and its name if it has one. Both are empty where all paths have the same source.
type Source<'a> = (&'static str, Option<&'a str>);

const ONLY_SOURCE: Source<'static> = ("", None);

impl Path<'_> {
    fn shown(&self) -> String {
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

/// The paths of the items of a source.
fn paths<'a>(items: &Place<'a>, source: Source<'a>) -> Vec<Path<'a>> {
    let path = |item: Place<'a>| Path {
        path: item.at("path").text(),
        source,
    };
    items.items().map(path).collect()
}

/// Whether there are more warnings than a client gets. Then no more are made: each may contain long names.
fn are_enough(report: &Report) -> bool {
    let lengths = report.warnings.iter().map(String::len);
    lengths.sum::<usize>() > MOST_BYTES
}

/// Warns about two paths in a volume if they are equal, or if one contains the other. `what` is the source of all.
fn check_overlaps(volume: &str, what: &str, all: Vec<Path<'_>>, report: &mut Report) {
    let mut known: Vec<Path<'_>> = Vec::new();
    for mut path in all.into_iter().take(COMPARED) {
        path.path = path.path.trim_end_matches('/');
        if !path.path.is_empty() {
            for other in known.iter().filter(|other| !other.path.is_empty()) {
                if !path.is_within(other) && !other.is_within(&path) {
                    continue;
                }
                if are_enough(report) {
                    return;
                }
                report.warn(format!(
                    "volume {volume:?} ({what}): overlapping paths: {} with {}",
                    path.shown(),
                    other.shown()
                ));
            }
        }
        known.push(path);
    }
}

/// Paths of files in volumes.
pub(crate) fn check_paths(volumes: &Place<'_>, report: &mut Report) {
    for volume in volumes.items() {
        let name = volume.at("name").text();
        let map = volume.at("configMap");
        let what = format!("ConfigMap {:?}", map.at("name").text());
        check_overlaps(name, &what, paths(&map.at("items"), ONLY_SOURCE), report);
        let secret = volume.at("secret");
        let what = format!("Secret {:?}", secret.at("secretName").text());
        check_overlaps(name, &what, paths(&secret.at("items"), ONLY_SOURCE), report);
        let items = volume.at("downwardAPI.items");
        check_overlaps(name, "DownwardAPI", paths(&items, ONLY_SOURCE), report);
        let mut all = Vec::new();
        for source in volume.at("projected.sources").items() {
            if !source.is_empty() {
                all.extend(projected_paths(&source));
            } else if !are_enough(report) {
                report.warn(format!(
                    "volume {name:?} (Projected) has no sources provided"
                ));
            }
        }
        check_overlaps(name, "Projected", all, report);
    }
}

fn projected_paths<'a>(source: &Place<'a>) -> Vec<Path<'a>> {
    let one = |place: Place<'a>, source: Source<'a>| Path {
        path: place.text(),
        source,
    };
    for (field, kind) in [("configMap", "ConfigMap"), ("secret", "Secret")] {
        let items = source.at(field).at("items");
        if items.is_there() {
            let name = source.at(field).at("name").text();
            return paths(&items, (kind, Some(name)));
        }
    }
    let items = source.at("downwardAPI.items");
    if items.is_there() {
        return paths(&items, ("DownwardAPI", None));
    }
    let token = source.at("serviceAccountToken");
    if token.is_there() {
        return vec![one(token.at("path"), ("ServiceAccountToken", None))];
    }
    let bundle = source.at("clusterTrustBundle");
    if bundle.is_there() {
        let name = match bundle.at("name").is_there() {
            true => bundle.at("name").text(),
            false => bundle.at("signerName").text(),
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
