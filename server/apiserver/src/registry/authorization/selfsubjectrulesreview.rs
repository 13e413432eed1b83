//! SelfSubjectRulesReview.

use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::options::AuthorizationMode;
use crate::registry::Registry;

impl Registry {
    pub(crate) async fn review_rules(
        &self,
        user: &UserInfo,
        namespace: &str,
    ) -> Result<Value, Status> {
        if namespace.is_empty() {
            return Err(Status::bad_request("no namespace on request"));
        }
        self.authorizer.rbac.catch_up(&self.storage).await?;
        let (mut rules, mut errors, mut is_incomplete) = (Vec::new(), Vec::new(), false);
        for mode in &self.auth_options.modes {
            match mode {
                AuthorizationMode::AlwaysAllow => {
                    rules.extend(holdfast_machinery::auth::escalation::full_authority())
                }
                AuthorizationMode::Rbac => {
                    let rbac = self.authorizer.rbac.read();
                    let mut grants = rbac.bindings_for(user, namespace);
                    // Many bindings may refer to the same large role.
                    let mut seen = std::collections::HashSet::new();
                    grants.retain(|(_, role)| seen.insert(role.source.key.clone()));
                    rules.extend(
                        grants
                            .iter()
                            .flat_map(|(_, role)| role.rules.iter().cloned()),
                    );
                    errors.extend(
                        Some(rbac.missing_roles_message(user, namespace))
                            .filter(|missing_roles| !missing_roles.is_empty()),
                    );
                }
                AuthorizationMode::Node if user.node().is_none() => {}
                AuthorizationMode::Node | AuthorizationMode::Webhook => {
                    let authorizer = if *mode == AuthorizationMode::Node {
                        "node"
                    } else {
                        "webhook"
                    };
                    errors.push(format!(
                        "{authorizer} authorizer does not support user rule resolution"
                    ));
                    is_incomplete = true;
                }
                AuthorizationMode::AlwaysDeny => {}
            }
        }
        let (resource_rules, non_resource_rules): (Vec<_>, Vec<_>) =
            rules.into_iter().partition(|rule| rule.paths.is_empty());
        let mut status = json!({ "resourceRules": Value::from_serialize(&resource_rules), "nonResourceRules": Value::from_serialize(&non_resource_rules), "incomplete": is_incomplete });
        if !errors.is_empty() {
            status["evaluationError"] = errors.join(", ").into();
        }
        Ok(status)
    }
}
