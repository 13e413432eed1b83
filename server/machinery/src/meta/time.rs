//! Kubernetes timestamps: RFC 3339 in UTC, with a precision of seconds or microseconds.

use std::ops::RangeInclusive;

use jiff::SignedDuration;
use jiff::civil::{self, DateTime};

use crate::json::{Text, Value};

/// The Unix times that RFC 3339 can express in UTC: the years 0 to 9999. Clients cannot decode other times, so a single
/// one would break every list that contains it.
const RANGE: RangeInclusive<i64> = -62_167_219_200..=253_402_300_799;

/// jiff's `Timestamp` ends a day before the year 9999 does, so times in UTC are civil times relative to this one.
const EPOCH: DateTime = civil::datetime(1970, 1, 1, 0, 0, 0, 0);

/// Converts a year, month, day, hour, minute and second in UTC to Unix time. Returns `None` if there is no such time.
pub(crate) fn to_unix([year, rest @ ..]: [i64; 6]) -> Option<i64> {
    let [month, day, hour, minute, second] = rest.map(|part| i8::try_from(part).ok());
    let year = i16::try_from(year).ok()?;
    let time = DateTime::new(year, month?, day?, hour?, minute?, second?, 0).ok()?;
    Some(time.duration_since(EPOCH).as_secs())
}

/// Converts Unix time to a civil time in UTC, saturating at the years -9999 and 9999.
pub(crate) fn from_unix(seconds: i64) -> DateTime {
    EPOCH.saturating_add(SignedDuration::from_secs(seconds))
}

/// Formats a Unix time as RFC 3339.
pub fn timestamp(seconds: i64) -> Text {
    Time::new(seconds, 0).write(Precision::Seconds)
}

/// Rewrites a timestamp in its canonical form. Other values are left unchanged.
pub(crate) fn normalize(value: &mut Value, precision: Precision) {
    // The layout for seconds accepts any fraction.
    if let Some(Ok(time)) = value.as_str().map(|input| parse(input, Precision::Seconds)) {
        *value = time.write(precision).into();
    }
}

/// The precision of a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precision {
    /// `Time`.
    Seconds,
    /// `MicroTime`.
    Microseconds,
}

impl Precision {
    /// Returns the Go layout string, which Go's error messages quote.
    fn layout(self) -> &'static str {
        match self {
            Self::Seconds => "2006-01-02T15:04:05Z07:00",
            Self::Microseconds => "2006-01-02T15:04:05.000000Z07:00",
        }
    }
}

/// A point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Time {
    /// Seconds since the Unix epoch.
    pub(crate) seconds: i64,
    /// Nanoseconds within the second.
    pub(crate) nanoseconds: u32,
}

/// An error from parsing a timestamp.
enum ParseError<'t> {
    /// The remaining input does not match this element of the layout.
    Layout(&'t str, &'static str),
    /// This component is out of range.
    Range(&'static str),
    /// There is trailing input.
    Extra(&'t str),
}

impl Time {
    /// Creates a time. As in Go, excess nanoseconds carry over into the seconds.
    pub(crate) fn new(seconds: i64, nanoseconds: u32) -> Self {
        const SECOND: u32 = 1_000_000_000;
        Self {
            seconds: seconds.saturating_add(i64::from(nanoseconds / SECOND)),
            nanoseconds: nanoseconds % SECOND,
        }
    }

    /// Parses RFC 3339 as Go does, with Go's error messages.
    pub(crate) fn read(input: &str, precision: Precision) -> Result<Self, String> {
        parse(input, precision).map_err(|error| match error {
            ParseError::Layout(rest, part) => {
                let layout = precision.layout();
                format!("parsing time {input:?} as {layout:?}: cannot parse {rest:?} as {part:?}")
            }
            ParseError::Range(part) => format!("parsing time {input:?}: {part} out of range"),
            ParseError::Extra(rest) => format!("parsing time {input:?}: extra text: {rest:?}"),
        })
    }

    /// Returns whether RFC 3339 can express the time in UTC.
    pub(crate) fn is_in_range(self) -> bool {
        RANGE.contains(&self.seconds)
    }

    /// Formats the time like `2006-01-02T15:04:05Z`, clamping it to the valid range.
    pub(crate) fn write(self, precision: Precision) -> Text {
        let seconds = self.seconds.clamp(*RANGE.start(), *RANGE.end());
        let time = from_unix(seconds);
        // A pod has about ten timestamps, and `format!` would dominate the time spent on them.
        let mut buffer = *b"0000-00-00T00:00:00.000000Z";
        let micros = i64::from(self.nanoseconds / 1000);
        for (end, mut number) in [
            (4, time.year().into()),
            (7, time.month().into()),
            (10, time.day().into()),
            (13, time.hour().into()),
            (16, time.minute().into()),
            (19, time.second().into()),
            (26, micros),
        ] {
            for digit in buffer[..end]
                .iter_mut()
                .rev()
                .take_while(|byte| **byte == b'0')
            {
                *digit += (number % 10).unsigned_abs().to_le_bytes()[0];
                number /= 10;
            }
        }
        let mut buffer = &mut buffer[..];
        if precision == Precision::Seconds {
            buffer = &mut buffer[..20];
            buffer[19] = b'Z';
        }
        str::from_utf8(buffer).unwrap_or_default().into()
    }
}

fn parse(input: &str, precision: Precision) -> Result<Time, ParseError<'_>> {
    let (year, rest) = number(input, 4..=4, "2006")?;
    let rest = separator(rest, "-")?;
    let (month, rest) = number(rest, 2..=2, "01")?;
    if !(1..=12).contains(&month) {
        return Err(ParseError::Range("month"));
    }
    let rest = separator(rest, "-")?;
    let (day, rest) = number(rest, 2..=2, "02")?;
    let rest = separator(rest, "T")?;
    let (hour, rest) = number(rest, 1..=2, "15")?;
    if hour > 23 {
        return Err(ParseError::Range("hour"));
    }
    let rest = separator(rest, ":")?;
    let (minute, rest) = number(rest, 2..=2, "04")?;
    if minute > 59 {
        return Err(ParseError::Range("minute"));
    }
    let rest = separator(rest, ":")?;
    let (second, rest) = number(rest, 2..=2, "05")?;
    if second > 59 {
        return Err(ParseError::Range("second"));
    }
    let (nanoseconds, rest) = fraction(rest, precision)?;
    let (offset, rest) = zone(rest)?;
    if !rest.is_empty() {
        return Err(ParseError::Extra(rest));
    }
    let seconds =
        to_unix([year, month, day, hour, minute, second]).ok_or(ParseError::Range("day"))?;
    let time = Time {
        seconds: seconds - offset,
        nanoseconds,
    };
    if !time.is_in_range() {
        return Err(ParseError::Range("year in UTC"));
    }
    Ok(time)
}

/// Parses as many digits as `lengths` allows, and returns the number and the remaining input.
fn number<'t>(
    input: &'t str,
    lengths: RangeInclusive<usize>,
    part: &'static str,
) -> Result<(i64, &'t str), ParseError<'t>> {
    let digits = input.bytes().take(*lengths.end());
    let length = digits.take_while(u8::is_ascii_digit).count();
    if length < *lengths.start() {
        return Err(ParseError::Layout(input, part));
    }
    let (digits, rest) = input.split_at(length);
    let value = digits
        .bytes()
        .fold(0, |value, digit| value * 10 + i64::from(digit - b'0'));
    Ok((value, rest))
}

fn separator<'t>(input: &'t str, part: &'static str) -> Result<&'t str, ParseError<'t>> {
    input
        .strip_prefix(part)
        .ok_or(ParseError::Layout(input, part))
}

/// Parses a fraction into nanoseconds. Even if the layout has none, the input may have one of any length, after a dot
/// or a comma.
fn fraction(input: &str, precision: Precision) -> Result<(u32, &str), ParseError<'_>> {
    let after = input.strip_prefix(['.', ',']);
    let length = after.map_or(0, |after| {
        after.bytes().take_while(u8::is_ascii_digit).count()
    });
    let (after, length) = match (precision, after) {
        (Precision::Seconds, Some(after)) if length > 0 => (after, length),
        (Precision::Seconds, _) => return Ok((0, input)),
        (Precision::Microseconds, Some(after)) if length >= 6 => (after, 6),
        (Precision::Microseconds, _) => return Err(ParseError::Layout(input, ".000000")),
    };
    let (digits, rest) = after.split_at(length);
    let nanoseconds = digits.bytes().chain(std::iter::repeat(b'0')).take(9);
    let nanoseconds = nanoseconds.fold(0, |value, digit| value * 10 + u32::from(digit - b'0'));
    Ok((nanoseconds, rest))
}

/// Parses a zone offset into seconds east of UTC.
fn zone(input: &str) -> Result<(i64, &str), ParseError<'_>> {
    if let Some(rest) = input.strip_prefix('Z') {
        return Ok((0, rest));
    }
    let error = ParseError::Layout(input, "Z07:00");
    let sign = match input.bytes().next() {
        Some(b'+') => 1,
        Some(b'-') => -1,
        _ => return Err(error),
    };
    let two = |from: usize| -> Option<i64> {
        let digits = input.get(from..from + 2)?;
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| digits.parse().ok()).flatten()
    };
    let (Some(hour), Some(":"), Some(minute)) = (two(1), input.get(3..4), two(4)) else {
        return Err(error);
    };
    if hour > 24 {
        return Err(ParseError::Range("time zone offset hour"));
    }
    if minute > 60 {
        return Err(ParseError::Range("time zone offset minute"));
    }
    Ok((sign * (hour * 3600 + minute * 60), &input[6..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(input: &str) -> Result<Text, String> {
        Time::read(input, Precision::Seconds).map(|time| time.write(Precision::Seconds))
    }

    fn micros(input: &str) -> Result<Text, String> {
        Time::read(input, Precision::Microseconds).map(|time| time.write(Precision::Microseconds))
    }

    #[test]
    fn times_are_normalized_to_utc_seconds() {
        for (input, expected) in [
            ("2024-02-29T23:00:00Z", "2024-02-29T23:00:00Z"),
            ("2024-02-20T23:00:00.5Z", "2024-02-20T23:00:00Z"),
            ("2024-02-20T23:00:00,5Z", "2024-02-20T23:00:00Z"),
            ("2024-02-20T23:00:00+02:00", "2024-02-20T21:00:00Z"),
            ("2024-12-31T23:00:00-02:30", "2025-01-01T01:30:00Z"),
            ("2024-02-20T3:00:00Z", "2024-02-20T03:00:00Z"),
            ("0000-02-29T00:00:00Z", "0000-02-29T00:00:00Z"),
            ("0001-01-01T00:00:00Z", "0001-01-01T00:00:00Z"),
            ("9999-12-31T23:59:59Z", "9999-12-31T23:59:59Z"),
            ("1970-01-01T00:00:00Z", "1970-01-01T00:00:00Z"),
            ("1969-12-31T23:59:59Z", "1969-12-31T23:59:59Z"),
        ] {
            assert_eq!(seconds(input).as_deref(), Ok(expected));
        }
        // In UTC, their years are out of range.
        for input in ["9999-12-31T23:00:00-02:00", "0000-01-01T00:00:00+02:00"] {
            assert!(seconds(input).is_err(), "{input}");
        }
    }

    #[test]
    fn too_many_nanoseconds_become_seconds() {
        let time = Time::new(59, 1_500_000_000).write(Precision::Microseconds);
        assert_eq!(time, "1970-01-01T00:01:00.500000Z");
    }

    fn normalized(input: &str, precision: Precision) -> Value {
        let mut value = Value::from(input);
        normalize(&mut value, precision);
        value
    }

    #[test]
    fn normalized_micro_times_have_six_digits() {
        for (input, expected) in [
            ("2026-08-01T10:00:00Z", "2026-08-01T10:00:00.000000Z"),
            (
                "2026-08-01T10:00:00.1234567Z",
                "2026-08-01T10:00:00.123456Z",
            ),
        ] {
            assert_eq!(normalized(input, Precision::Microseconds), expected);
        }
    }

    #[test]
    fn invalid_times_are_not_normalized() {
        for input in [
            "",
            "yesterday",
            "2026-13-01T10:00:00Z",
            "2025-02-29T10:00:00Z",
            "2026-08-01 10:00:00Z",
            "2026-08-01T10:00:00",
            "2026-08-01T10:00:00.Z",
            "2026-08-01T10:00:00+0200",
            "2026-08-01T10:00:00é",
        ] {
            assert_eq!(normalized(input, Precision::Seconds), input);
        }
    }

    #[test]
    fn micro_times_have_six_digits() {
        assert_eq!(
            micros("2024-02-20T23:00:00.123456+02:00").as_deref(),
            Ok("2024-02-20T21:00:00.123456Z")
        );
        assert_eq!(
            micros("2024-02-20T23:00:00Z").unwrap_err(),
            r#"parsing time "2024-02-20T23:00:00Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "Z" as ".000000""#
        );
        assert_eq!(
            micros("2024-02-20T23:00:00.123456789Z").unwrap_err(),
            r#"parsing time "2024-02-20T23:00:00.123456789Z" as "2006-01-02T15:04:05.000000Z07:00": cannot parse "789Z" as "Z07:00""#
        );
    }

    #[test]
    fn invalid_times_are_rejected_with_go_messages() {
        for (input, detail) in [
            (
                "x",
                r#" as "2006-01-02T15:04:05Z07:00": cannot parse "x" as "2006""#,
            ),
            (
                "",
                r#" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "2006""#,
            ),
            (
                "2024-02",
                r#" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "-""#,
            ),
            ("2024-13-01T00:00:00Z", ": month out of range"),
            ("2024-02-30T00:00:00Z", ": day out of range"),
            ("2024-02-20T24:00:00Z", ": hour out of range"),
            ("2024-02-20T23:60:00Z", ": minute out of range"),
            ("2024-02-20T23:00:60Z", ": second out of range"),
            ("2024-02-20T23:00:00Zx", r#": extra text: "x""#),
            (
                "2024-02-20T23:00:00+25:00",
                ": time zone offset hour out of range",
            ),
            (
                "2024-02-20T23:00:00",
                r#" as "2006-01-02T15:04:05Z07:00": cannot parse "" as "Z07:00""#,
            ),
            (
                "2024-02-20t03:00:00z",
                r#" as "2006-01-02T15:04:05Z07:00": cannot parse "t03:00:00z" as "T""#,
            ),
            (
                "2024-02-20T23:00:00+0200",
                r#" as "2006-01-02T15:04:05Z07:00": cannot parse "+0200" as "Z07:00""#,
            ),
            (
                "2024-02-20T23:00:00+0é:00",
                r#" as "2006-01-02T15:04:05Z07:00": cannot parse "+0é:00" as "Z07:00""#,
            ),
        ] {
            assert_eq!(
                seconds(input).unwrap_err(),
                format!("parsing time {input:?}{detail}")
            );
        }
    }
}
