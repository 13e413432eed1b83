//! TLS for incoming and outgoing connections.
//!
//! Certificates, CAs and revocation lists are files that are reloaded when a handshake finds them changed, so rotation
//! needs no restart. Open connections are not affected. Session resumption is disabled, so every connection presents
//! its certificate.
//!
//! A handshake takes up to a millisecond of CPU time, so handshakes run on a few dedicated threads instead of the
//! threads that serve requests. Peer handshakes have their own thread: a member must connect within an election
//! timeout, even while thousands of clients reconnect.
//!
//! - `protocol`: versions and cipher suites. `verify`: certificate verification.
//! - `load`: reads the files. `self_signed`: generates certificates.

mod load;
mod protocol;
mod self_signed;
mod verify;

use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::available_parallelism;

use arc_swap::ArcSwap;
use bytes::Bytes;
use load::Loaded;
pub use load::certificates_pem;
pub use protocol::Protocol;
use rustls::pki_types::ServerName;
pub use self_signed::{SelfSignedOptions, write_private_file};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
pub use verify::{AllowedNames, CertificateSubject, matches_host};

use crate::shard::Shards;

/// The paths of a certificate and its key, both in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, followed by its intermediates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Whether client certificates are requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuthMode {
    /// No certificate is requested.
    #[default]
    Disabled,
    /// A certificate is optional. The handshake accepts any, and [`PresentedCertificate`] records whether it is
    /// trusted.
    Optional,
    /// A trusted certificate is required.
    Required,
}

/// The TLS settings of one port or one class of connections.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The server certificate. Without it, only outgoing connections are possible.
    pub identity: Option<Identity>,
    /// Another server certificate, for clients that request this server name (SNI).
    pub named_identity: Option<(&'static str, Identity)>,
    /// The client certificate, if it differs from `identity`.
    pub client_identity: Option<Identity>,
    /// If set, `identity` is generated at startup unless it exists.
    pub self_signed: Option<SelfSignedOptions>,
    /// The trusted CAs. Defaults to the system roots.
    pub ca_file: Option<PathBuf>,
    /// The trusted CAs as inline PEM, instead of a file.
    pub ca_bundle: Option<Bytes>,
    /// Additional trusted CAs.
    pub extra_ca_file: Option<PathBuf>,
    /// The CAs of authenticating proxies, which act on behalf of other users. Used only if client certificates are
    /// requested.
    pub proxy_ca_file: Option<PathBuf>,
    /// The client certificate and key as inline PEM, instead of files.
    pub client_pem: Option<Bytes>,
    /// Whether client certificates are requested.
    pub client_auth: ClientAuthMode,
    /// Whether the common name of a client certificate is taken as the user name.
    pub common_name_is_user: bool,
    /// Whether server certificates are not verified. Self-signed peer certificates cannot be.
    pub insecure_skip_verify: bool,
    /// A certificate revocation list.
    pub crl_file: Option<PathBuf>,
    /// The names that remote certificates must have.
    pub allowed: AllowedNames,
    /// Versions and cipher suites.
    pub protocol: Protocol,
    /// Whether outgoing connections negotiate HTTP/1.1 instead of HTTP/2.
    pub is_http_1: bool,
    /// Whether these are peer connections.
    pub is_peer: bool,
}

/// TLS for one port or one class of connections.
pub struct Tls {
    settings: Settings,
    loaded: ArcSwap<Loaded>,
}

/// A certificate that a client has presented. The client has proven that it holds the key.
#[derive(Clone, Debug)]
pub struct PresentedCertificate {
    /// The certificate in DER.
    pub certificate: Bytes,
    /// Whether it was valid at the time of the handshake and signed by a trusted CA.
    pub is_trusted: bool,
    /// Whether it was valid and signed by a proxy CA.
    pub is_proxy: bool,
}

/// An incoming connection after its TLS handshake.
pub struct AcceptedTls<S> {
    /// The encrypted stream.
    pub stream: Box<server::TlsStream<S>>,
    /// Whether HTTP/2 was negotiated.
    pub is_http2: bool,
    /// The client certificate, if one was presented.
    pub client_certificate: Option<PresentedCertificate>,
    /// The user named by the certificate, if [`Settings::common_name_is_user`] is set.
    pub user: Option<Arc<str>>,
}

/// The handshake threads: half as many as there are cores, so that handshakes cannot occupy all of them.
static HANDSHAKE_THREADS: LazyLock<Option<Shards>> = LazyLock::new(|| {
    let cores = available_parallelism().map_or(1, usize::from);
    start_threads("handshake", cores / 2)
});

/// The thread for peer handshakes.
static PEER_HANDSHAKE_THREAD: LazyLock<Option<Shards>> =
    LazyLock::new(|| start_threads("tls-members", 1));

fn start_threads(name: &str, count: usize) -> Option<Shards> {
    let started = Shards::start_named(name, count);
    let started = started.inspect_err(|error| {
        tracing::warn!(%error, "cannot start the TLS handshake threads; handshakes may delay requests");
    });
    started.ok()
}

/// The round-robin counter for handshake threads.
static NEXT_THREAD: AtomicUsize = AtomicUsize::new(0);

impl Tls {
    /// Loads all files for the first time. An error names the file.
    pub fn open(settings: Settings) -> io::Result<Arc<Self>> {
        if let (Some(self_signed), Some(identity)) = (&settings.self_signed, &settings.identity) {
            self_signed.ensure_exists(identity)?;
        }
        let loaded = ArcSwap::from_pointee(settings.load()?);
        Ok(Arc::new(Self { settings, loaded }))
    }

    /// Returns the configuration, reloading it if the files have changed. If reloading fails, the previous one is kept.
    fn current(&self) -> Arc<Loaded> {
        let known = self.loaded.load_full();
        let stamps = self.settings.stamps();
        if stamps == known.stamps {
            return known;
        }
        let fresh = match self.settings.load() {
            Ok(loaded) => {
                tracing::info!("reloaded certificates; new connections use them");
                loaded
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "cannot reload certificates; keeping the old ones until the files change again"
                );
                Loaded {
                    stamps,
                    ..(*known).clone()
                }
            }
        };
        let fresh = Arc::new(fresh);
        self.loaded.store(fresh.clone());
        fresh
    }

    /// Returns the expiry of each certificate file, as a Unix timestamp.
    pub fn expiries(&self) -> Vec<(PathBuf, i64)> {
        self.current().expiries.clone()
    }

    /// Runs a handshake on a handshake thread. Dropping the future cancels it.
    async fn offload<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let threads: &Option<Shards> = match self.settings.is_peer {
            true => &PEER_HANDSHAKE_THREAD,
            false => &HANDSHAKE_THREADS,
        };
        let threads = threads.as_ref().map(Shards::handles).unwrap_or_default();
        let index = NEXT_THREAD.fetch_add(1, Ordering::Relaxed) % threads.len().max(1);
        let thread = threads.get(index).cloned().unwrap_or_else(Handle::current);
        // A `JoinSet` aborts its tasks on drop.
        let mut running = JoinSet::new();
        running.spawn_on(handshake, &thread);
        match running.join_next().await {
            Some(Ok(done)) => done,
            _ => Err(io::Error::other("the TLS handshake was cancelled")),
        }
    }

    /// Performs the server side of a handshake. The caller applies a timeout.
    pub async fn accept<S>(self: &Arc<Self>, stream: S) -> io::Result<AcceptedTls<S>>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let tls = self.clone();
        self.offload(async move {
            let loaded = tls.current();
            let config = loaded.server.clone();
            let config =
                config.ok_or_else(|| io::Error::other("no server certificate is configured"))?;
            let stream = Box::new(TlsAcceptor::from(config).accept(stream).await?);
            let (_, session) = stream.get_ref();
            let is_http2 = matches!(session.alpn_protocol(), Some(b"h2"));
            let chain = session.peer_certificates().and_then(<[_]>::split_first);
            let client_certificate = chain.zip(loaded.clients.as_ref());
            let client_certificate =
                client_certificate.map(|((own, issuers), clients)| clients.inspect(own, issuers));
            let named = client_certificate
                .as_ref()
                .filter(|presented| presented.is_trusted && tls.settings.common_name_is_user);
            Ok(AcceptedTls {
                user: named
                    .and_then(|presented| verify::common_name(&presented.certificate))
                    .map(Arc::from),
                stream,
                is_http2,
                client_certificate,
            })
        })
        .await
    }

    /// Performs the client side of a handshake, and verifies that the server is `host`. The caller applies a timeout.
    pub async fn connect<S>(
        self: &Arc<Self>,
        host: &str,
        stream: S,
    ) -> io::Result<client::TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let tls = self.clone();
        let host = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        self.offload(async move {
            let config = tls.current().client.clone();
            let connected = TlsConnector::from(config).connect(host, stream).await;
            connected.map_err(|error| match error.get_ref() {
                Some(cause) if is_plaintext_response(cause) => {
                    io::Error::other("the server does not use TLS at this address; use http")
                }
                _ => error,
            })
        })
        .await
    }
}

fn is_plaintext_response(cause: &(dyn std::error::Error + Send + Sync + 'static)) -> bool {
    matches!(
        cause.downcast_ref::<rustls::Error>(),
        Some(rustls::Error::InvalidMessage(
            rustls::InvalidMessage::InvalidContentType
        ))
    )
}

#[cfg(test)]
mod tests;
