//! Operators, conversions and optionals.

use super::Price::{Append, Compare, Concat, Equals, In, Index, ToBytes, ToText, Unit};
use super::Val::{
    Bool, Bytes, Cidr, Double, Duration, Int, Ip, List, Map, Null, Optional, Text, Time, Type, Uint,
};
use super::{Fault, Function, Meter, Outcome, Val, planned};

const ORDERED: &str = "int uint double: (bool,bool)bool (int,$)bool (uint,$)bool (double,$)bool (timestamp,timestamp)bool (duration,duration)bool";
const ORDERED_TEXT: &str = "string bytes: ($,$)bool";

/// 2^63.
const BEYOND_INT: f64 = 9_223_372_036_854_775_808.0;

pub(super) static ALL: &[Function] = &[
    planned("_?_:_", "(bool,A,A)A", Unit),
    planned("_[_]", "(list(A),int)A (map(A,B),A)B", Index),
    planned(
        "_[_]",
        "(optional(list(A)),int)optional(A) (optional(map(A,B)),A)optional(B)",
        Unit,
    ),
    planned(
        "_[?_]",
        "(list(A),int)optional(A) (optional(list(A)),int)optional(A) (map(A,B),A)optional(B) (optional(map(A,B)),A)optional(B)",
        Unit,
    ),
    planned("or", ".(optional(A),optional(A))optional(A)", Unit),
    planned("orValue", ".(optional(A),A)A", Unit),
    planned(
        "cel.@mapInsert",
        "(map(A,B),A,B)map(A,B) (map(A,B),map(A,B))map(A,B)",
        Unit,
    ),
    function!("@not_strictly_false", "(bool)bool", Unit, |_| [value] => Ok(value)),
    function!("!_", "(bool)bool", Unit, |_| [Bool(value)] => Ok(Bool(!value))),
    function!("_==_", "(A,A)bool", Equals, |meter| [one, other] => one.equals(meter, other).map(Bool)),
    function!("_!=_", "(A,A)bool", Compare, |meter| [one, other] => Ok(Bool(!one.equals(meter, other)?))),
    function!("_<_", ORDERED, Unit, |_| [one, other] => Ok(Bool(one.compare(other)?.is_lt()))),
    function!("_<_", ORDERED_TEXT, Compare, |_| [one, other] => Ok(Bool(one.compare(other)?.is_lt()))),
    function!("_<=_", ORDERED, Unit, |_| [one, other] => Ok(Bool(one.compare(other)?.is_le()))),
    function!("_<=_", ORDERED_TEXT, Compare, |_| [one, other] => Ok(Bool(one.compare(other)?.is_le()))),
    function!("_>_", ORDERED, Unit, |_| [one, other] => Ok(Bool(one.compare(other)?.is_gt()))),
    function!("_>_", ORDERED_TEXT, Compare, |_| [one, other] => Ok(Bool(one.compare(other)?.is_gt()))),
    function!("_>=_", ORDERED, Unit, |_| [one, other] => Ok(Bool(one.compare(other)?.is_ge()))),
    function!("_>=_", ORDERED_TEXT, Compare, |_| [one, other] => Ok(Bool(one.compare(other)?.is_ge()))),
    function!("_+_", "bytes string: ($,$)$", Concat, |meter|
        [Text(one), Text(other)] => meter.text([one, other].concat()),
        [Bytes(one), Bytes(other)] => meter.keep_all(&[one, other].concat()).map(Bytes)),
    function!("_+_", "double duration int uint: ($,$)$ (duration,timestamp)timestamp (timestamp,duration)timestamp", Unit, |_|
        [one, other] => add(one, other)),
    function!("_+_", "(list(A),list(A))list(A)", Append, |meter| [List(one), List(other)] => one.plus(meter, other)),
    function!("_-_", "double duration int uint: ($,$)$ (timestamp,duration)timestamp (timestamp,timestamp)duration", Unit, |_|
        [Int(one), Int(other)] => signed(one.checked_sub(other)).map(Int),
        [Uint(one), Uint(other)] => unsigned(one.checked_sub(other)),
        [Double(one), Double(other)] => Ok(Double(one - other)),
        [Duration(one), Duration(other)] => signed(one.checked_sub(other)).map(Duration),
        [Time(time), Duration(nanos)] => time.plus(-i128::from(nanos)).map(Time),
        [Time(one), Time(other)] => signed((one.nanos() - other.nanos()).try_into().ok()).map(Duration)),
    function!("_*_", "double int uint: ($,$)$", Unit, |_|
        [Int(one), Int(other)] => signed(one.checked_mul(other)).map(Int),
        [Uint(one), Uint(other)] => unsigned(one.checked_mul(other)),
        [Double(one), Double(other)] => Ok(Double(one * other))),
    function!("_/_", "double int uint: ($,$)$", Unit, |_|
        [Int(_), Int(0)] | [Uint(_), Uint(0)] => Err("division by zero".into()),
        [Int(one), Int(other)] => signed(one.checked_div(other)).map(Int),
        [Uint(one), Uint(other)] => Ok(Uint(one / other)),
        [Double(one), Double(other)] => Ok(Double(one / other))),
    function!("_%_", "int uint: ($,$)$", Unit, |_|
        [Int(_), Int(0)] | [Uint(_), Uint(0)] => Err("modulus by zero".into()),
        [Int(one), Int(other)] => signed(one.checked_rem(other)).map(Int),
        [Uint(one), Uint(other)] => Ok(Uint(one % other))),
    function!("-_", "double int: ($)$", Unit, |_|
        [Int(value)] => signed(value.checked_neg()).map(Int),
        [Double(value)] => Ok(Double(-value))),
    function!("@in", "(A,list(A))bool", In, |meter| [value, List(list)] => list.contains(meter, value).map(Bool)),
    function!("@in", "(A,map(A,B))bool", Unit, |meter| [key, Map(map)] => Ok(Bool(map.find(meter, key)?.is_some()))),
    function!("size", "bytes string: ($)int .($)int (list(A))int .(list(A))int (map(A,B))int .(map(A,B))int", Unit, |_|
        [value] => value.size().map(Val::count).ok_or(Fault::NoOverload)),
    function!("type", "(A)type(A)", Unit, |_| [value] => Ok(Type(value.type_name()))),
    function!("dyn", "(A)dyn", Unit, |_| [value] => Ok(value)),
    function!("bool", "bool string: ($)bool", Unit, |_|
        [Bool(true) | Text("1" | "t" | "T" | "true" | "True" | "TRUE")] => Ok(Bool(true)),
        [Bool(false) | Text("0" | "f" | "F" | "false" | "False" | "FALSE")] => Ok(Bool(false)),
        [Text(_)] => Err(unreadable("bool"))),
    function!("bytes", "(bytes)bytes", Unit, |_| [value @ Bytes(_)] => Ok(value)),
    function!("bytes", "(string)bytes", ToBytes, |_| [Text(text)] => Ok(Bytes(text.as_bytes()))),
    function!("double", "double int string uint: ($)double", Unit, |_|
    [value @ Double(_)] => Ok(value),
    [Int(value)] => Ok(Double(value as f64)),
    [Uint(value)] => Ok(Double(value as f64)),
    [Text(text)] => {
        let fits = |value: &f64| value.is_finite() || text.contains(['n', 'N']);
        text.parse().ok().filter(fits).map(Double).ok_or_else(|| unreadable("double"))
    }),
    function!("int", "int double duration string timestamp uint: ($)int", Unit, |_|
        [Int(value) | Duration(value)] => Ok(Int(value)),
        [Uint(value)] => signed(value.try_into().ok()).map(Int),
        [Double(value)] => signed(truncated(value).filter(|_| value > -BEYOND_INT)).map(Int),
        [Time(time)] => Ok(Int(time.seconds)),
        [Text(text)] => text.parse().map(Int).map_err(|_| unreadable("int"))),
    function!("uint", "uint double int string: ($)uint", Unit, |_|
        [value @ Uint(_)] => Ok(value),
        [Int(value)] => unsigned(value.try_into().ok()),
        [Double(value)] => unsigned(truncated(value).filter(|_| value >= 0.0)),
        [Text(text)] => text.parse().ok().filter(|_| !text.starts_with('+')).map(Uint).ok_or_else(|| unreadable("uint"))),
    function!("string", "string bool double duration int timestamp uint ip cidr: ($)string", Unit, |meter|
        [value @ Text(_)] => Ok(value),
        [value @ (Bool(_) | Double(_) | Duration(_) | Int(_) | Time(_) | Uint(_) | Ip(_) | Cidr(..))] => meter.text(value.shown())),
    function!("string", "(bytes)string", ToText, |_|
        [Bytes(bytes)] => str::from_utf8(bytes).map(Text).map_err(|_| "invalid UTF-8 in bytes, cannot convert to string".into())),
    function!("optional.of", "(A)optional(A)", Unit, |meter| [value] => meter.optional(Some(value))),
    function!("optional.ofNonZeroValue", "(A)optional(A)", Unit, |meter| [value] => meter.optional((!is_zero(value)).then_some(value))),
    function!("optional.none", "()optional(A)", Unit, |_| [] => Ok(Optional(None))),
    function!("hasValue", ".(optional(A))bool", Unit, |_| [Optional(value)] => Ok(Bool(value.is_some()))),
    function!("value", ".(optional(A))A", Unit, |_| [Optional(value)] => value.copied().ok_or("optional.none() dereference".into())),
    Function {
        name: "optional.unwrap",
        signatures: "(list(optional(A)))list(A)",
        price: Unit,
        run: unwrap,
    },
    Function {
        name: "unwrapOpt",
        signatures: ".(list(optional(A)))list(A)",
        price: Unit,
        run: unwrap,
    },
];

fn signed(number: Option<i64>) -> Result<i64, Fault> {
    number.ok_or("integer overflow".into())
}

fn unsigned<'a>(number: Option<u64>) -> Outcome<'a> {
    number.map(Uint).ok_or("unsigned integer overflow".into())
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the cast saturates, far beyond what fits"
)]
fn truncated<T: TryFrom<i128>>(number: f64) -> Option<T> {
    (number as i128).try_into().ok()
}

pub(super) fn unreadable(wanted: &str) -> Fault {
    format!("type conversion error from 'string' to '{wanted}'").into()
}

/// `+` of numbers and times.
pub(super) fn add<'a>(one: Val<'a>, other: Val<'a>) -> Outcome<'a> {
    match (one, other) {
        (Int(one), Int(other)) => signed(one.checked_add(other)).map(Int),
        (Uint(one), Uint(other)) => unsigned(one.checked_add(other)),
        (Double(one), Double(other)) => Ok(Double(one + other)),
        (Duration(one), Duration(other)) => signed(one.checked_add(other)).map(Duration),
        (Time(time), Duration(nanos)) | (Duration(nanos), Time(time)) => {
            time.plus(nanos.into()).map(Time)
        }
        _ => Err(Fault::NoOverload),
    }
}

fn is_zero(value: Val<'_>) -> bool {
    use crate::cel::value::{List::Made as Items, Map::Made as Entries};
    match value {
        Null | Bool(false) | Int(0) | Uint(0) | Double(0.0) | Duration(0) | Text("")
        | Bytes([]) => true,
        // As in upstream, empty lists and maps of an object do not count.
        List(Items([], None)) | Map(Entries([])) => true,
        Time(time) => time.is_first(),
        _ => false,
    }
}

fn unwrap<'a>(meter: &Meter<'a>, arguments: &[Val<'a>]) -> Outcome<'a> {
    let [List(list)] = arguments else {
        return Err(Fault::NoOverload);
    };
    meter.list(list.items(meter).filter_map(|item| match item {
        Ok(Optional(value)) => value.copied().map(Ok),
        other => Some(other.and(Err(Fault::NoOverload))),
    }))
}
