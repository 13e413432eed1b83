//! HTTP in and out: makes a [`Request`] of what a client sends, gives it a place, and hands it to its verb.

mod health;
mod pages;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Response};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use machinery::kind::Kind;
use machinery::status::{Reason, Status};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use self::health::Furnished;

use super::live::{Catalogue, documents};
use super::reply::{self, Reply};
use super::request::path::{Path, Query, Target};
use super::request::{Request, negotiate, options};
use super::who::User;
use super::{Api, error, meta, reviews, strategy};
use crate::etcd::offload::Wanted;
use crate::etcd::{self, Body};
use crate::listen::{Arriving, Broken, Peer, Serve};
use crate::node::CallError;

/// The longest body that is read.
const MAX_BODY: usize = 3 * 1024 * 1024;

/// Subresources that discovery names because clients look for them, but that need a running node. Without this list, a
/// request for one of them would read, write or delete the whole object.
const NEEDS_NODE: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];

/// How long a body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Requests with a body of this size or more run on threads of their own, so that other connections need not wait.
const LARGE_BODY: usize = 64 * 1024;

/// How many large requests run at the same time, and how long others wait for their turn.
pub(crate) const LARGE_AT_ONCE: usize = 2;
const LARGE_PATIENCE: Duration = Duration::from_secs(30);

/// How often a request begins again because the definition of its kind has changed.
const REDEFINED: usize = 5;

/// The API, as its listener serves it. Without TLS, only this machine can connect, and everybody on it may do everything.
pub struct Door(pub Arc<Api>);

impl Serve for Door {
    async fn respond(&self, peer: &Peer, request: http::Request<Arriving>) -> Response<Body> {
        let is_open = !peer.is_secure;
        let user = if is_open {
            User::of_this_machine()
        } else {
            User::of_certificate(peer.certificate.as_deref())
        };
        let has_binary_errors = negotiate::takes_binary_errors(request.headers());
        let answer = match pages::admit(&request, is_open) {
            Ok(()) => self.0.answer(&Arc::new(user), request).await,
            Err(refused) => Err(refused),
        };
        let mut response = answer.unwrap_or_else(|error| reply::status(&error, has_binary_errors));
        reply::name_request(&mut response);
        response
    }
}

impl Api {
    async fn answer(
        self: &Arc<Self>,
        user: &Arc<User>,
        request: http::Request<Arriving>,
    ) -> Result<Response<Body>, Status> {
        if let Some(answer) = self.face(user, &request).await {
            return answer;
        }
        let uri = request.uri().clone();
        let headers = request.headers();
        let asked = Path::read(uri.path());
        if !user.may_all() && !matches!(asked, Path::Version | Path::Health(_)) {
            let verb = request.method().as_str().to_lowercase();
            return Err(user.refuse(&verb, uri.path()));
        }
        if headers
            .keys()
            .any(|name| name.as_str().starts_with("impersonate-"))
        {
            let message = "impersonation (kubectl --as) is not built yet; nothing was done";
            return Err(Status::new(Reason::Forbidden, message));
        }
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        let target = match asked {
            Path::Objects(target) => target,
            Path::Unknown => return Err(unknown()),
            _ if !is_read => return Err(not_allowed()),
            Path::Version => return Ok(documents::version()),
            Path::Health(check) => {
                let query = Query::read(uri.query());
                return self.health(&check, &query).ok_or_else(unknown);
            }
            document => {
                let newest = self.live.newest(&self.registry).await;
                // Without a leader, tell at least what this member knows.
                let catalogue = newest.unwrap_or_else(|_| self.live.now());
                let hash = Query::read(uri.query()).text("hash").to_owned();
                let found = catalogue.documents.answer(&document, &hash, headers);
                return found.ok_or_else(unknown);
            }
        };
        let query = Query::read(uri.query());
        let kind = match find(&self.live.now(), &target) {
            Ok(kind) => kind,
            // It may be new.
            Err(_) => find(&*self.live.newest(&self.registry).await?, &target)?,
        };
        let verb = target
            .verb(request.method(), &query)
            .ok_or_else(not_allowed)?;
        let (head, body) = request.into_parts();
        let wish = negotiate::wish(&head.headers, &kind, &target, &query, self.registry.now())?;
        let request = Request {
            user: user.clone(),
            verb,
            kind,
            target,
            query,
            wish,
            headers: head.headers,
            body: Bytes::new(),
        };
        self.objects(request, body).await
    }

    /// Carries out a request for objects.
    async fn objects(
        self: &Arc<Self>,
        mut request: Request,
        body: Arriving,
    ) -> Result<Response<Body>, Status> {
        check_offered(&request)?;
        options::check(&request)?;
        if request.verb == "watch" {
            return self.watch(&request).await;
        }
        let is_read = matches!(request.verb, "get" | "list");
        // Read the body first: a slow client must not take the place of another request.
        if !is_read {
            request.body = read(body).await?;
        }
        // Requests that may have to wait for a webhook do not take the places of others.
        let webhook = self.registry.webhooks.of_kind(&request.kind);
        let _permit = match &webhook {
            Some(webhook) => take_place(&webhook.places)?,
            None => self.admit(is_read)?,
        };
        let mut reply = self.fulfil_by_definition(&mut request).await?;
        reply.warnings.extend(request.kind.deprecated.clone());
        if matches!(request.verb, "create" | "update" | "patch") {
            reply.warnings.extend(without_effect(&request.kind));
        }
        Ok(reply.into_response(&request.wish))
    }

    /// [`Api::fulfil`]. If a custom kind got another definition in the meantime, what the old one refused is tried again.
    async fn fulfil_by_definition(
        self: &Arc<Self>,
        request: &mut Request,
    ) -> Result<Reply, Status> {
        for _ in 0..REDEFINED {
            let done = if request.body.len() < LARGE_BODY {
                self.fulfil(request).await
            } else {
                self.fulfil_aside(request.clone()).await
            };
            // A read has caught up with the leader, but the catalogue may not have.
            let done = match done {
                Ok(reply)
                    if request.kind.custom.is_some() && matches!(request.verb, "get" | "list") =>
                {
                    strategy::check_definition(self, &request.kind)
                        .await
                        .map(|()| reply)
                }
                done => done,
            };
            let refused = match done {
                Err(refused) if request.kind.custom.is_some() && is_refusal(&refused) => refused,
                done => return done,
            };
            let kind = find(&*self.live.newest(&self.registry).await?, &request.target)?;
            let revision = |kind: &Kind| kind.custom.as_ref().map(|custom| custom.revision);
            if revision(&kind) == revision(&request.kind) {
                return Err(refused);
            }
            request.kind = kind;
        }
        Err(meta::too_busy(&request.kind, &request.target.name))
    }

    /// [`Api::fulfil`] on a thread of its own.
    async fn fulfil_aside(self: &Arc<Self>, request: Request) -> Result<Reply, Status> {
        let (api, runtime) = (self.clone(), Handle::current());
        let webhook = self.registry.webhooks.of_kind(&request.kind);
        let large = webhook
            .as_ref()
            .map_or(&self.large, |webhook| &webhook.large);
        let work = move |_: &Wanted| runtime.block_on(api.fulfil(&request));
        let done = large.run(Some(LARGE_PATIENCE), work).await;
        done.unwrap_or_else(|error| {
            // Only a request that never had its turn has certainly changed nothing.
            if error != etcd::error::TIMEOUT {
                return Err(error::of_call(CallError::Stopped));
            }
            let message = "other large requests take too long, please try again later";
            Err(Status::new(Reason::TooManyRequests, message).again_after(1))
        })
    }

    async fn fulfil(&self, request: &Request) -> Result<Reply, Status> {
        match (request.verb, request.target.subresource.as_str()) {
            ("get" | "list", "") if !request.kind.is_stored() => self.components(request),
            ("get", "scale") => self.get_scale(request).await,
            ("get", _) => self.get(request).await,
            ("list", _) => self.list(request).await,
            ("create", "") if reviews::is_review(request) => self.review(request),
            // The state of a write is large. In a box, it costs reads nothing.
            _ => Box::pin(self.change(request)).await,
        }
    }

    pub(crate) fn admit(&self, is_read: bool) -> Result<SemaphorePermit<'_>, Status> {
        take_place(if is_read { &self.reads } else { &self.writes })
    }
}

fn take_place(room: &Semaphore) -> Result<SemaphorePermit<'_>, Status> {
    room.try_acquire().map_err(|_| {
        let message = "too many requests, please try again later";
        Status::new(Reason::TooManyRequests, message).again_after(1)
    })
}

/// Whether an error means that the object did not fit, or that a webhook failed, so that nothing was written.
fn is_refusal(error: &Status) -> bool {
    matches!(
        error.reason,
        Reason::Invalid
            | Reason::BadRequest
            | Reason::Conflict
            | Reason::MethodNotAllowed
            | Reason::Unknown
    )
}

/// The kind that a path names.
fn find(catalogue: &Catalogue, target: &Target) -> Result<Arc<Kind>, Status> {
    let kinds = &catalogue.kinds;
    let found = kinds.at(&target.group, &target.version, &target.plural);
    let kind = found.ok_or_else(unknown)?;
    if (kind.plural.as_str(), target.subresource.as_str()) == ("serviceaccounts", "token") {
        let message = "tokens of service accounts (kubectl create token) are not built yet; use the client \
                       certificate of `holdfast kubeconfig`";
        return Err(Status::new(Reason::MethodNotAllowed, message));
    }
    let is_odd = if kind.namespaced {
        target.namespace.is_empty() && !target.name.is_empty()
    } else {
        !target.namespace.is_empty()
    };
    let has_part = target.subresource.is_empty() || kind.subresource(&target.subresource).is_some();
    if !is_odd && !has_part && kind.custom.is_some() {
        return Err(Status::not_found(meta::about(kind, &target.name)));
    }
    if is_odd || !has_part {
        return Err(unknown());
    }
    Ok(kind.clone())
}

/// A warning for kinds that are stored, but have no effect yet.
fn without_effect(kind: &Kind) -> Option<String> {
    let missing = match kind.group.as_str() {
        "rbac.authorization.k8s.io" => "everyone with a client certificate may do everything",
        "admissionregistration.k8s.io" => "no policy is enforced and no webhook is called",
        "apiregistration.k8s.io" => "no request is forwarded",
        _ => return None,
    };
    Some(format!("{} has no effect yet: {missing}", kind.kind))
}

/// Checks that the kind has the verb, at this path.
fn check_offered(request: &Request) -> Result<(), Status> {
    let Request {
        verb, kind, target, ..
    } = request;
    let is_offered = match kind.subresource(&target.subresource) {
        Some(part) => part.verbs.iter().any(|one| one == verb),
        // Discovery names fewer verbs for a custom kind that is being deleted, but its objects can still be changed.
        None => kind.offers(verb) || kind.custom.is_some(),
    };
    if !is_offered
        || kind.namespaced && target.namespace.is_empty() && !matches!(*verb, "list" | "watch")
    {
        return Err(not_allowed());
    }
    if NEEDS_NODE.contains(&target.subresource.as_str()) {
        let message = format!(
            "{}/{} is not served: this server stores objects, but runs nothing",
            kind.plural, target.subresource
        );
        return Err(Status::new(Reason::MethodNotAllowed, message));
    }
    Ok(())
}

/// A whole body, unless it is too long or takes too long.
async fn read(body: Arriving) -> Result<Bytes, Status> {
    let collected = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY).collect());
    match collected.await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Status::new(
            Reason::RequestEntityTooLarge,
            format!("Request entity too large: limit is {MAX_BODY}"),
        )),
        Ok(Err(error)) => Err(match error.downcast_ref() {
            Some(crowded @ Broken::Crowded) => {
                Status::new(Reason::TooManyRequests, crowded.to_string()).again_after(1)
            }
            _ => Status::bad_request(format!("the body of the request is incomplete: {error}")),
        }),
        Err(_) => Err(Status::new(
            Reason::Timeout,
            "the body of the request did not arrive in time",
        )),
    }
}

pub(crate) fn unknown() -> Status {
    Status::new(
        Reason::NotFound,
        "the server could not find the requested resource",
    )
}

fn not_allowed() -> Status {
    Status::new(
        Reason::MethodNotAllowed,
        "the server does not allow this method on the requested resource",
    )
}
