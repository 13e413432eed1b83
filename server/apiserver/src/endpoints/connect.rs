//! Serves the requests that another server responds to: the subresources that connect to a kubelet or a pod, and
//! aggregated APIs.
//!
//! Such a request is authorized once, at the latest revision, and is never retried. It takes no seat, because the backend
//! may hang, but counts as one of the streams of its flow.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_machinery::auth::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_net::body::Body;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use percent_encoding::percent_decode_str;

use super::Handler;
use super::filters::RequestContext;
use crate::aggregator::Backend;
use crate::authentication::preconditions::AuthContext;
use crate::error::method_not_allowed;
use crate::flowcontrol::RequestClass;
use crate::flowcontrol::pacer::CHEAP_WITHOUT_SEAT;
use crate::proxy::{self, rewrite, websocket};
use crate::registry::core::location::connect_options;
use crate::request::Request;
use crate::request::info::RequestInfo;
use crate::request::path::{Path, Query, Target};
use crate::request::recorder::Recorder;
use crate::response;

/// The subresources that [`Handler::connect`] serves.
pub(super) const SUBRESOURCES: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];

/// The limits for reading the error message of a kubelet.
const MAX_ERROR_BYTES: usize = 50_000;
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);

impl Handler {
    /// Serves one of [`SUBRESOURCES`].
    pub(super) async fn connect(
        &self,
        context: &mut RequestContext<'_>,
        auth: &AuthContext,
        resource: Arc<ApiResource>,
        target: &Target,
    ) -> Result<Response<Body>, Status> {
        let info = context.info.clone();
        let is_stream = !matches!(&*target.subresource, "log" | "proxy");
        let is_allowed = match &*target.subresource {
            "proxy" => !info.verb.is_empty() || info.method == Method::OPTIONS,
            _ => info.method == Method::GET || is_stream && info.method == Method::POST,
        };
        if !is_allowed || target.is_legacy_watch {
            return Err(method_not_allowed());
        }
        if info.query.contains("dryRun") {
            return Err(Status::bad_request("dryRun is not supported"));
        }
        let mut request = Request {
            auth: auth.clone(),
            target: target.clone(),
            query: info.query.clone(),
            is_internal: false,
            recorder: Recorder::new(),
            ..self.registry.internal_request("connect", &resource, "", "")
        };
        // A WebSocket is opened with GET, but read access must not be enough to run a command.
        if is_stream && info.verb != "create" {
            let attrs = Attributes {
                verb: "create",
                ..info.attributes()
            };
            let decision = self.authorizer.authorize(&auth.user, &attrs).await;
            request
                .auth
                .permission
                .add(&decision.into_result(&auth.user, &attrs)?);
        }
        if target.subresource == "proxy" {
            request.body = context.body.read().await?;
        }
        let permit = self.flow_control.stream_permit(
            self.classifier.flow(context, &auth.user),
            request.body.len(),
        )?;
        request.auth.revalidate(&self.storage).await?;
        context.is_forwarded = true;
        let pacer = self
            .flow_control
            .pacer(self.classifier.flow(context, &auth.user));
        let response = async {
            match &*target.subresource {
                "log" => self.log(context, target).await,
                "proxy" => self.proxy(context, &request).await,
                _ => self.stream(context, &request).await,
            }
        };
        let response = pacer
            .run(CHEAP_WITHOUT_SEAT, Box::pin(response).as_mut())
            .await;
        let mut response = response?;
        response::add_warnings(&mut response, &std::mem::take(&mut context.error_warnings));
        Ok(proxy::hold(response, permit))
    }

    /// Forwards a request to an extension API server, on behalf of its user.
    pub(super) async fn forward_to_aggregated(
        &self,
        context: &mut RequestContext<'_>,
        auth: &AuthContext,
        backend: &Backend,
    ) -> Result<Response<Body>, Status> {
        let path = aggregated_path(&context.info)?;
        backend.check_available()?;
        let body = context.body.read().await?;
        let permit = self
            .flow_control
            .stream_permit(self.classifier.flow(context, &auth.user), body.len())?;
        auth.revalidate(&self.storage).await?;
        context.is_forwarded = true;
        let (info, headers) = (&context.info, self.forwarded_headers(context));
        let response = backend.forward(
            &self.storage,
            &auth.user,
            (&info.method, &path),
            headers,
            body,
        );
        Ok(proxy::hold(response.await?, permit))
    }

    async fn log(
        &self,
        context: &RequestContext<'_>,
        target: &Target,
    ) -> Result<Response<Body>, Status> {
        let info = &context.info;
        let body = match self.registry.log_location(target, &info.query)? {
            Some(url) => {
                let client = match info.query.is_true("insecureSkipTLSVerifyBackend") {
                    true => &self.clients.unverified_kubelet,
                    false => &self.clients.kubelet,
                };
                let response =
                    proxy::forward(client, &Method::GET, &url, HeaderMap::new(), Bytes::new())
                        .await?;
                if !response.status().is_success() {
                    return Err(kubelet_error(proxy::reject_redirect(response)?).await);
                }
                response.into_body()
            }
            None => Body::Empty,
        };
        if websocket::is_requested(&info.headers) {
            return websocket::respond(&info.headers, body);
        }
        let mut response = Response::new(body);
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        response.headers_mut().insert(
            header::X_CONTENT_TYPE_OPTIONS,
            HeaderValue::from_static("nosniff"),
        );
        Ok(response)
    }

    /// Serves `exec`, `attach` and `portforward`. The client and the kubelet negotiate SPDY or WebSocket.
    async fn stream(
        &self,
        context: &mut RequestContext<'_>,
        request: &Request,
    ) -> Result<Response<Body>, Status> {
        let options = self.admit(context, request, "").await?;
        let url = self.registry.stream_location(&request.target, &options)?;
        if !proxy::is_upgrade(&context.info.headers) {
            return Err(Status::bad_request("Upgrade request required"));
        }
        let headers = self.forwarded_headers(context);
        let response = proxy::forward(
            &self.clients.kubelet,
            &context.info.method,
            &url,
            headers,
            Bytes::new(),
        )
        .await?;
        match response.status() {
            StatusCode::SWITCHING_PROTOCOLS => Ok(response),
            _ => Err(kubelet_error(proxy::reject_redirect(response)?).await),
        }
    }

    async fn proxy(
        &self,
        context: &mut RequestContext<'_>,
        request: &Request,
    ) -> Result<Response<Body>, Status> {
        let info = context.info.clone();
        let (prefix, path) = split_proxy_path(info.uri.path(), request.resource.namespaced);
        let options = self.admit(context, request, path).await?;
        let location = {
            // Finding an endpoint reads all EndpointSlices of the namespace.
            let class = if request.target.plural == "services" {
                RequestClass::List
            } else {
                RequestClass::Get
            };
            let _seat = self
                .flow_control
                .seat(self.classifier.flow(context, &request.auth.user), class, 0)
                .await?;
            let deadline =
                tokio::time::Instant::now().checked_add(self.registry.options.request_timeout);
            super::filters::deadline::enforce(
                deadline,
                true,
                std::pin::pin!(self.registry.proxy_location(&request.target)),
            )
            .await?
        };
        let query = info
            .uri
            .query()
            .map(|query| format!("?{query}"))
            .unwrap_or_default();
        // Relative links work only below a trailing slash.
        if path.is_empty() && info.is_read() && !proxy::is_upgrade(&info.headers) {
            let response = Response::builder()
                .status(StatusCode::MOVED_PERMANENTLY)
                .header(header::LOCATION, format!("{prefix}/{query}"));
            return response
                .body(Body::Empty)
                .map_err(|error| Status::bad_request(error.to_string()));
        }
        let path = options["path"].text();
        let url = format!(
            "{}/{}{query}",
            location.origin,
            path.strip_prefix('/').unwrap_or(path)
        );
        let mut headers = self.forwarded_headers(context);
        // A compressed page could not be rewritten.
        headers.remove(header::ACCEPT_ENCODING);
        headers.extend(
            HeaderValue::from_str(info.uri.path())
                .map(|uri| (header::HeaderName::from_static("x-forwarded-uri"), uri)),
        );
        let client = match location.is_kubelet {
            true => &self.clients.kubelet,
            false => &self.clients.workload,
        };
        let response =
            proxy::forward(client, &info.method, &url, headers, request.body.clone()).await?;
        Ok(rewrite::response(response, &location.origin, prefix))
    }

    /// Returns the options of a connection after admission.
    async fn admit(
        &self,
        context: &mut RequestContext<'_>,
        request: &Request,
        path: &str,
    ) -> Result<Value, Status> {
        let kind = request
            .resource
            .subresource(&request.target.subresource)
            .and_then(|subresource| subresource.kind.as_deref());
        let kind = ApiResource::of_subresource("", kind.ok_or_else(method_not_allowed)?);
        let options = connect_options(&kind.kind, &request.query, path)?;
        let result = self
            .registry
            .admission
            .admit_connection(request, &kind, options)
            .await;
        let notes = request.recorder.take();
        context.audit_context.record_admission(notes.annotations);
        context.error_warnings = notes.warnings;
        result
    }

    fn forwarded_headers(&self, context: &RequestContext<'_>) -> HeaderMap {
        let is_identity = |name: &str| {
            self.auth_options
                .request_header
                .as_ref()
                .is_some_and(|proxy| {
                    let mut names = [
                        &proxy.username_headers,
                        &proxy.uid_headers,
                        &proxy.group_headers,
                    ]
                    .into_iter()
                    .flatten();
                    names.any(|other| other.eq_ignore_ascii_case(name))
                        || proxy
                            .extra_prefixes
                            .iter()
                            .any(|prefix| name.starts_with(&prefix.to_ascii_lowercase()))
                })
        };
        let mut headers = proxy::request_headers(
            &context.info.headers,
            context.peer.address.ip(),
            is_identity,
        );
        headers.insert(response::AUDIT_ID.clone(), context.info.id.clone());
        headers
    }
}

/// Returns the path and the query for an extension API server, which must read them as they were authorized. Go decodes a
/// path before it splits it, and drops a parameter that has a semicolon or a bad escape.
fn aggregated_path(info: &RequestInfo) -> Result<String, Status> {
    let path = info.uri.path();
    let has_escaped_slash = matches!(&info.path, Path::Resource(target)
        if [&target.namespace, &target.plural, &target.name, &target.subresource]
            .iter()
            .any(|segment| segment.contains('/')));
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    if has_escaped_slash
        || decoded
            .split('/')
            .any(|segment| matches!(segment, "." | ".."))
    {
        return Err(Status::bad_request(
            "a segment of the path may not be '.' or '..', or contain '/'",
        ));
    }
    Ok(match info.uri.query() {
        Some(query) => format!("{path}?{}", Query::parse(Some(query)).encode()),
        None => path.to_owned(),
    })
}

/// Splits a path after its segment `proxy`.
fn split_proxy_path(path: &str, is_namespaced: bool) -> (&str, &str) {
    let start = path.len() - path.trim_start_matches('/').len();
    let end = path[start..]
        .match_indices('/')
        .nth(if is_namespaced { 6 } else { 4 });
    let (prefix, rest) = path.split_at(end.map_or(path.len(), |(index, _)| start + index));
    // With two leading slashes, a redirect would name another host.
    (&prefix[start.saturating_sub(1)..], rest)
}

/// Converts the response of a kubelet that has refused a request.
async fn kubelet_error(response: Response<Body>) -> Status {
    let code = response.status();
    let body = tokio::time::timeout(
        ERROR_TIMEOUT,
        Limited::new(response.into_body(), MAX_ERROR_BYTES).collect(),
    )
    .await;
    let body = body
        .ok()
        .and_then(Result::ok)
        .unwrap_or_default()
        .to_bytes();
    let text = String::from_utf8_lossy(&body);
    let text = text.trim_end();
    match code {
        StatusCode::BAD_REQUEST => Status::bad_request(text),
        StatusCode::NOT_FOUND => Status::new(Reason::NotFound, text),
        // These are not about the credentials of the client.
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Status::internal_error(&format!(
            "the kubelet responded with {code}: {text}; check --kubelet-client-certificate and its permissions"
        )),
        _ => Status::internal_error(&format!("the kubelet responded with {code}: {text}")),
    }
}
