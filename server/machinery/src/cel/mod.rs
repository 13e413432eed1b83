//! The Common Expression Language (CEL) as in Kubernetes 1.37, with the same functions, types, costs and errors.
//!
//! Compilation has these stages: `lexer` and `parser` build the `ast` and expand `macros`; `checker` assigns `types`;
//! `literals` validates constants; `estimate` computes the worst-case cost; `plan` produces what the `interpreter`
//! evaluates. A `value` borrows from the input JSON and interprets it according to its `decl_type`. `library` declares
//! all functions, each with its `cost` model. `composition` adds the lazy variables of admission policies.

mod ast;
mod checker;
mod composition;
mod cost;
mod decl_type;
mod estimate;
mod interpreter;
mod lexer;
mod library;
mod literals;
mod macros;
mod parser;
mod plan;
mod types;
mod value;

use std::sync::Arc;

use ast::Issue;
pub(crate) use composition::{Composition, Evaluator};
pub use decl_type::DeclType;
pub use interpreter::{Budget, EvalError};
pub(crate) use library::authorization::{AUTHORIZER, RESOURCE_CHECK};
pub use library::authorization::{AuthorizationCheck, AuthorizationDecision};

pub use self::types::Type;
use crate::json::Value;

/// A variable declaration.
pub struct Variable<'a> {
    /// The name.
    pub name: &'a str,
    /// The type of its values.
    pub decl_type: &'a Arc<DeclType>,
    /// Whether the value is wrapped in an `optional`.
    pub is_optional: bool,
}

/// An error from compiling an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompileError {
    /// A syntax or type error.
    Compilation(String),
    /// A constant in the expression cannot be evaluated.
    Instantiation(String),
}

impl std::fmt::Display for CompileError {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Compilation(message) => write!(out, "compilation failed: {message}"),
            Self::Instantiation(message) => write!(out, "program instantiation failed: {message}"),
        }
    }
}

/// The optional parts of the language.
#[derive(Clone, Copy, Default)]
struct Environment {
    /// Whether the newest functions are available.
    is_stored: bool,
    /// Whether `Object{..}` and `JSONPatch{..}` are available.
    has_patch_types: bool,
}

/// A compiled expression.
pub struct Program {
    plan: plan::Op,
    /// For each variable: its type, whether it is optional, and whether it is referenced.
    variables: Vec<(Arc<DeclType>, bool, bool)>,
    /// The type of the result.
    pub output_type: Type,
    /// The estimated worst-case cost.
    pub estimated_cost: u64,
    /// The total size of its regular expressions.
    pub(crate) pattern_size: u64,
    /// The depth of its syntax tree.
    depth: usize,
}

/// Parses an expression without checking its names or types.
pub(crate) fn check_syntax(source: &str) -> Result<(), String> {
    parser::parse(source)
        .map(drop)
        .map_err(|issue| ast::format_issues(source, vec![issue]))
}

impl Program {
    /// Compiles an expression. The newest functions are only available if `is_stored` is set, so that the previous
    /// release can compile every newly written expression.
    ///
    /// # Errors
    ///
    /// Fails if the expression is invalid for these variables.
    pub fn compile(
        source: &str,
        variables: &[Variable<'_>],
        is_stored: bool,
    ) -> Result<Self, CompileError> {
        let environment = Environment {
            is_stored,
            has_patch_types: false,
        };
        Self::compile_in(source, variables, environment)
    }

    fn compile_in(
        source: &str,
        variables: &[Variable<'_>],
        environment: Environment,
    ) -> Result<Self, CompileError> {
        let to_error =
            |issues: Vec<Issue>| CompileError::Compilation(ast::format_issues(source, issues));
        let mut expr = parser::parse(source).map_err(|issue| to_error(vec![issue]))?;
        let used = checker::check(&mut expr, variables, environment).map_err(to_error)?;
        literals::check(&expr).map_err(to_error)?;
        let (plan, pattern_size) = plan::plan(&expr).map_err(CompileError::Instantiation)?;
        Ok(Self {
            plan,
            estimated_cost: estimate::estimate(&expr, variables),
            variables: variables
                .iter()
                .zip(used)
                .map(|(variable, is_used)| {
                    (variable.decl_type.clone(), variable.is_optional, is_used)
                })
                .collect(),
            depth: expr.depth,
            output_type: expr.ty,
            pattern_size,
        })
    }

    /// Returns whether the expression references the variable at this index.
    #[must_use]
    pub fn uses(&self, variable: usize) -> bool {
        self.variables
            .get(variable)
            .is_some_and(|(.., is_used)| *is_used)
    }

    /// Evaluates the expression with a value for each variable, and charges its cost to the budget. Results that JSON
    /// cannot represent are returned as strings.
    ///
    /// # Errors
    ///
    /// Fails on a runtime error, or if a cost limit is exceeded.
    pub fn eval(&self, values: &[Option<&Value>], budget: &mut Budget) -> Result<Value, EvalError> {
        interpreter::eval(&self.plan, &self.variables, values, budget)
    }
}
