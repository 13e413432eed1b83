//! The type checker: resolves identifiers and assigns a type to each node. Error messages match cel-go's.

use super::ast::{ACCUMULATOR, Expr, Issue, Literal, Node, Selection};
use super::decl_type::unescape_field;
use super::types::{Substitutions, Type, join_types};
use super::{Environment, Variable, library};

/// Identifiers that denote types, each with its type in the library's signature notation.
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

/// Type-checks an expression. Returns, for each variable, whether it is referenced.
pub(super) fn check(
    expr: &mut Expr,
    variables: &[Variable<'_>],
    environment: Environment,
) -> Result<Vec<bool>, Vec<Issue>> {
    let scope = variables.iter().map(|variable| {
        let ty = variable.decl_type.to_type();
        (
            variable.name.to_owned(),
            if variable.is_optional {
                Type::optional(ty)
            } else {
                ty
            },
        )
    });
    let mut checker = Checker {
        scope: scope.collect(),
        used: vec![false; variables.len()],
        environment,
        ..Checker::default()
    };
    checker.visit(expr);
    checker.finish(expr);
    if checker.substitutions.limit_exceeded {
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

pub(super) fn mismatch(offset: usize, expected: &Type, found: &Type) -> Issue {
    Issue(
        offset,
        format!("expected type '{expected}' but found '{found}'"),
    )
}

#[derive(Default)]
struct Checker {
    scope: Vec<(String, Type)>,
    used: Vec<bool>,
    environment: Environment,
    substitutions: Substitutions,
    issues: Vec<Issue>,
}

impl Checker {
    fn error(&mut self, offset: usize, message: String) -> Type {
        self.issues.push(Issue(offset, message));
        Type::Error
    }

    fn undeclared(&mut self, offset: usize, name: &str) -> Type {
        self.error(
            offset,
            format!("undeclared reference to '{name}' (in container '')"),
        )
    }

    fn finish(&mut self, expr: &mut Expr) {
        expr.ty = self.substitutions.resolved(&expr.ty, true);
        expr.children
            .iter_mut()
            .for_each(|child| self.finish(child));
    }

    /// Checks an expression and returns its type with the current substitutions applied.
    fn visit(&mut self, expr: &mut Expr) -> Type {
        expr.ty = self
            .resolve_name(expr)
            .unwrap_or_else(|| self.type_of(expr));
        self.substitutions.resolved(&expr.ty, false)
    }

    /// Resolves an identifier to a variable or a type.
    fn resolve_name(&mut self, expr: &mut Expr) -> Option<Type> {
        let name = expr.qualified_name()?;
        // A leading dot skips the iteration variables of macros.
        let is_global = matches!(&expr.node, Node::Name(name) if name.starts_with('.'));
        let scope = if is_global {
            &self.scope[..self.used.len()]
        } else {
            &self.scope
        };
        if let Some(slot) = scope.iter().rposition(|(candidate, _)| *candidate == name) {
            (expr.node, expr.children) = (Node::Variable(slot), Vec::new());
            if let Some(is_used) = self.used.get_mut(slot) {
                *is_used = true;
            }
            return Some(scope[slot].1.clone());
        }
        let (name, signature) = TYPE_NAMES
            .iter()
            .find(|(candidate, _)| *candidate == name)?;
        (expr.node, expr.children) = (Node::TypeName(name), Vec::new());
        Some(Type::Parameterized(
            "type",
            [library::parse_type(&mut &**signature, "")].into(),
        ))
    }

    fn type_of(&mut self, expr: &mut Expr) -> Type {
        let (offset, children) = (expr.offset, &mut expr.children);
        match &mut expr.node {
            Node::Literal(literal) => Type::Primitive(match literal {
                Literal::Null => "null",
                Literal::Bool(_) => "bool",
                Literal::Int(_) => "int",
                Literal::Uint(_) => "uint",
                Literal::Double(_) => "double",
                Literal::Str(_) => "string",
                Literal::Bytes(_) => "bytes",
            }),
            Node::Name(name) => self.undeclared(offset, name),
            Node::Variable(_) | Node::TypeName(_) => expr.ty.clone(),
            Node::Select(field, selection) => {
                self.select(offset, &mut children[0], field, *selection)
            }
            Node::Call {
                name,
                has_target,
                candidates,
            } => {
                // `sets.contains(a, b)` calls a namespaced function, not a method.
                let prefix = children
                    .first()
                    .filter(|_| *has_target)
                    .and_then(Expr::qualified_name);
                if let Some(qualified) = prefix
                    .map(|prefix| format!("{prefix}.{name}"))
                    .filter(|qualified| !library::named(qualified).is_empty())
                {
                    (*name, *has_target) = (qualified, false);
                    children.remove(0);
                }
                let (target, arguments) = children.split_at_mut(usize::from(*has_target));
                for child in arguments.iter_mut().chain(target) {
                    self.visit(child);
                }
                self.call(offset, name, *has_target, children, candidates)
            }
            Node::List(optional) => {
                Type::list(self.common_type(children.iter_mut().zip(optional.iter().copied())))
            }
            Node::Map(optional) => {
                let keys = self.common_type(children.iter_mut().step_by(2).map(|key| (key, false)));
                Type::map(
                    keys,
                    self.common_type(
                        children
                            .iter_mut()
                            .skip(1)
                            .step_by(2)
                            .zip(optional.iter().copied()),
                    ),
                )
            }
            Node::Struct(name, _) => self.struct_literal(offset, name, children),
            Node::Comprehension(names) => self.comprehension(names, children),
            Node::Bind(name) => {
                let ty = self.visit(&mut children[0]);
                self.scope.push((name.clone(), ty));
                let result = self.visit(&mut children[1]);
                self.scope.pop();
                result
            }
        }
    }

    /// Checks a literal of `JSONPatch`, of `Object`, or of a type such as `Object.spec`. Objects can have any fields.
    fn struct_literal(&mut self, offset: usize, name: &str, children: &mut [Expr]) -> Type {
        let ty = match name {
            _ if !self.environment.has_patch_types => return self.undeclared(offset, name),
            "JSONPatch" => Type::JSON_PATCH,
            "Object" => Type::OBJECT,
            _ if name.starts_with("Object.") => Type::Dyn,
            _ => return self.undeclared(offset, name),
        };
        for [field, value] in children.as_chunks_mut().0 {
            self.visit(value);
            match field.as_str().unwrap_or_default() {
                _ if ty != Type::JSON_PATCH => {}
                "value" => {}
                "op" | "path" | "from" => _ = self.expect(value, &Type::STRING),
                other => _ = self.error(field.offset, format!("undefined field '{other}'")),
            }
        }
        ty
    }

    fn select(
        &mut self,
        offset: usize,
        object: &mut Expr,
        field: &str,
        selection: Selection,
    ) -> Type {
        let outer = self.visit(object);
        let found = match outer.optional_inner().unwrap_or(&outer) {
            Type::Parameterized("map", parameters) => parameters[1].clone(),
            Type::Object(decl_type) => match decl_type
                .field(&unescape_field(field))
                .filter(|_| !field.contains(['.', '-', '/', ' ']))
            {
                Some(found) => found.to_type(),
                None => self.error(offset, format!("undefined field '{field}'")),
            },
            unresolved @ (Type::Var(_) | Type::Dyn | Type::Error) => {
                self.substitutions.is_assignable(&Type::Dyn, unresolved);
                Type::Dyn
            }
            other => {
                self.error(
                    offset,
                    format!("type '{other}' does not support field selection"),
                );
                Type::Dyn
            }
        };
        match selection {
            Selection::Test => Type::BOOL,
            Selection::Plain if outer.optional_inner().is_none() => found,
            _ => Type::optional(found),
        }
    }

    fn call(
        &mut self,
        offset: usize,
        name: &str,
        has_target: bool,
        children: &[Expr],
        candidates: &mut Vec<&'static library::Function>,
    ) -> Type {
        if matches!(name, "_&&_" | "_||_") {
            let mismatches = children
                .iter()
                .filter(|child| !self.expect(child, &Type::BOOL))
                .count();
            return if mismatches == 0 {
                Type::BOOL
            } else {
                Type::Error
            };
        }
        let overloads = library::named(name);
        if overloads.is_empty()
            || !self.environment.is_stored && library::STORED_ONLY_FUNCTIONS.contains(&name)
            || !self.environment.has_patch_types && name.starts_with("jsonpatch.")
        {
            return self.undeclared(offset, name);
        }
        let actual: Vec<Type> = children.iter().map(|child| child.ty.clone()).collect();
        let mut result: Option<Type> = None;
        for overload in overloads
            .iter()
            .filter(|item| item.has_target == has_target && item.parameters.len() == actual.len())
        {
            let first_var = self.substitutions.fresh(overload.type_params);
            let expected: Vec<Type> = overload
                .parameters
                .iter()
                .map(|item| item.shift_vars(first_var))
                .collect();
            if self.substitutions.all_assignable(&actual, &expected) {
                candidates.push(overload.function);
                let current = self
                    .substitutions
                    .resolved(&overload.result.shift_vars(first_var), false);
                result = Some(if result.is_none_or(|other| other == current) {
                    current
                } else {
                    Type::Dyn
                });
            }
        }
        result.unwrap_or_else(|| {
            let actual: Vec<Type> = actual
                .iter()
                .map(|item| self.substitutions.resolved(item, true))
                .collect();
            let (target, arguments) = actual.split_at(usize::from(has_target));
            let dot = if has_target { "." } else { "" };
            self.error(
                offset,
                format!(
                    "found no matching overload for '{name}' applied to '{}{dot}({})'",
                    join_types(target),
                    join_types(arguments)
                ),
            )
        })
    }

    fn expect(&mut self, expr: &Expr, expected: &Type) -> bool {
        let is_assignable = self.substitutions.is_assignable(expected, &expr.ty);
        if !is_assignable {
            self.issues.push(mismatch(expr.offset, expected, &expr.ty));
        }
        is_assignable
    }

    /// Returns the common type of a literal's elements, keys or values. Each is paired with its optional (`?`) flag.
    fn common_type<'e>(&mut self, children: impl Iterator<Item = (&'e mut Expr, bool)>) -> Type {
        let mut common_type: Option<Type> = None;
        for (child, is_optional) in children {
            self.visit(child);
            let inside = child.ty.optional_inner().filter(|_| is_optional);
            if is_optional && inside.is_none() && child.ty != Type::Dyn {
                self.issues.push(mismatch(
                    child.offset,
                    &Type::optional(child.ty.clone()),
                    &child.ty,
                ));
            }
            let current = inside.unwrap_or(&child.ty);
            common_type = Some(match common_type {
                None => current.clone(),
                Some(before) if self.substitutions.is_assignable(&before, current) => {
                    before.most_general(current)
                }
                Some(_) => Type::Dyn,
            });
        }
        common_type.unwrap_or_else(|| Type::Var(self.substitutions.fresh(1)))
    }

    fn comprehension(&mut self, names: &[String], children: &mut [Expr]) -> Type {
        let [range, init, condition, step, last] = children else {
            return Type::Error;
        };
        let range_type = self.visit(range);
        let result_type = self.visit(init);
        let types = match (&range_type, range_type.decompose()) {
            (_, ("list", [item])) if names.len() == 2 => vec![Type::INT, item.clone()],
            (_, ("list" | "map", parameters)) => parameters.to_vec(),
            (Type::Dyn | Type::Error | Type::Var(_), _) => {
                self.substitutions.is_assignable(&Type::Dyn, &range_type);
                vec![Type::Dyn; 2]
            }
            _ => {
                let message = format!(
                    "expression of type '{range_type}' cannot be range of a comprehension (must be list, map, or dynamic)"
                );
                vec![self.error(range.offset, message); 2]
            }
        };
        let outer_len = self.scope.len();
        self.scope
            .push((ACCUMULATOR.to_owned(), result_type.clone()));
        self.scope.extend(names.iter().cloned().zip(types));
        self.visit(condition);
        self.visit(step);
        self.expect(step, &result_type);
        let result = self.visit(last);
        self.scope.truncate(outer_len);
        result
    }
}
