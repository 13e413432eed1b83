//! Admission control: the plugins that mutate or reject a write, and the permission checks that depend on the object.
//!
//! Plugins read from the local replica. Where a stale read would matter, they add a compare to the transaction.

pub(crate) mod escalation;
pub(crate) mod plugin;

use std::sync::Arc;

use holdfast_machinery::auth::{Attributes, MASTERS_GROUP, rbac};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;

use self::plugin::certificates::CERTIFICATES;
use crate::authentication::preconditions::AuthPreconditions;
use crate::authorization::Authorizer;
use crate::discovery::ResourceSetCache;
use crate::meta;
use crate::options::{AdmissionPlugin, AuthOptions};
use crate::request::Request;
use crate::storage::Txn;
use crate::storage::client::StorageClient;

/// The permission checks of one write.
struct WriteCheck<'a> {
    admission: &'a Admission,
    request: &'a Request,
    attrs: Attributes<'a>,
    old: Option<&'a Value>,
    /// The preconditions of the permissions that were used.
    preconditions: AuthPreconditions,
}

/// Runs the admission plugins. The registry calls each method at a fixed point of a write.
pub(crate) struct Admission {
    storage: StorageClient,
    authorizer: Arc<Authorizer>,
    resource_sets: Arc<ResourceSetCache>,
    auth_options: Arc<AuthOptions>,
}

impl Admission {
    pub(crate) fn new(
        storage: StorageClient,
        authorizer: Arc<Authorizer>,
        resource_sets: Arc<ResourceSetCache>,
        auth_options: Arc<AuthOptions>,
    ) -> Self {
        Self {
            storage,
            authorizer,
            resource_sets,
            auth_options,
        }
    }

    /// Runs the plugins that precede the strategy on create.
    pub(crate) fn admit_create(
        &self,
        request: &Request,
        object: &mut Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        let (resource, namespace) = (&*request.resource, &request.target.namespace);
        if resource.namespaced {
            plugin::namespacelifecycle::admit(self, resource, namespace, object, txn)?;
        }
        if !is_pod(resource) {
            return Ok(());
        }
        if object["spec"].is_object() {
            let name = meta::field(object, "name").to_owned();
            if self.is_enabled(AdmissionPlugin::ServiceAccount) {
                plugin::serviceaccount::admit(self, namespace, &name, object, txn)?;
            }
            plugin::defaulttolerationseconds::admit(self, &mut object["spec"]);
            if self.is_enabled(AdmissionPlugin::Priority) {
                plugin::priority::admit(self, &name, object)?;
            }
        }
        plugin::limitranger::admit(self, namespace, object)
    }

    /// Checks a valid new object against the limits of its namespace, and charges its quotas.
    pub(crate) fn validate_create(
        &self,
        resource: &ApiResource,
        object: &Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        if !resource.namespaced {
            return Ok(());
        }
        if is_pod(resource) || is_pvc(resource) {
            plugin::limitranger::validate(self, resource, object)?;
        }
        plugin::resourcequota::admit(self, resource, None, object, txn)
    }

    /// Runs the mutating plugins on update.
    pub(crate) fn admit_update(&self, resource: &ApiResource, new: &mut Value, subresource: &str) {
        plugin::storageobjectinuseprotection::admit(self, resource, new);
        if is_pod(resource) && subresource.is_empty() && new["spec"].is_object() {
            plugin::defaulttolerationseconds::admit(self, &mut new["spec"]);
        }
    }

    /// Checks a valid update against the limits of its namespace, and charges its quotas.
    pub(crate) fn validate_update(
        &self,
        resource: &ApiResource,
        old: &Value,
        new: &Value,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        plugin::limitranger::validate_update(self, resource, old, new)?;
        if is_pod(resource) || is_pvc(resource) || meta::has_group_kind(resource, "", "Service") {
            plugin::resourcequota::admit(self, resource, Some(old), new, txn)?;
        }
        Ok(())
    }

    /// Returns whether an admission plugin is enabled.
    pub(crate) fn is_enabled(&self, plugin: AdmissionPlugin) -> bool {
        !self.auth_options.disabled_plugins.contains(&plugin)
    }

    /// Checks the permissions that a write needs in addition to its verb, and adds their preconditions to the
    /// transaction. `old` is `None` for a create, and `new` is `None` for a delete.
    pub(crate) async fn authorize_write(
        &self,
        request: &Request,
        old: Option<&Value>,
        new: Option<&Value>,
        txn: &mut Txn,
    ) -> Result<(), Status> {
        let Request {
            resource,
            target,
            auth,
            ..
        } = request;
        let create_on_update = old.is_none() && request.verb != "create";
        if !create_on_update
            && auth.user.node().is_none()
            && ![rbac::GROUP, CERTIFICATES].contains(&&*resource.group)
        {
            return Ok(());
        }
        let attrs = Attributes {
            verb: request.verb,
            group: &resource.group,
            version: &resource.version,
            resource: &resource.plural,
            subresource: &target.subresource,
            namespace: &target.namespace,
            name: if target.name.is_empty() {
                new.map_or("", |new| meta::field(new, "name"))
            } else {
                &target.name
            },
            ..Attributes::default()
        };
        let mut check = WriteCheck {
            admission: self,
            request,
            attrs,
            old,
            preconditions: AuthPreconditions::default(),
        };
        Box::pin(check.run(new, create_on_update)).await?;
        check.preconditions.add_compares(txn);
        Ok(())
    }
}

impl WriteCheck<'_> {
    async fn run(&mut self, new: Option<&Value>, create_on_update: bool) -> Result<(), Status> {
        let user = &*self.request.auth.user;
        if create_on_update {
            self.preconditions = self
                .admission
                .authorizer
                .authorize_or_reject(
                    user,
                    &Attributes {
                        verb: "create",
                        subresource: "",
                        ..self.attrs
                    },
                )
                .await?;
        }
        let node = user
            .node()
            .filter(|_| self.admission.is_enabled(AdmissionPlugin::NodeRestriction));
        if let Some(node) = node {
            self.restrict_node(node, new).await?;
        }
        let Some(new) = new else { return Ok(()) };
        if self.attrs.resource == "certificatesigningrequests"
            && self.attrs.group == CERTIFICATES
            && self.old.is_none()
        {
            return self.check_subject(node, new);
        }
        if user.is_in_group(MASTERS_GROUP)
            || self.old.is_some_and(|old| {
                holdfast_machinery::auth::escalation::is_only_mutating_gc_fields(old, new)
            })
        {
            return Ok(());
        }
        match (self.attrs.group, self.attrs.resource) {
            (rbac::GROUP, "roles" | "clusterroles") => self.check_role(new).await,
            (rbac::GROUP, "rolebindings" | "clusterrolebindings") => self.check_binding(new).await,
            (CERTIFICATES, _) => self.check_signer(new).await,
            _ => Ok(()),
        }
    }

    fn forbidden(&self, message: &str) -> Status {
        Status::forbidden(self.attrs.status_details(), message)
    }

    /// Returns whether the user may also make another request.
    async fn is_allowed(&mut self, attrs: Attributes<'_>) -> bool {
        let decision = self
            .admission
            .authorizer
            .authorize(&self.request.auth.user, &attrs)
            .await;
        decision
            .preconditions
            .inspect(|preconditions| self.preconditions.add(preconditions))
            .is_some()
    }
}

fn is_pod(resource: &ApiResource) -> bool {
    meta::has_group_kind(resource, "", "Pod")
}

fn is_pvc(resource: &ApiResource) -> bool {
    meta::has_group_kind(resource, "", "PersistentVolumeClaim")
}

fn forbidden(resource: &ApiResource, object: &Value, message: &str) -> Status {
    Status::forbidden(
        meta::object_ref(resource, meta::field(object, "name")),
        message,
    )
}
