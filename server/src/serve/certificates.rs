//! Loads the client, peer and Kubernetes API certificates of a node, renews the generated ones, and warns
//! before any expires.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_net::dialer::Dialer;
use holdfast_net::listener::Socket;
use holdfast_net::tls::{AllowedNames, ClientAuthMode, Settings, Tls, certificates_pem};
use holdfast_store::metrics::Metrics;
use holdfast_store::start::StartError as MemberError;
use parking_lot::Mutex;

use super::StartError;
use crate::config::Config;
use crate::kubernetes;
use crate::pki::kubeconfig::{Credentials, KUBECONFIG};
use crate::pki::{JOIN_SERVER_NAME, Pki, write_if_changed};
use crate::shell;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How many days before a certificate expires the warnings start.
const EXPIRY_WARNING_DAYS: i64 = 30;

/// Loads the configured certificates, if any.
pub(super) fn open(settings: Option<Settings>) -> Result<Option<Arc<Tls>>, MemberError> {
    settings
        .map(Tls::open)
        .transpose()
        .map_err(MemberError::Tls)
}

/// Returns a dialer for the client ports of other members. Only the Kubernetes API uses it.
pub(super) fn client_port_dialer(config: &Config) -> Result<Dialer, StartError> {
    let settings = config.client_tls.clone();
    let settings = settings.filter(|_| !config.listen_api_urls.is_empty());
    let settings = settings.map(|settings| Settings {
        // The allowed names apply only to incoming connections.
        allowed: AllowedNames::All,
        ..settings
    });
    Ok(Dialer::new(open(settings)?))
}

/// The CAs that the Kubernetes API trusts, as PEM.
#[derive(Default)]
pub(super) struct CaBundles {
    client_files: Vec<PathBuf>,
    client: Mutex<String>,
    pub(super) request_header: String,
}

impl CaBundles {
    pub(super) fn client(&self) -> String {
        self.client.lock().clone()
    }

    /// Reads the client CAs again. If that fails, so does their reload for TLS, which logs the cause.
    pub(super) fn reload(&self) {
        if let Ok(bundle) = certificates_pem(&self.client_files) {
            *self.client.lock() = bundle;
        }
    }
}

/// Returns the address of the first listener that uses TLS.
pub(super) fn secure_address(sockets: &[Socket]) -> Option<SocketAddr> {
    let mut bound = sockets.iter().map(Socket::bound);
    bound
        .find(|bound| bound.schemes.tls)
        .map(|bound| bound.address)
}

/// Issues the generated certificates of a member that is not managed, and writes its kubeconfig.
fn ensure_generated(config: &Config, mut address: SocketAddr) -> io::Result<()> {
    if config.api_identity.is_some() || config.is_managed {
        return Ok(());
    }
    let pki = Pki::new(&config.api_cert_dir);
    let mut names = config.api_names();
    if address.ip().is_unspecified() {
        address.set_ip([127, 0, 0, 1].into());
    }
    names.push(address.ip().to_string());
    pki.ensure_api(&names, SystemTime::now())?;
    let kubeconfig = pki.kubeconfig(
        &[("holdfast", &format!("https://{address}"))],
        Credentials::Embedded,
    )?;
    write_if_changed(&config.store.data_dir.join(KUBECONFIG), &kubeconfig)
}

/// Renews those certificates when they are due. Never returns.
pub(super) async fn renew_generated(
    config: Arc<Config>,
    address: SocketAddr,
    bundles: Arc<CaBundles>,
) {
    loop {
        tokio::time::sleep(DAY / 24).await;
        let (config, bundles) = (config.clone(), bundles.clone());
        let renewed = tokio::task::spawn_blocking(move || {
            ensure_generated(&config, address).map(|()| bundles.reload())
        });
        if let Ok(Err(error)) = renewed.await {
            tracing::warn!(%error, "cannot renew the certificates of the Kubernetes API; will retry");
        }
    }
}

/// Returns the command that saves a snapshot from a client port that uses the generated certificates.
pub(super) fn snapshot_command(config: &Config, address: SocketAddr) -> String {
    let pki = Pki::new(&config.api_cert_dir);
    let admin = pki.identity("admin");
    let host = match address.ip().is_unspecified() {
        true => format!("127.0.0.1:{}", address.port()),
        false => address.to_string(),
    };
    let [ca, certificate, key] =
        [pki.ca_file(), admin.certificate, admin.key].map(|path| shell::path(&path));
    format!(
        "etcdctl --endpoints https://{host} --cacert {ca} --cert {certificate} --key {key} snapshot save snapshot.db"
    )
}

/// Loads the certificates of the API port if it uses TLS at `address`, and issues missing ones.
pub(super) fn load_for_api(
    config: &Config,
    address: Option<SocketAddr>,
) -> Result<(Option<Arc<Tls>>, CaBundles), StartError> {
    let Some(address) = address else {
        return Ok(Default::default());
    };
    let dir = &config.api_cert_dir;
    let open = || {
        ensure_generated(config, address)?;
        let (client_ca, proxy) = kubernetes::ca_files(config);
        let mut client_cas = Vec::from_iter(client_ca);
        let identity = config.api_identity.clone().or_else(|| {
            let pki = Pki::new(dir);
            client_cas.insert(0, pki.ca_file());
            Some(pki.identity("apiserver"))
        });
        let tls = Tls::open(Settings {
            identity,
            named_identity: config.is_managed.then(|| {
                (
                    JOIN_SERVER_NAME,
                    config.layout().etcd_pki().identity("join"),
                )
            }),
            // Without a CA, the system's would be trusted.
            client_auth: if client_cas.is_empty() {
                ClientAuthMode::Disabled
            } else {
                ClientAuthMode::Optional
            },
            ca_file: client_cas.first().cloned(),
            extra_ca_file: client_cas.get(1).cloned(),
            proxy_ca_file: proxy.clone(),
            protocol: config.tls_protocol.clone(),
            ..Settings::default()
        })?;
        let bundles = CaBundles {
            client: Mutex::new(certificates_pem(&client_cas)?),
            client_files: client_cas,
            request_header: certificates_pem(&proxy)?,
        };
        Ok((Some(tls), bundles))
    };
    open().map_err(|source| StartError::Certificates {
        dir: config
            .api_identity
            .as_ref()
            .map_or(dir, |identity| &identity.certificate)
            .display()
            .to_string(),
        source,
    })
}

/// Logs whether objects can be accessed without going through the Kubernetes API.
pub(super) fn log_registry_guard(config: &Config) {
    if config.guards_registry {
        tracing::info!(
            "on etcd's client port, reading /registry/ needs a user or a client certificate; see docs/operations/secure.md"
        );
    } else {
        tracing::warn!(
            "--guard-registry=false: etcd clients can read and write every object, bypassing RBAC"
        );
    }
    if let Some(url) = config.unauthenticated_peer_url() {
        tracing::warn!(
            %url,
            "the peer port does not require client certificates: any client that reaches it can act as a member, bypassing RBAC"
        );
    }
}

/// Warns once a day about certificates that expire soon.
pub(super) async fn monitor_expiry(certificates: Vec<Arc<Tls>>) {
    loop {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default().as_secs().cast_signed();
        for (file, expires) in certificates.iter().flat_map(|tls| tls.expiries()) {
            warn(&file, expires - now);
        }
        tokio::time::sleep(DAY).await;
    }
}

fn warn(file: &Path, seconds: i64) {
    let file = file.display();
    let days = seconds.div_euclid(DAY.as_secs().cast_signed());
    if days < 0 {
        tracing::warn!(%file, "a certificate has expired; replace the file, no restart is needed");
    } else if days < EXPIRY_WARNING_DAYS {
        tracing::warn!(%file, days, "a certificate expires soon; replace the file, no restart is needed");
    }
}

/// Exports the expiry times of the certificates, refreshed on each scrape.
pub(super) fn export_expiry(metrics: &Metrics, certificates: Vec<Arc<Tls>>) {
    metrics.refresh_with(move |metrics| {
        metrics.certificates.reset();
        for (file, expires) in certificates.iter().flat_map(|tls| tls.expiries()) {
            let file = file.display().to_string();
            metrics
                .certificates
                .with_label_values(&[&file])
                .set(expires);
        }
    });
}
