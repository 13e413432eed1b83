//! Checks for pod volumes. Some also apply to PersistentVolumes.

use std::collections::{BTreeSet, HashSet};

use super::error_list::ErrorList;
use super::field::Field;
use super::{names, rules};
use crate::json::json;
use crate::scheme::api_resource::NameRule;

/// The volume sources of pods and PersistentVolumes, in the order in which upstream checks them.
const SOURCES: [&str; 31] = [
    "emptyDir",
    "hostPath",
    "gitRepo",
    "gcePersistentDisk",
    "awsElasticBlockStore",
    "secret",
    "nfs",
    "iscsi",
    "glusterfs",
    "flocker",
    "persistentVolumeClaim",
    "rbd",
    "cinder",
    "cephfs",
    "quobyte",
    "downwardAPI",
    "fc",
    "flexVolume",
    "configMap",
    "azureFile",
    "vsphereVolume",
    "photonPersistentDisk",
    "portworxVolume",
    "azureDisk",
    "storageos",
    "projected",
    "scaleIO",
    "csi",
    "ephemeral",
    "local",
    "image",
];

/// Returns the sources that are set, in upstream's order.
pub(super) fn sources<'a>(volume: &Field<'a>) -> Vec<Field<'a>> {
    let names = SOURCES
        .into_iter()
        .filter(|name| !volume.value[name].is_null());
    names.map(|name| volume.at(name)).collect()
}

/// Checks all volumes of a pod. Returns the names of the valid ones: as in upstream, only these can be mounted.
pub(super) fn check_all<'a>(volumes: &Field<'a>, errs: &mut ErrorList) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    for volume in volumes.items() {
        let before = errs.len();
        check_single_source(&volume, errs);
        rules::check("Volume", &volume, errs);
        let name = volume.at("name");
        check_iscsi_name(&name, &volume.at("iscsi"), errs);
        errs.check_required_name(&name, NameRule::Label);
        if seen.contains(name.as_str()) {
            errs.duplicate(&name);
        }
        if errs.len() == before {
            seen.insert(name.as_str());
        }
    }
    seen
}

/// Checks that a volume has at most one source.
pub(super) fn check_single_source(volume: &Field<'_>, errs: &mut ErrorList) {
    for source in sources(volume).iter().skip(1) {
        errs.forbidden(source, "may not specify more than 1 volume type");
    }
}

/// Checks the length of the interface name that the kubelet derives for an iSCSI initiator.
pub(super) fn check_iscsi_name(name: &Field<'_>, source: &Field<'_>, errs: &mut ErrorList) {
    if !source.value["initiatorName"].is_null()
        && name.len() + 1 + source.at("targetPortal").len() > 64
    {
        let detail = "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.";
        errs.invalid_str(name, detail);
    }
}

/// Checks what depends on the name or the service account of a pod, which a template lacks.
pub(super) fn check_for_pod(pod: &Field<'_>, errs: &mut ErrorList) {
    let (volumes, mut claims) = (pod.at("spec.volumes"), HashSet::new());
    for name in volumes
        .items()
        .filter(|volume| volume.value["ephemeral"].is_object())
        .map(|volume| volume.at("name"))
    {
        let claim = format!("{}-{}", pod.at("metadata.name").as_str(), name.as_str());
        for detail in names::subdomain(&claim) {
            errs.invalid_str(&name, format!("PVC name {claim:?}: {detail}"));
        }
        claims.insert(claim);
    }
    for claim in volumes
        .items()
        .filter(|_| !claims.is_empty())
        .map(|volume| volume.at("persistentVolumeClaim.claimName"))
    {
        if claims.contains(claim.as_str()) {
            errs.invalid(
                &claim,
                "must not reference a PVC that gets created for an ephemeral volume",
            );
        }
    }
    if pod.at("spec.serviceAccountName").is_empty() {
        let projections = volumes
            .items()
            .flat_map(|volume| volume.at("projected.sources").items());
        for token in projections
            .map(|source| source.at("serviceAccountToken"))
            .filter(Field::is_set)
        {
            errs.forbidden(
                &token,
                "must not be specified when serviceAccountName is not set",
            );
        }
    }
}

/// Checks that each source of a projected volume has one type, and that no two write the same file.
pub(super) fn check_projected_paths(volume: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for source in volume.at("sources").items() {
        if source.len() > 1 {
            errs.forbidden(
                &source,
                "may not specify more than 1 volume type per source",
            );
        }
        let items = ["secret", "configMap", "downwardAPI"]
            .into_iter()
            .flat_map(|kind| source.value[kind]["items"].items());
        let paths = items
            .chain([&source.value["clusterTrustBundle"]])
            .map(|item| &item["path"]);
        let certificate = ["credentialBundlePath", "keyPath", "certificateChainPath"]
            .map(|name| &source.value["podCertificate"][name]);
        for path in paths
            .chain(certificate)
            .filter(|path| !path.text().is_empty() && !seen.insert(path.text()))
        {
            errs.invalid_value(volume, path.clone(), "conflicting duplicate paths");
        }
    }
}

/// Checks that the options of a FlexVolume are not in a namespace that the kubelet uses.
pub(super) fn check_flex_options(options: &Field<'_>, errs: &mut ErrorList) {
    for (key, option) in options.entries() {
        let namespace = format!(
            ".{}",
            key.split('/').next().unwrap_or_default().to_lowercase()
        );
        if namespace.ends_with(".kubernetes.io") || namespace.ends_with(".k8s.io") {
            errs.invalid_value(
                &option,
                json!(key),
                "kubernetes.io and k8s.io namespaces are reserved",
            );
        }
    }
}

/// Checks the path of a file in a volume.
pub(super) fn check_relative(path: &Field<'_>, errs: &mut ErrorList) {
    match path.as_str() {
        "" => errs.required(path, ""),
        value if value.starts_with('/') => errs.invalid_str(path, "must be a relative path"),
        value if value.starts_with("..") && !value.starts_with("../") => {
            errs.invalid_str(path, "must not start with '..'");
        }
        _ => check_no_backsteps(path, errs),
    }
}

/// Checks that a path, if set, is absolute.
pub(super) fn check_absolute(path: &Field<'_>, errs: &mut ErrorList) {
    if !path.is_empty() && !path.as_str().starts_with('/') {
        errs.invalid_str(path, "must be an absolute path");
    }
}

/// Checks that a path is relative and contains no `..`.
pub(super) fn check_descending(path: &Field<'_>, errs: &mut ErrorList) {
    if path.as_str().starts_with('/') {
        errs.invalid_str(path, "must be a relative path");
    }
    check_no_backsteps(path, errs);
}

/// Checks that a path contains no `..`.
pub(super) fn check_no_backsteps(path: &Field<'_>, errs: &mut ErrorList) {
    if path.as_str().split('/').any(|part| part == "..") {
        errs.invalid_str(path, "must not contain '..'");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Value;

    fn validate(volumes: &Value) -> Vec<String> {
        let mut errs = ErrorList::default();
        check_all(&Field::root(volumes).with_path("spec.volumes"), &mut errs);
        let errors = errs.into_errors();
        errors
            .iter()
            .map(|error| format!("{}: {}", error.field, error.body()))
            .collect()
    }

    #[test]
    fn a_volume_needs_a_unique_name_and_exactly_one_source() {
        assert_eq!(
            validate(&json!([
                { "name": "a", "emptyDir": {} },
                { "name": "a", "configMap": {} },
                { "name": "b", "emptyDir": {}, "configMap": { "name": "c" } },
                { "name": "c", "secret": { "secretName": "s", "defaultMode": 512, "items": [{ "key": "k", "path": "/x" }] } },
                { "emptyDir": {} },
            ])),
            [
                "spec.volumes[1].configMap.name: Required value",
                "spec.volumes[1].name: Duplicate value: \"a\"",
                "spec.volumes[2].configMap: Forbidden: may not specify more than 1 volume type",
                "spec.volumes[3].secret.defaultMode: Invalid value: 512: must be a number between 0 and 0777 (octal), \
                 both inclusive",
                "spec.volumes[3].secret.items[0].path: Invalid value: \"/x\": must be a relative path",
                "spec.volumes[4].name: Required value",
            ]
        );
    }

    #[test]
    fn every_kind_of_volume_is_known() {
        let schemas = crate::scheme::schema::Models::builtin();
        let volume = schemas.by_name("io.k8s.api.core.v1.Volume").unwrap();
        let crate::scheme::schema::Shape::Object(fields) = &schemas.get(volume).shape else {
            panic!("a volume is an object")
        };
        for (name, _) in fields.fields.iter().filter(|(name, _)| *name != "name") {
            let object = json!({ name: {} });
            assert_eq!(sources(&Field::root(&object)).len(), 1, "{name}");
        }
    }
}
