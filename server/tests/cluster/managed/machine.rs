//! A machine for `holdfast init` and `holdfast join`: a directory and three ports.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Output};

use holdfast_testkit::{check, eventually, free_port, holdfast, tool};
use tempfile::TempDir;

pub(super) const PASSPHRASE: &str = "correct horse";

pub(super) struct Machine {
    pub(super) name: &'static str,
    pub(super) address: &'static str,
    pub(super) program: PathBuf,
    pub(super) dir: TempDir,
    /// The ports for the API, for clients and for peers.
    pub(super) ports: [u16; 3],
    process: Option<Child>,
}

#[track_caller]
pub(super) fn success(output: Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
pub(super) fn assert_fails(output: &Output, expected: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains(expected),
        "expected {expected:?}: {output:?}"
    );
}

/// Returns the arguments of the join command in some output.
pub(super) fn join_arguments(output: &str) -> Option<String> {
    let line = output.lines().find(|line| line.contains(" --token "))?;
    Some(line[line.find("join ")?..].to_owned())
}

impl Machine {
    pub(super) fn new(name: &'static str) -> Self {
        Self {
            name,
            address: "127.0.0.1",
            program: holdfast(),
            dir: tempfile::tempdir().unwrap(),
            ports: [free_port(), free_port(), free_port()],
            process: None,
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join("data").join(name)
    }

    pub(super) fn url(&self) -> String {
        format!("https://{}:{}", self.address, self.ports[0])
    }

    pub(super) fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(arguments.split_whitespace())
            .arg("--data-dir")
            .arg(self.path(""));
        command.env("HOLDFAST_PASSPHRASE", PASSPHRASE);
        command
    }

    pub(super) fn run(&self, arguments: &str) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Adds the flags that describe this machine to `init`, `join` or `restore`.
    pub(super) fn setup(&self, arguments: &str) -> String {
        let [api, client, peer] = self.ports;
        format!(
            "{arguments} --name {} --address {} --api-port {api} --client-port {client} --peer-port {peer}",
            self.name, self.address
        )
    }

    pub(super) fn spawn(&mut self, arguments: &str) {
        let log = File::create(self.dir.path().join("log")).unwrap();
        let mut command = self.command(arguments);
        self.process = Some(
            command
                .stdout(log.try_clone().unwrap())
                .stderr(log)
                .spawn()
                .unwrap(),
        );
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    pub(super) fn wait_for_log(&mut self, text: &str) {
        eventually(text, || {
            let exit = self.process.as_mut().unwrap().try_wait().unwrap();
            assert!(exit.is_none(), "{} has exited: {}", self.name, self.log());
            check(self.log().contains(text), self.log())
        });
    }

    /// Runs `init` or `restore`, and returns the arguments of the join command.
    pub(super) fn create(&mut self, arguments: &str) -> String {
        self.spawn(&self.setup(arguments));
        self.wait_for_log("ready to serve");
        join_arguments(&self.log()).unwrap()
    }

    pub(super) fn join(&mut self, arguments: &str) {
        self.spawn(&self.setup(arguments));
        self.wait_for_log("promoted to a voting member");
    }

    /// Makes the data directory look as if its setup had been killed just before the end.
    pub(super) fn interrupt_setup(&self) {
        fs::rename(
            self.path("holdfast.yaml"),
            self.path("holdfast.yaml.unfinished"),
        )
        .unwrap();
        assert_fails(&self.run(""), "run it again");
    }

    pub(super) fn restart(&mut self) {
        self.kill();
        self.spawn("");
        self.wait_for_log("ready to serve");
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Waits until `holdfast status` shows a healthy cluster of exactly these voters.
    pub(super) fn wait_for_members(&self, names: &[&str]) {
        eventually(&format!("the members {names:?}"), || {
            let output = self.run("status");
            let table = String::from_utf8_lossy(&output.stdout).into_owned();
            let rows = table
                .lines()
                .skip_while(|line| !line.starts_with("NAME"))
                .skip(1);
            let found: Vec<_> = rows
                .filter_map(|row| row.split_whitespace().next())
                .collect();
            check(
                output.status.success() && found == names && !table.contains("learner"),
                (table.clone(), self.log()),
            )
        });
    }

    pub(super) fn try_kubectl(&self, arguments: &str) -> Output {
        let mut kubectl = Command::new(tool("kubectl"));
        kubectl
            .env("KUBECONFIG", self.path("admin.kubeconfig"))
            .env("HOME", self.dir.path());
        kubectl.args(arguments.split_whitespace()).output().unwrap()
    }

    /// Retries until the command succeeds, as an election may be in progress.
    pub(super) fn kubectl(&self, arguments: &str) -> String {
        eventually(arguments, || {
            let output = self.try_kubectl(arguments);
            match output.status.success() {
                true => Ok(success(output)),
                false => Err(output),
            }
        })
    }

    pub(super) fn etcdctl(&self, arguments: &str) -> Output {
        let mut shell = Command::new("sh");
        shell.args(["-c", &format!(". \"$0\" && exec \"$1\" {arguments}")]);
        shell
            .arg(self.path("etcdctl.env"))
            .arg(tool("etcdctl"))
            .output()
            .unwrap()
    }

    /// Creates a Secret with the password `sesame`.
    pub(super) fn create_secret(&self) {
        eventually("the Secret", || {
            let output =
                self.try_kubectl("create secret generic vault --from-literal=password=sesame");
            check(
                output.status.success()
                    || String::from_utf8_lossy(&output.stderr).contains("exists"),
                output,
            )
        });
    }

    pub(super) fn assert_secret(&self, flags: &str) {
        assert_eq!(
            self.kubectl(&format!(
                "get secret vault -o jsonpath={{.data.password}} {flags}"
            )),
            "c2VzYW1l"
        );
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns three members, and the arguments of the join command.
pub(super) fn three_members(init: &str) -> ([Machine; 3], String) {
    let mut machines = ["n1", "n2", "n3"].map(Machine::new);
    let join = machines[0].create(init);
    // Both join at once.
    for machine in &mut machines[1..] {
        machine.spawn(&machine.setup(&join));
    }
    for machine in &mut machines[1..] {
        machine.wait_for_log("promoted to a voting member");
    }
    machines[0].wait_for_members(&["n1", "n2", "n3"]);
    (machines, join)
}
