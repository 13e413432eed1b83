//! The one function that decides whether a user may do something.

use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::auth::node_authorizer::Verdict;
use holdfast_machinery::auth::{ANONYMOUS, Action, MASTERS, User, node_authorizer};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::selector::fields;
use holdfast_machinery::meta::status::{Reason, Status};

use super::{Mode, Proof};
use crate::resource::Api;

/// How long the webhook may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// How often the index is asked again if its answer was old.
const AGAIN: usize = 5;

/// The role that opens health and version to everybody, and these paths.
const PUBLIC_ROLE: &str = "/registry/clusterroles/system:public-info-viewer";
const PUBLIC: [&str; 5] = ["/healthz", "/livez", "/readyz", "/version", "/version/"];

/// Whether a user may do something.
#[derive(Default)]
pub(crate) struct Decision {
    /// What the right rests on. None if the user may not.
    pub(crate) proof: Option<Proof>,
    /// Whether a webhook forbids it, so that nobody else is asked.
    pub(crate) is_denied: bool,
    pub(crate) reason: Option<Arc<str>>,
    /// Why somebody who should decide could not.
    pub(crate) error: Option<String>,
}

impl Decision {
    fn allow(proof: Proof) -> Self {
        Self {
            proof: Some(proof),
            ..Self::default()
        }
    }

    fn refuse(reason: &str) -> Self {
        Self {
            reason: (!reason.is_empty()).then(|| reason.into()),
            ..Self::default()
        }
    }

    /// The proof, or the error for the client.
    pub(crate) fn into_proof(self, user: &User, action: &Action<'_>) -> Result<Proof, Status> {
        match (self.proof, self.error) {
            (Some(proof), _) => Ok(proof),
            (None, Some(error)) => {
                tracing::warn!(error, user = user.name, "cannot decide about a request");
                Err(Status::new(
                    Reason::InternalError,
                    "nobody could decide whether you may do this; the server's log says why",
                ))
            }
            (None, None) => Err(action.forbidden(user, self.reason.as_deref().unwrap_or_default())),
        }
    }
}

impl Api {
    /// Asks those who decide, in their order, until one allows or forbids.
    pub(crate) async fn decide(&self, user: &User, action: &Action<'_>) -> Decision {
        if user.is_in(MASTERS) {
            return Decision::allow(Proof::default());
        }
        let (mut reasons, mut error) = (Vec::new(), None);
        for mode in &self.access.settings.modes {
            let decision = match (mode, user.node()) {
                // Otherwise one flag would open the server to the whole network.
                (Mode::AlwaysAllow, _) if user.name == ANONYMOUS && !is_public(action) => continue,
                (Mode::AlwaysAllow, _) => Decision::allow(Proof::default()),
                (Mode::AlwaysDeny, _) => Decision::refuse("Everything is forbidden."),
                (Mode::Node, None) => continue,
                (Mode::Node, Some(node)) => Box::pin(self.as_node(node, action)).await,
                (Mode::Rbac, _) => match self.by_index(user, action) {
                    Some(decision) => decision,
                    None => Box::pin(self.by_newest_index(user, action)).await,
                },
                (Mode::Webhook, _) => Box::pin(self.by_webhook(user, action)).await,
            };
            if decision.proof.is_some() || decision.is_denied {
                return decision;
            }
            reasons.extend(
                decision
                    .reason
                    .map(|reason| format!("{}: {reason}", format!("{mode:?}").to_lowercase())),
            );
            error = error.or(decision.error);
        }
        Decision {
            error,
            ..Decision::refuse(&reasons.join("\n"))
        }
    }

    /// The proof that a user may do something, or the error for the client.
    pub(crate) async fn require(&self, user: &User, action: &Action<'_>) -> Result<Proof, Status> {
        self.decide(user, action).await.into_proof(user, action)
    }

    /// None if no role allows it, or if the index is behind the store.
    fn by_index(&self, user: &User, action: &Action<'_>) -> Option<Decision> {
        let rights = self.rights.read();
        let Some((binding, role)) = rights.allow(user, action) else {
            // Health must be open before a cluster has its first leader.
            return (is_public(action) && rights.role(PUBLIC_ROLE).is_none())
                .then(|| Decision::allow(Proof::default()));
        };
        let mut proof = Proof::default();
        proof.as_it_is(&binding.source);
        proof.as_it_is(&role.source);
        Some(Decision {
            reason: Some(binding.reason.clone()),
            ..Decision::allow(proof.checked(&self.registry)?)
        })
    }

    /// The right may be so new that this member has not heard of it. Without a leader, what it knows must do.
    async fn by_newest_index(&self, user: &User, action: &Action<'_>) -> Decision {
        for _ in 0..AGAIN {
            let is_newest = self.rights.catch_up(&self.registry).await.is_ok();
            if let Some(decision) = self.by_index(user, action) {
                return decision;
            }
            if !is_newest || self.rights.read().allow(user, action).is_none() {
                break;
            }
        }
        match self.rights.read().faults(user, action.namespace).as_str() {
            "" => Decision::default(),
            faults => Decision::refuse(&format!("RBAC: {faults}")),
        }
    }

    async fn as_node(&self, node: &str, action: &Action<'_>) -> Decision {
        match node_authorizer::decide(node, action) {
            Verdict::Allowed => return Decision::allow(Proof::default()),
            Verdict::Refused(why) => return Decision::refuse(&why),
            Verdict::IfRelated => {}
        }
        let mut found = self.related(node, action).await;
        // The pod may be so new that this member has not heard of it.
        if matches!(found, Ok(None)) && self.registry.barrier_if_led().await.is_ok() {
            found = self.related(node, action).await;
        }
        match found {
            Ok(Some(proof)) => Decision::allow(proof),
            Ok(None) => Decision::refuse(&format!(
                "no relationship found between node '{node}' and this object"
            )),
            Err(error) => Decision {
                error: Some(error.message),
                ..Decision::default()
            },
        }
    }

    /// No answer of the webhook is kept: it could be for a right that is gone.
    async fn by_webhook(&self, user: &User, action: &Action<'_>) -> Decision {
        let Some(judge) = &self.access.judge else {
            return Decision::default();
        };
        let mut spec = json!({ "user": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra });
        match action.path {
            Some(path) => {
                spec["nonResourceAttributes"] = json!({ "path": path, "verb": action.verb })
            }
            None => spec["resourceAttributes"] = attributes(action),
        }
        let review = json!({ "apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec });
        let status = match judge.call_in_turn(&self.registry, PATIENCE, &review).await {
            Ok(mut answer) => answer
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
            proof: (status["allowed"] == true && !is_denied).then(Proof::default),
            is_denied,
            ..Decision::refuse(status["reason"].as_str().unwrap_or_default())
        }
    }
}

fn is_public(action: &Action<'_>) -> bool {
    action.verb == "get" && action.path.is_some_and(|path| PUBLIC.contains(&path))
}

fn attributes(action: &Action<'_>) -> Value {
    let mut attributes = json!({
        "verb": action.verb, "group": action.group, "version": action.version, "resource": action.resource,
        "subresource": action.subresource, "namespace": action.namespace, "name": action.name,
    });
    let term = |(key, is_equal, value)| json!({ "key": key, "operator": if is_equal { "In" } else { "NotIn" }, "values": [value] });
    let terms: Vec<Value> = fields::terms(action.fields).map(term).collect();
    if !terms.is_empty() {
        attributes["fieldSelector"] = json!({ "requirements": terms });
    }
    attributes
}
