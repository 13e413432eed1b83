//! Checks each extension API server, and fetches its discovery and OpenAPI documents. Every member does this for its own
//! discovery documents. The leader also writes the `Available` condition.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use holdfast_machinery::aggregation::RemoteApi;
use holdfast_machinery::json::{Value, json};
use http::Method;
use tokio::time::Instant;

use super::garbagecollector::update_object;
use crate::aggregator::{Backend, api_services};
use crate::meta;
use crate::registry::Registry;
use crate::webhook::ServiceResolver as _;

/// The intervals between the checks of a server that is available, and of one that is not.
const INTERVAL: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// OpenAPI documents are fetched at this interval, and whenever the resources change.
const OPENAPI_INTERVAL: Duration = Duration::from_secs(60);

/// The most resources and subresources in one group version.
const MAX_RESOURCES: usize = 1000;

/// The reason and the message of a failed check.
type Failure = (&'static str, String);

/// Monitors all servers concurrently. Never returns.
pub(super) async fn run(registry: &Registry) {
    let mut backends = registry.aggregator.subscribe();
    let (mut monitors, mut known) = (FuturesUnordered::new(), Vec::new());
    loop {
        let current: Vec<_> = backends
            .borrow_and_update()
            .values()
            .map(Arc::downgrade)
            .collect();
        let new = current
            .iter()
            .filter(|backend| !known.iter().any(|other| Weak::ptr_eq(backend, other)));
        monitors.extend(
            new.filter_map(Weak::upgrade)
                .map(|backend| monitor(registry, backend)),
        );
        known = current;
        tokio::select! {
            _ = backends.changed() => {}
            Some(()) = monitors.next() => {}
        }
    }
}

async fn monitor(registry: &Registry, backend: Arc<Backend>) {
    let mut openapi_due = Instant::now();
    while registry.aggregator.is_current(&backend) {
        let result = check(registry, &backend).await;
        let mut api = RemoteApi {
            is_fresh: result.is_ok(),
            ..RemoteApi::clone(&backend.api())
        };
        if let Ok(resources) = &result
            && (*resources != api.resources || Instant::now() >= openapi_due)
        {
            api.resources = resources.clone();
            fetch_openapi(registry, &backend, &mut api).await;
            openapi_due = Instant::now() + OPENAPI_INTERVAL;
        }
        registry.aggregator.update(&backend, api);
        let interval = if result.is_ok() {
            INTERVAL
        } else {
            RETRY_INTERVAL
        };
        if registry.storage.is_leader() {
            write_condition(registry, &backend, result.err()).await;
        }
        tokio::time::sleep(interval).await;
    }
}

/// Returns the resources of a server that is available.
async fn check(registry: &Registry, backend: &Backend) -> Result<Value, Failure> {
    let (namespace, name) = (
        backend.spec["service"]["namespace"].text(),
        backend.spec["service"]["name"].text(),
    );
    let title = format!("service/{name} in {namespace:?}");
    let service = registry
        .storage
        .service(namespace, name)
        .map_err(|_| ("ServiceNotFound", format!("{title} is not present")))?;
    if service["spec"]["type"] == "ClusterIP" {
        let port = service["spec"]["ports"]
            .items()
            .iter()
            .find(|port| port["port"] == i64::from(backend.port()));
        let port = port.ok_or_else(|| {
            (
                "ServicePortError",
                format!("{title} is not listening on port {}", backend.port()),
            )
        })?["name"]
            .text();
        let endpoint = registry
            .ready_endpoint(namespace, name, port, |_| true)
            .await
            .map_err(|error| ("EndpointsAccessError", error.message))?;
        if endpoint.is_none() {
            return Err((
                "MissingEndpoints",
                format!("endpointslices for {title} have no addresses with port name {port:?}"),
            ));
        }
    }
    let path = format!("/{}", backend.api().path());
    let list = backend
        .call(&registry.storage, Method::GET, &path, &Value::Null)
        .await;
    let list = list.map_err(|error| {
        (
            "FailedDiscoveryCheck",
            format!(
                "failing or missing response from {title}: {}",
                error.message
            ),
        )
    })?;
    let resources = list["resources"].items();
    if resources.len() > MAX_RESOURCES {
        let message = format!("{title} lists more than {MAX_RESOURCES} resources");
        return Err(("FailedDiscoveryCheck", message));
    }
    Ok(resources.iter().cloned().collect())
}

/// A server need not publish these documents. If it fails to, the previous ones remain.
async fn fetch_openapi(registry: &Registry, backend: &Backend, api: &mut RemoteApi) {
    let get = |path| backend.call(&registry.storage, Method::GET, path, &Value::Null);
    let (v2, v3) = tokio::join!(get("/openapi/v2"), get("/openapi/v3"));
    if let Ok(document) = v2 {
        api.openapi_v2 = document;
    }
    if let Ok(index) = v3 {
        let url = index["paths"][api.path()]["serverRelativeURL"].as_str();
        api.openapi_v3_hash =
            url.map(|url| url.split_once("?hash=").unwrap_or_default().1.to_owned());
    }
}

async fn write_condition(registry: &Registry, backend: &Backend, failure: Option<Failure>) {
    let status = if failure.is_none() { "True" } else { "False" };
    let (reason, message) = failure.unwrap_or_else(|| ("Passed", "all checks passed".to_owned()));
    let condition =
        json!({ "type": "Available", "status": status, "reason": reason, "message": message });
    let update = |service: &mut Value| {
        if service["spec"] == backend.spec {
            meta::set_condition(service, condition.clone(), registry.storage.now());
        }
    };
    if let Err(error) = update_object(registry, api_services(), "", &backend.name, &update).await {
        tracing::warn!(
            error = error.message,
            name = backend.name,
            "cannot update the status of an APIService; will retry"
        );
    }
}
