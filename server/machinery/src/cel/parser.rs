//! Makes a tree of tokens.

use super::ast::{Expr, Issue, Literal, Node, Selection};
use super::lexer::{Token, scan};
use super::macros;

/// The most characters of an expression, and the most nodes that its macros may make of it.
const LONGEST: usize = 100_000;

/// How deep an expression may be. All later steps rely on this when they call themselves.
const DEEPEST: usize = 250;

/// Words that are not names.
pub(super) const RESERVED: [&str; 21] = [
    "true",
    "false",
    "null",
    "in",
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];

/// Operators, from those that bind least.
const LEVELS: [&[&str]; 5] = [
    &["||"],
    &["&&"],
    &["==", "!=", "<", "<=", ">", ">=", "in"],
    &["+", "-"],
    &["*", "/", "%"],
];

type Parsed = Result<Expr, Issue>;

pub(super) fn parse(text: &str) -> Parsed {
    let size = text.chars().count();
    if size > LONGEST {
        return Err(Issue(
            0,
            format!("expression code point size exceeds limit: size: {size}, limit {LONGEST}"),
        ));
    }
    let mut parser = Parser {
        tokens: scan(text)?,
        next: 0,
        depth: 0,
        expanded: 0,
    };
    let tree = parser.expression()?;
    match parser.peek(0) {
        Token::End => Ok(tree),
        _ => Err(parser.expected("an operator or the end")),
    }
}

struct Parser<'t> {
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
    depth: usize,
    /// How many nodes macros have added.
    expanded: usize,
}

fn too_deep(at: usize) -> Issue {
    Issue(
        at,
        format!("expression recursion limit exceeded: {DEEPEST}"),
    )
}

fn limited(tree: Expr) -> Parsed {
    if tree.depth > DEEPEST {
        Err(too_deep(tree.at))
    } else {
        Ok(tree)
    }
}

impl<'t> Parser<'t> {
    fn peek(&self, ahead: usize) -> &Token<'t> {
        self.tokens
            .get(self.next + ahead)
            .map_or(&Token::End, |(_, token)| token)
    }

    fn at(&self) -> usize {
        self.tokens[self.next].0
    }

    fn take(&mut self, sign: &'static str) -> bool {
        let is_there = *self.peek(0) == Token::Sign(sign);
        self.next += usize::from(is_there);
        is_there
    }

    fn need(&mut self, sign: &'static str) -> Result<(), Issue> {
        if self.take(sign) {
            Ok(())
        } else {
            Err(self.expected(&format!("'{sign}'")))
        }
    }

    fn expected(&self, what: &str) -> Issue {
        Issue(self.at(), format!("Syntax error: expected {what}"))
    }

    fn expression(&mut self) -> Parsed {
        self.depth += 1;
        if self.depth > DEEPEST {
            return Err(too_deep(self.at()));
        }
        let mut tree = self.binary(0)?;
        let at = self.at();
        if self.take("?") {
            let then = self.binary(0)?;
            self.need(":")?;
            tree = Expr::call(at, "_?_:_", false, vec![tree, then, self.expression()?]);
        }
        self.depth -= 1;
        limited(tree)
    }

    /// Operators of this level, or of those that bind more.
    fn binary(&mut self, least: usize) -> Parsed {
        let mut left = self.unary()?;
        while let Token::Sign(sign) = *self.peek(0)
            && let Some(level) = LEVELS
                .iter()
                .position(|signs| signs.contains(&sign))
                .filter(|level| *level >= least)
        {
            let name = if sign == "in" {
                "@in".to_owned()
            } else {
                format!("_{sign}_")
            };
            let (mut terms, mut at) = (vec![(0, left)], self.at());
            // Long rows of `&&` and `||` are common, so they do not make the tree deep.
            while (level < 2 || terms.len() < 2) && self.take(sign) {
                terms.push((at, self.binary(level + 1)?));
                at = self.at();
            }
            left = limited(balanced(&name, terms))?;
        }
        Ok(left)
    }

    fn unary(&mut self) -> Parsed {
        let at = self.at();
        let is_number = matches!(
            self.peek(1),
            Token::Int(_) | Token::Literal(Literal::Double(_))
        );
        let sign = match *self.peek(0) {
            Token::Sign("!") => "!",
            Token::Sign("-") if !is_number => "-",
            _ => return self.member(),
        };
        let mut is_odd = false;
        while self.take(sign) {
            is_odd = !is_odd;
        }
        let operand = self.member()?;
        Ok(if is_odd {
            Expr::call(at, &format!("{sign}_"), false, vec![operand])
        } else {
            operand
        })
    }

    fn member(&mut self) -> Parsed {
        let mut tree = self.primary()?;
        loop {
            let at = self.at();
            if self.take("[") {
                let name = if self.take("?") { "_[?_]" } else { "_[_]" };
                tree = Expr::call(at, name, false, vec![tree, self.expression()?]);
                self.need("]")?;
            } else if self.take(".") {
                let selection = if self.take("?") {
                    Selection::Optional
                } else {
                    Selection::Plain
                };
                let (Token::Name(name) | Token::Quoted(name)) = *self.peek(0) else {
                    return Err(self.expected("the name of a field"));
                };
                let is_call = matches!(
                    (self.peek(0), self.peek(1), selection),
                    (Token::Name(_), Token::Sign("("), Selection::Plain)
                );
                self.next += 1;
                tree = if is_call {
                    self.call(name, Some(tree))?
                } else {
                    Expr::new(at, Node::Select(name.to_owned(), selection), vec![tree])
                };
            } else if let (Token::Sign("{"), Some(name)) = (self.peek(0), tree.dotted()) {
                // There are no messages of protobuf.
                return Err(Issue(
                    at,
                    format!("undeclared reference to '{name}' (in container '')"),
                ));
            } else {
                return Ok(tree);
            }
            tree = limited(tree)?;
        }
    }

    fn call(&mut self, name: &str, target: Option<Expr>) -> Parsed {
        let (at, has_target) = (self.at(), target.is_some());
        let mut parts: Vec<Expr> = target.into_iter().collect();
        self.need("(")?;
        if !self.take(")") {
            parts.push(self.expression()?);
            while self.take(",") {
                parts.push(self.expression()?);
            }
            self.need(")")?;
        }
        let nodes = parts.iter().map(|part| part.nodes).sum();
        let tree = macros::expand(at, name, has_target, parts)?;
        self.expanded += tree.nodes.saturating_sub(nodes);
        if self.expanded > LONGEST.min(self.tokens.len() * 64) {
            return Err(Issue(
                at,
                "the macros of this expression make it too large".to_owned(),
            ));
        }
        Ok(tree)
    }

    fn primary(&mut self) -> Parsed {
        let at = self.at();
        if self.take("(") {
            let inner = self.expression()?;
            return self.need(")").map(|()| inner);
        } else if self.take("[") {
            return self.collection(at, "]");
        } else if self.take("{") {
            return self.collection(at, "}");
        }
        let prefix = ["-", "."]
            .into_iter()
            .find(|sign| self.take(sign))
            .unwrap_or_default();
        let node = match (prefix, self.peek(0).clone()) {
            ("" | "-", Token::Int(number)) => {
                let number = i128::from(number) * if prefix == "-" { -1 } else { 1 };
                Node::Literal(Literal::Int(
                    i64::try_from(number)
                        .map_err(|_| Issue(at, "invalid int literal".to_owned()))?,
                ))
            }
            ("-", Token::Literal(Literal::Double(number))) => {
                Node::Literal(Literal::Double(-number))
            }
            ("", Token::Literal(literal)) => Node::Literal(literal),
            (_, Token::Name(name)) if RESERVED.contains(&name) => {
                return Err(Issue(at, format!("reserved identifier: {name}")));
            }
            ("" | ".", Token::Name(name)) if *self.peek(1) == Token::Sign("(") => {
                self.next += 1;
                return self.call(name, None);
            }
            ("" | ".", Token::Name(name)) => Node::Name(format!("{prefix}{name}")),
            _ => return Err(self.expected("a value")),
        };
        self.next += 1;
        Ok(Expr::new(at, node, Vec::new()))
    }

    /// A list or a map.
    fn collection(&mut self, at: usize, end: &'static str) -> Parsed {
        let (mut parts, mut optional) = (Vec::new(), Vec::new());
        let mut has_more = !self.take(",");
        while has_more && *self.peek(0) != Token::Sign(end) {
            optional.push(self.take("?"));
            parts.push(self.expression()?);
            if end == "}" {
                self.need(":")?;
                parts.push(self.expression()?);
            }
            has_more = self.take(",");
        }
        self.need(end)?;
        Ok(Expr::new(
            at,
            if end == "}" {
                Node::Map(optional)
            } else {
                Node::List(optional)
            },
            parts,
        ))
    }
}

/// Joins terms by an operator. Each comes with the place of the operator before it.
fn balanced(name: &str, mut terms: Vec<(usize, Expr)>) -> Expr {
    if terms.len() == 1 {
        return terms.remove(0).1;
    }
    let right = terms.split_off(terms.len().div_ceil(2));
    Expr::call(
        right[0].0,
        name,
        false,
        vec![balanced(name, terms), balanced(name, right)],
    )
}
