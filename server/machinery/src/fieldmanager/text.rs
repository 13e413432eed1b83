//! Looks into owners while they are text. They are as long as their object, and most writes need a few bytes of them.
//!
//! This rests on two facts of JSON. A quote that a letter follows, and no backslash precedes, begins a string. And fields of
//! owners have no lists.

use std::sync::LazyLock;

use memchr::memmem::Finder;
use memchr::{memchr, memchr2};

/// The length of the owners with which the fields of some metadata begin. `None` if only a parser can tell.
#[must_use]
pub fn length(json: &[u8]) -> Option<usize> {
    let inside = json.strip_prefix(b"[")?;
    let end = memchr2(b'[', b']', inside)?;
    matches!(inside[end..], [b']', b',', b'"', b'a'..=b'z', ..]).then_some(end + 2)
}

/// The text of each entry, without its braces. `None` if only a parser can tell.
pub(super) fn entries(owners: &str) -> Option<impl Iterator<Item = &str>> {
    static BETWEEN: LazyLock<Finder<'_>> = LazyLock::new(|| Finder::new("},{"));
    let all = owners.strip_prefix("[{")?.strip_suffix("}]")?;
    let mut from = 0;
    let ends = BETWEEN.find_iter(all.as_bytes()).chain([all.len()]);
    let next = move |end: usize| &all[std::mem::replace(&mut from, end + "},{".len())..end];
    memchr(b'[', all.as_bytes())
        .is_none()
        .then(|| ends.map(next))
}

/// Reads JSON without spaces from left to right.
pub(super) struct Cursor<'a>(pub(super) &'a str);

impl<'a> Cursor<'a> {
    /// Steps over a text, if it comes next.
    #[inline]
    pub(super) fn eat(&mut self, text: &str) -> Option<()> {
        self.0 = self.0.strip_prefix(text)?;
        Some(())
    }

    /// A string with its quotes and escapes.
    pub(super) fn string(&mut self) -> Option<&'a str> {
        let bytes = self.0.strip_prefix('"')?.as_bytes();
        let mut at = 0;
        while *bytes.get(at)? != b'"' {
            at += if bytes[at] == b'\\' { 2 } else { 1 };
        }
        self.take(at + 2)
    }

    /// The text of a field and its comma; empty if another field comes next. `None` if it has escapes.
    #[inline]
    pub(super) fn field(&mut self, name: &str) -> Option<&'a str> {
        if self.eat(name).is_none() {
            return Some("");
        }
        self.eat("\"")?;
        let text = self.take(memchr2(b'"', b'\\', self.0.as_bytes())?)?;
        self.eat("\",")?;
        Some(text)
    }

    /// Steps over an object.
    pub(super) fn skip_object(&mut self) -> Option<()> {
        self.eat("{")?;
        let (mut depth, mut bytes) = (1, self.0.bytes());
        while depth > 0 {
            match bytes.next()? {
                b'"' => {
                    while bytes.find(|byte| matches!(byte, b'"' | b'\\'))? == b'\\' {
                        bytes.next();
                    }
                }
                b'{' => depth += 1,
                b'}' => depth -= 1,
                _ => {}
            }
        }
        self.take(self.0.len() - bytes.len()).map(drop)
    }

    fn take(&mut self, length: usize) -> Option<&'a str> {
        let taken;
        (taken, self.0) = self.0.split_at_checked(length)?;
        Some(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_in_names_and_lists_in_entries_leave_the_length_to_a_parser() {
        let of = |text: &str| length(text.as_bytes());
        assert_eq!(of(r#"[{"a":{}}],"name":"x""#), Some(10));
        assert_eq!(of(r#"[{"a":"}],"}],"name":"x""#), None);
        assert_eq!(of(r#"[{"a":"}],\"x"}],"name":"x""#), None);
        assert_eq!(of(r#"[{"a":[{}],"b":1}],"name":"x""#), None);
        assert_eq!(of(r#"null,"finalizers":[],"name":"x""#), None);
    }
}
