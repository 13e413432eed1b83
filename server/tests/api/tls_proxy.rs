//! A plaintext-to-TLS proxy, so that the simple clients of these tests can reach TLS ports.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

/// Starts a proxy to `target` and returns its address. It trusts `ca.crt` in `dir`, and presents the certificate of
/// `user` from the same directory.
pub(crate) fn open(target: &str, dir: &Path, user: Option<&str>) -> String {
    open_for(b"http/1.1", target, dir, user)
}

/// Like [`open`], but for gRPC clients, and authenticates as the admin.
pub(crate) fn open_for_grpc(target: &str, dir: &Path) -> String {
    open_for(b"h2", target, dir, Some("admin"))
}

fn open_for(protocol: &[u8], target: &str, dir: &Path, user: Option<&str>) -> String {
    let certificate =
        |name: &str| CertificateDer::from_pem_file(dir.join(format!("{name}.crt"))).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca")).unwrap();
    let config =
        ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let config = config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let mut config = match user {
        Some(name) => {
            let key = PrivateKeyDer::from_pem_file(dir.join(format!("{name}.key"))).unwrap();
            config
                .with_client_auth_cert(vec![certificate(name)], key)
                .unwrap()
        }
        None => config.with_no_client_auth(),
    };
    config.alpn_protocols = vec![protocol.to_vec()];
    let (connector, target) = (TlsConnector::from(Arc::new(config)), target.to_owned());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serve = async move {
        while let Ok((mut downstream, _)) = listener.accept().await {
            let (connector, target) = (connector.clone(), target.clone());
            tokio::spawn(async move {
                let upstream = TcpStream::connect(target).await?;
                downstream
                    .set_nodelay(true)
                    .and(upstream.set_nodelay(true))?;
                let mut upstream = connector
                    .connect("127.0.0.1".try_into().unwrap(), upstream)
                    .await?;
                tokio::io::copy_bidirectional(&mut downstream, &mut upstream).await
            });
        }
    };
    std::thread::spawn(move || runtime.block_on(serve));
    address
}
