//! `string.format`, as in version 2 of cel-go's strings extension.

use super::Val::{Bool, Bytes, Double, Duration, Int, List, Map, Str, Time, Uint};
use super::{EvalError, EvalResult, Meter, Val};
use crate::cel::ast::{Expr, Issue, Node};
use crate::cel::types::Type;
use crate::cel::value::List as Items;

/// The maximum number of digits after the decimal point.
const MAX_PRECISION: usize = 1000;

/// Quotes and escapes a string.
pub(super) fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        match "\x07\x08\x0c\n\r\t\x0b\\\"".find(c) {
            Some(index) => out.extend(['\\', char::from(b"abfnrtv\\\""[index])]),
            None => out.push(c),
        }
    }
    out + "\""
}

/// Expands the clauses of a format string, such as `%.2f`. `clause` receives the index, verb and precision of each and
/// returns its replacement. Returns the result and the number of clauses.
fn expand_clauses(
    mut text: &str,
    values: usize,
    mut clause: impl FnMut(usize, char, usize) -> Result<String, EvalError>,
) -> Result<(String, usize), EvalError> {
    let (mut out, mut number) = (String::new(), 0);
    while let Some((before, mut rest)) = text.split_once('%') {
        out.push_str(before);
        if let Some(after) = rest.strip_prefix('%') {
            out.push('%');
            text = after;
            continue;
        }
        if number >= values {
            return Err(format!("index {number} out of range").into());
        }
        let mut precision = 6;
        if let Some(after) = rest.strip_prefix('.') {
            rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
            let digits = after[..after.len() - rest.len()]
                .parse()
                .ok()
                .filter(|digits| *digits <= MAX_PRECISION);
            precision =
                digits.ok_or("could not parse formatting clause: error while parsing precision")?;
        }
        let verb = rest.chars().next().ok_or("unexpected end of string")?;
        if !"sdfebxXo".contains(verb) {
            return Err(format!(
                "could not parse formatting clause: unrecognized formatting clause \"{verb}\""
            )
            .into());
        }
        out += &clause(number, verb, precision)?;
        (text, number) = (&rest[1..], number + 1);
    }
    Ok((out + text, number))
}

/// Checks that a clause accepts values of the named type.
fn check_type(verb: char, name: &str) -> Result<(), EvalError> {
    let (accepted, rule) = match verb {
        'd' => ("int uint", "decimal clause can only be used on integers"),
        'o' => ("int uint", "octal clause can only be used on integers"),
        'f' => (
            "double string",
            "fixed-point clause can only be used on doubles",
        ),
        'e' => (
            "double string",
            "scientific clause can only be used on doubles",
        ),
        'b' => (
            "int uint bool",
            "only integers and bools can be formatted as binary",
        ),
        'x' | 'X' => (
            "int uint string bytes",
            "only integers, byte buffers, and strings can be formatted as hex",
        ),
        _ => (
            "int uint double bool string bytes list map type null_type google.protobuf.Duration google.protobuf.Timestamp",
            "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, and timestamps",
        ),
    };
    if accepted.split(' ').any(|c| c == name) {
        Ok(())
    } else {
        Err(format!("error during formatting: {rule}, was given {name}").into())
    }
}

/// Statically checks a call whose format string and argument list are literals.
pub(in crate::cel) fn check(call: &Expr) -> Result<(), Issue> {
    fn check_value(verb: char, value: &Expr, offset: &mut usize) -> Result<(), EvalError> {
        let name = match &value.ty {
            Type::Dyn => return Ok(()),
            Type::Object(_) => "object",
            Type::Primitive("null") => "null_type",
            Type::Primitive("duration") => "google.protobuf.Duration",
            Type::Primitive("timestamp") => "google.protobuf.Timestamp",
            other => other.decompose().0,
        };
        check_type(verb, name).inspect_err(|_| *offset = value.offset)?;
        let mut nested = value
            .children
            .iter()
            .filter(|_| matches!(value.node, Node::List(_) | Node::Map(_)));
        nested.try_for_each(|child| check_value(verb, child, offset))
    }
    let (
        Some(text),
        Expr {
            node: Node::List(_),
            children: values,
            ..
        },
    ) = (call.children[0].as_str(), &call.children[1])
    else {
        return Ok(());
    };
    let mut offset = call.offset;
    match expand_clauses(text, values.len(), |number, verb, _| {
        check_value(verb, &values[number], &mut offset).map(|()| String::new())
    }) {
        Ok((_, used)) if used == values.len() => Ok(()),
        Ok((_, used)) => Err(Issue(
            offset,
            format!(
                "too many arguments supplied to string.format (expected {used}, got {})",
                values.len()
            ),
        )),
        Err(error) => Err(Issue(offset, error.to_string())),
    }
}

pub(super) fn format<'a>(meter: &Meter<'a>, text: &str, values: Items<'a>) -> EvalResult<'a> {
    let (text, _) = expand_clauses(text, values.len(), |number, verb, precision| {
        let value = values.get(meter, number)?;
        meter.reserve(512 + precision + 2 * value.byte_len())?;
        check_type(verb, value.type_name())?;
        let integer = |sign: &str, number: u64| match verb {
            'b' => format!("{sign}{number:b}"),
            'o' => format!("{sign}{number:o}"),
            _ => format!("{sign}{number:x}"),
        };
        let hex = |bytes: &[u8]| {
            meter
                .charge(4 * bytes.len())
                .map(|()| bytes.iter().map(|byte| format!("{byte:02x}")).collect())
        };
        let text = match (verb, value) {
            (_, List(_) | Map(_)) => format_nested(meter, value)?,
            ('s' | 'd', _) => value.display(),
            (_, Double(number)) => format_float(verb, precision, number),
            ('f' | 'e', Str(text @ ("NaN" | "Infinity" | "-Infinity"))) => text.replace("Infinity", "∞"),
            (_, Bool(value)) => integer("", value.into()),
            (_, Int(number)) => integer(if number < 0 { "-" } else { "" }, number.unsigned_abs()),
            (_, Uint(number)) => integer("", number),
            (_, Bytes(bytes)) => hex(bytes)?,
            ('x' | 'X', Str(text)) => hex(text.as_bytes())?,
            ('f', _) => return Err("error during formatting: fixed-point clause can only be used on doubles, was given string".into()),
            _ => return Err("error during formatting: scientific clause can only be used on doubles, was given string".into()),
        };
        Ok(match verb {
            'X' => text.to_uppercase(),
            // Upstream uses the precision as the width.
            'e' => format!("{text:>precision$}"),
            _ => text,
        })
    })?;
    meter.string(text)
}

/// Formats a number in the en-US locale: `1,234.50` or `1.234500×10⁰³`.
fn format_float(verb: char, precision: usize, number: f64) -> String {
    if !number.is_finite() {
        return number.to_string().replace("inf", "∞");
    }
    let (sign, number) = (if number < 0.0 { "-" } else { "" }, number.abs());
    if verb == 'e' {
        let text = format!("{number:.6e}");
        let (digits, exponent) = text.split_once('e').unwrap_or_default();
        let superscript = |digit: char| "⁰¹²³⁴⁵⁶⁷⁸⁹".chars().nth(digit.to_digit(10)? as usize);
        let power: String = format!("{:0>2}", exponent.trim_start_matches('-'))
            .chars()
            .filter_map(superscript)
            .collect();
        return format!(
            "{sign}{digits}×10{}{power}",
            if exponent.starts_with('-') { "⁻" } else { "" }
        );
    }
    let mut text = format!("{number:.precision$}");
    for index in (1..text.find('.').unwrap_or(text.len()))
        .rev()
        .skip(2)
        .step_by(3)
    {
        text.insert(index, ',');
    }
    format!("{sign}{text}")
}

/// Formats a list, a map, or a value nested in one.
fn format_nested<'a>(meter: &Meter<'a>, value: Val<'a>) -> Result<String, EvalError> {
    meter.reserve(128 + 2 * value.byte_len())?;
    meter.descend(|| {
        Ok(match value {
            List(list) => format!(
                "[{}]",
                list.items(meter)
                    .map(|item| format_nested(meter, item?))
                    .collect::<Result<Vec<_>, _>>()?
                    .join(", ")
            ),
            Map(map) => {
                let entry =
                    |(key, value)| Ok([format_nested(meter, key)?, format_nested(meter, value)?]);
                let mut entries = map
                    .entries(meter)?
                    .into_iter()
                    .map(entry)
                    .collect::<Result<Vec<_>, EvalError>>()?;
                entries.sort();
                format!(
                    "{{{}}}",
                    entries
                        .iter()
                        .map(|entry| entry.join(":"))
                        .collect::<Vec<_>>()
                        .join(", ")
                )
            }
            Double(number) if number.is_finite() => format!("{number:.6}"),
            Str(_) | Double(_) => quoted(&value.display()),
            Bytes(_) => format!("b{}", quoted(&value.display())),
            Time(_) => format!("timestamp(\"{}\")", value.display()),
            Duration(_) => format!("duration(\"{}\")", value.display()),
            _ if check_type('s', value.type_name()).is_ok() => value.display(),
            _ => {
                return Err(format!(
                    "error during formatting: no formatting function for {}",
                    value.type_name()
                )
                .into());
            }
        })
    })
}
