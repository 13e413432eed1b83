//! Discovery, and dynamic objects of discovered resources.

use anyhow::{Context, Result};
use kube::api::{Api, DynamicObject, GroupVersionKind, ListParams, PostParams};
use kube::discovery::{self, Discovery, Scope, verbs};

use crate::check::{ensure_equal, ensure_true};
use crate::session::Session;

pub(crate) async fn discovery(session: &Session) -> Result<()> {
    let client = &session.client;
    let version = client.apiserver_version().await?;
    ensure_equal(
        "the version of Kubernetes",
        format!("{}.{}", version.major, version.minor),
        "1.37",
    )?;

    let before = session.requests_matching(&["GET /api"]).len();
    let aggregated = Discovery::new(client.clone()).run_aggregated().await?;
    let requests = session.requests_matching(&["GET /api"]).len() - before;
    ensure_equal("aggregated discovery takes two requests", requests, 2)?;
    let unaggregated = Discovery::new(client.clone()).run().await?;
    ensure_equal(
        "aggregated and unaggregated discovery list the same resources",
        served_resources(&aggregated),
        served_resources(&unaggregated),
    )?;

    let kind = GroupVersionKind::gvk("apps", "v1", "Deployment");
    let (resource, capabilities) = discovery::pinned_kind(client, &kind).await?;
    ensure_equal("the plural of Deployment", &*resource.plural, "deployments")?;
    ensure_equal(
        "the scope of Deployment",
        capabilities.scope,
        Scope::Namespaced,
    )?;
    ensure_true(
        "Deployments can be watched",
        capabilities
            .operations
            .iter()
            .any(|verb| verb == verbs::WATCH),
    )?;

    let (resource, _) = aggregated
        .resolve_gvk(&GroupVersionKind::gvk("", "v1", "ConfigMap"))
        .context("no ConfigMap")?;
    let maps: Api<DynamicObject> =
        Api::namespaced_with(client.clone(), &session.namespace, &resource);
    let mut one = DynamicObject::new("one", &resource);
    one.data = serde_json::json!({"data": {"a": "1"}});
    let created = maps.create(&PostParams::default(), &one).await?;
    let types = created.types.context("no types")?;
    ensure_equal("the kind of a dynamic object", &*types.kind, "ConfigMap")?;
    let list = maps
        .list(&ListParams::default().fields("metadata.name=one"))
        .await?;
    ensure_equal("the kind of a list", &*list.types.kind, "ConfigMapList")?;
    ensure_equal("its data", &list.items[0].data["data"]["a"], "1")
}

/// Lists each resource with its verbs.
fn served_resources(discovery: &Discovery) -> Vec<String> {
    let mut all = Vec::new();
    // Skip the CRDs that other tasks create concurrently.
    for group in discovery
        .groups()
        .filter(|group| !group.name().ends_with("example.com"))
    {
        for (resource, capabilities) in group.resources_by_stability() {
            let mut verbs = capabilities.operations;
            verbs.sort();
            let subresources = capabilities.subresources.len();
            let name = format!("{} {}", resource.api_version, resource.plural);
            all.push(format!(
                "{name} {:?} {verbs:?} {subresources}",
                capabilities.scope
            ));
        }
    }
    all.sort();
    all
}
