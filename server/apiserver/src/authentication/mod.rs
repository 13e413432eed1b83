//! Authentication. The first authenticator that recognizes the client wins: front proxy, client certificate, bearer
//! token. A client with invalid credentials is rejected, and never treated as anonymous.
//!
//! Bearer tokens are checked by `tokenfile`, `serviceaccount`, `bootstraptoken`, `oidc` and `webhook`.

pub(crate) mod bootstraptoken;
pub(crate) mod oidc;
pub(crate) mod preconditions;
pub(crate) mod requestheader;
pub(crate) mod serviceaccount;
pub(crate) mod tokenfile;
pub(crate) mod webhook;
pub(crate) mod x509;

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use holdfast_machinery::auth::escalation::quoted;
use holdfast_machinery::auth::oidc::{AuthenticationConfiguration, ClaimMapper};
use holdfast_machinery::auth::{ANONYMOUS_USER, MASTERS_GROUP, UserInfo};
use holdfast_machinery::json::Value;
use holdfast_net::jwt::{PublicKey, Token};
use holdfast_net::listener::Peer;
use holdfast_net::offload::Offload;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use parking_lot::RwLock;
use ring::digest;

use self::oidc::Issuer;
use self::preconditions::{AuthContext, AuthPreconditions};
use self::serviceaccount::ServiceAccountAuthenticator;
use self::x509::certificate_user;
use crate::flowcontrol::pacer::Pacer;
use crate::options::{AuthOptions, AuthorizationMode, load_file};
use crate::proxy::websocket;
use crate::storage::client::StorageClient;
use crate::webhook::{Webhook, load_webhook};

/// The capacity of the token cache.
const TOKEN_CACHE_CAPACITY: usize = 16_384;

/// A token with longer audiences, which its requester chooses, is not cached.
const MAX_CACHED_AUDIENCE_BYTES: usize = 2048;

/// The timeout of a queued signature verification, and of a request to a webhook or an OIDC issuer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The tolerated clock skew of an issuer, in seconds.
const LEEWAY_SECONDS: i64 = 60;

/// The SHA-256 of a token. Tokens themselves are not kept.
type Digest = [u8; 32];

fn token_digest(token: &str) -> Digest {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest::digest(&digest::SHA256, token.as_bytes()).as_ref());
    bytes
}

/// The result of authenticating a valid token.
#[derive(Debug)]
pub(crate) struct AuthenticatedToken {
    pub(crate) user: Arc<UserInfo>,
    /// The audiences for which the token is valid.
    pub(crate) audiences: Vec<String>,
    preconditions: AuthPreconditions,
}

/// The authenticators of bearer tokens.
pub(crate) struct TokenAuthenticators {
    static_tokens: HashMap<Digest, Arc<AuthenticatedToken>>,
    service_accounts: ServiceAccountAuthenticator,
    issuers: Vec<Issuer>,
    webhook: Option<Webhook>,
    /// The paths that allow anonymous requests. An empty list allows all paths, and `None` allows none.
    anonymous_paths: Option<Vec<String>>,
    /// Tokens with a valid signature. An entry is used only while none of the objects in its preconditions has changed.
    cache: RwLock<HashMap<Digest, Arc<AuthenticatedToken>>>,
    /// Verifies signatures one at a time, off the serving threads, because any client can send forged tokens.
    verifier: Offload,
    /// The time slices for checking service account tokens, by a hash of their namespace.
    pacers: [Pacer; 32],
}

impl TokenAuthenticators {
    pub(crate) fn open(options: &AuthOptions) -> Result<Self, String> {
        let mut anonymous_paths = options.anonymous_auth.then(Vec::new);
        let mut issuers = Vec::new();
        if let Some(path) = &options.authentication_config {
            load_file("authentication-config", path, |text| {
                let file = AuthenticationConfiguration::parse(text)?;
                if let Some(anonymous) = file.anonymous.filter(|_| options.anonymous_auth) {
                    anonymous_paths = anonymous.enabled.then(|| {
                        anonymous
                            .conditions
                            .into_iter()
                            .map(|condition| condition.path)
                            .collect()
                    });
                }
                for (index, item) in file.jwt.into_iter().enumerate() {
                    issuers.push(Issuer::new(
                        ClaimMapper::new(&item)
                            .map_err(|message| format!("jwt[{index}]: {message}"))?,
                    ));
                }
                Ok::<_, String>(())
            })?;
        }
        if let Some((mut item, ca_file)) = options.oidc.clone() {
            if let Some(path) = ca_file {
                item.issuer.certificate_authority = load_file("oidc-ca-file", &path, str::parse)?;
            }
            issuers.push(Issuer::new(
                ClaimMapper::new(&item)
                    .map_err(|message| format!("--oidc-issuer-url: {message}"))?,
            ));
        }
        let static_tokens = options.token_auth_file.as_deref();
        let static_tokens = static_tokens.map(|path| {
            load_file("token-auth-file", path, |text| {
                tokenfile::parse(text, &options.audiences)
            })
        });
        let webhook = options.token_webhook.as_deref();
        Ok(Self {
            static_tokens: static_tokens.transpose()?.unwrap_or_default(),
            service_accounts: ServiceAccountAuthenticator::open(options)?,
            issuers,
            webhook: webhook
                .map(|path| load_webhook("authentication-token-webhook-config-file", path))
                .transpose()?,
            anonymous_paths,
            cache: RwLock::default(),
            verifier: Offload::new(1),
            pacers: Default::default(),
        })
    }

    /// Returns the claims of a token if one of the keys signed it.
    async fn verify(&self, token: Token<Value>, keys: Arc<[PublicKey]>) -> Option<Value> {
        let checked = self.verifier.run(Some(REQUEST_TIMEOUT), move |_| {
            token.is_signed_by(&keys).then_some(token.claims)
        });
        checked.await.ok().flatten()
    }
}

/// The user of the insecure port. That port is bound to loopback, and grants full access.
static LOOPBACK_USER: LazyLock<Arc<UserInfo>> = LazyLock::new(|| {
    Arc::new(UserInfo::new("kubernetes-admin", &[MASTERS_GROUP]).with_authentication_group())
});
static ANONYMOUS_USER_INFO: LazyLock<Arc<UserInfo>> =
    LazyLock::new(|| Arc::new(UserInfo::new(ANONYMOUS_USER, &[]).with_authentication_group()));

/// The union of all configured authenticators.
pub(crate) struct Authenticator {
    storage: StorageClient,
    auth_options: Arc<AuthOptions>,
    tokens: TokenAuthenticators,
}

impl Authenticator {
    pub(crate) fn new(
        storage: StorageClient,
        auth_options: Arc<AuthOptions>,
        tokens: TokenAuthenticators,
    ) -> Self {
        Self {
            storage,
            auth_options,
            tokens,
        }
    }

    /// Authenticates a request. The error is for logs, and must not be sent to the client.
    pub(crate) async fn authenticate(
        &self,
        peer: &Peer,
        headers: &HeaderMap,
        path: &str,
    ) -> Result<AuthContext, String> {
        let accept = |user: &Arc<UserInfo>, identity| {
            Ok(AuthContext {
                user: user.clone(),
                identity,
                permission: AuthPreconditions::default(),
            })
        };
        let options = &self.auth_options;
        let mut errors = Vec::new();
        if let Some(certificate) = &peer.client_certificate {
            match certificate_user(peer).filter(|(_, expires)| self.storage.now() < *expires) {
                Some((user, expires)) => {
                    let mut preconditions = AuthPreconditions::default();
                    preconditions.expire_at(*expires);
                    let proxy = options
                        .request_header
                        .as_ref()
                        .filter(|_| certificate.is_proxy);
                    let proxy = proxy.filter(|proxy| {
                        proxy.allowed_names.is_empty() || proxy.allowed_names.contains(&user.name)
                    });
                    if let Some(user) =
                        proxy.and_then(|proxy| requestheader::authenticate(proxy, headers))
                    {
                        return accept(&Arc::new(user), preconditions);
                    }
                    if certificate.is_trusted && !user.name.is_empty() {
                        return accept(user, preconditions);
                    }
                    if proxy.is_none() {
                        errors.push(
                            "the client certificate has no common name, or is signed by an unknown CA"
                                .to_owned(),
                        );
                    }
                }
                None => errors.push("the certificate has expired, or cannot be read".to_owned()),
            }
        }
        let websocket_token = websocket::bearer_token(headers);
        if let Some(token) = bearer_token(headers).or(websocket_token.as_deref()) {
            match self.authenticate_token(token, &options.audiences).await {
                Ok(authenticated) => {
                    return accept(&authenticated.user, authenticated.preconditions.clone());
                }
                Err(message) if message.is_empty() => {
                    errors.push("invalid bearer token".to_owned())
                }
                Err(message) => errors.push(message),
            }
        }
        // Otherwise kube-apiserver ignores a password, and treats the client as anonymous.
        if options.modes.contains(&AuthorizationMode::AlwaysAllow)
            && headers
                .get(AUTHORIZATION)
                .is_some_and(|value| value.as_bytes().starts_with(b"Basic "))
        {
            errors.push(
                "passwords are not supported: use a client certificate or a bearer token"
                    .to_owned(),
            );
        }
        let anonymous_paths = self.tokens.anonymous_paths.as_ref();
        match anonymous_paths
            .is_some_and(|paths| paths.is_empty() || paths.iter().any(|item| item == path))
        {
            _ if !errors.is_empty() => Err(errors.join("; ")),
            _ if !peer.is_secure => accept(&LOOPBACK_USER, AuthPreconditions::default()),
            true => accept(&ANONYMOUS_USER_INFO, AuthPreconditions::default()),
            false => Err("no credentials provided".to_owned()),
        }
    }

    /// Authenticates a bearer token that must be valid for one of the audiences. The error may be empty.
    pub(crate) async fn authenticate_token(
        &self,
        token: &str,
        target_audiences: &[String],
    ) -> Result<Arc<AuthenticatedToken>, String> {
        let (tokens, digest) = (&self.tokens, token_digest(token));
        let cached = tokens.cache.read().get(&digest).cloned();
        let cached =
            cached.filter(|authenticated| authenticated.preconditions.is_reusable(&self.storage));
        let authenticated = match cached.or_else(|| tokens.static_tokens.get(&digest).cloned()) {
            Some(authenticated) => authenticated,
            None => Box::pin(self.authenticate_uncached(token, digest, target_audiences)).await?,
        };
        if authenticated
            .audiences
            .iter()
            .any(|item| target_audiences.contains(item))
        {
            return Ok(authenticated);
        }
        Err(format!(
            "token audiences {} is invalid for the target audiences {}",
            quoted(&authenticated.audiences),
            quoted(target_audiences)
        ))
    }

    async fn authenticate_uncached(
        &self,
        raw_token: &str,
        digest: Digest,
        target_audiences: &[String],
    ) -> Result<Arc<AuthenticatedToken>, String> {
        let tokens = &self.tokens;
        let token = Token::<Value>::parse(raw_token);
        let issuer = token
            .as_ref()
            .and_then(|token| token.claims["iss"].as_str())
            .unwrap_or_default()
            .to_owned();
        let oidc_issuer = tokens
            .issuers
            .iter()
            .find(|candidate| candidate.url() == issuer);
        let result = match (token, oidc_issuer) {
            (Some(token), _) if self.is_own_issuer(&issuer) => {
                self.authenticate_service_account_token(token, digest).await
            }
            (Some(token), Some(oidc_issuer)) => self.authenticate_oidc(oidc_issuer, token).await,
            _ => self.authenticate_bootstrap_token(raw_token).await,
        };
        let authenticated = match (result, &tokens.webhook) {
            (Ok(authenticated), _) => Arc::new(authenticated),
            // The webhook's responses are not cached, because only the webhook knows when a token expires.
            (Err(_), Some(webhook)) => {
                return self
                    .authenticate_by_webhook(webhook, raw_token, target_audiences)
                    .await
                    .map(Arc::new);
            }
            (Err(message), None) => return Err(message),
        };
        if authenticated
            .audiences
            .iter()
            .map(String::len)
            .sum::<usize>()
            > MAX_CACHED_AUDIENCE_BYTES
        {
            return Ok(authenticated);
        }
        let mut cache = tokens.cache.write();
        if cache.len() >= TOKEN_CACHE_CAPACITY {
            // Evict a random half. The digests are uniformly distributed.
            let kept_bit = digest[0] & 1;
            cache.retain(|key, _| key[usize::from(digest[1] % 32)] & 1 == kept_bit);
        }
        cache.insert(digest, authenticated.clone());
        Ok(authenticated)
    }

    /// Returns the result for a token that is valid for the audiences of this API.
    fn authenticated(
        &self,
        user: UserInfo,
        preconditions: AuthPreconditions,
    ) -> AuthenticatedToken {
        AuthenticatedToken {
            user: Arc::new(user.with_authentication_group()),
            audiences: self.auth_options.audiences.clone(),
            preconditions,
        }
    }

    /// Runs a lookup in the local replica. If it fails, catches up with the leader and runs it again.
    async fn lookup_with_barrier<T>(
        &self,
        lookup: impl Fn() -> Result<T, String>,
    ) -> Result<T, String> {
        match lookup() {
            Err(_) if self.storage.read_barrier_if_leader_known().await.is_ok() => lookup(),
            found => found,
        }
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked("bearer ".len())?;
    // A token that is not UTF-8 is invalid, not missing.
    let token = std::str::from_utf8(token).unwrap_or("?").trim();
    (scheme.eq_ignore_ascii_case(b"bearer ") && !token.is_empty()).then_some(token)
}

/// Parses the `aud` claim, which is a string or an array of strings.
fn audiences(claim: &Value) -> Vec<String> {
    let all = claim
        .as_array()
        .map_or(std::slice::from_ref(claim), Vec::as_slice);
    all.iter()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

/// Validates the `nbf` and `exp` claims, and returns preconditions that expire with the token.
#[allow(
    clippy::cast_possible_truncation,
    reason = "fractions of a second do not matter, and the cast saturates"
)]
fn validate_times(claims: &Value, now: i64) -> Result<AuthPreconditions, &'static str> {
    let time = |name: &str| claims[name].as_f64().map(|time| time as i64);
    if !claims["nbf"].is_null() && time("nbf").is_none() {
        return Err("has an nbf that is not a number");
    }
    if time("nbf").is_some_and(|not_before| not_before > now + LEEWAY_SECONDS) {
        return Err("is not valid yet");
    }
    let expires_at = time("exp")
        .filter(|expires_at| now < *expires_at)
        .ok_or("has expired")?;
    let mut preconditions = AuthPreconditions::default();
    preconditions.expire_at(expires_at);
    Ok(preconditions)
}
