//! Validates literals at compile time: timestamps, durations, regexes, format strings, and homogeneous lists and maps.

use super::ast::{Expr, Issue, Literal, Node};
use super::checker::mismatch;
use super::library::{format, time};
use crate::regexp;

pub(super) fn check(expr: &Expr) -> Result<(), Vec<Issue>> {
    let mut issues = Vec::new();
    visit(expr, false, &mut issues);
    if issues.is_empty() {
        Ok(())
    } else {
        Err(issues)
    }
}

fn visit(expr: &Expr, allows_mixed: bool, issues: &mut Vec<Issue>) {
    let name = expr.function();
    for child in &expr.children {
        visit(child, allows_mixed || name == "format", issues);
    }
    let children = expr.children.iter();
    match &expr.node {
        Node::List(optional) if !allows_mixed => {
            issues.extend(type_mismatches(children.zip(optional)).take(1))
        }
        Node::Map(optional) if !allows_mixed => {
            issues.extend(type_mismatches(
                children.clone().step_by(2).map(|key| (key, &false)),
            ));
            issues.extend(type_mismatches(children.skip(1).step_by(2).zip(optional)));
        }
        Node::Call { .. } if name == "format" => issues.extend(format::check(expr).err()),
        Node::Call { has_target, .. } => {
            let Some(argument) = expr.children.get(usize::from(*has_target)) else {
                return;
            };
            let is_invalid = match (name, argument.literal()) {
                ("duration", Some(Literal::Str(text))) => {
                    crate::strfmt::parse_go_duration(text).is_none()
                }
                ("timestamp", Some(Literal::Str(text))) => time::Time::from_rfc3339(text).is_err(),
                ("timestamp", Some(Literal::Int(seconds))) => {
                    time::Time::from_seconds(*seconds).is_err()
                }
                ("matches", Some(Literal::Str(text))) => regexp::syntax_error(text).is_some(),
                _ => false,
            };
            issues.extend(
                is_invalid.then(|| Issue(argument.offset, format!("invalid {name} argument"))),
            );
        }
        _ => {}
    }
}

/// Returns an error for each element whose type differs from the first.
fn type_mismatches<'e>(
    children: impl Iterator<Item = (&'e Expr, &'e bool)>,
) -> impl Iterator<Item = Issue> {
    let mut first = None;
    children.filter_map(move |(child, is_optional)| {
        let actual = child
            .ty
            .optional_inner()
            .filter(|_| *is_optional)
            .unwrap_or(&child.ty);
        let first = *first.get_or_insert(actual);
        (first != actual).then(|| mismatch(child.offset, first, actual))
    })
}
