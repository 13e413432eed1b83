//! JSON Web Tokens (`--auth-token=jwt,...`). The format is etcd's, so each server accepts the other's tokens.

use std::fs;
use std::time::Duration;

use holdfast_net::jwt;
use holdfast_net::jwt::{JwtAlgorithm, PrivateKey, PublicKey, Token};
use holdfast_store::auth::Claims;
use ring::hmac;
use serde_json::{Value, json};

use crate::duration::parse_duration;

/// The lifetime of a token unless the `ttl` option is set.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

enum VerificationKey {
    Secret(hmac::Key),
    Public(PublicKey),
}

/// Signs and verifies tokens.
pub struct Signer {
    method: String,
    /// `None` for HMAC, and if only a public key is configured, in which case tokens are issued elsewhere.
    private: Option<PrivateKey>,
    verification_key: VerificationKey,
    ttl: Duration,
}

impl Signer {
    /// Creates a signer from the options that follow `jwt` in `--auth-token`.
    pub(super) fn new(options: &[(&str, &str)]) -> Result<Self, String> {
        let option = |key| {
            let mut found = options.iter().filter(|(name, _)| *name == key);
            found.next().map(|(_, value)| *value)
        };
        let name = option("sign-method").unwrap_or_default();
        let Some(method) = JwtAlgorithm::from_name(name) else {
            return Err(format!(
                "invalid sign-method {name:?}: must be HS256, HS384, HS512, RS256, RS384, RS512, PS256, PS384, PS512, \
                 ES256, ES384 or EdDSA"
            ));
        };
        let read = |name| {
            let path = option(name).filter(|path| !path.is_empty());
            let read = path.map(|path| {
                fs::read(path).map_err(|error| format!("failed to read {name} {path}: {error}"))
            });
            read.transpose()
        };
        let (private, public) = (read("priv-key")?, read("pub-key")?);
        let ttl = match option("ttl").filter(|ttl| !ttl.is_empty()) {
            Some(ttl) => {
                parse_duration(ttl).ok_or_else(|| format!("invalid ttl {ttl:?}: not a duration"))?
            }
            None => DEFAULT_TTL,
        };
        let (private, verification_key) = match method {
            JwtAlgorithm::Hmac(algorithm) => {
                let secret = private.filter(|secret| !secret.is_empty());
                let secret = secret.ok_or("missing priv-key: the file with the secret")?;
                (
                    None,
                    VerificationKey::Secret(hmac::Key::new(algorithm, &secret)),
                )
            }
            _ => {
                let private = private
                    .map(|pem| PrivateKey::from_pem_for(name, &pem))
                    .transpose();
                let private = private.map_err(|reason| format!("invalid priv-key: {reason}"))?;
                let parse_public_key = |pem: Vec<u8>| {
                    let key = PublicKey::parse_all(&pem)
                        .into_iter()
                        .find(|key| key.supports(method));
                    key.ok_or("pub-key contains no PEM key for the sign-method")
                };
                let key = match (&private, public.map(parse_public_key).transpose()?) {
                    (Some(private), Some(public)) if private.public.id != public.id => {
                        return Err("pub-key and priv-key do not match".to_owned());
                    }
                    (Some(private), _) => private.public.clone(),
                    (None, Some(public)) => public,
                    (None, None) => return Err("missing priv-key or pub-key".to_owned()),
                };
                (private, VerificationKey::Public(key))
            }
        };
        Ok(Self {
            method: name.to_owned(),
            private,
            verification_key,
            ttl,
        })
    }

    /// Issues a token for a user whose password was verified at auth revision `revision`. Returns `None` if only a
    /// public key is configured. `now` is the time since the Unix epoch.
    pub(crate) fn sign(&self, user: &str, revision: u64, now: Duration) -> Option<String> {
        let expires = (now + self.ttl).as_secs();
        let claims = json!({"username": user, "revision": revision, "exp": expires});
        jwt::encode(
            &json!({"alg": self.method, "typ": "JWT"}),
            &claims,
            |message| match &self.verification_key {
                VerificationKey::Secret(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
                VerificationKey::Public(_) => self.private.as_ref()?.sign(message),
            },
        )
    }

    /// Returns the claims of a token, or `None` if it is invalid or has expired.
    pub(crate) fn verify(&self, token: &str, now: Duration) -> Option<Claims> {
        // The token must not be able to choose the algorithm.
        let token = <Token>::parse(token).filter(|token| token.algorithm() == self.method)?;
        let is_signed = match &self.verification_key {
            VerificationKey::Secret(key) => {
                hmac::verify(key, token.message.as_bytes(), &token.signature).is_ok()
            }
            VerificationKey::Public(key) => key.verifies(&token),
        };
        let claims = is_signed.then_some(token.claims)?;
        let now = now.as_secs_f64();
        // As in etcd, `nbf` and `exp` are optional.
        let time = |name: &str| match &claims[name] {
            Value::Null => Some(None),
            time => time.as_f64().map(Some),
        };
        if time("nbf")?.is_some_and(|not_before| now < not_before) {
            return None;
        }
        let remaining = match time("exp")? {
            Some(expires) if now < expires => {
                Some(Duration::try_from_secs_f64(expires - now).ok()?)
            }
            Some(_) => return None,
            None => None,
        };
        Some(Claims {
            user: claims["username"].as_str()?.to_owned(),
            revision: claims["revision"].as_u64()?,
            expires_in: remaining,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use rcgen::{
        CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ED25519,
    };

    use super::*;

    const NOW: Duration = Duration::from_secs(1_800_000_000);

    fn write(dir: &Path, name: &str, text: &str) -> PathBuf {
        let path = dir.join(name);
        fs::write(&path, text).unwrap();
        path
    }

    fn signer(options: &[(&str, &Path)]) -> Result<Signer, String> {
        let options: Vec<_> = options
            .iter()
            .map(|(name, value)| (*name, value.to_str().unwrap()))
            .collect();
        Signer::new(&options)
    }

    /// Signs with the private key, and verifies with each form of the public key.
    fn round_trip(method: &str, private: &Path, publics: &[&Path]) {
        let method = ("sign-method", Path::new(method));
        let issuer = signer(&[method, ("priv-key", private)]).unwrap();
        let token = issuer.sign("ann", 7, NOW).unwrap();
        let expected = Claims {
            user: "ann".to_owned(),
            revision: 7,
            expires_in: Some(DEFAULT_TTL),
        };
        assert_eq!(issuer.verify(&token, NOW).as_ref(), Some(&expected));
        for public in publics {
            let both = [method, ("priv-key", private), ("pub-key", public)];
            assert!(signer(&both).is_ok(), "{public:?}");
            let verifier = signer(&[method, ("pub-key", public)]).unwrap();
            assert_eq!(verifier.verify(&token, NOW).as_ref(), Some(&expected));
            assert_eq!(verifier.sign("ann", 7, NOW), None);
        }
        assert_eq!(
            issuer.verify(&token, NOW + DEFAULT_TTL),
            None,
            "the token should have expired"
        );
        let (message, signature) = token.rsplit_once('.').unwrap();
        let (header, claims) = message.split_once('.').unwrap();
        let root = URL_SAFE_NO_PAD.encode(r#"{"username":"root","revision":7}"#);
        let none = URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#);
        for forged in [
            format!("{header}.{root}.{signature}"),
            format!("{none}.{claims}.{signature}"),
            format!("{none}.{claims}."),
            format!("{message}."),
            message.to_owned(),
            String::new(),
        ] {
            assert_eq!(issuer.verify(&forged, NOW), None, "{forged}");
        }
    }

    #[test]
    fn all_key_types_verify_tokens_and_reject_forgeries() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        for (method, algorithm) in [
            ("ES256", &PKCS_ECDSA_P256_SHA256),
            ("ES384", &PKCS_ECDSA_P384_SHA384),
            ("EdDSA", &PKCS_ED25519),
        ] {
            let pair = KeyPair::generate_for(algorithm).unwrap();
            let certificate = CertificateParams::default().self_signed(&pair).unwrap();
            let private = write(dir, "private.pem", &pair.serialize_pem());
            let public = write(dir, "public.pem", &pair.public_key_pem());
            let certificate = write(dir, "certificate.pem", &certificate.pem());
            round_trip(method, &private, &[&public, &certificate]);
        }
        let private = write(dir, "rsa.pem", holdfast_testkit::certificates::RSA_TEST_KEY);
        let public = write(
            dir,
            "rsa_public.pem",
            holdfast_testkit::certificates::RSA_TEST_PUBLIC,
        );
        for method in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"] {
            round_trip(method, &private, &[&public]);
        }
        let old = write(dir, "ec.pem", holdfast_testkit::certificates::EC_TEST_KEY);
        round_trip("ES256", &old, &[]);
        let secret = write(dir, "secret", "a long secret that only the servers know");
        for method in ["HS256", "HS384", "HS512"] {
            round_trip(method, &secret, &[]);
        }
    }

    #[test]
    fn invalid_options_are_rejected_with_a_reason() {
        let dir = tempfile::tempdir().unwrap();
        let private = write(
            dir.path(),
            "rsa.pem",
            holdfast_testkit::certificates::RSA_TEST_KEY,
        );
        let other = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let other = write(dir.path(), "other.pem", &other.public_key_pem());
        let path = private.to_str().unwrap();
        let cases: [(&[(&str, &str)], &str); 8] = [
            (&[("priv-key", path)], "invalid sign-method \"\""),
            (&[("sign-method", "ES512")], "invalid sign-method \"ES512\""),
            (&[("sign-method", "RS256")], "missing priv-key or pub-key"),
            (&[("sign-method", "HS256")], "missing priv-key"),
            (
                &[("sign-method", "RS256"), ("priv-key", "/nowhere")],
                "failed to read priv-key /nowhere",
            ),
            (
                &[("sign-method", "ES256"), ("priv-key", path)],
                "invalid priv-key",
            ),
            (
                &[
                    ("sign-method", "RS256"),
                    ("pub-key", other.to_str().unwrap()),
                ],
                "pub-key contains no PEM key for the sign-method",
            ),
            (
                &[
                    ("sign-method", "RS256"),
                    ("priv-key", path),
                    ("ttl", "soon"),
                ],
                "invalid ttl \"soon\": not a duration",
            ),
        ];
        for (options, reason) in cases {
            let error = Signer::new(options).err().unwrap();
            assert!(error.contains(reason), "{error}");
        }
    }
}
