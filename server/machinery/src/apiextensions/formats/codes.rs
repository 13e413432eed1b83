//! Formats of numbers and codes: ISBN, UUID, colours, base64.

/// Defines a check by an expression, which is read when it is needed first.
macro_rules! by_pattern {
    ($($(#[$doc:meta])* $name:ident: $pattern:expr;)*) => {
        $($(#[$doc])*
        pub(super) fn $name(text: &str) -> bool {
            static PATTERN: std::sync::LazyLock<Option<crate::apiextensions::Pattern>> =
                std::sync::LazyLock::new(|| crate::apiextensions::Pattern::read($pattern));
            PATTERN.as_ref().is_some_and(|pattern| pattern.matches(text))
        })*
    };
}
pub(super) use by_pattern;

by_pattern! {
    /// A UUID of any version. Dashes may be missing.
    is_uuid: "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{4}-?[0-9a-f]{12}$";
    /// A UUID of version 3.
    is_uuid3: "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?3[0-9a-f]{3}-?[0-9a-f]{4}-?[0-9a-f]{12}$";
    /// A UUID of version 4.
    is_uuid4: "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?4[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$";
    /// A UUID of version 5.
    is_uuid5: "(?i)^[0-9a-f]{8}-?[0-9a-f]{4}-?5[0-9a-f]{3}-?[89ab][0-9a-f]{3}-?[0-9a-f]{12}$";
    /// `#ff00AA`, `f0a`.
    is_hex_color: "^#?([0-9a-fA-F]{3}|[0-9a-fA-F]{6})$";
    /// `rgb(0, 31, 255)`.
    is_rgb_color: r"^rgb\(\s*(0|[1-9]\d?|1\d\d?|2[0-4]\d|25[0-5])\s*,\s*(0|[1-9]\d?|1\d\d?|2[0-4]\d|25[0-5])\s*,\s*(0|[1-9]\d?|1\d\d?|2[0-4]\d|25[0-5])\s*\)$";
    is_card_number: r"^(?:4[0-9]{12}(?:[0-9]{3})?|5[1-5][0-9]{14}|6(?:011|5[0-9][0-9])[0-9]{12}|3[47][0-9]{13}|3(?:0[0-5]|[68][0-9])[0-9]{11}|(?:2131|1800|35\d{3})\d{11})$";
}

/// Twelve bytes in hexadecimal digits.
pub(super) fn is_object_id(text: &str) -> bool {
    text.len() == 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Base64 with the usual alphabet, in whole groups, and at least one.
pub(super) fn is_base64(text: &str) -> bool {
    let padding = match text {
        _ if text.ends_with("==") => 2,
        _ if text.ends_with('=') => 1,
        _ => 0,
    };
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    let mut digits = text.bytes().take(text.len() - padding);
    !text.is_empty() && text.len().is_multiple_of(4) && digits.all(is_digit)
}

/// `123-45-6789`, with spaces or dashes.
pub(super) fn is_social_security_number(text: &str) -> bool {
    let is_right = |(place, byte): (usize, u8)| match place {
        3 | 6 => matches!(byte, b'-' | b' '),
        _ => byte.is_ascii_digit(),
    };
    text.len() == 11 && text.bytes().enumerate().all(is_right)
}

/// The number of a card, with anything between its digits.
pub(super) fn is_credit_card(text: &str) -> bool {
    let digits: String = text.chars().filter(char::is_ascii_digit).collect();
    let luhn = digits.bytes().rev().enumerate().map(|(place, digit)| {
        let digit = usize::from(digit - b'0');
        match place % 2 {
            0 => digit,
            _ => digit * 2 / 10 + digit * 2 % 10,
        }
    });
    is_card_number(&digits) && luhn.sum::<usize>().is_multiple_of(10)
}

/// An ISBN of either length.
pub(super) fn is_isbn(text: &str) -> bool {
    is_isbn10(text) || is_isbn13(text)
}

/// An ISBN of ten digits. The last may be `X`, which is ten.
pub(super) fn is_isbn10(text: &str) -> bool {
    let digits = without_separators(text);
    let value = |(place, byte): (usize, &u8)| match byte {
        b'0'..=b'9' => Some((place + 1) * usize::from(byte - b'0')),
        b'X' if place == 9 => Some(100),
        _ => None,
    };
    let sum: Option<usize> = digits.iter().enumerate().map(value).sum();
    digits.len() == 10 && sum.is_some_and(|sum| sum.is_multiple_of(11))
}

/// An ISBN of 13 digits.
pub(super) fn is_isbn13(text: &str) -> bool {
    let digits = without_separators(text);
    let value = |(place, byte): (usize, &u8)| {
        let weight = if place % 2 == 0 { 1 } else { 3 };
        byte.is_ascii_digit()
            .then(|| weight * usize::from(byte - b'0'))
    };
    let sum: Option<usize> = digits.iter().enumerate().map(value).sum();
    digits.len() == 13 && sum.is_some_and(|sum| sum.is_multiple_of(10))
}

/// At most as many bytes as matter: one more than the longest ISBN has.
fn without_separators(text: &str) -> Vec<u8> {
    let is_separator = |byte: &u8| matches!(byte, b'\t' | b'\n' | 0x0c | b'\r' | b' ' | b'-');
    let digits = text.bytes().filter(|byte| !is_separator(byte));
    digits.take(14).collect()
}
