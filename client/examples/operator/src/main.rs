//! An operator for the Kubernetes API that labels each ConfigMap with its number of `entries`. It fails over when a
//! member is unavailable.
//!
//! `KUBECONFIG=admin.kubeconfig cargo run -p operator-example -- https://10.0.0.1:6443,https://10.0.0.2:6443`

use std::env;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use kube::runtime::controller::{Action, Controller};
use kube::runtime::watcher;
use kube::{Api, Client, ResourceExt};
use serde_json::json;

async fn reconcile(map: Arc<ConfigMap>, client: Arc<Client>) -> Result<Action, kube::Error> {
    let entries = map.data.as_ref().map_or(0, |data| data.len()).to_string();
    if map.labels().get("entries") != Some(&entries) {
        let namespace = map.namespace().unwrap_or_default();
        let maps: Api<ConfigMap> = Api::namespaced(Client::clone(&client), &namespace);
        let labels = json!({ "metadata": { "labels": { "entries": entries } } });
        let patch = Patch::Merge(labels);
        maps.patch(&map.name_any(), &PatchParams::default(), &patch)
            .await?;
    }
    Ok(Action::await_change())
}

fn error_policy(map: Arc<ConfigMap>, error: &kube::Error, _: Arc<Client>) -> Action {
    eprintln!("{}: {error}", map.name_any());
    Action::requeue(Duration::from_secs(1))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let servers = env::args()
        .nth(1)
        .ok_or("usage: operator-example <server URLs>")?;
    let client = holdfast_client::kube(servers).await?;
    let maps: Api<ConfigMap> = Api::all(client.clone());
    Controller::new(maps, watcher::Config::default())
        .run(reconcile, error_policy, Arc::new(client))
        .for_each(async |_| ())
        .await;
    Ok(())
}
