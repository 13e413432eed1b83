//! Expands macros such as `all` and `map` into comprehensions. The expansions match cel-go's, because costs depend on
//! them.

use super::ast::{ACCUMULATOR, Expr, Issue, Literal, Node, Selection};

/// Expands a macro call, or returns an ordinary call if the name is not a macro.
pub(super) fn expand(
    offset: usize,
    name: &str,
    has_target: bool,
    mut children: Vec<Expr>,
) -> Result<Expr, Issue> {
    let variables = match (name, has_target, children.len()) {
        ("has", false, 1) => {
            let mut field = children.remove(0);
            let Node::Select(_, selection @ Selection::Plain) = &mut field.node else {
                return Err(Issue(
                    field.offset,
                    "invalid argument to has() macro".to_owned(),
                ));
            };
            *selection = Selection::Test;
            return Ok(Expr { offset, ..field });
        }
        (
            "all" | "exists" | "exists_one" | "existsOne" | "filter" | "sortBy" | "optMap"
            | "optFlatMap",
            true,
            3,
        )
        | ("map", true, 3 | 4) => 1,
        ("all" | "exists" | "exists_one" | "existsOne", true, 4)
        | ("transformList" | "transformMap" | "transformMapEntry", true, 4 | 5) => 2,
        _ => return Ok(Expr::call(offset, name, has_target, children)),
    };
    let mut names: Vec<String> = Vec::new();
    for variable in children.drain(1..=variables) {
        let message = match (variable.node, name) {
            (Node::Name(ident), _) if names.contains(&ident) => {
                format!("duplicate variable name: {ident}")
            }
            (Node::Name(ident), _) if ident == "__result__" => {
                "iteration variable overwrites accumulator variable".to_owned()
            }
            (Node::Name(ident), _) => {
                names.push(ident);
                continue;
            }
            (_, "map" | "filter" | "sortBy") => "argument is not an identifier".to_owned(),
            (_, "optMap" | "optFlatMap") => {
                format!("{name}() variable name must be a simple identifier")
            }
            _ => "argument must be a simple name".to_owned(),
        };
        return Err(Issue(variable.offset, message));
    }
    let (body, target) = (children.remove(children.len() - 1), children.remove(0));
    Ok(ExprBuilder(offset).build(name, target, names, children.pop(), body))
}

/// Builds nodes at a given source offset.
#[derive(Clone, Copy)]
struct ExprBuilder(usize);

impl ExprBuilder {
    fn leaf(self, node: Node) -> Expr {
        Expr::new(self.0, node, Vec::new())
    }

    fn name(self, name: &str) -> Expr {
        self.leaf(Node::Name(name.to_owned()))
    }

    fn call(self, name: &str, children: impl Into<Vec<Expr>>) -> Expr {
        Expr::call(self.0, name, false, children.into())
    }

    fn build(
        self,
        name: &str,
        target: Expr,
        names: Vec<String>,
        mut filter: Option<Expr>,
        body: Expr,
    ) -> Expr {
        let result = || self.name(ACCUMULATOR);
        let literal = |literal| self.leaf(Node::Literal(literal));
        let method = |name, children| Expr::call(self.0, name, true, children);
        let append = |item| {
            self.call(
                "_+_",
                [
                    result(),
                    Expr::new(self.0, Node::List(vec![false]), vec![item]),
                ],
            )
        };
        let (list, map) = (
            self.leaf(Node::List(Vec::new())),
            self.leaf(Node::Map(Vec::new())),
        );
        let (mut condition, mut last) = (literal(Literal::Bool(true)), result());
        let (init, mut step) = match name {
            "all" => {
                condition = self.call("@not_strictly_false", [result()]);
                (
                    literal(Literal::Bool(true)),
                    self.call("_&&_", [result(), body]),
                )
            }
            "exists" => {
                condition = self.call("@not_strictly_false", [self.call("!_", [result()])]);
                (
                    literal(Literal::Bool(false)),
                    self.call("_||_", [result(), body]),
                )
            }
            "exists_one" | "existsOne" => {
                (filter, last) = (
                    Some(body),
                    self.call("_==_", [result(), literal(Literal::Int(1))]),
                );
                (
                    literal(Literal::Int(0)),
                    self.call("_+_", [result(), literal(Literal::Int(1))]),
                )
            }
            "filter" => {
                filter = Some(body);
                (list, append(self.name(&names[0])))
            }
            "map" | "transformList" => (list, append(body)),
            "transformMap" => (
                map,
                self.call("cel.@mapInsert", [result(), self.name(&names[0]), body]),
            ),
            "transformMapEntry" => (map, self.call("cel.@mapInsert", [result(), body])),
            "sortBy" => {
                let keys = self.build("map", self.name("@input"), names, None, body);
                let sorted = method("@sortByAssociatedKeys", vec![self.name("@input"), keys]);
                return Expr::new(
                    self.0,
                    Node::Bind("@input".to_owned()),
                    vec![target, sorted],
                );
            }
            _ => {
                let mut mapped = Expr::new(
                    self.0,
                    Node::Bind(names.concat()),
                    vec![method("value", vec![target.clone()]), body],
                );
                if name == "optMap" {
                    mapped = self.call("optional.of", [mapped]);
                }
                return self.call(
                    "_?_:_",
                    [
                        method("hasValue", vec![target]),
                        mapped,
                        self.call("optional.none", []),
                    ],
                );
            }
        };
        if let Some(filter) = filter {
            step = self.call("_?_:_", [filter, step, result()]);
        }
        Expr::new(
            self.0,
            Node::Comprehension(names),
            vec![target, init, condition, step, last],
        )
    }
}
