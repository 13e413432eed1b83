//! Responses that people read: indented JSON, and YAML.

use futures_util::{StreamExt as _, stream};
use holdfast_machinery::json::Value;
use holdfast_net::body::Body;
use http::{HeaderValue, Response, StatusCode};

use super::{CHUNK_SIZE, Chunks, JSON, buffered_response, chunked_response, split};
use crate::request::negotiation::{Encoding, MediaTypeOptions};

static YAML: HeaderValue = HeaderValue::from_static("application/yaml");

/// Values that are nested deeper are not indented further. This limits the size of a response.
const MAX_INDENTATION: usize = 32;

/// JSON is indented in pieces of this size, so that the longer text is never in memory at once.
const PIECE_SIZE: usize = 16 * 1024;

fn media_type(output: &MediaTypeOptions) -> &'static HeaderValue {
    if output.encoding == Encoding::Yaml {
        &YAML
    } else {
        &JSON
    }
}

pub(super) fn object_response(
    code: StatusCode,
    json: Vec<u8>,
    output: &MediaTypeOptions,
) -> Response<Body> {
    if json.len() > CHUNK_SIZE {
        return streamed_response(code, split(json), output);
    }
    let to_yaml = || serde_saphyr::to_string(&serde_json::from_slice::<Value>(&json).ok()?).ok();
    let yaml = (output.encoding == Encoding::Yaml).then(to_yaml).flatten();
    let bytes = yaml.map_or_else(|| Indenter::default().indent(&json), String::into_bytes);
    buffered_response(code, media_type(output), bytes, output)
}

/// Indents JSON while the client reads it. This also serves for long YAML, of which JSON is a subset.
pub(super) fn streamed_response(
    code: StatusCode,
    chunks: Chunks,
    output: &MediaTypeOptions,
) -> Response<Body> {
    let is_yaml = output.encoding == Encoding::Yaml;
    let chunks = chunks.map(move |chunk| {
        chunk.map(|json| {
            if is_yaml {
                escape_for_yaml(&json)
            } else {
                json
            }
        })
    });
    let pieces = chunks.map(|chunk| match chunk {
        Ok(chunk) => chunk
            .chunks(PIECE_SIZE)
            .map(|piece| Ok(piece.to_vec()))
            .collect(),
        Err(error) => vec![Err(error)],
    });
    let mut indenter = Indenter::default();
    chunked_response(
        code,
        media_type(output),
        pieces
            .flat_map(stream::iter)
            .map(move |piece| piece.map(|piece| indenter.indent(&piece)))
            .boxed(),
    )
}

/// Escapes the characters that JSON allows in strings, but that YAML rejects or takes for line breaks.
fn escape_for_yaml(json: &[u8]) -> Vec<u8> {
    let mut out = String::with_capacity(json.len());
    for character in String::from_utf8_lossy(json).chars() {
        match u32::from(character) {
            code @ (0x7f..=0x9f | 0x2028 | 0x2029 | 0xfffe | 0xffff) => {
                out += &format!("\\u{code:04x}")
            }
            _ => out.push(character),
        }
    }
    out.into_bytes()
}

/// Indents compact JSON that arrives in pieces.
#[derive(Default)]
struct Indenter {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
    /// Whether the previous byte opened an object or a list.
    has_opened: bool,
}

impl Indenter {
    fn indent(&mut self, json: &[u8]) -> Vec<u8> {
        let mut text = Vec::with_capacity(json.len() * 2);
        let break_line = |text: &mut Vec<u8>, depth: usize| {
            text.push(b'\n');
            text.resize(text.len() + 2 * depth.min(MAX_INDENTATION), b' ');
        };
        for &byte in json {
            if self.is_in_string {
                self.is_in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                text.push(byte);
                continue;
            }
            let closes = matches!(byte, b'}' | b']');
            self.depth = self.depth.saturating_sub(closes.into());
            // An empty object or list stays on one line.
            if std::mem::take(&mut self.has_opened) != closes {
                break_line(&mut text, self.depth);
            }
            text.push(byte);
            match byte {
                b'"' => self.is_in_string = true,
                b'{' | b'[' => (self.depth, self.has_opened) = (self.depth + 1, true),
                b',' => break_line(&mut text, self.depth),
                b':' => text.push(b' '),
                _ if closes && self.depth == 0 => text.push(b'\n'),
                _ => {}
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indentation_does_not_depend_on_the_pieces() {
        let json = br#"{"a":[1,{},[],{"b":"x\\\",:[\\"}],"c":null}"#;
        let expected = format!("{:#}\n", serde_json::from_slice::<Value>(json).unwrap());
        for size in 1..=json.len() {
            let mut indenter = Indenter::default();
            let text: Vec<u8> = json
                .chunks(size)
                .flat_map(|piece| indenter.indent(piece))
                .collect();
            assert_eq!(String::from_utf8(text).unwrap(), expected);
        }
    }
}
