//! Gives each part of an expression its type, and finds what its names mean. Errors are in cel-go's words.

use super::ast::{Expr, Issue, Literal, Node, RESULT, Selection};
use super::decl_type::unescaped;
use super::types::{Solver, Type, listed};
use super::{Variable, library};

/// Names that stand for types, each with its type as the library writes it.
const TYPE_NAMES: [(&str, &str); 15] = [
    ("bool", "bool"),
    ("int", "int"),
    ("uint", "uint"),
    ("double", "double"),
    ("string", "string"),
    ("bytes", "bytes"),
    ("list", "list(dyn)"),
    ("map", "map(dyn,dyn)"),
    ("null_type", "null"),
    ("type", "type"),
    ("optional_type", "optional_type"),
    ("google.protobuf.Duration", "duration"),
    ("google.protobuf.Timestamp", "timestamp"),
    ("net.IP", "net.IP"),
    ("net.CIDR", "net.CIDR"),
];

/// Checks a tree. Returns for each variable whether it is used.
pub(super) fn check(
    tree: &mut Expr,
    variables: &[Variable<'_>],
    is_stored: bool,
) -> Result<Vec<bool>, Vec<Issue>> {
    let scope = variables.iter().map(|variable| {
        let of = variable.declared.to_type();
        (
            variable.name.to_owned(),
            if variable.is_optional {
                Type::optional(of)
            } else {
                of
            },
        )
    });
    let mut checker = Checker {
        scope: scope.collect(),
        used: vec![false; variables.len()],
        is_stored,
        ..Checker::default()
    };
    checker.visit(tree);
    checker.finish(tree);
    if checker.solver.has_given_up {
        return Err(vec![Issue(
            0,
            "the types of this expression are too complex".to_owned(),
        )]);
    }
    if checker.issues.is_empty() {
        Ok(checker.used)
    } else {
        Err(checker.issues)
    }
}

pub(super) fn mismatch(at: usize, expected: &Type, found: &Type) -> Issue {
    Issue(
        at,
        format!("expected type '{expected}' but found '{found}'"),
    )
}

#[derive(Default)]
struct Checker {
    scope: Vec<(String, Type)>,
    used: Vec<bool>,
    is_stored: bool,
    solver: Solver,
    issues: Vec<Issue>,
}

impl Checker {
    fn refuse(&mut self, at: usize, why: String) -> Type {
        self.issues.push(Issue(at, why));
        Type::Error
    }

    fn undeclared(&mut self, at: usize, name: &str) -> Type {
        self.refuse(
            at,
            format!("undeclared reference to '{name}' (in container '')"),
        )
    }

    fn finish(&mut self, tree: &mut Expr) {
        tree.of = self.solver.resolved(&tree.of, true);
        tree.parts.iter_mut().for_each(|part| self.finish(part));
    }

    /// Checks an expression, and returns all that is known of its type.
    fn visit(&mut self, tree: &mut Expr) -> Type {
        tree.of = self
            .resolve_name(tree)
            .unwrap_or_else(|| self.type_of(tree));
        self.solver.resolved(&tree.of, false)
    }

    /// Makes a variable or a type of a name.
    fn resolve_name(&mut self, tree: &mut Expr) -> Option<Type> {
        let name = tree.dotted()?;
        // A dot in front passes over the variables of macros.
        let is_global = matches!(&tree.node, Node::Name(name) if name.starts_with('.'));
        let scope = if is_global {
            &self.scope[..self.used.len()]
        } else {
            &self.scope
        };
        if let Some(place) = scope.iter().rposition(|(known, _)| *known == name) {
            tree.node = Node::Variable(place);
            if let Some(is_used) = self.used.get_mut(place) {
                *is_used = true;
            }
            return Some(scope[place].1.clone());
        }
        let (name, written) = TYPE_NAMES.iter().find(|(known, _)| *known == name)?;
        (tree.node, tree.parts) = (Node::TypeName(name), Vec::new());
        Some(Type::Of(
            "type",
            [library::read_type(&mut &**written, "")].into(),
        ))
    }

    fn type_of(&mut self, tree: &mut Expr) -> Type {
        let (at, parts) = (tree.at, &mut tree.parts);
        match &mut tree.node {
            Node::Literal(literal) => Type::Plain(match literal {
                Literal::Null => "null",
                Literal::Bool(_) => "bool",
                Literal::Int(_) => "int",
                Literal::Uint(_) => "uint",
                Literal::Double(_) => "double",
                Literal::Text(_) => "string",
                Literal::Bytes(_) => "bytes",
            }),
            Node::Name(name) => self.undeclared(at, name),
            Node::Variable(_) | Node::TypeName(_) => tree.of.clone(),
            Node::Select(field, selection) => self.select(at, &mut parts[0], field, *selection),
            Node::Call {
                name,
                has_target,
                meant,
            } => {
                // `sets.contains(a, b)` is one name, and no method.
                let prefix = parts.first().filter(|_| *has_target).and_then(Expr::dotted);
                if let Some(whole) = prefix
                    .map(|prefix| format!("{prefix}.{name}"))
                    .filter(|whole| !library::named(whole).is_empty())
                {
                    (*name, *has_target) = (whole, false);
                    parts.remove(0);
                }
                let (target, arguments) = parts.split_at_mut(usize::from(*has_target));
                for part in arguments.iter_mut().chain(target) {
                    self.visit(part);
                }
                self.call(at, name, *has_target, parts, meant)
            }
            Node::List(optional) => {
                Type::list(self.common(parts.iter_mut().zip(optional.iter().copied())))
            }
            Node::Map(optional) => {
                let keys = self.common(parts.iter_mut().step_by(2).map(|key| (key, false)));
                Type::map(
                    keys,
                    self.common(
                        parts
                            .iter_mut()
                            .skip(1)
                            .step_by(2)
                            .zip(optional.iter().copied()),
                    ),
                )
            }
            Node::Fold(names) => self.fold(names, parts),
            Node::Bind(name) => {
                let of = self.visit(&mut parts[0]);
                self.scope.push((name.clone(), of));
                let result = self.visit(&mut parts[1]);
                self.scope.pop();
                result
            }
        }
    }

    fn select(&mut self, at: usize, object: &mut Expr, field: &str, selection: Selection) -> Type {
        let outer = self.visit(object);
        let found = match outer.inside_optional().unwrap_or(&outer) {
            Type::Of("map", parameters) => parameters[1].clone(),
            Type::Object(declared) => match declared
                .field(&unescaped(field))
                .filter(|_| !field.contains(['.', '-', '/', ' ']))
            {
                Some(found) => found.to_type(),
                None => self.refuse(at, format!("undefined field '{field}'")),
            },
            open @ (Type::Unknown(_) | Type::Dyn | Type::Error) => {
                self.solver.fits(&Type::Dyn, open);
                Type::Dyn
            }
            other => {
                self.refuse(
                    at,
                    format!("type '{other}' does not support field selection"),
                );
                Type::Dyn
            }
        };
        match selection {
            Selection::Test => Type::BOOL,
            Selection::Plain if outer.inside_optional().is_none() => found,
            _ => Type::optional(found),
        }
    }

    fn call(
        &mut self,
        at: usize,
        name: &str,
        has_target: bool,
        parts: &[Expr],
        meant: &mut Vec<&'static library::Function>,
    ) -> Type {
        if matches!(name, "_&&_" | "_||_") {
            let wrong = parts
                .iter()
                .filter(|part| !self.expect(part, &Type::BOOL))
                .count();
            return if wrong == 0 { Type::BOOL } else { Type::Error };
        }
        let overloads = library::named(name);
        if overloads.is_empty() || !self.is_stored && library::NEWEST.contains(&name) {
            return self.undeclared(at, name);
        }
        let given: Vec<Type> = parts.iter().map(|part| part.of.clone()).collect();
        let mut result: Option<Type> = None;
        for overload in overloads
            .iter()
            .filter(|one| one.has_target == has_target && one.parameters.len() == given.len())
        {
            let first = self.solver.fresh(overload.unknowns);
            let wanted: Vec<Type> = overload
                .parameters
                .iter()
                .map(|one| one.shifted(first))
                .collect();
            if self.solver.all_fit(&given, &wanted) {
                meant.push(overload.function);
                let own = self.solver.resolved(&overload.result.shifted(first), false);
                result = Some(if result.is_none_or(|other| other == own) {
                    own
                } else {
                    Type::Dyn
                });
            }
        }
        result.unwrap_or_else(|| {
            let given: Vec<Type> = given
                .iter()
                .map(|one| self.solver.resolved(one, true))
                .collect();
            let (target, arguments) = given.split_at(usize::from(has_target));
            let dot = if has_target { "." } else { "" };
            self.refuse(
                at,
                format!(
                    "found no matching overload for '{name}' applied to '{}{dot}({})'",
                    listed(target),
                    listed(arguments)
                ),
            )
        })
    }

    fn expect(&mut self, tree: &Expr, wanted: &Type) -> bool {
        let fits = self.solver.fits(wanted, &tree.of);
        if !fits {
            self.issues.push(mismatch(tree.at, wanted, &tree.of));
        }
        fits
    }

    /// The type of the items, keys or values of a literal. Each comes with whether it has a `?`.
    fn common<'e>(&mut self, parts: impl Iterator<Item = (&'e mut Expr, bool)>) -> Type {
        let mut common: Option<Type> = None;
        for (part, is_optional) in parts {
            self.visit(part);
            let inside = part.of.inside_optional().filter(|_| is_optional);
            if is_optional && inside.is_none() && part.of != Type::Dyn {
                self.issues.push(mismatch(
                    part.at,
                    &Type::optional(part.of.clone()),
                    &part.of,
                ));
            }
            let own = inside.unwrap_or(&part.of);
            common = Some(match common {
                None => own.clone(),
                Some(before) if self.solver.fits(&before, own) => before.wider(own),
                Some(_) => Type::Dyn,
            });
        }
        common.unwrap_or_else(|| Type::Unknown(self.solver.fresh(1)))
    }

    fn fold(&mut self, names: &[String], parts: &mut [Expr]) -> Type {
        let [range, first, condition, step, last] = parts else {
            return Type::Error;
        };
        let of_range = self.visit(range);
        let of_result = self.visit(first);
        let types = match (&of_range, of_range.parts()) {
            (_, ("list", [item])) if names.len() == 2 => vec![Type::INT, item.clone()],
            (_, ("list" | "map", parameters)) => parameters.to_vec(),
            (Type::Dyn | Type::Error | Type::Unknown(_), _) => {
                self.solver.fits(&Type::Dyn, &of_range);
                vec![Type::Dyn; 2]
            }
            _ => {
                let why = format!(
                    "expression of type '{of_range}' cannot be range of a comprehension (must be list, map, or dynamic)"
                );
                vec![self.refuse(range.at, why); 2]
            }
        };
        let outside = self.scope.len();
        self.scope.push((RESULT.to_owned(), of_result.clone()));
        self.scope.extend(names.iter().cloned().zip(types));
        self.visit(condition);
        self.visit(step);
        self.expect(step, &of_result);
        let result = self.visit(last);
        self.scope.truncate(outside);
        result
    }
}
