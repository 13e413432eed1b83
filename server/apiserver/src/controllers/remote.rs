//! Gives the garbage collector and the namespace controller access to the objects of extension API servers. Those are
//! polled, and listed again before a namespace or an owner is finalized.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use http::Method;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize as _;
use tokio::time::Instant;

use super::graph::{Graph, Metadata, PartialObject, Task};
use crate::registry::Registry;
use crate::storage::codec;

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The page size of lists.
const PAGE_SIZE: usize = 200;

/// The limits for listing all objects of one group version. The bytes are those of their metadata.
const MAX_LIST_BYTES: usize = 64 << 20;
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

/// What is escaped in a segment of a path.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');

fn path(resource: &ApiResource, namespace: &str, name: &str) -> String {
    let namespace = ["namespaces", namespace]
        .into_iter()
        .filter(|_| !namespace.is_empty());
    let segments = ["apis", &resource.group, &resource.version]
        .into_iter()
        .chain(namespace)
        .chain([&*resource.plural, name]);
    segments
        .filter(|segment| !segment.is_empty())
        .map(|segment| format!("/{}", utf8_percent_encode(segment, ESCAPED)))
        .collect()
}

async fn send(
    registry: &Registry,
    resource: &ApiResource,
    method: Method,
    path: &str,
    body: &Value,
) -> Result<Value, Status> {
    // A server that is known to be down would only delay the other tasks.
    let backend = registry
        .aggregator
        .backend(&resource.group, &resource.version)
        .filter(|backend| backend.api().is_fresh);
    let backend = backend.ok_or_else(|| unavailable(&resource.api_version()))?;
    backend.call(&registry.storage, method, path, body).await
}

fn unavailable(api_version: &str) -> Status {
    Status::new(
        Reason::ServiceUnavailable,
        format!("the server of {api_version} is unavailable"),
    )
}

/// Sends a request for one object. Returns `None` if it does not exist.
pub(super) async fn call(
    registry: &Registry,
    resource: &ApiResource,
    (namespace, name): (&str, &str),
    method: Method,
    body: &Value,
) -> Result<Option<Value>, Status> {
    match send(
        registry,
        resource,
        method,
        &path(resource, namespace, name),
        body,
    )
    .await
    {
        Err(error) if error.reason == Reason::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub(super) fn to_partial(resource: &ApiResource, object: &Value) -> Result<PartialObject, Status> {
    let metadata = Metadata::deserialize(&object["metadata"])
        .map_err(|error| Status::internal_error(&error.to_string()))?;
    Ok(PartialObject {
        kind: resource.kind.clone(),
        api_version: resource.api_version(),
        metadata,
        needs_recount: false,
    })
}

/// Lists remote objects within limits, so that one server can neither exhaust the memory nor stall the controllers.
#[derive(Default)]
struct Lister {
    /// The bytes so far and the start time, by group version.
    usage: HashMap<String, (usize, Instant)>,
}

impl Lister {
    /// Lists the objects of a resource in a namespace, or in all of them.
    async fn list(
        &mut self,
        registry: &Registry,
        resource: &ApiResource,
        namespace: &str,
    ) -> Result<Vec<PartialObject>, Status> {
        let api_version = resource.api_version();
        let usage = self.usage.entry(api_version.clone());
        let (bytes, start) = usage.or_insert_with(|| (0, Instant::now()));
        let (mut objects, mut token) = (Vec::new(), String::new());
        while *bytes < MAX_LIST_BYTES && start.elapsed() < LIST_TIMEOUT {
            let path = format!(
                "{}?limit={PAGE_SIZE}&continue={}",
                path(resource, namespace, ""),
                utf8_percent_encode(&token, ESCAPED)
            );
            let page = send(registry, resource, Method::GET, &path, &Value::Null).await?;
            for item in page["items"].items() {
                *bytes += size_of::<PartialObject>() + codec::to_json(&item["metadata"]).len();
                objects.push(to_partial(resource, item)?);
            }
            match page["metadata"]["continue"].text() {
                "" => return Ok(objects),
                next => next.clone_into(&mut token),
            }
        }
        Err(Status::new(
            Reason::ServiceUnavailable,
            format!("the objects of {api_version} are too many, or take too long to list"),
        ))
    }
}

/// Returns whether any remote object in a namespace matches. The empty namespace selects all objects.
pub(super) async fn any(
    registry: &Registry,
    namespace: &str,
    matches: impl Fn(&Metadata) -> bool,
) -> Result<bool, Status> {
    let (resource_set, mut lister) = (registry.resource_sets.current(), Lister::default());
    for resource in resource_set
        .remote_resources
        .iter()
        .filter(|resource| resource.namespaced || namespace.is_empty())
    {
        if lister
            .list(registry, resource, namespace)
            .await?
            .iter()
            .any(|object| matches(&object.metadata))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Fails if the resources of a server are unknown, because it has not responded since this member started.
pub(super) fn check_discovered(registry: &Registry) -> Result<(), Status> {
    let resource_set = registry.resource_sets.current();
    let unknown = resource_set
        .remote
        .iter()
        .find(|api| api.resources.is_null());
    unknown.map_or(Ok(()), |api| {
        Err(unavailable(&format!("{}/{}", api.group(), api.version())))
    })
}

/// Keeps the remote objects in the graph.
#[derive(Default)]
pub(super) struct Poller {
    last_poll: Option<Instant>,
    /// The resources that have been listed, with the keys of their objects.
    known: Vec<(Arc<ApiResource>, HashSet<String>)>,
}

impl Poller {
    pub(super) async fn poll_if_due(
        &mut self,
        registry: &Registry,
        graph: &mut Graph,
        tasks: &mut BTreeSet<Task>,
    ) {
        if self
            .last_poll
            .is_some_and(|time| time.elapsed() < POLL_INTERVAL)
        {
            return;
        }
        let (mut old, mut lister) = (std::mem::take(&mut self.known), Lister::default());
        for resource in &registry.resource_sets.current().remote_resources {
            let index = old
                .iter()
                .position(|(other, _)| other.prefix == resource.prefix);
            let Ok(objects) = lister.list(registry, resource, "").await else {
                self.known.extend(index.map(|index| old.swap_remove(index)));
                continue;
            };
            if index.is_none() {
                // References to this kind could not be resolved so far.
                graph.enqueue_dependents(tasks);
            }
            let mut keys = HashSet::new();
            for object in objects {
                let key = resource.key(&object.metadata.namespace, &object.metadata.name);
                graph.put(&key, object, tasks);
                keys.insert(key);
            }
            if let Some(index) = index {
                old[index].1.retain(|key| !keys.contains(key));
            }
            self.known.push((resource.clone(), keys));
        }
        for key in old.iter().flat_map(|(_, keys)| keys) {
            graph.remove(key, tasks);
        }
        self.last_poll = Some(Instant::now());
    }
}
