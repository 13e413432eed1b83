//! Regular expressions in Go's syntax, for schemas and CEL. They are translated for the `regex` crate, whose syntax
//! differs slightly.

use std::convert::Infallible;
use std::sync::OnceLock;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::{
    self, Ast, ClassAsciiKind, ClassSetItem, ErrorKind, RepetitionKind, RepetitionRange,
};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Class, Hir, HirKind};

use crate::budget;

/// The maximum total size of the patterns in a CRD. At this size, compiling takes a few hundred milliseconds and 100
/// MB. Only repeated Unicode classes come close.
pub(crate) const MAX_PATTERN_SIZE: u64 = 1_000_000;

/// The maximum number of Unicode classes like `\pL` in one pattern. Each takes several kilobytes once translated.
const MAX_UNICODE_CLASSES: usize = 10_000;

/// The size limit of a compiled regex. No pattern within [`MAX_PATTERN_SIZE`] reaches it.
const MAX_COMPILED_BYTES: usize = 200 << 20;

/// A regular expression. It is compiled on first use, because compiling can be slow.
#[derive(Clone, Debug)]
pub struct Pattern {
    /// The source, in Go's syntax.
    pub source: Box<str>,
    /// The approximate number of NFA states.
    pub(crate) size: u64,
    translated: Box<str>,
    regex: OnceLock<Option<Regex>>,
}

impl Pattern {
    /// Parses a pattern in Go's syntax. Returns `None` if it is invalid or too large.
    #[must_use]
    pub fn parse(source: &str) -> Option<Self> {
        Some(Self {
            size: size(source).filter(|size| *size <= MAX_PATTERN_SIZE)?,
            source: source.into(),
            translated: translated(source).ok()?.into(),
            regex: OnceLock::new(),
        })
    }

    /// Returns whether the pattern matches anywhere in a string.
    #[must_use]
    pub fn matches(&self, source: &str) -> bool {
        // In the worst case, each byte visits each state.
        let states = usize::try_from(self.size).unwrap_or(usize::MAX);
        budget::charge_steps(states.saturating_mul(source.len()));
        self.regex().is_none_or(|regex| regex.is_match(source))
    }

    pub(crate) fn regex(&self) -> Option<&Regex> {
        let regex = self.regex.get_or_init(|| {
            let built = RegexBuilder::new(&self.translated)
                .size_limit(MAX_COMPILED_BYTES)
                .build();
            built.ok()
        });
        regex.as_ref()
    }
}

/// Estimates the number of NFA states of a pattern, or returns `None` if it is invalid. This is fast even if compiling
/// the pattern is not.
pub(crate) fn size(source: &str) -> Option<u64> {
    let (plain, ignores_case) = strip_case_flags(&translated(source).ok()?);
    let tree = ast::parse::Parser::new().parse(&plain).ok()?;
    let Ok(Classes {
        unicode_classes,
        width,
    }) = ast::visit(&tree, Classes::default());
    if unicode_classes > MAX_UNICODE_CLASSES {
        return Some(u64::MAX);
    }
    let size = size_of(&Translator::new().translate(&plain, &tree).ok()?);
    Some(match ignores_case {
        // Case folding visits every character of every class, which takes milliseconds for a wide class.
        true => size.saturating_mul(4).saturating_add(width / 32),
        false => size,
    })
}

/// Replaces each `i` flag in a translated pattern with a harmless one. Also returns whether there was any.
fn strip_case_flags(translated: &str) -> (String, bool) {
    let mut parts = translated.split("(?");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.trim_start_matches(['i', 'm', 's', 'U', '-']);
        plain.extend([
            "(?",
            &part[..part.len() - rest.len()].replace('i', "R"),
            rest,
        ]);
    }
    let ignores_case = plain != translated;
    (plain, ignores_case)
}

/// Statistics about the character classes of a pattern.
#[derive(Default)]
struct Classes {
    /// The number of Unicode classes like `\pL`.
    unicode_classes: usize,
    /// An upper bound on the total number of characters in all classes.
    width: u64,
}

impl Classes {
    const MAX_WIDTH: u64 = char::MAX as u64;

    fn add_unicode_class(&mut self) {
        self.unicode_classes += 1;
        self.width += Self::MAX_WIDTH;
    }
}

impl ast::Visitor for Classes {
    type Output = Self;
    type Err = Infallible;

    fn finish(self) -> Result<Self, Infallible> {
        Ok(self)
    }

    fn visit_pre(&mut self, part: &Ast) -> Result<(), Infallible> {
        if let Ast::ClassUnicode(_) = part {
            self.add_unicode_class();
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Unicode(_) => self.add_unicode_class(),
            ClassSetItem::Range(range) => {
                self.width += u64::from(range.end.c) - u64::from(range.start.c)
            }
            ClassSetItem::Bracketed(inner) if inner.negated => self.width += Self::MAX_WIDTH,
            ClassSetItem::Ascii(inner) if inner.negated => self.width += Self::MAX_WIDTH,
            _ => {}
        }
        Ok(())
    }
}

/// The recursion is bounded, because the parser limits nesting to 250 levels.
fn size_of(part: &Hir) -> u64 {
    match part.kind() {
        HirKind::Empty | HirKind::Look(_) => 1,
        HirKind::Literal(literal) => literal.0.len() as u64,
        HirKind::Class(Class::Unicode(class)) if class.is_ascii() => 1,
        // Most ranges need two or more bytes, with one state each.
        HirKind::Class(Class::Unicode(class)) => 2 * class.ranges().len() as u64,
        HirKind::Class(Class::Bytes(_)) => 1,
        HirKind::Repetition(repeated) => {
            let times = repeated.max.unwrap_or(repeated.min + 1).max(1);
            (size_of(&repeated.sub) + 1).saturating_mul(u64::from(times))
        }
        HirKind::Capture(group) => size_of(&group.sub).saturating_add(2),
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(size_of).fold(1, u64::saturating_add)
        }
    }
}

/// Returns an error message if a pattern is not valid in Go's syntax. The size of the pattern is not checked.
pub(crate) fn syntax_error(pattern: &str) -> Option<String> {
    let error = check_syntax(pattern).err()?;
    Some(format!("error parsing regexp: {error}"))
}

fn check_syntax(pattern: &str) -> Result<(), String> {
    match ast::parse::Parser::new().parse(&translated(pattern)?) {
        Ok(tree) => Ok(ast::visit(&tree, GoRestrictions)?),
        Err(error) => match error.kind() {
            // Go accepts these, so they are not syntax errors. `Pattern::parse` rejects them as unusable.
            ErrorKind::NestLimitExceeded(_)
            | ErrorKind::GroupNameDuplicate { .. }
            | ErrorKind::FlagDuplicate { .. } => Ok(()),
            kind => Err(kind.to_string()),
        },
    }
}

/// Rejects syntax that the `regex` crate accepts and Go does not.
struct GoRestrictions;

impl ast::Visitor for GoRestrictions {
    type Output = ();
    type Err = &'static str;

    fn finish(self) -> Result<(), Self::Err> {
        Ok(())
    }

    fn visit_pre(&mut self, node: &Ast) -> Result<(), Self::Err> {
        match node {
            Ast::Repetition(repetition) => {
                if let Ast::Repetition(_) = *repetition.ast {
                    return Err("repetition operators cannot be nested");
                }
                if let RepetitionKind::Range(
                    RepetitionRange::Exactly(count)
                    | RepetitionRange::AtLeast(count)
                    | RepetitionRange::Bounded(_, count),
                ) = repetition.op.kind
                    && count > 1000
                {
                    return Err("repetition count is greater than 1000");
                }
            }
            Ast::Group(group) => {
                let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
                if let ast::GroupKind::CaptureName { name, .. } = &group.kind
                    && !name.name.chars().all(is_word)
                {
                    return Err("invalid capture group character");
                }
            }
            _ => {}
        }
        Ok(())
    }
}

const INVALID_ESCAPE: &str = "invalid escape sequence";

/// Translates a pattern from Go's syntax to that of the `regex` crate.
fn translated(source: &str) -> Result<String, &'static str> {
    let mut out = String::with_capacity(source.len() + 16);
    let mut rest = source;
    while let Some(next) = rest.chars().next() {
        rest = match next {
            '\\' => escape(rest, &mut out, false)?.0,
            '[' => class(rest, &mut out)?,
            '{' => repetition(rest, &mut out),
            '(' if has_unsupported_flag(rest) => return Err("unrecognized flag"),
            _ => {
                out.push(next);
                &rest[next.len_utf8()..]
            }
        };
    }
    Ok(out)
}

/// Returns whether `rest` starts with a group that uses a flag of the `regex` crate that Go does not have.
fn has_unsupported_flag(rest: &str) -> bool {
    rest.strip_prefix("(?").is_some_and(|flags| {
        let flags = flags.trim_start_matches(['i', 'm', 's', 'U', '-']);
        flags.starts_with(['x', 'u', 'R'])
    })
}

/// Translates `{2}`, `{2,}` or `{2,3}`. Any other brace is a literal.
fn repetition<'t>(rest: &'t str, out: &mut String) -> &'t str {
    let after = &rest[1..];
    let is_count = |c: &u8| c.is_ascii_digit() || *c == b',';
    let (count, end) = after.split_at(after.bytes().take_while(is_count).count());
    let (min, max) = count.split_once(',').unwrap_or((count, ""));
    let is_repetition = !min.is_empty() && !max.contains(',') && end.starts_with('}');
    out.push_str(if is_repetition { "{" } else { r"\{" });
    after
}

/// Translates an escape sequence. Returns the remaining input and whether the escape is a single character. Perl
/// classes such as `\d` are ASCII-only in Go.
fn escape<'t>(
    rest: &'t str,
    out: &mut String,
    is_in_class: bool,
) -> Result<(&'t str, bool), &'static str> {
    let next = rest[1..].chars().next().ok_or(INVALID_ESCAPE)?;
    let after = &rest[1 + next.len_utf8()..];
    match next {
        'd' | 's' | 'w' | 'D' | 'S' | 'W' => {
            let set = match next.to_ascii_lowercase() {
                'd' => "0-9",
                's' => r"\t\n\f\r\x20",
                _ => "0-9A-Za-z_",
            };
            let negation = if next.is_ascii_uppercase() { "^" } else { "" };
            out.push_str(&format!("[{negation}{set}]"));
            Ok((after, false))
        }
        'b' | 'B' if !is_in_class => {
            out.push_str(&format!(r"(?-u:\{next})"));
            Ok((after, false))
        }
        'Q' if !is_in_class => {
            let (literal, after) = after.split_once(r"\E").unwrap_or((after, ""));
            out.push_str(&regex::escape(literal));
            Ok((after, false))
        }
        '0'..='7' => {
            let is_octal = |c: &u8| matches!(c, b'0'..=b'7');
            let length = after.bytes().take(2).take_while(is_octal).count();
            // `\1` is a backreference, which Go does not support either.
            if next != '0' && length == 0 {
                return Err("backreferences are not supported");
            }
            let code = u32::from_str_radix(&rest[1..2 + length], 8).map_err(|_| INVALID_ESCAPE)?;
            out.push_str(&format!(r"\x{{{code:x}}}"));
            Ok((&after[length..], true))
        }
        'p' | 'P' | 'x' => {
            let length = match after.strip_prefix('{') {
                Some(inner) => inner.find('}').ok_or(INVALID_ESCAPE)? + 2,
                None if next == 'x' => 2,
                None => after.chars().next().ok_or(INVALID_ESCAPE)?.len_utf8(),
            };
            let name = after.get(..length).ok_or(INVALID_ESCAPE)?;
            match name.strip_prefix("{^") {
                Some(name) => {
                    let opposite = if next == 'p' { 'P' } else { 'p' };
                    out.push_str(&format!(r"\{opposite}{{{name}"));
                }
                None => out.push_str(&format!(r"\{next}{name}")),
            }
            Ok((&after[length..], next == 'x'))
        }
        'a' | 'f' | 'n' | 'r' | 't' | 'v' | 'A' | 'z' => {
            out.push_str(&format!(r"\{next}"));
            Ok((after, true))
        }
        _ if next.is_ascii() && !next.is_ascii_alphanumeric() => {
            literal(next, out);
            Ok((after, true))
        }
        _ => Err(INVALID_ESCAPE),
    }
}

/// Writes a literal character, escaped so that it is also literal inside a class.
fn literal(c: char, out: &mut String) {
    if c.is_ascii_punctuation() {
        out.push_str(&format!(r"\x{:02x}", u32::from(c)));
    } else {
        out.push(c);
    }
}

/// Translates a class such as `[a-z]`. The `regex` crate supports nested classes and set operations, so all punctuation
/// is escaped.
fn class<'t>(rest: &'t str, out: &mut String) -> Result<&'t str, &'static str> {
    let mut rest = &rest[1..];
    out.push('[');
    if let Some(after) = rest.strip_prefix('^') {
        out.push('^');
        rest = after;
    }
    let mut is_first = true;
    while is_first || !rest.starts_with(']') {
        is_first = false;
        if rest.starts_with("[:") {
            budget::charge_steps(rest.len());
        }
        if rest.starts_with("[:")
            && let Some(end) = rest.find(":]")
        {
            let name = rest.get(2..end).unwrap_or_default();
            if ClassAsciiKind::from_name(name.strip_prefix('^').unwrap_or(name)).is_none() {
                return Err("unrecognized ASCII character class");
            }
            out.push_str(&rest[..end + 2]);
            rest = &rest[end + 2..];
            continue;
        }
        let (after, is_single) = member(rest, out)?;
        rest = after;
        if is_single && rest.starts_with('-') && !rest.starts_with("-]") {
            out.push('-');
            (rest, _) = member(&rest[1..], out)?;
        }
    }
    out.push(']');
    Ok(&rest[1..])
}

/// Translates one member of a class. Returns the remaining input and whether the member is a single character.
fn member<'t>(rest: &'t str, out: &mut String) -> Result<(&'t str, bool), &'static str> {
    let next = rest.chars().next().ok_or("unclosed character class")?;
    if next == '\\' {
        return escape(rest, out, true);
    }
    literal(next, out);
    Ok((&rest[next.len_utf8()..], true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_go_patterns_are_accepted() {
        for pattern in [
            "",
            r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$",
            r"^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$",
            r"^((2(5[0-5]|[0-4]\d))|1?\d{1,2}){3}$",
            r"[[a]&&[^]]--~~",
            r"[]a-]",
            r"a{,5}{x",
            r"(?i)(?P<name>a)(?<other>b)(?:c)(?s-m:d)",
            r"\Qa(\E\pL\p{Greek}\x41\x{1F600}\012\/\_\-",
            r"^.*?$|^a+?b??$",
            r"(|a)*",
            "[[:alpha:][:^digit:]]",
            "ä+",
        ] {
            assert_eq!(syntax_error(pattern), None, "{pattern}");
        }
    }

    #[test]
    fn invalid_go_patterns_are_rejected() {
        for pattern in [
            "[",
            "x[a",
            "(a",
            "a)",
            "*a",
            "(+?)",
            "a**",
            "a{2}+",
            "a{2,1}",
            "a{1001}",
            "a{1,1001}",
            "(?!a)",
            "(?<!a)",
            "(?x)a",
            "(?i-u:a)",
            "(?P<a.b>c)",
            r"\1",
            r"\y",
            r"\u0041",
            r"a\",
            r"[\b]",
            r"[\A]",
            "[b-a]",
            "[[:foo:]]",
            "[[:]",
        ] {
            assert!(syntax_error(pattern).is_some(), "{pattern}");
        }
    }
}
