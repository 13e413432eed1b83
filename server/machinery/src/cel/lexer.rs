//! Splits the source of an expression into tokens.

use super::ast::{Issue, Literal};

const PUNCTUATION: [&str; 24] = [
    "==", "!=", "<=", ">=", "&&", "||", "<", ">", "!", "+", "-", "*", "/", "%", "?", ":", ".", ",",
    "(", ")", "[", "]", "{", "}",
];

#[derive(Clone, PartialEq)]
pub(super) enum Token<'t> {
    Punct(&'static str),
    Name(&'t str),
    /// An identifier in backticks.
    Quoted(&'t str),
    /// The magnitude only. The parser checks the range once it knows the sign.
    Int(u64),
    Literal(Literal),
    End,
}

/// Returns all tokens with their byte offsets. The last is [`Token::End`].
pub(super) fn tokenize(text: &str) -> Result<Vec<(usize, Token<'_>)>, Issue> {
    let (mut tokens, mut rest) = (Vec::new(), text);
    loop {
        rest = rest.trim_start_matches([' ', '\t', '\r', '\n', '\u{c}']);
        let at = text.len() - rest.len();
        if rest.is_empty() {
            tokens.push((at, Token::End));
            return Ok(tokens);
        } else if rest.starts_with("//") {
            rest = rest.trim_start_matches(|item| item != '\n');
        } else {
            let (length, token) = token(rest).map_err(|message| Issue(at, message.to_owned()))?;
            tokens.push((at, token));
            rest = &rest[length..];
        }
    }
}

type LexResult<'t> = Result<(usize, Token<'t>), &'static str>;

/// Returns the end of the run of matching bytes that starts at `from`.
fn scan_while(text: &str, from: usize, matches: impl Fn(&u8) -> bool) -> usize {
    from + text.bytes().skip(from).take_while(matches).count()
}

fn token(text: &str) -> LexResult<'_> {
    if let [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] = text.as_bytes() {
        return number(text);
    }
    if let Some(punct) = PUNCTUATION.iter().find(|punct| text.starts_with(**punct)) {
        return Ok((punct.len(), Token::Punct(punct)));
    }
    if text.starts_with('`') {
        let end = scan_while(text, 1, |byte| {
            byte.is_ascii_alphanumeric() || b"_.-/ ".contains(byte)
        });
        if end > 1 && text[end..].starts_with('`') {
            return Ok((end + 1, Token::Quoted(&text[1..end])));
        }
    }
    let (word, rest) = text.split_at(scan_while(text, 0, |byte| {
        byte.is_ascii_alphanumeric() || *byte == b'_'
    }));
    if rest.starts_with(['"', '\''])
        && ["", "r", "b", "br"]
            .iter()
            .any(|item| word.eq_ignore_ascii_case(item))
    {
        let (length, token) = quoted(rest, word.contains(['r', 'R']), word.contains(['b', 'B']))?;
        return Ok((word.len() + length, token));
    }
    let token = match word {
        "" => return Err("Syntax error: unexpected character"),
        "true" | "false" => Token::Literal(Literal::Bool(word == "true")),
        "null" => Token::Literal(Literal::Null),
        "in" => Token::Punct("in"),
        _ => Token::Name(word),
    };
    Ok((word.len(), token))
}

fn number(text: &str) -> LexResult<'_> {
    let digits = |from| Some(scan_while(text, from, u8::is_ascii_digit)).filter(|end| *end > from);
    let hex_end = scan_while(text, 2, u8::is_ascii_hexdigit);
    let (end, integer) = if text.starts_with("0x") && hex_end > 2 {
        (hex_end, u64::from_str_radix(&text[2..hex_end], 16))
    } else {
        let integer_end = digits(0).unwrap_or(0);
        let mut end = integer_end;
        if text[end..].starts_with('.') {
            end = digits(end + 1).unwrap_or(end);
        }
        if text[end..].starts_with(['e', 'E']) {
            end = digits(end + 1 + usize::from(text[end + 1..].starts_with(['+', '-'])))
                .unwrap_or(end);
        }
        if end > integer_end {
            let float = text[..end]
                .parse()
                .ok()
                .filter(|float: &f64| float.is_finite());
            return Ok((
                end,
                Token::Literal(Literal::Double(float.ok_or("invalid double literal")?)),
            ));
        }
        (end, text[..end].parse())
    };
    if text[end..].starts_with(['u', 'U']) {
        return Ok((
            end + 1,
            Token::Literal(Literal::Uint(integer.map_err(|_| "invalid uint literal")?)),
        ));
    }
    Ok((end, Token::Int(integer.unwrap_or(u64::MAX))))
}

fn quoted(text: &str, is_raw: bool, is_bytes: bool) -> LexResult<'_> {
    let is_int64 = text.starts_with("'''") || text.starts_with("\"\"\"");
    let (quote, mut rest) = text.split_at(if is_int64 { 3 } else { 1 });
    let mut out = Vec::new();
    while !rest.starts_with(quote) {
        let next = rest
            .chars()
            .next()
            .filter(|next| is_int64 || !matches!(next, '\n' | '\r'));
        let mut next = next.ok_or("Syntax error: unterminated string literal")?;
        rest = &rest[next.len_utf8()..];
        if next == '\r' {
            (next, rest) = ('\n', rest.strip_prefix('\n').unwrap_or(rest));
        } else if next == '\\' && !is_raw {
            (next, rest) =
                unescape(rest, is_bytes).ok_or("Syntax error: invalid escape sequence")?;
            if let (true, Ok(byte)) = (is_bytes, u8::try_from(next)) {
                out.push(byte);
                continue;
            }
        }
        out.extend_from_slice(next.encode_utf8(&mut [0; 4]).as_bytes());
    }
    let literal = if is_bytes {
        Literal::Bytes(out)
    } else {
        Literal::Str(String::from_utf8_lossy(&out).into_owned())
    };
    Ok((
        text.len() - rest.len() + quote.len(),
        Token::Literal(literal),
    ))
}

/// Decodes the escape sequence after a backslash. Returns the character and the remaining input.
fn unescape(text: &str, is_bytes: bool) -> Option<(char, &str)> {
    let (digits, radix) = match text.chars().next()? {
        '0'..='3' => (0..3, 8),
        'x' | 'X' => (1..3, 16),
        'u' if !is_bytes => (1..5, 16),
        'U' if !is_bytes => (1..9, 16),
        letter => {
            let index = "abfnrtv\\'\"`?".find(letter)?;
            return Some((
                char::from(b"\x07\x08\x0c\n\r\t\x0b\\'\"`?"[index]),
                &text[1..],
            ));
        }
    };
    let code = text
        .get(digits.clone())
        .filter(|code| !code.starts_with('+'))?;
    Some((
        char::from_u32(u32::from_str_radix(code, radix).ok()?)?,
        &text[digits.end..],
    ))
}
