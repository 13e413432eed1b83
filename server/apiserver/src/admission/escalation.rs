//! Escalation prevention: users can grant only the permissions that they have, and a policy can read only the
//! parameters that its author can read.

use holdfast_machinery::admission::GROUP;
use holdfast_machinery::admission::policy::find_param_kind;
use holdfast_machinery::auth::rbac::PolicyRule;
use holdfast_machinery::auth::{Attributes, escalation, rbac};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Reason, Status};

use super::WriteCheck;
use crate::meta;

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

    /// Checks that the user may read the parameters of a policy or a binding, which its messages can reveal.
    pub(crate) async fn check_params(&mut self, new: &Value) -> Result<(), Status> {
        let (spec, resource) = (&new["spec"], &self.request.resource);
        let field = if resource.kind.ends_with("Binding") {
            "paramRef"
        } else {
            "paramKind"
        };
        let is_unchanged = |old: &Value| {
            [field, "policyName"]
                .iter()
                .all(|name| old["spec"][name] == spec[name])
        };
        if spec[field].is_null() || self.old.is_some_and(is_unchanged) {
            return Ok(());
        }
        let storage = &self.admission.storage;
        let resource_set = self.admission.resource_sets.latest(storage).await?;
        let policy;
        let (param_kind, namespace, name) = if field == "paramKind" {
            (&spec[field], "*", "*")
        } else {
            let plural = resource.plural.replace("policybindings", "policies");
            policy = storage
                .get_builtin(
                    &storage.snapshot(),
                    (GROUP, &plural),
                    "",
                    spec["policyName"].text(),
                )?
                .1;
            (
                &policy["spec"]["paramKind"],
                spec[field]["namespace"].text(),
                spec[field]["name"].text(),
            )
        };
        // If the kind is unknown, the user needs the permission for all that it may turn out to be.
        let api_version = param_kind["apiVersion"].as_str().unwrap_or("*/*");
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let params = find_param_kind(&resource_set.scheme, param_kind);
        let attrs = Attributes {
            verb: if name.is_empty() { "list" } else { "get" },
            group,
            version,
            resource: params.map_or("*", |params| &params.plural),
            namespace,
            name,
            ..Attributes::default()
        };
        if self.is_allowed(attrs).await {
            return Ok(());
        }
        let detail = format!(
            "user {:?} must have {:?} permission on the referenced parameters (group={group}, resource={})",
            self.request.auth.user.name, attrs.verb, attrs.resource
        );
        let error = FieldError::new(format!("spec.{field}"), ErrorType::Forbidden, detail);
        Err(meta::invalid(resource, self.attrs.name, &[error]))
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
