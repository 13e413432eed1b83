//! Runs kube-apiserver's workload over mutual TLS: its storage package alone, and a whole control plane.
//!
//! The Go test program is in `tests/clients/kube_apiserver`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::raw::Client;
use holdfast_testkit::{Cluster, NAMES, Signal, eventually, eventually_async};
use rustix::process::{Pid, kill_process};
use tempfile::TempDir;

const HOLDFAST: &str = env!("CARGO_BIN_EXE_holdfast-tested");

/// A running child process. Its output is printed if the test fails.
struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    fn start(command: &mut Command, log: PathBuf) -> Self {
        let file = File::create(&log).unwrap();
        let child = command
            .stdin(Stdio::piped())
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .spawn()
            .unwrap();
        Self { child, log }
    }

    /// Starts a test of `kube-apiserver-check`.
    fn check(test: &str, dir: &Path, variables: &[(&str, String)]) -> Self {
        let mut command = Command::new(holdfast_testkit::tool("kube-apiserver-check"));
        command
            .args(["-test.timeout=5m", "-test.run", &format!("^{test}$")])
            .envs(variables.iter().cloned());
        Self::start(&mut command, dir.join("check.log"))
    }

    /// Waits until its output contains `text`.
    fn wait_for(&mut self, text: &str) {
        eventually(text, || {
            assert!(
                self.child.try_wait().unwrap().is_none(),
                "the process has exited"
            );
            std::fs::read_to_string(&self.log).unwrap().contains(text)
        });
    }

    /// Closes its stdin and asserts that it exits successfully.
    fn assert_exits_successfully(mut self) {
        let status = self.child.wait().unwrap();
        assert!(status.success(), "{status}");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = std::fs::read(&self.log).unwrap_or_default();
            eprintln!("{}", String::from_utf8_lossy(&log));
        }
    }
}

/// Returns a client for each member, using the certificates in `pki`.
async fn clients(pki: &Path, endpoints: &[String]) -> Vec<Client> {
    let read = |name: &str| std::fs::read(pki.join(name)).unwrap();
    let options = holdfast_testkit::raw::Options {
        tls: Some([read("ca.crt"), read("admin.crt"), read("admin.key")]),
        ..holdfast_testkit::raw::Options::default()
    };
    let mut clients = Vec::new();
    for endpoint in endpoints {
        clients.push(options.clone().connect(endpoint.clone()).await.unwrap());
    }
    clients
}

/// Waits until the member's revision has advanced by 100.
async fn wait_for_progress(member: &Client) {
    let first = eventually_async("a status", async || member.status().await).await;
    eventually_async("100 more revisions", async || {
        member
            .status()
            .await
            .is_ok_and(|status| status.revision >= first.revision + 100)
    })
    .await;
}

fn run(command: &mut Command) {
    let output = command.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {stderr}");
}

/// Starts three members that require client certificates, and returns their client URLs. The certificates are in the
/// cluster's directory.
fn start() -> (Cluster, [String; NAMES.len()]) {
    let mut cluster = Cluster::new(3).election_timeout(1000);
    let ca = CertificateAuthority::new(cluster.dir.path(), "ca");
    ca.issue("admin", &[]);
    let endpoints = NAMES.map(|_| format!("https://127.0.0.1:{}", holdfast_testkit::free_port()));
    for (index, name) in NAMES.iter().enumerate() {
        ca.issue(name, &["127.0.0.1"]);
        cluster.peers[index] = cluster.peers[index].replace("http:", "https:");
        let file = |kind: &str| ca.file(&format!("{name}.{kind}"));
        let flags = &mut cluster.flags[index];
        for port in ["", "peer-"] {
            flags.extend([
                format!("--{port}cert-file={}", file("crt")),
                format!("--{port}key-file={}", file("key")),
                format!("--{port}trusted-ca-file={}", ca.file("ca.crt")),
                format!("--{port}client-cert-auth"),
            ]);
        }
    }
    cluster.clients = endpoints.to_vec();
    cluster.start_all();
    (cluster, endpoints)
}

/// Returns the environment variables for a test of the storage package.
fn variables(cluster: &Cluster, endpoints: &[String]) -> [(&'static str, String); 2] {
    let dir = cluster.dir.path().display();
    [("ENDPOINTS", endpoints.join(",")), ("PKI", dir.to_string())]
}

#[test]
#[ignore = "make test-long PARTS=clients"]
fn kube_apiservers_storage_package_passes_its_own_tests() {
    let (cluster, endpoints) = start();
    let variables = variables(&cluster, &endpoints);
    Process::check("TestStorage", cluster.dir.path(), &variables).assert_exits_successfully();
}

#[tokio::test]
#[ignore = "make test-long PARTS=clients"]
async fn kube_apiservers_storage_package_loses_nothing_while_members_are_killed() {
    let (mut cluster, endpoints) = start();
    let dir = cluster.dir.path().to_owned();
    let members = clients(&dir, &endpoints).await;
    let variables = variables(&cluster, &endpoints);
    let check = Process::check("TestChangesThroughStorage", &dir, &variables);
    wait_for_progress(&members[0]).await;
    for index in 0..NAMES.len() {
        cluster.kill(index);
        wait_for_progress(&members[(index + 1) % NAMES.len()]).await;
        cluster.restart(index);
        wait_for_progress(&members[index]).await;
    }
    check.assert_exits_successfully();
}

/// The cluster of `make cluster KUBELET=kwok`.
struct FakeNodes {
    process: Process,
    dir: TempDir,
    base_port: u16,
    kubeconfig: PathBuf,
}

impl FakeNodes {
    fn start(server: &str, kubeconfig: &str) -> Self {
        let dir = TempDir::new().unwrap();
        let base_port = holdfast_testkit::free_base_port();
        let tools = holdfast_testkit::tools().join("bin");
        let path = std::env::var("PATH").unwrap();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/cluster/fake-nodes.sh");
        let mut process = Process::start(
            Command::new(script)
                .env("PATH", format!("{}:{path}", tools.display()))
                .env("SERVER", server)
                .env("CLUSTER_DIR", dir.path())
                .env("BASE_PORT", base_port.to_string())
                // The members do not use the end of their port range.
                .env("API_PORT", (base_port + 29).to_string())
                .env("BINARY", HOLDFAST),
            dir.path().join("cluster.log"),
        );
        process.wait_for("Ctrl-C ends everything");
        Self {
            process,
            kubeconfig: dir.path().join(kubeconfig),
            dir,
            base_port,
        }
    }

    fn kubectl(&self, line: &str) {
        let mut command = Command::new(holdfast_testkit::tool("kubectl"));
        command.arg("--kubeconfig").arg(&self.kubeconfig);
        run(command.args(line.split(' ')));
    }

    fn kill(&self, member: &str) {
        let lock = self.dir.path().join(member).join("member/lock");
        let pid = std::fs::read_to_string(lock).unwrap();
        let pid = Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
        kill_process(pid, Signal::KILL).unwrap();
    }

    fn stop(self) {
        kill_process(Pid::from_child(&self.process.child), Signal::TERM).unwrap();
        self.process.assert_exits_successfully();
    }
}

#[test]
#[ignore = "make test-long PARTS=control-plane"]
fn a_control_plane_starts_pods_on_fake_nodes_without_one_member() {
    let cluster = FakeNodes::start("holdfast", "n1/admin.kubeconfig");
    cluster.kill("n2");
    cluster.kubectl("get namespaces");
    cluster.kubectl("create deployment web --image=web --replicas=3");
    cluster.kubectl("rollout status deployment/web --timeout=120s");
    cluster.stop();
}

#[tokio::test]
#[ignore = "make test-long PARTS=control-plane"]
async fn a_control_plane_loses_nothing_while_members_are_killed() {
    let cluster = FakeNodes::start("kube-apiserver", "admin.kubeconfig");
    let (dir, base_port) = (cluster.dir.path(), cluster.base_port);
    cluster.kubectl("create deployment web --image=web --replicas=3");

    let endpoints = [0, 10, 20].map(|offset| format!("https://127.0.0.1:{}", base_port + offset));
    let members = clients(&dir.join("pki"), &endpoints).await;
    let variables = [("KUBECONFIG", cluster.kubeconfig.display().to_string())];
    let check = Process::check("TestChangesThroughServer", dir, &variables);
    wait_for_progress(&members[0]).await;
    for (index, name) in ["n1", "n2", "n3"].into_iter().enumerate() {
        cluster.kill(name);
        wait_for_progress(&members[(index + 1) % members.len()]).await;
        let mut restart = Command::new(HOLDFAST);
        restart.args(["dev", "restart", name, "--data-dir"]);
        run(restart.arg(dir));
        wait_for_progress(&members[index]).await;
    }
    check.assert_exits_successfully();

    // The controllers still work too.
    cluster.kubectl("scale deployment/web --replicas=5");
    cluster.kubectl("rollout status deployment/web --timeout=120s");
    cluster.stop();
}
