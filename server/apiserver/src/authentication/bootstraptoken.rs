//! Bootstrap tokens, such as `07401b.f395accd246ae52d`, with which new nodes join. Each is a Secret in `kube-system`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::json::Value;
use holdfast_machinery::printers::parse_timestamp;

use super::preconditions::{AuthPreconditions, require_resource_version};
use super::{AuthenticatedToken, Authenticator, token_digest};
use crate::meta;

const GROUP: &str = "system:bootstrappers";

/// Returns an entry of a Secret as a string; empty if it is missing.
pub(crate) fn secret_entry(secret: &Value, name: &str) -> String {
    let bytes = STANDARD.decode(secret["data"][name].as_str().unwrap_or_default());
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

impl Authenticator {
    /// Authenticates a bootstrap token. The error is empty, so that it does not reveal which IDs exist.
    pub(crate) async fn authenticate_bootstrap_token(
        &self,
        token: &str,
    ) -> Result<AuthenticatedToken, String> {
        let is_well_formed = |part: &str, length| {
            part.len() == length
                && part
                    .bytes()
                    .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'))
        };
        let parts = token
            .split_once('.')
            .filter(|(id, token_secret)| is_well_formed(id, 6) && is_well_formed(token_secret, 16));
        let (id, token_secret) = parts
            .filter(|_| self.auth_options.bootstrap_token_auth)
            .unwrap_or_default();
        if id.is_empty() {
            return Err(String::new());
        }
        self.lookup_with_barrier(|| {
            self.validate_bootstrap_secret(id, token_secret)
                .ok_or_else(String::new)
        })
        .await
    }

    fn validate_bootstrap_secret(
        &self,
        id: &str,
        token_secret: &str,
    ) -> Option<AuthenticatedToken> {
        let snapshot = self.storage.snapshot();
        let (key, secret) = self
            .storage
            .get_builtin(
                &snapshot,
                ("", "secrets"),
                "kube-system",
                &format!("bootstrap-token-{id}"),
            )
            .ok()?;
        let mut preconditions = AuthPreconditions::default();
        require_resource_version(&mut preconditions, key, &secret);
        match secret_entry(&secret, "expiration").as_str() {
            "" => {}
            time => preconditions.expire_at(
                parse_timestamp(time).filter(|expires_at| self.storage.now() < *expires_at)?,
            ),
        }
        let extra_groups = secret_entry(&secret, "auth-extra-groups");
        let extra_groups: Vec<&str> = extra_groups
            .split(',')
            .filter(|group| !group.is_empty())
            .collect();
        let is_valid = secret["type"] == "bootstrap.kubernetes.io/token"
            && !meta::is_terminating(&secret)
            && secret_entry(&secret, "token-id") == id
            // Compare digests, so that the timing reveals nothing about the secret.
            && token_digest(&secret_entry(&secret, "token-secret")) == token_digest(token_secret)
            && secret_entry(&secret, "usage-bootstrap-authentication") == "true"
            && extra_groups.iter().all(|group| group.strip_prefix(GROUP).is_some_and(|rest| rest.starts_with(':')));
        let user = UserInfo::new(
            &format!("system:bootstrap:{id}"),
            &[&[GROUP][..], &extra_groups].concat(),
        );
        is_valid.then(|| self.authenticated(user, preconditions))
    }
}
