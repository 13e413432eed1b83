//! The checks of the baseline and restricted levels. Their messages are upstream's, because tools parse them.

use std::collections::BTreeSet;

use super::{Level, Standard, Violation, containers};
use crate::json::Value;

/// The capabilities that the baseline level allows adding.
const BASELINE_CAPABILITIES: [&str; 13] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// The safe sysctls, each with the first version that allows it.
const SAFE_SYSCTLS: [(&str, u32); 14] = [
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.ip_local_reserved_ports", 27),
    ("net.ipv4.tcp_fin_timeout", 29),
    ("net.ipv4.tcp_keepalive_intvl", 29),
    ("net.ipv4.tcp_keepalive_probes", 29),
    ("net.ipv4.tcp_keepalive_time", 29),
    ("net.ipv4.tcp_rmem", 32),
    ("net.ipv4.tcp_wmem", 32),
    ("net.ipv4.tcp_notsent_lowat", 37),
    ("net.ipv4.tcp_slow_start_after_idle", 37),
];

/// The volume types that the restricted level allows.
const RESTRICTED_VOLUMES: [&str; 9] = [
    "configMap",
    "csi",
    "downwardAPI",
    "emptyDir",
    "ephemeral",
    "image",
    "persistentVolumeClaim",
    "projected",
    "secret",
];

/// Runs the checks of a standard in upstream's order. A restricted check replaces the baseline check that it implies.
pub(super) fn run(standard: Standard, pod: &Value) -> Vec<Violation> {
    if standard.level == Level::Privileged {
        return Vec::new();
    }
    let (version, spec) = (standard.version, &pod["spec"]);
    let restricted_since = |first: u32| standard.level == Level::Restricted && version >= first;
    let is_windows = version >= 25 && spec["os"]["name"] == "windows";
    let has_user_namespace = version >= 35 && spec["hostUsers"] == false;
    let pod = Pod { pod, spec, version };
    let checks: [(bool, Check<'_>); 20] = [
        (true, Pod::app_armor),
        (!restricted_since(22), Pod::baseline_capabilities),
        (true, Pod::host_namespaces),
        (!restricted_since(0), Pod::host_paths),
        (true, Pod::host_ports),
        (version >= 34, Pod::probe_hosts),
        (true, Pod::privileged),
        (
            !restricted_since(35) && !has_user_namespace,
            Pod::proc_mount,
        ),
        (true, Pod::se_linux),
        (version < 19, Pod::seccomp_annotations),
        (
            version >= 19 && !restricted_since(19),
            Pod::baseline_seccomp,
        ),
        (true, Pod::sysctls),
        (true, Pod::host_process),
        (
            restricted_since(8) && !is_windows,
            Pod::privilege_escalation,
        ),
        (
            restricted_since(22) && !is_windows,
            Pod::restricted_capabilities,
        ),
        (restricted_since(35), Pod::proc_mount),
        (restricted_since(0), Pod::volume_types),
        (
            restricted_since(0) && !has_user_namespace,
            Pod::run_as_non_root,
        ),
        (
            restricted_since(23) && !has_user_namespace,
            Pod::run_as_user,
        ),
        (restricted_since(19) && !is_windows, Pod::restricted_seccomp),
    ];
    let checks = checks.into_iter().filter(|(applies, _)| *applies);
    let failed = checks.filter_map(|(_, check)| check(pod));
    failed
        .map(|(reason, detail)| Violation { reason, detail })
        .collect()
}

/// The reason and the detail of a violation.
type Outcome = Option<(&'static str, String)>;

type Check<'a> = fn(Pod<'a>) -> Outcome;

#[derive(Clone, Copy)]
struct Pod<'a> {
    pod: &'a Value,
    spec: &'a Value,
    version: u32,
}

impl<'a> Pod<'a> {
    /// Names the containers whose security context matches, as in `containers "a", "b"`.
    fn containers_with(self, mut matches: impl FnMut(&'a Value) -> bool) -> Option<String> {
        let found = containers(self.pod).filter(|container| matches(&container["securityContext"]));
        counted("container", found.map(|container| container["name"].text()))
    }

    /// Like [`Self::containers_with`], but includes the pod's security context, as in `pod and container "a"`.
    fn setters(self, mut matches: impl FnMut(&'a Value) -> bool) -> Option<String> {
        let pod = matches(&self.spec["securityContext"]).then(|| "pod".to_owned());
        join([pod, self.containers_with(matches)], " and ")
    }

    /// Returns who sets a seccomp or AppArmor profile that does not confine, and the types of those profiles.
    fn unconfined(self, field: &str) -> (Option<String>, BTreeSet<&'a str>) {
        let mut types = BTreeSet::new();
        let setters = self.setters(|context| {
            let profile = context.get(field).map(|profile| profile["type"].text());
            collect(
                &mut types,
                profile.filter(|name| !matches!(*name, "RuntimeDefault" | "Localhost")),
            )
        });
        (setters, types)
    }

    /// Returns the annotations that match, as `key="value"`.
    fn annotations(self, matches: impl Fn(&str, &str) -> bool) -> Vec<String> {
        let all = self.pod["metadata"]["annotations"]
            .as_object()
            .into_iter()
            .flatten();
        let found = all.filter(|(key, value)| matches(key, value.text()));
        let mut found: Vec<_> = found
            .map(|(key, value)| format!("{key}={:?}", value.text()))
            .collect();
        found.sort();
        found
    }

    /// Returns the containers that add capabilities other than the allowed ones, with those capabilities.
    fn added_capabilities(self, allowed: &[&str]) -> Option<String> {
        let mut added = BTreeSet::new();
        let containers = self.containers_with(|context| {
            let names = context["capabilities"]["add"]
                .items()
                .iter()
                .map(Value::text);
            collect(&mut added, names.filter(|name| !allowed.contains(name)))
        })?;
        Some(format!(
            "{containers} must not include {} in securityContext.capabilities.add",
            quoted(added)
        ))
    }

    fn app_armor(self) -> Outcome {
        let (setters, types) = self.unconfined("appArmorProfile");
        let annotations = self.annotations(|key, value| {
            key.starts_with("container.apparmor.security.beta.kubernetes.io/")
                && !matches!(value, "" | "runtime/default")
                && !value.starts_with("localhost/")
        });
        let annotated = (!annotations.is_empty()).then(|| plural("annotation", annotations.len()));
        let setters = join([setters, annotated], " and ")?;
        let values: Vec<_> = types
            .into_iter()
            .chain(annotations.iter().map(String::as_str))
            .collect();
        let reason = if values.len() == 1 {
            "forbidden AppArmor profile"
        } else {
            "forbidden AppArmor profiles"
        };
        Some((
            reason,
            format!(
                "{setters} must not set AppArmor profile type to {}",
                quoted(values)
            ),
        ))
    }

    fn baseline_capabilities(self) -> Outcome {
        Some((
            "non-default capabilities",
            self.added_capabilities(&BASELINE_CAPABILITIES)?,
        ))
    }

    fn restricted_capabilities(self) -> Outcome {
        let keeps = self.containers_with(|context| {
            !context["capabilities"]["drop"]
                .items()
                .iter()
                .any(|name| *name == "ALL")
        });
        let keeps = keeps
            .map(|names| format!("{names} must set securityContext.capabilities.drop=[\"ALL\"]"));
        let adds = self.added_capabilities(&["NET_BIND_SERVICE"]);
        Some(("unrestricted capabilities", join([keeps, adds], "; ")?))
    }

    fn host_namespaces(self) -> Outcome {
        let shared = ["hostNetwork", "hostPID", "hostIPC"]
            .map(|name| (self.spec[name] == true).then(|| format!("{name}=true")));
        Some(("host namespaces", join(shared, ", ")?))
    }

    fn host_paths(self) -> Outcome {
        let volumes = self.spec["volumes"]
            .items()
            .iter()
            .filter(|volume| volume["hostPath"].is_object());
        Some((
            "hostPath volumes",
            counted("volume", volumes.map(|volume| volume["name"].text()))?,
        ))
    }

    fn host_ports(self) -> Outcome {
        let mut ports = BTreeSet::new();
        let users = containers(self.pod).filter(|container| {
            let numbers = container["ports"]
                .items()
                .iter()
                .filter_map(|port| port["hostPort"].as_i64());
            collect(
                &mut ports,
                numbers
                    .filter(|number| *number != 0)
                    .map(|number| number.to_string()),
            )
        });
        let users = uses("container", users.map(|container| container["name"].text()))?;
        let noun = plural("hostPort", ports.len());
        Some((
            "hostPort",
            format!("{users} {noun} {}", Vec::from_iter(ports).join(", ")),
        ))
    }

    fn probe_hosts(self) -> Outcome {
        let mut hosts = BTreeSet::new();
        let users = containers(self.pod).filter(|container| {
            let probes =
                ["livenessProbe", "readinessProbe", "startupProbe"].map(|name| &container[name]);
            let hooks = ["postStart", "preStop"].map(|name| &container["lifecycle"][name]);
            let actions = probes
                .into_iter()
                .chain(hooks)
                .flat_map(|one| [&one["httpGet"], &one["tcpSocket"]]);
            collect(
                &mut hosts,
                actions
                    .map(|action| action["host"].text())
                    .filter(|host| !host.is_empty()),
            )
        });
        let users: BTreeSet<_> = users.map(|container| container["name"].text()).collect();
        let (users, hosts) = (
            uses("container", users)?,
            counted("probe or lifecycle host", hosts)?,
        );
        Some(("probe or lifecycle host", format!("{users} {hosts}")))
    }

    fn privileged(self) -> Outcome {
        let containers = self.containers_with(|context| context["privileged"] == true)?;
        Some((
            "privileged",
            format!("{containers} must not set securityContext.privileged=true"),
        ))
    }

    fn proc_mount(self) -> Outcome {
        let mut types = BTreeSet::new();
        let containers = self.containers_with(|context| {
            collect(
                &mut types,
                context["procMount"]
                    .as_str()
                    .filter(|name| *name != "Default"),
            )
        })?;
        Some((
            "procMount",
            format!(
                "{containers} must not set securityContext.procMount to {}",
                quoted(types)
            ),
        ))
    }

    fn se_linux(self) -> Outcome {
        let (mut types, mut fields) = (BTreeSet::new(), BTreeSet::new());
        let setters = self.setters(|context| {
            let options = &context["seLinuxOptions"];
            let name = options["type"].text();
            let is_allowed = matches!(
                name,
                "" | "container_t" | "container_init_t" | "container_kvm_t"
            ) || name == "container_engine_t" && self.version >= 31;
            let set = ["user", "role"]
                .into_iter()
                .filter(|field| !options[field].text().is_empty());
            collect(&mut types, (!is_allowed).then_some(name)) | collect(&mut fields, set)
        })?;
        let [user, role] = ["user", "role"].map(|field| {
            fields
                .contains(field)
                .then(|| format!("{field} may not be set"))
        });
        let details = join([counted("type", types), user, role], "; ")?;
        Some((
            "seLinuxOptions",
            format!("{setters} set forbidden securityContext.seLinuxOptions: {details}"),
        ))
    }

    fn seccomp_annotations(self) -> Outcome {
        let annotations = self.annotations(|key, value| {
            let is_for_container = key
                .strip_prefix("container.seccomp.security.alpha.kubernetes.io/")
                .is_some_and(|name| {
                    containers(self.pod).any(|container| container["name"] == name)
                });
            (is_for_container || key == "seccomp.security.alpha.kubernetes.io/pod")
                && !matches!(value, "runtime/default" | "docker/default")
                && !value.starts_with("localhost/")
        });
        let noun = plural("annotation", annotations.len());
        let list = join(annotations.into_iter().map(Some), ", ")?;
        Some(("seccompProfile", format!("forbidden {noun} {list}")))
    }

    fn baseline_seccomp(self) -> Outcome {
        let (setters, types) = self.unconfined("seccompProfile");
        let detail = format!(
            "{} must not set securityContext.seccompProfile.type to {}",
            setters?,
            quoted(types)
        );
        Some(("seccompProfile", detail))
    }

    fn restricted_seccomp(self) -> Outcome {
        self.baseline_seccomp().or_else(|| {
            let containers = self.containers_without("seccompProfile")?;
            let detail = format!(
                "pod or {containers} must set securityContext.seccompProfile.type to \"RuntimeDefault\" or \"Localhost\""
            );
            Some(("seccompProfile", detail))
        })
    }

    /// Names the containers that neither set a field of the security context nor inherit it.
    fn containers_without(self, field: &str) -> Option<String> {
        let is_inherited = !self.spec["securityContext"][field].is_null();
        self.containers_with(|context| !is_inherited && context[field].is_null())
    }

    fn sysctls(self) -> Outcome {
        let is_safe = |name: &&str| {
            SAFE_SYSCTLS
                .iter()
                .any(|(safe, since)| safe == name && self.version >= *since)
        };
        let names = self.spec["securityContext"]["sysctls"]
            .items()
            .iter()
            .map(|sysctl| sysctl["name"].text());
        let names = names
            .filter(|name| !is_safe(name))
            .map(|name| Some(name.to_owned()));
        Some(("forbidden sysctls", join(names, ", ")?))
    }

    fn host_process(self) -> Outcome {
        let setters = self.setters(|context| context["windowsOptions"]["hostProcess"] == true)?;
        Some((
            "hostProcess",
            format!("{setters} must not set securityContext.windowsOptions.hostProcess=true"),
        ))
    }

    fn privilege_escalation(self) -> Outcome {
        let containers =
            self.containers_with(|context| context["allowPrivilegeEscalation"] != false)?;
        let detail =
            format!("{containers} must set securityContext.allowPrivilegeEscalation=false");
        Some(("allowPrivilegeEscalation != false", detail))
    }

    fn volume_types(self) -> Outcome {
        let mut types = BTreeSet::new();
        let volumes = self.spec["volumes"].items().iter().filter(|volume| {
            let sources = volume
                .as_object()
                .into_iter()
                .flatten()
                .map(|(name, _)| name.as_str());
            collect(
                &mut types,
                sources.filter(|name| *name != "name" && !RESTRICTED_VOLUMES.contains(name)),
            )
        });
        let volumes = uses("volume", volumes.map(|volume| volume["name"].text()))?;
        Some((
            "restricted volume types",
            format!("{volumes} {}", counted("restricted volume type", types)?),
        ))
    }

    fn run_as_non_root(self) -> Outcome {
        let detail = match self.setters(|context| context["runAsNonRoot"] == false) {
            Some(setters) => format!("{setters} must not set securityContext.runAsNonRoot=false"),
            None => format!(
                "pod or {} must set securityContext.runAsNonRoot=true",
                self.containers_without("runAsNonRoot")?
            ),
        };
        Some(("runAsNonRoot != true", detail))
    }

    fn run_as_user(self) -> Outcome {
        let setters = self.setters(|context| context["runAsUser"] == 0)?;
        Some(("runAsUser=0", format!("{setters} must not set runAsUser=0")))
    }
}

/// Adds values to a set, and returns whether there were any.
fn collect<T: Ord>(set: &mut BTreeSet<T>, values: impl IntoIterator<Item = T>) -> bool {
    let mut values = values.into_iter().peekable();
    let has_values = values.peek().is_some();
    set.extend(values);
    has_values
}

/// Joins the parts that are present. Returns `None` if none is.
fn join(parts: impl IntoIterator<Item = Option<String>>, separator: &str) -> Option<String> {
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    (!parts.is_empty()).then(|| parts.join(separator))
}

fn quoted<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    format!("\"{}\"", Vec::from_iter(names).join("\", \""))
}

fn plural(noun: &str, count: usize) -> String {
    format!("{noun}{}", if count == 1 { "" } else { "s" })
}

/// Returns `volume "a"` or `volumes "a", "b"`, or `None` without names.
fn counted<'a>(noun: &str, names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let names = Vec::from_iter(names);
    (!names.is_empty()).then(|| format!("{} {}", plural(noun, names.len()), quoted(names)))
}

/// Returns `volume "a" uses` or `volumes "a", "b" use`, or `None` without names.
fn uses<'a>(noun: &str, names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let names = Vec::from_iter(names);
    let verb = if names.len() == 1 { "uses" } else { "use" };
    Some(format!("{} {verb}", counted(noun, names)?))
}
