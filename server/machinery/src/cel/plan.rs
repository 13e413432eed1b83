//! Compiles a checked AST into an executable plan. Selection chains become one operation, and constants cost nothing.

use super::ast::{Expr, Literal, Node, Selection};
use super::cost::{CostModel, LIST_CREATE_COST, MAP_CREATE_COST, STRUCT_CREATE_COST};
use super::interpreter;
use super::interpreter::Budget;
use super::library::Function;
use crate::regexp;
use crate::regexp::{MAX_PATTERN_SIZE, Pattern};

/// Upstream constant-folds these conversions.
const CONVERSIONS: [&str; 10] = [
    "bool",
    "bytes",
    "double",
    "duration",
    "dyn",
    "int",
    "string",
    "timestamp",
    "type",
    "uint",
];

pub(super) enum Op {
    Literal(Literal),
    Type(&'static str),
    Pattern(Box<Pattern>),
    Variable(usize),
    /// A value followed by field or index qualifiers. Costs `cost` once, plus 1 per step.
    Path {
        start: Box<Op>,
        steps: Vec<Step>,
        cost: u64,
    },
    Conditional(Box<[Op; 3]>),
    /// The flag is the short-circuit value: true for `||`, false for `&&`.
    Logical(bool, Box<[Op; 2]>),
    /// `orValue` if the flag is set, otherwise `or`.
    OptionalOr(bool, Box<[Op; 2]>),
    /// Calls the first candidate that accepts the arguments. Without a cost model, the call is free.
    Call(Vec<&'static Function>, Vec<Op>, Option<CostModel>),
    /// The elements (or alternating keys and values), their optional (`?`) flags, and the cost.
    List(Vec<Op>, Vec<bool>, u64),
    Map(Vec<Op>, Vec<bool>, u64),
    /// The number of iteration variables, and the operands as in [`Node::Comprehension`].
    Comprehension(usize, Box<[Op; 5]>),
    /// Appends a list, a map, or a key and value to the accumulator of the innermost comprehension.
    Accumulate(Vec<Op>),
    Bind(Box<[Op; 2]>),
}

pub(super) struct Step {
    pub(super) key: Op,
    pub(super) selection: Selection,
}

impl Op {
    fn is_constant(&self) -> bool {
        match self {
            Self::Literal(_) | Self::Type(_) | Self::List(.., 0) | Self::Map(.., 0) => true,
            Self::Call(_, arguments, None) => arguments.len() == 1,
            _ => false,
        }
    }

    /// Upstream does not charge the base cost of a path that is used as a conditional branch or an index.
    fn without_base_cost(mut self) -> Self {
        if let Self::Path { cost, .. } = &mut self {
            *cost = 0;
        }
        self
    }

    fn then(self, key: Self, selection: Selection) -> Self {
        let (start, mut steps, cost) = match self {
            Self::Path { start, steps, cost }
                if steps
                    .last()
                    .is_none_or(|last| last.selection != Selection::Test) =>
            {
                (start, steps, cost)
            }
            Self::Conditional(_) => (Box::new(self), Vec::new(), 0),
            _ => (Box::new(self), Vec::new(), 1),
        };
        steps.push(Step {
            key: key.without_base_cost(),
            selection,
        });
        Self::Path {
            start,
            steps,
            cost: if selection == Selection::Test {
                0
            } else {
                cost
            },
        }
    }
}

/// Returns the plan and the total size of its regular expressions. Fails if a constant cannot be evaluated.
pub(super) fn plan(expr: &Expr) -> Result<(Op, u64), String> {
    let mut planner = Planner { pattern_size: 0 };
    Ok((planner.visit(expr)?, planner.pattern_size))
}

struct Planner {
    pattern_size: u64,
}

fn into_array<const COUNT: usize>(children: Vec<Op>) -> Result<Box<[Op; COUNT]>, String> {
    children
        .try_into()
        .map_err(|_| "a call has the wrong number of arguments".to_owned())
}

/// Returns whether a constant is a number, bool or string.
fn is_primitive(constant: &Expr) -> bool {
    match constant.function() {
        "dyn" => is_primitive(&constant.children[0]),
        _ => matches!(
            constant.ty.decompose().0,
            "bool" | "int" | "uint" | "double" | "string"
        ),
    }
}

/// Rewrites a comprehension step to append to its accumulator in place instead of copying it on each iteration.
fn collect(step: &mut Op) {
    match step {
        Op::Conditional(children) => collect(&mut children[1]),
        Op::Call(_, arguments, _) => *step = Op::Accumulate(arguments.split_off(1)),
        _ => {}
    }
}

impl Planner {
    fn visit(&mut self, expr: &Expr) -> Result<Op, String> {
        let mut children = expr
            .children
            .iter()
            .map(|child| self.visit(child))
            .collect::<Result<Vec<_>, _>>()?;
        let is_constant = children.iter().all(Op::is_constant);
        Ok(match (&expr.node, expr.function()) {
            (Node::Literal(literal), _) => Op::Literal(literal.clone()),
            (Node::Name(name), _) => return Err(format!("{name} was not checked")),
            (Node::TypeName(name), _) => Op::Type(name),
            (Node::Variable(slot), _) => Op::Path {
                start: Box::new(Op::Variable(*slot)),
                steps: Vec::new(),
                cost: 1,
            },
            (Node::Select(field, selection), _) => children
                .remove(0)
                .then(Op::Literal(Literal::Str(field.clone())), *selection),
            (Node::List(optional), _) => Op::List(
                children,
                optional.clone(),
                if is_constant { 0 } else { LIST_CREATE_COST },
            ),
            (Node::Map(optional), _) => Op::Map(
                children,
                optional.clone(),
                if is_constant { 0 } else { MAP_CREATE_COST },
            ),
            (Node::Struct(_, optional), _) => {
                Op::Map(children, optional.clone(), STRUCT_CREATE_COST)
            }
            (Node::Bind(_), _) => Op::Bind(into_array(children)?),
            (Node::Comprehension(names), _) => {
                if matches!(children[1], Op::List(..) | Op::Map(..)) {
                    collect(&mut children[3]);
                }
                Op::Comprehension(names.len(), into_array(children)?)
            }
            (_, "_[_]" | "_[?_]")
                if children[1].is_constant() && !is_primitive(&expr.children[1]) =>
            {
                return Err(
                    "invalid qualifier type: an index must be a number, a bool or a string"
                        .to_owned(),
                );
            }
            (_, "_[_]") => children
                .remove(0)
                .then(children.remove(0), Selection::Plain),
            (_, "_[?_]") => children
                .remove(0)
                .then(children.remove(0), Selection::Optional),
            (_, "_?_:_") => {
                let [condition, then, otherwise] = *into_array(children)?;
                Op::Conditional(Box::new([
                    condition,
                    then.without_base_cost(),
                    otherwise.without_base_cost(),
                ]))
            }
            (_, name @ ("_&&_" | "_||_")) => Op::Logical(name == "_||_", into_array(children)?),
            (_, name @ ("or" | "orValue")) => {
                Op::OptionalOr(name == "orValue", into_array(children)?)
            }
            (Node::Call { candidates, .. }, name) if is_constant && CONVERSIONS.contains(&name) => {
                let call = Op::Call(candidates.clone(), children, None);
                interpreter::eval(&call, &[], &[], &mut Budget::default())
                    .map_err(|error| error.to_string())?;
                call
            }
            (Node::Call { candidates, .. }, _) => self.call(expr, candidates, children)?,
        })
    }

    fn call(
        &mut self,
        expr: &Expr,
        candidates: &[&'static Function],
        mut children: Vec<Op>,
    ) -> Result<Op, String> {
        let cost_model = match candidates {
            [first, others @ ..]
                if others.is_empty() || first.cost_model.applies_to_all_overloads() =>
            {
                first.cost_model
            }
            _ => CostModel::Unit,
        };
        let mut is_free = false;
        match (cost_model, children.get(1)) {
            (CostModel::Matches | CostModel::Find, Some(Op::Literal(Literal::Str(text)))) => {
                if let Some(message) = regexp::syntax_error(text) {
                    return Err(message);
                }
                let read = Pattern::parse(text)
                    .filter(|read| self.pattern_size + read.size <= MAX_PATTERN_SIZE);
                let read = read.ok_or("the regular expressions are too large")?;
                self.pattern_size += read.size;
                children[1] = Op::Pattern(Box::new(read));
            }
            (CostModel::In, Some(Op::List(items, _, 0))) if items.is_empty() => {
                return Ok(Op::Literal(Literal::Bool(false)));
            }
            (CostModel::In, Some(Op::List(.., 0))) => {
                is_free = expr.children[1].children.iter().all(is_primitive);
            }
            _ => {}
        }
        let mut candidates = candidates.to_vec();
        candidates.dedup_by(|lhs, rhs| std::ptr::eq(*lhs, *rhs));
        Ok(Op::Call(
            candidates,
            children,
            (!is_free).then_some(cost_model),
        ))
    }
}
