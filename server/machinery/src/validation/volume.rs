//! Rules for volumes of pods, some of which also hold for persistent volumes.

use std::collections::BTreeSet;

use super::place::Place;
use super::report::Report;
use super::rows;
use crate::scheme::kind::NameRule;

/// Kinds of volumes in the order in which upstream looks at them, with the fields that each needs.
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

/// Kinds that only persistent volumes have, or that have no rules here.
const OTHER_SOURCES: [&str; 2] = ["local", "image"];

/// Which of the volume kinds an object has, in upstream's order.
pub(super) fn sources<'a>(volume: &Place<'a>) -> Vec<Place<'a>> {
    let names = SOURCES.iter().map(|(name, _)| *name).chain(OTHER_SOURCES);
    names
        .map(|name| volume.at(name))
        .filter(Place::is_there)
        .collect()
}

/// Checks all volumes of a pod. Returns the names of the valid ones: as in upstream, only these can be mounted.
pub(super) fn check_all<'a>(volumes: &Place<'a>, report: &mut Report) -> BTreeSet<&'a str> {
    let mut known = BTreeSet::new();
    for volume in volumes.items() {
        let before = report.len();
        check_source(&volume, report);
        let name = volume.at("name");
        report.check_needed_name(&name, NameRule::Label);
        if known.contains(name.text()) {
            report.duplicate(&name);
        }
        if report.len() == before {
            known.insert(name.text());
        }
    }
    known
}

/// Checks that there is at most one kind of volume, and that it is complete.
pub(super) fn check_source(volume: &Place<'_>, report: &mut Report) {
    let sources = sources(volume);
    let Some((source, others)) = sources.split_first() else {
        return;
    };
    let kind = source.path.rsplit('.').next().unwrap_or_default();
    let needed = SOURCES.iter().find(|(name, _)| *name == kind);
    for field in needed.into_iter().flat_map(|(_, needed)| *needed) {
        report.check_there(&source.at(field));
    }
    check_files(kind, source, report);
    match kind {
        "hostPath" => rows::check("HostPathVolumeSource", source, report),
        "nfs" => check_absolute(&source.at("path"), report),
        "gitRepo" => check_descending(&source.at("directory"), report),
        _ => {}
    }
    for projection in source.at("sources").items() {
        check_projection(&projection, report);
    }
    refuse(others, report);
}

/// Checks the files that a source has, if it is of a kind that has some.
fn check_files(kind: &str, source: &Place<'_>, report: &mut Report) {
    let part = match kind {
        "downwardAPI" => "DownwardAPIVolumeSource",
        _ => "ConfigMapVolumeSource",
    };
    rows::check(part, source, report);
}

fn refuse(others: &[Place<'_>], report: &mut Report) {
    for source in others {
        report.forbidden(source, "may not specify more than 1 volume type");
    }
}

fn check_projection(projection: &Place<'_>, report: &mut Report) {
    let kinds = [
        "secret",
        "configMap",
        "downwardAPI",
        "serviceAccountToken",
        "clusterTrustBundle",
        "podCertificate",
    ];
    let sources = kinds.into_iter().map(|kind| (kind, projection.at(kind)));
    let (kinds, sources): (Vec<_>, Vec<_>) = sources.filter(|(_, one)| one.is_there()).unzip();
    let (Some(&kind), Some((source, others))) = (kinds.first(), sources.split_first()) else {
        return;
    };
    match kind {
        "secret" | "configMap" => report.check_there(&source.at("name")),
        "serviceAccountToken" => {
            rows::check("ServiceAccountTokenProjection", source, report);
        }
        "clusterTrustBundle" => check_relative(&source.at("path"), report),
        "podCertificate" => rows::check("PodCertificateProjection", source, report),
        _ => {}
    }
    check_files(kind, source, report);
    refuse(others, report);
}

/// Checks the path of a file in a volume.
pub(super) fn check_relative(path: &Place<'_>, report: &mut Report) {
    match path.text() {
        "" => report.required(path, ""),
        text if text.starts_with('/') => report.invalid_text(path, "must be a relative path"),
        text if text.starts_with("..") && !text.starts_with("../") => {
            report.invalid_text(path, "must not start with '..'");
        }
        _ => check_no_backsteps(path, report),
    }
}

/// Checks that a path, if there is one, begins at the root.
pub(super) fn check_absolute(path: &Place<'_>, report: &mut Report) {
    if !path.is_empty() && !path.text().starts_with('/') {
        report.invalid_text(path, "must be an absolute path");
    }
}

/// Checks that a path is relative and does not lead upwards.
pub(super) fn check_descending(path: &Place<'_>, report: &mut Report) {
    if path.text().starts_with('/') {
        report.invalid_text(path, "must be a relative path");
    }
    check_no_backsteps(path, report);
}

/// Checks that a path has no steps upwards.
pub(super) fn check_no_backsteps(path: &Place<'_>, report: &mut Report) {
    if path.text().split('/').any(|part| part == "..") {
        report.invalid_text(path, "must not contain '..'");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::{Value, json};

    fn found(volumes: &Value) -> Vec<String> {
        let mut report = Report::default();
        check_all(&Place::whole(volumes).called("spec.volumes"), &mut report);
        let errors = report.into_errors();
        errors
            .iter()
            .map(|error| format!("{}: {}", error.field, error.body()))
            .collect()
    }

    #[test]
    fn a_volume_needs_a_unique_name_and_exactly_one_source() {
        assert_eq!(
            found(&json!([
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
        let schemas = crate::scheme::schema::Schemas::builtin();
        let volume = schemas.named("io.k8s.api.core.v1.Volume").unwrap();
        let crate::scheme::schema::Shape::Object(fields) = &schemas.get(volume).shape else {
            panic!("a volume is an object")
        };
        for (name, _) in fields.fields.iter().filter(|(name, _)| *name != "name") {
            let object = json!({ name: {} });
            assert_eq!(sources(&Place::whole(&object)).len(), 1, "{name}");
        }
    }
}
