//! The settings of a node: read from etcd's flags, `ETCD_*` variables or a config file, then checked and typed.
//!
//! A flag that is not built yet is refused when ignoring it would be dangerous, and accepted with a warning otherwise, so
//! that the command lines and unit files people have for etcd start a node.

mod api;
mod dev;
mod flags;
mod help;
mod kubeconfig;
mod parse;
mod recover;
mod snapshot;
mod status;
mod tls;
mod value;

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use holdfast_net::tls::{Clients, Settings};
pub use holdfast_net::url::{ListenUrl, check_peer, host_of, unix_path};
use holdfast_store::bootstrap::MemoryBudget;
use holdfast_store::storage::compactor::Retention;
use holdfast_store::storage::gc;
use holdfast_store::watch;

pub use self::dev::{DevOptions, DevRestartOptions};
use self::flags::Standing;
use self::parse::{Asked, Values};
pub use self::recover::RecoverOptions;
pub use self::snapshot::{RestoreOptions, SnapshotCommand, StatusFormat};
pub use self::status::StatusOptions;
use crate::{logging, resource};

/// Variables of the process, as `std::env::vars_os` gives them.
pub type Environment = Vec<(OsString, OsString)>;

/// What a command line asks for.
#[derive(Debug)]
pub enum Invocation {
    /// Start a node.
    Run(Box<Config>),
    /// Print the log of a stopped node.
    Dump(DumpOptions),
    /// Print the state of a stopped node.
    DumpState(DumpStateOptions),
    /// Work on a snapshot file.
    Snapshot(SnapshotCommand),
    /// Make a survivor the only member of a new cluster.
    Recover(RecoverOptions),
    /// Ask running members how they are.
    Status(StatusOptions),
    /// Print the kubeconfig of this data folder.
    Kubeconfig(PathBuf),
    /// Run a cluster on this machine.
    Dev(DevOptions),
    /// Start a node of the `dev` cluster again.
    DevRestart(DevRestartOptions),
    /// Print this and exit.
    Print(String),
}

/// The options of `holdfast dump`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DumpOptions {
    /// The data folder.
    pub data_dir: PathBuf,
    /// The log's folder, if not inside the data folder.
    pub wal_dir: Option<PathBuf>,
    /// The first index to print.
    pub from: u64,
    /// The last index to print.
    pub to: u64,
}

/// The options of `holdfast dump state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DumpStateOptions {
    /// The data folder.
    pub data_dir: PathBuf,
    /// The families to print, by name; all if there is none.
    pub family: Option<String>,
    /// Only keys that begin with this are printed.
    pub prefix: String,
    /// The first revision to print.
    pub from_revision: i64,
    /// The most items to print of each family.
    pub limit: u64,
    /// Whether values are printed, too.
    pub values: bool,
    /// One JSON object per line.
    pub json: bool,
}

/// A node's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// The configuration of the store.
    pub store: holdfast_store::bootstrap::Config,
    /// Where clients connect.
    pub listen_client_urls: Vec<ListenUrl>,
    /// Where only HTTP is served, not gRPC. The client addresses serve both.
    pub listen_client_http_urls: Vec<ListenUrl>,
    /// Whether etcd's calls are also answered as JSON over HTTP.
    pub has_gateway: bool,
    /// Origins whose web pages may call over HTTP; `*` for all.
    pub cors: Vec<String>,
    /// Host names that HTTP requests may carry; `*` or none for all.
    pub host_whitelist: Vec<String>,
    /// Where only metrics and health are served.
    pub listen_metrics_urls: Vec<ListenUrl>,
    /// Where the resource API is served. If empty, it is not served.
    pub listen_api_urls: Vec<ListenUrl>,
    /// The certificates of the resource API.
    pub api_cert_dir: PathBuf,
    /// Its users and their rights.
    pub access: resource::access::Settings,
    /// The addresses of its services.
    pub services: resource::Network,
    /// Whether etcd's clients may not write what the resource API keeps, and strangers may not read it.
    pub guards_registry: bool,
    /// TLS for clients: for the addresses above, and to ask other members how they are.
    pub client_tls: Option<Settings>,
    /// How long the rest of a long answer is kept while its client reads nothing. No flag sets this.
    pub unread_timeout: Duration,
    /// Which tokens there are for users, as the flag has it.
    pub auth_token: String,
    /// How long a simple token lives after its last use; zero for the default.
    pub auth_token_ttl: Duration,
    /// The cost of hashing a password.
    pub bcrypt_cost: u32,
    /// The most open requests of one connection.
    pub max_concurrent_streams: u32,
    /// How often an idle connection is pinged, if at all.
    pub keepalive_interval: Option<Duration>,
    /// How long the answer to a ping may take.
    pub keepalive_timeout: Duration,
    /// Requests slower than this are logged.
    pub slow_request: Duration,
    /// Whether latency histograms are kept for each gRPC method.
    pub has_extensive_metrics: bool,
    /// Threads that serve connections.
    pub client_shards: usize,
    /// Whether the process ends when its standard input is closed.
    pub ends_with_stdin: bool,
    /// What is logged, how and where.
    pub log: logging::Options,
    /// What the operator should hear about these settings.
    pub notes: Vec<Note>,
}

/// Something about the settings that is worth a line in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// A flag without effect was set. Says where.
    NoEffect(String),
    /// An `ETCD_*` variable belongs to no flag.
    UnknownVariable(String),
    /// A variable was overridden by its flag.
    ShadowedVariable(String),
    /// Connections to this address do not use the certificates that are there.
    WithoutTls(String),
    /// A cipher suite is left out.
    WeakCipher(String),
    /// A config file was given together with flags or variables, which do not count then.
    OnlyFileCounts(PathBuf),
}

/// Why a command line is not understood or not accepted. The text says what to change.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum ConfigError {
    /// No such flag.
    #[error("unknown flag --{name}{}", .hint.as_ref().map_or(String::new(), |hint| format!("; did you mean --{hint}?")))]
    UnknownFlag {
        /// What was written.
        name: String,
        /// The flag whose name is closest.
        hint: Option<String>,
    },
    /// A word that is neither a flag nor a subcommand.
    #[error("{0:?} is not a valid flag or command")]
    Positional(String),
    /// A flag at the end of the line without its value.
    #[error("flag needs an argument: --{0}")]
    MissingValue(String),
    /// A value of the wrong form.
    #[error("invalid value {value:?} for {place}: expected {expected}")]
    BadValue {
        /// Where it was written.
        place: String,
        /// The value.
        value: String,
        /// What would be accepted.
        expected: String,
    },
    /// A setting that Holdfast cannot honour yet and must not ignore.
    #[error(
        "{place} is not built yet, and is refused because ignoring it would be dangerous (its purpose: {why})"
    )]
    NotBuilt {
        /// Where it was written.
        place: String,
        /// What the setting would do.
        why: String,
    },
    /// Settings that contradict each other or break a rule.
    #[error("{0}")]
    Invalid(String),
    /// The config file cannot be used.
    #[error("config file {}: {reason}", path.display())]
    File {
        /// Its path.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
}

impl Invocation {
    /// Reads the command line and environment of this process.
    pub fn of_process() -> Result<Self, ConfigError> {
        let mut arguments = Vec::new();
        for argument in std::env::args_os().skip(1) {
            let valid = argument.into_string();
            arguments.push(valid.map_err(|argument| ConfigError::BadValue {
                place: "the command line".to_owned(),
                value: argument.to_string_lossy().into_owned(),
                expected: "valid UTF-8".to_owned(),
            })?);
        }
        Self::read(&arguments, &std::env::vars_os().collect())
    }

    /// Reads a command line (without the program's name) and the environment.
    pub fn read(arguments: &[String], environment: &Environment) -> Result<Self, ConfigError> {
        match arguments.first().map(String::as_str) {
            Some("dump") => match arguments.get(1).map(String::as_str) {
                Some("state") => read_dump_state(&arguments[2..], environment),
                Some("log") => read_dump(&arguments[2..], environment),
                // Without a word for what to print, it is the log: `dump state` was added later.
                _ => read_dump(&arguments[1..], environment),
            },
            Some("snapshot") => snapshot::read(&arguments[1..]),
            Some("recover") => recover::read(&arguments[1..], environment),
            Some("status") => status::read(&arguments[1..]),
            Some("kubeconfig") => kubeconfig::read(&arguments[1..], environment),
            Some("dev") => dev::read(&arguments[1..]),
            Some("help") => match arguments.get(1).map(String::as_str) {
                None => Ok(Self::Print(help::node())),
                Some("dump") => Ok(Self::Print(help::dump())),
                Some("snapshot") => Ok(Self::Print(help::snapshot())),
                Some("recover") => Ok(Self::Print(help::recover())),
                Some("status") => Ok(Self::Print(help::status())),
                Some("kubeconfig") => Ok(Self::Print(help::kubeconfig())),
                Some("dev") => Ok(Self::Print(help::dev())),
                Some("--markdown") => Ok(Self::Print(help::markdown())),
                Some(other) => Err(ConfigError::Positional(other.to_owned())),
            },
            Some("version") => Ok(Self::Print(help::version())),
            Some(proxy @ ("gateway" | "grpc-proxy")) => Err(ConfigError::Invalid(format!(
                "etcd's {proxy:?} command is not part of Holdfast"
            ))),
            _ => read_node(arguments, environment),
        }
    }
}

/// The command line that prints all flags of the subcommand that this process was given.
pub fn help_command() -> String {
    const COMMANDS: [&str; 6] = ["dev", "dump", "kubeconfig", "recover", "snapshot", "status"];
    match std::env::args().nth(1) {
        Some(command) if COMMANDS.contains(&&*command) => format!("holdfast help {command}"),
        _ => "holdfast --help".to_owned(),
    }
}

fn read_node(arguments: &[String], environment: &Environment) -> Result<Invocation, ConfigError> {
    let mut values = Values::new(flags::NODE);
    if values.read_arguments(arguments)? == Asked::Help {
        return Ok(Invocation::Print(help::node()));
    }
    if values.boolean("version") {
        return Ok(Invocation::Print(help::version()));
    }
    let (unknown, shadowed) = values.read_environment(environment)?;
    let mut notes: Vec<_> = unknown.into_iter().map(Note::UnknownVariable).collect();
    notes.extend(shadowed.into_iter().map(Note::ShadowedVariable));
    if values.is_set("config-file") {
        let path = PathBuf::from(values.text("config-file"));
        let has_more = values
            .changed()
            .any(|(flag, ..)| flag.name != "config-file");
        values = Values::new(flags::NODE);
        values.read_file(&path)?;
        notes = if has_more {
            vec![Note::OnlyFileCounts(path)]
        } else {
            Vec::new()
        };
    }
    let mut deciding = CLIENT_URL_FLAGS
        .iter()
        .chain(&PEER_FLAGS)
        .chain(&["initial-cluster-token", "listen-api-urls"]);
    if !deciding.any(|flag| values.is_set(flag)) {
        // A command line that replaces etcd has at least one of these flags.
        values.read_arguments(&[format!("--listen-api-urls={DEFAULT_API}")])?;
    }
    // The variable also counts beside a config file, which may be shared with etcd.
    values.read_own_variable("insecure-peers", environment)?;
    let mut config = Config::from_values(&values)?;
    config.notes.splice(0..0, notes);
    Ok(Invocation::Run(Box::new(config)))
}

fn read_dump(arguments: &[String], environment: &Environment) -> Result<Invocation, ConfigError> {
    let mut values = Values::new(flags::DUMP);
    if values.read_arguments(arguments)? == Asked::Help {
        return Ok(Invocation::Print(help::dump()));
    }
    values.read_environment(environment)?;
    Ok(Invocation::Dump(DumpOptions {
        data_dir: PathBuf::from(values.text("data-dir")),
        wal_dir: optional(values.text("wal-dir")),
        from: values.number("from"),
        to: values.number("to"),
    }))
}

fn read_dump_state(
    arguments: &[String],
    environment: &Environment,
) -> Result<Invocation, ConfigError> {
    let mut values = Values::new(flags::DUMP_STATE);
    if values.read_arguments(arguments)? == Asked::Help {
        return Ok(Invocation::Print(help::dump()));
    }
    values.read_environment(environment)?;
    Ok(Invocation::DumpState(DumpStateOptions {
        data_dir: PathBuf::from(values.text("data-dir")),
        family: Some(values.text("family").to_owned()).filter(|family| family != "all"),
        prefix: values.text("prefix").to_owned(),
        from_revision: values.number("from-revision"),
        limit: values.number("limit"),
        values: values.boolean("values"),
        json: values.boolean("json"),
    }))
}

fn optional(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| PathBuf::from(text))
}

/// As in etcd, a bare number is hours or revisions, depending on the mode. Anything else is a duration.
fn auto_compaction(values: &Values) -> Result<Option<Retention>, ConfigError> {
    let text = values.text("auto-compaction-retention");
    let refuse = |expected: &str| {
        Err(ConfigError::Invalid(format!(
            "--auto-compaction-retention is {text:?}, but it must be {expected}; 0 turns it off"
        )))
    };
    let number = text.parse::<u32>().ok();
    if values.text("auto-compaction-mode") == "revision" {
        return match text.parse::<i64>() {
            Ok(0) => Ok(None),
            Ok(revisions) if revisions > 0 => Ok(Some(Retention::Revisions(revisions))),
            _ => refuse("a number of revisions, because --auto-compaction-mode is revision"),
        };
    }
    let period = match number {
        Some(hours) => Some(Duration::from_secs(3600) * hours),
        None => value::parse_duration(text),
    };
    match period {
        Some(Duration::ZERO) => Ok(None),
        Some(period) if period < SHORTEST_RETENTION => refuse("a second or more"),
        Some(period) => Ok(Some(Retention::Time(period))),
        None => refuse("a number of hours or a duration such as 30m or 24h"),
    }
}

/// etcd's flags for the addresses of clients and monitoring.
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

/// Where the Kubernetes API is served if none of etcd's URL and cluster flags is set.
const DEFAULT_API: &str = "https://127.0.0.1:6443";

/// How much history is kept if the resource API is served and the settings do not say how much.
const API_RETENTION: Duration = Duration::from_secs(3600);

/// With less history than this, nobody could watch.
const SHORTEST_RETENTION: Duration = Duration::from_secs(1);

/// The value of [`Config::unread_timeout`]. The error text (`etcd/error.rs`) and the docs name it, too.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(60);

/// The shortest interval between two notifications of progress.
const PROGRESS_INTERVAL_MIN: Duration = Duration::from_millis(100);

impl Default for Config {
    /// Every flag at its default.
    fn default() -> Self {
        Self::from_values(&Values::new(flags::NODE)).expect("the defaults are accepted")
    }
}

impl Config {
    fn from_values(values: &Values) -> Result<Self, ConfigError> {
        refuse_what_is_not_built(values)?;
        check_gates(values)?;
        let ways = ["initial-cluster", "discovery-srv", "discovery-endpoints"];
        if ways
            .iter()
            .filter(|way| !values.text(way).is_empty())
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
        let initial_cluster = initial_cluster(values)?;
        let is_joining = values.text("initial-cluster-state") == "existing";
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
        let name = values.text("name").to_owned();
        let data_dir = optional(values.text("data-dir"))
            .unwrap_or_else(|| PathBuf::from(format!("{name}.etcd")));
        let keepalive_interval = values.duration("grpc-keepalive-interval");
        let has_api = !values.list("listen-api-urls").is_empty();
        let api_cert_dir =
            optional(values.text("api-cert-dir")).unwrap_or_else(|| data_dir.join("pki"));
        let listen_client_http_urls = listen_urls(values, "listen-client-http-urls")?;
        let listen_metrics_urls = listen_urls(values, "listen-metrics-urls")?;
        let mut listen_peer_urls = Vec::new();
        if PEER_FLAGS.iter().any(|flag| values.is_set(flag)) {
            listen_peer_urls = urls(values, "listen-peer-urls", ListenUrl::parse_tcp)?;
        }
        let advertise_client_urls = advertised_urls(values, "advertise-client-urls")?;
        let initial_advertise_peer_urls = advertised_urls(values, "initial-advertise-peer-urls")?;

        let mut notes: Vec<_> = values
            .changed()
            .filter(|(flag, ..)| flag.standing == Standing::NoEffect)
            .map(|(_, _, place)| Note::NoEffect(place.to_owned()))
            .collect();
        let protocol = tls::protocol(values, &mut notes)?;
        // As in etcd, metrics may well be open.
        let metrics = listen_metrics_urls.iter().filter(|url| url.is_secure());
        let clients = listen_client_urls.iter().chain(&listen_client_http_urls);
        let clients = tls::Side {
            is_peer: false,
            urls: clients.chain(metrics).collect(),
            own: &advertise_client_urls,
            has_secure_others: false,
        };
        let peers = tls::Side {
            is_peer: true,
            urls: listen_peer_urls.iter().collect(),
            own: &initial_advertise_peer_urls,
            has_secure_others: initial_cluster
                .iter()
                .any(|(_, url)| url.starts_with("https:")),
        };
        let client_tls = clients.read(values, &data_dir, &protocol, &mut notes)?;
        let peer_tls = peers.read(values, &data_dir, &protocol, &mut notes)?;
        if let Some(url) = unauthenticated(&listen_peer_urls, peer_tls.as_ref())
            && has_api
            && !values.boolean("insecure-peers")
        {
            return Err(ConfigError::Invalid(format!(
                "the peer port {url} does not ask for a client certificate, so whoever reaches it could become cluster-admin of \
                 the Kubernetes API. Use https with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file; or, if only \
                 members can reach that port, pass --insecure-peers (or set HOLDFAST_INSECURE_PEERS=true)"
            )));
        }
        Ok(Self {
            client_tls,
            api_cert_dir,
            access: api::access(values)?,
            services: api::services(values)?,
            guards_registry: values.boolean("guard-registry"),
            listen_client_urls,
            listen_client_http_urls,
            has_gateway: values.boolean("enable-grpc-gateway"),
            cors: values.list("cors"),
            host_whitelist: values.list("host-whitelist"),
            listen_metrics_urls,
            listen_api_urls: urls(values, "listen-api-urls", ListenUrl::parse_api)?,
            unread_timeout: UNREAD_TIMEOUT,
            auth_token: values.text("auth-token").to_owned(),
            auth_token_ttl: Duration::from_secs(values.number("auth-token-ttl")),
            bcrypt_cost: values.number("bcrypt-cost"),
            max_concurrent_streams: values.number("max-concurrent-streams"),
            keepalive_interval: (!keepalive_interval.is_zero()).then_some(keepalive_interval),
            keepalive_timeout: values.duration("grpc-keepalive-timeout"),
            slow_request: values.duration("warning-unary-request-duration"),
            has_extensive_metrics: values.text("metrics") == "extensive",
            client_shards: match values.number("client-shards") {
                0 => std::thread::available_parallelism().map_or(1, usize::from),
                shards => shards,
            },
            ends_with_stdin: values.boolean("end-with-stdin"),
            log: logging::Options::new(
                values.text("log-level"),
                values.text("log-format"),
                &values.list("log-outputs"),
            ),
            notes,
            store: holdfast_store::bootstrap::Config {
                peer_tls,
                checks_peer_names: !values.boolean("peer-skip-client-san-verification"),
                data_dir,
                is_in_memory: false,
                wal_dir: optional(values.text("wal-dir")),
                accepted_copy: Some(values.text("accept-copied-data").to_owned())
                    .filter(|copy| !copy.is_empty()),
                advertise_client_urls,
                initial_advertise_peer_urls,
                listen_peer_urls,
                initial_cluster,
                is_joining,
                is_reconfig_strict: values.boolean("strict-reconfig-check"),
                max_learners: values.number("max-learners"),
                initial_cluster_token: values.text("initial-cluster-token").to_owned(),
                heartbeat_interval: Duration::from_millis(heartbeat),
                election_timeout,
                request_timeout: holdfast_store::bootstrap::Config::default_request_timeout(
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
                        Some(Retention::Time(API_RETENTION))
                    }
                    retention => retention,
                },
                sweep: gc::Options {
                    // As in etcd, zero means the default.
                    batch_limit: match values.number("compaction-batch-limit") {
                        0 => gc::Options::default().batch_limit,
                        limit => limit,
                    },
                    pause: match values.duration("compaction-sleep-interval") {
                        Duration::ZERO => gc::Options::default().pause,
                        pause => pause,
                    },
                },
                compare_every: Some(values.duration("corrupt-check-time"))
                    .filter(|interval| !interval.is_zero()),
                watch_progress_interval: match values.duration("watch-progress-notify-interval") {
                    // As in etcd, zero means the default, and a short interval is raised to the minimum.
                    Duration::ZERO => watch::Options::default().progress_interval,
                    interval => interval.max(PROGRESS_INTERVAL_MIN),
                },
                memory: MemoryBudget::split(values.size("memory-budget")).ok_or_else(|| {
                    ConfigError::BadValue {
                        place: values.place("memory-budget"),
                        value: values.text("memory-budget").to_owned(),
                        expected: "at least 64MiB".to_owned(),
                    }
                })?,
                has_direct_log: values.boolean("wal-direct-writes"),
                scrub_rate: values.size("scrub-rate"),
                name,
            },
        })
    }

    /// A peer address on which anybody can act as a member, if there is one.
    pub(crate) fn unauthenticated_peer_url(&self) -> Option<&ListenUrl> {
        unauthenticated(&self.store.listen_peer_urls, self.store.peer_tls.as_ref())
    }
}

/// The first of these addresses that accepts a client without a certificate.
fn unauthenticated<'a>(urls: &'a [ListenUrl], tls: Option<&Settings>) -> Option<&'a ListenUrl> {
    let verifies = tls.is_some_and(|tls| tls.clients == Clients::Required);
    urls.iter().find(|url| !(url.is_secure() && verifies))
}

fn refuse_what_is_not_built(values: &Values) -> Result<(), ConfigError> {
    let refused = values
        .changed()
        .find(|(flag, ..)| flag.standing == Standing::NotBuilt);
    match refused {
        Some((flag, _, place)) => Err(ConfigError::NotBuilt {
            place: place.to_owned(),
            why: flag.help.to_owned(),
        }),
        None => Ok(()),
    }
}

fn check_gates(values: &Values) -> Result<(), ConfigError> {
    for gate in values.list("feature-gates") {
        let (name, state) = gate.split_once('=').unwrap_or((&gate, ""));
        if !flags::FEATURE_GATES.contains(&name) {
            return Err(ConfigError::Invalid(format!(
                "unrecognized feature gate: {name}"
            )));
        }
        if value::boolean(state).is_none() {
            return Err(ConfigError::BadValue {
                place: values.place("feature-gates"),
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
    let read = |text: &String| parse(text).map_err(|message| invalid(values, flag, &message));
    values.list(flag).iter().map(read).collect()
}

fn advertised_urls(values: &Values, flag: &str) -> Result<Vec<String>, ConfigError> {
    let mut urls = values.list(flag);
    let check = match flag {
        "advertise-client-urls" => holdfast_net::url::check_client,
        _ => check_peer,
    };
    for text in &urls {
        check(text).map_err(|message| invalid(values, flag, &message))?;
    }
    if urls.is_empty() {
        return Err(ConfigError::Invalid(format!(
            "--{flag} must name at least one address"
        )));
    }
    urls.sort();
    urls.dedup();
    Ok(urls)
}

fn initial_cluster(values: &Values) -> Result<Vec<(String, String)>, ConfigError> {
    let mut members = Vec::new();
    for part in values.list("initial-cluster") {
        let Some((name, url)) = part.split_once('=').filter(|(name, _)| !name.is_empty()) else {
            let message = format!("expected name=url, found {part:?}");
            return Err(invalid(values, "initial-cluster", &message));
        };
        check_peer(url).map_err(|message| invalid(values, "initial-cluster", &message))?;
        members.push((name.to_owned(), url.to_owned()));
    }
    Ok(members)
}

fn invalid(values: &Values, flag: &str, message: &str) -> ConfigError {
    ConfigError::Invalid(format!("{}: {message}", values.place(flag)))
}

#[cfg(test)]
mod tests;
