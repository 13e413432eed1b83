//! Loads the client, peer and Kubernetes API certificates of a node, and warns before they expire.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_apiserver::pki::{KUBECONFIG, Pki};
use holdfast_net::dialer::Dialer;
use holdfast_net::listener::Socket;
use holdfast_net::tls::{AllowedNames, ClientAuthMode, Settings, Tls, certificates_pem};
use holdfast_store::internal::bootstrap::StartError as MemberError;
use holdfast_store::internal::metrics::Metrics;

use super::StartError;
use crate::config::Config;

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

/// Loads the certificates of the Kubernetes API if it is served with TLS, and generates missing ones. Also returns the
/// client CAs and the request header CAs, as PEM.
pub(super) fn load_for_api(
    config: &Config,
    sockets: &[Socket],
) -> Result<(Option<Arc<Tls>>, [String; 2]), StartError> {
    let bound = sockets.iter().map(Socket::bound);
    let secure: Vec<_> = bound
        .filter(|bound| bound.schemes.tls)
        .map(|bound| bound.address)
        .collect();
    let Some(first) = secure.first() else {
        return Ok(Default::default());
    };
    let dir = &config.api_cert_dir;
    let addresses: Vec<_> = secure
        .iter()
        .map(|address| address.ip())
        .chain([config.service_cidr.first().into()])
        .collect();
    let open = || {
        let mut client_cas = Vec::from_iter(config.api_auth.client_ca_file.clone());
        let identity = match &config.api_identity {
            Some(identity) => Some(identity.clone()),
            None => {
                let pki = Pki::open(dir, &addresses)?;
                pki.write_kubeconfig(&config.store.data_dir.join(KUBECONFIG), *first)?;
                client_cas.splice(..0, pki.settings().ca_file);
                pki.settings().identity
            }
        };
        let proxy = config
            .api_auth
            .request_header
            .as_ref()
            .map(|proxy| proxy.client_ca_file.clone());
        let tls = Tls::open(Settings {
            identity,
            // Without a CA, the system's would be trusted.
            client_auth: if client_cas.is_empty() {
                ClientAuthMode::Disabled
            } else {
                ClientAuthMode::Optional
            },
            ca_file: client_cas.first().cloned(),
            extra_ca_file: client_cas.get(1).cloned(),
            proxy_ca_file: proxy.clone(),
            ..Settings::default()
        })?;
        Ok((
            Some(tls),
            [certificates_pem(&client_cas)?, certificates_pem(&proxy)?],
        ))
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

/// Logs whether objects can be accessed without going through the Kubernetes API, and whether kubelets are verified.
pub(super) fn log_registry_guard(config: &Config) {
    if config.guards_registry {
        tracing::info!(
            "on etcd's client port, reading /registry/ needs a user or a client certificate; see docs/security.md"
        );
    } else {
        tracing::warn!(
            "--guard-registry=false: etcd clients can read and write every object, bypassing RBAC"
        );
    }
    let proxy = &config.api_auth.proxy;
    if proxy.kubelet_identity.is_some() && proxy.kubelet_ca_file.is_none() {
        tracing::warn!(
            "the certificates of kubelets are not verified; set --kubelet-certificate-authority"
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
