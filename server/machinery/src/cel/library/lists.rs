//! The list and set libraries.

use std::cmp::Ordering;

use super::CostModel::{Flatten, Range, Reverse, Sets, Slice, Sort, Traverse, Unit};
use super::Val::{Bool, Double, Duration, Int, List, Uint};
use super::standard::add;
use super::{EvalError, EvalResult, Function, Meter, Val};
use crate::cel::value::List as Items;

const MIN_MAX_SIGNATURES: &str =
    "int uint double bool duration timestamp string bytes: .(list($))$";
const SET_SIGNATURE: &str = "(list(A),list(A))bool";

pub(super) static ALL: &[Function] = &[
    function!("isSorted", "int uint double bool duration timestamp string bytes: .(list($))bool", Traverse, |meter|
        [List(list)] => Ok(Bool(comparable_items(meter, list)?.is_sorted_by(|lhs, rhs| lhs.compare(*rhs) != Ok(Ordering::Greater))))),
    function!("sum", ".(list(int))int", Traverse, |meter| [List(list)] => sum(meter, list, Int(0))),
    function!("sum", ".(list(uint))uint", Traverse, |meter| [List(list)] => sum(meter, list, Uint(0))),
    function!("sum", ".(list(double))double", Traverse, |meter| [List(list)] => sum(meter, list, Double(0.0))),
    function!("sum", ".(list(duration))duration", Traverse, |meter| [List(list)] => sum(meter, list, Duration(0))),
    function!("min", MIN_MAX_SIGNATURES, Traverse, |meter| [List(list)] => min_or_max(meter, list, Ordering::Less, "min")),
    function!("max", MIN_MAX_SIGNATURES, Traverse, |meter| [List(list)] => min_or_max(meter, list, Ordering::Greater, "max")),
    function!("indexOf", ".(list(A),A)int", Traverse, |meter|
        [List(list), value] => Ok(list.position(meter, value, 0..list.len())?.map_or(Int(-1), Val::count))),
    function!("lastIndexOf", ".(list(A),A)int", Traverse, |meter|
        [List(list), value] => Ok(list.position(meter, value, (0..list.len()).rev())?.map_or(Int(-1), Val::count))),
    function!("includes", ".(dyn,dyn)bool", Traverse, |meter|
        [List(list), value] => list.contains(meter, value).map(Bool),
        [lhs, rhs] => lhs.equals(meter, rhs).map(Bool)),
    function!("first", ".(list(A))optional(A)", Unit, |meter| [List(list)] => meter.optional(list.items(meter).next().transpose()?)),
    function!("last", ".(list(A))optional(A)", Unit, |meter| [List(list)] => meter.optional(list.items(meter).next_back().transpose()?)),
    function!("slice", ".(list(A),int,int)list(A)", Slice, |meter| [List(list), Int(start), Int(end)] => slice(meter, list, start, end)),
    function!("reverse", ".(list(A))list(A)", Reverse, |meter| [List(list)] => meter.list(list.items(meter).rev())),
    function!("flatten", ".(list(list(A)))list(A) .(list(dyn),int)list(dyn)", Flatten, |meter|
        [List(list)] => flattened(meter, list, 1),
        [List(_), Int(..0)] => Err("level must be non-negative".into()),
        [List(list), Int(depth)] => flattened(meter, list, depth)),
    function!("lists.range", "(int)list(int)", Range, |meter|
        [Int(count @ ..0)] => Err(format!("lists.range: size must be non-negative, got {count}").into()),
        [Int(count @ 1_000_001..)] => Err(format!("lists.range: size {count} exceeds maximum allowed (1000000)").into()),
        [Int(count)] => meter.list((0..count).map(|number| Ok(Int(number))))),
    function!("distinct", ".(list(A))list(A)", Sort { has_string: false }, |meter| [List(list)] => distinct(meter, list)),
    function!("sort", "int uint double bool duration timestamp: .(list($))list($)", Sort { has_string: false }, |meter|
        [List(list)] => sorted(meter, list, list)),
    function!("sort", "string bytes: .(list($))list($)", Sort { has_string: true }, |meter| [List(list)] => sorted(meter, list, list)),
    function!("@sortByAssociatedKeys", "int uint double bool duration timestamp: .(list(A),list($))list(A)", Sort { has_string: false }, |meter|
        [List(list), List(keys)] => sorted(meter, list, keys)),
    function!("@sortByAssociatedKeys", "string bytes: .(list(A),list($))list(A)", Sort { has_string: true }, |meter|
        [List(list), List(keys)] => sorted(meter, list, keys)),
    function!("sets.contains", SET_SIGNATURE, Sets(1), |meter| [List(lhs), List(rhs)] => Ok(Bool(!has_any(meter, lhs, rhs, false)?))),
    function!("sets.intersects", SET_SIGNATURE, Sets(1), |meter| [List(lhs), List(rhs)] => has_any(meter, rhs, lhs, true).map(Bool)),
    function!("sets.equivalent", SET_SIGNATURE, Sets(2), |meter|
        [List(lhs), List(rhs)] => Ok(Bool(!has_any(meter, lhs, rhs, false)? && !has_any(meter, rhs, lhs, false)?))),
];

/// Collects the elements of a list, failing if any is not comparable.
fn comparable_items<'a>(meter: &Meter<'a>, list: Items<'a>) -> Result<Vec<Val<'a>>, EvalError> {
    let checked = |item: EvalResult<'a>| {
        let item = item?;
        meter.charge(8 + item.byte_len() / 16)?;
        if item.compare(item) == Err(EvalError::NoOverload) {
            Err(EvalError::NoOverload)
        } else {
            Ok(item)
        }
    };
    list.items(meter).map(checked).collect()
}

fn sum<'a>(meter: &Meter<'a>, list: Items<'a>, zero: Val<'a>) -> EvalResult<'a> {
    list.items(meter)
        .try_fold(zero, |sum, item| add(sum, item?))
}

fn min_or_max<'a>(
    meter: &Meter<'a>,
    list: Items<'a>,
    expected: Ordering,
    name: &str,
) -> EvalResult<'a> {
    let best = comparable_items(meter, list)?
        .into_iter()
        .reduce(|best, item| {
            if item.compare(best) == Ok(expected) {
                item
            } else {
                best
            }
        });
    best.ok_or_else(|| format!("{name} called on empty list").into())
}

fn slice<'a>(meter: &Meter<'a>, list: Items<'a>, start: i64, end: i64) -> EvalResult<'a> {
    let message = match (usize::try_from(start), usize::try_from(end)) {
        (Ok(from), Ok(to)) if from > to => {
            "start index must be less than or equal to end index".to_owned()
        }
        (Ok(_), Ok(to)) if to > list.len() => format!("list is length {}", list.len()),
        (Ok(from), Ok(to)) => return meter.list((from..to).map(|index| list.get(meter, index))),
        _ => "negative indexes not supported".to_owned(),
    };
    Err(format!("cannot slice({start}, {end}), {message}").into())
}

fn flattened<'a>(meter: &Meter<'a>, list: Items<'a>, depth: i64) -> EvalResult<'a> {
    fn add_all<'a>(
        meter: &Meter<'a>,
        list: Items<'a>,
        depth: i64,
        out: &mut Vec<Val<'a>>,
    ) -> Result<(), EvalError> {
        meter.reserve(list.len() * size_of::<Val<'_>>())?;
        for item in list.items(meter) {
            match item? {
                List(inner) if depth > 0 => {
                    meter.descend(|| add_all(meter, inner, depth - 1, out))?
                }
                item => out.push(item),
            }
        }
        Ok(())
    }
    let mut out = Vec::new();
    add_all(meter, list, depth, &mut out)?;
    meter.list(out.into_iter().map(Ok))
}

fn distinct<'a>(meter: &Meter<'a>, list: Items<'a>) -> EvalResult<'a> {
    let mut kept = Vec::new();
    for (item, index) in list.items(meter).zip(0..) {
        if list.position(meter, item?, kept.iter().copied())?.is_none() {
            kept.push(index);
        }
    }
    meter.list(kept.into_iter().map(|index| list.get(meter, index)))
}

fn sorted<'a>(meter: &Meter<'a>, list: Items<'a>, keys: Items<'a>) -> EvalResult<'a> {
    let keys = comparable_items(meter, keys).map_err(|error| {
        if error == EvalError::NoOverload {
            "list elements must be comparable".into()
        } else {
            error
        }
    })?;
    if keys
        .iter()
        .any(|key| key.type_name() != keys[0].type_name())
    {
        return Err("list elements must have the same type".into());
    }
    let is_nan = |key: Val<'_>| matches!(key, Double(number) if number.is_nan());
    let mut keyed: Vec<_> = keys.into_iter().zip(0..list.len()).collect();
    keyed.sort_by(|(lhs, _), (rhs, _)| {
        lhs.compare(*rhs)
            .unwrap_or_else(|_| is_nan(*lhs).cmp(&is_nan(*rhs)))
    });
    meter.list(keyed.into_iter().map(|(_, index)| list.get(meter, index)))
}

/// Returns whether any of `items` is in `list` (if `is_in`) or missing from it (otherwise).
fn has_any<'a>(
    meter: &Meter<'a>,
    list: Items<'a>,
    items: Items<'a>,
    is_in: bool,
) -> Result<bool, EvalError> {
    for item in items.items(meter) {
        if list.contains(meter, item?)? == is_in {
            return Ok(true);
        }
    }
    Ok(false)
}
