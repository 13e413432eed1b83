//! RFC 5322 email addresses, with an optional display name: `Ann <ann@example.com>`.

use std::net::IpAddr;

/// Returns whether Go's `mail.ParseAddress` accepts a string.
pub(super) fn is_email(input: &str) -> bool {
    let mut parser = Parser { rest: input };
    let parsed = parser.address(true);
    parsed.is_some() && parser.skip_comments().is_some() && parser.rest.is_empty()
}

/// The remaining input. Each method parses one production, and returns `None` on a syntax error.
#[derive(Clone, Copy)]
struct Parser<'t> {
    rest: &'t str,
}

impl<'t> Parser<'t> {
    /// Parses an address with an optional display name, or a group with one address.
    fn address(&mut self, may_be_group: bool) -> Option<()> {
        self.skip_space();
        let start = *self;
        if self.addr_spec().is_some() {
            self.skip_space();
            return match self.eat('(') {
                true => self.comment(),
                false => Some(()),
            };
        }
        *self = start;
        if !self.rest.starts_with('<') {
            self.name()?;
        }
        self.skip_space();
        if may_be_group && self.eat(':') {
            self.address(false)?;
            self.skip_comments()?;
            self.expect(';')?;
            return self.skip_comments();
        }
        self.expect('<')?;
        self.addr_spec()?;
        self.expect('>')
    }

    /// Parses a bare address, such as `ann@example.com`.
    fn addr_spec(&mut self) -> Option<()> {
        self.skip_space();
        if self.rest.starts_with('"') {
            if self.quoted()?.is_empty() {
                return None;
            }
        } else {
            self.dot_atom()?;
        }
        self.expect('@')?;
        self.skip_space();
        if !self.eat('[') {
            return self.dot_atom();
        }
        let (address, rest) = self.rest.split_once(']')?;
        self.rest = rest;
        address.parse::<IpAddr>().ok().map(|_| ())
    }

    /// Parses a display name of quoted or unquoted words. An error after the first word ends the name.
    fn name(&mut self) -> Option<()> {
        let mut has_word = false;
        loop {
            if has_word {
                self.skip_comments()?;
            }
            self.skip_space();
            let word = match self.rest.chars().next() {
                None => break,
                Some('"') => self.quoted(),
                Some(_) => self.atom(),
            };
            if word.is_none() {
                break;
            }
            has_word = true;
        }
        has_word.then_some(())
    }

    /// Parses a quoted string and returns its content.
    fn quoted(&mut self) -> Option<&'t str> {
        let inner = self.rest.strip_prefix('"')?;
        let mut is_escaped = false;
        for (index, c) in inner.char_indices() {
            match c {
                _ if !is_visible(c) && !matches!(c, ' ' | '\t') => return None,
                _ if is_escaped => is_escaped = false,
                '"' => {
                    self.rest = &inner[index + 1..];
                    return Some(&inner[..index]);
                }
                _ => is_escaped = c == '\\',
            }
        }
        None
    }

    /// Parses an atom that may contain dots.
    fn atom(&mut self) -> Option<&'t str> {
        let is_allowed = |c: char| is_visible(c) && !"()<>[]:;@\\,\"".contains(c);
        let end = self.rest.find(|c| !is_allowed(c));
        let (atom, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        if atom.is_empty() {
            return None;
        }
        self.rest = rest;
        Some(atom)
    }

    /// Parses an atom without leading, trailing or consecutive dots.
    fn dot_atom(&mut self) -> Option<()> {
        let atom = self.atom()?;
        atom.split('.').all(|part| !part.is_empty()).then_some(())
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t']);
    }

    /// Skips whitespace and comments.
    fn skip_comments(&mut self) -> Option<()> {
        self.skip_space();
        while self.eat('(') {
            self.comment()?;
            self.skip_space();
        }
        Some(())
    }

    /// Parses the rest of a comment, which may be nested.
    fn comment(&mut self) -> Option<()> {
        let mut depth = 1;
        let mut characters = self.rest.char_indices();
        while let Some((index, c)) = characters.next() {
            match c {
                '\\' => {
                    characters.next();
                }
                '(' => depth += 1,
                ')' => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                self.rest = &self.rest[index + 1..];
                return Some(());
            }
        }
        None
    }

    fn eat(&mut self, c: char) -> bool {
        let rest = self.rest.strip_prefix(c);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn expect(&mut self, c: char) -> Option<()> {
        self.eat(c).then_some(())
    }
}

fn is_visible(c: char) -> bool {
    ('!'..='~').contains(&c) || !c.is_ascii()
}
