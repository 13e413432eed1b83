//! The commands of `docs/migrate.md`, typed as they are written there: from etcd to Holdfast and back, on three machines.
//!
//! A machine is a folder with a root shell, and with ports of its own. What only a kubeadm machine has is stood in for:
//! kubelet by a thread that runs the manifests, kube-apiserver by a script that writes without end.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use holdfast_testkit::certificates::Authority;
use holdfast_testkit::real::check_version;
use holdfast_testkit::{Node, free_port, tool, tools};

use super::flags::holdfast;
use super::units::{KUBEADM, arguments};

const PAGE: &str = include_str!("../../../docs/migrate.md");

/// Names and addresses of the machines. The page has the same addresses.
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

/// Programs that only a kubeadm machine has, or that must see one machine only.
const PROGRAMS: [(&str, &str); 4] = [
    (
        "kube-apiserver",
        r#"#!/bin/bash
# Writes without end, and notes the revisions that it is told.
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
        "#!/bin/sh\n# pgrep -x NAME: kubelet makes a file for each process.\n[ -e \"$MACHINE/running/$2\" ]\n",
    ),
    (
        "scp",
        "#!/bin/bash\n# scp FILE root@MACHINE:FILE\nto=${2#root@}\ncp \"$1\" \"${1/${MACHINE##*/}/${to%%:*}}\"\n",
    ),
    // The page looks once a second whether something is done.
    ("sleep", "#!/bin/sh\nexec /bin/sleep 0.1\n"),
];

/// Pods with a lease, and history that is compacted up to revision 10.
const FILL: &str = "
LEASE=$(etcdctl lease grant 3600 | cut -d' ' -f2)
for text in first second; do
  for pod in {1..9}; do etcdctl put /registry/pods/default/$pod $text; done
done
etcdctl put --lease=$LEASE /registry/events/default/one event
etcdctl del /registry/pods/default/9
etcdctl compact 10
";

/// Prints what must stay the same: keys with their revisions, versions and leases, now and then, and the hash of all history.
const EVERYTHING: &str = r#"
for revision in 0 15; do
  etcdctl get / --prefix --rev $revision -w fields | grep -v -e ClusterID -e MemberID -e RaftTerm
done
etcdctl endpoint hashkv -w fields | grep -v -e ClusterID -e MemberID -e RaftTerm
etcdctl lease timetolive $LEASE --keys | sed 's/remaining([0-9]*s)//'
"#;

const IS_READY: &str = "until curl -sf http://127.0.0.1:2381/readyz; do sleep 1; done";

const API_SERVER_WRITES: &str = "
written() { wc -l <$MACHINE/revisions; }
before=$(written)
while [ $(written) = $before ]; do sleep 1; done
";

/// What kubeadm writes on a machine that was the last of so many to join. `state` may add a flag.
fn manifest(place: usize, members: usize, state: &str) -> String {
    let (name, address) = MACHINES[place];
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

/// Gives a command the machine's view of programs and processes.
fn equip(command: &mut Command, machine: &Path) {
    let path = format!(
        "{}:{}:{}",
        machine.with_file_name("bin").display(),
        tools().join("bin").display(),
        std::env::var("PATH").unwrap()
    );
    command.env("PATH", path).env("MACHINE", machine);
}

/// Does what kubelet does: runs the command of each manifest, and ends it when the manifest has changed or gone.
struct Kubelet {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

/// The manifest of a pod that runs, and its process.
type Pod = Option<(String, Node)>;

impl Kubelet {
    fn start(machine: PathBuf) -> Self {
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = is_over.clone();
        let thread = thread::spawn(move || {
            let mut pods: [(&str, Pod); 2] = [("etcd", None), ("kube-apiserver", None)];
            while !ends.load(Ordering::Relaxed) {
                for (name, pod) in &mut pods {
                    Self::look_after(&machine, name, pod);
                }
                thread::sleep(Duration::from_millis(50));
            }
            // This is shown if the test fails.
            for (name, pod) in &mut pods {
                let Some((_, process)) = pod else { continue };
                let log = process.logged("");
                for line in &log[log.len().saturating_sub(20)..] {
                    eprintln!("{} {name}: {line}", machine.display());
                }
            }
        });
        Self {
            is_over,
            thread: Some(thread),
        }
    }

    fn look_after(machine: &Path, name: &str, pod: &mut Pod) {
        let path = machine.join(format!("etc/kubernetes/manifests/{name}.yaml"));
        let manifest = fs::read_to_string(path).unwrap_or_default();
        if pod.as_ref().map_or("", |(running, _)| running.as_str()) == manifest {
            return;
        }
        let mark = machine.join("running").join(name);
        if let Some((_, process)) = pod.take() {
            process.terminate();
            fs::remove_file(&mark).unwrap();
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
        equip(&mut command, machine);
        // Otherwise, members must have been connected for five seconds before one can come or go.
        command.env("ETCD_STRICT_RECONFIG_CHECK", "false");
        command.args(arguments(&manifest));
        fs::write(&mark, "").unwrap();
        let process = Node::spawn(&mut command, String::new(), machine);
        *pod = Some((manifest, process));
    }
}

impl Drop for Kubelet {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        // If the thread has panicked, it has said why.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// A machine of the control plane. Its shell stays open, as the page wants it.
struct Machine {
    folder: PathBuf,
    /// Folders and addresses as the page has them, and what they are here.
    names: Vec<(String, String)>,
    shell: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    _kubelet: Kubelet,
}

/// An address of the page, and a port for it. The colon comes later, so that no port is replaced twice.
fn with_port(address: String) -> (String, String) {
    (address, format!("127.0.0.1§{}", free_port()))
}

impl Machine {
    fn new(all: &Path, address: &str, shared: &[(String, String)]) -> Self {
        let folder = all.join(address);
        for name in ["running", "var/lib", "etc/kubernetes/manifests"] {
            fs::create_dir_all(folder.join(name)).unwrap();
        }
        fs::create_dir(folder.join("etc/kubernetes/pki")).unwrap();
        symlink(all.join("pki"), folder.join("etc/kubernetes/pki/etcd")).unwrap();
        fs::write(folder.join("revisions"), "").unwrap();
        let folders = ["/etc/kubernetes", "/var/lib"];
        let folders = folders.map(|name| (name.to_owned(), format!("{}{name}", folder.display())));
        let own = [2379, 2381, 12379, 12380].map(|port| with_port(format!("127.0.0.1:{port}")));

        // If a loop of the page does not end, the shell does.
        let mut command = Command::new("timeout");
        equip(&mut command, &folder);
        command.args(["600", "bash"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = command.spawn().unwrap();
        let mut machine = Self {
            names: [shared, &folders, &own].concat(),
            input: shell.stdin.take().unwrap(),
            output: BufReader::new(shell.stdout.take().unwrap()),
            shell,
            _kubelet: Kubelet::start(folder.clone()),
            folder,
        };
        machine.types("set -eo pipefail");
        machine
    }

    /// Text of the page, with the folders and addresses of this machine.
    fn here(&self, text: &str) -> String {
        let names = self.names.iter();
        let text = names.fold(text.to_owned(), |text, (there, here)| {
            text.replace(there, here)
        });
        text.replace('§', ":")
    }

    /// Puts a manifest into kubelet's folder.
    fn place(&self, name: &str, manifest: &str) {
        let path = format!("etc/kubernetes/manifests/{name}.yaml");
        fs::write(self.folder.join(path), self.here(manifest)).unwrap();
    }

    /// Types commands, which must succeed; what they printed.
    fn types(&mut self, commands: &str) -> String {
        let commands = self.here(commands);
        let typed = format!("{{\n{commands}\n}} </dev/null 2>&1\necho \"status $?\"\n");
        self.input.write_all(typed.as_bytes()).unwrap();
        let mut said = String::new();
        loop {
            let start = said.len();
            let read = self.output.read_line(&mut said).unwrap();
            assert!(read > 0, "the shell has ended:\n{commands}\n{said}");
            if let Some(status) = said[start..].strip_prefix("status ") {
                assert_eq!(status, "0\n", "{commands}\n{said}");
                said.truncate(start);
                return said;
            }
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        // `timeout` passes the signal on to all that was started in the shell. It may have ended already.
        let _ = Command::new("kill")
            .arg(self.shell.id().to_string())
            .status();
        let _ = self.shell.wait();
    }
}

/// The blocks of commands in a section of the page.
fn blocks<const N: usize>(section: &str) -> [&'static str; N] {
    let (_, text) = PAGE.split_once(&format!("\n## {section}\n")).unwrap();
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

/// Types a block on those machines that its first line names.
fn follow(machines: &mut [Machine], block: &str) {
    let machines = match block.lines().next() {
        Some("# On each machine") => machines,
        Some("# On the first machine") => &mut machines[..1],
        Some("# On the other machines, one after the other") => &mut machines[1..],
        other => panic!("{other:?} does not say where to type this"),
    };
    for machine in machines {
        machine.types(block);
    }
}

/// Takes the steps up to the one that starts the API servers. Nothing in the data may change.
fn move_data(machines: &mut [Machine], [stop, save, switch, compare]: [&str; 4]) {
    follow(machines, stop);
    let before = machines[0].types(EVERYTHING);
    for block in [save, switch, compare] {
        follow(machines, block);
    }
    assert_eq!(machines[0].types(EVERYTHING), before);
}

/// Takes the step that starts the API servers, and waits until each of them writes.
fn go_on(machines: &mut [Machine], start: &str) {
    follow(machines, start);
    for machine in machines {
        machine.types(API_SERVER_WRITES);
    }
}

#[test]
fn all_commands_of_the_page_work_and_the_data_stay_the_same() {
    check_version();
    let temporary = tempfile::tempdir().unwrap();
    let all = temporary.path();
    for name in ["pki", "bin"] {
        fs::create_dir(all.join(name)).unwrap();
    }
    let authority = Authority::new(&all.join("pki"), "ca");
    for name in ["server", "peer", "healthcheck-client"] {
        authority.issue(name, &["127.0.0.1"]);
    }
    for (name, text) in PROGRAMS {
        let path = all.join("bin").join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    symlink(
        env!("CARGO_BIN_EXE_holdfast-tested"),
        all.join("bin/holdfast"),
    )
    .unwrap();
    let addresses = MACHINES.map(|(_, address)| address);
    let public = addresses
        .iter()
        .flat_map(|address| [2379, 2380].map(|port| with_port(format!("{address}:{port}"))));
    let public: Vec<_> = public.collect();
    let mut machines = addresses.map(|address| Machine::new(all, address, &public));

    // All members of etcd begin together. Then they get the manifests that kubeadm would have left.
    for (place, machine) in machines.iter().enumerate() {
        machine.place("etcd", &manifest(place, 3, ""));
    }
    for (place, machine) in machines.iter_mut().enumerate() {
        machine.types(IS_READY);
        machine
            .types("rm /etc/kubernetes/manifests/etcd.yaml; while pgrep -x etcd; do sleep 1; done");
        let joined = "\n    - --initial-cluster-state=existing";
        let state = if place == 0 { "" } else { joined };
        machine.place("etcd", &manifest(place, place + 1, state));
        machine.place("kube-apiserver", API_SERVER);
    }

    let [prepare] = blocks("Prepare");
    let [rehearse] = blocks("Rehearse");
    let [stop, save, to_holdfast, compare, start, undo] = blocks("Move");
    let [leave, join] = blocks("One machine after the other");
    let [to_etcd, clean_up] = blocks("The way back");
    assert_eq!(PAGE.matches("```bash").count(), 12, "all are typed below");
    let there = [stop, save, to_holdfast, compare];
    let back = [stop, save, to_etcd, compare];

    go_on(&mut machines, prepare);
    machines[0].types(FILL);
    follow(&mut machines, rehearse);

    move_data(&mut machines, there);
    go_on(&mut machines, undo);
    follow(&mut machines, clean_up);
    move_data(&mut machines, there);
    go_on(&mut machines, start);

    move_data(&mut machines, back);
    go_on(&mut machines, start);
    follow(&mut machines, clean_up);

    follow(&mut machines, leave);
    // The page says how to undo this. An etcd that was just elected drops changes of its members, so let it write first.
    machines[0].types(API_SERVER_WRITES);
    for machine in &mut machines[1..] {
        machine.types("rm -r $ETCD/member");
    }
    go_on(&mut machines, &join.replace("holdfast", "etcd"));
    follow(&mut machines, leave);
    move_data(&mut machines[..1], there);
    go_on(&mut machines[..1], start);
    go_on(&mut machines, join);
    let members = machines[0].types("etcdctl member list");
    assert_eq!(members.matches(", started, ").count(), 3, "{members}");

    for machine in &machines {
        let told = fs::read_to_string(machine.folder.join("revisions")).unwrap();
        let told: Vec<u64> = told.lines().map(|line| line.parse().unwrap()).collect();
        assert!(
            told.is_sorted_by(|before, after| before < after),
            "an API server saw revisions go back: {told:?}"
        );
    }
}
