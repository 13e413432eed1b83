//! An operator on kube-rs: it keeps a ConfigMap for each `Website`.

pub mod election;

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use kube::runtime::controller::{Action, Controller};
use kube::runtime::watcher;
use kube::{Api, Client, CustomResource, CustomResourceExt, Resource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The field manager, and the name of the Lease.
pub const NAME: &str = "website-operator";

#[derive(Clone, Debug, CustomResource, Deserialize, JsonSchema, Serialize)]
#[kube(group = "example.com", version = "v1", kind = "Website", namespaced)]
#[kube(status = "WebsiteStatus")]
pub struct WebsiteSpec {
    pub html: String,
}

#[derive(Clone, Debug, Default, Deserialize, JsonSchema, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct WebsiteStatus {
    pub config_map: Option<String>,
    pub observed_generation: Option<i64>,
}

/// Creates or updates the CustomResourceDefinition.
pub async fn install_crd(client: &Client) -> kube::Result<()> {
    let crds: Api<CustomResourceDefinition> = Api::all(client.clone());
    let crd = Patch::Apply(Website::crd());
    crds.patch(Website::crd_name(), &PatchParams::apply(NAME), &crd)
        .await?;
    Ok(())
}

/// Reconciles all Websites. Never returns.
pub async fn run(client: Client) {
    Controller::new(Api::all(client.clone()), watcher::Config::default())
        .owns(
            Api::<ConfigMap>::all(client.clone()),
            watcher::Config::default(),
        )
        .run(reconcile, error_policy, Arc::new(client))
        .for_each(async |_| ())
        .await;
}

/// Both writes are idempotent, so it does not matter if the Website is stale or an earlier attempt was half applied.
async fn reconcile(website: Arc<Website>, client: Arc<Client>) -> kube::Result<Action> {
    let (name, namespace) = (website.name_any(), website.namespace().unwrap_or_default());
    let config_map = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": name, "ownerReferences": [website.controller_owner_ref(&())] },
        "data": { "index.html": website.spec.html },
    });
    Api::<ConfigMap>::namespaced(Client::clone(&client), &namespace)
        .patch(
            &name,
            &PatchParams::apply(NAME).force(),
            &Patch::Apply(config_map),
        )
        .await?;

    let status = WebsiteStatus {
        config_map: Some(name.clone()),
        observed_generation: website.metadata.generation,
    };
    Api::<Website>::namespaced(Client::clone(&client), &namespace)
        .patch_status(
            &name,
            &PatchParams::default(),
            &Patch::Merge(json!({ "status": status })),
        )
        .await?;
    Ok(Action::await_change())
}

fn error_policy(website: Arc<Website>, error: &kube::Error, _: Arc<Client>) -> Action {
    eprintln!("failed to reconcile {}: {error}", website.name_any());
    Action::requeue(Duration::from_secs(1))
}
