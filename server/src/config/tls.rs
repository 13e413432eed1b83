//! The flags for certificates: those of client ports, those of peers, and those of commands that connect to a node.

use std::path::Path;

use holdfast_net::tls::{Allowed, Clients, Identity, Making, Protocol, Settings};
use holdfast_net::url;
use holdfast_net::url::ListenUrl;

use super::{ConfigError, Note, Values, optional};

/// Whose connections the flags are about.
pub(super) struct Side<'a> {
    pub(super) is_peer: bool,
    /// Where the node listens.
    pub(super) urls: Vec<&'a ListenUrl>,
    /// The addresses of this node that others are told.
    pub(super) own: &'a [String],
    /// Whether others are known that can be reached with TLS only.
    pub(super) has_secure_others: bool,
}

/// The versions and ciphers that flags choose, for clients and peers alike.
pub(super) fn protocol(values: &Values, notes: &mut Vec<Note>) -> Result<Protocol, ConfigError> {
    let oldest = values.text("tls-min-version");
    let newest = values.text("tls-max-version");
    let chosen = Protocol::new(oldest, newest, &values.list("cipher-suites"));
    let (protocol, weak) = chosen.map_err(ConfigError::Invalid)?;
    notes.extend(weak.into_iter().map(Note::WeakCipher));
    Ok(protocol)
}

/// What a command needs to connect with TLS, from etcdctl's flags; none if it connects without.
pub(super) fn command(
    values: &Values,
    endpoints: &[String],
) -> Result<Option<Settings>, ConfigError> {
    let settings = Settings {
        client_identity: identity(values, "cert", "key")?,
        authorities: optional(values.text("cacert")),
        ..Settings::default()
    };
    let is_needed = endpoints.iter().any(|url| url.starts_with("https:"));
    Ok(is_needed.then_some(settings))
}

/// Whether a command was given certificates: then addresses without a scheme use TLS, as with etcdctl.
pub(super) fn has_certificates(values: &Values) -> bool {
    let flags = ["cacert", "cert", "key"];
    flags.iter().any(|flag| !values.text(flag).is_empty())
}

/// The files of a certificate and its key; both flags are set, or neither.
fn identity(
    values: &Values,
    certificate: &str,
    key: &str,
) -> Result<Option<Identity>, ConfigError> {
    let files = (
        optional(values.text(certificate)),
        optional(values.text(key)),
    );
    match files {
        (Some(certificate), Some(key)) => Ok(Some(Identity { certificate, key })),
        (None, None) => Ok(None),
        _ => Err(ConfigError::Invalid(format!(
            "--{certificate} and --{key} belong together: set both or neither"
        ))),
    }
}

impl Side<'_> {
    /// What the flags say; none if no connection uses TLS.
    pub(super) fn read(
        &self,
        values: &Values,
        data_dir: &Path,
        protocol: &Protocol,
        notes: &mut Vec<Note>,
    ) -> Result<Option<Settings>, ConfigError> {
        // etcd's names do not all begin alike.
        let (prefix, name) = match self.is_peer {
            true => ("peer-", "peer"),
            false => ("", "client"),
        };
        let flag = |rest: &str| format!("{prefix}{rest}");
        let of_others = |rest: &str| format!("{name}-{rest}");

        let given = identity(values, &flag("cert-file"), &flag("key-file"))?;
        let client_identity =
            identity(values, &flag("client-cert-file"), &flag("client-key-file"))?;
        let authorities = optional(values.text(&flag("trusted-ca-file")));
        let asks_clients = values.boolean(&flag("client-cert-auth"));
        let makes = values.boolean(&flag("auto-tls"));
        if makes && given.is_some() {
            notes.push(Note::NoEffect(values.place(&flag("auto-tls"))));
        }
        let is_made = makes && given.is_none();
        if is_made && self.is_peer && (asks_clients || authorities.is_some()) {
            return Err(ConfigError::Invalid(
                "--peer-auto-tls lets each member make a certificate that no authority has signed, so members cannot \
                 check each other: set --peer-cert-file and --peer-key-file instead, or leave out \
                 --peer-client-cert-auth and --peer-trusted-ca-file"
                    .to_owned(),
            ));
        }
        let has_identity = given.is_some() || is_made;
        for url in &self.urls {
            if url.is_secure() && !has_identity {
                return Err(ConfigError::Invalid(format!(
                    "TLS key/cert (--{prefix}cert-file, --{prefix}key-file) must be provided for {name} url {url} with \
                     HTTPS scheme"
                )));
            }
            if !url.is_secure() && (has_identity || asks_clients) {
                notes.push(Note::WithoutTls(url.to_string()));
            }
        }
        let is_told = self.own.iter().any(|url| url.starts_with("https:"));
        if !has_identity && authorities.is_none() && !is_told && !self.has_secure_others {
            return Ok(None);
        }

        let names = values.list(&of_others("cert-allowed-cn"));
        let hosts = values.list(&of_others("cert-allowed-hostname"));
        let allowed = match (names.is_empty(), hosts.is_empty()) {
            (true, true) => Allowed::All,
            (false, true) => Allowed::CommonNames(names),
            (true, false) => Allowed::Hosts(hosts),
            (false, false) => {
                return Err(ConfigError::Invalid(format!(
                    "--{name}-cert-allowed-cn and --{name}-cert-allowed-hostname exclude each other: set one of them"
                )));
            }
        };
        let folder = data_dir.join("fixtures").join(name);
        let made = is_made.then(|| Identity {
            certificate: folder.join("cert.pem"),
            key: folder.join("key.pem"),
        });
        // As in etcd, an authority is enough to make certificates a must. So is a list of those that are allowed.
        let is_required = asks_clients || authorities.is_some() || allowed != Allowed::All;
        Ok(Some(Settings {
            identity: given.or(made),
            client_identity,
            making: is_made.then(|| Making {
                hosts: self.hosts(),
                years: values.number::<u32>("self-signed-cert-validity").max(1),
            }),
            authorities,
            clients: match is_required {
                true => Clients::Required,
                false => Clients::Unasked,
            },
            names_users: asks_clients && !self.is_peer,
            trusts_any_server: is_made,
            revoked: optional(values.text(&of_others("crl-file"))),
            allowed,
            protocol: protocol.clone(),
            is_between_members: self.is_peer,
            ..Settings::default()
        }))
    }

    /// The names and addresses of this machine.
    fn hosts(&self) -> Vec<String> {
        let bound = self.urls.iter().map(|url| url.address().ip());
        let bound = bound.filter(|ip| !ip.is_unspecified());
        let told = self.own.iter().filter_map(|url| url::host_of(url).ok());
        let mut hosts: Vec<_> = bound
            .map(|ip| ip.to_string())
            .chain(told.map(|(host, _)| host.to_owned()))
            .chain(["localhost", "127.0.0.1"].map(str::to_owned))
            .collect();
        hosts.sort();
        hosts.dedup();
        hosts
    }
}
