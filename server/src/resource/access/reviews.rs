//! Reviews: a client asks "who is this?" or "may I do this?" by creating an object that is not stored.

use holdfast_machinery::auth::{Action, User};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::selector::fields::escaped;
use holdfast_machinery::meta::status::{About, Fault, FieldError, Status};
use http::StatusCode;
use serde::Deserialize as _;

use super::Mode;
use crate::resource::Api;
use crate::resource::reply::Reply;
use crate::resource::request::Request;

/// Whether the object to create is a review.
pub(crate) fn is_review(request: &Request) -> bool {
    matches!(
        request.kind.group.as_str(),
        "authentication.k8s.io" | "authorization.k8s.io"
    )
}

fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}

impl Api {
    /// Answers a review.
    pub(crate) async fn review(&self, request: &Request) -> Result<Reply, Status> {
        let mut warnings = Vec::new();
        let mut review = request.object(&mut warnings)?;
        let (user, spec) = (&*request.pass.user, &review["spec"]);
        if request.kind.kind != "SelfSubjectReview" {
            self.confirm(&request.pass).await?;
        }
        review["status"] = match request.kind.kind.as_str() {
            "SelfSubjectReview" => json!({ "userInfo": Value::of(user) }),
            "TokenReview" => self.review_token(spec).await?,
            "SelfSubjectRulesReview" => self.review_rules(user, text(spec, "namespace")).await?,
            "SelfSubjectAccessReview" => {
                check(request, spec, user)?;
                self.review_access(user, spec).await
            }
            _ => {
                let mut other = User::deserialize(spec).unwrap_or_default();
                text(spec, "user").clone_into(&mut other.name);
                check(request, spec, &other)?;
                self.review_access(&other, spec).await
            }
        };
        let mut reply = Reply::value(StatusCode::CREATED, &review);
        reply.warnings = warnings;
        Ok(reply)
    }

    async fn review_token(&self, spec: &Value) -> Result<Value, Status> {
        let token = text(spec, "token");
        if token.is_empty() {
            return Err(Status::bad_request(
                "token is required for TokenReview in authentication",
            ));
        }
        let asked: Vec<String> = Vec::deserialize(&spec["audiences"]).unwrap_or_default();
        let wanted = if asked.is_empty() {
            &self.access.settings.audiences
        } else {
            &asked
        };
        Ok(match self.bearer(token, wanted).await {
            Ok(known) => {
                let audiences: Vec<_> = wanted
                    .iter()
                    .filter(|one| known.audiences.contains(one))
                    .collect();
                json!({ "authenticated": true, "user": Value::of(&*known.user), "audiences": audiences })
            }
            Err(why) if why.is_empty() => json!({ "user": {}, "error": "invalid bearer token" }),
            Err(why) => json!({ "user": {}, "error": format!("[invalid bearer token, {why}]") }),
        })
    }

    async fn review_access(&self, user: &User, spec: &Value) -> Value {
        let (objects, path) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
        let fields = selector(&objects["fieldSelector"]);
        let action = Action {
            verb: text(if path.is_null() { objects } else { path }, "verb"),
            path: path.is_object().then(|| text(path, "path")),
            group: text(objects, "group"),
            version: text(objects, "version"),
            resource: text(objects, "resource"),
            subresource: text(objects, "subresource"),
            namespace: text(objects, "namespace"),
            name: text(objects, "name"),
            fields: fields.as_deref().unwrap_or_default(),
        };
        let decision = self.decide(user, &action).await;
        let mut status = json!({ "allowed": decision.proof.is_some() });
        if decision.is_denied {
            status["denied"] = true.into();
        }
        if let Some(reason) = decision.reason {
            status["reason"] = json!(*reason);
        }
        let ignored = fields
            .is_none()
            .then(|| "spec.resourceAttributes.fieldSelector ignored due to parse error".to_owned());
        if let Some(error) = decision.error.or(ignored) {
            status["evaluationError"] = error.into();
        }
        status
    }

    async fn review_rules(&self, user: &User, namespace: &str) -> Result<Value, Status> {
        if namespace.is_empty() {
            return Err(Status::bad_request("no namespace on request"));
        }
        self.rights.catch_up(&self.registry).await?;
        let (mut rules, mut errors, mut is_incomplete) = (Vec::new(), Vec::new(), false);
        for mode in &self.access.settings.modes {
            match mode {
                Mode::AlwaysAllow => {
                    rules.extend(holdfast_machinery::auth::escalation::everything())
                }
                Mode::Rbac => {
                    let rights = self.rights.read();
                    let mut grants = rights.of(user, namespace);
                    // Many bindings may name one large role.
                    let mut seen = std::collections::HashSet::new();
                    grants.retain(|(_, role)| seen.insert(role.source.key.clone()));
                    rules.extend(
                        grants
                            .iter()
                            .flat_map(|(_, role)| role.rules.iter().cloned()),
                    );
                    errors.extend(
                        Some(rights.faults(user, namespace)).filter(|faults| !faults.is_empty()),
                    );
                }
                Mode::Node if user.node().is_none() => {}
                Mode::Node | Mode::Webhook => {
                    let who = if *mode == Mode::Node {
                        "node"
                    } else {
                        "webhook"
                    };
                    errors.push(format!(
                        "{who} authorizer does not support user rule resolution"
                    ));
                    is_incomplete = true;
                }
                Mode::AlwaysDeny => {}
            }
        }
        let (of_objects, of_paths): (Vec<_>, Vec<_>) =
            rules.into_iter().partition(|rule| rule.paths.is_empty());
        let mut status = json!({ "resourceRules": Value::of(&of_objects), "nonResourceRules": Value::of(&of_paths), "incomplete": is_incomplete });
        if !errors.is_empty() {
            status["evaluationError"] = errors.join(", ").into();
        }
        Ok(status)
    }
}

/// The field selector of a review as text. None if text cannot say it: then it is left out, which only asks for more.
fn selector(asked: &Value) -> Option<String> {
    let term = |term: &Value| {
        let (sign, value) = match (
            text(term, "operator"),
            term["values"].as_array()?.as_slice(),
        ) {
            ("In", [value]) => ("=", value),
            ("NotIn", [value]) => ("!=", value),
            _ => return None,
        };
        Some(format!(
            "{}{sign}{}",
            escaped(text(term, "key")),
            escaped(value.as_str()?)
        ))
    };
    match asked["requirements"].as_array() {
        Some(terms) => Some(
            terms
                .iter()
                .map(term)
                .collect::<Option<Vec<_>>>()?
                .join(","),
        ),
        None => Some(text(asked, "rawSelector").to_owned()),
    }
}

/// Checks a question about a right. One that is asked in a namespace must be about that namespace.
fn check(request: &Request, spec: &Value, user: &User) -> Result<(), Status> {
    let (objects, path) = (&spec["resourceAttributes"], &spec["nonResourceAttributes"]);
    let namespace = &request.target.namespace;
    let mut errors = Vec::new();
    let mut refuse = |field: &str, value: &Value, why: &str| {
        errors.push(FieldError::new(field, Fault::Invalid, why).of(value.clone()))
    };
    if objects.is_null() == path.is_null() {
        refuse(
            "spec",
            path,
            "exactly one of nonResourceAttributes or resourceAttributes must be specified",
        );
    }
    if user.name.is_empty() && user.groups.is_empty() {
        refuse(
            "spec.user",
            &json!(""),
            "at least one of user or group must be specified",
        );
    }
    if !namespace.is_empty() && objects.is_object() && text(objects, "namespace") != namespace {
        refuse(
            "spec.resourceAttributes.namespace",
            &json!(text(objects, "namespace")),
            "must match metadata.namespace",
        );
    }
    if !namespace.is_empty() && path.is_object() {
        refuse(
            "spec.nonResourceAttributes",
            path,
            "disallowed on this kind of request",
        );
    }
    if errors.is_empty() {
        return Ok(());
    }
    let about = About {
        group: request.kind.group.clone(),
        ..About::default()
    };
    Err(Status::invalid(about, &errors))
}
