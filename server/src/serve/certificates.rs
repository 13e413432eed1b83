//! The certificates that a node uses: for clients, for members and for the resource API. Warns before they expire.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_apiserver::pki::{KUBECONFIG, Pki};
use holdfast_net::dialer::Dialer;
use holdfast_net::listener::Socket;
use holdfast_net::tls::{AllowedNames, Settings, Tls, certificates_pem as public_parts};
use holdfast_store::internal::bootstrap::StartError as MemberError;
use holdfast_store::internal::metrics::Metrics;

use super::StartError;
use crate::config::Config;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// From so many days before its end on, a certificate is worth a warning.
const WARNING_DAYS: i64 = 30;

/// Reads the certificates that the settings name, if they name any.
pub(super) fn open(settings: Option<Settings>) -> Result<Option<Arc<Tls>>, MemberError> {
    settings
        .map(Tls::open)
        .transpose()
        .map_err(MemberError::Tls)
}

/// Connects to the client ports of other members. Only the resource API does that.
pub(super) fn to_client_ports(config: &Config) -> Result<Dialer, StartError> {
    let settings = config.client_tls.clone();
    let settings = settings.filter(|_| !config.listen_api_urls.is_empty());
    let settings = settings.map(|settings| Settings {
        // These rules are for clients.
        allowed: AllowedNames::All,
        ..settings
    });
    Ok(Dialer::new(open(settings)?))
}

/// The certificates of the resource API, if it is served with TLS. Missing ones are made. Also returns, as PEM, the authorities
/// of its clients and those of its proxy.
pub(super) fn of_api(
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
    let folder = &config.api_cert_dir;
    let addresses: Vec<_> = secure
        .iter()
        .map(|address| address.ip())
        .chain([config.services.first().into()])
        .collect();
    let opened = Pki::open(folder, &addresses).and_then(|pki| {
        pki.write_kubeconfig(&config.store.data_dir.join(KUBECONFIG), *first)?;
        let more = config.access.client_ca_file.clone();
        let proxy = config
            .access
            .request_header
            .as_ref()
            .map(|proxy| proxy.client_ca_file.clone());
        let settings = Settings {
            extra_ca_file: more.clone(),
            proxy_ca_file: proxy.clone(),
            ..pki.settings()
        };
        let tls = Tls::open(settings)?;
        let own = Some(folder.join("ca.crt"));
        Ok((
            Some(tls),
            [
                public_parts(own.iter().chain(&more))?,
                public_parts(&proxy)?,
            ],
        ))
    });
    opened.map_err(|source| StartError::Certificates {
        folder: folder.display().to_string(),
        source,
    })
}

/// Says who can get at the objects without the resource API.
pub(super) fn log_protection(config: &Config) {
    if config.guards_registry {
        tracing::info!(
            "on etcd's client port, reading /registry/ needs a user or a client certificate; see docs/security.md"
        );
    } else {
        tracing::warn!(
            "--guard-registry=false: etcd's clients can read and write every object, whatever RBAC says"
        );
    }
    if let Some(url) = config.unauthenticated_peer_url() {
        tracing::warn!(
            %url,
            "the peer port asks for no certificate: whoever reaches it can act as a member, whatever RBAC says"
        );
    }
}

/// Warns once a day of certificates that expire soon.
pub(super) async fn watch(in_use: Vec<Arc<Tls>>) {
    loop {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.unwrap_or_default().as_secs().cast_signed();
        for (file, expires) in in_use.iter().flat_map(|tls| tls.expiries()) {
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
    } else if days < WARNING_DAYS {
        tracing::warn!(%file, days, "a certificate expires soon; replace the file, no restart is needed");
    }
}

/// Makes each scrape report when the certificates expire.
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
