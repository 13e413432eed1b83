//! The filters that every request passes through: cross-site check, deadline, authentication, audit, impersonation
//! and authorization.

pub(crate) mod cross_site;
pub(crate) mod deadline;
pub(crate) mod impersonation;
pub(crate) mod priority;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::auth::{ANONYMOUS_USER, Attributes, UserInfo};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_net::body::Body;
use holdfast_net::listener::{Peer, RequestBody};
use holdfast_net::panics;
use http::header::CONNECTION;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::BodyExt as _;
use tokio::time::Instant;

use super::Handler;
use super::handlers::LazyBody;
use crate::audit::AuditContext;
use crate::authentication::preconditions::AuthContext;
use crate::flowcontrol::{BudgetPermit, ResponseBudget, tenant};
use crate::request::info::RequestInfo;
use crate::request::negotiation;
use crate::request::path::Path;
use crate::{proxy, response};

/// How often a request is attempted while the permissions of its user keep changing.
const MAX_AUTH_ATTEMPTS: usize = 8;

/// The web UI shows all objects, so it requires the permission to list all of them.
const LIST_EVERYTHING: Attributes<'static> = Attributes {
    verb: "list",
    path: None,
    group: "*",
    version: "*",
    resource: "*",
    subresource: "",
    namespace: "",
    name: "",
    field_selector: "",
};

/// The state of a request in flight.
pub(crate) struct RequestContext<'a> {
    pub(crate) peer: &'a Peer,
    pub(crate) info: Arc<RequestInfo>,
    pub(crate) body: LazyBody,
    pub(crate) deadline: Option<Instant>,
    pub(crate) audit_context: AuditContext,
    /// The user, once authenticated.
    user: Option<Arc<UserInfo>>,
    /// Whether the path names a served resource.
    pub(crate) is_served_resource: bool,
    /// Whether the request may have been sent to another server, so that it must not be retried.
    pub(crate) is_forwarded: bool,
    /// The warnings to send if the request fails.
    pub(crate) error_warnings: Vec<String>,
    /// Charges a large response to its user until the client has read it.
    pub(crate) response_permit: Option<BudgetPermit>,
    /// The budget of the flow that gave the request a seat.
    pub(crate) response_budget: ResponseBudget,
}

impl Handler {
    /// Runs a request through the filters and its handler.
    pub(crate) async fn serve(
        self: &Arc<Self>,
        peer: &Peer,
        request: http::Request<RequestBody>,
    ) -> Response<Body> {
        peer.client.set_anonymous();
        let cross_site_check = cross_site::check(&request, !peer.is_secure);
        let (head, body) = request.into_parts();
        let mut context = RequestContext {
            peer,
            info: Arc::new(RequestInfo::parse(head)),
            body: LazyBody {
                incoming: Some(body),
                bytes: Bytes::new(),
            },
            audit_context: AuditContext::default(),
            deadline: None,
            user: None,
            is_served_resource: false,
            is_forwarded: false,
            error_warnings: Vec::new(),
            response_permit: None,
            response_budget: ResponseBudget::default(),
        };
        let response = match cross_site_check {
            Ok(()) => self.run_contained(&mut context).await,
            Err(error) => {
                if let Some(audit) = &self.audit {
                    context.audit_context = audit.begin(peer, &context.info, None);
                }
                Err(error)
            }
        };
        match &response {
            Ok(response) => context
                .audit_context
                .record_status(response.status().as_u16()),
            Err(error) => context.audit_context.record_error(error),
        }
        let info = &context.info;
        let mut response = response.unwrap_or_else(|error| match error.reason {
            Reason::Forbidden if self.is_page(info) && context.user.is_some() => {
                self.ui.forbidden_page()
            }
            _ => response::status(&error, negotiation::prefers_protobuf_errors(&info.headers)),
        });
        response::add_warnings(&mut response, &context.error_warnings);
        // Only on a new connection can a load balancer send the client's retry to another member.
        if response.status() >= StatusCode::BAD_REQUEST && self.storage.is_cut_off() {
            response
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }
        // IDs never repeat. Marking the header as sensitive keeps it out of the HPACK table.
        let mut id = info.id.clone();
        id.set_sensitive(true);
        response
            .headers_mut()
            .insert(response::AUDIT_ID.clone(), id);
        self.record(&context, response.status());
        let response = response.map(|body| context.response_budget.count_unsent(body));
        let Some(permit) = context.response_permit else {
            return response;
        };
        response.map(|body| {
            Body::Abortable(Box::pin(
                body.map_frame(move |frame| frame.map_data(|bytes| permit.hold(bytes))),
            ))
        })
    }

    /// Runs the filters and the handler until the deadline, and turns a panic into an error.
    async fn run_contained(
        self: &Arc<Self>,
        context: &mut RequestContext<'_>,
    ) -> Result<Response<Body>, Status> {
        context.deadline = self.deadline(&context.info)?;
        let (deadline, is_read) = (context.deadline, context.info.is_read());
        let result = {
            let filters = pin!(self.run_filters(context));
            panics::catch_async(
                "request",
                pin!(deadline::enforce(deadline, is_read, filters)),
            )
            .await
        };
        result.unwrap_or_else(|panicked| {
            let user = context.user.as_ref().map_or("", |user| &user.name);
            let (verb, path) = (&*context.info.verb, context.info.uri.path());
            tracing::error!(verb, path, user, "a request caused a panic");
            Err(Status::internal_error(&panicked.to_string()))
        })
    }

    async fn run_filters(
        self: &Arc<Self>,
        context: &mut RequestContext<'_>,
    ) -> Result<Response<Body>, Status> {
        // Its credentials and permissions may be weeks old.
        if self.host.is_starting() {
            let first_segment = context.info.uri.path().split('/').nth(1);
            if !matches!(
                first_segment,
                Some("healthz" | "livez" | "readyz" | "version" | "metrics")
            ) {
                return Err(crate::error::cut_off());
            }
        }
        for _ in 0..MAX_AUTH_ATTEMPTS {
            context.error_warnings.clear();
            (context.response_permit, context.response_budget) = Default::default();
            let auth = self
                .flow_control
                .run_unclassified(None, pin!(self.authenticate_request(context)))
                .await?;
            let user = auth.user.clone();
            let auth = self
                .flow_control
                .run_unclassified(Some(&user), pin!(self.authorize_request(context, auth)))
                .await?;
            let response = self.route(context, &auth).await;
            if context.is_forwarded {
                return Ok(self.finish_forwarded(response?, auth, context));
            }
            // A read may have caught up to a revision at which the permission is revoked. A write checks that in its
            // transaction.
            let needs_recheck = context.info.is_read()
                || response
                    .as_ref()
                    .is_err_and(|error| error.reason == Reason::Conflict);
            if !needs_recheck || auth.holds(&self.storage) {
                return match response {
                    Ok(response) if self.is_watch(&context.info) => {
                        Ok(self.stream_while_authorized(response, auth, context))
                    }
                    response => response,
                };
            }
        }
        let message = "the permissions of the user keep changing, please try again later";
        Err(Status::new(Reason::TooManyRequests, message).with_retry_after(1))
    }

    /// Keeps the audit event of a forwarded request open until its response ends.
    fn finish_forwarded(
        self: &Arc<Self>,
        response: Response<Body>,
        auth: AuthContext,
        context: &mut RequestContext<'_>,
    ) -> Response<Body> {
        if context.info.verb == "watch" && response.status() == StatusCode::OK {
            return self.stream_while_authorized(response, auth, context);
        }
        context
            .audit_context
            .record_started(response.status().as_u16());
        proxy::hold(response, std::mem::take(&mut context.audit_context))
    }

    async fn authenticate_request(
        &self,
        context: &mut RequestContext<'_>,
    ) -> Result<AuthContext, Status> {
        let RequestContext {
            peer,
            info,
            audit_context,
            ..
        } = context;
        let authenticated = self
            .authenticator
            .authenticate(peer, &info.headers, info.uri.path())
            .await;
        if let Some(audit) = self.audit.as_ref().filter(|_| !audit_context.is_enabled()) {
            *audit_context = audit.begin(
                peer,
                info,
                authenticated.as_ref().ok().map(|auth| &*auth.user),
            );
        }
        let auth = authenticated.map_err(|message| {
            tracing::debug!(error = message, peer = %peer.address, "cannot authenticate a request to the Kubernetes API");
            audit_context.annotate("holdfast/authentication-failure", &message);
            Status::new(Reason::Unauthorized, "Unauthorized")
        })?;
        if auth.user.name != ANONYMOUS_USER {
            peer.client.set_authenticated(tenant(&auth.user));
        }
        context.user = Some(auth.user.clone());
        Ok(auth)
    }

    async fn authorize_request(
        &self,
        context: &mut RequestContext<'_>,
        mut auth: AuthContext,
    ) -> Result<AuthContext, Status> {
        let RequestContext {
            info,
            audit_context,
            ..
        } = context;
        if Self::is_impersonating(&info.headers) {
            Box::pin(self.impersonate(&mut auth, &info.headers)).await?;
            audit_context.record_impersonation(&auth.user);
        }
        let attrs = self.attributes(info);
        let decision = self.authorizer.authorize(&auth.user, &attrs).await;
        audit_context.annotate(
            "authorization.k8s.io/decision",
            if decision.preconditions.is_some() {
                "allow"
            } else {
                "forbid"
            },
        );
        audit_context.annotate(
            "authorization.k8s.io/reason",
            decision.reason.as_deref().unwrap_or_default(),
        );
        auth.permission = decision.into_result(&auth.user, &attrs)?;
        Ok(auth)
    }

    /// Returns whether a long-running request may continue. If its preconditions no longer hold, another role may still
    /// allow it.
    pub(crate) async fn may_continue(&self, auth: &mut AuthContext, info: &RequestInfo) -> bool {
        if !auth.permission.holds(&self.storage) {
            match Box::pin(
                self.authorizer
                    .authorize(&auth.user, &self.attributes(info)),
            )
            .await
            .preconditions
            {
                Some(preconditions) => auth.permission = preconditions,
                None => return false,
            }
        }
        auth.identity.holds(&self.storage)
    }

    /// Records the metrics of a request, and logs it if it was slow.
    fn record(
        &self,
        RequestContext {
            info,
            user,
            peer,
            is_served_resource,
            ..
        }: &RequestContext<'_>,
        code: StatusCode,
    ) {
        let elapsed = info.received_at.elapsed();
        // Clients control paths and methods, so only known ones become labels.
        let attrs = if *is_served_resource {
            info.attributes()
        } else {
            Attributes::default()
        };
        self.metrics.record_request(&attrs, code.as_str(), elapsed);
        if elapsed >= self.registry.options.slow_request_threshold {
            tracing::warn!(
                verb = %info.verb,
                path = info.uri.path(),
                code = code.as_u16(),
                took_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX),
                user = user.as_ref().map_or("", |user| &user.name),
                peer = %peer.address,
                audit_id = info.id.to_str().unwrap_or_default(),
                "slow request"
            );
        }
    }

    /// Returns the attributes with which a request is authorized.
    fn attributes<'a>(&self, info: &'a RequestInfo) -> Attributes<'a> {
        if matches!(info.path, Path::Ui(_)) || self.is_page(info) {
            LIST_EVERYTHING
        } else {
            info.attributes()
        }
    }
}
