//! Matches output against an expectation, line by line.

use regex::Regex;

/// Placeholders for text that varies between runs.
const PLACEHOLDERS: [(&str, &str); 8] = [
    ("<age>", r"(\d+y)?(\d+d)?(\d+h)?(\d+m)?(\d+s)?"),
    ("<rv>", r"\d+"),
    ("<uid>", r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"),
    ("<time>", r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z"),
    ("<ip>", r"\d+\.\d+\.\d+\.\d+"),
    ("<port>", r"\d+"),
    ("<random>", "[a-z0-9]{5}"),
    ("<any>", ".*"),
];

/// A line that matches any number of lines.
const ANY_LINES: &str = "...";

/// Returns whether the whole output matches. Ignores trailing whitespace and trailing empty lines.
pub(crate) fn output_matches(expected: &str, output: &str) -> bool {
    let expected = lines(expected);
    let output = lines(output);
    let (mut expected_index, mut output_index) = (0, 0);
    // The index of the last `...`, and how far into the output it extends.
    let mut any: Option<(usize, usize)> = None;
    while output_index < output.len() {
        match expected.get(expected_index) {
            Some(&ANY_LINES) => {
                any = Some((expected_index, output_index));
                expected_index += 1;
            }
            Some(line) if pattern(line).is_match(output[output_index]) => {
                expected_index += 1;
                output_index += 1;
            }
            // Backtrack: let the last `...` consume one more line.
            _ => match any {
                Some((wildcard, upto)) => {
                    any = Some((wildcard, upto + 1));
                    expected_index = wildcard + 1;
                    output_index = upto + 1;
                }
                None => return false,
            },
        }
    }
    expected[expected_index..]
        .iter()
        .all(|line| *line == ANY_LINES)
}

fn lines(text: &str) -> Vec<&str> {
    // Empty output has no lines, not one empty line.
    match text.trim_end() {
        "" => Vec::new(),
        text => text.lines().map(str::trim_end).collect(),
    }
}

fn pattern(line: &str) -> Regex {
    let bare = line
        .strip_prefix('/')
        .and_then(|line| line.strip_suffix('/'));
    let pattern = bare.map_or_else(|| literal(line), str::to_owned);
    Regex::new(&format!("^(?:{pattern})$")).unwrap()
}

/// Converts a literal line with placeholders to a regex.
fn literal(line: &str) -> String {
    let text = line.trim_start_matches(' ');
    // Indentation must be exact, unlike the space between columns.
    let mut pattern = " ".repeat(line.len() - text.len());
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        let found = PLACEHOLDERS
            .iter()
            .find_map(|(name, pattern)| Some((rest.strip_prefix(name)?, *pattern)));
        if let Some((after, replacement)) = found {
            pattern += replacement;
            rest = after;
        } else if rest.starts_with("  ") {
            pattern += " {2,}";
            rest = rest.trim_start_matches(' ');
        } else {
            let (character, after) = rest.split_at(character.len_utf8());
            pattern += &regex::escape(character);
            rest = after;
        }
    }
    pattern
}

#[test]
fn expected_lines_may_contain_patterns_and_gaps() {
    assert!(output_matches("", "\n"));
    assert!(!output_matches("", "a"));
    assert!(!output_matches("a", ""));
    assert!(output_matches("a   b\n", "a      b  \n\n"));
    assert!(!output_matches("a b", "a  b"));
    assert!(!output_matches("  a", "   a"));
    assert!(output_matches("x   <age>", "x     3m20s"));
    assert!(output_matches(r"/a\d+/", "a12"));
    assert!(!output_matches(r"/a\d+/", "a12b"));
    assert!(output_matches("a\n...\nb\n...", "a\nx\nb\ny\nb"));
    assert!(output_matches("...\nb\nc", "b\nb\nc"));
    assert!(!output_matches("...\nb\nc", "b\nb\nc\nd"));
}
