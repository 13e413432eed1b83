//! The permissions that a write needs in addition to its verb. They depend on the object, so they are checked after all
//! mutations.

use holdfast_machinery::admission::GROUP;
use holdfast_machinery::auth::{Attributes, MASTERS_GROUP, rbac};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;

use super::Admission;
use super::plugin::certificates::CERTIFICATES;
use crate::authentication::preconditions::AuthPreconditions;
use crate::meta;
use crate::options::AdmissionPlugin;
use crate::request::Request;
use crate::storage::Txn;

/// The permission checks of one write.
pub(super) struct WriteCheck<'a> {
    pub(super) admission: &'a Admission,
    pub(super) request: &'a Request,
    pub(super) attrs: Attributes<'a>,
    pub(super) old: Option<&'a Value>,
    /// The preconditions of the permissions that were used.
    pub(super) preconditions: AuthPreconditions,
}

impl Admission {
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
            && ![rbac::GROUP, CERTIFICATES, GROUP].contains(&&*resource.group)
        {
            return Ok(());
        }
        let attrs = Attributes {
            name: if target.name.is_empty() {
                new.map_or("", |new| meta::field(new, "name"))
            } else {
                &target.name
            },
            ..request.attributes(request.verb)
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
            (GROUP, _) => self.check_params(new).await,
            _ => Ok(()),
        }
    }

    pub(super) fn forbidden(&self, message: &str) -> Status {
        Status::forbidden(self.attrs.status_details(), message)
    }

    /// Returns whether the user may also make another request.
    pub(super) async fn is_allowed(&mut self, attrs: Attributes<'_>) -> bool {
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
