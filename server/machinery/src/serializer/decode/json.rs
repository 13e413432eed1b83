//! Parses JSON and checks it against the schema in a single pass. Unknown fields are skipped without being allocated.
//!
//! The parser accepts the same input as Go's and returns the same error messages.

use std::borrow::Cow;
use std::collections::HashSet;

use smallvec::SmallVec;

use super::errors::{DecodeErrors, FieldPath};
use super::scalar::{RawNumber, Scalar, ScalarDecoder};
use super::{MAX_DEPTH, scalar};
use crate::json::{Map, Value};
use crate::scheme::schema::{Fields, Model, Models, Schema, Shape};

/// Decodes a body. Fails on a syntax error.
pub(super) fn read(
    body: &[u8],
    schemas: &Models,
    definition: Option<Model>,
    errors: &mut DecodeErrors<'_>,
) -> Result<Value, String> {
    let mut parser = Parser::new(body, schemas, errors);
    let value = match definition {
        Some(definition) => {
            let schema = Schema {
                shape: Shape::Ref(definition),
                ..Schema::default()
            };
            // Upstream decodes into an empty object, which `null` leaves unchanged.
            let value = parser.typed(&schema, &FieldPath::Root, 0, None)?;
            value.unwrap_or_else(|| Value::Object(Map::new()))
        }
        None => parser.untyped(&FieldPath::Root, 0, true)?,
    };
    parser.end()?;
    Ok(value)
}

/// Parses embedded JSON without a schema.
pub(super) fn read_any(
    text: &[u8],
    schemas: &Models,
    depth: usize,
    errors: &mut DecodeErrors<'_>,
) -> Result<Value, String> {
    let mut parser = Parser::new(text, schemas, errors);
    let value = parser.untyped(&FieldPath::Root, depth, false)?;
    parser.end()?;
    Ok(value)
}

struct Parser<'b, 'f, 's, 'g> {
    body: &'b [u8],
    /// The body if it is valid UTF-8, otherwise empty. Validating it once is faster than validating each string.
    utf8: &'b str,
    /// The position of the next byte.
    pos: usize,
    schemas: &'s Models,
    scalars: ScalarDecoder,
    errors: &'f mut DecodeErrors<'g>,
}

/// The first token of a value.
enum Token<'b> {
    Null,
    Object,
    List,
    Scalar(Scalar<'b>),
}

impl<'b, 'f, 's, 'g> Parser<'b, 'f, 's, 'g> {
    fn new(body: &'b [u8], schemas: &'s Models, errors: &'f mut DecodeErrors<'g>) -> Self {
        Self {
            body,
            utf8: str::from_utf8(body).unwrap_or_default(),
            pos: 0,
            schemas,
            scalars: ScalarDecoder::new(schemas),
            errors,
        }
    }

    /// Parses a value that has a schema, returning `None` for null. As in Go, an object is merged into an earlier
    /// occurrence of the same field.
    fn typed(
        &mut self,
        schema: &Schema,
        path: &FieldPath<'_>,
        depth: usize,
        before: Option<Value>,
    ) -> Result<Option<Value>, String> {
        let (shape, definition) = scalar::resolve(self.schemas, schema);
        if matches!(shape, Shape::Any) {
            self.skip_whitespace();
            let value = self.untyped(path, depth, false)?;
            return Ok((!value.is_null()).then_some(value));
        }
        let before = match before {
            Some(Value::Object(before)) => before,
            _ => Map::new(),
        };
        let value = match (self.start(depth)?, shape) {
            (Token::Null, _) => return Ok(None),
            (Token::Object, Shape::Object(fields)) => {
                self.object(fields, definition, path, depth + 1, before)?
            }
            (Token::Object, Shape::Map(values)) => self.map(values, path, depth + 1, before)?,
            (Token::List, Shape::List(items)) => self.list(items, path, depth + 1)?,
            (Token::Scalar(scalar), _) => {
                let resolved = (shape, definition);
                self.scalars
                    .coerce(scalar, schema, resolved, path, self.errors)
            }
            (Token::Object, _) => {
                self.skip_members(depth + 1)?;
                let resolved = (shape, definition);
                self.scalars
                    .coerce(Scalar::Object, schema, resolved, path, self.errors)
            }
            (Token::List, _) => {
                self.skip_items(depth + 1)?;
                let resolved = (shape, definition);
                self.scalars
                    .coerce(Scalar::List, schema, resolved, path, self.errors)
            }
        };
        Ok(Some(value))
    }

    fn object(
        &mut self,
        fields: &Fields,
        definition: Option<Model>,
        path: &FieldPath<'_>,
        depth: usize,
        mut object: Map,
    ) -> Result<Value, String> {
        // The field names seen in this object. Names from an earlier occurrence of the object are not duplicates.
        let mut names: SmallVec<[&str; 16]> = SmallVec::new();
        let mut is_first = true;
        while let Some(key) = self.key(&mut is_first)? {
            let Some((name, schema)) = fields.fields.get_key_value(key.as_ref()) else {
                self.errors.unknown(path, &key);
                self.skip(depth)?;
                continue;
            };
            match names.contains(&name) {
                true => self.errors.duplicate(path, name),
                false => names.push(name),
            }
            let before = object.remove(name);
            let inner = FieldPath::Field(path, name, definition);
            if let Some(value) = self.typed(schema, &inner, depth, before)? {
                object.insert(name, value);
            }
        }
        Ok(Value::Object(object))
    }

    fn map(
        &mut self,
        values: &Schema,
        path: &FieldPath<'_>,
        depth: usize,
        mut map: Map,
    ) -> Result<Value, String> {
        // Keys from an earlier occurrence of the map are not duplicates. Usually there is none, and the set is unused.
        let has_earlier = !map.is_empty();
        let mut names: HashSet<String> = HashSet::new();
        let mut is_first = true;
        while let Some(key) = self.key(&mut is_first)? {
            let is_duplicate = match has_earlier {
                true => !names.insert(key.clone().into_owned()),
                false => map.contains_key(key.as_ref()),
            };
            if is_duplicate {
                self.errors.duplicate(path, &key);
            }
            let value = self.typed(values, &FieldPath::Key(path, &key), depth, None)?;
            let value = value.unwrap_or_else(|| scalar::zero(self.schemas.shape(values)));
            map.insert(key, value);
        }
        Ok(Value::Object(map))
    }

    fn list(
        &mut self,
        items: &Schema,
        path: &FieldPath<'_>,
        depth: usize,
    ) -> Result<Value, String> {
        let mut list = Vec::new();
        while self.item(list.is_empty())? {
            let value = self.typed(items, &FieldPath::Index(path, list.len()), depth, None)?;
            list.push(value.unwrap_or_else(|| scalar::zero(self.schemas.shape(items))));
        }
        Ok(Value::Array(list))
    }

    /// Parses a value without a schema. If `report_duplicates`, duplicate keys are strict decoding errors.
    fn untyped(
        &mut self,
        path: &FieldPath<'_>,
        depth: usize,
        report_duplicates: bool,
    ) -> Result<Value, String> {
        match self.start(depth)? {
            Token::Null => Ok(Value::Null),
            Token::Object => {
                let mut map = Map::new();
                let mut is_first = true;
                while let Some(key) = self.key(&mut is_first)? {
                    if report_duplicates && map.contains_key(key.as_ref()) {
                        self.errors.duplicate(path, &key);
                    }
                    let value =
                        self.untyped(&FieldPath::Key(path, &key), depth + 1, report_duplicates)?;
                    map.insert(key, value);
                }
                Ok(Value::Object(map))
            }
            Token::List => {
                let mut list = Vec::new();
                while self.item(list.is_empty())? {
                    let inner = FieldPath::Index(path, list.len());
                    list.push(self.untyped(&inner, depth + 1, report_duplicates)?);
                }
                Ok(Value::Array(list))
            }
            Token::Scalar(Scalar::Number(RawNumber::Digits(digits))) => {
                match RawNumber::Digits(digits).number() {
                    Some(number) => Ok(Value::Number(number)),
                    None => {
                        self.errors.fail(|| {
                            format!(
                                "json: cannot unmarshal number {digits} into Go value of type float64"
                            )
                        });
                        Ok(Value::Null)
                    }
                }
            }
            Token::Scalar(Scalar::Text(text)) => Ok(text.into()),
            Token::Scalar(Scalar::Bool(value)) => Ok(Value::Bool(value)),
            Token::Scalar(_) => Ok(Value::Null),
        }
    }

    /// Skips a value.
    fn skip(&mut self, depth: usize) -> Result<(), String> {
        match self.start(depth)? {
            Token::Object => self.skip_members(depth + 1),
            Token::List => self.skip_items(depth + 1),
            Token::Null | Token::Scalar(_) => Ok(()),
        }
    }

    fn skip_members(&mut self, depth: usize) -> Result<(), String> {
        let mut is_first = true;
        while self.key(&mut is_first)?.is_some() {
            self.skip(depth)?;
        }
        Ok(())
    }

    fn skip_items(&mut self, depth: usize) -> Result<(), String> {
        let mut is_first = true;
        while self.item(is_first)? {
            is_first = false;
            self.skip(depth)?;
        }
        Ok(())
    }

    /// Consumes the first token of a value, which for a scalar is the whole value.
    fn start(&mut self, depth: usize) -> Result<Token<'b>, String> {
        self.skip_whitespace();
        let start = match self.peek() {
            Some(b'{' | b'[') if depth >= MAX_DEPTH => {
                return Err(self.syntax_error("exceeded max depth"));
            }
            Some(b'{') => Token::Object,
            Some(b'[') => Token::List,
            Some(b'"') => return Ok(Token::Scalar(Scalar::Text(self.text()?))),
            Some(b'-' | b'0'..=b'9') => {
                return Ok(Token::Scalar(Scalar::Number(RawNumber::Digits(
                    self.number()?,
                ))));
            }
            Some(b't') => {
                self.literal("true")?;
                return Ok(Token::Scalar(Scalar::Bool(true)));
            }
            Some(b'f') => {
                self.literal("false")?;
                return Ok(Token::Scalar(Scalar::Bool(false)));
            }
            Some(b'n') => {
                self.literal("null")?;
                return Ok(Token::Null);
            }
            _ => return Err(self.syntax_error("looking for beginning of value")),
        };
        if let Err(reason) = self.errors.count_container() {
            return Err(self.syntax_error(&reason));
        }
        self.pos += 1;
        Ok(start)
    }

    /// Consumes the next object key and its colon. Returns `None` at the end of the object.
    fn key(&mut self, is_first: &mut bool) -> Result<Option<Cow<'b, str>>, String> {
        self.skip_whitespace();
        let may_end = *is_first;
        match self.peek() {
            Some(b'}') => {
                self.pos += 1;
                return Ok(None);
            }
            Some(b',') if !may_end => {
                self.pos += 1;
                self.skip_whitespace();
            }
            _ if !may_end => return Err(self.syntax_error("after object key:value pair")),
            _ => {}
        }
        *is_first = false;
        if self.peek() != Some(b'"') {
            return Err(self.syntax_error("looking for beginning of object key string"));
        }
        let key = self.text()?;
        self.skip_whitespace();
        if self.peek() != Some(b':') {
            return Err(self.syntax_error("after object key"));
        }
        self.pos += 1;
        Ok(Some(key))
    }

    /// Advances to the next array element and returns whether there is one.
    fn item(&mut self, is_first: bool) -> Result<bool, String> {
        self.skip_whitespace();
        match self.peek() {
            Some(b']') => {
                self.pos += 1;
                Ok(false)
            }
            Some(b',') if !is_first => {
                self.pos += 1;
                Ok(true)
            }
            _ if is_first => Ok(true),
            _ => Err(self.syntax_error("after array element")),
        }
    }

    /// Fails if anything follows the top-level value.
    fn end(&mut self) -> Result<(), String> {
        self.skip_whitespace();
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(self.syntax_error("after top-level value")),
        }
    }

    fn literal(&mut self, literal: &'static str) -> Result<(), String> {
        for expected in literal.bytes() {
            if self.peek() != Some(expected) {
                let expected = char::from(expected);
                return Err(
                    self.syntax_error(&format!("in literal {literal} (expecting '{expected}')"))
                );
            }
            self.pos += 1;
        }
        Ok(())
    }

    fn number(&mut self) -> Result<&'b str, String> {
        let start = self.pos;
        if self.peek() == Some(b'-') {
            self.pos += 1;
        }
        match self.peek() {
            Some(b'0') => self.pos += 1,
            _ => self.digits("in numeric literal")?,
        }
        if self.peek() == Some(b'.') {
            self.pos += 1;
            self.digits("after decimal point in numeric literal")?;
        }
        if matches!(self.peek(), Some(b'e' | b'E')) {
            self.pos += 1;
            if matches!(self.peek(), Some(b'+' | b'-')) {
                self.pos += 1;
            }
            self.digits("in exponent of numeric literal")?;
        }
        // All these bytes are ASCII.
        Ok(str::from_utf8(&self.body[start..self.pos]).unwrap_or_default())
    }

    /// Consumes one or more digits.
    fn digits(&mut self, context: &str) -> Result<(), String> {
        let rest = &self.body[self.pos..];
        match rest.iter().take_while(|byte| byte.is_ascii_digit()).count() {
            0 => Err(self.syntax_error(context)),
            length => {
                self.pos += length;
                Ok(())
            }
        }
    }

    fn text(&mut self) -> Result<Cow<'b, str>, String> {
        self.pos += 1;
        let start = self.pos;
        self.skip_unescaped();
        if self.peek() == Some(b'"') {
            let range = start..self.pos;
            self.pos += 1;
            return Ok(match self.utf8.get(range.clone()) {
                Some(text) => Cow::Borrowed(text),
                // Invalid UTF-8 is replaced, as in Go.
                None => String::from_utf8_lossy(&self.body[range]),
            });
        }
        let mut text = self.body[start..self.pos].to_vec();
        loop {
            match self.peek() {
                Some(b'"') => break,
                Some(b'\\') => {
                    self.pos += 1;
                    let c = self.escaped()?;
                    text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                }
                _ => return Err(self.syntax_error("in string literal")),
            }
            let start = self.pos;
            self.skip_unescaped();
            text.extend_from_slice(&self.body[start..self.pos]);
        }
        self.pos += 1;
        Ok(Cow::Owned(match String::from_utf8(text) {
            Ok(text) => text,
            Err(error) => String::from_utf8_lossy(error.as_bytes()).into_owned(),
        }))
    }

    /// Skips to the next quote, escape or control character.
    fn skip_unescaped(&mut self) {
        let rest = &self.body[self.pos..];
        let is_plain = |byte: &&u8| !matches!(**byte, b'"' | b'\\' | 0..=0x1f);
        self.pos += rest.iter().take_while(is_plain).count();
    }

    fn escaped(&mut self) -> Result<char, String> {
        let c = match self.peek() {
            Some(b'"') => '"',
            Some(b'\\') => '\\',
            Some(b'/') => '/',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => {
                self.pos += 1;
                return self.unicode();
            }
            _ => return Err(self.syntax_error("in string escape code")),
        };
        self.pos += 1;
        Ok(c)
    }

    /// Decodes a Unicode escape or a surrogate pair. A lone surrogate becomes the replacement character.
    fn unicode(&mut self) -> Result<char, String> {
        let high = self.hexadecimal()?;
        if !(0xd800..0xdc00).contains(&high) || !self.body[self.pos..].starts_with(b"\\u") {
            return Ok(char::from_u32(high).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        let before = self.pos;
        self.pos += 2;
        let low = self.hexadecimal()?;
        if (0xdc00..0xe000).contains(&low) {
            let number = 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00);
            return Ok(char::from_u32(number).unwrap_or(char::REPLACEMENT_CHARACTER));
        }
        self.pos = before;
        Ok(char::REPLACEMENT_CHARACTER)
    }

    fn hexadecimal(&mut self) -> Result<u32, String> {
        let mut number = 0;
        for _ in 0..4 {
            let digit = self.peek().and_then(|byte| char::from(byte).to_digit(16));
            let Some(digit) = digit else {
                return Err(self.syntax_error("in \\u hexadecimal character escape"));
            };
            number = number * 16 + digit;
            self.pos += 1;
        }
        Ok(number)
    }

    fn skip_whitespace(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\t' | b'\r' | b'\n')) {
            self.pos += 1;
        }
    }

    fn peek(&self) -> Option<u8> {
        self.body.get(self.pos).copied()
    }

    /// Returns Go's syntax error for the current byte.
    fn syntax_error(&self, context: &str) -> String {
        let reason = match self.peek() {
            None => "unexpected end of JSON input".to_owned(),
            Some(b'\'') => format!(r"invalid character '\'' {context}"),
            Some(b'"') => format!("invalid character '\"' {context}"),
            Some(byte @ (0..=0x1f | 0x7f..=0x9f | 0xad)) => {
                format!("invalid character '{}' {context}", unprintable(byte))
            }
            Some(b'\\') => format!(r"invalid character '\\' {context}"),
            Some(0xa0) => format!(r"invalid character '\u00a0' {context}"),
            Some(byte) => format!("invalid character '{}' {context}", char::from(byte)),
        };
        format!("couldn't get version/kind; json parse error: {reason}")
    }
}

/// Escapes a byte as Go does.
fn unprintable(byte: u8) -> String {
    match byte {
        7 => r"\a".to_owned(),
        8 => r"\b".to_owned(),
        9 => r"\t".to_owned(),
        10 => r"\n".to_owned(),
        11 => r"\v".to_owned(),
        12 => r"\f".to_owned(),
        13 => r"\r".to_owned(),
        0..=0x1f | 0x7f => format!(r"\x{byte:02x}"),
        _ => format!(r"\u{byte:04x}"),
    }
}
