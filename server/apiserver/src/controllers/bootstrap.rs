//! Creates the objects that every cluster must have: `bootstrap.yaml`, the RBAC policy, the token signing key and the
//! authentication ConfigMaps. Each new leader creates those that are missing.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::api_resource::Scheme;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode};
use tokio::sync::watch;

use super::endpoint_reconciler::create_or_update;
use super::graph::PartialObject;
use super::{autoregister, flowcontrol, garbagecollector, rbac_bootstrap, signing_key};
use crate::meta;
use crate::options::Host;
use crate::registry::Registry;

/// One YAML document for each object.
const MANIFESTS: &str = include_str!("bootstrap.yaml");

/// Creates the missing objects.
pub(super) async fn run(registry: &Registry, host: &dyn Host) -> Result<(), Status> {
    registry.storage.read_barrier().await?;
    signing_key::ensure(registry).await?;
    tokio::try_join!(
        rbac_bootstrap::run(registry),
        flowcontrol::sync(registry),
        autoregister::sync(registry)
    )?;
    let service_cidr = registry.options.service_cidr;
    let objects = MANIFESTS
        .replace("$FIRST", &service_cidr.first().to_string())
        .replace("$NETWORK", &service_cidr.to_string());
    for manifest in objects.split("\n---\n") {
        let object: Value = decode(
            MediaType::Yaml,
            manifest.as_bytes(),
            Models::builtin(),
            None,
        )?
        .value;
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let (group, version) = PartialObject::group_version(api_version);
        let name = object["kind"].as_str().unwrap_or_default();
        let Some(resource) = Scheme::builtin().find_kind(group, version, name) else {
            return Err(Status::new(
                Reason::InternalError,
                format!("a built-in object has an unknown kind, {name}"),
            ));
        };
        // A member is ready once the Service exists, and controllers read these ConfigMaps when they start.
        if resource.kind == "Service" {
            ensure_config_maps(registry, &host.client_ca()).await?;
        }
        let namespace = meta::field(&object, "namespace").to_owned();
        if registry
            .storage
            .get(&resource.key(&namespace, meta::field(&object, "name")))?
            .is_some()
        {
            continue;
        }
        let created = registry.create_internal(resource, &namespace, object).await;
        match created {
            Ok(()) => {}
            Err(error) if error.reason == Reason::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
    // kube-controller-manager sets the condition of the other ServiceCIDRs.
    let ready = json!({ "type": "Ready", "status": "True", "reason": "", "message": "Kubernetes default Service CIDR is ready" });
    let update =
        |cidr: &mut Value| meta::set_condition(cidr, ready.clone(), registry.storage.now());
    let cidrs = meta::builtin("networking.k8s.io", "v1", "servicecidrs");
    garbagecollector::update_object(registry, cidrs, "", "kubernetes", &update)
        .await
        .map(drop)
}

/// Writes the ConfigMaps `extension-apiserver-authentication` and
/// `kube-apiserver-legacy-service-account-token-tracking`.
pub(super) async fn ensure_config_maps(registry: &Registry, client_ca: &str) -> Result<(), Status> {
    let resource = meta::builtin("", "v1", "configmaps");
    let map = |name: &str, data: Value| json!({ "kind": "ConfigMap", "apiVersion": "v1", "metadata": { "name": name }, "data": data });
    let today = &meta::timestamp(registry.storage.now())[..10];
    let tracking = map(
        "kube-apiserver-legacy-service-account-token-tracking",
        json!({ "since": today }),
    );
    create_or_update(registry, resource, "kube-system", tracking, &[]).await?;
    if client_ca.is_empty() {
        return Ok(());
    }
    let mut data = json!({ "client-ca-file": client_ca });
    if let Some(proxy) = &registry.auth_options.request_header {
        data["requestheader-client-ca-file"] = json!(registry.options.request_header_ca);
        for (name, list) in [
            ("allowed-names", &proxy.allowed_names),
            ("username-headers", &proxy.username_headers),
            ("uid-headers", &proxy.uid_headers),
            ("group-headers", &proxy.group_headers),
            ("extra-headers-prefix", &proxy.extra_prefixes),
        ] {
            data[format!("requestheader-{name}")] = json!(list).to_string().into();
        }
    }
    create_or_update(
        registry,
        resource,
        "kube-system",
        map("extension-apiserver-authentication", data),
        &["data"],
    )
    .await
}

/// Whether the bootstrap objects exist. Once true, it stays true.
#[derive(Default)]
pub(crate) struct BootstrapState(pub(crate) watch::Sender<bool>);

impl BootstrapState {
    /// Records that the bootstrap objects exist.
    pub(crate) fn set_done(&self) {
        self.0.send_replace(true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bootstrap_object_has_a_kind_that_is_served() {
        for manifest in MANIFESTS.split("\n---\n") {
            let decoded = decode(
                MediaType::Yaml,
                manifest.as_bytes(),
                Models::builtin(),
                None,
            );
            let object = decoded.unwrap().value;
            let (group, version) =
                PartialObject::group_version(object["apiVersion"].as_str().unwrap());
            let kind = object["kind"].as_str().unwrap();
            assert!(
                Scheme::builtin().find_kind(group, version, kind).is_some(),
                "{kind}"
            );
        }
    }
}
