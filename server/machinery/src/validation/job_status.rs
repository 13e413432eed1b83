//! Checks for the status of a Job, which a controller other than Kubernetes' own may write.

use std::ops::RangeInclusive;

use super::batch::parse_indexes;
use super::error_list::{ErrorList, IMMUTABLE};
use super::field::Field;
use crate::json::json;

/// Pairs of conditions that exclude each other.
const EXCLUSIVE: [(&str, &str); 4] = [
    ("Complete", "Failed"),
    ("Complete", "FailureTarget"),
    ("SuccessCriteriaMet", "Failed"),
    ("SuccessCriteriaMet", "FailureTarget"),
];

pub(super) fn check(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let Some(old) = old else { return };
    let (spec, status, before) = (new.at("spec"), new.at("status"), old.at("status"));
    check_conditions(&status, &before, errs);
    check_counts(&spec, &status, &before, errs);
    check_times(&spec, &status, &before, errs);
    check_indexes(&spec, &status, errs);
}

fn is_finished(status: &Field<'_>) -> bool {
    status.has_condition("Complete", "True") || status.has_condition("Failed", "True")
}

fn check_conditions(status: &Field<'_>, before: &Field<'_>, errs: &mut ErrorList) {
    let has = |kind| status.has_condition(kind, "True");
    let mut reject = |detail: String| errs.invalid_str(&status.at("conditions"), detail);
    for (one, other) in EXCLUSIVE
        .into_iter()
        .filter(|(one, other)| has(one) && has(other))
    {
        reject(format!("cannot set {one}=True and {other}=true conditions"));
    }
    for (kind, needed) in [
        ("Failed", "FailureTarget"),
        ("Complete", "SuccessCriteriaMet"),
    ] {
        if has(kind) && !has(needed) {
            reject(format!(
                "cannot set {kind}=True condition without the {needed}=true condition"
            ));
        }
    }
    for kind in ["Failed", "Complete", "FailureTarget", "SuccessCriteriaMet"] {
        if before.has_condition(kind, "True") && !has(kind) {
            reject(format!("cannot disable the terminal {kind}=True condition"));
        }
    }
}

fn check_counts(spec: &Field<'_>, status: &Field<'_>, before: &Field<'_>, errs: &mut ErrorList) {
    let count = |status: &Field<'_>, name: &str| status.value[name].as_i64().unwrap_or_default();
    // An indexed job that can be scaled down forgets the pods above its new size.
    let is_elastic = spec.value["completionMode"] == "Indexed"
        && spec.value["completions"] == spec.value["parallelism"];
    for name in ["failed", "succeeded"] {
        if count(status, name) < count(before, name) && !(is_elastic && name == "succeeded") {
            errs.invalid_value(
                &status.at(name),
                json!(count(status, name)),
                format!("cannot decrease the {name} counter"),
            );
        }
    }
    if status.at("ready").as_i64() > Some(count(status, "active")) {
        errs.invalid(
            &status.at("ready"),
            "cannot set more ready pods than active",
        );
    }
    let uncounted = status.at("uncountedTerminatedPods");
    let mut uids = ["succeeded", "failed"]
        .into_iter()
        .flat_map(|list| uncounted.at(list).items())
        .peekable();
    if is_finished(status) {
        for name in ["active", "terminating"]
            .into_iter()
            .filter(|name| count(status, name) > 0)
        {
            errs.invalid(
                &status.at(name),
                format!("{name}>0 is invalid for finished job"),
            );
        }
        if uids.peek().is_some() {
            errs.invalid(&uncounted, "must be empty for finished job");
        }
    }
    errs.check_unique(uids);
}

fn check_times(spec: &Field<'_>, status: &Field<'_>, before: &Field<'_>, errs: &mut ErrorList) {
    let (start, completion) = (status.at("startTime"), status.at("completionTime"));
    match (
        completion.is_set(),
        status.has_condition("Complete", "True"),
    ) {
        (true, false) => errs.invalid(
            &completion,
            "cannot set completionTime when there is no Complete=True condition",
        ),
        (false, true) => errs.required(&completion, "completionTime is required for Complete jobs"),
        _ => {}
    }
    // Defaulting has converted the timestamps to UTC, so they sort as strings.
    if completion.is_set() && completion.as_str() < start.as_str() {
        errs.invalid(&completion, "must be equal to or after `startTime`");
    }
    if completion.is_set()
        && before.at("completionTime").is_set()
        && completion.value != &before.value["completionTime"]
    {
        errs.invalid(&completion, IMMUTABLE);
    }
    let is_suspended = spec.at("suspend").is_true();
    if !start.is_set()
        && is_finished(status)
        && !(is_suspended && spec.at("completions").as_i64() == Some(0))
    {
        errs.required(&start, "startTime is required for finished job");
    }
    let is_resuming =
        before.has_condition("Suspended", "True") && status.has_condition("Suspended", "False");
    if before.at("startTime").is_set()
        && start.value != &before.value["startTime"]
        && !is_suspended
        && !is_resuming
    {
        errs.invalid(&start, "field is immutable for unsuspended job once set");
    }
}

fn check_indexes(spec: &Field<'_>, status: &Field<'_>, errs: &mut ErrorList) {
    let (completed, failed) = (status.at("completedIndexes"), status.at("failedIndexes"));
    if !completed.is_empty() && spec.value["completionMode"] != "Indexed" {
        errs.invalid(
            &completed,
            "cannot set non-empty completedIndexes when non-indexed completion mode",
        );
    }
    if failed.is_set() && !spec.at("backoffLimitPerIndex").is_set() {
        errs.invalid(
            &failed,
            "cannot set non-null failedIndexes when backoffLimitPerIndex is null",
        );
    }
    let Some(completions) = spec.at("completions").as_i64() else {
        return;
    };
    let mut intervals: Vec<RangeInclusive<i64>> = Vec::new();
    for (name, field) in [("completedIndexes", &completed), ("failedIndexes", &failed)] {
        match parse_indexes(field.as_str(), completions) {
            Ok(parsed) => intervals.extend(parsed),
            Err(error) => errs.invalid(field, format!("error parsing {name}: {error}")),
        }
    }
    intervals.sort_by_key(|interval| *interval.start());
    if let Some(pair) = intervals
        .windows(2)
        .find(|pair| pair[1].start() <= pair[0].end())
    {
        errs.invalid(
            &failed,
            format!(
                "failedIndexes and completedIndexes overlap at index: {}",
                pair[1].start()
            ),
        );
    }
}
