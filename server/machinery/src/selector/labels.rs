//! Label selectors, parsed from a request's string or from a `LabelSelector` in an object.

use std::collections::BTreeSet;
use std::fmt;

use super::syntax::{key_errors, value_errors};
use super::{MAX_TERMS, too_many_terms};
use crate::json::{Map, Value};
use crate::meta::status::{ErrorType, FieldError, Status};

/// A label selector: a conjunction of requirements. The default selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelSelector {
    /// Sorted by key, so that equal selectors have the same string form.
    requirements: Vec<Requirement>,
    /// Whether it matches nothing, as a null selector in an object does.
    matches_nothing: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Requirement {
    key: Box<str>,
    operator: Operator,
    /// Sorted and deduplicated.
    values: Vec<Box<str>>,
    /// The value as an integer, for `>` and `<`.
    bound: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Equals,
    DoubleEquals,
    NotEquals,
    In,
    NotIn,
    Exists,
    DoesNotExist,
    GreaterThan,
    LessThan,
}

impl LabelSelector {
    /// Parses the `labelSelector` of a request.
    ///
    /// # Errors
    ///
    /// Returns 400 if the syntax, a key or a value is invalid.
    pub fn parse(string: &str) -> Result<Self, Status> {
        let requirements = Tokens { rest: string }
            .selector()
            .map_err(Status::bad_request)?;
        Ok(Self::new(requirements))
    }

    /// Converts the `matchLabels` and `matchExpressions` of an object. Null selects nothing.
    ///
    /// # Errors
    ///
    /// Returns 400 if an operator, a key or a value is invalid.
    pub fn from_value(selector: &Value) -> Result<Self, Status> {
        if selector.is_null() {
            return Ok(Self {
                matches_nothing: true,
                ..Self::default()
            });
        }
        let mut requirements = Vec::new();
        for (key, value) in selector["matchLabels"].as_object().into_iter().flatten() {
            let values = BTreeSet::from([string(value)?]);
            requirements.push(Requirement::new(key, Operator::Equals, values));
        }
        for expression in selector["matchExpressions"]
            .as_array()
            .into_iter()
            .flatten()
        {
            let operator = match expression["operator"].as_str().unwrap_or_default() {
                "In" => Operator::In,
                "NotIn" => Operator::NotIn,
                "Exists" => Operator::Exists,
                "DoesNotExist" => Operator::DoesNotExist,
                other => {
                    let message = format!("{other:?} is not a valid label selector operator");
                    return Err(Status::bad_request(message));
                }
            };
            let values = expression["values"].as_array().into_iter().flatten();
            let values = values.map(string).collect::<Result<_, _>>()?;
            requirements.push(Requirement::new(
                string(&expression["key"])?,
                operator,
                values,
            ));
        }
        let requirements: Result<Vec<_>, String> = requirements.into_iter().collect();
        Ok(Self::new(requirements.map_err(Status::bad_request)?))
    }

    fn new(mut requirements: Vec<Requirement>) -> Self {
        requirements.sort_by(|first, other| first.key.cmp(&other.key));
        Self {
            requirements,
            matches_nothing: false,
        }
    }

    /// Returns whether the selector matches every object.
    pub fn is_everything(&self) -> bool {
        !self.matches_nothing && self.requirements.is_empty()
    }

    /// Returns whether the labels of an object match.
    pub fn matches(&self, object: &Value) -> bool {
        self.is_everything() || self.matches_labels(&object["metadata"]["labels"])
    }

    /// Returns whether a map of labels matches. Null counts as an empty map.
    pub fn matches_labels(&self, labels: &Value) -> bool {
        let labels = labels.as_object();
        !self.matches_nothing
            && self
                .requirements
                .iter()
                .all(|requirement| requirement.is_satisfied_by(labels))
    }
}

impl fmt::Display for LabelSelector {
    /// Formats the selector as upstream does: `a=b,c in (d,e),!f`.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, requirement) in self.requirements.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(out, "{comma}{requirement}")?;
        }
        Ok(())
    }
}

impl Requirement {
    fn new(key: &str, operator: Operator, values: BTreeSet<&str>) -> Result<Self, String> {
        const MAX_ERRORS: usize = 10;
        const MAX_KEY_BYTES: usize = 1024;
        let mut errors = Vec::new();
        let messages = key_errors(key);
        if !messages.is_empty() {
            errors.push(
                FieldError::new("key", ErrorType::Invalid, messages.join("; ")).with_value(key),
            );
        }
        let is_set = matches!(operator, Operator::In | Operator::NotIn);
        let is_unary = matches!(operator, Operator::Exists | Operator::DoesNotExist);
        let list: Value = values.iter().copied().collect();
        if is_set && values.is_empty() {
            let detail = "for 'in', 'notin' operators, values set can't be empty";
            errors.push(FieldError::new("values", ErrorType::Invalid, detail).with_value(list));
        } else if is_unary && !values.is_empty() {
            let detail = "values set must be empty for exists and does not exist";
            errors.push(FieldError::new("values", ErrorType::Invalid, detail).with_value(list));
        }
        let mut bound = 0;
        if matches!(operator, Operator::GreaterThan | Operator::LessThan) {
            for (index, value) in values.iter().enumerate() {
                match value.parse() {
                    Ok(number) => bound = number,
                    Err(_) => {
                        let detail = "for 'Gt', 'Lt' operators, the value must be an integer";
                        let field = format!("values[{index}]");
                        errors.push(
                            FieldError::new(field, ErrorType::Invalid, detail).with_value(*value),
                        );
                    }
                }
            }
        }
        for (index, value) in values.iter().enumerate() {
            let messages = value_errors(value);
            // Each error repeats the key. A longer key has been reported as invalid.
            if !messages.is_empty() && errors.len() < MAX_ERRORS && key.len() <= MAX_KEY_BYTES {
                let field = format!("values[{index}][{key}]");
                errors.push(
                    FieldError::new(field, ErrorType::Invalid, messages.join("; "))
                        .with_value(*value),
                );
            }
        }
        let lines: Vec<String> = errors.iter().map(format_error).collect();
        match &lines[..] {
            [] => Ok(Self {
                key: key.into(),
                operator,
                values: values.into_iter().map(Into::into).collect(),
                bound,
            }),
            [first] => Err(first.clone()),
            several => Err(format!("[{}]", several.join(", "))),
        }
    }

    fn is_satisfied_by(&self, labels: Option<&Map>) -> bool {
        let value = labels
            .and_then(|labels| labels.get(&self.key))
            .map(|value| value.as_str().unwrap_or_default());
        let is_listed = |value: &str| {
            let index = self.values.binary_search_by(|first| (**first).cmp(value));
            index.is_ok()
        };
        let is_number = |compare: fn(i64, i64) -> bool| {
            value
                .and_then(|value| value.parse().ok())
                .is_some_and(|number| compare(number, self.bound))
        };
        match self.operator {
            Operator::Equals | Operator::DoubleEquals | Operator::In => {
                value.is_some_and(is_listed)
            }
            Operator::NotEquals | Operator::NotIn => !value.is_some_and(is_listed),
            Operator::Exists => value.is_some(),
            Operator::DoesNotExist => value.is_none(),
            Operator::GreaterThan => is_number(|number, bound| number > bound),
            Operator::LessThan => is_number(|number, bound| number < bound),
        }
    }
}

impl fmt::Display for Requirement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (before, between, after) = match self.operator {
            Operator::Equals => ("", "=", ""),
            Operator::DoubleEquals => ("", "==", ""),
            Operator::NotEquals => ("", "!=", ""),
            Operator::In => ("", " in (", ")"),
            Operator::NotIn => ("", " notin (", ")"),
            Operator::Exists => ("", "", ""),
            Operator::DoesNotExist => ("!", "", ""),
            Operator::GreaterThan => ("", ">", ""),
            Operator::LessThan => ("", "<", ""),
        };
        let values = self.values.join(",");
        write!(out, "{before}{}{between}{values}{after}", self.key)
    }
}

fn format_error(error: &FieldError) -> String {
    format!("{}: {}", error.field, error.body())
}

fn string(value: &Value) -> Result<&str, Status> {
    let type_error = || Status::bad_request(format!("labels are text, not {value}"));
    value.as_str().ok_or_else(type_error)
}

/// The unparsed rest of a selector. A token is an operator, a parenthesis or an identifier, and empty at the end of the
/// input. Whether `in` and `notin` are operators depends on their position.
struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Tokens<'a> {
    fn peek(&self) -> &'a str {
        let rest = self.rest.trim_start_matches(is_whitespace);
        let length = if rest.starts_with("==") || rest.starts_with("!=") {
            2
        } else if rest.starts_with(is_symbol) {
            1
        } else {
            rest.find(|c| is_symbol(c) || is_whitespace(c))
                .unwrap_or(rest.len())
        };
        &rest[..length]
    }

    fn next(&mut self) -> &'a str {
        let token = self.peek();
        self.rest = &self.rest.trim_start_matches(is_whitespace)[token.len()..];
        token
    }

    fn selector(&mut self) -> Result<Vec<Requirement>, String> {
        let mut requirements = Vec::new();
        loop {
            match self.peek() {
                "" => return Ok(requirements),
                token if token == "!" || is_identifier(token) => {}
                other => {
                    return Err(format!(
                        "found '{other}', expected: !, identifier, or 'end of string'"
                    ));
                }
            }
            if requirements.len() >= MAX_TERMS {
                return Err(too_many_terms());
            }
            let requirement = self.requirement();
            requirements.push(
                requirement.map_err(|message| format!("unable to parse requirement: {message}"))?,
            );
            match (self.next(), self.peek()) {
                ("", _) => return Ok(requirements),
                (",", next) if next == "!" || is_identifier(next) => {}
                (",", next) => {
                    return Err(format!("found '{next}', expected: identifier after ','"));
                }
                (other, _) => {
                    return Err(format!("found '{other}', expected: ',' or 'end of string'"));
                }
            }
        }
    }

    fn requirement(&mut self) -> Result<Requirement, String> {
        let mut key = self.next();
        let is_absent = key == "!";
        if is_absent {
            key = self.next();
        }
        if !is_identifier(key) {
            return Err(format!("found '{key}', expected: identifier"));
        }
        let messages = key_errors(key);
        if !messages.is_empty() {
            // Upstream has a nil field path here, and prints it.
            return Err(format_error(
                &FieldError::new("<nil>", ErrorType::Invalid, messages.join("; ")).with_value(key),
            ));
        }
        if is_absent {
            return Requirement::new(key, Operator::DoesNotExist, BTreeSet::new());
        }
        if matches!(self.peek(), "" | ",") {
            return Requirement::new(key, Operator::Exists, BTreeSet::new());
        }
        let operator = match self.next() {
            "in" => Operator::In,
            "notin" => Operator::NotIn,
            "=" => Operator::Equals,
            "==" => Operator::DoubleEquals,
            "!=" => Operator::NotEquals,
            ">" => Operator::GreaterThan,
            "<" => Operator::LessThan,
            other => {
                return Err(format!(
                    "found '{other}', expected: in, notin, =, ==, !=, gt, lt"
                ));
            }
        };
        let values = match operator {
            Operator::In | Operator::NotIn => self.set()?,
            _ => BTreeSet::from([self.value()?]),
        };
        Requirement::new(key, operator, values)
    }

    /// Parses the value after an operator. It may be empty.
    fn value(&mut self) -> Result<&'a str, String> {
        match self.peek() {
            "" | "," => Ok(""),
            token if is_identifier(token) => Ok(self.next()),
            other => Err(format!("found '{other}', expected: identifier")),
        }
    }

    /// Parses a parenthesized list of values. An omitted value is the empty string.
    fn set(&mut self) -> Result<BTreeSet<&'a str>, String> {
        match self.next() {
            "(" => {}
            other => return Err(format!("found '{other}' expected: '('")),
        }
        match self.peek() {
            ")" | "," => {}
            token if is_identifier(token) => {}
            other => return Err(format!("found '{other}', expected: ',', ')' or identifier")),
        }
        let mut values = BTreeSet::new();
        loop {
            let value = match self.peek() {
                token if is_identifier(token) => self.next(),
                "," | ")" => "",
                other => return Err(format!("found '{other}', expected: ',', or identifier")),
            };
            values.insert(value);
            match self.next() {
                ")" => return Ok(values),
                "," => {}
                other => return Err(format!("found '{other}', expected: ',' or ')'")),
            }
        }
    }
}

fn is_whitespace(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\n')
}

fn is_symbol(c: char) -> bool {
    matches!(c, '=' | '!' | '(' | ')' | ',' | '>' | '<')
}

fn is_identifier(token: &str) -> bool {
    !token.is_empty() && !token.starts_with(is_symbol)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;

    #[track_caller]
    fn matches(selector: &str, labels: &Value) -> bool {
        let object = json!({"metadata": {"labels": labels}});
        LabelSelector::parse(selector).unwrap().matches(&object)
    }

    #[test]
    fn every_operator_selects_the_right_labels() {
        let labels = json!({"a": "b", "empty": "", "n": "10", "in": "x", "example.com/k": "v"});
        for selector in [
            "a",
            "a=b",
            "a==b",
            "a!=c",
            "none!=c",
            "a in (b)",
            "a in (c, b)",
            "a notin (c)",
            "none notin (b)",
            "!none",
            "empty",
            "empty=",
            "empty==",
            "a!=",
            "empty in ()",
            "empty in (b,)",
            "empty in (,b)",
            "a in (b,,c)",
            "n>9",
            "n<11",
            "n > 9, n < 11",
            "in",
            "in=x",
            "in in (x)",
            "example.com/k=v",
            " a = b , ! none ",
            "a=b,",
            "a,!none",
        ] {
            let selector = selector.trim_end_matches(',');
            assert!(matches(selector, &labels), "{selector}");
        }
        for selector in [
            "none",
            "a=c",
            "a!=b",
            "none=b",
            "a in (c,d)",
            "none in (b)",
            "a notin (b,c)",
            "!a",
            "none=",
            "empty!=",
            "a in ()",
            "empty notin (,x)",
            "n>10",
            "n<10",
            "a>1",
            "none<1",
            "a=b,a=c",
        ] {
            assert!(!matches(selector, &labels), "{selector}");
        }
        assert!(!matches("a", &json!(null)));
        assert!(matches("!a", &json!(null)));
    }

    #[test]
    fn keywords_may_be_keys_and_values() {
        assert!(matches("notin notin (in)", &json!({"notin": "x"})));
        assert!(!matches("x in (in,notin)", &json!({"x": "y"})));
        assert!(matches("x=in", &json!({"x": "in"})));
    }

    #[test]
    fn invalid_selectors_are_rejected_with_upstream_messages() {
        for (selector, message) in [
            (
                "=",
                "found '=', expected: !, identifier, or 'end of string'",
            ),
            (
                ",a",
                "found ',', expected: !, identifier, or 'end of string'",
            ),
            ("a,", "found '', expected: identifier after ','"),
            ("a,,b", "found ',', expected: identifier after ','"),
            ("a=b)", "found ')', expected: ',' or 'end of string'"),
            ("a=b c", "found 'c', expected: ',' or 'end of string'"),
            ("!a=b", "found '=', expected: ',' or 'end of string'"),
            (
                "!",
                "unable to parse requirement: found '', expected: identifier",
            ),
            (
                "a b",
                "unable to parse requirement: found 'b', expected: in, notin, =, ==, !=, gt, lt",
            ),
            (
                "a (b)",
                "unable to parse requirement: found '(', expected: in, notin, =, ==, !=, gt, lt",
            ),
            (
                "a===b",
                "unable to parse requirement: found '=', expected: identifier",
            ),
            (
                "a in b",
                "unable to parse requirement: found 'b' expected: '('",
            ),
            (
                "a in (=)",
                "unable to parse requirement: found '=', expected: ',', ')' or identifier",
            ),
            (
                "a in (b",
                "unable to parse requirement: found '', expected: ',' or ')'",
            ),
            (
                "a in (b c)",
                "unable to parse requirement: found 'c', expected: ',' or ')'",
            ),
            (
                "a in (b,=)",
                "unable to parse requirement: found '=', expected: ',', or identifier",
            ),
            (
                "a>b",
                "unable to parse requirement: values[0]: Invalid value: \"b\": for 'Gt', 'Lt' operators, the value \
                 must be an integer",
            ),
            (
                "a/b/c=d",
                "unable to parse requirement: <nil>: Invalid value: \"a/b/c\": a valid label key must consist of \
                 alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character \
                 (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is \
                 '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]') with an optional DNS subdomain prefix and '/' \
                 (e.g. 'example.com/MyName')",
            ),
            (
                "app=a/b",
                "unable to parse requirement: values[0][app]: Invalid value: \"a/b\": a valid label must be an empty \
                 string or consist of alphanumeric characters, '-', '_' or '.', and must start and end with an \
                 alphanumeric character (e.g. 'MyValue',  or 'my_value',  or '12345', regex used for validation is \
                 '(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])?')",
            ),
        ] {
            let status = LabelSelector::parse(selector).unwrap_err();
            assert_eq!(status.reason.code(), 400);
            assert_eq!(status.message, message, "{selector}");
        }
    }

    #[test]
    fn multiple_errors_are_aggregated() {
        let status = LabelSelector::parse("a>-").unwrap_err();
        let message = status.message;
        let start = "unable to parse requirement: [values[0]: Invalid value: \"-\": for 'Gt'";
        assert!(message.starts_with(start), "{message}");
        assert!(
            message.contains(", values[0][a]: Invalid value: \"-\": a valid label must be"),
            "{message}"
        );
        assert!(message.ends_with(']'), "{message}");
    }

    #[test]
    fn random_input_never_panics() {
        let chars = [
            "a", "=", "!", "(", ")", ",", ">", "<", " ", "in", "ä", "\0", "-",
        ];
        for seed in 0..chars.len().pow(4) {
            let string: String = (0..4_u32)
                .map(|index| chars[seed / chars.len().pow(index) % chars.len()])
                .collect();
            if let Ok(labels) = LabelSelector::parse(&string) {
                // Formatting and parsing round-trip.
                assert_eq!(
                    LabelSelector::parse(&labels.to_string()).as_ref(),
                    Ok(&labels),
                    "{string}"
                );
            }
        }
    }

    #[test]
    fn selectors_are_printed_in_the_order_of_their_keys() {
        for (selector, printed) in [
            ("", ""),
            ("b==c , a", "a,b==c"),
            (
                "!z,x in (c,a,,b),y notin (q)",
                "x in (,a,b,c),y notin (q),!z",
            ),
            ("a>1,b<2,c!=d,e=", "a>1,b<2,c!=d,e="),
        ] {
            assert_eq!(LabelSelector::parse(selector).unwrap().to_string(), printed);
        }
    }

    #[test]
    fn selectors_from_objects_match_labels() {
        let new = |selector: Value| LabelSelector::from_value(&selector).unwrap();
        assert!(!new(json!(null)).matches(&json!({})));
        assert!(!new(json!(null)).is_everything());
        assert!(new(json!({})).is_everything());
        assert!(new(json!({})).matches(&json!({})));
        let labels = new(json!({
            "matchLabels": {"app": "web"},
            "matchExpressions": [
                {"key": "tier", "operator": "In", "values": ["front", "back"]},
                {"key": "track", "operator": "NotIn", "values": ["canary"]},
                {"key": "owner", "operator": "Exists"},
                {"key": "old", "operator": "DoesNotExist", "values": []},
            ],
        }));
        assert_eq!(
            labels.to_string(),
            "app=web,!old,owner,tier in (back,front),track notin (canary)"
        );
        assert!(labels.matches_labels(&json!({"app": "web", "tier": "back", "owner": "me"})));
        assert!(
            !labels
                .matches_labels(&json!({"app": "web", "tier": "back", "owner": "me", "old": ""}))
        );
        assert!(!labels.matches_labels(&json!({"app": "web", "tier": "mid", "owner": "me"})));
    }

    #[test]
    fn invalid_selectors_from_objects_are_rejected() {
        for (selector, message) in [
            (
                json!({"matchExpressions": [{"key": "a", "operator": "Near"}]}),
                "\"Near\" is not a valid label selector operator",
            ),
            (
                json!({"matchExpressions": [{"key": "a", "operator": "In"}]}),
                "values: Invalid value: []: for 'in', 'notin' operators, values set can't be empty",
            ),
            (
                json!({"matchExpressions": [{"key": "a", "operator": "Exists", "values": ["b"]}]}),
                "values: Invalid value: [\"b\"]: values set must be empty for exists and does not exist",
            ),
            (json!({"matchLabels": {"a": 1}}), "labels are text, not 1"),
        ] {
            assert_eq!(
                LabelSelector::from_value(&selector).unwrap_err().message,
                message
            );
        }
        let status = LabelSelector::from_value(&json!({"matchLabels": {"a/": "b"}})).unwrap_err();
        assert!(status.message.starts_with(
            "key: Invalid value: \"a/\": name part must be non-empty; name part must"
        ));
    }
}
