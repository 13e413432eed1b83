//! The `serviceaccounts/token` subresource, which issues tokens. They are never stored.

use holdfast_machinery::admission::noderestriction::uid_mismatch_message;
use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use http::StatusCode;
use serde::Deserialize as _;

use crate::registry::Registry;
use crate::request::Request;
use crate::response::RestResponse;
use crate::storage::{Snapshot, Txn};
use crate::{error, meta};

const TOKEN_REQUEST: (&str, &str, &str) = ("authentication.k8s.io", "v1", "TokenRequest");

/// The default, minimum and maximum lifetime of a token, in seconds.
const DEFAULT_EXPIRATION: i64 = 3600;
const MIN_EXPIRATION: i64 = 600;
const MAX_EXPIRATION: i64 = 1 << 32;

/// A token review compares each audience of the token with each of its own.
const MAX_AUDIENCES: usize = 64;

/// Kubelets request exactly this lifetime. Such a token is extended to a year, for legacy clients that never reload it.
const PROJECTED_TOKEN_EXPIRATION: i64 = 3607;
const EXTENDED_EXPIRATION: i64 = 365 * 24 * 3600;

fn token_request_ref(name: &str) -> ObjectRef {
    ObjectRef {
        group: TOKEN_REQUEST.0.to_owned(),
        kind: TOKEN_REQUEST.2.to_owned(),
        name: name.to_owned(),
    }
}

/// Returns the reference to an object that a token contains.
fn claim_reference(object: &Value) -> Value {
    json!({ "name": meta::field(object, "name"), "uid": meta::field(object, "uid") })
}

impl Registry {
    /// Handles a `TokenRequest`.
    pub(crate) async fn create_token(&self, request: &Request) -> Result<RestResponse, Status> {
        let (namespace, name) = (&request.target.namespace, &request.target.name);
        let options = &self.auth_options;
        let (kind, mut token_request) = (
            ApiResource::token_request(),
            request.decode_body_as(TOKEN_REQUEST)?,
        );
        if token_request["spec"]["expirationSeconds"].is_null() {
            token_request["spec"]["expirationSeconds"] = json!(DEFAULT_EXPIRATION);
        }
        for (field, value) in [("namespace", namespace), ("name", name)] {
            if meta::field(&token_request, field).is_empty() {
                token_request["metadata"][field] = json!(value);
            }
        }
        request.auth.revalidate(&self.storage).await?;
        let mut token_request = self
            .admission
            .admit_subresource(request, kind, token_request, request.is_dry_run())
            .await?;
        let snapshot = self.storage.snapshot();
        let account = self.get_existing(&snapshot, "serviceaccounts", namespace, name)?;
        let mut seconds = token_request["spec"]["expirationSeconds"]
            .as_i64()
            .unwrap_or(DEFAULT_EXPIRATION);
        validate_token_request(&token_request, &account, seconds)?;
        self.admission
            .authorize_write(request, None, Some(&token_request), &mut Txn::default())
            .await?;

        let mut private_claims = self.binding_claims(
            &snapshot,
            &token_request["spec"]["boundObjectRef"],
            &account,
        )?;
        (
            private_claims["namespace"],
            private_claims["serviceaccount"],
        ) = (json!(namespace), claim_reference(&account));
        let mut audiences: Vec<String> =
            Vec::deserialize(&token_request["spec"]["audiences"]).unwrap_or_default();
        if audiences.len() > MAX_AUDIENCES {
            return Err(Status::bad_request(format!(
                "spec.audiences must have at most {MAX_AUDIENCES} items"
            )));
        }
        if audiences.is_empty() {
            audiences.clone_from(&options.audiences);
        }
        let mut warnings = Vec::new();
        if let Some(max_seconds) = options
            .max_token_expiration
            .filter(|max_seconds| seconds > *max_seconds)
        {
            warnings.push(format!(
                "requested expiration of {seconds} seconds shortened to {max_seconds} seconds"
            ));
            seconds = max_seconds;
        }
        let now = request.now();
        let mut expires_at = now + seconds;
        let is_for_api_audiences = audiences
            .iter()
            .all(|item| options.audiences.contains(item));
        if options.extend_token_expiration
            && seconds == PROJECTED_TOKEN_EXPIRATION
            && private_claims["pod"].is_object()
            && is_for_api_audiences
        {
            (private_claims["warnafter"], expires_at) = (
                json!(expires_at),
                now + options
                    .max_token_expiration
                    .unwrap_or(EXTENDED_EXPIRATION)
                    .min(EXTENDED_EXPIRATION),
            );
        }
        let claims = json!({
            "iss": options.issuers.first(), "sub": UserInfo::for_service_account(namespace, name).name, "aud": audiences,
            "iat": now, "nbf": now, "exp": expires_at, "jti": uuid::Uuid::new_v4().to_string(), "kubernetes.io": private_claims,
        });
        let token = self
            .authenticator
            .service_account_keys()?
            .sign(&claims)
            .ok_or_else(error::no_signing_key)?;

        token_request["metadata"] = claim_reference(&account);
        token_request["metadata"]["namespace"] = json!(namespace);
        token_request["metadata"]["creationTimestamp"] = meta::timestamp(now).into();
        (
            token_request["spec"]["audiences"],
            token_request["spec"]["expirationSeconds"],
        ) = (json!(audiences), json!(seconds));
        token_request["status"] =
            json!({ "token": token, "expirationTimestamp": meta::timestamp(now + seconds) });
        let mut response = RestResponse::value(StatusCode::CREATED, &token_request);
        response.warnings = warnings;
        Ok(response)
    }

    fn get_existing(
        &self,
        snapshot: &Snapshot,
        plural: &str,
        namespace: &str,
        name: &str,
    ) -> Result<Value, Status> {
        let (_, object) = self
            .storage
            .get_builtin(snapshot, ("", plural), namespace, name)?;
        match object {
            Value::Null => Err(Status::not_found(meta::object_ref(
                meta::builtin("", "v1", plural),
                name,
            ))),
            object => Ok(object),
        }
    }

    /// Returns the claims that bind a token to an object.
    fn binding_claims(
        &self,
        snapshot: &Snapshot,
        bound: &Value,
        account: &Value,
    ) -> Result<Value, Status> {
        let text = |name: &str| bound[name].as_str().unwrap_or_default();
        let (group, version) = text("apiVersion")
            .split_once('/')
            .unwrap_or(("", text("apiVersion")));
        let claim = match (group, text("kind")) {
            _ if bound.is_null() => return Ok(json!({})),
            ("", kind @ ("Pod" | "Secret" | "Node")) => kind.to_lowercase(),
            (_, kind) => {
                return Err(Status::bad_request(format!(
                    "cannot bind token to object of type {group}/{version}, Kind={kind}"
                )));
            }
        };
        let object = self.get_existing(
            snapshot,
            &format!("{claim}s"),
            meta::field(account, "namespace"),
            text("name"),
        )?;
        let mut claims = json!({ (&claim): claim_reference(&object) });
        if claim == "pod" {
            let name = meta::field(account, "name");
            if object["spec"]["serviceAccountName"] != name {
                let message = format!(
                    "cannot bind token for serviceaccount {name:?} to pod running with different serviceaccount name."
                );
                return Err(Status::bad_request(message));
            }
            if let Some(node) = object["spec"]["nodeName"].as_str() {
                claims["node"] = claim_reference(
                    &self
                        .storage
                        .get_builtin(snapshot, ("", "nodes"), "", node)?
                        .1,
                );
                claims["node"]["name"] = node.into();
            }
        }
        if !["", meta::field(&object, "uid")].contains(&text("uid")) {
            let object_ref = ObjectRef {
                kind: text("kind").to_owned(),
                name: text("name").to_owned(),
                ..ObjectRef::default()
            };
            return Err(Status::conflict(
                object_ref,
                &uid_mismatch_message(text("uid")),
            ));
        }
        Ok(claims)
    }
}

fn validate_token_request(
    token_request: &Value,
    account: &Value,
    seconds: i64,
) -> Result<(), Status> {
    let name = meta::field(account, "name");
    let other = |field| {
        Some(meta::field(token_request, field))
            .filter(|sent| !["", meta::field(account, field)].contains(sent))
    };
    for field in ["name", "namespace"] {
        if let Some(sent) = other(field) {
            let message = format!("must match the service account {field} if specified");
            return Err(Status::invalid(
                token_request_ref(name),
                &[
                    FieldError::new(format!("metadata.{field}"), ErrorType::Invalid, message)
                        .with_value(sent),
                ],
            ));
        }
    }
    if let Some(sent) = other("uid") {
        let uid = meta::field(account, "uid");
        let message = format!(
            "the UID in the token request ({sent}) does not match the UID of the service account ({uid})"
        );
        return Err(Status::conflict(token_request_ref(name), &message));
    }
    let attestations = &token_request["spec"]["attestations"];
    if attestations
        .as_object()
        .is_some_and(|attestations| !attestations.is_empty())
    {
        let detail = "attestations may only be specified with a webhook bound object reference";
        let error = FieldError::new("spec.attestations", ErrorType::Invalid, detail);
        return Err(Status::invalid(
            token_request_ref(""),
            &[error.with_value(attestations.clone())],
        ));
    }
    let message = match seconds {
        ..MIN_EXPIRATION => "may not specify a duration less than 10 minutes",
        MIN_EXPIRATION..=MAX_EXPIRATION => return Ok(()),
        _ => "may not specify a duration larger than 2^32 seconds",
    };
    Err(Status::invalid(
        token_request_ref(""),
        &[
            FieldError::new("spec.expirationSeconds", ErrorType::Invalid, message)
                .with_value(seconds),
        ],
    ))
}
