//! Reviews: a client asks "who am I?" or "may I do this?" by creating an object that is not stored.

use http::StatusCode;

use machinery::status::Status;
use serde_json::{Value, json};

use crate::resource::Api;
use crate::resource::reply::Reply;
use crate::resource::request::Request;
use crate::resource::who::User;

/// Whether the object to create is a review.
pub(crate) fn is_review(request: &Request) -> bool {
    matches!(
        request.kind.group.as_str(),
        "authentication.k8s.io" | "authorization.k8s.io"
    )
}

impl Api {
    /// Answers a review.
    pub(crate) fn review(&self, request: &Request) -> Result<Reply, Status> {
        let mut warnings = Vec::new();
        let mut review = request.object(&mut warnings)?;
        let user = &request.user;
        let spec = &review["spec"];
        let status = match request.kind.kind.as_str() {
            "SelfSubjectReview" => json!({
                "userInfo": { "username": user.name, "groups": user.groups },
            }),
            "SelfSubjectAccessReview" => may(user.may_all()),
            "SubjectAccessReview" | "LocalSubjectAccessReview" => {
                let groups = spec["groups"].as_array().into_iter().flatten();
                let groups = groups.filter_map(|group| group.as_str().map(str::to_owned));
                let about = User {
                    name: spec["user"].as_str().unwrap_or_default().to_owned(),
                    groups: groups.collect(),
                };
                may(about.may_all())
            }
            "SelfSubjectRulesReview" => json!({
                "incomplete": false,
                "resourceRules": [{ "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"] }],
                "nonResourceRules": [{ "verbs": ["*"], "nonResourceURLs": ["*"] }],
            }),
            // There are no tokens yet.
            _ => json!({ "authenticated": false, "user": {} }),
        };
        review["status"] = status;
        let mut reply = Reply::value(StatusCode::CREATED, &review);
        reply.warnings = warnings;
        Ok(reply)
    }
}

fn may(is_allowed: bool) -> Value {
    if is_allowed {
        json!({ "allowed": true })
    } else {
        json!({ "allowed": false, "reason": "for now, only the holder of admin.kubeconfig may do anything" })
    }
}
