//! Label and field selectors, which choose the objects of lists and watches.

pub mod fields;
pub mod labels;
mod syntax;

use fields::Fields;
use labels::Labels;

use super::status::Status;
use crate::json::Value;
use crate::scheme::kind::Kind;

/// The most terms of a selector in a request: each object of a list is compared with all of them.
const MOST_TERMS: usize = 1000;

/// The error for a selector that has more.
fn too_many_terms() -> String {
    format!("a selector may have no more than {MOST_TERMS} terms")
}

/// Chooses the objects of a list or watch. Matching neither allocates nor parses, because it is done for each object of
/// a list and for each event of a watch.
#[derive(Clone, Debug, Default)]
pub struct Selector {
    /// By labels.
    pub labels: Labels,
    /// By fields.
    pub fields: Fields,
}

impl Selector {
    /// Reads `labelSelector` and `fieldSelector` of a request.
    ///
    /// # Errors
    ///
    /// If one cannot be read, or names a field that objects of the kind are not selected by.
    pub fn read(kind: &Kind, labels: &str, fields: &str) -> Result<Self, Status> {
        Ok(Self {
            labels: Labels::read(labels)?,
            fields: Fields::read(kind, fields)?,
        })
    }

    /// Whether everything matches.
    pub fn is_everything(&self) -> bool {
        self.labels.is_everything() && self.fields.is_everything()
    }

    /// The only name that matches, if the fields say so.
    pub fn name(&self) -> Option<&str> {
        self.fields.required("metadata.name")
    }

    /// The only namespace that matches, if the fields say so.
    pub fn namespace(&self) -> Option<&str> {
        self.fields.required("metadata.namespace")
    }

    /// The paths of all fields that it looks at. An object that has only these matches as the whole object does.
    pub fn paths(&self) -> Vec<Vec<&str>> {
        let labels = (!self.labels.is_everything()).then(|| vec!["metadata", "labels"]);
        self.fields.paths().chain(labels).collect()
    }

    /// Whether an object matches.
    pub fn matches(&self, object: &Value) -> bool {
        self.fields.matches(object) && self.labels.matches(object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::json;
    use crate::scheme::kind::Kinds;

    #[test]
    fn labels_and_fields_must_both_match() {
        let pods = Kinds::builtin().at("", "v1", "pods").unwrap();
        let selector =
            Selector::read(pods, "app=web", "metadata.name=a,metadata.namespace=n").unwrap();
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
        let pods = Kinds::builtin().at("", "v1", "pods").unwrap();
        let read = |labels: usize, fields: usize| {
            let labels = vec!["a!=b"; labels].join(",");
            let fields = vec!["metadata.name!=a"; fields].join(",");
            Selector::read(pods, &labels, &fields)
        };
        assert!(read(1000, 1000).is_ok());
        for refused in [read(1001, 0), read(0, 1001)] {
            let message = refused.unwrap_err().message;
            assert_eq!(message, "a selector may have no more than 1000 terms");
        }
    }

    #[test]
    fn an_empty_selector_selects_everything() {
        let pods = Kinds::builtin().at("", "v1", "pods").unwrap();
        for selector in [
            Selector::default(),
            Selector::read(pods, "", "").unwrap(),
            Selector::read(pods, " ", ",").unwrap(),
        ] {
            assert!(selector.is_everything());
            assert!(selector.matches(&json!({})));
            assert_eq!((selector.name(), selector.namespace()), (None, None));
        }
    }
}
