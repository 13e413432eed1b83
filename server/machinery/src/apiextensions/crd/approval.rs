//! Groups that belong to Kubernetes: who defines kinds there has to name an approval.

use crate::validation::Place;

const ANNOTATION: &str = "api-approved.kubernetes.io";
const HELP: &str = "see https://github.com/kubernetes/enhancements/pull/1111";

/// Whether a definition in such a group has an approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Approval {
    /// No annotation.
    Missing,
    /// The annotation says neither of the following.
    Invalid,
    /// It is the address of an approval.
    Approved,
    /// It gives a reason why there is none.
    Bypassed,
}

/// Whether a group belongs to Kubernetes.
pub(super) fn is_protected(group: &str) -> bool {
    ["k8s.io", "kubernetes.io"].iter().any(|owned| {
        let before = group.strip_suffix(owned);
        before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
    })
}

/// The annotation of a definition.
pub(super) fn annotation<'a>(definition: &Place<'a>) -> Place<'a> {
    definition.at("metadata.annotations").key(ANNOTATION)
}

impl Approval {
    /// What an annotation says, with upstream's words for it.
    pub(super) fn read(annotation: &str) -> (Self, String) {
        if annotation.is_empty() {
            let words =
                format!("protected groups must have approval annotation {ANNOTATION:?}, {HELP}");
            return (Self::Missing, words);
        }
        if annotation.starts_with("unapproved") {
            return (Self::Bypassed, format!("not approved: {annotation:?}"));
        }
        if is_address(annotation) {
            return (Self::Approved, format!("approved in {annotation}"));
        }
        let words = format!(
            "protected groups must have approval annotation {ANNOTATION:?} with either a URL or a reason starting with \
             \"unapproved\", {HELP}"
        );
        (Self::Invalid, words)
    }

    /// The status and reason of the condition `KubernetesAPIApprovalPolicyConformant`.
    pub(super) fn condition(self) -> (&'static str, &'static str) {
        match self {
            Self::Missing => ("False", "MissingAnnotation"),
            Self::Invalid => ("False", "InvalidAnnotation"),
            Self::Approved => ("True", "ApprovedAnnotation"),
            Self::Bypassed => ("False", "UnapprovedAnnotation"),
        }
    }
}

/// Whether a text has a scheme and a host.
fn is_address(text: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    text.split_once("://").is_some_and(|(scheme, rest)| {
        let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let host = host.rsplit('@').next().unwrap_or_default();
        let starts_well = scheme.starts_with(|first: char| first.is_ascii_alphabetic());
        let is_printed = text.bytes().all(|byte| !byte.is_ascii_control());
        starts_well
            && scheme.bytes().all(is_inner)
            && !host.is_empty()
            && !host.contains(' ')
            && is_printed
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
    fn an_approval_is_an_address_or_a_reason() {
        for (annotation, expected, words) in [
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
            assert_eq!(Approval::read(annotation), (expected, words.to_owned()));
        }
        assert_eq!(Approval::read("//host/x").0, Approval::Invalid);
        assert_eq!(Approval::read("https:///x").0, Approval::Invalid);
    }
}
