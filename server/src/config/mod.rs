//! The configuration of a node, loaded from etcd's flags, `ETCD_*` variables or a config file.
//!
//! An unimplemented flag is rejected if ignoring it would be dangerous. Otherwise it is accepted with a warning, so
//! that existing etcd command lines and unit files work.

mod api;
pub(crate) mod flags;
#[cfg(feature = "kubernetes")]
mod kubernetes;
pub(crate) mod layout;
mod managed;
pub(crate) mod syntax;
mod tls;
mod values;

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::time::Duration;

use holdfast_net::tls::{ClientAuthMode, Settings};
use holdfast_net::url::{ListenUrl, check_client, check_peer};
use holdfast_store::config::{GcOptions, MemoryBudget, Retention};
use holdfast_store::watch;

use self::flags::Support;
use self::values::{Values, known_flag};
use crate::logging;

/// Environment variables, as `std::env::vars_os` returns them.
pub type Environment = [(OsString, OsString)];

/// The configuration of a node.
#[derive(Clone, Debug)]
pub struct Config {
    /// The configuration of the store.
    pub store: holdfast_store::config::Config,
    /// The URLs that serve gRPC and HTTP to clients.
    pub listen_client_urls: Vec<ListenUrl>,
    /// Additional URLs that serve only HTTP.
    pub listen_client_http_urls: Vec<ListenUrl>,
    /// Whether the gRPC gateway (JSON over HTTP) is enabled.
    pub has_gateway: bool,
    /// The allowed CORS origins; `*` allows all.
    pub cors: Vec<String>,
    /// The allowed values of the `Host` header; `*` or an empty list allows all.
    pub host_whitelist: Vec<String>,
    /// The URLs that serve only metrics and health checks.
    pub listen_metrics_urls: Vec<ListenUrl>,
    /// The URLs of the Kubernetes API. If empty, the API is disabled.
    pub listen_api_urls: Vec<ListenUrl>,
    /// The certificate directory of the Kubernetes API.
    pub api_cert_dir: PathBuf,
    /// Additional names for the generated serving certificate of the Kubernetes API.
    pub tls_sans: Vec<String>,
    /// The file that configures encryption at rest.
    pub encryption_config: Option<PathBuf>,
    /// Whether `holdfast init` or `holdfast join` created this member.
    pub is_managed: bool,
    /// The URLs of the cluster API, for a managed member that does not serve the Kubernetes API.
    pub listen_join_urls: Vec<ListenUrl>,
    /// The flags that a member that joins this one takes over, with their values.
    pub cluster_settings: Vec<(String, String)>,
    /// The serving certificate of the Kubernetes API, if it is not in that directory.
    pub api_identity: Option<holdfast_net::tls::Identity>,
    /// The TLS versions and cipher suites of all ports.
    pub tls_protocol: holdfast_net::tls::Protocol,
    /// The address at which pods reach the Kubernetes API of this member.
    pub advertise_address: Option<std::net::IpAddr>,
    /// Authentication, authorization, admission and audit settings of the Kubernetes API.
    #[cfg(feature = "kubernetes")]
    pub api_auth: holdfast_apiserver::options::AuthOptions,
    /// The range of Service cluster IPs.
    #[cfg(feature = "kubernetes")]
    pub service_cidr: holdfast_apiserver::options::ServiceCidr,
    /// Whether the Kubernetes API collects garbage, finalizes namespaces and so on. Has no flag.
    pub runs_controllers: bool,
    /// The faults that a test server injects into the Kubernetes API. Has no flag.
    #[cfg(feature = "kubernetes")]
    pub api_faults: Option<std::sync::Arc<holdfast_apiserver::faults::FaultInjector>>,
    /// Whether the etcd API rejects writes and anonymous reads of the Kubernetes API's keys.
    pub guards_registry: bool,
    /// TLS settings for the client listeners, and for status requests to other members.
    pub client_tls: Option<Settings>,
    /// How long the rest of a large response is kept while the client does not read. Has no flag.
    pub unread_timeout: Duration,
    /// The value of `--auth-token`.
    pub auth_token: String,
    /// The TTL of a simple token after its last use; zero means the default.
    pub auth_token_ttl: Duration,
    /// The bcrypt cost of password hashes.
    pub bcrypt_cost: u32,
    /// The maximum number of concurrent streams per connection.
    pub max_concurrent_streams: u32,
    /// The same for the Kubernetes API.
    pub api_max_concurrent_streams: u32,
    /// The maximum number of connections to the Kubernetes API. By default, it follows the memory.
    pub api_max_connections: Option<usize>,
    /// How often an idle connection is pinged, if at all.
    pub keepalive_interval: Option<Duration>,
    /// The timeout of a keepalive ping.
    pub keepalive_timeout: Duration,
    /// The deadline of Kubernetes requests.
    pub api_request_timeout: Duration,
    /// How long a stopping member keeps serving after it has failed its readiness checks.
    pub shutdown_delay: Duration,
    /// Requests slower than this are logged.
    pub slow_request: Duration,
    /// Whether latency histograms are kept for each gRPC method.
    pub has_extensive_metrics: bool,
    /// The number of threads that serve connections.
    pub client_shards: usize,
    /// Whether the process exits when its standard input is closed.
    pub ends_with_stdin: bool,
    /// The logging options.
    pub log: logging::Options,
    /// Whether no flag configures the log, so that it may adapt to a terminal.
    pub has_default_log: bool,
    /// Warnings to log at startup.
    pub warnings: Vec<ConfigWarning>,
}

/// A problem with the configuration that is logged at startup.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigWarning {
    /// A flag without effect is set. Contains where it was set.
    NoEffect(String),
    /// An `ETCD_*` variable matches no flag.
    UnknownVariable(String),
    /// A variable is overridden by its flag.
    ShadowedVariable(String),
    /// This URL is plaintext although TLS is configured.
    WithoutTls(String),
    /// A weak cipher suite is ignored.
    WeakCipher(String),
    /// Flags or variables are ignored because this config file is given.
    ConfigFileOverrides(PathBuf),
}

/// An invalid configuration.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ConfigError {
    /// A value is malformed or out of range.
    #[error("invalid value {value:?} for {origin}: expected {expected}")]
    InvalidValue {
        /// Where the value was set.
        origin: String,
        /// The value.
        value: String,
        /// A description of the valid values.
        expected: String,
    },
    /// A flag that is not implemented and must not be ignored.
    #[error("{origin} is not supported, and ignoring it would be dangerous (its purpose: {help})")]
    Unsupported {
        /// Where the flag was set.
        origin: String,
        /// The flag's help text.
        help: &'static str,
    },
    /// Settings conflict or violate a constraint.
    #[error("{0}")]
    Invalid(String),
    /// The config file is unreadable or malformed.
    #[error("config file {}: {reason}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
}

/// Returns the value of a variable. An empty value counts as unset.
pub(crate) fn lookup_variable<'a>(environment: &'a Environment, name: &str) -> Option<&'a OsStr> {
    let mut variables = environment.iter();
    let (_, value) = variables.find(|(variable, value)| variable == name && !value.is_empty())?;
    Some(value)
}

/// Converts a flag value to a path. An empty value counts as unset.
pub(crate) fn optional_path(value: &str) -> Option<PathBuf> {
    (!value.is_empty()).then(|| PathBuf::from(value))
}

/// Returns the data directory of a member without `--data-dir`.
pub(crate) fn default_data_dir(name: &str) -> PathBuf {
    PathBuf::from(format!("{name}.etcd"))
}

/// Parses the retention. As in etcd, a bare number is hours or revisions, depending on the mode. Anything else is a
/// duration.
fn auto_compaction(values: &Values) -> Result<Option<Retention>, ConfigError> {
    let value = values.string("auto-compaction-retention");
    let reject = |expected: &str| {
        Err(ConfigError::Invalid(format!(
            "--auto-compaction-retention is {value:?}, but it must be {expected}; 0 disables it"
        )))
    };
    let number = value.parse::<u32>().ok();
    if values.string("auto-compaction-mode") == "revision" {
        return match value.parse::<i64>() {
            Ok(0) => Ok(None),
            Ok(revisions) if revisions > 0 => Ok(Some(Retention::Revisions(revisions))),
            _ => reject("a number of revisions, because --auto-compaction-mode is revision"),
        };
    }
    let period = match number {
        Some(hours) => Some(Duration::from_secs(3600) * hours),
        None => syntax::parse_duration(value),
    };
    match period {
        Some(Duration::ZERO) => Ok(None),
        Some(period) if period < MIN_RETENTION => reject("a second or more"),
        Some(period) => Ok(Some(Retention::Time(period))),
        None => reject("a number of hours or a duration such as 30m or 24h"),
    }
}

/// etcd's flags for client and metrics URLs.
const CLIENT_URL_FLAGS: [&str; 4] = [
    "listen-client-urls",
    "advertise-client-urls",
    "listen-client-http-urls",
    "listen-metrics-urls",
];

/// etcd's flags for peers. A node without any of them opens no peer port.
const PEER_FLAGS: [&str; 4] = [
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
];

/// Whether this build has the Kubernetes API.
pub(crate) const HAS_KUBERNETES: bool = cfg!(feature = "kubernetes");

/// The URL of the Kubernetes API if none of etcd's URL and cluster flags is set.
const DEFAULT_API_URL: &str = "https://127.0.0.1:6443";

/// The default retention if the Kubernetes API is enabled.
const DEFAULT_API_RETENTION: Duration = Duration::from_secs(3600);

/// With less history than this, watches would be unusable.
const MIN_RETENTION: Duration = Duration::from_secs(1);

/// The value of [`Config::unread_timeout`]. The etcd API's error message and the docs mention it, too.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The minimum interval between watch progress notifications.
const MIN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

impl Default for Config {
    /// Returns the configuration with every flag at its default.
    fn default() -> Self {
        Self::from_values(&Values::default()).expect("the defaults are valid")
    }
}

impl Config {
    /// Loads the configuration from pairs of flag name and value, the environment, and the config file that they name.
    ///
    /// # Panics
    ///
    /// Panics if a name is not a flag.
    pub fn load(flags: &[(&str, &str)], environment: &Environment) -> Result<Self, ConfigError> {
        let mut values = Values::default();
        for &(name, value) in flags {
            values.set(known_flag(name), value.to_owned(), format!("--{name}"))?;
        }
        let mut warnings = values.read_environment(environment)?;
        if !values.string("config-file").is_empty() {
            let path = PathBuf::from(values.string("config-file"));
            let has_other_flags = values.changed().any(|(flag, _)| flag.name != "config-file");
            values = Values::from_file(&path)?;
            warnings =
                Vec::from_iter(has_other_flags.then_some(ConfigWarning::ConfigFileOverrides(path)));
        } else {
            managed::read_data_dir(&mut values)?;
        }
        // This variable applies even with a config file, which may be shared with etcd.
        values.read_holdfast_variable("insecure-peers", environment)?;
        let mut config = Self::complete(values)?;
        config.warnings.splice(0..0, warnings);
        Ok(config)
    }

    /// Derives the defaults that depend on other flags.
    fn complete(mut values: Values) -> Result<Self, ConfigError> {
        api::check_supported(&values)?;
        if let Some(url) = api::secure_url(&values)? {
            values.set(
                known_flag("listen-api-urls"),
                url,
                values.origin("secure-port"),
            )?;
        }
        // A command line that replaces etcd has at least one of these flags. Without any, serve the Kubernetes API.
        let mut url_and_cluster_flags = CLIENT_URL_FLAGS
            .iter()
            .chain(&PEER_FLAGS)
            .chain(&["initial-cluster-token", "listen-api-urls"]);
        if HAS_KUBERNETES && !url_and_cluster_flags.any(|flag| values.is_set(flag)) {
            let flag = known_flag("listen-api-urls");
            values.set(
                flag,
                DEFAULT_API_URL.to_owned(),
                "--listen-api-urls".to_owned(),
            )?;
        }
        managed::set_defaults(&mut values)?;
        Self::from_values(&values)
    }

    /// Returns the configuration of a test server: one member that keeps its data in memory. Ignores the environment.
    ///
    /// # Panics
    ///
    /// Panics if a name is not a flag.
    pub fn in_memory(flags: &[(&str, &str)]) -> Result<Self, ConfigError> {
        // Many servers may run concurrently, so each gets few threads. There are no files to scrub.
        let defaults = [("client-shards", "1"), ("scrub-rate", "0")];
        let mut values = Values::default();
        for (name, value) in [&defaults, flags].concat() {
            values.set(known_flag(name), value.to_owned(), format!("--{name}"))?;
        }
        let mut config = Self::complete(values)?;
        config.store.is_in_memory = true;
        Ok(config)
    }

    fn from_values(values: &Values) -> Result<Self, ConfigError> {
        reject_unsupported_flags(values)?;
        check_feature_gates(values)?;
        let bootstrap_flags = ["initial-cluster", "discovery-srv", "discovery-endpoints"];
        if bootstrap_flags
            .iter()
            .filter(|flag| !values.string(flag).is_empty())
            .count()
            > 1
        {
            return Err(ConfigError::Invalid(
                "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\", \
                 \"discovery-endpoints\" or \"discovery-srv\""
                    .to_owned(),
            ));
        }
        if values.is_set("listen-client-urls") && !values.is_set("advertise-client-urls") {
            return Err(ConfigError::Invalid(
                "--advertise-client-urls is required when --listen-client-urls is set explicitly"
                    .to_owned(),
            ));
        }
        let initial_cluster = syntax::parse_initial_cluster(values.string("initial-cluster"))
            .map_err(|message| invalid(values, "initial-cluster", &message))?;
        let is_joining = values.string("initial-cluster-state") == "existing";
        let listen_client_urls = listen_urls(values, "listen-client-urls")?;
        if listen_client_urls.is_empty() {
            return Err(ConfigError::Invalid(
                "--listen-client-urls must name at least one address".to_owned(),
            ));
        }
        let heartbeat: u64 = values.number("heartbeat-interval");
        let election: u64 = values.number("election-timeout");
        if election < 5 * heartbeat {
            return Err(ConfigError::Invalid(format!(
                "--election-timeout[{election}ms] should be at least as 5 times as --heartbeat-interval[{heartbeat}ms]"
            )));
        }
        let election_timeout = Duration::from_millis(election);
        let name = values.string("name").to_owned();
        let data_dir =
            optional_path(values.string("data-dir")).unwrap_or_else(|| default_data_dir(&name));
        let keepalive_interval = values.duration("grpc-keepalive-interval");
        let has_api = !values.list("listen-api-urls").is_empty();
        let api_cert_dir =
            optional_path(values.string("api-cert-dir")).unwrap_or_else(|| data_dir.join("pki"));
        let listen_client_http_urls = listen_urls(values, "listen-client-http-urls")?;
        let listen_metrics_urls = listen_urls(values, "listen-metrics-urls")?;
        let mut listen_peer_urls = Vec::new();
        if PEER_FLAGS.iter().any(|flag| values.is_set(flag)) {
            listen_peer_urls = urls(values, "listen-peer-urls", ListenUrl::parse_tcp)?;
        }
        let advertise_client_urls = advertised_urls(values, "advertise-client-urls", check_client)?;
        let initial_advertise_peer_urls =
            advertised_urls(values, "initial-advertise-peer-urls", check_peer)?;

        let mut warnings: Vec<_> = values
            .changed()
            .filter(|(flag, _)| flag.support == Support::NoEffect)
            .map(|(_, origin)| ConfigWarning::NoEffect(origin.to_owned()))
            .collect();
        let protocol = tls::protocol(values, &mut warnings)?;
        // As in etcd, plaintext metrics URLs cause no warning.
        let metrics = listen_metrics_urls.iter().filter(|url| url.is_secure());
        let clients = listen_client_urls.iter().chain(&listen_client_http_urls);
        let clients = tls::Listeners {
            is_peer: false,
            urls: clients.chain(metrics).collect(),
            advertised: &advertise_client_urls,
            has_https_peers: false,
        };
        let peers = tls::Listeners {
            is_peer: true,
            urls: listen_peer_urls.iter().collect(),
            advertised: &initial_advertise_peer_urls,
            has_https_peers: initial_cluster
                .iter()
                .any(|(_, url)| url.starts_with("https:")),
        };
        let client_tls = clients.settings(values, &data_dir, &protocol, &mut warnings)?;
        let peer_tls = peers.settings(values, &data_dir, &protocol, &mut warnings)?;
        if let Some(url) = unauthenticated(&listen_peer_urls, peer_tls.as_ref())
            && has_api
            && !values.boolean("insecure-peers")
        {
            return Err(ConfigError::Invalid(format!(
                "the peer port {url} does not require a client certificate, so anyone who can reach it could become cluster-admin of \
                 the Kubernetes API. Use https with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file; or, if only \
                 members can reach that port, pass --insecure-peers (or set HOLDFAST_INSECURE_PEERS=true)"
            )));
        }
        if values.is_set("tls-cert-file") && values.is_set("api-cert-dir") {
            return Err(ConfigError::Invalid(
                "--tls-cert-file and --api-cert-dir cannot be set together".to_owned(),
            ));
        }
        if values.is_set("tls-cert-file")
            && values.is_set("requestheader-client-ca-file")
            && !values.is_set("client-ca-file")
        {
            return Err(ConfigError::Invalid(
                "--requestheader-client-ca-file with --tls-cert-file requires --client-ca-file"
                    .to_owned(),
            ));
        }
        let tls_sans = values.list("tls-san");
        if let Some(name) = tls_sans
            .iter()
            .find(|name| !managed::is_certificate_name(name))
        {
            return Err(invalid(
                values,
                "tls-san",
                &format!("expected a DNS name or an IP address, found {name:?}"),
            ));
        }
        if values.is_set("tls-cert-file") && !tls_sans.is_empty() {
            return Err(ConfigError::Invalid(
                "--tls-san applies only to generated certificates, not to --tls-cert-file"
                    .to_owned(),
            ));
        }
        let encryption_config = optional_path(values.string("encryption-provider-config"));
        if encryption_config.is_some() && !has_api {
            return Err(ConfigError::Invalid(
                "--encryption-provider-config applies only to the Kubernetes API, which is off; etcd clients must encrypt their own values".to_owned(),
            ));
        }
        Ok(Self {
            tls_sans,
            encryption_config,
            is_managed: values.boolean("managed"),
            listen_join_urls: urls(values, "listen-join-urls", ListenUrl::parse_api)?,
            cluster_settings: managed::cluster_settings(values),
            has_default_log: !["log-level", "log-format", "log-outputs"]
                .iter()
                .any(|flag| values.is_set(flag)),
            client_tls,
            api_cert_dir,
            api_identity: api::identity(values, "tls-cert-file", "tls-private-key-file")?,
            tls_protocol: protocol,
            advertise_address: api::advertise_address(values)?,
            #[cfg(feature = "kubernetes")]
            api_auth: kubernetes::api_auth(values)?,
            #[cfg(feature = "kubernetes")]
            service_cidr: kubernetes::service_cidr(values)?,
            runs_controllers: true,
            #[cfg(feature = "kubernetes")]
            api_faults: None,
            guards_registry: values.boolean("guard-registry"),
            listen_client_urls,
            listen_client_http_urls,
            has_gateway: values.boolean("enable-grpc-gateway"),
            cors: values.list("cors"),
            host_whitelist: values.list("host-whitelist"),
            listen_metrics_urls,
            listen_api_urls: urls(values, "listen-api-urls", ListenUrl::parse_api)?,
            unread_timeout: UNREAD_TIMEOUT,
            auth_token: values.string("auth-token").to_owned(),
            auth_token_ttl: Duration::from_secs(values.number("auth-token-ttl")),
            bcrypt_cost: values.number("bcrypt-cost"),
            api_max_connections: Some(values.number("api-max-connections"))
                .filter(|&count| count > 0),
            api_max_concurrent_streams: api::max_concurrent_streams(values),
            max_concurrent_streams: values.number("max-concurrent-streams"),
            keepalive_interval: (!keepalive_interval.is_zero()).then_some(keepalive_interval),
            keepalive_timeout: values.duration("grpc-keepalive-timeout"),
            shutdown_delay: values.duration("shutdown-delay-duration"),
            api_request_timeout: api::request_timeout(values)?,
            slow_request: values.duration("warning-unary-request-duration"),
            has_extensive_metrics: values.string("metrics") == "extensive",
            client_shards: match values.number("client-shards") {
                0 => std::thread::available_parallelism().map_or(1, usize::from),
                shards => shards,
            },
            ends_with_stdin: values.boolean("end-with-stdin"),
            log: logging::Options::new(
                values.string("log-level"),
                values.string("log-format"),
                &values.list("log-outputs"),
            ),
            warnings,
            store: holdfast_store::config::Config {
                peer_tls,
                checks_peer_names: !values.boolean("peer-skip-client-san-verification"),
                data_dir,
                is_in_memory: false,
                marker: Some(&holdfast_etcd::registry_guard::MARKER),
                wal_dir: optional_path(values.string("wal-dir")),
                accepted_copy: Some(values.string("accept-copied-data").to_owned())
                    .filter(|copy| !copy.is_empty()),
                advertise_client_urls,
                initial_advertise_peer_urls,
                listen_peer_urls,
                initial_cluster,
                is_joining,
                starts_without_quorum: true,
                is_reconfig_strict: values.boolean("strict-reconfig-check"),
                max_learners: values.number("max-learners"),
                initial_cluster_token: values.string("initial-cluster-token").to_owned(),
                heartbeat_interval: Duration::from_millis(heartbeat),
                election_timeout,
                request_timeout: holdfast_store::config::Config::default_request_timeout(
                    election_timeout,
                ),
                max_request_bytes: values.number("max-request-bytes"),
                max_txn_ops: values.number("max-txn-ops"),
                quota_backend_bytes: match values.number("quota-backend-bytes") {
                    0 => 2 << 30,
                    quota => quota,
                },
                auto_compaction: match auto_compaction(values)? {
                    None if has_api && !values.is_set("auto-compaction-retention") => {
                        Some(Retention::WithinQuota(DEFAULT_API_RETENTION))
                    }
                    retention => retention,
                },
                gc: GcOptions {
                    // As in etcd, zero means the default.
                    batch_limit: match values.number("compaction-batch-limit") {
                        0 => GcOptions::default().batch_limit,
                        limit => limit,
                    },
                    sleep_interval: match values.duration("compaction-sleep-interval") {
                        Duration::ZERO => GcOptions::default().sleep_interval,
                        pause => pause,
                    },
                },
                corruption_check_interval: Some(values.duration("corrupt-check-time"))
                    .filter(|interval| !interval.is_zero()),
                watch_progress_interval: match values.duration("watch-progress-notify-interval") {
                    // As in etcd, zero means the default, and a short interval is raised to the minimum.
                    Duration::ZERO => watch::Options::default().progress_interval,
                    interval => interval.max(MIN_PROGRESS_INTERVAL),
                },
                memory: MemoryBudget::split(values.size("memory-budget")).ok_or_else(|| {
                    ConfigError::InvalidValue {
                        origin: values.origin("memory-budget"),
                        value: values.string("memory-budget").to_owned(),
                        expected: "at least 64MiB".to_owned(),
                    }
                })?,
                wal_direct_io: values.boolean("wal-direct-writes"),
                scrub_rate: values.size("scrub-rate"),
                name,
            },
        })
    }

    /// Returns a peer URL that does not authenticate peers, if there is one.
    pub(crate) fn unauthenticated_peer_url(&self) -> Option<&ListenUrl> {
        unauthenticated(&self.store.listen_peer_urls, self.store.peer_tls.as_ref())
    }
}

/// Returns the first URL that accepts clients without a certificate.
fn unauthenticated<'a>(urls: &'a [ListenUrl], tls: Option<&Settings>) -> Option<&'a ListenUrl> {
    let verifies = tls.is_some_and(|tls| tls.client_auth == ClientAuthMode::Required);
    urls.iter().find(|url| !(url.is_secure() && verifies))
}

fn reject_unsupported_flags(values: &Values) -> Result<(), ConfigError> {
    let rejected = values
        .changed()
        .find(|(flag, _)| flag.support == Support::Rejected);
    match rejected {
        Some((flag, origin)) => Err(ConfigError::Unsupported {
            origin: origin.to_owned(),
            help: flag.help,
        }),
        None => Ok(()),
    }
}

fn check_feature_gates(values: &Values) -> Result<(), ConfigError> {
    for gate in values.list("feature-gates") {
        let (name, state) = gate.split_once('=').unwrap_or((&gate, ""));
        if !flags::FEATURE_GATES.contains(&name) {
            return Err(ConfigError::Invalid(format!(
                "unrecognized feature gate: {name}"
            )));
        }
        if syntax::parse_bool(state).is_none() {
            return Err(ConfigError::InvalidValue {
                origin: values.origin("feature-gates"),
                value: gate.clone(),
                expected: format!("{name}=true or {name}=false"),
            });
        }
    }
    Ok(())
}

fn listen_urls(values: &Values, flag: &str) -> Result<Vec<ListenUrl>, ConfigError> {
    urls(values, flag, ListenUrl::parse)
}

fn urls(
    values: &Values,
    flag: &str,
    parse: fn(&str) -> Result<ListenUrl, String>,
) -> Result<Vec<ListenUrl>, ConfigError> {
    let parse_one =
        |value: &String| parse(value).map_err(|message| invalid(values, flag, &message));
    values.list(flag).iter().map(parse_one).collect()
}

fn advertised_urls(
    values: &Values,
    flag: &str,
    check: fn(&str) -> Result<(), String>,
) -> Result<Vec<String>, ConfigError> {
    syntax::parse_advertised_urls(values.string(flag), check)
        .map_err(|message| invalid(values, flag, &message))
}

fn invalid(values: &Values, flag: &str, message: &str) -> ConfigError {
    ConfigError::Invalid(format!("{}: {message}", values.origin(flag)))
}
