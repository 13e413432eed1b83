//! Validates label keys and values.

/// The maximum length in bytes of a value, and of a key without its prefix.
const MAX_LABEL_LEN: usize = 63;
/// The maximum length in bytes of a key's prefix.
const MAX_PREFIX_LEN: usize = 253;

const KEY_RULE: &str = "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an \
    alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is \
    '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')";

const VALUE_RULE: &str = "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or \
    '.', and must start and end with an alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex \
    used for validation is '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')";

const PREFIX_RULE: &str = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or \
    '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is \
    '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')";

/// Returns the errors in a label key. A valid key is a name with an optional DNS subdomain prefix and `/`.
pub(super) fn key_errors(key: &str) -> Vec<String> {
    let mut messages = Vec::new();
    let parts: Vec<&str> = key.split('/').collect();
    let name = match parts[..] {
        [name] => name,
        [prefix, name] => {
            if prefix.is_empty() {
                messages.push("prefix part must be non-empty".to_owned());
            } else {
                if prefix.len() > MAX_PREFIX_LEN {
                    messages.push(format!(
                        "prefix part must be no more than {MAX_PREFIX_LEN} bytes"
                    ));
                }
                if !is_subdomain(prefix) {
                    messages.push(format!("prefix part {PREFIX_RULE}"));
                }
            }
            name
        }
        _ => {
            return vec![format!(
                "a valid label key {KEY_RULE} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"
            )];
        }
    };
    if name.is_empty() {
        messages.push("name part must be non-empty".to_owned());
    } else if name.len() > MAX_LABEL_LEN {
        messages.push(format!(
            "name part must be no more than {MAX_LABEL_LEN} bytes"
        ));
    }
    if !is_name(name) {
        messages.push(format!("name part {KEY_RULE}"));
    }
    messages
}

/// Returns the errors in a label value. A valid value is empty or a name.
pub(super) fn value_errors(value: &str) -> Vec<String> {
    let mut messages = Vec::new();
    if value.len() > MAX_LABEL_LEN {
        messages.push(format!("must be no more than {MAX_LABEL_LEN} bytes"));
    }
    if !value.is_empty() && !is_name(value) {
        messages.push(VALUE_RULE.to_owned());
    }
    messages
}

fn is_name(input: &str) -> bool {
    let is_edge = |byte: &u8| byte.is_ascii_alphanumeric();
    let is_inner = |byte: &u8| is_edge(byte) || b"-_.".contains(byte);
    has_edges(input, is_edge) && input.as_bytes().iter().all(is_inner)
}

fn is_subdomain(input: &str) -> bool {
    let is_edge = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_inner = |byte: &u8| is_edge(byte) || *byte == b'-';
    input
        .split('.')
        .all(|label| has_edges(label, is_edge) && label.as_bytes().iter().all(is_inner))
}

fn has_edges(input: &str, is_edge: impl Fn(&u8) -> bool) -> bool {
    let bytes = input.as_bytes();
    bytes.first().is_some_and(&is_edge) && bytes.last().is_some_and(&is_edge)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_names_with_or_without_a_prefix() {
        let longest = format!(
            "{}/{}",
            "a".repeat(MAX_PREFIX_LEN),
            "b".repeat(MAX_LABEL_LEN)
        );
        for key in [
            "a",
            "App",
            "a.b-c_d",
            "1",
            "example.com/a",
            "a-b.c1/X",
            &longest,
        ] {
            assert_eq!(key_errors(key), Vec::<String>::new(), "{key}");
        }
        for (key, starts) in [
            (
                "",
                vec!["name part must be non-empty", "name part must consist of"],
            ),
            ("-a", vec!["name part must consist of"]),
            ("a_", vec!["name part must consist of"]),
            ("ä", vec!["name part must consist of"]),
            (
                &"a".repeat(64),
                vec!["name part must be no more than 63 bytes"],
            ),
            ("/a", vec!["prefix part must be non-empty"]),
            (
                "A.b/a",
                vec!["prefix part a lowercase RFC 1123 subdomain must consist of"],
            ),
            (
                "a..b/a",
                vec!["prefix part a lowercase RFC 1123 subdomain must consist of"],
            ),
            (
                &format!("{}/a", "a".repeat(254)),
                vec!["prefix part must be no more than 253 bytes"],
            ),
            ("a/b/c", vec!["a valid label key must consist of"]),
        ] {
            let messages = key_errors(key);
            assert_eq!(messages.len(), starts.len(), "{key}: {messages:?}");
            for (message, start) in messages.iter().zip(starts) {
                assert!(message.starts_with(start), "{key}: {message}");
            }
        }
    }

    #[test]
    fn values_are_empty_or_names() {
        for value in ["", "a", "A.b-c_1", &"a".repeat(63)] {
            assert_eq!(value_errors(value), Vec::<String>::new(), "{value}");
        }
        assert_eq!(
            value_errors(&"a".repeat(64)),
            ["must be no more than 63 bytes"]
        );
        for value in ["a/b", "-a", "a-", ".", "a b"] {
            assert_eq!(value_errors(value), [VALUE_RULE], "{value}");
        }
    }
}
