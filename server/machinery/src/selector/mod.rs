//! Label and field selectors, which filter lists and watches.

pub mod fields;
pub mod labels;
mod syntax;

use fields::FieldSelector;
use labels::LabelSelector;

use crate::json::Value;
use crate::meta::status::Status;
use crate::scheme::api_resource::ApiResource;

/// The maximum number of terms in a request's selector. Every listed object is compared with all of them.
const MAX_TERMS: usize = 1000;

/// Returns the error message for a selector that exceeds [`MAX_TERMS`].
fn too_many_terms() -> String {
    format!("a selector may have no more than {MAX_TERMS} terms")
}

/// The filter of a list or watch, like upstream's `SelectionPredicate`. Matching neither allocates nor parses, because
/// it runs for every listed object and every watch event.
#[derive(Clone, Debug, Default)]
pub struct Selector {
    /// The label selector.
    pub labels: LabelSelector,
    /// The field selector.
    pub fields: FieldSelector,
}

impl Selector {
    /// Parses the `labelSelector` and `fieldSelector` of a request.
    ///
    /// # Errors
    ///
    /// Fails if either is invalid, or if the resource does not support a field.
    pub fn parse(resource: &ApiResource, labels: &str, fields: &str) -> Result<Self, Status> {
        Ok(Self {
            labels: LabelSelector::parse(labels)?,
            fields: FieldSelector::parse(resource, fields)?,
        })
    }

    /// Returns whether the selector matches every object.
    pub fn is_everything(&self) -> bool {
        self.labels.is_everything() && self.fields.is_everything()
    }

    /// Returns the name that the field selector requires, if any.
    pub fn name(&self) -> Option<&str> {
        self.fields.requires_exact_match("metadata.name")
    }

    /// Returns the namespace that the field selector requires, if any.
    pub fn namespace(&self) -> Option<&str> {
        self.fields.requires_exact_match("metadata.namespace")
    }

    /// Returns the paths of all fields that matching reads. An object reduced to these paths gives the same result.
    pub fn paths(&self) -> Vec<Vec<&str>> {
        let labels = (!self.labels.is_everything()).then(|| vec!["metadata", "labels"]);
        self.fields.paths().chain(labels).collect()
    }

    /// Returns whether an object matches.
    pub fn matches(&self, object: &Value) -> bool {
        self.fields.matches(object) && self.labels.matches(object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;
    use crate::scheme::api_resource::Scheme;

    #[test]
    fn labels_and_fields_must_both_match() {
        let pods = Scheme::builtin().find_resource("", "v1", "pods").unwrap();
        let selector =
            Selector::parse(pods, "app=web", "metadata.name=a,metadata.namespace=n").unwrap();
        let pod = |name: &str, app: &str| json!({"metadata": {"name": name, "namespace": "n", "labels": {"app": app}}});
        assert!(selector.matches(&pod("a", "web")));
        assert!(!selector.matches(&pod("b", "web")));
        assert!(!selector.matches(&pod("a", "log")));
        assert!(!selector.is_everything());
        assert_eq!(selector.name(), Some("a"));
        assert_eq!(selector.namespace(), Some("n"));
        let paths = [
            ["metadata", "name"],
            ["metadata", "namespace"],
            ["metadata", "labels"],
        ];
        assert_eq!(selector.paths(), paths);
    }

    #[test]
    fn a_selector_has_a_thousand_terms_at_most() {
        let pods = Scheme::builtin().find_resource("", "v1", "pods").unwrap();
        let parse = |labels: usize, fields: usize| {
            let labels = vec!["a!=b"; labels].join(",");
            let fields = vec!["metadata.name!=a"; fields].join(",");
            Selector::parse(pods, &labels, &fields)
        };
        assert!(parse(1000, 1000).is_ok());
        for rejected in [parse(1001, 0), parse(0, 1001)] {
            let message = rejected.unwrap_err().message;
            assert_eq!(message, "a selector may have no more than 1000 terms");
        }
    }

    #[test]
    fn an_empty_selector_selects_everything() {
        let pods = Scheme::builtin().find_resource("", "v1", "pods").unwrap();
        for selector in [
            Selector::default(),
            Selector::parse(pods, "", "").unwrap(),
            Selector::parse(pods, " ", ",").unwrap(),
        ] {
            assert!(selector.is_everything());
            assert!(selector.matches(&json!({})));
            assert_eq!((selector.name(), selector.namespace()), (None, None));
        }
    }
}
