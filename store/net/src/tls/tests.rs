//! Handshake tests: which certificates each side accepts, and reloading of changed files.

use std::fs;
use std::path::Path;

use holdfast_testkit::certificates::CertificateAuthority;
use rustls::pki_types::CertificateDer;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;

use super::*;
use crate::dialer::{Connector as _, Dialer};

fn identity(dir: &Path, name: &str) -> Identity {
    Identity {
        certificate: dir.join(format!("{name}.crt")),
        key: dir.join(format!("{name}.key")),
    }
}

/// Returns settings that present the certificate `name` and require one signed by `ca`.
fn settings_for(dir: &Path, name: &str) -> Settings {
    Settings {
        identity: Some(identity(dir, name)),
        ca_file: Some(dir.join("ca.crt")),
        client_auth: ClientAuthMode::Required,
        common_name_is_user: true,
        ..Settings::default()
    }
}

/// The result of a handshake on each side: the client's user name, and the server's certificate.
type HandshakeResults = (
    Result<Option<String>, String>,
    Result<CertificateDer<'static>, String>,
);

async fn handshake(server: &Arc<Tls>, client: &Arc<Tls>, host: &str) -> HandshakeResults {
    let (local, remote) = tokio::io::duplex(1 << 14);
    let (accepted, connected) = tokio::join!(server.accept(remote), client.connect(host, local));
    (
        accepted
            .map(|secured| secured.user.map(|user| user.to_string()))
            .map_err(|error| error.to_string()),
        connected
            .map(|stream| stream.get_ref().1.peer_certificates().unwrap()[0].clone())
            .map_err(|error| error.to_string()),
    )
}

#[tokio::test]
async fn certificates_must_be_valid_signed_by_the_ca_and_not_revoked() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let ca = CertificateAuthority::new(path, "ca");
    ca.issue("server", &["localhost"]);
    ca.issue("good", &[]);
    ca.issue("revoked", &[]);
    ca.issue_with("expired", &[], |params| {
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    });
    CertificateAuthority::new(path, "other").issue("foreign", &["localhost"]);
    ca.revoke("crl", &["revoked"]);
    let server = Settings {
        crl_file: Some(path.join("crl")),
        ..settings_for(path, "server")
    };
    let server = Tls::open(server).unwrap();
    for (name, expected_error) in [
        ("revoked", "Revoked"),
        ("expired", "expired"),
        ("foreign", "UnknownIssuer"),
    ] {
        let client = Tls::open(settings_for(path, name)).unwrap();
        let error = handshake(&server, &client, "localhost")
            .await
            .0
            .unwrap_err();
        assert!(error.contains(expected_error), "{name}: {error}");
    }
    let good = Tls::open(settings_for(path, "good")).unwrap();
    let (user, _) = handshake(&server, &good, "localhost").await;
    assert_eq!(user, Ok(Some("good".to_owned())));

    // The client also verifies the server.
    let (_, other_host) = handshake(&server, &good, "elsewhere").await;
    assert!(other_host.unwrap_err().contains("elsewhere"));
    let foreign = Tls::open(settings_for(path, "foreign")).unwrap();
    let (_, foreign) = handshake(&foreign, &good, "localhost").await;
    assert!(foreign.unwrap_err().contains("UnknownIssuer"));
    let anonymous = Settings {
        identity: None,
        ..settings_for(path, "good")
    };
    let anonymous = Tls::open(anonymous).unwrap();
    let (rejected, _) = handshake(&server, &anonymous, "localhost").await;
    assert!(rejected.unwrap_err().contains("no certificates"));
}

#[tokio::test]
async fn a_write_after_a_rejected_certificate_returns_the_tls_alert() {
    let dir = tempfile::tempdir().unwrap();
    let ca = CertificateAuthority::new(dir.path(), "ca");
    ca.issue("server", &["localhost"]);
    CertificateAuthority::new(dir.path(), "other").issue("foreign", &["localhost"]);
    let server = Tls::open(settings_for(dir.path(), "server")).unwrap();
    let client = Tls::open(settings_for(dir.path(), "foreign")).unwrap();
    let listener = TcpListener::bind("localhost:0").await.unwrap();
    let url = format!(
        "https://localhost:{}",
        listener.local_addr().unwrap().port()
    );
    let dialer = Dialer::new(Some(client));
    let accepted = async { server.accept(listener.accept().await.unwrap().0).await };
    let (accepted, connected) = tokio::join!(accepted, dialer.connect(&url));
    assert!(accepted.is_err());
    let mut connected = connected.unwrap();
    // The first write still succeeds if the other end has closed.
    let error = loop {
        if let Err(error) = connected.write_all(b"request").await {
            break error.to_string();
        }
        tokio::task::yield_now().await;
    };
    assert!(error.contains("alert"), "{error}");
}

#[tokio::test]
async fn handshakes_between_members_do_not_wait_for_those_of_clients() {
    for (is_peer, expected) in [(true, "tls-members-0"), (false, "handshake-")] {
        let settings = Settings {
            insecure_skip_verify: true,
            is_peer,
            ..Settings::default()
        };
        let tls = Tls::open(settings).unwrap();
        let handshake = async { Ok(std::thread::current().name().unwrap().to_owned()) };
        let thread = tls.offload(handshake).await.unwrap();
        assert!(thread.starts_with(expected), "{thread}");
    }
}

#[tokio::test]
async fn only_allowed_names_are_accepted_on_both_sides() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let ca = CertificateAuthority::new(path, "ca");
    ca.issue("one", &["localhost", "one.example"]);
    ca.issue("two", &["localhost", "two.example"]);
    let two = Tls::open(settings_for(path, "two")).unwrap();
    let strings =
        |strings: &[&str]| -> Vec<String> { strings.iter().map(|&text| text.to_owned()).collect() };
    for (allowed, is_accepted) in [
        (AllowedNames::CommonNames(strings(&["two", "three"])), true),
        (AllowedNames::CommonNames(strings(&["two.example"])), false),
        (AllowedNames::Hosts(strings(&["two.example"])), true),
        (AllowedNames::Hosts(strings(&["one.example"])), false),
    ] {
        let one = Settings {
            allowed: allowed.clone(),
            ..settings_for(path, "one")
        };
        let one = Tls::open(one).unwrap();
        let as_client = handshake(&one, &two, "localhost").await.0;
        let as_server = handshake(&two, &one, "localhost").await.1;
        assert_eq!(as_client.is_ok(), is_accepted, "{allowed:?}: {as_client:?}");
        assert_eq!(as_server.is_ok(), is_accepted, "{allowed:?}");
    }
}

#[tokio::test]
async fn the_next_handshake_uses_changed_files_unless_they_are_broken() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path();
    let ca = CertificateAuthority::new(path, "ca");
    ca.issue("server", &["localhost"]);
    let server = Tls::open(settings_for(path, "server")).unwrap();
    let first = handshake(&server, &server, "localhost").await.1.unwrap();
    ca.issue_with("server", &["localhost"], |params| {
        params.not_after = rcgen::date_time_ymd(2040, 1, 1);
    });
    let second = handshake(&server, &server, "localhost").await.1.unwrap();
    assert_ne!(first, second);
    let expires = server.expiries();
    assert_eq!(expires[0], (path.join("server.crt"), 2_208_988_800));
    fs::write(path.join("server.crt"), "nonsense").unwrap();
    let third = handshake(&server, &server, "localhost").await.1.unwrap();
    assert_eq!(second, third);
    assert!(Tls::open(settings_for(path, "server")).is_err());
}

#[tokio::test]
async fn clients_with_a_copy_of_a_self_signed_certificate_trust_it() {
    let dir = tempfile::tempdir().unwrap();
    let generated = identity(&dir.path().join("fixtures/client"), "cert");
    let settings = Settings {
        identity: Some(generated.clone()),
        self_signed: Some(SelfSignedOptions {
            hosts: vec!["localhost".to_owned()],
            years: 1,
        }),
        insecure_skip_verify: true,
        ..Settings::default()
    };
    let server = Tls::open(settings.clone()).unwrap();
    let client = |ca_file| {
        let settings = Settings {
            ca_file: Some(ca_file),
            ..Settings::default()
        };
        Tls::open(settings).unwrap()
    };
    let first = client(generated.certificate.clone());
    let presented = handshake(&server, &first, "localhost").await.1.unwrap();
    // The certificate is reused after a restart.
    let again = Tls::open(settings).unwrap();
    assert_eq!(
        handshake(&again, &first, "localhost").await.1,
        Ok(presented)
    );
    CertificateAuthority::new(dir.path(), "ca");
    let other = client(dir.path().join("ca.crt"));
    assert!(handshake(&again, &other, "localhost").await.1.is_err());
    // With self-signed certificates on both sides, verification is skipped.
    assert!(handshake(&again, &server, "elsewhere").await.1.is_ok());
}
