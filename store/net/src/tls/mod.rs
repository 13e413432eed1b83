//! TLS, for connections that come in and for those that a node makes.
//!
//! Certificates, authorities and revocations are files. Each handshake uses what the files hold at that moment, so a new
//! certificate needs no restart; connections that are open stay open. Every connection shows its certificate anew: none
//! is resumed.
//!
//! A handshake takes up to a millisecond of computing. So handshakes run on threads of their own, a few at a time, and the
//! threads that serve connections are free for requests. Those between members have one for themselves: a member must
//! connect within an election timeout, also while thousands of clients connect again.
//!
//! - `protocol`: versions and ciphers. `verify`: which certificates are accepted.
//! - `load`: reads the files. `made`: certificates that a node makes for itself.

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
pub use load::public_parts;
pub use protocol::Protocol;
use rustls::pki_types::ServerName;
pub use self_signed::{Making, write};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
pub use verify::{Allowed, Holder, is_for};

use crate::shard::Shards;

/// A certificate and its key: the names of PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, and those of its issuers after it.
    pub certificate: PathBuf,
    /// Its key.
    pub key: PathBuf,
}

/// Whether clients show a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Clients {
    /// They are not asked for one.
    #[default]
    Unasked,
    /// They may. The handshake takes any certificate, and [`Shown`] tells who has signed it.
    Asked,
    /// They must.
    Required,
}

/// What one port, or one kind of connections, needs for TLS.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// What is shown to clients. Without it, this side only makes connections.
    pub identity: Option<Identity>,
    /// What is shown to servers, if that is something else.
    pub client_identity: Option<Identity>,
    /// If set, `identity` is made at the start unless it is there.
    pub making: Option<Making>,
    /// The authorities that the others' certificates come from; those of the system if none.
    pub authorities: Option<PathBuf>,
    /// These authorities as PEM, if they are not in a file.
    pub bundle: Option<Bytes>,
    /// More authorities, beside those.
    pub more_authorities: Option<PathBuf>,
    /// The authorities of proxies, which speak for other users. Only where clients are asked for a certificate.
    pub proxy_authorities: Option<PathBuf>,
    /// What is shown to servers, as PEM with certificate and key, if it is not in files.
    pub client_pem: Option<Bytes>,
    /// Whether clients show a certificate.
    pub clients: Clients,
    /// Whether the common name of a client's certificate is the name of a user.
    pub names_users: bool,
    /// Whether servers are not checked: where all make their own certificates, nobody can.
    pub trusts_any_server: bool,
    /// A list of revoked certificates.
    pub revoked: Option<PathBuf>,
    /// Which names the others' certificates must have.
    pub allowed: Allowed,
    /// Versions and ciphers.
    pub protocol: Protocol,
    /// Whether the connections that this side makes are for HTTP/1.1, and not for HTTP/2.
    pub is_http_1: bool,
    /// Whether the connections are those between members.
    pub is_between_members: bool,
}

/// TLS for one port, or for one kind of connections.
pub struct Tls {
    settings: Settings,
    loaded: ArcSwap<Loaded>,
}

/// A certificate that a client has shown. The client has its key.
#[derive(Clone, Debug)]
pub struct Shown {
    /// In DER.
    pub certificate: Bytes,
    /// Whether it was valid at the handshake, and comes from a trusted authority.
    pub is_trusted: bool,
    /// The same with the authorities of proxies.
    pub is_of_proxy: bool,
}

/// A connection of a client after its handshake.
pub struct Secured<S> {
    /// What HTTP runs on.
    pub stream: Box<server::TlsStream<S>>,
    /// Whether both sides agreed on HTTP/2.
    pub is_http2: bool,
    /// The client's certificate, if it has one.
    pub shown: Option<Shown>,
    /// The user that this certificate names, if the settings say that it names one.
    pub user: Option<Arc<str>>,
}

/// The threads for handshakes: half as many as there are cores, so that handshakes alone never take all of them.
static THREADS: LazyLock<Option<Shards>> = LazyLock::new(|| {
    let cores = available_parallelism().map_or(1, usize::from);
    start_threads("handshake", cores / 2)
});

/// The thread for handshakes between members.
static MEMBERS: LazyLock<Option<Shards>> = LazyLock::new(|| start_threads("tls-members", 1));

fn start_threads(kind: &str, count: usize) -> Option<Shards> {
    let started = Shards::start_as(kind, count);
    let started = started.inspect_err(|error| {
        tracing::warn!(%error, "there are no threads for TLS handshakes, so they may delay requests");
    });
    started.ok()
}

/// The thread whose turn is next.
static TURN: AtomicUsize = AtomicUsize::new(0);

impl Tls {
    /// Reads all files for the first time. An error names the file.
    pub fn open(settings: Settings) -> io::Result<Arc<Self>> {
        if let (Some(making), Some(identity)) = (&settings.making, &settings.identity) {
            making.make(identity)?;
        }
        let loaded = ArcSwap::from_pointee(settings.load()?);
        Ok(Arc::new(Self { settings, loaded }))
    }

    /// What the files hold now. If they cannot be used, what they held before.
    fn current(&self) -> Arc<Loaded> {
        let known = self.loaded.load_full();
        let stamps = self.settings.stamps();
        if stamps == known.stamps {
            return known;
        }
        let fresh = match self.settings.load() {
            Ok(loaded) => {
                tracing::info!("certificates have changed; new connections use the new ones");
                loaded
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "certificates have changed and cannot be used; the old ones stay in use until the files change again"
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

    /// When the certificates of each file expire, in seconds since 1970.
    pub fn expiries(&self) -> Vec<(PathBuf, i64)> {
        self.current().expiries.clone()
    }

    /// Does a handshake on another thread. If nobody waits for it any more, it is given up.
    async fn aside<T: Send + 'static>(
        &self,
        handshake: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let threads: &Option<Shards> = match self.settings.is_between_members {
            true => &MEMBERS,
            false => &THREADS,
        };
        let threads = threads.as_ref().map(Shards::handles).unwrap_or_default();
        let turn = TURN.fetch_add(1, Ordering::Relaxed) % threads.len().max(1);
        let thread = threads.get(turn).cloned().unwrap_or_else(Handle::current);
        // A set ends its tasks when it is dropped.
        let mut running = JoinSet::new();
        running.spawn_on(handshake, &thread);
        match running.join_next().await {
            Some(Ok(done)) => done,
            _ => Err(io::Error::other("the handshake was given up")),
        }
    }

    /// Does the handshake with a client. The caller sets a time limit.
    pub async fn accept<S>(self: &Arc<Self>, stream: S) -> io::Result<Secured<S>>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let tls = self.clone();
        self.aside(async move {
            let loaded = tls.current();
            let config = loaded.server.clone();
            let config =
                config.ok_or_else(|| io::Error::other("there is no certificate to show"))?;
            let stream = Box::new(TlsAcceptor::from(config).accept(stream).await?);
            let (_, session) = stream.get_ref();
            let is_http2 = matches!(session.alpn_protocol(), Some(b"h2"));
            let chain = session.peer_certificates().and_then(<[_]>::split_first);
            let shown = chain.zip(loaded.clients.as_ref());
            let shown = shown.map(|((own, issuers), clients)| clients.judge(own, issuers));
            let named = shown
                .as_ref()
                .filter(|shown| shown.is_trusted && tls.settings.names_users);
            Ok(Secured {
                user: named
                    .and_then(|shown| verify::common_name(&shown.certificate))
                    .map(Arc::from),
                stream,
                is_http2,
                shown,
            })
        })
        .await
    }

    /// Does the handshake with a server that must be `host`. The caller sets a time limit.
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
        self.aside(async move {
            let config = tls.current().client.clone();
            let connected = TlsConnector::from(config).connect(host, stream).await;
            connected.map_err(|error| match error.get_ref() {
                Some(cause) if speaks_no_tls(cause) => {
                    io::Error::other("the server does not speak TLS there; use http")
                }
                _ => error,
            })
        })
        .await
    }
}

fn speaks_no_tls(cause: &(dyn std::error::Error + Send + Sync + 'static)) -> bool {
    matches!(
        cause.downcast_ref::<rustls::Error>(),
        Some(rustls::Error::InvalidMessage(
            rustls::InvalidMessage::InvalidContentType
        ))
    )
}

#[cfg(test)]
mod tests;
