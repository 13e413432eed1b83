//! Tokens of other issuers (OpenID Connect). Their keys are fetched when the first token comes, and again when they may have
//! changed.

use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::auth::claims::Mapper;
use holdfast_machinery::json::Value;
use holdfast_net::jwt::{PublicKey, Token};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Known, PATIENCE, audiences, in_time};
use crate::resource::Api;
use crate::resource::objects::Registry;
use crate::resource::webhook::Webhook;

/// After this time the keys are fetched again, and a good token is checked again: its key may be withdrawn.
const FRESH: Duration = Duration::from_secs(300);

/// The shortest time between two fetches. Anybody can send tokens that no key fits.
const PAUSE: Duration = Duration::from_secs(5);

pub(super) struct Issuer {
    mapper: Mapper,
    /// The keys, and when they were last asked for.
    keys: parking_lot::Mutex<(Arc<[PublicKey]>, Option<Instant>)>,
    /// Held by the one request that fetches them.
    fetching: Mutex<()>,
}

impl Issuer {
    pub(super) fn new(mapper: Mapper) -> Self {
        Self {
            mapper,
            keys: parking_lot::Mutex::default(),
            fetching: Mutex::default(),
        }
    }

    pub(super) fn url(&self) -> &str {
        &self.mapper.issuer.url
    }

    /// The keys, fetched anew if they are older than this. If the issuer does not answer, the old ones stay.
    async fn keys(&self, registry: &Registry, oldest: Duration) -> Arc<[PublicKey]> {
        let fresh = || {
            let (keys, asked) = &*self.keys.lock();
            asked
                .is_some_and(|asked| asked.elapsed() < oldest)
                .then(|| keys.clone())
        };
        if let Some(keys) = fresh() {
            return keys;
        }
        let _alone = self.fetching.lock().await;
        if let Some(keys) = fresh() {
            return keys;
        }
        let fetched = self.fetch(registry).await;
        let mut known = self.keys.lock();
        match fetched {
            Ok(keys) => known.0 = keys.into(),
            Err(error) => tracing::warn!(
                issuer = self.url(),
                error,
                "cannot fetch the keys of an issuer of tokens"
            ),
        }
        known.1 = Some(Instant::now());
        known.0.clone()
    }

    async fn fetch(&self, registry: &Registry) -> Result<Vec<PublicKey>, String> {
        let issuer = &self.mapper.issuer;
        let get = async |url: &str| {
            Webhook::at(url, issuer.certificate_authority.as_bytes())?
                .get(registry, PATIENCE)
                .await
        };
        let document = match issuer.discovery_url.as_str() {
            "" => {
                get(&format!(
                    "{}/.well-known/openid-configuration",
                    issuer.url.trim_end_matches('/')
                ))
                .await?
            }
            url => get(url).await?,
        };
        if document["issuer"] != *issuer.url {
            return Err(format!("it calls itself {}", document["issuer"]));
        }
        let jwks = get(document["jwks_uri"].as_str().unwrap_or_default()).await?;
        Ok(PublicKey::of_set(&serde_json::json!(jwks)))
    }
}

impl Api {
    pub(super) async fn of_issuer(
        &self,
        issuer: &Issuer,
        token: Token<Value>,
    ) -> Result<Known, String> {
        let ways = &self.access.ways;
        let keys = issuer.keys(&self.registry, FRESH).await;
        let mut claims = ways.signed(token.clone(), keys.clone()).await;
        if claims.is_none() {
            let newer = issuer.keys(&self.registry, PAUSE).await;
            if !Arc::ptr_eq(&keys, &newer) {
                claims = ways.signed(token, newer).await;
            }
        }
        let claims = claims.ok_or("oidc: no key of the issuer has signed the token")?;
        let now = self.registry.now();
        let mut proof = in_time(&claims, now).map_err(|why| format!("oidc: the token {why}"))?;
        if !audiences(&claims["aud"])
            .iter()
            .any(|one| issuer.mapper.issuer.audiences.contains(one))
        {
            return Err("oidc: the token is for another audience".to_owned());
        }
        proof.check_again_at(now + FRESH.as_secs().cast_signed());
        Ok(self.known(issuer.mapper.user(&claims)?, proof))
    }
}
