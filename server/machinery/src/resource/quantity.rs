//! Kubernetes quantities, such as `100m`, `1.5`, `2Gi` and `1e3`: parsing, comparison, arithmetic and canonical
//! formatting.
//!
//! A quantity is stored in nanos (10^-9 units), rounded away from zero. The maximum is 10^29 units, or 2^63-1 with a
//! binary suffix, as in upstream.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use crate::json::Value;

/// The number of nanos in one unit.
const NANOS_PER_UNIT: u128 = 1_000_000_000;

/// The maximum quantity, in nanos.
const MAX_NANOS: u128 = NANOS_PER_UNIT * 100_000_000_000_000_000_000_000_000_000;

/// The maximum quantity with a binary suffix, in units.
const MAX_BINARY_UNITS: u128 = i64::MAX as u128;

/// Only leading zeros make a canonical quantity longer than this. They are then dropped.
const MAX_SOURCE_BYTES: usize = 64;

/// Binary suffixes by powers of 1024.
const BINARY: [&str; 7] = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

/// Decimal suffixes by powers of 1000, starting at 10^-9.
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];

/// The notation that a quantity was parsed from and is formatted in (upstream's `Format`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Notation {
    /// `1`, `100m`, `2M`.
    Decimal,
    /// `1e3`.
    Exponent,
    /// `2Gi`.
    Binary,
}

/// A fixed-point quantity, like upstream's `resource.Quantity`.
#[derive(Clone, Debug)]
pub struct Quantity {
    nanos: i128,
    notation: Notation,
    /// The original string, if upstream would preserve it when formatting.
    source: Option<Box<str>>,
}

/// An error from parsing a quantity. The messages are upstream's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParseError {
    /// The string does not have the format of a quantity.
    Format,
    /// The numeric part is invalid.
    Number,
    /// The suffix is unknown.
    Suffix,
}

impl fmt::Display for ParseError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Format => {
                "quantities must match the regular expression \
                 '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
            }
            Self::Number => "unable to parse numeric part of quantity",
            Self::Suffix => "unable to parse quantity's suffix",
        })
    }
}

impl std::error::Error for ParseError {}

impl Quantity {
    /// Returns the value in nanos.
    pub(crate) fn nanos(&self) -> i128 {
        self.nanos
    }

    /// Zero.
    pub const ZERO: Self = Self {
        nanos: 0,
        notation: Notation::Decimal,
        source: None,
    };

    /// Creates a quantity from a whole number of units.
    #[must_use]
    pub fn from_units(number: u32) -> Self {
        Self {
            nanos: i128::from(number) * NANOS_PER_UNIT.cast_signed(),
            ..Self::ZERO
        }
    }

    /// Parses a JSON string or number.
    ///
    /// # Errors
    ///
    /// Fails if the value has another type or is not a valid quantity.
    pub fn from_value(value: &Value) -> Result<Self, ParseError> {
        match value {
            Value::String(source) => source.trim().parse(),
            Value::Number(number) => number.to_string().parse(),
            _ => Err(ParseError::Format),
        }
    }

    /// Returns whether the quantity is zero.
    #[must_use]
    pub fn is_zero(&self) -> bool {
        self.nanos == 0
    }

    /// Returns whether the quantity is negative.
    #[must_use]
    pub fn is_negative(&self) -> bool {
        self.nanos < 0
    }

    /// Returns whether the quantity has no fractional part.
    #[must_use]
    pub fn is_integer(&self) -> bool {
        self.nanos % NANOS_PER_UNIT.cast_signed() == 0
    }

    /// Returns the approximate value as a float.
    #[must_use]
    pub fn to_float(&self) -> f64 {
        self.nanos as f64 / NANOS_PER_UNIT as f64
    }

    /// Returns the value in units, rounded away from zero.
    #[must_use]
    pub fn units(&self) -> i128 {
        round_away(self.nanos, NANOS_PER_UNIT) / NANOS_PER_UNIT.cast_signed()
    }

    /// Returns the value in milli-units, rounded away from zero.
    #[must_use]
    pub fn millis(&self) -> i128 {
        let milli = NANOS_PER_UNIT / 1000;
        round_away(self.nanos, milli) / milli.cast_signed()
    }

    /// Returns the sum, in the notation of `self`, or of `other` if `self` is zero.
    #[must_use]
    pub fn plus(&self, other: &Self) -> Self {
        self.with(self.nanos.saturating_add(other.nanos), other)
    }

    /// Returns the difference, in the notation of `self`, or of `other` if `self` is zero.
    #[must_use]
    pub fn minus(&self, other: &Self) -> Self {
        self.with(self.nanos.saturating_sub(other.nanos), other)
    }

    fn with(&self, nanos: i128, other: &Self) -> Self {
        let max = MAX_NANOS.cast_signed();
        Self {
            nanos: nanos.clamp(-max, max),
            notation: if self.is_zero() {
                other.notation
            } else {
                self.notation
            },
            source: None,
        }
    }

    /// Rounds away from zero to milli-units.
    #[must_use]
    pub fn rounded_to_millis(self) -> Self {
        self.rounded(NANOS_PER_UNIT / 1000)
    }

    /// Rounds away from zero to whole units.
    #[must_use]
    pub fn rounded_to_units(self) -> Self {
        self.rounded(NANOS_PER_UNIT)
    }

    fn rounded(self, step: u128) -> Self {
        let nanos = round_away(self.nanos, step);
        if nanos == self.nanos {
            return self;
        }
        Self {
            nanos,
            notation: self.notation,
            source: None,
        }
    }

    fn write_decimal(&self, notation: Notation, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut number = self.nanos;
        let mut exponent: i32 = -9;
        while number % 10 == 0 {
            number /= 10;
            exponent += 1;
        }
        while exponent % 3 != 0 {
            number *= 10;
            exponent -= 1;
        }
        let suffix = usize::try_from(exponent / 3 + 3)
            .ok()
            .and_then(|index| DECIMAL.get(index));
        match (notation, suffix) {
            (_, Some(_)) if exponent == 0 => write!(formatter, "{number}"),
            (Notation::Exponent, _) | (_, None) => write!(formatter, "{number}e{exponent}"),
            (_, Some(suffix)) => write!(formatter, "{number}{suffix}"),
        }
    }
}

/// Rounds away from zero to a multiple of `step`.
fn round_away(number: i128, step: u128) -> i128 {
    let step = step.cast_signed();
    let rest = number % step;
    match rest.signum() {
        0 => number,
        sign => number - rest + sign * step,
    }
}

impl fmt::Display for Quantity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(source) = &self.source {
            return formatter.write_str(source);
        }
        if self.is_zero() {
            return formatter.write_str("0");
        }
        let unit = NANOS_PER_UNIT.cast_signed();
        let is_integer = self.nanos % unit == 0;
        let mut number = self.nanos / unit;
        // A binary suffix requires an integer, and is only used from 1024 upwards.
        match self.notation {
            Notation::Binary if is_integer && number.unsigned_abs() >= 1024 => {
                let mut power = 0;
                while number % 1024 == 0 && power + 1 < BINARY.len() {
                    number /= 1024;
                    power += 1;
                }
                write!(formatter, "{number}{}", BINARY[power])
            }
            Notation::Binary => self.write_decimal(Notation::Decimal, formatter),
            notation => self.write_decimal(notation, formatter),
        }
    }
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.nanos == other.nanos
    }
}

impl Eq for Quantity {}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Self) -> Ordering {
        self.nanos.cmp(&other.nanos)
    }
}

/// The lexical components of a quantity.
struct Parts<'a> {
    is_negative: bool,
    /// The digits before the decimal point, without leading zeros; `0` if there are none.
    integer: &'a str,
    /// The digits after the decimal point.
    fraction: &'a str,
    suffix: &'a str,
}

impl<'a> Parts<'a> {
    fn parse(source: &'a str) -> Result<Self, ParseError> {
        let is_digit = |byte: u8| byte.is_ascii_digit();
        let (is_negative, unsigned) = match source.as_bytes().first() {
            Some(b'-') => (true, &source[1..]),
            Some(b'+') => (false, &source[1..]),
            Some(_) => (false, source),
            None => return Err(ParseError::Format),
        };
        let significant = unsigned.trim_start_matches('0');
        let (integer, rest) = split(significant, is_digit);
        let (fraction, suffix) = match rest.strip_prefix('.') {
            Some(rest) => split(rest, is_digit),
            None => ("", rest),
        };
        let (_, exponent) = split(suffix, |byte| b"eEinumkKMGTP".contains(&byte));
        let exponent = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
        if !exponent.bytes().all(is_digit) {
            return Err(ParseError::Format);
        }
        Ok(Self {
            is_negative,
            integer: if integer.is_empty() { "0" } else { integer },
            fraction,
            suffix,
        })
    }
}

/// Splits a string before the first byte that does not match. All matching bytes must be ASCII.
fn split(source: &str, predicate: impl Fn(u8) -> bool) -> (&str, &str) {
    let end = source.bytes().position(|byte| !predicate(byte));
    source.split_at(end.unwrap_or(source.len()))
}

/// Parses a suffix into its notation and an exponent to the base 10 or 2.
fn suffix(source: &str) -> Result<(Notation, i32), ParseError> {
    if let Some(index) = DECIMAL.iter().position(|known| *known == source) {
        let power = i32::try_from(index).map_err(|_| ParseError::Suffix)? - 3;
        return Ok((Notation::Decimal, power * 3));
    }
    if let Some(power) = BINARY.iter().position(|known| *known == source) {
        let power = i32::try_from(power).map_err(|_| ParseError::Suffix)?;
        return Ok((Notation::Binary, power * 10));
    }
    let exponent = source
        .strip_prefix(['e', 'E'])
        .and_then(|exponent| exponent.parse().ok())
        .ok_or(ParseError::Suffix)?;
    Ok((Notation::Exponent, exponent))
}

/// Parses digits, saturating on overflow.
fn number(digits: &str) -> u128 {
    digits.parse().unwrap_or(u128::MAX)
}

/// Converts digits with a decimal exponent to nanos, rounding up.
fn decimal_nanos(digits: &str, exponent: i64) -> u128 {
    let exponent = exponent.saturating_add(9);
    let digits = digits.trim_start_matches('0');
    if digits.is_empty() {
        return 0;
    }
    match usize::try_from(exponent) {
        Ok(zeros) if zeros > 38 => MAX_NANOS,
        Ok(zeros) => number(digits)
            .saturating_mul(number(&format!("1{}", "0".repeat(zeros))))
            .min(MAX_NANOS),
        Err(_) => {
            let dropped = usize::try_from(exponent.unsigned_abs()).unwrap_or(usize::MAX);
            let kept = digits.len().saturating_sub(dropped);
            let (kept, dropped) = digits.split_at(kept);
            let has_remainder = dropped.bytes().any(|digit| digit != b'0');
            let nanos = if kept.is_empty() { 0 } else { number(kept) };
            nanos
                .saturating_add(u128::from(has_remainder))
                .min(MAX_NANOS)
        }
    }
}

/// Converts a number with a binary exponent to nanos, rounding up.
fn binary_nanos(integer: &str, fraction: &str, exponent: i32) -> u128 {
    let factor = 1_u128 << exponent.clamp(0, 60);
    let units = number(integer).saturating_mul(factor);
    if units > MAX_BINARY_UNITS {
        return MAX_BINARY_UNITS * NANOS_PER_UNIT;
    }
    // 36 digits are precise enough for the largest factor. They are processed in two halves that each fit in 128 bits.
    let digit = |index: usize| {
        fraction
            .as_bytes()
            .get(index)
            .map_or(0, |digit| digit - b'0')
    };
    let half = |from: usize| {
        (from..from + 18).fold(0_u128, |sum, index| sum * 10 + u128::from(digit(index)))
    };
    let first = half(0) * factor;
    let second = (first % NANOS_PER_UNIT) * 1_000_000_000_000_000_000 + half(18) * factor;
    let scale = NANOS_PER_UNIT * 1_000_000_000_000_000_000;
    let has_remainder =
        !second.is_multiple_of(scale) || fraction.bytes().skip(36).any(|digit| digit != b'0');
    let nanos = first / NANOS_PER_UNIT + second / scale + u128::from(has_remainder);
    (units * NANOS_PER_UNIT + nanos).min(MAX_BINARY_UNITS * NANOS_PER_UNIT)
}

impl FromStr for Quantity {
    type Err = ParseError;

    fn from_str(source: &str) -> Result<Self, ParseError> {
        let parts = Parts::parse(source)?;
        let (mut notation, exponent) = suffix(parts.suffix)?;
        let digits = parts.integer.len() + parts.fraction.len();
        let fraction_len = i64::try_from(parts.fraction.len()).unwrap_or(i64::MAX);
        let scale = i64::from(exponent).saturating_sub(fraction_len);
        let (nanos, keeps_source) = if notation == Notation::Binary {
            let nanos = binary_nanos(parts.integer, parts.fraction, exponent);
            // How many more digits fit into the fast path of upstream's parser.
            let spare_digits =
                14 - i32::try_from(parts.integer.len()).unwrap_or(i32::MAX) - exponent * 3 / 10;
            let keeps_source = parts.fraction.is_empty()
                && spare_digits >= 0
                && !number(parts.integer).is_multiple_of(8);
            if nanos < NANOS_PER_UNIT && nanos > 0 {
                notation = Notation::Decimal;
            }
            (nanos, keeps_source)
        } else {
            let shifted = format!("{}{}", parts.integer, parts.fraction);
            let keeps_source = digits <= 18
                && scale >= -9
                && scale % 3 == 0
                && !shifted.ends_with("000")
                && !shifted.starts_with('0');
            (decimal_nanos(&shifted, scale), keeps_source)
        };
        let nanos = nanos.cast_signed();
        Ok(Self {
            nanos: if parts.is_negative { -nanos } else { nanos },
            notation,
            source: (keeps_source && source.len() <= MAX_SOURCE_BYTES).then(|| source.into()),
        })
    }
}

/// Rewrites a quantity in its canonical form. Other values are left unchanged.
pub fn canonicalize(value: &mut Value) {
    rewrite(value, |quantity| quantity);
}

/// Like [`canonicalize`], but also rounds to milli-units, as for the entries of a `ResourceList`.
pub fn canonicalize_resource(value: &mut Value) {
    rewrite(value, Quantity::rounded_to_millis);
}

fn rewrite(value: &mut Value, change: impl FnOnce(Quantity) -> Quantity) {
    let Ok(quantity) = Quantity::from_value(value) else {
        return;
    };
    let source = change(quantity).to_string();
    if value.as_str() != Some(source.as_str()) {
        *value = source.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_quantity(source: &str) -> Quantity {
        source.parse().unwrap()
    }

    #[test]
    fn quantities_are_formatted_like_upstream() {
        for (source, expected) in [
            ("0", "0"),
            ("00", "0"),
            ("0Mi", "0"),
            ("1000m", "1"),
            ("1500m", "1500m"),
            ("0.5", "500m"),
            ("0.500", "500m"),
            ("1.5", "1500m"),
            ("1.500", "1.500"),
            ("100m", "100m"),
            ("1024Mi", "1Gi"),
            ("1000Mi", "1000Mi"),
            ("500Mi", "500Mi"),
            ("1.5Gi", "1536Mi"),
            ("0.5Gi", "512Mi"),
            ("0.1Gi", "107374182400m"),
            ("512Ki", "512Ki"),
            ("1Ki", "1Ki"),
            ("0.5Ki", "512"),
            ("1Ei", "1Ei"),
            ("8Ei", "9223372036854775807"),
            ("100000", "100k"),
            ("128974848", "128974848"),
            ("129e6", "129e6"),
            ("129M", "129M"),
            ("1e3", "1e3"),
            ("1E3", "1E3"),
            ("1e2", "100"),
            ("1e4", "10e3"),
            ("1E", "1E"),
            ("2000k", "2M"),
            ("+5", "+5"),
            ("-5", "-5"),
            ("-1000m", "-1"),
            ("007", "007"),
            ("1.", "1."),
            (".5", "500m"),
            ("1n", "1n"),
            ("0.1n", "1n"),
            ("0.0000000001", "1n"),
            ("1.0000000001", "1000000001n"),
            ("12345678901234567890", "12345678901234567890"),
        ] {
            assert_eq!(parse_quantity(source).to_string(), expected, "{source}");
        }
    }

    #[test]
    fn formatted_quantities_round_trip() {
        for source in [
            "0.5", "1.5Gi", "0.1Gi", "1e4", "8Ei", "100000", "0.1n", "1.500",
        ] {
            let once = parse_quantity(source);
            let twice = parse_quantity(&once.to_string());
            assert_eq!(once, twice, "{source}");
            assert_eq!(once.to_string(), twice.to_string(), "{source}");
        }
    }

    #[test]
    fn invalid_quantities_are_rejected_with_upstream_errors() {
        for (source, error) in [
            ("", ParseError::Format),
            ("1 Gi", ParseError::Format),
            ("1.2.3", ParseError::Format),
            ("abc", ParseError::Format),
            ("1é", ParseError::Format),
            ("1mm", ParseError::Suffix),
            ("1gi", ParseError::Format),
            ("1K", ParseError::Suffix),
            ("1e", ParseError::Suffix),
        ] {
            assert_eq!(source.parse::<Quantity>().unwrap_err(), error, "{source}");
        }
        assert!(ParseError::Format.to_string().ends_with("[-+]?[0-9]*)$'"));
    }

    #[test]
    fn quantities_are_compared_by_value() {
        assert_eq!(parse_quantity("1"), parse_quantity("1000m"));
        assert!(parse_quantity("1Gi") > parse_quantity("1G"));
        assert!(parse_quantity("-1") < parse_quantity("0"));
        assert!(parse_quantity("1n") > parse_quantity("0"));
        assert!(parse_quantity("999e100") > parse_quantity("1Ei"));
    }

    #[test]
    fn sums_keep_the_notation() {
        assert_eq!(
            parse_quantity("512Mi")
                .plus(&parse_quantity("512Mi"))
                .to_string(),
            "1Gi"
        );
        assert_eq!(
            parse_quantity("500m")
                .plus(&parse_quantity("0.5"))
                .to_string(),
            "1"
        );
        assert_eq!(
            Quantity::ZERO.plus(&parse_quantity("2Gi")).to_string(),
            "2Gi"
        );
        assert_eq!(
            parse_quantity("1")
                .minus(&parse_quantity("250m"))
                .to_string(),
            "750m"
        );
    }

    #[test]
    fn resource_quantities_are_rounded_up_to_millis() {
        let mut value = Value::from("0.0001");
        canonicalize_resource(&mut value);
        assert_eq!(value, "1m");
        let mut value = Value::from(1.5);
        canonicalize_resource(&mut value);
        assert_eq!(value, "1500m");
        let mut value = Value::from("nonsense");
        canonicalize_resource(&mut value);
        assert_eq!(value, "nonsense");
    }

    #[test]
    fn whole_units_are_rounded_away_from_zero() {
        assert_eq!(parse_quantity("1500m").units(), 2);
        assert_eq!(parse_quantity("-1500m").units(), -2);
        assert_eq!(parse_quantity("1500m").millis(), 1500);
    }

    #[test]
    fn random_input_never_panics() {
        let bytes = "0123456789.+-eEinumkKMGTP é";
        let mut seed = 7_u64;
        for _ in 0..20_000 {
            let mut source = String::new();
            for _ in 0..(seed >> 60) + 1 {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let index = usize::try_from(seed >> 33).unwrap() % bytes.chars().count();
                source.extend(bytes.chars().nth(index));
            }
            if let Ok(quantity) = source.parse::<Quantity>() {
                let _ = quantity.to_string();
            }
        }
        for source in [
            &"9".repeat(500),
            &format!("1.{}Gi", "7".repeat(200)),
            "1e99999999999",
            "1e-2147483648",
        ] {
            if let Ok(quantity) = source.parse::<Quantity>() {
                let _ = quantity.to_string();
            }
        }
    }
}
