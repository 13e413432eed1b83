//! Runs a plan, and stops it when it has cost too much.
//!
//! Upstream's costs leave some work out: to compare two deep objects costs 1. So the real work and memory are counted, too.

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;

use bumpalo::Bump;

use super::ast::{Literal, Selection};
use super::cost::Price;
use super::decl_type::Declared;
use super::library::Function;
use super::plan::{Op, Step};
use super::value::{List, Map, Val};
use crate::json::Value;

/// The most that one expression may cost.
const MOST_COST: u64 = 1_000_000;

/// The most memory of one expression.
const MOST_BYTES: usize = 64 << 20;

/// How deep the values of an expression may be.
const DEEPEST: usize = 256;

/// What is left for all expressions about one object.
#[derive(Clone, Debug)]
pub struct Budget {
    /// In upstream's units.
    pub cost: u64,
    /// In steps of some ten nanoseconds.
    work: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            cost: 10_000_000,
            work: 40_000_000,
        }
    }
}

/// Why an expression has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Such as `division by zero`.
    Error(Cow<'static, str>),
    /// A function got values of types that it does not take.
    NoOverload,
    /// This expression costs too much.
    TooExpensive,
    /// The budget is used up.
    OutOfBudget,
}

impl Fault {
    /// Whether the whole expression ends, even where `||` would pass over an error.
    pub(crate) fn is_final(&self) -> bool {
        matches!(self, Self::TooExpensive | Self::OutOfBudget)
    }
}

impl std::fmt::Display for Fault {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::Error(why) => why,
            Self::NoOverload => "no such overload",
            Self::TooExpensive => "operation cancelled: actual cost limit exceeded",
            Self::OutOfBudget => "the cost budget is used up",
        })
    }
}

impl From<&'static str> for Fault {
    fn from(why: &'static str) -> Self {
        Self::Error(why.into())
    }
}

impl From<String> for Fault {
    /// Errors quote values, and loops copy errors. So long ones are cut.
    fn from(why: String) -> Self {
        Self::Error(
            if why.len() > 1024 {
                why.chars().take(1024).collect()
            } else {
                why
            }
            .into(),
        )
    }
}

pub(super) type Outcome<'a> = Result<Val<'a>, Fault>;

/// Gives out time and memory.
pub(super) struct Meter<'a> {
    arena: &'a Bump,
    work: Cell<u64>,
    bytes: Cell<usize>,
    depth: Cell<usize>,
}

impl<'a> Meter<'a> {
    pub(super) fn work(&self, steps: usize) -> Result<(), Fault> {
        let left = self.work.get().checked_sub(steps as u64);
        self.work.set(left.unwrap_or(0));
        if left.is_some() {
            Ok(())
        } else {
            Err(Fault::OutOfBudget)
        }
    }

    /// Call this before so many bytes are made.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), Fault> {
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        if self.bytes.get() > MOST_BYTES {
            Err(Fault::TooExpensive)
        } else {
            self.work(bytes / 32)
        }
    }

    /// One step into a value.
    pub(super) fn deeper<T>(&self, look: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
        self.work(1)?;
        let depth = self.depth.replace(self.depth.get() + 1);
        let seen = if depth < DEEPEST {
            look()
        } else {
            Err(Fault::TooExpensive)
        };
        self.depth.set(depth);
        seen
    }

    pub(super) fn keep<T: Copy>(&self, value: T) -> Result<&'a T, Fault> {
        self.reserve(size_of::<T>())?;
        Ok(self.arena.alloc(value))
    }

    pub(super) fn keep_all<T: Copy>(&self, values: &[T]) -> Result<&'a [T], Fault> {
        self.reserve(size_of_val(values))?;
        Ok(self.arena.alloc_slice_copy(values))
    }

    pub(super) fn keep_text(&self, text: &str) -> Result<&'a str, Fault> {
        self.reserve(text.len())?;
        Ok(self.arena.alloc_str(text))
    }

    pub(super) fn text(&self, text: impl AsRef<str>) -> Outcome<'a> {
        self.keep_text(text.as_ref()).map(Val::Text)
    }

    pub(super) fn list(&self, items: impl IntoIterator<Item = Outcome<'a>>) -> Outcome<'a> {
        let items = items
            .into_iter()
            .take(MOST_BYTES / size_of::<Val<'_>>() + 1)
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Val::List(List::Made(self.keep_all(&items)?, None)))
    }

    pub(super) fn optional(&self, value: Option<Val<'a>>) -> Outcome<'a> {
        value
            .map(|value| self.keep(value))
            .transpose()
            .map(Val::Optional)
    }
}

pub(super) fn run(
    plan: &Op,
    variables: &[(Arc<Declared>, bool, bool)],
    values: &[Option<&Value>],
    budget: &mut Budget,
) -> Result<Value, Fault> {
    let arena = Bump::new();
    let meter = Meter {
        arena: &arena,
        work: budget.work.into(),
        bytes: 0.into(),
        depth: 0.into(),
    };
    let mut scope = Vec::with_capacity(8);
    for (number, (declared, is_optional, _)) in variables.iter().enumerate() {
        let value = values
            .get(number)
            .copied()
            .flatten()
            .map(|value| Val::of(&meter, value, declared));
        scope.push(match is_optional {
            true => value.transpose().and_then(|value| meter.optional(value)),
            false => value.unwrap_or(Err("no such attribute".into())),
        });
    }
    let mut run = Run {
        meter,
        scope,
        collected: Vec::new(),
        owed: Vec::new(),
        cost: 0,
    };
    let result = run.visit(plan).and_then(|value| value.to_json(&run.meter));
    let left = budget.cost.checked_sub(run.cost);
    *budget = Budget {
        cost: left.unwrap_or(0),
        work: run.meter.work.get(),
    };
    left.ok_or(Fault::OutOfBudget).and(result)
}

struct Run<'a> {
    meter: Meter<'a>,
    /// An error counts only when its variable is used.
    scope: Vec<Outcome<'a>>,
    /// What the running loops have collected, the innermost last: items, or keys and values in turn.
    collected: Vec<Val<'a>>,
    /// Places of bound variables, and what they cost. Upstream pays for one when it is first used.
    owed: Vec<(usize, u64)>,
    cost: u64,
}

impl<'a> Run<'a> {
    fn pay(&mut self, cost: u64) -> Result<(), Fault> {
        self.cost = self.cost.saturating_add(cost);
        if self.cost > MOST_COST {
            Err(Fault::TooExpensive)
        } else {
            Ok(())
        }
    }

    /// Runs a part whose error may not matter.
    fn attempt(&mut self, op: &'a Op) -> Result<Outcome<'a>, Fault> {
        match self.visit(op) {
            Err(fault) if fault.is_final() => Err(fault),
            outcome => Ok(outcome),
        }
    }

    fn visit(&mut self, op: &'a Op) -> Outcome<'a> {
        self.meter.work(1)?;
        match op {
            Op::Literal(literal) => Ok(match literal {
                Literal::Null => Val::Null,
                Literal::Bool(value) => Val::Bool(*value),
                Literal::Int(value) => Val::Int(*value),
                Literal::Uint(value) => Val::Uint(*value),
                Literal::Double(value) => Val::Double(*value),
                Literal::Text(value) => Val::Text(value),
                Literal::Bytes(value) => Val::Bytes(value),
            }),
            Op::Type(name) => Ok(Val::Type(name)),
            Op::Pattern(pattern) => Ok(Val::Pattern(pattern)),
            Op::Variable(place) => {
                let owed = self
                    .owed
                    .iter_mut()
                    .find(|(of, _)| of == place)
                    .map(|(_, cost)| std::mem::take(cost));
                self.pay(owed.unwrap_or(0))?;
                self.scope[*place].clone()
            }
            Op::Path { start, steps, cost } => {
                self.pay(*cost)?;
                let start = self.visit(start)?;
                if steps.is_empty() {
                    Ok(start)
                } else {
                    self.path(start, steps)
                }
            }
            Op::If(parts) => match self.visit(&parts[0])? {
                Val::Bool(holds) => self.visit(&parts[if holds { 1 } else { 2 }]),
                _ => Err(Fault::NoOverload),
            },
            Op::Logic(ends, parts) => {
                let mut outcome = Ok(Val::Bool(!ends));
                for part in &**parts {
                    match self.attempt(part)? {
                        Ok(Val::Bool(value)) if value == *ends => return Ok(Val::Bool(value)),
                        Ok(Val::Bool(_)) => {}
                        wrong => outcome = outcome.and(wrong).and(Err(Fault::NoOverload)),
                    }
                }
                outcome
            }
            Op::Otherwise(unwraps, parts) => match self.visit(&parts[0])? {
                Val::Optional(None) => self.visit(&parts[1]),
                some @ Val::Optional(Some(value)) => Ok(if *unwraps { *value } else { some }),
                _ => Err(Fault::NoOverload),
            },
            Op::Call(functions, parts, price) => self.call(functions, parts, *price),
            Op::List(parts, optional, cost) => {
                let items = self.entries(parts, 1, optional, *cost)?;
                Ok(Val::List(List::Made(self.meter.keep_all(&items)?, None)))
            }
            Op::Map(parts, optional, cost) => {
                let entries = self.entries(parts, 2, optional, *cost)?;
                Map::make(&self.meter, &entries, true)
            }
            Op::Fold(variables, parts) => {
                let (scope, collected) = (self.scope.len(), self.collected.len());
                let outcome = self.fold(*variables, parts);
                self.scope.truncate(scope);
                self.collected.truncate(collected);
                outcome
            }
            Op::Collect(parts) => self.collect(parts),
            Op::Bind(parts) => {
                let before = self.cost;
                let value = self.attempt(&parts[0])?;
                self.owed.push((
                    self.scope.len(),
                    std::mem::replace(&mut self.cost, before) - before,
                ));
                self.scope.push(value);
                let outcome = self.visit(&parts[1]);
                self.scope.pop();
                self.owed.pop();
                outcome
            }
        }
    }

    fn path(&mut self, start: Val<'a>, steps: &'a [Step]) -> Outcome<'a> {
        let is_test = steps
            .last()
            .is_some_and(|last| last.selection == Selection::Test);
        let absent = if is_test {
            Val::Bool(false)
        } else {
            Val::Optional(None)
        };
        let (mut value, mut is_optional) = match start {
            Val::Optional(None) => return Ok(absent),
            Val::Optional(Some(inner)) => (*inner, true),
            _ => (start, false),
        };
        for step in steps {
            is_optional |= step.selection == Selection::Optional;
            self.pay((!is_optional).into())?;
            let key = self.visit(&step.key)?;
            if !matches!(
                key,
                Val::Text(_) | Val::Int(_) | Val::Uint(_) | Val::Bool(_) | Val::Double(_)
            ) {
                return Err(format!("invalid qualifier type: {}", key.type_name()).into());
            }
            value = match value.part(&self.meter, key)? {
                Some(part) => part,
                None if is_optional || step.selection == Selection::Test => return Ok(absent),
                None if matches!(value, Val::List(_)) => {
                    return Err(format!("index out of bounds: {}", key.shown()).into());
                }
                None => return Err(format!("no such key: {}", key.shown()).into()),
            };
            self.pay(is_optional.into())?;
        }
        match (is_test, is_optional) {
            (true, _) => Ok(Val::Bool(true)),
            (_, true) => self.meter.optional(Some(value)),
            _ => Ok(value),
        }
    }

    fn call(
        &mut self,
        functions: &[&Function],
        parts: &'a [Op],
        price: Option<Price>,
    ) -> Outcome<'a> {
        let (mut arguments, mut failed) = ([Val::Null; 4], None);
        for (argument, part) in arguments.iter_mut().zip(parts) {
            match self.attempt(part)? {
                Ok(value) => *argument = value,
                Err(fault) if parts.len() > 2 => return Err(fault),
                Err(fault) => failed = failed.or(Some(fault)),
            }
            self.meter.work(argument.bytes() / 32)?;
        }
        let arguments = &arguments[..parts.len()];
        let outcome = failed.map(Err).unwrap_or_else(|| {
            let mut outcomes = functions
                .iter()
                .map(|function| (function.run)(&self.meter, arguments));
            outcomes
                .find(|outcome| !matches!(outcome, Err(Fault::NoOverload)))
                .unwrap_or(Err(Fault::NoOverload))
        });
        if let Some(price) = price {
            self.pay(price.actual(
                &self.meter,
                arguments,
                *outcome.as_ref().unwrap_or(&Val::Null),
            )?)?;
        }
        outcome
    }

    /// The values of a literal list or map. An entry has `width` parts, and is left out if its last one is an empty optional.
    fn entries(
        &mut self,
        parts: &'a [Op],
        width: usize,
        optional: &[bool],
        cost: u64,
    ) -> Result<Vec<Val<'a>>, Fault> {
        self.pay(cost)?;
        let mut values = Vec::with_capacity(parts.len());
        for (entry, is_optional) in parts.chunks(width).zip(optional) {
            let before = values.len();
            for part in entry {
                values.push(self.visit(part)?);
            }
            match values.pop_if(|_| *is_optional) {
                Some(Val::Optional(Some(value))) => values.push(*value),
                Some(Val::Optional(None)) => values.truncate(before),
                Some(_) => {
                    return Err(
                        "cannot initialize an optional entry from a value that is not optional"
                            .into(),
                    );
                }
                None => {}
            }
        }
        Ok(values)
    }

    fn fold(
        &mut self,
        variables: usize,
        [range, first, condition, step, last]: &'a [Op; 5],
    ) -> Outcome<'a> {
        let range = self.visit(range)?;
        let (count, entries) = match range {
            Val::List(list) => (list.len(), Vec::new()),
            Val::Map(map) => (map.len(), map.entries(&self.meter)?),
            _ => return Err(format!("got '{}', expected iterable type", range.type_name()).into()),
        };
        let (result, collected) = (self.scope.len(), self.collected.len());
        let first = self.visit(first)?;
        self.scope.push(Ok(first));
        for number in 0..count {
            self.scope.truncate(result + 1);
            if let Some((key, value)) = entries.get(number) {
                self.scope
                    .extend([Ok(*key), Ok(*value)].into_iter().take(variables));
            } else if let Val::List(list) = range {
                self.scope.extend(
                    [Ok(Val::count(number)), list.get(&self.meter, number)]
                        .into_iter()
                        .skip(2 - variables),
                );
            }
            if let Ok(Val::Bool(false)) = self.attempt(condition)? {
                break;
            }
            let outcome = self.attempt(step)?;
            // Only `all` and `exists` can get over an error.
            if matches!(first, Val::Bool(_)) || self.scope[result].is_ok() {
                self.scope[result] = outcome;
            }
        }
        let last = self.visit(last)?;
        match first {
            Val::List(_) => Ok(Val::List(List::Made(
                self.meter.keep_all(&self.collected[collected..])?,
                None,
            ))),
            Val::Map(_) => Map::make(&self.meter, &self.collected[collected..], false),
            _ => Ok(last),
        }
    }

    fn collect(&mut self, parts: &'a [Op]) -> Outcome<'a> {
        // Upstream pays for the variable with the result, and for a call.
        self.pay(2)?;
        match (self.visit(&parts[0])?, parts.get(1)) {
            (key, Some(value)) => {
                let value = self.visit(value)?;
                self.collected.extend([key, value]);
            }
            (Val::List(List::Made(items, _)), _) if matches!(parts[0], Op::List(..)) => {
                self.collected.extend(items)
            }
            (Val::Map(map), _) => {
                self.meter.reserve(map.len() * 2 * size_of::<Val<'_>>())?;
                self.collected.extend(
                    map.entries(&self.meter)?
                        .into_iter()
                        .flat_map(<[_; 2]>::from),
                );
            }
            _ => return Err(Fault::NoOverload),
        }
        Ok(Val::Null)
    }
}
