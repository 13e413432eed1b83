//! The TLS flags of the client and peer listeners.

use std::path::Path;

use holdfast_net::tls::{
    AllowedNames, ClientAuthMode, Identity, Protocol, SelfSignedOptions, Settings,
};
use holdfast_net::url;
use holdfast_net::url::ListenUrl;

use super::{ConfigError, ConfigWarning, Values, optional_path};

/// The client listeners or the peer listeners.
pub(super) struct Listeners<'a> {
    pub(super) is_peer: bool,
    /// The listen URLs.
    pub(super) urls: Vec<&'a ListenUrl>,
    /// The advertised URLs.
    pub(super) advertised: &'a [String],
    /// Whether any known peer has an https URL.
    pub(super) has_https_peers: bool,
}

/// Returns the TLS versions and cipher suites, which apply to all ports.
pub(super) fn protocol(
    values: &Values,
    warnings: &mut Vec<ConfigWarning>,
) -> Result<Protocol, ConfigError> {
    let min = values.string("tls-min-version");
    let max = values.string("tls-max-version");
    let chosen = Protocol::new(min, max, &values.list("cipher-suites"));
    let (protocol, weak) = chosen.map_err(ConfigError::Invalid)?;
    warnings.extend(weak.into_iter().map(ConfigWarning::WeakCipher));
    Ok(protocol)
}

/// Returns the paths of a certificate and its key. Both flags must be set, or neither.
fn identity(
    values: &Values,
    certificate: &str,
    key: &str,
) -> Result<Option<Identity>, ConfigError> {
    let files = (
        optional_path(values.string(certificate)),
        optional_path(values.string(key)),
    );
    match files {
        (Some(certificate), Some(key)) => Ok(Some(Identity { certificate, key })),
        (None, None) => Ok(None),
        _ => Err(ConfigError::Invalid(format!(
            "--{certificate} and --{key} must be set together"
        ))),
    }
}

impl Listeners<'_> {
    /// Returns the TLS settings, or `None` if no connection uses TLS.
    pub(super) fn settings(
        &self,
        values: &Values,
        data_dir: &Path,
        protocol: &Protocol,
        warnings: &mut Vec<ConfigWarning>,
    ) -> Result<Option<Settings>, ConfigError> {
        // Some of etcd's client flags have the prefix `client-`, and others have none.
        let (prefix, name) = match self.is_peer {
            true => ("peer-", "peer"),
            false => ("", "client"),
        };
        let flag = |rest: &str| format!("{prefix}{rest}");
        let named_flag = |rest: &str| format!("{name}-{rest}");

        let configured = identity(values, &flag("cert-file"), &flag("key-file"))?;
        let client_identity =
            identity(values, &flag("client-cert-file"), &flag("client-key-file"))?;
        let authorities = optional_path(values.string(&flag("trusted-ca-file")));
        let client_cert_auth = values.boolean(&flag("client-cert-auth"));
        let auto_tls = values.boolean(&flag("auto-tls"));
        if auto_tls && configured.is_some() {
            warnings.push(ConfigWarning::NoEffect(values.origin(&flag("auto-tls"))));
        }
        let is_self_signed = auto_tls && configured.is_none();
        if is_self_signed && self.is_peer && (client_cert_auth || authorities.is_some()) {
            return Err(ConfigError::Invalid(
                "--peer-auto-tls generates self-signed certificates, so peers cannot verify each other: set \
                 --peer-cert-file and --peer-key-file instead, or omit --peer-client-cert-auth and \
                 --peer-trusted-ca-file"
                    .to_owned(),
            ));
        }
        let has_identity = configured.is_some() || is_self_signed;
        for url in &self.urls {
            if url.is_secure() && !has_identity {
                return Err(ConfigError::Invalid(format!(
                    "TLS key/cert (--{prefix}cert-file, --{prefix}key-file) must be provided for {name} url {url} with \
                     HTTPS scheme"
                )));
            }
            if !url.is_secure() && (has_identity || client_cert_auth) {
                warnings.push(ConfigWarning::WithoutTls(url.to_string()));
            }
        }
        let advertises_https = self.advertised.iter().any(|url| url.starts_with("https:"));
        if !has_identity && authorities.is_none() && !advertises_https && !self.has_https_peers {
            return Ok(None);
        }

        let names = values.list(&named_flag("cert-allowed-cn"));
        let hosts = values.list(&named_flag("cert-allowed-hostname"));
        let allowed = match (names.is_empty(), hosts.is_empty()) {
            (true, true) => AllowedNames::All,
            (false, true) => AllowedNames::CommonNames(names),
            (true, false) => AllowedNames::Hosts(hosts),
            (false, false) => {
                return Err(ConfigError::Invalid(format!(
                    "--{name}-cert-allowed-cn and --{name}-cert-allowed-hostname are mutually exclusive"
                )));
            }
        };
        let dir = data_dir.join("fixtures").join(name);
        let self_signed = is_self_signed.then(|| Identity {
            certificate: dir.join("cert.pem"),
            key: dir.join("key.pem"),
        });
        // As in etcd, a trusted CA makes client certificates mandatory. So does an allow list.
        let is_required = client_cert_auth || authorities.is_some() || allowed != AllowedNames::All;
        Ok(Some(Settings {
            identity: configured.or(self_signed),
            client_identity,
            self_signed: is_self_signed.then(|| SelfSignedOptions {
                hosts: self.hosts(),
                years: values.number::<u32>("self-signed-cert-validity").max(1),
            }),
            ca_file: authorities,
            client_auth: match is_required {
                true => ClientAuthMode::Required,
                false => ClientAuthMode::Disabled,
            },
            common_name_is_user: client_cert_auth && !self.is_peer,
            insecure_skip_verify: is_self_signed,
            crl_file: optional_path(values.string(&named_flag("crl-file"))),
            allowed,
            protocol: protocol.clone(),
            is_peer: self.is_peer,
            ..Settings::default()
        }))
    }

    /// Returns the SANs of a self-signed certificate.
    fn hosts(&self) -> Vec<String> {
        let bound = self.urls.iter().map(|url| url.address().ip());
        let bound = bound.filter(|ip| !ip.is_unspecified());
        let advertised = self
            .advertised
            .iter()
            .filter_map(|url| url::parse_host_port(url).ok());
        let mut hosts: Vec<_> = bound
            .map(|ip| ip.to_string())
            .chain(advertised.map(|(host, _)| host.to_owned()))
            .chain(["localhost", "127.0.0.1"].map(str::to_owned))
            .collect();
        hosts.sort();
        hosts.dedup();
        hosts
    }
}
