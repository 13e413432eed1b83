//! Evaluates a plan and enforces cost limits.
//!
//! Upstream's cost model has gaps: comparing two deeply nested objects costs 1. Actual work and memory are therefore
//! metered too.

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;

use bumpalo::Bump;

use super::ast::{Literal, Selection};
use super::composition::LazyVariable;
use super::cost::CostModel;
use super::decl_type::DeclType;
use super::library::Function;
use super::library::authorization::{AuthorizationCheck, AuthorizationDecision};
use super::plan::{Op, Step};
use super::value::{List, Map, Val};
use crate::json::Value;

/// The cost limit for a single expression.
const PER_CALL_COST_LIMIT: u64 = 1_000_000;

/// The memory limit for a single expression.
const MAX_MEMORY_BYTES: usize = 64 << 20;

/// The maximum nesting depth of values.
const MAX_DEPTH: usize = 256;

/// The remaining budget, shared by all expressions evaluated for one object.
#[derive(Clone, Debug)]
pub struct Budget {
    /// The remaining cost, in upstream's units.
    pub cost: u64,
    /// The remaining work, in steps of roughly ten nanoseconds.
    pub work: u64,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            cost: 10_000_000,
            work: 40_000_000,
        }
    }
}

/// An error from evaluating an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EvalError {
    /// A runtime error, such as `division by zero`.
    Error(Cow<'static, str>),
    /// No overload of a function accepts the argument types.
    NoOverload,
    /// The expression exceeded a per-call limit.
    CostLimitExceeded,
    /// The shared [`Budget`] is exhausted.
    OutOfBudget,
    /// The expression must be evaluated again with the decision for this check.
    NeedsAuthorization(Box<AuthorizationCheck>),
}

impl EvalError {
    /// Returns whether the error aborts evaluation, even where `||` would absorb an ordinary error.
    pub(crate) fn is_fatal(&self) -> bool {
        !matches!(self, Self::Error(_) | Self::NoOverload)
    }
}

impl std::fmt::Display for EvalError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::Error(message) => message,
            Self::NoOverload => "no such overload",
            Self::CostLimitExceeded => "operation cancelled: actual cost limit exceeded",
            Self::OutOfBudget => "cost budget exhausted",
            Self::NeedsAuthorization(_) => "no authorizer is available",
        })
    }
}

impl From<&'static str> for EvalError {
    fn from(message: &'static str) -> Self {
        Self::Error(message.into())
    }
}

impl From<String> for EvalError {
    /// Truncates long messages, because errors quote values and comprehensions clone errors.
    fn from(message: String) -> Self {
        Self::Error(
            if message.len() > 1024 {
                message.chars().take(1024).collect()
            } else {
                message
            }
            .into(),
        )
    }
}

pub(super) type EvalResult<'a> = Result<Val<'a>, EvalError>;

/// Meters work and memory, and allocates from the arena.
pub(super) struct Meter<'a> {
    arena: &'a Bump,
    pub(super) decisions: &'a [(AuthorizationCheck, AuthorizationDecision)],
    pub(super) work: Cell<u64>,
    bytes: Cell<usize>,
    depth: Cell<usize>,
}

impl<'a> Meter<'a> {
    pub(super) fn new(arena: &'a Bump, work: u64) -> Self {
        Self {
            arena,
            decisions: &[],
            work: work.into(),
            bytes: 0.into(),
            depth: 0.into(),
        }
    }

    pub(super) fn charge(&self, steps: usize) -> Result<(), EvalError> {
        let remaining = self.work.get().checked_sub(steps as u64);
        self.work.set(remaining.unwrap_or(0));
        if remaining.is_some() {
            Ok(())
        } else {
            Err(EvalError::OutOfBudget)
        }
    }

    /// Accounts for an allocation of this size. Call it before allocating.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), EvalError> {
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        if self.bytes.get() > MAX_MEMORY_BYTES {
            Err(EvalError::CostLimitExceeded)
        } else {
            self.charge(bytes / 32)
        }
    }

    /// Runs `visit` one level deeper in a value, enforcing the depth limit.
    pub(super) fn descend<T>(
        &self,
        visit: impl FnOnce() -> Result<T, EvalError>,
    ) -> Result<T, EvalError> {
        self.charge(1)?;
        let depth = self.depth.replace(self.depth.get() + 1);
        let result = if depth < MAX_DEPTH {
            visit()
        } else {
            Err(EvalError::CostLimitExceeded)
        };
        self.depth.set(depth);
        result
    }

    pub(super) fn alloc<T: Copy>(&self, value: T) -> Result<&'a T, EvalError> {
        self.reserve(size_of::<T>())?;
        Ok(self.arena.alloc(value))
    }

    pub(super) fn alloc_slice<T: Copy>(&self, values: &[T]) -> Result<&'a [T], EvalError> {
        self.reserve(size_of_val(values))?;
        Ok(self.arena.alloc_slice_copy(values))
    }

    pub(super) fn alloc_str(&self, text: &str) -> Result<&'a str, EvalError> {
        self.reserve(text.len())?;
        Ok(self.arena.alloc_str(text))
    }

    pub(super) fn string(&self, text: impl AsRef<str>) -> EvalResult<'a> {
        self.alloc_str(text.as_ref()).map(Val::Str)
    }

    pub(super) fn list(&self, items: impl IntoIterator<Item = EvalResult<'a>>) -> EvalResult<'a> {
        let items = items
            .into_iter()
            .take(MAX_MEMORY_BYTES / size_of::<Val<'_>>() + 1)
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Val::List(List::Owned(self.alloc_slice(&items)?, None)))
    }

    pub(super) fn optional(&self, value: Option<Val<'a>>) -> EvalResult<'a> {
        value
            .map(|value| self.alloc(value))
            .transpose()
            .map(Val::Optional)
    }
}

pub(super) fn eval(
    plan: &Op,
    variables: &[(Arc<DeclType>, bool, bool)],
    values: &[Option<&Value>],
    budget: &mut Budget,
) -> Result<Value, EvalError> {
    let arena = Bump::new();
    let meter = Meter::new(&arena, budget.work);
    let mut scope = Vec::with_capacity(8);
    for (index, (decl_type, is_optional, _)) in variables.iter().enumerate() {
        let value = values
            .get(index)
            .copied()
            .flatten()
            .map(|value| Val::from_json(&meter, value, decl_type));
        scope.push(match is_optional {
            true => value.transpose().and_then(|value| meter.optional(value)),
            false => value.unwrap_or(Err("no such attribute".into())),
        });
    }
    let mut interpreter = Interpreter::new(meter, scope, &[]);
    let result = interpreter
        .visit(plan)
        .and_then(|value| value.to_json(&interpreter.meter));
    let remaining = budget.cost.checked_sub(interpreter.cost);
    *budget = Budget {
        cost: remaining.unwrap_or(0),
        work: interpreter.meter.work.get(),
    };
    remaining.ok_or(EvalError::OutOfBudget).and(result)
}

pub(super) struct Interpreter<'a> {
    pub(super) meter: Meter<'a>,
    /// An error stored here only surfaces when its variable is read.
    scope: Vec<EvalResult<'a>>,
    /// The accumulators of the active comprehensions, innermost last: elements, or alternating keys and values.
    accumulated: Vec<Val<'a>>,
    /// The slots of bound variables and their costs. Upstream charges for a binding on first use.
    deferred_cost: Vec<(usize, u64)>,
    /// The cost of the current expression.
    cost: u64,
    /// The variables that are computed on first use. They have the last of the global slots.
    lazy: &'a [LazyVariable],
    global_count: usize,
    /// The slots of the lazy variables that have not been computed yet.
    is_pending: Vec<bool>,
    /// The cost of the lazy variables that the current expression has computed.
    lazy_cost: u64,
}

impl<'a> Interpreter<'a> {
    pub(super) fn new(
        meter: Meter<'a>,
        mut scope: Vec<EvalResult<'a>>,
        lazy: &'a [LazyVariable],
    ) -> Self {
        let mut is_pending = Vec::new();
        if !lazy.is_empty() {
            is_pending.resize(scope.len(), false);
            is_pending.resize(scope.len() + lazy.len(), true);
            scope.resize(is_pending.len(), Ok(Val::Null));
        }
        Self {
            meter,
            global_count: scope.len(),
            scope,
            accumulated: Vec::new(),
            deferred_cost: Vec::new(),
            cost: 0,
            lazy,
            is_pending,
            lazy_cost: 0,
        }
    }

    /// Evaluates an expression. Also returns its cost, including that of the lazy variables that it computed.
    pub(super) fn run(&mut self, plan: &'a Op) -> (EvalResult<'a>, u64) {
        let result = self.visit(plan);
        let cost =
            std::mem::take(&mut self.cost).saturating_add(std::mem::take(&mut self.lazy_cost));
        (result, cost)
    }

    /// Computes a lazy variable. It has its own cost limit, and does not see the locals of the current expression.
    #[cold]
    fn compute(&mut self, slot: usize) {
        let LazyVariable { name, program } = &self.lazy[slot + self.lazy.len() - self.global_count];
        let locals = self.scope.split_off(self.global_count);
        let deferred_cost = std::mem::take(&mut self.deferred_cost);
        let cost = std::mem::take(&mut self.cost);
        let result = match program {
            Ok(program) => self.visit(&program.plan).map_err(|error| match error {
                _ if error.is_fatal() => error,
                _ => format!("composited variable {name:?} fails to evaluate: {error}").into(),
            }),
            Err(error) => {
                Err(format!("composited variable {name:?} fails to compile: {error}").into())
            }
        };
        self.lazy_cost = self.lazy_cost.saturating_add(self.cost);
        (self.cost, self.deferred_cost) = (cost, deferred_cost);
        self.scope.extend(locals);
        (self.scope[slot], self.is_pending[slot]) = (result, false);
    }

    fn add_cost(&mut self, cost: u64) -> Result<(), EvalError> {
        self.cost = self.cost.saturating_add(cost);
        if self.cost > PER_CALL_COST_LIMIT {
            Err(EvalError::CostLimitExceeded)
        } else {
            Ok(())
        }
    }

    /// Evaluates an operand whose error may be absorbed. Only fatal errors are propagated.
    fn try_visit(&mut self, op: &'a Op) -> Result<EvalResult<'a>, EvalError> {
        match self.visit(op) {
            Err(error) if error.is_fatal() => Err(error),
            result => Ok(result),
        }
    }

    fn visit(&mut self, op: &'a Op) -> EvalResult<'a> {
        self.meter.charge(1)?;
        match op {
            Op::Literal(literal) => Ok(match literal {
                Literal::Null => Val::Null,
                Literal::Bool(value) => Val::Bool(*value),
                Literal::Int(value) => Val::Int(*value),
                Literal::Uint(value) => Val::Uint(*value),
                Literal::Double(value) => Val::Double(*value),
                Literal::Str(value) => Val::Str(value),
                Literal::Bytes(value) => Val::Bytes(value),
            }),
            Op::Type(name) => Ok(Val::Type(name)),
            Op::Pattern(pattern) => Ok(Val::Pattern(pattern)),
            Op::Variable(slot) => {
                if self.is_pending.get(*slot) == Some(&true) {
                    self.compute(*slot);
                }
                let deferred_cost = self
                    .deferred_cost
                    .iter_mut()
                    .find(|(bound_slot, _)| bound_slot == slot)
                    .map(|(_, cost)| std::mem::take(cost));
                self.add_cost(deferred_cost.unwrap_or(0))?;
                self.scope[*slot].clone()
            }
            Op::Path { start, steps, cost } => {
                self.add_cost(*cost)?;
                let start = self.visit(start)?;
                if steps.is_empty() {
                    Ok(start)
                } else {
                    self.path(start, steps)
                }
            }
            Op::Conditional(operands) => match self.visit(&operands[0])? {
                Val::Bool(condition) => self.visit(&operands[if condition { 1 } else { 2 }]),
                _ => Err(EvalError::NoOverload),
            },
            Op::Logical(short_circuit, operands) => {
                let mut result = Ok(Val::Bool(!short_circuit));
                for operand in &**operands {
                    match self.try_visit(operand)? {
                        Ok(Val::Bool(value)) if value == *short_circuit => {
                            return Ok(Val::Bool(value));
                        }
                        Ok(Val::Bool(_)) => {}
                        other => result = result.and(other).and(Err(EvalError::NoOverload)),
                    }
                }
                result
            }
            Op::OptionalOr(unwraps, operands) => match self.visit(&operands[0])? {
                Val::Optional(None) => self.visit(&operands[1]),
                some @ Val::Optional(Some(value)) => Ok(if *unwraps { *value } else { some }),
                _ => Err(EvalError::NoOverload),
            },
            Op::Call(functions, operands, cost_model) => {
                self.call(functions, operands, *cost_model)
            }
            Op::List(operands, optional, cost) => {
                let items = self.entries(operands, 1, optional, *cost)?;
                Ok(Val::List(List::Owned(
                    self.meter.alloc_slice(&items)?,
                    None,
                )))
            }
            Op::Map(operands, optional, cost) => {
                let entries = self.entries(operands, 2, optional, *cost)?;
                Map::from_pairs(&self.meter, &entries, true)
            }
            Op::Comprehension(variables, operands) => {
                let (scope, accumulated) = (self.scope.len(), self.accumulated.len());
                let result = self.fold(*variables, operands);
                self.scope.truncate(scope);
                self.accumulated.truncate(accumulated);
                result
            }
            Op::Accumulate(operands) => self.collect(operands),
            Op::Bind(operands) => {
                let before = self.cost;
                let value = self.try_visit(&operands[0])?;
                self.deferred_cost.push((
                    self.scope.len(),
                    std::mem::replace(&mut self.cost, before) - before,
                ));
                self.scope.push(value);
                let result = self.visit(&operands[1]);
                self.scope.pop();
                self.deferred_cost.pop();
                result
            }
        }
    }

    fn path(&mut self, start: Val<'a>, steps: &'a [Step]) -> EvalResult<'a> {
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
            self.add_cost((!is_optional).into())?;
            let key = self.visit(&step.key)?;
            if !matches!(
                key,
                Val::Str(_) | Val::Int(_) | Val::Uint(_) | Val::Bool(_) | Val::Double(_)
            ) {
                return Err(format!("invalid qualifier type: {}", key.type_name()).into());
            }
            value = match value.lookup(&self.meter, key)? {
                Some(lookup) => lookup,
                None if is_optional || step.selection == Selection::Test => return Ok(absent),
                None if matches!(value, Val::List(_)) => {
                    return Err(format!("index out of bounds: {}", key.display()).into());
                }
                None => return Err(format!("no such key: {}", key.display()).into()),
            };
            self.add_cost(is_optional.into())?;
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
        operands: &'a [Op],
        cost_model: Option<CostModel>,
    ) -> EvalResult<'a> {
        let (mut arguments, mut first_error) = ([Val::Null; 4], None);
        for (argument, operand) in arguments.iter_mut().zip(operands) {
            match self.try_visit(operand)? {
                Ok(value) => *argument = value,
                Err(error) if operands.len() > 2 => return Err(error),
                Err(error) => first_error = first_error.or(Some(error)),
            }
            self.meter.charge(argument.byte_len() / 32)?;
        }
        let arguments = &arguments[..operands.len()];
        let result = first_error.map(Err).unwrap_or_else(|| {
            let mut results = functions
                .iter()
                .map(|function| (function.eval)(&self.meter, arguments));
            results
                .find(|result| !matches!(result, Err(EvalError::NoOverload)))
                .unwrap_or(Err(EvalError::NoOverload))
        });
        if let Some(cost_model) = cost_model {
            self.add_cost(cost_model.actual(
                &self.meter,
                arguments,
                *result.as_ref().unwrap_or(&Val::Null),
            )?)?;
        }
        result
    }

    /// Evaluates a list or map literal. An entry has `width` operands and is omitted if the last is an empty optional.
    fn entries(
        &mut self,
        operands: &'a [Op],
        width: usize,
        optional: &[bool],
        cost: u64,
    ) -> Result<Vec<Val<'a>>, EvalError> {
        self.add_cost(cost)?;
        let mut values = Vec::with_capacity(operands.len());
        for (entry, is_optional) in operands.chunks(width).zip(optional) {
            let before = values.len();
            for operand in entry {
                values.push(self.visit(operand)?);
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
        [range, init, condition, step, last]: &'a [Op; 5],
    ) -> EvalResult<'a> {
        let range = self.visit(range)?;
        let (count, entries) = match range {
            Val::List(list) => (list.len(), Vec::new()),
            Val::Map(map) => (map.len(), map.entries(&self.meter)?),
            _ => return Err(format!("got '{}', expected iterable type", range.type_name()).into()),
        };
        let (accumulator, accumulated) = (self.scope.len(), self.accumulated.len());
        let init = self.visit(init)?;
        self.scope.push(Ok(init));
        for index in 0..count {
            self.scope.truncate(accumulator + 1);
            if let Some((key, value)) = entries.get(index) {
                self.scope
                    .extend([Ok(*key), Ok(*value)].into_iter().take(variables));
            } else if let Val::List(list) = range {
                self.scope.extend(
                    [Ok(Val::count(index)), list.get(&self.meter, index)]
                        .into_iter()
                        .skip(2 - variables),
                );
            }
            if let Ok(Val::Bool(false)) = self.try_visit(condition)? {
                break;
            }
            let result = self.try_visit(step)?;
            // Only `all` and `exists` can recover from an error.
            if matches!(init, Val::Bool(_)) || self.scope[accumulator].is_ok() {
                self.scope[accumulator] = result;
            }
        }
        let last = self.visit(last)?;
        match init {
            Val::List(_) => Ok(Val::List(List::Owned(
                self.meter.alloc_slice(&self.accumulated[accumulated..])?,
                None,
            ))),
            Val::Map(_) => Map::from_pairs(&self.meter, &self.accumulated[accumulated..], false),
            _ => Ok(last),
        }
    }

    fn collect(&mut self, operands: &'a [Op]) -> EvalResult<'a> {
        // Upstream charges for reading the accumulator and for one call.
        self.add_cost(2)?;
        match (self.visit(&operands[0])?, operands.get(1)) {
            (key, Some(value)) => {
                let value = self.visit(value)?;
                self.accumulated.extend([key, value]);
            }
            (Val::List(List::Owned(items, _)), _) if matches!(operands[0], Op::List(..)) => {
                self.accumulated.extend(items)
            }
            (Val::Map(map), _) => {
                self.meter.reserve(map.len() * 2 * size_of::<Val<'_>>())?;
                self.accumulated.extend(
                    map.entries(&self.meter)?
                        .into_iter()
                        .flat_map(<[_; 2]>::from),
                );
            }
            _ => return Err(EvalError::NoOverload),
        }
        Ok(Val::Null)
    }
}
