//! Regular expressions of schemas. They are written for Go, whose syntax differs in small ways from that of the crate
//! `regex`.

use std::convert::Infallible;
use std::sync::OnceLock;

use regex::{Regex, RegexBuilder};
use regex_syntax::ast::{self, Ast, ClassSetItem};
use regex_syntax::hir::translate::Translator;
use regex_syntax::hir::{Class, Hir, HirKind};

/// The largest size of all expressions of a definition together. They take some hundred milliseconds and 100 MB then. Only
/// repeated classes of Unicode come near it.
pub(crate) const MOST_SIZE: u64 = 1_000_000;

/// The most classes like `\pL` in one expression. Each takes some kilobytes as soon as it is read.
const MOST_NAMED: usize = 10_000;

/// More than an expression of the largest size takes.
const MOST_BYTES: usize = 200 << 20;

/// A regular expression. It is made ready when it is first used, because that can take long.
#[derive(Clone, Debug)]
pub struct Pattern {
    /// As it is written.
    pub text: Box<str>,
    /// About how many steps it has.
    pub(crate) size: u64,
    translated: Box<str>,
    regex: OnceLock<Option<Regex>>,
}

impl Pattern {
    /// Reads an expression as Go does. `None` if it cannot be read, or is too large.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        Some(Self {
            size: size(text).filter(|size| *size <= MOST_SIZE)?,
            text: text.into(),
            translated: translated(text)?.into(),
            regex: OnceLock::new(),
        })
    }

    /// Whether it matches a part of a text.
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        self.regex().is_none_or(|regex| regex.is_match(text))
    }

    pub(crate) fn regex(&self) -> Option<&Regex> {
        let regex = self.regex.get_or_init(|| {
            let built = RegexBuilder::new(&self.translated)
                .size_limit(MOST_BYTES)
                .build();
            built.ok()
        });
        regex.as_ref()
    }
}

/// About how many steps an expression has. `None` if it cannot be read. This is quick even if the expression is not.
pub(super) fn size(text: &str) -> Option<u64> {
    let (plain, ignores_case) = with_case(&translated(text)?);
    let tree = ast::parse::Parser::new().parse(&plain).ok()?;
    let Ok(Classes { named, width }) = ast::visit(&tree, Classes::default());
    if named > MOST_NAMED {
        return Some(u64::MAX);
    }
    let size = size_of(&Translator::new().translate(&plain, &tree).ok()?);
    Some(match ignores_case {
        // To ignore case, the library looks at each character of each class. That takes milliseconds for a wide one.
        true => size.saturating_mul(4).saturating_add(width / 32),
        false => size,
    })
}

/// A translated expression with a harmless flag in the place of each `i`, and whether it had one.
fn with_case(translated: &str) -> (String, bool) {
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

/// The classes of an expression.
#[derive(Default)]
struct Classes {
    /// How many are like `\pL`.
    named: usize,
    /// How many characters all of them may have.
    width: u64,
}

impl Classes {
    const WIDEST: u64 = char::MAX as u64;

    fn add_named(&mut self) {
        self.named += 1;
        self.width += Self::WIDEST;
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
            self.add_named();
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        match item {
            ClassSetItem::Unicode(_) => self.add_named(),
            ClassSetItem::Range(range) => {
                self.width += u64::from(range.end.c) - u64::from(range.start.c)
            }
            ClassSetItem::Bracketed(inner) if inner.negated => self.width += Self::WIDEST,
            ClassSetItem::Ascii(inner) if inner.negated => self.width += Self::WIDEST,
            _ => {}
        }
        Ok(())
    }
}

/// The parser allows only 250 levels, so this ends.
fn size_of(part: &Hir) -> u64 {
    match part.kind() {
        HirKind::Empty | HirKind::Look(_) => 1,
        HirKind::Literal(literal) => literal.0.len() as u64,
        HirKind::Class(Class::Unicode(class)) if class.is_ascii() => 1,
        // Most ranges take two bytes or more, each of them a step.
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

/// The same expression for the crate `regex`.
fn translated(text: &str) -> Option<String> {
    let mut out = String::with_capacity(text.len() + 16);
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        rest = match next {
            '\\' => escape(rest, &mut out, false)?.0,
            '[' => class(rest, &mut out)?,
            '{' => repetition(rest, &mut out),
            _ => {
                out.push(next);
                &rest[next.len_utf8()..]
            }
        };
    }
    Some(out)
}

/// `{2}`, `{2,}` or `{2,3}`. Any other brace is the character itself.
fn repetition<'t>(rest: &'t str, out: &mut String) -> &'t str {
    let after = &rest[1..];
    let is_count = |one: &u8| one.is_ascii_digit() || *one == b',';
    let (count, end) = after.split_at(after.bytes().take_while(is_count).count());
    let (least, most) = count.split_once(',').unwrap_or((count, ""));
    let has_form = !least.is_empty() && !most.contains(',') && end.starts_with('}');
    out.push_str(if has_form { "{" } else { r"\{" });
    after
}

/// What begins with a backslash, and whether it is one character. Classes such as `\d` have ASCII characters only.
fn escape<'t>(rest: &'t str, out: &mut String, is_in_class: bool) -> Option<(&'t str, bool)> {
    let next = rest[1..].chars().next()?;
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
            Some((after, false))
        }
        'b' | 'B' if !is_in_class => {
            out.push_str(&format!(r"(?-u:\{next})"));
            Some((after, false))
        }
        'Q' if !is_in_class => {
            let (literal, after) = after.split_once(r"\E").unwrap_or((after, ""));
            out.push_str(&regex::escape(literal));
            Some((after, false))
        }
        '0'..='7' => {
            let is_octal = |one: &u8| matches!(one, b'0'..=b'7');
            let length = after.bytes().take(2).take_while(is_octal).count();
            // `\1` would repeat a group, which Go cannot do either.
            if next != '0' && length == 0 {
                return None;
            }
            let code = u32::from_str_radix(&rest[1..2 + length], 8).ok()?;
            out.push_str(&format!(r"\x{{{code:x}}}"));
            Some((&after[length..], true))
        }
        'p' | 'P' | 'x' => {
            let length = match after.strip_prefix('{') {
                Some(inner) => inner.find('}')? + 2,
                None if next == 'x' => 2,
                None => after.chars().next()?.len_utf8(),
            };
            let name = after.get(..length)?;
            match name.strip_prefix("{^") {
                Some(name) => {
                    let opposite = if next == 'p' { 'P' } else { 'p' };
                    out.push_str(&format!(r"\{opposite}{{{name}"));
                }
                None => out.push_str(&format!(r"\{next}{name}")),
            }
            Some((&after[length..], next == 'x'))
        }
        _ if next.is_ascii_alphanumeric() => {
            out.push_str(&format!(r"\{next}"));
            Some((after, true))
        }
        _ if next.is_ascii() => {
            literal(next, out);
            Some((after, true))
        }
        _ => None,
    }
}

/// A character that means itself, also in a class.
fn literal(one: char, out: &mut String) {
    if one.is_ascii_punctuation() {
        out.push_str(&format!(r"\x{:02x}", u32::from(one)));
    } else {
        out.push(one);
    }
}

/// `[a-z]`. The crate `regex` also knows sets in sets, so all other characters must mean themselves.
fn class<'t>(rest: &'t str, out: &mut String) -> Option<&'t str> {
    let mut rest = &rest[1..];
    out.push('[');
    if let Some(after) = rest.strip_prefix('^') {
        out.push('^');
        rest = after;
    }
    let mut is_first = true;
    while is_first || !rest.starts_with(']') {
        is_first = false;
        if rest.starts_with("[:")
            && let Some(end) = rest.find(":]")
        {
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
    Some(&rest[1..])
}

/// One character of a class, or a class such as `\d`; and whether it is one character.
fn member<'t>(rest: &'t str, out: &mut String) -> Option<(&'t str, bool)> {
    let next = rest.chars().next()?;
    if next == '\\' {
        return escape(rest, out, true);
    }
    literal(next, out);
    Some((&rest[next.len_utf8()..], true))
}
