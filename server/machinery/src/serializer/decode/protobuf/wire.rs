//! The protobuf wire format.

/// A field value as encoded on the wire.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum WireValue<'b> {
    Varint(u64),
    Fixed64(u64),
    /// A length-delimited value.
    Bytes(&'b [u8]),
    /// Not used by any Kubernetes field.
    Fixed32,
}

impl WireValue<'_> {
    /// Returns the wire type number.
    pub(super) fn number(self) -> u8 {
        match self {
            Self::Varint(_) => 0,
            Self::Fixed64(_) => 1,
            Self::Bytes(_) => 2,
            Self::Fixed32 => 5,
        }
    }
}

/// An iterator over the field numbers and values of a message. It ends after the first error.
pub(super) struct Fields<'b> {
    rest: &'b [u8],
}

impl<'b> Fields<'b> {
    pub(super) fn new(message: &'b [u8]) -> Self {
        Self { rest: message }
    }

    fn field(&mut self) -> Result<(u32, WireValue<'b>), String> {
        let tag = self.varint()?;
        let number = u32::try_from(tag >> 3).map_err(|_| format!("proto: illegal tag {tag}"))?;
        if number == 0 {
            return Err(format!("proto: illegal tag {number} (wire type {tag})"));
        }
        let wire = match tag & 7 {
            0 => WireValue::Varint(self.varint()?),
            1 => {
                let bytes = self.take(8)?;
                let bytes = bytes.iter().rev();
                WireValue::Fixed64(bytes.fold(0, |value, byte| value << 8 | u64::from(*byte)))
            }
            2 => {
                let length = self.varint()?;
                let length = usize::try_from(length).map_err(|_| unexpected_eof())?;
                WireValue::Bytes(self.take(length)?)
            }
            5 => {
                self.take(4)?;
                WireValue::Fixed32
            }
            other => return Err(format!("proto: illegal wireType {other}")),
        };
        Ok((number, wire))
    }

    fn take(&mut self, length: usize) -> Result<&'b [u8], String> {
        let (taken, rest) = self
            .rest
            .split_at_checked(length)
            .ok_or_else(unexpected_eof)?;
        self.rest = rest;
        Ok(taken)
    }

    fn varint(&mut self) -> Result<u64, String> {
        let (value, length) = varint(self.rest)?;
        self.rest = &self.rest[length..];
        Ok(value)
    }
}

impl<'b> Iterator for Fields<'b> {
    type Item = Result<(u32, WireValue<'b>), String>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_err() {
            self.rest = &[];
        }
        Some(field)
    }
}

/// Decodes a varint. Returns its value and its length in bytes.
pub(super) fn varint(bytes: &[u8]) -> Result<(u64, usize), String> {
    let mut value = 0;
    for (index, byte) in bytes.iter().enumerate() {
        if index == 10 {
            return Err("proto: integer overflow".to_owned());
        }
        value |= u64::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Ok((value, index + 1));
        }
    }
    Err(unexpected_eof())
}

fn unexpected_eof() -> String {
    "unexpected EOF".to_owned()
}
