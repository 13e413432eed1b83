//! Kubernetes' functions for quantities, semantic versions, and formats of names.

use std::cmp::Ordering;

use semver::Version;

use super::Price::{Read, Unit, Validate};
use super::Val::{Bool, Double, Int, Optional, Quantity, Semver, Text};
use super::network::not_a_url;
use super::{Fault, Function, Meter, Outcome, Val};
use crate::apiextensions::has_format;
use crate::resource::quantity;
use crate::scheme::kind::NameRule;
use crate::validation::{generate_name_errors, label_value, name_errors, qualified};

const UNIT: i128 = 1_000_000_000;

/// `format.uuid()` and the like.
macro_rules! named {
    ($name:literal) => {
        function!(concat!("format.", $name), "()format", Unit, |_| [] => format($name).ok_or(Fault::NoOverload))
    };
}

pub(super) static ALL: &[Function] = &[
    function!("quantity", "(string)quantity", Read(1), |meter| [Text(text)] => meter.keep(Amount::read(text)?).map(Quantity)),
    function!("isQuantity", "(string)bool", Read(1), |_| [Text(text)] => Ok(Bool(Amount::read(text).is_ok()))),
    function!("sign", "(quantity)int", Unit, |_| [Quantity(amount)] => Ok(Int(amount.nanos.cmp(&0) as i64))),
    function!("isInteger", ".(quantity)bool", Unit, |_| [Quantity(amount)] => Ok(Bool(amount.whole().is_some()))),
    function!("asInteger", ".(quantity)int", Unit, |_| [Quantity(amount)] => amount.whole().map(Int).ok_or("cannot convert value to integer".into())),
    function!("asApproximateFloat", ".(quantity)double", Unit, |_| [Quantity(amount)] => Ok(Double(amount.nanos as f64 / 1e9))),
    function!("add", "quantity int: .(quantity,$)quantity", Unit, |meter| [Quantity(amount), other] => amount.plus(meter, other, 1)),
    function!("sub", "quantity int: .(quantity,$)quantity", Unit, |meter| [Quantity(amount), other] => amount.plus(meter, other, -1)),
    function!("isGreaterThan", "quantity semver: .($,$)bool", Unit, |_| [one, other] => Ok(Bool(compare(one, other)?.is_gt()))),
    function!("isLessThan", "quantity semver: .($,$)bool", Unit, |_| [one, other] => Ok(Bool(compare(one, other)?.is_lt()))),
    function!("compareTo", "quantity semver: .($,$)int", Unit, |_| [one, other] => Ok(Int(compare(one, other)? as i64))),
    function!("semver", "(string)semver (string,bool)semver", Read(1), |meter|
        [Text(text)] | [Text(text), Bool(false)] => version(text).map(|_| Semver(text)),
        [Text(text), Bool(true)] => meter.keep_text(&version(&normal(text))?.to_string()).map(Semver)),
    function!("isSemver", "(string)bool (string,bool)bool", Read(1), |_|
        [Text(text)] | [Text(text), Bool(false)] => Ok(Bool(version(text).is_ok())),
        [Text(text), Bool(true)] => Ok(Bool(version(&normal(text)).is_ok()))),
    function!("major", ".(semver)int", Unit, |_| [Semver(text)] => Ok(Int(version(text)?.major.cast_signed()))),
    function!("minor", ".(semver)int", Unit, |_| [Semver(text)] => Ok(Int(version(text)?.minor.cast_signed()))),
    function!("patch", ".(semver)int", Unit, |_| [Semver(text)] => Ok(Int(version(text)?.patch.cast_signed()))),
    function!("format.named", "(string)optional(format)", Unit, |meter| [Text(name)] => meter.optional(format(name))),
    function!("validate", ".(format,string)optional(list(string))", Validate, |meter| [Val::Format(format), Text(text)] => {
        match (format.errors)(text) {
            errors if errors.is_empty() => Ok(Optional(None)),
            errors => meter.optional(Some(meter.list(errors.iter().map(|error| meter.text(error)))?)),
        }
    }),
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

/// A quantity.
#[derive(Clone, Copy)]
pub(crate) struct Amount {
    pub(crate) nanos: i128,
    /// Whether upstream keeps it as a whole number. It does not for `1000m` or `1.5Ki`, so these are no integers.
    is_whole: bool,
}

impl Amount {
    fn read(text: &str) -> Result<Self, Fault> {
        let nanos = |text: &str| {
            text.parse::<quantity::Quantity>()
                .map(|amount| amount.nanos())
        };
        let (number, suffix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits = whole.trim_start_matches(['+', '-', '0']).len().max(1) + fraction.len();
        let is_whole = match ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"]
            .iter()
            .position(|one| *one == suffix)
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
            is_whole,
        })
    }

    fn whole(&self) -> Option<i64> {
        i64::try_from(self.nanos / UNIT)
            .ok()
            .filter(|_| self.is_whole)
    }

    fn plus<'a>(&self, meter: &Meter<'a>, other: Val<'_>, sign: i128) -> Outcome<'a> {
        let other = match other {
            Quantity(other) => *other,
            Int(units) => Self {
                nanos: i128::from(units) * UNIT,
                is_whole: true,
            },
            _ => return Err(Fault::NoOverload),
        };
        let nanos = self.nanos.saturating_add(other.nanos.saturating_mul(sign));
        let is_whole = match (self.nanos, other.nanos) {
            (_, 0) => self.is_whole,
            (0, _) => other.is_whole,
            _ => self.is_whole && other.is_whole,
        };
        meter.keep(Self { nanos, is_whole }).map(Quantity)
    }
}

fn compare(one: Val<'_>, other: Val<'_>) -> Result<Ordering, Fault> {
    match (one, other) {
        (Quantity(one), Quantity(other)) => Ok(one.nanos.cmp(&other.nanos)),
        (Semver(one), Semver(other)) => Ok(compare_versions(one, other)),
        _ => Err(Fault::NoOverload),
    }
}

pub(crate) fn compare_versions(one: &str, other: &str) -> Ordering {
    let both = version(one).ok().zip(version(other).ok());
    both.map_or(Ordering::Equal, |(one, other)| one.cmp_precedence(&other))
}

fn version(text: &str) -> Result<Version, Fault> {
    Version::parse(text)
        .map_err(|error| format!("{text:?} is not a semantic version: {error}").into())
}

/// Makes `1.2.0` of `v01.2`.
fn normal(text: &str) -> String {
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

/// A rule for text.
pub(crate) struct Format {
    pub(crate) name: &'static str,
    /// Upstream charges as if it were a regular expression of this length.
    pub(crate) pattern_size: u64,
    errors: fn(&str) -> Vec<String>,
}

fn format<'a>(name: &str) -> Option<Val<'a>> {
    const fn row(name: &'static str, pattern_size: u64, errors: fn(&str) -> Vec<String>) -> Format {
        Format {
            name,
            pattern_size,
            errors,
        }
    }
    fn unless(format: &str, text: &str, error: &str) -> Vec<String> {
        if has_format(format, text) {
            Vec::new()
        } else {
            vec![error.to_owned()]
        }
    }
    static FORMATS: [Format; 13] = [
        row("dns1123Label", 30, |text| {
            name_errors(NameRule::Label, text)
        }),
        row("dns1123Subdomain", 60, |text| {
            name_errors(NameRule::Subdomain, text)
        }),
        row("dns1035Label", 30, |text| {
            name_errors(NameRule::ServiceLabel, text)
        }),
        row("dns1123LabelPrefix", 30, |text| {
            generate_name_errors(NameRule::Label, text)
        }),
        row("dns1123SubdomainPrefix", 60, |text| {
            generate_name_errors(NameRule::Subdomain, text)
        }),
        row("dns1035LabelPrefix", 30, |text| {
            generate_name_errors(NameRule::ServiceLabel, text)
        }),
        row("qualifiedName", 60, qualified),
        row("labelValue", 40, label_value),
        row("uri", 1103, |text| unless("uri", text, &not_a_url(text))),
        row("uuid", 70, |text| {
            unless("uuid", text, "does not match the UUID format")
        }),
        row("byte", 84, |text| unless("byte", text, "invalid base64")),
        row("date", 71, |text| unless("date", text, "invalid date")),
        row("datetime", 71, |text| {
            unless("datetime", text, "invalid datetime")
        }),
    ];
    FORMATS
        .iter()
        .find(|format| format.name == name)
        .map(Val::Format)
}
