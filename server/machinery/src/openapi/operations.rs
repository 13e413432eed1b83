//! Maps the verbs of a resource to operations, independently of the OpenAPI version.

use super::definitions::Definitions;
use crate::json::{Value, json};
use crate::scheme::api_resource::{ApiResource, Subresource};
use crate::scheme::schema::Models;

/// One method on one path.
pub(super) struct Operation {
    /// The path template, with parameters in braces.
    pub(super) path: String,
    /// The lowercase HTTP method.
    pub(super) method: &'static str,
    /// `x-kubernetes-action`; `None` for discovery.
    pub(super) action: Option<&'static str>,
    /// The unique `operationId`.
    pub(super) id: String,
    /// A human-readable description.
    pub(super) description: String,
    /// The tag that groups operations, such as `apps_v1`.
    pub(super) tag: String,
    /// `x-kubernetes-group-version-kind`; null for discovery.
    pub(super) gvk: Value,
    /// The names and descriptions of the path parameters.
    pub(super) path_parameters: Vec<(&'static str, String)>,
    /// The query parameters.
    pub(super) parameters: Vec<&'static Parameter>,
    /// The request body.
    pub(super) body: Option<Body>,
    /// The definition name of the response; `None` for plain text.
    pub(super) response: Option<String>,
    /// The possible response codes.
    pub(super) codes: &'static [(u16, &'static str)],
    /// Whether the response can be a watch stream.
    pub(super) is_watchable: bool,
}

/// A request body.
pub(super) struct Body {
    /// The definition name.
    pub(super) definition: String,
    /// The accepted media types.
    pub(super) media: &'static [&'static str],
    pub(super) is_required: bool,
}

/// A query parameter.
pub(super) struct Parameter {
    pub(super) name: &'static str,
    /// The OpenAPI type.
    pub(super) schema_type: &'static str,
    pub(super) description: &'static str,
    /// The actions that accept it.
    actions: &'static [&'static str],
}

/// The parameter that every path has.
pub(super) const PRETTY: Parameter = Parameter {
    name: "pretty",
    schema_type: "string",
    description: "If 'true', then the output is pretty printed.",
    actions: &[],
};

/// All other parameters, sorted by name. kubectl checks patch operations for `dryRun` and `fieldValidation`, and uses
/// server-side field validation only if it finds the latter.
static PARAMETERS: [Parameter; 18] = [
    Parameter {
        name: "allowWatchBookmarks",
        schema_type: "boolean",
        description: "Whether a watch may send events of type BOOKMARK.",
        actions: &["list"],
    },
    Parameter {
        name: "continue",
        schema_type: "string",
        description: "The continue token from a previous paginated list response.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "dryRun",
        schema_type: "string",
        description: "If 'All', the request is processed, but nothing is stored.",
        actions: &["post", "put", "patch", "delete", "deletecollection"],
    },
    Parameter {
        name: "fieldManager",
        schema_type: "string",
        description: "Name of the actor that makes the change, at most 128 printable characters. Required for apply patches.",
        actions: &["post", "put", "patch"],
    },
    Parameter {
        name: "fieldSelector",
        schema_type: "string",
        description: "A selector to restrict the returned objects by their fields. Defaults to everything.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "fieldValidation",
        schema_type: "string",
        description: "How to handle unknown and duplicate fields: 'Ignore' drops them, 'Warn' returns warnings, \
                      'Strict' rejects the request. Defaults to 'Warn'.",
        actions: &["post", "put", "patch"],
    },
    Parameter {
        name: "force",
        schema_type: "boolean",
        description: "Whether an apply patch takes ownership of conflicting fields. Must be unset for other patches.",
        actions: &["patch"],
    },
    Parameter {
        name: "gracePeriodSeconds",
        schema_type: "integer",
        description: "Seconds until the object is deleted; zero means immediately. Defaults to a per-object value.",
        actions: &["delete", "deletecollection"],
    },
    Parameter {
        name: "ignoreStoreReadErrorWithClusterBreakingPotential",
        schema_type: "boolean",
        description: "Whether to delete an object that is corrupt.",
        actions: &["delete", "deletecollection"],
    },
    Parameter {
        name: "labelSelector",
        schema_type: "string",
        description: "A selector to restrict the returned objects by their labels. Defaults to everything.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "limit",
        schema_type: "integer",
        description: "The maximum number of objects to return. Use 'continue' to retrieve the rest.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "orphanDependents",
        schema_type: "boolean",
        description: "Deprecated: use 'propagationPolicy'. Whether dependents are orphaned.",
        actions: &["delete", "deletecollection"],
    },
    Parameter {
        name: "propagationPolicy",
        schema_type: "string",
        description: "How dependents are garbage collected: 'Orphan' keeps them, 'Background' deletes them afterwards, \
                      'Foreground' deletes them first.",
        actions: &["delete", "deletecollection"],
    },
    Parameter {
        name: "resourceVersion",
        schema_type: "string",
        description: "The resource version to read at or to watch from. Defaults to the most recent.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "resourceVersionMatch",
        schema_type: "string",
        description: "How to interpret 'resourceVersion': 'Exact' or 'NotOlderThan'.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "sendInitialEvents",
        schema_type: "boolean",
        description: "Whether a watch begins with ADDED events for the current state, followed by a bookmark.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "timeoutSeconds",
        schema_type: "integer",
        description: "Timeout of the list or watch in seconds, regardless of activity.",
        actions: &["list", "deletecollection"],
    },
    Parameter {
        name: "watch",
        schema_type: "boolean",
        description: "Whether to return a stream of changes.",
        actions: &["list"],
    },
];

const META: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.";

const OK: (u16, &str) = (200, "OK");
const CREATED: (u16, &str) = (201, "Created");
const ACCEPTED: (u16, &str) = (202, "Accepted");

const PATCHES: [&str; 4] = [
    "application/apply-patch+yaml",
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
];

/// Returns all operations of a resource.
pub(super) fn for_resource(defs: &Definitions, resource: &ApiResource) -> Vec<Operation> {
    let builder = Builder { defs, resource };
    let mut operations = vec![builder.discovery()];
    // A watch is a list with `watch=true`.
    for verb in resource.verbs.iter().filter(|verb| *verb != "watch") {
        operations.push(builder.operation(verb, None, resource.namespaced));
    }
    if resource.namespaced && resource.supports_verb("list") {
        operations.push(builder.operation("list", None, false));
    }
    for subresource in &resource.subresources {
        for verb in &subresource.verbs {
            operations.push(builder.operation(verb, Some(subresource), resource.namespaced));
        }
    }
    operations
}

/// Builds the operations of a resource.
struct Builder<'a> {
    defs: &'a Definitions,
    resource: &'a ApiResource,
}

impl Builder<'_> {
    fn root(&self) -> String {
        match self.resource.group.as_str() {
            "" => format!("/api/{}/", self.resource.version),
            group => format!("/apis/{group}/{}/", self.resource.version),
        }
    }

    /// Returns the group as used in identifiers: `apps`, `core`, `rbacAuthorization`.
    fn group(&self) -> String {
        let group = match self.resource.group.as_str() {
            "" => "core",
            group => group.strip_suffix(".k8s.io").unwrap_or(group),
        };
        let mut parts = group.split(['.', '-']);
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |name, subresource| name + &capitalize(subresource))
    }

    fn tag(&self) -> String {
        format!("{}_{}", self.group(), self.resource.version)
    }

    /// Returns a name such as `AppsV1`.
    fn group_version(&self) -> String {
        capitalize(&self.group()) + &capitalize(&self.resource.version)
    }

    /// Returns the discovery operation. Every resource in a group version adds an identical one.
    fn discovery(&self) -> Operation {
        Operation {
            path: self.root(),
            method: "get",
            action: None,
            id: format!("get{}APIResources", self.group_version()),
            description: "get available resources".to_owned(),
            tag: self.tag(),
            gvk: Value::Null,
            path_parameters: Vec::new(),
            parameters: Vec::new(),
            body: None,
            response: Some(format!("{META}APIResourceList")),
            codes: &[OK],
            is_watchable: false,
        }
    }

    fn operation(
        &self,
        verb: &str,
        subresource: Option<&Subresource>,
        is_in_namespace: bool,
    ) -> Operation {
        let resource = self.resource;
        let is_named =
            subresource.is_some() || matches!(verb, "get" | "update" | "patch" | "delete");
        let mut path = self.root();
        let mut path_parameters = Vec::new();
        if is_in_namespace {
            path += "namespaces/{namespace}/";
            path_parameters.push((
                "namespace",
                "object name and auth scope, such as for teams and projects".to_owned(),
            ));
        }
        path += &resource.plural;
        if is_named {
            path += "/{name}";
            path_parameters.push(("name", format!("name of the {}", resource.kind)));
        }
        if let Some(subresource) = subresource {
            path += "/";
            path += &subresource.name;
        }

        let (group, version, name) = match subresource {
            Some(subresource) => (
                subresource.group.as_deref().unwrap_or(&resource.group),
                subresource.version.as_deref().unwrap_or(&resource.version),
                subresource.kind.as_deref().unwrap_or(&resource.kind),
            ),
            None => (
                resource.group.as_str(),
                resource.version.as_str(),
                resource.kind.as_str(),
            ),
        };
        let definition = self.defs.name(group, version, name).map(str::to_owned);
        // Connect options are query parameters and have no definition.
        let is_connect = definition.is_none();
        let (method, mut action, id_verb) = match verb {
            "create" => ("post", "post", "create"),
            "update" => ("put", "put", "replace"),
            "patch" => ("patch", "patch", "patch"),
            "delete" => ("delete", "delete", "delete"),
            "deletecollection" => ("delete", "deletecollection", "delete"),
            "list" => ("get", "list", "list"),
            _ => ("get", "get", "read"),
        };
        if is_connect {
            action = "connect";
        }
        let status = || Some(format!("{META}Status"));
        let (response, codes): (_, &[_]) = match action {
            "connect" => (None, &[OK]),
            "post" => (definition.clone(), &[OK, CREATED, ACCEPTED]),
            "put" | "patch" => (definition.clone(), &[OK, CREATED]),
            "delete" if resource.returns_deleted => (definition.clone(), &[OK, ACCEPTED]),
            "delete" => (status(), &[OK, ACCEPTED]),
            "deletecollection" => (status(), &[OK]),
            "list" => {
                let list = self.defs.name(group, version, &resource.list_kind());
                (list.map(str::to_owned), &[OK])
            }
            _ => (definition.clone(), &[OK]),
        };
        Operation {
            path,
            method,
            action: Some(action),
            id: self.id(
                verb,
                id_verb,
                method,
                subresource,
                is_in_namespace,
                is_connect,
            ),
            description: describe(action, &resource.kind, subresource),
            tag: self.tag(),
            gvk: json!({ "group": group, "version": version, "kind": name }),
            path_parameters,
            parameters: parameters(action),
            body: self.body(action, definition),
            response,
            codes,
            is_watchable: action == "list",
        }
    }

    fn body(&self, action: &str, definition: Option<String>) -> Option<Body> {
        let meta = |name: &str| format!("{META}{name}");
        match action {
            "post" | "put" => Some(Body {
                definition: definition?,
                media: &["*/*"],
                is_required: true,
            }),
            "patch" => Some(Body {
                definition: meta("Patch"),
                media: self.patches(),
                is_required: true,
            }),
            "delete" | "deletecollection" => Some(Body {
                definition: meta("DeleteOptions"),
                media: &["*/*"],
                is_required: false,
            }),
            _ => None,
        }
    }

    /// Returns the supported patch types. Strategic merge patch needs list merge keys, which custom resources lack.
    fn patches(&self) -> &'static [&'static str] {
        let resource = self.resource;
        let is_known = resource.custom.is_none()
            && Models::builtin()
                .by_gvk(&resource.group, &resource.version, &resource.kind)
                .is_some();
        if is_known { &PATCHES } else { &PATCHES[..3] }
    }

    /// Returns an `operationId` such as `readAppsV1NamespacedDeploymentScale`, `listAppsV1DeploymentForAllNamespaces`,
    /// `deleteAppsV1CollectionNamespacedDeployment` or `connectCoreV1PostNamespacedPodExec`.
    fn id(
        &self,
        verb: &str,
        id_verb: &str,
        method: &str,
        subresource: Option<&Subresource>,
        is_in_namespace: bool,
        is_connect: bool,
    ) -> String {
        let resource = self.resource;
        let mut id = if is_connect {
            format!("connect{}{}", self.group_version(), capitalize(method))
        } else {
            id_verb.to_owned() + &self.group_version()
        };
        if verb == "deletecollection" {
            id += "Collection";
        }
        if is_in_namespace {
            id += "Namespaced";
        }
        id += &resource.kind;
        if let Some(subresource) = subresource {
            id += &capitalize(&subresource.name);
        } else if resource.namespaced && !is_in_namespace {
            id += "ForAllNamespaces";
        }
        id
    }
}

fn describe(action: &str, kind: &str, subresource: Option<&Subresource>) -> String {
    let what = match subresource {
        Some(subresource) => format!("{} of the specified {kind}", subresource.name),
        None => format!("the specified {kind}"),
    };
    match (action, subresource) {
        ("post", Some(subresource)) => format!("create {} of a {kind}", subresource.name),
        ("post", None) => format!("create a {kind}"),
        ("put", _) => format!("replace {what}"),
        ("patch", _) => format!("partially update {what}"),
        ("delete", _) => format!("delete {what}"),
        ("deletecollection", _) => format!("delete collection of {kind}"),
        ("list", _) => format!("list or watch objects of kind {kind}"),
        ("connect", _) => format!("connect to {what}"),
        _ => format!("read {what}"),
    }
}

/// Returns the query parameters of an action. None are listed for `connect`.
pub(super) fn parameters(action: &str) -> Vec<&'static Parameter> {
    let all = PARAMETERS.iter();
    all.filter(|parameter| parameter.actions.contains(&action))
        .collect()
}

fn capitalize(name: &str) -> String {
    let mut chars = name.chars();
    chars.next().map_or_else(String::new, |first| {
        first.to_ascii_uppercase().to_string() + chars.as_str()
    })
}
