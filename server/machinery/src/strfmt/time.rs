//! Formats of dates, times and durations.

/// A valid calendar date, such as `2006-01-02`.
pub(super) fn is_date(input: &str) -> bool {
    let bytes = input.as_bytes();
    let is_well_formed = bytes.len() == 10
        && bytes.iter().enumerate().all(|(index, byte)| match index {
            4 | 7 => *byte == b'-',
            _ => byte.is_ascii_digit(),
        });
    is_well_formed && input.parse::<jiff::civil::Date>().is_ok()
}

/// A timestamp such as `2014-12-15T19:30:20.000Z`. Anything after a second `t` is ignored.
pub(super) fn is_date_time(input: &str) -> bool {
    let mut parts = input.split(['t', 'T']);
    let (Some(date), Some(time)) = (parts.next(), parts.next()) else {
        return false;
    };
    is_date(date) && is_time(time)
}

/// A time such as `19:30:20.000Z`. Any character may precede the fraction.
fn is_time(input: &str) -> bool {
    let two = |input: &str, max: &str| {
        let digits = input.get(..2).unwrap_or_default();
        digits.bytes().all(|byte| byte.is_ascii_digit()) && !digits.is_empty() && digits <= max
    };
    let has_clock = two(input, "23")
        && input.get(2..3) == Some(":")
        && two(input.get(3..).unwrap_or_default(), "59")
        && input.get(5..6) == Some(":")
        && two(input.get(6..).unwrap_or_default(), "59");
    let rest = input.get(8..).unwrap_or_default();
    has_clock && (is_zone(rest) || is_zone(without_fraction(rest)))
}

fn without_fraction(input: &str) -> &str {
    let mut characters = input.chars();
    match characters.next() {
        None | Some('\n') => return "",
        Some(_) => {}
    }
    let digits = characters.as_str();
    let rest = digits.trim_start_matches(|c: char| c.is_ascii_digit());
    if rest.len() < digits.len() { rest } else { "" }
}

fn is_zone(input: &str) -> bool {
    let is_digit = |index: usize| input.as_bytes().get(index).is_some_and(u8::is_ascii_digit);
    matches!(input, "z" | "Z")
        || input.len() == 6
            && input.starts_with(['+', '-'])
            && input.as_bytes()[3] == b':'
            && [1, 2, 4, 5].into_iter().all(is_digit)
}

/// A Go duration such as `1h30m`, or a term like `22 days` anywhere in the string.
pub(super) fn is_duration(input: &str) -> bool {
    super::parse_openapi_duration(input).is_some()
}
