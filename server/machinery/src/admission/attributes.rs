//! The description of a request that admission plugins, policies and webhooks receive.

use std::sync::Arc;

use crate::auth::UserInfo;
use crate::json::{Value, json};
use crate::meta::status::{ObjectRef, Status};
use crate::scheme::api_resource::ApiResource;

/// What a request does to its object. A patch is an update, or a create if the object does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are upstream's")]
pub enum Operation {
    Create,
    Update,
    Delete,
    Connect,
}

impl Operation {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

/// A request without its new object, like upstream's `admission.Attributes`.
#[derive(Clone, Copy)]
pub struct Attributes<'a> {
    /// The operation.
    pub operation: Operation,
    /// The resource in the path.
    pub resource: &'a Arc<ApiResource>,
    /// Empty for the object itself.
    pub subresource: &'a str,
    /// The kind of the object, if a subresource has its own, such as `Scale`.
    pub subresource_kind: Option<&'a ApiResource>,
    /// Empty for cluster-scoped resources.
    pub namespace: &'a str,
    /// The name in the path. It is empty for a create.
    pub name: &'a str,
    /// The stored object; null for a create.
    pub old: &'a Value,
    /// Its `managedFields` as JSON, which `old` lacks; empty if it has none.
    pub old_managed_fields: &'a str,
    /// The user.
    pub user: &'a UserInfo,
    /// Whether nothing will be stored.
    pub is_dry_run: bool,
}

impl<'a> Attributes<'a> {
    /// Returns whether the request is for this built-in resource or one of its subresources.
    pub fn is_for(&self, group: &str, plural: &str) -> bool {
        self.resource.plural == plural && self.resource.group == group
    }

    /// Returns whether the request creates an object of this built-in resource.
    pub fn creates(&self, group: &str, plural: &str) -> bool {
        self.operation == Operation::Create
            && self.subresource.is_empty()
            && self.is_for(group, plural)
    }

    /// Returns whether the request updates an object of this built-in resource, through this subresource.
    pub fn updates(&self, group: &str, plural: &str, subresource: &str) -> bool {
        self.operation == Operation::Update
            && self.subresource == subresource
            && self.is_for(group, plural)
    }

    /// Returns the name of the object. It is empty if it has not been generated yet.
    pub fn name_of<'o>(&self, object: &'o Value) -> &'o str
    where
        'a: 'o,
    {
        match self.name {
            "" => object["metadata"]["name"].text(),
            name => name,
        }
    }

    /// Returns the error with which a plugin rejects the request.
    pub fn forbidden(&self, object: &Value, message: &str) -> Status {
        let names = [
            self.name_of(object),
            object["metadata"]["generateName"].text(),
        ];
        let name = names.into_iter().find(|name| !name.is_empty());
        let object_ref = ObjectRef {
            group: self.resource.group.clone(),
            kind: self.resource.plural.clone(),
            name: name.unwrap_or("Unknown").to_owned(),
        };
        Status::forbidden(object_ref, message)
    }

    /// Returns the `AdmissionRequest` without its UID and objects. `version` is the resource that a rule matched.
    pub fn to_request(&self, version: &ApiResource, object: &Value, options: &Value) -> Value {
        let kind = |resource| {
            let kind: &ApiResource = self.subresource_kind.unwrap_or(resource);
            json!({ "group": kind.group, "version": kind.version, "kind": kind.kind })
        };
        let resource = |resource: &ApiResource| json!({ "group": resource.group, "version": resource.version, "resource": resource.plural });
        let mut request = json!({
            "kind": kind(version),
            "resource": resource(version),
            "requestKind": kind(self.resource),
            "requestResource": resource(self.resource),
            "operation": self.operation.name(),
            "userInfo": Value::from_serialize(self.user),
            "dryRun": self.is_dry_run,
            "options": options,
        });
        let name = self.name_of(object);
        let is_namespace = self.is_for("", "namespaces");
        for (field, text) in [
            ("subResource", self.subresource),
            ("requestSubResource", self.subresource),
            ("name", name),
            (
                "namespace",
                if is_namespace { name } else { self.namespace },
            ),
        ] {
            if !text.is_empty() {
                request[field] = text.into();
            }
        }
        request
    }
}
