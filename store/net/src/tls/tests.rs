//! Two ends that meet: whom each of them accepts, and what changes when the files do.

use std::fs;
use std::path::Path;

use holdfast_testkit::certificates::CertificateAuthority;
use rustls::pki_types::CertificateDer;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;

use super::*;
use crate::dialer::{Connector as _, Dialer};

fn identity(folder: &Path, name: &str) -> Identity {
    Identity {
        certificate: folder.join(format!("{name}.crt")),
        key: folder.join(format!("{name}.key")),
    }
}

/// A side that shows the certificate of this name, and needs one of the authority `ca`.
fn side(folder: &Path, name: &str) -> Settings {
    Settings {
        identity: Some(identity(folder, name)),
        authorities: Some(folder.join("ca.crt")),
        clients: Clients::Required,
        names_users: true,
        ..Settings::default()
    }
}

/// What each side has after the handshake: the name of the client, and the certificate of the server.
type Met = (
    Result<Option<String>, String>,
    Result<CertificateDer<'static>, String>,
);

async fn meet(server: &Arc<Tls>, client: &Arc<Tls>, host: &str) -> Met {
    let (near, far) = tokio::io::duplex(1 << 14);
    let (accepted, connected) = tokio::join!(server.accept(far), client.connect(host, near));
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
async fn certificates_must_be_valid_of_the_authority_and_not_revoked() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let authority = CertificateAuthority::new(path, "ca");
    authority.issue("server", &["localhost"]);
    authority.issue("good", &[]);
    authority.issue("revoked", &[]);
    authority.issue_with("expired", &[], |params| {
        params.not_after = rcgen::date_time_ymd(2021, 1, 1);
    });
    CertificateAuthority::new(path, "other").issue("foreign", &["localhost"]);
    authority.revoke("crl", &["revoked"]);
    let server = Settings {
        revoked: Some(path.join("crl")),
        ..side(path, "server")
    };
    let server = Tls::open(server).unwrap();
    for (name, complaint) in [
        ("revoked", "Revoked"),
        ("expired", "expired"),
        ("foreign", "UnknownIssuer"),
    ] {
        let client = Tls::open(side(path, name)).unwrap();
        let refusal = meet(&server, &client, "localhost").await.0.unwrap_err();
        assert!(refusal.contains(complaint), "{name}: {refusal}");
    }
    let good = Tls::open(side(path, "good")).unwrap();
    let (user, _) = meet(&server, &good, "localhost").await;
    assert_eq!(user, Ok(Some("good".to_owned())));

    // The client checks the server as well.
    let (_, other_host) = meet(&server, &good, "elsewhere").await;
    assert!(other_host.unwrap_err().contains("elsewhere"));
    let foreign = Tls::open(side(path, "foreign")).unwrap();
    let (_, foreign) = meet(&foreign, &good, "localhost").await;
    assert!(foreign.unwrap_err().contains("UnknownIssuer"));
    let nameless = Settings {
        identity: None,
        ..side(path, "good")
    };
    let nameless = Tls::open(nameless).unwrap();
    let (refused, _) = meet(&server, &nameless, "localhost").await;
    assert!(refused.unwrap_err().contains("no certificates"));
}

#[tokio::test]
async fn a_write_to_a_server_that_refused_the_certificate_names_the_refusal() {
    let folder = tempfile::tempdir().unwrap();
    let authority = CertificateAuthority::new(folder.path(), "ca");
    authority.issue("server", &["localhost"]);
    CertificateAuthority::new(folder.path(), "other").issue("foreign", &["localhost"]);
    let server = Tls::open(side(folder.path(), "server")).unwrap();
    let client = Tls::open(side(folder.path(), "foreign")).unwrap();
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
    let refusal = loop {
        if let Err(error) = connected.write_all(b"question").await {
            break error.to_string();
        }
        tokio::task::yield_now().await;
    };
    assert!(refusal.contains("alert"), "{refusal}");
}

#[tokio::test]
async fn handshakes_between_members_do_not_wait_for_those_of_clients() {
    for (is_between_members, expected) in [(true, "tls-members-0"), (false, "handshake-")] {
        let settings = Settings {
            trusts_any_server: true,
            is_between_members,
            ..Settings::default()
        };
        let tls = Tls::open(settings).unwrap();
        let handshake = async { Ok(std::thread::current().name().unwrap().to_owned()) };
        let thread = tls.aside(handshake).await.unwrap();
        assert!(thread.starts_with(expected), "{thread}");
    }
}

#[tokio::test]
async fn only_allowed_names_are_accepted_on_both_sides() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let authority = CertificateAuthority::new(path, "ca");
    authority.issue("one", &["localhost", "one.example"]);
    authority.issue("two", &["localhost", "two.example"]);
    let two = Tls::open(side(path, "two")).unwrap();
    let texts =
        |texts: &[&str]| -> Vec<String> { texts.iter().map(|&text| text.to_owned()).collect() };
    for (allowed, is_accepted) in [
        (Allowed::CommonNames(texts(&["two", "three"])), true),
        (Allowed::CommonNames(texts(&["two.example"])), false),
        (Allowed::Hosts(texts(&["two.example"])), true),
        (Allowed::Hosts(texts(&["one.example"])), false),
    ] {
        let one = Settings {
            allowed: allowed.clone(),
            ..side(path, "one")
        };
        let one = Tls::open(one).unwrap();
        let as_client = meet(&one, &two, "localhost").await.0;
        let as_server = meet(&two, &one, "localhost").await.1;
        assert_eq!(as_client.is_ok(), is_accepted, "{allowed:?}: {as_client:?}");
        assert_eq!(as_server.is_ok(), is_accepted, "{allowed:?}");
    }
}

#[tokio::test]
async fn the_next_handshake_uses_changed_files_unless_they_are_broken() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path();
    let authority = CertificateAuthority::new(path, "ca");
    authority.issue("server", &["localhost"]);
    let server = Tls::open(side(path, "server")).unwrap();
    let first = meet(&server, &server, "localhost").await.1.unwrap();
    authority.issue_with("server", &["localhost"], |params| {
        params.not_after = rcgen::date_time_ymd(2040, 1, 1);
    });
    let second = meet(&server, &server, "localhost").await.1.unwrap();
    assert_ne!(first, second);
    let expires = server.expiries();
    assert_eq!(expires[0], (path.join("server.crt"), 2_208_988_800));
    fs::write(path.join("server.crt"), "nonsense").unwrap();
    let third = meet(&server, &server, "localhost").await.1.unwrap();
    assert_eq!(second, third);
    assert!(Tls::open(side(path, "server")).is_err());
}

#[tokio::test]
async fn clients_with_a_copy_of_a_made_certificate_trust_it() {
    let folder = tempfile::tempdir().unwrap();
    let made = identity(&folder.path().join("fixtures/client"), "cert");
    let settings = Settings {
        identity: Some(made.clone()),
        making: Some(Making {
            hosts: vec!["localhost".to_owned()],
            years: 1,
        }),
        trusts_any_server: true,
        ..Settings::default()
    };
    let server = Tls::open(settings.clone()).unwrap();
    let client = |authorities| {
        let settings = Settings {
            authorities: Some(authorities),
            ..Settings::default()
        };
        Tls::open(settings).unwrap()
    };
    let first = client(made.certificate.clone());
    let shown = meet(&server, &first, "localhost").await.1.unwrap();
    // It stays after a restart.
    let again = Tls::open(settings).unwrap();
    assert_eq!(meet(&again, &first, "localhost").await.1, Ok(shown));
    CertificateAuthority::new(folder.path(), "ca");
    let other = client(folder.path().join("ca.crt"));
    assert!(meet(&again, &other, "localhost").await.1.is_err());
    // Where everybody makes certificates, nobody is checked.
    assert!(meet(&again, &server, "elsewhere").await.1.is_ok());
}
