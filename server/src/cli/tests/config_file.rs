//! Tests of `--config-file`.

use super::*;

#[test]
fn a_config_file_replaces_all_flags_and_variables() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.json");
    let text = r#"{
        "name": "file", "heartbeat-interval": 50, "watch-progress-notify-interval": 5000000000,
        "log-outputs": ["stderr"], "strict-reconfig-check": true,
        "client-transport-security": {"auto-tls": false, "cert-file": "", "allowed-hostname": []}
    }"#;
    std::fs::write(&path, text).unwrap();
    let flag = format!("--config-file={}", path.display());

    let config = parse(&[&flag, "--name=flag"], &[("ETCD_DATA_DIR", "/data")]).unwrap();

    assert_eq!(config.store.name, "file");
    assert_eq!(config.store.data_dir, Path::new("file.etcd"));
    assert_eq!(config.store.heartbeat_interval, Duration::from_millis(50));
    assert_eq!(config.store.watch_progress_interval, Duration::from_secs(5));
    assert_eq!(config.warnings, [ConfigWarning::ConfigFileOverrides(path)]);
}

/// All keys and values of etcd's sample config file.
const SAMPLE: &str = "
# A comment.
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0

client-transport-security:
  # Its own comment.
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: \"1\"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
";

fn parse_file(text: &str) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("etcd.conf.yml");
    std::fs::write(&path, text).unwrap();
    let flag = format!("--config-file={}", path.display());
    let config = parse(&[&flag], &[]);
    config.map_err(|error| error.replace(&path.display().to_string(), "FILE"))
}

#[test]
fn the_sample_config_file_of_etcd_is_read() {
    let config = parse_file(SAMPLE).unwrap();
    assert_eq!(config.store.name, "default");
    assert_eq!(config.store.data_dir, Path::new("default.etcd"));
    assert_eq!(config.store.election_timeout, Duration::from_millis(1000));
    assert_eq!(config.log.level, tracing::level_filters::LevelFilter::DEBUG);
    let warned = format!("{:?}", config.warnings);
    for name in ["discovery-fallback", "enable-pprof"] {
        assert!(warned.contains(name), "{name} is not in {warned}");
    }
}

#[test]
fn common_forms_of_yaml_are_read() {
    let config = parse_file(
        "---\nname: node one # the first\nmax-txn-ops: 7\nelection-timeout: \"900\"\n\
         grpc-keepalive-interval: 5000000000\nwarning-unary-request-duration: 1m30s\n\
         listen-client-urls: \"http://127.0.0.1:1,http://127.0.0.1:2\"\n\
         advertise-client-urls:\n  - http://a:1\n  - http://b:2\nenable-grpc-gateway: no\n\
         log-level: |-\n  warn\nclient-transport-security:\n",
    )
    .unwrap();
    assert_eq!(config.store.name, "node one");
    assert_eq!(config.store.max_txn_ops, 7);
    assert_eq!(config.store.election_timeout, Duration::from_millis(900));
    assert_eq!(config.keepalive_interval, Some(Duration::from_secs(5)));
    assert_eq!(config.slow_request, Duration::from_secs(90));
    assert_eq!(config.listen_client_urls.len(), 2);
    assert_eq!(
        config.store.advertise_client_urls,
        ["http://a:1", "http://b:2"]
    );
    assert!(!config.has_gateway);
    assert_eq!(config.log.level, tracing::level_filters::LevelFilter::WARN);
    assert_eq!(parse_file("# nothing\n").unwrap().store.name, "default");
    assert_eq!(parse_file("").unwrap().store.name, "default");
}

#[test]
fn invalid_yaml_and_unsupported_settings_are_rejected() {
    for (text, prefix) in [
        ("name: a: b\n", "config file FILE: neither YAML nor JSON: "),
        (
            "{\"name\": \"a\"",
            "config file FILE: neither YAML nor JSON: ",
        ),
        (
            "name: a\nname: b\n",
            "config file FILE: neither YAML nor JSON: ",
        ),
        (
            "name: a\n---\nname: b\n",
            "config file FILE: neither YAML nor JSON: ",
        ),
        ("just a text", "config file FILE: expected keys"),
        (
            "max-txn-ops: many\n",
            "invalid value \"many\" for \"max-txn-ops\" in FILE: ",
        ),
        (
            "force-new-cluster: true\n",
            "\"force-new-cluster\" in FILE is not supported",
        ),
        (
            "peer-transport-security:\n  cert-fiel: x\n",
            "config file FILE: unknown key \"peer-cert-fiel\"; did you mean \"peer-cert-file\"?",
        ),
    ] {
        let error = parse_file(text).unwrap_err();
        assert!(error.starts_with(prefix), "{text}: {error}");
    }
}

#[test]
fn config_file_error_names_the_file_and_the_reason() {
    let dir = tempfile::tempdir().unwrap();
    let cases = [
        (
            "a.json",
            r#"{"nmae": "x"}"#,
            r#"unknown key "nmae"; did you mean "name"?"#,
        ),
        (
            "b.json",
            "[]",
            "expected keys that are flag names, as in name: one",
        ),
        (
            "c.yml",
            "name: x\nnmae: y",
            r#"unknown key "nmae"; did you mean "name"?"#,
        ),
        (
            "quotes.yml",
            "data-dir: 1.10",
            r#""data-dir": expected a string; put the value in quotes"#,
        ),
        (
            "d.json",
            r#"{"name": {}}"#,
            r#""name": expected a scalar value"#,
        ),
    ];
    for (name, text, message) in cases {
        let path = dir.path().join(name);
        std::fs::write(&path, text).unwrap();
        let error = rejection(&[&format!("--config-file={}", path.display())]);
        assert_eq!(error, format!("config file {}: {message}", path.display()));
    }
}

#[test]
fn certificates_are_read_from_the_sections_of_a_config_file() {
    let config = parse_file(
        "client-transport-security:\n  cert-file: /c.pem\n  key-file: /k.pem\n  client-cert-auth: true\n  \
         trusted-ca-file: /ca.pem\n  allowed-cn: [a, b]\n  skip-client-san-verification: true\n\
         peer-transport-security:\n  cert-file: /pc.pem\n  key-file: /pk.pem\n  allowed-hostname: [x]\n  \
         skip-client-san-verification: true\n",
    )
    .unwrap();
    let (clients, peers) = (config.client_tls.unwrap(), config.store.peer_tls.unwrap());
    let names = ["a", "b"].map(str::to_owned).to_vec();
    assert_eq!(clients.allowed, AllowedNames::CommonNames(names));
    assert_eq!(peers.allowed, AllowedNames::Hosts(vec!["x".to_owned()]));
    assert_eq!(peers.identity.unwrap().certificate, Path::new("/pc.pem"));
    assert!(!config.store.checks_peer_names);
}
