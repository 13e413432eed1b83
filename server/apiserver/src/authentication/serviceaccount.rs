//! Service account tokens and their signing keys. A token is valid only while its service account exists, as well as
//! the pod, Secret or node that it is bound to.

use std::pin::pin;
use std::sync::Arc;

use holdfast_machinery::auth::rbac::Source;
use holdfast_machinery::auth::{CREDENTIAL_ID_KEY, UserInfo};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::printers::parse_timestamp;
use holdfast_net::jwt::{PrivateKey, PublicKey, Token};
use parking_lot::Mutex;

use super::bootstraptoken::secret_entry;
use super::preconditions::{AuthPreconditions, require_resource_version};
use super::{
    AuthenticatedToken, Authenticator, Digest, LEEWAY_SECONDS, audiences, token_digest,
    validate_times,
};
use crate::flowcontrol::pacer::CHEAP_WITHOUT_SEAT;
use crate::options::{AuthOptions, load_file};
use crate::storage::codec;
use crate::storage::keys::SIGNING_KEY;
use crate::{error, meta};

/// The issuer of legacy tokens, which are stored in Secrets and never expire.
const LEGACY_ISSUER: &str = "kubernetes/serviceaccount";

const INVALIDATED: &str = "service account token has been invalidated";

/// The current signing key and verification keys.
pub(crate) struct ServiceAccountKeys {
    private: Option<PrivateKey>,
    pub(crate) public: Arc<[PublicKey]>,
    /// The revision of the stored signing key, if that key is used.
    revision: Option<i64>,
}

impl ServiceAccountKeys {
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

    /// Returns whether tokens that are signed with a private key are rejected.
    pub(crate) fn rejects(&self, pem: &[u8]) -> bool {
        PrivateKey::from_pem(pem)
            .is_some_and(|key| self.public.iter().all(|item| item.id != key.public.id))
    }

    /// Signs a token with these claims. Returns `None` if there is no signing key yet.
    pub(crate) fn sign(&self, claims: &Value) -> Option<String> {
        self.private.as_ref()?.sign_token(claims)
    }
}

pub(crate) struct ServiceAccountAuthenticator {
    /// The keys of `--service-account-key-file`.
    others: Vec<PublicKey>,
    keys: Mutex<Arc<ServiceAccountKeys>>,
}

impl ServiceAccountAuthenticator {
    pub(crate) fn open(options: &AuthOptions) -> Result<Self, String> {
        const UNSUPPORTED_KEY: &str =
            "it contains no RSA (2048 to 4096 bits) or ECDSA (P-256, P-384) key";
        let mut others = Vec::new();
        for path in &options.key_files {
            let keys = |text: &str| {
                Some(PublicKey::parse_all(text.as_bytes()))
                    .filter(|keys| !keys.is_empty())
                    .ok_or(UNSUPPORTED_KEY)
            };
            others.extend(load_file("service-account-key-file", path, keys)?);
        }
        let private = options.signing_key_file.as_deref();
        let private = private.map(|path| {
            load_file("service-account-signing-key-file", path, |text| {
                PrivateKey::from_pem(text.as_bytes()).ok_or(UNSUPPORTED_KEY)
            })
        });
        Ok(Self {
            keys: Mutex::new(ServiceAccountKeys::new(private.transpose()?, &others, None)),
            others,
        })
    }
}

impl Authenticator {
    pub(crate) fn is_own_issuer(&self, issuer: &str) -> bool {
        issuer == LEGACY_ISSUER || self.auth_options.issuers.iter().any(|own| own == issuer)
    }

    /// Returns the keys according to the local replica.
    pub(crate) fn service_account_keys(&self) -> Result<Arc<ServiceAccountKeys>, Status> {
        let service_accounts = &self.tokens.service_accounts;
        let cached = service_accounts.keys.lock().clone();
        if self.auth_options.signing_key_file.is_some() {
            return Ok(cached);
        }
        let stored = self.storage.get(SIGNING_KEY)?;
        let revision = stored.as_ref().map(|stored| stored.revision);
        if revision == cached.revision {
            return Ok(cached);
        }
        let pem = stored.map(|stored| codec::decode_opaque(&stored.encoded));
        let private = pem
            .as_ref()
            .map(|pem| PrivateKey::from_pem(pem).ok_or_else(error::no_signing_key));
        let mut others = PublicKey::parse_all(&pem.unwrap_or_default());
        others.extend_from_slice(&service_accounts.others);
        let keys = ServiceAccountKeys::new(private.transpose()?, &others, revision);
        *service_accounts.keys.lock() = keys.clone();
        Ok(keys)
    }

    pub(crate) async fn authenticate_service_account_token(
        &self,
        token: Token<Value>,
        digest: Digest,
    ) -> Result<AuthenticatedToken, String> {
        let keys = || {
            let keys = self.service_account_keys().map_err(|error| error.message)?;
            keys.private
                .is_some()
                .then_some(keys)
                .ok_or_else(|| error::no_signing_key().message)
        };
        let mut current = self.lookup_with_barrier(keys).await?;
        if !current.public.iter().any(|key| token.names(key)) {
            // The key may have been rotated a moment ago.
            let _ = self.storage.read_barrier_if_leader_known().await;
            current = keys()?;
        }
        let keys = current;
        let claims = self.tokens.verify(token, keys.public.clone()).await;
        let claims = claims.ok_or("the signature of the service account token is not valid")?;
        let lookup = pin!(async {
            if claims["iss"] == LEGACY_ISSUER {
                return self
                    .lookup_with_barrier(|| self.authenticate_legacy_token(&claims, digest))
                    .await;
            }
            let preconditions = validate_times(&claims, self.storage.now())
                .map_err(|message| format!("service account token {message}"))?;
            self.lookup_with_barrier(|| {
                self.authenticate_bound_token(&claims, preconditions.clone())
            })
            .await
        });
        // The objects that a token names may be large, and its request has no flow yet.
        let (namespace, _) = claims["sub"].text().rsplit_once(':').unwrap_or_default();
        let pacers = &self.tokens.pacers;
        let pacer = &pacers[crc32c::crc32c(namespace.as_bytes()) as usize % pacers.len()];
        let mut authenticated = pacer.run(CHEAP_WITHOUT_SEAT, lookup).await?;
        if let Some(revision) = keys.revision {
            authenticated.preconditions.require_unmodified(&Source {
                key: SIGNING_KEY.into(),
                revision,
            });
        }
        Ok(authenticated)
    }

    fn authenticate_bound_token(
        &self,
        claims: &Value,
        mut preconditions: AuthPreconditions,
    ) -> Result<AuthenticatedToken, String> {
        let inner = &claims["kubernetes.io"];
        let text = |claim: &str, field: &str| inner[claim][field].as_str().unwrap_or_default();
        let namespace = inner["namespace"].as_str().unwrap_or_default();
        // The node claim of a pod-bound token is informational: deleting the node does not invalidate the token.
        let bound = ["pod", "secret", "node"]
            .into_iter()
            .find(|claim| inner[claim].is_object());
        for claim in ["serviceaccount"].into_iter().chain(bound) {
            self.check_exists(
                &format!("{claim}s"),
                namespace,
                (text(claim, "name"), text(claim, "uid")),
                &mut preconditions,
            )?;
        }
        let mut user = UserInfo::for_service_account(namespace, text("serviceaccount", "name"));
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
                .insert(CREDENTIAL_ID_KEY.to_owned(), vec![format!("JTI={id}")]);
        }
        Ok(AuthenticatedToken {
            audiences: audiences(&claims["aud"]),
            ..self.authenticated(user, preconditions)
        })
    }

    /// Checks that an object with this name and UID exists. An object that is being deleted stays valid for another
    /// minute, so that a pod can shut down.
    fn check_exists(
        &self,
        plural: &str,
        namespace: &str,
        (name, uid): (&str, &str),
        preconditions: &mut AuthPreconditions,
    ) -> Result<(), String> {
        let snapshot = self.storage.snapshot();
        let (key, object) = self
            .storage
            .get_builtin(&snapshot, ("", plural), namespace, name)
            .map_err(|error| error.message)?;
        if object.is_null() && plural == "serviceaccounts" {
            return Err(format!("serviceaccounts {name:?} not found"));
        }
        let expires_at = parse_timestamp(meta::field(&object, "deletionTimestamp"))
            .map(|time| time + LEEWAY_SECONDS);
        if object["metadata"]["uid"] != uid
            || expires_at.is_some_and(|expires_at| expires_at <= self.storage.now())
        {
            return Err(INVALIDATED.to_owned());
        }
        preconditions.require_exists(&self.storage, &snapshot, &key);
        expires_at
            .into_iter()
            .for_each(|expires_at| preconditions.expire_at(expires_at));
        Ok(())
    }

    /// Authenticates a legacy token, which is valid while its Secret contains it.
    fn authenticate_legacy_token(
        &self,
        claims: &Value,
        digest: Digest,
    ) -> Result<AuthenticatedToken, String> {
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
        let user = UserInfo {
            uid: uid.to_owned(),
            ..UserInfo::for_service_account(namespace, name)
        };
        let snapshot = self.storage.snapshot();
        let (key, secret) = self
            .storage
            .get_builtin(&snapshot, ("", "secrets"), namespace, text("secret.name"))
            .map_err(|error| error.message)?;
        let is_current = token_digest(&secret_entry(&secret, "token")) == digest
            && claims["sub"] == *user.name
            && !meta::is_terminating(&secret)
            && secret["metadata"]["labels"]["kubernetes.io/legacy-token-invalid-since"].is_null();
        if !is_current {
            return Err("Token has been invalidated".to_owned());
        }
        let mut preconditions = AuthPreconditions::default();
        require_resource_version(&mut preconditions, key, &secret);
        self.check_exists(
            "serviceaccounts",
            namespace,
            (name, uid),
            &mut preconditions,
        )?;
        Ok(self.authenticated(user, preconditions))
    }
}
