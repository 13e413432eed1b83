//! The messages of the cluster API. Each call is a JSON [`Request`], posted to [`PATH`] on the port of the Kubernetes API.

use std::collections::BTreeMap;

use holdfast_store::request::NodeError;
use http::StatusCode;
use serde::{Deserialize, Serialize};

use super::state::ClusterState;

pub(crate) const PATH: &str = "/holdfast/cluster/v1";

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "call", rename_all = "kebab-case")]
pub(crate) enum Request {
    /// Returns the CA certificates. Anyone may call it.
    Ca,
    /// Adds a learner, after removing the dead member `replace`. It is idempotent, and returns a [`Joined`].
    Join {
        token: String,
        name: String,
        peer_url: String,
        replace: Option<String>,
        /// Whether the new member was built without the Kubernetes API.
        #[serde(default)]
        lacks_kubernetes: bool,
    },
    // The remaining calls need an administrator's certificate.
    /// Returns a [`Progress`].
    Progress {
        peer_url: String,
    },
    /// Returns the token.
    CreateToken {
        ttl_seconds: u64,
    },
    /// Returns the expiry of each token by ID.
    ListTokens,
    RevokeToken {
        id: String,
    },
    RotateCa {
        finish: bool,
    },
    RotateSigningKey {
        finish: bool,
    },
}

/// All that a new member needs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Joined {
    pub(crate) state: ClusterState,
    /// Whether the member that the request wanted to replace existed.
    pub(crate) has_replaced: bool,
    pub(crate) serves_kubernetes: bool,
    pub(crate) encryption_config: Option<String>,
    /// The entries for its config file that depend on the cluster.
    pub(crate) settings: BTreeMap<String, String>,
}

/// How far a member has caught up.
#[derive(Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) is_learner: bool,
    pub(crate) matched_index: u64,
    pub(crate) leader_index: u64,
}

/// An error response. Its body is the message.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
}

impl Failure {
    /// The status of a call that will succeed if the client waits and repeats it.
    pub(crate) const BUSY: StatusCode = StatusCode::TOO_MANY_REQUESTS;

    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
        }
    }

    pub(crate) fn conflict(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub(crate) fn no_quorum() -> Self {
        Self::unavailable(
            "the cluster has no quorum, and nothing was changed. Check `holdfast status` on a member, and start the \
             members that are down; if a majority is lost for good, use `holdfast recover` or `holdfast restore`",
        )
    }
}

impl From<NodeError> for Failure {
    fn from(error: NodeError) -> Self {
        Self::unavailable(error.to_string())
    }
}
