//! A recursive-descent parser from tokens to the AST.

use super::ast::{Expr, Issue, Literal, Node, Selection};
use super::lexer::{Token, tokenize};
use super::macros;
use crate::budget;

/// The maximum number of characters in an expression, and of nodes that macro expansion may add.
const MAX_EXPRESSION_SIZE: usize = 100_000;

/// The maximum depth of an expression. It bounds the recursion of all later passes.
const MAX_DEPTH: usize = 250;

/// Reserved words, which cannot be identifiers.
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

/// Binary operators, from lowest to highest precedence.
const PRECEDENCE: [&[&str]; 5] = [
    &["||"],
    &["&&"],
    &["==", "!=", "<", "<=", ">", ">=", "in"],
    &["+", "-"],
    &["*", "/", "%"],
];

type ParseResult = Result<Expr, Issue>;

pub(super) fn parse(source: &str) -> ParseResult {
    let size = source.chars().count();
    if size > MAX_EXPRESSION_SIZE {
        return Err(Issue(
            0,
            format!(
                "expression code point size exceeds limit: size: {size}, limit {MAX_EXPRESSION_SIZE}"
            ),
        ));
    }
    let mut parser = Parser {
        tokens: tokenize(source)?,
        next: 0,
        depth: 0,
        open_operators: 0,
        expanded: 0,
    };
    let expr = parser.expression()?;
    match parser.peek(0) {
        Token::End => Ok(expr),
        _ => Err(parser.expected("an operator or the end")),
    }
}

struct Parser<'t> {
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
    depth: usize,
    /// The binary operators whose right operand is being parsed. Each is a level of the tree.
    open_operators: usize,
    /// The number of nodes added by macro expansion.
    expanded: usize,
}

fn too_deep(offset: usize) -> Issue {
    Issue(
        offset,
        format!("expression recursion limit exceeded: {MAX_DEPTH}"),
    )
}

fn check_depth(expr: Expr) -> ParseResult {
    if expr.depth > MAX_DEPTH {
        Err(too_deep(expr.offset))
    } else {
        Ok(expr)
    }
}

impl<'t> Parser<'t> {
    fn peek(&self, ahead: usize) -> &Token<'t> {
        self.tokens
            .get(self.next + ahead)
            .map_or(&Token::End, |(_, token)| token)
    }

    fn offset(&self) -> usize {
        self.tokens[self.next].0
    }

    fn eat(&mut self, sign: &'static str) -> bool {
        let found = *self.peek(0) == Token::Punct(sign);
        self.next += usize::from(found);
        found
    }

    fn require(&mut self, sign: &'static str) -> Result<(), Issue> {
        if self.eat(sign) {
            Ok(())
        } else {
            Err(self.expected(&format!("'{sign}'")))
        }
    }

    fn expected(&self, what: &str) -> Issue {
        Issue(self.offset(), format!("Syntax error: expected {what}"))
    }

    fn expression(&mut self) -> ParseResult {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(too_deep(self.offset()));
        }
        let mut expr = self.binary(0)?;
        let offset = self.offset();
        if self.eat("?") {
            let then = self.binary(0)?;
            self.require(":")?;
            expr = Expr::call(offset, "_?_:_", false, vec![expr, then, self.expression()?]);
        }
        self.depth -= 1;
        check_depth(expr)
    }

    /// Parses binary operators of this precedence level or higher.
    fn binary(&mut self, min_level: usize) -> ParseResult {
        let mut left = self.unary()?;
        while let Token::Punct(sign) = *self.peek(0)
            && let Some(level) = PRECEDENCE
                .iter()
                .position(|operators| operators.contains(&sign))
                .filter(|level| *level >= min_level)
        {
            let name = if sign == "in" {
                "@in".to_owned()
            } else {
                format!("_{sign}_")
            };
            let (mut terms, mut offset) = (vec![(0, left)], self.offset());
            // Long chains of `&&` and `||` are common, so they are balanced to keep the tree shallow.
            while (level < 2 || terms.len() < 2) && self.eat(sign) {
                self.open_operators += 1;
                if self.open_operators > MAX_DEPTH {
                    return Err(too_deep(offset));
                }
                terms.push((offset, self.binary(level + 1)?));
                self.open_operators -= 1;
                offset = self.offset();
            }
            left = check_depth(balanced(&name, terms))?;
        }
        Ok(left)
    }

    fn unary(&mut self) -> ParseResult {
        let offset = self.offset();
        let is_number = matches!(
            self.peek(1),
            Token::Int(_) | Token::Literal(Literal::Double(_))
        );
        let sign = match *self.peek(0) {
            Token::Punct("!") => "!",
            Token::Punct("-") if !is_number => "-",
            _ => return self.member(),
        };
        let mut is_odd = false;
        while self.eat(sign) {
            is_odd = !is_odd;
        }
        let operand = self.member()?;
        Ok(if is_odd {
            Expr::call(offset, &format!("{sign}_"), false, vec![operand])
        } else {
            operand
        })
    }

    fn member(&mut self) -> ParseResult {
        let mut expr = self.primary()?;
        loop {
            let offset = self.offset();
            if self.eat("[") {
                let name = if self.eat("?") { "_[?_]" } else { "_[_]" };
                expr = Expr::call(offset, name, false, vec![expr, self.expression()?]);
                self.require("]")?;
            } else if self.eat(".") {
                let selection = if self.eat("?") {
                    Selection::Optional
                } else {
                    Selection::Plain
                };
                let (Token::Name(name) | Token::Quoted(name)) = *self.peek(0) else {
                    return Err(self.expected("the name of a field"));
                };
                let is_call = matches!(
                    (self.peek(0), self.peek(1), selection),
                    (Token::Name(_), Token::Punct("("), Selection::Plain)
                );
                self.next += 1;
                expr = if is_call {
                    self.call(name, Some(expr))?
                } else {
                    Expr::new(offset, Node::Select(name.to_owned(), selection), vec![expr])
                };
            } else if *self.peek(0) == Token::Punct("{")
                && let Some(name) = expr.dotted_name()
            {
                expr = self.struct_literal(name)?;
            } else {
                return Ok(expr);
            }
            expr = check_depth(expr)?;
        }
    }

    fn call(&mut self, name: &str, target: Option<Expr>) -> ParseResult {
        let (offset, has_target) = (self.offset(), target.is_some());
        let mut children: Vec<Expr> = target.into_iter().collect();
        self.require("(")?;
        if !self.eat(")") {
            children.push(self.expression()?);
            while self.eat(",") {
                children.push(self.expression()?);
            }
            self.require(")")?;
        }
        let nodes = children.iter().map(|child| child.nodes).sum();
        let expr = macros::expand(offset, name, has_target, children)?;
        let added = expr.nodes.saturating_sub(nodes);
        budget::charge_bytes(added * size_of::<Expr>());
        self.expanded += added;
        if self.expanded > MAX_EXPRESSION_SIZE.min(self.tokens.len() * 64) {
            return Err(Issue(
                offset,
                "the macros of this expression make it too large".to_owned(),
            ));
        }
        Ok(expr)
    }

    fn primary(&mut self) -> ParseResult {
        let offset = self.offset();
        if self.eat("(") {
            let inner = self.expression()?;
            return self.require(")").map(|()| inner);
        } else if self.eat("[") {
            return self.collection(offset, "]");
        } else if self.eat("{") {
            return self.collection(offset, "}");
        }
        let prefix = ["-", "."]
            .into_iter()
            .find(|sign| self.eat(sign))
            .unwrap_or_default();
        let node = match (prefix, self.peek(0).clone()) {
            ("" | "-", Token::Int(number)) => {
                let number = i128::from(number) * if prefix == "-" { -1 } else { 1 };
                Node::Literal(Literal::Int(
                    i64::try_from(number)
                        .map_err(|_| Issue(offset, "invalid int literal".to_owned()))?,
                ))
            }
            ("-", Token::Literal(Literal::Double(number))) => {
                Node::Literal(Literal::Double(-number))
            }
            ("", Token::Literal(literal)) => Node::Literal(literal),
            (_, Token::Name(name)) if RESERVED.contains(&name) => {
                return Err(Issue(offset, format!("reserved identifier: {name}")));
            }
            ("" | ".", Token::Name(name)) if *self.peek(1) == Token::Punct("(") => {
                self.next += 1;
                return self.call(name, None);
            }
            ("" | ".", Token::Name(name)) => Node::Name(format!("{prefix}{name}")),
            _ => return Err(self.expected("a value")),
        };
        self.next += 1;
        Ok(Expr::new(offset, node, Vec::new()))
    }

    /// Parses the fields of a literal such as `Object{a: 1}`.
    fn struct_literal(&mut self, type_name: String) -> ParseResult {
        let offset = self.offset();
        self.require("{")?;
        let (mut children, mut optional) = (Vec::new(), Vec::new());
        let mut has_more = !self.eat(",");
        while has_more && *self.peek(0) != Token::Punct("}") {
            optional.push(self.eat("?"));
            let (Token::Name(name) | Token::Quoted(name)) = *self.peek(0) else {
                return Err(self.expected("the name of a field"));
            };
            self.next += 1;
            let name = Node::Literal(Literal::Str(name.to_owned()));
            children.push(Expr::new(self.offset(), name, Vec::new()));
            self.require(":")?;
            children.push(self.expression()?);
            has_more = self.eat(",");
        }
        self.require("}")?;
        Ok(Expr::new(
            offset,
            Node::Struct(type_name, optional),
            children,
        ))
    }

    /// Parses a list or map literal.
    fn collection(&mut self, offset: usize, end: &'static str) -> ParseResult {
        let (mut children, mut optional) = (Vec::new(), Vec::new());
        let mut has_more = !self.eat(",");
        while has_more && *self.peek(0) != Token::Punct(end) {
            optional.push(self.eat("?"));
            children.push(self.expression()?);
            if end == "}" {
                self.require(":")?;
                children.push(self.expression()?);
            }
            has_more = self.eat(",");
        }
        self.require(end)?;
        Ok(Expr::new(
            offset,
            if end == "}" {
                Node::Map(optional)
            } else {
                Node::List(optional)
            },
            children,
        ))
    }
}

/// Joins terms into a balanced tree. Each term is paired with the offset of the operator before it.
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
