//! The web UI: its page, and the view of the members. `kubernetes::ui` adds the views of objects, and serves it at `/`.
//!
//! The UI shows this member's local state, so it also works without a leader, when it is needed most. All paths below
//! `/holdfast/` are read-only.

mod members;

use std::fmt::Display;

use holdfast_net::body::Body;
use holdfast_net::dialer::Dialer;
use holdfast_store::Store;
use http::header::{ACCEPT, CONTENT_SECURITY_POLICY, HeaderName, VARY};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::response::uncached;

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

/// The parts of the web UI that need only the store.
pub(crate) struct Ui {
    store: Store,
    members_cache: members::MembersCache,
    /// Connects to the client ports of other members.
    dialer: Dialer,
}

impl Ui {
    pub(crate) fn new(store: Store, dialer: Dialer) -> Self {
        Self {
            store,
            members_cache: members::MembersCache::default(),
            dialer,
        }
    }

    /// Serves `/holdfast/<name>`, if it is one of these parts. The caller has authorized the user.
    pub(crate) async fn serve(&self, name: &str) -> Option<Response<Body>> {
        Some(add_security_headers(match name {
            "" => text("text/html; charset=utf-8", PAGE),
            "page.css" => text("text/css; charset=utf-8", STYLE),
            "page.js" => text("text/javascript; charset=utf-8", SCRIPT),
            "members" => json(&self.members().await),
            _ => return None,
        }))
    }
}

/// Returns the page for a user who may not see the UI.
pub(crate) fn forbidden_page() -> Response<Body> {
    let mut response = text("text/html; charset=utf-8", FORBIDDEN_PAGE);
    *response.status_mut() = StatusCode::FORBIDDEN;
    add_security_headers(response)
}

/// Returns whether HTML is the first media type that a client accepts.
pub(crate) fn prefers_html(headers: &HeaderMap) -> bool {
    let text = headers.get(ACCEPT).and_then(|text| text.to_str().ok());
    let first = text.and_then(|text| text.split([',', ';']).next());
    first.is_some_and(|media| media.trim().eq_ignore_ascii_case("text/html"))
}

fn text(media: &'static str, text: &'static str) -> Response<Body> {
    uncached(StatusCode::OK, media, text)
}

pub(crate) fn json(value: &impl Display) -> Response<Body> {
    uncached(StatusCode::OK, "application/json", value.to_string())
}

pub(crate) fn add_security_headers(mut response: Response<Body>) -> Response<Body> {
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(CSP));
    headers.insert(VARY, HeaderValue::from_static("Accept"));
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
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
