//! Reviews: resources that query authentication or authorization when they are created, and are never stored.

use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use http::StatusCode;
use serde::Deserialize as _;

use super::Registry;
use super::authorization::subjectaccessreview::validate_access_review;
use crate::request::Request;
use crate::response::RestResponse;

/// Returns whether a request is for a review resource.
pub(crate) fn is_review(request: &Request) -> bool {
    matches!(
        request.resource.group.as_str(),
        "authentication.k8s.io" | "authorization.k8s.io"
    )
}

pub(crate) fn string_field<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

impl Registry {
    /// Handles the creation of a review.
    pub(crate) async fn review(&self, request: &Request) -> Result<RestResponse, Status> {
        let mut warnings = Vec::new();
        let mut review = request.decode_body(&mut warnings)?;
        let (user, spec) = (&*request.auth.user, &review["spec"]);
        if request.resource.kind != "SelfSubjectReview" {
            request.auth.revalidate(&self.storage).await?;
        }
        review["status"] = match request.resource.kind.as_str() {
            "SelfSubjectReview" => json!({ "userInfo": Value::from_serialize(user) }),
            "TokenReview" => self.review_token(spec).await?,
            "SelfSubjectRulesReview" => {
                self.review_rules(user, string_field(spec, "namespace"))
                    .await?
            }
            "SelfSubjectAccessReview" => {
                validate_access_review(request, &review, user)?;
                self.review_access(user, spec).await
            }
            _ => {
                let mut other = UserInfo::deserialize(spec).unwrap_or_default();
                string_field(spec, "user").clone_into(&mut other.name);
                validate_access_review(request, &review, &other)?;
                self.review_access(&other, spec).await
            }
        };
        let mut response = RestResponse::value(StatusCode::CREATED, &review);
        response.warnings = warnings;
        Ok(response)
    }
}
