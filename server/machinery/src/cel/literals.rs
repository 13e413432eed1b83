//! Finds literals that cannot work: times, patterns, texts for `format`, and lists or maps of mixed types.

use super::ast::{Expr, Issue, Literal, Node};
use super::checker::mismatch;
use super::library::{format, time};
use crate::apiextensions::crd::pattern;

pub(super) fn check(tree: &Expr) -> Result<(), Vec<Issue>> {
    let mut issues = Vec::new();
    visit(tree, false, &mut issues);
    if issues.is_empty() {
        Ok(())
    } else {
        Err(issues)
    }
}

fn visit(tree: &Expr, may_mix: bool, issues: &mut Vec<Issue>) {
    let name = tree.function();
    for part in &tree.parts {
        visit(part, may_mix || name == "format", issues);
    }
    let parts = tree.parts.iter();
    match &tree.node {
        Node::List(optional) if !may_mix => issues.extend(mixed(parts.zip(optional)).take(1)),
        Node::Map(optional) if !may_mix => {
            issues.extend(mixed(parts.clone().step_by(2).map(|key| (key, &false))));
            issues.extend(mixed(parts.skip(1).step_by(2).zip(optional)));
        }
        Node::Call { .. } if name == "format" => issues.extend(format::check(tree).err()),
        Node::Call { has_target, .. } => {
            let Some(argument) = tree.parts.get(usize::from(*has_target)) else {
                return;
            };
            let is_wrong = match (name, argument.literal()) {
                ("duration", Some(Literal::Text(text))) => time::duration(text).is_none(),
                ("timestamp", Some(Literal::Text(text))) => time::Time::read(text).is_err(),
                ("timestamp", Some(Literal::Int(seconds))) => time::Time::at(*seconds).is_err(),
                ("matches", Some(Literal::Text(text))) => pattern::fault(text).is_some(),
                _ => false,
            };
            issues.extend(is_wrong.then(|| Issue(argument.at, format!("invalid {name} argument"))));
        }
        _ => {}
    }
}

/// The parts that have another type than the first.
fn mixed<'e>(parts: impl Iterator<Item = (&'e Expr, &'e bool)>) -> impl Iterator<Item = Issue> {
    let mut first = None;
    parts.filter_map(move |(part, is_optional)| {
        let own = part
            .of
            .inside_optional()
            .filter(|_| *is_optional)
            .unwrap_or(&part.of);
        let first = *first.get_or_insert(own);
        (first != own).then(|| mismatch(part.at, first, own))
    })
}
