//! Clusters from `holdfast init` and `holdfast join`, used as an operator would.

mod machine;
mod service_user;
mod without_kubernetes;

use std::fs;
use std::path::Path;
use std::process::Command;

use holdfast_testkit::{Cluster, check, eventually, holdfast, tool};

use self::machine::{Machine, assert_fails, join_arguments, success, three_members};

/// Returns the files at or below a path that contain a Secret's value or a private key.
fn files_with_secrets(path: &Path) -> String {
    let mut grep = Command::new("grep");
    grep.args(["-rlaE", "sesame|c2VzYW1l|PRIVATE KEY"])
        .arg(path);
    let output = grep.output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn a_cluster_is_built_repaired_and_restored() {
    let ([mut n1, mut n2, mut n3], join) = three_members("init --tls-san lb.example.com");
    n1.create_secret();
    // One kubeconfig reaches all members, also under the load balancer's name.
    for name in ["n1", "n2", "n3"] {
        n1.assert_secret(&format!(
            "--context {name} --tls-server-name lb.example.com"
        ));
    }
    assert_fails(&n1.try_kubectl("get secrets --as nobody"), "Forbidden");
    eventually("a put", || {
        n3.etcdctl("put greeting hello").status.success()
    });

    // Neither port of the store accepts a client without a certificate, or with one for Kubernetes.
    for port in &n1.ports[1..] {
        for identity in [None, Some("pki/admin")] {
            let mut etcdctl = Command::new(tool("etcdctl"));
            etcdctl.args([
                "get",
                "greeting",
                "--command-timeout=1s",
                "--dial-timeout=1s",
            ]);
            etcdctl
                .arg(format!("--endpoints=https://127.0.0.1:{port}"))
                .arg("--cacert")
                .arg(n1.path("pki/etcd/ca.crt"));
            for (flag, extension) in [("--cert", "crt"), ("--key", "key")] {
                etcdctl.args(
                    identity
                        .iter()
                        .flat_map(|name| [flag.into(), n1.path(&format!("{name}.{extension}"))]),
                );
            }
            assert!(!etcdctl.output().unwrap().status.success());
        }
    }

    // A restart needs no flags, and renews a certificate that is missing.
    fs::remove_file(n2.path("pki/etcd/member.crt")).unwrap();
    n2.restart();
    n2.assert_secret("");

    // A dead member is replaced, here by one with the same name and address.
    let mut replacement = Machine::new("n3");
    assert_fails(&replacement.run(&replacement.setup(&join)), "--replace n3");
    assert_fails(
        &replacement.run(&replacement.setup(&format!("{join} --replace n3"))),
        "is running",
    );
    n3.kill();
    replacement.ports = n3.ports;
    n1.assert_secret("");
    assert_fails(
        &replacement.run(&replacement.setup(&format!("{join} --replace n4"))),
        "the one that is down is n3",
    );
    replacement.join(&format!("{join} --replace n3"));
    n1.wait_for_members(&["n1", "n2", "n3"]);
    replacement.assert_secret("");
    eventually("the others to forget the dead member", || {
        (n1.log() + &n2.log()).contains("stopped connecting")
    });

    let token = n1.kubectl("create token default");
    let [backup, snapshot, kubeconfig] =
        ["backup", "snapshot", "kubeconfig"].map(|name| n2.dir.path().join(name));
    fs::copy(n1.path("admin.kubeconfig"), &kubeconfig).unwrap();
    success(n2.run(&format!("backup {}", backup.display())));
    let copy = Machine::new("copy");
    assert_fails(
        &copy.run(&copy.setup(&format!("restore {}", backup.display()))),
        "seems to be running",
    );
    success(n2.etcdctl(&format!("snapshot save {}", snapshot.display())));
    assert_fails(
        &n2.run(&format!("backup {}", snapshot.display())),
        "is not a backup",
    );
    for machine in [&mut n1, &mut n2, &mut replacement] {
        machine.kill();
        assert_eq!(files_with_secrets(&machine.path("member")), "");
    }
    assert_eq!(
        files_with_secrets(&backup) + &files_with_secrets(&snapshot),
        ""
    );

    // The restored cluster has other addresses, and accepts the old credentials.
    let [mut r1, mut r2] = ["r1", "r2"].map(Machine::new);
    (r1.address, r2.address) = ("127.0.0.2", "127.0.0.3");
    let restore = format!("restore {}", backup.display());
    let wrong = r1
        .command(&r1.setup(&restore))
        .env("HOLDFAST_PASSPHRASE", "wrong")
        .output();
    assert_fails(&wrong.unwrap(), "passphrase is wrong");
    assert!(!r1.path("").exists());
    success(r1.run(&r1.setup(&format!("{restore} --no-start"))));
    r1.interrupt_setup();
    r2.join(&r1.create(&restore));
    r2.wait_for_members(&["r1", "r2"]);
    r2.assert_secret(&format!(
        "--kubeconfig {} --server {}",
        kubeconfig.display(),
        r2.url()
    ));
    assert!(whoami(&r2, &token).contains("serviceaccount:default:default"));
    assert_eq!(
        success(r2.etcdctl("get greeting --print-value-only")),
        "hello\n"
    );
}

/// Returns what the server says about a token.
fn whoami(machine: &Machine, token: &str) -> String {
    let ca = machine.path("pki/ca.crt");
    let flags = format!(
        "--kubeconfig /dev/null --server {} --certificate-authority {} --token {token}",
        machine.url(),
        ca.display()
    );
    format!("{:?}", machine.try_kubectl(&format!("auth whoami {flags}")))
}

#[test]
fn bad_joins_change_nothing_and_an_interrupted_one_can_be_repeated() {
    let [mut n1, mut n2, mut other] = ["n1", "n2", "other"].map(Machine::new);
    let join = n1.create("init --no-kubernetes");
    other.create("init");
    let new_token =
        |flags| join_arguments(&success(n1.run(&format!("token create {flags}")))).unwrap();
    let (expired, revoked) = (new_token("--ttl 1s"), new_token(""));
    let id = revoked.split('.').rev().nth(1).unwrap();
    assert!(success(n1.run("token list")).contains(id));
    success(n1.run(&format!("token revoke {id}")));
    eventually("the token to expire", || {
        success(n1.run("token list")).lines().count() == 2
    });

    let wrong = format!("{}{}", &join[..join.len() - 8], "0".repeat(8));
    let impostor = join.replace(&n1.url(), &other.url());
    for (arguments, expected) in [
        (&*expired, "expired"),
        (&revoked, "revoked"),
        (&wrong, "is wrong"),
        (&join[..join.len() - 1], "malformed"),
        (&impostor, "The token was not sent"),
        (
            &format!("{join} --set quota-backend-byte=1"),
            "did you mean",
        ),
    ] {
        assert_fails(&n2.run(&n2.setup(arguments)), expected);
        assert!(!n2.path("").exists());
    }
    n1.wait_for_members(&["n1"]);
    let config = fs::read(n1.path("holdfast.yaml")).unwrap();
    assert_fails(&n1.run(&n1.setup("init")), "already belongs to a member");
    assert_eq!(fs::read(n1.path("holdfast.yaml")).unwrap(), config);
    fs::create_dir_all(n2.path("member")).unwrap();
    assert_fails(&n2.run(&n2.setup("init")), "is not empty");
    fs::remove_dir(n2.path("member")).unwrap();

    // A plain store leaves all keys to its clients, and survives their deletion.
    success(n1.etcdctl("put /registry/pods/a b"));
    success(n1.etcdctl("del '' --from-key"));
    // The join is interrupted before its config file is written, and again before the member starts.
    success(n2.run(&n2.setup(&format!("{join} --no-start"))));
    n2.interrupt_setup();
    success(n2.run(&n2.setup(&format!("{join} --no-start"))));
    n2.join(&join);
    n2.wait_for_members(&["n1", "n2"]);
    assert!(!n2.path("admin.kubeconfig").exists());

    n2.kill();
    let n3 = Machine::new("n3");
    assert_fails(&n3.run(&n3.setup(&join)), "no quorum");
    let backup = n1.run(&format!(
        "backup {}",
        n1.dir.path().join("backup").display()
    ));
    assert!(
        backup.status.success() && String::from_utf8_lossy(&backup.stderr).contains("may lack"),
        "{backup:?}"
    );
    n2.restart();
    n2.wait_for_members(&["n1", "n2"]);

    other.kill();
    fs::remove_file(other.path("pki/encryption.yaml")).unwrap();
    assert_fails(
        &other.run(""),
        "copy it from another member or restore a backup",
    );
}

#[test]
fn a_server_with_a_certificate_from_the_kubernetes_ca_does_not_get_the_token() {
    let [n1, n2, mut impostor] = ["n1", "n2", "impostor"].map(Machine::new);
    let [(join, real), (_, mut forged)] = [&n1, &impostor].map(|machine| {
        let output = success(machine.run(&machine.setup("init --no-start")));
        let state = fs::read(machine.path("pki/cluster.json")).unwrap();
        let state: serde_json::Value = serde_json::from_slice(&state).unwrap();
        (join_arguments(&output).unwrap(), state)
    });
    // It gets any name certified by the Kubernetes CA, and knows the public certificate of the other.
    forged["api_ca"] = real["api_ca"].clone();
    forged["etcd_ca"]["current"] = real["api_ca"]["current"].clone();
    forged["etcd_ca"]["previous"] = real["etcd_ca"]["current"]["certificate"].clone();
    fs::write(impostor.path("pki/cluster.json"), forged.to_string()).unwrap();
    impostor.restart();
    let join = join.replace(&n1.url(), &impostor.url());
    assert_fails(&n2.run(&n2.setup(&join)), "it is an impostor");
    assert!(!impostor.log().contains("rejected a join"));
}

#[test]
fn keys_are_rotated_while_the_cluster_serves() {
    let ([n1, mut n2, mut n3], join) = three_members("init");
    n1.create_secret();
    let old = n1.dir.path().join("old.kubeconfig");
    let with_old_credentials = format!("--kubeconfig {} --server {}", old.display(), n2.url());
    fs::copy(n1.path("admin.kubeconfig"), &old).unwrap();

    let old_token = n1.kubectl("create token default");
    success(n1.run("rotate signing-key"));
    let new_token = n1.kubectl("create token default");
    let are_valid = || {
        [&old_token, &new_token].map(|token| whoami(&n2, token).contains("system:serviceaccount"))
    };
    assert_eq!(are_valid(), [true, true]);
    success(n2.run("rotate signing-key --finish"));
    assert_eq!(are_valid(), [false, true]);

    // One member misses the start of the rotation.
    n3.kill();
    n1.assert_secret("");
    let certificate = fs::read(n2.path("pki/apiserver.crt")).unwrap();
    success(n1.run("rotate ca"));
    eventually("new certificates", || {
        let read = n1.try_kubectl(&format!("get secret vault {with_old_credentials}"));
        assert!(read.status.success(), "{read:?}");
        fs::read(n2.path("pki/apiserver.crt")).unwrap() != certificate
    });
    n1.assert_secret(&with_old_credentials);
    assert_fails(&n1.run("rotate ca --finish"), "does not use the new CA");
    n3.restart();
    eventually("the end of the rotation", || {
        let output = n1.run("rotate ca --finish");
        check(output.status.success(), output)
    });
    eventually("the old CA to be rejected", || {
        let read = n1.try_kubectl(&format!(
            "get secret vault {with_old_credentials} --insecure-skip-tls-verify"
        ));
        check(
            String::from_utf8_lossy(&read.stderr).contains("logged in"),
            read,
        )
    });
    n2.restart();
    n2.wait_for_members(&["n1", "n2", "n3"]);
    n1.assert_secret("--context n3");
    let mut n4 = Machine::new("n4");
    assert_fails(&n4.run(&n4.setup(&join)), "CA has been rotated");
    // The CA's fingerprint is public, so the holder of an old token can put it in.
    let new_join = join_arguments(&success(n3.run("token create"))).unwrap();
    let secret_length = ".12345678.".len() + 32;
    let forged = format!(
        "{}{}",
        &new_join[..new_join.len() - secret_length],
        &join[join.len() - secret_length..]
    );
    assert_fails(&n4.run(&n4.setup(&forged)), "revoked");
    n4.join(&format!("{new_join} --replace n99"));
    assert!(n4.log().contains("There is no member n99"));
    assert!(!success(n1.run("status")).contains("differs"));
}

#[test]
fn members_with_different_cas_say_so() {
    let cluster = Cluster::new(2)
        .flag("--listen-api-urls=https://127.0.0.1:0")
        .flag("--insecure-peers");
    let mut cluster = cluster.started();
    let follower = 1 - cluster.leader();
    cluster
        .node(follower)
        .wait_for_log("differs from the leader's");
    eventually("the warning", || {
        let status = Command::new(holdfast())
            .args(["status", "--endpoints", &cluster.clients.join(",")])
            .output();
        String::from_utf8_lossy(&status.unwrap().stdout).contains("Copy ca.crt and ca.key")
    });
}
