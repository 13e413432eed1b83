//! Runs the commands in `docs/operations/migrate-from-etcd.md` verbatim: from etcd to Holdfast and back, on three simulated machines.
//!
//! Each machine is a directory with its own root shell and ports. The kubeadm-specific parts are faked: kubelet by a
//! thread that runs the static pod manifests, and kube-apiserver by a script that writes continuously.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use holdfast_testkit::certificates::CertificateAuthority;
use holdfast_testkit::upstream_etcd::check_version;
use holdfast_testkit::{Node, free_port, tool, tools};

use super::drop_in::{KUBEADM, arguments};
use super::flags::holdfast;

const GUIDE: &str = include_str!("../../../docs/operations/migrate-from-etcd.md");

/// Names and addresses of the machines. The guide uses the same addresses.
const MACHINES: [(&str, &str); 3] = [
    ("first", "10.0.0.1"),
    ("second", "10.0.0.2"),
    ("third", "10.0.0.3"),
];

const API_SERVER: &str = "
spec:
  containers:
  - command:
    - kube-apiserver
    - --etcd-servers=https://127.0.0.1:2379
    image: registry.k8s.io/kube-apiserver:v1.37.2
";

/// Fakes for programs that only a kubeadm machine has, or that must see only one machine.
const FAKE_PROGRAMS: [(&str, &str); 4] = [
    (
        "kube-apiserver",
        r#"#!/bin/bash
# Writes continuously and records the returned revisions.
cd "$MACHINE/etc/kubernetes/pki/etcd"
export ETCDCTL_CACERT=ca.crt ETCDCTL_CERT=healthcheck-client.crt ETCDCTL_KEY=healthcheck-client.key
while sleep 1; do
  etcdctl --endpoints "${1#--etcd-servers=}" put "/registry/masterleases/${MACHINE##*/}" x -w fields |
    sed -n 's/"Revision" : //p' >>"$MACHINE/revisions"
done
"#,
    ),
    (
        "pgrep",
        "#!/bin/sh\n# pgrep -x NAME: the fake kubelet creates a file for each process.\n[ -e \"$MACHINE/running/$2\" ]\n",
    ),
    (
        "scp",
        "#!/bin/bash\n# scp FILE root@MACHINE:FILE\nto=${2#root@}\ncp \"$1\" \"${1/${MACHINE##*/}/${to%%:*}}\"\n",
    ),
    // Speeds up the guide's polling loops, which sleep for a second.
    ("sleep", "#!/bin/sh\nexec /bin/sleep 0.1\n"),
];

/// Writes pods, a leased key, and history that is compacted at revision 10.
const POPULATE: &str = "
LEASE=$(etcdctl lease grant 3600 | cut -d' ' -f2)
for text in first second; do
  for pod in {1..9}; do etcdctl put /registry/pods/default/$pod $text; done
done
etcdctl put --lease=$LEASE /registry/events/default/one event
etcdctl del /registry/pods/default/9
etcdctl compact 10
";

/// Prints the state that a migration must preserve: current and historical keys with their revisions, versions and
/// leases, and the hash of the whole history.
const DUMP_STATE: &str = r#"
for revision in 0 15; do
  etcdctl get / --prefix --rev $revision -w fields | grep -v -e ClusterID -e MemberID -e RaftTerm
done
etcdctl endpoint hashkv -w fields | grep -v -e ClusterID -e MemberID -e RaftTerm
etcdctl lease timetolive $LEASE --keys | sed 's/remaining([0-9]*s)//'
"#;

const WAIT_UNTIL_READY: &str = "until curl -sf http://127.0.0.1:2381/readyz; do sleep 1; done";

const WAIT_FOR_API_SERVER_WRITE: &str = "
written() { wc -l <$MACHINE/revisions; }
before=$(written)
while [ $(written) = $before ]; do sleep 1; done
";

/// Returns the manifest that kubeadm writes on a machine that joined as the last of `members`. `state` may add a flag.
fn manifest(index: usize, members: usize, state: &str) -> String {
    let (name, address) = MACHINES[index];
    let members = MACHINES[..members].iter();
    let members: Vec<_> = members
        .map(|(name, address)| format!("{name}=https://{address}:2380"))
        .collect();
    KUBEADM
        .replace("first=https://10.0.0.1:2380", "MEMBERS")
        .replace("10.0.0.1", address)
        .replace("--name=first", &format!("--name={name}"))
        .replace("MEMBERS", &(members.join(",") + state))
}

/// Sets up a command's environment to use the machine's fake programs.
fn set_environment(command: &mut Command, machine: &Path) {
    let path = format!(
        "{}:{}:{}",
        machine.with_file_name("bin").display(),
        tools().join("bin").display(),
        std::env::var("PATH").unwrap()
    );
    command.env("PATH", path).env("MACHINE", machine);
}

/// A fake kubelet: runs the command of each manifest, and stops it when the manifest changes or disappears.
struct Kubelet {
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// The manifest and process of a running pod.
type Pod = Option<(String, Node)>;

impl Kubelet {
    fn start(machine: PathBuf) -> Self {
        let is_stopped = Arc::new(AtomicBool::new(false));
        let should_stop = is_stopped.clone();
        let thread = thread::spawn(move || {
            let mut pods: [(&str, Pod); 2] = [("etcd", None), ("kube-apiserver", None)];
            while !should_stop.load(Ordering::Relaxed) {
                for (name, pod) in &mut pods {
                    Self::sync_pod(&machine, name, pod);
                }
                thread::sleep(Duration::from_millis(50));
            }
            // This is shown if the test fails.
            for (name, pod) in &mut pods {
                let Some((_, process)) = pod else { continue };
                let log = process.logs_containing("");
                for line in &log[log.len().saturating_sub(20)..] {
                    eprintln!("{} {name}: {line}", machine.display());
                }
            }
        });
        Self {
            is_stopped,
            thread: Some(thread),
        }
    }

    fn sync_pod(machine: &Path, name: &str, pod: &mut Pod) {
        let path = machine.join(format!("etc/kubernetes/manifests/{name}.yaml"));
        let manifest = fs::read_to_string(path).unwrap_or_default();
        if pod.as_ref().map_or("", |(running, _)| running.as_str()) == manifest {
            return;
        }
        let marker = machine.join("running").join(name);
        if let Some((_, process)) = pod.take() {
            process.terminate();
            fs::remove_file(&marker).unwrap();
        }
        if manifest.is_empty() {
            return;
        }
        let (_, image) = manifest.split_once("image: ").unwrap();
        let mut command = match image.lines().next().unwrap() {
            "registry.k8s.io/etcd:3.7.0-0" => Command::new(tool("etcd")),
            "localhost/etcd:3.7.1-holdfast" => holdfast(&[]),
            _ => Command::new(machine.with_file_name("bin").join(name)),
        };
        set_environment(&mut command, machine);
        // Otherwise membership changes are rejected until the members have been connected for five seconds.
        command.env("ETCD_STRICT_RECONFIG_CHECK", "false");
        command.args(arguments(&manifest));
        fs::write(&marker, "").unwrap();
        let process = Node::spawn(&mut command, String::new(), machine);
        *pod = Some((manifest, process));
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        // If the thread panicked, it has already printed the reason.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// A control plane machine. Its shell stays open throughout, as the guide requires.
struct Machine {
    dir: PathBuf,
    /// Maps the guide's paths and addresses to their local equivalents.
    substitutions: Vec<(String, String)>,
    shell: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    _kubelet: Kubelet,
}

/// Maps an address in the guide to a free local port. `§` stands in for the colon so that no port is replaced twice.
fn with_port(address: String) -> (String, String) {
    (address, format!("127.0.0.1§{}", free_port()))
}

impl Machine {
    fn new(root: &Path, address: &str, shared: &[(String, String)]) -> Self {
        let dir = root.join(address);
        for name in ["running", "var/lib", "etc/kubernetes/manifests"] {
            fs::create_dir_all(dir.join(name)).unwrap();
        }
        fs::create_dir(dir.join("etc/kubernetes/pki")).unwrap();
        symlink(root.join("pki"), dir.join("etc/kubernetes/pki/etcd")).unwrap();
        fs::write(dir.join("revisions"), "").unwrap();
        let dirs = ["/etc/kubernetes", "/var/lib"];
        let dirs = dirs.map(|name| (name.to_owned(), format!("{}{name}", dir.display())));
        let local_ports =
            [2379, 2381, 12379, 12380].map(|port| with_port(format!("127.0.0.1:{port}")));

        // The timeout ends the shell if one of the guide's loops never terminates.
        let mut command = Command::new("timeout");
        set_environment(&mut command, &dir);
        command.args(["600", "bash"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = command.spawn().unwrap();
        let mut machine = Self {
            substitutions: [shared, &dirs, &local_ports].concat(),
            input: shell.stdin.take().unwrap(),
            output: BufReader::new(shell.stdout.take().unwrap()),
            shell,
            _kubelet: Kubelet::start(dir.clone()),
            dir,
        };
        machine.run("set -eo pipefail");
        machine
    }

    /// Rewrites text from the guide to use this machine's paths and addresses.
    fn localize(&self, text: &str) -> String {
        let substitutions = self.substitutions.iter();
        let text = substitutions.fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
        text.replace('§', ":")
    }

    /// Writes a static pod manifest.
    fn write_manifest(&self, name: &str, manifest: &str) {
        let path = format!("etc/kubernetes/manifests/{name}.yaml");
        fs::write(self.dir.join(path), self.localize(manifest)).unwrap();
    }

    /// Runs commands in the shell, asserts that they succeed, and returns their output.
    fn run(&mut self, commands: &str) -> String {
        let commands = self.localize(commands);
        let script = format!("{{\n{commands}\n}} </dev/null 2>&1\necho \"status $?\"\n");
        self.input.write_all(script.as_bytes()).unwrap();
        let mut output = String::new();
        loop {
            let start = output.len();
            let read = self.output.read_line(&mut output).unwrap();
            assert!(read > 0, "the shell exited:\n{commands}\n{output}");
            if let Some(status) = output[start..].strip_prefix("status ") {
                assert_eq!(status, "0\n", "{commands}\n{output}");
                output.truncate(start);
                return output;
            }
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // `timeout` forwards the signal to everything started in the shell. It may have exited already.
        let _ = Command::new("kill")
            .arg(self.shell.id().to_string())
            .status();
        let _ = self.shell.wait();
    }
}

/// Returns the code blocks in a section of the guide.
fn blocks<const N: usize>(section: &str) -> [&'static str; N] {
    let (_, text) = GUIDE.split_once(&format!("\n## {section}\n")).unwrap();
    let text = text.split("\n## ").next().unwrap();
    let blocks = text.split("```bash\n").skip(1);
    let blocks: Vec<_> = blocks
        .map(|block| block.split("```").next().unwrap())
        .collect();
    let found = blocks.len();
    blocks
        .try_into()
        .unwrap_or_else(|_| panic!("{section} has {found} blocks now"))
}

/// Runs a block on the machines named in its first line.
fn run_block(machines: &mut [Machine], block: &str) {
    let machines = match block.lines().next() {
        Some("# On each machine") => machines,
        Some("# On the first machine") => &mut machines[..1],
        Some("# On the other machines, one after the other") => &mut machines[1..],
        other => panic!("{other:?} does not say where to run this block"),
    };
    for machine in machines {
        machine.run(block);
    }
}

/// Runs the steps before the one that starts the API servers, and asserts that the data is unchanged.
fn move_data(machines: &mut [Machine], [stop, save, switch, compare]: [&str; 4]) {
    run_block(machines, stop);
    let before = machines[0].run(DUMP_STATE);
    for block in [save, switch, compare] {
        run_block(machines, block);
    }
    assert_eq!(machines[0].run(DUMP_STATE), before);
}

/// Runs the step that starts the API servers, and waits until each of them writes.
fn resume(machines: &mut [Machine], start: &str) {
    run_block(machines, start);
    for machine in machines {
        machine.run(WAIT_FOR_API_SERVER_WRITE);
    }
}

#[test]
fn migration_guide_commands_work_and_preserve_the_data() {
    check_version();
    let temporary = tempfile::tempdir().unwrap();
    let root = temporary.path();
    for name in ["pki", "bin"] {
        fs::create_dir(root.join(name)).unwrap();
    }
    let ca = CertificateAuthority::new(&root.join("pki"), "ca");
    for name in ["server", "peer", "healthcheck-client"] {
        ca.issue(name, &["127.0.0.1"]);
    }
    for (name, text) in FAKE_PROGRAMS {
        let path = root.join("bin").join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    symlink(
        env!("CARGO_BIN_EXE_holdfast-tested"),
        root.join("bin/holdfast"),
    )
    .unwrap();
    let addresses = MACHINES.map(|(_, address)| address);
    let public = addresses
        .iter()
        .flat_map(|address| [2379, 2380].map(|port| with_port(format!("{address}:{port}"))));
    let public: Vec<_> = public.collect();
    let mut machines = addresses.map(|address| Machine::new(root, address, &public));

    // Bootstrap all etcd members together, then give them the manifests that kubeadm would have written.
    for (index, machine) in machines.iter().enumerate() {
        machine.write_manifest("etcd", &manifest(index, 3, ""));
    }
    for (index, machine) in machines.iter_mut().enumerate() {
        machine.run(WAIT_UNTIL_READY);
        machine
            .run("rm /etc/kubernetes/manifests/etcd.yaml; while pgrep -x etcd; do sleep 1; done");
        let joined = "\n    - --initial-cluster-state=existing";
        let state = if index == 0 { "" } else { joined };
        machine.write_manifest("etcd", &manifest(index, index + 1, state));
        machine.write_manifest("kube-apiserver", API_SERVER);
    }

    let [prepare] = blocks("Prepare");
    let [rehearse] = blocks("Rehearse");
    let [stop, save, to_holdfast, compare, start, undo] = blocks("Migrate");
    let [leave, join] = blocks("Migrate one machine at a time");
    let [to_etcd, clean_up] = blocks("Migrate back to etcd");
    assert_eq!(
        GUIDE.matches("```bash").count(),
        12,
        "every block must be run below"
    );
    let to_holdfast_steps = [stop, save, to_holdfast, compare];
    let to_etcd_steps = [stop, save, to_etcd, compare];

    resume(&mut machines, prepare);
    machines[0].run(POPULATE);
    run_block(&mut machines, rehearse);

    move_data(&mut machines, to_holdfast_steps);
    resume(&mut machines, undo);
    run_block(&mut machines, clean_up);
    move_data(&mut machines, to_holdfast_steps);
    resume(&mut machines, start);

    move_data(&mut machines, to_etcd_steps);
    resume(&mut machines, start);
    run_block(&mut machines, clean_up);

    run_block(&mut machines, leave);
    // The guide describes how to undo this. A newly elected etcd leader drops membership changes, so wait for a write
    // first.
    machines[0].run(WAIT_FOR_API_SERVER_WRITE);
    for machine in &mut machines[1..] {
        machine.run("rm -r $ETCD/member");
    }
    resume(&mut machines, &join.replace("holdfast", "etcd"));
    run_block(&mut machines, leave);
    move_data(&mut machines[..1], to_holdfast_steps);
    resume(&mut machines[..1], start);
    resume(&mut machines, join);
    let members = machines[0].run("etcdctl member list");
    assert_eq!(members.matches(", started, ").count(), 3, "{members}");

    for machine in &machines {
        let revisions = fs::read_to_string(machine.dir.join("revisions")).unwrap();
        let revisions: Vec<u64> = revisions
            .lines()
            .map(|line| line.parse().unwrap())
            .collect();
        assert!(
            revisions.is_sorted_by(|before, after| before < after),
            "an API server saw revisions go back: {revisions:?}"
        );
    }
}
