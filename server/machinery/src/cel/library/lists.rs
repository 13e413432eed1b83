//! Functions of lists and sets.

use std::cmp::Ordering;

use super::Price::{Flatten, Range, Reverse, Sets, Slice, Sort, Traverse, Unit};
use super::Val::{Bool, Double, Duration, Int, List, Uint};
use super::standard::add;
use super::{Fault, Function, Meter, Outcome, Val};
use crate::cel::value::List as Items;

const ONE_OF_ORDERED: &str = "int uint double bool duration timestamp string bytes: .(list($))$";
const OF_SETS: &str = "(list(A),list(A))bool";

pub(super) static ALL: &[Function] = &[
    function!("isSorted", "int uint double bool duration timestamp string bytes: .(list($))bool", Traverse, |meter|
        [List(list)] => Ok(Bool(ordered(meter, list)?.is_sorted_by(|one, other| one.compare(*other) != Ok(Ordering::Greater))))),
    function!("sum", ".(list(int))int", Traverse, |meter| [List(list)] => sum(meter, list, Int(0))),
    function!("sum", ".(list(uint))uint", Traverse, |meter| [List(list)] => sum(meter, list, Uint(0))),
    function!("sum", ".(list(double))double", Traverse, |meter| [List(list)] => sum(meter, list, Double(0.0))),
    function!("sum", ".(list(duration))duration", Traverse, |meter| [List(list)] => sum(meter, list, Duration(0))),
    function!("min", ONE_OF_ORDERED, Traverse, |meter| [List(list)] => extreme(meter, list, Ordering::Less, "min")),
    function!("max", ONE_OF_ORDERED, Traverse, |meter| [List(list)] => extreme(meter, list, Ordering::Greater, "max")),
    function!("indexOf", ".(list(A),A)int", Traverse, |meter|
        [List(list), value] => Ok(list.position(meter, value, 0..list.len())?.map_or(Int(-1), Val::count))),
    function!("lastIndexOf", ".(list(A),A)int", Traverse, |meter|
        [List(list), value] => Ok(list.position(meter, value, (0..list.len()).rev())?.map_or(Int(-1), Val::count))),
    function!("includes", ".(dyn,dyn)bool", Traverse, |meter|
        [List(list), value] => list.contains(meter, value).map(Bool),
        [one, other] => one.equals(meter, other).map(Bool)),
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
    function!("distinct", ".(list(A))list(A)", Sort { of_text: false }, |meter| [List(list)] => distinct(meter, list)),
    function!("sort", "int uint double bool duration timestamp: .(list($))list($)", Sort { of_text: false }, |meter|
        [List(list)] => sorted(meter, list, list)),
    function!("sort", "string bytes: .(list($))list($)", Sort { of_text: true }, |meter| [List(list)] => sorted(meter, list, list)),
    function!("@sortByAssociatedKeys", "int uint double bool duration timestamp: .(list(A),list($))list(A)", Sort { of_text: false }, |meter|
        [List(list), List(keys)] => sorted(meter, list, keys)),
    function!("@sortByAssociatedKeys", "string bytes: .(list(A),list($))list(A)", Sort { of_text: true }, |meter|
        [List(list), List(keys)] => sorted(meter, list, keys)),
    function!("sets.contains", OF_SETS, Sets(1), |meter| [List(one), List(other)] => Ok(Bool(!has_any(meter, one, other, false)?))),
    function!("sets.intersects", OF_SETS, Sets(1), |meter| [List(one), List(other)] => has_any(meter, other, one, true).map(Bool)),
    function!("sets.equivalent", OF_SETS, Sets(2), |meter|
        [List(one), List(other)] => Ok(Bool(!has_any(meter, one, other, false)? && !has_any(meter, other, one, false)?))),
];

/// The items of a list that are to be compared.
fn ordered<'a>(meter: &Meter<'a>, list: Items<'a>) -> Result<Vec<Val<'a>>, Fault> {
    let checked = |item: Outcome<'a>| {
        let item = item?;
        meter.work(8 + item.bytes() / 16)?;
        if item.compare(item) == Err(Fault::NoOverload) {
            Err(Fault::NoOverload)
        } else {
            Ok(item)
        }
    };
    list.items(meter).map(checked).collect()
}

fn sum<'a>(meter: &Meter<'a>, list: Items<'a>, zero: Val<'a>) -> Outcome<'a> {
    list.items(meter)
        .try_fold(zero, |sum, item| add(sum, item?))
}

fn extreme<'a>(meter: &Meter<'a>, list: Items<'a>, wanted: Ordering, name: &str) -> Outcome<'a> {
    let best = ordered(meter, list)?.into_iter().reduce(|best, item| {
        if item.compare(best) == Ok(wanted) {
            item
        } else {
            best
        }
    });
    best.ok_or_else(|| format!("{name} called on empty list").into())
}

fn slice<'a>(meter: &Meter<'a>, list: Items<'a>, start: i64, end: i64) -> Outcome<'a> {
    let why = match (usize::try_from(start), usize::try_from(end)) {
        (Ok(from), Ok(to)) if from > to => {
            "start index must be less than or equal to end index".to_owned()
        }
        (Ok(_), Ok(to)) if to > list.len() => format!("list is length {}", list.len()),
        (Ok(from), Ok(to)) => return meter.list((from..to).map(|index| list.get(meter, index))),
        _ => "negative indexes not supported".to_owned(),
    };
    Err(format!("cannot slice({start}, {end}), {why}").into())
}

fn flattened<'a>(meter: &Meter<'a>, list: Items<'a>, depth: i64) -> Outcome<'a> {
    fn add_all<'a>(
        meter: &Meter<'a>,
        list: Items<'a>,
        depth: i64,
        out: &mut Vec<Val<'a>>,
    ) -> Result<(), Fault> {
        meter.reserve(list.len() * size_of::<Val<'_>>())?;
        for item in list.items(meter) {
            match item? {
                List(inner) if depth > 0 => {
                    meter.deeper(|| add_all(meter, inner, depth - 1, out))?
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

fn distinct<'a>(meter: &Meter<'a>, list: Items<'a>) -> Outcome<'a> {
    let mut kept = Vec::new();
    for (item, place) in list.items(meter).zip(0..) {
        if list.position(meter, item?, kept.iter().copied())?.is_none() {
            kept.push(place);
        }
    }
    meter.list(kept.into_iter().map(|place| list.get(meter, place)))
}

fn sorted<'a>(meter: &Meter<'a>, list: Items<'a>, keys: Items<'a>) -> Outcome<'a> {
    let keys = ordered(meter, keys).map_err(|fault| {
        if fault == Fault::NoOverload {
            "list elements must be comparable".into()
        } else {
            fault
        }
    })?;
    if keys
        .iter()
        .any(|key| key.type_name() != keys[0].type_name())
    {
        return Err("list elements must have the same type".into());
    }
    let is_nan = |key: Val<'_>| matches!(key, Double(number) if number.is_nan());
    let mut places: Vec<_> = keys.into_iter().zip(0..list.len()).collect();
    places.sort_by(|(one, _), (other, _)| {
        one.compare(*other)
            .unwrap_or_else(|_| is_nan(*one).cmp(&is_nan(*other)))
    });
    meter.list(places.into_iter().map(|(_, place)| list.get(meter, place)))
}

/// Whether one of some items is in a list, or, unless `is_in`, is not.
fn has_any<'a>(
    meter: &Meter<'a>,
    list: Items<'a>,
    items: Items<'a>,
    is_in: bool,
) -> Result<bool, Fault> {
    for item in items.items(meter) {
        if list.contains(meter, item?)? == is_in {
            return Ok(true);
        }
    }
    Ok(false)
}
