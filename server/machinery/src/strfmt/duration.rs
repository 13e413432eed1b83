//! Parsers for Go durations and for the OpenAPI format `duration`.

const SECOND: i64 = 1_000_000_000;

/// Each unit's nanoseconds, short names, and the prefix of its long name. Go only knows the first six units, and
/// neither long names nor `hr`.
const UNITS: [(i64, &[&str], &str); 8] = [
    (1, &["ns"], "nano"),
    (1000, &["us", "µs", "μs"], "micro"),
    (1_000_000, &["ms"], "milli"),
    (SECOND, &["s"], "sec"),
    (60 * SECOND, &["m"], "min"),
    (3600 * SECOND, &["h", "hr"], "hour"),
    (24 * 3600 * SECOND, &["d"], "day"),
    (7 * 24 * 3600 * SECOND, &["w", "wk"], "week"),
];

/// Parses a duration such as `1h30m` into nanoseconds, like Go's `time.ParseDuration`.
pub fn parse_go_duration(input: &str) -> Option<i64> {
    let mut rest =
        Some(input.strip_prefix(['+', '-']).unwrap_or(input)).filter(|rest| !rest.is_empty())?;
    if rest == "0" {
        return Some(0);
    }
    let mut sum = 0_i128;
    while !rest.is_empty() {
        let (integer, after) = split_digits(rest);
        let (fraction, after) = after.strip_prefix('.').map_or(("", after), split_digits);
        let name;
        (name, rest) = after.split_at(
            after
                .find(|c: char| c == '.' || c.is_ascii_digit())
                .unwrap_or(after.len()),
        );
        let (unit, ..) = UNITS[..6]
            .iter()
            .find(|(_, names, _)| names.contains(&name) && name != "hr")?;
        let number: i128 = format!("{integer}{fraction:0<18.18}")
            .parse()
            .ok()
            .filter(|_| integer.len() + fraction.len() > 0)?;
        sum = sum.checked_add(number.checked_mul((*unit).into())? / 10_i128.pow(18))?;
    }
    i64::try_from(if input.starts_with('-') { -sum } else { sum }).ok()
}

/// Parses the OpenAPI format `duration` into nanoseconds: a Go duration, or terms like `22 days` anywhere in
/// the string.
pub(crate) fn parse_openapi_duration(input: &str) -> Option<i64> {
    if let Some(nanos) = parse_go_duration(input) {
        return Some(nanos);
    }
    let (mut sum, mut rest) = (None, input);
    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        let (number, after) = split_digits(&rest[start..]);
        let spaced = after.trim_start_matches(['\t', '\n', '\u{c}', '\r', ' ']);
        rest = spaced.trim_start_matches(|c: char| c.is_ascii_alphabetic() || c == 'µ');
        let name = spaced[..spaced.len() - rest.len()].to_lowercase();
        if name.is_empty() {
            continue;
        }
        let number: i64 = number.parse().ok()?;
        if let Some((unit, ..)) = UNITS
            .iter()
            .find(|(_, names, long)| names.contains(&&*name) || name.starts_with(long))
        {
            sum = Some(number.wrapping_mul(*unit).wrapping_add(sum.unwrap_or(0)));
        }
    }
    sum
}

fn split_digits(input: &str) -> (&str, &str) {
    input.split_at(input.bytes().take_while(u8::is_ascii_digit).count())
}
