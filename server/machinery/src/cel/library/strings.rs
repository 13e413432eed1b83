//! The string and regex libraries. String indices count characters, not bytes.

use regex::Regex;

use super::CostModel::{
    Contains, Find, Join, Matches, Quote, Replace, Rewrite, Scan, Split, StartsWith, Traverse, Unit,
};
use super::Val::{Bool, Int, List, Str};
use super::{EvalError, EvalResult, Function, Meter, Val, format};
use crate::cel::value::List as Items;
use crate::regexp;
use crate::regexp::Pattern;

const SEARCH: &str = ".(string,string)int .(string,string,int)int";

pub(super) static ALL: &[Function] = &[
    function!("contains", ".(string,string)bool", Contains, |_| [Str(text), Str(part)] => Ok(Bool(text.contains(part)))),
    function!("startsWith", ".(string,string)bool", StartsWith, |_| [Str(text), Str(part)] => Ok(Bool(text.starts_with(part)))),
    function!("endsWith", ".(string,string)bool", StartsWith, |_| [Str(text), Str(part)] => Ok(Bool(text.ends_with(part)))),
    function!("charAt", ".(string,int)string", Unit, |_| [Str(text), Int(index)] => {
        let rest = &text[byte_offset(text, index)?..];
        Ok(Str(&rest[..rest.chars().next().map_or(0, char::len_utf8)]))
    }),
    function!("indexOf", SEARCH, Traverse, |_|
    [Str(text), Str(part)] => Ok(index(text, text.find(part))),
    [Str(text), Str(part), Int(from)] => {
        let from = byte_offset_or_end(text, from)?;
        Ok(index(text, text[from..].find(part).map(|found| from + found)))
    }),
    function!("lastIndexOf", SEARCH, Traverse, |_|
    [Str(text), Str(part)] => Ok(index(text, text.rfind(part))),
    [Str(text), Str(part), Int(last)] => {
        let last = byte_offset_or_end(text, last)?;
        let head = (last..=last + part.len()).rev().find_map(|end| text.get(..end)).unwrap_or_default();
        Ok(index(text, head.rfind(part).filter(|_| last < text.len() || part.is_empty())))
    }),
    function!("lowerAscii", ".(string)string", Rewrite, |meter| [Str(text)] => meter.string(text.to_ascii_lowercase())),
    function!("upperAscii", ".(string)string", Rewrite, |meter| [Str(text)] => meter.string(text.to_ascii_uppercase())),
    function!("trim", ".(string)string", Rewrite, |_| [Str(text)] => Ok(Str(text.trim()))),
    function!("substring", ".(string,int)string .(string,int,int)string", Rewrite, |_|
        [Str(text), Int(start)] => Ok(Str(&text[byte_offset(text, start)?..])),
        [Str(_), Int(start), Int(end)] if start > end => Err(format!("invalid substring range. start: {start}, end: {end}").into()),
        [Str(text), Int(start), Int(end)] => Ok(Str(&text[byte_offset(text, start)?..byte_offset(text, end)?]))),
    function!("replace", ".(string,string,string)string .(string,string,string,int)string", Replace, |meter|
    [Str(text), Str(old), Str(new), ref max @ ..] => {
        let count = text.matches(old).take(limit(max)?).count();
        meter.reserve(count.saturating_mul(new.len()))?;
        meter.string(text.replacen(old, new, count))
    }),
    function!("split", ".(string,string)list(string) .(string,string,int)list(string)", Split, |meter|
        [Str(text), Str(""), ref max @ ..] => {
            let parts = text.splitn(limit(max)?.saturating_add(1), "").skip(1);
            meter.list(parts.filter(|part| !part.is_empty()).map(|part| Ok(Str(part))))
        },
        [Str(text), Str(separator), ref max @ ..] => meter.list(text.splitn(limit(max)?, separator).map(|part| Ok(Str(part))))),
    function!("join", ".(list(string))string .(list(string),string)string", Join, |meter|
        [List(list)] => join(meter, list, ""),
        [List(list), Str(separator)] => join(meter, list, separator)),
    function!("strings.quote", "(string)string", Quote, |meter| [Str(text)] => meter.string(format::quoted(text))),
    function!("format", ".(string,list(dyn))string", Scan(1), |meter| [Str(text), List(values)] => format::format(meter, text, values)),
    function!("matches", "(string,string)bool .(string,string)bool", Matches, |meter|
        [Str(text), pattern] => search(meter, text, pattern, "", |regex| Ok(Bool(regex.is_match(text))))),
    function!("find", ".(string,string)string", Find, |meter| [Str(text), pattern] => {
        search(meter, text, pattern, "Illegal regex: ", |regex| Ok(Str(regex.find(text).map_or("", |found| found.as_str()))))
    }),
    function!("findAll", ".(string,string)list(string) .(string,string,int)list(string)", Find, |meter| [Str(text), pattern, ref max @ ..] => {
        // Finding each match may scan the entire remaining input.
        let each = |found| meter.charge(text.len() / 16).map(|()| Str(regex::Match::as_str(&found)));
        search(meter, text, pattern, "Illegal regex: ", |regex| meter.list(regex.find_iter(text).take(limit(max)?).map(each)))
    }),
];

/// Converts a character index to a byte offset. The index may point to the end of the string.
fn byte_offset(text: &str, index: i64) -> Result<usize, EvalError> {
    let mut rest = text.chars();
    match usize::try_from(index) {
        Ok(index) if index == 0 || rest.nth(index - 1).is_some() => {
            Ok(text.len() - rest.as_str().len())
        }
        _ => Err(format!("index out of range: {index}").into()),
    }
}

fn byte_offset_or_end(text: &str, index: i64) -> Result<usize, EvalError> {
    byte_offset(text, index).or_else(|error| {
        if index < 0 {
            Err(error)
        } else {
            Ok(text.len())
        }
    })
}

fn index<'a>(text: &str, byte: Option<usize>) -> Val<'a> {
    byte.map_or(Int(-1), |byte| Val::count(text[..byte].chars().count()))
}

/// Reads an optional trailing limit argument. Absent or negative means unlimited.
fn limit(rest: &[Val<'_>]) -> Result<usize, EvalError> {
    match rest {
        [] => Ok(usize::MAX),
        [Int(max)] => Ok(usize::try_from(*max).unwrap_or(usize::MAX)),
        _ => Err(EvalError::NoOverload),
    }
}

fn join<'a>(meter: &Meter<'a>, list: Items<'a>, separator: &str) -> EvalResult<'a> {
    let text = |item: EvalResult<'a>| match item? {
        Str(text) => meter.reserve(text.len() + separator.len()).map(|()| text),
        _ => Err(EvalError::NoOverload),
    };
    meter.string(
        list.items(meter)
            .map(text)
            .collect::<Result<Vec<_>, _>>()?
            .join(separator),
    )
}

/// Applies a regular expression to a string. `error_prefix` starts the error message if the pattern is invalid.
fn search<'a>(
    meter: &Meter<'a>,
    text: &str,
    pattern: Val<'a>,
    error_prefix: &str,
    apply: impl FnOnce(&Regex) -> EvalResult<'a>,
) -> EvalResult<'a> {
    let size = |pattern: &Pattern| usize::try_from(pattern.size).unwrap_or(usize::MAX);
    let read;
    let pattern = match pattern {
        Val::Pattern(pattern) => pattern,
        Str(source) => {
            meter.charge(2000 + 500 * source.len())?;
            if let Some(message) = regexp::syntax_error(source) {
                return Err(format!("{error_prefix}{message}").into());
            }
            read = Pattern::parse(source).ok_or(EvalError::CostLimitExceeded)?;
            meter.charge(100 * size(&read))?;
            &read
        }
        _ => return Err(EvalError::NoOverload),
    };
    meter.charge(text.len().saturating_mul(size(pattern)) / 8)?;
    apply(pattern.regex().ok_or(EvalError::CostLimitExceeded)?)
}
