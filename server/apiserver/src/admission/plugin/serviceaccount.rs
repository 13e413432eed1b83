//! ServiceAccount: sets the service account of a pod, and mounts its token.

use holdfast_machinery::auth::node_authorizer::{MIRROR_POD_ANNOTATION, referenced_names};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Admission;
use crate::meta;
use crate::storage::Txn;

/// The mount path of the service account token.
const TOKEN_MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Checks that the service account of a pod exists, and mounts its token into every container that has no mount at that
/// path. Mirror pods have no service account.
pub(crate) fn admit(
    admission: &Admission,
    namespace: &str,
    name: &str,
    pod: &mut Value,
    txn: &mut Txn,
) -> Result<(), Status> {
    if pod["metadata"]["annotations"][MIRROR_POD_ANNOTATION].is_string() {
        let object_ref = meta::object_ref(meta::builtin("", "v1", "pods"), name);
        return check_mirror(pod).map_err(|message| Status::forbidden(object_ref, message));
    }
    let spec = &mut pod["spec"];
    let account = spec["serviceAccountName"].as_str();
    let account = account
        .filter(|account| !account.is_empty())
        .unwrap_or("default");
    let account = account.to_owned();
    spec["serviceAccountName"] = json!(account);
    spec["serviceAccount"] = json!(account);
    let accounts = meta::builtin("", "v1", "serviceaccounts");
    let key = accounts.key(namespace, &account);
    let Some(found) = admission.storage.get(&key)? else {
        let object_ref = meta::object_ref(meta::builtin("", "v1", "pods"), name);
        let message = format!(
            "error looking up service account {namespace}/{account}: serviceaccount {account:?} not found"
        );
        return Err(Status::forbidden(object_ref, &message));
    };
    txn.compare_mod_revision(&key, found.revision);
    let found = found.value(accounts)?;
    let spec = &mut pod["spec"];
    if spec["imagePullSecrets"]
        .as_array()
        .is_none_or(Vec::is_empty)
        && found["imagePullSecrets"].is_array()
    {
        spec["imagePullSecrets"] = found["imagePullSecrets"].clone();
    }
    let automount = [
        &spec["automountServiceAccountToken"],
        &found["automountServiceAccountToken"],
    ];
    if automount.iter().find_map(|value| value.as_bool()) != Some(false) {
        mount_token(spec);
    }
    Ok(())
}

/// Checks that a mirror pod references no credentials, because it skips the rest of this plugin.
fn check_mirror(pod: &Value) -> Result<(), &'static str> {
    let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    let mut sources = volumes
        .filter_map(|volume| volume["projected"]["sources"].as_array())
        .flatten();
    if pod["spec"]["serviceAccountName"].is_string() {
        Err("a mirror pod may not reference service accounts")
    } else if !referenced_names(pod, "secrets").is_empty() {
        Err("a mirror pod may not reference secrets")
    } else if sources.any(|source| source["serviceAccountToken"].is_object()) {
        Err("a mirror pod may not use ServiceAccountToken volume projections")
    } else {
        Ok(())
    }
}

fn mount_token(spec: &mut Value) {
    let names = spec["volumes"].as_array().into_iter().flatten();
    let mut names = names.filter_map(|volume| volume["name"].as_str());
    let existing = names
        .find(|name| name.starts_with("kube-api-access-"))
        .map(str::to_owned);
    let volume = existing
        .clone()
        .unwrap_or_else(|| meta::generate_name("kube-api-access-"));
    let mut is_used = false;
    for list in ["initContainers", "containers"] {
        for container in meta::items_mut(spec, list) {
            let mounts = container.entry("volumeMounts").or_insert(Value::Null);
            if mounts.is_null() {
                *mounts = json!([]);
            }
            if let Some(mounts) = mounts.as_array_mut()
                && !mounts
                    .iter()
                    .any(|mount| mount["mountPath"] == TOKEN_MOUNT_PATH)
            {
                is_used = true;
                mounts.push(
                    json!({ "name": volume, "readOnly": true, "mountPath": TOKEN_MOUNT_PATH }),
                );
            }
        }
    }
    if !is_used || existing.is_some() {
        return;
    }
    let namespace = json!({ "apiVersion": "v1", "fieldPath": "metadata.namespace" });
    let ca_items = json!([{ "key": "ca.crt", "path": "ca.crt" }]);
    let source = json!({
        "name": volume,
        "projected": {
            "defaultMode": 0o644,
            "sources": [
                { "serviceAccountToken": { "expirationSeconds": 3607, "path": "token" } },
                { "configMap": { "name": "kube-root-ca.crt", "items": ca_items } },
                { "downwardAPI": { "items": [{ "path": "namespace", "fieldRef": namespace }] } },
            ],
        },
    });
    match spec["volumes"].as_array_mut() {
        Some(volumes) => volumes.push(source),
        None => spec["volumes"] = json!([source]),
    }
}
