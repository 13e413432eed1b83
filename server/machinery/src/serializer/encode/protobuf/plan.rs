//! How each message is written: the table of `decode`, in the order of writing, with the bytes of fields that are not set.
//!
//! Go's generator writes fields that nobody set, unless they are pointers, lists or maps. Their bytes are always the
//! same, so they are made once.

use std::sync::LazyLock;

use crate::serializer::decode::protobuf::table::{Form, Kept, Table, Type};

/// How the fields of a message are written.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) form: Form,
    /// By their numbers.
    parts: Vec<Part>,
    /// What is written for fields that are not set, one after another: often many in a row.
    unset: Vec<u8>,
    /// All names that the message has in JSON, sorted.
    names: Vec<Field>,
    /// How many fields it has, with those of embedded structs.
    pub(super) places: usize,
}

#[derive(Debug)]
enum Part {
    /// The field at a place, and where the bytes end that stand for it if it is not set.
    Field(usize, usize),
    /// A message whose fields belong to the outer one in JSON: its tag, its plan, and the place of its first field.
    Embedded(u32, usize, usize),
}

/// A field by its name in JSON.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) place: usize,
    pub(super) kept: Kept,
    pub(super) one: One,
}

/// One value as it stands on the wire.
#[derive(Clone, Copy, Debug)]
pub(super) struct One {
    pub(super) tag: u32,
    pub(super) of: Type,
}

/// Where the bytes of a field are in a buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) from: usize,
    pub(super) to: usize,
}

impl Span {
    /// That of a field that is not set.
    pub(super) const UNSET: Self = Self { from: 1, to: 0 };

    fn is_set(self) -> bool {
        self.from <= self.to
    }
}

impl One {
    pub(super) fn new(number: u32, of: Type) -> Self {
        let wire = match of {
            Type::Boolean | Type::Integer { .. } => 0,
            Type::Number => 1,
            Type::Text | Type::Bytes | Type::Message(_) => 2,
        };
        let tag = number << 3 | wire;
        Self { tag, of }
    }

    /// Writes Go's zero value.
    pub(super) fn write_zero(self, out: &mut Vec<u8>) {
        varint(self.tag.into(), out);
        match self.of {
            Type::Number => out.extend([0; 8]),
            Type::Message(place) => {
                let content = nothing(Table::builtin(), place);
                varint(content.len() as u64, out);
                out.extend(content);
            }
            _ => out.push(0),
        }
    }
}

impl Plan {
    /// The plan of the message at a place of the table.
    pub(super) fn of(place: usize) -> &'static Self {
        static PLANS: LazyLock<Vec<Plan>> = LazyLock::new(|| {
            let table = Table::builtin();
            (0..table.len())
                .map(|place| Plan::make(table, place))
                .collect()
        });
        &PLANS[place]
    }

    fn make(table: &'static Table, place: usize) -> Self {
        let message = table.message(place);
        let mut plan = Self {
            form: message.form,
            parts: Vec::new(),
            unset: Vec::new(),
            names: Vec::new(),
            places: 0,
        };
        for field in message.fields() {
            let one = One::new(field.number, field.of);
            if let (Kept::Inline, Type::Message(inner)) = (field.kept, field.of) {
                let first = plan.places;
                plan.parts.push(Part::Embedded(one.tag, inner, first));
                let inner = Self::make(table, inner);
                plan.places += inner.places;
                plan.names
                    .extend(inner.names.into_iter().map(|field| Field {
                        place: first + field.place,
                        ..field
                    }));
                continue;
            }
            plan.unset.extend(unset(table, field.kept, one));
            plan.parts.push(Part::Field(plan.places, plan.unset.len()));
            plan.names.push(Field {
                name: field.name,
                place: plan.places,
                kept: field.kept,
                one,
            });
            plan.places += 1;
        }
        plan.names.sort_by_key(|field| field.name);
        plan
    }

    /// Finds a field by its name. `next` is where the search begins: names mostly come in their order.
    pub(super) fn field(&self, name: &str, next: &mut usize) -> Option<&Field> {
        while let Some(field) = self.names.get(*next)
            && field.name < name
        {
            *next += 1;
        }
        if let Some(field) = self.names.get(*next)
            && field.name == name
        {
            *next += 1;
            return Some(field);
        }
        let place = self.names.binary_search_by_key(&name, |field| field.name);
        place.ok().map(|place| &self.names[place])
    }

    /// The field that has a list, in a message that is a list in JSON.
    pub(super) fn list(&self) -> Option<&Field> {
        self.names.iter().find(|field| field.kept == Kept::List)
    }

    /// How long the message becomes, without its tag and length.
    pub(super) fn length(&self, spans: &[Span]) -> usize {
        let (mut length, mut begin) = (0, 0);
        for part in &self.parts {
            match part {
                Part::Field(place, end) => {
                    let span = spans[*place];
                    length += if span.is_set() {
                        span.to - span.from
                    } else {
                        end - begin
                    };
                    begin = *end;
                }
                Part::Embedded(tag, plan, first) => {
                    let inner = Self::of(*plan).length(&spans[*first..]);
                    length += varint_length((*tag).into()) + varint_length(inner as u64) + inner;
                }
            }
        }
        length
    }

    /// Writes the fields, which are in `from`, in their order.
    pub(super) fn write(&self, spans: &[Span], from: &[u8], out: &mut Vec<u8>) {
        // The bytes of unset fields up to here are written, and those up to there are due.
        let (mut written, mut due) = (0, 0);
        for part in &self.parts {
            match part {
                Part::Field(place, end) => {
                    let span = spans[*place];
                    if span.is_set() {
                        out.extend_from_slice(&self.unset[written..due]);
                        out.extend_from_slice(&from[span.from..span.to]);
                        written = *end;
                    }
                    due = *end;
                }
                Part::Embedded(tag, plan, first) => {
                    out.extend_from_slice(&self.unset[written..due]);
                    written = due;
                    let (plan, spans) = (Self::of(*plan), &spans[*first..]);
                    varint((*tag).into(), out);
                    varint(plan.length(spans) as u64, out);
                    plan.write(spans, from, out);
                }
            }
        }
        out.extend_from_slice(&self.unset[written..due]);
    }
}

/// What is written for a field that is not set.
fn unset(table: &Table, kept: Kept, one: One) -> Vec<u8> {
    let is_slice = match one.of {
        Type::Bytes => true,
        Type::Message(place) => table.message(place).form == Form::Items,
        _ => false,
    };
    let mut out = Vec::new();
    if matches!(kept, Kept::Value | Kept::Always) && !is_slice {
        one.write_zero(&mut out);
    }
    out
}

/// A message of which nothing is set, without its tag and length. Go's structs only contain themselves by pointers.
fn nothing(table: &Table, place: usize) -> Vec<u8> {
    let message = table.message(place);
    match message.form {
        Form::Time | Form::MicroTime | Form::Raw | Form::Items => Vec::new(),
        Form::Quantity => vec![0x0a, 1, b'0'],
        Form::IntOrString => vec![0x08, 0, 0x10, 0, 0x1a, 0],
        Form::Object | Form::SchemaOr => {
            let mut out = Vec::new();
            for field in message.fields() {
                let one = One::new(field.number, field.of);
                let kept = match field.kept {
                    Kept::Inline => Kept::Value,
                    kept => kept,
                };
                out.extend(unset(table, kept, one));
            }
            out
        }
    }
}

/// Appends a number of any length.
pub(crate) fn varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// How many bytes a number takes.
pub(super) fn varint_length(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}
