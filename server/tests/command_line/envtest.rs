//! `holdfast envtest`, and the binaries in its directory. `make test-long PARTS=envtest` runs real suites on them.

use std::io::{BufRead as _, BufReader};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::{eventually, free_port, holdfast, http, tool};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

fn envtest(dir: &Path) -> Command {
    let mut command = Command::new(holdfast());
    let path = format!(
        "{}:/usr/bin:/bin",
        tool("kubectl").parent().unwrap().display()
    );
    command
        .arg("envtest")
        .env("XDG_CACHE_HOME", dir)
        .env("HOME", dir)
        .env("PATH", path);
    command
}

#[track_caller]
fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns a temporary directory, and the assets in it.
fn assets() -> (TempDir, std::path::PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let printed = stdout(envtest(dir.path()).output().unwrap());
    assert_eq!(stdout(envtest(dir.path()).output().unwrap()), printed);
    (dir, printed.trim_end().into())
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn kube_apiserver_runs_with_the_flags_and_files_of_envtest() {
    let (dir, assets) = assets();
    for program in ["etcd", "kube-apiserver"] {
        let help = stdout(
            Command::new(assets.join(program))
                .arg("--help")
                .output()
                .unwrap(),
        );
        assert!(!help.contains("--insecure-port"), "{help}");
    }
    let ca = CertificateAuthority::new(dir.path(), "ca");
    ca.issue("apiserver", &["127.0.0.1"]);
    ca.issue("admin", &[]);
    let _ = std::fs::remove_file(ca.file("ca.key"));
    let port = free_port();
    let server = Command::new(assets.join("kube-apiserver"))
        .args([
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--authorization-mode=AlwaysAllow",
        ])
        .args([
            "--etcd-servers=http://127.0.0.1:1",
            "--feature-gates=A=true",
            "--client-ca-file=ca.crt",
            "--cert-dir=.",
        ])
        .arg(format!("--secure-port={port}"))
        .current_dir(dir.path())
        .stderr(Stdio::piped())
        .spawn();
    let mut server = Process(server.unwrap());
    let mut log = BufReader::new(server.0.stderr.take().unwrap()).lines();
    let first = log.next().unwrap().unwrap();
    assert!(
        first.contains("ignoring") && first.contains("--feature-gates=A=true"),
        "{first}"
    );
    eventually("the default namespace", || {
        let kubectl = Command::new(assets.join("kubectl"))
            .args([
                "--certificate-authority=ca.crt",
                "--client-certificate=admin.crt",
                "--client-key=admin.key",
            ])
            .args([
                "get",
                "namespace",
                "default",
                &format!("--server=https://127.0.0.1:{port}"),
            ])
            .env("HOME", dir.path())
            .current_dir(dir.path())
            .output();
        kubectl.unwrap().status.success()
    });
    assert!(
        !dir.path().join("default.etcd").exists(),
        "all is in memory"
    );
    kill_process(Pid::from_child(&server.0), Signal::TERM).unwrap();
    assert!(server.0.wait().unwrap().success());
}

#[test]
fn both_binaries_exit_with_their_parent() {
    let (dir, assets) = assets();
    let [etcd, api] = [free_port(), free_port()];
    let script = format!(
        "$0/etcd --listen-client-urls=http://127.0.0.1:{etcd} --data-dir=data & \
         $0/kube-apiserver --bind-address=127.0.0.1 --secure-port={api} --cert-dir=certs & wait"
    );
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &script])
        .arg(&assets)
        .current_dir(dir.path());
    let parent = Process(shell.stderr(Stdio::null()).spawn().unwrap());
    let are_open = || [etcd, api].map(|port| TcpStream::connect(("127.0.0.1", port)).is_ok());
    eventually("both ports to open", || are_open() == [true; 2]);
    assert_eq!(
        http::get(&format!("127.0.0.1:{etcd}"), "/health").status,
        200
    );
    drop(parent);
    eventually("both ports to close", || are_open() == [false; 2]);
}

#[test]
fn a_real_deployment_never_gets_a_test_server() {
    let dir = tempfile::tempdir().unwrap();
    let run = |name: &str, argument: &str| {
        symlink(holdfast(), dir.path().join(name)).unwrap();
        Command::new(dir.path().join(name))
            .arg(argument)
            .output()
            .unwrap()
    };
    assert!(stdout(run("etcd", "--version")).starts_with("etcd Version"));
    let refused = run("kube-apiserver", "--etcd-servers=https://127.0.0.1:2379");
    assert!(
        String::from_utf8_lossy(&refused.stderr).contains("test server"),
        "{refused:?}"
    );
    let occupied = envtest(dir.path())
        .arg("--dir")
        .arg(dir.path())
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&occupied.stderr).contains("already has"),
        "{occupied:?}"
    );
}

#[test]
fn controllers_run_only_if_the_variable_is_set() {
    let dir = tempfile::tempdir().unwrap();
    let run = |controllers: &str, script: &str| {
        let mut command = envtest(dir.path());
        command.env("HOLDFAST_CONTROLLERS", controllers);
        stdout(command.args(["--", "sh", "-ec", script]).output().unwrap())
    };
    let script = "kubectl create namespace a; kubectl delete namespace a --wait=false; kubectl run p --image=i
        kubectl get namespace a -o jsonpath={.status.phase}; kubectl get serviceaccounts,events -o name";
    assert!(run("", script).ends_with("Terminating"));
    // Nothing restores the finalizer of a claim.
    let script = r#"echo '{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "a"}, "spec":
        {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1"}}}}' | kubectl create -f - >&2
        kubectl patch pvc a -p '{"metadata": {"finalizers": null}}' -o jsonpath={.metadata.finalizers}"#;
    assert_eq!(run("", script), "");
    let script = "kubectl create namespace a; kubectl delete namespace a --timeout=2m
        kubectl wait --for=create serviceaccount/default --timeout=2m";
    run("true", script);
}

#[test]
fn signals_reach_the_command_and_unused_faults_are_reported() {
    let dir = tempfile::tempdir().unwrap();
    for (signal, code) in [("TERM", 143), ("INT", 130), ("HUP", 129)] {
        let script = format!("kill -{signal} $PPID; exec sleep 600");
        let mut command = envtest(dir.path());
        let output = command
            .env("HOLDFAST_FAULTS", "all")
            .args(["--", "env", "--default-signal", "sh", "-c", &script])
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("no fault was injected"));
    }
    let missing = envtest(dir.path())
        .args(["--", "/nonexistent"])
        .output()
        .unwrap();
    assert_eq!(missing.status.code(), Some(127));
}

#[test]
fn a_failed_command_gets_its_exit_code_and_the_seed() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = envtest(dir.path());
    command.envs([
        ("HOLDFAST_FAULTS", "lost-response=1"),
        ("HOLDFAST_FAULT_SEED", "42"),
    ]);
    command.args([
        "--",
        "sh",
        "-c",
        "kubectl create configmap a 2>&1 || exit 3",
    ]);
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(3));
    for text in [&output.stdout, &output.stderr] {
        assert!(
            String::from_utf8_lossy(text).contains("HOLDFAST_FAULT_SEED=42"),
            "{output:?}"
        );
    }
}
