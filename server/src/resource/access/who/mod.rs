//! Who sends a request. The first way that knows the client counts: a proxy, a certificate, a token. A client that shows
//! something wrong is refused, and never taken for anonymous.
//!
//! Tokens come from a file (`listed`), from service accounts (`accounts`), from joining nodes (`bootstrap`), from other
//! issuers (`oidc`), or a webhook knows them. `headers` reads users that a proxy or `kubectl --as` names.

pub(crate) mod accounts;
mod bootstrap;
mod headers;
mod listed;
mod oidc;

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use holdfast_machinery::auth::claims::{Configuration, Mapper};
use holdfast_machinery::auth::escalation::quoted;
use holdfast_machinery::auth::{ANONYMOUS, CREDENTIAL, MASTERS, User};
use holdfast_machinery::json::{Value, json};
use holdfast_net::jwt::{PublicKey, Token};
use holdfast_net::listener::Peer;
use holdfast_net::offload::Offload;
use holdfast_net::tls::Holder;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use parking_lot::RwLock;
use ring::digest;
use serde::Deserialize as _;

use self::accounts::Accounts;
use self::oidc::Issuer;
use super::{Pass, Proof, Settings, read, webhook};
use crate::resource::Api;
use crate::resource::webhook::Webhook;

/// How many checked tokens are remembered.
const REMEMBERED: usize = 16_384;

/// How long a signature may wait for its check, and how long the webhook may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// By so many seconds the clock of an issuer may be ahead.
const LEEWAY: i64 = 60;

/// The SHA-256 of a token. Tokens themselves are not kept.
type Digest = [u8; 32];

fn digest_of(token: &str) -> Digest {
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest::digest(&digest::SHA256, token.as_bytes()).as_ref());
    bytes
}

/// What a good token stands for.
#[derive(Debug)]
pub(crate) struct Known {
    pub(crate) user: Arc<User>,
    /// Whom the token may be shown to.
    pub(crate) audiences: Vec<String>,
    proof: Proof,
}

/// The ways to know a token.
pub(crate) struct Ways {
    listed: HashMap<Digest, Arc<Known>>,
    accounts: Accounts,
    issuers: Vec<Issuer>,
    webhook: Option<Webhook>,
    /// The paths that are open without a user; all if there are none. None if nothing is open.
    open_paths: Option<Vec<String>>,
    /// Tokens whose signature was good. An entry counts only while nothing has changed that it rests on.
    remembered: RwLock<HashMap<Digest, Arc<Known>>>,
    /// Checks signatures one at a time, away from the threads that serve: anybody can send forged tokens.
    checker: Offload,
}

impl Ways {
    pub(super) fn open(settings: &Settings) -> Result<Self, String> {
        let mut open_paths = settings.has_anonymous.then(Vec::new);
        let mut issuers = Vec::new();
        if let Some(path) = &settings.authentication {
            read("authentication-config", path, |text| {
                let file = Configuration::read(text)?;
                if let Some(anonymous) = file.anonymous.filter(|_| settings.has_anonymous) {
                    open_paths = anonymous.enabled.then(|| {
                        anonymous
                            .conditions
                            .into_iter()
                            .map(|open| open.path)
                            .collect()
                    });
                }
                for (number, one) in file.jwt.into_iter().enumerate() {
                    issuers.push(Issuer::new(
                        Mapper::new(&one).map_err(|why| format!("jwt[{number}]: {why}"))?,
                    ));
                }
                Ok::<_, String>(())
            })?;
        }
        if let Some((mut one, authorities)) = settings.oidc.clone() {
            if let Some(path) = authorities {
                one.issuer.certificate_authority = read("oidc-ca-file", &path, str::parse)?;
            }
            issuers.push(Issuer::new(
                Mapper::new(&one).map_err(|why| format!("--oidc-issuer-url: {why}"))?,
            ));
        }
        let listed = settings.token_file.as_deref();
        let listed = listed.map(|path| {
            read("token-auth-file", path, |text| {
                listed::read(text, &settings.audiences)
            })
        });
        let hook = settings.token_webhook.as_deref();
        Ok(Self {
            listed: listed.transpose()?.unwrap_or_default(),
            accounts: Accounts::open(settings)?,
            issuers,
            webhook: hook
                .map(|path| webhook("authentication-token-webhook-config-file", path))
                .transpose()?,
            open_paths,
            remembered: RwLock::default(),
            checker: Offload::new(1),
        })
    }

    /// Returns the claims of a token if one of the keys has signed it.
    async fn signed(&self, token: Token<Value>, keys: Arc<[PublicKey]>) -> Option<Value> {
        let checked = self.checker.run(Some(PATIENCE), move |_| {
            token.is_signed_by(&keys).then_some(token.claims)
        });
        checked.await.ok().flatten()
    }
}

/// The user of the port without TLS. Only this machine reaches it, and everybody on it may do everything.
static LOCAL: LazyLock<Arc<User>> =
    LazyLock::new(|| Arc::new(User::new("kubernetes-admin", &[MASTERS]).grouped()));
static NOBODY: LazyLock<Arc<User>> =
    LazyLock::new(|| Arc::new(User::new(ANONYMOUS, &[]).grouped()));

impl Api {
    /// Finds out who sends a request. The error says why nobody is known; it is for logs, and not for the client.
    pub(crate) async fn authenticate(
        &self,
        peer: &Peer,
        headers: &HeaderMap,
        path: &str,
    ) -> Result<Pass, String> {
        let pass = |user: &Arc<User>, identity| {
            Ok(Pass {
                user: user.clone(),
                identity,
                right: Proof::default(),
            })
        };
        let settings = &self.access.settings;
        let mut faults = Vec::new();
        if let Some(shown) = &peer.shown {
            match certificate_user(peer).filter(|(_, expires)| self.registry.now() < *expires) {
                Some((holder, expires)) => {
                    let mut proof = Proof::default();
                    proof.end_at(*expires);
                    let proxy = settings.proxy.as_ref().filter(|_| shown.is_of_proxy);
                    let proxy = proxy.filter(|proxy| {
                        proxy.names.is_empty() || proxy.names.contains(&holder.name)
                    });
                    if let Some(user) = proxy.and_then(|proxy| headers::of_proxy(proxy, headers)) {
                        return pass(&Arc::new(user), proof);
                    }
                    if shown.is_trusted && !holder.name.is_empty() {
                        return pass(holder, proof);
                    }
                    if proxy.is_none() {
                        faults.push(
                            "the certificate names nobody, or comes from an unknown authority"
                                .to_owned(),
                        );
                    }
                }
                None => faults.push("the certificate has expired, or cannot be read".to_owned()),
            }
        }
        if let Some(token) = bearer_token(headers) {
            match self.bearer(token, &settings.audiences).await {
                Ok(known) => return pass(&known.user, known.proof.clone()),
                Err(why) if why.is_empty() => faults.push("invalid bearer token".to_owned()),
                Err(why) => faults.push(why),
            }
        }
        let open = self.access.ways.open_paths.as_ref();
        match open.is_some_and(|open| open.is_empty() || open.iter().any(|one| one == path)) {
            _ if !faults.is_empty() => Err(faults.join("; ")),
            _ if !peer.is_secure => pass(&LOCAL, Proof::default()),
            true => pass(&NOBODY, Proof::default()),
            false => Err("no credentials provided".to_owned()),
        }
    }

    /// The user of a token that is for one of some audiences. The error may be empty.
    pub(super) async fn bearer(
        &self,
        token: &str,
        wanted: &[String],
    ) -> Result<Arc<Known>, String> {
        let (ways, digest) = (&self.access.ways, digest_of(token));
        let remembered = ways.remembered.read().get(&digest).cloned();
        let remembered = remembered.filter(|known| known.proof.is_untouched(&self.registry));
        let known = match remembered.or_else(|| ways.listed.get(&digest).cloned()) {
            Some(known) => known,
            None => Box::pin(self.learn(token, digest, wanted)).await?,
        };
        if known.audiences.iter().any(|one| wanted.contains(one)) {
            return Ok(known);
        }
        Err(format!(
            "token audiences {} is invalid for the target audiences {}",
            quoted(&known.audiences),
            quoted(wanted)
        ))
    }

    async fn learn(
        &self,
        text: &str,
        digest: Digest,
        wanted: &[String],
    ) -> Result<Arc<Known>, String> {
        let ways = &self.access.ways;
        let token = Token::<Value>::read(text);
        let issuer = token
            .as_ref()
            .and_then(|token| token.claims["iss"].as_str())
            .unwrap_or_default()
            .to_owned();
        let other = ways.issuers.iter().find(|other| other.url() == issuer);
        let own = match (token, other) {
            (Some(token), _) if self.is_own_issuer(&issuer) => self.of_account(token, digest).await,
            (Some(token), Some(other)) => self.of_issuer(other, token).await,
            _ => self.of_bootstrap(text).await,
        };
        let known = match (own, &ways.webhook) {
            (Ok(known), _) => Arc::new(known),
            // Its answers are not remembered: only it knows when a token ends.
            (Err(_), Some(webhook)) => {
                return self.of_webhook(webhook, text, wanted).await.map(Arc::new);
            }
            (Err(why), None) => return Err(why),
        };
        let mut remembered = ways.remembered.write();
        if remembered.len() >= REMEMBERED {
            // A random half goes: the digests are random.
            let coin = digest[0] & 1;
            remembered.retain(|other, _| other[usize::from(digest[1] % 32)] & 1 == coin);
        }
        remembered.insert(digest, known.clone());
        Ok(known)
    }

    async fn of_webhook(
        &self,
        webhook: &Webhook,
        token: &str,
        wanted: &[String],
    ) -> Result<Known, String> {
        let spec = json!({ "token": token, "audiences": wanted });
        let review = json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec });
        let answer = webhook
            .call_in_turn(&self.registry, PATIENCE, &review)
            .await?;
        let status = &answer["status"];
        let user = User::deserialize(&status["user"]).unwrap_or_default();
        if status["authenticated"] != true || user.name.is_empty() {
            return Err(status["error"].as_str().unwrap_or_default().to_owned());
        }
        let mut known = self.known(user, Proof::default());
        if status["audiences"][0].is_string() {
            known.audiences = audiences(&status["audiences"]);
        }
        Ok(known)
    }

    /// A token that is for this API.
    fn known(&self, user: User, proof: Proof) -> Known {
        Known {
            user: Arc::new(user.grouped()),
            audiences: self.access.settings.audiences.clone(),
            proof,
        }
    }

    /// Looks something up in the store. If that fails, this member catches up with the leader and looks again.
    async fn look_twice<T>(&self, look: impl Fn() -> Result<T, String>) -> Result<T, String> {
        match look() {
            Err(_) if self.registry.barrier_if_led().await.is_ok() => look(),
            found => found,
        }
    }
}

fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(AUTHORIZATION)?.as_bytes();
    let (scheme, token) = value.split_at_checked("bearer ".len())?;
    // A token that is not text is a wrong token, not a missing one.
    let token = std::str::from_utf8(token).unwrap_or("?").trim();
    (scheme.eq_ignore_ascii_case(b"bearer ") && !token.is_empty()).then_some(token)
}

/// The claim `aud`: one text or several.
fn audiences(claim: &Value) -> Vec<String> {
    let all = claim
        .as_array()
        .map_or(std::slice::from_ref(claim), Vec::as_slice);
    all.iter()
        .filter_map(Value::as_str)
        .map(str::to_owned)
        .collect()
}

/// Checks the times of a token, and returns a proof that ends with it.
#[allow(
    clippy::cast_possible_truncation,
    reason = "parts of a second do not matter, and the cast saturates"
)]
fn in_time(claims: &Value, now: i64) -> Result<Proof, &'static str> {
    let time = |name: &str| claims[name].as_f64().map(|time| time as i64);
    if !claims["nbf"].is_null() && time("nbf").is_none() {
        return Err("has an nbf that is not a number");
    }
    if time("nbf").is_some_and(|begins| begins > now + LEEWAY) {
        return Err("is not valid yet");
    }
    let ends = time("exp")
        .filter(|ends| now < *ends)
        .ok_or("has expired")?;
    let mut proof = Proof::default();
    proof.end_at(ends);
    Ok(proof)
}

/// Whom the client's certificate names, as Kubernetes reads it, and when it expires. It need not be trusted.
fn certificate_user(peer: &Peer) -> Option<&(Arc<User>, i64)> {
    let read = || {
        let certificate = &peer.shown.as_ref()?.certificate;
        let Holder {
            name,
            organizations: groups,
            uid,
            expires,
        } = Holder::of(certificate)?;
        let hash = digest::digest(&digest::SHA256, certificate);
        let hash: String = hash
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let extra = [(CREDENTIAL.to_owned(), vec![format!("X509SHA256={hash}")])].into();
        Some((
            Arc::new(
                User {
                    name,
                    uid,
                    groups,
                    extra,
                }
                .grouped(),
            ),
            expires,
        ))
    };
    peer.state(read).as_ref()
}
