//! Gives tokens to service accounts (`serviceaccounts/token`), and tells others how to check them. No token is stored.

use bytes::Bytes;
use holdfast_machinery::admission::noderestriction::other_uid;
use holdfast_machinery::auth::User;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{About, Fault, FieldError, Status};
use holdfast_net::body::Body;
use holdfast_state::View;
use http::header::CACHE_CONTROL;
use http::{HeaderValue, Response, StatusCode};
use serde::Deserialize as _;

use crate::resource::objects::Change;
use crate::resource::reply::{self, Reply};
use crate::resource::request::Request;
use crate::resource::{Api, error, meta};

const REQUEST: (&str, &str, &str) = ("authentication.k8s.io", "v1", "TokenRequest");

/// How long a token lives if the client does not say, at least and at most, in seconds.
const USUAL: i64 = 3600;
const SHORTEST: i64 = 600;
const LONGEST: i64 = 1 << 32;

/// Kubelets ask for exactly this life. Such a token lasts a year, for old programs that never read it again.
const OF_KUBELETS: i64 = 3607;
const YEAR: i64 = 365 * 24 * 3600;

/// Where the public keys are.
pub(crate) const KEYS_PATH: &str = "/openid/v1/jwks";

fn about(name: &str) -> About {
    About {
        group: REQUEST.0.to_owned(),
        kind: REQUEST.2.to_owned(),
        name: name.to_owned(),
    }
}

/// An object as a token names it.
fn named(object: &Value) -> Value {
    json!({ "name": meta::text(object, "name"), "uid": meta::text(object, "uid") })
}

impl Api {
    /// Answers a `TokenRequest`.
    pub(crate) async fn give_token(&self, request: &Request) -> Result<Reply, Status> {
        let (namespace, name) = (&request.target.namespace, &request.target.name);
        let settings = &self.access.settings;
        let mut asked = request.other(REQUEST)?;
        self.confirm(&request.pass).await?;
        let view = self.registry.reader().view();
        let account = self.existing(&view, "serviceaccounts", namespace, name)?;
        let mut seconds = asked["spec"]["expirationSeconds"].as_i64().unwrap_or(USUAL);
        check(&asked, &account, seconds)?;
        self.check_write(request, None, Some(&asked), &mut Change::default())
            .await?;

        let mut inner = self.bound_to(&view, &asked["spec"]["boundObjectRef"], &account)?;
        (inner["namespace"], inner["serviceaccount"]) = (json!(namespace), named(&account));
        let mut audiences: Vec<String> =
            Vec::deserialize(&asked["spec"]["audiences"]).unwrap_or_default();
        if audiences.is_empty() {
            audiences.clone_from(&settings.audiences);
        }
        let mut warnings = Vec::new();
        if let Some(longest) = settings.longest_token.filter(|longest| seconds > *longest) {
            warnings.push(format!(
                "requested expiration of {seconds} seconds shortened to {longest} seconds"
            ));
            seconds = longest;
        }
        let now = request.wish.now;
        let mut ends = now + seconds;
        let is_for_us = audiences.iter().all(|one| settings.audiences.contains(one));
        if settings.extends_tokens
            && seconds == OF_KUBELETS
            && inner["pod"].is_object()
            && is_for_us
        {
            (inner["warnafter"], ends) = (
                json!(ends),
                now + settings.longest_token.unwrap_or(YEAR).min(YEAR),
            );
        }
        let claims = json!({
            "iss": settings.issuers.first(), "sub": User::of_account(namespace, name).name, "aud": audiences,
            "iat": now, "nbf": now, "exp": ends, "jti": uuid::Uuid::new_v4().to_string(), "kubernetes.io": inner,
        });
        let token = self
            .account_keys()?
            .sign(&claims)
            .ok_or_else(error::no_key)?;

        asked["metadata"] = named(&account);
        asked["metadata"]["namespace"] = json!(namespace);
        asked["metadata"]["creationTimestamp"] = meta::timestamp(now).into();
        (
            asked["spec"]["audiences"],
            asked["spec"]["expirationSeconds"],
        ) = (json!(audiences), json!(seconds));
        asked["status"] =
            json!({ "token": token, "expirationTimestamp": meta::timestamp(now + seconds) });
        let mut reply = Reply::value(StatusCode::CREATED, &asked);
        reply.warnings = warnings;
        Ok(reply)
    }

    fn existing(
        &self,
        view: &View,
        plural: &str,
        namespace: &str,
        name: &str,
    ) -> Result<Value, Status> {
        let (_, object) = self.find(view, ("", plural), namespace, name)?;
        match object {
            Value::Null => Err(Status::not_found(meta::about(
                self.kind("", "v1", plural),
                name,
            ))),
            object => Ok(object),
        }
    }

    /// The claims that name the object with which a token ends.
    fn bound_to(&self, view: &View, bound: &Value, account: &Value) -> Result<Value, Status> {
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
        let object = self.existing(
            view,
            &format!("{claim}s"),
            meta::text(account, "namespace"),
            text("name"),
        )?;
        let mut claims = json!({ (&claim): named(&object) });
        if claim == "pod" {
            let name = meta::text(account, "name");
            if object["spec"]["serviceAccountName"] != name {
                let why = format!(
                    "cannot bind token for serviceaccount {name:?} to pod running with different serviceaccount name."
                );
                return Err(Status::bad_request(why));
            }
            if let Some(node) = object["spec"]["nodeName"].as_str() {
                claims["node"] = named(&self.find(view, ("", "nodes"), "", node)?.1);
                claims["node"]["name"] = node.into();
            }
        }
        if !["", meta::text(&object, "uid")].contains(&text("uid")) {
            let about = About {
                kind: text("kind").to_owned(),
                name: text("name").to_owned(),
                ..About::default()
            };
            return Err(Status::conflict(about, &other_uid(text("uid"))));
        }
        Ok(claims)
    }

    /// The public keys, or the document of OpenID Connect that leads to them.
    pub(crate) fn openid(&self, wants_keys: bool) -> Result<Response<Body>, Status> {
        let settings = &self.access.settings;
        let keys: Vec<Value> = self
            .account_keys()?
            .public
            .iter()
            .filter_map(|key| serde_json::from_value(key.in_set()).ok())
            .collect();
        let issuer = settings.issuers.first().map_or("", String::as_str);
        let (media, document) = if wants_keys {
            ("application/jwk-set+json", json!({ "keys": keys }))
        } else {
            let methods: std::collections::BTreeSet<_> =
                keys.iter().map(|key| key["alg"].as_str()).collect();
            let url = match settings.keys_url.as_str() {
                "" => format!("{}{KEYS_PATH}", issuer.trim_end_matches('/')),
                url => url.to_owned(),
            };
            let document = json!({
                "issuer": issuer, "jwks_uri": url, "response_types_supported": ["id_token"],
                "subject_types_supported": ["public"], "id_token_signing_alg_values_supported": methods,
            });
            ("application/json", document)
        };
        let mut response = reply::whole(
            StatusCode::OK,
            HeaderValue::from_static(media),
            Bytes::from(document.to_string()),
        );
        response.headers_mut().insert(
            CACHE_CONTROL,
            HeaderValue::from_static("public, max-age=3600"),
        );
        Ok(response)
    }
}

fn check(asked: &Value, account: &Value, seconds: i64) -> Result<(), Status> {
    let name = meta::text(account, "name");
    let other = |field| {
        Some(meta::text(asked, field))
            .filter(|said| !["", meta::text(account, field)].contains(said))
    };
    for field in ["name", "namespace"] {
        if let Some(said) = other(field) {
            let why = format!("must match the service account {field} if specified");
            return Err(Status::invalid(
                about(name),
                &[FieldError::new(format!("metadata.{field}"), Fault::Invalid, why).of(said)],
            ));
        }
    }
    if let Some(said) = other("uid") {
        let uid = meta::text(account, "uid");
        let why = format!(
            "the UID in the token request ({said}) does not match the UID of the service account ({uid})"
        );
        return Err(Status::conflict(about(name), &why));
    }
    let why = match seconds {
        ..SHORTEST => "may not specify a duration less than 10 minutes",
        SHORTEST..=LONGEST => return Ok(()),
        _ => "may not specify a duration larger than 2^32 seconds",
    };
    Err(Status::invalid(
        about(""),
        &[FieldError::new("spec.expirationSeconds", Fault::Invalid, why).of(seconds)],
    ))
}
