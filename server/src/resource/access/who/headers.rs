//! Users that are named in headers: by a proxy that has checked them, or by a client that acts as somebody else.

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_machinery::auth::{Action, User, account_of};
use holdfast_machinery::meta::status::Status;
use http::{HeaderMap, HeaderValue};
use percent_encoding::percent_decode_str;

use crate::resource::Api;
use crate::resource::access::{Pass, Proxy};

fn text(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

/// The values of all headers with one of some names.
fn all(headers: &HeaderMap, names: &[impl AsRef<str>]) -> Vec<String> {
    let values = names.iter().flat_map(|name| headers.get_all(name.as_ref()));
    values.map(text).filter(|value| !value.is_empty()).collect()
}

fn first(headers: &HeaderMap, names: &[impl AsRef<str>]) -> String {
    all(headers, names).into_iter().next().unwrap_or_default()
}

fn extra(headers: &HeaderMap, prefixes: &[impl AsRef<str>]) -> BTreeMap<String, Vec<String>> {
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

/// The user that a proxy names, if it names one. The caller has checked that the client is the proxy.
pub(super) fn of_proxy(proxy: &Proxy, headers: &HeaderMap) -> Option<User> {
    let user = User {
        name: first(headers, &proxy.user_headers),
        uid: first(headers, &proxy.uid_headers),
        groups: all(headers, &proxy.group_headers),
        extra: extra(headers, &proxy.extra_prefixes),
    };
    (!user.name.is_empty()).then(|| user.grouped())
}

impl Api {
    /// Whether a client wants to act as somebody else.
    pub(crate) fn impersonates(headers: &HeaderMap) -> bool {
        headers
            .keys()
            .any(|name| name.as_str().starts_with("impersonate-"))
    }

    /// Makes a client the user that it wants to be. It needs a right for each thing that it says about that user.
    pub(crate) async fn impersonate(
        &self,
        pass: &mut Pass,
        headers: &HeaderMap,
    ) -> Result<(), Status> {
        let mut other = User {
            name: first(headers, &["impersonate-user"]),
            uid: first(headers, &["impersonate-uid"]),
            groups: all(headers, &["impersonate-group"]),
            extra: extra(headers, &["impersonate-extra-"]),
        };
        if other == User::default() {
            return Ok(());
        }
        if other.name.is_empty() {
            return Err(Status::bad_request(
                "requested groups, a uid or extras without impersonating a user",
            ));
        }
        let of = |group, resource, name| Action {
            verb: "impersonate",
            group,
            version: "v1",
            resource,
            name,
            ..Action::default()
        };
        let account = account_of(&other.name);
        let mut needed = vec![match account {
            Some((namespace, name)) => Action {
                namespace,
                ..of("", "serviceaccounts", name)
            },
            None => of("", "users", &other.name),
        }];
        needed.extend(
            (!other.uid.is_empty()).then(|| of("authentication.k8s.io", "uids", &other.uid)),
        );
        needed.extend(other.groups.iter().map(|group| of("", "groups", group)));
        for (key, values) in &other.extra {
            needed.extend(values.iter().map(|value| Action {
                subresource: key,
                ..of("authentication.k8s.io", "userextras", value)
            }));
        }
        for action in needed {
            pass.identity.add(&self.require(&pass.user, &action).await?);
        }
        if let Some((namespace, name)) = account.filter(|_| other.groups.is_empty()) {
            other.groups = User::of_account(namespace, name).groups;
        }
        pass.user = Arc::new(other.grouped());
        Ok(())
    }
}
