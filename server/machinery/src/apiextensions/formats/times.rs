//! Formats of dates, times and durations.

/// `2006-01-02`, a day that exists.
pub(super) fn is_date(text: &str) -> bool {
    let bytes = text.as_bytes();
    let has_form = bytes.len() == 10
        && bytes.iter().enumerate().all(|(place, byte)| match place {
            4 | 7 => *byte == b'-',
            _ => byte.is_ascii_digit(),
        });
    has_form && text.parse::<jiff::civil::Date>().is_ok()
}

/// `2014-12-15T19:30:20.000Z`. What comes after another `t` is ignored.
pub(super) fn is_date_time(text: &str) -> bool {
    let mut parts = text.split(['t', 'T']);
    let (Some(date), Some(time)) = (parts.next(), parts.next()) else {
        return false;
    };
    is_date(date) && is_time(time)
}

/// `19:30:20.000Z`. Any character may stand before the fraction.
fn is_time(text: &str) -> bool {
    let two = |text: &str, most: &str| {
        let digits = text.get(..2).unwrap_or_default();
        digits.bytes().all(|byte| byte.is_ascii_digit()) && !digits.is_empty() && digits <= most
    };
    let has_clock = two(text, "23")
        && text.get(2..3) == Some(":")
        && two(text.get(3..).unwrap_or_default(), "59")
        && text.get(5..6) == Some(":")
        && two(text.get(6..).unwrap_or_default(), "59");
    let rest = text.get(8..).unwrap_or_default();
    has_clock && (is_zone(rest) || is_zone(without_fraction(rest)))
}

fn without_fraction(text: &str) -> &str {
    let mut characters = text.chars();
    match characters.next() {
        None | Some('\n') => return "",
        Some(_) => {}
    }
    let digits = characters.as_str();
    let rest = digits.trim_start_matches(|one: char| one.is_ascii_digit());
    if rest.len() < digits.len() { rest } else { "" }
}

fn is_zone(text: &str) -> bool {
    let is_digit = |place: usize| text.as_bytes().get(place).is_some_and(u8::is_ascii_digit);
    matches!(text, "z" | "Z")
        || text.len() == 6
            && text.starts_with(['+', '-'])
            && text.as_bytes()[3] == b':'
            && [1, 2, 4, 5].into_iter().all(is_digit)
}

/// A duration of Go, such as `1h30m`, or one like `22 days` anywhere in the text.
pub(super) fn is_duration(text: &str) -> bool {
    crate::cel::duration_in_words(text).is_some()
}
