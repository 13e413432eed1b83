//! JSON Web Tokens and their keys, for etcd authentication and the Kubernetes API. Claims are not interpreted here.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::error::KeyRejected;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _, RsaEncoding,
    RsaKeyPair, UnparsedPublicKey, VerificationAlgorithm,
};
use ring::{digest, hmac};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use x509_parser::pem::Pem;
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::RSAPublicKey;

/// A signature algorithm.
#[derive(Clone, Copy)]
pub enum JwtAlgorithm {
    /// `HS256`, `HS384` or `HS512`.
    Hmac(hmac::Algorithm),
    /// `RS*` or `PS*`: the padding for signing, and the matching verification.
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    /// `ES256` or `ES384`.
    Ecdsa(Curve),
    /// `EdDSA`.
    Ed25519,
}

/// An elliptic curve for ECDSA.
#[derive(Clone, Copy)]
pub struct Curve {
    signing: &'static EcdsaSigningAlgorithm,
    verification: &'static dyn VerificationAlgorithm,
    /// The `AlgorithmIdentifier` of the curve, in DER.
    identifier: &'static [u8],
}

/// The `AlgorithmIdentifier` of each type of key, in DER.
const P256: &[u8] =
    b"\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07";
const RSA: &[u8] = b"\x30\x0d\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00";
const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
const P384: &[u8] = b"\x30\x10\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x05\x2b\x81\x04\x00\x22";

impl JwtAlgorithm {
    /// Returns the algorithm with this `alg` name, if it is supported.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            "RS256" => Self::Rsa(
                &signature::RSA_PKCS1_SHA256,
                &signature::RSA_PKCS1_2048_8192_SHA256,
            ),
            "RS384" => Self::Rsa(
                &signature::RSA_PKCS1_SHA384,
                &signature::RSA_PKCS1_2048_8192_SHA384,
            ),
            "RS512" => Self::Rsa(
                &signature::RSA_PKCS1_SHA512,
                &signature::RSA_PKCS1_2048_8192_SHA512,
            ),
            "PS256" => Self::Rsa(
                &signature::RSA_PSS_SHA256,
                &signature::RSA_PSS_2048_8192_SHA256,
            ),
            "PS384" => Self::Rsa(
                &signature::RSA_PSS_SHA384,
                &signature::RSA_PSS_2048_8192_SHA384,
            ),
            "PS512" => Self::Rsa(
                &signature::RSA_PSS_SHA512,
                &signature::RSA_PSS_2048_8192_SHA512,
            ),
            "ES256" => Self::Ecdsa(Curve {
                signing: &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
                verification: &signature::ECDSA_P256_SHA256_FIXED,
                identifier: P256,
            }),
            "ES384" => Self::Ecdsa(Curve {
                signing: &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
                verification: &signature::ECDSA_P384_SHA384_FIXED,
                identifier: P384,
            }),
            "EdDSA" => Self::Ed25519,
            _ => return None,
        })
    }
}

/// A parsed token. Its contents must not be trusted until the signature is verified.
#[derive(Clone)]
pub struct Token<C = Value> {
    header: Value,
    /// The payload, a JSON object.
    pub claims: C,
    /// The part that is signed.
    pub message: String,
    /// The decoded signature.
    pub signature: Vec<u8>,
}

impl<C: DeserializeOwned> Token<C> {
    /// Parses a token in compact serialization. Returns `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let (message, signature) = text.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let parse = |part: &str| {
            let json = URL_SAFE_NO_PAD.decode(part).ok()?;
            json.trim_ascii_start().starts_with(b"{").then_some(json)
        };
        Some(Self {
            // `crit` lists extensions that the recipient must understand, and none are supported.
            header: serde_json::from_slice(&parse(header)?)
                .ok()
                .filter(|header: &Value| header["crit"].is_null())?,
            claims: serde_json::from_slice(&parse(claims)?).ok()?,
            message: message.to_owned(),
            signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
        })
    }

    /// Returns the `alg` header, such as `ES256`.
    pub fn algorithm(&self) -> &str {
        self.header["alg"].as_str().unwrap_or_default()
    }

    /// Returns whether the `kid` header is that of this key.
    pub fn names(&self, key: &PublicKey) -> bool {
        self.header["kid"] == *key.id
    }

    /// Returns whether one of `keys` signed the token. If `kid` matches a key, the others are not tried.
    pub fn is_signed_by(&self, keys: &[PublicKey]) -> bool {
        let is_named = |key: &PublicKey| self.names(key);
        let names_one = keys.iter().any(is_named);
        keys.iter()
            .any(|key| (!names_one || is_named(key)) && key.verifies(self))
    }
}

/// Encodes and signs a token.
pub fn encode(
    header: &Value,
    claims: &impl Serialize,
    sign: impl FnOnce(&[u8]) -> Option<Vec<u8>>,
) -> Option<String> {
    let parts = [header.to_string(), serde_json::to_string(claims).ok()?];
    let [header, claims] = parts.map(|part| URL_SAFE_NO_PAD.encode(part));
    let message = format!("{header}.{claims}");
    let signature = URL_SAFE_NO_PAD.encode(sign(message.as_bytes())?);
    Some(format!("{message}.{signature}"))
}

/// A key that verifies signatures.
#[derive(Clone, Debug)]
pub struct PublicKey {
    /// The key ID (`kid`). Unless the issuer assigned one, this is the hash that Kubernetes uses.
    pub id: String,
    identifier: &'static [u8],
    bytes: Vec<u8>,
}

impl PublicKey {
    fn new(identifier: &'static [u8], bytes: &[u8]) -> Self {
        let info = der(0x30, &[identifier, &der(0x03, &[&[0], bytes])]);
        Self {
            id: URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, &info)),
            identifier,
            bytes: bytes.to_vec(),
        }
    }

    /// Parses all keys in a file: PEM with public keys, certificates or private keys, or a JSON Web Key Set.
    pub fn parse_all(file: &[u8]) -> Vec<Self> {
        if let Ok(set) = serde_json::from_slice(file) {
            return Self::from_jwks(&set);
        }
        let from_spki = |info: &SubjectPublicKeyInfo<'_>| {
            // The algorithm identifier comes first, after at most four bytes of tag and length.
            let is_at = |known: &[u8], at| {
                info.raw
                    .get(at..)
                    .is_some_and(|rest: &[u8]| rest.starts_with(known))
            };
            let mut known = [RSA, P256, P384, ED25519].into_iter();
            let identifier = known.find(|known| (2..=4).any(|at| is_at(known, at)))?;
            Some(Self::new(identifier, &info.subject_public_key.data))
        };
        let parse = |block: Pem| match &*block.label {
            "RSA PUBLIC KEY" => Some(Self::new(RSA, &block.contents)),
            "PUBLIC KEY" => from_spki(&SubjectPublicKeyInfo::from_der(&block.contents).ok()?.1),
            "CERTIFICATE" => from_spki(
                X509Certificate::from_der(&block.contents)
                    .ok()?
                    .1
                    .public_key(),
            ),
            _ => Some(PrivateKey::from_any_block(&block)?.public),
        };
        blocks(file).filter_map(parse).collect()
    }

    /// Returns the signing keys of a JSON Web Key Set. Other keys are skipped.
    pub fn from_jwks(set: &Value) -> Vec<Self> {
        let parse = |key: &Value| {
            let part = |name: &str| {
                URL_SAFE_NO_PAD
                    .decode(key[name].as_str()?.trim_end_matches('='))
                    .ok()
            };
            let number = |name| {
                let digits: Vec<u8> = part(name)?
                    .into_iter()
                    .skip_while(|digit| *digit == 0)
                    .collect();
                let sign: &[u8] = if *digits.first()? < 0x80 { &[] } else { &[0] };
                Some(der(0x02, &[sign, &digits]))
            };
            let point = || Some([vec![4], part("x")?, part("y")?].concat());
            let mut public = match (key["kty"].as_str()?, key["crv"].as_str()) {
                _ if key["use"] == "enc" => return None,
                ("RSA", _) => Self::new(RSA, &der(0x30, &[&number("n")?, &number("e")?])),
                ("EC", Some("P-256")) => Self::new(P256, &point()?),
                ("EC", Some("P-384")) => Self::new(P384, &point()?),
                ("OKP", Some("Ed25519")) => Self::new(ED25519, &part("x")?),
                _ => return None,
            };
            if let Some(id) = key["kid"].as_str() {
                id.clone_into(&mut public.id);
            }
            Some(public)
        };
        set["keys"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(parse)
            .collect()
    }

    /// Returns the key as a JSON Web Key.
    pub fn to_jwk(&self) -> Value {
        let base64 = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let point = |algorithm: &str, curve: &str| {
            let point = self.bytes.get(1..).unwrap_or_default();
            let (x, y) = point.split_at(point.len() / 2);
            json!({ "kty": "EC", "alg": algorithm, "crv": curve, "x": base64(x), "y": base64(y) })
        };
        let mut key = match (self.identifier, RSAPublicKey::from_der(&self.bytes)) {
            (P256, _) => point("ES256", "P-256"),
            (P384, _) => point("ES384", "P-384"),
            (RSA, Ok((_, key))) => {
                let modulus = key.modulus.strip_prefix(&[0]).unwrap_or(key.modulus);
                json!({ "kty": "RSA", "alg": "RS256", "n": base64(modulus), "e": base64(key.exponent) })
            }
            _ => {
                json!({ "kty": "OKP", "alg": "EdDSA", "crv": "Ed25519", "x": base64(&self.bytes) })
            }
        };
        (key["use"], key["kid"]) = ("sig".into(), self.id.as_str().into());
        key
    }

    /// Returns the verification for `algorithm`, or `None` if it needs another key type or a shared secret.
    fn verification(&self, algorithm: JwtAlgorithm) -> Option<&'static dyn VerificationAlgorithm> {
        match (algorithm, self.identifier) {
            (JwtAlgorithm::Rsa(_, verification), RSA) => Some(verification),
            (JwtAlgorithm::Ecdsa(curve), own) if curve.identifier == own => {
                Some(curve.verification)
            }
            (JwtAlgorithm::Ed25519, ED25519) => Some(&signature::ED25519),
            _ => None,
        }
    }

    /// Returns whether the key can be used with `algorithm`.
    pub fn supports(&self, algorithm: JwtAlgorithm) -> bool {
        self.verification(algorithm).is_some()
    }

    /// Returns whether the token has a valid signature by this key.
    pub fn verifies(&self, token: &Token<impl DeserializeOwned>) -> bool {
        let verification = JwtAlgorithm::from_name(token.algorithm())
            .and_then(|algorithm| self.verification(algorithm));
        let key =
            verification.map(|verification| UnparsedPublicKey::new(verification, &self.bytes));
        key.is_some_and(|key| {
            key.verify(token.message.as_bytes(), &token.signature)
                .is_ok()
        })
    }
}

type Sign = Box<dyn Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// A signing key.
pub struct PrivateKey {
    algorithm: String,
    sign: Sign,
    /// The matching public key.
    pub public: PublicKey,
}

impl PrivateKey {
    /// Parses a PEM key, choosing the algorithm that Kubernetes uses for its type.
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        blocks(pem).find_map(|block| Self::from_any_block(&block))
    }

    /// Parses a PEM key for the given algorithm. The error explains why the key is unusable.
    pub fn from_pem_for(algorithm: &str, pem: &[u8]) -> Result<Self, String> {
        let block = blocks(pem).find(|block| block.label != "EC PARAMETERS");
        Self::from_block(algorithm, &block.ok_or("the file is not in PEM format")?)
    }

    fn from_any_block(block: &Pem) -> Option<Self> {
        ["ES256", "ES384", "RS256"]
            .into_iter()
            .find_map(|algorithm| Self::from_block(algorithm, block).ok())
    }

    fn from_block(algorithm: &str, Pem { label, contents }: &Pem) -> Result<Self, String> {
        let rejected = |error: KeyRejected| error.to_string();
        let random = SystemRandom::new();
        let (public, sign): (_, Sign) = match JwtAlgorithm::from_name(algorithm) {
            None | Some(JwtAlgorithm::Hmac(_)) => {
                return Err("the algorithm does not use a private key".to_owned());
            }
            Some(JwtAlgorithm::Rsa(padding, _)) => {
                let pair = match &**label {
                    "RSA PRIVATE KEY" => RsaKeyPair::from_der(contents),
                    _ => RsaKeyPair::from_pkcs8(contents),
                };
                let pair = pair.map_err(rejected)?;
                let public = PublicKey::new(RSA, pair.public_key().as_ref());
                let sign = move |message: &[u8]| {
                    let mut signature = vec![0; pair.public().modulus_len()];
                    let signed = pair.sign(padding, &random, message, &mut signature);
                    signed.is_ok().then_some(signature)
                };
                (public, Box::new(sign))
            }
            Some(JwtAlgorithm::Ecdsa(curve)) => {
                let key = match &**label {
                    // SEC1, as written by `openssl ecparam`. ring accepts it only when wrapped in PKCS#8.
                    "EC PRIVATE KEY" => pkcs8(curve.identifier, contents),
                    _ => contents.clone(),
                };
                let pair =
                    EcdsaKeyPair::from_pkcs8(curve.signing, &key, &random).map_err(rejected)?;
                let public = PublicKey::new(curve.identifier, pair.public_key().as_ref());
                let sign =
                    move |message: &[u8]| Some(pair.sign(&random, message).ok()?.as_ref().to_vec());
                (public, Box::new(sign))
            }
            Some(JwtAlgorithm::Ed25519) => {
                let pair =
                    Ed25519KeyPair::from_pkcs8_maybe_unchecked(contents).map_err(rejected)?;
                let public = PublicKey::new(ED25519, pair.public_key().as_ref());
                (
                    public,
                    Box::new(move |message| Some(pair.sign(message).as_ref().to_vec())),
                )
            }
        };
        Ok(Self {
            algorithm: algorithm.to_owned(),
            sign,
            public,
        })
    }

    /// Signs a message.
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        (self.sign)(message)
    }

    /// Signs a token whose `kid` header identifies this key.
    pub fn sign_token(&self, claims: &impl Serialize) -> Option<String> {
        encode(
            &json!({ "alg": self.algorithm, "kid": self.public.id }),
            claims,
            &self.sign,
        )
    }
}

fn blocks(pem: &[u8]) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(pem).map_while(Result::ok)
}

/// Returns the private keys of a PEM file as PKCS#8. A SEC1 key is returned once per curve; only one will parse.
pub fn pkcs8_candidates(pem: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    blocks(pem).flat_map(|Pem { label, contents }| match &*label {
        "PRIVATE KEY" => vec![contents],
        "RSA PRIVATE KEY" => vec![pkcs8(RSA, &contents)],
        "EC PRIVATE KEY" => vec![pkcs8(P256, &contents), pkcs8(P384, &contents)],
        _ => Vec::new(),
    })
}

/// Wraps a PKCS#1 or SEC1 key.
fn pkcs8(algorithm: &[u8], key: &[u8]) -> Vec<u8> {
    der(0x30, &[&der(0x02, &[&[0]]), algorithm, &der(0x04, &[key])])
}

/// Encodes a DER value.
fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let head = match u16::try_from(content.len())
        .unwrap_or(u16::MAX)
        .to_be_bytes()
    {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [head, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_published_key_verifies_only_its_own_tokens() {
        let files = [
            holdfast_testkit::certificates::EC_TEST_KEY.as_bytes(),
            holdfast_testkit::certificates::RSA_TEST_KEY.as_bytes(),
        ];
        let keys = files.map(|file| PrivateKey::from_pem(file).unwrap());
        for (key, other) in [(&keys[0], &keys[1]), (&keys[1], &keys[0])] {
            let token = <Token>::parse(&key.sign_token(&json!({ "a": 1 })).unwrap()).unwrap();
            let set = json!({ "keys": [other.public.to_jwk(), key.public.to_jwk()] });
            let published = PublicKey::parse_all(set.to_string().as_bytes());
            assert!(token.is_signed_by(&published) && !token.is_signed_by(&published[..1]));
            // The public key is not secret, so it must not be accepted as an HMAC key.
            let secret = hmac::Key::new(hmac::HMAC_SHA256, &key.public.bytes);
            for algorithm in ["none", "HS256"] {
                let forged = encode(&json!({ "alg": algorithm }), &json!({}), |message| {
                    Some(hmac::sign(&secret, message).as_ref().to_vec())
                });
                assert!(
                    !<Token>::parse(&forged.unwrap())
                        .unwrap()
                        .is_signed_by(&published)
                );
            }
        }
        assert_eq!(
            PublicKey::parse_all(holdfast_testkit::certificates::RSA_TEST_PUBLIC.as_bytes())[0].id,
            keys[1].public.id
        );
    }
}
