//! Impersonation: the `Impersonate-*` headers that `kubectl --as` sends.

use std::sync::Arc;

use holdfast_machinery::auth::{Attributes, UserInfo, split_service_account_username};
use holdfast_machinery::meta::status::Status;
use http::HeaderMap;

use crate::authentication::preconditions::AuthContext;
use crate::authentication::requestheader;
use crate::endpoints::Handler;

impl Handler {
    /// Returns whether a request has an impersonation header.
    pub(crate) fn is_impersonating(headers: &HeaderMap) -> bool {
        headers
            .keys()
            .any(|name| name.as_str().starts_with("impersonate-"))
    }

    /// Replaces the user with the impersonated one. Each impersonated attribute needs its own permission.
    pub(crate) async fn impersonate(
        &self,
        auth: &mut AuthContext,
        headers: &HeaderMap,
    ) -> Result<(), Status> {
        let mut impersonated = UserInfo {
            name: requestheader::first(headers, &["impersonate-user"]),
            uid: requestheader::first(headers, &["impersonate-uid"]),
            groups: requestheader::all(headers, &["impersonate-group"]),
            extra: requestheader::extra(headers, &["impersonate-extra-"]),
        };
        if impersonated == UserInfo::default() {
            return Ok(());
        }
        if impersonated.name.is_empty() {
            return Err(Status::bad_request(
                "requested groups, a uid or extras without impersonating a user",
            ));
        }
        let impersonate_action = |group, resource, name| Attributes {
            verb: "impersonate",
            group,
            version: "v1",
            resource,
            name,
            ..Attributes::default()
        };
        let account = split_service_account_username(&impersonated.name);
        let mut required = vec![match account {
            Some((namespace, name)) => Attributes {
                namespace,
                ..impersonate_action("", "serviceaccounts", name)
            },
            None => impersonate_action("", "users", &impersonated.name),
        }];
        required.extend(
            (!impersonated.uid.is_empty())
                .then(|| impersonate_action("authentication.k8s.io", "uids", &impersonated.uid)),
        );
        required.extend(
            impersonated
                .groups
                .iter()
                .map(|group| impersonate_action("", "groups", group)),
        );
        for (key, values) in &impersonated.extra {
            required.extend(values.iter().map(|value| Attributes {
                subresource: key,
                ..impersonate_action("authentication.k8s.io", "userextras", value)
            }));
        }
        for attrs in required {
            auth.identity.add(
                &self
                    .authorizer
                    .authorize_or_reject(&auth.user, &attrs)
                    .await?,
            );
        }
        if let Some((namespace, name)) = account.filter(|_| impersonated.groups.is_empty()) {
            impersonated.groups = UserInfo::for_service_account(namespace, name).groups;
        }
        auth.user = Arc::new(impersonated.with_authentication_group());
        Ok(())
    }
}
