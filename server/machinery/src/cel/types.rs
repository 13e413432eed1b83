//! CEL types, and type inference by unification.

use std::fmt;
use std::sync::Arc;

use super::decl_type::DeclType;
use crate::budget;

/// The type of an expression.
#[derive(Clone, PartialEq)]
pub enum Type {
    /// A type that is only known at runtime.
    Dyn,
    /// The type of an invalid expression. It is assignable to everything, so that each error is reported only once.
    Error,
    /// A type without parameters, such as `int` or `net.IP`.
    Primitive(&'static str),
    /// `list`, `map`, `optional_type` or `type`, with its parameters.
    Parameterized(&'static str, Arc<[Type]>),
    /// An object type declared by a schema.
    Object(Arc<DeclType>),
    /// A type variable.
    Var(usize),
}

impl Type {
    /// `bool`.
    pub const BOOL: Self = Self::Primitive("bool");
    /// `string`.
    pub const STRING: Self = Self::Primitive("string");
    pub(crate) const NULL: Self = Self::Primitive("null");
    /// An apply configuration.
    pub(crate) const OBJECT: Self = Self::Primitive("Object");
    /// An operation of a JSON patch.
    pub(crate) const JSON_PATCH: Self = Self::Primitive("JSONPatch");
    pub(super) const INT: Self = Self::Primitive("int");

    pub(crate) fn list(item: Self) -> Self {
        Self::Parameterized("list", [item].into())
    }

    pub(super) fn map(key: Self, value: Self) -> Self {
        Self::Parameterized("map", [key, value].into())
    }

    pub(super) fn optional(inner: Self) -> Self {
        Self::Parameterized("optional_type", [inner].into())
    }

    /// Returns the type's name (empty if it has none) and its parameters.
    pub(super) fn decompose(&self) -> (&'static str, &[Self]) {
        match self {
            Self::Primitive(name) => (name, &[]),
            Self::Parameterized(name, parameters) => (name, parameters),
            _ => ("", &[]),
        }
    }

    /// Returns the wrapped type of an optional.
    pub(super) fn optional_inner(&self) -> Option<&Self> {
        if let ("optional_type", [inner]) = self.decompose() {
            Some(inner)
        } else {
            None
        }
    }

    /// Returns the type with all type variables renumbered by an offset.
    pub(super) fn shift_vars(&self, by: usize) -> Self {
        match self {
            Self::Var(index) => Self::Var(index + by),
            Self::Parameterized(name, parameters) => Self::Parameterized(
                name,
                parameters
                    .iter()
                    .map(|param| param.shift_vars(by))
                    .collect(),
            ),
            other => other.clone(),
        }
    }

    fn is_nullable(&self) -> bool {
        !matches!(
            self.decompose().0,
            "bool" | "int" | "uint" | "double" | "string" | "bytes" | "list" | "map" | "type"
        )
    }

    fn is_at_least_as_general(&self, rhs: &Self) -> bool {
        match (self, rhs) {
            (Self::Dyn | Self::Var(_), _)
            | (Self::Parameterized("type", _), Self::Parameterized("type", _)) => true,
            (Self::Parameterized(name, lhs_params), Self::Parameterized(rhs, rhs_params)) => {
                name == rhs
                    && lhs_params
                        .iter()
                        .zip(&**rhs_params)
                        .all(|(lhs, rhs)| lhs.is_at_least_as_general(rhs))
            }
            _ => self == rhs,
        }
    }

    /// Returns the more general of two types.
    pub(super) fn most_general(&self, other: &Self) -> Self {
        if self.is_at_least_as_general(other) {
            self
        } else {
            other
        }
        .clone()
    }
}

impl fmt::Display for Type {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dyn => out.write_str("dyn"),
            Self::Error => out.write_str("!error!"),
            Self::Primitive(name) => out.write_str(name),
            Self::Parameterized(name, parameters) => {
                write!(out, "{name}({})", join_types(parameters))
            }
            Self::Object(_) => out.write_str("object"),
            Self::Var(index) => write!(out, "_var{index}"),
        }
    }
}

pub(super) fn join_types(types: &[Type]) -> String {
    types
        .iter()
        .map(Type::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

/// The bindings of type variables.
#[derive(Default)]
pub(super) struct Substitutions {
    bindings: Vec<Option<Type>>,
    /// The undo log of the current unification.
    undo: Vec<(usize, Option<Type>)>,
    /// Steps taken by the current query. A short expression can have an exponentially large type.
    steps: usize,
    pub(super) limit_exceeded: bool,
}

impl Substitutions {
    const MAX_STEPS: usize = 500;

    /// Allocates type variables and returns the index of the first.
    pub(super) fn fresh(&mut self, count: usize) -> usize {
        self.bindings.resize(self.bindings.len() + count, None);
        self.bindings.len() - count
    }

    fn step(&mut self) -> bool {
        // Most steps build a type.
        budget::charge_bytes(size_of::<Type>());
        self.steps += 1;
        self.limit_exceeded |= self.steps > Self::MAX_STEPS;
        !self.limit_exceeded
    }

    /// Returns whether two types unify. On success, the resulting bindings are kept.
    pub(super) fn is_assignable(&mut self, lhs: &Type, rhs: &Type) -> bool {
        self.all_assignable(std::slice::from_ref(lhs), std::slice::from_ref(rhs))
    }

    pub(super) fn all_assignable(&mut self, lhs_params: &[Type], rhs_params: &[Type]) -> bool {
        self.steps = 0;
        let is_assignable = lhs_params
            .iter()
            .zip(rhs_params)
            .all(|(lhs, rhs)| self.unify(lhs, rhs));
        for (index, before) in self.undo.drain(..).rev().filter(|_| !is_assignable) {
            self.bindings[index] = before;
        }
        is_assignable
    }

    fn unify(&mut self, lhs: &Type, rhs: &Type) -> bool {
        if !self.step() || lhs == rhs {
            return true;
        }
        if let Type::Var(index) = *rhs {
            let (was_bound, is_bound) = (self.bindings[index].is_some(), self.bind(index, lhs));
            if is_bound || was_bound {
                return is_bound;
            }
        }
        match (lhs, rhs) {
            (Type::Var(index), _) => self.bind(*index, rhs),
            (Type::Dyn | Type::Error, _)
            | (_, Type::Dyn | Type::Error)
            | (Type::Parameterized("type", _), Type::Parameterized("type", _)) => true,
            (Type::Primitive("null"), rest) | (rest, Type::Primitive("null")) => rest.is_nullable(),
            (Type::Parameterized(name, lhs_params), Type::Parameterized(rhs, rhs_params)) => {
                name == rhs
                    && lhs_params
                        .iter()
                        .zip(&**rhs_params)
                        .all(|(lhs, rhs)| self.unify(lhs, rhs))
            }
            _ => false,
        }
    }

    fn bind(&mut self, index: usize, to: &Type) -> bool {
        let before = self.bindings[index].clone();
        let new = match &before {
            Some(before) if !self.unify(to, before) => return false,
            Some(before) => to.most_general(before),
            None => to.clone(),
        };
        if self.occurs(index, &new) {
            return before.is_some();
        }
        self.undo.push((index, self.bindings[index].replace(new)));
        true
    }

    fn occurs(&mut self, index: usize, within: &Type) -> bool {
        match within {
            _ if !self.step() => true,
            Type::Var(other) => {
                *other == index
                    || self.bindings[*other]
                        .clone()
                        .is_some_and(|bindings| self.occurs(index, &bindings))
            }
            _ => within
                .decompose()
                .1
                .iter()
                .any(|param| self.occurs(index, param)),
        }
    }

    /// Applies the substitutions to a type. If `is_final`, unbound variables become `dyn`.
    pub(super) fn resolved(&mut self, ty: &Type, is_final: bool) -> Type {
        self.steps = 0;
        self.replace(ty, is_final)
    }

    fn replace(&mut self, ty: &Type, is_final: bool) -> Type {
        match ty {
            _ if !self.step() => Type::Error,
            Type::Var(index) => match self.bindings[*index].clone() {
                Some(bindings) => self.replace(&bindings, is_final),
                None if is_final => Type::Dyn,
                None => ty.clone(),
            },
            Type::Parameterized(name, parameters) => Type::Parameterized(
                name,
                parameters
                    .iter()
                    .map(|param| self.replace(param, is_final))
                    .collect(),
            ),
            _ => ty.clone(),
        }
    }
}
