//! The tree of an expression, and errors that point into its text.

use super::library::Function;
use super::types::Type;

/// The name of the variable in which a macro collects its result.
pub(super) const RESULT: &str = "@result";

/// No more errors of one expression are told once they have this many bytes.
const MOST_TOLD: usize = 64 * 1024;

/// Longer lines are not shown in errors.
const LONGEST_LINE: usize = 16 * 1024;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Literal {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Text(String),
    Bytes(Vec<u8>),
}

#[derive(Clone)]
pub(super) struct Expr {
    /// The byte of the text that errors point to.
    pub(super) at: usize,
    pub(super) node: Node,
    pub(super) parts: Vec<Expr>,
    /// Its type, once it is checked.
    pub(super) of: Type,
    /// How deep it is, and how many nodes it has.
    pub(super) depth: usize,
    pub(super) nodes: usize,
}

/// What an expression is. The comments name its parts.
#[derive(Clone)]
pub(super) enum Node {
    Literal(Literal),
    /// The checker makes a variable or a type of it.
    Name(String),
    /// By its place among all that can be seen, the outermost first.
    Variable(usize),
    TypeName(&'static str),
    /// The object.
    Select(String, Selection),
    /// The target if there is one, and the arguments. The checker finds the functions that may be meant.
    Call {
        name: String,
        has_target: bool,
        meant: Vec<&'static Function>,
    },
    /// The items. For each, whether it has a `?`.
    List(Vec<bool>),
    /// Keys and values in turn. For each entry, whether it has a `?`.
    Map(Vec<bool>),
    /// A loop with one or two variables: range, first result, condition, step, last result.
    Fold(Vec<String>),
    /// A value, and an expression in which it has this name.
    Bind(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    Plain,
    /// `a.?b`
    Optional,
    /// `has(a.b)`
    Test,
}

impl Expr {
    pub(super) fn new(at: usize, node: Node, parts: Vec<Self>) -> Self {
        let depth = 1 + parts.iter().map(|part| part.depth).max().unwrap_or(0);
        let nodes = 1 + parts.iter().map(|part| part.nodes).sum::<usize>();
        Self {
            at,
            node,
            parts,
            of: Type::Dyn,
            depth,
            nodes,
        }
    }

    pub(super) fn call(at: usize, name: &str, has_target: bool, parts: Vec<Self>) -> Self {
        Self::new(
            at,
            Node::Call {
                name: name.to_owned(),
                has_target,
                meant: Vec::new(),
            },
            parts,
        )
    }

    pub(super) fn literal(&self) -> Option<&Literal> {
        if let Node::Literal(literal) = &self.node {
            Some(literal)
        } else {
            None
        }
    }

    /// The text, if it is a literal one.
    pub(super) fn text(&self) -> Option<&str> {
        if let Literal::Text(text) = self.literal()? {
            Some(text)
        } else {
            None
        }
    }

    /// The name of the function; empty if it is not a call.
    pub(super) fn function(&self) -> &str {
        if let Node::Call { name, .. } = &self.node {
            name
        } else {
            ""
        }
    }

    /// `a.b.c`, if it is that. No type or function has a longer name.
    pub(super) fn dotted(&self) -> Option<String> {
        match &self.node {
            Node::Name(name) => Some(name.trim_start_matches('.').to_owned()),
            Node::Select(field, Selection::Plain) if self.depth <= 3 => {
                Some(format!("{}.{field}", self.parts[0].dotted()?))
            }
            _ => None,
        }
    }
}

/// An error at a byte of the text.
#[derive(PartialEq, Eq)]
pub(super) struct Issue(pub(super) usize, pub(super) String);

/// Errors as cel-go writes them: each with its line, and a mark below the place.
pub(super) fn report(text: &str, mut issues: Vec<Issue>) -> String {
    issues.truncate(100);
    issues.sort_by_key(|issue| issue.0);
    issues.dedup();
    let mut out = String::new();
    for Issue(at, message) in issues {
        if out.len() > MOST_TOLD {
            break;
        }
        let (before, after) = text.split_at_checked(at).unwrap_or((text, ""));
        let left = before.rsplit('\n').next().unwrap_or_default();
        let right = after.split('\n').next().unwrap_or_default();
        out += &format!(
            "\nERROR: <input>:{}:{}: {message}",
            before.split('\n').count(),
            left.chars().count() + 1
        );
        if left.len() + right.len() <= LONGEST_LINE {
            let dots: String = left
                .chars()
                .map(|one| if one.is_ascii() { '.' } else { '．' })
                .collect();
            let mark = if right.chars().next().is_none_or(|one| one.is_ascii()) {
                '^'
            } else {
                '＾'
            };
            out += &format!("\n | {left}{right}\n | {dots}{mark}").replace('\t', " ");
        }
    }
    out.trim_start().to_owned()
}
