//! Validates names, keys and values. Each function returns upstream's error messages, or none if the input is valid.

use crate::scheme::api_resource::NameRule;

/// The maximum length of a DNS label.
const MAX_LABEL_LEN: usize = 63;
/// The maximum length of a DNS subdomain.
const MAX_SUBDOMAIN_LEN: usize = 253;
/// The maximum length of the prefix of a generated name, to which five characters are appended.
const MAX_GENERATED_PREFIX_LEN: usize = MAX_LABEL_LEN - 5;

const LABEL_REGEX: &str = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
const SUBDOMAIN_REGEX: &str = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*";
const SERVICE_LABEL_REGEX: &str = "[a-z]([-a-z0-9]*[a-z0-9])?";
const KEY_REGEX: &str = "([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]";
const VALUE_REGEX: &str = "(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?";

const LABEL_MSG: &str = "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and \
     must start and end with an alphanumeric character";
const SUBDOMAIN_MSG: &str = "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' \
     or '.', and must start and end with an alphanumeric character";
const SERVICE_LABEL_MSG: &str = "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start \
     with an alphabetic character, and end with an alphanumeric character";
const WILDCARD_MSG: &str = "a wildcard DNS-1123 subdomain must start with '*.', followed by a valid DNS subdomain, \
     which must consist of lower case alphanumeric characters, '-' or '.' and end with an alphanumeric character";
const KEY_MSG: &str = "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an \
     alphanumeric character";
const VALUE_MSG: &str = "a valid label must be an empty string or consist of alphanumeric characters, '-', '_' or \
     '.', and must start and end with an alphanumeric character";

/// Validates an object name. Returns upstream's messages in upstream's order, or none if the name is valid.
pub fn name_errors(rule: NameRule, name: &str) -> Vec<String> {
    match rule {
        NameRule::Subdomain => subdomain(name),
        NameRule::Label => label(name),
        NameRule::ServiceLabel => service_label(name),
        NameRule::Path => path_segment(name),
    }
}

/// Validates a `generateName`. The rules for names apply, except that it may end with a dash.
pub fn generate_name_errors(rule: NameRule, prefix: &str) -> Vec<String> {
    match (rule, prefix.strip_suffix('-')) {
        (NameRule::Path, _) => path_segment(prefix)
            .into_iter()
            .filter(|message| message.starts_with("may not contain"))
            .collect(),
        (_, Some(start)) if !start.is_empty() => {
            // Upstream replaces the last two characters with a letter.
            let end = start
                .char_indices()
                .next_back()
                .map_or(0, |(index, _)| index);
            name_errors(rule, &format!("{}a", &start[..end]))
        }
        _ => name_errors(rule, prefix),
    }
}

/// Truncates `generateName` so that it fits in a DNS label with five more characters.
pub fn generate_name_base(prefix: &str) -> &str {
    let mut end = MAX_GENERATED_PREFIX_LEN.min(prefix.len());
    while !prefix.is_char_boundary(end) {
        end -= 1;
    }
    &prefix[..end]
}

/// Formats a message like upstream's `RegexError`.
fn regex_error(message: &str, regex: &str, examples: &[&str]) -> String {
    let examples: Vec<String> = examples.iter().map(|one| format!("'{one}', ")).collect();
    format!(
        "{message} (e.g. {}regex used for validation is '{regex}')",
        examples.join(" or ")
    )
}

/// Returns upstream's message for a string that is too long.
pub(super) fn too_long(max: usize) -> String {
    format!("must be no more than {max} bytes")
}

fn is_lower_alphanumeric(byte: u8) -> bool {
    byte.is_ascii_lowercase() || byte.is_ascii_digit()
}

fn is_label(value: &str) -> bool {
    let bytes = value.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return false;
    };
    is_lower_alphanumeric(*first)
        && is_lower_alphanumeric(*last)
        && bytes
            .iter()
            .all(|byte| is_lower_alphanumeric(*byte) || *byte == b'-')
}

fn is_subdomain(value: &str) -> bool {
    value.split('.').all(is_label)
}

fn is_key(value: &str) -> bool {
    let bytes = value.as_bytes();
    let (Some(first), Some(last)) = (bytes.first(), bytes.last()) else {
        return false;
    };
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    first.is_ascii_alphanumeric() && last.is_ascii_alphanumeric() && bytes.iter().all(is_allowed)
}

/// Returns an error if `value` is too long, and another if it is malformed.
fn errors(
    value: &str,
    max: usize,
    is_valid: bool,
    message: impl FnOnce() -> String,
) -> Vec<String> {
    let is_too_long = value.len() > max;
    let long = is_too_long.then(|| too_long(max));
    long.into_iter().chain((!is_valid).then(message)).collect()
}

/// Validates a DNS-1123 label.
pub(super) fn label(name: &str) -> Vec<String> {
    errors(name, MAX_LABEL_LEN, is_label(name), || {
        match is_subdomain(name) {
            true => "must not contain dots".to_owned(),
            false => regex_error(LABEL_MSG, LABEL_REGEX, &["my-name", "123-abc"]),
        }
    })
}

/// Validates a DNS-1123 subdomain.
pub(super) fn subdomain(name: &str) -> Vec<String> {
    errors(name, MAX_SUBDOMAIN_LEN, is_subdomain(name), || {
        regex_error(SUBDOMAIN_MSG, SUBDOMAIN_REGEX, &["example.com"])
    })
}

/// Validates a wildcard DNS-1123 subdomain, which starts with `*.`.
pub(super) fn wildcard_subdomain(name: &str) -> Vec<String> {
    let is_valid = name.strip_prefix("*.").is_some_and(is_subdomain);
    errors(name, MAX_SUBDOMAIN_LEN, is_valid, || {
        let regex = format!(r"\*\.{SUBDOMAIN_REGEX}");
        regex_error(WILDCARD_MSG, &regex, &["*.example.com"])
    })
}

/// Validates a DNS-1035 label.
pub(super) fn service_label(name: &str) -> Vec<String> {
    let is_valid = is_label(name) && name.starts_with(|first: char| first.is_ascii_lowercase());
    let examples = ["my-name", "abc-123"];
    errors(name, MAX_LABEL_LEN, is_valid, || {
        regex_error(SERVICE_LABEL_MSG, SERVICE_LABEL_REGEX, &examples)
    })
}

/// Validates a URL path segment.
pub(super) fn path_segment(name: &str) -> Vec<String> {
    if name == "." || name == ".." {
        return vec![format!("may not be '{name}'")];
    }
    let bad = ["/", "%"].into_iter().filter(|bad| name.contains(bad));
    bad.map(|bad| format!("may not contain '{bad}'")).collect()
}

/// Validates a qualified name, such as a label key or a finalizer.
pub(crate) fn qualified(key: &str) -> Vec<String> {
    let explain =
        |message: &str| regex_error(message, KEY_REGEX, &["MyName", "my.name", "123-abc"]);
    let mut errors = Vec::new();
    let name = match key.split_once('/') {
        None => key,
        Some((_, name)) if name.contains('/') => {
            let message = explain(&format!("a valid label key {KEY_MSG}"));
            return vec![format!(
                "{message} with an optional DNS subdomain prefix and '/' (e.g. 'example.com/MyName')"
            )];
        }
        Some(("", name)) => {
            errors.push("prefix part must be non-empty".to_owned());
            name
        }
        Some((prefix, name)) => {
            errors.extend(
                subdomain(prefix)
                    .into_iter()
                    .map(|message| format!("prefix part {message}")),
            );
            name
        }
    };
    if name.is_empty() {
        errors.push("name part must be non-empty".to_owned());
    } else if name.len() > MAX_LABEL_LEN {
        errors.push(format!("name part {}", too_long(MAX_LABEL_LEN)));
    }
    if !is_key(name) {
        errors.push(explain(&format!("name part {KEY_MSG}")));
    }
    errors
}

/// Validates a label value.
pub(crate) fn label_value(value: &str) -> Vec<String> {
    errors(
        value,
        MAX_LABEL_LEN,
        value.is_empty() || is_key(value),
        || regex_error(VALUE_MSG, VALUE_REGEX, &["MyValue", "my_value", "12345"]),
    )
}

/// Validates a ConfigMap or Secret key.
pub(super) fn config_key(key: &str) -> Vec<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_valid = !key.is_empty() && key.bytes().all(is_allowed);
    let mut errors = errors(key, MAX_SUBDOMAIN_LEN, is_valid, || {
        let message = "a valid config key must consist of alphanumeric characters, '-', '_' or '.'";
        let examples = ["key.name", "KEY_NAME", "key-name"];
        regex_error(message, "[-._a-zA-Z0-9]+", &examples)
    });
    match key {
        "." => errors.push("must not be '.'".to_owned()),
        ".." => errors.push("must not be '..'".to_owned()),
        _ if key.starts_with("..") => errors.push("must not start with '..'".to_owned()),
        _ => {}
    }
    errors
}

/// Validates an environment variable name: printable ASCII except `=`.
pub(super) fn env_var(name: &str) -> Vec<String> {
    let mut errors = Vec::new();
    if name.is_empty() {
        errors.push("environment variable name must be non-empty".to_owned());
    }
    if name
        .bytes()
        .any(|byte| !(b' '..=b'~').contains(&byte) || byte == b'=')
    {
        let message = "a valid environment variable name must consist only of printable ASCII characters other than '='";
        errors.push(message.to_owned());
    }
    errors
}

/// Validates a port name as an IANA service name.
pub(super) fn port_name(name: &str) -> Vec<String> {
    let has_valid_chars = |name: &str| {
        name.bytes()
            .all(|byte| is_lower_alphanumeric(byte) || byte == b'-')
    };
    let mut errors = errors(name, 15, !name.is_empty() && has_valid_chars(name), || {
        "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)".to_owned()
    });
    let mut reject_if =
        |is_bad: bool, message: &str| errors.extend(is_bad.then(|| message.to_owned()));
    let has_letter = name.bytes().any(|byte| byte.is_ascii_lowercase());
    let has_outer_hyphen = name.starts_with('-') || name.ends_with('-');
    reject_if(!has_letter, "must contain at least one letter (a-z)");
    reject_if(name.contains("--"), "must not contain consecutive hyphens");
    reject_if(has_outer_hyphen, "must not begin or end with a hyphen");
    errors
}

/// Validates a percentage.
pub(super) fn percent(value: &str) -> Vec<String> {
    let digits = value.strip_suffix('%').unwrap_or_default();
    if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Vec::new();
    }
    let message = "a valid percent string must be a numeric string followed by an ending '%'";
    vec![regex_error(message, "[0-9]+%", &["1%", "93%"])]
}

/// Validates an HTTP header name.
pub(super) fn header(name: &str) -> Vec<String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    if !name.is_empty() && name.bytes().all(is_allowed) {
        return Vec::new();
    }
    let message = "a valid HTTP header must consist of alphanumeric characters or '-'";
    vec![regex_error(message, "[-A-Za-z0-9]+", &["X-Header-Name"])]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_for_invalid_names_have_the_text_of_upstream() {
        assert_eq!(
            name_errors(NameRule::Subdomain, "Web"),
            [
                "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must \
              start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is \
              '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')"
            ]
        );
        assert_eq!(
            name_errors(NameRule::Label, "Web"),
            [
                "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and \
              end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is \
              '[a-z0-9]([-a-z0-9]*[a-z0-9])?')"
            ]
        );
        assert_eq!(
            name_errors(NameRule::ServiceLabel, "1a"),
            [
                "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an alphabetic \
              character, and end with an alphanumeric character (e.g. 'my-name',  or 'abc-123', regex used for \
              validation is '[a-z]([-a-z0-9]*[a-z0-9])?')"
            ]
        );
        assert_eq!(
            name_errors(NameRule::Label, "a.b"),
            ["must not contain dots"]
        );
        assert_eq!(
            name_errors(NameRule::Label, &"a".repeat(64)),
            ["must be no more than 63 bytes"]
        );
        assert_eq!(
            name_errors(NameRule::Path, "a/b%"),
            ["may not contain '/'", "may not contain '%'"]
        );
        assert_eq!(name_errors(NameRule::Path, ".."), ["may not be '..'"]);
        assert!(name_errors(NameRule::Path, "system:node").is_empty());
    }

    #[test]
    fn only_valid_names_are_accepted() {
        for name in ["a", "a-b", "0", "a.b-c.d", &"a".repeat(253)] {
            assert!(name_errors(NameRule::Subdomain, name).is_empty(), "{name}");
        }
        for name in ["", "-", "a-", ".a", "a..b", "a_b", "ä", &"a".repeat(254)] {
            assert!(!name_errors(NameRule::Subdomain, name).is_empty(), "{name}");
        }
    }

    #[test]
    fn the_base_of_a_generated_name_may_end_with_a_dash() {
        assert!(generate_name_errors(NameRule::Subdomain, "web-").is_empty());
        assert!(generate_name_errors(NameRule::ServiceLabel, "web-").is_empty());
        assert!(!generate_name_errors(NameRule::Subdomain, "-").is_empty());
        assert!(!generate_name_errors(NameRule::Subdomain, "Web-").is_empty());
        assert!(generate_name_errors(NameRule::Path, "..").is_empty());
        assert_eq!(generate_name_base(&"a".repeat(70)).len(), 58);
        assert_eq!(generate_name_base(&"ä".repeat(40)).len(), 58);
        assert_eq!(
            generate_name_base(&format!("a{}", "ä".repeat(40))).len(),
            57
        );
        assert_eq!(generate_name_base("web-"), "web-");
    }

    #[test]
    fn label_keys_may_have_a_domain() {
        for key in ["a", "A_b.c", "example.com/a"] {
            assert!(qualified(key).is_empty(), "{key}");
        }
        assert_eq!(
            qualified(""),
            [
                "name part must be non-empty",
                "name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an \
                 alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is \
                 '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')"
            ]
        );
        assert_eq!(qualified("/a"), ["prefix part must be non-empty"]);
        assert!(qualified("a/b/c")[0].starts_with("a valid label key must consist of"));
        assert!(qualified("A/b")[0].starts_with("prefix part a lowercase RFC 1123 subdomain"));
        assert_eq!(
            qualified(&"a".repeat(64)),
            ["name part must be no more than 63 bytes"]
        );
    }

    #[test]
    fn values_of_labels_may_be_empty() {
        assert!(label_value("").is_empty());
        assert!(label_value("a_B.c").is_empty());
        assert!(
            label_value("a b")[0]
                .starts_with("a valid label must be an empty string or consist of")
        );
        assert_eq!(
            label_value(&"a".repeat(64)),
            ["must be no more than 63 bytes"]
        );
    }

    #[test]
    fn keys_variables_and_ports_have_their_own_name_rules() {
        assert!(config_key("a.b_C-1").is_empty());
        assert!(!config_key("a b").is_empty());
        assert_eq!(config_key(".."), ["must not be '..'"]);
        assert_eq!(config_key("..a"), ["must not start with '..'"]);
        assert!(env_var("A b").is_empty());
        assert!(!env_var("A=b").is_empty());
        assert!(port_name("http-1").is_empty());
        assert_eq!(port_name("80"), ["must contain at least one letter (a-z)"]);
        assert_eq!(port_name("a--b"), ["must not contain consecutive hyphens"]);
        assert!(percent("10%").is_empty());
        assert!(!percent("%").is_empty());
        assert!(wildcard_subdomain("*.a.b").is_empty());
        assert!(!wildcard_subdomain("a.*.b").is_empty());
    }
}
