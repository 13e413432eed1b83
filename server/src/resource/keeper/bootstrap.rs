//! Objects that must exist: `bootstrap.yaml`, the roles, and what tokens and certificates need. Each new leader creates those that are missing.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::scheme::kind::Kinds;
use holdfast_machinery::scheme::schema::Schemas;
use holdfast_machinery::serializer::decode::{Media, decode};
use holdfast_store::auth::registry_guard::SIGNING_KEY;

use super::graph::Head;
use super::reached::keep;
use super::roles;
use crate::resource::objects::Change;
use crate::resource::{Api, error, meta};

/// One document each.
const OBJECTS: &str = include_str!("bootstrap.yaml");

/// Creates what is not there.
pub(super) async fn run(api: &Api) -> Result<(), Status> {
    api.registry.barrier().await?;
    make_key(api).await?;
    roles::furnish(api).await?;
    let network = api.options.services;
    let objects = OBJECTS
        .replace("$FIRST", &network.first().to_string())
        .replace("$NETWORK", &network.to_string());
    for text in objects.split("\n---\n") {
        let object: Value = decode(Media::Yaml, text.as_bytes(), Schemas::builtin(), None)?.value;
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let (group, version) = Head::group_version(api_version);
        let name = object["kind"].as_str().unwrap_or_default();
        let Some(kind) = Kinds::builtin().named(group, version, name) else {
            return Err(Status::new(
                Reason::InternalError,
                format!("a built-in object has an unknown kind, {name}"),
            ));
        };
        // A member is ready once the service is there, and controllers read these at their start.
        if kind.kind == "Service" {
            tell_controllers(api).await?;
        }
        let namespace = meta::text(&object, "namespace").to_owned();
        if api
            .registry
            .look(&kind.key(&namespace, meta::text(&object, "name")))?
            .is_some()
        {
            continue;
        }
        let created = api.create_own(kind, &namespace, object).await;
        match created {
            Ok(()) => {}
            Err(error) if error.reason == Reason::AlreadyExists => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Makes the key that signs the tokens of service accounts, unless a flag names one.
async fn make_key(api: &Api) -> Result<(), Status> {
    let stored = api.registry.look(SIGNING_KEY)?;
    let mut change = Change::default();
    if let Some(stored) = stored {
        // A key that the flags have withdrawn may be stolen. It must not count again after a start without them.
        if api.account_keys()?.lacks(&stored.bytes) {
            change
                .only_at(SIGNING_KEY, stored.revision)
                .delete(SIGNING_KEY);
            api.registry.commit(change, "").await?;
        }
        return Ok(());
    }
    if api.access.settings.signing_key.is_some() {
        return Ok(());
    }
    let key = rcgen::KeyPair::generate().map_err(|_| error::no_key())?;
    change
        .only_at(SIGNING_KEY, 0)
        .put(SIGNING_KEY, key.serialize_pem().into(), 0);
    // If another member was first, its key will do.
    api.registry.commit(change, "").await.map(drop)
}

/// Writes what other servers of the cluster need to know their clients, and since when old tokens are tracked.
async fn tell_controllers(api: &Api) -> Result<(), Status> {
    let kind = api.kind("", "v1", "configmaps");
    let map = |name: &str, data: Value| json!({ "kind": "ConfigMap", "apiVersion": "v1", "metadata": { "name": name }, "data": data });
    let today = &meta::timestamp(api.registry.now())[..10];
    let tracking = map(
        "kube-apiserver-legacy-service-account-token-tracking",
        json!({ "since": today }),
    );
    keep(api, kind, "kube-system", tracking, &[]).await?;
    let [clients, proxies] = &api.options.authorities;
    if clients.is_empty() {
        return Ok(());
    }
    let mut data = json!({ "client-ca-file": clients });
    if let Some(proxy) = &api.access.settings.proxy {
        data["requestheader-client-ca-file"] = json!(proxies);
        for (name, list) in [
            ("allowed-names", &proxy.names),
            ("username-headers", &proxy.user_headers),
            ("uid-headers", &proxy.uid_headers),
            ("group-headers", &proxy.group_headers),
            ("extra-headers-prefix", &proxy.extra_prefixes),
        ] {
            data[format!("requestheader-{name}")] = json!(list).to_string().into();
        }
    }
    keep(
        api,
        kind,
        "kube-system",
        map("extension-apiserver-authentication", data),
        &["data"],
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bootstrap_object_has_a_kind_that_is_served() {
        for text in OBJECTS.split("\n---\n") {
            let decoded = decode(Media::Yaml, text.as_bytes(), Schemas::builtin(), None);
            let object = decoded.unwrap().value;
            let (group, version) = Head::group_version(object["apiVersion"].as_str().unwrap());
            let kind = object["kind"].as_str().unwrap();
            assert!(
                Kinds::builtin().named(group, version, kind).is_some(),
                "{kind}"
            );
        }
    }
}
