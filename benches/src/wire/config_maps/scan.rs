//! Extracts object counts, resource versions and watch event counts from JSON responses without parsing them.

use anyhow::{Context, Result, bail};

use super::NAME_PREFIX;

/// Precedes each object's name and occurs nowhere else in an object. The opening quote is omitted so that the first
/// byte does not recur in the marker, which means that matching never has to backtrack.
const MARKER: &[u8] = b"name\":\"";

/// Counts the objects in a chunked response.
#[derive(Default)]
pub(super) struct ObjectCounter {
    count: u64,
    /// Bytes of the marker and the name prefix matched so far.
    matched: usize,
}

impl ObjectCounter {
    /// Scans the next chunk.
    pub(super) fn feed(&mut self, mut bytes: &[u8]) {
        let expected = |offset: usize| match MARKER.get(offset) {
            Some(byte) => *byte,
            None => NAME_PREFIX.as_bytes()[offset - MARKER.len()],
        };
        while let Some(byte) = bytes.first() {
            if self.matched == 0 {
                let Some(offset) = bytes.iter().position(|byte| *byte == MARKER[0]) else {
                    return;
                };
                self.matched = 1;
                bytes = &bytes[offset + 1..];
            } else if *byte == expected(self.matched) {
                self.matched += 1;
                bytes = &bytes[1..];
                if self.matched == MARKER.len() + NAME_PREFIX.len() {
                    self.count += 1;
                    self.matched = 0;
                }
            } else {
                // The byte is not consumed, because it may start a new match.
                self.matched = 0;
            }
        }
    }

    /// Returns the number of objects seen.
    pub(super) fn count(&self) -> u64 {
        self.count
    }
}

/// Counts the objects in a complete response.
#[cfg(test)]
pub(super) fn count(response: &[u8]) -> u64 {
    let mut objects = ObjectCounter::default();
    objects.feed(response);
    objects.count()
}

/// Returns the first `resourceVersion` in a response, which is that of the object or list.
pub(super) fn revision(response: &[u8]) -> Result<i64> {
    const NAME: &[u8] = b"\"resourceVersion\":\"";
    let offset = response.windows(NAME.len()).position(|part| part == NAME);
    let rest = &response[offset.context("a response without a resourceVersion")? + NAME.len()..];
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let revision = std::str::from_utf8(&rest[..digits])?.parse();
    revision.context("a resourceVersion that is not a number")
}

/// The start of a MODIFIED event. All objects exist before the watch starts, so any other event is an error.
const MODIFIED_PREFIX: &[u8] = b"{\"type\":\"MODIFIED\"";
/// How much of an unexpected line is included in the error.
const MAX_ERROR_BYTES: usize = 300;

/// Counts the newline-delimited events in a chunked watch response.
#[derive(Default)]
pub(crate) struct EventCounter {
    /// Bytes of the current line that have matched [`MODIFIED_PREFIX`].
    matched: usize,
}

impl EventCounter {
    /// Scans the next chunk, and returns the number of events that it completes.
    pub(crate) fn feed(&mut self, mut bytes: &[u8]) -> Result<u64> {
        let mut completed = 0;
        while !bytes.is_empty() {
            let missing = MODIFIED_PREFIX.len() - self.matched;
            if missing > 0 {
                let part = &bytes[..missing.min(bytes.len())];
                if !MODIFIED_PREFIX[self.matched..].starts_with(part) {
                    let excerpt = &bytes[..bytes.len().min(MAX_ERROR_BYTES)];
                    bail!(
                        "a watch sent something other than a MODIFIED event: {}",
                        String::from_utf8_lossy(excerpt)
                    );
                }
                self.matched += part.len();
                bytes = &bytes[part.len()..];
                continue;
            }
            let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else {
                break;
            };
            completed += 1;
            self.matched = 0;
            bytes = &bytes[end + 1..];
        }
        Ok(completed)
    }
}

#[cfg(test)]
mod tests {
    use super::{EventCounter, ObjectCounter, count, revision};

    const LIST: &str = r#"{"kind":"ConfigMapList","apiVersion":"v1","metadata":{"resourceVersion":"1604"},"items":[
        {"metadata":{"name":"item-0000000001","namespace":"bench","resourceVersion":"16"},"data":{"value":"ename"}},
        {"metadata":{"name":"other","namespace":"bench","resourceVersion":"17"},"data":{"nname":"x"}},
        {"metadata":{"namespace":"bench","name":"item-0000000002","resourceVersion":"18"}}]}"#;

    #[test]
    fn the_object_count_does_not_depend_on_the_chunk_size() {
        assert_eq!(count(LIST.as_bytes()), 2);
        for size in 1..40 {
            let mut objects = ObjectCounter::default();
            for chunk in LIST.as_bytes().chunks(size) {
                objects.feed(chunk);
            }
            assert_eq!(objects.count(), 2, "chunks of {size}");
        }
        // A partial match directly before a full one.
        assert_eq!(count(br#""nname":"item-"#), 1);
        assert_eq!(count(br#""nanamename":"item"#), 0);
    }

    #[test]
    fn the_first_revision_is_read() {
        assert_eq!(revision(LIST.as_bytes()).unwrap(), 1604);
        let error = |text: &str| revision(text.as_bytes()).unwrap_err().to_string();
        assert!(error("{}").contains("without a resourceVersion"));
        assert!(error(r#"{"resourceVersion":"x"}"#).contains("not a number"));
        assert!(error(r#"{"resourceVersion":""#).contains("not a number"));
    }

    #[test]
    fn the_event_count_does_not_depend_on_the_chunk_size() {
        let line = "{\"type\":\"MODIFIED\",\"object\":{\"kind\":\"ConfigMap\"}}\n";
        let text = line.repeat(5);
        for size in 1..60 {
            let mut lines = EventCounter::default();
            let chunks = text.as_bytes().chunks(size);
            let completed: u64 = chunks.map(|chunk| lines.feed(chunk).unwrap()).sum();
            assert_eq!(completed, 5, "chunks of {size}");
            assert_eq!(lines.matched, 0);
        }
        let mut lines = EventCounter::default();
        assert_eq!(lines.feed(&text.as_bytes()[..text.len() - 1]).unwrap(), 4);
        assert_eq!(lines.feed(b"\n").unwrap(), 1);
    }

    #[test]
    fn the_error_shows_a_line_that_is_not_a_change() {
        let text = b"{\"type\":\"ERROR\",\"object\":{\"code\":410}}\n";
        let error = EventCounter::default().feed(text).unwrap_err().to_string();
        assert!(
            error.ends_with("\"ERROR\",\"object\":{\"code\":410}}\n"),
            "{error}"
        );
    }
}
