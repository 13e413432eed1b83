//! All functions of CEL. Each is a row: its name, its signatures, its price, and what it does.
//!
//! Signatures stand between spaces. `(int,int)bool` is a function, and `.(string,int)bool` a method of `string`. `A` and `B`
//! are any types. `$` stands for each of the types before the colon, if there is one.

/// A row. The arms match the list of arguments; other arguments are an error.
macro_rules! function {
    ($name:expr, $signatures:expr, $price:expr, |$meter:pat_param| $($arguments:pat $(if $guard:expr)? => $result:expr),* $(,)?) => {
        Function {
            name: $name,
            signatures: $signatures,
            price: $price,
            run: |$meter, arguments| match *arguments {
                $($arguments $(if $guard)? => $result,)*
                _ => Err(Fault::NoOverload),
            },
        }
    };
}

pub(super) mod format;
pub(super) mod kubernetes;
mod lists;
mod network;
mod standard;
mod strings;
pub(super) mod time;

use std::collections::HashMap;
use std::sync::LazyLock;

use super::cost::Price;
use super::interpreter::{Fault, Meter, Outcome};
use super::types::Type;
use super::value::Val;

/// Functions that came with Kubernetes 1.37.
pub(super) const NEWEST: [&str; 1] = ["includes"];

pub(super) struct Function {
    name: &'static str,
    signatures: &'static str,
    pub(super) price: Price,
    pub(super) run: for<'a> fn(&Meter<'a>, &[Val<'a>]) -> Outcome<'a>,
}

/// A function that the plan carries out itself.
const fn planned(name: &'static str, signatures: &'static str, price: Price) -> Function {
    Function {
        name,
        signatures,
        price,
        run: |_, _| Err(Fault::NoOverload),
    }
}

/// One signature of a function.
pub(super) struct Overload {
    pub(super) function: &'static Function,
    pub(super) has_target: bool,
    pub(super) parameters: Vec<Type>,
    pub(super) result: Type,
    /// How many of `A` and `B` it has.
    pub(super) unknowns: usize,
}

/// All overloads with a name.
pub(super) fn named(name: &str) -> &'static [Overload] {
    static ALL: LazyLock<HashMap<&str, Vec<Overload>>> = LazyLock::new(|| {
        let mut all: HashMap<_, Vec<_>> = HashMap::new();
        let tables = [
            standard::ALL,
            time::ALL,
            lists::ALL,
            strings::ALL,
            network::ALL,
            kubernetes::ALL,
        ];
        for function in tables.into_iter().flatten() {
            let (each, signatures) = function
                .signatures
                .split_once(": ")
                .unwrap_or(("", function.signatures));
            for signature in signatures.split(' ') {
                let each = if signature.contains('$') { each } else { "" };
                all.entry(function.name).or_default().extend(
                    each.split(' ')
                        .map(|one| overload(function, signature, one)),
                );
            }
        }
        all
    });
    ALL.get(name).map_or(&[], Vec::as_slice)
}

fn overload(function: &'static Function, signature: &'static str, each: &'static str) -> Overload {
    let mut rest = signature.trim_start_matches('.');
    Overload {
        function,
        has_target: signature.starts_with('.'),
        parameters: read_types(&mut rest, each),
        result: read_type(&mut rest, each),
        unknowns: ['A', 'B']
            .iter()
            .filter(|name| signature.contains(**name))
            .count(),
    }
}

/// Reads `(a,b)` from the front of a text, if it is there.
fn read_types(rest: &mut &'static str, each: &'static str) -> Vec<Type> {
    let mut types = Vec::new();
    if let Some(inside) = rest.strip_prefix('(') {
        *rest = inside;
        while !rest.starts_with(')') {
            types.push(read_type(rest, each));
            *rest = rest.trim_start_matches(',');
        }
        *rest = &rest[1..];
    }
    types
}

/// Reads a type from the front of a text. `each` is what `$` stands for.
pub(super) fn read_type(rest: &mut &'static str, each: &'static str) -> Type {
    let name;
    (name, *rest) = rest.split_at(rest.find(['(', ',', ')']).unwrap_or(rest.len()));
    let parameters = read_types(rest, each);
    match if name == "$" { each } else { name } {
        "A" => Type::Unknown(0),
        "B" => Type::Unknown(1),
        "dyn" => Type::Dyn,
        "ip" => Type::Plain("net.IP"),
        "cidr" => Type::Plain("net.CIDR"),
        "url" => Type::Plain("kubernetes.URL"),
        "quantity" => Type::Plain("kubernetes.Quantity"),
        "semver" => Type::Plain("kubernetes.Semver"),
        "format" => Type::Plain("kubernetes.NamedFormat"),
        "optional" => Type::Of("optional_type", parameters.into()),
        name if parameters.is_empty() => Type::Plain(name),
        name => Type::Of(name, parameters.into()),
    }
}
