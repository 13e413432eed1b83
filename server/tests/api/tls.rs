//! The TLS versions and cipher suites of all ports.

use holdfast_net::tls::{Protocol, Settings, Tls};
use holdfast_testkit::{Node, free_port};
use tempfile::TempDir;
use tokio::net::TcpStream;

const AES_128: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
const AES_256: &str = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";

async fn accepts(endpoint: &str, protocol: &Protocol) -> bool {
    let settings = Settings {
        insecure_skip_verify: true,
        protocol: protocol.clone(),
        ..Settings::default()
    };
    let stream = TcpStream::connect(endpoint).await.unwrap();
    Tls::open(settings)
        .unwrap()
        .connect("127.0.0.1", stream)
        .await
        .is_ok()
}

#[tokio::test]
async fn every_port_applies_the_tls_versions_and_cipher_suites() {
    let [aes_128, aes_256] =
        [AES_128, AES_256].map(|suite| Protocol::new("", "TLS1.2", &[suite.to_owned()]).unwrap().0);
    let tls_13 = Protocol::new("TLS1.3", "", &[]).unwrap().0;
    for (flag, allowed, forbidden) in [
        ("--tls-min-version=TLS1.3", &tls_13, &aes_128),
        ("--tls-max-version=TLS1.2", &aes_128, &tls_13),
        (&format!("--cipher-suites={AES_256}"), &aes_256, &aes_128),
    ] {
        for (names, extra_flags) in [
            // The client port uses the certificates of the API.
            ("api", ""),
            (
                "api client client-http metrics peer",
                "--auto-tls --peer-auto-tls --insecure-peers",
            ),
        ] {
            let (mut flags, mut endpoints) = (format!("{flag} {extra_flags}"), Vec::new());
            for name in names.split(' ') {
                let endpoint = format!("127.0.0.1:{}", free_port());
                flags += &format!(" --listen-{name}-urls=https://{endpoint}");
                endpoints.push(endpoint);
            }
            let dir = TempDir::new().unwrap();
            let node = Node::start_with(dir.path(), &Vec::from_iter(flags.split_whitespace()));
            endpoints.extend((names == "api").then(|| node.endpoint.clone()));
            for endpoint in endpoints {
                assert!(accepts(&endpoint, allowed).await, "{endpoint}: {flags}");
                assert!(!accepts(&endpoint, forbidden).await, "{endpoint}: {flags}");
            }
        }
    }
}
