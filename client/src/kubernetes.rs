//! A Kubernetes API client with failover between members.

use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{Method, Request, Response};
use hyper_util::client::legacy;
use kube::client::{Body, ClientBuilder};
use kube::config::{InferConfigError, KubeconfigError};
use kube::{Client, Config};

use crate::error::{Error, ErrorKind};
use crate::options::Endpoints;

/// The timeout for connecting to a member.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Creates a `kube::Client` (kube 5) that fails over between members. `servers` are the members' Kubernetes API URLs
/// (`https://10.0.0.1:6443`). Credentials and certificates come from the kubeconfig.
///
/// Requests go to one member until it fails. Reads are then retried; writes only if the connection could not be
/// established, so that they cannot have been applied. A `kube::runtime` watcher restarts on the next member.
///
/// As usual with `kube`, your program selects a Kubernetes version with a `k8s-openapi` feature such as `v1_37`.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let client = holdfast_client::kube("https://10.0.0.1:6443,https://10.0.0.2:6443").await?;
/// println!("{}", client.apiserver_version().await?.git_version);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`ErrorKind::Config`] if there is no usable kubeconfig or a URL is invalid.
pub async fn kube(servers: impl Into<Endpoints>) -> Result<Client, Error> {
    let config = Config::infer().await.map_err(kubeconfig_error)?;
    kube_from_config(&config, servers)
}

/// Like [`kube()`], with the credentials and certificates of `config` instead of the default kubeconfig.
///
/// # Errors
/// [`ErrorKind::Config`] if the configuration or a URL is invalid.
pub fn kube_from_config(config: &Config, servers: impl Into<Endpoints>) -> Result<Client, Error> {
    let Endpoints(servers) = servers.into();
    let namespace = config.default_namespace.clone();
    let mut members = Vec::new();
    for server in servers {
        let mut config = config.clone();
        config.cluster_url = server.parse().map_err(config_error)?;
        config.connect_timeout = Some(CONNECT_TIMEOUT);
        // kube's own retries would repeat writes that may have been applied, and stay on the same member for minutes.
        config.default_retry = false;
        let client = ClientBuilder::try_from(config).map_err(config_error)?;
        members.push(client.build());
    }
    if members.is_empty() {
        return Err(Error::new(ErrorKind::Config, "no endpoints were provided"));
    }
    let members = Arc::new(Failover {
        list: members,
        cursor: AtomicUsize::new(0),
    });
    let service = tower::service_fn(move |request| {
        let members = members.clone();
        async move { members.send(request).await }
    });
    Ok(Client::new(service, namespace))
}

fn kubeconfig_error(error: InferConfigError) -> Error {
    let cause = error.source().and_then(|cause| cause.downcast_ref());
    if let Some(KubeconfigError::Parse(_)) = cause {
        // The parse error quotes the surrounding lines, which may contain a token.
        let message = "failed to parse the kubeconfig; run `kubectl config view` for details";
        return Error::new(ErrorKind::Config, message);
    }
    config_error(error)
}

fn config_error(error: impl StdError + Send + Sync + 'static) -> Error {
    Error::new(ErrorKind::Config, "invalid kubeconfig or server URL").with_source(error)
}

struct Failover {
    list: Vec<Client>,
    /// The number of failovers so far. Modulo the number of members, it selects the current one.
    cursor: AtomicUsize,
}

impl Failover {
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
        let (parts, body) = request.into_parts();
        let body = body.collect_bytes().await?;
        let is_read = [Method::GET, Method::HEAD].contains(&parts.method);
        let mut remaining = self.list.len();
        loop {
            let cursor = self.cursor.load(Ordering::Relaxed);
            let request = Request::from_parts(parts.clone(), Body::from(body.clone()));
            let response = self.list[cursor % self.list.len()].send(request).await;
            remaining -= 1;
            let may_retry = match &response {
                // This member has no leader or is shutting down.
                Ok(response) if response.status().is_server_error() => is_read,
                Ok(_) => return response,
                Err(error) => is_read || was_never_connected(error),
            };
            // Advance to the next member, unless another request already has.
            let next = cursor.wrapping_add(1);
            let _ =
                self.cursor
                    .compare_exchange(cursor, next, Ordering::Relaxed, Ordering::Relaxed);
            if remaining == 0 || !may_retry {
                return response;
            }
        }
    }
}

fn was_never_connected(error: &(dyn StdError + 'static)) -> bool {
    let mut cause = Some(error);
    while let Some(error) = cause {
        let client_error = error.downcast_ref::<legacy::Error>();
        if client_error.is_some_and(legacy::Error::is_connect) {
            return true;
        }
        cause = error.source();
    }
    false
}
