//! Field selectors: `metadata.name=a,status.phase!=Running`.

use std::fmt::{self, Write as _};

use super::{MAX_TERMS, too_many_terms};
use crate::json::Value;
use crate::meta::status::Status;
use crate::scheme::api_resource::ApiResource;
use crate::scheme::schema::{Models, Shape};

/// Field labels that differ from the path of their field: kind, label, paths. The first path with a non-empty value is
/// used.
const FIELD_ALIASES: &[(&str, &str, &[&str])] = &[
    (
        "Event",
        "source",
        &["source.component", "reportingComponent"],
    ),
    ("Job", "status.successful", &["status.succeeded"]),
];

/// A field selector: a conjunction of terms. The default selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldSelector {
    terms: Vec<Term>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    /// The field label, as given in the request.
    field: Box<str>,
    /// The paths of the value. The first one with a non-empty value is used.
    paths: Vec<Path>,
    value: Box<str>,
    /// Whether the operator is `=` or `==` rather than `!=`.
    is_equal: bool,
    /// The value of a missing field. Upstream compares Go fields, so this can be `false` or `0`.
    zero_value: &'static str,
}

type Path = Vec<Box<str>>;

impl FieldSelector {
    /// Parses the `fieldSelector` of a request for a resource.
    ///
    /// # Errors
    ///
    /// Returns 400 if the syntax is invalid or the resource does not support a field.
    pub fn parse(resource: &ApiResource, input: &str) -> Result<Self, Status> {
        let mut raw_terms: Vec<&str> = split(input)
            .into_iter()
            .filter(|term| !term.is_empty())
            .collect();
        if raw_terms.len() > MAX_TERMS {
            return Err(Status::bad_request(too_many_terms()));
        }
        // Upstream sorts them too. The order determines which of several errors is reported.
        raw_terms.sort_unstable();
        let mut terms = Vec::with_capacity(raw_terms.len());
        for term in raw_terms {
            terms.push(parse_term(input, term).map_err(Status::bad_request)?);
        }
        let terms = terms.into_iter().map(|(field, is_equal, value)| {
            check_selectable(resource, field).map_err(Status::bad_request)?;
            Ok(Term {
                field: field.into(),
                paths: paths(resource, field),
                value: value.into(),
                is_equal,
                zero_value: zero_value(resource, field),
            })
        });
        Ok(Self {
            terms: terms.collect::<Result<_, Status>>()?,
        })
    }

    /// Returns whether the selector matches every object.
    pub fn is_everything(&self) -> bool {
        self.terms.is_empty()
    }

    /// Returns the non-empty value that a field is required to equal, if any.
    pub fn requires_exact_match(&self, field: &str) -> Option<&str> {
        self.terms
            .iter()
            .find(|term| term.is_equal && &*term.field == field && !term.value.is_empty())
            .map(|term| &*term.value)
    }

    /// Like [`Self::requires_exact_match`], but only if the selector has no other terms.
    pub fn sole_exact_match(&self, field: &str) -> Option<&str> {
        let value = self.requires_exact_match(field);
        value.filter(|_| self.terms.len() == 1)
    }

    /// Returns the paths of all fields that the selector reads.
    pub(super) fn paths(&self) -> impl Iterator<Item = Vec<&str>> {
        let paths = self.terms.iter().flat_map(|term| &term.paths);
        paths.map(|path| path.iter().map(|name| &**name).collect())
    }

    /// Returns whether an object matches.
    pub fn matches(&self, object: &Value) -> bool {
        self.terms.iter().all(|term| term.matches(object))
    }
}

/// Parses a selector without a resource. Yields the field, whether the operator is equality, and the value of each
/// term. Invalid terms are skipped.
pub fn terms(input: &str) -> impl Iterator<Item = (&str, bool, String)> {
    let terms = split(input).into_iter().take(MAX_TERMS);
    terms.filter_map(|term| parse_term("", term).ok())
}

/// Returns the non-empty value that an unparsed selector requires a field to equal, if any.
pub fn requires_exact_match(input: &str, field: &str) -> Option<String> {
    let found = terms(input)
        .find(|(label, is_equal, value)| *label == field && *is_equal && !value.is_empty());
    found.map(|(.., value)| value)
}

impl Term {
    fn matches(&self, object: &Value) -> bool {
        let values = self.paths.iter().filter_map(|path| at(object, path));
        let mut values = values.filter(|value| !value.is_null() && value.as_str() != Some(""));
        let is_same = match values.next() {
            Some(value) => formats_as(value, &self.value),
            None => *self.zero_value == *self.value,
        };
        is_same == self.is_equal
    }
}

fn at<'a>(object: &'a Value, path: &Path) -> Option<&'a Value> {
    path.iter().try_fold(object, |value, name| value.get(name))
}

/// Returns whether the string form of a value equals the given string.
fn formats_as(value: &Value, input: &str) -> bool {
    match value {
        Value::String(string) => string == input,
        Value::Bool(true) => input == "true",
        Value::Bool(false) => input == "false",
        Value::Number(number) => {
            let mut expected = Expected { rest: input };
            write!(expected, "{number}").is_ok() && expected.rest.is_empty()
        }
        _ => false,
    }
}

/// A writer that fails unless it receives the expected string. It compares a formatted number without allocating.
struct Expected<'a> {
    rest: &'a str,
}

impl fmt::Write for Expected<'_> {
    fn write_str(&mut self, input: &str) -> fmt::Result {
        self.rest = self.rest.strip_prefix(input).ok_or(fmt::Error)?;
        Ok(())
    }
}

/// Splits at unescaped commas.
fn split(input: &str) -> Vec<&str> {
    let mut terms = Vec::new();
    let mut start = 0;
    let mut is_escaped = false;
    for (index, c) in input.char_indices() {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            ',' => {
                terms.push(&input[start..index]);
                start = index + 1;
            }
            _ => {}
        }
    }
    terms.push(&input[start..]);
    terms
}

/// Parses a term into its field, whether the operator is equality, and its value.
fn parse_term<'a>(selector: &str, term: &'a str) -> Result<(&'a str, bool, String), String> {
    let syntax_error = || format!("invalid selector: '{selector}'; can't understand '{term}'");
    let index = term
        .find('=')
        .map(|index| {
            if term[..index].ends_with('!') {
                index - 1
            } else {
                index
            }
        })
        .ok_or_else(syntax_error)?;
    let (field, rest) = term.split_at(index);
    let (is_equal, value) = if let Some(value) = rest.strip_prefix("!=") {
        (false, value)
    } else {
        (true, rest.strip_prefix("==").unwrap_or(&rest[1..]))
    };
    Ok((field, is_equal, unescape(value)?))
}

/// Escapes a value for use in a field selector.
pub fn escape_value(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace(',', "\\,")
        .replace('=', "\\=")
}

fn unescape(value: &str) -> Result<String, String> {
    let mut input = String::with_capacity(value.len());
    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some(escaped @ ('\\' | ',' | '=')) => input.push(escaped),
                other => {
                    let sequence: String = ['\\'].into_iter().chain(other).collect();
                    return Err(format!(
                        "invalid field selector: invalid escape sequence: {sequence}"
                    ));
                }
            },
            // Upstream prints the code point.
            ',' | '=' => {
                let number = u32::from(c);
                return Err(format!(
                    "invalid field selector: unescaped character in value: {number}"
                ));
            }
            _ => input.push(c),
        }
    }
    Ok(input)
}

fn check_selectable(resource: &ApiResource, field: &str) -> Result<(), String> {
    // Built-in resources without selectable fields use upstream's default conversion, which accepts
    // `metadata.namespace` even if they are cluster-scoped, and has its own error message.
    let uses_default_conversion = resource.selectable.is_empty()
        && Models::builtin()
            .by_gvk(&resource.group, &resource.version, &resource.kind)
            .is_some();
    let is_selectable = match field {
        "metadata.name" => true,
        "metadata.namespace" => resource.namespaced || uses_default_conversion,
        _ => resource.selectable.iter().any(|label| label == field),
    };
    if is_selectable {
        Ok(())
    } else if uses_default_conversion {
        Err(format!(
            "{field:?} is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
        ))
    } else {
        Err(format!("field label not supported: {field}"))
    }
}

fn paths(resource: &ApiResource, field: &str) -> Vec<Path> {
    let path = |input: &str| input.split('.').map(Into::into).collect();
    FIELD_ALIASES
        .iter()
        .find(|(kind, name, _)| {
            *kind == resource.kind && *name == field && resource.custom.is_none()
        })
        .map_or_else(
            || vec![path(field)],
            |(_, _, paths)| paths.iter().map(|input| path(input)).collect(),
        )
}

/// Returns the string form of the Go zero value of a field.
fn zero_value(resource: &ApiResource, field: &str) -> &'static str {
    let models = Models::builtin();
    let Some(model) = models.by_gvk(&resource.group, &resource.version, &resource.kind) else {
        return "";
    };
    let paths = paths(resource, field);
    let mut path = paths.iter().flat_map(|path| path.iter());
    let shape = path
        .try_fold(models.get(model), |schema, name| models.field(schema, name))
        .map(|schema| models.shape(schema));
    match shape {
        Some(Shape::Boolean) => "false",
        Some(Shape::Integer { .. } | Shape::Number) => "0",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;
    use crate::scheme::api_resource::Scheme;

    /// Returns a built-in resource with different selectable fields.
    fn resource(group: &str, plural: &str, selectable: &[&str]) -> ApiResource {
        let mut resource = ApiResource::clone(
            Scheme::builtin()
                .find_resource(group, "v1", plural)
                .unwrap(),
        );
        resource.selectable = selectable.iter().map(|&field| field.to_owned()).collect();
        resource
    }

    fn pods() -> ApiResource {
        resource(
            "",
            "pods",
            &["spec.nodeName", "status.phase", "spec.hostNetwork"],
        )
    }

    /// Returns a resource of an arbitrary group and kind.
    fn other(group: &str, kind_name: &str, selectable: &[&str]) -> ApiResource {
        let mut resource = resource("", "configmaps", selectable);
        resource.group = group.to_owned();
        resource.kind = kind_name.to_owned();
        resource
    }

    #[track_caller]
    fn matches(resource: &ApiResource, selector: &str, object: &Value) -> bool {
        FieldSelector::parse(resource, selector)
            .unwrap()
            .matches(object)
    }

    #[test]
    fn fields_are_compared() {
        let pod =
            json!({"metadata": {"name": "a", "namespace": "n"}, "status": {"phase": "Running"}});
        for selector in [
            "metadata.name=a",
            "metadata.name==a",
            "metadata.name!=b",
            "metadata.namespace=n,status.phase=Running",
            "status.phase!=Pending,status.phase!=Failed",
            "spec.nodeName=",
            "spec.nodeName==",
            "spec.nodeName!=x",
            ",metadata.name=a,",
        ] {
            assert!(matches(&pods(), selector, &pod), "{selector}");
        }
        for selector in [
            "metadata.name=b",
            "metadata.name!=a",
            "metadata.name=",
            "spec.nodeName!=",
            "spec.nodeName=x",
            "metadata.name=a,status.phase=Pending",
        ] {
            assert!(!matches(&pods(), selector, &pod), "{selector}");
        }
    }

    #[test]
    fn booleans_and_numbers_are_compared_as_strings() {
        let pod = json!({"spec": {"hostNetwork": true}});
        assert!(matches(&pods(), "spec.hostNetwork=true", &pod));
        assert!(!matches(&pods(), "spec.hostNetwork=false", &pod));
        let replicas = other("example.com", "Web", &["spec.replicas"]);
        let web = json!({"spec": {"replicas": 12}});
        assert!(matches(&replicas, "spec.replicas=12", &web));
        for number in ["1", "123", "012", ""] {
            assert!(
                !matches(&replicas, &format!("spec.replicas={number}"), &web),
                "{number}"
            );
        }
    }

    #[test]
    fn missing_fields_have_the_zero_value_of_go() {
        let nodes = resource("", "nodes", &["spec.unschedulable"]);
        assert!(matches(&nodes, "spec.unschedulable=false", &json!({})));
        assert!(!matches(&nodes, "spec.unschedulable=true", &json!({})));
        let controllers = other("", "ReplicationController", &["status.replicas"]);
        assert!(matches(&controllers, "status.replicas=0", &json!({})));
        let custom = other("example.com", "Web", &["spec.replicas"]);
        assert!(matches(&custom, "spec.replicas=", &json!({})));
    }

    #[test]
    fn field_labels_can_differ_from_their_paths() {
        let events = other("", "Event", &["source", "involvedObject.uid"]);
        assert!(matches(
            &events,
            "source=kubelet",
            &json!({"source": {"component": "kubelet"}})
        ));
        assert!(matches(
            &events,
            "source=me",
            &json!({"source": {}, "reportingComponent": "me"})
        ));
        assert!(matches(
            &events,
            "source=me",
            &json!({"source": {"component": ""}, "reportingComponent": "me"})
        ));
        assert!(!matches(
            &events,
            "source=me",
            &json!({"source": {"component": "a"}, "reportingComponent": "me"})
        ));
        assert!(matches(&events, "source=", &json!({})));
        assert!(matches(
            &events,
            "involvedObject.uid=1",
            &json!({"involvedObject": {"uid": "1"}})
        ));
        let jobs = other("batch", "Job", &["status.successful"]);
        assert!(matches(
            &jobs,
            "status.successful=1",
            &json!({"status": {"succeeded": 1}})
        ));
        assert!(matches(&jobs, "status.successful=0", &json!({})));
    }

    #[test]
    fn values_are_unescaped() {
        let object = |name: &str| json!({"metadata": {"name": name}});
        assert!(matches(
            &pods(),
            r"metadata.name=a\,b\=c\\",
            &object(r"a,b=c\")
        ));
        for (selector, message) in [
            (
                r"metadata.name=a\b",
                r"invalid field selector: invalid escape sequence: \b",
            ),
            (
                r"metadata.name=a\",
                r"invalid field selector: invalid escape sequence: \",
            ),
            (
                "metadata.name=a=b",
                "invalid field selector: unescaped character in value: 61",
            ),
            (
                "metadata.name===b",
                "invalid field selector: unescaped character in value: 61",
            ),
        ] {
            let status = FieldSelector::parse(&pods(), selector).unwrap_err();
            assert_eq!(status.reason.code(), 400);
            assert_eq!(status.message, message, "{selector}");
        }
    }

    #[test]
    fn invalid_selectors_are_rejected() {
        let status = FieldSelector::parse(&pods(), "spec.foo=a,metadata.name").unwrap_err();
        assert_eq!(status.reason.code(), 400);
        assert_eq!(
            status.message,
            "invalid selector: 'spec.foo=a,metadata.name'; can't understand 'metadata.name'"
        );
    }

    #[test]
    fn only_selectable_fields_may_be_named() {
        let message = |resource: &ApiResource, selector: &str| {
            let status = FieldSelector::parse(resource, selector).unwrap_err();
            assert_eq!(status.reason.code(), 400);
            status.message
        };
        assert_eq!(
            message(&pods(), "spec.foo=a"),
            "field label not supported: spec.foo"
        );
        assert_eq!(message(&pods(), "=a"), "field label not supported: ");
        let nodes = resource("", "nodes", &["spec.unschedulable"]);
        assert_eq!(
            message(&nodes, "metadata.namespace=a"),
            "field label not supported: metadata.namespace"
        );
        let plain = resource("", "configmaps", &[]);
        assert!(FieldSelector::parse(&plain, "metadata.namespace=a").is_ok());
        assert_eq!(
            message(&plain, "spec.foo=a"),
            "\"spec.foo\" is not a known field selector: only \"metadata.name\", \"metadata.namespace\""
        );
        let custom = other("example.com", "Web", &[]);
        assert_eq!(
            message(&custom, "spec.foo=a"),
            "field label not supported: spec.foo"
        );
    }

    #[test]
    fn the_required_value_of_a_field_is_found() {
        let requires_exact_match = |selector: &str, field: &str| {
            let fields = FieldSelector::parse(&pods(), selector).unwrap();
            fields.requires_exact_match(field).map(str::to_owned)
        };
        assert_eq!(
            requires_exact_match("status.phase=x,metadata.name=a", "metadata.name"),
            Some("a".into())
        );
        assert_eq!(
            requires_exact_match("metadata.name!=a", "metadata.name"),
            None
        );
        // Names are never empty, and callers must not mistake an empty name for a key prefix.
        assert_eq!(
            requires_exact_match("metadata.name=", "metadata.name"),
            None
        );
        let sole_exact_match = |selector: &str| {
            let fields = FieldSelector::parse(&pods(), selector).unwrap();
            fields.sole_exact_match("spec.nodeName").map(str::to_owned)
        };
        assert_eq!(sole_exact_match("spec.nodeName=a"), Some("a".into()));
        assert_eq!(sole_exact_match("spec.nodeName=a,status.phase!=x"), None);
    }
}
