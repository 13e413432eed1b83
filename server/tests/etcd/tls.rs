//! TLS on the client port: all client types, which certificates are accepted (compared with etcd), and rotation.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use holdfast_net::tls::{Identity, Protocol, Settings, Tls};
use holdfast_testkit::Node;
use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::http as http1;
use holdfast_testkit::raw::Client;
use holdfast_testkit::upstream_etcd;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tempfile::TempDir;
use tokio::net::TcpStream;

/// A node that requires client certificates.
struct SecureNode {
    endpoint: String,
    ca: CertificateAuthority,
    node: Node,
    _dir: TempDir,
}

/// Returns the server flags that most tests share.
fn server_flags(ca: &CertificateAuthority) -> Vec<String> {
    vec![
        format!("--cert-file={}", ca.file("server.crt")),
        format!("--key-file={}", ca.file("server.key")),
    ]
}

impl SecureNode {
    fn start(extra_flags: &[String]) -> Self {
        let dir = TempDir::new().unwrap();
        let ca = CertificateAuthority::new(dir.path(), "ca");
        ca.issue("server", &["127.0.0.1"]);
        ca.issue("alice", &[]);
        ca.issue("revoked", &[]);
        ca.revoke("crl", &["revoked"]);
        let endpoint = format!("127.0.0.1:{}", holdfast_testkit::free_port());
        let mut flags = server_flags(&ca);
        flags.extend([
            format!("--listen-client-urls=https://{endpoint}"),
            format!("--advertise-client-urls=https://{endpoint}"),
            format!("--trusted-ca-file={}", ca.file("ca.crt")),
            format!("--client-crl-file={}", ca.file("crl")),
            "--client-cert-auth".to_owned(),
        ]);
        flags.extend_from_slice(extra_flags);
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        let node = Node::start_with(&dir.path().join("data"), &flags);
        Self {
            endpoint,
            ca,
            node,
            _dir: dir,
        }
    }

    /// Returns the connection flags for etcdctl and similar commands.
    fn flags(&self) -> Vec<String> {
        let file = |name| self.ca.file(name);
        [
            [
                "--endpoints".to_owned(),
                format!("https://{}", self.endpoint),
            ],
            ["--cacert".to_owned(), file("ca.crt")],
            ["--cert".to_owned(), file("alice.crt")],
            ["--key".to_owned(), file("alice.key")],
        ]
        .concat()
    }

    fn etcdctl(&self, arguments: &[&str]) -> String {
        let mut command = Command::new(holdfast_testkit::etcdctl());
        run_ok(command.args(self.flags()).args(arguments))
    }

    async fn client(&self) -> Client {
        let read = |name| std::fs::read(self.ca.file(name)).unwrap();
        let options = holdfast_testkit::raw::Options {
            tls: Some([read("ca.crt"), read("alice.crt"), read("alice.key")]),
            ..holdfast_testkit::raw::Options::default()
        };
        let url = format!("https://{}", self.endpoint);
        options.connect(url).await.unwrap()
    }

    fn tls(&self) -> Arc<Tls> {
        connector(&self.ca, "alice")
    }
}

fn run_ok(command: &mut Command) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = command.output().unwrap();
    let error_output = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{command:?}: {error_output}");
    String::from_utf8(stdout).unwrap()
}

/// Returns a TLS connector that presents the given certificate.
fn connector(ca: &CertificateAuthority, name: &str) -> Arc<Tls> {
    let settings = Settings {
        client_identity: Some(Identity {
            certificate: ca.file(&format!("{name}.crt")).into(),
            key: ca.file(&format!("{name}.key")).into(),
        }),
        ca_file: Some(ca.file("ca.crt").into()),
        ..Settings::default()
    };
    Tls::open(settings).unwrap()
}

/// Sends a GET over TLS, or a POST if there is a body. Returns the status and the response body.
async fn send(
    tls: &Arc<Tls>,
    endpoint: &str,
    path: &str,
    body: &str,
) -> Result<(u16, String), Box<dyn Error>> {
    let stream = TcpStream::connect(endpoint).await?;
    let stream = tls.connect("127.0.0.1", stream).await?;
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut requests, connection) = handshake.await?;
    tokio::spawn(connection);
    let request = Request::builder()
        .method(if body.is_empty() { "GET" } else { "POST" })
        .uri(format!("https://{endpoint}{path}"))
        .body(Full::new(Bytes::from(body.to_owned())))?;
    let response = requests.send_request(request).await?;
    let status = response.status().as_u16();
    let response = response.into_body().collect().await?.to_bytes();
    Ok((status, String::from_utf8(response.to_vec())?))
}

#[tokio::test]
async fn every_client_type_works_with_a_client_certificate() {
    let metrics = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let secure = SecureNode::start(&[format!("--listen-metrics-urls=https://{metrics}")]);
    assert_eq!(secure.etcdctl(&["put", "key", "value"]), "OK\n");
    assert_eq!(secure.etcdctl(&["get", "key"]), "key\nvalue\n");
    let saved = secure.ca.file("etcdctl.db");
    secure.etcdctl(&["snapshot", "save", &saved]);

    let tls = secure.tls();
    let endpoint = &secure.endpoint;
    let range = r#"{"key":"a2V5"}"#;
    let (status, found) = send(&tls, endpoint, "/v3/kv/range", range).await.unwrap();
    assert_eq!(status, 200);
    assert!(found.contains(r#""value":"dmFsdWU=""#), "{found}");
    let (status, health) = send(&tls, endpoint, "/health", "").await.unwrap();
    assert_eq!((status, health.contains("true")), (200, true));
    let (_, metrics_text) = send(&tls, &metrics, "/metrics", "").await.unwrap();
    for file in ["server.crt", "ca.crt"] {
        let file = secure.ca.file(file);
        let metric = format!("holdfast_certificate_expiry_timestamp_seconds{{file=\"{file}\"}} ");
        assert!(
            metrics_text.contains(&metric),
            "no {metric} in\n{metrics_text}"
        );
    }

    let holdfast = || Command::new(env!("CARGO_BIN_EXE_holdfast-tested"));
    let status = run_ok(holdfast().arg("status").args(secure.flags()));
    assert!(
        status.starts_with("The endpoint responds. The leader is "),
        "{status}"
    );
    let cluster = run_ok(
        holdfast()
            .args(["status", "--cluster"])
            .args(secure.flags()),
    );
    assert!(cluster.contains(endpoint), "{cluster}");
    let ours = secure.ca.file("holdfast.db");
    run_ok(
        holdfast()
            .args(["snapshot", "save", &ours])
            .args(secure.flags()),
    );
    for file in [&saved, &ours] {
        run_ok(holdfast().args(["snapshot", "status", file]));
    }
    // Without a certificate, the commands report which flags are missing.
    let endpoint_and_ca = &secure.flags()[..4];
    for command in [&["status"][..], &["snapshot", "save", &ours]] {
        let rejected = holdfast().args(command).args(endpoint_and_ca).output();
        let rejected = rejected.unwrap();
        let output = [rejected.stdout, rejected.stderr].concat();
        let output = String::from_utf8(output).unwrap();
        assert!(output.contains("with --cert and --key"), "{output}");
    }
    let client = secure.client().await;
    assert!(client.get("key").await.unwrap().is_some());

    // Connections without a certificate or without TLS are rejected.
    assert!(
        send(&anonymous_connector(&secure.ca), endpoint, "/health", "")
            .await
            .is_err()
    );
    let rejected = holdfast_testkit::raw::connect(endpoint.clone()).await;
    if let Ok(client) = rejected {
        assert!(client.get("key").await.is_err());
    }
}

/// Returns a TLS connector without a client certificate.
fn anonymous_connector(ca: &CertificateAuthority) -> Arc<Tls> {
    let settings = Settings {
        ca_file: Some(ca.file("ca.crt").into()),
        ..Settings::default()
    };
    Tls::open(settings).unwrap()
}

#[tokio::test]
async fn every_port_rejects_a_revoked_certificate() {
    let [http, metrics] = [(); 2].map(|()| format!("127.0.0.1:{}", holdfast_testkit::free_port()));
    let secure = SecureNode::start(&[
        format!("--listen-client-http-urls=https://{http}"),
        format!("--listen-metrics-urls=https://{metrics}"),
    ]);
    let (good, revoked) = (secure.tls(), connector(&secure.ca, "revoked"));
    for port in [&secure.endpoint, &http, &metrics] {
        let (status, _) = send(&good, port, "/health", "").await.unwrap();
        assert_eq!(status, 200, "{port}");
        assert!(send(&revoked, port, "/health", "").await.is_err(), "{port}");
    }
}

#[tokio::test]
async fn certificate_authenticates_grpc_calls_without_a_token_but_not_gateway_calls() {
    // Log every request as slow, with its user.
    let mut secure = SecureNode::start(&["--warning-unary-request-duration=1ns".to_owned()]);
    secure.etcdctl(&["user", "add", "root", "--no-password"]);
    secure.etcdctl(&["user", "add", "alice", "--no-password"]);
    secure.etcdctl(&["user", "add", "bob:secret"]);
    for user in ["root", "alice", "bob"] {
        secure.etcdctl(&["user", "grant-role", user, "root"]);
    }
    secure.etcdctl(&["auth", "enable"]);
    secure.etcdctl(&["put", "key", "value"]);
    let line = secure.node.wait_for_log(r#""method":"Put""#);
    assert!(line.contains(r#""user":"alice""#), "{line}");
    secure.etcdctl(&["--user=bob:secret", "del", "key"]);
    let line = secure.node.wait_for_log(r#""method":"DeleteRange""#);
    assert!(line.contains(r#""user":"bob""#), "{line}");

    let range = r#"{"key":"a2V5"}"#;
    let result = send(&secure.tls(), &secure.endpoint, "/v3/kv/range", range).await;
    let (status, response) = result.unwrap();
    assert_eq!(status, 400, "{response}");
    assert!(response.contains("user name is empty"), "{response}");
}

#[tokio::test]
async fn watch_survives_certificate_rotation() {
    let mut secure = SecureNode::start(&[]);
    let client = secure.client().await;
    let mut watch = client.stream("key", 2).await.unwrap();
    let server_certificate = async |secure: &SecureNode| {
        let stream = TcpStream::connect(&secure.endpoint).await.unwrap();
        let stream = secure.tls().connect("127.0.0.1", stream).await.unwrap();
        let (_, session) = stream.get_ref();
        session.peer_certificates().unwrap()[0].to_vec()
    };
    let first = server_certificate(&secure).await;
    secure.ca.issue("server", &["127.0.0.1"]);
    assert_ne!(
        server_certificate(&secure).await,
        first,
        "new connections should get the new certificate"
    );
    secure
        .node
        .wait_for_log("reloaded certificates; new connections use them");

    // This client could no longer connect, but its existing connection stays open.
    CertificateAuthority::new(Path::new(&secure.ca.file("")), "ca");
    assert_eq!(client.put("key", "1").await.unwrap(), 2);
    let batch = watch.next().await.unwrap();
    assert_eq!(batch.events[0].kv.as_ref().unwrap().mod_revision, 2);
    let stream = TcpStream::connect(&secure.endpoint).await.unwrap();
    let stream = connector(&secure.ca, "alice")
        .connect("127.0.0.1", stream)
        .await;
    assert!(
        stream.is_err(),
        "the new CA has not signed the server certificate"
    );
}

#[test]
fn a_certificate_that_expires_within_30_days_is_logged() {
    let dir = TempDir::new().unwrap();
    let ca = CertificateAuthority::new(dir.path(), "ca");
    let in_29_days = SystemTime::now() + Duration::from_secs(29 * 24 * 60 * 60);
    ca.issue_with("server", &["127.0.0.1"], |params| {
        params.not_after = in_29_days.into();
    });
    let flags = server_flags(&ca);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let mut node = Node::start_with(&dir.path().join("data"), &flags);
    let line = node.wait_for_log("a certificate expires soon");
    assert!(line.contains(&ca.file("server.crt")), "{line}");
}

/// Starts etcd or Holdfast with the same flags, and waits until it is healthy.
fn launch(program: &Path, data_dir: &Path, endpoint: &str, flags: &[String]) -> Node {
    let metrics = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let flags = [&[format!("--listen-metrics-urls=http://{metrics}")], flags].concat();
    let urls = [&*format!("https://{endpoint}"), &upstream_etcd::peer_url()];
    let mut node = Node::single(program, data_dir, urls, &flags);
    node.wait_until(|| upstream_etcd::is_healthy(&metrics));
    node
}

#[tokio::test]
async fn tls_flags_accept_the_same_clients_as_etcd() {
    let dir = TempDir::new().unwrap();
    let ca = CertificateAuthority::new(dir.path(), "ca");
    ca.issue("server", &["127.0.0.1"]);
    ca.issue("good", &["good.example"]);
    ca.issue("other", &["other.example"]);
    ca.issue("revoked", &["good.example"]);
    ca.issue_with("expired", &["good.example"], |params| {
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    });
    CertificateAuthority::new(dir.path(), "elsewhere").issue("foreign", &["good.example"]);
    ca.revoke("crl", &["revoked"]);
    let old = Settings {
        ca_file: Some(ca.file("ca.crt").into()),
        protocol: Protocol::new("", "TLS1.2", &[]).unwrap().0,
        ..Settings::default()
    };
    let names = ["good", "other", "revoked", "expired", "foreign"];
    let mut clients: Vec<_> = names
        .iter()
        .map(|&name| (name, connector(&ca, name)))
        .collect();
    clients.push(("nameless", anonymous_connector(&ca)));
    clients.push(("old", Tls::open(old).unwrap()));

    let ca_flag = format!("--trusted-ca-file={}", ca.file("ca.crt"));
    let crl = format!("--client-crl-file={}", ca.file("crl"));
    let flag = str::to_owned;
    let all = "good other revoked expired foreign nameless old";
    for (number, (flags, expected)) in [
        (vec![], all),
        (vec![ca_flag.clone()], "good other revoked"),
        (
            vec![ca_flag.clone(), flag("--client-cert-auth")],
            "good other revoked",
        ),
        (vec![ca_flag.clone(), crl], "good other"),
        (
            vec![ca_flag, flag("--client-cert-allowed-hostname=good.example")],
            "good revoked",
        ),
        (
            vec![flag("--tls-min-version=TLS1.3")],
            "good other revoked expired foreign nameless",
        ),
        (
            vec![
                flag("--tls-max-version=TLS1.2"),
                flag("--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
            ],
            all,
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let flags = [server_flags(&ca), flags].concat();
        let holdfast = PathBuf::from(env!("CARGO_BIN_EXE_holdfast-tested"));
        for (name, program) in [
            ("etcd", holdfast_testkit::tool("etcd")),
            ("holdfast", holdfast),
        ] {
            let endpoint = format!("127.0.0.1:{}", holdfast_testkit::free_port());
            let data_dir = dir.path().join(format!("{name}-{number}"));
            let _started = launch(&program, &data_dir, &endpoint, &flags);
            let mut accepted = Vec::new();
            for (client, tls) in &clients {
                if send(tls, &endpoint, "/version", "").await.is_ok() {
                    accepted.push(*client);
                }
            }
            assert_eq!(accepted.join(" "), expected, "{name} {flags:?}");
        }
    }
}

#[test]
fn one_address_serves_both_schemes_and_a_unix_socket_serves_etcdctl() {
    let dir = TempDir::new().unwrap();
    let ca = CertificateAuthority::new(dir.path(), "ca");
    ca.issue("server", &["127.0.0.1"]);
    let endpoint = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let socket = format!("unix://{}", ca.file("socket"));
    let mut flags = server_flags(&ca);
    flags.extend([
        format!("--listen-client-urls=http://{endpoint},https://{endpoint},{socket}"),
        format!("--advertise-client-urls=https://{endpoint},{socket}"),
        "--host-whitelist=a.example".to_owned(),
    ]);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let node = Node::start_with(&dir.path().join("data"), &flags);
    let ca_file = ca.file("ca.crt");
    let url = format!("https://{endpoint}");
    let variants: [&[&str]; 3] = [
        &["--endpoints", &endpoint],
        &["--endpoints", &url, "--cacert", &ca_file],
        &["--endpoints", &socket],
    ];
    for arguments in variants {
        let mut command = Command::new(holdfast_testkit::etcdctl());
        assert_eq!(
            run_ok(command.args(arguments).args(["put", "a", "b"])),
            "OK\n"
        );
    }
    // The host whitelist applies only to plaintext requests.
    assert_eq!(http1::get(&endpoint, "/version").status, 421);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let tls = anonymous_connector(&ca);
    let result = runtime.unwrap().block_on(async {
        let result = send(&tls, &endpoint, "/version", "").await;
        result
            .map(|(status, _)| status)
            .map_err(|error| error.to_string())
    });
    assert_eq!(result, Ok(200));
    assert!(node.terminate().success());
    assert!(!Path::new(&ca.file("socket")).exists());
}
