//! Upstream's cost formulas for functions: the worst-case estimate from schema size limits, and the actual cost at
//! runtime.

use super::ast::{Expr, Literal};
use super::estimate::{Estimate, Size};
use super::interpreter::{EvalError, Meter};
use super::value::Val;

/// The base costs of creating a list, a map and a struct.
pub(super) const LIST_CREATE_COST: u64 = 10;
pub(super) const MAP_CREATE_COST: u64 = 30;
pub(super) const STRUCT_CREATE_COST: u64 = 40;

/// The cost of an authorization check. It limits an expression to two of them.
const AUTHORIZE_COST: u64 = 350_000;

/// A cost formula. Most are named after a function that uses it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CostModel {
    Unit,
    Authorize,
    Index,
    Equals,
    Compare,
    Concat,
    Append,
    In,
    StringToBytes,
    BytesToString,
    Quote,
    StartsWith,
    Contains,
    Matches,
    Find,
    /// Scans its first argument this many times.
    Scan(u8),
    /// Scans its first argument and produces a result of the same size.
    Rewrite,
    Replace,
    Split,
    Join,
    /// Traverses its first argument recursively.
    Traverse,
    Validate,
    /// `containsIP` or `containsCIDR`.
    Network {
        has_cidr: bool,
        has_string: bool,
    },
    /// Compares every pair of elements of two lists this many times.
    Sets(u8),
    Slice,
    Range,
    Reverse,
    Flatten,
    Sort {
        has_string: bool,
    },
}

/// Multiplies and rounds up. Uses floating point to reproduce upstream's rounding: 30 * 0.1 is 3, but 10 * (3 * 0.1)
/// may not be.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn scaled(size: u64, factor: f64) -> u64 {
    (size as f64 * factor).ceil() as u64
}

fn scan_cost(size: u64) -> u64 {
    scaled(size, 0.1)
}

fn regex_cost(text: u64, pattern: u64) -> u64 {
    scan_cost(text.saturating_add(1)).saturating_mul(scaled(pattern, 0.25))
}

impl CostModel {
    /// Returns whether the formula also applies when the checker cannot narrow a call down to one overload.
    pub(super) fn applies_to_all_overloads(self) -> bool {
        matches!(
            self,
            Self::Authorize | Self::Traverse | Self::Network { .. }
        )
    }

    /// Evaluates the formulas that depend only on argument sizes. They are the same for estimated and actual cost.
    fn cost_from_sizes(self, size: impl Fn(usize) -> u64) -> u64 {
        match self {
            Self::Authorize => AUTHORIZE_COST,
            Self::Equals | Self::Compare => scan_cost(size(0).min(size(1))),
            Self::Concat => scan_cost(size(0).saturating_add(size(1))),
            Self::In => scaled(size(1), 1.0),
            Self::StringToBytes
            | Self::BytesToString
            | Self::Quote
            | Self::Rewrite
            | Self::Traverse => scan_cost(size(0)),
            Self::Scan(times) => scaled(size(0), 0.1 * f64::from(times)),
            Self::Replace | Self::Split => scaled(size(0), 0.2),
            Self::StartsWith => scan_cost(size(1)),
            Self::Contains => scan_cost(size(0)).saturating_mul(scan_cost(size(1))),
            Self::Matches | Self::Find => regex_cost(size(0), size(1)),
            Self::Sets(times) => {
                scaled(size(0).saturating_mul(size(1)), times.into()).saturating_add(1)
            }
            Self::Network {
                has_cidr,
                has_string,
            } => {
                let masking = if has_cidr { scan_cost(size(0)) + 1 } else { 0 };
                scan_cost(2 * size(0)) + masking + if has_string { scan_cost(size(1)) } else { 0 }
            }
            _ => 1,
        }
    }

    /// Returns the worst-case cost of a call and the size of its result.
    pub(super) fn estimate(
        self,
        estimates: &[Estimate<'_>],
        children: &[Expr],
    ) -> (u64, Option<Size>) {
        let size = |index: usize| estimates.get(index).map_or(Size::up_to(0), Estimate::size);
        let int_arg = |index: usize| match children.get(index)?.literal()? {
            Literal::Int(value) => Some(*value),
            _ => None,
        };
        let count =
            |index, default| int_arg(index).map_or(default, |value| value.max(0).unsigned_abs());
        let list_cost = |size: Size, factor| {
            (
                scaled(size.max, factor).saturating_add(1 + LIST_CREATE_COST),
                Some(size),
            )
        };
        let (target, item_type) = (
            size(0),
            children
                .first()
                .and_then(|list| list.ty.decompose().1.first()),
        );
        let result = match self {
            Self::Equals if children[0].ty == children[1].ty => {
                match children[0].ty.decompose().0 {
                    "net.IP" | "net.CIDR" | "kubernetes.Quantity" | "kubernetes.Semver" => {
                        return (1, None);
                    }
                    "kubernetes.NamedFormat" => return (scan_cost(64), None),
                    "kubernetes.URL" => {
                        return (
                            scan_cost(estimates[1].size.map_or(1, |size| size.max)),
                            None,
                        );
                    }
                    _ => None,
                }
            }
            Self::Traverse if item_type.is_some() => {
                let is_string =
                    item_type.is_some_and(|ty| matches!(ty.decompose().0, "string" | "bytes"));
                return (
                    target.max.saturating_mul(
                        1 + if is_string {
                            scan_cost(estimates[0].item_size().max)
                        } else {
                            0
                        },
                    ),
                    None,
                );
            }
            Self::Join => {
                let items = item_type.map_or(Size::up_to(0), |_| {
                    target.with(estimates[0].item_size(), u64::saturating_mul)
                });
                let separators = target
                    .with(Size::exactly(1), u64::saturating_sub)
                    .with(size(1), u64::saturating_mul);
                let total = items.with(separators, u64::saturating_add);
                return (scan_cost(total.max), Some(total));
            }
            Self::Validate => return (scaled(scan_cost(size(1).max), 32.0), None),
            Self::Network { .. } => {
                return (
                    self.cost_from_sizes(|index| if index == 0 { 16 } else { size(1).max }),
                    None,
                );
            }
            Self::Slice => {
                return list_cost(
                    Size::exactly(count(2, target.max).wrapping_sub(count(1, 0))),
                    1.0,
                );
            }
            Self::Range => return list_cost(Size::exactly(count(0, u64::MAX)), 1.0),
            Self::Flatten if children.len() == 2 => {
                return list_cost(target, count(1, u64::MAX) as f64);
            }
            Self::Reverse | Self::Flatten => return list_cost(target, 1.0),
            Self::Sort { has_string } => {
                let keys = size(estimates.len() - 1);
                return list_cost(
                    keys.with(keys, u64::saturating_mul),
                    if has_string { 2.1 } else { 2.0 },
                );
            }
            Self::Concat | Self::Append => Some(target.with(size(1), u64::saturating_add)),
            Self::StringToBytes => Some(Size {
                max: target.max.wrapping_mul(4),
                ..target
            }),
            Self::BytesToString => Some(Size {
                min: target.min / 4,
                ..target
            }),
            Self::Quote => Some(Size {
                min: target.min.wrapping_add(2),
                max: target.max.wrapping_mul(2).wrapping_add(2),
            }),
            Self::Rewrite => Some(target),
            Self::Find => Some(Size::up_to(target.max)),
            Self::Split => Some(Size::up_to(
                int_arg(2).map_or(target.max, i64::cast_unsigned),
            )),
            Self::Replace => {
                let (old, new) = (size(1), size(2));
                Some(Size {
                    min: replaced_size(target.min, old.max, new.min, old.max <= new.min),
                    max: replaced_size(target.max, old.min, new.max, new.max <= old.min),
                })
            }
            _ => None,
        };
        (self.cost_from_sizes(|index| size(index).max), result)
    }

    /// Returns the actual cost of a completed call.
    pub(super) fn actual<'a>(
        self,
        meter: &Meter<'a>,
        arguments: &[Val<'a>],
        result: Val<'a>,
    ) -> Result<u64, EvalError> {
        let list_cost = |size: u64| size.saturating_add(1 + LIST_CREATE_COST);
        Ok(match (self, arguments) {
            (Self::Unit, _) | (Self::Equals, [Val::Ip(_) | Val::Cidr(..), _]) => 1,
            (Self::Traverse, [total, ..]) => traversal_cost(meter, *total)?,
            (Self::Join, _) => scaled(result.cost_size(), 0.2),
            (Self::Validate, [Val::Format(format), text]) => {
                regex_cost(text.cost_size(), format.pattern_size)
            }
            (Self::Slice | Self::Range | Self::Reverse, _) => list_cost(result.cost_size()),
            (Self::Flatten, [list, Val::Int(depth @ 0..)]) => {
                list_cost(list.cost_size().saturating_mul(depth.unsigned_abs()))
            }
            (Self::Flatten, [list, ..]) => list_cost(list.cost_size()),
            (Self::Sort { .. }, [.., Val::List(keys)]) => {
                let pairs = (keys.len() as u64).pow(2);
                let is_string =
                    keys.len() > 0 && matches!(keys.get(meter, 0)?, Val::Str(_) | Val::Bytes(_));
                list_cost(2 * pairs + if is_string { pairs / 10 } else { 0 })
            }
            _ => self.cost_from_sizes(|index| arguments[index].cost_size()),
        })
    }
}

/// Returns the size of a string after the maximum number of replacements.
fn replaced_size(text: u64, old: u64, new: u64, cannot_grow: bool) -> u64 {
    match old {
        0 => text
            .saturating_add(1)
            .saturating_mul(new)
            .saturating_add(text),
        _ if cannot_grow => text,
        _ => scaled(1, text as f64 / old as f64).saturating_mul(new),
    }
}

fn traversal_cost<'a>(meter: &Meter<'a>, value: Val<'a>) -> Result<u64, EvalError> {
    meter.descend(|| match value {
        Val::Str(text) => Ok(text.len() as u64 / 10),
        Val::Bytes(bytes) => Ok(bytes.len() as u64 / 10),
        Val::List(list) => list
            .items(meter)
            .map(|item| traversal_cost(meter, item?))
            .sum(),
        Val::Map(map) => map
            .entries(meter)?
            .iter()
            .map(|(key, value)| Ok(traversal_cost(meter, *key)? + traversal_cost(meter, *value)?))
            .sum(),
        _ => Ok(1),
    })
}
