//! Formats labels and selectors.

use super::accessors::{as_str, display, fields, items};
use super::expression::Call;
use crate::json::Value;

/// Joins labels with commas. Returns `<none>` if there are none.
pub(super) fn labels(call: &Call<'_>) -> Option<Value> {
    let fields = fields(call.arg(0));
    let mut lines: Vec<String> = fields
        .map(|(name, value)| format!("{name}={}", display(value)))
        .collect();
    if lines.is_empty() {
        return Some("<none>".into());
    }
    // Upstream sorts the formatted pairs, not the keys, so `a.b=1` precedes `a=1`.
    lines.sort_unstable();
    Some(lines.join(",").into())
}

/// Formats a label selector, or `<error>` if it is invalid.
pub(super) fn selector(call: &Call<'_>) -> Option<Value> {
    let selector = call.value(0)?;
    let mut requirements: Vec<(&str, String)> = Vec::new();
    for (name, value) in fields(&selector["matchLabels"]) {
        requirements.push((name.as_str(), format!("{name}={}", display(value))));
    }
    for requirement in items(&selector["matchExpressions"]) {
        let name = as_str(&requirement["key"]);
        let mut values: Vec<&str> = items(&requirement["values"]).iter().map(as_str).collect();
        values.sort_unstable();
        let values = values.join(",");
        let line = match as_str(&requirement["operator"]) {
            "In" => format!("{name} in ({values})"),
            "NotIn" => format!("{name} notin ({values})"),
            "Exists" => name.to_owned(),
            "DoesNotExist" => format!("!{name}"),
            _ => return Some("<error>".into()),
        };
        requirements.push((name, line));
    }
    requirements.sort_by_key(|(name, _)| *name);
    let lines: Vec<String> = requirements.into_iter().map(|(_, line)| line).collect();
    Some(lines.join(",").into())
}

/// Formats the `paramRef` of an admission policy binding: its name, or its selector as Go prints it.
pub(super) fn parameters(call: &Call<'_>) -> Option<Value> {
    let reference = call.value(0)?;
    match (as_str(&reference["namespace"]), as_str(&reference["name"])) {
        (_, "") => {}
        // Whether the parameter resource is namespaced is unknown here.
        ("", name) => return Some(format!("*/{name}").into()),
        (namespace, name) => return Some(format!("{namespace}/{name}").into()),
    }
    let selector = reference.get("selector")?;
    let mut labels = String::new();
    for (name, value) in fields(&selector["matchLabels"]) {
        labels.push_str(&format!("{name}: {},", display(value)));
    }
    let mut expressions = String::new();
    for requirement in items(&selector["matchExpressions"]) {
        let values: Vec<&str> = items(&requirement["values"]).iter().map(as_str).collect();
        expressions.push_str(&format!(
            "LabelSelectorRequirement{{Key:{},Operator:{},Values:[{}],}},",
            as_str(&requirement["key"]),
            as_str(&requirement["operator"]),
            values.join(" ")
        ));
    }
    let cell = format!(
        "&LabelSelector{{MatchLabels:map[string]string{{{labels}}},\
         MatchExpressions:[]LabelSelectorRequirement{{{expressions}}},}}"
    );
    Some(cell.into())
}
