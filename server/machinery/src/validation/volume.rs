//! Checks for pod volumes. Some also apply to PersistentVolumes.

use std::collections::BTreeSet;

use super::error_list::ErrorList;
use super::field::Field;
use super::rules;
use crate::scheme::api_resource::NameRule;

/// The volume sources in the order in which upstream checks them, with their required fields.
const SOURCES: [(&str, &[&str]); 29] = [
    ("emptyDir", &[]),
    ("hostPath", &["path"]),
    ("gitRepo", &["repository"]),
    ("gcePersistentDisk", &["pdName"]),
    ("awsElasticBlockStore", &["volumeID"]),
    ("secret", &["secretName"]),
    ("nfs", &["server", "path"]),
    ("iscsi", &["targetPortal", "iqn"]),
    ("glusterfs", &["endpoints", "path"]),
    ("flocker", &[]),
    ("persistentVolumeClaim", &["claimName"]),
    ("rbd", &["monitors", "image"]),
    ("cinder", &["volumeID"]),
    ("cephfs", &["monitors"]),
    ("quobyte", &["registry", "volume"]),
    ("downwardAPI", &[]),
    ("fc", &[]),
    ("flexVolume", &["driver"]),
    ("configMap", &["name"]),
    ("azureFile", &["secretName", "shareName"]),
    ("vsphereVolume", &["volumePath"]),
    ("photonPersistentDisk", &["pdID"]),
    ("portworxVolume", &["volumeID"]),
    ("azureDisk", &["diskName", "diskURI"]),
    ("storageos", &[]),
    ("projected", &[]),
    ("scaleIO", &["gateway", "system", "volumeName"]),
    ("csi", &["driver"]),
    ("ephemeral", &["volumeClaimTemplate"]),
];

/// Sources that only PersistentVolumes have, or that have no checks.
const OTHER_SOURCES: [&str; 2] = ["local", "image"];

/// Returns the sources that are set, in upstream's order.
pub(super) fn sources<'a>(volume: &Field<'a>) -> Vec<Field<'a>> {
    let names = SOURCES.iter().map(|(name, _)| *name).chain(OTHER_SOURCES);
    names
        .map(|name| volume.at(name))
        .filter(Field::is_set)
        .collect()
}

/// Checks all volumes of a pod. Returns the names of the valid ones: as in upstream, only these can be mounted.
pub(super) fn check_all<'a>(volumes: &Field<'a>, errs: &mut ErrorList) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    for volume in volumes.items() {
        let before = errs.len();
        check_source(&volume, errs);
        let name = volume.at("name");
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

/// Checks that a volume has at most one source, and that it is complete.
pub(super) fn check_source(volume: &Field<'_>, errs: &mut ErrorList) {
    let sources = sources(volume);
    let Some((source, others)) = sources.split_first() else {
        return;
    };
    let kind = source.path.rsplit('.').next().unwrap_or_default();
    let required = SOURCES.iter().find(|(name, _)| *name == kind);
    for field in required.into_iter().flat_map(|(_, required)| *required) {
        errs.check_required(&source.at(field));
    }
    check_files(kind, source, errs);
    match kind {
        "hostPath" => rules::check("HostPathVolumeSource", source, errs),
        "nfs" => check_absolute(&source.at("path"), errs),
        "gitRepo" => check_descending(&source.at("directory"), errs),
        _ => {}
    }
    for projection in source.at("sources").items() {
        check_projection(&projection, errs);
    }
    reject_extra_sources(others, errs);
}

/// Checks the items of a source that projects files.
fn check_files(kind: &str, source: &Field<'_>, errs: &mut ErrorList) {
    let rule_set = match kind {
        "downwardAPI" => "DownwardAPIVolumeSource",
        _ => "ConfigMapVolumeSource",
    };
    rules::check(rule_set, source, errs);
}

fn reject_extra_sources(others: &[Field<'_>], errs: &mut ErrorList) {
    for source in others {
        errs.forbidden(source, "may not specify more than 1 volume type");
    }
}

fn check_projection(projection: &Field<'_>, errs: &mut ErrorList) {
    let kinds = [
        "secret",
        "configMap",
        "downwardAPI",
        "serviceAccountToken",
        "clusterTrustBundle",
        "podCertificate",
    ];
    let sources = kinds.into_iter().map(|kind| (kind, projection.at(kind)));
    let (kinds, sources): (Vec<_>, Vec<_>) = sources.filter(|(_, one)| one.is_set()).unzip();
    let (Some(&kind), Some((source, others))) = (kinds.first(), sources.split_first()) else {
        return;
    };
    match kind {
        "secret" | "configMap" => errs.check_required(&source.at("name")),
        "serviceAccountToken" => {
            rules::check("ServiceAccountTokenProjection", source, errs);
        }
        "clusterTrustBundle" => check_relative(&source.at("path"), errs),
        "podCertificate" => rules::check("PodCertificateProjection", source, errs),
        _ => {}
    }
    check_files(kind, source, errs);
    reject_extra_sources(others, errs);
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
    use crate::json::{Value, json};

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
