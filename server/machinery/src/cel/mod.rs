//! CEL, the Common Expression Language, as Kubernetes 1.37 has it: the same functions, types, costs and errors.
//!
//! Text becomes a program in these steps: `scan` and `parse` make a tree (`syntax`) and expand `macros`; `check` gives it
//! `types`; `literals` looks at constants; `estimate` says what it can cost at most; `plan` makes what `run` carries out.
//! A `value` borrows from the JSON tree that it is about, and reads it as `declared`. `library` has all functions, each
//! with its `price`.

mod ast;
mod checker;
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
pub use decl_type::Declared;
pub use interpreter::{Budget, Fault};
pub(crate) use library::time::duration_in_words;

pub use self::types::Type;
use crate::json::Value;

/// A name that an expression may use.
pub struct Variable<'a> {
    /// The name.
    pub name: &'a str,
    /// What its values are like.
    pub declared: &'a Arc<Declared>,
    /// Whether it is an `optional` of such a value.
    pub is_optional: bool,
}

/// Why a text is not a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Its syntax or its types are wrong.
    Compilation(String),
    /// One of its constants cannot be made.
    Instantiation(String),
}

/// An expression that is ready to run.
pub struct Program {
    plan: plan::Op,
    /// For each variable: what it is like, whether it is optional, and whether it is used.
    variables: Vec<(Arc<Declared>, bool, bool)>,
    /// The type of its result.
    pub result: Type,
    /// What it costs at most.
    pub estimate: u64,
    /// The size of its regular expressions together.
    pub(crate) patterns: u64,
}

impl Program {
    /// Compiles an expression. Only one that `is_stored` may use the newest functions, so that the release before can read
    /// all that is written.
    ///
    /// # Errors
    ///
    /// If it is not a valid expression about these variables.
    pub fn compile(
        text: &str,
        variables: &[Variable<'_>],
        is_stored: bool,
    ) -> Result<Self, Refusal> {
        let refuse = |issues: Vec<Issue>| Refusal::Compilation(ast::report(text, issues));
        let mut tree = parser::parse(text).map_err(|issue| refuse(vec![issue]))?;
        let used = checker::check(&mut tree, variables, is_stored).map_err(refuse)?;
        literals::check(&tree).map_err(refuse)?;
        let (plan, patterns) = plan::plan(&tree).map_err(Refusal::Instantiation)?;
        Ok(Self {
            plan,
            estimate: estimate::estimate(&tree, variables),
            variables: variables
                .iter()
                .zip(used)
                .map(|(one, is_used)| (one.declared.clone(), one.is_optional, is_used))
                .collect(),
            result: tree.of,
            patterns,
        })
    }

    /// Whether it uses the variable with this number.
    #[must_use]
    pub fn uses(&self, variable: usize) -> bool {
        self.variables
            .get(variable)
            .is_some_and(|(.., is_used)| *is_used)
    }

    /// Runs it with a value for each variable, and takes its cost from the budget. Results that JSON does not have are text.
    ///
    /// # Errors
    ///
    /// If the expression fails, or costs too much.
    pub fn run(&self, values: &[Option<&Value>], budget: &mut Budget) -> Result<Value, Fault> {
        interpreter::run(&self.plan, &self.variables, values, budget)
    }
}
