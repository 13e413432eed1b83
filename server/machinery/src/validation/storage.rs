//! Checks for PersistentVolumes, PVCs and StorageClasses.

use super::error_list::{ErrorList, IMMUTABLE};
use super::field::{Field, diff, semantic_eq};
use super::{names, volume};
use crate::json::{Value, json};
use crate::resource::quantity::Quantity;

/// The maximum number and total size of the parameters of a class.
const PARAMETER_LIMITS: (usize, usize) = (512, 256 * 1024);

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
    if modes.len() > 1 && modes.strings().contains(&"ReadWriteOncePod") {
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
    volume::check_source(spec, errs);
}

/// Forbids recycling a hostPath of `/`, which would wipe the host's disk.
pub(super) fn check_recycled(path: &Field<'_>, errs: &mut ErrorList) {
    if !path.is_empty() && path.as_str().trim_matches('/').is_empty() {
        let policy = path.with_path("spec.persistentVolumeReclaimPolicy");
        errs.forbidden(&policy, "may not be 'recycle' for a hostPath mount of '/'");
    }
}

/// Checks a PersistentVolume update.
pub(super) fn check_volume(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let (new, old) = (new.at("spec"), old.at("spec"));
    let only_sources = |spec: &Field<'_>| {
        let sources = volume::sources(spec).into_iter();
        let entries = sources.map(|source| (source.path, source.value.clone()));
        Value::Object(entries.collect())
    };
    let (now, before) = (only_sources(&new), only_sources(&old));
    if now != before && !semantic_eq(&now, &before) {
        let field = new.with_path("spec.persistentvolumesource");
        let changes = diff(&now, &before);
        let detail = format!("spec.persistentvolumesource is immutable after creation\n{changes}");
        errs.forbidden(&field, detail);
    }
    let mode = new.at("volumeMode").with_path("volumeMode");
    errs.check_immutable(&mode, &old.at("volumeMode"));
    if old.at("nodeAffinity").is_set() {
        let affinity = new.at("nodeAffinity").with_path("nodeAffinity");
        errs.check_immutable(&affinity, &old.at("nodeAffinity"));
    }
}

/// Checks that a PVC requests a positive amount of storage.
pub(super) fn check_storage_request(spec: &Field<'_>, errs: &mut ErrorList) {
    let size = spec.at("resources.requests").key("storage");
    let named = size.with_path("spec.resources[storage]");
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
    let mut immutable_part = spec.value.clone();
    if let Some(fields) = immutable_part.as_object_mut() {
        if before.at("volumeName").is_empty() {
            fields.remove("volumeName");
        }
        // The storage class can be set if it was unset.
        if !before.at("storageClassName").is_set() {
            fields.remove("storageClassName");
        }
        let class = before.at("volumeAttributesClassName");
        if is_bound && spec.at("volumeAttributesClassName").is_set() {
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
