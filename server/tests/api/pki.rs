//! The API server's certificate directory may have been created by another tool.

use std::path::Path;
use std::process::Command;

use holdfast_testkit::Node;
use tempfile::TempDir;

use crate::api::harness::Api;
use crate::api::http_client::{Connection, get};
use crate::api::tls_proxy;

fn openssl(dir: &Path, arguments: &str) {
    let output = Command::new("openssl")
        .args(arguments.split(' '))
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn kubeadm_ca_key_is_used_unchanged() {
    for (generate, label) in [
        ("genrsa -traditional -out ca.key 2048", "RSA PRIVATE KEY"),
        (
            "ecparam -genkey -noout -name prime256v1 -out ca.key",
            "EC PRIVATE KEY",
        ),
    ] {
        let dir = TempDir::new().unwrap();
        let pki = dir.path().join("pki");
        std::fs::create_dir(&pki).unwrap();
        openssl(&pki, generate);
        openssl(
            &pki,
            "req -x509 -key ca.key -subj /CN=kubernetes -days 2 -out ca.crt",
        );
        let key = std::fs::read_to_string(pki.join("ca.key")).unwrap();
        assert!(key.contains(label));
        let api = Api::start_in(dir, &[]);
        let admin = tls_proxy::open(&api.secure, &pki, Some("admin"));
        Connection::open(&admin)
            .unwrap()
            .call(&get("/api/v1/secrets"))
            .unwrap()
            .ok(200);
        assert_eq!(std::fs::read_to_string(pki.join("ca.key")).unwrap(), key);
    }
}

#[test]
fn unreadable_ca_key_is_kept_and_the_error_does_not_suggest_deleting_it() {
    let dir = Api::start().stop();
    let pki = dir.path().join("pki");
    std::fs::remove_file(pki.join("admin.crt")).unwrap();
    std::fs::write(pki.join("ca.key"), "damaged").unwrap();
    let (code, log) =
        Node::launch(&[], dir.path(), &["--listen-api-urls=https://127.0.0.1:0"]).wait();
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
