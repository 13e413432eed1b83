//! The types of expressions, and how unknown ones are found out.

use std::fmt;
use std::sync::Arc;

use super::decl_type::Declared;

/// The type of an expression.
#[derive(Clone, PartialEq)]
pub enum Type {
    /// Only known when the expression runs.
    Dyn,
    /// Of an expression with an error. It fits everywhere, so that the error is told only once.
    Error,
    /// Such as `int` or `net.IP`.
    Plain(&'static str),
    /// `list`, `map`, `optional_type` or `type`, with its parameters.
    Of(&'static str, Arc<[Type]>),
    /// An object of a schema.
    Object(Arc<Declared>),
    /// Not known yet.
    Unknown(usize),
}

impl Type {
    /// `bool`.
    pub const BOOL: Self = Self::Plain("bool");
    /// `string`.
    pub const TEXT: Self = Self::Plain("string");
    pub(super) const INT: Self = Self::Plain("int");

    pub(super) fn list(item: Self) -> Self {
        Self::Of("list", [item].into())
    }

    pub(super) fn map(key: Self, value: Self) -> Self {
        Self::Of("map", [key, value].into())
    }

    pub(super) fn optional(inner: Self) -> Self {
        Self::Of("optional_type", [inner].into())
    }

    /// Its name, if it has one, and its parameters.
    pub(super) fn parts(&self) -> (&'static str, &[Self]) {
        match self {
            Self::Plain(name) => (name, &[]),
            Self::Of(name, parameters) => (name, parameters),
            _ => ("", &[]),
        }
    }

    /// What is in it, if it is an optional.
    pub(super) fn inside_optional(&self) -> Option<&Self> {
        if let ("optional_type", [inner]) = self.parts() {
            Some(inner)
        } else {
            None
        }
    }

    /// The same with higher numbers for what is unknown.
    pub(super) fn shifted(&self, by: usize) -> Self {
        match self {
            Self::Unknown(number) => Self::Unknown(number + by),
            Self::Of(name, parameters) => {
                Self::Of(name, parameters.iter().map(|one| one.shifted(by)).collect())
            }
            other => other.clone(),
        }
    }

    fn may_be_null(&self) -> bool {
        !matches!(
            self.parts().0,
            "bool" | "int" | "uint" | "double" | "string" | "bytes" | "list" | "map" | "type"
        )
    }

    fn says_no_more_than(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Dyn | Self::Unknown(_), _) | (Self::Of("type", _), Self::Of("type", _)) => true,
            (Self::Of(name, ones), Self::Of(other, others)) => {
                name == other
                    && ones
                        .iter()
                        .zip(&**others)
                        .all(|(one, other)| one.says_no_more_than(other))
            }
            _ => self == other,
        }
    }

    /// The one of two that says less.
    pub(super) fn wider(&self, other: &Self) -> Self {
        if self.says_no_more_than(other) {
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
            Self::Plain(name) => out.write_str(name),
            Self::Of(name, parameters) => write!(out, "{name}({})", listed(parameters)),
            Self::Object(_) => out.write_str("object"),
            Self::Unknown(number) => write!(out, "_var{number}"),
        }
    }
}

pub(super) fn listed(types: &[Type]) -> String {
    types
        .iter()
        .map(Type::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

/// What has been found out about unknown types.
#[derive(Default)]
pub(super) struct Solver {
    known: Vec<Option<Type>>,
    /// What the present attempt has replaced.
    undo: Vec<(usize, Option<Type>)>,
    /// Steps of the present question. A short expression can have a type that doubles again and again.
    steps: usize,
    pub(super) has_given_up: bool,
}

impl Solver {
    const MOST_STEPS: usize = 500;

    /// Makes unknown types, and returns the number of the first.
    pub(super) fn fresh(&mut self, count: usize) -> usize {
        self.known.resize(self.known.len() + count, None);
        self.known.len() - count
    }

    fn step(&mut self) -> bool {
        self.steps += 1;
        self.has_given_up |= self.steps > Self::MOST_STEPS;
        !self.has_given_up
    }

    /// Whether two types fit each other. What that takes of unknown types is known from then on.
    pub(super) fn fits(&mut self, one: &Type, other: &Type) -> bool {
        self.all_fit(std::slice::from_ref(one), std::slice::from_ref(other))
    }

    pub(super) fn all_fit(&mut self, ones: &[Type], others: &[Type]) -> bool {
        self.steps = 0;
        let do_fit = ones
            .iter()
            .zip(others)
            .all(|(one, other)| self.unify(one, other));
        for (number, before) in self.undo.drain(..).rev().filter(|_| !do_fit) {
            self.known[number] = before;
        }
        do_fit
    }

    fn unify(&mut self, one: &Type, other: &Type) -> bool {
        if !self.step() || one == other {
            return true;
        }
        if let Type::Unknown(number) = *other {
            let (was_known, is_bound) = (self.known[number].is_some(), self.bind(number, one));
            if is_bound || was_known {
                return is_bound;
            }
        }
        match (one, other) {
            (Type::Unknown(number), _) => self.bind(*number, other),
            (Type::Dyn | Type::Error, _)
            | (_, Type::Dyn | Type::Error)
            | (Type::Of("type", _), Type::Of("type", _)) => true,
            (Type::Plain("null"), rest) | (rest, Type::Plain("null")) => rest.may_be_null(),
            (Type::Of(name, ones), Type::Of(other, others)) => {
                name == other
                    && ones
                        .iter()
                        .zip(&**others)
                        .all(|(one, other)| self.unify(one, other))
            }
            _ => false,
        }
    }

    fn bind(&mut self, number: usize, to: &Type) -> bool {
        let before = self.known[number].clone();
        let new = match &before {
            Some(before) if !self.unify(to, before) => return false,
            Some(before) => to.wider(before),
            None => to.clone(),
        };
        if self.occurs(number, &new) {
            return before.is_some();
        }
        self.undo.push((number, self.known[number].replace(new)));
        true
    }

    fn occurs(&mut self, number: usize, within: &Type) -> bool {
        match within {
            _ if !self.step() => true,
            Type::Unknown(other) => {
                *other == number
                    || self.known[*other]
                        .clone()
                        .is_some_and(|known| self.occurs(number, &known))
            }
            _ => within.parts().1.iter().any(|one| self.occurs(number, one)),
        }
    }

    /// A type with all that is known. If it `is_final`, the rest is `dyn`.
    pub(super) fn resolved(&mut self, of: &Type, is_final: bool) -> Type {
        self.steps = 0;
        self.replace(of, is_final)
    }

    fn replace(&mut self, of: &Type, is_final: bool) -> Type {
        match of {
            _ if !self.step() => Type::Error,
            Type::Unknown(number) => match self.known[*number].clone() {
                Some(known) => self.replace(&known, is_final),
                None if is_final => Type::Dyn,
                None => of.clone(),
            },
            Type::Of(name, parameters) => Type::Of(
                name,
                parameters
                    .iter()
                    .map(|one| self.replace(one, is_final))
                    .collect(),
            ),
            _ => of.clone(),
        }
    }
}
