//! Routes an authorized request. For a resource request, builds a [`Request`], acquires a seat and calls the registry.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::Either;
use futures_util::{StreamExt as _, stream};
use holdfast_machinery::aggregation;
use holdfast_machinery::auth::MASTERS_GROUP;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_net::body::Body;
use holdfast_net::listener::{RequestBody, RequestBodyError};
use holdfast_net::offload::CancellationFlag;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt as _, LengthLimitError, Limited, StreamBody};
use tokio::runtime::Handle;

use super::filters::{RequestContext, deadline};
use super::{Handler, connect};
use crate::aggregator::Backend;
use crate::authentication::preconditions::AuthContext;
use crate::discovery::{ResourceSet, documents};
use crate::error::{method_not_allowed, path_not_found};
use crate::flowcontrol::{FlowControl, RequestClass, Seat};
use crate::registry::apiextensions::customresource::check_crd_current;
use crate::request::negotiation::Encoding;
use crate::request::path::{Path, Target};
use crate::request::recorder::Recorder;
use crate::request::{Request, negotiation, options};
use crate::response::RestResponse;
use crate::storage::StorageError;
use crate::{flowcontrol, meta, response};

/// The maximum size of a request body.
const MAX_BODY_BYTES: usize = 3 * 1024 * 1024;

/// The memory of a request that waits for its body.
const REQUEST_OVERHEAD_BYTES: usize = 16 * 1024;

/// The timeout for reading a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// Requests with a body of at least this size run on dedicated threads, so that they do not block other connections.
const LARGE_BODY_BYTES: usize = 64 * 1024;

/// So do updates of an object of this size, which is validated again however small the patch is.
const LARGE_OBJECT_BYTES: usize = 256 * 1024;

/// How long a large request may wait for a thread.
const LARGE_REQUEST_QUEUE_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a request is attempted while its CRD keeps changing.
const MAX_CRD_ATTEMPTS: usize = 5;

/// The body of a request. It is read once, and only after authorization.
pub(crate) struct LazyBody {
    pub(super) incoming: Option<RequestBody>,
    pub(super) bytes: Bytes,
}

impl LazyBody {
    pub(super) async fn read(&mut self) -> Result<Bytes, Status> {
        if let Some(body) = self.incoming.take() {
            self.bytes = read_body(body).await?;
        }
        Ok(self.bytes.clone())
    }
}

impl Handler {
    /// Handles an authorized request.
    pub(crate) async fn route(
        self: &Arc<Self>,
        context: &mut RequestContext<'_>,
        auth: &AuthContext,
    ) -> Result<Response<Body>, Status> {
        let info = context.info.clone();
        let (query, headers) = (&info.query, &info.headers);
        if let Some(backend) = self.find_backend(&info.path).await {
            return Box::pin(self.forward_to_aggregated(context, auth, &backend)).await;
        }
        if info.is_read()
            && !matches!(&info.path, Path::Resource(target) if target.subresource == "proxy")
        {
            // The connection would buffer a body that is never read.
            context.body.incoming = None;
        }
        let target = match &info.path {
            Path::Resource(target) => target,
            Path::Unknown => return Err(path_not_found()),
            Path::Ui(_) if !info.is_read() => return Err(path_not_found()),
            _ if !info.is_read() => return Err(method_not_allowed()),
            Path::Root if self.is_page(&info) => {
                return self.serve_ui("", query, &auth.user).await;
            }
            Path::Ui(name) => {
                let _seat = self
                    .non_resource_seat(context, auth, RequestClass::Get)
                    .await?;
                return self.serve_ui(name, query, &auth.user).await;
            }
            Path::Version => return Ok(documents::version(self.registry.options.holdfast_version)),
            Path::Health(check) => return self.health(check, query).ok_or_else(path_not_found),
            Path::Metrics => {
                let _seat = self
                    .non_resource_seat(context, auth, RequestClass::List)
                    .await?;
                let (content_type, text) = self.host.render_metrics();
                return Ok(response::bytes_response(
                    StatusCode::OK,
                    HeaderValue::from_static(content_type),
                    text.into(),
                ));
            }
            Path::OpenId | Path::Jwks => return self.openid(info.path == Path::Jwks),
            document => {
                let _seat = self
                    .non_resource_seat(context, auth, RequestClass::Get)
                    .await?;
                let latest = self.registry.latest_resource_set().await;
                // Without a leader, serve the local state.
                let resource_set = latest.unwrap_or_else(|_| self.resource_sets.current());
                let found = resource_set
                    .documents
                    .respond(document, query.get("hash"), headers);
                return found.ok_or_else(path_not_found);
            }
        };
        let resource = match find_resource(&self.resource_sets.current(), target) {
            Ok(resource) => resource,
            // Its CRD may be new.
            Err(_) => find_resource(&*self.resource_sets.latest(&self.storage).await?, target)?,
        };
        context.is_served_resource = true;
        if connect::SUBRESOURCES.contains(&target.subresource.as_str()) {
            return Box::pin(self.connect(context, auth, resource, target)).await;
        }
        // Execute exactly the verb that was authorized.
        let std::borrow::Cow::Borrowed(verb) = info.verb else {
            return Err(method_not_allowed());
        };
        let mut request = Request {
            auth: auth.clone(),
            verb,
            output: negotiation::negotiate(
                headers,
                verb,
                &resource,
                target,
                query,
                self.storage.now(),
            )?,
            resource,
            target: target.clone(),
            query: query.clone(),
            headers: headers.clone(),
            body: Bytes::new(),
            is_internal: false,
            bulkhead: None,
            deadline: context.deadline,
            recorder: Recorder::default(),
        };
        if !info.is_read() {
            request.bulkhead = self.registry.admission.bulkhead(&request);
            request.recorder = Recorder::new();
        }
        self.handle_resource_request(request, context).await
    }

    /// Returns the extension API server that serves a path.
    async fn find_backend(&self, path: &Path) -> Option<Arc<Backend>> {
        let (group, version) = path.group_version()?;
        if aggregation::is_builtin(group) {
            return None;
        }
        let aggregator = &self.registry.aggregator;
        let is_local = match path {
            Path::Resource(target) => self
                .resource_sets
                .current()
                .scheme
                .find_resource(group, version, &target.plural)
                .is_some(),
            _ => false,
        };
        if !is_local && aggregator.backend(group, version).is_none() {
            // Its APIService may be new. If this fails, so does the lookup of a CRD.
            Box::pin(self.registry.latest_resource_set()).await.ok()?;
        }
        aggregator.backend(group, version)
    }

    /// Returns whether a request must run on a dedicated thread.
    fn is_large(&self, request: &Request) -> bool {
        request.body.len() >= LARGE_BODY_BYTES
            || matches!(request.verb, "patch" | "update")
                && self.storage.stored_size(&request.key()) >= LARGE_OBJECT_BYTES
    }

    async fn non_resource_seat(
        &self,
        context: &mut RequestContext<'_>,
        auth: &AuthContext,
        class: RequestClass,
    ) -> Result<Seat<'_>, Status> {
        let seat = self
            .flow_control
            .seat(self.classifier.flow(context, &auth.user), class, 0)
            .await?;
        context.response_budget = seat.response_budget();
        Ok(seat)
    }

    /// Waits for a flow control seat for a resource request.
    async fn seat<'a>(
        &self,
        flow_control: &'a FlowControl,
        request: &Request,
        context: &RequestContext<'_>,
    ) -> Result<Seat<'a>, Status> {
        let is_resumed = !matches!(request.query.get("resourceVersion"), "" | "0")
            && !request.query.contains("sendInitialEvents");
        let class = match request.verb {
            "get" => RequestClass::Get,
            "watch" if is_resumed => RequestClass::Get,
            "list" | "watch" if context.info.attributes().name.is_empty() => RequestClass::List,
            "list" | "watch" => RequestClass::Get,
            "deletecollection" => RequestClass::DeleteCollection,
            _ if self.is_large(request) => RequestClass::LargeWrite,
            _ => RequestClass::Write,
        };
        flow_control
            .seat(
                self.classifier.flow(context, &request.auth.user),
                class,
                request.body.len(),
            )
            .await
    }

    /// Handles a resource request.
    async fn handle_resource_request(
        self: &Arc<Self>,
        mut request: Request,
        context: &mut RequestContext<'_>,
    ) -> Result<Response<Body>, Status> {
        check_verb_supported(&request)?;
        options::validate(&request)?;
        let faults = self.registry.options.faults.as_ref();
        let faults = faults.filter(|faults| faults.applies_to(&request.resource, &request.headers));
        if request.verb == "watch" {
            // An administrator may start thousands of watches concurrently, which is more than the queue holds.
            let seat = match request.auth.user.is_in_group(MASTERS_GROUP) {
                true => None,
                false => Some(self.seat(&self.flow_control, &request, context).await?),
            };
            let budget = seat.as_ref().map(Seat::response_budget).unwrap_or_default();
            let permit = budget.watch_permit(context.info.uri.query().map_or(0, str::len))?;
            let watch = pin!(
                self.registry
                    .watch(&request, (budget, permit), faults.cloned())
            );
            return match &seat {
                Some(seat) => seat.run(watch).await,
                None => watch.await,
            };
        }
        // Read the body first, so that a slow client does not occupy a seat.
        if !context.info.is_read() {
            request.body = context.body.read().await?;
        }
        // Requests that may wait for a webhook do not take the seats of other requests.
        let (webhook, bulkhead) = (
            self.storage.webhooks.for_resource(&request.resource),
            request.bulkhead.clone(),
        );
        let flow_control = match (&bulkhead, &webhook) {
            (_, Some(webhook)) => &webhook.flow_control,
            (Some(bulkhead), None) => &bulkhead.flow_control,
            (None, None) => &self.flow_control,
        };
        let seat = self.seat(flow_control, &request, context).await?;
        context.response_budget = seat.response_budget();
        let _webhook_seat = webhook
            .as_ref()
            .map(|webhook| flowcontrol::try_seat(&webhook.seats))
            .transpose()?;
        if self.storage.is_confidential(&request.resource) {
            context.audit_context.redact_errors();
        }
        context.audit_context.record_request(&request);
        let response = match faults {
            Some(faults) => Box::pin(self.handle_with_faults(&mut request, faults)).await,
            None => {
                seat.run(pin!(self.handle_with_current_crd(&mut request)))
                    .await
            }
        };
        let notes = request.recorder.take();
        context.audit_context.record_admission(notes.annotations);
        let mut response = match response {
            Ok(response) => response,
            Err(error) => {
                context.error_warnings = notes.warnings;
                // An error may quote a large object, in its message and again in its causes.
                context.response_permit = seat
                    .response_budget()
                    .reserve(2 * error.message.len())
                    .await;
                return Err(error);
            }
        };
        response.warnings.extend(notes.warnings);
        context.audit_context.record_response(&request, &response);
        response
            .warnings
            .extend(request.resource.deprecated.clone());
        // The request keeps its seat while it waits, so a user who never reads responses is soon rejected.
        context.response_permit = seat
            .response_budget()
            .reserve(response.budget_charge())
            .await;
        if request.output.encoding == Encoding::Json {
            return Ok(response.into_response(&request.output));
        }
        Ok(seat
            .run(pin!(async { response.into_response(&request.output) }))
            .await)
    }

    /// Executes a request. If it is rejected and its CRD has changed in the meantime, retries it with the new CRD.
    pub(super) async fn handle_with_current_crd(
        self: &Arc<Self>,
        request: &mut Request,
    ) -> Result<RestResponse, Status> {
        for _ in 0..MAX_CRD_ATTEMPTS {
            let result = if self.is_large(request) {
                self.handle_on_dedicated_thread(request.clone()).await
            } else {
                self.registry.handle(request).await
            };
            // A read has caught up with the leader, but the resource set may not have.
            let result = match result {
                Ok(response)
                    if request.resource.custom.is_some()
                        && matches!(request.verb, "get" | "list") =>
                {
                    check_crd_current(&self.registry, &request.resource)
                        .await
                        .map(|()| response)
                }
                result => result,
            };
            let error = match result {
                Err(error) if request.resource.custom.is_some() && is_rejection(&error) => error,
                result => return result,
            };
            let resource = find_resource(
                &*self.resource_sets.latest(&self.storage).await?,
                &request.target,
            )?;
            let revision =
                |resource: &ApiResource| resource.custom.as_ref().map(|crd_info| crd_info.revision);
            if revision(&resource) == revision(&request.resource) {
                return Err(error);
            }
            request.resource = resource;
        }
        Err(meta::too_many_conflicts(
            &request.resource,
            &request.target.name,
        ))
    }

    /// Executes a request on a dedicated thread.
    async fn handle_on_dedicated_thread(
        self: &Arc<Self>,
        request: Request,
    ) -> Result<RestResponse, Status> {
        let (handler, runtime) = (self.clone(), Handle::current());
        let webhook = self.storage.webhooks.for_resource(&request.resource);
        let bulkhead = request.bulkhead.clone();
        let large_requests = match (&webhook, &bulkhead) {
            (Some(webhook), _) => &webhook.large_requests,
            (None, Some(bulkhead)) => &bulkhead.large_requests,
            (None, None) => &self.large_requests,
        };
        let work = move |_: &CancellationFlag| {
            // The thread outlives a caller that has timed out.
            let handled = pin!(handler.registry.handle(&request));
            runtime.block_on(deadline::enforce(request.deadline, false, handled))
        };
        let result = large_requests
            .run(Some(LARGE_REQUEST_QUEUE_TIMEOUT), work)
            .await;
        result.unwrap_or_else(|error| {
            // Only a request that never started is certain to have changed nothing.
            if error != holdfast_net::offload::OffloadError::Timeout {
                return Err(StorageError::Stopped.into());
            }
            let message = "other large requests take too long, please try again later";
            Err(Status::new(Reason::TooManyRequests, message).with_retry_after(1))
        })
    }

    /// Ends a long-running response when its user loses the permission, and a watch at shutdown. The audit context lives as long as the body.
    pub(crate) fn stream_while_authorized(
        self: &Arc<Self>,
        response: Response<Body>,
        auth: AuthContext,
        context: &mut RequestContext<'_>,
    ) -> Response<Body> {
        context.audit_context.record_started(200);
        let state = (
            self.clone(),
            auth,
            context.info.clone(),
            std::mem::take(&mut context.audit_context),
        );
        let end = match self.is_watch(&context.info) {
            true => Either::Left(self.registry.shutdown.watch_end()),
            false => Either::Right(std::future::pending()),
        };
        response.map(|body| {
            let frames = stream::unfold((body, state), |(mut body, mut state)| async move {
                let frame = body.frame().await?;
                let (handler, auth, info, _) = &mut state;
                handler
                    .may_continue(auth, info)
                    .await
                    .then_some((frame, (body, state)))
            });
            Body::Abortable(Box::pin(StreamBody::new(frames.take_until(end))))
        })
    }
}

/// Returns whether an error means that the object was rejected or that a webhook failed, so that nothing was written.
fn is_rejection(error: &Status) -> bool {
    matches!(
        error.reason,
        Reason::Invalid
            | Reason::BadRequest
            | Reason::Conflict
            | Reason::MethodNotAllowed
            | Reason::Unknown
    )
}

/// Returns the resource that a path names.
fn find_resource(resource_set: &ResourceSet, target: &Target) -> Result<Arc<ApiResource>, Status> {
    let scheme = &resource_set.scheme;
    let found = scheme.find_resource(&target.group, &target.version, &target.plural);
    let resource = found.ok_or_else(path_not_found)?;
    let is_invalid = if resource.namespaced {
        target.namespace.is_empty() && !target.name.is_empty()
    } else {
        !target.namespace.is_empty()
    };
    let has_subresource =
        target.subresource.is_empty() || resource.subresource(&target.subresource).is_some();
    if !is_invalid && !has_subresource && resource.custom.is_some() {
        return Err(Status::not_found(meta::object_ref(resource, &target.name)));
    }
    if is_invalid || !has_subresource || target.has_trailing_path && target.subresource != "proxy" {
        return Err(path_not_found());
    }
    Ok(resource.clone())
}

/// Checks that the resource supports the verb at this path.
fn check_verb_supported(request: &Request) -> Result<(), Status> {
    let Request {
        verb,
        resource,
        target,
        ..
    } = request;
    let is_supported = match resource.subresource(&target.subresource) {
        Some(subresource) => subresource.verbs.iter().any(|item| item == verb),
        // Discovery lists fewer verbs for a terminating CRD, but its objects can still be modified.
        None => resource.supports_verb(verb) || resource.custom.is_some(),
    };
    let fits_path = match *verb {
        "create" => target.name.is_empty() == target.subresource.is_empty(),
        "update" | "patch" => !target.name.is_empty(),
        verb => !verb.is_empty(),
    };
    let lacks_namespace =
        resource.namespaced && target.namespace.is_empty() && !matches!(*verb, "list" | "watch");
    // Clients such as Crossplane rely on this difference between custom and built-in resources.
    if lacks_namespace && resource.custom.is_some() {
        return Err(path_not_found());
    }
    if !is_supported || !fits_path || lacks_namespace {
        return Err(method_not_allowed());
    }
    Ok(())
}

/// Reads a request body, subject to a size limit and a timeout.
async fn read_body(mut body: RequestBody) -> Result<Bytes, Status> {
    body.keep_whole(REQUEST_OVERHEAD_BYTES);
    let collected =
        tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect());
    match collected.await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Status::new(
            Reason::RequestEntityTooLarge,
            format!("Request entity too large: limit is {MAX_BODY_BYTES}"),
        )),
        Ok(Err(error)) => Err(match error.downcast_ref() {
            Some(crowded @ RequestBodyError::Evicted) => {
                Status::new(Reason::TooManyRequests, crowded.to_string()).with_retry_after(1)
            }
            _ => Status::bad_request(format!("the body of the request is incomplete: {error}")),
        }),
        Err(_) => Err(Status::new(
            Reason::Timeout,
            "the body of the request did not arrive in time",
        )),
    }
}
