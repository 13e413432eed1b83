//! The CEL function library. Each function is declared with its name, signatures, cost model and implementation.
//!
//! Signatures are separated by spaces. `(int,int)bool` is a global function and `.(string,int)bool` a method of
//! `string`. `A` and `B` are type parameters. `$` expands to each of the types listed before the colon, if there is
//! one.

/// Declares a function. The arms match the argument list; anything else is a "no such overload" error.
macro_rules! function {
    ($name:expr, $signatures:expr, $cost_model:expr, |$meter:pat_param| $($arguments:pat $(if $guard:expr)? => $result:expr),* $(,)?) => {
        Function {
            name: $name,
            signatures: $signatures,
            cost_model: $cost_model,
            eval: |$meter, arguments| match *arguments {
                $($arguments $(if $guard)? => $result,)*
                _ => Err(EvalError::NoOverload),
            },
        }
    };
}

pub(super) mod authorization;
pub(super) mod format;
pub(super) mod kubernetes;
mod lists;
mod network;
mod standard;
mod strings;
pub(super) mod time;

use std::collections::HashMap;

use super::cost::CostModel;
use super::interpreter::{EvalError, EvalResult, Meter};
use super::types::Type;
use super::value::Val;
use crate::budget::Lazy;

/// Functions added in Kubernetes 1.37, which only stored expressions may use.
pub(super) const STORED_ONLY_FUNCTIONS: [&str; 1] = ["includes"];

pub(super) struct Function {
    name: &'static str,
    signatures: &'static str,
    pub(super) cost_model: CostModel,
    pub(super) eval: for<'a> fn(&Meter<'a>, &[Val<'a>]) -> EvalResult<'a>,
}

/// Declares a function that the planner compiles to a dedicated operation.
const fn intrinsic(
    name: &'static str,
    signatures: &'static str,
    cost_model: CostModel,
) -> Function {
    Function {
        name,
        signatures,
        cost_model,
        eval: |_, _| Err(EvalError::NoOverload),
    }
}

/// One signature of a function.
pub(super) struct Overload {
    pub(super) function: &'static Function,
    pub(super) has_target: bool,
    pub(super) parameters: Vec<Type>,
    pub(super) result: Type,
    /// The number of type parameters (`A`, `B`) in the signature.
    pub(super) type_params: usize,
}

/// Returns all overloads of the named function.
pub(super) fn named(name: &str) -> &'static [Overload] {
    static ALL: Lazy<HashMap<&str, Vec<Overload>>> = Lazy::new(|| {
        let mut all: HashMap<_, Vec<_>> = HashMap::new();
        let tables = [
            standard::ALL,
            time::ALL,
            lists::ALL,
            strings::ALL,
            network::ALL,
            kubernetes::ALL,
            authorization::ALL,
        ];
        for function in tables.into_iter().flatten() {
            let (substitute, signatures) = function
                .signatures
                .split_once(": ")
                .unwrap_or(("", function.signatures));
            for signature in signatures.split(' ') {
                let substitute = if signature.contains('$') {
                    substitute
                } else {
                    ""
                };
                all.entry(function.name).or_default().extend(
                    substitute
                        .split(' ')
                        .map(|type_name| overload(function, signature, type_name)),
                );
            }
        }
        all
    });
    ALL.get(name).map_or(&[], Vec::as_slice)
}

fn overload(
    function: &'static Function,
    signature: &'static str,
    substitute: &'static str,
) -> Overload {
    let mut rest = signature.trim_start_matches('.');
    Overload {
        function,
        has_target: signature.starts_with('.'),
        parameters: parse_types(&mut rest, substitute),
        result: parse_type(&mut rest, substitute),
        type_params: ['A', 'B']
            .iter()
            .filter(|name| signature.contains(**name))
            .count(),
    }
}

/// Parses a leading `(a,b)`, if present.
fn parse_types(rest: &mut &'static str, substitute: &'static str) -> Vec<Type> {
    let mut types = Vec::new();
    if let Some(inside) = rest.strip_prefix('(') {
        *rest = inside;
        while !rest.starts_with(')') {
            types.push(parse_type(rest, substitute));
            *rest = rest.trim_start_matches(',');
        }
        *rest = &rest[1..];
    }
    types
}

/// Parses a leading type. `$` is replaced by `substitute`.
pub(super) fn parse_type(rest: &mut &'static str, substitute: &'static str) -> Type {
    let name;
    (name, *rest) = rest.split_at(rest.find(['(', ',', ')']).unwrap_or(rest.len()));
    let parameters = parse_types(rest, substitute);
    match if name == "$" { substitute } else { name } {
        "A" => Type::Var(0),
        "B" => Type::Var(1),
        "dyn" => Type::Dyn,
        "ip" => Type::Primitive("net.IP"),
        "cidr" => Type::Primitive("net.CIDR"),
        "url" => Type::Primitive("kubernetes.URL"),
        "quantity" => Type::Primitive("kubernetes.Quantity"),
        "semver" => Type::Primitive("kubernetes.Semver"),
        "format" => Type::Primitive("kubernetes.NamedFormat"),
        "authorizer" => Type::Primitive(authorization::AUTHORIZER),
        "resourcecheck" => Type::Primitive(authorization::RESOURCE_CHECK),
        "groupcheck" => Type::Primitive("kubernetes.authorization.GroupCheck"),
        "pathcheck" => Type::Primitive("kubernetes.authorization.PathCheck"),
        "decision" => Type::Primitive("kubernetes.authorization.Decision"),
        "optional" => Type::Parameterized("optional_type", parameters.into()),
        name if parameters.is_empty() => Type::Primitive(name),
        name => Type::Parameterized(name, parameters.into()),
    }
}
