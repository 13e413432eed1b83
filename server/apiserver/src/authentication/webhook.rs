//! Authentication of bearer tokens by a TokenReview webhook.

use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::json::json;
use serde::Deserialize as _;

use super::preconditions::AuthPreconditions;
use super::{AuthenticatedToken, Authenticator, REQUEST_TIMEOUT, audiences};
use crate::webhook::Webhook;

impl Authenticator {
    pub(crate) async fn authenticate_by_webhook(
        &self,
        webhook: &Webhook,
        token: &str,
        target_audiences: &[String],
    ) -> Result<AuthenticatedToken, String> {
        let spec = json!({ "token": token, "audiences": target_audiences });
        let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec });
        let response = webhook
            .call_with_seat(&self.storage, REQUEST_TIMEOUT, &review)
            .await?;
        let status = &response["status"];
        let user = UserInfo::deserialize(&status["user"]).unwrap_or_default();
        if status["authenticated"] != true || user.name.is_empty() {
            return Err(status["error"].as_str().unwrap_or_default().to_owned());
        }
        let mut authenticated = self.authenticated(user, AuthPreconditions::default());
        if status["audiences"][0].is_string() {
            authenticated.audiences = audiences(&status["audiences"]);
        }
        Ok(authenticated)
    }
}
