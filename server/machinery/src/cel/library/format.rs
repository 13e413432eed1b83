//! `format`: values in a text, as version 2 of cel-go's strings writes them.

use super::Val::{Bool, Bytes, Double, Duration, Int, List, Map, Text, Time, Uint};
use super::{Fault, Meter, Outcome, Val};
use crate::cel::ast::{Expr, Issue, Node};
use crate::cel::types::Type;
use crate::cel::value::List as Items;

/// The most digits after the point.
const MOST_DIGITS: usize = 1000;

/// Text in quotes, with its escapes.
pub(super) fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for one in text.chars() {
        match "\x07\x08\x0c\n\r\t\x0b\\\"".find(one) {
            Some(place) => out.extend(['\\', char::from(b"abfnrtv\\\""[place])]),
            None => out.push(one),
        }
    }
    out + "\""
}

/// Goes through a text with clauses such as `%.2f`. `clause` gets the number, letter and precision of each, and says what
/// takes its place. Returns the text, and how many clauses there were.
fn fill(
    mut text: &str,
    values: usize,
    mut clause: impl FnMut(usize, char, usize) -> Result<String, Fault>,
) -> Result<(String, usize), Fault> {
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
            rest = after.trim_start_matches(|one: char| one.is_ascii_digit());
            let digits = after[..after.len() - rest.len()]
                .parse()
                .ok()
                .filter(|digits| *digits <= MOST_DIGITS);
            precision =
                digits.ok_or("could not parse formatting clause: error while parsing precision")?;
        }
        let letter = rest.chars().next().ok_or("unexpected end of string")?;
        if !"sdfebxXo".contains(letter) {
            return Err(format!(
                "could not parse formatting clause: unrecognized formatting clause \"{letter}\""
            )
            .into());
        }
        out += &clause(number, letter, precision)?;
        (text, number) = (&rest[1..], number + 1);
    }
    Ok((out + text, number))
}

/// Checks that a clause takes values of a type.
fn check_type(letter: char, name: &str) -> Result<(), Fault> {
    let (takes, rule) = match letter {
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
    if takes.split(' ').any(|one| one == name) {
        Ok(())
    } else {
        Err(format!("error during formatting: {rule}, was given {name}").into())
    }
}

/// Checks a call whose text and list are literals.
pub(in crate::cel) fn check(call: &Expr) -> Result<(), Issue> {
    fn check_value(letter: char, value: &Expr, at: &mut usize) -> Result<(), Fault> {
        let name = match &value.of {
            Type::Dyn => return Ok(()),
            Type::Object(_) => "object",
            Type::Plain("null") => "null_type",
            Type::Plain("duration") => "google.protobuf.Duration",
            Type::Plain("timestamp") => "google.protobuf.Timestamp",
            other => other.parts().0,
        };
        check_type(letter, name).inspect_err(|_| *at = value.at)?;
        let mut inside = value
            .parts
            .iter()
            .filter(|_| matches!(value.node, Node::List(_) | Node::Map(_)));
        inside.try_for_each(|part| check_value(letter, part, at))
    }
    let (
        Some(text),
        Expr {
            node: Node::List(_),
            parts: values,
            ..
        },
    ) = (call.parts[0].text(), &call.parts[1])
    else {
        return Ok(());
    };
    let mut at = call.at;
    match fill(text, values.len(), |number, letter, _| {
        check_value(letter, &values[number], &mut at).map(|()| String::new())
    }) {
        Ok((_, used)) if used == values.len() => Ok(()),
        Ok((_, used)) => Err(Issue(
            at,
            format!(
                "too many arguments supplied to string.format (expected {used}, got {})",
                values.len()
            ),
        )),
        Err(fault) => Err(Issue(at, fault.to_string())),
    }
}

pub(super) fn format<'a>(meter: &Meter<'a>, text: &str, values: Items<'a>) -> Outcome<'a> {
    let (text, _) = fill(text, values.len(), |number, letter, precision| {
        let value = values.get(meter, number)?;
        meter.reserve(512 + precision + 2 * value.bytes())?;
        check_type(letter, value.type_name())?;
        let whole = |sign: &str, number: u64| match letter {
            'b' => format!("{sign}{number:b}"),
            'o' => format!("{sign}{number:o}"),
            _ => format!("{sign}{number:x}"),
        };
        let hex = |bytes: &[u8]| {
            meter
                .work(4 * bytes.len())
                .map(|()| bytes.iter().map(|byte| format!("{byte:02x}")).collect())
        };
        let text = match (letter, value) {
            (_, List(_) | Map(_)) => inside(meter, value)?,
            ('s' | 'd', _) => value.shown(),
            (_, Double(number)) => real(letter, precision, number),
            ('f' | 'e', Text(text @ ("NaN" | "Infinity" | "-Infinity"))) => text.replace("Infinity", "∞"),
            (_, Bool(value)) => whole("", value.into()),
            (_, Int(number)) => whole(if number < 0 { "-" } else { "" }, number.unsigned_abs()),
            (_, Uint(number)) => whole("", number),
            (_, Bytes(bytes)) => hex(bytes)?,
            ('x' | 'X', Text(text)) => hex(text.as_bytes())?,
            ('f', _) => return Err("error during formatting: fixed-point clause can only be used on doubles, was given string".into()),
            _ => return Err("error during formatting: scientific clause can only be used on doubles, was given string".into()),
        };
        Ok(match letter {
            'X' => text.to_uppercase(),
            // Upstream takes the precision for the width.
            'e' => format!("{text:>precision$}"),
            _ => text,
        })
    })?;
    meter.text(text)
}

/// A number as it is written in the United States: `1,234.50`, or `1.234500×10⁰³`.
fn real(letter: char, precision: usize, number: f64) -> String {
    if !number.is_finite() {
        return number.to_string().replace("inf", "∞");
    }
    let (sign, number) = (if number < 0.0 { "-" } else { "" }, number.abs());
    if letter == 'e' {
        let text = format!("{number:.6e}");
        let (digits, exponent) = text.split_once('e').unwrap_or_default();
        let raised = |digit: char| "⁰¹²³⁴⁵⁶⁷⁸⁹".chars().nth(digit.to_digit(10)? as usize);
        let power: String = format!("{:0>2}", exponent.trim_start_matches('-'))
            .chars()
            .filter_map(raised)
            .collect();
        return format!(
            "{sign}{digits}×10{}{power}",
            if exponent.starts_with('-') { "⁻" } else { "" }
        );
    }
    let mut text = format!("{number:.precision$}");
    for place in (1..text.find('.').unwrap_or(text.len()))
        .rev()
        .skip(2)
        .step_by(3)
    {
        text.insert(place, ',');
    }
    format!("{sign}{text}")
}

/// A list, a map, or a value in one.
fn inside<'a>(meter: &Meter<'a>, value: Val<'a>) -> Result<String, Fault> {
    meter.reserve(128 + 2 * value.bytes())?;
    meter.deeper(|| {
        Ok(match value {
            List(list) => format!(
                "[{}]",
                list.items(meter)
                    .map(|item| inside(meter, item?))
                    .collect::<Result<Vec<_>, _>>()?
                    .join(", ")
            ),
            Map(map) => {
                let entry = |(key, value)| Ok([inside(meter, key)?, inside(meter, value)?]);
                let mut entries = map
                    .entries(meter)?
                    .into_iter()
                    .map(entry)
                    .collect::<Result<Vec<_>, Fault>>()?;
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
            Text(_) | Double(_) => quoted(&value.shown()),
            Bytes(_) => format!("b{}", quoted(&value.shown())),
            Time(_) => format!("timestamp(\"{}\")", value.shown()),
            Duration(_) => format!("duration(\"{}\")", value.shown()),
            _ if check_type('s', value.type_name()).is_ok() => value.shown(),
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
