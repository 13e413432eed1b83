//! The tokens with which new nodes join, such as `07401b.f395accd246ae52d`. Each is a Secret in `kube-system`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_machinery::auth::User;
use holdfast_machinery::json::Value;
use holdfast_machinery::printers::seconds;

use super::{Known, Proof, digest_of};
use crate::resource::access::related::rest_on;
use crate::resource::{Api, meta};

const GROUP: &str = "system:bootstrappers";

/// An entry of a Secret as text; empty if there is none.
pub(super) fn entry(secret: &Value, name: &str) -> String {
    let bytes = STANDARD.decode(secret["data"][name].as_str().unwrap_or_default());
    String::from_utf8(bytes.unwrap_or_default()).unwrap_or_default()
}

impl Api {
    /// The user of such a token. The error is empty: it must not tell which ids exist.
    pub(super) async fn of_bootstrap(&self, token: &str) -> Result<Known, String> {
        let is_part = |part: &str, length| {
            part.len() == length
                && part
                    .bytes()
                    .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'))
        };
        let parts = token
            .split_once('.')
            .filter(|(id, word)| is_part(id, 6) && is_part(word, 16));
        let (id, word) = parts
            .filter(|_| self.access.settings.has_bootstrap_tokens)
            .unwrap_or_default();
        if id.is_empty() {
            return Err(String::new());
        }
        self.look_twice(|| self.joining(id, word).ok_or_else(String::new))
            .await
    }

    fn joining(&self, id: &str, word: &str) -> Option<Known> {
        let view = self.registry.reader().view();
        let (key, secret) = self
            .find(
                &view,
                ("", "secrets"),
                "kube-system",
                &format!("bootstrap-token-{id}"),
            )
            .ok()?;
        let mut proof = Proof::default();
        rest_on(&mut proof, key, &secret);
        match entry(&secret, "expiration").as_str() {
            "" => {}
            time => proof.end_at(seconds(time).filter(|ends| self.registry.now() < *ends)?),
        }
        let more = entry(&secret, "auth-extra-groups");
        let more: Vec<&str> = more.split(',').filter(|group| !group.is_empty()).collect();
        let is_good = secret["type"] == "bootstrap.kubernetes.io/token"
            && !meta::is_being_deleted(&secret)
            && entry(&secret, "token-id") == id
            // Digests are compared, so that the time tells nothing about the secret.
            && digest_of(&entry(&secret, "token-secret")) == digest_of(word)
            && entry(&secret, "usage-bootstrap-authentication") == "true"
            && more.iter().all(|group| group.strip_prefix(GROUP).is_some_and(|rest| rest.starts_with(':')));
        let user = User::new(
            &format!("system:bootstrap:{id}"),
            &[&[GROUP][..], &more].concat(),
        );
        is_good.then(|| self.known(user, proof))
    }
}
