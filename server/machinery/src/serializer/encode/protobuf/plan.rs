//! Encoding plans: the decoder's table in field order, with precomputed bytes for unset fields.
//!
//! Go's generated code also encodes unset fields, unless they are pointers, lists or maps. Those bytes are constant, so
//! they are computed once.

use crate::budget::Lazy;
use crate::serializer::decode::protobuf::table::{Cardinality, JsonForm, Table, Type};

/// The encoding plan of a message.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) json_form: JsonForm,
    /// Sorted by field number.
    parts: Vec<Part>,
    /// The concatenated encodings of all fields when unset, so that a run of them is copied in one step.
    unset: Vec<u8>,
    /// All fields, sorted by JSON name.
    names: Vec<Field>,
    /// The number of fields, including those of embedded structs.
    pub(super) slots: usize,
}

#[derive(Debug)]
enum Part {
    /// A field's slot, and the end of its encoding in `unset`.
    Field(usize, usize),
    /// An embedded struct, which JSON flattens: its tag, its plan, and the slot of its first field.
    Embedded(u32, usize, usize),
}

/// A field with its JSON name.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) name: &'static str,
    pub(super) index: usize,
    pub(super) cardinality: Cardinality,
    pub(super) wire_field: WireField,
}

/// The tag and type of a single value on the wire.
#[derive(Clone, Copy, Debug)]
pub(super) struct WireField {
    pub(super) tag: u32,
    pub(super) ty: Type,
}

/// The range of a field's bytes in a buffer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) from: usize,
    pub(super) to: usize,
}

impl Span {
    /// The span of an unset field.
    pub(super) const UNSET: Self = Self { from: 1, to: 0 };

    fn is_set(self) -> bool {
        self.from <= self.to
    }
}

impl WireField {
    pub(super) fn new(number: u32, ty: Type) -> Self {
        let wire = match ty {
            Type::Boolean | Type::Integer { .. } => 0,
            Type::Number => 1,
            Type::Text | Type::Bytes | Type::Message(_) => 2,
        };
        let tag = number << 3 | wire;
        Self { tag, ty }
    }

    /// Writes Go's zero value.
    pub(super) fn write_zero(self, out: &mut Vec<u8>) {
        varint(self.tag.into(), out);
        match self.ty {
            Type::Number => out.extend([0; 8]),
            Type::Message(index) => {
                let content = zero_message(Table::builtin(), index);
                varint(content.len() as u64, out);
                out.extend(content);
            }
            _ => out.push(0),
        }
    }
}

impl Plan {
    /// Returns the plan of the message at this table index.
    pub(super) fn get(index: usize) -> &'static Self {
        static PLANS: Lazy<Vec<Plan>> = Lazy::new(|| {
            let table = Table::builtin();
            (0..table.len())
                .map(|index| Plan::new(table, index))
                .collect()
        });
        &PLANS[index]
    }

    fn new(table: &'static Table, index: usize) -> Self {
        let message = table.message(index);
        let mut plan = Self {
            json_form: message.json_form,
            parts: Vec::new(),
            unset: Vec::new(),
            names: Vec::new(),
            slots: 0,
        };
        for field in message.fields() {
            let wire_field = WireField::new(field.number, field.ty);
            if let (Cardinality::Inline, Type::Message(inner)) = (field.cardinality, field.ty) {
                let first = plan.slots;
                plan.parts
                    .push(Part::Embedded(wire_field.tag, inner, first));
                let inner = Self::new(table, inner);
                plan.slots += inner.slots;
                plan.names
                    .extend(inner.names.into_iter().map(|field| Field {
                        index: first + field.index,
                        ..field
                    }));
                continue;
            }
            plan.unset
                .extend(unset(table, field.cardinality, wire_field));
            plan.parts.push(Part::Field(plan.slots, plan.unset.len()));
            plan.names.push(Field {
                name: field.name,
                index: plan.slots,
                cardinality: field.cardinality,
                wire_field,
            });
            plan.slots += 1;
        }
        plan.names.sort_by_key(|field| field.name);
        plan
    }

    /// Looks up a field by name. The search starts at `next`, because names usually arrive in sorted order.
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
        let index = self.names.binary_search_by_key(&name, |field| field.name);
        index.ok().map(|index| &self.names[index])
    }

    /// Returns the repeated field of a message that is a list in JSON.
    pub(super) fn list(&self) -> Option<&Field> {
        self.names
            .iter()
            .find(|field| field.cardinality == Cardinality::List)
    }

    /// Returns the encoded length of the message, without its tag and length prefix.
    pub(super) fn length(&self, spans: &[Span]) -> usize {
        let (mut length, mut begin) = (0, 0);
        for part in &self.parts {
            match part {
                Part::Field(index, end) => {
                    let span = spans[*index];
                    length += if span.is_set() {
                        span.to - span.from
                    } else {
                        end - begin
                    };
                    begin = *end;
                }
                Part::Embedded(tag, plan, first) => {
                    let inner = Self::get(*plan).length(&spans[*first..]);
                    length += varint_length((*tag).into()) + varint_length(inner as u64) + inner;
                }
            }
        }
        length
    }

    /// Writes the fields buffered in `from`, in field number order.
    pub(super) fn write(&self, spans: &[Span], from: &[u8], out: &mut Vec<u8>) {
        // `unset[written..pending]` is the run of unset fields that has yet to be written.
        let (mut written, mut pending) = (0, 0);
        for part in &self.parts {
            match part {
                Part::Field(index, end) => {
                    let span = spans[*index];
                    if span.is_set() {
                        out.extend_from_slice(&self.unset[written..pending]);
                        out.extend_from_slice(&from[span.from..span.to]);
                        written = *end;
                    }
                    pending = *end;
                }
                Part::Embedded(tag, plan, first) => {
                    out.extend_from_slice(&self.unset[written..pending]);
                    written = pending;
                    let (plan, spans) = (Self::get(*plan), &spans[*first..]);
                    varint((*tag).into(), out);
                    varint(plan.length(spans) as u64, out);
                    plan.write(spans, from, out);
                }
            }
        }
        out.extend_from_slice(&self.unset[written..pending]);
    }
}

/// Returns the encoding of an unset field.
fn unset(table: &Table, cardinality: Cardinality, wire_field: WireField) -> Vec<u8> {
    let is_slice = match wire_field.ty {
        Type::Bytes => true,
        Type::Message(index) => table.message(index).json_form == JsonForm::Items,
        _ => false,
    };
    let mut out = Vec::new();
    if matches!(cardinality, Cardinality::Value | Cardinality::Always) && !is_slice {
        wire_field.write_zero(&mut out);
    }
    out
}

/// Encodes a message with no fields set, without tag and length. This terminates because Go structs recurse only
/// through pointers.
fn zero_message(table: &Table, index: usize) -> Vec<u8> {
    let message = table.message(index);
    match message.json_form {
        JsonForm::Time | JsonForm::MicroTime | JsonForm::Raw | JsonForm::Items => Vec::new(),
        JsonForm::Quantity => vec![0x0a, 1, b'0'],
        JsonForm::IntOrString => vec![0x08, 0, 0x10, 0, 0x1a, 0],
        JsonForm::Object | JsonForm::SchemaOr => {
            let mut out = Vec::new();
            for field in message.fields() {
                let wire_field = WireField::new(field.number, field.ty);
                let cardinality = match field.cardinality {
                    Cardinality::Inline => Cardinality::Value,
                    cardinality => cardinality,
                };
                out.extend(unset(table, cardinality, wire_field));
            }
            out
        }
    }
}

/// Appends a varint.
pub(crate) fn varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Returns the encoded length of a varint.
pub(super) fn varint_length(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}
