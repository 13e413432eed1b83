//! What functions cost, by upstream's formulas: at most, from the sizes that a schema allows; and really, from their values.

use super::ast::{Expr, Literal};
use super::estimate::{Known, Size};
use super::interpreter::{Fault, Meter};
use super::value::Val;

/// What it costs to make a list, and a map.
pub(super) const LIST: u64 = 10;
pub(super) const MAP: u64 = 30;

/// A formula. Most are named after a function that has it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Price {
    Unit,
    Index,
    Equals,
    Compare,
    Concat,
    Append,
    In,
    ToBytes,
    ToText,
    Quote,
    StartsWith,
    Contains,
    Matches,
    Find,
    /// Reads its first argument this many times.
    Read(u8),
    /// Reads its first argument, and makes something of the same size.
    Rewrite,
    Replace,
    Split,
    Join,
    /// Looks at all that is in its first argument.
    Traverse,
    Validate,
    /// `containsIP` or `containsCIDR`.
    Network {
        of_network: bool,
        of_text: bool,
    },
    /// Compares all items of two lists this many times.
    Sets(u8),
    Slice,
    Range,
    Reverse,
    Flatten,
    Sort {
        of_text: bool,
    },
}

/// Rounds up. It is done with fractions as in upstream, where a tenth of 30 is 3, but three tenths of 10 may not be.
#[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
fn scaled(size: u64, factor: f64) -> u64 {
    (size as f64 * factor).ceil() as u64
}

fn read(size: u64) -> u64 {
    scaled(size, 0.1)
}

fn matching(text: u64, pattern: u64) -> u64 {
    read(text.saturating_add(1)).saturating_mul(scaled(pattern, 0.25))
}

impl Price {
    /// Whether it also holds if types do not tell which overload of the function is meant.
    pub(super) fn holds_for_all_overloads(self) -> bool {
        matches!(self, Self::Traverse | Self::Network { .. })
    }

    /// The formulas that need only the sizes of the arguments, and are the same before and while running.
    fn by_sizes(self, size: impl Fn(usize) -> u64) -> u64 {
        match self {
            Self::Equals | Self::Compare => read(size(0).min(size(1))),
            Self::Concat => read(size(0).saturating_add(size(1))),
            Self::In => scaled(size(1), 1.0),
            Self::ToBytes | Self::ToText | Self::Quote | Self::Rewrite | Self::Traverse => {
                read(size(0))
            }
            Self::Read(times) => scaled(size(0), 0.1 * f64::from(times)),
            Self::Replace | Self::Split => scaled(size(0), 0.2),
            Self::StartsWith => read(size(1)),
            Self::Contains => read(size(0)).saturating_mul(read(size(1))),
            Self::Matches | Self::Find => matching(size(0), size(1)),
            Self::Sets(times) => {
                scaled(size(0).saturating_mul(size(1)), times.into()).saturating_add(1)
            }
            Self::Network {
                of_network,
                of_text,
            } => {
                let masking = if of_network { read(size(0)) + 1 } else { 0 };
                read(2 * size(0)) + masking + if of_text { read(size(1)) } else { 0 }
            }
            _ => 1,
        }
    }

    /// The most that a call costs, and the size of its result.
    pub(super) fn estimate(self, known: &[Known<'_>], parts: &[Expr]) -> (u64, Option<Size>) {
        let size = |number: usize| known.get(number).map_or(Size::up_to(0), Known::size);
        let number = |number: usize| match parts.get(number)?.literal()? {
            Literal::Int(value) => Some(*value),
            _ => None,
        };
        let count =
            |place, otherwise| number(place).map_or(otherwise, |value| value.max(0).unsigned_abs());
        let making = |size: Size, factor| {
            (
                scaled(size.most, factor).saturating_add(1 + LIST),
                Some(size),
            )
        };
        let (own, item_type) = (
            size(0),
            parts.first().and_then(|list| list.of.parts().1.first()),
        );
        let result = match self {
            Self::Equals if parts[0].of == parts[1].of => match parts[0].of.parts().0 {
                "net.IP" | "net.CIDR" | "kubernetes.Quantity" | "kubernetes.Semver" => {
                    return (1, None);
                }
                "kubernetes.NamedFormat" => return (read(64), None),
                "kubernetes.URL" => return (read(known[1].size.map_or(1, |size| size.most)), None),
                _ => None,
            },
            Self::Traverse if item_type.is_some() => {
                let is_text =
                    item_type.is_some_and(|of| matches!(of.parts().0, "string" | "bytes"));
                return (
                    own.most.saturating_mul(
                        1 + if is_text {
                            read(known[0].item_size().most)
                        } else {
                            0
                        },
                    ),
                    None,
                );
            }
            Self::Join => {
                let items = item_type.map_or(Size::up_to(0), |_| {
                    own.with(known[0].item_size(), u64::saturating_mul)
                });
                let between = own
                    .with(Size::exactly(1), u64::saturating_sub)
                    .with(size(1), u64::saturating_mul);
                let whole = items.with(between, u64::saturating_add);
                return (read(whole.most), Some(whole));
            }
            Self::Validate => return (scaled(read(size(1).most), 32.0), None),
            Self::Network { .. } => {
                return (
                    self.by_sizes(|number| if number == 0 { 16 } else { size(1).most }),
                    None,
                );
            }
            Self::Slice => {
                return making(
                    Size::exactly(count(2, own.most).wrapping_sub(count(1, 0))),
                    1.0,
                );
            }
            Self::Range => return making(Size::exactly(count(0, u64::MAX)), 1.0),
            Self::Flatten if parts.len() == 2 => return making(own, count(1, u64::MAX) as f64),
            Self::Reverse | Self::Flatten => return making(own, 1.0),
            Self::Sort { of_text } => {
                let keys = size(known.len() - 1);
                return making(
                    keys.with(keys, u64::saturating_mul),
                    if of_text { 2.1 } else { 2.0 },
                );
            }
            Self::Concat | Self::Append => Some(own.with(size(1), u64::saturating_add)),
            Self::ToBytes => Some(Size {
                most: own.most.wrapping_mul(4),
                ..own
            }),
            Self::ToText => Some(Size {
                least: own.least / 4,
                ..own
            }),
            Self::Quote => Some(Size {
                least: own.least.wrapping_add(2),
                most: own.most.wrapping_mul(2).wrapping_add(2),
            }),
            Self::Rewrite => Some(own),
            Self::Find => Some(Size::up_to(own.most)),
            Self::Split => Some(Size::up_to(number(2).map_or(own.most, i64::cast_unsigned))),
            Self::Replace => {
                let (old, new) = (size(1), size(2));
                Some(Size {
                    least: replaced(own.least, old.most, new.least, old.most <= new.least),
                    most: replaced(own.most, old.least, new.most, new.most <= old.least),
                })
            }
            _ => None,
        };
        (self.by_sizes(|number| size(number).most), result)
    }

    /// What a call has cost.
    pub(super) fn actual<'a>(
        self,
        meter: &Meter<'a>,
        arguments: &[Val<'a>],
        result: Val<'a>,
    ) -> Result<u64, Fault> {
        let making = |size: u64| size.saturating_add(1 + LIST);
        Ok(match (self, arguments) {
            (Self::Unit, _) | (Self::Equals, [Val::Ip(_) | Val::Cidr(..), _]) => 1,
            (Self::Traverse, [whole, ..]) => traversal(meter, *whole)?,
            (Self::Join, _) => scaled(result.weight(), 0.2),
            (Self::Validate, [Val::Format(format), text]) => {
                matching(text.weight(), format.pattern_size)
            }
            (Self::Slice | Self::Range | Self::Reverse, _) => making(result.weight()),
            (Self::Flatten, [list, Val::Int(depth @ 0..)]) => {
                making(list.weight().saturating_mul(depth.unsigned_abs()))
            }
            (Self::Flatten, [list, ..]) => making(list.weight()),
            (Self::Sort { .. }, [.., Val::List(keys)]) => {
                let pairs = (keys.len() as u64).pow(2);
                let is_text =
                    keys.len() > 0 && matches!(keys.get(meter, 0)?, Val::Text(_) | Val::Bytes(_));
                making(2 * pairs + if is_text { pairs / 10 } else { 0 })
            }
            _ => self.by_sizes(|number| arguments[number].weight()),
        })
    }
}

/// The size of a text in which all is replaced that can be.
fn replaced(text: u64, old: u64, new: u64, stays: bool) -> u64 {
    match old {
        0 => text
            .saturating_add(1)
            .saturating_mul(new)
            .saturating_add(text),
        _ if stays => text,
        _ => scaled(1, text as f64 / old as f64).saturating_mul(new),
    }
}

fn traversal<'a>(meter: &Meter<'a>, value: Val<'a>) -> Result<u64, Fault> {
    meter.deeper(|| match value {
        Val::Text(text) => Ok(text.len() as u64 / 10),
        Val::Bytes(bytes) => Ok(bytes.len() as u64 / 10),
        Val::List(list) => list.items(meter).map(|item| traversal(meter, item?)).sum(),
        Val::Map(map) => map
            .entries(meter)?
            .iter()
            .map(|(key, value)| Ok(traversal(meter, *key)? + traversal(meter, *value)?))
            .sum(),
        _ => Ok(1),
    })
}
