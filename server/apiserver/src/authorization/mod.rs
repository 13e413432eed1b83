//! Authorization: decides whether a user may make a request.

pub(crate) mod node;
pub(crate) mod rbac;
pub(crate) mod webhook;

use std::sync::Arc;

use holdfast_machinery::auth::{ANONYMOUS_USER, Attributes, MASTERS_GROUP, UserInfo};
use holdfast_machinery::meta::status::{Reason, Status};

use self::rbac::RbacCache;
use crate::authentication::preconditions::AuthPreconditions;
use crate::options::{AuthOptions, AuthorizationMode};
use crate::storage::client::StorageClient;
use crate::webhook::Webhook;

const PUBLIC_PATHS: [&str; 5] = ["/healthz", "/livez", "/readyz", "/version", "/version/"];

/// The result of authorization.
#[derive(Default)]
pub(crate) struct Decision {
    /// The preconditions of the permission; `None` if the request is not allowed.
    pub(crate) preconditions: Option<AuthPreconditions>,
    /// Whether a webhook denied the request explicitly, so that no further authorizer is consulted.
    pub(crate) is_denied: bool,
    pub(crate) reason: Option<Arc<str>>,
    /// The error of an authorizer that failed.
    pub(crate) error: Option<String>,
}

impl Decision {
    fn allow(preconditions: AuthPreconditions) -> Self {
        Self {
            preconditions: Some(preconditions),
            ..Self::default()
        }
    }

    fn no_opinion(reason: &str) -> Self {
        Self {
            reason: (!reason.is_empty()).then(|| reason.into()),
            ..Self::default()
        }
    }

    /// Returns the preconditions, or the error for the client.
    pub(crate) fn into_result(
        self,
        user: &UserInfo,
        attrs: &Attributes<'_>,
    ) -> Result<AuthPreconditions, Status> {
        match (self.preconditions, self.error) {
            (Some(preconditions), _) => Ok(preconditions),
            (None, Some(error)) => {
                tracing::warn!(error, user = user.name, "authorization failed");
                Err(Status::new(
                    Reason::InternalError,
                    "the request could not be authorized; see the server log for details",
                ))
            }
            (None, None) => Err(attrs.forbidden(user, self.reason.as_deref().unwrap_or_default())),
        }
    }
}

/// The union of the authorizers of `--authorization-mode`.
pub(crate) struct Authorizer {
    storage: StorageClient,
    auth_options: Arc<AuthOptions>,
    webhook: Option<Webhook>,
    pub(crate) rbac: RbacCache,
    node_turns: node::Turns,
}

impl Authorizer {
    pub(crate) fn new(
        storage: StorageClient,
        auth_options: Arc<AuthOptions>,
        webhook: Option<Webhook>,
    ) -> Self {
        Self {
            storage,
            auth_options,
            webhook,
            rbac: RbacCache::new(),
            node_turns: node::Turns::default(),
        }
    }

    /// Consults the authorizers in order until one allows or denies the request.
    pub(crate) async fn authorize(&self, user: &UserInfo, attrs: &Attributes<'_>) -> Decision {
        if user.is_in_group(MASTERS_GROUP) {
            return Decision::allow(AuthPreconditions::default());
        }
        let (mut reasons, mut error) = (Vec::new(), None);
        for mode in &self.auth_options.modes {
            let decision = match (mode, user.node()) {
                // Otherwise a single flag would open the server to the whole network.
                (AuthorizationMode::AlwaysAllow, _)
                    if user.name == ANONYMOUS_USER && !is_public(attrs) =>
                {
                    continue;
                }
                (AuthorizationMode::AlwaysAllow, _) => {
                    Decision::allow(AuthPreconditions::default())
                }
                (AuthorizationMode::AlwaysDeny, _) => {
                    Decision::no_opinion("Everything is forbidden.")
                }
                (AuthorizationMode::Node, None) => continue,
                (AuthorizationMode::Node, Some(node)) => {
                    Box::pin(self.authorize_node(node, attrs)).await
                }
                (AuthorizationMode::Rbac, _) => match self.authorize_from_index(user, attrs) {
                    Some(decision) => decision,
                    None => Box::pin(self.authorize_from_latest_index(user, attrs)).await,
                },
                (AuthorizationMode::Webhook, _) => {
                    Box::pin(self.authorize_by_webhook(user, attrs)).await
                }
            };
            if decision.preconditions.is_some() || decision.is_denied {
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
            ..Decision::no_opinion(&reasons.join("\n"))
        }
    }

    /// Authorizes a request. Returns its preconditions, or the error for the client.
    pub(crate) async fn authorize_or_reject(
        &self,
        user: &UserInfo,
        attrs: &Attributes<'_>,
    ) -> Result<AuthPreconditions, Status> {
        self.authorize(user, attrs).await.into_result(user, attrs)
    }
}

fn is_public(attrs: &Attributes<'_>) -> bool {
    attrs.verb == "get" && attrs.path.is_some_and(|path| PUBLIC_PATHS.contains(&path))
}
