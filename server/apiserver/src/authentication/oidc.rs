//! OpenID Connect tokens. The keys of an issuer are fetched for its first token, and again when they may have changed.

use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::auth::oidc::ClaimMapper;
use holdfast_machinery::json::Value;
use holdfast_net::jwt::{PublicKey, Token};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{AuthenticatedToken, Authenticator, REQUEST_TIMEOUT, audiences, validate_times};
use crate::storage::client::StorageClient;
use crate::webhook::Webhook;

/// After this time the keys are fetched again, and a cached token is verified again, because its key may be revoked.
const KEY_REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// The minimum time between two fetches. Any client can send tokens that match no key.
const MIN_FETCH_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Issuer {
    mapper: ClaimMapper,
    /// The keys, and the time of the last fetch.
    keys: parking_lot::Mutex<(Arc<[PublicKey]>, Option<Instant>)>,
    /// Held by the request that fetches the keys.
    fetch_lock: Mutex<()>,
}

impl Issuer {
    pub(crate) fn new(mapper: ClaimMapper) -> Self {
        Self {
            mapper,
            keys: parking_lot::Mutex::default(),
            fetch_lock: Mutex::default(),
        }
    }

    pub(crate) fn url(&self) -> &str {
        &self.mapper.issuer.url
    }

    /// Returns the keys, and fetches them first if they are older than `max_age`. If the fetch fails, the old keys
    /// remain.
    async fn keys(&self, storage: &StorageClient, max_age: Duration) -> Arc<[PublicKey]> {
        let cached = || {
            let (keys, fetched_at) = &*self.keys.lock();
            fetched_at
                .is_some_and(|fetched_at| fetched_at.elapsed() < max_age)
                .then(|| keys.clone())
        };
        if let Some(keys) = cached() {
            return keys;
        }
        let _guard = self.fetch_lock.lock().await;
        if let Some(keys) = cached() {
            return keys;
        }
        let fetched = self.fetch(storage).await;
        let mut cache = self.keys.lock();
        match fetched {
            Ok(keys) => cache.0 = keys.into(),
            Err(error) => tracing::warn!(
                issuer = self.url(),
                error,
                "cannot fetch the keys of an OIDC issuer"
            ),
        }
        cache.1 = Some(Instant::now());
        cache.0.clone()
    }

    async fn fetch(&self, storage: &StorageClient) -> Result<Vec<PublicKey>, String> {
        let issuer = &self.mapper.issuer;
        let get = async |url: &str| {
            Webhook::from_url(url, issuer.certificate_authority.as_bytes())?
                .get(storage, REQUEST_TIMEOUT)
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
            return Err(format!(
                "the discovery document names another issuer: {}",
                document["issuer"]
            ));
        }
        let jwks = get(document["jwks_uri"].as_str().unwrap_or_default()).await?;
        Ok(PublicKey::from_jwks(&serde_json::json!(jwks)))
    }
}

impl Authenticator {
    pub(crate) async fn authenticate_oidc(
        &self,
        issuer: &Issuer,
        token: Token<Value>,
    ) -> Result<AuthenticatedToken, String> {
        let tokens = &self.tokens;
        let keys = issuer.keys(&self.storage, KEY_REFRESH_INTERVAL).await;
        let mut claims = tokens.verify(token.clone(), keys.clone()).await;
        if claims.is_none() {
            let newer = issuer.keys(&self.storage, MIN_FETCH_INTERVAL).await;
            if !Arc::ptr_eq(&keys, &newer) {
                claims = tokens.verify(token, newer).await;
            }
        }
        let claims = claims.ok_or("oidc: no key of the issuer has signed the token")?;
        let now = self.storage.now();
        let mut preconditions =
            validate_times(&claims, now).map_err(|message| format!("oidc: the token {message}"))?;
        if !audiences(&claims["aud"])
            .iter()
            .any(|item| issuer.mapper.issuer.audiences.contains(item))
        {
            return Err("oidc: the token is for another audience".to_owned());
        }
        preconditions.refresh_at(now + KEY_REFRESH_INTERVAL.as_secs().cast_signed());
        Ok(self.authenticated(issuer.mapper.user(&claims)?, preconditions))
    }
}
