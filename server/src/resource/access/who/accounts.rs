//! The tokens of service accounts, and the keys that sign them. A token counts only while its account exists, and so does
//! the pod, secret or node that it is bound to.

use std::sync::Arc;

use holdfast_machinery::auth::rbac::Source;
use holdfast_machinery::auth::{CREDENTIAL, User};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::printers::seconds;
use holdfast_net::jwt::{PrivateKey, PublicKey, Token};
use holdfast_store::auth::registry_guard::SIGNING_KEY;
use parking_lot::Mutex;

use super::bootstrap::entry;
use super::{Digest, Known, LEEWAY, Proof, Settings, audiences, digest_of, in_time, read};
use crate::resource::access::related::rest_on;
use crate::resource::{Api, error, meta};

/// The issuer of old tokens, which lie in Secrets and never expire.
const LEGACY: &str = "kubernetes/serviceaccount";

const INVALIDATED: &str = "service account token has been invalidated";

/// The keys that are in force.
pub(crate) struct Keys {
    private: Option<PrivateKey>,
    pub(crate) public: Arc<[PublicKey]>,
    /// The revision of the cluster's own key, if that is used.
    revision: Option<i64>,
}

impl Keys {
    fn new(private: Option<PrivateKey>, others: &[PublicKey], revision: Option<i64>) -> Arc<Self> {
        let own = private.as_ref().map(|private| &private.public);
        let others = others
            .iter()
            .filter(|other| own.is_none_or(|own| own.id != other.id));
        Arc::new(Self {
            public: own.into_iter().chain(others).cloned().collect(),
            private,
            revision,
        })
    }

    /// Whether the tokens of a private key are refused.
    pub(crate) fn lacks(&self, pem: &[u8]) -> bool {
        PrivateKey::read(pem)
            .is_some_and(|key| self.public.iter().all(|one| one.id != key.public.id))
    }

    /// A token with these claims. None if there is no key yet.
    pub(crate) fn sign(&self, claims: &Value) -> Option<String> {
        self.private.as_ref()?.token(claims)
    }
}

pub(super) struct Accounts {
    /// Those of `--service-account-key-file`.
    others: Vec<PublicKey>,
    keys: Mutex<Arc<Keys>>,
}

impl Accounts {
    pub(super) fn open(settings: &Settings) -> Result<Self, String> {
        const TYPES: &str = "it has no key of RSA (2048 to 4096 bits) or of ECDSA (P-256, P-384)";
        let mut others = Vec::new();
        for path in &settings.keys {
            let keys = |text: &str| {
                Some(PublicKey::read_all(text.as_bytes()))
                    .filter(|keys| !keys.is_empty())
                    .ok_or(TYPES)
            };
            others.extend(read("service-account-key-file", path, keys)?);
        }
        let private = settings.signing_key.as_deref();
        let private = private.map(|path| {
            read("service-account-signing-key-file", path, |text| {
                PrivateKey::read(text.as_bytes()).ok_or(TYPES)
            })
        });
        Ok(Self {
            keys: Mutex::new(Keys::new(private.transpose()?, &others, None)),
            others,
        })
    }
}

impl Api {
    pub(super) fn is_own_issuer(&self, issuer: &str) -> bool {
        issuer == LEGACY || self.access.settings.issuers.iter().any(|own| own == issuer)
    }

    /// The keys, as this member knows them.
    pub(crate) fn account_keys(&self) -> Result<Arc<Keys>, Status> {
        let accounts = &self.access.ways.accounts;
        let known = accounts.keys.lock().clone();
        if self.access.settings.signing_key.is_some() {
            return Ok(known);
        }
        let stored = self.registry.look(SIGNING_KEY)?;
        let revision = stored.as_ref().map(|stored| stored.revision);
        if revision == known.revision {
            return Ok(known);
        }
        let private =
            stored.map(|stored| PrivateKey::read(&stored.bytes).ok_or_else(error::no_key));
        let fresh = Keys::new(private.transpose()?, &accounts.others, revision);
        *accounts.keys.lock() = fresh.clone();
        Ok(fresh)
    }

    pub(super) async fn of_account(
        &self,
        token: Token<Value>,
        digest: Digest,
    ) -> Result<Known, String> {
        let keys = || {
            let keys = self.account_keys().map_err(|error| error.message)?;
            keys.private
                .is_some()
                .then_some(keys)
                .ok_or_else(|| error::no_key().message)
        };
        let keys = self.look_twice(keys).await?;
        let claims = self.access.ways.signed(token, keys.public.clone()).await;
        let claims = claims.ok_or("the signature of the service account token is not valid")?;
        let mut known = if claims["iss"] == LEGACY {
            self.look_twice(|| self.of_secret(&claims, digest)).await?
        } else {
            let proof = in_time(&claims, self.registry.now())
                .map_err(|why| format!("service account token {why}"))?;
            self.look_twice(|| self.of_claims(&claims, proof.clone()))
                .await?
        };
        if let Some(revision) = keys.revision {
            known.proof.as_it_is(&Source {
                key: SIGNING_KEY.into(),
                revision,
            });
        }
        Ok(known)
    }

    fn of_claims(&self, claims: &Value, mut proof: Proof) -> Result<Known, String> {
        let inner = &claims["kubernetes.io"];
        let text = |claim: &str, field: &str| inner[claim][field].as_str().unwrap_or_default();
        let namespace = inner["namespace"].as_str().unwrap_or_default();
        // The node of a pod is only named: the token does not end with it.
        let bound = ["pod", "secret", "node"]
            .into_iter()
            .find(|claim| inner[claim].is_object());
        for claim in ["serviceaccount"].into_iter().chain(bound) {
            self.still_there(
                &format!("{claim}s"),
                namespace,
                (text(claim, "name"), text(claim, "uid")),
                &mut proof,
            )?;
        }
        let mut user = User::of_account(namespace, text("serviceaccount", "name"));
        text("serviceaccount", "uid").clone_into(&mut user.uid);
        for (claim, field) in [
            ("pod", "name"),
            ("pod", "uid"),
            ("node", "name"),
            ("node", "uid"),
        ] {
            if !text(claim, field).is_empty() {
                user.extra.insert(
                    format!("authentication.kubernetes.io/{claim}-{field}"),
                    vec![text(claim, field).to_owned()],
                );
            }
        }
        if let Some(id) = claims["jti"].as_str() {
            user.extra
                .insert(CREDENTIAL.to_owned(), vec![format!("JTI={id}")]);
        }
        Ok(Known {
            audiences: audiences(&claims["aud"]),
            ..self.known(user, proof)
        })
    }

    /// Checks that an object with this name and uid exists. One that is being deleted counts for another minute, so that a pod
    /// can finish.
    fn still_there(
        &self,
        plural: &str,
        namespace: &str,
        (name, uid): (&str, &str),
        proof: &mut Proof,
    ) -> Result<(), String> {
        let view = self.registry.reader().view();
        let (key, object) = self
            .find(&view, ("", plural), namespace, name)
            .map_err(|error| error.message)?;
        if object.is_null() && plural == "serviceaccounts" {
            return Err(format!("serviceaccounts {name:?} not found"));
        }
        let ends = seconds(meta::text(&object, "deletionTimestamp")).map(|time| time + LEEWAY);
        if object["metadata"]["uid"] != uid || ends.is_some_and(|ends| ends <= self.registry.now())
        {
            return Err(INVALIDATED.to_owned());
        }
        proof.while_there(&view, &key);
        ends.into_iter().for_each(|ends| proof.end_at(ends));
        Ok(())
    }

    /// An old token counts while its Secret holds it.
    fn of_secret(&self, claims: &Value, digest: Digest) -> Result<Known, String> {
        let text = |name: &str| {
            claims[format!("kubernetes.io/serviceaccount/{name}")]
                .as_str()
                .unwrap_or_default()
        };
        let (namespace, name, uid) = (
            text("namespace"),
            text("service-account.name"),
            text("service-account.uid"),
        );
        let user = User {
            uid: uid.to_owned(),
            ..User::of_account(namespace, name)
        };
        let view = self.registry.reader().view();
        let (key, secret) = self
            .find(&view, ("", "secrets"), namespace, text("secret.name"))
            .map_err(|error| error.message)?;
        let is_held = digest_of(&entry(&secret, "token")) == digest
            && claims["sub"] == *user.name
            && !meta::is_being_deleted(&secret)
            && secret["metadata"]["labels"]["kubernetes.io/legacy-token-invalid-since"].is_null();
        if !is_held {
            return Err("Token has been invalidated".to_owned());
        }
        let mut proof = Proof::default();
        rest_on(&mut proof, key, &secret);
        self.still_there("serviceaccounts", namespace, (name, uid), &mut proof)?;
        Ok(self.known(user, proof))
    }
}
