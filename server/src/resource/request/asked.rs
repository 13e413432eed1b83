//! The head of any request, read once. Rights are decided on it, and the same value says what is done.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use holdfast_machinery::auth::Action;
use holdfast_machinery::meta::selector::fields;
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Method, Uri};
use percent_encoding::percent_decode_str;

use super::path::{Path, Query, Target};

/// The longest id that a client may give its request.
const LONGEST_ID: usize = 64;

pub(crate) struct Asked {
    pub(crate) method: Method,
    pub(crate) uri: Uri,
    pub(crate) headers: Arc<HeaderMap>,
    pub(crate) path: Path,
    pub(crate) query: Query,
    /// Names the request in the answer and in the audit log.
    pub(crate) id: HeaderValue,
    pub(crate) began: Instant,
    /// For objects as discovery names it, and empty if there is none. For other paths the method in lower case.
    pub(crate) verb: Cow<'static, str>,
    /// The only name that the selector of a list or watch allows.
    selected: String,
    /// The path without escapes, unless it names objects.
    plain: String,
}

impl Asked {
    pub(crate) fn read(
        Parts {
            method,
            uri,
            headers,
            ..
        }: Parts,
    ) -> Self {
        let (mut path, mut query) = (Path::read(uri.path()), Query::read(uri.query()));
        let verb = match &mut path {
            Path::Objects(target)
                if target.is_old_watch
                    && target.subresource.is_empty()
                    && matches!(method, Method::GET | Method::HEAD) =>
            {
                // The old form, `/watch/pods/a`, means `/pods?watch&fieldSelector=metadata.name=a`.
                if !target.name.is_empty() {
                    let name = fields::escaped(&std::mem::take(&mut target.name));
                    query.set(
                        "fieldSelector",
                        format!("metadata.name={name},{}", query.text("fieldSelector")),
                    );
                }
                query.set("watch", "true".to_owned());
                "watch".into()
            }
            Path::Objects(target) if target.is_old_watch => "".into(),
            Path::Objects(target) => target.verb(&method, &query).unwrap_or_default().into(),
            _ => method.as_str().to_lowercase().into(),
        };
        let selector = Some(query.text("fieldSelector"))
            .filter(|text| !text.is_empty() && matches!(&verb, Cow::Borrowed("list" | "watch")));
        let selected = selector.and_then(|text| fields::required(text, "metadata.name"));
        let given = headers
            .get("audit-id")
            .filter(|id| id.len() <= LONGEST_ID && id.to_str().is_ok_and(|id| !id.is_empty()));
        let fresh =
            || HeaderValue::from_str(uuid::Uuid::new_v4().hyphenated().encode_lower(&mut [0; 36]));
        let plain = match path {
            Path::Objects(_) => String::new(),
            _ => percent_decode_str(uri.path())
                .decode_utf8_lossy()
                .into_owned(),
        };
        Self {
            plain,
            id: given
                .cloned()
                .unwrap_or_else(|| fresh().expect("a UUID is plain text")),
            method,
            uri,
            headers: Arc::new(headers),
            path,
            query,
            began: Instant::now(),
            verb,
            selected: selected.unwrap_or_default(),
        }
    }

    pub(crate) fn is_read(&self) -> bool {
        matches!(self.method, Method::GET | Method::HEAD)
    }

    /// What it wants, as rights and the audit log see it.
    pub(crate) fn action(&self) -> Action<'_> {
        let verb = &*self.verb;
        let Path::Objects(Target {
            group,
            version,
            plural,
            namespace,
            name,
            subresource,
            is_old_watch,
            ..
        }) = &self.path
        else {
            return Action {
                verb,
                path: Some(&self.plain),
                ..Action::default()
            };
        };
        let has_selector = matches!(verb, "list" | "watch" | "deletecollection");
        Action {
            verb,
            path: None,
            group,
            version,
            resource: plural,
            subresource,
            // A namespace counts as being in itself, so that its own roles can allow it to be read.
            namespace: match (&**group, &**plural, &**namespace) {
                ("", "namespaces", "") if *is_old_watch => &self.selected,
                ("", "namespaces", "") => name,
                _ => namespace,
            },
            name: if name.is_empty() {
                &self.selected
            } else {
                name
            },
            fields: if has_selector {
                self.query.text("fieldSelector")
            } else {
                ""
            },
        }
    }
}
