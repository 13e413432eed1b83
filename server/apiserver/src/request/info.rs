//! The parsed head of a request. Authorization and execution use the same value, so they cannot disagree.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use holdfast_machinery::auth::Attributes;
use holdfast_machinery::selector::fields;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Uri};
use percent_encoding::percent_decode_str;

use super::path::{Path, Query, Target};

/// The maximum length of a client-supplied audit ID.
const MAX_AUDIT_ID_LENGTH: usize = 64;

pub(crate) struct RequestInfo {
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) headers: Arc<HeaderMap>,
    pub(crate) path: Path,
    pub(crate) query: Query,
    /// Identifies the request in the response and in the audit log.
    pub(crate) id: HeaderValue,
    pub(crate) received_at: Instant,
    /// For resource requests, the Kubernetes verb, or empty if there is none. For other requests, the lowercase HTTP
    /// method.
    pub(crate) verb: Cow<'static, str>,
    /// The name that the field selector of a list or watch requires, if any.
    selected_name: String,
    /// The percent-decoded path of a non-resource request.
    decoded_path: String,
}

impl RequestInfo {
    pub(crate) fn parse(
        Parts {
            method,
            uri,
            headers,
            ..
        }: Parts,
    ) -> Self {
        let (mut path, mut query) = (Path::parse(uri.path()), Query::parse(uri.query()));
        let verb = match &mut path {
            Path::Resource(target)
                if target.is_legacy_watch
                    && target.subresource.is_empty()
                    && matches!(method, Method::GET | Method::HEAD) =>
            {
                // The legacy form `/watch/pods/a` means `/pods?watch&fieldSelector=metadata.name=a`.
                if !target.name.is_empty() {
                    let name = fields::escape_value(&std::mem::take(&mut target.name));
                    query.set(
                        "fieldSelector",
                        format!("metadata.name={name},{}", query.get("fieldSelector")),
                    );
                }
                query.set("watch", "true".to_owned());
                "watch".into()
            }
            Path::Resource(target) if target.is_legacy_watch => "".into(),
            Path::Resource(target) => target.verb(&method, &query).unwrap_or_default().into(),
            _ => method.as_str().to_lowercase().into(),
        };
        let selector = Some(query.get("fieldSelector"))
            .filter(|text| !text.is_empty() && matches!(&verb, Cow::Borrowed("list" | "watch")));
        let selected_name =
            selector.and_then(|text| fields::requires_exact_match(text, "metadata.name"));
        let client_id = headers.get("audit-id").filter(|id| {
            id.len() <= MAX_AUDIT_ID_LENGTH && id.to_str().is_ok_and(|id| !id.is_empty())
        });
        let generate_id =
            || HeaderValue::from_str(uuid::Uuid::new_v4().hyphenated().encode_lower(&mut [0; 36]));
        let decoded_path = match path {
            Path::Resource(_) => String::new(),
            _ => percent_decode_str(uri.path())
                .decode_utf8_lossy()
                .into_owned(),
        };
        Self {
            decoded_path,
            id: client_id
                .cloned()
                .unwrap_or_else(|| generate_id().expect("a UUID is a valid header value")),
            method,
            uri,
            headers: Arc::new(headers),
            path,
            query,
            received_at: Instant::now(),
            verb,
            selected_name: selected_name.unwrap_or_default(),
        }
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self.method, Method::GET | Method::HEAD)
    }

    /// Returns the attributes for authorization and auditing.
    pub(crate) fn attributes(&self) -> Attributes<'_> {
        let verb = &*self.verb;
        let Path::Resource(Target {
            group,
            version,
            plural,
            namespace,
            name,
            subresource,
            is_legacy_watch,
            ..
        }) = &self.path
        else {
            return Attributes {
                verb,
                path: Some(&self.decoded_path),
                ..Attributes::default()
            };
        };
        let has_selector = matches!(verb, "list" | "watch" | "deletecollection");
        Attributes {
            verb,
            path: None,
            group,
            version,
            resource: plural,
            subresource,
            // A namespace counts as being in itself, so that its own Roles can grant access to it.
            namespace: match (&**group, &**plural, &**namespace) {
                ("", "namespaces", "") if *is_legacy_watch => &self.selected_name,
                ("", "namespaces", "") => name,
                _ => namespace,
            },
            name: if name.is_empty() {
                &self.selected_name
            } else {
                name
            },
            field_selector: if has_selector {
                self.query.get("fieldSelector")
            } else {
                ""
            },
        }
    }
}
