//! Checks for the security settings of pods, and for the fields that depend on the operating system.

use std::collections::HashSet;

use super::error_list::ErrorList;
use super::field::Field;
use super::{container, volume};
use crate::json::{Value, json};

const POD_SECCOMP: &str = "seccomp.security.alpha.kubernetes.io/pod";
const SECCOMP_PREFIX: &str = "container.seccomp.security.alpha.kubernetes.io/";
const APPARMOR_PREFIX: &str = "container.apparmor.security.beta.kubernetes.io/";

/// The fields of a pod's or container's security context that only Linux has.
const LINUX_ONLY: [&str; 16] = [
    "allowPrivilegeEscalation",
    "appArmorProfile",
    "capabilities",
    "fsGroup",
    "fsGroupChangePolicy",
    "privileged",
    "procMount",
    "readOnlyRootFilesystem",
    "runAsGroup",
    "runAsUser",
    "seLinuxChangePolicy",
    "seLinuxOptions",
    "seccompProfile",
    "supplementalGroups",
    "supplementalGroupsPolicy",
    "sysctls",
];

/// The sysctls of the IPC namespace, besides those under `fs.mqueue`.
const IPC_SYSCTLS: [&str; 10] = [
    "kernel.msg",
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shm",
    "kernel.shm_rmid_forced",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
];

/// Checks the settings of a pod that depend on each other.
pub(super) fn check_pod_spec(spec: &Field<'_>, errs: &mut ErrorList) {
    let has_user_namespace = spec.value["hostUsers"] == false;
    for name in spec
        .at("securityContext.sysctls")
        .items()
        .map(|sysctl| sysctl.at("name"))
    {
        let dotted = name.as_str().replace('/', ".");
        let is_ipc = dotted.starts_with("fs.mqueue.") || IPC_SYSCTLS.contains(&dotted.as_str());
        for (is_namespaced, host) in [
            (dotted.starts_with("net."), "hostNetwork"),
            (is_ipc, "hostIPC"),
        ] {
            if is_namespaced && spec.at(host).is_true() {
                errs.invalid(&name, format!("may not be specified when '{host}' is true"));
            }
        }
    }
    let os = spec.value["os"]["name"].text();
    check_os(&spec.at("securityContext"), os, errs);
    for container in container::all(spec) {
        if has_user_namespace && !container.at("volumeDevices").is_empty() {
            errs.forbidden(&container.at("volumeDevices"), "when `hostUsers` is false");
        }
        let context = container.at("securityContext");
        check_os(&context, os, errs);
        if context.value["procMount"] == "Unmasked" && !has_user_namespace {
            errs.invalid(
                &context.at("procMount"),
                "`hostUsers` must be false to use `Unmasked`",
            );
        }
        if context.value["allowPrivilegeEscalation"] == false {
            if context.at("privileged").is_true() {
                errs.invalid(
                    &context,
                    "cannot set `allowPrivilegeEscalation` to false and `privileged` to true",
                );
            }
            if context
                .at("capabilities.add")
                .strings()
                .contains(&"CAP_SYS_ADMIN")
            {
                errs.invalid(&context, "cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN");
            }
        }
    }
    check_host_process(spec, errs);
}

fn check_os(context: &Field<'_>, os: &str, errs: &mut ErrorList) {
    let (names, detail) = match os {
        "linux" => (
            &["windowsOptions"][..],
            "windows options cannot be set for a linux pod",
        ),
        "windows" => (&LINUX_ONLY[..], "cannot be set for a windows pod"),
        _ => return,
    };
    for field in names
        .iter()
        .map(|name| context.at(name))
        .filter(Field::is_set)
    {
        errs.forbidden(&field, detail);
    }
}

/// Checks that either all containers are Windows host processes, or none.
fn check_host_process(spec: &Field<'_>, errs: &mut ErrorList) {
    const PATH: &str = "securityContext.windowsOptions.hostProcess";
    let of_pod = spec.at(PATH).value.as_bool();
    let (mut has_host_process, mut has_other) = (false, false);
    for field in container::all(spec).map(|container| container.at(PATH)) {
        if let Some(of_pod) = of_pod.filter(|of_pod| field.value.as_bool() == Some(!of_pod)) {
            errs.invalid(
                &field,
                format!(
                    "pod hostProcess value must be identical if both are specified, was {of_pod}"
                ),
            );
        }
        match field.value.as_bool().or(of_pod) {
            Some(true) => has_host_process = true,
            _ => has_other = true,
        }
    }
    if has_host_process && has_other {
        errs.invalid_str(spec, "If pod contains any hostProcess containers then all containers must be HostProcess containers");
    }
    if has_host_process && !spec.at("hostNetwork").is_true() {
        errs.invalid_value(
            &spec.at("hostNetwork"),
            json!(false),
            "hostNetwork must be true if pod contains any hostProcess containers",
        );
    }
}

/// Checks a Windows user name, with an optional domain.
pub(super) fn check_windows_user(field: &Field<'_>, errs: &mut ErrorList) {
    let name = field.as_str();
    let (domain, user) = name
        .split_once('\\')
        .map_or((None, name), |(domain, user)| (Some(domain), user));
    let is_netbios = |domain: &str| {
        (1..=15).contains(&domain.chars().count())
            && !domain.starts_with('.')
            && !domain.contains(['/', ':', '*', '?', '"', '<', '>', '|'])
    };
    let is_dns = |domain: &str| {
        domain
            .split('.')
            .all(|label| super::names::label(&label.to_ascii_lowercase()).is_empty())
    };
    let detail = match domain {
        _ if name.is_empty() => " cannot be an empty string",
        _ if name.contains(|ch: char| ch.is_ascii_control()) => {
            " cannot contain control characters"
        }
        _ if user.contains('\\') => " cannot contain more than one backslash",
        Some(domain) if domain.len() >= 256 => "'s Domain length must be under 256 characters",
        Some(domain) if !is_netbios(domain) && !is_dns(domain) => {
            "'s Domain doesn't match the NetBios nor the DNS format"
        }
        _ if user.is_empty() => "'s User cannot be empty",
        _ if user.len() > 104 => "'s User length must not be longer than 104 characters",
        _ if user.trim_matches(['.', ' ']).is_empty() => {
            "'s User cannot contain only periods or spaces"
        }
        _ if user.contains(|ch| r#""/:;|=,+*?<>@[]"#.contains(ch)) => {
            r#"'s User cannot contain the following characters: "/\:;|=,+*?<>@[]"#
        }
        _ => return,
    };
    errs.invalid_str(field, format!("runAsUserName{detail}"));
}

/// Checks the name of a sysctl, which the kubelet turns into a path under `/proc/sys`.
pub(super) fn check_sysctl_name(name: &Field<'_>, errs: &mut ErrorList) {
    const MAX_LENGTH: usize = 253;
    const SEGMENT: &str = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?";
    let is_alphanumeric = |ch: char| ch.is_ascii_lowercase() || ch.is_ascii_digit();
    let is_segment = |segment: &str| {
        segment.starts_with(is_alphanumeric)
            && segment.ends_with(is_alphanumeric)
            && segment
                .chars()
                .all(|ch| is_alphanumeric(ch) || "-_".contains(ch))
    };
    if name.len() > MAX_LENGTH || !name.as_str().split(['.', '/']).all(is_segment) {
        let detail = format!(
            "must have at most {MAX_LENGTH} characters and match regex ^({SEGMENT}[\\./])*{SEGMENT}$"
        );
        errs.invalid_str(name, detail);
    }
}

/// Checks the deprecated seccomp and AppArmor annotations.
pub(super) fn check_profile_annotations(
    annotations: &Field<'_>,
    spec: &Field<'_>,
    errs: &mut ErrorList,
) {
    let mut containers = None;
    for (key, profile) in annotations.entries() {
        let (value, local) = (
            profile.as_str(),
            profile.as_str().strip_prefix("localhost/"),
        );
        if let Some(name) = key.strip_prefix(APPARMOR_PREFIX) {
            let names: &mut HashSet<&str> = containers.get_or_insert_with(|| {
                container::all(spec)
                    .map(|one| one.at("name").as_str())
                    .collect()
            });
            if !names.contains(name) {
                errs.invalid_value(&profile, json!(name), "container not found");
            }
            if !matches!(value, "" | "runtime/default" | "unconfined") && local.is_none() {
                errs.invalid(
                    &profile,
                    format!("invalid AppArmor profile name: {value:?}"),
                );
            }
        } else if key == POD_SECCOMP || key.starts_with(SECCOMP_PREFIX) {
            let profile = profile.with_path(format!("{}.{key}", annotations.path));
            if let Some(path) = local {
                volume::check_descending(
                    &Field::root(&Value::from(path)).with_path(&profile.path),
                    errs,
                );
            } else if !matches!(value, "runtime/default" | "docker/default" | "unconfined") {
                errs.invalid(&profile, "must be a valid seccomp profile");
            }
        }
    }
}

/// Checks that the deprecated annotations agree with the fields that replace them.
pub(super) fn check_profiles_match(
    annotations: &Field<'_>,
    spec: &Field<'_>,
    errs: &mut ErrorList,
) {
    if annotations.is_empty() {
        return;
    }
    check_match(
        "seccomp",
        &annotations.key(POD_SECCOMP),
        &spec.at("securityContext.seccompProfile"),
        errs,
    );
    for container in container::all(spec) {
        let annotation =
            |prefix: &str| annotations.key(&[prefix, container.at("name").as_str()].concat());
        check_match(
            "seccomp",
            &annotation(SECCOMP_PREFIX),
            &container.at("securityContext.seccompProfile"),
            errs,
        );
        let own = container.at("securityContext.appArmorProfile");
        let effective = if own.is_set() {
            own
        } else {
            spec.at("securityContext.appArmorProfile")
                .with_path(own.path)
        };
        check_match("apparmor", &annotation(APPARMOR_PREFIX), &effective, errs);
    }
}

fn check_match(what: &str, annotation: &Field<'_>, profile: &Field<'_>, errs: &mut ErrorList) {
    if !annotation.is_set() || !profile.is_set() {
        return;
    }
    let (kind, local) = (profile.at("type"), profile.at("localhostProfile"));
    match (kind.as_str(), annotation.as_str()) {
        ("Unconfined", "unconfined") | ("RuntimeDefault", "runtime/default" | "docker/default") => {
        }
        ("Localhost", value) if value.starts_with("localhost/") => {
            if value.strip_prefix("localhost/") != local.value.as_str() {
                errs.forbidden(
                    &local,
                    format!("{what} profile in annotation and field must match"),
                );
            }
        }
        _ => errs.forbidden(
            &kind,
            format!("{what} type in annotation and field must match"),
        ),
    }
}
