//! Checks for Jobs and CronJobs.

use super::error_list::{ErrorList, IMMUTABLE};
use super::field::{Field, semantic_eq};
use super::{cron, names};
use crate::json::Value;
use crate::scheme::defaulting::objects_mut;

/// The maximum length of a CronJob name. The names of its jobs have an 11-character suffix.
const MAX_CRON_JOB_NAME_LEN: usize = 52;

/// The pod spec fields that are mutable while a job is suspended and has never started.
const MUTABLE_WHILE_SUSPENDED: [&str; 4] =
    ["affinity", "nodeSelector", "schedulingGates", "tolerations"];

/// Checks that the restart policy lets a job's pods terminate.
pub(super) fn check_restart_policy(spec: &Field<'_>, errs: &mut ErrorList) {
    let policy = spec.at("template.spec.restartPolicy");
    if !["OnFailure", "Never"].contains(&policy.as_str()) {
        errs.required(&policy, "valid values: \"OnFailure\", \"Never\"");
    } else if spec.at("podFailurePolicy").is_set() && policy.as_str() != "Never" {
        let detail = "only \"Never\" is supported when podFailurePolicy is specified";
        errs.invalid(&policy, detail);
    }
}

/// Checks updates to a job's `completions` and template.
pub(super) fn check_job(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let (spec, before) = (new.at("spec"), old.at("spec"));
    let (completions, parallelism) = (spec.at("completions"), spec.at("parallelism"));
    if !semantic_eq(completions.value, before.at("completions").value) {
        // An indexed job can be scaled if `completions` and `parallelism` change together.
        let is_elastic =
            spec.at("completionMode").as_str() == "Indexed" && before.at("completions").is_set();
        if !is_elastic {
            errs.invalid(&completions, IMMUTABLE);
        } else if completions.as_i64() != parallelism.as_i64() {
            let detail = format!("can only be modified in tandem with {}", parallelism.path);
            errs.invalid(&completions, detail);
        }
    }
    let is_suspended = before.at("suspend").is_true() && !old.at("status.startTime").is_set();
    let immutable_part = |spec: &Field<'_>| {
        let mut template = spec.at("template").value.clone();
        if is_suspended {
            strip_mutable_fields(&mut template);
        }
        template
    };
    if !semantic_eq(&immutable_part(&spec), &immutable_part(&before)) {
        errs.invalid(&spec.at("template"), IMMUTABLE);
    }
}

/// Removes the template fields that are mutable while a job is suspended.
fn strip_mutable_fields(template: &mut Value) {
    if let Some(Value::Object(metadata)) = template.get_mut("metadata") {
        metadata.retain(|field, _| !["labels", "annotations"].contains(&field.as_str()));
    }
    if let Some(Value::Object(spec)) = template.get_mut("spec") {
        spec.retain(|field, _| !MUTABLE_WHILE_SUSPENDED.contains(&field.as_str()));
        for kind in ["containers", "initContainers"] {
            for container in objects_mut(spec, kind) {
                container.remove("resources");
            }
        }
    }
}

/// Checks the schedule of a CronJob.
pub(super) fn check_schedule(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let schedule = new.at("spec.schedule");
    if schedule.is_empty() {
        return errs.required(&schedule, "");
    }
    if cron::has_zone(schedule.as_str()) {
        // A stored schedule that already has a time zone may keep it.
        let had_zone = old.is_some_and(|old| cron::has_zone(old.at("spec.schedule").as_str()));
        if new.at("spec.timeZone").is_set() {
            let detail = "cannot use both timeZone field and TZ or CRON_TZ in schedule";
            errs.invalid(&schedule, detail);
        } else if !had_zone {
            let detail = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead";
            errs.invalid(&schedule, detail);
        }
    }
    if let Err(detail) = cron::check(schedule.as_str()) {
        errs.invalid(&schedule, detail);
    }
}

/// Checks only the syntax of a time zone. Which zones exist depends on the CronJob controller's host.
pub(super) fn check_zone(zone: &Field<'_>, errs: &mut ErrorList) {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_+-/".contains(&byte);
    if zone.is_empty() {
        errs.invalid_str(zone, "timeZone must be nil or non-empty string");
    } else if zone.as_str().eq_ignore_ascii_case("local") {
        let detail =
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        errs.invalid_str(zone, detail);
    } else if !zone.as_str().bytes().all(is_allowed) || zone.as_str().starts_with('/') {
        errs.invalid_str(zone, format!("unknown time zone {}", zone.as_str()));
    }
}

/// Rejects manual selectors, and names that leave no space for the job name suffix.
pub(super) fn check_cron_job(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let is_manual = new.at("spec.jobTemplate.spec.manualSelector");
    if is_manual.is_true() {
        errs.unsupported(&is_manual, &["nil", "false"]);
    }
    let name = new.at("metadata.name");
    if old.is_none() && name.len() > MAX_CRON_JOB_NAME_LEN {
        let detail = names::too_long(MAX_CRON_JOB_NAME_LEN).replace("bytes", "characters");
        errs.invalid_str(&name, detail);
    }
}
