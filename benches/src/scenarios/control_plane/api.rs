//! A minimal Kubernetes API client, and the objects that the benchmarks create.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{Method, Request};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::wire::{self, Channel, Endpoint};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const NODES: &str = "/api/v1/nodes";
pub(super) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
/// The number of Deployments that the pods are spread over.
const DEPLOYMENT_COUNT: u32 = 10;

/// The number of concurrent clients.
pub(super) const CLIENTS: usize = 64;

/// A request. `PATCH` is sent as server-side apply.
pub(super) struct ApiRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) accept: &'static str,
    pub(super) body: Bytes,
    /// The value of the `authorization` header.
    pub(super) token: Option<http::HeaderValue>,
}

impl ApiRequest {
    pub(super) fn get(path: impl Into<String>) -> ApiRequest {
        ApiRequest {
            method: Method::GET,
            path: path.into(),
            accept: "application/json",
            body: Bytes::new(),
            token: None,
        }
    }

    pub(super) fn new(method: Method, path: impl Into<String>, object: &Value) -> ApiRequest {
        ApiRequest {
            method,
            body: object.to_string().into(),
            ..ApiRequest::get(path)
        }
    }

    pub(super) async fn send(self, endpoint: Endpoint, channel: &mut Channel) -> Result<Vec<u8>> {
        let content_type = if self.method == Method::PATCH {
            "application/apply-patch+yaml"
        } else {
            "application/json"
        };
        let mut head = Request::builder()
            .method(self.method)
            .uri(endpoint.url() + &self.path)
            .header("accept", self.accept)
            .header("content-type", content_type)
            .header("user-agent", "holdfast-bench");
        if let Some(token) = self.token {
            head = head.header("authorization", token);
        }
        let mut body = channel.send_http(head.body(())?, self.body).await?;
        let mut response = Vec::new();
        while let Some(chunk) = body.next().await? {
            response.extend_from_slice(&chunk);
        }
        Ok(response)
    }
}

/// A blocking client.
pub(super) struct ApiClient {
    pub(super) endpoint: Endpoint,
    runtime: Runtime,
    /// `None` before the first request and after a failed one.
    channel: Option<Channel>,
}

impl ApiClient {
    pub(super) fn new(endpoint: Endpoint) -> Result<ApiClient> {
        Ok(ApiClient {
            endpoint,
            runtime: Builder::new_current_thread().enable_all().build()?,
            channel: None,
        })
    }

    pub(super) fn get(&mut self, path: &str) -> Result<Value> {
        let response = self.call(ApiRequest::get(path))?;
        serde_json::from_slice(&response).with_context(|| format!("the response to {path}"))
    }

    pub(super) fn create(&mut self, path: &str, object: &Value) -> Result<()> {
        self.call(ApiRequest::new(Method::POST, path, object))?;
        Ok(())
    }

    /// Returns whether `/readyz` succeeds.
    pub(super) fn is_ready(&mut self) -> bool {
        self.call(ApiRequest::get("/readyz")).is_ok()
    }

    pub(super) fn create_node(&mut self, name: &str) -> Result<()> {
        self.create(NODES, &node(name))
    }

    /// Returns whether pods can be scheduled on the node.
    pub(super) fn is_node_ready(&mut self, name: &str) -> Result<bool> {
        let node = self.get(&format!("{NODES}/{name}"))?;
        Ok(is_schedulable(&node))
    }

    /// Returns the number of ready pods in all Deployments.
    pub(super) fn ready_pods(&mut self) -> Result<u64> {
        // `resourceVersion=0` reads from kube-apiserver's watch cache, which is fresh enough and cheaper.
        let all = self.get(&format!("{DEPLOYMENTS}?resourceVersion=0"))?;
        let items = all["items"].as_array().context("a list without items")?;
        let ready = items.iter().map(|item| &item["status"]["readyReplicas"]);
        Ok(ready.filter_map(Value::as_u64).sum())
    }

    /// Returns the store's revision, which each object change increments.
    pub(super) fn revision(&mut self) -> Result<u64> {
        let list = self.get("/api/v1/namespaces?limit=1")?;
        let revision = list["metadata"]["resourceVersion"].as_str();
        Ok(revision.context("a list without a version")?.parse()?)
    }

    /// Sends requests from [`CLIENTS`] concurrent clients for `time`, and returns the request count. `call` receives
    /// the client index, the request number, and the `resourceVersion` from that client's previous response.
    pub(super) fn flood(
        &self,
        time: Duration,
        call: &dyn Fn(usize, u32, &str) -> ApiRequest,
    ) -> Result<u32> {
        let end = Instant::now() + time;
        let client = |client, mut channel: Channel| async move {
            let (mut count, mut version) = (0, String::new());
            while Instant::now() < end {
                count += 1;
                let response = call(client, count, &version)
                    .send(self.endpoint, &mut channel)
                    .await?;
                let (_, settle) = str::from_utf8(&response)?
                    .split_once("\"resourceVersion\":\"")
                    .context("no version")?;
                version = settle.chars().take_while(char::is_ascii_digit).collect();
            }
            anyhow::Ok(count)
        };
        self.runtime.block_on(async {
            let channel = wire::connect(self.endpoint).await?;
            let clients = (0..CLIENTS).map(|number| client(number, channel.clone()));
            Ok(futures_util::future::try_join_all(clients)
                .await?
                .iter()
                .sum())
        })
    }

    pub(super) fn call(&mut self, call: ApiRequest) -> Result<Vec<u8>> {
        let description = format!("{} {}", call.method, call.path);
        let (endpoint, channel) = (self.endpoint, self.channel.take());
        let result = async {
            let mut channel = match channel {
                Some(channel) => channel,
                None => wire::connect(endpoint).await?,
            };
            let response = call.send(endpoint, &mut channel).await?;
            anyhow::Ok((channel, response))
        };
        let result = self
            .runtime
            .block_on(async { timeout(REQUEST_TIMEOUT, result).await });
        let response = result.context("no response").and_then(|result| result);
        let (channel, response) = response.context(description)?;
        self.channel = Some(channel);
        Ok(response)
    }
}

/// Returns whether a node is ready and has no taints.
fn is_schedulable(node: &Value) -> bool {
    let conditions = node["status"]["conditions"].as_array();
    let is_ready = conditions.is_some_and(|conditions| {
        let ready =
            |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
        conditions.iter().any(ready)
    });
    let taints = node["spec"]["taints"].as_array();
    is_ready && taints.is_none_or(Vec::is_empty)
}

/// Builds a Node as a kubelet would register it. kwok fills in its capacity.
fn node(name: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {
            "name": name,
            "annotations": {"node.alpha.kubernetes.io/ttl": "0"},
            "labels": {
                "kubernetes.io/arch": "amd64",
                "kubernetes.io/hostname": name,
                "kubernetes.io/os": "linux",
            },
        },
    })
}

/// Spreads `pods` over Deployments, and returns their names and replica counts.
pub(super) fn deployments(pods: u32) -> Vec<(String, u32)> {
    let parts = DEPLOYMENT_COUNT.min(pods);
    let part = |number| pods / parts + u32::from(number < pods % parts);
    let all = (0..parts).map(|number| (format!("web-{number}"), part(number)));
    all.collect()
}

pub(super) fn deployment(name: &str, replicas: u32) -> Value {
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": name}},
            "template": {
                "metadata": {"labels": {"app": name}},
                "spec": {"containers": [{
                    "name": "web",
                    "image": "registry.k8s.io/pause:3.10",
                    "ports": [{"containerPort": 80}],
                    "resources": {"requests": {"cpu": "100m", "memory": "200Mi"}},
                }]},
            },
        },
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{deployments, is_schedulable};

    #[test]
    fn the_deployments_have_all_pods() {
        for (pods, parts) in [(1, 1), (10, 10), (303, 10), (10_000, 10)] {
            let all = deployments(pods);
            assert_eq!(all.len(), parts);
            assert_eq!(all.iter().map(|(_, pods)| pods).sum::<u32>(), pods);
            assert!(all.iter().all(|(_, pods)| *pods > 0));
        }
    }

    #[test]
    fn a_node_is_schedulable_when_it_is_ready_and_has_no_taint() {
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        assert!(is_schedulable(&json!({"spec": {}, "status": ready})));
        let taints = json!([{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]);
        assert!(!is_schedulable(
            &json!({"spec": {"taints": taints}, "status": ready})
        ));
        assert!(!is_schedulable(&json!({"spec": {}})));
    }
}
