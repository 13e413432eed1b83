//! Runs the benchmarks against existing Holdfast and etcd servers, and checks their output, verification and cleanup.
//! The tests check counts and outcomes, never timing or memory.

use std::process::{Command, Output, Stdio};

use holdfast_testkit::{Node, free_port};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use serde_json::Value;
use tempfile::TempDir;

const BENCH: &str = env!("CARGO_BIN_EXE_holdfast-bench");
const PREFIX: &str = "/holdfast-bench/";
/// Schedules fewer operations than there are clients, so a slow server cannot make the generator skip any.
const SHORT_RUN: [&str; 3] = ["--seconds=0.5", "--rate=40", "--keys=100"];

/// A server that is killed at the end of its test.
struct Server {
    node: Node,
    url: String,
    dir: TempDir,
}

impl Server {
    fn start(program: &str) -> Server {
        Server::start_with(program, "http", &[], &[])
    }

    /// Starts a server with additional flags. `environment` holds the variables that clients need to connect.
    fn start_with(
        program: &str,
        scheme: &str,
        flags: &[String],
        environment: &[(&str, String)],
    ) -> Server {
        let [url, peer] =
            [scheme, "http"].map(|scheme| format!("{scheme}://127.0.0.1:{}", free_port()));
        let binary = match program {
            "holdfast" => holdfast_testkit::holdfast(),
            program => holdfast_testkit::tool(program),
        };
        let dir = tempfile::tempdir().unwrap();
        let mut node = Node::single(&binary, &dir.path().join("data"), [&url, &peer], flags);
        let mut probe = Command::new(BENCH);
        probe
            .args(["get", "--dry-run", "--probe-timeout=0", "--endpoints", &url])
            .envs(environment.iter().cloned());
        node.wait_until(|| probe.output().unwrap().status.success());
        Server { node, url, dir }
    }

    /// Builds a benchmark command. The latency probe is disabled, because other tests may be loading the machine.
    fn command(&self, name: &str, options: &[&str]) -> Command {
        let mut command = Command::new(BENCH);
        command
            .args([name, "--probe-timeout=0", "--endpoints", &self.url])
            .args(options);
        command
    }

    fn run(&self, name: &str, options: &[&str]) -> Output {
        self.command(name, options).output().unwrap()
    }

    /// Runs a subcommand that must succeed, and returns its JSON report.
    fn json(&self, name: &str, options: &[&str]) -> Value {
        let output = self
            .command(name, options)
            .arg("--json=-")
            .output()
            .unwrap();
        assert!(output.status.success(), "{name}: {}", text(&output.stderr));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    fn etcdctl(&self, arguments: &[&str]) -> String {
        etcdctl(&self.url, arguments)
    }

    fn keys(&self) -> String {
        keys(&self.url)
    }

    /// Waits until a run has written a key other than the one that claims the prefix.
    fn wait_for_load(&mut self) {
        self.node.wait_until(|| keys(&self.url).contains("/load/"));
    }
}

fn etcdctl(url: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(holdfast_testkit::tool("etcdctl"));
    let output = command
        .args(["--endpoints", url])
        .args(arguments)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{arguments:?}: {}",
        text(&output.stderr)
    );
    text(&output.stdout)
}

/// Returns all keys under the default prefix.
fn keys(url: &str) -> String {
    etcdctl(url, &["get", "--prefix", PREFIX, "--keys-only"])
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn fanout_reaches_every_watcher_in_each_pattern_and_cleans_up() {
    for program in ["holdfast", "etcd"] {
        let server = Server::start(program);
        let page = server.dir.path().join("page.html");
        let page_option = format!("--html={}", page.display());
        let options = [
            "--watchers=3,120",
            "--seconds=0.5",
            "--limit=20000",
            "--rate=50",
        ];
        let report = server.json("fanout", &[&options[..], &[&page_option]].concat());
        assert_eq!(report["fault"], Value::Null);
        let runs = report["runs"].as_array().unwrap();
        let seen: Vec<_> = runs
            .iter()
            .map(|run| {
                (
                    run["pattern"].as_str().unwrap(),
                    run["watchers"].as_u64().unwrap(),
                )
            })
            .collect();
        let patterns = ["prefix", "keys", "kubernetes"];
        let expected = patterns.map(|pattern| [(pattern, 3), (pattern, 120)]);
        assert_eq!(seen, expected.concat(), "{program}");
        for run in runs {
            assert!(run["per_second"].is_f64(), "{run}");
            assert!(run["latency"]["p99_us"].is_f64(), "{run}");
            // The server's process was identified from its port.
            assert!(run["cpu_us"].is_f64(), "{run}");
        }
        assert_eq!(
            std::fs::read_to_string(page)
                .unwrap()
                .matches("<svg")
                .count(),
            3
        );
        assert_eq!(server.keys(), "", "{program}");
    }
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn every_operation_prints_its_impact_and_runs() {
    for program in ["holdfast", "etcd"] {
        let server = Server::start(program);
        for name in ["put", "get", "list", "txn", "lease"] {
            let output = server.run(name, &SHORT_RUN);
            let printed = text(&output.stderr);
            assert!(output.status.success(), "{name} on {program}: {printed}");
            assert!(printed.contains("are under /holdfast-bench/"), "{printed}");
            assert!(
                text(&output.stdout).contains("operations/s"),
                "{name} on {program}"
            );
        }
        assert_eq!(server.keys(), "", "{program}");
    }
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn the_kubernetes_workload_reports_the_supported_cluster_size() {
    for program in ["holdfast", "etcd"] {
        let server = Server::start(program);
        let output = server.run("kubernetes", &["--nodes=200", "--seconds=1"]);
        assert!(
            output.status.success(),
            "{program}: {}",
            text(&output.stderr)
        );
        let printed = text(&output.stdout);
        assert!(
            printed.contains("At a p99 below 100 ms, this cluster serves"),
            "{printed}"
        );
        assert_eq!(server.keys(), "", "{program}");
    }
}

#[test]
fn a_dry_run_writes_nothing() {
    let server = Server::start("holdfast");
    let revision = || server.etcdctl(&["get", "x", "--write-out=json"]);
    let before = revision();
    let output = server.run("fanout", &["--dry-run"]);
    assert!(output.status.success());
    assert!(text(&output.stderr).contains("up to 1,000 watchers"));
    assert_eq!(text(&output.stdout), "");
    assert_eq!(revision(), before);
}

#[test]
fn ctrl_c_removes_the_keys() {
    for program in ["holdfast", "etcd"] {
        let mut server = Server::start(program);
        let mut command = server.command("put", &["--seconds=600"]);
        let mut child = command.stderr(Stdio::null()).spawn().unwrap();
        server.wait_for_load();
        let signalled = Command::new("kill")
            .arg("-INT")
            .arg(child.id().to_string())
            .status();
        assert!(signalled.unwrap().success());
        assert_eq!(child.wait().unwrap().code(), Some(130), "{program}");
        assert_eq!(server.keys(), "", "{program}");
    }
}

#[test]
fn a_closed_pipe_stops_the_run_and_the_keys_are_removed() {
    let mut server = Server::start("holdfast");
    // Each of the three patterns prints a line of progress.
    let mut command = server.command("fanout", &["--watchers=3", "--seconds=2"]);
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    server.wait_for_load();
    drop(child.stderr.take());
    assert_eq!(child.wait().unwrap().code(), Some(130));
    assert_eq!(server.keys(), "");

    let mut command = server.command("put", &SHORT_RUN);
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    assert!(command.stdout(writer).output().unwrap().status.success());
    assert_eq!(server.keys(), "");
}

#[test]
fn errors_and_reports_name_the_flag_to_change() {
    let server = Server::start("holdfast");
    let stderr = |name, options: &[&str]| text(&server.run(name, options).stderr);
    assert!(stderr("txn", &["--keys=1"]).contains("--keys must be at least 64"));
    assert!(stderr("put", &["--rate=0.5", "--seconds=1"]).contains("--rate and --seconds"));

    let options = [
        "--patterns=prefix",
        "--watchers=10",
        "--limit=200",
        "--seconds=0.5",
    ];
    let report = server.json("fanout", &options);
    assert_eq!(report["runs"][0]["latency_rate"], 20.0);
    assert!(report["report"].to_string().contains("--limit lowered"));

    server.etcdctl(&["user", "add", "root:secret"]);
    server.etcdctl(&["user", "grant-role", "root", "root"]);
    server.etcdctl(&["auth", "enable"]);
    let error = stderr("put", &SHORT_RUN);
    assert!(error.contains("the cluster requires --user"), "{error}");
}

#[test]
fn a_non_empty_prefix_is_rejected_and_left_untouched() {
    for program in ["holdfast", "etcd"] {
        let server = Server::start(program);
        server.etcdctl(&["put", "/holdfast-bench/mine", "x"]);
        let output = server.run("put", &["--seconds=0.1"]);
        assert_eq!(output.status.code(), Some(1));
        let printed = text(&output.stderr);
        assert!(
            printed.contains("the prefix /holdfast-bench/ is not empty (keys: 1)")
                && printed.contains("They were not written by holdfast-bench"),
            "{printed}"
        );
        assert_eq!(server.keys().trim(), "/holdfast-bench/mine");
        let output = server.run("put", &[&SHORT_RUN[..], &["--prefix=/elsewhere/"]].concat());
        assert!(output.status.success(), "{}", text(&output.stderr));
    }
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn a_run_is_compared_with_its_baseline() {
    let server = Server::start("holdfast");
    let file = server.dir.path().join("old.json");
    let file = file.to_str().unwrap();
    let output = server.run("put", &[&SHORT_RUN[..], &["--json", file]].concat());
    assert!(output.status.success(), "{}", text(&output.stderr));
    let output = server.run("put", &[&SHORT_RUN[..], &["--compare", file]].concat());
    let printed = text(&output.stdout);
    let line = |begin: &str| {
        printed
            .lines()
            .find(|line| line.starts_with(begin))
            .unwrap()
    };
    for word in ["now", "before", "ratio"] {
        assert!(line("put").contains(word), "{printed}");
    }
    assert!(line("operations/s").ends_with('x'), "{printed}");
    assert!(
        line("`before` is").contains(&server.url) && !printed.contains("WARNING"),
        "{printed}"
    );

    let output = server.run("put", &["--seconds=0.5", "--rate=30", "--compare", file]);
    let printed = text(&output.stdout);
    assert!(
        printed.contains("WARNING: the options were different"),
        "{printed}"
    );
    let output = server.run("get", &["--compare", file]);
    assert_eq!(output.status.code(), Some(2));
    let printed = text(&output.stderr);
    assert!(
        printed.contains("a result of `put`, not of `get`"),
        "{printed}"
    );
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn a_member_that_dies_during_a_run_is_reported_in_stderr_and_json() {
    let mut server = Server::start("holdfast");
    let file = server.dir.path().join("result.json");
    let mut command = server.command("put", &["--seconds=600", "--json"]);
    let child = command.arg(&file).stderr(Stdio::piped()).spawn().unwrap();
    server.wait_for_load();
    server.node.signal(holdfast_testkit::Signal::KILL);
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let (printed, name) = (
        text(&output.stderr),
        format!("no response from {}", server.url),
    );
    assert!(
        printed.contains(&name) && printed.contains("failed to delete the keys"),
        "{printed}"
    );
    let result: Value = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
    assert!(
        result["fault"].as_str().unwrap().contains(&name),
        "{result}"
    );
}

#[test]
fn etcdctl_environment_variables_configure_tls() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "ca");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, &*ca).unwrap();
    std::fs::write(path("ca.pem"), ca.pem()).unwrap();
    std::fs::write(path("c.pem"), certificate.pem()).unwrap();
    std::fs::write(path("k.pem"), key.serialize_pem()).unwrap();

    let environment = [
        ("ETCDCTL_CACERT", path("ca.pem")),
        ("ETCDCTL_CERT", path("c.pem")),
        ("ETCDCTL_KEY", path("k.pem")),
    ];
    let flags = [
        format!("--trusted-ca-file={}", path("ca.pem")),
        format!("--cert-file={}", path("c.pem")),
        format!("--key-file={}", path("k.pem")),
        "--client-cert-auth".to_owned(),
    ];
    let server = Server::start_with("etcd", "https", &flags, &environment);
    let output = server
        .command("put", &SHORT_RUN)
        .envs(environment)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output.stderr));
    // Without these variables, the server's CA is not trusted.
    let output = server.run("put", &SHORT_RUN);
    assert!(
        text(&output.stderr).contains("pass the cluster's CA with --cacert"),
        "{}",
        text(&output.stderr)
    );
}
