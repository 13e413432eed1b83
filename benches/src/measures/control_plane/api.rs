//! A few requests to a Kubernetes API, and the objects that a run creates there.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use http::{Method, Request};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::wire::{self, Channel, Endpoint};

/// How long an answer may take.
const PATIENCE: Duration = Duration::from_secs(60);
const NODES: &str = "/api/v1/nodes";
pub(super) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
/// Among so many Deployments the pods are divided.
const PARTS: u32 = 10;

/// How many clients make calls at once.
pub(super) const CLIENTS: usize = 64;

/// A request. A `PATCH` is an apply.
pub(super) struct Call {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) accept: &'static str,
    pub(super) body: Bytes,
    /// The value of the header `authorization`.
    pub(super) token: Option<http::HeaderValue>,
}

impl Call {
    pub(super) fn get(path: impl Into<String>) -> Call {
        Call {
            method: Method::GET,
            path: path.into(),
            accept: "application/json",
            body: Bytes::new(),
            token: None,
        }
    }

    pub(super) fn new(method: Method, path: impl Into<String>, object: &Value) -> Call {
        Call {
            method,
            body: object.to_string().into(),
            ..Call::get(path)
        }
    }

    pub(super) async fn send(self, endpoint: Endpoint, channel: &mut Channel) -> Result<Vec<u8>> {
        let media = if self.method == Method::PATCH {
            "application/apply-patch+yaml"
        } else {
            "application/json"
        };
        let mut head = Request::builder()
            .method(self.method)
            .uri(endpoint.url() + &self.path)
            .header("accept", self.accept)
            .header("content-type", media)
            .header("user-agent", "holdfast-bench");
        if let Some(token) = self.token {
            head = head.header("authorization", token);
        }
        let mut body = channel.ask(head.body(())?, self.body).await?;
        let mut answer = Vec::new();
        while let Some(piece) = body.next().await? {
            answer.extend_from_slice(&piece);
        }
        Ok(answer)
    }
}

/// A client that does one thing at a time.
pub(super) struct Api {
    pub(super) endpoint: Endpoint,
    runtime: Runtime,
    /// None before the first request, and after one that failed.
    channel: Option<Channel>,
}

impl Api {
    pub(super) fn new(endpoint: Endpoint) -> Result<Api> {
        Ok(Api {
            endpoint,
            runtime: Builder::new_current_thread().enable_all().build()?,
            channel: None,
        })
    }

    pub(super) fn get(&mut self, path: &str) -> Result<Value> {
        let answer = self.call(Call::get(path))?;
        serde_json::from_slice(&answer).with_context(|| format!("the answer to {path}"))
    }

    pub(super) fn create(&mut self, path: &str, object: &Value) -> Result<()> {
        self.call(Call::new(Method::POST, path, object))?;
        Ok(())
    }

    /// Whether it says that it is ready.
    pub(super) fn is_ready(&mut self) -> bool {
        self.call(Call::get("/readyz")).is_ok()
    }

    pub(super) fn create_node(&mut self, name: &str) -> Result<()> {
        self.create(NODES, &node(name))
    }

    /// Whether pods can go to a node.
    pub(super) fn is_node_ready(&mut self, name: &str) -> Result<bool> {
        let node = self.get(&format!("{NODES}/{name}"))?;
        Ok(takes_pods(&node))
    }

    /// How many pods of the Deployments run and are ready.
    pub(super) fn ready_pods(&mut self) -> Result<u64> {
        // Version 0: what kube-apiserver has in its cache is new enough, and cheaper.
        let all = self.get(&format!("{DEPLOYMENTS}?resourceVersion=0"))?;
        let items = all["items"].as_array().context("a list without items")?;
        let ready = items.iter().map(|item| &item["status"]["readyReplicas"]);
        Ok(ready.filter_map(Value::as_u64).sum())
    }

    /// The revision of the store: every change of an object makes the next.
    pub(super) fn revision(&mut self) -> Result<u64> {
        let list = self.get("/api/v1/namespaces?limit=1")?;
        let revision = list["metadata"]["resourceVersion"].as_str();
        Ok(revision.context("a list without a version")?.parse()?)
    }

    /// Lets many clients make calls for a while, and says how many they made. `call` gets the number of the client, that of
    /// the call, and the `resourceVersion` in the client's last answer.
    pub(super) fn flood(
        &self,
        time: Duration,
        call: &dyn Fn(usize, u32, &str) -> Call,
    ) -> Result<u32> {
        let end = Instant::now() + time;
        let client = |client, mut channel: Channel| async move {
            let (mut count, mut version) = (0, String::new());
            while Instant::now() < end {
                count += 1;
                let answer = call(client, count, &version)
                    .send(self.endpoint, &mut channel)
                    .await?;
                let (_, rest) = str::from_utf8(&answer)?
                    .split_once("\"resourceVersion\":\"")
                    .context("no version")?;
                version = rest.chars().take_while(char::is_ascii_digit).collect();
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

    pub(super) fn call(&mut self, call: Call) -> Result<Vec<u8>> {
        let about = format!("{} {}", call.method, call.path);
        let (endpoint, channel) = (self.endpoint, self.channel.take());
        let asked = async {
            let mut channel = match channel {
                Some(channel) => channel,
                None => wire::connect(endpoint).await?,
            };
            let answer = call.send(endpoint, &mut channel).await?;
            anyhow::Ok((channel, answer))
        };
        let asked = self
            .runtime
            .block_on(async { timeout(PATIENCE, asked).await });
        let answer = asked.context("no answer").and_then(|asked| asked);
        let (channel, answer) = answer.context(about)?;
        self.channel = Some(channel);
        Ok(answer)
    }
}

/// A node that is ready, and that nothing keeps pods away from.
fn takes_pods(node: &Value) -> bool {
    let conditions = node["status"]["conditions"].as_array();
    let is_ready = conditions.is_some_and(|conditions| {
        let ready =
            |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
        conditions.iter().any(ready)
    });
    let taints = node["spec"]["taints"].as_array();
    is_ready && taints.is_none_or(Vec::is_empty)
}

/// A machine as its kubelet registers it. kwok says how big it is.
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

/// The Deployments that together have so many pods, and how many each has.
pub(super) fn deployments(pods: u32) -> Vec<(String, u32)> {
    let parts = PARTS.min(pods);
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

    use super::{deployments, takes_pods};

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
    fn a_node_takes_pods_when_it_is_ready_and_has_no_taint() {
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        assert!(takes_pods(&json!({"spec": {}, "status": ready})));
        let taints = json!([{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]);
        assert!(!takes_pods(
            &json!({"spec": {"taints": taints}, "status": ready})
        ));
        assert!(!takes_pods(&json!({"spec": {}})));
    }
}
