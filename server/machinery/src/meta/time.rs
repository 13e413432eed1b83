//! Points in time as Kubernetes writes them: RFC 3339, in UTC, in whole seconds or in microseconds.

use std::ops::RangeInclusive;

use jiff::SignedDuration;
use jiff::civil::{self, DateTime};

use crate::json::{Text, Value};

/// The seconds since 1970 that RFC 3339 can express in UTC: the years 0 to 9999. Clients cannot decode other times, and
/// one such time would fail every list that contains it.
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

/// Seconds since 1970 as RFC 3339.
pub fn timestamp(seconds: i64) -> Text {
    Time::new(seconds, 0).write(Precision::Seconds)
}

/// Writes a time in its standard form. Other values stay as they are.
pub(crate) fn normalise(value: &mut Value, precision: Precision) {
    // In this form, any fraction is read.
    if let Some(Ok(time)) = value.as_str().map(|text| parse(text, Precision::Seconds)) {
        *value = time.write(precision).into();
    }
}

/// How exact a time is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Precision {
    /// `Time`.
    Seconds,
    /// `MicroTime`.
    Microseconds,
}

impl Precision {
    /// The form as Go spells it, which its errors quote.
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
    /// Seconds since 1970.
    pub(crate) seconds: i64,
    /// Nanoseconds after that second.
    pub(crate) nanoseconds: u32,
}

/// Why a text is not a time.
enum Fault<'t> {
    /// The rest of the text does not begin with this part of the form.
    Form(&'t str, &'static str),
    /// This part is greater than it may be.
    Range(&'static str),
    /// There is more text after the time.
    Extra(&'t str),
}

impl Time {
    /// As in Go, there may be more nanoseconds than a second has.
    pub(crate) fn new(seconds: i64, nanoseconds: u32) -> Self {
        const SECOND: u32 = 1_000_000_000;
        Self {
            seconds: seconds.saturating_add(i64::from(nanoseconds / SECOND)),
            nanoseconds: nanoseconds % SECOND,
        }
    }

    /// Reads RFC 3339 as Go does. Fails with Go's words.
    pub(crate) fn read(text: &str, precision: Precision) -> Result<Self, String> {
        parse(text, precision).map_err(|fault| match fault {
            Fault::Form(rest, part) => {
                let layout = precision.layout();
                format!("parsing time {text:?} as {layout:?}: cannot parse {rest:?} as {part:?}")
            }
            Fault::Range(part) => format!("parsing time {text:?}: {part} out of range"),
            Fault::Extra(rest) => format!("parsing time {text:?}: extra text: {rest:?}"),
        })
    }

    /// Whether RFC 3339 can express it in UTC.
    pub(crate) fn is_in_range(self) -> bool {
        RANGE.contains(&self.seconds)
    }

    /// `2006-01-02T15:04:05Z`. A time that is out of range becomes the nearest one in range.
    pub(crate) fn write(self, precision: Precision) -> Text {
        let seconds = self.seconds.clamp(*RANGE.start(), *RANGE.end());
        let time = from_unix(seconds);
        // A pod has ten times, and `format!` would take longer than all other work on them.
        let mut form = *b"0000-00-00T00:00:00.000000Z";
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
            for digit in form[..end]
                .iter_mut()
                .rev()
                .take_while(|byte| **byte == b'0')
            {
                *digit += (number % 10).unsigned_abs().to_le_bytes()[0];
                number /= 10;
            }
        }
        let mut form = &mut form[..];
        if precision == Precision::Seconds {
            form = &mut form[..20];
            form[19] = b'Z';
        }
        str::from_utf8(form).unwrap_or_default().into()
    }
}

fn parse(text: &str, precision: Precision) -> Result<Time, Fault<'_>> {
    let (year, rest) = number(text, 4..=4, "2006")?;
    let rest = separator(rest, "-")?;
    let (month, rest) = number(rest, 2..=2, "01")?;
    if !(1..=12).contains(&month) {
        return Err(Fault::Range("month"));
    }
    let rest = separator(rest, "-")?;
    let (day, rest) = number(rest, 2..=2, "02")?;
    let rest = separator(rest, "T")?;
    let (hour, rest) = number(rest, 1..=2, "15")?;
    if hour > 23 {
        return Err(Fault::Range("hour"));
    }
    let rest = separator(rest, ":")?;
    let (minute, rest) = number(rest, 2..=2, "04")?;
    if minute > 59 {
        return Err(Fault::Range("minute"));
    }
    let rest = separator(rest, ":")?;
    let (second, rest) = number(rest, 2..=2, "05")?;
    if second > 59 {
        return Err(Fault::Range("second"));
    }
    let (nanoseconds, rest) = fraction(rest, precision)?;
    let (offset, rest) = zone(rest)?;
    if !rest.is_empty() {
        return Err(Fault::Extra(rest));
    }
    let seconds = to_unix([year, month, day, hour, minute, second]).ok_or(Fault::Range("day"))?;
    let time = Time {
        seconds: seconds - offset,
        nanoseconds,
    };
    if !time.is_in_range() {
        return Err(Fault::Range("year in UTC"));
    }
    Ok(time)
}

/// Digits, as many as there may be, and what comes behind them.
fn number<'t>(
    text: &'t str,
    lengths: RangeInclusive<usize>,
    part: &'static str,
) -> Result<(i64, &'t str), Fault<'t>> {
    let digits = text.bytes().take(*lengths.end());
    let length = digits.take_while(u8::is_ascii_digit).count();
    if length < *lengths.start() {
        return Err(Fault::Form(text, part));
    }
    let (digits, rest) = text.split_at(length);
    let value = digits
        .bytes()
        .fold(0, |value, digit| value * 10 + i64::from(digit - b'0'));
    Ok((value, rest))
}

fn separator<'t>(text: &'t str, part: &'static str) -> Result<&'t str, Fault<'t>> {
    text.strip_prefix(part).ok_or(Fault::Form(text, part))
}

/// Nanoseconds. Even if the form has no fraction, the text may have one, of any length, after a dot or a comma.
fn fraction(text: &str, precision: Precision) -> Result<(u32, &str), Fault<'_>> {
    let behind = text.strip_prefix(['.', ',']);
    let length = behind.map_or(0, |behind| {
        behind.bytes().take_while(u8::is_ascii_digit).count()
    });
    let (behind, length) = match (precision, behind) {
        (Precision::Seconds, Some(behind)) if length > 0 => (behind, length),
        (Precision::Seconds, _) => return Ok((0, text)),
        (Precision::Microseconds, Some(behind)) if length >= 6 => (behind, 6),
        (Precision::Microseconds, _) => return Err(Fault::Form(text, ".000000")),
    };
    let (digits, rest) = behind.split_at(length);
    let nanoseconds = digits.bytes().chain(std::iter::repeat(b'0')).take(9);
    let nanoseconds = nanoseconds.fold(0, |value, digit| value * 10 + u32::from(digit - b'0'));
    Ok((nanoseconds, rest))
}

/// Seconds east of Greenwich.
fn zone(text: &str) -> Result<(i64, &str), Fault<'_>> {
    if let Some(rest) = text.strip_prefix('Z') {
        return Ok((0, rest));
    }
    let fault = Fault::Form(text, "Z07:00");
    let sign = match text.bytes().next() {
        Some(b'+') => 1,
        Some(b'-') => -1,
        _ => return Err(fault),
    };
    let two = |from: usize| -> Option<i64> {
        let digits = text.get(from..from + 2)?;
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| digits.parse().ok()).flatten()
    };
    let (Some(hour), Some(":"), Some(minute)) = (two(1), text.get(3..4), two(4)) else {
        return Err(fault);
    };
    if hour > 24 {
        return Err(Fault::Range("time zone offset hour"));
    }
    if minute > 60 {
        return Err(Fault::Range("time zone offset minute"));
    }
    Ok((sign * (hour * 3600 + minute * 60), &text[6..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(text: &str) -> Result<Text, String> {
        Time::read(text, Precision::Seconds).map(|time| time.write(Precision::Seconds))
    }

    fn micros(text: &str) -> Result<Text, String> {
        Time::read(text, Precision::Microseconds).map(|time| time.write(Precision::Microseconds))
    }

    #[test]
    fn times_are_kept_in_utc_and_whole_seconds() {
        for (text, kept) in [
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
            assert_eq!(seconds(text).as_deref(), Ok(kept));
        }
        // In UTC, their years could not be read again.
        for text in ["9999-12-31T23:00:00-02:00", "0000-01-01T00:00:00+02:00"] {
            assert!(seconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn too_many_nanoseconds_become_seconds() {
        let time = Time::new(59, 1_500_000_000).write(Precision::Microseconds);
        assert_eq!(time, "1970-01-01T00:01:00.500000Z");
    }

    fn normalised(text: &str, precision: Precision) -> Value {
        let mut value = Value::from(text);
        normalise(&mut value, precision);
        value
    }

    #[test]
    fn the_standard_form_of_a_micro_time_has_six_digits() {
        for (text, written) in [
            ("2026-08-01T10:00:00Z", "2026-08-01T10:00:00.000000Z"),
            (
                "2026-08-01T10:00:00.1234567Z",
                "2026-08-01T10:00:00.123456Z",
            ),
        ] {
            assert_eq!(normalised(text, Precision::Microseconds), written);
        }
    }

    #[test]
    fn text_that_is_not_a_time_is_kept_unchanged() {
        for text in [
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
            assert_eq!(normalised(text, Precision::Seconds), text);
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
    fn invalid_times_are_refused_with_the_error_text_of_go() {
        for (text, why) in [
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
                seconds(text).unwrap_err(),
                format!("parsing time {text:?}{why}")
            );
        }
    }
}
