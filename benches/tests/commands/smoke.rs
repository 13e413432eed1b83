//! Short runs of the subcommands against Holdfast. They check counts and outcomes, never timing or memory.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Command, Output, Stdio};

use holdfast_testkit::{Node, free_port};
use serde_json::Value;

const BENCH: &str = env!("CARGO_BIN_EXE_holdfast-bench");

fn bench(line: &str) -> Command {
    let mut command = Command::new(BENCH);
    command.args(line.split(' '));
    command
}

fn json(output: &Output) -> Value {
    assert!(output.status.success(), "{}", stderr(output));
    serde_json::from_slice(&output.stdout).unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Runs a subcommand that starts its own servers, and returns the runs of its report.
fn local_runs(line: &str) -> Vec<Value> {
    let directory = tempfile::tempdir().unwrap();
    let mut command = bench(line);
    command.arg("--holdfast").arg(holdfast_testkit::holdfast());
    command.arg("--data-dir").arg(directory.path());
    let report = json(&command.arg("--json=-").output().unwrap());
    report["runs"].as_array().unwrap().clone()
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn load_runs_every_unary_workload_and_checks_the_responses() {
    let [url, peer] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
    let directory = tempfile::tempdir().unwrap();
    let mut node = Node::single(
        &holdfast_testkit::holdfast(),
        &directory.path().join("data"),
        [&url, &peer],
        &[] as &[&str],
    );
    let run = |line: &str| bench(line).args(["--endpoints", &url]).output().unwrap();
    node.wait_until(|| run("get --dry-run").status.success());

    let fill = json(&run("load --workload=fill --keys=123"));
    assert_eq!(fill["operations"], 123);

    // There are more clients than operations, so a slow server cannot make the generator skip any.
    let short = format!(
        "--seconds=0.5 --warm-up=0 --rate=20 --connections=2 --in-flight=8 --threads=2 --pid={}",
        node.pid()
    );
    let load = |workload: &str, keys: u32| {
        run(&format!("load --workload={workload} --keys={keys} {short}"))
    };
    for workload in [
        "put",
        "put-lone",
        "create",
        "update",
        "get",
        "get-serializable",
        "list-500",
        "list-10000",
    ] {
        let outcome = json(&load(workload, 100));
        assert_eq!(outcome["work"], workload);
        assert!(outcome["latency"]["p99_us"].is_f64(), "{outcome}");
        assert!(outcome["server_cpu_us"].is_f64(), "{outcome}");
    }

    // The keys of the runs above are still there.
    for (workload, message) in [
        ("list-500", "a page after 0 keys has 100 keys, not 99"),
        ("list-10000", "a list found 100 keys, not 99"),
    ] {
        let output = load(workload, 99);
        assert_eq!(output.status.code(), Some(1));
        assert!(stderr(&output).contains(message), "{}", stderr(&output));
    }

    let oversized = run("load --workload=fill --keys=1 --value-size=1800000");
    assert!(
        stderr(&oversized).contains("gRPC status 3"),
        "{}",
        stderr(&oversized)
    );
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn compare_runs_with_tls_and_authentication() {
    let runs =
        local_runs("compare --quick --tls --auth --servers=holdfast --workloads=watch-paced");
    assert_eq!(runs.len(), 1);
    assert_eq!(runs[0]["work"], "watch-paced");
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn isolation_reports_the_baseline_and_every_scenario() {
    let rows = local_runs("isolation --quick");
    assert_eq!((rows.len(), &rows[0]["row"]), (9, &"baseline".into()));
    for row in rows {
        assert!(
            row["values"].as_array().unwrap().iter().all(Value::is_f64),
            "{row}"
        );
    }
}

#[test]
fn errors_name_their_cause_and_usage_errors_exit_with_2() {
    for (line, status, message) in [
        (
            "load --workload=put --endpoints=127.0.0.1:1",
            1,
            "connecting to 127.0.0.1:1",
        ),
        ("compare --servers=etcd", 1, "`.ci/tools.sh etcd`"),
        ("load --workload=puts", 2, "invalid value 'puts'"),
        (
            "load --workload=put --watchers=3",
            2,
            "only apply to watch workloads",
        ),
        ("compare --workloads=create", 2, "`create` is not one of"),
        (
            "compare --servers=etcd --holdfast=x",
            2,
            "--holdfast does not apply",
        ),
        ("fanout --dry-run", 2, "require --endpoints"),
        (
            "scale --parts=count --minutes=1",
            2,
            "only apply to churn and steady",
        ),
    ] {
        let mut command = bench(line);
        let output = command
            .env_clear()
            .env("HOME", "/nonexistent")
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(status), "{line}");
        assert!(
            stderr(&output).contains(message),
            "{line}: {}",
            stderr(&output)
        );
    }
}

#[test]
fn a_guarded_child_ends_when_its_parent_is_killed() {
    // A shell is the parent. Its child blocks until standard input is closed.
    let script = format!(
        "exec 3<&0; {BENCH} guarded $$ /bin/sh -c 'echo up; read line; echo survived' <&3 & wait"
    );
    let mut parent = Command::new("/bin/sh")
        .args(["-c", &script])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let stdin = parent.stdin.take();
    let mut stdout = BufReader::new(parent.stdout.take().unwrap());
    let mut output = String::new();
    stdout.read_line(&mut output).unwrap();
    parent.kill().unwrap();
    parent.wait().unwrap();
    drop(stdin);
    stdout.read_to_string(&mut output).unwrap();
    assert_eq!(output, "up\n");
}

#[test]
#[ignore = "make test-long PARTS=benches"]
fn latency_delays_the_network_and_the_disk_of_both_servers() {
    let runs = local_runs(
        "latency --round-trip-ms=20 --sync-ms=10 --loads=writers:1 --rounds=1 --seconds=2",
    );
    assert_eq!(runs.len(), 2);
    for run in runs {
        // A lower bound, which a slow machine cannot violate.
        let latency = run["outcome"]["latency"]["p50_us"].as_f64().unwrap();
        assert!(latency >= 30_000.0, "{run}");
    }
}
