//! A binary that was built without the feature `kubernetes`. `HOLDFAST_BIN` names it.

use holdfast_testkit::{eventually, workspace_binary};

use super::machine::{Machine, assert_fails, success, three_members};

#[test]
#[ignore = "make test-long PARTS=etcd-only"]
fn a_cluster_is_built_backed_up_and_restored() {
    let ([n1, _n2, n3], _) = three_members("init");
    eventually("a put", || {
        n3.etcdctl("put greeting hello").status.success()
    });
    n1.wait_for_members(&["n1", "n2", "n3"]);
    let backup = n1.dir.path().join("backup");
    success(n1.run(&format!("backup {}", backup.display())));

    let mut restored = Machine::new("r1");
    restored.create(&format!("restore {}", backup.display()));
    assert!(success(restored.etcdctl("get greeting")).contains("hello"));
}

#[test]
#[ignore = "make test-long PARTS=etcd-only"]
fn kubernetes_flags_and_clusters_are_rejected() {
    let [mut full, n2] = ["n1", "n2"].map(Machine::new);
    for flag in [
        "--listen-api-urls=https://127.0.0.1:1",
        "--audit-log-path=-",
    ] {
        let name = flag.split('=').next().unwrap();
        assert_fails(&n2.run(flag), &format!("{name} needs the Kubernetes API"));
    }

    full.program = workspace_binary("holdfast-tested");
    let join = full.create("init");
    assert_fails(&n2.run(&n2.setup(&join)), "the cargo feature `kubernetes`");
    full.wait_for_members(&["n1"]);
}
