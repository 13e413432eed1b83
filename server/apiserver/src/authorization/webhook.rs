//! Authorization by a SubjectAccessReview webhook.

use std::time::Duration;

use holdfast_machinery::auth::{Attributes, UserInfo};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::selector::fields;

use super::{Authorizer, Decision};
use crate::authentication::preconditions::AuthPreconditions;

/// The timeout of a webhook call.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(10);

impl Authorizer {
    /// Calls the webhook. Its decisions are not cached, because a permission may be revoked at any time.
    pub(crate) async fn authorize_by_webhook(
        &self,
        user: &UserInfo,
        attrs: &Attributes<'_>,
    ) -> Decision {
        let Some(webhook) = &self.webhook else {
            return Decision::default();
        };
        let mut spec = json!({ "user": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra });
        match attrs.path {
            Some(path) => {
                spec["nonResourceAttributes"] = json!({ "path": path, "verb": attrs.verb })
            }
            None => spec["resourceAttributes"] = resource_attributes(attrs),
        }
        let review = json!({ "apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec });
        let status = match webhook
            .call_with_seat(&self.storage, WEBHOOK_TIMEOUT, &review)
            .await
        {
            Ok(mut response) => response
                .get_mut("status")
                .map(Value::take)
                .unwrap_or_default(),
            Err(error) => {
                return Decision {
                    error: Some(error),
                    ..Decision::default()
                };
            }
        };
        let is_denied = status["denied"] == true;
        Decision {
            preconditions: (status["allowed"] == true && !is_denied)
                .then(AuthPreconditions::default),
            is_denied,
            ..Decision::no_opinion(status["reason"].as_str().unwrap_or_default())
        }
    }
}

fn resource_attributes(attrs: &Attributes<'_>) -> Value {
    let mut attributes = json!({
        "verb": attrs.verb, "group": attrs.group, "version": attrs.version, "resource": attrs.resource,
        "subresource": attrs.subresource, "namespace": attrs.namespace, "name": attrs.name,
    });
    let term = |(key, is_equal, value)| json!({ "key": key, "operator": if is_equal { "In" } else { "NotIn" }, "values": [value] });
    let terms: Vec<Value> = fields::terms(attrs.field_selector).map(term).collect();
    if !terms.is_empty() {
        attributes["fieldSelector"] = json!({ "requirements": terms });
    }
    attributes
}
