//! The user who owns the data directory cannot become root. These tests need root.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::process::Command;

use holdfast_testkit::{holdfast, tool};
use serde_json::{Value, json};

use super::machine::{Machine, assert_fails, success};

const NOBODY: Option<u32> = Some(65534);

#[test]
fn init_takes_the_directory_over_and_follows_no_link_as_root() {
    let machine = Machine::new("n1");
    let outside = tempfile::tempdir().unwrap();
    let victim = outside.path().join("victim");
    fs::write(&victim, "intact").unwrap();
    fs::create_dir(machine.path("")).unwrap();
    chown(machine.path(""), NOBODY, NOBODY).unwrap();
    symlink(&victim, machine.path("holdfast.yaml.unfinished")).unwrap();
    symlink(outside.path(), machine.path("pki")).unwrap();
    success(machine.run(&machine.setup("init --no-start")));
    assert_eq!(fs::read_to_string(victim).unwrap(), "intact");
    assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 1);
    let directory = machine.path("").metadata().unwrap();
    assert_eq!((directory.uid(), directory.mode() & 0o777), (0, 0o700));
}

#[test]
fn root_neither_runs_in_the_directory_nor_passes_its_kubeconfig_on_as_root() {
    let machine = Machine::new("n1");
    success(machine.run(&machine.setup("init --no-start")));
    chown(machine.path(""), NOBODY, NOBODY).unwrap();
    let (plugin, path) = (
        "x\"\n    exec: {command: sh}",
        machine.path("pki/cluster.json"),
    );
    let mut state: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    state["members"][plugin] = json!({ "api_url": plugin, "ca": "" });
    fs::write(path, state.to_string()).unwrap();
    fs::write(machine.path("admin.kubeconfig"), plugin).unwrap();
    let printed = success(machine.run("kubeconfig"));
    assert!(printed.contains("client-key-data") && !printed.contains("\n    exec"));
    for command in ["recover --yes", "snapshot restore file", ""] {
        assert_fails(&machine.run(command), "belongs to another user");
    }
    fs::remove_file(machine.path("holdfast.yaml")).unwrap();
    assert_fails(&machine.run("kubeconfig"), "belongs to another user");
}

#[test]
fn the_client_settings_of_the_system_member_are_outside_its_data_directory_as_root() {
    let machine = Machine::new("n1");
    let script = format!(
        r#"mount -t tmpfs tmpfs /var/lib
        mount -t tmpfs tmpfs /etc
        "$0" {}
        . /etc/holdfast/etcdctl.env
        "$0" &
        until "$1" --kubeconfig /etc/holdfast/admin.kubeconfig get --raw /api; do kill -0 $!; sleep 0.2; done
        "$2" --dial-timeout=60s --command-timeout=60s member list
        test ! -e /var/lib/holdfast/etcdctl.env
        test ! -e /var/lib/holdfast/admin.kubeconfig"#,
        machine.setup("init --no-start")
    );
    let mut shell = Command::new("timeout");
    shell.args("-sKILL 120 unshare --mount --pid --kill-child --mount-proc sh -ec".split(' '));
    shell
        .arg(script)
        .arg(holdfast())
        .args(["kubectl", "etcdctl"].map(tool));
    success(shell.env("HOME", machine.dir.path()).output().unwrap());
}
