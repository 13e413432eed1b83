//! The configuration of members that `holdfast init` and `holdfast join` created.

use std::collections::BTreeMap;
use std::path::Path;

use holdfast_net::url::parse_host_port;

use super::layout::Layout;
use super::values::{Values, known_flag};
use super::{Config, ConfigError, default_data_dir, flags, optional_path};

/// The settings that a new or restored member takes over. They must be the same on all members, and name no files.
const CLUSTER_FLAGS: [&str; 15] = [
    "tls-san",
    "service-cluster-ip-range",
    "service-account-issuer",
    "api-audiences",
    "authorization-mode",
    "anonymous-auth",
    "allow-privileged",
    "enable-bootstrap-token-auth",
    "disable-admission-plugins",
    "heartbeat-interval",
    "election-timeout",
    "quota-backend-bytes",
    "max-request-bytes",
    "auto-compaction-mode",
    "auto-compaction-retention",
];

pub(super) fn cluster_settings(values: &Values) -> Vec<(String, String)> {
    let set = CLUSTER_FLAGS.into_iter().filter(|flag| values.is_set(flag));
    set.map(|flag| (flag.to_owned(), values.string(flag).to_owned()))
        .collect()
}

fn layout(values: &Values) -> Layout {
    let data_dir = optional_path(values.string("data-dir"));
    Layout::new(data_dir.unwrap_or_else(|| default_data_dir(values.string("name"))))
}

fn set_default(values: &mut Values, flag: &str, path: &Path) -> Result<(), ConfigError> {
    if values.is_set(flag) {
        return Ok(());
    }
    values.set(
        known_flag(flag),
        path.to_string_lossy().into_owned(),
        format!("--{flag}"),
    )
}

/// Adds the entries of the config file in the data directory, if there is one. Flags and variables take precedence.
pub(super) fn read_data_dir(values: &mut Values) -> Result<(), ConfigError> {
    let layout = match values.is_empty() {
        true => Layout::find(None),
        false => layout(values),
    };
    if layout.is_initialized() {
        set_default(values, "data-dir", &layout.data_dir)?;
        values.fill_from(Values::from_file(&layout.config_file())?);
    } else if layout.unfinished_config_file().exists() {
        return Err(ConfigError::Invalid(format!(
            "`holdfast init`, `join` or `restore` has not finished in {}; run it again",
            layout.data_dir.display()
        )));
    } else if layout.state_file().exists() && !values.is_set("managed") {
        return Err(ConfigError::Invalid(format!(
            "{} is missing. Put it back, or replace this member with `holdfast join --replace`",
            layout.config_file().display()
        )));
    }
    Ok(())
}

/// Points the flags for certificates and keys to the files in the data directory.
pub(super) fn set_defaults(values: &mut Values) -> Result<(), ConfigError> {
    let has_api = values.is_set("listen-api-urls");
    if !values.boolean("managed") {
        return match values.is_set("listen-join-urls") {
            true => Err(ConfigError::Invalid(
                "--listen-join-urls requires --managed".to_owned(),
            )),
            false => Ok(()),
        };
    }
    let urls = values.list(if has_api {
        "listen-api-urls"
    } else {
        "listen-join-urls"
    });
    if has_api == values.is_set("listen-join-urls")
        || !urls.first().is_some_and(|url| url.starts_with("https:"))
    {
        return Err(ConfigError::Invalid(
            "--managed requires either --listen-api-urls or --listen-join-urls, with an https URL first".to_owned(),
        ));
    }
    if let Some(flag) = ["tls-cert-file", "api-cert-dir"]
        .into_iter()
        .find(|flag| values.is_set(flag))
    {
        return Err(ConfigError::Invalid(format!(
            "--{flag} cannot be used with --managed, which provides that certificate"
        )));
    }
    let layout = layout(values);
    let (pki, member) = (layout.etcd_pki(), layout.etcd_pki().identity("member"));
    for prefix in ["", "peer-"] {
        set_default(values, &format!("{prefix}cert-file"), &member.certificate)?;
        set_default(values, &format!("{prefix}key-file"), &member.key)?;
        set_default(values, &format!("{prefix}trusted-ca-file"), &pki.ca_file())?;
        set_default(
            values,
            &format!("{prefix}client-cert-auth"),
            Path::new("true"),
        )?;
    }
    if has_api {
        set_default(
            values,
            "encryption-provider-config",
            &layout.encryption_file(),
        )?;
    }
    Ok(())
}

impl Config {
    /// Loads the configuration that a member starts with if it gets only `--data-dir`.
    pub(crate) fn from_data_dir(layout: &Layout) -> Result<Self, ConfigError> {
        Self::load(&[("data-dir", &layout.data_dir.to_string_lossy())], &[])
    }

    /// Returns the configuration that a config file with these entries would result in.
    pub(crate) fn from_settings(
        layout: &Layout,
        settings: &BTreeMap<String, String>,
    ) -> Result<Self, ConfigError> {
        let mut values = Values::default();
        for (name, value) in settings {
            let flag =
                flags::find(name).filter(|flag| !["data-dir", "config-file"].contains(&flag.name));
            let flag = flag.ok_or_else(|| {
                ConfigError::Invalid(format!("--set: {}", super::values::unknown_key(name)))
            })?;
            values.set(flag, value.clone(), format!("--set {name}"))?;
        }
        set_default(&mut values, "data-dir", &layout.data_dir)?;
        Self::complete(values)
    }

    pub(crate) fn layout(&self) -> Layout {
        Layout::new(&self.store.data_dir)
    }

    /// Returns the URL at which others reach the cluster API of this member.
    pub(crate) fn join_url(&self) -> String {
        let url = self
            .listen_api_urls
            .first()
            .or(self.listen_join_urls.first());
        let url = url.map(ToString::to_string).unwrap_or_default();
        let advertised = self
            .store
            .advertise_client_urls
            .first()
            .and_then(|url| url.rsplit_once(':'));
        match (parse_host_port(&url), advertised) {
            (Ok(("0.0.0.0" | "::", port)), Some((advertised, _))) => format!("{advertised}:{port}"),
            _ => url,
        }
    }

    /// Returns the address of this member in the endpoints of `default/kubernetes`. By default, it is the first one in
    /// the API's URLs or the client URLs that other machines can reach, preferably of IPv4.
    pub(crate) fn endpoint_address(&self) -> Option<std::net::IpAddr> {
        let listened = self.listen_api_urls.iter().map(|url| url.address().ip());
        let advertised = self.store.advertise_client_urls.iter();
        let advertised = advertised.filter_map(|url| parse_host_port(url).ok()?.0.parse().ok());
        let reachable = listened
            .chain(advertised)
            .filter(|address| !address.is_loopback() && !address.is_unspecified());
        self.advertise_address
            .or(reachable.min_by_key(std::net::IpAddr::is_ipv6))
    }

    /// Returns the names and addresses for the serving certificate of the Kubernetes API.
    pub(crate) fn api_names(&self) -> Vec<String> {
        let listened = self
            .listen_api_urls
            .iter()
            .chain(&self.listen_join_urls)
            .map(ToString::to_string);
        let urls: Vec<_> = listened
            .chain(self.store.advertise_client_urls.iter().cloned())
            .collect();
        let hosts = urls
            .iter()
            .filter_map(|url| Some(parse_host_port(url).ok()?.0.to_owned()));
        let host_name = rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .to_lowercase();
        let names = hosts
            .chain(self.tls_sans.iter().cloned())
            .chain(
                self.is_managed
                    .then_some(host_name)
                    .filter(|name| is_certificate_name(name)),
            )
            .chain(self.advertise_address.map(|address| address.to_string()));
        #[cfg(feature = "kubernetes")]
        let names = names.chain([self.service_cidr.first().to_string()]);
        let normalize = |name: String| match name.parse::<std::net::IpAddr>() {
            Ok(address) => (!address.is_unspecified()).then(|| address.to_string()),
            Err(_) => Some(name),
        };
        names.filter_map(normalize).collect()
    }
}

/// Returns whether a certificate can have this name.
pub(super) fn is_certificate_name(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    name.parse::<std::net::IpAddr>().is_ok()
        || name
            .strip_prefix("*.")
            .unwrap_or(name)
            .split('.')
            .all(is_label)
}
