//! A plain port that leads to one with TLS, so that the simple clients of these tests can reach it.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

/// Opens the port, and returns its address. It trusts `ca.crt` of the folder, and shows the certificate of `user` from there.
pub(crate) fn open(target: &str, folder: &Path, user: Option<&str>) -> String {
    open_for(b"http/1.1", target, folder, user)
}

/// The same for etcd's clients, as the API's first user.
pub(crate) fn open_for_grpc(target: &str, folder: &Path) -> String {
    open_for(b"h2", target, folder, Some("admin"))
}

fn open_for(protocol: &[u8], target: &str, folder: &Path, user: Option<&str>) -> String {
    let certificate =
        |name: &str| CertificateDer::from_pem_file(folder.join(format!("{name}.crt"))).unwrap();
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
            let key = PrivateKeyDer::from_pem_file(folder.join(format!("{name}.key"))).unwrap();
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
        while let Ok((mut near, _)) = listener.accept().await {
            let (connector, target) = (connector.clone(), target.clone());
            tokio::spawn(async move {
                let far = TcpStream::connect(target).await?;
                near.set_nodelay(true).and(far.set_nodelay(true))?;
                let mut far = connector
                    .connect("127.0.0.1".try_into().unwrap(), far)
                    .await?;
                tokio::io::copy_bidirectional(&mut near, &mut far).await
            });
        }
    };
    std::thread::spawn(move || runtime.block_on(serve));
    address
}
