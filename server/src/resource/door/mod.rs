//! HTTP in and out: makes a [`Request`] of what a client sends, gives it a seat, and hands it to its verb. `gate` comes first.

mod gate;
mod health;
mod pages;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_net::body::Body;
use holdfast_net::listener::{Arriving, Broken};
use holdfast_net::offload::Wanted;
use holdfast_store::metrics;
use holdfast_store::types::CallError;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited, StreamBody};
use tokio::runtime::Handle;

pub use self::gate::Door;
use self::gate::Visit;
pub(crate) use self::health::Furnished;
use super::access::fairness::{self, Seat, Sort};
use super::access::{Pass, reviews};
use super::live::{Catalogue, documents};
use super::reply::{self, Reply};
use super::request::path::{Path, Target};
use super::request::{Request, negotiate, options};
use super::{Api, error, face, meta, strategy};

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

/// The body of a request. It is read once, and only after its sender was let in.
pub(crate) struct Sent {
    arriving: Option<Arriving>,
    whole: Bytes,
}

impl Api {
    /// Answers a request that is allowed.
    async fn answer(
        self: &Arc<Self>,
        visit: &mut Visit<'_>,
        pass: &Pass,
    ) -> Result<Response<Body>, Status> {
        let asked = visit.asked.clone();
        let (query, headers) = (&asked.query, &asked.headers);
        let target = match &asked.path {
            Path::Objects(target) => target,
            Path::Unknown => return Err(unknown()),
            Path::Face(_) if !asked.is_read() => return Err(unknown()),
            _ if !asked.is_read() => return Err(not_allowed()),
            Path::Root if face::is_page(&asked) => return self.face("", query, &pass.user).await,
            Path::Face(name) => {
                let _seat = self
                    .fairness
                    .seat(&pass.user, visit.peer.address.ip(), Sort::Get, 0)
                    .await?;
                return self.face(name, query, &pass.user).await;
            }
            Path::Version => return Ok(documents::version()),
            Path::Health(check) => return self.health(check, query).ok_or_else(unknown),
            Path::Metrics => {
                let _seat = self
                    .fairness
                    .seat(&pass.user, visit.peer.address.ip(), Sort::List, 0)
                    .await?;
                let text = self.registry.node.metrics().render();
                return Ok(reply::whole(
                    StatusCode::OK,
                    HeaderValue::from_static(metrics::CONTENT_TYPE),
                    text.into(),
                ));
            }
            Path::OpenId | Path::Keys => return self.openid(asked.path == Path::Keys),
            document => {
                let _seat = self
                    .fairness
                    .seat(&pass.user, visit.peer.address.ip(), Sort::Get, 0)
                    .await?;
                let newest = self.live.newest(&self.registry).await;
                // Without a leader, tell at least what this member knows.
                let catalogue = newest.unwrap_or_else(|_| self.live.now());
                let found = catalogue
                    .documents
                    .answer(document, query.text("hash"), headers);
                return found.ok_or_else(unknown);
            }
        };
        let kind = match find(&self.live.now(), target) {
            Ok(kind) => kind,
            // It may be new.
            Err(_) => find(&*self.live.newest(&self.registry).await?, target)?,
        };
        visit.is_of_kind = true;
        // The verb that was allowed is the verb that is done.
        let std::borrow::Cow::Borrowed(verb) = asked.verb else {
            return Err(not_allowed());
        };
        let request = Request {
            pass: pass.clone(),
            verb,
            wish: negotiate::wish(headers, &kind, target, query, self.registry.now())?,
            kind,
            target: target.clone(),
            query: query.clone(),
            headers: headers.clone(),
            body: Bytes::new(),
        };
        self.objects(request, visit).await
    }

    /// Waits for the turn of a request for objects.
    async fn seat(&self, request: &Request, visit: &Visit<'_>) -> Result<Seat<'_>, Status> {
        let continues =
            request.query.has("resourceVersion") && !request.query.has("sendInitialEvents");
        let sort = match request.verb {
            "get" => Sort::Get,
            "watch" if continues => Sort::Get,
            "list" | "watch" if visit.asked.action().name.is_empty() => Sort::List,
            "list" | "watch" => Sort::Get,
            _ if request.body.len() >= LARGE_BODY => Sort::LargeWrite,
            _ => Sort::Write,
        };
        self.fairness
            .seat(
                &request.pass.user,
                visit.peer.address.ip(),
                sort,
                request.body.len(),
            )
            .await
    }

    /// Carries out a request for objects.
    async fn objects(
        self: &Arc<Self>,
        mut request: Request,
        visit: &mut Visit<'_>,
    ) -> Result<Response<Body>, Status> {
        check_offered(&request)?;
        if NEEDS_NODE.contains(&request.target.subresource.as_str()) {
            return Err(self.needs_node(&request).await);
        }
        options::check(&request)?;
        if request.verb == "watch" {
            // Thousands of an administrator's watches may begin at once, which is more than may wait.
            let seat = match request.pass.user.is_in(holdfast_machinery::auth::MASTERS) {
                true => None,
                false => Some(self.seat(&request, visit).await?),
            };
            let unread = seat.as_ref().map(Seat::unread).unwrap_or_default();
            return self.watch(&request, unread).await;
        }
        // Read the body first: a slow client must not take the seat of another request.
        if !visit.asked.is_read() {
            if let Some(body) = visit.sent.arriving.take() {
                visit.sent.whole = read(body).await?;
            }
            request.body = visit.sent.whole.clone();
        }
        // Requests that may have to wait for a webhook do not take the seats of others.
        let webhook = self.registry.webhooks.of_kind(&request.kind);
        let seat = match &webhook {
            Some(webhook) => fairness::take(&webhook.places)?,
            None => self.seat(&request, visit).await?,
        };
        visit.trail.sent(&request);
        let mut reply = self.fulfil_by_definition(&mut request).await?;
        visit.trail.replied(&request, &reply);
        reply.warnings.extend(request.kind.deprecated.clone());
        if matches!(request.verb, "create" | "update" | "patch") {
            reply.warnings.extend(without_effect(&request.kind));
        }
        // The request keeps its seat while it waits. So a user who reads nothing is soon refused.
        let room = seat.unread().answer(reply.length()).await;
        let response = reply.into_response(&request.wish);
        Ok(match room {
            Some(room) => response.map(|body| {
                Body::Fragile(Box::pin(
                    body.map_frame(move |frame| frame.map_data(|bytes| room.hold(bytes))),
                ))
            }),
            None => response,
        })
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
            if error != holdfast_net::offload::OffloadError::Timeout {
                return Err(error::of_call(CallError::Stopped));
            }
            let message = "other large requests take too long, please try again later";
            Err(Status::new(Reason::TooManyRequests, message).again_after(1))
        })
    }

    async fn fulfil(&self, request: &Request) -> Result<Reply, Status> {
        match (request.verb, request.target.subresource.as_str()) {
            ("get" | "list", "") if !request.kind.is_stored() => {
                Box::pin(self.components(request)).await
            }
            ("get", "scale") => self.get_scale(request).await,
            ("get", _) => self.get(request).await,
            ("list", _) => self.list(request).await,
            ("create", "") if reviews::is_review(request) => Box::pin(self.review(request)).await,
            ("create", "token") => Box::pin(self.give_token(request)).await,
            // The state of a write is large. In a box, it costs reads nothing.
            _ => Box::pin(self.change(request)).await,
        }
    }

    /// The error for a request that only a kubelet could answer.
    async fn needs_node(&self, request: &Request) -> Status {
        if request.query.has("dryRun") {
            return Status::bad_request("dryRun is not supported");
        }
        let found = self
            .registry
            .barrier()
            .await
            .and_then(|()| self.registry.look(&request.key()));
        let message = format!(
            "{}/{} is not served yet: Holdfast does not connect to kubelets, so kubectl logs, exec, attach and port-forward \
             do not work",
            request.kind.plural, request.target.subresource
        );
        match found {
            Ok(Some(_)) => Status::new(Reason::MethodNotAllowed, message),
            Ok(None) if request.kind.plural == "services" => Status::new(
                Reason::ServiceUnavailable,
                format!(
                    "no endpoints available for service {:?}",
                    request.target.name
                ),
            ),
            Ok(None) => Status::not_found(request.about()),
            Err(error) => error,
        }
    }

    /// Lets an answer that never ends go on only while its user has the right. Its audit trail ends with it.
    fn while_allowed(
        self: &Arc<Self>,
        response: Response<Body>,
        pass: Pass,
        visit: &mut Visit<'_>,
    ) -> Response<Body> {
        visit.trail.started();
        let state = (
            self.clone(),
            pass,
            visit.asked.clone(),
            std::mem::take(&mut visit.trail),
        );
        response.map(|body| {
            let Body::Other(body) = body else { return body };
            let frames = stream::unfold((body, state), |(mut body, mut state)| async move {
                let frame = body.frame().await?;
                let (api, pass, asked, _) = &mut state;
                api.may_go_on(pass, asked)
                    .await
                    .then_some((frame, (body, state)))
            });
            Body::Other(Box::pin(StreamBody::new(frames)))
        })
    }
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
    let is_odd = if kind.namespaced {
        target.namespace.is_empty() && !target.name.is_empty()
    } else {
        !target.namespace.is_empty()
    };
    let has_part = target.subresource.is_empty() || kind.subresource(&target.subresource).is_some();
    if !is_odd && !has_part && kind.custom.is_some() {
        return Err(Status::not_found(meta::about(kind, &target.name)));
    }
    if is_odd || !has_part || target.goes_on && target.subresource != "proxy" {
        return Err(unknown());
    }
    Ok(kind.clone())
}

/// A warning for kinds that are stored, but have no effect yet.
fn without_effect(kind: &Kind) -> Option<String> {
    let missing = match kind.group.as_str() {
        "flowcontrol.apiserver.k8s.io" => "each user gets the same share of the server",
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
    let fits_path = match *verb {
        "create" => target.name.is_empty() == target.subresource.is_empty(),
        "update" | "patch" => !target.name.is_empty(),
        verb => !verb.is_empty(),
    };
    let lacks_namespace =
        kind.namespaced && target.namespace.is_empty() && !matches!(*verb, "list" | "watch");
    // Clients such as Crossplane rely on this difference between custom and built-in resources.
    if lacks_namespace && kind.custom.is_some() {
        return Err(unknown());
    }
    if !is_offered || !fits_path || lacks_namespace {
        return Err(not_allowed());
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
