//! The abstract syntax tree, and compile errors with source locations.

use super::library::Function;
use super::types::Type;

/// The name of the accumulator variable of a comprehension.
pub(super) const ACCUMULATOR: &str = "@result";

/// Further errors of an expression are omitted once the report exceeds this size.
const MAX_REPORT_BYTES: usize = 64 * 1024;

/// Longer source lines are not quoted in errors.
const MAX_SNIPPET_BYTES: usize = 16 * 1024;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Literal {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Str(String),
    Bytes(Vec<u8>),
}

#[derive(Clone)]
pub(super) struct Expr {
    /// The byte offset in the source that errors point to.
    pub(super) offset: usize,
    pub(super) node: Node,
    pub(super) children: Vec<Expr>,
    /// The type, set by the checker.
    pub(super) ty: Type,
    /// The depth and the node count of this subtree. A long name or literal counts as several nodes.
    pub(super) depth: usize,
    pub(super) nodes: usize,
}

/// The kind of an expression. Each variant documents its children.
#[derive(Clone)]
pub(super) enum Node {
    Literal(Literal),
    /// An identifier. The checker resolves it to a variable or a type.
    Name(String),
    /// An index into the variables in scope, outermost first.
    Variable(usize),
    TypeName(&'static str),
    /// Children: the operand.
    Select(String, Selection),
    /// Children: the target, if any, then the arguments. The checker fills in the candidate overloads.
    Call {
        name: String,
        has_target: bool,
        candidates: Vec<&'static Function>,
    },
    /// Children: the elements. Each flag is set if the element is optional (`?`).
    List(Vec<bool>),
    /// Children: alternating keys and values. Each flag is set if the entry is optional (`?`).
    Map(Vec<bool>),
    /// A literal such as `Object{a: 1}`, with its type name. Otherwise like [`Node::Map`].
    Struct(String, Vec<bool>),
    /// Has one or two iteration variables. Children: range, accumulator initializer, condition, step, result.
    Comprehension(Vec<String>),
    /// Children: a value, and the expression in which it is bound to this name.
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

impl Node {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Literal(Literal::Str(text))
            | Self::Name(text)
            | Self::Select(text, _)
            | Self::Call { name: text, .. }
            | Self::Struct(text, _)
            | Self::Bind(text) => text.len(),
            Self::Literal(Literal::Bytes(bytes)) => bytes.len(),
            Self::Comprehension(names) => names.iter().map(String::len).sum(),
            _ => 0,
        }
    }
}

impl Expr {
    pub(super) fn new(offset: usize, node: Node, children: Vec<Self>) -> Self {
        let depth = 1 + children.iter().map(|child| child.depth).max().unwrap_or(0);
        let nodes = 1
            + node.heap_bytes() / size_of::<Self>()
            + children.iter().map(|child| child.nodes).sum::<usize>();
        Self {
            offset,
            node,
            children,
            ty: Type::Dyn,
            depth,
            nodes,
        }
    }

    pub(super) fn call(offset: usize, name: &str, has_target: bool, children: Vec<Self>) -> Self {
        Self::new(
            offset,
            Node::Call {
                name: name.to_owned(),
                has_target,
                candidates: Vec::new(),
            },
            children,
        )
    }

    pub(super) fn literal(&self) -> Option<&Literal> {
        if let Node::Literal(literal) = &self.node {
            Some(literal)
        } else {
            None
        }
    }

    /// Returns the value of a string literal.
    pub(super) fn as_str(&self) -> Option<&str> {
        if let Literal::Str(text) = self.literal()? {
            Some(text)
        } else {
            None
        }
    }

    /// Returns the function name of a call, and an empty string for other nodes.
    pub(super) fn function(&self) -> &str {
        if let Node::Call { name, .. } = &self.node {
            name
        } else {
            ""
        }
    }

    /// Returns the qualified name (`a.b.c`) that this expression spells, if any. No type or function name has more
    /// segments.
    pub(super) fn qualified_name(&self) -> Option<String> {
        (self.depth <= 3).then(|| self.dotted_name()).flatten()
    }

    /// Like [`Self::qualified_name`], with any number of segments.
    pub(super) fn dotted_name(&self) -> Option<String> {
        match &self.node {
            Node::Name(name) => Some(name.trim_start_matches('.').to_owned()),
            Node::Select(field, Selection::Plain) => {
                Some(format!("{}.{field}", self.children[0].dotted_name()?))
            }
            _ => None,
        }
    }
}

/// An error message with its byte offset in the source.
#[derive(PartialEq, Eq)]
pub(super) struct Issue(pub(super) usize, pub(super) String);

/// Formats errors like cel-go: each with its source line and a caret under the offending position.
pub(super) fn format_issues(source: &str, mut issues: Vec<Issue>) -> String {
    issues.truncate(100);
    issues.sort_by_key(|issue| issue.0);
    issues.dedup();
    let mut out = String::new();
    for Issue(offset, message) in issues {
        if out.len() > MAX_REPORT_BYTES {
            break;
        }
        let (before, after) = source.split_at_checked(offset).unwrap_or((source, ""));
        let left = before.rsplit('\n').next().unwrap_or_default();
        let right = after.split('\n').next().unwrap_or_default();
        out += &format!(
            "\nERROR: <input>:{}:{}: {message}",
            before.split('\n').count(),
            left.chars().count() + 1
        );
        if left.len() + right.len() <= MAX_SNIPPET_BYTES {
            let dots: String = left
                .chars()
                .map(|c| if c.is_ascii() { '.' } else { '．' })
                .collect();
            let caret = if right.chars().next().is_none_or(|c| c.is_ascii()) {
                '^'
            } else {
                '＾'
            };
            out += &format!("\n | {left}{right}\n | {dots}{caret}").replace('\t', " ");
        }
    }
    out.trim_start().to_owned()
}
