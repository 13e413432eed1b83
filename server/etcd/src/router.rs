//! Routes the requests of a client port to the gRPC services or the HTTP handler.

use std::sync::Arc;

use holdfast_net::body::Body;
use holdfast_net::listener::{Peer, RequestBody, Serve};
use holdfast_store::Store;
use http::header::CONTENT_TYPE;
use http::{Request, Response, Version};
use tokio::sync::watch::Receiver;

use crate::authentication::Authenticator;
use crate::dispatch::dispatch;
use crate::grpc::GrpcBody;
use crate::http::HttpHandler;
use crate::service::{Options, Service};

/// Serves gRPC and HTTP on `--listen-client-urls`. There is one per node, shared by all connections.
pub struct Router {
    service: Service,
    http: HttpHandler,
}

/// Serves only the HTTP part of a [`Router`], for `--listen-client-http-urls`.
pub struct HttpOnlyRouter(pub Arc<Router>);

impl Router {
    /// Creates the router of a node. `draining` becomes true once the clients have been told to reconnect elsewhere.
    pub fn new(
        store: Store,
        http: HttpHandler,
        authenticator: Authenticator,
        options: Options,
        draining: Receiver<bool>,
    ) -> Arc<Self> {
        let service = Service::new(store, authenticator, options, draining);
        Arc::new(Self { service, http })
    }

    /// Serves a non-gRPC request. The future is boxed to keep the tasks of gRPC streams small.
    async fn serve_http(&self, peer: &Peer, request: Request<RequestBody>) -> Response<Body> {
        Box::pin(self.http.respond(&self.service, peer, request)).await
    }
}

impl Serve for Router {
    async fn respond(&self, peer: &Peer, request: Request<RequestBody>) -> Response<Body> {
        if is_grpc(&request) {
            dispatch(&self.service, peer, request.map(GrpcBody::Grpc)).await
        } else {
            self.serve_http(peer, request).await
        }
    }
}

impl Serve for HttpOnlyRouter {
    async fn respond(&self, peer: &Peer, request: Request<RequestBody>) -> Response<Body> {
        self.0.serve_http(peer, request).await
    }
}

/// Returns whether a request is gRPC: HTTP/2 with gRPC's content type, which may have a `+` or `;` suffix.
fn is_grpc(request: &Request<RequestBody>) -> bool {
    request.version() == Version::HTTP_2
        && request
            .headers()
            .get(CONTENT_TYPE)
            .is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"))
}
