//! Checks for PersistentVolumes, PVCs and StorageClasses.

use std::collections::{HashMap, HashSet};

use super::error_list::{ErrorList, IMMUTABLE};
use super::field::{Field, diff, semantic_eq};
use super::{names, resources, volume};
use crate::json::{Value, json};
use crate::resource::quantity::Quantity;

/// The maximum number and total size of the parameters of a class.
const PARAMETER_LIMITS: (usize, usize) = (512, 256 * 1024);

/// The annotation that preceded `storageClassName`.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";

/// The beta node labels, and those that replace them in the node affinity of a volume.
const RENAMED_LABELS: [(&str, &str); 5] = [
    (
        "failure-domain.beta.kubernetes.io/zone",
        "topology.kubernetes.io/zone",
    ),
    (
        "failure-domain.beta.kubernetes.io/region",
        "topology.kubernetes.io/region",
    ),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    (
        "beta.kubernetes.io/instance-type",
        "node.kubernetes.io/instance-type",
    ),
];

/// Checks access modes. Like upstream, reports errors on the list.
pub(super) fn check_modes(modes: &Field<'_>, errs: &mut ErrorList) {
    let supported = [
        "ReadOnlyMany",
        "ReadWriteMany",
        "ReadWriteOnce",
        "ReadWriteOncePod",
    ];
    for mode in modes.items() {
        errs.check_enum(&mode.with_path(&modes.path), &supported);
    }
    let strings = modes.strings();
    if strings.contains(&"ReadWriteOncePod")
        && strings.iter().any(|mode| supported[..3].contains(mode))
    {
        let detail = "may not use ReadWriteOncePod with other access modes";
        errs.forbidden(modes, detail);
    }
}

fn check_size(quantity: &Field<'_>, errs: &mut ErrorList) {
    match Quantity::from_value(quantity.value) {
        Err(error) => errs.invalid(quantity, error.to_string()),
        Ok(size) if size <= Quantity::ZERO => errs.invalid(quantity, "must be greater than zero"),
        Ok(_) => {}
    }
}

/// Checks that the capacity contains `storage` and nothing else.
pub(super) fn check_capacity(capacity: &Field<'_>, errs: &mut ErrorList) {
    errs.check_required(capacity);
    if !capacity.key("storage").is_set() || capacity.len() > 1 {
        let displayed = match capacity.is_set() {
            true => capacity.value.clone(),
            false => json!({}),
        };
        errs.unsupported_value(capacity, displayed, &["storage"]);
    }
    for (_, quantity) in capacity.entries() {
        check_size(&quantity, errs);
    }
}

/// Checks the source of a PersistentVolume.
pub(super) fn check_source(spec: &Field<'_>, errs: &mut ErrorList) {
    if volume::sources(spec).is_empty() {
        errs.required(spec, "must specify a volume type");
    }
    volume::check_single_source(spec, errs);
}

/// Forbids recycling a hostPath of `/`, which would wipe the host's disk.
pub(super) fn check_recycled(path: &Field<'_>, errs: &mut ErrorList) {
    if !path.is_empty() && path.as_str().trim_matches('/').is_empty() {
        let policy = path.with_path("spec.persistentVolumeReclaimPolicy");
        errs.forbidden(&policy, "may not be 'recycle' for a hostPath mount of '/'");
    }
}

/// Checks what depends on the name of a PersistentVolume, or on its previous version.
pub(super) fn check_volume(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    volume::check_iscsi_name(
        &new.at("metadata.name").with_path("spec.iscsi.targetPortal"),
        &new.at("spec.iscsi"),
        errs,
    );
    let Some(old) = old else { return };
    let (new, old) = (new.at("spec"), old.at("spec"));
    let only_sources = |spec: &Field<'_>| {
        let sources = volume::sources(spec).into_iter();
        let entries = sources.map(|source| (source.path, source.value.clone()));
        Value::Object(entries.collect())
    };
    let (mut now, before) = (only_sources(&new), only_sources(&old));
    if !old.at("csi.controllerExpandSecretRef").is_set()
        && let Some(Value::Object(csi)) = now.get_mut("spec.csi")
    {
        csi.remove("controllerExpandSecretRef");
    }
    if now != before && !semantic_eq(&now, &before) {
        let field = new.with_path("spec.persistentvolumesource");
        let changes = diff(&now, &before);
        let detail = format!("spec.persistentvolumesource is immutable after creation\n{changes}");
        errs.forbidden(&field, detail);
    }
    let mode = new.at("volumeMode").with_path("volumeMode");
    errs.check_immutable(&mode, &old.at("volumeMode"));
    let with_current_labels = |spec: &Field<'_>| {
        let json = spec.at("nodeAffinity").value.to_string();
        RENAMED_LABELS.iter().fold(json, |json, (beta, current)| {
            json.replace(&format!("\"{beta}\""), &format!("\"{current}\""))
        })
    };
    let affinity = new.at("nodeAffinity").with_path("nodeAffinity");
    if old.at("nodeAffinity").is_set()
        && !semantic_eq(affinity.value, old.at("nodeAffinity").value)
        && with_current_labels(&new) != with_current_labels(&old)
    {
        errs.invalid(
            &affinity,
            format!("{IMMUTABLE}, except for updating from beta label to GA"),
        );
    }
    let class = new.at("volumeAttributesClassName");
    if !class.is_set() && old.at("volumeAttributesClassName").is_set() {
        errs.forbidden(&class, "update from non-nil value to nil is forbidden");
    }
}

/// Checks that the two data sources of a claim agree.
pub(super) fn check_data_sources(spec: &Field<'_>, errs: &mut ErrorList) {
    let (source, reference) = (&spec.value["dataSource"], &spec.value["dataSourceRef"]);
    if ["apiGroup", "kind", "name"]
        .iter()
        .any(|name| source[name] != reference[name])
    {
        errs.invalid_value(spec, json!("dataSource"), "must match dataSourceRef");
    }
}

/// Checks the resources that are being allocated to a claim.
pub(super) fn check_allocated(status: &Field<'_>, errs: &mut ErrorList) {
    const STATES: [&str; 5] = [
        "ControllerResizeInProgress",
        "ControllerResizeInfeasible",
        "NodeResizeInProgress",
        "NodeResizeInfeasible",
        "NodeResizePending",
    ];
    let (quantities, states) = (
        status.at("allocatedResources"),
        status.at("allocatedResourceStatuses"),
    );
    for (name, entry) in quantities.entries().chain(states.entries()) {
        let is_native = !name.contains('/') || name.contains("kubernetes.io/");
        if (is_native && name != "storage") || !names::qualified(name).is_empty() {
            errs.unsupported_value(&entry, json!(name), &["storage"]);
        }
    }
    quantities
        .entries()
        .for_each(|(_, quantity)| resources::check_non_negative(&quantity, errs));
    states
        .entries()
        .for_each(|(_, state)| errs.check_enum(&state, &STATES));
}

/// Checks the name of a CSI or DRA driver.
pub(super) fn check_driver_name(name: &Field<'_>, errs: &mut ErrorList) {
    if name.is_empty() {
        return errs.required(name, "");
    }
    if name.len() > 63 {
        errs.too_long(name, 63);
    }
    errs.invalid_each(name, names::subdomain(&name.as_str().to_lowercase()));
}

/// Checks the topology keys of a driver on a node. Like upstream, reports errors on the driver.
pub(super) fn check_topology_keys(driver: &Field<'_>, errs: &mut ErrorList) {
    let mut seen = HashSet::new();
    for key in driver
        .at("topologyKeys")
        .items()
        .map(|key| key.with_path(&driver.path))
    {
        errs.invalid_each(&key, names::qualified(key.as_str()));
        if !seen.insert(key.as_str()) {
            errs.duplicate(&key);
        }
    }
}

/// Checks that the identity of a driver on a node is unchanged.
pub(super) fn check_csi_node(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let before: HashMap<&str, &Value> = old
        .at("spec.drivers")
        .items()
        .map(|driver| (driver.at("name").as_str(), driver.value))
        .collect();
    for driver in new.at("spec.drivers").items() {
        let is_changed = |before: &&Value| {
            ["nodeID", "topologyKeys"]
                .iter()
                .any(|name| !semantic_eq(&driver.value[name], &before[name]))
        };
        if before
            .get(driver.at("name").as_str())
            .is_some_and(is_changed)
        {
            errs.invalid(&driver, IMMUTABLE);
        }
    }
}

pub(super) fn check_attachment_metadata(metadata: &Field<'_>, errs: &mut ErrorList) {
    if metadata
        .entries()
        .map(|(key, value)| key.len() + value.len())
        .sum::<usize>()
        > PARAMETER_LIMITS.1
    {
        errs.too_long(metadata, PARAMETER_LIMITS.1);
    }
}

/// Checks that a PVC requests a positive amount of storage.
pub(super) fn check_storage_request(spec: &Field<'_>, errs: &mut ErrorList) {
    let size = spec.at("resources.requests").key("storage");
    let named = size.with_path(format!("{}.resources[storage]", spec.path));
    match size.is_set() {
        true => check_size(&named, errs),
        false => errs.required(&named, ""),
    }
}

/// Checks a PVC update. A claim can be bound only once, and afterwards only expanded.
pub(super) fn check_claim(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let is_bound = new.at("status.phase").as_str() == "Bound";
    let (spec, before) = (new.at("spec"), old.at("spec"));
    let [annotation, old_annotation] =
        [new, old].map(|claim| claim.at("metadata.annotations").key(CLASS_ANNOTATION));
    // The storage class can be set if it was unset. It may then replace the annotation.
    let is_class_added = !before.at("storageClassName").is_set()
        && (!old_annotation.is_set() || old_annotation.value == &spec.value["storageClassName"]);
    if annotation.as_str() != old_annotation.as_str() && (annotation.is_set() || !is_class_added) {
        errs.invalid_str(&annotation, IMMUTABLE);
    }
    let attributes_class = spec.at("volumeAttributesClassName");
    if attributes_class.is_empty() && old.at("status.currentVolumeAttributesClassName").is_set() {
        let value = if attributes_class.is_set() {
            "empty string"
        } else {
            "nil"
        };
        let detail = format!(
            "update to {value} is forbidden when status.currentVolumeAttributesClassName is not nil"
        );
        errs.forbid_change(
            &attributes_class,
            &before.at("volumeAttributesClassName"),
            &detail,
        );
    }
    let mut immutable_part = spec.value.clone();
    if let Some(fields) = immutable_part.as_object_mut() {
        if before.at("volumeName").is_empty() {
            fields.remove("volumeName");
        }
        if is_class_added {
            fields.remove("storageClassName");
        }
        let class = before.at("volumeAttributesClassName");
        if is_bound {
            fields.insert("volumeAttributesClassName", class.value.clone());
        }
        let requests = fields
            .get_mut("resources")
            .and_then(|resources| resources.get_mut("requests"));
        if let Some(requests) = requests.and_then(Value::as_object_mut).filter(|_| is_bound) {
            let size = before.at("resources.requests.storage").value.clone();
            requests.insert("storage", size);
        }
    }
    if !semantic_eq(&immutable_part, before.value) {
        let detail = "spec is immutable after creation except resources.requests and volumeAttributesClassName for \
                      bound claims";
        let changes = diff(&immutable_part, before.value);
        errs.forbidden(&spec, format!("{detail}\n{changes}"));
    }
    let quantity = |field: &Field<'_>| Quantity::from_value(field.value).ok();
    let size = spec.at("resources.requests.storage");
    let old_size = quantity(&before.at("resources.requests.storage"));
    let capacity = quantity(&old.at("status.capacity.storage"));
    if let (Some(now), Some(old_size), Some(capacity)) = (quantity(&size), old_size, capacity)
        && now < old_size
        && now <= capacity
    {
        errs.forbidden(&size, "field can not be less than status.capacity");
    }
    let mode = spec.at("volumeMode");
    if !semantic_eq(mode.value, before.at("volumeMode").value) {
        errs.invalid(&mode.with_path("volumeMode"), IMMUTABLE);
    }
}

/// Checks the provisioner name.
pub(super) fn check_provisioner(provisioner: &Field<'_>, errs: &mut ErrorList) {
    let errors = names::qualified(&provisioner.as_str().to_lowercase());
    errs.invalid_each(provisioner, errors);
}

/// Checks the keys and size of a class's parameters.
pub(super) fn check_parameters(parameters: &Field<'_>, errs: &mut ErrorList) {
    if parameters.len() > PARAMETER_LIMITS.0 {
        errs.too_long(parameters, PARAMETER_LIMITS.0);
    }
    let mut size = 0;
    for (key, value) in parameters.entries() {
        if key.is_empty() {
            errs.invalid_value(parameters, json!(key), "field can not be empty.");
        }
        size += key.len() + value.len();
    }
    if size > PARAMETER_LIMITS.1 {
        errs.too_long(parameters, PARAMETER_LIMITS.1);
    }
}
