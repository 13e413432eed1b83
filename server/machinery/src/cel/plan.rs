//! Makes of a checked tree what is run: rows of selections become one step, and what is constant is marked as free.

use super::ast::{Expr, Literal, Node, Selection};
use super::cost::{LIST, MAP, Price};
use super::interpreter;
use super::interpreter::Budget;
use super::library::Function;
use crate::apiextensions::crd::pattern;
use crate::apiextensions::{MOST_PATTERN_SIZE, Pattern};

/// Upstream computes these beforehand if their argument is constant.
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
    /// A value, and the steps into it. `cost` is paid once, and 1 for each step.
    Path {
        start: Box<Op>,
        steps: Vec<Step>,
        cost: u64,
    },
    If(Box<[Op; 3]>),
    /// `||` if true ends it, `&&` if false does.
    Logic(bool, Box<[Op; 2]>),
    /// `or`, or `orValue` if true.
    Otherwise(bool, Box<[Op; 2]>),
    /// The first function that takes the arguments. Without a price it is free.
    Call(Vec<&'static Function>, Vec<Op>, Option<Price>),
    /// Items, or keys and values in turn; whether each has a `?`; the cost.
    List(Vec<Op>, Vec<bool>, u64),
    Map(Vec<Op>, Vec<bool>, u64),
    /// A loop with this many variables. Its parts are those of [`Node::Fold`].
    Fold(usize, Box<[Op; 5]>),
    /// Adds a list, a map, or a key and its value to the result of the innermost loop.
    Collect(Vec<Op>),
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

    /// Upstream charges nothing for the start of a path that is a branch or an index.
    fn inside(mut self) -> Self {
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
            Self::If(_) => (Box::new(self), Vec::new(), 0),
            _ => (Box::new(self), Vec::new(), 1),
        };
        steps.push(Step {
            key: key.inside(),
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

/// The plan, and the size of its patterns. Fails if a constant cannot be made.
pub(super) fn plan(tree: &Expr) -> Result<(Op, u64), String> {
    let mut planner = Planner { patterns: 0 };
    Ok((planner.visit(tree)?, planner.patterns))
}

struct Planner {
    patterns: u64,
}

fn fixed<const COUNT: usize>(parts: Vec<Op>) -> Result<Box<[Op; COUNT]>, String> {
    parts
        .try_into()
        .map_err(|_| "a call has the wrong number of arguments".to_owned())
}

/// Whether a constant is a number, a bool or text.
fn is_simple(constant: &Expr) -> bool {
    match constant.function() {
        "dyn" => is_simple(&constant.parts[0]),
        _ => matches!(
            constant.of.parts().0,
            "bool" | "int" | "uint" | "double" | "string"
        ),
    }
}

/// Makes the step of a loop add to its list or map in place, instead of making a longer one each time.
fn collect(step: &mut Op) {
    match step {
        Op::If(parts) => collect(&mut parts[1]),
        Op::Call(_, arguments, _) => *step = Op::Collect(arguments.split_off(1)),
        _ => {}
    }
}

impl Planner {
    fn visit(&mut self, tree: &Expr) -> Result<Op, String> {
        let mut parts = tree
            .parts
            .iter()
            .map(|part| self.visit(part))
            .collect::<Result<Vec<_>, _>>()?;
        let is_constant = parts.iter().all(Op::is_constant);
        Ok(match (&tree.node, tree.function()) {
            (Node::Literal(literal), _) => Op::Literal(literal.clone()),
            (Node::Name(name), _) => return Err(format!("{name} was not checked")),
            (Node::TypeName(name), _) => Op::Type(name),
            (Node::Variable(place), _) => Op::Path {
                start: Box::new(Op::Variable(*place)),
                steps: Vec::new(),
                cost: 1,
            },
            (Node::Select(field, selection), _) => parts
                .remove(0)
                .then(Op::Literal(Literal::Text(field.clone())), *selection),
            (Node::List(optional), _) => {
                Op::List(parts, optional.clone(), if is_constant { 0 } else { LIST })
            }
            (Node::Map(optional), _) => {
                Op::Map(parts, optional.clone(), if is_constant { 0 } else { MAP })
            }
            (Node::Bind(_), _) => Op::Bind(fixed(parts)?),
            (Node::Fold(names), _) => {
                if matches!(parts[1], Op::List(..) | Op::Map(..)) {
                    collect(&mut parts[3]);
                }
                Op::Fold(names.len(), fixed(parts)?)
            }
            (_, "_[_]" | "_[?_]") if parts[1].is_constant() && !is_simple(&tree.parts[1]) => {
                return Err(
                    "invalid qualifier type: an index must be a number, a bool or a string"
                        .to_owned(),
                );
            }
            (_, "_[_]") => parts.remove(0).then(parts.remove(0), Selection::Plain),
            (_, "_[?_]") => parts.remove(0).then(parts.remove(0), Selection::Optional),
            (_, "_?_:_") => {
                let [condition, then, otherwise] = *fixed(parts)?;
                Op::If(Box::new([condition, then.inside(), otherwise.inside()]))
            }
            (_, name @ ("_&&_" | "_||_")) => Op::Logic(name == "_||_", fixed(parts)?),
            (_, name @ ("or" | "orValue")) => Op::Otherwise(name == "orValue", fixed(parts)?),
            (Node::Call { meant, .. }, name) if is_constant && CONVERSIONS.contains(&name) => {
                let call = Op::Call(meant.clone(), parts, None);
                interpreter::run(&call, &[], &[], &mut Budget::default())
                    .map_err(|fault| fault.to_string())?;
                call
            }
            (Node::Call { meant, .. }, _) => self.call(tree, meant, parts)?,
        })
    }

    fn call(
        &mut self,
        tree: &Expr,
        meant: &[&'static Function],
        mut parts: Vec<Op>,
    ) -> Result<Op, String> {
        let price = match meant {
            [first, others @ ..] if others.is_empty() || first.price.holds_for_all_overloads() => {
                first.price
            }
            _ => Price::Unit,
        };
        let mut is_free = false;
        match (price, parts.get(1)) {
            (Price::Matches | Price::Find, Some(Op::Literal(Literal::Text(text)))) => {
                if let Some(why) = pattern::fault(text) {
                    return Err(why);
                }
                let read = Pattern::read(text)
                    .filter(|read| self.patterns + read.size <= MOST_PATTERN_SIZE);
                let read = read.ok_or("the regular expressions are too large")?;
                self.patterns += read.size;
                parts[1] = Op::Pattern(Box::new(read));
            }
            (Price::In, Some(Op::List(items, _, 0))) if items.is_empty() => {
                return Ok(Op::Literal(Literal::Bool(false)));
            }
            (Price::In, Some(Op::List(.., 0))) => {
                is_free = tree.parts[1].parts.iter().all(is_simple);
            }
            _ => {}
        }
        let mut meant = meant.to_vec();
        meant.dedup_by(|one, other| std::ptr::eq(*one, *other));
        Ok(Op::Call(meant, parts, (!is_free).then_some(price)))
    }
}
