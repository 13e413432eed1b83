//! Functions of text, and regular expressions. Places in a text count characters, not bytes.

use regex::Regex;

use super::Price::{
    Contains, Find, Join, Matches, Quote, Read, Replace, Rewrite, Split, StartsWith, Traverse, Unit,
};
use super::Val::{Bool, Int, List, Text};
use super::{Fault, Function, Meter, Outcome, Val, format};
use crate::apiextensions::Pattern;
use crate::apiextensions::crd::pattern;
use crate::cel::value::List as Items;

const SEARCH: &str = ".(string,string)int .(string,string,int)int";

pub(super) static ALL: &[Function] = &[
    function!("contains", ".(string,string)bool", Contains, |_| [Text(text), Text(part)] => Ok(Bool(text.contains(part)))),
    function!("startsWith", ".(string,string)bool", StartsWith, |_| [Text(text), Text(part)] => Ok(Bool(text.starts_with(part)))),
    function!("endsWith", ".(string,string)bool", StartsWith, |_| [Text(text), Text(part)] => Ok(Bool(text.ends_with(part)))),
    function!("charAt", ".(string,int)string", Unit, |_| [Text(text), Int(index)] => {
        let rest = &text[place(text, index)?..];
        Ok(Text(&rest[..rest.chars().next().map_or(0, char::len_utf8)]))
    }),
    function!("indexOf", SEARCH, Traverse, |_|
    [Text(text), Text(part)] => Ok(index(text, text.find(part))),
    [Text(text), Text(part), Int(from)] => {
        let from = place_or_end(text, from)?;
        Ok(index(text, text[from..].find(part).map(|found| from + found)))
    }),
    function!("lastIndexOf", SEARCH, Traverse, |_|
    [Text(text), Text(part)] => Ok(index(text, text.rfind(part))),
    [Text(text), Text(part), Int(last)] => {
        let last = place_or_end(text, last)?;
        let head = (last..=last + part.len()).rev().find_map(|end| text.get(..end)).unwrap_or_default();
        Ok(index(text, head.rfind(part).filter(|_| last < text.len() || part.is_empty())))
    }),
    function!("lowerAscii", ".(string)string", Rewrite, |meter| [Text(text)] => meter.text(text.to_ascii_lowercase())),
    function!("upperAscii", ".(string)string", Rewrite, |meter| [Text(text)] => meter.text(text.to_ascii_uppercase())),
    function!("trim", ".(string)string", Rewrite, |_| [Text(text)] => Ok(Text(text.trim()))),
    function!("substring", ".(string,int)string .(string,int,int)string", Rewrite, |_|
        [Text(text), Int(start)] => Ok(Text(&text[place(text, start)?..])),
        [Text(_), Int(start), Int(end)] if start > end => Err(format!("invalid substring range. start: {start}, end: {end}").into()),
        [Text(text), Int(start), Int(end)] => Ok(Text(&text[place(text, start)?..place(text, end)?]))),
    function!("replace", ".(string,string,string)string .(string,string,string,int)string", Replace, |meter|
    [Text(text), Text(old), Text(new), ref most @ ..] => {
        let count = text.matches(old).take(limit(most)?).count();
        meter.reserve(count.saturating_mul(new.len()))?;
        meter.text(text.replacen(old, new, count))
    }),
    function!("split", ".(string,string)list(string) .(string,string,int)list(string)", Split, |meter|
        [Text(text), Text(""), ref most @ ..] => {
            let parts = text.splitn(limit(most)?.saturating_add(1), "").skip(1);
            meter.list(parts.filter(|part| !part.is_empty()).map(|part| Ok(Text(part))))
        },
        [Text(text), Text(between), ref most @ ..] => meter.list(text.splitn(limit(most)?, between).map(|part| Ok(Text(part))))),
    function!("join", ".(list(string))string .(list(string),string)string", Join, |meter|
        [List(list)] => join(meter, list, ""),
        [List(list), Text(between)] => join(meter, list, between)),
    function!("strings.quote", "(string)string", Quote, |meter| [Text(text)] => meter.text(format::quoted(text))),
    function!("format", ".(string,list(dyn))string", Read(1), |meter| [Text(text), List(values)] => format::format(meter, text, values)),
    function!("matches", "(string,string)bool .(string,string)bool", Matches, |meter|
        [Text(text), pattern] => search(meter, text, pattern, "", |regex| Ok(Bool(regex.is_match(text))))),
    function!("find", ".(string,string)string", Find, |meter| [Text(text), pattern] => {
        search(meter, text, pattern, "Illegal regex: ", |regex| Ok(Text(regex.find(text).map_or("", |found| found.as_str()))))
    }),
    function!("findAll", ".(string,string)list(string) .(string,string,int)list(string)", Find, |meter| [Text(text), pattern, ref most @ ..] => {
        // The search for each match may read the whole rest.
        let each = |found| meter.work(text.len() / 16).map(|()| Text(regex::Match::as_str(&found)));
        search(meter, text, pattern, "Illegal regex: ", |regex| meter.list(regex.find_iter(text).take(limit(most)?).map(each)))
    }),
];

/// The byte at which a character begins, or the end of the text.
fn place(text: &str, index: i64) -> Result<usize, Fault> {
    let mut rest = text.chars();
    match usize::try_from(index) {
        Ok(index) if index == 0 || rest.nth(index - 1).is_some() => {
            Ok(text.len() - rest.as_str().len())
        }
        _ => Err(format!("index out of range: {index}").into()),
    }
}

fn place_or_end(text: &str, index: i64) -> Result<usize, Fault> {
    place(text, index).or_else(|fault| {
        if index < 0 {
            Err(fault)
        } else {
            Ok(text.len())
        }
    })
}

fn index<'a>(text: &str, byte: Option<usize>) -> Val<'a> {
    byte.map_or(Int(-1), |byte| Val::count(text[..byte].chars().count()))
}

/// A last argument that says how many. If it is missing or negative, there is no limit.
fn limit(rest: &[Val<'_>]) -> Result<usize, Fault> {
    match rest {
        [] => Ok(usize::MAX),
        [Int(most)] => Ok(usize::try_from(*most).unwrap_or(usize::MAX)),
        _ => Err(Fault::NoOverload),
    }
}

fn join<'a>(meter: &Meter<'a>, list: Items<'a>, between: &str) -> Outcome<'a> {
    let text = |item: Outcome<'a>| match item? {
        Text(text) => meter.reserve(text.len() + between.len()).map(|()| text),
        _ => Err(Fault::NoOverload),
    };
    meter.text(
        list.items(meter)
            .map(text)
            .collect::<Result<Vec<_>, _>>()?
            .join(between),
    )
}

/// Uses a regular expression on a text. `blame` begins the error if it is none.
fn search<'a>(
    meter: &Meter<'a>,
    text: &str,
    pattern: Val<'a>,
    blame: &str,
    look: impl FnOnce(&Regex) -> Outcome<'a>,
) -> Outcome<'a> {
    let size = |pattern: &Pattern| usize::try_from(pattern.size).unwrap_or(usize::MAX);
    let read;
    let pattern = match pattern {
        Val::Pattern(pattern) => pattern,
        Text(written) => {
            meter.work(2000 + 500 * written.len())?;
            if let Some(why) = pattern::fault(written) {
                return Err(format!("{blame}{why}").into());
            }
            read = Pattern::read(written).ok_or(Fault::TooExpensive)?;
            meter.work(100 * size(&read))?;
            &read
        }
        _ => return Err(Fault::NoOverload),
    };
    meter.work(text.len().saturating_mul(size(pattern)) / 8)?;
    look(pattern.regex().ok_or(Fault::TooExpensive)?)
}
