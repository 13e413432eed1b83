//! The web UI at `/`, and its data endpoints. It shows members, resources, changes and histories.
//!
//! Clients that prefer HTML, as browsers do, get the UI. Others get kube-apiserver's list of paths. The UI shows this
//! member's local state, so it also works without a leader, when it is needed most. All paths below `/holdfast/` are
//! read-only, and require the permission to list all objects.

mod changes;
mod counts;
mod history;
mod members;
mod objects;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use holdfast_apiserver::storage::Storage;
use holdfast_apiserver::{UiHandler, UiRequest, bytes_response};
use holdfast_machinery::auth::MASTERS_GROUP;
use holdfast_machinery::json::{Text, Value};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::meta::time::timestamp;
use holdfast_net::body::Body;
use holdfast_net::dialer::Dialer;
use holdfast_store::Store;
use http::header::{ACCEPT, CONTENT_SECURITY_POLICY, HeaderName, VARY};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");
const FORBIDDEN_PAGE: &str = include_str!("forbidden.html");

/// Forbids external resources, inline code, and turning strings into HTML.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Headers of every response: browsers must not sniff the type, or expose the response to other origins.
const SECURITY_HEADERS: [(HeaderName, &str); 3] = [
    (HeaderName::from_static("x-content-type-options"), "nosniff"),
    (HeaderName::from_static("referrer-policy"), "no-referrer"),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
];

/// The web UI, as an extension of the API server.
pub(crate) struct Ui {
    store: Store,
    storage: Arc<dyn Storage>,
    members_cache: members::MembersCache,
    /// Connects to the client ports of other members.
    dialer: Dialer,
}

impl Ui {
    pub(crate) fn new(store: Store, storage: Arc<dyn Storage>, dialer: Dialer) -> Self {
        Self {
            store,
            storage,
            members_cache: members::MembersCache::default(),
            dialer,
        }
    }
}

impl UiHandler for Ui {
    fn serves_root(&self, headers: &HeaderMap) -> bool {
        prefers_html(headers)
    }

    fn is_long_running(&self, name: &str) -> bool {
        name == "changes"
    }

    fn forbidden_page(&self) -> Response<Body> {
        forbidden_page()
    }

    fn serve<'a>(
        &'a self,
        request: UiRequest<'a>,
    ) -> BoxFuture<'a, Result<Option<Response<Body>>, Status>> {
        Box::pin(async move {
            let query = request.query;
            let resource_set = request.resource_set.borrow().clone();
            let viewer = Viewer {
                is_admin: request.user.is_in_group(MASTERS_GROUP),
            };
            Ok(Some(add_security_headers(match request.name {
                "" => text("text/html; charset=utf-8", PAGE),
                "page.css" => text("text/css; charset=utf-8", STYLE),
                "page.js" => text("text/javascript; charset=utf-8", SCRIPT),
                "changes" => self.changes(request.resource_set, query, viewer),
                "members" => json(&self.members().await),
                "counts" => json(&self.counts(&resource_set, query, viewer)?),
                "objects" => json(&self.objects(&resource_set, query).await?),
                "keys" => json(&self.etcd_keys(query, viewer)?),
                "history" => json(&self.history(&resource_set, query, viewer).await?),
                _ => return Ok(None),
            })))
        })
    }
}

/// The user of the web UI.
#[derive(Clone, Copy)]
struct Viewer {
    is_admin: bool,
}

impl Viewer {
    /// Returns whether keys outside `/registry/` may be shown. RBAC does not cover them, and the user has no etcd role.
    fn may_see_etcd_keys(self, store: &Store) -> bool {
        self.is_admin && !store.reader().view().auth.is_enabled()
    }
}

/// Returns the page for a user who may not see the UI.
fn forbidden_page() -> Response<Body> {
    let mut response = text("text/html; charset=utf-8", FORBIDDEN_PAGE);
    *response.status_mut() = StatusCode::FORBIDDEN;
    add_security_headers(response)
}

/// Returns whether HTML is the first media type that a client accepts.
fn prefers_html(headers: &HeaderMap) -> bool {
    let text = headers.get(ACCEPT).and_then(|text| text.to_str().ok());
    let first = text.and_then(|text| text.split([',', ';']).next());
    first.is_some_and(|media| media.trim().eq_ignore_ascii_case("text/html"))
}

fn text(media: &'static str, text: &'static str) -> Response<Body> {
    let media = HeaderValue::from_static(media);
    bytes_response(StatusCode::OK, media, Bytes::from_static(text.as_bytes()))
}

fn json(value: &Value) -> Response<Body> {
    let media = HeaderValue::from_static("application/json");
    bytes_response(StatusCode::OK, media, value.to_string().into())
}

fn add_security_headers(mut response: Response<Body>) -> Response<Body> {
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(CSP));
    headers.insert(VARY, HeaderValue::from_static("Accept"));
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Formats the time of a change, given in milliseconds since the Unix epoch. Returns `None` if it is unknown (0).
fn time_of_change(time_ms: u64) -> Option<Text> {
    let seconds = i64::try_from(time_ms / 1000).ok()?;
    (seconds > 0).then(|| timestamp(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_that_prefer_html_get_the_page() {
        let accepts = |text: &'static str| {
            prefers_html(&HeaderMap::from_iter([(ACCEPT, text.parse().unwrap())]))
        };
        assert!(accepts("text/html,application/xhtml+xml,*/*;q=0.8"));
        assert!(accepts("text/html;q=0.9"));
        assert!(!accepts("application/json, text/html"));
        assert!(!accepts("*/*"));
        assert!(!prefers_html(&HeaderMap::new()));
    }

    #[test]
    fn the_page_obeys_its_content_security_policy() {
        for forbidden in ["style=", "onclick=", "http://", "https://"] {
            assert!(!PAGE.contains(forbidden), "{forbidden} in the page");
        }
        for forbidden in ["innerHTML", "outerHTML", "insertAdjacentHTML", "eval("] {
            assert!(!SCRIPT.contains(forbidden), "{forbidden} in the script");
        }
        assert_eq!(PAGE.matches("<script").count(), 1);
        assert!(!STYLE.contains("url(") && !STYLE.contains("@import"));
    }
}
