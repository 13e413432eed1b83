//! What admission adds to pods: service account and token, priority, and tolerations for unhealthy nodes. If no scheduler
//! runs, a new pod also gets an event that says so.

use holdfast_machinery::auth::node_authorizer::{MIRROR, named_by};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::defaulting;

use super::objects;
use crate::resource::access::Plugin;
use crate::resource::objects::{Change, stored};
use crate::resource::{Api, meta};

/// What upstream's admission adds to pods.
pub(super) fn creating(
    api: &Api,
    namespace: &str,
    pod: &mut Value,
    change: &mut Change,
) -> Result<(), Status> {
    let name = meta::text(pod, "name").to_owned();
    if !pod["spec"].is_object() {
        return Ok(());
    }
    if api.has(Plugin::ServiceAccount) {
        give_account(api, namespace, &name, pod, change)?;
    }
    tolerate(api, &mut pod["spec"]);
    if !api.has(Plugin::Priority) {
        return Ok(());
    }
    let class = class(api, &name, pod["spec"]["priorityClassName"].as_str())?;
    let spec = &mut pod["spec"];
    if let Some(class) = &class {
        spec["priorityClassName"] = class["metadata"]["name"].clone();
    }
    let class = class.unwrap_or_default();
    spec["priority"] = json!(class["value"].as_i64().unwrap_or(0));
    if spec["preemptionPolicy"].is_null() {
        let policy = class["preemptionPolicy"].as_str();
        spec["preemptionPolicy"] = json!(policy.unwrap_or("PreemptLowerPriority"));
    }
    Ok(())
}

/// Discards all changes of the spec that do not belong to the subresource.
pub(super) fn restrict_to_subresource(old: &Value, new: &mut Value, subresource: &str) {
    if !matches!(subresource, "ephemeralcontainers" | "resize") {
        return;
    }
    let sent = std::mem::replace(&mut new["spec"], old["spec"].clone());
    let spec = &mut new["spec"];
    if subresource == "ephemeralcontainers" {
        return copy_field(&sent, spec, "ephemeralContainers");
    }
    copy_field(&sent, spec, "resources");
    for list in ["containers", "initContainers"] {
        fn names(containers: &Value) -> impl Iterator<Item = &Value> {
            let containers = containers.as_array().into_iter().flatten();
            containers.map(|container| &container["name"])
        }
        if !names(&sent[list]).eq(names(&old["spec"][list])) {
            // Validation refuses the list.
            copy_field(&sent, spec, list);
            continue;
        }
        let containers = spec.get_mut(list).and_then(Value::as_array_mut);
        for (index, container) in containers.into_iter().flatten().enumerate() {
            copy_field(&sent[list][index], container, "resources");
            copy_field(&sent[list][index], container, "resizePolicy");
        }
    }
}

fn copy_field(from: &Value, to: &mut Value, name: &str) {
    if let Some(to) = to.as_object_mut() {
        match from.get(name) {
            Some(value) => to.insert(name, value.clone()),
            None => to.remove(name),
        };
    }
}

/// The priority class of a pod: the one that it names, or else the default, if there is one.
fn class(api: &Api, pod: &str, name: Option<&str>) -> Result<Option<Value>, Status> {
    let classes = api.kind("scheduling.k8s.io", "v1", "priorityclasses");
    let Some(name) = name.filter(|name| !name.is_empty()) else {
        let all = objects(api, &api.registry.reader().view(), classes, "")?;
        let mut all: Vec<Value> = all.collect::<Result<_, _>>()?;
        all.retain(|class| class["globalDefault"] == true);
        // Only a race can make several. As in upstream, the lowest counts then.
        return Ok(all.into_iter().min_by_key(|class| class["value"].as_i64()));
    };
    let found = api.registry.look(&classes.key("", name))?;
    let found = found.ok_or_else(|| {
        let about = meta::about(api.kind("", "v1", "pods"), pod);
        let why = format!("no PriorityClass with name {name} was found");
        Status::forbidden(about, &why)
    })?;
    found.value(classes).map(Some)
}

/// For how many seconds a scheduler counts as running after it has renewed its lease.
const RENEWED: i64 = 60;

/// Whether nothing will give a new pod a node: it waits for kube-scheduler, and none runs.
pub(super) fn is_stranded(api: &Api, pod: &Value) -> Result<bool, Status> {
    let spec = &pod["spec"];
    let has_node = spec["nodeName"]
        .as_str()
        .is_some_and(|node| !node.is_empty());
    let gates = spec["schedulingGates"].as_array();
    let is_gated = gates.is_some_and(|gates| !gates.is_empty());
    if has_node || is_gated || spec["schedulerName"] != "default-scheduler" {
        return Ok(false);
    }
    let leases = api.kind("coordination.k8s.io", "v1", "leases");
    let key = leases.key("kube-system", "kube-scheduler");
    let Some(lease) = api.registry.look(&key)? else {
        return Ok(true);
    };
    let lease = lease.value(leases)?;
    let renewed = lease["spec"]["renewTime"].as_str().unwrap_or_default();
    // Times are in order as text, too.
    Ok(renewed < meta::timestamp(api.registry.now() - RENEWED).as_str())
}

/// Adds an event to a new pod that says why it stays `Pending`.
pub(super) async fn explain(api: &Api, pod: &Value, change: &mut Change) -> Result<(), Status> {
    const MESSAGE: &str = "no scheduler runs, so nothing gives this pod a node. Holdfast keeps objects and runs nothing: \
                           start kube-scheduler with it, or bind the pod yourself. If a scheduler runs with --leader-elect=false, ignore this";
    let events = api.kind("", "v1", "events");
    let (namespace, name) = (meta::text(pod, "namespace"), meta::text(pod, "name"));
    let uid = meta::text(pod, "uid");
    let now = meta::timestamp(api.registry.now());
    let event_name = format!("{name}.{uid}");
    let mut event = json!({
        "kind": "Event",
        "apiVersion": "v1",
        "metadata": {
            "name": event_name,
            "namespace": namespace,
            "uid": uuid::Uuid::new_v4().to_string(),
            "creationTimestamp": now,
        },
        "involvedObject": {
            "kind": "Pod", "apiVersion": "v1", "namespace": namespace, "name": name, "uid": uid,
        },
        "type": "Warning",
        "reason": "FailedScheduling",
        "message": MESSAGE,
        "source": { "component": "holdfast" },
        "firstTimestamp": now,
        "lastTimestamp": now,
        "count": 1,
    });
    defaulting::fill(events, &mut event);
    let lease = api.registry.lease(events.ttl).await?;
    let key = events.key(namespace, &event_name);
    change.put(&key, stored::keep(events, &event), lease);
    Ok(())
}

/// Where containers find the token of their service account.
const TOKENS: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Checks that the service account of a pod exists, and mounts its token into every container that has none. Pods that
/// mirror a static pod of a node have no account.
fn give_account(
    api: &Api,
    namespace: &str,
    name: &str,
    pod: &mut Value,
    change: &mut Change,
) -> Result<(), Status> {
    if pod["metadata"]["annotations"][MIRROR].is_string() {
        let about = meta::about(api.kind("", "v1", "pods"), name);
        return check_mirror(pod).map_err(|why| Status::forbidden(about, why));
    }
    let spec = &mut pod["spec"];
    let account = spec["serviceAccountName"].as_str();
    let account = account
        .filter(|account| !account.is_empty())
        .unwrap_or("default");
    let account = account.to_owned();
    spec["serviceAccountName"] = json!(account);
    spec["serviceAccount"] = json!(account);
    let accounts = api.kind("", "v1", "serviceaccounts");
    let key = accounts.key(namespace, &account);
    let Some(found) = api.registry.look(&key)? else {
        let about = meta::about(api.kind("", "v1", "pods"), name);
        let why = format!(
            "error looking up service account {namespace}/{account}: serviceaccount {account:?} not found"
        );
        return Err(Status::forbidden(about, &why));
    };
    change.only_at(&key, found.revision);
    let found = found.value(accounts)?;
    let spec = &mut pod["spec"];
    if spec["imagePullSecrets"]
        .as_array()
        .is_none_or(Vec::is_empty)
        && found["imagePullSecrets"].is_array()
    {
        spec["imagePullSecrets"] = found["imagePullSecrets"].clone();
    }
    let said = [
        &spec["automountServiceAccountToken"],
        &found["automountServiceAccountToken"],
    ];
    if said.iter().find_map(|said| said.as_bool()) != Some(false) {
        mount_token(spec);
    }
    Ok(())
}

/// A mirror pod skips the ServiceAccount plugin, so it may not refer to any credentials.
fn check_mirror(pod: &Value) -> Result<(), &'static str> {
    let volumes = pod["spec"]["volumes"].as_array().into_iter().flatten();
    let mut sources = volumes
        .filter_map(|volume| volume["projected"]["sources"].as_array())
        .flatten();
    if pod["spec"]["serviceAccountName"].is_string() {
        Err("a mirror pod may not reference service accounts")
    } else if !named_by(pod, "secrets").is_empty() {
        Err("a mirror pod may not reference secrets")
    } else if sources.any(|source| source["serviceAccountToken"].is_object()) {
        Err("a mirror pod may not use ServiceAccountToken volume projections")
    } else {
        Ok(())
    }
}

fn mount_token(spec: &mut Value) {
    let named = spec["volumes"].as_array().into_iter().flatten();
    let mut named = named.filter_map(|volume| volume["name"].as_str());
    let held = named
        .find(|name| name.starts_with("kube-api-access-"))
        .map(str::to_owned);
    let volume = held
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
                && !mounts.iter().any(|mount| mount["mountPath"] == TOKENS)
            {
                is_used = true;
                mounts.push(json!({ "name": volume, "readOnly": true, "mountPath": TOKENS }));
            }
        }
    }
    if !is_used || held.is_some() {
        return;
    }
    let namespace = json!({ "apiVersion": "v1", "fieldPath": "metadata.namespace" });
    let authority = json!([{ "key": "ca.crt", "path": "ca.crt" }]);
    let source = json!({
        "name": volume,
        "projected": {
            "defaultMode": 0o644,
            "sources": [
                { "serviceAccountToken": { "expirationSeconds": 3607, "path": "token" } },
                { "configMap": { "name": "kube-root-ca.crt", "items": authority } },
                { "downwardAPI": { "items": [{ "path": "namespace", "fieldRef": namespace }] } },
            ],
        },
    });
    match spec["volumes"].as_array_mut() {
        Some(volumes) => volumes.push(source),
        None => spec["volumes"] = json!([source]),
    }
}

/// Lets pods stay for a while on a node that is not healthy.
pub(super) fn tolerate(api: &Api, spec: &mut Value) {
    if !api.has(Plugin::DefaultTolerationSeconds) {
        return;
    }
    let mut tolerations = spec["tolerations"].as_array().cloned().unwrap_or_default();
    for key in [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
    ] {
        let is_there = tolerations.iter().any(|one| {
            (one["key"] == key || one["key"].is_null())
                && matches!(one["effect"].as_str(), None | Some("NoExecute"))
        });
        if !is_there {
            tolerations.push(json!({
                "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300,
            }));
        }
    }
    spec["tolerations"] = json!(tolerations);
}
