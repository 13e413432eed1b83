//! Addresses of mail by RFC 5322, also with a name: `Ann <ann@example.com>`.

use std::net::IpAddr;

/// As Go's `mail.ParseAddress` decides it.
pub(super) fn is_email(text: &str) -> bool {
    let mut reader = Reader { rest: text };
    let is_read = reader.address(true);
    is_read.is_some() && reader.skip_comments().is_some() && reader.rest.is_empty()
}

/// What is still to be read. Each method reads one part; `None` is an error.
#[derive(Clone, Copy)]
struct Reader<'t> {
    rest: &'t str,
}

impl<'t> Reader<'t> {
    /// An address with or without a name, or a group with one address.
    fn address(&mut self, may_be_group: bool) -> Option<()> {
        self.skip_space();
        let start = *self;
        if self.plain().is_some() {
            self.skip_space();
            return match self.take('(') {
                true => self.comment(),
                false => Some(()),
            };
        }
        *self = start;
        if !self.rest.starts_with('<') {
            self.name()?;
        }
        self.skip_space();
        if may_be_group && self.take(':') {
            self.address(false)?;
            self.skip_comments()?;
            self.needed(';')?;
            return self.skip_comments();
        }
        self.needed('<')?;
        self.plain()?;
        self.needed('>')
    }

    /// `ann@example.com`
    fn plain(&mut self) -> Option<()> {
        self.skip_space();
        if self.rest.starts_with('"') {
            if self.quoted()?.is_empty() {
                return None;
            }
        } else {
            self.dotted()?;
        }
        self.needed('@')?;
        self.skip_space();
        if !self.take('[') {
            return self.dotted();
        }
        let (address, rest) = self.rest.split_once(']')?;
        self.rest = rest;
        address.parse::<IpAddr>().ok().map(|_| ())
    }

    /// Words, quoted or not. An error after the first word ends the name.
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

    /// What is between quotes.
    fn quoted(&mut self) -> Option<&'t str> {
        let inner = self.rest.strip_prefix('"')?;
        let mut is_escaped = false;
        for (place, one) in inner.char_indices() {
            match one {
                _ if !is_visible(one) && !matches!(one, ' ' | '\t') => return None,
                _ if is_escaped => is_escaped = false,
                '"' => {
                    self.rest = &inner[place + 1..];
                    return Some(&inner[..place]);
                }
                _ => is_escaped = one == '\\',
            }
        }
        None
    }

    /// Characters that have no special meaning, and dots.
    fn atom(&mut self) -> Option<&'t str> {
        let is_inner = |one: char| is_visible(one) && !"()<>[]:;@\\,\"".contains(one);
        let end = self.rest.find(|one| !is_inner(one));
        let (atom, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        if atom.is_empty() {
            return None;
        }
        self.rest = rest;
        Some(atom)
    }

    /// The same with no dot at the start, at the end, or after another dot.
    fn dotted(&mut self) -> Option<()> {
        let atom = self.atom()?;
        atom.split('.').all(|part| !part.is_empty()).then_some(())
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t']);
    }

    /// Space and comments.
    fn skip_comments(&mut self) -> Option<()> {
        self.skip_space();
        while self.take('(') {
            self.comment()?;
            self.skip_space();
        }
        Some(())
    }

    /// The rest of a comment, which may have others in it.
    fn comment(&mut self) -> Option<()> {
        let mut depth = 1;
        let mut characters = self.rest.char_indices();
        while let Some((place, one)) = characters.next() {
            match one {
                '\\' => {
                    characters.next();
                }
                '(' => depth += 1,
                ')' => depth -= 1,
                _ => {}
            }
            if depth == 0 {
                self.rest = &self.rest[place + 1..];
                return Some(());
            }
        }
        None
    }

    fn take(&mut self, one: char) -> bool {
        let rest = self.rest.strip_prefix(one);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn needed(&mut self, one: char) -> Option<()> {
        self.take(one).then_some(())
    }
}

fn is_visible(one: char) -> bool {
    ('!'..='~').contains(&one) || !one.is_ascii()
}
