//! A web page for people, at `/`, and the data for it. The page shows nodes, kinds, changes and histories.
//!
//! Clients that ask for HTML first, as browsers do, get the page. Others get what a kube-apiserver has at `/`. The page
//! shows what this member knows. So it also works without a leader, when it is needed most. All paths below
//! `/holdfast/` are read-only, and only for users who may read all objects.

mod changes;
mod counts;
mod history;
mod keys;
mod members;

use bytes::Bytes;
use holdfast_machinery::auth::{MASTERS, User};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_net::body::Body;
use holdfast_net::dialer::Dialer;
use holdfast_state::View;
use http::header::{ACCEPT, CONTENT_SECURITY_POLICY, HeaderName, VARY};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

pub(crate) use self::keys::Keys;
use crate::resource::request::Asked;
use crate::resource::request::path::{Path, Query};
use crate::resource::{Api, reply, unknown};

const PAGE: &str = include_str!("page.html");
const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");
const REFUSAL: &str = include_str!("refusal.html");

/// Nothing from elsewhere, nothing inline, and no text that becomes HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// Headers of every answer: browsers must not guess the type, and must not give the answer to pages of others.
const PROTECTION: [(HeaderName, &str); 3] = [
    (HeaderName::from_static("x-content-type-options"), "nosniff"),
    (HeaderName::from_static("referrer-policy"), "no-referrer"),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
];

/// The user of the web UI.
#[derive(Clone, Copy)]
struct Viewer {
    is_admin: bool,
}

impl Viewer {
    /// Whether keys outside `/registry/` may be shown. RBAC says nothing about them, and the user has none of etcd's roles.
    fn sees_plain_keys(self, view: &View) -> bool {
        self.is_admin && !view.auth.is_enabled()
    }
}

/// What the page needs beside the store.
pub(crate) struct Face {
    asked: members::Asked,
    /// Connects to the client ports of other members.
    dialer: Dialer,
}

impl Face {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self {
            asked: members::Asked::default(),
            dialer,
        }
    }
}

impl Api {
    /// Answers a request for the page, whose name is empty, or for a part of it.
    pub(crate) async fn face(
        &self,
        name: &str,
        query: &Query,
        user: &User,
    ) -> Result<Response<Body>, Status> {
        let viewer = Viewer {
            is_admin: user.is_in(MASTERS),
        };
        Ok(protect(match name {
            "" => text("text/html; charset=utf-8", PAGE),
            "page.css" => text("text/css; charset=utf-8", STYLE),
            "page.js" => text("text/javascript; charset=utf-8", SCRIPT),
            "changes" => self.changes(query, viewer),
            "members" => json(&self.members().await),
            "counts" => json(&self.counts(viewer)?),
            "keys" => json(&self.plain_keys(query, viewer)?),
            "history" => json(&self.history(query, viewer).await?),
            _ => return Err(unknown()),
        }))
    }
}

/// Whether a request is for the page itself.
pub(crate) fn is_page(asked: &Asked) -> bool {
    asked.path == Path::Root && wants_html(&asked.headers)
}

/// The page for a user who may not see the real one.
pub(crate) fn refusal() -> Response<Body> {
    let mut response = text("text/html; charset=utf-8", REFUSAL);
    *response.status_mut() = StatusCode::FORBIDDEN;
    protect(response)
}

/// Whether HTML is what a client asks for first.
fn wants_html(headers: &HeaderMap) -> bool {
    let text = headers.get(ACCEPT).and_then(|text| text.to_str().ok());
    let first = text.and_then(|text| text.split([',', ';']).next());
    first.is_some_and(|media| media.trim().eq_ignore_ascii_case("text/html"))
}

fn text(media: &'static str, text: &'static str) -> Response<Body> {
    let media = HeaderValue::from_static(media);
    reply::whole(StatusCode::OK, media, Bytes::from_static(text.as_bytes()))
}

fn json(value: &Value) -> Response<Body> {
    let media = HeaderValue::from_static("application/json");
    reply::whole(StatusCode::OK, media, value.to_string().into())
}

fn protect(mut response: Response<Body>) -> Response<Body> {
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(VARY, HeaderValue::from_static("Accept"));
    for (name, value) in PROTECTION {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clients_that_prefer_html_get_the_page() {
        let asks = |text: &'static str| {
            wants_html(&HeaderMap::from_iter([(ACCEPT, text.parse().unwrap())]))
        };
        assert!(asks("text/html,application/xhtml+xml,*/*;q=0.8"));
        assert!(asks("text/html;q=0.9"));
        assert!(!asks("application/json, text/html"));
        assert!(!asks("*/*"));
        assert!(!wants_html(&HeaderMap::new()));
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
