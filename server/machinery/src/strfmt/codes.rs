//! Formats of identifiers and codes: ISBN, UUID, colors, base64.

/// Defines validators from regular expressions, which are compiled on first use.
macro_rules! regex_validators {
    ($($(#[$doc:meta])* $name:ident: $pattern:expr;)*) => {
        $($(#[$doc])*
        pub(super) fn $name(input: &str) -> bool {
            static PATTERN: crate::budget::Lazy<Option<crate::regexp::Pattern>> =
                crate::budget::Lazy::new(|| crate::regexp::Pattern::parse($pattern));
            PATTERN.as_ref().is_some_and(|pattern| pattern.matches(input))
        })*
    };
}
pub(super) use regex_validators;

regex_validators! {
    /// A UUID of any version. Dashes are optional.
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

/// A BSON object ID: twelve bytes in hex.
pub(super) fn is_object_id(input: &str) -> bool {
    input.len() == 24 && input.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Non-empty, padded base64 with the standard alphabet.
pub(super) fn is_base64(input: &str) -> bool {
    let padding = match input {
        _ if input.ends_with("==") => 2,
        _ if input.ends_with('=') => 1,
        _ => 0,
    };
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/');
    let mut digits = input.bytes().take(input.len() - padding);
    !input.is_empty() && input.len().is_multiple_of(4) && digits.all(is_digit)
}

/// `123-45-6789`, with spaces or dashes.
pub(super) fn is_social_security_number(input: &str) -> bool {
    let is_valid = |(index, byte): (usize, u8)| match index {
        3 | 6 => matches!(byte, b'-' | b' '),
        _ => byte.is_ascii_digit(),
    };
    input.len() == 11 && input.bytes().enumerate().all(is_valid)
}

/// A credit card number. Characters other than digits are ignored.
pub(super) fn is_credit_card(input: &str) -> bool {
    let digits: String = input.chars().filter(char::is_ascii_digit).collect();
    let luhn = digits.bytes().rev().enumerate().map(|(index, digit)| {
        let digit = usize::from(digit - b'0');
        match index % 2 {
            0 => digit,
            _ => digit * 2 / 10 + digit * 2 % 10,
        }
    });
    is_card_number(&digits) && luhn.sum::<usize>().is_multiple_of(10)
}

/// An ISBN-10 or ISBN-13.
pub(super) fn is_isbn(input: &str) -> bool {
    is_isbn10(input) || is_isbn13(input)
}

/// An ISBN-10. The check digit may be `X`, which stands for ten.
pub(super) fn is_isbn10(input: &str) -> bool {
    let digits = without_separators(input);
    let value = |(index, byte): (usize, &u8)| match byte {
        b'0'..=b'9' => Some((index + 1) * usize::from(byte - b'0')),
        b'X' if index == 9 => Some(100),
        _ => None,
    };
    let sum: Option<usize> = digits.iter().enumerate().map(value).sum();
    digits.len() == 10 && sum.is_some_and(|sum| sum.is_multiple_of(11))
}

/// An ISBN-13.
pub(super) fn is_isbn13(input: &str) -> bool {
    let digits = without_separators(input);
    let value = |(index, byte): (usize, &u8)| {
        let weight = if index % 2 == 0 { 1 } else { 3 };
        byte.is_ascii_digit()
            .then(|| weight * usize::from(byte - b'0'))
    };
    let sum: Option<usize> = digits.iter().enumerate().map(value).sum();
    digits.len() == 13 && sum.is_some_and(|sum| sum.is_multiple_of(10))
}

/// Removes separators. The result is truncated to one byte more than the longest ISBN.
fn without_separators(input: &str) -> Vec<u8> {
    let is_separator = |byte: &u8| matches!(byte, b'\t' | b'\n' | 0x0c | b'\r' | b' ' | b'-');
    let digits = input.bytes().filter(|byte| !is_separator(byte));
    digits.take(14).collect()
}
