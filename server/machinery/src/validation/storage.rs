//! Rules for persistent volumes, claims of them and their classes that are code.

use super::place::{Place, difference, is_same};
use super::report::{IMMUTABLE, Report};
use super::{names, volume};
use crate::json::{Value, json};
use crate::resource::quantity::Quantity;

/// The most parameters of a class, and the most bytes of them.
const PARAMETERS: (usize, usize) = (512, 256 * 1024);

/// How a volume may be mounted. Errors name the list, as upstream's do.
pub(super) fn check_modes(modes: &Place<'_>, report: &mut Report) {
    let known = [
        "ReadOnlyMany",
        "ReadWriteMany",
        "ReadWriteOnce",
        "ReadWriteOncePod",
    ];
    for mode in modes.items() {
        report.check_choice(&mode.called(&modes.path), &known);
    }
    if modes.len() > 1 && modes.texts().contains(&"ReadWriteOncePod") {
        let detail = "may not use ReadWriteOncePod with other access modes";
        report.forbidden(modes, detail);
    }
}

fn check_size(amount: &Place<'_>, report: &mut Report) {
    match Quantity::of(amount.value) {
        Err(error) => report.invalid(amount, error.to_string()),
        Ok(size) if size <= Quantity::ZERO => report.invalid(amount, "must be greater than zero"),
        Ok(_) => {}
    }
}

/// A volume has a size, and nothing else.
pub(super) fn check_capacity(capacity: &Place<'_>, report: &mut Report) {
    report.check_there(capacity);
    if !capacity.key("storage").is_there() || capacity.len() > 1 {
        let shown = match capacity.is_there() {
            true => capacity.value.clone(),
            false => json!({}),
        };
        report.unsupported_value(capacity, shown, &["storage"]);
    }
    for (_, amount) in capacity.entries() {
        check_size(&amount, report);
    }
}

/// Checks what kind of volume it is.
pub(super) fn check_source(spec: &Place<'_>, report: &mut Report) {
    if volume::sources(spec).is_empty() {
        report.required(spec, "must specify a volume type");
    }
    volume::check_source(spec, report);
}

/// Nobody may empty the whole disk of a host.
pub(super) fn check_recycled(path: &Place<'_>, report: &mut Report) {
    if !path.is_empty() && path.text().trim_matches('/').is_empty() {
        let policy = path.called("spec.persistentVolumeReclaimPolicy");
        report.forbidden(&policy, "may not be 'recycle' for a hostPath mount of '/'");
    }
}

/// Checks what may change of a volume.
pub(super) fn check_volume(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let Some(old) = old else { return };
    let (new, old) = (new.at("spec"), old.at("spec"));
    let only_sources = |spec: &Place<'_>| {
        let sources = volume::sources(spec).into_iter();
        let entries = sources.map(|source| (source.path, source.value.clone()));
        Value::Object(entries.collect())
    };
    let (now, before) = (only_sources(&new), only_sources(&old));
    if now != before && !is_same(&now, &before) {
        let place = new.called("spec.persistentvolumesource");
        let changes = difference(&now, &before);
        let detail = format!("spec.persistentvolumesource is immutable after creation\n{changes}");
        report.forbidden(&place, detail);
    }
    let mode = new.at("volumeMode").called("volumeMode");
    report.check_unchanged(&mode, &old.at("volumeMode"));
    if old.at("nodeAffinity").is_there() {
        let affinity = new.at("nodeAffinity").called("nodeAffinity");
        report.check_unchanged(&affinity, &old.at("nodeAffinity"));
    }
}

/// A claim says how much it needs.
pub(super) fn check_claimed_size(spec: &Place<'_>, report: &mut Report) {
    let size = spec.at("resources.requests").key("storage");
    let named = size.called("spec.resources[storage]");
    match size.is_there() {
        true => check_size(&named, report),
        false => report.required(&named, ""),
    }
}

/// A claim can be bound only once. After that, it can only grow.
pub(super) fn check_claim(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let Some(old) = old else { return };
    let is_bound = new.at("status.phase").text() == "Bound";
    let (spec, before) = (new.at("spec"), old.at("spec"));
    let mut fixed = spec.value.clone();
    if let Some(fields) = fixed.as_object_mut() {
        if before.at("volumeName").is_empty() {
            fields.remove("volumeName");
        }
        // A claim without a class may still get one.
        if !before.at("storageClassName").is_there() {
            fields.remove("storageClassName");
        }
        let class = before.at("volumeAttributesClassName");
        if is_bound && spec.at("volumeAttributesClassName").is_there() {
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
    if !is_same(&fixed, before.value) {
        let detail = "spec is immutable after creation except resources.requests and volumeAttributesClassName for \
                      bound claims";
        let changes = difference(&fixed, before.value);
        report.forbidden(&spec, format!("{detail}\n{changes}"));
    }
    let amount = |place: &Place<'_>| Quantity::of(place.value).ok();
    let size = spec.at("resources.requests.storage");
    let was = amount(&before.at("resources.requests.storage"));
    let has = amount(&old.at("status.capacity.storage"));
    if let (Some(now), Some(was), Some(has)) = (amount(&size), was, has)
        && now < was
        && now <= has
    {
        report.forbidden(&size, "field can not be less than status.capacity");
    }
    let mode = spec.at("volumeMode");
    if !is_same(mode.value, before.at("volumeMode").value) {
        report.invalid(&mode.called("volumeMode"), IMMUTABLE);
    }
}

/// Checks the name of who makes the volumes of a class.
pub(super) fn check_provisioner(provisioner: &Place<'_>, report: &mut Report) {
    let errors = names::qualified(&provisioner.text().to_lowercase());
    report.invalid_each(provisioner, errors);
}

/// Checks names and size of a class's parameters.
pub(super) fn check_parameters(parameters: &Place<'_>, report: &mut Report) {
    if parameters.len() > PARAMETERS.0 {
        report.too_long(parameters, PARAMETERS.0);
    }
    let mut size = 0;
    for (key, value) in parameters.entries() {
        if key.is_empty() {
            report.invalid_value(parameters, json!(key), "field can not be empty.");
        }
        size += key.len() + value.len();
    }
    if size > PARAMETERS.1 {
        report.too_long(parameters, PARAMETERS.1);
    }
}
