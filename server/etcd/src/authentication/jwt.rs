//! Signed tokens (`--auth-token=jwt,...`): JSON Web Tokens of the same form as etcd's, so each accepts the other's.

use std::fs;
use std::time::Duration;

use holdfast_net::jwt;
use holdfast_net::jwt::{Method, PrivateKey, PublicKey, Token};
use holdfast_store::auth::Claims;
use ring::hmac;
use serde_json::{Value, json};

use crate::duration::parse_duration;

/// How long a token lives if the settings do not say so.
const LIFETIME: Duration = Duration::from_secs(300);

enum Check {
    Secret(hmac::Key),
    Public(PublicKey),
}

/// Makes and checks signed tokens.
pub struct Signer {
    method: String,
    /// None if there is a secret. Or there is only a public key: then tokens are made elsewhere.
    private: Option<PrivateKey>,
    check: Check,
    lifetime: Duration,
}

impl Signer {
    /// Reads the options of `--auth-token` behind `jwt`. The error says what is wrong with them.
    pub(super) fn new(options: &[(&str, &str)]) -> Result<Self, String> {
        let option = |wanted| {
            let mut found = options.iter().filter(|(name, _)| *name == wanted);
            found.next().map(|(_, value)| *value)
        };
        let name = option("sign-method").unwrap_or_default();
        let Some(method) = Method::named(name) else {
            return Err(format!(
                "its sign-method is {name:?}, and must be HS256, RS256, PS256, ES256, the same with 384, HS512, \
                 RS512, PS512 or EdDSA"
            ));
        };
        let read = |name| {
            let path = option(name).filter(|path| !path.is_empty());
            let read = path.map(|path| {
                fs::read(path).map_err(|error| format!("its {name} {path} cannot be read: {error}"))
            });
            read.transpose()
        };
        let (private, public) = (read("priv-key")?, read("pub-key")?);
        let lifetime = match option("ttl").filter(|ttl| !ttl.is_empty()) {
            Some(ttl) => {
                parse_duration(ttl).ok_or_else(|| format!("its ttl {ttl:?} is not a duration"))?
            }
            None => LIFETIME,
        };
        let (private, check) = match method {
            Method::Hmac(algorithm) => {
                let secret = private.filter(|secret| !secret.is_empty());
                let secret = secret.ok_or("it needs a priv-key: the file with the secret")?;
                (None, Check::Secret(hmac::Key::new(algorithm, &secret)))
            }
            _ => {
                let private = private
                    .map(|pem| PrivateKey::read_for(name, &pem))
                    .transpose();
                let private =
                    private.map_err(|why| format!("its priv-key cannot be used: {why}"))?;
                let fitting = |pem: Vec<u8>| {
                    let key = PublicKey::read_all(&pem)
                        .into_iter()
                        .find(|key| key.fits(method));
                    key.ok_or("its pub-key has no key in PEM format for its sign-method")
                };
                let key = match (&private, public.map(fitting).transpose()?) {
                    (Some(private), Some(public)) if private.public.id != public.id => {
                        return Err("its pub-key and priv-key do not belong together".to_owned());
                    }
                    (Some(private), _) => private.public.clone(),
                    (None, Some(public)) => public,
                    (None, None) => return Err("it needs a priv-key or a pub-key".to_owned()),
                };
                (private, Check::Public(key))
            }
        };
        Ok(Self {
            method: name.to_owned(),
            private,
            check,
            lifetime,
        })
    }

    /// A token for a user whose password was checked at a revision; none if there is only a public key. `now` is the
    /// time since 1970.
    pub(crate) fn sign(&self, user: &str, revision: u64, now: Duration) -> Option<String> {
        let ends = (now + self.lifetime).as_secs();
        let claims = json!({"username": user, "revision": revision, "exp": ends});
        jwt::write(
            &json!({"alg": self.method, "typ": "JWT"}),
            &claims,
            |message| match &self.check {
                Check::Secret(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
                Check::Public(_) => self.private.as_ref()?.signature(message),
            },
        )
    }

    /// What a token says; none if it is not valid, or is over.
    pub(crate) fn check(&self, token: &str, now: Duration) -> Option<Claims> {
        // The token does not choose how it is checked.
        let token = <Token>::read(token).filter(|token| token.method() == self.method)?;
        let is_signed = match &self.check {
            Check::Secret(key) => {
                hmac::verify(key, token.message.as_bytes(), &token.signature).is_ok()
            }
            Check::Public(key) => key.has_signed(&token),
        };
        let claims = is_signed.then_some(token.claims)?;
        let now = now.as_secs_f64();
        // As in etcd, both times may be missing.
        let time = |name: &str| match &claims[name] {
            Value::Null => Some(None),
            time => time.as_f64().map(Some),
        };
        if time("nbf")?.is_some_and(|begins| now < begins) {
            return None;
        }
        let left = match time("exp")? {
            Some(ends) if now < ends => Some(Duration::try_from_secs_f64(ends - now).ok()?),
            Some(_) => return None,
            None => None,
        };
        Some(Claims {
            user: claims["username"].as_str()?.to_owned(),
            revision: claims["revision"].as_u64()?,
            left,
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

    fn write(folder: &Path, name: &str, text: &str) -> PathBuf {
        let path = folder.join(name);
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

    /// Signs with the private key, and checks with each form of the public key.
    fn round_trip(method: &str, private: &Path, publics: &[&Path]) {
        let method = ("sign-method", Path::new(method));
        let own = signer(&[method, ("priv-key", private)]).unwrap();
        let token = own.sign("ann", 7, NOW).unwrap();
        let expected = Claims {
            user: "ann".to_owned(),
            revision: 7,
            left: Some(LIFETIME),
        };
        assert_eq!(own.check(&token, NOW).as_ref(), Some(&expected));
        for public in publics {
            let both = [method, ("priv-key", private), ("pub-key", public)];
            assert!(signer(&both).is_ok(), "{public:?}");
            let checks = signer(&[method, ("pub-key", public)]).unwrap();
            assert_eq!(checks.check(&token, NOW).as_ref(), Some(&expected));
            assert_eq!(checks.sign("ann", 7, NOW), None);
        }
        assert_eq!(own.check(&token, NOW + LIFETIME), None, "it is over");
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
            assert_eq!(own.check(&forged, NOW), None, "{forged}");
        }
    }

    #[test]
    fn tokens_of_all_kinds_of_keys_are_checked_and_forged_ones_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        for (method, algorithm) in [
            ("ES256", &PKCS_ECDSA_P256_SHA256),
            ("ES384", &PKCS_ECDSA_P384_SHA384),
            ("EdDSA", &PKCS_ED25519),
        ] {
            let pair = KeyPair::generate_for(algorithm).unwrap();
            let certificate = CertificateParams::default().self_signed(&pair).unwrap();
            let private = write(folder, "private.pem", &pair.serialize_pem());
            let public = write(folder, "public.pem", &pair.public_key_pem());
            let certificate = write(folder, "certificate.pem", &certificate.pem());
            round_trip(method, &private, &[&public, &certificate]);
        }
        let private = write(
            folder,
            "rsa.pem",
            holdfast_testkit::certificates::RSA_TEST_KEY,
        );
        let public = write(
            folder,
            "rsa_public.pem",
            holdfast_testkit::certificates::RSA_TEST_PUBLIC,
        );
        for method in ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"] {
            round_trip(method, &private, &[&public]);
        }
        let old = write(
            folder,
            "ec.pem",
            holdfast_testkit::certificates::EC_TEST_KEY,
        );
        round_trip("ES256", &old, &[]);
        let secret = write(folder, "secret", "a long secret that only the servers know");
        for method in ["HS256", "HS384", "HS512"] {
            round_trip(method, &secret, &[]);
        }
    }

    #[test]
    fn wrong_options_are_refused_with_a_reason() {
        let folder = tempfile::tempdir().unwrap();
        let private = write(
            folder.path(),
            "rsa.pem",
            holdfast_testkit::certificates::RSA_TEST_KEY,
        );
        let other = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let other = write(folder.path(), "other.pem", &other.public_key_pem());
        let path = private.to_str().unwrap();
        let cases: [(&[(&str, &str)], &str); 8] = [
            (&[("priv-key", path)], "its sign-method is \"\""),
            (&[("sign-method", "ES512")], "its sign-method is \"ES512\""),
            (
                &[("sign-method", "RS256")],
                "it needs a priv-key or a pub-key",
            ),
            (&[("sign-method", "HS256")], "it needs a priv-key"),
            (
                &[("sign-method", "RS256"), ("priv-key", "/nowhere")],
                "its priv-key /nowhere cannot be read",
            ),
            (
                &[("sign-method", "ES256"), ("priv-key", path)],
                "its priv-key cannot be used",
            ),
            (
                &[
                    ("sign-method", "RS256"),
                    ("pub-key", other.to_str().unwrap()),
                ],
                "its pub-key has no key in PEM format for its sign-method",
            ),
            (
                &[
                    ("sign-method", "RS256"),
                    ("priv-key", path),
                    ("ttl", "soon"),
                ],
                "its ttl \"soon\" is not a duration",
            ),
        ];
        for (options, reason) in cases {
            let error = Signer::new(options).err().unwrap();
            assert!(error.contains(reason), "{error}");
        }
    }
}
