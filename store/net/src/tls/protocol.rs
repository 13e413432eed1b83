//! TLS versions and cipher suites.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::version::{TLS12, TLS13};
use rustls::{ALL_VERSIONS, SupportedCipherSuite, SupportedProtocolVersion};

/// The enabled TLS versions and cipher suites.
#[derive(Clone, Debug)]
pub struct Protocol {
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
    pub(super) provider: Arc<CryptoProvider>,
}

impl Default for Protocol {
    fn default() -> Self {
        Self {
            versions: ALL_VERSIONS.to_vec(),
            provider: Arc::new(ring::default_provider()),
        }
    }
}

/// Returns whether this is an insecure suite that etcd accepts. Such suites are never offered.
fn is_weak(name: &str) -> bool {
    name.starts_with("TLS_RSA_WITH_")
        || (name.starts_with("TLS_ECDHE_") && (name.contains("_CBC_") || name.contains("_RC4_")))
}

impl Protocol {
    /// Parses versions and cipher suites as etcd's flags name them; empty means all. Also returns the names of the weak
    /// suites that were ignored. As in etcd, `suites` applies only to TLS 1.2: the TLS 1.3 suites are always enabled.
    pub fn new(
        min_version: &str,
        max_version: &str,
        suites: &[String],
    ) -> Result<(Self, Vec<String>), String> {
        let mut chosen = Self::default();
        if min_version == "TLS1.3" {
            if max_version == "TLS1.2" {
                return Err(format!(
                    "min version ({min_version}) is greater than max version ({max_version})"
                ));
            }
            if !suites.is_empty() {
                return Err(
                    "cipher suites cannot be configured when only TLS1.3 is enabled".to_owned(),
                );
            }
            chosen.versions = vec![&TLS13];
        } else if max_version == "TLS1.2" {
            chosen.versions = vec![&TLS12];
        }
        if suites.is_empty() {
            return Ok((chosen, Vec::new()));
        }
        let mut provider = ring::default_provider();
        let mut weak = Vec::new();
        let mut wanted = Vec::new();
        for name in suites {
            // Go's legacy names for two suites.
            let full = match name.strip_suffix("_POLY1305") {
                Some(_) => format!("{name}_SHA256"),
                None => name.clone(),
            };
            // rustls uses different names for the TLS 1.3 suites.
            let own = full.replacen("TLS_AES_", "TLS13_AES_", 1);
            let own = own.replacen("TLS_CHACHA20_", "TLS13_CHACHA20_", 1);
            let mut known = provider
                .cipher_suites
                .iter()
                .map(SupportedCipherSuite::suite);
            match known.find(|suite| suite.as_str() == Some(&*own)) {
                Some(suite) => wanted.push(suite),
                None if is_weak(name) => weak.push(name.clone()),
                None => return Err(format!("unexpected TLS cipher suite {name:?}")),
            }
        }
        provider.cipher_suites.retain(|suite| {
            matches!(suite, SupportedCipherSuite::Tls13(_)) || wanted.contains(&suite.suite())
        });
        let is_usable = |suite: &SupportedCipherSuite| chosen.versions.contains(&suite.version());
        if !provider.cipher_suites.iter().any(is_usable) {
            return Err(format!(
                "none of these cipher suites can be offered with TLS 1.2: {}",
                suites.join(", ")
            ));
        }
        chosen.provider = Arc::new(provider);
        Ok((chosen, weak))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new(
        min_version: &str,
        max_version: &str,
        suites: &[&str],
    ) -> Result<(usize, Vec<String>), String> {
        let suites: Vec<_> = suites.iter().map(|&name| name.to_owned()).collect();
        let (protocol, weak) = Protocol::new(min_version, max_version, &suites)?;
        Ok((protocol.provider.cipher_suites.len(), weak))
    }

    #[test]
    fn cipher_suites_are_chosen_for_tls_1_2_and_weak_suites_are_left_out() {
        let good = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
        let legacy = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305";
        let weak = "TLS_RSA_WITH_AES_128_CBC_SHA";
        assert_eq!(new("TLS1.2", "", &[]), Ok((9, vec![])));
        assert_eq!(new("", "", &[good, legacy]), Ok((5, vec![])));
        assert_eq!(new("", "", &["TLS_AES_128_GCM_SHA256"]), Ok((3, vec![])));
        assert_eq!(
            new("TLS1.2", "TLS1.2", &[good, weak]),
            Ok((4, vec![weak.to_owned()]))
        );
        let error = new("TLS1.2", "TLS1.2", &[weak]).unwrap_err();
        assert!(error.ends_with(weak), "{error}");
    }

    #[test]
    fn invalid_versions_and_cipher_suites_return_the_errors_of_etcd() {
        for (min_version, max_version, suites, text) in [
            (
                "TLS1.3",
                "TLS1.2",
                &[][..],
                "min version (TLS1.3) is greater than max version (TLS1.2)",
            ),
            (
                "TLS1.3",
                "",
                &["TLS_AES_128_GCM_SHA256"],
                "cipher suites cannot be configured when only TLS1.3 is enabled",
            ),
            (
                "",
                "",
                &["TLS_NONSENSE"],
                "unexpected TLS cipher suite \"TLS_NONSENSE\"",
            ),
        ] {
            assert_eq!(new(min_version, max_version, suites).unwrap_err(), text);
        }
    }
}
