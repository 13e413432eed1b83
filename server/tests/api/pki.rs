//! The API's certificate folder may come from another tool.

use std::path::Path;
use std::process::Command;

use holdfast_testkit::Node;
use tempfile::TempDir;

use crate::relay;
use crate::shared::Api;
use crate::wire::{Connection, get};

fn openssl(folder: &Path, words: &str) {
    let output = Command::new("openssl")
        .args(words.split(' '))
        .current_dir(folder)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_ca_key_of_kubeadm_is_used_as_it_is() {
    for (generate, label) in [
        ("genrsa -traditional -out ca.key 2048", "RSA PRIVATE KEY"),
        (
            "ecparam -genkey -noout -name prime256v1 -out ca.key",
            "EC PRIVATE KEY",
        ),
    ] {
        let folder = TempDir::new().unwrap();
        let pki = folder.path().join("pki");
        std::fs::create_dir(&pki).unwrap();
        openssl(&pki, generate);
        openssl(
            &pki,
            "req -x509 -key ca.key -subj /CN=kubernetes -days 2 -out ca.crt",
        );
        let key = std::fs::read_to_string(pki.join("ca.key")).unwrap();
        assert!(key.contains(label));
        let api = Api::start_in(folder, &[]);
        let admin = relay::open(&api.secure, &pki, Some("admin"));
        Connection::open(&admin)
            .unwrap()
            .call(&get("/api/v1/secrets"))
            .unwrap()
            .ok(200);
        assert_eq!(std::fs::read_to_string(pki.join("ca.key")).unwrap(), key);
    }
}

#[test]
fn an_unreadable_key_is_kept_and_nobody_is_advised_to_delete_it() {
    let folder = Api::start().stop();
    let pki = folder.path().join("pki");
    std::fs::remove_file(pki.join("admin.crt")).unwrap();
    std::fs::write(pki.join("ca.key"), "damaged").unwrap();
    let (code, log) = Node::launch(
        &[],
        folder.path(),
        &["--listen-api-urls=https://127.0.0.1:0"],
    )
    .wait();
    let error = log.last().unwrap();
    assert!(
        code == Some(1) && error.contains("ca.key") && error.contains("backup"),
        "{error}"
    );
    assert!(
        !error.contains("delete") && !error.contains("remove"),
        "{error}"
    );
    assert_eq!(
        std::fs::read_to_string(pki.join("ca.key")).unwrap(),
        "damaged"
    );
}
