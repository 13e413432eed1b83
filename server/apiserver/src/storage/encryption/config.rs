//! The `EncryptionConfiguration` of `--encryption-provider-config`.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use holdfast_machinery::scheme::api_resource::Scheme;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::provider::{Algorithm, Key};
use crate::options::load_file;
use crate::storage::keys::{OBJECT_PREFIX, SIGNING_KEY};

pub(super) const SECRETS_PREFIX: &str = "/registry/secrets/";

/// Keys that are not objects. Of these, only the signing key is secret.
const INTERNAL_PREFIX: &str = "/registry/holdfast/";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    api_version: String,
    kind: String,
    resources: Vec<ResourceConfiguration>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ResourceConfiguration {
    resources: Vec<String>,
    providers: Vec<ProviderConfiguration>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProviderConfiguration {
    aesgcm: Option<Keys>,
    aescbc: Option<Keys>,
    secretbox: Option<Keys>,
    identity: Option<IgnoredAny>,
    kms: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    keys: Vec<NamedKey>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NamedKey {
    name: String,
    secret: String,
}

/// The keys for some resources.
pub(super) struct Rule {
    pub(super) prefixes: Vec<String>,
    /// The first one encrypts, and all decrypt. `None` is the `identity` provider.
    pub(super) keys: Vec<Option<Key>>,
}

/// Which resources are encrypted, and with which keys. The default encrypts nothing.
#[derive(Default)]
pub struct EncryptionConfig {
    pub(super) rules: Vec<Rule>,
}

impl EncryptionConfig {
    /// Reads a file.
    ///
    /// # Errors
    ///
    /// Returns a message that names the flag and the file.
    pub fn load(path: &Path) -> Result<Self, String> {
        load_file("encryption-provider-config", path, Self::parse)
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        // The parser's message would quote the file, which has the keys.
        let file: File = serde_saphyr::from_str(text).map_err(|error| {
            let line = error.location().map_or(0, |location| location.line());
            format!("line {line} is not part of a valid EncryptionConfiguration")
        })?;
        if (&*file.api_version, &*file.kind)
            != ("apiserver.config.k8s.io/v1", "EncryptionConfiguration")
        {
            return Err(
                "expected an EncryptionConfiguration of apiserver.config.k8s.io/v1".to_owned(),
            );
        }
        let rules = file.resources.into_iter().map(Rule::new);
        Ok(Self {
            rules: rules.collect::<Result<_, _>>()?,
        })
    }

    /// Returns the first rule that covers a key. The token signing key counts as a Secret.
    pub(super) fn rule(&self, key: &[u8]) -> Option<&Rule> {
        let key = match key {
            key if key == SIGNING_KEY.as_bytes() => SECRETS_PREFIX.as_bytes(),
            key if key.starts_with(INTERNAL_PREFIX.as_bytes()) => return None,
            key => key,
        };
        let covers = |prefix: &String| key.starts_with(prefix.as_bytes());
        self.rules
            .iter()
            .find(|rule| rule.prefixes.iter().any(covers))
    }
}

impl Rule {
    fn new(config: ResourceConfiguration) -> Result<Self, String> {
        let mut keys = Vec::new();
        for provider in config.providers {
            if provider.kms.is_some() {
                return Err(
                    "the kms provider is not supported; use secretbox, aesgcm or aescbc".to_owned(),
                );
            }
            let ciphers = [
                provider.aesgcm.map(|keys| (Algorithm::AesGcm, keys)),
                provider.aescbc.map(|keys| (Algorithm::AesCbc, keys)),
                provider.secretbox.map(|keys| (Algorithm::Secretbox, keys)),
            ];
            let ciphers: Vec<_> = ciphers.into_iter().flatten().collect();
            match (&ciphers[..], provider.identity) {
                ([], Some(_)) => keys.push(None),
                ([(algorithm, named)], None) if !named.keys.is_empty() => {
                    for NamedKey { name, secret } in &named.keys {
                        let secret = STANDARD.decode(secret);
                        let secret = secret
                            .map_err(|_| format!("the secret of key {name:?} is not base64"))?;
                        keys.push(Some(Key::new(*algorithm, name, secret)?));
                    }
                }
                _ => {
                    return Err(
                        "each provider must be `identity: {}`, or one algorithm with keys"
                            .to_owned(),
                    );
                }
            }
        }
        if keys.is_empty() || config.resources.is_empty() {
            return Err("each entry needs resources and providers".to_owned());
        }
        let prefixes = config.resources.iter().map(|name| prefixes(name));
        Ok(Self {
            prefixes: prefixes.collect::<Result<Vec<_>, _>>()?.concat(),
            keys,
        })
    }
}

/// Returns the key prefixes of `secrets`, `deployments.apps`, `*.apps`, `*.` or `*.*`.
fn prefixes(name: &str) -> Result<Vec<String>, String> {
    if name == "*.*" {
        return Ok(vec![OBJECT_PREFIX.to_owned()]);
    }
    let (plural, group) = name.split_once('.').unwrap_or((name, ""));
    let builtin = Scheme::builtin().all().iter().filter(|resource| {
        resource.is_stored()
            && resource.group == group
            && (resource.plural == plural || plural == "*")
    });
    let builtin: Vec<_> = builtin.map(|resource| resource.key("", "")).collect();
    let may_be_custom =
        group.contains('.') && !name.contains(char::is_uppercase) && !group.contains('*');
    match plural {
        _ if name == "*" => Err("use *. for the core group, or *.* for all resources".to_owned()),
        "*" if may_be_custom => Ok([builtin, vec![format!("{OBJECT_PREFIX}{group}/")]].concat()),
        _ if !builtin.is_empty() => Ok(builtin),
        _ if may_be_custom => Ok(vec![format!("{OBJECT_PREFIX}{group}/{plural}/")]),
        _ => Err(format!(
            "{name:?} is not a stored resource; expected a name such as secrets or deployments.apps"
        )),
    }
}
