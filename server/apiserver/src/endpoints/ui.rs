//! The hook for a web UI that shares the port, the authentication and the audit log of the API server.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::meta::status::Status;
use holdfast_net::body::Body;
use http::{HeaderMap, Response};
use tokio::sync::watch;

use super::Handler;
use crate::discovery::ResourceSet;
use crate::error::path_not_found;
use crate::request::info::RequestInfo;
use crate::request::path::{Path, Query};

/// A read-only handler for `/holdfast/<name>`, and for browsers at `/`. Its users need the `list` verb on all
/// resources.
pub trait UiHandler: Send + Sync {
    /// Returns whether a request for `/` is for the UI, and not for the discovery document.
    fn serves_root(&self, headers: &HeaderMap) -> bool;

    /// Returns whether a path streams its response. Like a watch, the stream ends when the user loses the permission.
    fn is_long_running(&self, name: &str) -> bool;

    /// Returns the response at `/` for an authenticated user who lacks the permission.
    fn forbidden_page(&self) -> Response<Body>;

    /// Serves an authorized request. Returns `None` if the path does not exist.
    fn serve<'a>(
        &'a self,
        request: UiRequest<'a>,
    ) -> BoxFuture<'a, Result<Option<Response<Body>>, Status>>;
}

/// A request to a [`UiHandler`].
pub struct UiRequest<'a> {
    /// The path segment after `/holdfast/`; empty for `/`.
    pub name: &'a str,
    /// The query parameters.
    pub query: &'a Query,
    /// The authenticated user.
    pub user: &'a UserInfo,
    /// The served resources.
    pub resource_set: watch::Receiver<Arc<ResourceSet>>,
}

impl Handler {
    /// Returns whether a request is for the UI's page at `/`.
    pub(super) fn is_page(&self, info: &RequestInfo) -> bool {
        info.path == Path::Root && self.ui.serves_root(&info.headers)
    }

    pub(super) async fn serve_ui(
        &self,
        name: &str,
        query: &Query,
        user: &UserInfo,
    ) -> Result<Response<Body>, Status> {
        let request = UiRequest {
            name,
            query,
            user,
            resource_set: self.resource_sets.subscribe(),
        };
        self.ui.serve(request).await?.ok_or_else(path_not_found)
    }
}
