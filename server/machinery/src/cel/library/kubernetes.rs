//! The Kubernetes quantity, semver, format and JSON patch libraries.

use std::cmp::Ordering;

use semver::Version;

use super::CostModel::{Scan, Unit, Validate};
use super::Val::{Bool, Double, Int, Optional, Quantity, Semver, Str};
use super::network::url_parse_error;
use super::{EvalError, EvalResult, Function, Meter, Val};
use crate::resource::quantity;
use crate::scheme::api_resource::NameRule;
use crate::strfmt::has_format;
use crate::validation::{generate_name_errors, label_value, name_errors, qualified};

const UNIT: i128 = 1_000_000_000;

/// Declares a named format such as `format.uuid()`.
macro_rules! named {
    ($name:literal) => {
        function!(concat!("format.", $name), "()format", Unit, |_| [] => format($name).ok_or(EvalError::NoOverload))
    };
}

pub(super) static ALL: &[Function] = &[
    function!("quantity", "(string)quantity", Scan(1), |meter| [Str(text)] => meter.alloc(QuantityValue::parse(text)?).map(Quantity)),
    function!("isQuantity", "(string)bool", Scan(1), |_| [Str(text)] => Ok(Bool(QuantityValue::parse(text).is_ok()))),
    function!("sign", "(quantity)int", Unit, |_| [Quantity(quantity)] => Ok(Int(quantity.nanos.cmp(&0) as i64))),
    function!("isInteger", ".(quantity)bool", Unit, |_| [Quantity(quantity)] => Ok(Bool(quantity.as_integer().is_some()))),
    function!("asInteger", ".(quantity)int", Unit, |_| [Quantity(quantity)] => quantity.as_integer().map(Int).ok_or("cannot convert value to integer".into())),
    function!("asApproximateFloat", ".(quantity)double", Unit, |_| [Quantity(quantity)] => Ok(Double(quantity.nanos as f64 / 1e9))),
    function!("add", "quantity int: .(quantity,$)quantity", Unit, |meter| [Quantity(quantity), rhs] => quantity.plus(meter, rhs, 1)),
    function!("sub", "quantity int: .(quantity,$)quantity", Unit, |meter| [Quantity(quantity), rhs] => quantity.plus(meter, rhs, -1)),
    function!("isGreaterThan", "quantity semver: .($,$)bool", Unit, |_| [lhs, rhs] => Ok(Bool(compare(lhs, rhs)?.is_gt()))),
    function!("isLessThan", "quantity semver: .($,$)bool", Unit, |_| [lhs, rhs] => Ok(Bool(compare(lhs, rhs)?.is_lt()))),
    function!("compareTo", "quantity semver: .($,$)int", Unit, |_| [lhs, rhs] => Ok(Int(compare(lhs, rhs)? as i64))),
    function!("semver", "(string)semver (string,bool)semver", Scan(1), |meter|
        [Str(text)] | [Str(text), Bool(false)] => version(text).map(|_| Semver(text)),
        [Str(text), Bool(true)] => meter.alloc_str(&version(&normalize_version(text))?.to_string()).map(Semver)),
    function!("isSemver", "(string)bool (string,bool)bool", Scan(1), |_|
        [Str(text)] | [Str(text), Bool(false)] => Ok(Bool(version(text).is_ok())),
        [Str(text), Bool(true)] => Ok(Bool(version(&normalize_version(text)).is_ok()))),
    function!("major", ".(semver)int", Unit, |_| [Semver(text)] => Ok(Int(version(text)?.major.cast_signed()))),
    function!("minor", ".(semver)int", Unit, |_| [Semver(text)] => Ok(Int(version(text)?.minor.cast_signed()))),
    function!("patch", ".(semver)int", Unit, |_| [Semver(text)] => Ok(Int(version(text)?.patch.cast_signed()))),
    function!("format.named", "(string)optional(format)", Unit, |meter| [Str(name)] => meter.optional(format(name))),
    function!("validate", ".(format,string)optional(list(string))", Validate, |meter| [Val::Format(format), Str(text)] => {
        match (format.errors)(text) {
            errors if errors.is_empty() => Ok(Optional(None)),
            errors => meter.optional(Some(meter.list(errors.iter().map(|error| meter.string(error)))?)),
        }
    }),
    function!("jsonpatch.escapeKey", "(string)string", Scan(1), |meter| [Str(key)] => meter.string(key.replace('~', "~0").replace('/', "~1"))),
    named!("dns1123Label"),
    named!("dns1123Subdomain"),
    named!("dns1035Label"),
    named!("qualifiedName"),
    named!("dns1123LabelPrefix"),
    named!("dns1123SubdomainPrefix"),
    named!("dns1035LabelPrefix"),
    named!("labelValue"),
    named!("uri"),
    named!("uuid"),
    named!("byte"),
    named!("date"),
    named!("datetime"),
];

/// A `resource.Quantity` as a CEL value.
#[derive(Clone, Copy)]
pub(crate) struct QuantityValue {
    pub(crate) nanos: i128,
    /// Whether upstream represents it as an integer. It does not for `1000m` or `1.5Ki`, so `isInteger` is false for
    /// those.
    is_integer: bool,
}

impl QuantityValue {
    fn parse(text: &str) -> Result<Self, EvalError> {
        let nanos = |text: &str| {
            text.parse::<quantity::Quantity>()
                .map(|quantity| quantity.nanos())
        };
        let (number, suffix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let (integer, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = integer.trim_start_matches(['+', '-', '0']).len().max(1) + fraction.len();
        let is_integer = match ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]
            .iter()
            .position(|candidate| *candidate == suffix)
        {
            Some(power) => fraction.is_empty() && digits + 3 * power <= 11,
            None => {
                digits <= 18
                    && nanos(&format!("1{suffix}"))
                        .is_ok_and(|unit| fraction.bytes().fold(unit, |unit, _| unit / 10) >= UNIT)
            }
        };
        Ok(Self {
            nanos: nanos(text).map_err(|error| error.to_string())?,
            is_integer,
        })
    }

    fn as_integer(&self) -> Option<i64> {
        i64::try_from(self.nanos / UNIT)
            .ok()
            .filter(|_| self.is_integer)
    }

    fn plus<'a>(&self, meter: &Meter<'a>, other: Val<'_>, sign: i128) -> EvalResult<'a> {
        let other = match other {
            Quantity(other) => *other,
            Int(units) => Self {
                nanos: i128::from(units) * UNIT,
                is_integer: true,
            },
            _ => return Err(EvalError::NoOverload),
        };
        let nanos = self.nanos.saturating_add(other.nanos.saturating_mul(sign));
        let is_integer = match (self.nanos, other.nanos) {
            (_, 0) => self.is_integer,
            (0, _) => other.is_integer,
            _ => self.is_integer && other.is_integer,
        };
        meter.alloc(Self { nanos, is_integer }).map(Quantity)
    }
}

fn compare(lhs: Val<'_>, rhs: Val<'_>) -> Result<Ordering, EvalError> {
    match (lhs, rhs) {
        (Quantity(lhs), Quantity(rhs)) => Ok(lhs.nanos.cmp(&rhs.nanos)),
        (Semver(lhs), Semver(rhs)) => Ok(compare_versions(lhs, rhs)),
        _ => Err(EvalError::NoOverload),
    }
}

pub(crate) fn compare_versions(lhs: &str, rhs: &str) -> Ordering {
    let both = version(lhs).ok().zip(version(rhs).ok());
    both.map_or(Ordering::Equal, |(lhs, rhs)| lhs.cmp_precedence(&rhs))
}

fn version(text: &str) -> Result<Version, EvalError> {
    Version::parse(text)
        .map_err(|error| format!("{text:?} is not a semantic version: {error}").into())
}

/// Normalizes a version: `v01.2` becomes `1.2.0`.
fn normalize_version(text: &str) -> String {
    let without_zeros = |mut part: &'_ str| {
        while let [b'0', b'0'..=b'9', ..] = part.as_bytes() {
            part = &part[1..];
        }
        part.to_owned()
    };
    let mut parts: Vec<_> = text
        .strip_prefix('v')
        .unwrap_or(text)
        .splitn(3, '.')
        .map(without_zeros)
        .collect();
    parts.resize(3, "0".to_owned());
    parts.join(".")
}

/// A named string format.
pub(crate) struct Format {
    pub(crate) name: &'static str,
    /// Upstream charges validation like a regular expression of this length.
    pub(crate) pattern_size: u64,
    errors: fn(&str) -> Vec<String>,
}

fn format<'a>(name: &str) -> Option<Val<'a>> {
    const fn entry(
        name: &'static str,
        pattern_size: u64,
        errors: fn(&str) -> Vec<String>,
    ) -> Format {
        Format {
            name,
            pattern_size,
            errors,
        }
    }
    fn check_format(format: &str, text: &str, error: &str) -> Vec<String> {
        if has_format(format, text) {
            Vec::new()
        } else {
            vec![error.to_owned()]
        }
    }
    static FORMATS: [Format; 13] = [
        entry("dns1123Label", 30, |text| {
            name_errors(NameRule::Label, text)
        }),
        entry("dns1123Subdomain", 60, |text| {
            name_errors(NameRule::Subdomain, text)
        }),
        entry("dns1035Label", 30, |text| {
            name_errors(NameRule::ServiceLabel, text)
        }),
        entry("dns1123LabelPrefix", 30, |text| {
            generate_name_errors(NameRule::Label, text)
        }),
        entry("dns1123SubdomainPrefix", 60, |text| {
            generate_name_errors(NameRule::Subdomain, text)
        }),
        entry("dns1035LabelPrefix", 30, |text| {
            generate_name_errors(NameRule::ServiceLabel, text)
        }),
        entry("qualifiedName", 60, qualified),
        entry("labelValue", 40, label_value),
        entry("uri", 1103, |text| {
            check_format("uri", text, &url_parse_error(text))
        }),
        entry("uuid", 70, |text| {
            check_format("uuid", text, "does not match the UUID format")
        }),
        entry("byte", 84, |text| {
            check_format("byte", text, "invalid base64")
        }),
        entry("date", 71, |text| {
            check_format("date", text, "invalid date")
        }),
        entry("datetime", 71, |text| {
            check_format("datetime", text, "invalid datetime")
        }),
    ];
    FORMATS
        .iter()
        .find(|format| format.name == name)
        .map(Val::Format)
}
