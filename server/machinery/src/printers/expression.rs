//! Column expressions: paths, or a function applied to paths.

use std::cell::OnceCell;

use super::accessors::{as_int, as_str, is_empty};
use super::functions;
use super::jsonpath::Path;
use crate::json::Value;

/// Computes a cell from an object.
#[derive(Clone, Debug)]
pub(super) enum Expression {
    Paths(Vec<Path>),
    Call(Function, Vec<Argument>),
}

/// One of the functions in [`functions`].
pub(super) type Function = fn(&Call<'_>) -> Option<Value>;

/// An argument of a function.
#[derive(Clone, Debug)]
pub(super) enum Argument {
    /// Alternative paths. The first one that yields a value wins.
    Paths(Vec<Path>),
    /// A bare keyword that the function interprets.
    Keyword(Box<str>),
}

/// The inputs for evaluating a cell.
pub(super) struct Context<'a> {
    pub(super) object: &'a Value,
    /// The current time in Unix seconds.
    pub(super) now: i64,
    pub(super) list: &'a List<'a>,
}

/// The list that contains the object; empty for a single object.
pub(super) struct List<'a> {
    pub(super) objects: &'a [Value],
    /// The name of the default storage class, computed once for all rows.
    pub(super) default_class: OnceCell<Option<String>>,
}

/// A function call for one cell.
pub(super) struct Call<'a> {
    pub(super) context: &'a Context<'a>,
    arguments: &'a [Argument],
}

impl Expression {
    /// Parses an expression from `columns.yaml`.
    pub(super) fn parse(source: &str) -> Result<Self, String> {
        let source = source.trim();
        if source.starts_with(['.', '[', '$']) {
            return match parse_paths(source)? {
                (paths, "") => Ok(Self::Paths(paths)),
                (_, rest) => Err(format!("unexpected {rest:?} after the path")),
            };
        }
        let inner = source.strip_suffix(')');
        let Some((name, mut rest)) = inner.and_then(|inner| inner.split_once('(')) else {
            return Err(format!("{source:?} is neither a path nor a function"));
        };
        let function =
            functions::lookup(name).ok_or_else(|| format!("unknown function {name:?}"))?;
        let mut arguments = Vec::new();
        while !rest.is_empty() {
            let (argument, after) = parse_argument(rest)?;
            arguments.push(argument);
            rest = match after.strip_prefix(',') {
                Some(after) => after.trim_start(),
                None if after.is_empty() => after,
                None => return Err(format!("unexpected {after:?} after an argument")),
            };
        }
        Ok(Self::Call(function, arguments))
    }

    /// Evaluates the expression. Returns `None` if the result is missing or empty.
    pub(super) fn evaluate(&self, context: &Context<'_>) -> Option<Value> {
        match self {
            Self::Paths(paths) => first_match(paths, context.object).cloned(),
            Self::Call(function, arguments) => function(&Call { context, arguments }),
        }
        .filter(|value| !is_empty(value))
    }
}

fn parse_argument(source: &str) -> Result<(Argument, &str), String> {
    if source.starts_with(['.', '[', '$']) {
        let (paths, rest) = parse_paths(source)?;
        return Ok((Argument::Paths(paths), rest));
    }
    let (keyword, rest) = source.split_at(source.find(',').unwrap_or(source.len()));
    Ok((Argument::Keyword(keyword.trim().into()), rest))
}

/// Parses paths separated by `|`.
fn parse_paths(mut source: &str) -> Result<(Vec<Path>, &str), String> {
    let mut paths = Vec::new();
    loop {
        let (path, rest) = Path::parse_prefix(source)?;
        paths.push(path);
        match rest.trim_start().strip_prefix('|') {
            Some(after) => source = after.trim_start(),
            None => return Ok((paths, rest.trim_start())),
        }
    }
}

fn first_match<'a>(paths: &[Path], object: &'a Value) -> Option<&'a Value> {
    paths
        .iter()
        .filter_map(|path| path.first(object))
        .find(|value| !is_empty(value))
}

impl<'a> Call<'a> {
    /// The object being printed.
    pub(super) fn object(&self) -> &'a Value {
        self.context.object
    }

    /// Returns the value of an argument, if it has one.
    pub(super) fn value(&self, index: usize) -> Option<&'a Value> {
        match self.arguments.get(index)? {
            Argument::Paths(paths) => first_match(paths, self.context.object),
            Argument::Keyword(_) => None,
        }
    }

    /// Returns the value of an argument, or `null`.
    pub(super) fn arg(&self, index: usize) -> &'a Value {
        self.value(index).unwrap_or(&Value::Null)
    }

    /// Returns an argument as a string, or an empty string.
    pub(super) fn str_arg(&self, index: usize) -> &'a str {
        self.value(index).map(as_str).unwrap_or_default()
    }

    /// Returns an argument as an integer, or 0.
    pub(super) fn int_arg(&self, index: usize) -> i64 {
        self.value(index).map(as_int).unwrap_or_default()
    }

    /// Returns the values of all arguments in order. Each argument contributes the matches of its first non-empty path.
    pub(super) fn values(&self) -> Vec<&'a Value> {
        let paths = self.arguments.iter().filter_map(|argument| match argument {
            Argument::Paths(paths) => Some(paths),
            Argument::Keyword(_) => None,
        });
        paths
            .filter_map(|paths| {
                let all = paths.iter().map(|path| path.all(self.context.object));
                all.map(|mut values| {
                    values.retain(|value| !is_empty(value));
                    values
                })
                .find(|values| !values.is_empty())
            })
            .flatten()
            .collect()
    }

    /// Returns the keyword arguments.
    pub(super) fn keywords(&self) -> impl Iterator<Item = &'a str> {
        self.arguments.iter().filter_map(|argument| match argument {
            Argument::Keyword(keyword) => Some(keyword.as_ref()),
            Argument::Paths(_) => None,
        })
    }
}
