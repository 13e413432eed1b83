//! Tests of command lines, environment variables and config files.

mod config_file;

use std::path::Path;
use std::time::Duration;

use holdfast_net::tls::{AllowedNames, ClientAuthMode};
use holdfast_store::config::{MemoryBudget, Retention};

use super::{Command, Invocation, parse_config};
use crate::config::flags::{FLAGS, Group};
use crate::config::{Config, ConfigWarning};

/// Parses a node's command line. Returns an error as its message.
fn parse(arguments: &[&str], environment: &[(&str, &str)]) -> Result<Config, String> {
    let environment: Vec<_> = environment
        .iter()
        .map(|(name, value)| (name.into(), value.into()))
        .collect();
    parse_config(arguments, &environment).map_err(|error| {
        let message = error.to_string();
        message.trim_start_matches("error: ").trim_end().to_owned()
    })
}

fn rejection(arguments: &[&str]) -> String {
    parse(arguments, &[]).unwrap_err()
}

/// Parses a subcommand with `ETCD_DATA_DIR` set.
pub(super) fn parse_command(line: &str) -> Result<Command, clap::Error> {
    let environment = [("ETCD_DATA_DIR".into(), "/from/variable".into())];
    match super::parse(line.split_whitespace(), &environment)? {
        Invocation::Command(command) => Ok(*command),
        other => panic!("expected a subcommand: {other:?}"),
    }
}

/// Returns the help that a command line prints.
pub(super) fn help(line: &str) -> String {
    let error = parse_command(line).unwrap_err();
    assert!(!error.use_stderr(), "{line}: {error}");
    error.to_string()
}

#[test]
fn clap_definition_is_consistent() {
    super::command(&[]).debug_assert();
}

#[test]
fn help_describes_every_flag_and_subcommand() {
    let help = help("--help");
    let unwrapped = help.split_whitespace().collect::<Vec<_>>().join(" ");
    for flag in FLAGS.iter().filter(|flag| flag.group != Group::Legacy) {
        assert!(
            help.contains(&format!("  --{}", flag.name)),
            "--{}",
            flag.name
        );
        assert!(unwrapped.contains(flag.help), "--{}", flag.name);
    }
    for name in [
        "dev",
        "status",
        "kubeconfig",
        "dump",
        "snapshot",
        "recover",
        "version",
        "help",
    ] {
        assert!(help.contains(&format!("\n  {name} ")), "{name}");
    }
    assert!(unwrapped.contains("at least 64MiB") && unwrapped.contains("help --markdown"));
    assert!(matches!(
        super::parse(["help", "--markdown"], &[]),
        Ok(Invocation::MarkdownHelp)
    ));
}

#[test]
fn help_fits_a_terminal_of_100_columns() {
    for line in [
        "-help",
        "dev -h",
        "help dev",
        "help dump",
        "dump state --help",
        "recover --help",
        "status --help",
        "snapshot help",
        "snapshot --help",
        "snapshot restore --help",
        "snapshot status f -h",
    ] {
        for row in help(line).lines() {
            assert!(row.trim_end().chars().count() <= 100, "{line}: {row}");
        }
    }
}

#[test]
fn version_starts_with_the_etcd_version() {
    for line in ["version", "--version", "-version=true"] {
        assert!(
            matches!(parse_command(line), Ok(Command::Version)),
            "{line}"
        );
    }
    let version = super::version();
    let lines: Vec<_> = version.lines().collect();
    assert_eq!(lines[0], "etcd Version: 3.7.1");
    assert!(lines[1].starts_with("Git SHA: "));
    assert!(lines[2].starts_with("Go Version: "));
    assert!(lines[3].starts_with("Go OS/Arch: linux/"));
    assert!(lines[4].starts_with("Holdfast Version: "));
}

#[test]
fn invalid_subcommand_arguments_are_rejected() {
    for (line, expected) in [
        ("gateway", "'gateway'"),
        ("dev restart", "<NODE>"),
        ("dev restart n1 n2", "'n2'"),
        ("dev restart n1 --fresh", "'--fresh'"),
        ("dev --nodes 2", "invalid value '2'"),
        ("dev --nodes 7", "invalid value '7'"),
        ("dev --base-port 0", "invalid value '0'"),
        ("dev --base-port 65530", "invalid value '65530'"),
        ("dev --data-dir=", "--data-dir"),
        ("dump --form=3", "'--from'"),
        ("recover d", "'d'"),
        ("recover --now", "'--now'"),
        ("snapshot status", "<FILE>"),
        ("snapshot status a b", "'b'"),
        ("snapshot status f --nothing", "'--nothing'"),
        ("snapshot convert a", "unrecognized subcommand 'convert'"),
        (
            "snapshot restore f --bump-revision 5",
            "must be set together",
        ),
        (
            "snapshot restore f --mark-compacted",
            "must be set together",
        ),
        (
            "snapshot restore f --name b --initial-cluster a=http://h:1",
            "couldn't find local name",
        ),
        (
            "snapshot restore f --name c --initial-cluster a=http://h:1,b=http://h:2",
            "couldn't find local name",
        ),
        (
            "snapshot restore f --name a --initial-cluster a=http://h:1",
            "make them equal",
        ),
        ("snapshot save f --endpoints a:1,b:2", "one address"),
        (
            "status --endpoints a",
            "such as 127.0.0.1:2379, found \"a\"",
        ),
        ("status --endpoints a:b", "such as"),
        ("status --endpoints unix://a:1", "such as"),
        (
            "status --cert /c.pem",
            "--cert and --key must be set together",
        ),
        ("status --endpoints=", "at least one"),
        ("status --timeout 0s", "greater than 0"),
        ("status a:1", "'a:1'"),
    ] {
        // Conflicts between arguments are detected when the subcommand starts, before it does any I/O.
        let result = match parse_command(line) {
            Ok(Command::Status(args)) => super::status::run(&args),
            Ok(Command::Snapshot(command)) => super::snapshot::run(&command),
            Ok(other) => panic!("{line}: {other:?}"),
            Err(error) => Err(error),
        };
        let error = result.expect_err(line);
        assert!(
            error.use_stderr() && error.to_string().contains(expected),
            "{line}: {error}"
        );
    }
}

#[test]
fn value_may_start_with_a_dash() {
    let config = parse(&["-quota-backend-bytes", "-1", "--name", "-name"], &[]).unwrap();
    assert_eq!(
        (config.store.quota_backend_bytes, &*config.store.name),
        (-1, "-name")
    );
}

#[test]
fn repeated_list_flags_of_the_kubernetes_api_append() {
    let modes = |first| parse(&[first, "--authorization-mode=RBAC"], &[]);
    assert!(modes("--authorization-mode=Node").is_ok());
    assert!(
        modes("--authorization-mode=Unknown")
            .unwrap_err()
            .contains("\"Unknown\"")
    );
    assert_eq!(parse(&["--cors=a", "--cors=b"], &[]).unwrap().cors, ["b"]);
}

#[test]
fn no_arguments_configure_a_local_node() {
    let config = parse(&[], &[]).unwrap();
    assert_eq!(config.store.data_dir, Path::new("default.etcd"));
    assert_eq!(
        config.listen_client_urls[0].address().to_string(),
        "127.0.0.1:2379"
    );
    assert_eq!(config.store.heartbeat_interval, Duration::from_millis(100));
    assert_eq!(config.store.election_timeout, Duration::from_secs(1));
    assert_eq!(config.store.request_timeout, Duration::from_secs(7));
    assert_eq!(config.store.max_request_bytes, 1_572_864);
    assert_eq!(config.store.quota_backend_bytes, 2 << 30);
    assert_eq!(config.max_concurrent_streams, u32::MAX);
    assert_eq!(config.warnings, []);
    assert_eq!(
        config.store.initial_members().unwrap()[0].1,
        ["http://localhost:2380"]
    );
}

#[test]
fn the_progress_interval_has_a_default_and_a_minimum() {
    for (given, expected) in [
        ("0s", Duration::from_secs(600)),
        ("1ms", Duration::from_millis(100)),
        ("3s", Duration::from_secs(3)),
    ] {
        for flag in [
            "watch-progress-notify-interval",
            "experimental-watch-progress-notify-interval",
        ] {
            let config = parse(&[&format!("--{flag}={given}")], &[]).unwrap();
            assert_eq!(
                config.store.watch_progress_interval, expected,
                "--{flag}={given}"
            );
        }
    }
}

#[test]
fn flags_take_one_dash_or_two_and_a_value_after_equals_or_space() {
    for arguments in [
        &["--name=one"][..],
        &["-name=one"],
        &["--name", "one"],
        &["-name", "one"],
    ] {
        let config = parse(arguments, &[]).unwrap();
        assert_eq!(config.store.name, "one", "{arguments:?}");
        assert_eq!(
            config.store.data_dir,
            Path::new("one.etcd"),
            "{arguments:?}"
        );
    }
    assert_eq!(
        parse(&["--name=one", "--name=two"], &[])
            .unwrap()
            .store
            .name,
        "two"
    );
}

#[test]
fn boolean_flag_takes_no_separate_value() {
    assert!(parse(&["--pre-vote"], &[]).is_ok());
    assert!(parse(&["--pre-vote=false"], &[]).is_ok());
    let error = rejection(&["--pre-vote", "true"]);
    assert!(error.contains("'true'"), "{error}");
    assert_eq!(
        rejection(&["--pre-vote=maybe"]),
        r#"invalid value "maybe" for --pre-vote: expected true or false"#
    );
}

#[test]
fn misspelled_flags_get_a_suggestion() {
    for (argument, suggestion) in [
        ("--listen-client-url=x", "'--listen-client-urls'"),
        ("--data-dri=x", "'--data-dir'"),
        ("-data-dri=x", "'--data-dir'"),
        ("--listen", "'--listen-"),
    ] {
        let error = rejection(&[argument]);
        assert!(
            error.contains(&format!("a similar argument exists: {suggestion}")),
            "{error}"
        );
    }
    assert!(rejection(&["--frobnicate"]).starts_with("unexpected argument '--frobnicate'"));
}

#[test]
fn errors_for_missing_and_invalid_values_name_the_flag() {
    assert!(rejection(&["--name"]).starts_with("a value is required for '--name"));
    assert_eq!(
        rejection(&["--heartbeat-interval=fast"]),
        r#"invalid value "fast" for --heartbeat-interval: expected an integer from 1 to 50000"#
    );
    assert_eq!(
        rejection(&["--memory-budget=1KiB"]),
        r#"invalid value "1KiB" for --memory-budget: expected at least 64MiB"#
    );
}

#[test]
fn flag_overrides_variable_and_variable_overrides_default() {
    let environment = [
        ("ETCD_NAME", "env"),
        ("ETCD_DATA_DIR", "/data"),
        ("PATH", "/bin"),
        ("ETCD_LOG_LEVEL", ""),
    ];
    let config = parse(&["--name=flag"], &environment).unwrap();
    assert_eq!(config.store.name, "flag");
    assert_eq!(config.store.data_dir, Path::new("/data"));
    assert_eq!(
        config.warnings,
        [ConfigWarning::ShadowedVariable("ETCD_NAME".to_owned())]
    );
}

#[test]
fn unknown_variables_warn_and_invalid_values_are_rejected() {
    let config = parse(&[], &[("ETCD_VERSION", "3.5.0"), ("ETCD_NAME", "one")]).unwrap();
    assert_eq!(
        config.warnings,
        [ConfigWarning::UnknownVariable("ETCD_VERSION".to_owned())]
    );
    let error = parse(&[], &[("ETCD_HEARTBEAT_INTERVAL", "x")]).unwrap_err();
    assert!(
        error.contains(r#""x" for ETCD_HEARTBEAT_INTERVAL"#),
        "{error}"
    );
}

#[test]
fn flags_without_effect_are_accepted_with_a_warning() {
    let config = parse(
        &[
            "--snapshot-count=10000",
            "--max-wals=9",
            "--experimental-compact-hash-check-time=2m",
        ],
        &[],
    )
    .unwrap();
    let warned = |origin: &str| {
        config
            .warnings
            .contains(&ConfigWarning::NoEffect(origin.to_owned()))
    };
    assert!(warned("--max-wals") && warned("--compact-hash-check-time"));
    assert!(
        !warned("--snapshot-count"),
        "the default value should not warn"
    );
}

#[test]
fn a_kubeadm_command_line_without_tls_is_accepted() {
    let config = parse(
        &[
            "--name=cp",
            "--feature-gates=InitialCorruptCheck=true",
            "--listen-client-urls=http://127.0.0.1:2379,http://10.0.0.1:2379",
            "--advertise-client-urls=http://10.0.0.1:2379",
            "--listen-peer-urls=http://10.0.0.1:2380",
            "--initial-advertise-peer-urls=http://10.0.0.1:2380",
            "--data-dir=/var/lib/etcd",
            "--client-cert-auth=false",
            "--peer-client-cert-auth=false",
            "--snapshot-count=10000",
            "--listen-metrics-urls=http://127.0.0.1:2381",
            "--watch-progress-notify-interval=5s",
            "--experimental-watch-progress-notify-interval=5s",
            "--experimental-initial-corrupt-check=true",
            "--initial-cluster=cp=http://10.0.0.1:2380",
        ],
        &[],
    )
    .unwrap();
    assert_eq!(config.listen_client_urls.len(), 2);
    assert_eq!(
        config.listen_metrics_urls[0].address().to_string(),
        "127.0.0.1:2381"
    );
    assert_eq!(config.store.watch_progress_interval, Duration::from_secs(5));
    assert_eq!(
        config.store.initial_members().unwrap()[0].1,
        ["http://10.0.0.1:2380"]
    );
}

#[test]
fn flags_that_are_dangerous_to_ignore_are_rejected() {
    let cases = [
        "--force-new-cluster",
        "--discovery-endpoints=http://10.0.0.9:2379",
        "--discovery-srv=example.com",
    ];
    for argument in cases {
        let error = rejection(&[argument]);
        let origin = argument.split('=').next().unwrap();
        assert!(
            error.starts_with(&format!("{origin} is not supported")),
            "{error}"
        );
    }
    for harmless in ["--force-new-cluster=false", "--auth-token=simple"] {
        assert!(parse(&[harmless], &[]).is_ok(), "{harmless}");
    }
}

#[test]
fn a_kubeadm_command_line_is_accepted() {
    let config = parse(
        &[
            "--name=cp",
            "--advertise-client-urls=https://10.0.0.1:2379",
            "--cert-file=/pki/server.crt",
            "--client-cert-auth=true",
            "--data-dir=/var/lib/etcd",
            "--feature-gates=InitialCorruptCheck=true",
            "--initial-advertise-peer-urls=https://10.0.0.1:2380",
            "--initial-cluster=cp=https://10.0.0.1:2380",
            "--key-file=/pki/server.key",
            "--listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379",
            "--listen-metrics-urls=http://127.0.0.1:2381",
            "--listen-peer-urls=https://10.0.0.1:2380",
            "--peer-cert-file=/pki/peer.crt",
            "--peer-client-cert-auth=true",
            "--peer-key-file=/pki/peer.key",
            "--peer-trusted-ca-file=/pki/ca.crt",
            "--snapshot-count=10000",
            "--trusted-ca-file=/pki/ca.crt",
            "--watch-progress-notify-interval=5s",
        ],
        &[],
    )
    .unwrap();
    let is_plaintext = |note: &ConfigWarning| matches!(note, ConfigWarning::WithoutTls(_));
    assert!(
        !config.warnings.iter().any(is_plaintext),
        "{:?}",
        config.warnings
    );
    let (clients, peers) = (config.client_tls.unwrap(), config.store.peer_tls.unwrap());
    assert_eq!(clients.client_auth, ClientAuthMode::Required);
    assert!(clients.common_name_is_user && !peers.common_name_is_user);
    assert!(peers.is_peer && !clients.is_peer);
    assert_eq!(peers.ca_file.as_deref(), Some(Path::new("/pki/ca.crt")));
    assert_eq!(peers.identity.unwrap().key, Path::new("/pki/peer.key"));
    assert!(config.store.checks_peer_names);
}

#[test]
fn plaintext_urls_next_to_https_urls_cause_a_warning() {
    let certificate = ["--cert-file=/c.pem", "--key-file=/k.pem"];
    let urls = [
        "--listen-client-urls=http://127.0.0.1:1,https://127.0.0.1:1,unix:///run/etcd",
        "--advertise-client-urls=https://a:1,unix:///run/etcd",
    ];
    let config = parse(&[&certificate[..], &urls].concat(), &[]).unwrap();
    let plaintext = |url: &str| ConfigWarning::WithoutTls(url.to_owned());
    assert_eq!(
        config.warnings,
        [
            plaintext("http://127.0.0.1:1"),
            plaintext("unix:///run/etcd")
        ]
    );
    let clients = config.client_tls.unwrap();
    assert_eq!(clients.client_auth, ClientAuthMode::Disabled);
    assert!(config.store.peer_tls.is_none());
    // Without certificates, there is no TLS and no warning.
    let config = parse(&[], &[]).unwrap();
    assert!(config.client_tls.is_none() && config.warnings.is_empty());
}

#[test]
fn self_signed_certificates_are_stored_in_the_data_dir() {
    let auto_tls = [
        "--auto-tls",
        "--peer-auto-tls",
        "--data-dir=/d",
        "--self-signed-cert-validity=3",
        "--listen-client-urls=https://10.0.0.1:1",
        "--advertise-client-urls=https://a.example:1",
    ];
    let config = parse(&auto_tls, &[]).unwrap();
    let clients = config.client_tls.unwrap();
    assert_eq!(
        clients.identity.unwrap().certificate,
        Path::new("/d/fixtures/client/cert.pem")
    );
    let making = clients.self_signed.unwrap();
    assert_eq!(making.years, 3);
    assert_eq!(
        making.hosts,
        ["10.0.0.1", "127.0.0.1", "a.example", "localhost"]
    );
    assert!(config.store.peer_tls.unwrap().insecure_skip_verify);
    // As in etcd, configured certificates take precedence.
    let given = ["--auto-tls", "--cert-file=/c.pem", "--key-file=/k.pem"];
    let config = parse(&given, &[]).unwrap();
    assert!(config.client_tls.unwrap().self_signed.is_none());
    assert!(
        config
            .warnings
            .contains(&ConfigWarning::NoEffect("--auto-tls".to_owned()))
    );
}

#[test]
fn conflicting_tls_flags_are_rejected() {
    let https = [
        "--listen-client-urls=https://127.0.0.1:1",
        "--advertise-client-urls=https://127.0.0.1:1",
    ];
    for (arguments, expected) in [
        (
            &https[..],
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1",
        ),
        (
            &["--listen-peer-urls=https://127.0.0.1:1"],
            "TLS key/cert (--peer-cert-file, --peer-key-file) must be provided for peer url",
        ),
        (
            &["--listen-metrics-urls=https://127.0.0.1:1"],
            "must be provided for client url https://127.0.0.1:1",
        ),
        (
            &["--cert-file=/c.pem"],
            "--cert-file and --key-file must be set together",
        ),
        (
            &["--peer-client-key-file=/k.pem"],
            "--peer-client-cert-file and --peer-client-key-file must be set together",
        ),
        (
            &["--peer-auto-tls", "--peer-client-cert-auth"],
            "--peer-auto-tls generates self-signed",
        ),
        (
            &[
                "--peer-auto-tls",
                "--peer-cert-allowed-cn=a",
                "--peer-cert-allowed-hostname=a",
            ],
            "mutually exclusive",
        ),
        (
            &["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "min version (TLS1.3) is greater than max version (TLS1.2)",
        ),
        (
            &["--cipher-suites=TLS_NONSENSE"],
            "unexpected TLS cipher suite \"TLS_NONSENSE\"",
        ),
        (
            &["--listen-peer-urls=unix://localhost:1"],
            "unix sockets are for clients only",
        ),
    ] {
        let rejection = rejection(arguments);
        assert!(rejection.contains(expected), "{arguments:?}: {rejection}");
    }
}

#[test]
fn conflicting_flags_are_rejected_with_etcds_messages() {
    assert_eq!(
        rejection(&["--listen-client-urls=http://127.0.0.1:1"]),
        "--advertise-client-urls is required when --listen-client-urls is set explicitly"
    );
    assert_eq!(
        rejection(&["--heartbeat-interval=200", "--election-timeout=900"]),
        "--election-timeout[900ms] should be at least as 5 times as --heartbeat-interval[200ms]"
    );
    assert_eq!(
        rejection(&["--feature-gates=Nonsense=true"]),
        "unrecognized feature gate: Nonsense"
    );
    assert_eq!(
        rejection(&["--listen-metrics-urls=http://example.com:1"]),
        "--listen-metrics-urls: expected IP in URL for binding (http://example.com:1)"
    );
}

#[test]
fn initial_cluster_must_match_the_member() {
    let attempt = |arguments: &[&str]| parse(arguments, &[]).unwrap().store.initial_members();
    let urls = |members: Vec<(String, Vec<String>)>| members[0].1.clone();
    let of_one = attempt(&["--initial-cluster=default=http://127.0.0.1:2380"]);
    assert_eq!(urls(of_one.unwrap()), ["http://127.0.0.1:2380"]);

    let of_two = attempt(&[
        "--initial-cluster=default=http://localhost:2380,b=http://10.0.0.2:2380,b=http://10.0.0.3:2380",
    ]);
    assert_eq!(
        of_two.unwrap()[1],
        (
            "b".to_owned(),
            vec![
                "http://10.0.0.2:2380".to_owned(),
                "http://10.0.0.3:2380".to_owned()
            ]
        )
    );
    let error =
        attempt(&["--initial-cluster=default=http://localhost:2380,b=http://localhost:2380"])
            .unwrap_err();
    assert!(error.contains("twice"), "{error}");
    let error = attempt(&["--initial-cluster=other=http://localhost:2380"]).unwrap_err();
    assert_eq!(
        error,
        r#"couldn't find local name "default" in --initial-cluster"#
    );
    let error = attempt(&["--initial-cluster=default=http://10.0.0.1:2380"]).unwrap_err();
    assert!(error.contains("make them equal"), "{error}");
}

#[test]
fn the_memory_budget_is_the_sum_of_its_parts() {
    for total in [64 << 20, 512 << 20, 8_u64 << 30] {
        let parts = MemoryBudget::split(total).unwrap();
        let caches = parts.ring + parts.memtables + parts.block_cache + parts.log_tail;
        assert_eq!(parts.values + caches + parts.rest, total);
        assert_eq!(parts.total(), total);
    }
    assert_eq!(MemoryBudget::split(1 << 20), None);
}

#[test]
fn the_compaction_mode_decides_the_unit_of_the_retention() {
    let retention = |arguments: &[&str]| parse(arguments, &[]).unwrap().store.auto_compaction;
    let text = |text: &str| format!("--auto-compaction-retention={text}");
    let hours = |hours: u64| Some(Retention::Time(Duration::from_secs(3600 * hours)));
    assert_eq!(
        retention(&["--listen-peer-urls=http://127.0.0.1:2380"]),
        None
    );
    let api = "--listen-api-urls=https://127.0.0.1:6443";
    let default = Some(Retention::WithinQuota(Duration::from_secs(3600)));
    assert_eq!(retention(&[api]), default);
    assert_eq!(retention(&[api, &text("1h")]), hours(1));
    assert_eq!(retention(&[api, &text("0")]), None);
    assert_eq!(retention(&[]), default, "the Kubernetes API is enabled");
    for (given, expected) in [
        ("0", None),
        ("0s", None),
        ("8", hours(8)),
        ("24h", hours(24)),
        ("1h30m", Some(Retention::Time(Duration::from_secs(5400)))),
    ] {
        assert_eq!(retention(&[&text(given)]), expected, "{given}");
    }
    let mode = "--auto-compaction-mode=revision";
    assert_eq!(retention(&[mode, &text("0")]), None);
    let revisions = Some(Retention::Revisions(1000));
    assert_eq!(retention(&[mode, &text("1000")]), revisions);
    for arguments in [
        &[&*text("soon")][..],
        &[&text("-1")],
        &[&text("500ms")],
        &[mode, &text("1h")],
        &[mode, &text("-5")],
    ] {
        let rejection = rejection(arguments);
        assert!(
            rejection.contains("--auto-compaction-retention is"),
            "{rejection}"
        );
    }
}
