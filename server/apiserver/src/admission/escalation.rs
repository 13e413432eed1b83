//! RBAC escalation prevention: users can grant only the permissions that they have.

use holdfast_machinery::auth::rbac::PolicyRule;
use holdfast_machinery::auth::{Attributes, escalation, rbac};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{ObjectRef, Reason, Status};

use super::WriteCheck;

impl WriteCheck<'_> {
    pub(crate) async fn check_role(&mut self, new: &Value) -> Result<(), Status> {
        let name = &self.request.target.name;
        if self
            .is_allowed(Attributes {
                verb: "escalate",
                version: "*",
                name,
                ..self.attrs
            })
            .await
        {
            return Ok(());
        }
        self.check_covered(&PolicyRule::from_role(new))
            .map_err(|message| self.forbidden(&message))?;
        // An aggregated role can collect the rules of any other role.
        let is_aggregated =
            |role: &Value| role["aggregationRule"]["clusterRoleSelectors"].is_array();
        if (is_aggregated(new) || self.old.is_some_and(is_aggregated))
            && self.check_covered(&escalation::full_authority()).is_err()
        {
            return Err(
                self.forbidden("must have cluster-admin privileges to use the aggregationRule")
            );
        }
        Ok(())
    }

    pub(crate) async fn check_binding(&mut self, new: &Value) -> Result<(), Status> {
        let name = new["roleRef"]["name"].as_str().unwrap_or_default();
        let resource = match new["roleRef"]["kind"].as_str().unwrap_or_default() {
            "Role" => "roles",
            "ClusterRole" => "clusterroles",
            other => {
                return Err(Status::new(
                    Reason::Unknown,
                    format!("unsupported role reference kind: {other:?}"),
                ));
            }
        };
        if self
            .is_allowed(Attributes {
                verb: "bind",
                version: "*",
                resource,
                name,
                ..self.attrs
            })
            .await
        {
            return Ok(());
        }
        let key = rbac::role_key(new, self.attrs.namespace);
        let role = self.admission.authorizer.rbac.read().role(&key).cloned();
        let Some(role) = role else {
            return Err(Status::not_found(ObjectRef {
                name: name.to_owned(),
                ..self.attrs.status_details()
            }));
        };
        self.preconditions.require_unmodified(&role.source);
        self.check_covered(&role.rules)
            .map_err(|message| self.forbidden(&message))
    }

    /// Checks that the user has all permissions that the rules grant.
    fn check_covered(&mut self, requested_rules: &[PolicyRule]) -> Result<(), String> {
        let user = &self.request.auth.user;
        let grants = self
            .admission
            .authorizer
            .rbac
            .read()
            .bindings_for(user, self.attrs.namespace);
        let existing: Vec<&PolicyRule> = grants.iter().flat_map(|(_, role)| &role.rules).collect();
        escalation::confirm_no_escalation(user, &existing, requested_rules)?;
        for (binding, role) in &grants {
            self.preconditions.require_unmodified(&binding.source);
            self.preconditions.require_unmodified(&role.source);
        }
        Ok(())
    }
}
