//! Static worst-case cost estimation. The estimate decides which CRDs are accepted, so it follows upstream exactly,
//! even where upstream underestimates. The interpreter does not rely on it.

use super::Variable;
use super::ast::{Expr, Literal, Node, Selection};
use super::cost::{CostModel, LIST_CREATE_COST, MAP_CREATE_COST};
use super::decl_type::{DeclType, MAP_KEY, Shape, unescape_field};
use super::parser::RESERVED;
use super::types::Type;

/// Bounds on the number of characters, bytes, elements or entries of a value.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) min: u64,
    pub(super) max: u64,
}

impl Size {
    pub(super) const UNKNOWN: Self = Self::up_to(u64::MAX);

    pub(super) const fn up_to(max: u64) -> Self {
        Self { min: 0, max }
    }

    pub(super) fn exactly(size: u64) -> Self {
        Self {
            min: size,
            max: size,
        }
    }

    pub(super) fn or(self, other: Self) -> Self {
        Self {
            min: self.min.min(other.min),
            max: self.max.max(other.max),
        }
    }

    pub(super) fn with(self, other: Self, join: fn(u64, u64) -> u64) -> Self {
        Self {
            min: join(self.min, other.min),
            max: join(self.max, other.max),
        }
    }
}

/// The schema node that a value comes from.
#[derive(Clone, Copy, Default)]
enum Origin<'d> {
    /// The value is not read from a variable.
    #[default]
    Computed,
    Schema(&'d DeclType),
    /// The path does not exist in the schema.
    Missing,
}

/// The sizes of the keys and values of a list or map literal.
#[derive(Clone, Copy)]
struct Entries {
    is_list: bool,
    key: Size,
    value: Size,
}

/// The estimated cost and size of an expression.
#[derive(Clone, Copy, Default)]
pub(super) struct Estimate<'d> {
    cost: u64,
    pub(super) size: Option<Size>,
    origin: Origin<'d>,
    entries: Option<Entries>,
}

impl Estimate<'_> {
    pub(super) fn size(&self) -> Size {
        self.size.unwrap_or(Size::UNKNOWN)
    }

    /// Returns the element size declared by the schema.
    pub(super) fn item_size(&self) -> Size {
        let Origin::Schema(list) = self.origin else {
            return Size::UNKNOWN;
        };
        list.elem_type()
            .map_or(Size::UNKNOWN, |items| Size::up_to(items.max))
    }
}

pub(super) fn estimate(expr: &Expr, variables: &[Variable<'_>]) -> u64 {
    let scope = variables.iter().map(|variable| Estimate {
        origin: Origin::Schema(variable.decl_type),
        ..Estimate::default()
    });
    let scope: Vec<_> = scope.collect();
    Estimator {
        root: scope.first().map_or(Origin::Missing, |first| first.origin),
        scope,
    }
    .visit(expr)
    .cost
}

struct Estimator<'d> {
    root: Origin<'d>,
    scope: Vec<Estimate<'d>>,
}

fn sum(children: &[Estimate<'_>]) -> u64 {
    children
        .iter()
        .fold(0, |sum, child| sum.saturating_add(child.cost))
}

fn is_scalar(ty: &Type) -> bool {
    matches!(
        ty.decompose().0,
        "bool" | "int" | "uint" | "double" | "duration" | "timestamp"
    ) || ty.optional_inner().is_some_and(is_scalar)
}

fn merge_entries(lhs: &Estimate<'_>, rhs: &Estimate<'_>) -> Option<Entries> {
    let (lhs, rhs) = (lhs.entries?, rhs.entries?);
    Some(Entries {
        is_list: lhs.is_list,
        key: lhs.key.or(rhs.key),
        value: lhs.value.or(rhs.value),
    })
}

fn elem_type(decl_type: &DeclType) -> Option<&DeclType> {
    decl_type.elem_type().map(|elem_type| &**elem_type)
}

impl<'d> Estimator<'d> {
    fn child_origin(
        &self,
        origin: Origin<'d>,
        step: impl FnOnce(&'d DeclType) -> Option<&'d DeclType>,
    ) -> Origin<'d> {
        match origin {
            // Upstream treats the first segment of every path as `self`.
            Origin::Computed => self.root,
            Origin::Schema(decl_type) => step(decl_type).map_or(Origin::Missing, Origin::Schema),
            Origin::Missing => Origin::Missing,
        }
    }

    /// Returns the size implied by the schema or the type.
    fn declared_size(origin: Origin<'_>, ty: &Type) -> Option<Size> {
        match origin {
            Origin::Schema(decl_type) => Some(Size::up_to(decl_type.max)),
            _ => is_scalar(ty).then(|| Size::exactly(1)),
        }
    }

    fn visit(&mut self, expr: &Expr) -> Estimate<'d> {
        let mut estimate = match &expr.node {
            Node::Comprehension(names) => self.fold(names.len(), &expr.children),
            Node::Bind(_) => {
                let value = self.visit(&expr.children[0]);
                self.scope.push(value);
                let result = self.visit(&expr.children[1]);
                self.scope.pop();
                Estimate {
                    cost: sum(&[value, result]).saturating_add(LIST_CREATE_COST),
                    origin: Origin::Computed,
                    ..result
                }
            }
            _ => {
                let children: Vec<_> = expr
                    .children
                    .iter()
                    .map(|child| self.visit(child))
                    .collect();
                self.combine(expr, &children)
            }
        };
        estimate.size = estimate
            .size
            .or(Self::declared_size(estimate.origin, &expr.ty));
        estimate
    }

    fn combine(&self, expr: &Expr, children: &[Estimate<'d>]) -> Estimate<'d> {
        let with_cost = |own_cost: u64| Estimate {
            cost: sum(children).saturating_add(own_cost),
            ..Estimate::default()
        };
        let sized = |own_cost, size: usize| Estimate {
            size: Some(Size::exactly(size as u64)),
            ..with_cost(own_cost)
        };
        let size_union = |first, step| {
            children
                .iter()
                .skip(first)
                .step_by(step)
                .map(Estimate::size)
                .reduce(Size::or)
                .unwrap_or(Size::up_to(0))
        };
        match (&expr.node, expr.function()) {
            (Node::Literal(Literal::Str(text)), _) => sized(0, text.chars().count()),
            (Node::Literal(Literal::Bytes(bytes)), _) => sized(0, bytes.len()),
            (Node::Literal(_), _) => sized(0, 1),
            (Node::Variable(slot), _) => {
                let variable = self.scope[*slot];
                Estimate {
                    cost: 1,
                    size: Self::declared_size(variable.origin, &expr.ty).or(variable.size),
                    ..variable
                }
            }
            (Node::Select(_, Selection::Test), _) | (_, "_&&_" | "_||_") => with_cost(0),
            (Node::Select(_, Selection::Optional), _) => with_cost(1),
            (Node::Select(name, _), _) => {
                let field = |object: &'d DeclType| {
                    object
                        .field(&unescape_field(name))
                        .filter(|_| !RESERVED.contains(&&**name))
                        .map(|field| &**field)
                };
                let is_typed = matches!(
                    expr.children[0].ty,
                    Type::Object(_) | Type::Parameterized("map", _)
                );
                Estimate {
                    origin: self.child_origin(children[0].origin, field),
                    ..with_cost(is_typed.into())
                }
            }
            (Node::List(items), _) => Estimate {
                entries: Some(Entries {
                    is_list: true,
                    key: Size::exactly(1),
                    value: size_union(0, 1),
                }),
                ..sized(LIST_CREATE_COST, items.len())
            },
            (Node::Map(entries), _) => Estimate {
                entries: Some(Entries {
                    is_list: false,
                    key: size_union(0, 2),
                    value: size_union(1, 2),
                }),
                ..sized(MAP_CREATE_COST, entries.len())
            },
            (_, "dyn") => Estimate {
                size: children[0].size,
                entries: children[0].entries,
                ..with_cost(1)
            },
            (_, "_?_:_") => Estimate {
                cost: children[0]
                    .cost
                    .saturating_add(children[1].cost.max(children[2].cost)),
                size: Some(children[1].size().or(children[2].size())),
                origin: Origin::Computed,
                entries: merge_entries(&children[1], &children[2]),
            },
            (Node::Call { candidates, .. }, _) => {
                let mut estimate = with_cost(0);
                for function in candidates {
                    let (own_cost, size) = function.cost_model.estimate(children, &expr.children);
                    estimate.cost = estimate.cost.max(with_cost(own_cost).cost);
                    estimate.size = estimate.size.into_iter().chain(size).reduce(Size::or);
                    match function.cost_model {
                        CostModel::Index => {
                            estimate.size = children[0].entries.map(|entries| entries.value);
                            estimate.origin = self.child_origin(children[0].origin, elem_type);
                        }
                        CostModel::Concat | CostModel::Append => {
                            estimate.entries = merge_entries(&children[0], &children[1])
                        }
                        _ => {}
                    }
                    estimate.size = estimate
                        .size
                        .or(Self::declared_size(estimate.origin, &expr.ty));
                }
                estimate
            }
            _ => Estimate {
                origin: self.root,
                ..with_cost(1)
            },
        }
    }

    fn fold(&mut self, variables: usize, children: &[Expr]) -> Estimate<'d> {
        let (range, init) = (self.visit(&children[0]), self.visit(&children[1]));
        let is_list = range
            .entries
            .map_or(children[0].ty.decompose().0 == "list", |entries| {
                entries.is_list
            });
        let key = Estimate {
            size: range.entries.map(|entries| entries.key),
            origin: self.child_origin(range.origin, |map| {
                matches!(map.shape, Shape::Map(_) if !is_list).then_some(&MAP_KEY)
            }),
            ..Estimate::default()
        };
        let value = Estimate {
            size: range.entries.map(|entries| entries.value),
            origin: self.child_origin(range.origin, elem_type),
            ..Estimate::default()
        };
        let outer_len = self.scope.len();
        self.scope.push(init);
        self.scope
            .extend((variables == 2 || !is_list).then_some(key));
        self.scope
            .extend((variables == 2 || is_list).then_some(value));
        let [condition, step, last] = [2, 3, 4].map(|index| self.visit(&children[index]));
        self.scope.truncate(outer_len);
        let cost = sum(&[range, init, last])
            .saturating_add(range.size().max.saturating_mul(sum(&[condition, step])));
        match children[1].node {
            Node::Literal(_) => Estimate { cost, ..init },
            _ => Estimate {
                cost,
                size: Some(range.size()),
                origin: Origin::Computed,
                entries: step.entries,
            },
        }
    }
}
