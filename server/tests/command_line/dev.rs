//! `holdfast dev`, which starts a local cluster, and `holdfast status`, which reports its health.

use std::io::{BufRead, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use holdfast_testkit::{Node, Signal, eventually};
use rustix::process::{Pid, kill_process};
use serde_json::Value;
use tempfile::TempDir;

const HOLDFAST: &str = env!("CARGO_BIN_EXE_holdfast-tested");

/// How long to wait for an expected line of output.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(60);

/// A running `holdfast dev`. Killed on drop, which also stops its nodes.
struct Dev {
    child: Child,
    dir: PathBuf,
    endpoints: Vec<String>,
    lines: Receiver<String>,
    seen: Vec<String>,
}

impl Dev {
    fn start(dir: &Path, base_port: u16, extra_flags: &[&str]) -> Self {
        let mut command = Command::new(HOLDFAST);
        command
            .args(["dev", "--base-port", &base_port.to_string(), "--data-dir"])
            .arg(dir);
        Self::spawn(command.args(extra_flags), dir, base_port)
    }

    fn spawn(command: &mut Command, dir: &Path, base_port: u16) -> Self {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .unwrap();
        let (sender, lines) = channel();
        let stdout = child.stdout.take().unwrap();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    break;
                }
            }
        });
        let endpoint = |index: u16| format!("127.0.0.1:{}", base_port + 10 * index);
        Self {
            child,
            dir: dir.to_owned(),
            endpoints: (0..3).map(endpoint).collect(),
            lines,
            seen: Vec::new(),
        }
    }

    /// Reads output until a line contains `text`.
    fn wait_for(&mut self, text: &str) -> String {
        let deadline = Instant::now() + OUTPUT_TIMEOUT;
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now());
            match self.lines.recv_timeout(remaining) {
                Ok(line) => {
                    self.seen.push(line.clone());
                    if line.contains(text) {
                        return line;
                    }
                }
                Err(error) => panic!("no {text:?} ({error}) in\n{}", self.seen.join("\n")),
            }
        }
    }

    /// Reads a node's PID from its lock file.
    fn pid(&self, name: &str) -> Pid {
        self.pid_after(name, None)
    }

    /// Like [`Self::pid`], but waits until it differs from `before`: a node takes the lock before it writes its PID.
    fn pid_after(&self, name: &str, before: Option<Pid>) -> Pid {
        let lock = self.dir.join(name).join("member/lock");
        eventually("a new pid in the lock file", || {
            let text = std::fs::read_to_string(&lock).unwrap();
            let pid = text.trim().parse().ok().and_then(Pid::from_raw);
            pid.filter(|_| pid != before)
        })
    }

    fn pids(&self) -> Vec<Pid> {
        ["n1", "n2", "n3"].map(|name| self.pid(name)).to_vec()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    /// Sends SIGTERM and returns the exit code.
    fn terminate(mut self) -> Option<i32> {
        self.signal(Signal::TERM);
        self.child.wait().unwrap().code()
    }

    fn status(&self) -> (Option<i32>, Value) {
        let (code, text) = status(&["--json", "--endpoints", &self.endpoints.join(",")]);
        (code, serde_json::from_str(&text).unwrap())
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn status(arguments: &[&str]) -> (Option<i32>, String) {
    let Output { status, stdout, .. } = Command::new(HOLDFAST)
        .arg("status")
        .args(arguments)
        .output()
        .unwrap();
    (status.code(), String::from_utf8(stdout).unwrap())
}

fn control(dir: &Path, command: &str) -> (Option<i32>, String) {
    let Output { status, stderr, .. } = Command::new(HOLDFAST)
        .args(format!("dev {command} --data-dir").split(' '))
        .arg(dir)
        .output()
        .unwrap();
    (status.code(), String::from_utf8(stderr).unwrap())
}

fn startup_error(dir: &Path, extra_flags: &[&str]) -> String {
    let Output { status, stderr, .. } = Command::new(HOLDFAST)
        .args(["dev", "--data-dir"])
        .arg(dir)
        .args(extra_flags)
        .output()
        .unwrap();
    assert_eq!(status.code(), Some(1));
    String::from_utf8(stderr).unwrap()
}

fn roles(report: &Value) -> Vec<&str> {
    let mut roles: Vec<_> = report["members"]
        .as_array()
        .unwrap()
        .iter()
        .map(|member| member["role"].as_str().unwrap())
        .collect();
    roles.sort_unstable();
    roles
}

/// Returns whether a process is running. A zombie is not.
fn is_running(pid: Pid) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

fn await_exit(pids: &[Pid]) {
    eventually("the processes to exit", || {
        !pids.iter().any(|pid| is_running(*pid))
    });
}

#[test]
fn three_nodes_start_one_is_killed_and_restarted_and_all_stop() {
    let dir = TempDir::new().unwrap();
    let base_port = holdfast_testkit::free_base_port();
    let mut dev = Dev::start(dir.path(), base_port, &[]);
    dev.wait_for("etcdctl --endpoints=127.0.0.1:");
    dev.wait_for("All nodes are ready;");
    let (code, report) = dev.status();
    assert_eq!(roles(&report), ["follower", "follower", "leader"]);
    assert_eq!((code, &report["healthy"]), (Some(0), &Value::Bool(true)));

    // One endpoint is enough to find all nodes.
    let (code, text) = status(&["--cluster", "--endpoints", &dev.endpoints[1]]);
    let names: Vec<_> = text.lines().skip(3).map(|line| &line[..2]).collect();
    assert_eq!((code, names), (Some(0), vec!["n1", "n2", "n3"]), "{text}");
    let peer_port = format!("127.0.0.1:{}", base_port + 1);
    let (code, text) = status(&["--endpoints", &peer_port]);
    assert!(
        text.contains("cannot connect"),
        "the peer port speaks only TLS: {text}"
    );
    assert_eq!(code, Some(1));
    let (code, text) = status(&["--endpoints", &dev.endpoints[0]]);
    assert!(text.contains("Not queried: "), "{text}");
    assert_eq!(code, Some(0));

    let members = report["members"].as_array().unwrap();
    let leader = members.iter().find(|member| member["role"] == "leader");
    let leader = leader.unwrap()["name"].as_str().unwrap().to_owned();
    let pids = dev.pids();
    kill_process(dev.pid(&leader), Signal::KILL).unwrap();
    let line = dev.wait_for(&format!("{leader} exited (signal: 9 (SIGKILL))"));
    dev.wait_for("The last line of ");
    assert!(
        line.contains("The other 2 still have a quorum. To restart it: "),
        "{line}"
    );
    dev.wait_for("is the leader now.");
    let (code, report) = dev.status();
    assert_eq!(roles(&report), ["follower", "leader", "unreachable"]);
    assert_eq!((code, &report["healthy"]), (Some(1), &Value::Bool(false)));
    let members = report["members"].as_array().unwrap();
    let dead = members.iter().find(|member| member["name"] == *leader);
    let reason = dead.unwrap()["reason"].as_str().unwrap();
    assert!(reason.contains("connection refused"), "{reason}");

    // A node can be restarted whether it has exited, is running or is paused.
    let mut pids = pids;
    for (name, is_paused) in [(&*leader, false), ("n1", false), ("n2", true)] {
        let before = dev.pid(name);
        if is_paused {
            kill_process(before, Signal::STOP).unwrap();
        }
        let (code, text) = control(dir.path(), &format!("restart {name}"));
        assert_eq!(
            (code, &*text),
            (Some(0), &*format!("{name} has restarted.\n"))
        );
        dev.wait_for(&format!("Restarting {name}."));
        pids.push(dev.pid_after(name, Some(before)));
    }
    let (code, text) = control(dir.path(), "restart n4");
    assert!(text.contains("there are n1, n2, n3"), "{text}");
    assert_eq!(code, Some(1));

    assert_eq!(dev.terminate(), Some(0));
    let (code, text) = control(dir.path(), "restart n1");
    assert!(text.contains("no holdfast dev is running"), "{text}");
    assert_eq!(code, Some(1));
    assert!(pids.iter().all(|pid| !is_running(*pid)));

    // The next run resumes this cluster with all its nodes.
    let mut dev = Dev::start(dir.path(), base_port, &[]);
    dev.wait_for("is reused");
    dev.wait_for("All nodes are ready;");
    let text = startup_error(dir.path(), &["--fresh"]);
    assert!(text.contains("another holdfast dev"), "{text}");
    assert_eq!(dev.terminate(), Some(0));
}

#[test]
fn a_key_cuts_the_leader_off_even_across_its_restart_and_another_heals() {
    let (dir, base_port) = (TempDir::new().unwrap(), holdfast_testkit::free_base_port());
    let line = format!(
        "exec {HOLDFAST} dev --etcd-only --base-port {base_port} --data-dir {}",
        dir.path().display()
    );
    let mut terminal = Command::new("script");
    let mut dev = Dev::spawn(
        terminal.args(["-qfc", &line, "/dev/null"]),
        dir.path(),
        base_port,
    );
    let mut keys = dev.child.stdin.take().unwrap();
    dev.wait_for("All nodes are ready;");
    keys.write_all(b"p").unwrap();
    let line = dev.wait_for("Partitioned: ");
    let name = &line.split_once("Partitioned: ").unwrap().1[..2];
    dev.wait_for("is the leader now.");
    assert_eq!(control(dir.path(), &format!("restart {name}")).0, Some(0));
    assert_eq!(dev.status().0, Some(1));
    for (command, error) in [
        ("partition n4", "there is no node"),
        ("partition n1 n2 n3", "a node on each side"),
    ] {
        let (code, text) = control(dir.path(), command);
        assert!(code == Some(1) && text.contains(error), "{text}");
    }
    keys.write_all(b"h").unwrap();
    dev.wait_for("All nodes can reach each other.");
    eventually("a healthy cluster", || dev.status().0 == Some(0));
    keys.write_all(b"\x03").unwrap();
    dev.wait_for("All nodes have stopped.");
}

#[test]
fn nodes_do_not_outlive_the_program_that_started_them() {
    let dir = TempDir::new().unwrap();
    let mut dev = Dev::start(
        dir.path(),
        holdfast_testkit::free_base_port(),
        &["--nodes=3"],
    );
    dev.wait_for("All nodes are ready;");
    let pids = dev.pids();
    assert!(pids.iter().all(|pid| is_running(*pid)));
    // A node responds slightly before its startup completes. If it exited during startup, it would log nothing.
    let log = || std::fs::read_to_string(dir.path().join("n2.log")).unwrap();
    while !log().contains("ready to serve client requests") {
        std::thread::sleep(Duration::from_millis(10));
    }
    dev.signal(Signal::KILL);
    await_exit(&pids);
    let log = log();
    assert!(log.contains("end of standard input"), "{log}");
    assert!(log.ends_with("\"stopped\"}\n"), "{log}");
}

#[test]
fn the_fresh_flag_replaces_the_old_cluster_and_one_node_is_enough() {
    let dir = TempDir::new().unwrap();
    let base_port = holdfast_testkit::free_base_port();
    let mut dev = Dev::start(dir.path(), base_port, &["--nodes", "1"]);
    dev.wait_for("All nodes are ready; n1 is the leader.");
    assert_eq!(dev.terminate(), Some(0));
    let text = startup_error(dir.path(), &["--nodes", "3"]);
    assert!(text.contains("has a cluster with --nodes 1"), "{text}");
    let log = dir.path().join("n1.log");
    std::fs::write(&log, "old\n").unwrap();

    let mut dev = Dev::start(dir.path(), base_port, &["--nodes", "1", "--fresh"]);
    dev.wait_for("is new");
    dev.wait_for("All nodes are ready;");
    assert!(!std::fs::read_to_string(&log).unwrap().contains("old\n"));
    let pid = dev.pid("n1");
    kill_process(pid, Signal::KILL).unwrap();
    dev.wait_for("It was the only node.");
    dev.wait_for("No node is running.");
    assert_eq!(dev.child.wait().unwrap().code(), Some(1));
}

#[test]
fn tls_nodes_require_the_generated_certificates() {
    let dir = TempDir::new().unwrap();
    let base_port = holdfast_testkit::free_base_port();
    let mut dev = Dev::start(dir.path(), base_port, &["--tls"]);
    let line = dev.wait_for("etcdctl --endpoints=https://127.0.0.1:");
    let file = |name: &str| dir.path().join("pki").join(name).display().to_string();
    assert!(line.contains(&file("ca.crt")), "{line}");
    dev.wait_for("All nodes are ready;");
    let endpoint = format!("https://{}", dev.endpoints[0]);
    let [ca, certificate, key] = ["ca.crt", "admin.crt", "admin.key"].map(file);
    let ca_only = ["--cluster", "--endpoints", &endpoint, "--cacert", &ca];
    let (code, text) = status(&ca_only);
    assert_eq!(code, Some(1), "{text}");
    let with_certificate = [&ca_only[..], &["--cert", &certificate, "--key", &key]].concat();
    let (code, text) = status(&with_certificate);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(dev.terminate(), Some(0));
    // The next run keeps the TLS setting.
    let mut dev = Dev::start(dir.path(), base_port, &[]);
    dev.wait_for("etcdctl --endpoints=https://127.0.0.1:");
    dev.wait_for("All nodes are ready;");
    assert_eq!(dev.terminate(), Some(0));
}

#[test]
fn etcd_only_nodes_accept_writes_under_registry() {
    let dir = TempDir::new().unwrap();
    let flags = ["--nodes=1", "--etcd-only"];
    let mut dev = Dev::start(dir.path(), holdfast_testkit::free_base_port(), &flags);
    dev.wait_for("All nodes are ready;");
    let put = Command::new(holdfast_testkit::etcdctl())
        .args(["--endpoints", &dev.endpoints[0]])
        .args(["put", "/registry/pods/default/web", "{}"])
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&put.stderr);
    assert!(put.status.success(), "{stderr}");
    let banner = dev.seen.join("\n");
    assert!(!banner.contains("kubectl"), "{banner}");
    assert_eq!(dev.terminate(), Some(0));
}

#[test]
fn the_error_names_a_port_in_use_and_no_node_starts() {
    let dir = TempDir::new().unwrap();
    let taken = Node::start(&dir.path().join("other"));
    let (_, port) = taken.endpoint.rsplit_once(':').unwrap();
    let dev = dir.path().join("dev");
    let text = startup_error(&dev, &["--nodes=1", "--base-port", port]);
    assert!(
        text.contains(&format!("cannot use 127.0.0.1:{port} for n1")),
        "{text}"
    );
    let entries: Vec<_> = std::fs::read_dir(&dev).unwrap().collect();
    // The failed start left no configuration that would conflict with another port.
    assert_eq!(entries.len(), 1, "{entries:?}");
    let mut dev = Dev::start(&dev, holdfast_testkit::free_base_port(), &["--nodes=1"]);
    dev.wait_for("All nodes are ready;");
    assert_eq!(dev.terminate(), Some(0));
}

#[test]
fn status_fails_with_a_reason_if_no_member_responds() {
    let endpoint = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let (code, text) = status(&["--endpoints", &endpoint]);
    assert_eq!(code, Some(1));
    assert!(
        text.starts_with("The endpoint does not respond.\n"),
        "{text}"
    );
    assert!(text.contains("connection refused"), "{text}");
}

#[test]
fn status_recognizes_a_peer_port() {
    let dir = TempDir::new().unwrap();
    let peer = format!("127.0.0.1:{}", holdfast_testkit::free_port());
    let _node = Node::start_with(dir.path(), &[&format!("--listen-peer-urls=http://{peer}")]);
    let (code, text) = status(&["--endpoints", &peer]);
    assert!(text.contains("is it a peer port?"), "{text}");
    assert_eq!(code, Some(1));
}
