//! Who may do what: the rules for roles and their bindings that are code.

use super::place::Place;
use super::report::Report;

/// A rule of a role that names paths may not name resources.
pub(super) fn check_paths(rule: &Place<'_>, report: &mut Report) {
    let of_resources = ["apiGroups", "resources", "resourceNames"];
    if of_resources.iter().any(|field| !rule.at(field).is_empty()) {
        let detail = "rules cannot apply to both regular resources and non-resource URLs";
        report.invalid(&rule.at("nonResourceURLs"), detail);
    }
}

/// A binding stays with its role.
pub(super) fn check_role(new: &Place<'_>, old: Option<&Place<'_>>, report: &mut Report) {
    let (role, before) = (new.at("roleRef"), old.map(|old| old.at("roleRef")));
    let is_changed = |before: &Place<'_>| {
        let mut fields = ["apiGroup", "kind", "name"].iter();
        fields.any(|field| role.at(field).text() != before.at(field).text())
    };
    if before.as_ref().is_some_and(is_changed) {
        report.invalid(&role, "cannot change roleRef");
    }
}
