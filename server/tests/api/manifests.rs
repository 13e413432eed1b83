//! Sample manifests, modeled on public examples.

use holdfast_machinery::scheme::api_resource::{ApiResource, Scheme};
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode};
use serde_json::Value;

const FILES: [&str; 6] = [
    include_str!("manifests/config.yaml"),
    include_str!("manifests/network.yaml"),
    include_str!("manifests/pods.yaml"),
    include_str!("manifests/policy.yaml"),
    include_str!("manifests/storage.yaml"),
    include_str!("manifests/workloads.yaml"),
];

/// A single manifest.
pub(crate) struct Manifest {
    pub(crate) yaml: String,
    pub(crate) object: Value,
    pub(crate) resource: &'static ApiResource,
}

impl Manifest {
    /// Returns all manifests in order. A few of them refer to `namespace`.
    pub(crate) fn all(namespace: &str) -> Vec<Self> {
        let documents = FILES.iter().flat_map(|file| file.split("\n---\n"));
        documents
            .map(|yaml| {
                let yaml = yaml.replace("NAMESPACE", namespace);
                // Use the server's decoder, the only one that parses numbers with a leading 0 as octal.
                let object = decode(MediaType::Yaml, yaml.as_bytes(), Models::builtin(), None);
                let object = serde_json::to_value(object.unwrap().value).unwrap();
                let (group, version) = Self::group_version(&object);
                let kind = object["kind"].as_str().unwrap();
                let resource = Scheme::builtin().find_kind(group, version, kind);
                Self {
                    resource: resource.unwrap_or_else(|| panic!("{yaml}")),
                    yaml,
                    object,
                }
            })
            .collect()
    }

    fn group_version(object: &Value) -> (&str, &str) {
        let text = object["apiVersion"].as_str().unwrap();
        text.rsplit_once('/').unwrap_or(("", text))
    }

    pub(crate) fn name(&self) -> &str {
        self.object["metadata"]["name"].as_str().unwrap()
    }

    /// Returns the collection path to which the manifest is posted.
    pub(crate) fn collection(&self, namespace: &str) -> String {
        let root = match self.resource.group.as_str() {
            "" => format!("/api/{}", self.resource.version),
            group => format!("/apis/{group}/{}", self.resource.version),
        };
        if self.resource.namespaced {
            format!("{root}/namespaces/{namespace}/{}", self.resource.plural)
        } else {
            format!("{root}/{}", self.resource.plural)
        }
    }
}
