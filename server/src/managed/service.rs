//! Serves the cluster API, in front of the Kubernetes API or on a port of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures_util::future::{Either, join_all};
use holdfast_net::body::Body;
use holdfast_net::dialer::{Connector as _, Dialer};
use holdfast_net::listener::{Peer, RequestBody, Serve};
use holdfast_net::tls::CertificateSubject;
use holdfast_proto::etcd::etcdserverpb::Member;
use holdfast_state::RequestError;
use holdfast_store::request::{MembershipError, NodeError};
use http::header::CONTENT_TYPE;
use http::{Method, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use serde_json::{Value, json};

use super::manager::Manager;
use super::protocol::{Failure, Joined, PATH, Progress, Request};
use super::token::Token;
use crate::kubernetes::ApiServer;
use crate::pki::MASTERS_GROUP;
use crate::response::uncached;

const MAX_BODY_BYTES: usize = 4096;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// A member whose peer port accepts no connection within this time is down.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_TOKEN_TTL: Duration = Duration::from_secs(365 * 24 * 3600);

/// Routes the requests on the API port.
pub(crate) struct ClusterApi {
    pub(crate) manager: Arc<Manager>,
    pub(crate) kubernetes: Option<Arc<ApiServer>>,
}

impl Serve for ClusterApi {
    fn respond(
        &self,
        peer: &Peer,
        request: http::Request<RequestBody>,
    ) -> impl Future<Output = Response<Body>> + Send {
        match &self.kubernetes {
            Some(api) if request.uri().path() != PATH => Either::Left(api.respond(peer, request)),
            _ => Either::Right(Box::pin(async move {
                let (status, media_type, body) = match self.serve(peer, request).await {
                    Ok(value) => (StatusCode::OK, "application/json", value.to_string()),
                    Err(failure) => (failure.status, "text/plain", failure.message),
                };
                uncached(status, media_type, body)
            })),
        }
    }
}

impl ClusterApi {
    async fn serve(
        &self,
        peer: &Peer,
        request: http::Request<RequestBody>,
    ) -> Result<Value, Failure> {
        // A web page cannot send this content type to another origin.
        let is_json = request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|value| value == "application/json");
        if !(peer.is_secure
            && request.method() == Method::POST
            && request.uri().path() == PATH
            && is_json)
        {
            return Err(Failure::new(
                StatusCode::NOT_FOUND,
                "this endpoint serves only `holdfast join`, over https",
            ));
        }
        let body = Limited::new(request.into_body(), MAX_BODY_BYTES).collect();
        let body = tokio::time::timeout(BODY_TIMEOUT, body)
            .await
            .ok()
            .and_then(Result::ok);
        let request = body.and_then(|body| serde_json::from_slice(&body.to_bytes()).ok());
        let request = request.ok_or_else(|| {
            Failure::new(
                StatusCode::BAD_REQUEST,
                "invalid request; use the same version of Holdfast on both sides",
            )
        })?;
        let subject = peer
            .certificate()
            .and_then(|der| CertificateSubject::from_der(der));
        let admin = subject.filter(|subject| {
            subject
                .organizations
                .iter()
                .any(|group| group == MASTERS_GROUP)
        });
        match (request, admin) {
            (Request::Ca, _) => {
                let root = self.manager.state().await?.etcd_ca;
                Ok(json!(root.current.certificate + &root.previous))
            }
            (
                Request::Join {
                    token,
                    name,
                    peer_url,
                    replace,
                    lacks_kubernetes,
                },
                _,
            ) => {
                let token = self.authenticate(&token).await.inspect_err(|failure| {
                    tracing::warn!(peer = %peer.address, error = failure.message, "rejected a join");
                })?;
                if lacks_kubernetes && self.kubernetes.is_some() {
                    return Err(Failure::conflict(
                        "this cluster serves the Kubernetes API; join it with a build that has the cargo feature `kubernetes`",
                    ));
                }
                let joined = self.join(&name, &peer_url, replace.as_deref()).await?;
                tracing::info!(peer = %peer.address, token = token.id, name, peer_url, "a member is joining");
                Ok(json!(joined))
            }
            (request, Some(admin)) => self.administer(request, &admin.name).await,
            (_, None) => Err(Failure::new(
                StatusCode::FORBIDDEN,
                "this needs a client certificate in the group system:masters",
            )),
        }
    }

    async fn authenticate(&self, token: &str) -> Result<Token, Failure> {
        let unauthorized = |message| Failure::new(StatusCode::UNAUTHORIZED, message);
        let token = token.parse().map_err(unauthorized)?;
        let state = self.manager.latest().await?;
        state
            .check_token(&token, SystemTime::now())
            .map_err(unauthorized)?;
        Ok(token)
    }

    async fn administer(&self, request: Request, user: &str) -> Result<Value, Failure> {
        let (manager, now) = (&self.manager, SystemTime::now());
        match request {
            Request::Ca | Request::Join { .. } => unreachable!("these calls need no certificate"),
            Request::Progress { peer_url } => return self.progress(&peer_url).await,
            Request::ListTokens => {
                let tokens = manager.latest().await?.tokens.into_iter();
                return Ok(tokens.map(|(id, record)| (id, record.expires)).collect());
            }
            Request::CreateToken { ttl_seconds } => {
                let ttl = Duration::from_secs(ttl_seconds);
                if ttl.is_zero() || ttl > MAX_TOKEN_TTL {
                    return Err(Failure::new(
                        StatusCode::BAD_REQUEST,
                        "--ttl must be between 1s and 8760h",
                    ));
                }
                let token = manager
                    .update(|state| Ok(state.create_token(ttl, now)))
                    .await?;
                tracing::info!(user, token = token.id, "created a join token");
                return Ok(json!(token.to_string()));
            }
            Request::RevokeToken { id } => {
                let unknown = || format!("there is no token {id:?}; see `holdfast token list`");
                manager
                    .update(|state| state.tokens.remove(&id).ok_or_else(unknown))
                    .await?;
                tracing::info!(user, token = id, "revoked a join token");
            }
            Request::RotateCa { finish } => {
                let change = |state: &mut super::state::ClusterState| match finish {
                    false => state.begin_rotation(now),
                    true => state.finish_rotation(
                        &manager
                            .store
                            .members()
                            .iter()
                            .map(label)
                            .collect::<Vec<_>>(),
                    ),
                };
                manager.update(change).await?;
                tracing::info!(user, finish, "rotated the CAs");
            }
            Request::RotateSigningKey { finish } => {
                let api = self.kubernetes.as_ref();
                let api = api.ok_or_else(|| {
                    Failure::conflict("this cluster does not serve the Kubernetes API")
                })?;
                api.rotate_signing_key(finish)
                    .await
                    .map_err(Failure::unavailable)?;
                tracing::info!(user, finish, "rotated the token signing key");
            }
        }
        Ok(Value::Null)
    }

    async fn progress(&self, peer_url: &str) -> Result<Value, Failure> {
        let store = &self.manager.store;
        let own = store
            .members()
            .into_iter()
            .find(|member| has_url(member, peer_url));
        let own =
            own.ok_or_else(|| Failure::conflict("this member has been removed from the cluster"))?;
        let view = store
            .leader_view()
            .await
            .map_err(|_| Failure::no_quorum())?;
        let peer = view.peers.iter().find(|peer| peer.id == own.id);
        Ok(json!(Progress {
            is_learner: !store.is_voter(own.id),
            matched_index: peer.map_or(0, |peer| peer.matched_index),
            leader_index: view.last_index,
        }))
    }

    async fn join(
        &self,
        name: &str,
        peer_url: &str,
        replace: Option<&str>,
    ) -> Result<Joined, Failure> {
        let (manager, config) = (&self.manager, &self.manager.config);
        // Whatever can fail comes before the membership changes.
        let encryption_config = match config.encryption_config.clone() {
            Some(path) => {
                let read = tokio::task::spawn_blocking(|| std::fs::read_to_string(path)).await;
                let text = read.map_err(std::io::Error::other).flatten();
                Some(text.map_err(|error| {
                    Failure::unavailable(format!("cannot read the encryption keys: {error}"))
                })?)
            }
            None => None,
        };
        let members = manager.store.members();
        let mut obsolete = Vec::new();
        if let Some(replace) = replace {
            obsolete.extend(find_replaced(&members, replace).await?);
        }
        let has_replaced = !obsolete.is_empty();
        let mut is_added = false;
        for member in &members {
            let is_same_url = has_url(member, peer_url);
            if obsolete.contains(&member.id) || !is_same_url && member.name != name {
                continue;
            }
            if is_same_url && member.is_learner && member.name.is_empty() {
                // An earlier attempt was interrupted before the member started.
                is_added = true;
            } else if is_same_url && member.is_learner {
                obsolete.push(member.id);
            } else {
                let existing = label(member);
                let conflict = if is_same_url { "address" } else { "name" };
                return Err(Failure::conflict(format!(
                    "the member {existing} already has this {conflict}. If it is dead, add `--replace {existing}`; otherwise \
                     choose another --{conflict}"
                )));
            }
        }
        for id in obsolete {
            manager
                .store
                .remove_member(&manager.store.context(), id)
                .await
                .map_err(|error| self.describe(&error))?;
        }
        if !is_added {
            let urls = [peer_url.to_owned()];
            manager
                .store
                .add_member(&manager.store.context(), &urls, true)
                .await
                .map_err(|error| self.describe(&error))?;
        }
        let others = manager
            .store
            .members()
            .into_iter()
            .filter(|member| !member.name.is_empty());
        let others = others.flat_map(|member| {
            member
                .peer_urls
                .into_iter()
                .map(move |url| format!("{}={url}", member.name))
        });
        let initial_cluster: Vec<_> = others.chain([format!("{name}={peer_url}")]).collect();
        let mut settings = BTreeMap::from_iter(config.cluster_settings.iter().cloned());
        settings.insert("initial-cluster".to_owned(), initial_cluster.join(","));
        settings.insert("initial-cluster-state".to_owned(), "existing".to_owned());
        Ok(Joined {
            state: manager.state().await?,
            has_replaced,
            serves_kubernetes: self.kubernetes.is_some(),
            encryption_config,
            settings,
        })
    }

    /// Explains why a membership change failed.
    fn describe(&self, error: &MembershipError) -> Failure {
        match error {
            MembershipError::Node(NodeError::Rejected(RequestError::TooManyLearners)) => {
                let learner = self
                    .manager
                    .store
                    .members()
                    .into_iter()
                    .find(|member| member.is_learner);
                let learner = learner.as_ref().map(label).unwrap_or_default();
                let message = format!(
                    "waiting for {learner} to finish joining; if it never will, add `--replace {learner}`"
                );
                Failure::new(Failure::BUSY, message)
            }
            MembershipError::Unhealthy | MembershipError::NotEnoughStarted => Failure::new(
                Failure::BUSY,
                "waiting until all members have been connected for a few seconds; if this lasts, see `holdfast status` on one",
            ),
            MembershipError::InvalidPeerUrls => {
                Failure::new(StatusCode::BAD_REQUEST, error.to_string())
            }
            _ => Failure::unavailable(format!("{error}; it is safe to run the command again")),
        }
    }
}

fn has_url(member: &Member, peer_url: &str) -> bool {
    member.peer_urls.iter().any(|url| url == peer_url)
}

/// Returns the name of a member, or its peer URL if it has never started.
fn label(member: &Member) -> String {
    match member.name.as_str() {
        "" => member.peer_urls.join(","),
        name => name.to_owned(),
    }
}

async fn is_running(member: &Member) -> bool {
    let connect = async |url: &String| {
        // Without a TLS handshake.
        let connecting = Dialer::default().connect(&url.replacen("https:", "http:", 1));
        matches!(
            tokio::time::timeout(PROBE_TIMEOUT, connecting).await,
            Ok(Ok(_))
        )
    };
    join_all(member.peer_urls.iter().map(connect))
        .await
        .contains(&true)
}

/// Returns the ID of the member to replace, or `None` if an earlier attempt has removed it.
async fn find_replaced(members: &[Member], name: &str) -> Result<Option<u64>, Failure> {
    if let Some(member) = members.iter().find(|member| label(member) == name) {
        if is_running(member).await {
            return Err(Failure::conflict(format!(
                "the member {name} is running; stop it before you replace it"
            )));
        }
        return Ok(Some(member.id));
    }
    for member in members.iter().filter(|member| !member.is_learner) {
        if !is_running(member).await {
            return Err(Failure::conflict(format!(
                "there is no member {name:?}; the one that is down is {}",
                label(member)
            )));
        }
    }
    Ok(None)
}
