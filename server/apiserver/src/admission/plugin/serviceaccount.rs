//! ServiceAccount: sets the service account of a pod, mounts its token, and enforces its mountable secrets.

use std::collections::HashSet;

use holdfast_machinery::admission::Attributes;
use holdfast_machinery::auth::node_authorizer::{MIRROR_POD_ANNOTATION, referenced_names};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::admission::Chain;
use crate::meta;

/// The mount path of the service account token.
const TOKEN_MOUNT_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Sets the service account of a pod, and mounts its token into every container that has no mount at that path. Mirror
/// pods have no service account.
pub(in crate::admission) fn admit(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &mut Value,
) -> Result<(), Status> {
    if !attrs.creates("", "pods") {
        return Ok(());
    }
    if is_mirror(pod) {
        return check_mirror(pod).map_err(|message| attrs.forbidden(pod, message));
    }
    if pod["spec"]["serviceAccountName"].text().is_empty() {
        pod["spec"]["serviceAccountName"] = json!("default");
    }
    pod["spec"]["serviceAccount"] = pod["spec"]["serviceAccountName"].clone();
    let account = service_account(chain, attrs, pod)?;
    let spec = &mut pod["spec"];
    if spec["imagePullSecrets"].items().is_empty() && account["imagePullSecrets"].is_array() {
        spec["imagePullSecrets"] = account["imagePullSecrets"].clone();
    }
    let automount = [
        &spec["automountServiceAccountToken"],
        &account["automountServiceAccountToken"],
    ];
    if automount.iter().find_map(|value| value.as_bool()) != Some(false) {
        mount_token(chain, spec);
    }
    Ok(())
}

/// Checks the final pod, whose service account and secrets a webhook may have changed.
pub(in crate::admission) fn validate(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Result<(), Status> {
    let is_new = attrs.creates("", "pods");
    if !is_new && !attrs.updates("", "pods", "ephemeralcontainers") {
        return Ok(());
    }
    if is_new && is_mirror(pod) {
        return check_mirror(pod).map_err(|message| attrs.forbidden(pod, message));
    }
    if pod["spec"]["serviceAccountName"].text().is_empty() {
        let message = format!(
            "no service account specified for pod {}/{}",
            attrs.namespace,
            attrs.name_of(pod)
        );
        return Err(attrs.forbidden(pod, &message));
    }
    let account = service_account(chain, attrs, pod)?;
    let enforces =
        account["metadata"]["annotations"]["kubernetes.io/enforce-mountable-secrets"].text();
    if !matches!(enforces, "1" | "t" | "T" | "true" | "True" | "TRUE") {
        return Ok(());
    }
    match find_unlisted_secret(&account, &pod["spec"], is_new) {
        Some(reference) => {
            let name = meta::field(&account, "name");
            let message = format!(
                "{reference} is not allowed because service account {name} does not reference that"
            );
            let kind = if reference.starts_with("imagePullSecrets") {
                "imagePullSecret"
            } else {
                "secret"
            };
            Err(attrs.forbidden(pod, &format!("{message} {kind}")))
        }
        None => Ok(()),
    }
}

fn is_mirror(pod: &Value) -> bool {
    pod["metadata"]["annotations"][MIRROR_POD_ANNOTATION].is_string()
}

fn service_account(
    chain: &mut Chain<'_>,
    attrs: &Attributes<'_>,
    pod: &Value,
) -> Result<Value, Status> {
    let (namespace, name) = (attrs.namespace, pod["spec"]["serviceAccountName"].text());
    match chain.get(("", "serviceaccounts"), namespace, name)? {
        Value::Null => {
            let message = format!(
                "error looking up service account {namespace}/{name}: serviceaccount {name:?} not found"
            );
            Err(attrs.forbidden(pod, &message))
        }
        account => Ok(account),
    }
}

/// Describes the first reference to a secret that the account does not list. In an existing pod, only ephemeral
/// containers are checked.
fn find_unlisted_secret(account: &Value, spec: &Value, is_new: bool) -> Option<String> {
    let listed = |list: &str| -> HashSet<&str> {
        account[list]
            .items()
            .iter()
            .map(|item| item["name"].text())
            .collect()
    };
    let (secrets, pull_secrets) = (listed("secrets"), listed("imagePullSecrets"));
    let unlisted = |source: &Value, field: &str| {
        let name = source[field].text();
        (source.is_object() && !secrets.contains(name))
            .then(|| format!("secret.secretName={name:?}"))
    };
    let in_containers = |list: &str, noun: &str| {
        spec[list].items().iter().find_map(|container| {
            let in_variable = container["env"].items().iter().find_map(|variable| {
                let secret = unlisted(&variable["valueFrom"]["secretKeyRef"], "name")?;
                Some(format!(
                    "envVar {} referencing {secret}",
                    variable["name"].text()
                ))
            });
            let reference = in_variable.or_else(|| {
                let secret = container["envFrom"]
                    .items()
                    .iter()
                    .find_map(|source| unlisted(&source["secretRef"], "name"))?;
                Some(format!("envFrom referencing {secret}"))
            })?;
            Some(format!(
                "{noun} {} with {reference}",
                container["name"].text()
            ))
        })
    };
    if !is_new {
        return in_containers("ephemeralContainers", "ephemeral container");
    }
    let in_volume = spec["volumes"]
        .items()
        .iter()
        .find_map(|volume| unlisted(&volume["secret"], "secretName"));
    (in_volume.map(|secret| format!("volume with {secret}")))
        .or_else(|| in_containers("initContainers", "init container"))
        .or_else(|| in_containers("containers", "container"))
        .or_else(|| {
            let mut names = spec["imagePullSecrets"]
                .items()
                .iter()
                .map(|item| item["name"].text())
                .enumerate();
            let (index, name) = names.find(|(_, name)| !pull_secrets.contains(name))?;
            Some(format!("imagePullSecrets[{index}].name={name:?}"))
        })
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

fn mount_token(chain: &mut Chain<'_>, spec: &mut Value) {
    let names = spec["volumes"].as_array().into_iter().flatten();
    let mut names = names.filter_map(|volume| volume["name"].as_str());
    let existing = names
        .find(|name| name.starts_with("kube-api-access-"))
        .map(str::to_owned);
    let volume = existing
        .clone()
        .unwrap_or_else(|| chain.generate_name("kube-api-access-", |_| false));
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
    meta::push(&mut spec["volumes"], source);
}
