//! The client port with TLS: etcdctl and all other ways in, who is let in (beside etcd), and what changes while it runs.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use holdfast_client::Client;
use holdfast_net::tls::{Identity, Protocol, Settings, Tls};
use holdfast_testkit::certificates::Authority;
use holdfast_testkit::{Node, http as plain, real};
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tempfile::TempDir;
use tokio::net::TcpStream;

/// A node whose clients need a certificate.
struct Secure {
    endpoint: String,
    authority: Authority,
    node: Node,
    _folder: TempDir,
}

/// The flags that are the same in most tests.
fn server_flags(authority: &Authority) -> Vec<String> {
    vec![
        format!("--cert-file={}", authority.file("server.crt")),
        format!("--key-file={}", authority.file("server.key")),
    ]
}

impl Secure {
    fn start(more: &[String]) -> Self {
        let folder = TempDir::new().unwrap();
        let authority = Authority::new(folder.path(), "ca");
        authority.issue("server", &["127.0.0.1"]);
        authority.issue("alice", &[]);
        authority.issue("revoked", &[]);
        authority.revoke("crl", &["revoked"]);
        let endpoint = format!("127.0.0.1:{}", holdfast_testkit::free_port());
        let mut flags = server_flags(&authority);
        flags.extend([
            format!("--listen-client-urls=https://{endpoint}"),
            format!("--advertise-client-urls=https://{endpoint}"),
            format!("--trusted-ca-file={}", authority.file("ca.crt")),
            format!("--client-crl-file={}", authority.file("crl")),
            "--client-cert-auth".to_owned(),
        ]);
        flags.extend_from_slice(more);
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        let node = Node::start_with(&folder.path().join("data"), &flags);
        Self {
            endpoint,
            authority,
            node,
            _folder: folder,
        }
    }

    /// The flags of etcdctl, and of the commands that are like it.
    fn flags(&self) -> Vec<String> {
        let file = |name| self.authority.file(name);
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
        succeeds(command.args(self.flags()).args(arguments))
    }

    async fn client(&self) -> Client {
        let read = |name| std::fs::read(self.authority.file(name)).unwrap();
        let options = holdfast_client::Options {
            tls: holdfast_client::Tls {
                ca: read("ca.crt"),
                certificate: read("alice.crt"),
                key: read("alice.key"),
            },
            ..client::Options::default()
        };
        let url = format!("https://{}", self.endpoint);
        options.connect(url).await.unwrap()
    }

    fn tls(&self) -> Arc<Tls> {
        connector(&self.authority, "alice")
    }
}

fn succeeds(command: &mut Command) -> String {
    let Output {
        status,
        stdout,
        stderr,
    } = command.output().unwrap();
    let complaint = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{command:?}: {complaint}");
    String::from_utf8(stdout).unwrap()
}

/// What a client with this certificate connects with.
fn connector(authority: &Authority, name: &str) -> Arc<Tls> {
    let settings = Settings {
        client_identity: Some(Identity {
            certificate: authority.file(&format!("{name}.crt")).into(),
            key: authority.file(&format!("{name}.key")).into(),
        }),
        authorities: Some(authority.file("ca.crt").into()),
        ..Settings::default()
    };
    Tls::open(settings).unwrap()
}

/// One request over TLS: a GET, or a POST if there is a body. Returns the status and the answer.
async fn ask(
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
    let answer = response.into_body().collect().await?.to_bytes();
    Ok((status, String::from_utf8(answer.to_vec())?))
}

#[tokio::test]
async fn every_way_in_works_with_a_client_certificate() {
    let metrics = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let secure = Secure::start(&[format!("--listen-metrics-urls=https://{metrics}")]);
    assert_eq!(secure.etcdctl(&["put", "key", "value"]), "OK\n");
    assert_eq!(secure.etcdctl(&["get", "key"]), "key\nvalue\n");
    let saved = secure.authority.file("etcdctl.db");
    secure.etcdctl(&["snapshot", "save", &saved]);

    let tls = secure.tls();
    let endpoint = &secure.endpoint;
    let range = r#"{"key":"a2V5"}"#;
    let (status, found) = ask(&tls, endpoint, "/v3/kv/range", range).await.unwrap();
    assert_eq!(status, 200);
    assert!(found.contains(r#""value":"dmFsdWU=""#), "{found}");
    let (status, health) = ask(&tls, endpoint, "/health", "").await.unwrap();
    assert_eq!((status, health.contains("true")), (200, true));
    let (_, figures) = ask(&tls, &metrics, "/metrics", "").await.unwrap();
    for file in ["server.crt", "ca.crt"] {
        let file = secure.authority.file(file);
        let figure = format!("holdfast_certificate_expiry_timestamp_seconds{{file=\"{file}\"}} ");
        assert!(figures.contains(&figure), "no {figure} in\n{figures}");
    }

    let holdfast = || Command::new(env!("CARGO_BIN_EXE_holdfast-tested"));
    let status = succeeds(holdfast().arg("status").args(secure.flags()));
    assert!(status.starts_with("It answers. The leader is "), "{status}");
    let cluster = succeeds(
        holdfast()
            .args(["status", "--cluster"])
            .args(secure.flags()),
    );
    assert!(cluster.contains(endpoint), "{cluster}");
    let ours = secure.authority.file("holdfast.db");
    succeeds(
        holdfast()
            .args(["snapshot", "save", &ours])
            .args(secure.flags()),
    );
    for file in [&saved, &ours] {
        succeeds(holdfast().args(["snapshot", "status", file]));
    }
    // Without a certificate, the commands say which flags are missing.
    let endpoint_and_ca = &secure.flags()[..4];
    for command in [&["status"][..], &["snapshot", "save", &ours]] {
        let refused = holdfast().args(command).args(endpoint_and_ca).output();
        let refused = refused.unwrap();
        let told = [refused.stdout, refused.stderr].concat();
        let told = String::from_utf8(told).unwrap();
        assert!(told.contains("with --cert and --key"), "{told}");
    }
    let client = secure.client().await;
    assert!(client.get("key").await.unwrap().is_some());

    // Without a certificate, or without TLS, there is no way in.
    assert!(
        ask(
            &connector_without(&secure.authority),
            endpoint,
            "/health",
            ""
        )
        .await
        .is_err()
    );
    let refused = holdfast_client::raw::connect(endpoint.clone()).await;
    if let Ok(client) = refused {
        assert!(client.get("key").await.is_err());
    }
}

/// A client without a certificate.
fn connector_without(authority: &Authority) -> Arc<Tls> {
    let settings = Settings {
        authorities: Some(authority.file("ca.crt").into()),
        ..Settings::default()
    };
    Tls::open(settings).unwrap()
}

#[tokio::test]
async fn every_port_refuses_a_revoked_certificate() {
    let [http, metrics] = [(); 2].map(|()| format!("127.0.0.1:{}", holdfast_testkit::free_port()));
    let secure = Secure::start(&[
        format!("--listen-client-http-urls=https://{http}"),
        format!("--listen-metrics-urls=https://{metrics}"),
    ]);
    let (good, revoked) = (secure.tls(), connector(&secure.authority, "revoked"));
    for port in [&secure.endpoint, &http, &metrics] {
        let (status, _) = ask(&good, port, "/health", "").await.unwrap();
        assert_eq!(status, 200, "{port}");
        assert!(ask(&revoked, port, "/health", "").await.is_err(), "{port}");
    }
}

#[tokio::test]
async fn a_certificate_names_the_user_unless_there_is_a_token_and_never_at_the_gateway() {
    // Every request takes long enough to be logged, with its user.
    let mut secure = Secure::start(&["--warning-unary-request-duration=1ns".to_owned()]);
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
    let asked = ask(&secure.tls(), &secure.endpoint, "/v3/kv/range", range).await;
    let (status, answer) = asked.unwrap();
    assert_eq!(status, 400, "{answer}");
    assert!(answer.contains("user name is empty"), "{answer}");
}

#[tokio::test]
async fn a_watch_goes_on_while_certificates_are_replaced() {
    let mut secure = Secure::start(&[]);
    let client = secure.client().await;
    let mut watch = client.stream("key", 2).await.unwrap();
    let shown = async |secure: &Secure| {
        let stream = TcpStream::connect(&secure.endpoint).await.unwrap();
        let stream = secure.tls().connect("127.0.0.1", stream).await.unwrap();
        let (_, session) = stream.get_ref();
        session.peer_certificates().unwrap()[0].to_vec()
    };
    let first = shown(&secure).await;
    secure.authority.issue("server", &["127.0.0.1"]);
    assert_ne!(
        shown(&secure).await,
        first,
        "new connections see the new one"
    );
    secure
        .node
        .wait_for_log("certificates have changed; new connections use the new ones");

    // From now on, this client would not be let in any more; but it is connected.
    Authority::new(Path::new(&secure.authority.file("")), "ca");
    assert_eq!(client.put("key", "1").await.unwrap(), 2);
    let batch = watch.next().await.unwrap();
    assert_eq!(batch.revision, 2);
    let stream = TcpStream::connect(&secure.endpoint).await.unwrap();
    let stream = connector(&secure.authority, "alice")
        .connect("127.0.0.1", stream)
        .await;
    assert!(
        stream.is_err(),
        "the new authority has not signed the server"
    );
}

#[test]
fn a_certificate_that_expires_within_30_days_is_logged() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new(folder.path(), "ca");
    let in_29_days = SystemTime::now() + Duration::from_secs(29 * 24 * 60 * 60);
    authority.issue_with("server", &["127.0.0.1"], |params| {
        params.not_after = in_29_days.into();
    });
    let flags = server_flags(&authority);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let mut node = Node::start_with(&folder.path().join("data"), &flags);
    let line = node.wait_for_log("a certificate expires soon");
    assert!(line.contains(&authority.file("server.crt")), "{line}");
}

/// Starts etcd or Holdfast with the same flags, and waits until it serves.
fn launch(program: &Path, data_dir: &Path, endpoint: &str, flags: &[String]) -> Node {
    let metrics = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let flags = [&[format!("--listen-metrics-urls=http://{metrics}")], flags].concat();
    let urls = [&*format!("https://{endpoint}"), &real::peer_url()];
    let mut node = Node::single(program, data_dir, urls, &flags);
    node.wait_until(|| real::is_healthy(&metrics));
    node
}

#[tokio::test]
async fn the_flags_let_in_the_same_clients_as_in_etcd() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new(folder.path(), "ca");
    authority.issue("server", &["127.0.0.1"]);
    authority.issue("good", &["good.example"]);
    authority.issue("other", &["other.example"]);
    authority.issue("revoked", &["good.example"]);
    authority.issue_with("expired", &["good.example"], |params| {
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    });
    Authority::new(folder.path(), "elsewhere").issue("foreign", &["good.example"]);
    authority.revoke("crl", &["revoked"]);
    let old = Settings {
        authorities: Some(authority.file("ca.crt").into()),
        protocol: Protocol::new("", "TLS1.2", &[]).unwrap().0,
        ..Settings::default()
    };
    let names = ["good", "other", "revoked", "expired", "foreign"];
    let mut clients: Vec<_> = names
        .iter()
        .map(|&name| (name, connector(&authority, name)))
        .collect();
    clients.push(("nameless", connector_without(&authority)));
    clients.push(("old", Tls::open(old).unwrap()));

    let ca = format!("--trusted-ca-file={}", authority.file("ca.crt"));
    let crl = format!("--client-crl-file={}", authority.file("crl"));
    let flag = str::to_owned;
    let all = "good other revoked expired foreign nameless old";
    for (number, (flags, expected)) in [
        (vec![], all),
        (vec![ca.clone()], "good other revoked"),
        (
            vec![ca.clone(), flag("--client-cert-auth")],
            "good other revoked",
        ),
        (vec![ca.clone(), crl], "good other"),
        (
            vec![ca, flag("--client-cert-allowed-hostname=good.example")],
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
        let flags = [server_flags(&authority), flags].concat();
        let holdfast = PathBuf::from(env!("CARGO_BIN_EXE_holdfast-tested"));
        for (name, program) in [
            ("etcd", holdfast_testkit::tool("etcd")),
            ("holdfast", holdfast),
        ] {
            let endpoint = format!("127.0.0.1:{}", holdfast_testkit::free_port());
            let data_dir = folder.path().join(format!("{name}-{number}"));
            let _started = launch(&program, &data_dir, &endpoint, &flags);
            let mut accepted = Vec::new();
            for (client, tls) in &clients {
                if ask(tls, &endpoint, "/version", "").await.is_ok() {
                    accepted.push(*client);
                }
            }
            assert_eq!(accepted.join(" "), expected, "{name} {flags:?}");
        }
    }
}

#[test]
fn one_address_takes_both_schemes_and_a_unix_socket_serves_etcdctl() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new(folder.path(), "ca");
    authority.issue("server", &["127.0.0.1"]);
    let endpoint = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let socket = format!("unix://{}", authority.file("socket"));
    let mut flags = server_flags(&authority);
    flags.extend([
        format!("--listen-client-urls=http://{endpoint},https://{endpoint},{socket}"),
        format!("--advertise-client-urls=https://{endpoint},{socket}"),
        "--host-whitelist=a.example".to_owned(),
    ]);
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    let node = Node::start_with(&folder.path().join("data"), &flags);
    let ca = authority.file("ca.crt");
    let url = format!("https://{endpoint}");
    let ways: [&[&str]; 3] = [
        &["--endpoints", &endpoint],
        &["--endpoints", &url, "--cacert", &ca],
        &["--endpoints", &socket],
    ];
    for way in ways {
        let mut command = Command::new(holdfast_testkit::etcdctl());
        assert_eq!(succeeds(command.args(way).args(["put", "a", "b"])), "OK\n");
    }
    // The list of host names is for requests without TLS only.
    assert_eq!(plain::get(&endpoint, "/version").status, 421);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let tls = connector_without(&authority);
    let asked = runtime.unwrap().block_on(async {
        let asked = ask(&tls, &endpoint, "/version", "").await;
        asked
            .map(|(status, _)| status)
            .map_err(|error| error.to_string())
    });
    assert_eq!(asked, Ok(200));
    assert!(node.terminate().success());
    assert!(!Path::new(&authority.file("socket")).exists());
}
