//! Values of a running expression. They borrow from the object and the program, and what is new lies in an arena.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};

use super::decl_type::{ANY, Declared, Shape, unescaped};
use super::interpreter::{Fault, Meter, Outcome};
use super::library::kubernetes::{Amount, Format, compare_versions};
use super::library::time;
use super::library::time::Time;
use crate::apiextensions::Pattern;
use crate::json::Value;
use crate::meta::status::printed;
use crate::scheme::schema::ListKind;

#[derive(Clone, Copy)]
pub(super) enum Val<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Text(&'a str),
    Bytes(&'a [u8]),
    /// Nanoseconds.
    Duration(i64),
    Time(Time),
    Type(&'static str),
    List(List<'a>),
    Map(Map<'a>),
    Optional(Option<&'a Val<'a>>),
    /// A literal text that is used as a regular expression.
    Pattern(&'a Pattern),
    Ip(IpAddr),
    Cidr(IpAddr, u8),
    Url(&'a str),
    Quantity(&'a Amount),
    Semver(&'a str),
    Format(&'static Format),
}

#[derive(Clone, Copy)]
pub(super) enum List<'a> {
    Json(&'a [Value], &'a Declared),
    /// With the kind of the list that it was made from, if that is a set or has keys.
    Made(&'a [Val<'a>], Option<&'a ListKind>),
}

#[derive(Clone, Copy)]
pub(super) enum Map<'a> {
    Json(&'a crate::json::Map, &'a Declared),
    /// Sorted by [`Val::key`].
    Made(&'a [(Val<'a>, Val<'a>)]),
}

/// A simple value as a key. Equal numbers of different types are one key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Key<'a> {
    Bool(bool),
    Whole(i128),
    Text(&'a str),
    Other(String),
}

impl<'a> Val<'a> {
    /// Reads JSON as its schema says.
    pub(super) fn of(meter: &Meter<'a>, value: &'a Value, declared: &'a Declared) -> Outcome<'a> {
        let wrong = |what: &str| Fault::from(format!("invalid data, expected {what}"));
        Ok(match (value, &declared.shape) {
            (Value::Null, _) => Self::Null,
            (Value::Bool(value), Shape::Plain("bool") | Shape::Any) => Self::Bool(*value),
            (Value::String(text), Shape::Plain("string") | Shape::Any) => Self::Text(text),
            (Value::Number(number), Shape::Plain("int") | Shape::Any) if number.is_i64() => {
                Self::Int(number.as_i64().unwrap_or(0))
            }
            (Value::Number(number), Shape::Plain("double") | Shape::Any) => {
                Self::Double(number.as_f64().unwrap_or(0.0))
            }
            (Value::Array(items), Shape::List(..) | Shape::Any) => {
                Self::List(List::Json(items, declared))
            }
            (Value::Object(fields), Shape::Object(_) | Shape::Map(_) | Shape::Any) => {
                Self::Map(Map::Json(fields, declared))
            }
            (Value::String(text), Shape::Plain(name)) => {
                meter.work(text.len() / 4)?;
                let read = match *name {
                    "duration" => time::duration_in_words(text).map(Self::Duration),
                    "timestamp" if text.len() == 10 => Time::read(&format!("{text}T00:00:00Z"))
                        .ok()
                        .map(Self::Time),
                    "timestamp" => Time::read(text).ok().map(Self::Time),
                    "bytes" => match STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text)) {
                        Ok(bytes) => Some(Self::Bytes(meter.keep_all(&bytes)?)),
                        Err(_) => None,
                    },
                    _ => None,
                };
                read.ok_or_else(|| wrong(name))?
            }
            (_, Shape::Plain(name)) => return Err(wrong(name)),
            (_, Shape::List(..)) => return Err(wrong("an array")),
            _ => return Err(wrong("a map")),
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
            Self::Text(_) | Self::Pattern(_) => "string",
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
        }
    }

    /// What `size` says, if it has one.
    pub(super) fn size(self) -> Option<usize> {
        Some(match self {
            Self::Text(text) => text.chars().count(),
            Self::Pattern(pattern) => pattern.text.chars().count(),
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

    /// Itself, without any optionals around it.
    fn innermost(mut self) -> Self {
        while let Self::Optional(Some(inner)) = self {
            self = *inner;
        }
        self
    }

    /// Its size for costs.
    pub(super) fn weight(self) -> u64 {
        self.innermost().size().unwrap_or(1) as u64
    }

    /// How many bytes a function reads that looks at it.
    pub(super) fn bytes(self) -> usize {
        match self.innermost() {
            Self::Text(text) => text.len(),
            // These are parsed each time.
            Self::Url(text) | Self::Semver(text) => 16 * text.len(),
            Self::Bytes(bytes) => bytes.len(),
            _ => 0,
        }
    }

    /// As `string()` writes it; for values that have no such form, the name of the type.
    pub(super) fn shown(self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Int(value) => value.to_string(),
            Self::Uint(value) => value.to_string(),
            Self::Double(value) if value.is_infinite() => {
                if value > 0.0 { "+Inf" } else { "-Inf" }.to_owned()
            }
            Self::Double(value) => printed(value),
            Self::Text(text) => text.to_owned(),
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

    pub(super) fn to_json(self, meter: &Meter<'a>) -> Result<Value, Fault> {
        meter.reserve(32 + self.bytes())?;
        meter.deeper(|| match self {
            Self::Null | Self::Optional(None) => Ok(Value::Null),
            Self::Bool(value) => Ok(value.into()),
            Self::Int(value) => Ok(value.into()),
            Self::Text(text) => Ok(text.into()),
            Self::Optional(Some(inner)) => inner.to_json(meter),
            Self::List(list) => list.items(meter).map(|item| item?.to_json(meter)).collect(),
            Self::Map(map) => {
                let entry = |(key, value): (Self, Self)| {
                    meter
                        .reserve(key.bytes())
                        .and_then(|()| Ok((key.shown(), value.to_json(meter)?)))
                };
                map.entries(meter)?.into_iter().map(entry).collect()
            }
            Self::Bytes(bytes) => Ok(format!("bytes({})", STANDARD.encode(bytes)).into()),
            _ => Ok(format!("{}({})", self.type_name(), self.shown()).into()),
        })
    }

    /// The number, if it is a whole one.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "it has no fraction, and fits"
    )]
    fn whole(self) -> Option<i128> {
        match self {
            Self::Int(value) => Some(value.into()),
            Self::Uint(value) => Some(value.into()),
            Self::Double(value) if value.fract() == 0.0 && value.abs() < 1e30 => {
                Some(value as i128)
            }
            _ => None,
        }
    }

    fn key(self, meter: &Meter<'a>) -> Result<Key<'a>, Fault> {
        meter.work(4 + self.bytes() / 16)?;
        Ok(match (self, self.whole()) {
            (_, Some(number)) => Key::Whole(number),
            (Self::Bool(value), _) => Key::Bool(value),
            (Self::Text(text), _) => Key::Text(text),
            (Self::Time(time), _) => Key::Other(time.nanos().to_string()),
            _ => Key::Other(self.to_json(meter)?.to_string()),
        })
    }

    /// A field, an entry or an item; `None` if there is none.
    pub(super) fn part(self, meter: &Meter<'a>, key: Self) -> Result<Option<Self>, Fault> {
        meter.work(key.bytes() / 8)?;
        match (self, key.whole()) {
            (Self::Map(map), _) => map.find(meter, key),
            (Self::List(list), Some(index)) => usize::try_from(index)
                .ok()
                .filter(|index| *index < list.len())
                .map(|index| list.get(meter, index))
                .transpose(),
            (Self::List(_), None) if matches!(key, Self::Double(_)) => {
                Err(format!("unsupported index value {} in list", key.shown()).into())
            }
            (Self::List(_), None) => {
                Err(format!("unsupported index type '{}' in list", key.type_name()).into())
            }
            _ => Ok(None),
        }
    }

    pub(super) fn compare(self, other: Self) -> Result<Ordering, Fault> {
        let real = |one: f64, other: f64| {
            one.partial_cmp(&other)
                .ok_or(Fault::from("NaN values cannot be ordered"))
        };
        Ok(match (self, other) {
            (Self::Int(one), Self::Int(other)) | (Self::Duration(one), Self::Duration(other)) => {
                one.cmp(&other)
            }
            (Self::Text(one), Self::Text(other)) => one.cmp(other),
            (Self::Bool(one), Self::Bool(other)) => one.cmp(&other),
            (Self::Bytes(one), Self::Bytes(other)) => one.cmp(other),
            (Self::Time(one), Self::Time(other)) => one.nanos().cmp(&other.nanos()),
            (Self::Int(_) | Self::Uint(_), Self::Int(_) | Self::Uint(_)) => {
                self.whole().cmp(&other.whole())
            }
            (Self::Double(one), Self::Double(other)) => real(one, other)?,
            (Self::Double(one), Self::Int(other)) => real(one, other as f64)?,
            (Self::Double(one), Self::Uint(other)) => real(one, other as f64)?,
            (Self::Int(_) | Self::Uint(_), Self::Double(_)) => other.compare(self)?.reverse(),
            _ => return Err(Fault::NoOverload),
        })
    }

    pub(super) fn equals(self, meter: &Meter<'a>, other: Self) -> Result<bool, Fault> {
        meter.work(1 + self.bytes().min(other.bytes()) / 128)?;
        Ok(match (self, other) {
            (Self::Null, Self::Null) | (Self::Optional(None), Self::Optional(None)) => true,
            (Self::Text(one), Self::Text(other)) | (Self::Url(one), Self::Url(other)) => {
                one == other
            }
            (Self::Type(one), Self::Type(other)) => one == other,
            (Self::List(one), Self::List(other)) => {
                one.len() == other.len() && meter.deeper(|| one.equals(meter, other))?
            }
            (Self::Map(one), Self::Map(other)) => {
                one.len() == other.len() && meter.deeper(|| one.equals(meter, other))?
            }
            (Self::Optional(Some(one)), Self::Optional(Some(other))) => {
                meter.deeper(|| one.equals(meter, *other))?
            }
            (Self::Ip(one), Self::Ip(other)) => one == other,
            (Self::Cidr(one, bits), Self::Cidr(other, other_bits)) => {
                (one, bits) == (other, other_bits)
            }
            (Self::Quantity(one), Self::Quantity(other)) => one.nanos == other.nanos,
            (Self::Semver(one), Self::Semver(other)) => compare_versions(one, other).is_eq(),
            (Self::Format(one), Self::Format(other)) => one.name == other.name,
            _ => self.compare(other).is_ok_and(Ordering::is_eq),
        })
    }
}

impl<'a> List<'a> {
    pub(super) fn len(self) -> usize {
        match self {
            Self::Json(items, _) => items.len(),
            Self::Made(items, _) => items.len(),
        }
    }

    pub(super) fn get(self, meter: &Meter<'a>, index: usize) -> Outcome<'a> {
        meter.work(1)?;
        match self {
            Self::Json(items, declared) => Val::of(
                meter,
                &items[index],
                declared.inner().map_or(&ANY, |inner| inner),
            ),
            Self::Made(items, _) => Ok(items[index]),
        }
    }

    pub(super) fn items(self, meter: &Meter<'a>) -> impl DoubleEndedIterator<Item = Outcome<'a>> {
        (0..self.len()).map(move |index| self.get(meter, index))
    }

    /// The first of some places that has a value.
    pub(super) fn position(
        self,
        meter: &Meter<'a>,
        value: Val<'a>,
        places: impl Iterator<Item = usize>,
    ) -> Result<Option<usize>, Fault> {
        for index in places {
            if self.get(meter, index)?.equals(meter, value)? {
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    pub(super) fn contains(self, meter: &Meter<'a>, value: Val<'a>) -> Result<bool, Fault> {
        Ok(self.position(meter, value, 0..self.len())?.is_some())
    }

    /// Its kind, if the order of its items does not matter.
    fn unordered(self) -> Option<&'a ListKind> {
        match self {
            Self::Json(
                _,
                Declared {
                    shape: Shape::List(_, kind),
                    ..
                },
            ) if *kind != ListKind::Atomic => Some(kind),
            Self::Json(..) => None,
            Self::Made(_, kind) => kind,
        }
    }

    /// What tells an item from the others.
    fn identity(
        meter: &Meter<'a>,
        kind: &'a ListKind,
        item: Val<'a>,
    ) -> Result<Vec<Key<'a>>, Fault> {
        let ListKind::Map(names) = kind else {
            return Ok(vec![item.key(meter)?]);
        };
        names
            .iter()
            .map(|name| {
                item.part(meter, Val::Text(name))?
                    .unwrap_or(Val::Null)
                    .key(meter)
            })
            .collect()
    }

    fn places(
        self,
        meter: &Meter<'a>,
        kind: &'a ListKind,
    ) -> Result<HashMap<Vec<Key<'a>>, usize>, Fault> {
        self.items(meter)
            .zip(0..)
            .map(|(item, place)| Ok((Self::identity(meter, kind, item?)?, place)))
            .collect()
    }

    fn equals(self, meter: &Meter<'a>, other: Self) -> Result<bool, Fault> {
        let kind = self.unordered();
        let places = kind
            .map(|kind| self.places(meter, kind))
            .transpose()?
            .unwrap_or_default();
        for (item, place) in other.items(meter).zip(0..) {
            let item = item?;
            let place = match kind {
                Some(kind) => places.get(&Self::identity(meter, kind, item)?).copied(),
                None => Some(place),
            };
            if self.position(meter, item, place.into_iter())?.is_none() {
                return Ok(false);
            }
        }
        kind.map_or(Ok(true), |kind| {
            Ok(other.places(meter, kind)?.len() == places.len())
        })
    }

    /// `+`. In a set or a list with keys, an item takes the place of its like.
    pub(super) fn plus(self, meter: &Meter<'a>, other: Self) -> Outcome<'a> {
        let Some(kind) = self.unordered() else {
            return meter.list(self.items(meter).chain(other.items(meter)));
        };
        let mut places = self.places(meter, kind)?;
        let mut items = self.items(meter).collect::<Result<Vec<_>, _>>()?;
        for item in other.items(meter) {
            let item = item?;
            let place = *places
                .entry(Self::identity(meter, kind, item)?)
                .or_insert(items.len());
            items.resize(items.len().max(place + 1), item);
            items[place] = item;
        }
        Ok(Val::List(Self::Made(meter.keep_all(&items)?, Some(kind))))
    }
}

impl<'a> Map<'a> {
    /// A map of keys and values in turn. If a key `may_repeat`, its last value counts.
    pub(super) fn make(meter: &Meter<'a>, parts: &[Val<'a>], may_repeat: bool) -> Outcome<'a> {
        let mut entries = std::collections::BTreeMap::new();
        for [key, value] in parts.as_chunks().0 {
            if entries.insert(key.key(meter)?, (*key, *value)).is_some() && !may_repeat {
                return Err(format!("insert failed: key {} already exists", key.shown()).into());
            }
        }
        Ok(Val::Map(Self::Made(
            meter.keep_all(&entries.into_values().collect::<Vec<_>>())?,
        )))
    }

    pub(super) fn len(self) -> usize {
        match self {
            Self::Json(fields, _) => fields.len(),
            Self::Made(entries) => entries.len(),
        }
    }

    pub(super) fn find(self, meter: &Meter<'a>, key: Val<'a>) -> Result<Option<Val<'a>>, Fault> {
        let found = match (self, key) {
            (Self::Made(mut entries), _) => {
                let wanted = key.key(meter)?;
                while let (before, [(key, value), after @ ..]) = entries.split_at(entries.len() / 2)
                {
                    entries = match wanted.cmp(&key.key(meter)?) {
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
                    Declared {
                        shape: Shape::Object(known),
                        ..
                    },
                ),
                Val::Text(name),
            ) => {
                let name = unescaped(name);
                fields
                    .get(&name)
                    .filter(|value| !value.is_null())
                    .and_then(|value| Some((value, &**known.get(&*name)?)))
            }
            (Self::Json(fields, declared), Val::Text(name)) => fields
                .get(name)
                .map(|value| (value, declared.inner().map_or(&ANY, |inner| inner))),
            _ => return Err(Fault::NoOverload),
        };
        found
            .map(|(value, declared)| Val::of(meter, value, declared))
            .transpose()
    }

    /// All entries in the order of their keys, also fields that the schema does not have.
    pub(super) fn entries(self, meter: &Meter<'a>) -> Result<Vec<(Val<'a>, Val<'a>)>, Fault> {
        meter.work(2 * self.len())?;
        let (fields, declared) = match self {
            Self::Made(entries) => return Ok(entries.to_vec()),
            Self::Json(fields, declared) => (fields, declared),
        };
        let of = |name: &str| {
            declared
                .field(name)
                .or(declared.inner())
                .map_or(&ANY, |inner| inner)
        };
        fields
            .iter()
            .map(|(name, value)| Ok((Val::Text(name), Val::of(meter, value, of(name))?)))
            .collect()
    }

    fn equals(self, meter: &Meter<'a>, other: Self) -> Result<bool, Fault> {
        for ((key, value), (other_key, other_value)) in
            self.entries(meter)?.into_iter().zip(other.entries(meter)?)
        {
            if !key.equals(meter, other_key)? || !value.equals(meter, other_value)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
