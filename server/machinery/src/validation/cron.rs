//! Validates CronJob schedules, with the error messages of upstream's cron library.

/// The minimum and maximum of each field, and the names of its values starting at the minimum.
const FIELDS: [(u32, u32, &[&str]); 5] = [
    (0, 59, &[]),
    (0, 23, &[]),
    (1, 31, &[]),
    (
        1,
        12,
        &[
            "jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec",
        ],
    ),
    (0, 6, &["sun", "mon", "tue", "wed", "thu", "fri", "sat"]),
];

/// The predefined schedules.
const DESCRIPTORS: [&str; 7] = [
    "@yearly",
    "@annually",
    "@monthly",
    "@weekly",
    "@daily",
    "@midnight",
    "@hourly",
];

/// Returns whether a schedule has a time zone prefix.
pub(super) fn has_zone(schedule: &str) -> bool {
    schedule.starts_with("TZ=") || schedule.starts_with("CRON_TZ=")
}

/// Validates a schedule.
///
/// # Errors
///
/// Returns a message if the schedule is invalid.
pub(super) fn check(schedule: &str) -> Result<(), String> {
    if schedule.is_empty() {
        return Err("empty spec string".to_owned());
    }
    let schedule = match schedule.split_once(' ') {
        Some((zone, rest)) if has_zone(zone) => rest.trim(),
        _ => schedule,
    };
    if let Some(period) = schedule.strip_prefix("@every ") {
        let is_period = is_duration(period);
        return is_period
            .then_some(())
            .ok_or_else(|| format!("failed to parse duration {schedule}"));
    }
    if schedule.starts_with('@') {
        let is_known = DESCRIPTORS.contains(&schedule);
        return is_known
            .then_some(())
            .ok_or_else(|| format!("unrecognized descriptor: {schedule}"));
    }
    let fields: Vec<&str> = schedule.split_whitespace().collect();
    if fields.len() != FIELDS.len() {
        return Err(format!(
            "expected exactly 5 fields, found {}: [{}]",
            fields.len(),
            fields.join(" ")
        ));
    }
    for (field, (min, max, names)) in fields.iter().zip(FIELDS) {
        for range in field.split(',').filter(|range| !range.is_empty()) {
            check_range(range, min, max, names)?;
        }
    }
    Ok(())
}

fn check_range(range: &str, min: u32, max: u32, names: &[&str]) -> Result<(), String> {
    let (span, step) = match range.split_once('/') {
        Some((_, step)) if step.contains('/') => return Err(format!("too many slashes: {range}")),
        Some((span, step)) => (span, Some(step)),
        None => (range, None),
    };
    let (first, last) = match span.split_once('-') {
        Some((_, last)) if last.contains('-') => return Err(format!("too many hyphens: {range}")),
        Some((first, last)) => (first, Some(last)),
        None => (span, None),
    };
    let number = |input: &str| {
        let named = names
            .iter()
            .position(|name| input.eq_ignore_ascii_case(name));
        match named.and_then(|index| u32::try_from(index).ok()) {
            Some(index) => Ok(index + min),
            None => parse_int(input),
        }
    };
    let (start, end) = match (first, last) {
        ("*" | "?", _) => (min, max),
        (_, Some(last)) => (number(first)?, number(last)?),
        (_, None) if step.is_some() => (number(first)?, max),
        (_, None) => (number(first)?, number(first)?),
    };
    let step = step.map_or(Ok(1), parse_int)?;
    if start < min {
        return Err(format!(
            "beginning of range ({start}) below minimum ({min}): {range}"
        ));
    }
    if end > max {
        return Err(format!(
            "end of range ({end}) above maximum ({max}): {range}"
        ));
    }
    if start > end {
        return Err(format!(
            "beginning of range ({start}) beyond end of range ({end}): {range}"
        ));
    }
    if step == 0 {
        return Err(format!(
            "step of range should be a positive number: {range}"
        ));
    }
    Ok(())
}

fn parse_int(input: &str) -> Result<u32, String> {
    let number: i64 = input.parse().map_err(|_| {
        format!("failed to parse int from {input}: strconv.Atoi: parsing {input:?}: invalid syntax")
    })?;
    u32::try_from(number).map_err(|_| format!("negative number ({number}) not allowed: {input}"))
}

/// Returns whether `input` is a Go duration such as `1h30m` or `-1.5s`.
fn is_duration(input: &str) -> bool {
    let mut rest = input.trim_start_matches(['+', '-']);
    if rest == "0" {
        return true;
    }
    let units = ["ns", "us", "µs", "μs", "ms", "s", "m", "h"];
    let mut is_duration = !rest.is_empty();
    while is_duration && !rest.is_empty() {
        let unit = rest.trim_start_matches(|ch: char| ch.is_ascii_digit() || ch == '.');
        let number = &rest[..rest.len() - unit.len()];
        let end = unit.find(|ch: char| ch.is_ascii_digit() || ch == '.');
        let (unit, next) = unit.split_at(end.unwrap_or(unit.len()));
        let has_digit = number.bytes().any(|byte| byte.is_ascii_digit());
        is_duration = has_digit && number.matches('.').count() <= 1 && units.contains(&unit);
        rest = next;
    }
    is_duration
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_schedules_are_accepted() {
        for schedule in [
            "* * * * *",
            "*/5 0-23/2 1,15 jan-MAR sun",
            "5/15 * ? * *",
            "@daily",
            "@every 1h30m",
            "TZ=Europe/Paris 0 0 * * *",
        ] {
            assert_eq!(check(schedule), Ok(()), "{schedule}");
        }
    }

    #[test]
    fn invalid_schedules_return_upstream_errors() {
        let error = |schedule: &str| check(schedule).unwrap_err();
        assert_eq!(
            error("* * *"),
            "expected exactly 5 fields, found 3: [* * *]"
        );
        assert_eq!(
            error("60 * * * *"),
            "end of range (60) above maximum (59): 60"
        );
        assert_eq!(
            error("* * 0 * *"),
            "beginning of range (0) below minimum (1): 0"
        );
        assert_eq!(
            error("5-1 * * * *"),
            "beginning of range (5) beyond end of range (1): 5-1"
        );
        assert_eq!(
            error("*/0 * * * *"),
            "step of range should be a positive number: */0"
        );
        assert_eq!(error("1-2-3 * * * *"), "too many hyphens: 1-2-3");
        assert_eq!(error("1/2/3 * * * *"), "too many slashes: 1/2/3");
        assert_eq!(
            error("x * * * *"),
            "failed to parse int from x: strconv.Atoi: parsing \"x\": invalid syntax"
        );
        assert_eq!(error("@often"), "unrecognized descriptor: @often");
        assert_eq!(error("@every soon"), "failed to parse duration @every soon");
        assert_eq!(error(""), "empty spec string");
    }
}
