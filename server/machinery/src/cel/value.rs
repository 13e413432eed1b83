//! Runtime values. They borrow from the input object and the program; computed values live in an arena.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use super::decl_type::{ANY, DeclType, Shape, unescape_field};
use super::interpreter::{EvalError, EvalResult, Meter};
use super::library::authorization::{
    AUTHORIZER, AuthorizationDecision, Check, RESOURCE_CHECK, request_resource,
};
use super::library::kubernetes::{Format, QuantityValue, compare_versions};
use super::library::time::Time;
use crate::json::Value;
use crate::meta::status::format_float;
use crate::regexp::Pattern;
use crate::scheme::schema::ListType;

#[derive(Clone, Copy)]
pub(super) enum Val<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Str(&'a str),
    Bytes(&'a [u8]),
    /// Nanoseconds.
    Duration(i64),
    Time(Time),
    Type(&'static str),
    List(List<'a>),
    Map(Map<'a>),
    Optional(Option<&'a Val<'a>>),
    /// A string literal precompiled as a regular expression.
    Pattern(&'a Pattern),
    Ip(IpAddr),
    Cidr(IpAddr, u8),
    Url(&'a str),
    Quantity(&'a QuantityValue),
    Semver(&'a str),
    Format(&'static Format),
    /// An authorizer, or a check that is built from it.
    Authorizer(&'a Check<'a>),
    Decision(&'a AuthorizationDecision),
}

#[derive(Clone, Copy)]
pub(super) enum List<'a> {
    Json(&'a [Value], &'a DeclType),
    /// A computed list, with the list type of its source if that is `set` or `map`.
    Owned(&'a [Val<'a>], Option<&'a ListType>),
}

#[derive(Clone, Copy)]
pub(super) enum Map<'a> {
    Json(&'a crate::json::Map, &'a DeclType),
    /// Sorted by [`Val::key`].
    Owned(&'a [(Val<'a>, Val<'a>)]),
}

/// A value used as a map key. Equal numbers of different types are the same key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Key<'a> {
    Bool(bool),
    Integer(i128),
    Str(&'a str),
    Other(String),
}

impl<'a> Val<'a> {
    /// Converts JSON to a value of its declared type.
    pub(super) fn from_json(
        meter: &Meter<'a>,
        value: &'a Value,
        decl_type: &'a DeclType,
    ) -> EvalResult<'a> {
        let type_error = |what: &str| EvalError::from(format!("invalid data, expected {what}"));
        Ok(match (value, &decl_type.shape) {
            (Value::Null, _) => Self::Null,
            (Value::Bool(value), Shape::Primitive("bool") | Shape::Any) => Self::Bool(*value),
            (Value::String(text), Shape::Primitive("string") | Shape::Any) => Self::Str(text),
            (Value::Number(number), Shape::Primitive("int") | Shape::Any) if number.is_i64() => {
                Self::Int(number.as_i64().unwrap_or(0))
            }
            (Value::Number(number), Shape::Primitive("double") | Shape::Any) => {
                Self::Double(number.as_f64().unwrap_or(0.0))
            }
            (Value::Array(items), Shape::List(..) | Shape::Any) => {
                Self::List(List::Json(items, decl_type))
            }
            (Value::Object(fields), Shape::Object(_) | Shape::Map(_) | Shape::Any) => {
                Self::Map(Map::Json(fields, decl_type))
            }
            (Value::String(text), Shape::Primitive(name)) => {
                meter.charge(text.len() / 4)?;
                let read = match *name {
                    "duration" => crate::strfmt::parse_openapi_duration(text).map(Self::Duration),
                    "timestamp" if text.len() == 10 => {
                        Time::from_rfc3339(&format!("{text}T00:00:00Z"))
                            .ok()
                            .map(Self::Time)
                    }
                    "timestamp" => Time::from_rfc3339(text).ok().map(Self::Time),
                    "bytes" => match STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text)) {
                        Ok(bytes) => Some(Self::Bytes(meter.alloc_slice(&bytes)?)),
                        Err(_) => None,
                    },
                    _ => None,
                };
                read.ok_or_else(|| type_error(name))?
            }
            (_, Shape::Primitive(AUTHORIZER)) => Self::Authorizer(meter.alloc(Check::default())?),
            (_, Shape::Primitive(RESOURCE_CHECK)) => {
                Self::Authorizer(meter.alloc(request_resource(value))?)
            }
            (_, Shape::Primitive(name)) => return Err(type_error(name)),
            (_, Shape::List(..)) => return Err(type_error("an array")),
            _ => return Err(type_error("a map")),
        })
    }

    pub(super) fn count(number: usize) -> Self {
        Self::Int(i64::try_from(number).unwrap_or(i64::MAX))
    }

    pub(super) fn type_name(self) -> &'static str {
        match self {
            Self::Null => "null_type",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint",
            Self::Double(_) => "double",
            Self::Str(_) | Self::Pattern(_) => "string",
            Self::Bytes(_) => "bytes",
            Self::Duration(_) => "google.protobuf.Duration",
            Self::Time(_) => "google.protobuf.Timestamp",
            Self::Type(_) => "type",
            Self::List(_) => "list",
            Self::Map(_) => "map",
            Self::Optional(_) => "optional_type",
            Self::Ip(_) => "net.IP",
            Self::Cidr(..) => "net.CIDR",
            Self::Url(_) => "kubernetes.URL",
            Self::Quantity(_) => "kubernetes.Quantity",
            Self::Semver(_) => "kubernetes.Semver",
            Self::Format(_) => "kubernetes.NamedFormat",
            Self::Authorizer(_) => AUTHORIZER,
            Self::Decision(_) => "kubernetes.authorization.Decision",
        }
    }

    /// Returns the result of CEL's `size`, if the type has one.
    pub(super) fn size(self) -> Option<usize> {
        Some(match self {
            Self::Str(text) => text.chars().count(),
            Self::Pattern(pattern) => pattern.source.chars().count(),
            Self::Bytes(bytes) => bytes.len(),
            Self::List(list) => list.len(),
            Self::Map(map) => map.len(),
            Self::Ip(address) => {
                if address.is_ipv4() {
                    4
                } else {
                    16
                }
            }
            Self::Cidr(_, bits) => bits.div_ceil(8).into(),
            _ => return None,
        })
    }

    /// Unwraps any nested optionals.
    fn innermost(mut self) -> Self {
        while let Self::Optional(Some(inner)) = self {
            self = *inner;
        }
        self
    }

    /// Returns the size used in cost formulas.
    pub(super) fn cost_size(self) -> u64 {
        self.innermost().size().unwrap_or(1) as u64
    }

    /// Returns the number of bytes that a function reads when it scans the value.
    pub(super) fn byte_len(self) -> usize {
        match self.innermost() {
            Self::Str(text) => text.len(),
            // These are parsed on every use.
            Self::Url(text) | Self::Semver(text) => 16 * text.len(),
            Self::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// Formats the value like `string()`. Values without a string form yield their type name.
    pub(super) fn display(self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Int(value) => value.to_string(),
            Self::Uint(value) => value.to_string(),
            Self::Double(value) if value.is_infinite() => {
                if value > 0.0 { "+Inf" } else { "-Inf" }.to_owned()
            }
            Self::Double(value) => format_float(value),
            Self::Str(text) => text.to_owned(),
            Self::Type(name) => name.to_owned(),
            Self::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Self::Duration(nanos) => format!(
                "{}s",
                (nanos / 1_000_000_000) as f64 + (nanos % 1_000_000_000) as f64 / 1e9
            ),
            Self::Time(time) => time.to_string(),
            Self::Ip(address) => address.to_string(),
            Self::Cidr(address, bits) => format!("{address}/{bits}"),
            _ => self.type_name().to_owned(),
        }
    }

    /// Converts the value to JSON. A scalar that JSON cannot represent exactly becomes a string with its type name.
    pub(super) fn to_json(self, meter: &Meter<'a>) -> Result<Value, EvalError> {
        self.to_json_with(meter, |scalar| match scalar {
            Self::Bytes(bytes) => format!("bytes({})", STANDARD.encode(bytes)).into(),
            _ => format!("{}({})", scalar.type_name(), scalar.display()).into(),
        })
    }

    /// Converts the value to JSON as it would appear in a Kubernetes object.
    pub(super) fn to_unstructured(self, meter: &Meter<'a>) -> Result<Value, EvalError> {
        self.to_json_with(meter, |scalar| match scalar {
            Self::Uint(value) => value.into(),
            Self::Double(value) => value.into(),
            Self::Bytes(bytes) => STANDARD.encode(bytes).into(),
            _ => scalar.display().into(),
        })
    }

    fn to_json_with(self, meter: &Meter<'a>, other: fn(Self) -> Value) -> Result<Value, EvalError> {
        meter.reserve(32 + self.byte_len())?;
        let convert = |value: Self| value.to_json_with(meter, other);
        meter.descend(|| match self {
            Self::Null | Self::Optional(None) => Ok(Value::Null),
            Self::Bool(value) => Ok(value.into()),
            Self::Int(value) => Ok(value.into()),
            Self::Str(text) => Ok(text.into()),
            Self::Optional(Some(inner)) => convert(*inner),
            Self::List(list) => list.items(meter).map(|item| convert(item?)).collect(),
            Self::Map(map) => {
                let entry = |(key, value): (Self, Self)| {
                    meter
                        .reserve(key.byte_len())
                        .and_then(|()| Ok((key.display(), convert(value)?)))
                };
                map.entries(meter)?.into_iter().map(entry).collect()
            }
            _ => Ok(other(self)),
        })
    }

    /// Returns the value as an integer if it is a number without a fractional part.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the value is an integer within range"
    )]
    fn as_integer(self) -> Option<i128> {
        match self {
            Self::Int(value) => Some(value.into()),
            Self::Uint(value) => Some(value.into()),
            Self::Double(value) if value.fract() == 0.0 && value.abs() < 1e30 => {
                Some(value as i128)
            }
            _ => None,
        }
    }

    fn key(self, meter: &Meter<'a>) -> Result<Key<'a>, EvalError> {
        meter.charge(4 + self.byte_len() / 16)?;
        Ok(match (self, self.as_integer()) {
            (_, Some(number)) => Key::Integer(number),
            (Self::Bool(value), _) => Key::Bool(value),
            (Self::Str(text), _) => Key::Str(text),
            (Self::Time(time), _) => Key::Other(time.nanos().to_string()),
            _ => Key::Other(self.to_json(meter)?.to_string()),
        })
    }

    /// Looks up a field, map entry or list element. Returns `None` if it does not exist.
    pub(super) fn lookup(self, meter: &Meter<'a>, key: Self) -> Result<Option<Self>, EvalError> {
        meter.charge(key.byte_len() / 8)?;
        match (self, key.as_integer()) {
            (Self::Map(map), _) => map.find(meter, key),
            (Self::List(list), Some(index)) => usize::try_from(index)
                .ok()
                .filter(|index| *index < list.len())
                .map(|index| list.get(meter, index))
                .transpose(),
            (Self::List(_), None) if matches!(key, Self::Double(_)) => {
                Err(format!("unsupported index value {} in list", key.display()).into())
            }
            (Self::List(_), None) => {
                Err(format!("unsupported index type '{}' in list", key.type_name()).into())
            }
            _ => Ok(None),
        }
    }

    pub(super) fn compare(self, rhs: Self) -> Result<Ordering, EvalError> {
        let compare_floats = |lhs: f64, rhs: f64| {
            lhs.partial_cmp(&rhs)
                .ok_or(EvalError::from("NaN values cannot be ordered"))
        };
        Ok(match (self, rhs) {
            (Self::Int(lhs), Self::Int(rhs)) | (Self::Duration(lhs), Self::Duration(rhs)) => {
                lhs.cmp(&rhs)
            }
            (Self::Str(lhs), Self::Str(rhs)) => lhs.cmp(rhs),
            (Self::Bool(lhs), Self::Bool(rhs)) => lhs.cmp(&rhs),
            (Self::Bytes(lhs), Self::Bytes(rhs)) => lhs.cmp(rhs),
            (Self::Time(lhs), Self::Time(rhs)) => lhs.nanos().cmp(&rhs.nanos()),
            (Self::Int(_) | Self::Uint(_), Self::Int(_) | Self::Uint(_)) => {
                self.as_integer().cmp(&rhs.as_integer())
            }
            (Self::Double(lhs), Self::Double(rhs)) => compare_floats(lhs, rhs)?,
            (Self::Double(lhs), Self::Int(rhs)) => compare_floats(lhs, rhs as f64)?,
            (Self::Double(lhs), Self::Uint(rhs)) => compare_floats(lhs, rhs as f64)?,
            (Self::Int(_) | Self::Uint(_), Self::Double(_)) => rhs.compare(self)?.reverse(),
            _ => return Err(EvalError::NoOverload),
        })
    }

    pub(super) fn equals(self, meter: &Meter<'a>, rhs: Self) -> Result<bool, EvalError> {
        meter.charge(1 + self.byte_len().min(rhs.byte_len()) / 128)?;
        Ok(match (self, rhs) {
            (Self::Null, Self::Null) | (Self::Optional(None), Self::Optional(None)) => true,
            (Self::Str(lhs), Self::Str(rhs)) | (Self::Url(lhs), Self::Url(rhs)) => lhs == rhs,
            (Self::Type(lhs), Self::Type(rhs)) => lhs == rhs,
            (Self::List(lhs), Self::List(rhs)) => {
                lhs.len() == rhs.len() && meter.descend(|| lhs.equals(meter, rhs))?
            }
            (Self::Map(lhs), Self::Map(rhs)) => {
                lhs.len() == rhs.len() && meter.descend(|| lhs.equals(meter, rhs))?
            }
            (Self::Optional(Some(lhs)), Self::Optional(Some(rhs))) => {
                meter.descend(|| lhs.equals(meter, *rhs))?
            }
            (Self::Ip(lhs), Self::Ip(rhs)) => lhs == rhs,
            (Self::Cidr(lhs, bits), Self::Cidr(rhs, other_bits)) => {
                (lhs, bits) == (rhs, other_bits)
            }
            (Self::Quantity(lhs), Self::Quantity(rhs)) => lhs.nanos == rhs.nanos,
            (Self::Semver(lhs), Self::Semver(rhs)) => compare_versions(lhs, rhs).is_eq(),
            (Self::Format(lhs), Self::Format(rhs)) => lhs.name == rhs.name,
            _ => self.compare(rhs).is_ok_and(Ordering::is_eq),
        })
    }
}

impl<'a> List<'a> {
    pub(super) fn len(self) -> usize {
        match self {
            Self::Json(items, _) => items.len(),
            Self::Owned(items, _) => items.len(),
        }
    }

    pub(super) fn get(self, meter: &Meter<'a>, index: usize) -> EvalResult<'a> {
        meter.charge(1)?;
        match self {
            Self::Json(items, decl_type) => Val::from_json(
                meter,
                &items[index],
                decl_type.elem_type().map_or(&ANY, |inner| inner),
            ),
            Self::Owned(items, _) => Ok(items[index]),
        }
    }

    pub(super) fn items(
        self,
        meter: &Meter<'a>,
    ) -> impl DoubleEndedIterator<Item = EvalResult<'a>> {
        (0..self.len()).map(move |index| self.get(meter, index))
    }

    /// Returns the first of `indices` whose element equals `value`.
    pub(super) fn position(
        self,
        meter: &Meter<'a>,
        value: Val<'a>,
        indices: impl Iterator<Item = usize>,
    ) -> Result<Option<usize>, EvalError> {
        for index in indices {
            if self.get(meter, index)?.equals(meter, value)? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    pub(super) fn contains(self, meter: &Meter<'a>, value: Val<'a>) -> Result<bool, EvalError> {
        Ok(self.position(meter, value, 0..self.len())?.is_some())
    }

    /// Returns the list type if element order is irrelevant.
    fn unordered(self) -> Option<&'a ListType> {
        match self {
            Self::Json(
                _,
                DeclType {
                    shape: Shape::List(_, kind),
                    ..
                },
            ) if *kind != ListType::Atomic => Some(kind),
            Self::Json(..) => None,
            Self::Owned(_, kind) => kind,
        }
    }

    /// Returns the key that identifies an element of a `set` or `map` list.
    fn identity(
        meter: &Meter<'a>,
        kind: &'a ListType,
        item: Val<'a>,
    ) -> Result<Vec<Key<'a>>, EvalError> {
        let ListType::Map(names) = kind else {
            return Ok(vec![item.key(meter)?]);
        };
        names
            .iter()
            .map(|name| {
                item.lookup(meter, Val::Str(name))?
                    .unwrap_or(Val::Null)
                    .key(meter)
            })
            .collect()
    }

    fn indices(
        self,
        meter: &Meter<'a>,
        kind: &'a ListType,
    ) -> Result<HashMap<Vec<Key<'a>>, usize>, EvalError> {
        self.items(meter)
            .zip(0..)
            .map(|(item, index)| Ok((Self::identity(meter, kind, item?)?, index)))
            .collect()
    }

    fn equals(self, meter: &Meter<'a>, rhs: Self) -> Result<bool, EvalError> {
        let kind = self.unordered();
        let indices = kind
            .map(|kind| self.indices(meter, kind))
            .transpose()?
            .unwrap_or_default();
        for (item, index) in rhs.items(meter).zip(0..) {
            let item = item?;
            let index = match kind {
                Some(kind) => indices.get(&Self::identity(meter, kind, item)?).copied(),
                None => Some(index),
            };
            if self.position(meter, item, index.into_iter())?.is_none() {
                return Ok(false);
            }
        }
        kind.map_or(Ok(true), |kind| {
            Ok(rhs.indices(meter, kind)?.len() == indices.len())
        })
    }

    /// Implements `+`. In a `set` or `map` list, an element replaces the one with the same key.
    pub(super) fn concat(self, meter: &Meter<'a>, rhs: Self) -> EvalResult<'a> {
        let Some(kind) = self.unordered() else {
            return meter.list(self.items(meter).chain(rhs.items(meter)));
        };
        let mut indices = self.indices(meter, kind)?;
        let mut items = self.items(meter).collect::<Result<Vec<_>, _>>()?;
        for item in rhs.items(meter) {
            let item = item?;
            let index = *indices
                .entry(Self::identity(meter, kind, item)?)
                .or_insert(items.len());
            items.resize(items.len().max(index + 1), item);
            items[index] = item;
        }
        Ok(Val::List(Self::Owned(
            meter.alloc_slice(&items)?,
            Some(kind),
        )))
    }
}

impl<'a> Map<'a> {
    /// Builds a map from alternating keys and values. If duplicate keys are allowed, the last value wins.
    pub(super) fn from_pairs(
        meter: &Meter<'a>,
        pairs: &[Val<'a>],
        allow_duplicates: bool,
    ) -> EvalResult<'a> {
        let mut entries = std::collections::BTreeMap::new();
        for [key, value] in pairs.as_chunks().0 {
            if entries.insert(key.key(meter)?, (*key, *value)).is_some() && !allow_duplicates {
                return Err(format!("insert failed: key {} already exists", key.display()).into());
            }
        }
        Ok(Val::Map(Self::Owned(meter.alloc_slice(
            &entries.into_values().collect::<Vec<_>>(),
        )?)))
    }

    pub(super) fn len(self) -> usize {
        match self {
            Self::Json(fields, _) => fields.len(),
            Self::Owned(entries) => entries.len(),
        }
    }

    pub(super) fn find(
        self,
        meter: &Meter<'a>,
        key: Val<'a>,
    ) -> Result<Option<Val<'a>>, EvalError> {
        let found = match (self, key) {
            (Self::Owned(mut entries), _) => {
                let expected = key.key(meter)?;
                while let (before, [(key, value), after @ ..]) = entries.split_at(entries.len() / 2)
                {
                    entries = match expected.cmp(&key.key(meter)?) {
                        Ordering::Less => before,
                        Ordering::Equal => return Ok(Some(*value)),
                        Ordering::Greater => after,
                    };
                }
                None
            }
            (
                Self::Json(
                    fields,
                    DeclType {
                        shape: Shape::Object(declared_fields),
                        ..
                    },
                ),
                Val::Str(name),
            ) => {
                let name = unescape_field(name);
                fields
                    .get(&name)
                    .filter(|value| !value.is_null())
                    .and_then(|value| Some((value, &**declared_fields.get(&*name)?)))
            }
            (Self::Json(fields, decl_type), Val::Str(name)) => fields
                .get(name)
                .map(|value| (value, decl_type.elem_type().map_or(&ANY, |inner| inner))),
            _ => return Err(EvalError::NoOverload),
        };
        found
            .map(|(value, decl_type)| Val::from_json(meter, value, decl_type))
            .transpose()
    }

    /// Returns all entries in key order, including fields that the schema does not declare.
    pub(super) fn entries(self, meter: &Meter<'a>) -> Result<Vec<(Val<'a>, Val<'a>)>, EvalError> {
        meter.charge(2 * self.len())?;
        let (fields, decl_type) = match self {
            Self::Owned(entries) => return Ok(entries.to_vec()),
            Self::Json(fields, decl_type) => (fields, decl_type),
        };
        let type_of = |name: &str| {
            decl_type
                .field(name)
                .or(decl_type.elem_type())
                .map_or(&ANY, |inner| inner)
        };
        fields
            .iter()
            .map(|(name, value)| Ok((Val::Str(name), Val::from_json(meter, value, type_of(name))?)))
            .collect()
    }

    fn equals(self, meter: &Meter<'a>, rhs: Self) -> Result<bool, EvalError> {
        for ((key, value), (other_key, other_value)) in
            self.entries(meter)?.into_iter().zip(rhs.entries(meter)?)
        {
            if !key.equals(meter, other_key)? || !value.equals(meter, other_value)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
