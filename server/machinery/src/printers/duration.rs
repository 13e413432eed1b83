//! Human-readable durations, like upstream's `duration.HumanDuration`.

use crate::meta::time::to_unix;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;

/// The placeholder for a missing timestamp.
pub(super) const UNKNOWN: &str = "<unknown>";

/// Formats the time elapsed since a timestamp. Returns `<unknown>` if it is invalid or Go's zero time.
pub(super) fn since(time: &str, now: i64) -> String {
    match parse_timestamp(time) {
        Some(then) if !is_zero(then) => human_duration(now.saturating_sub(then)),
        _ => UNKNOWN.to_owned(),
    }
}

/// Returns whether `time` is Go's zero time, January 1 of year 1.
fn is_zero(time: i64) -> bool {
    Some(time) == to_unix([1, 1, 1, 0, 0, 0])
}

/// Parses an RFC 3339 timestamp into Unix seconds, ignoring fractional seconds.
pub fn parse_timestamp(time: &str) -> Option<i64> {
    let bytes = time.as_bytes();
    // This prefix has a fixed layout: 2006-01-02T15:04:05.
    let (fixed, rest) = bytes.split_at_checked(19)?;
    for (index, separator) in
        [(4, b"-"), (7, b"-"), (10, b"Tt"), (13, b":"), (16, b":")] as [(usize, &[u8]); 5]
    {
        if !separator.contains(&fixed[index]) {
            return None;
        }
    }
    let [year, month, day, hour, minute] =
        [0..4, 5..7, 8..10, 11..13, 14..16].map(|digits| number(&fixed[digits]));
    let second = number(&fixed[17..]).filter(|second| *second <= 60)?;
    let offset = offset(without_fraction(rest)?)?;
    Some(to_unix([year?, month?, day?, hour?, minute?, 0])? + second - offset)
}

/// Skips the fractional seconds, if any.
fn without_fraction(input: &[u8]) -> Option<&[u8]> {
    let Some(digits) = input.strip_prefix(b".") else {
        return Some(input);
    };
    let end = digits.iter().position(|byte| !byte.is_ascii_digit())?;
    (end > 0).then(|| &digits[end..])
}

/// Parses a UTC offset such as `Z` or `+02:00` into seconds.
fn offset(zone: &[u8]) -> Option<i64> {
    match zone {
        b"Z" | b"z" => Some(0),
        [sign @ (b'+' | b'-'), time @ ..] if time.len() == 5 && time[2] == b':' => {
            let hours = number(&time[..2]).filter(|hours| *hours < 24)?;
            let minutes = number(&time[3..]).filter(|minutes| *minutes < 60)?;
            let ahead = hours * HOUR + minutes * MINUTE;
            Some(if *sign == b'-' { -ahead } else { ahead })
        }
        _ => None,
    }
}

fn number(digits: &[u8]) -> Option<i64> {
    digits.iter().try_fold(0, |sum, digit| {
        digit
            .is_ascii_digit()
            .then(|| sum * 10 + i64::from(digit - b'0'))
    })
}

/// Formats a duration with at most two units. The smaller unit is omitted once it is insignificant.
pub(super) fn human_duration(seconds: i64) -> String {
    let two = |large: i64, large_name: &str, small: i64, small_name: &str| {
        let first = seconds / large;
        match seconds % large / small {
            0 => format!("{first}{large_name}"),
            second => format!("{first}{large_name}{second}{small_name}"),
        }
    };
    match seconds {
        // Tolerate one second of clock skew.
        ..-1 => "<invalid>".to_owned(),
        -1 => "0s".to_owned(),
        _ if seconds < 2 * MINUTE => format!("{seconds}s"),
        _ if seconds < 10 * MINUTE => two(MINUTE, "m", 1, "s"),
        _ if seconds < 3 * HOUR => format!("{}m", seconds / MINUTE),
        _ if seconds < 8 * HOUR => two(HOUR, "h", MINUTE, "m"),
        _ if seconds < 2 * DAY => format!("{}h", seconds / HOUR),
        _ if seconds < 8 * DAY => two(DAY, "d", HOUR, "h"),
        _ if seconds < 2 * YEAR => format!("{}d", seconds / DAY),
        _ if seconds < 8 * YEAR => two(YEAR, "y", DAY, "d"),
        _ => format!("{}y", seconds / YEAR),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_as_in_upstream() {
        for (seconds, input) in [
            (-2, "<invalid>"),
            (-1, "0s"),
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (121, "2m1s"),
            (599, "9m59s"),
            (600, "10m"),
            (3 * HOUR - 1, "179m"),
            (3 * HOUR, "3h"),
            (7 * HOUR + 59 * MINUTE + 59, "7h59m"),
            (8 * HOUR + 59 * MINUTE, "8h"),
            (2 * DAY - 1, "47h"),
            (2 * DAY, "2d"),
            (7 * DAY + 23 * HOUR, "7d23h"),
            (8 * DAY + 23 * HOUR, "8d"),
            (2 * YEAR - 1, "729d"),
            (2 * YEAR, "2y"),
            (8 * YEAR - 1, "7y364d"),
            (8 * YEAR + 5 * DAY, "8y"),
        ] {
            assert_eq!(human_duration(seconds), input, "{seconds}");
        }
    }

    #[test]
    fn timestamps_are_parsed() {
        assert_eq!(parse_timestamp("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(parse_timestamp("2000-02-29T12:00:00Z"), Some(951_825_600));
        assert_eq!(
            parse_timestamp("2026-11-27T03:25:49.123456Z"),
            Some(1_795_749_949)
        );
        assert_eq!(
            parse_timestamp("2026-11-27T05:25:49+02:00"),
            Some(1_795_749_949)
        );
        assert_eq!(parse_timestamp("1969-12-31T23:59:59Z"), Some(-1));
    }

    #[test]
    fn invalid_timestamps_are_rejected() {
        for input in [
            "",
            "now",
            "2026-11-27",
            "2026-13-01T00:00:00Z",
            "2025-02-29T00:00:00Z",
            "2026-11-27T24:00:00Z",
            "2026-11-27T00:00:00",
            "2026-11-27T00:00:00.Z",
            "2026-11-27T00:00:00+2:00",
            "2026-11-27T00:00:00Zé",
            "２０２６-11-27T00:00:00Z",
        ] {
            assert_eq!(parse_timestamp(input), None, "{input}");
        }
    }

    #[test]
    fn a_missing_time_is_shown_as_unknown() {
        assert_eq!(since("", 0), "<unknown>");
        assert_eq!(since("0001-01-01T00:00:00Z", 0), "<unknown>");
        assert_eq!(since("1970-01-01T00:00:00Z", 90), "90s");
    }
}
