//! The API approval annotation, which CRDs in Kubernetes' own groups require.

use crate::validation::Field;

const ANNOTATION: &str = "api-approved.kubernetes.io";
const HELP: &str = "see https://github.com/kubernetes/enhancements/pull/1111";

/// The approval state of a CRD in a protected group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Approval {
    /// The annotation is missing.
    Missing,
    /// The annotation is neither a URL nor starts with `unapproved`.
    Invalid,
    /// The annotation is the URL of an approval.
    Approved,
    /// The annotation starts with `unapproved`.
    Bypassed,
}

/// Returns whether a group is reserved for Kubernetes.
pub(super) fn is_protected(group: &str) -> bool {
    ["k8s.io", "kubernetes.io"].iter().any(|domain| {
        let before = group.strip_suffix(domain);
        before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
    })
}

/// Returns the approval annotation of a CRD.
pub(super) fn annotation<'a>(crd: &Field<'a>) -> Field<'a> {
    crd.at("metadata.annotations").key(ANNOTATION)
}

impl Approval {
    /// Parses the annotation into the approval state and upstream's message for it.
    pub(super) fn parse(annotation: &str) -> (Self, String) {
        if annotation.is_empty() {
            let message =
                format!("protected groups must have approval annotation {ANNOTATION:?}, {HELP}");
            return (Self::Missing, message);
        }
        if annotation.starts_with("unapproved") {
            return (Self::Bypassed, format!("not approved: {annotation:?}"));
        }
        if is_url(annotation) {
            return (Self::Approved, format!("approved in {annotation}"));
        }
        let message = format!(
            "protected groups must have approval annotation {ANNOTATION:?} with either a URL or a reason starting with \
             \"unapproved\", {HELP}"
        );
        (Self::Invalid, message)
    }

    /// Returns the status and reason of the `KubernetesAPIApprovalPolicyConformant` condition.
    pub(super) fn condition(self) -> (&'static str, &'static str) {
        match self {
            Self::Missing => ("False", "MissingAnnotation"),
            Self::Invalid => ("False", "InvalidAnnotation"),
            Self::Approved => ("True", "ApprovedAnnotation"),
            Self::Bypassed => ("False", "UnapprovedAnnotation"),
        }
    }
}

/// Returns whether a string is a URL with a scheme and a host.
fn is_url(input: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    input.split_once("://").is_some_and(|(scheme, rest)| {
        let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let host = host.rsplit('@').next().unwrap_or_default();
        let starts_with_letter = scheme.starts_with(|first: char| first.is_ascii_alphabetic());
        let is_printable = input.bytes().all(|byte| !byte.is_ascii_control());
        starts_with_letter
            && scheme.bytes().all(is_inner)
            && !host.is_empty()
            && !host.contains(' ')
            && is_printable
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_of_kubernetes_are_protected() {
        for group in ["k8s.io", "a.k8s.io", "kubernetes.io", "a.b.kubernetes.io"] {
            assert!(is_protected(group), "{group}");
        }
        for group in ["xk8s.io", "k8s.io.example.com", "example.com", "x-k8s.io"] {
            assert!(!is_protected(group), "{group}");
        }
    }

    #[test]
    fn approval_is_a_url_or_unapproved() {
        for (annotation, expected, message) in [
            (
                "",
                Approval::Missing,
                "protected groups must have approval annotation \"api-approved.kubernetes.io\", see \
                 https://github.com/kubernetes/enhancements/pull/1111",
            ),
            (
                "bad value",
                Approval::Invalid,
                "protected groups must have approval annotation \"api-approved.kubernetes.io\" with either a URL or a \
                 reason starting with \"unapproved\", see https://github.com/kubernetes/enhancements/pull/1111",
            ),
            (
                "https://www.k8s.io/1",
                Approval::Approved,
                "approved in https://www.k8s.io/1",
            ),
            (
                "unapproved, other reason",
                Approval::Bypassed,
                "not approved: \"unapproved, other reason\"",
            ),
        ] {
            assert_eq!(Approval::parse(annotation), (expected, message.to_owned()));
        }
        assert_eq!(Approval::parse("//host/x").0, Approval::Invalid);
        assert_eq!(Approval::parse("https:///x").0, Approval::Invalid);
    }
}
