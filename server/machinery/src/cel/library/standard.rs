//! Operators, conversions and optionals.

use super::CostModel::{
    Append, BytesToString, Compare, Concat, Equals, In, Index, StringToBytes, Unit,
};
use super::Val::{
    Bool, Bytes, Cidr, Double, Duration, Int, Ip, List, Map, Null, Optional, Str, Time, Type, Uint,
};
use super::{EvalError, EvalResult, Function, Meter, Val, intrinsic};

const ORDERED: &str = "int uint double: (bool,bool)bool (int,$)bool (uint,$)bool (double,$)bool (timestamp,timestamp)bool (duration,duration)bool";
const ORDERED_STRING: &str = "string bytes: ($,$)bool";

/// 2^63.
const INT_LIMIT: f64 = 9_223_372_036_854_775_808.0;

pub(super) static ALL: &[Function] = &[
    intrinsic("_?_:_", "(bool,A,A)A", Unit),
    intrinsic("_[_]", "(list(A),int)A (map(A,B),A)B", Index),
    intrinsic(
        "_[_]",
        "(optional(list(A)),int)optional(A) (optional(map(A,B)),A)optional(B)",
        Unit,
    ),
    intrinsic(
        "_[?_]",
        "(list(A),int)optional(A) (optional(list(A)),int)optional(A) (map(A,B),A)optional(B) (optional(map(A,B)),A)optional(B)",
        Unit,
    ),
    intrinsic("or", ".(optional(A),optional(A))optional(A)", Unit),
    intrinsic("orValue", ".(optional(A),A)A", Unit),
    intrinsic(
        "cel.@mapInsert",
        "(map(A,B),A,B)map(A,B) (map(A,B),map(A,B))map(A,B)",
        Unit,
    ),
    function!("@not_strictly_false", "(bool)bool", Unit, |_| [value] => Ok(value)),
    function!("!_", "(bool)bool", Unit, |_| [Bool(value)] => Ok(Bool(!value))),
    function!("_==_", "(A,A)bool", Equals, |meter| [lhs, rhs] => lhs.equals(meter, rhs).map(Bool)),
    function!("_!=_", "(A,A)bool", Compare, |meter| [lhs, rhs] => Ok(Bool(!lhs.equals(meter, rhs)?))),
    function!("_<_", ORDERED, Unit, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_lt()))),
    function!("_<_", ORDERED_STRING, Compare, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_lt()))),
    function!("_<=_", ORDERED, Unit, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_le()))),
    function!("_<=_", ORDERED_STRING, Compare, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_le()))),
    function!("_>_", ORDERED, Unit, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_gt()))),
    function!("_>_", ORDERED_STRING, Compare, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_gt()))),
    function!("_>=_", ORDERED, Unit, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_ge()))),
    function!("_>=_", ORDERED_STRING, Compare, |_| [lhs, rhs] => Ok(Bool(lhs.compare(rhs)?.is_ge()))),
    function!("_+_", "bytes string: ($,$)$", Concat, |meter|
        [Str(lhs), Str(rhs)] => meter.string([lhs, rhs].concat()),
        [Bytes(lhs), Bytes(rhs)] => meter.alloc_slice(&[lhs, rhs].concat()).map(Bytes)),
    function!("_+_", "double duration int uint: ($,$)$ (duration,timestamp)timestamp (timestamp,duration)timestamp", Unit, |_|
        [lhs, rhs] => add(lhs, rhs)),
    function!("_+_", "(list(A),list(A))list(A)", Append, |meter| [List(lhs), List(rhs)] => lhs.concat(meter, rhs)),
    function!("_-_", "double duration int uint: ($,$)$ (timestamp,duration)timestamp (timestamp,timestamp)duration", Unit, |_|
        [Int(lhs), Int(rhs)] => signed(lhs.checked_sub(rhs)).map(Int),
        [Uint(lhs), Uint(rhs)] => unsigned(lhs.checked_sub(rhs)),
        [Double(lhs), Double(rhs)] => Ok(Double(lhs - rhs)),
        [Duration(lhs), Duration(rhs)] => signed(lhs.checked_sub(rhs)).map(Duration),
        [Time(time), Duration(nanos)] => time.plus(-i128::from(nanos)).map(Time),
        [Time(lhs), Time(rhs)] => signed((lhs.nanos() - rhs.nanos()).try_into().ok()).map(Duration)),
    function!("_*_", "double int uint: ($,$)$", Unit, |_|
        [Int(lhs), Int(rhs)] => signed(lhs.checked_mul(rhs)).map(Int),
        [Uint(lhs), Uint(rhs)] => unsigned(lhs.checked_mul(rhs)),
        [Double(lhs), Double(rhs)] => Ok(Double(lhs * rhs))),
    function!("_/_", "double int uint: ($,$)$", Unit, |_|
        [Int(_), Int(0)] | [Uint(_), Uint(0)] => Err("division by zero".into()),
        [Int(lhs), Int(rhs)] => signed(lhs.checked_div(rhs)).map(Int),
        [Uint(lhs), Uint(rhs)] => Ok(Uint(lhs / rhs)),
        [Double(lhs), Double(rhs)] => Ok(Double(lhs / rhs))),
    function!("_%_", "int uint: ($,$)$", Unit, |_|
        [Int(_), Int(0)] | [Uint(_), Uint(0)] => Err("modulus by zero".into()),
        [Int(lhs), Int(rhs)] => signed(lhs.checked_rem(rhs)).map(Int),
        [Uint(lhs), Uint(rhs)] => Ok(Uint(lhs % rhs))),
    function!("-_", "double int: ($)$", Unit, |_|
        [Int(value)] => signed(value.checked_neg()).map(Int),
        [Double(value)] => Ok(Double(-value))),
    function!("@in", "(A,list(A))bool", In, |meter| [value, List(list)] => list.contains(meter, value).map(Bool)),
    function!("@in", "(A,map(A,B))bool", Unit, |meter| [key, Map(map)] => Ok(Bool(map.find(meter, key)?.is_some()))),
    function!("size", "bytes string: ($)int .($)int (list(A))int .(list(A))int (map(A,B))int .(map(A,B))int", Unit, |_|
        [value] => value.size().map(Val::count).ok_or(EvalError::NoOverload)),
    function!("type", "(A)type(A)", Unit, |_| [value] => Ok(Type(value.type_name()))),
    function!("dyn", "(A)dyn", Unit, |_| [value] => Ok(value)),
    function!("bool", "bool string: ($)bool", Unit, |_|
        [Bool(true) | Str("1" | "t" | "T" | "true" | "True" | "TRUE")] => Ok(Bool(true)),
        [Bool(false) | Str("0" | "f" | "F" | "false" | "False" | "FALSE")] => Ok(Bool(false)),
        [Str(_)] => Err(conversion_error("bool"))),
    function!("bytes", "(bytes)bytes", Unit, |_| [value @ Bytes(_)] => Ok(value)),
    function!("bytes", "(string)bytes", StringToBytes, |_| [Str(text)] => Ok(Bytes(text.as_bytes()))),
    function!("double", "double int string uint: ($)double", Unit, |_|
    [value @ Double(_)] => Ok(value),
    [Int(value)] => Ok(Double(value as f64)),
    [Uint(value)] => Ok(Double(value as f64)),
    [Str(text)] => {
        let is_valid = |value: &f64| value.is_finite() || text.contains(['n', 'N']);
        text.parse().ok().filter(is_valid).map(Double).ok_or_else(|| conversion_error("double"))
    }),
    function!("int", "int double duration string timestamp uint: ($)int", Unit, |_|
        [Int(value) | Duration(value)] => Ok(Int(value)),
        [Uint(value)] => signed(value.try_into().ok()).map(Int),
        [Double(value)] => signed(truncated(value).filter(|_| value > -INT_LIMIT)).map(Int),
        [Time(time)] => Ok(Int(time.seconds)),
        [Str(text)] => text.parse().map(Int).map_err(|_| conversion_error("int"))),
    function!("uint", "uint double int string: ($)uint", Unit, |_|
        [value @ Uint(_)] => Ok(value),
        [Int(value)] => unsigned(value.try_into().ok()),
        [Double(value)] => unsigned(truncated(value).filter(|_| value >= 0.0)),
        [Str(text)] => text.parse().ok().filter(|_| !text.starts_with('+')).map(Uint).ok_or_else(|| conversion_error("uint"))),
    function!("string", "string bool double duration int timestamp uint ip cidr: ($)string", Unit, |meter|
        [value @ Str(_)] => Ok(value),
        [value @ (Bool(_) | Double(_) | Duration(_) | Int(_) | Time(_) | Uint(_) | Ip(_) | Cidr(..))] => meter.string(value.display())),
    function!("string", "(bytes)string", BytesToString, |_|
        [Bytes(bytes)] => str::from_utf8(bytes).map(Str).map_err(|_| "invalid UTF-8 in bytes, cannot convert to string".into())),
    function!("optional.of", "(A)optional(A)", Unit, |meter| [value] => meter.optional(Some(value))),
    function!("optional.ofNonZeroValue", "(A)optional(A)", Unit, |meter| [value] => meter.optional((!is_zero(value)).then_some(value))),
    function!("optional.none", "()optional(A)", Unit, |_| [] => Ok(Optional(None))),
    function!("hasValue", ".(optional(A))bool", Unit, |_| [Optional(value)] => Ok(Bool(value.is_some()))),
    function!("value", ".(optional(A))A", Unit, |_| [Optional(value)] => value.copied().ok_or("optional.none() dereference".into())),
    Function {
        name: "optional.unwrap",
        signatures: "(list(optional(A)))list(A)",
        cost_model: Unit,
        eval: unwrap,
    },
    Function {
        name: "unwrapOpt",
        signatures: ".(list(optional(A)))list(A)",
        cost_model: Unit,
        eval: unwrap,
    },
];

fn signed(number: Option<i64>) -> Result<i64, EvalError> {
    number.ok_or("integer overflow".into())
}

fn unsigned<'a>(number: Option<u64>) -> EvalResult<'a> {
    number.map(Uint).ok_or("unsigned integer overflow".into())
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the cast saturates far outside the target range"
)]
fn truncated<T: TryFrom<i128>>(number: f64) -> Option<T> {
    (number as i128).try_into().ok()
}

pub(super) fn conversion_error(expected: &str) -> EvalError {
    format!("type conversion error from 'string' to '{expected}'").into()
}

/// Implements `+` for numbers, durations and timestamps.
pub(super) fn add<'a>(lhs: Val<'a>, rhs: Val<'a>) -> EvalResult<'a> {
    match (lhs, rhs) {
        (Int(lhs), Int(rhs)) => signed(lhs.checked_add(rhs)).map(Int),
        (Uint(lhs), Uint(rhs)) => unsigned(lhs.checked_add(rhs)),
        (Double(lhs), Double(rhs)) => Ok(Double(lhs + rhs)),
        (Duration(lhs), Duration(rhs)) => signed(lhs.checked_add(rhs)).map(Duration),
        (Time(time), Duration(nanos)) | (Duration(nanos), Time(time)) => {
            time.plus(nanos.into()).map(Time)
        }
        _ => Err(EvalError::NoOverload),
    }
}

fn is_zero(value: Val<'_>) -> bool {
    use crate::cel::value::List::Owned as Items;
    use crate::cel::value::Map::Owned as Entries;
    match value {
        Null | Bool(false) | Int(0) | Uint(0) | Double(0.0) | Duration(0) | Str("") | Bytes([]) => {
            true
        }
        // As upstream, empty lists and maps read from an object are not zero values.
        List(Items([], None)) | Map(Entries([])) => true,
        Time(time) => time.is_zero(),
        _ => false,
    }
}

fn unwrap<'a>(meter: &Meter<'a>, arguments: &[Val<'a>]) -> EvalResult<'a> {
    let [List(list)] = arguments else {
        return Err(EvalError::NoOverload);
    };
    meter.list(list.items(meter).filter_map(|item| match item {
        Ok(Optional(value)) => value.copied().map(Ok),
        rhs => Some(rhs.and(Err(EvalError::NoOverload))),
    }))
}
