//! Says what an expression costs at most. This decides which definitions are accepted, so it follows upstream exactly, also
//! where upstream is too hopeful. `run` does not rely on it.

use super::Variable;
use super::ast::{Expr, Literal, Node, Selection};
use super::cost::{LIST, MAP, Price};
use super::decl_type::{Declared, KEY, Shape, unescaped};
use super::parser::RESERVED;
use super::types::Type;

/// How many characters, bytes, items or entries a value can have.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) least: u64,
    pub(super) most: u64,
}

impl Size {
    pub(super) const UNKNOWN: Self = Self::up_to(u64::MAX);

    pub(super) const fn up_to(most: u64) -> Self {
        Self { least: 0, most }
    }

    pub(super) fn exactly(size: u64) -> Self {
        Self {
            least: size,
            most: size,
        }
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self {
            least: self.least.min(other.least),
            most: self.most.max(other.most),
        }
    }

    pub(super) fn with(self, other: Self, join: fn(u64, u64) -> u64) -> Self {
        Self {
            least: join(self.least, other.least),
            most: join(self.most, other.most),
        }
    }
}

/// Where in the schema a value comes from.
#[derive(Clone, Copy, Default)]
enum Origin<'d> {
    /// It is computed.
    #[default]
    Nowhere,
    At(&'d Declared),
    /// The schema does not have the place.
    Lost,
}

/// The sizes of what is in a literal list or map.
#[derive(Clone, Copy)]
struct Entries {
    is_list: bool,
    key: Size,
    value: Size,
}

/// What is known of an expression.
#[derive(Clone, Copy, Default)]
pub(super) struct Known<'d> {
    cost: u64,
    pub(super) size: Option<Size>,
    origin: Origin<'d>,
    entries: Option<Entries>,
}

impl Known<'_> {
    pub(super) fn size(&self) -> Size {
        self.size.unwrap_or(Size::UNKNOWN)
    }

    /// The size of its items, by the schema.
    pub(super) fn item_size(&self) -> Size {
        let Origin::At(list) = self.origin else {
            return Size::UNKNOWN;
        };
        list.inner()
            .map_or(Size::UNKNOWN, |items| Size::up_to(items.most))
    }
}

pub(super) fn estimate(tree: &Expr, variables: &[Variable<'_>]) -> u64 {
    let scope = variables.iter().map(|one| Known {
        origin: Origin::At(one.declared),
        ..Known::default()
    });
    let scope: Vec<_> = scope.collect();
    Estimator {
        root: scope.first().map_or(Origin::Lost, |first| first.origin),
        scope,
    }
    .visit(tree)
    .cost
}

struct Estimator<'d> {
    root: Origin<'d>,
    scope: Vec<Known<'d>>,
}

fn sum(parts: &[Known<'_>]) -> u64 {
    parts
        .iter()
        .fold(0, |sum, part| sum.saturating_add(part.cost))
}

fn is_scalar(of: &Type) -> bool {
    matches!(
        of.parts().0,
        "bool" | "int" | "uint" | "double" | "duration" | "timestamp"
    ) || of.inside_optional().is_some_and(is_scalar)
}

fn joined(one: &Known<'_>, other: &Known<'_>) -> Option<Entries> {
    let (one, other) = (one.entries?, other.entries?);
    Some(Entries {
        is_list: one.is_list,
        key: one.key.or(other.key),
        value: one.value.or(other.value),
    })
}

fn inner(declared: &Declared) -> Option<&Declared> {
    declared.inner().map(|inner| &**inner)
}

impl<'d> Estimator<'d> {
    fn below(
        &self,
        origin: Origin<'d>,
        step: impl FnOnce(&'d Declared) -> Option<&'d Declared>,
    ) -> Origin<'d> {
        match origin {
            // Upstream takes the first step of every path for `self`.
            Origin::Nowhere => self.root,
            Origin::At(declared) => step(declared).map_or(Origin::Lost, Origin::At),
            Origin::Lost => Origin::Lost,
        }
    }

    /// The size that the schema or the type gives.
    fn natural(origin: Origin<'_>, of: &Type) -> Option<Size> {
        match origin {
            Origin::At(declared) => Some(Size::up_to(declared.most)),
            _ => is_scalar(of).then(|| Size::exactly(1)),
        }
    }

    fn visit(&mut self, tree: &Expr) -> Known<'d> {
        let mut known = match &tree.node {
            Node::Fold(names) => self.fold(names.len(), &tree.parts),
            Node::Bind(_) => {
                let value = self.visit(&tree.parts[0]);
                self.scope.push(value);
                let result = self.visit(&tree.parts[1]);
                self.scope.pop();
                Known {
                    cost: sum(&[value, result]).saturating_add(LIST),
                    origin: Origin::Nowhere,
                    ..result
                }
            }
            _ => {
                let parts: Vec<_> = tree.parts.iter().map(|part| self.visit(part)).collect();
                self.of_parts(tree, &parts)
            }
        };
        known.size = known.size.or(Self::natural(known.origin, &tree.of));
        known
    }

    fn of_parts(&self, tree: &Expr, parts: &[Known<'d>]) -> Known<'d> {
        let costing = |own: u64| Known {
            cost: sum(parts).saturating_add(own),
            ..Known::default()
        };
        let sized = |own, size: usize| Known {
            size: Some(Size::exactly(size as u64)),
            ..costing(own)
        };
        let widest = |first, step| {
            parts
                .iter()
                .skip(first)
                .step_by(step)
                .map(Known::size)
                .reduce(Size::or)
                .unwrap_or(Size::up_to(0))
        };
        match (&tree.node, tree.function()) {
            (Node::Literal(Literal::Text(text)), _) => sized(0, text.chars().count()),
            (Node::Literal(Literal::Bytes(bytes)), _) => sized(0, bytes.len()),
            (Node::Literal(_), _) => sized(0, 1),
            (Node::Variable(place), _) => {
                let variable = self.scope[*place];
                Known {
                    cost: 1,
                    size: Self::natural(variable.origin, &tree.of).or(variable.size),
                    ..variable
                }
            }
            (Node::Select(_, Selection::Test), _) | (_, "_&&_" | "_||_") => costing(0),
            (Node::Select(_, Selection::Optional), _) => costing(1),
            (Node::Select(name, _), _) => {
                let field = |object: &'d Declared| {
                    object
                        .field(&unescaped(name))
                        .filter(|_| !RESERVED.contains(&&**name))
                        .map(|field| &**field)
                };
                let is_typed = matches!(tree.parts[0].of, Type::Object(_) | Type::Of("map", _));
                Known {
                    origin: self.below(parts[0].origin, field),
                    ..costing(is_typed.into())
                }
            }
            (Node::List(items), _) => Known {
                entries: Some(Entries {
                    is_list: true,
                    key: Size::exactly(1),
                    value: widest(0, 1),
                }),
                ..sized(LIST, items.len())
            },
            (Node::Map(entries), _) => Known {
                entries: Some(Entries {
                    is_list: false,
                    key: widest(0, 2),
                    value: widest(1, 2),
                }),
                ..sized(MAP, entries.len())
            },
            (_, "dyn") => Known {
                size: parts[0].size,
                entries: parts[0].entries,
                ..costing(1)
            },
            (_, "_?_:_") => Known {
                cost: parts[0]
                    .cost
                    .saturating_add(parts[1].cost.max(parts[2].cost)),
                size: Some(parts[1].size().or(parts[2].size())),
                origin: Origin::Nowhere,
                entries: joined(&parts[1], &parts[2]),
            },
            (Node::Call { meant, .. }, _) => {
                let mut known = costing(0);
                for function in meant {
                    let (own, size) = function.price.estimate(parts, &tree.parts);
                    known.cost = known.cost.max(costing(own).cost);
                    known.size = known.size.into_iter().chain(size).reduce(Size::or);
                    match function.price {
                        Price::Index => {
                            known.size = parts[0].entries.map(|entries| entries.value);
                            known.origin = self.below(parts[0].origin, inner);
                        }
                        Price::Concat | Price::Append => {
                            known.entries = joined(&parts[0], &parts[1])
                        }
                        _ => {}
                    }
                    known.size = known.size.or(Self::natural(known.origin, &tree.of));
                }
                known
            }
            _ => Known {
                origin: self.root,
                ..costing(1)
            },
        }
    }

    fn fold(&mut self, variables: usize, parts: &[Expr]) -> Known<'d> {
        let (range, first) = (self.visit(&parts[0]), self.visit(&parts[1]));
        let is_list = range
            .entries
            .map_or(parts[0].of.parts().0 == "list", |entries| entries.is_list);
        let key = Known {
            size: range.entries.map(|entries| entries.key),
            origin: self.below(range.origin, |map| {
                matches!(map.shape, Shape::Map(_) if !is_list).then_some(&KEY)
            }),
            ..Known::default()
        };
        let value = Known {
            size: range.entries.map(|entries| entries.value),
            origin: self.below(range.origin, inner),
            ..Known::default()
        };
        let outside = self.scope.len();
        self.scope.push(first);
        self.scope
            .extend((variables == 2 || !is_list).then_some(key));
        self.scope
            .extend((variables == 2 || is_list).then_some(value));
        let [condition, step, last] = [2, 3, 4].map(|number| self.visit(&parts[number]));
        self.scope.truncate(outside);
        let cost = sum(&[range, first, last])
            .saturating_add(range.size().most.saturating_mul(sum(&[condition, step])));
        match parts[1].node {
            Node::Literal(_) => Known { cost, ..first },
            _ => Known {
                cost,
                size: Some(range.size()),
                origin: Origin::Nowhere,
                entries: step.entries,
            },
        }
    }
}
