//! OpenID Connect discovery for the service account issuer.

use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_net::body::Body;
use http::header::CACHE_CONTROL;
use http::{HeaderValue, Response, StatusCode};

use super::Handler;
use crate::response;

/// The path of the JSON Web Key Set.
pub(crate) const JWKS_PATH: &str = "/openid/v1/jwks";

impl Handler {
    /// Returns the JSON Web Key Set, or the discovery document that points to it.
    pub(crate) fn openid(&self, is_jwks: bool) -> Result<Response<Body>, Status> {
        let options = &self.auth_options;
        let keys: Vec<Value> = self
            .authenticator
            .service_account_keys()?
            .public
            .iter()
            .filter_map(|key| serde_json::from_value(key.to_jwk()).ok())
            .collect();
        let issuer = options.issuers.first().map_or("", String::as_str);
        let (media_type, document) = if is_jwks {
            ("application/jwk-set+json", json!({ "keys": keys }))
        } else {
            let algorithms: std::collections::BTreeSet<_> =
                keys.iter().map(|key| key["alg"].as_str()).collect();
            let url = match options.jwks_uri.as_str() {
                "" => format!("{}{JWKS_PATH}", issuer.trim_end_matches('/')),
                url => url.to_owned(),
            };
            let document = json!({
                "issuer": issuer, "jwks_uri": url, "response_types_supported": ["id_token"],
                "subject_types_supported": ["public"], "id_token_signing_alg_values_supported": algorithms,
            });
            ("application/json", document)
        };
        let mut response = response::bytes_response(
            StatusCode::OK,
            HeaderValue::from_static(media_type),
            Bytes::from(document.to_string()),
        );
        response.headers_mut().insert(
            CACHE_CONTROL,
            HeaderValue::from_static("public, max-age=3600"),
        );
        Ok(response)
    }
}
