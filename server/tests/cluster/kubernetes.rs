//! What kube-apiserver does with its store, over mutual TLS: its storage package alone, and a whole control plane.
//!
//! The Go program that does it is in `tests/kube_apiserver`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use holdfast_client::Client;
use holdfast_testkit::certificates::Authority;
use holdfast_testkit::{Cluster, NAMES, Signal, eventually, eventually_async};
use rustix::process::{Pid, kill_process};
use tempfile::TempDir;

/// A program that runs. If the test fails, it shows what the program said.
struct Program {
    child: Child,
    log: PathBuf,
}

impl Program {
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
    fn check(test: &str, folder: &Path, variables: &[(&str, String)]) -> Self {
        let mut command = Command::new(holdfast_testkit::tool("kube-apiserver-check"));
        command
            .args(["-test.timeout=5m", "-test.run", &format!("^{test}$")])
            .envs(variables.iter().cloned());
        Self::start(&mut command, folder.join("check.log"))
    }

    /// Waits until it says something.
    fn wait_for(&mut self, text: &str) {
        eventually(text, || {
            assert!(self.child.try_wait().unwrap().is_none(), "it has ended");
            std::fs::read_to_string(&self.log).unwrap().contains(text)
        });
    }

    /// Closes its standard input, and waits until it has ended.
    fn ends_well(mut self) {
        let status = self.child.wait().unwrap();
        assert!(status.success(), "{status}");
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let said = std::fs::read(&self.log).unwrap_or_default();
            eprintln!("{}", String::from_utf8_lossy(&said));
        }
    }
}

/// A client of each member. The folder has the certificates.
async fn clients(pki: &Path, endpoints: &[String]) -> Vec<Client> {
    let read = |name: &str| std::fs::read(pki.join(name)).unwrap();
    let options = holdfast_client::Options {
        tls: holdfast_client::Tls {
            ca: read("ca.crt"),
            certificate: read("admin.crt"),
            key: read("admin.key"),
        },
        ..client::Options::default()
    };
    let mut clients = Vec::new();
    for endpoint in endpoints {
        clients.push(options.clone().connect(endpoint.clone()).await.unwrap());
    }
    clients
}

/// Waits until a member has seen a hundred more changes.
async fn goes_on(member: &Client) {
    let first = eventually_async("a status", async || member.status().await).await;
    eventually_async("100 more revisions", async || {
        member
            .status()
            .await
            .is_ok_and(|status| status.revision >= first.revision + 100)
    })
    .await;
}

fn succeeds(command: &mut Command) {
    let output = command.output().unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {complaint}");
}

/// Starts three members that talk only to those who show a certificate, and says where they take clients. The
/// certificates are in the cluster's folder.
fn start() -> (Cluster, [String; NAMES.len()]) {
    let mut cluster = Cluster::new(3).election_timeout(1000);
    let authority = Authority::new(cluster.folder.path(), "ca");
    authority.issue("admin", &[]);
    let endpoints = NAMES.map(|_| format!("https://127.0.0.1:{}", holdfast_testkit::free_port()));
    for (place, name) in NAMES.iter().enumerate() {
        authority.issue(name, &["127.0.0.1"]);
        cluster.peers[place] = cluster.peers[place].replace("http:", "https:");
        let file = |kind: &str| authority.file(&format!("{name}.{kind}"));
        let flags = &mut cluster.flags[place];
        for port in ["", "peer-"] {
            flags.extend([
                format!("--{port}cert-file={}", file("crt")),
                format!("--{port}key-file={}", file("key")),
                format!("--{port}trusted-ca-file={}", authority.file("ca.crt")),
                format!("--{port}client-cert-auth"),
            ]);
        }
    }
    cluster.clients = endpoints.to_vec();
    cluster.start_all();
    (cluster, endpoints)
}

/// What a test of the storage package needs to know.
fn variables(cluster: &Cluster, endpoints: &[String]) -> [(&'static str, String); 2] {
    let folder = cluster.folder.path().display();
    [
        ("ENDPOINTS", endpoints.join(",")),
        ("PKI", folder.to_string()),
    ]
}

#[test]
#[ignore = "make test-long PARTS=clients"]
fn kube_apiservers_storage_package_passes_its_own_tests() {
    let (cluster, endpoints) = start();
    let variables = variables(&cluster, &endpoints);
    Program::check("TestStorage", cluster.folder.path(), &variables).ends_well();
}

#[tokio::test]
#[ignore = "make test-long PARTS=clients"]
async fn kube_apiservers_storage_package_loses_nothing_while_members_are_killed() {
    let (mut cluster, endpoints) = start();
    let folder = cluster.folder.path().to_owned();
    let members = clients(&folder, &endpoints).await;
    let variables = variables(&cluster, &endpoints);
    let check = Program::check("TestChangesThroughStorage", &folder, &variables);
    goes_on(&members[0]).await;
    for place in 0..NAMES.len() {
        cluster.kill(place);
        goes_on(&members[(place + 1) % NAMES.len()]).await;
        cluster.restart(place);
        goes_on(&members[place]).await;
    }
    check.ends_well();
}

#[tokio::test]
#[ignore = "make test-long PARTS=control-plane"]
async fn a_control_plane_loses_nothing_while_members_are_killed() {
    let holdfast = env!("CARGO_BIN_EXE_holdfast-tested");
    let folder = TempDir::new().unwrap();
    let base_port = holdfast_testkit::free_base_port();
    let tools = holdfast_testkit::tools().join("bin");
    let path = std::env::var("PATH").unwrap();
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../jepsen/kubernetes/control-plane.sh");
    let mut control_plane = Program::start(
        Command::new(script)
            .env("PATH", format!("{}:{path}", tools.display()))
            .env("FOLDER", folder.path())
            .env("BASE_PORT", base_port.to_string())
            // The members leave the end of their block free.
            .env("API_PORT", (base_port + 29).to_string())
            .env("BINARY", holdfast),
        folder.path().join("control-plane.log"),
    );
    control_plane.wait_for("Ctrl-C ends everything");
    let config = folder.path().join("admin.kubeconfig");
    let kubectl = |line: &str| {
        let mut command = Command::new(tools.join("kubectl"));
        command.arg("--kubeconfig").arg(&config);
        succeeds(command.args(line.split(' ')));
    };
    kubectl("create deployment web --image=web --replicas=3");

    let endpoints = [0, 10, 20].map(|more| format!("https://127.0.0.1:{}", base_port + more));
    let members = clients(&folder.path().join("pki"), &endpoints).await;
    let variables = [("KUBECONFIG", config.display().to_string())];
    let check = Program::check("TestChangesThroughServer", folder.path(), &variables);
    goes_on(&members[0]).await;
    for (place, name) in ["n1", "n2", "n3"].into_iter().enumerate() {
        let pid = std::fs::read_to_string(folder.path().join(name).join("member/lock")).unwrap();
        let pid = Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
        kill_process(pid, Signal::KILL).unwrap();
        goes_on(&members[(place + 1) % members.len()]).await;
        let mut restart = Command::new(holdfast);
        restart.args(["dev", "restart", name, "--data-dir"]);
        succeeds(restart.arg(folder.path()));
        goes_on(&members[place]).await;
    }
    check.ends_well();

    // The controllers have gone on, too.
    kubectl("scale deployment/web --replicas=5");
    kubectl("wait deployment/web --for=jsonpath={.status.replicas}=5 --timeout=60s");
    kill_process(Pid::from_child(&control_plane.child), Signal::TERM).unwrap();
    control_plane.ends_well();
}
