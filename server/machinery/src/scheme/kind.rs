//! The table of kinds, `data/kinds.yaml`: names, scope, verbs, where objects are kept, and special rules. Schemas are
//! elsewhere.

use std::cmp::Ordering;
use std::sync::{Arc, LazyLock};

use serde::Deserialize;

use super::schema::{Definition, Schemas};
use crate::apiextensions::{Custom, VersionRank};

/// The table that ships with the binary.
const KINDS: &str = include_str!("../../data/kinds.yaml");

/// A resource: a kind as it is served.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Kind {
    /// API group; empty for the core.
    #[serde(default)]
    pub group: String,
    /// API version.
    #[serde(default = "v1")]
    pub version: String,
    /// As in `kind:`.
    pub kind: String,
    /// As in paths: `deployments`.
    pub plural: String,
    /// As people type it; lower-case kind if not given.
    #[serde(default)]
    pub singular: String,
    /// As in `kind:` of lists; the kind with `List` after it if not given.
    #[serde(default)]
    pub list: String,
    /// As people type it, shorter.
    #[serde(default)]
    pub short_names: Vec<String>,
    /// Such as `all`.
    #[serde(default)]
    pub categories: Vec<String>,
    /// Whether objects are in namespaces.
    #[serde(default = "yes")]
    pub namespaced: bool,
    /// In alphabetical order, as in discovery.
    #[serde(default = "all_verbs")]
    pub verbs: Vec<String>,
    /// `status`, `scale` and the like.
    #[serde(default)]
    pub subresources: Vec<Subresource>,
    /// Below `/registry/`; the plural if not given.
    #[serde(default)]
    pub prefix: String,
    /// Which names its objects may have.
    #[serde(default)]
    pub names: NameRule,
    /// Fields other than `metadata.name` and `metadata.namespace` that lists may be selected by.
    #[serde(default)]
    pub selectable: Vec<String>,
    /// Whether a PUT creates an object that does not exist.
    #[serde(default)]
    pub creates_on_update: bool,
    /// Whether a PUT needs a resourceVersion.
    #[serde(default)]
    pub needs_version: bool,
    /// Whether `metadata.generation` counts changes, other than those of metadata and status.
    #[serde(default)]
    pub counts_generations: bool,
    /// Whether a delete answers with the deleted object, and not with a Status.
    #[serde(default)]
    pub returns_deleted: bool,
    /// Objects are deleted in two steps, with a grace period.
    #[serde(default)]
    pub graceful: bool,
    /// Seconds after which its objects are deleted, each counted from its last change; 0 for never.
    #[serde(default)]
    pub ttl: i64,
    /// The group and version that its objects are stored in, if they are not these. Another row with the same prefix
    /// has them. [`convert`] translates between the two.
    ///
    /// [`convert`]: super::conversion
    #[serde(default)]
    pub stored_as: Option<GroupVersion>,
    /// The warning for clients that use it, if another kind has replaced it.
    #[serde(default)]
    pub deprecated: Option<String>,
    /// The schema; filled in when the table is read.
    #[serde(skip)]
    pub schema: Option<Definition>,
    /// What only a custom kind has; `None` for kinds that ship with the binary.
    #[serde(skip)]
    pub custom: Option<Arc<Custom>>,
}

/// A group and one of its versions.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct GroupVersion {
    /// API group; empty for the core.
    pub group: String,
    /// API version.
    pub version: String,
}

/// A part or view of an object that has a path of its own.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Subresource {
    /// Last part of its path.
    pub name: String,
    /// Group of the object that clients send and get, if it is of another kind.
    #[serde(default)]
    pub group: Option<String>,
    /// Version of that.
    #[serde(default)]
    pub version: Option<String>,
    /// That kind.
    #[serde(default)]
    pub kind: Option<String>,
    /// In alphabetical order, as in discovery; those of `status` if not given.
    #[serde(default = "status_verbs")]
    pub verbs: Vec<String>,
}

/// Which names objects may have.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub enum NameRule {
    /// DNS-1123 subdomain.
    #[default]
    Subdomain,
    /// DNS-1123 label.
    Label,
    /// DNS-1035 label.
    ServiceLabel,
    /// Anything that is one part of a path.
    Path,
}

fn v1() -> String {
    "v1".to_owned()
}

fn yes() -> bool {
    true
}

fn all_verbs() -> Vec<String> {
    [
        "create",
        "delete",
        "deletecollection",
        "get",
        "list",
        "patch",
        "update",
        "watch",
    ]
    .map(str::to_owned)
    .to_vec()
}

fn status_verbs() -> Vec<String> {
    ["get", "patch", "update"].map(str::to_owned).to_vec()
}

impl Kind {
    /// What the subresource `scale` of all kinds takes and gives.
    pub fn scale() -> &'static Self {
        static SCALE: LazyLock<Kind> = LazyLock::new(|| Kind {
            schema: Schemas::builtin().of_kind("autoscaling", "v1", "Scale"),
            ..serde_saphyr::from_str("{group: autoscaling, kind: Scale, plural: scales}")
                .expect("this is a row of the table")
        });
        &SCALE
    }

    /// `apps/v1`, or `v1`.
    pub fn api_version(&self) -> String {
        match self.group.as_str() {
            "" => self.version.clone(),
            group => format!("{group}/{}", self.version),
        }
    }

    /// The group and version that its objects are stored in.
    pub fn stored(&self) -> (&str, &str) {
        match &self.stored_as {
            Some(stored) => (&stored.group, &stored.version),
            None => (&self.group, &self.version),
        }
    }

    /// `DeploymentList`.
    pub fn list_kind(&self) -> String {
        match self.list.as_str() {
            "" => format!("{}List", self.kind),
            list => list.to_owned(),
        }
    }

    /// The key of an object. Without a name, it is the prefix of all keys in the namespace; without a namespace, too,
    /// the prefix of all keys of the kind.
    pub fn key(&self, namespace: &str, name: &str) -> String {
        let prefix = &self.prefix;
        match (self.namespaced, namespace) {
            (true, "") => ["/registry/", prefix, "/"].concat(),
            (true, _) => ["/registry/", prefix, "/", namespace, "/", name].concat(),
            (false, _) => ["/registry/", prefix, "/", name].concat(),
        }
    }

    /// Whether a verb is offered.
    pub fn offers(&self, verb: &str) -> bool {
        self.verbs.iter().any(|one| one == verb)
    }

    /// Whether its objects are stored. Objects of other kinds, which cannot be watched, are made for each request.
    pub fn is_stored(&self) -> bool {
        self.offers("watch")
    }

    /// A part or view of its objects.
    pub fn subresource(&self, name: &str) -> Option<&Subresource> {
        self.subresources.iter().find(|one| one.name == name)
    }

    /// Whether the status can only be written through its own subresource.
    pub fn has_status(&self) -> bool {
        self.subresource("status").is_some()
    }
}

/// All kinds that are served.
#[derive(Clone, Debug, Default)]
pub struct Kinds {
    all: Vec<Arc<Kind>>,
    /// Places in `all`, sorted by group, version and plural.
    by_path: Vec<usize>,
    /// The same, sorted by group, version and kind.
    by_name: Vec<usize>,
}

impl Kinds {
    /// Those that ship with the binary, in discovery's order.
    ///
    /// # Panics
    ///
    /// If the table in the binary is damaged.
    pub fn builtin() -> &'static Self {
        static BUILTIN: LazyLock<Kinds> = LazyLock::new(|| {
            let mut rows: Vec<Kind> =
                serde_saphyr::from_str(KINDS).expect("the table of kinds is part of the binary");
            for row in &mut rows {
                if row.singular.is_empty() {
                    row.singular = row.kind.to_lowercase();
                }
                if row.prefix.is_empty() {
                    row.prefix.clone_from(&row.plural);
                }
                row.schema = Schemas::builtin().of_kind(&row.group, &row.version, &row.kind);
            }
            Kinds::of(rows)
        });
        &BUILTIN
    }

    /// Makes a table of complete rows, which must be in discovery's order.
    pub fn of(rows: Vec<Kind>) -> Self {
        Self::indexed(rows.into_iter().map(Arc::new).collect())
    }

    /// These kinds and custom ones, in discovery's order: groups by name, and the newest stable version first. If a
    /// custom kind has the same names as one of these, it cannot be found.
    #[must_use]
    pub fn with(&self, custom: impl IntoIterator<Item = Arc<Kind>>) -> Self {
        let mut custom: Vec<Arc<Kind>> = custom.into_iter().collect();
        custom.sort_by(|one, other| {
            let groups = one.group.cmp(&other.group);
            groups
                .then_with(|| VersionRank::of(&one.version).cmp(&VersionRank::of(&other.version)))
                .then_with(|| one.plural.cmp(&other.plural))
        });
        Self::indexed(self.all.iter().cloned().chain(custom).collect())
    }

    fn indexed(all: Vec<Arc<Kind>>) -> Self {
        let sorted = |name: fn(&Kind) -> &str| {
            let mut places: Vec<usize> = (0..all.len()).collect();
            // The sort is stable: of two kinds with the same names, the first one stays the first.
            places.sort_by(|one, other| {
                let other = &all[*other];
                compare(&all[*one], name, &other.group, &other.version, name(other))
            });
            places
        };
        let (by_path, by_name) = (sorted(|kind| &kind.plural), sorted(|kind| &kind.kind));
        Self {
            all,
            by_path,
            by_name,
        }
    }

    /// All kinds, in discovery's order.
    pub fn all(&self) -> &[Arc<Kind>] {
        &self.all
    }

    /// Finds a kind by group, version and plural.
    pub fn at(&self, group: &str, version: &str, plural: &str) -> Option<&Arc<Kind>> {
        self.find(&self.by_path, |kind| &kind.plural, group, version, plural)
    }

    /// Finds a kind by group, version and name.
    pub fn named(&self, group: &str, version: &str, kind: &str) -> Option<&Arc<Kind>> {
        self.find(&self.by_name, |one| &one.kind, group, version, kind)
    }

    fn find(
        &self,
        places: &[usize],
        name: fn(&Kind) -> &str,
        group: &str,
        version: &str,
        wanted: &str,
    ) -> Option<&Arc<Kind>> {
        let order = |place: usize| compare(&self.all[place], name, group, version, wanted);
        let first = places.partition_point(|place| order(*place).is_lt());
        let found = places.get(first).filter(|place| order(**place).is_eq())?;
        self.all.get(*found)
    }
}

/// How the names of a kind compare to others.
fn compare(
    kind: &Kind,
    name: fn(&Kind) -> &str,
    group: &str,
    version: &str,
    wanted: &str,
) -> Ordering {
    let groups = kind.group.as_str().cmp(group);
    groups
        .then_with(|| kind.version.as_str().cmp(version))
        .then_with(|| name(kind).cmp(wanted))
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn keys_are_the_same_as_in_kube_apiserver() {
        let kinds = Kinds::builtin();
        let key = |group, plural, namespace, name| {
            kinds.at(group, "v1", plural).unwrap().key(namespace, name)
        };
        assert_eq!(key("", "pods", "default", "a"), "/registry/pods/default/a");
        assert_eq!(key("", "pods", "default", ""), "/registry/pods/default/");
        assert_eq!(key("", "pods", "", ""), "/registry/pods/");
        assert_eq!(key("", "nodes", "", "n1"), "/registry/minions/n1");
        assert_eq!(
            key("", "services", "default", "a"),
            "/registry/services/specs/default/a"
        );
        assert_eq!(
            key("apps", "deployments", "default", "web"),
            "/registry/deployments/default/web"
        );
    }

    #[test]
    fn every_stable_upstream_kind_is_served() {
        // These come in and go out through subresources, or are parts of the protocol.
        let unserved = [
            "APIGroup",
            "APIResourceList",
            "APIVersions",
            "DeleteOptions",
            "Eviction",
            "Scale",
            "Status",
            "TokenRequest",
            "WatchEvent",
        ];
        let mut count = 0;
        for (name, document) in crate::scheme::schema::documents() {
            let listed = document["x-kubernetes-group-version-kind"].as_array();
            for known in listed.into_iter().flatten() {
                let text = |name: &str| known[name].as_str().unwrap();
                let (group, version, kind) = (text("group"), text("version"), text("kind"));
                let is_general = version == "v1" || version == "v2";
                if is_general && !kind.ends_with("List") && !unserved.contains(&kind) {
                    assert!(
                        Kinds::builtin().named(group, version, kind).is_some(),
                        "{name}"
                    );
                    count += 1;
                }
            }
        }
        assert_eq!(count, Kinds::builtin().all().len());
    }

    #[test]
    fn all_versions_of_a_kind_share_its_key_prefix_and_scope() {
        let kinds = Kinds::builtin();
        let mut prefixes: HashMap<&str, &Kind> = HashMap::new();
        for kind in kinds.all().iter().filter(|kind| kind.is_stored()) {
            if let Some(other) = prefixes.insert(&kind.prefix, kind) {
                assert_eq!(kind.stored(), other.stored(), "{}", kind.prefix);
            }
            let (group, version) = kind.stored();
            let stored = kinds.at(group, version, &kind.plural).unwrap();
            assert!(stored.stored_as.is_none(), "{}", kind.plural);
            assert_eq!(stored.prefix, kind.prefix);
            assert_eq!(stored.namespaced, kind.namespaced);
            assert_eq!(stored.ttl, kind.ttl);
        }
    }

    #[test]
    fn every_kind_with_a_list_is_stored_except_component_statuses() {
        for kind in Kinds::builtin().all() {
            let is_stored = kind.offers("list") && kind.kind != "ComponentStatus";
            assert_eq!(kind.is_stored(), is_stored, "{}", kind.plural);
        }
    }

    #[test]
    fn deprecated_kinds_have_a_deprecation_text() {
        let kinds = Kinds::builtin().all().iter();
        let deprecated: Vec<_> = kinds
            .filter_map(|kind| kind.deprecated.as_deref())
            .collect();
        assert_eq!(
            deprecated,
            [
                "v1 ComponentStatus is deprecated in v1.19+",
                "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
            ]
        );
    }

    #[test]
    fn the_kinds_are_sorted_and_have_regular_plurals() {
        let kinds = Kinds::builtin().all();
        for pair in kinds.windows(2) {
            let place = |kind: &Kind| (kind.group.clone(), kind.version.clone());
            if place(&pair[0]) == place(&pair[1]) {
                assert!(pair[0].plural < pair[1].plural, "{}", pair[1].plural);
            }
        }
        for kind in kinds {
            let singular = kind.kind.to_lowercase();
            let plural = match singular.as_str() {
                "endpoints" => singular.clone(),
                text if text.ends_with("ss") || text.ends_with("us") => format!("{singular}es"),
                text if text.ends_with("cy") || text.ends_with("ty") => {
                    format!("{}ies", &singular[..singular.len() - 1])
                }
                _ => format!("{singular}s"),
            };
            assert_eq!(kind.plural, plural);
            let mut sorted = kind.verbs.clone();
            sorted.sort();
            assert_eq!(kind.verbs, sorted, "{}", kind.plural);
            let names: Vec<&str> = kind.subresources.iter().map(|one| &*one.name).collect();
            assert!(names.is_sorted(), "{}", kind.plural);
        }
    }

    #[test]
    fn every_kind_has_a_schema() {
        for kind in Kinds::builtin().all() {
            assert!(kind.schema.is_some(), "{} {}", kind.group, kind.kind);
        }
    }
}
