//! Checks for RBAC roles and bindings.

use super::error_list::ErrorList;
use super::field::Field;

/// Checks that a rule with `nonResourceURLs` does not also name resources.
pub(super) fn check_paths(rule: &Field<'_>, errs: &mut ErrorList) {
    let resource_fields = ["apiGroups", "resources", "resourceNames"];
    if resource_fields
        .iter()
        .any(|field| !rule.at(field).is_empty())
    {
        let detail = "rules cannot apply to both regular resources and non-resource URLs";
        errs.invalid(&rule.at("nonResourceURLs"), detail);
    }
}

/// Checks that the `roleRef` of a binding is unchanged.
pub(super) fn check_role(new: &Field<'_>, old: Option<&Field<'_>>, errs: &mut ErrorList) {
    let (role, before) = (new.at("roleRef"), old.map(|old| old.at("roleRef")));
    let is_changed = |before: &Field<'_>| {
        let mut fields = ["apiGroup", "kind", "name"].iter();
        fields.any(|field| role.at(field).as_str() != before.at(field).as_str())
    };
    if before.as_ref().is_some_and(is_changed) {
        errs.invalid(&role, "cannot change roleRef");
    }
}
