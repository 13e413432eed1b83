//! Variable composition: several expressions share inputs, and named variables that are computed on first use.

use std::sync::Arc;

use bumpalo::Bump;

use super::decl_type::DeclType;
use super::interpreter::{EvalError, Interpreter, Meter};
use super::library::authorization::{AuthorizationCheck, AuthorizationDecision};
use super::value::Val;
use super::{Environment, Program, Variable};
use crate::json::Value;
use crate::validation::MAX_VARIABLES;

/// The maximum depth of an expression together with the variables that it uses. It bounds the interpreter's recursion.
const MAX_DEPTH: usize = 400;

pub(super) struct LazyVariable {
    pub(super) name: String,
    pub(super) program: Result<Program, String>,
}

/// The inputs and the variables of a group of expressions.
pub(crate) struct Composition {
    /// The name and type of each input, and then of each variable.
    declarations: Vec<(String, Arc<DeclType>)>,
    input_count: usize,
    variables: Vec<LazyVariable>,
    is_stored: bool,
}

impl Composition {
    /// Compiles the variables, given as names and expressions. Each can use the earlier ones as `variables.<name>`.
    pub(crate) fn new(
        inputs: Vec<(String, Arc<DeclType>)>,
        variables: &[(&str, &str)],
        is_stored: bool,
    ) -> Self {
        let variables = &variables[..variables.len().min(MAX_VARIABLES)];
        let mut this = Self {
            input_count: inputs.len(),
            declarations: inputs,
            variables: Vec::new(),
            is_stored,
        };
        // All expressions have the same slots. Those of later variables have no name yet.
        let unnamed = (String::new(), DeclType::any());
        this.declarations
            .resize(this.input_count + variables.len(), unnamed);
        for (index, (name, source)) in variables.iter().enumerate() {
            let program = this.compile(source, false, &[]);
            let output = program.as_ref().map(|program| &program.output_type);
            let decl_type = output.map_or_else(|_| DeclType::any(), DeclType::from_type);
            this.declarations[this.input_count + index] = (format!("variables.{name}"), decl_type);
            let name = (*name).to_owned();
            this.variables.push(LazyVariable { name, program });
        }
        this
    }

    /// Returns the compile error of a variable.
    pub(crate) fn variable_error(&self, index: usize) -> Option<&String> {
        self.variables.get(index)?.program.as_ref().err()
    }

    /// Compiles an expression. It cannot use the declarations whose names start with one of `hidden`.
    pub(crate) fn compile(
        &self,
        source: &str,
        has_patch_types: bool,
        hidden: &[&str],
    ) -> Result<Program, String> {
        let is_hidden = |name: &str| hidden.iter().any(|prefix| name.starts_with(prefix));
        let declarations = self.declarations.iter().map(|(name, decl_type)| Variable {
            name: if is_hidden(name) { "" } else { name },
            decl_type,
            is_optional: false,
        });
        let environment = Environment {
            is_stored: self.is_stored,
            has_patch_types,
        };
        let declarations: Vec<_> = declarations.collect();
        let mut program = Program::compile_in(source, &declarations, environment)
            .map_err(|error| error.to_string())?;
        let used = self.variables.iter().enumerate();
        let used = used.filter(|(index, _)| program.uses(self.input_count + index));
        let depths = used.filter_map(|(_, variable)| Some(variable.program.as_ref().ok()?.depth));
        program.depth += depths.max().unwrap_or(0);
        if program.depth > MAX_DEPTH {
            return Err("compilation failed: the variables are nested too deeply".to_owned());
        }
        // The evaluator uses the declarations of the composition.
        program.variables = Vec::new();
        Ok(program)
    }

    /// Starts an evaluation with a value for each input, the authorization decisions so far, and a limit on its work.
    pub(crate) fn evaluator<'a>(
        &'a self,
        arena: &'a Bump,
        inputs: &[&'a Value],
        decisions: &'a [(AuthorizationCheck, AuthorizationDecision)],
        work: u64,
    ) -> Evaluator<'a> {
        let mut meter = Meter::new(arena, work);
        meter.decisions = decisions;
        let declared = self.declarations[..self.input_count].iter().zip(inputs);
        let scope =
            declared.map(|((_, decl_type), value)| Val::from_json(&meter, value, decl_type));
        let scope = scope.collect();
        Evaluator(Interpreter::new(meter, scope, &self.variables))
    }
}

/// Evaluates the expressions of a [`Composition`] for one set of inputs.
pub(crate) struct Evaluator<'a>(Interpreter<'a>);

impl<'a> Evaluator<'a> {
    /// Evaluates an expression, and subtracts its cost from `budget`.
    pub(crate) fn eval(
        &mut self,
        program: &'a Program,
        budget: &mut u64,
    ) -> Result<Value, EvalError> {
        let (result, cost) = self.0.run(&program.plan);
        *budget = budget.checked_sub(cost).ok_or(EvalError::OutOfBudget)?;
        result?.to_unstructured(&self.0.meter)
    }

    pub(crate) fn remaining_work(&self) -> u64 {
        self.0.meter.work.get()
    }
}
