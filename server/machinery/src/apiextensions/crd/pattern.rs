//! Whether a pattern is one for Go, and what Go says if not.
//!
//! Other libraries know other patterns. Reading it here, too, keeps the server from refusing what upstream accepts.

/// What is wrong with a pattern, in Go's words.
pub(crate) fn fault(pattern: &str) -> Option<String> {
    let mut reader = Reader {
        whole: pattern,
        rest: pattern,
        groups: 0,
        repeated: None,
        can_repeat: false,
    };
    let (code, text) = reader.read().err()?;
    Some(format!("error parsing regexp: {code}: `{text}`"))
}

/// Go's name for the fault, and the text that it is about.
type Fault<'a> = (&'static str, &'a str);

struct Reader<'a> {
    whole: &'a str,
    rest: &'a str,
    /// How many groups are open.
    groups: usize,
    /// The text from the last repetition on, if nothing came after it.
    repeated: Option<&'a str>,
    /// Whether there is something that can be repeated.
    can_repeat: bool,
}

impl<'a> Reader<'a> {
    fn read(&mut self) -> Result<(), Fault<'a>> {
        while let Some(letter) = self.rest.chars().next() {
            let before = self.rest;
            let repeated = self.repeated.take();
            match letter {
                '(' => self.open()?,
                ')' => {
                    self.groups = self
                        .groups
                        .checked_sub(1)
                        .ok_or(("unexpected )", self.whole))?;
                    self.skip(1);
                    self.can_repeat = true;
                }
                '|' => {
                    self.skip(1);
                    self.can_repeat = false;
                }
                '[' => {
                    self.class()?;
                    self.can_repeat = true;
                }
                '*' | '+' | '?' => {
                    self.skip(1);
                    self.repeat(before, repeated)?;
                }
                '{' => match count(before) {
                    Some((is_good, length)) => {
                        if !is_good {
                            return Err(("invalid repeat count", &before[..length]));
                        }
                        self.skip(length);
                        self.repeat(before, repeated)?;
                    }
                    None => {
                        self.skip(1);
                        self.can_repeat = true;
                    }
                },
                '\\' => {
                    self.escape(false)?;
                    self.can_repeat = true;
                }
                _ => {
                    self.skip(letter.len_utf8());
                    self.can_repeat = true;
                }
            }
        }
        match self.groups {
            0 => Ok(()),
            _ => Err(("missing closing )", self.whole)),
        }
    }

    fn skip(&mut self, bytes: usize) {
        self.rest = self.rest.get(bytes..).unwrap_or_default();
    }

    /// The text from an earlier place up to this one.
    fn since(&self, before: &'a str) -> &'a str {
        &before[..before.len() - self.rest.len()]
    }

    fn repeat(&mut self, before: &'a str, repeated: Option<&'a str>) -> Result<(), Fault<'a>> {
        if self.rest.starts_with('?') {
            self.skip(1);
        }
        if let Some(first) = repeated {
            return Err(("invalid nested repetition operator", self.since(first)));
        }
        if !self.can_repeat {
            return Err((
                "missing argument to repetition operator",
                self.since(before),
            ));
        }
        self.repeated = Some(before);
        Ok(())
    }

    fn open(&mut self) -> Result<(), Fault<'a>> {
        let before = self.rest;
        self.can_repeat = false;
        let Some(after) = before.strip_prefix("(?") else {
            self.skip(1);
            self.groups += 1;
            return Ok(());
        };
        if let Some(named) = after.strip_prefix("P<").or_else(|| after.strip_prefix('<')) {
            const CODE: &str = "invalid named capture";
            let (name, rest) = named.split_once('>').ok_or((CODE, before))?;
            self.rest = rest;
            let is_inner = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
            if name.is_empty() || !name.chars().all(is_inner) {
                return Err((CODE, self.since(before)));
            }
            self.groups += 1;
            return Ok(());
        }
        self.rest = after;
        let (mut is_negative, mut has_flag) = (false, false);
        while let Some(letter) = self.rest.chars().next() {
            self.skip(letter.len_utf8());
            match letter {
                'i' | 'm' | 's' | 'U' => has_flag = true,
                '-' if !is_negative => (is_negative, has_flag) = (true, false),
                ':' | ')' if !is_negative || has_flag => {
                    self.groups += usize::from(letter == ':');
                    return Ok(());
                }
                _ => break,
            }
        }
        Err(("invalid or unsupported Perl syntax", self.since(before)))
    }

    fn class(&mut self) -> Result<(), Fault<'a>> {
        let whole = self.rest;
        self.skip(1);
        if self.rest.starts_with('^') {
            self.skip(1);
        }
        let mut is_first = true;
        while is_first || !self.rest.starts_with(']') {
            is_first = false;
            if self.rest.starts_with("[:")
                && let Some((name, rest)) = self.rest.split_once(":]")
            {
                let before = self.rest;
                self.rest = rest;
                if !NAMED.contains(&name.trim_start_matches("[:").trim_start_matches('^')) {
                    return Err(("invalid character class range", self.since(before)));
                }
                continue;
            }
            let start = self.rest;
            let Some(first) = self.class_letter(whole)? else {
                continue;
            };
            if self.rest.starts_with('-') && !self.rest.starts_with("-]") && self.rest.len() > 1 {
                self.skip(1);
                let last = self.class_letter(whole)?;
                if last.is_some_and(|last| last < first) {
                    return Err(("invalid character class range", self.since(start)));
                }
            }
        }
        self.skip(1);
        Ok(())
    }

    /// A letter of a class; none if it is a class of its own, such as `\d`.
    fn class_letter(&mut self, whole: &'a str) -> Result<Option<char>, Fault<'a>> {
        let letter = self
            .rest
            .chars()
            .next()
            .ok_or(("missing closing ]", whole))?;
        if letter == '\\' {
            return self.escape(true);
        }
        self.skip(letter.len_utf8());
        Ok(Some(letter))
    }

    fn escape(&mut self, is_in_class: bool) -> Result<Option<char>, Fault<'a>> {
        let before = self.rest;
        self.skip(1);
        let Some(letter) = self.rest.chars().next() else {
            return Err(("trailing backslash at end of expression", ""));
        };
        self.skip(letter.len_utf8());
        match letter {
            'd' | 'D' | 's' | 'S' | 'w' | 'W' => Ok(None),
            'A' | 'b' | 'B' | 'z' if !is_in_class => Ok(None),
            'Q' if !is_in_class => {
                self.rest = self.rest.split_once("\\E").map_or("", |(_, rest)| rest);
                Ok(None)
            }
            'p' | 'P' => {
                let name = match self.rest.strip_prefix('{') {
                    Some(inner) => inner.find('}').map(|end| end + 2),
                    None => self.rest.chars().next().map(char::len_utf8),
                };
                let length = name.ok_or(("invalid character class range", before))?;
                self.skip(length);
                Ok(None)
            }
            'x' => self.hexadecimal(before).map(Some),
            '0'..='7' => {
                let is_octal = |letter: char| ('0'..='7').contains(&letter);
                if letter != '0' && !self.rest.starts_with(is_octal) {
                    return Err(("invalid escape sequence", self.since(before)));
                }
                let digits = self
                    .rest
                    .chars()
                    .take(2)
                    .take_while(|one| is_octal(*one))
                    .count();
                self.skip(digits);
                let digits = self.since(before).trim_start_matches('\\');
                Ok(u32::from_str_radix(digits, 8).ok().and_then(char::from_u32))
            }
            'a' => Ok(Some('\x07')),
            'f' => Ok(Some('\x0c')),
            'n' => Ok(Some('\n')),
            'r' => Ok(Some('\r')),
            't' => Ok(Some('\t')),
            'v' => Ok(Some('\x0b')),
            _ if letter.is_ascii() && !letter.is_ascii_alphanumeric() => Ok(Some(letter)),
            _ => Err(("invalid escape sequence", self.since(before))),
        }
    }

    fn hexadecimal(&mut self, before: &'a str) -> Result<char, Fault<'a>> {
        let (digits, length) = match self.rest.strip_prefix('{') {
            Some(inner) => {
                let end = inner.find('}').unwrap_or(inner.len());
                (&inner[..end], end + 2)
            }
            None => (self.rest.get(..2).unwrap_or_default(), 2),
        };
        let is_plain = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u32::from_str_radix(digits, 16).ok().filter(|_| is_plain);
        self.skip(length.min(self.rest.len()));
        let letter = number.and_then(char::from_u32);
        letter.ok_or_else(|| ("invalid escape sequence", self.since(before)))
    }
}

/// The classes that may be in `[: :]`.
const NAMED: [&str; 14] = [
    "alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct",
    "space", "upper", "word", "xdigit",
];

/// Whether the count at the beginning of a text, such as `{1,3}`, is a good one, and how long it is. Without a count, the
/// brace is a letter.
fn count(text: &str) -> Option<(bool, usize)> {
    let inner = text.strip_prefix('{')?;
    let end = inner.find('}')?;
    let (least, most) = match inner[..end].split_once(',') {
        Some((least, most)) => (least, most),
        None => (&inner[..end], &inner[..end]),
    };
    let is_number = |text: &str| {
        let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
        is_plain && !text.is_empty() && (text == "0" || !text.starts_with('0'))
    };
    if !is_number(least) || !(most.is_empty() || is_number(most)) {
        return None;
    }
    let read = |text: &str| text.parse().unwrap_or(u32::MAX);
    let (least, most) = (read(least), if most.is_empty() { 1000 } else { read(most) });
    Some((least <= most && most <= 1000, end + 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_of_real_definitions_are_accepted() {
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
            assert_eq!(fault(pattern), None, "{pattern}");
        }
    }

    #[test]
    fn faults_have_the_words_of_go() {
        for (pattern, expected) in [
            ("[", "missing closing ]: `[`"),
            ("x[a", "missing closing ]: `[a`"),
            ("(a", "missing closing ): `(a`"),
            ("a)", "unexpected ): `a)`"),
            ("*a", "missing argument to repetition operator: `*`"),
            ("(+?)", "missing argument to repetition operator: `+?`"),
            ("a**", "invalid nested repetition operator: `**`"),
            ("a{2,1}", "invalid repeat count: `{2,1}`"),
            ("a{1001}", "invalid repeat count: `{1001}`"),
            ("(?!a)", "invalid or unsupported Perl syntax: `(?!`"),
            ("(?<!a)", "invalid named capture: `(?<!a)`"),
            (r"\1", r"invalid escape sequence: `\1`"),
            (r"\y", r"invalid escape sequence: `\y`"),
            (r"a\", "trailing backslash at end of expression: ``"),
            ("[b-a]", "invalid character class range: `b-a`"),
        ] {
            let expected = format!("error parsing regexp: {expected}");
            assert_eq!(fault(pattern), Some(expected), "{pattern}");
        }
    }
}
