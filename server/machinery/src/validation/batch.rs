//! Rules for Jobs and CronJobs that are code.

use super::place::{Place, is_same};
use super::report::{IMMUTABLE, Report};
use super::{cron, names};
use crate::json::Value;
use crate::scheme::defaulting::objects_in;

/// The longest name of a CronJob: its jobs get eleven characters more.
const CRON_NAME: usize = 52;

/// The fields of a template that may change while a job waits to start.
const WHILE_SUSPENDED: [&str; 4] = ["affinity", "nodeSelector", "schedulingGates", "tolerations"];

/// The pods of a job must end.
pub(super) fn check_end(spec: &Place<'_>, report: &mut Report) {
    let policy = spec.at("template.spec.restartPolicy");
    if !["OnFailure", "Never"].contains(&policy.text()) {
        report.required(&policy, "valid values: \"OnFailure\", \"Never\"");
    } else if spec.at("podFailurePolicy").is_there() && policy.text() != "Never" {
        let detail = "only \"Never\" is supported when podFailurePolicy is specified";
        report.invalid(&policy, detail);
    }
}

/// Checks a change of a job's number of completions, or of its template.
pub(super) fn check_job(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let Some(old) = old else { return };
    let (spec, before) = (new.at("spec"), old.at("spec"));
    let (completions, parallelism) = (spec.at("completions"), spec.at("parallelism"));
    if !is_same(completions.value, before.at("completions").value) {
        // An indexed job can grow and shrink, if both numbers go together.
        let is_elastic =
            spec.at("completionMode").text() == "Indexed" && before.at("completions").is_there();
        if !is_elastic {
            report.invalid(&completions, IMMUTABLE);
        } else if completions.number() != parallelism.number() {
            let detail = format!("can only be modified in tandem with {}", parallelism.path);
            report.invalid(&completions, detail);
        }
    }
    let is_waiting = before.at("suspend").is_true() && !old.at("status.startTime").is_there();
    let fixed = |spec: &Place<'_>| {
        let mut template = spec.at("template").value.clone();
        if is_waiting {
            loosen(&mut template);
        }
        template
    };
    if !is_same(&fixed(&spec), &fixed(&before)) {
        report.invalid(&spec.at("template"), IMMUTABLE);
    }
}

/// Removes from a template what may change while a job waits to start.
fn loosen(template: &mut Value) {
    if let Some(Value::Object(metadata)) = template.get_mut("metadata") {
        metadata.retain(|field, _| !["labels", "annotations"].contains(&field.as_str()));
    }
    if let Some(Value::Object(spec)) = template.get_mut("spec") {
        spec.retain(|field, _| !WHILE_SUSPENDED.contains(&field.as_str()));
        for kind in ["containers", "initContainers"] {
            for container in objects_in(spec, kind) {
                container.remove("resources");
            }
        }
    }
}

/// Checks when a CronJob runs.
pub(super) fn check_schedule(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let schedule = new.at("spec.schedule");
    if schedule.is_empty() {
        return report.required(&schedule, "");
    }
    if cron::has_zone(schedule.text()) {
        // A schedule that is already stored in this form may stay.
        let was_so = old.is_some_and(|old| cron::has_zone(old.at("spec.schedule").text()));
        if new.at("spec.timeZone").is_there() {
            let detail = "cannot use both timeZone field and TZ or CRON_TZ in schedule";
            report.invalid(&schedule, detail);
        } else if !was_so {
            let detail = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead";
            report.invalid(&schedule, detail);
        }
    }
    if let Err(detail) = cron::check(schedule.text()) {
        report.invalid(&schedule, detail);
    }
}

/// Zones are not looked up: which ones exist depends on the program that runs the jobs.
pub(super) fn check_zone(zone: &Place<'_>, report: &mut Report) {
    let is_inner = |byte: u8| byte.is_ascii_alphanumeric() || b"_+-/".contains(&byte);
    if zone.is_empty() {
        report.invalid_text(zone, "timeZone must be nil or non-empty string");
    } else if zone.text().eq_ignore_ascii_case("local") {
        let detail =
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        report.invalid_text(zone, detail);
    } else if !zone.text().bytes().all(is_inner) || zone.text().starts_with('/') {
        report.invalid_text(zone, format!("unknown time zone {}", zone.text()));
    }
}

/// The server makes the selectors of jobs, and adds to the name of a CronJob.
pub(super) fn check_cron_job(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let is_manual = new.at("spec.jobTemplate.spec.manualSelector");
    if is_manual.is_true() {
        report.unsupported(&is_manual, &["nil", "false"]);
    }
    let name = new.at("metadata.name");
    if old.is_none() && name.len() > CRON_NAME {
        let detail = names::too_long(CRON_NAME).replace("bytes", "characters");
        report.invalid_text(&name, detail);
    }
}
