//! TokenReview.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use serde::Deserialize as _;

use crate::registry::Registry;
use crate::registry::review::string_field;

impl Registry {
    pub(crate) async fn review_token(&self, spec: &Value) -> Result<Value, Status> {
        let token = string_field(spec, "token");
        if token.is_empty() {
            return Err(Status::bad_request(
                "token is required for TokenReview in authentication",
            ));
        }
        let requested: Vec<String> = Vec::deserialize(&spec["audiences"]).unwrap_or_default();
        let target_audiences = if requested.is_empty() {
            &self.auth_options.audiences
        } else {
            &requested
        };
        Ok(
            match self
                .authenticator
                .authenticate_token(token, target_audiences)
                .await
            {
                Ok(authenticated) => {
                    let audiences: Vec<_> = target_audiences
                        .iter()
                        .filter(|item| authenticated.audiences.contains(item))
                        .collect();
                    json!({ "authenticated": true, "user": Value::from_serialize(&*authenticated.user), "audiences": audiences })
                }
                Err(message) if message.is_empty() => {
                    json!({ "user": {}, "error": "invalid bearer token" })
                }
                Err(message) => {
                    json!({ "user": {}, "error": format!("[invalid bearer token, {message}]") })
                }
            },
        )
    }
}
