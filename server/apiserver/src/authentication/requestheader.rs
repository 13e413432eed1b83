//! Authentication by a front proxy that names the user in request headers.

use std::collections::BTreeMap;

use holdfast_machinery::auth::UserInfo;
use http::{HeaderMap, HeaderValue};
use percent_encoding::percent_decode_str;

use crate::options::RequestHeaderOptions;

fn text(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

/// Returns the non-empty values of all headers with one of these names.
pub(crate) fn all(headers: &HeaderMap, names: &[impl AsRef<str>]) -> Vec<String> {
    let values = names.iter().flat_map(|name| headers.get_all(name.as_ref()));
    values.map(text).filter(|value| !value.is_empty()).collect()
}

pub(crate) fn first(headers: &HeaderMap, names: &[impl AsRef<str>]) -> String {
    all(headers, names).into_iter().next().unwrap_or_default()
}

pub(crate) fn extra(
    headers: &HeaderMap,
    prefixes: &[impl AsRef<str>],
) -> BTreeMap<String, Vec<String>> {
    let mut extra = BTreeMap::<String, Vec<String>>::new();
    for prefix in prefixes.iter().map(|prefix| prefix.as_ref().to_lowercase()) {
        for (name, value) in headers {
            if let Some(key) = name.as_str().strip_prefix(&prefix) {
                let key = percent_decode_str(key).decode_utf8_lossy();
                extra.entry(key.into_owned()).or_default().push(text(value));
            }
        }
    }
    extra
}

/// Returns the user that the proxy names, if any. The caller must have verified that the client is the proxy.
pub(crate) fn authenticate(proxy: &RequestHeaderOptions, headers: &HeaderMap) -> Option<UserInfo> {
    let user = UserInfo {
        name: first(headers, &proxy.username_headers),
        uid: first(headers, &proxy.uid_headers),
        groups: all(headers, &proxy.group_headers),
        extra: extra(headers, &proxy.extra_prefixes),
    };
    (!user.name.is_empty()).then(|| user.with_authentication_group())
}
