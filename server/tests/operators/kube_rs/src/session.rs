//! Per-task state: a client that records its requests, and a dedicated namespace.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use kube::api::{Api, ObjectMeta, PostParams};
use kube::client::{Body, ClientBuilder};
use kube::{Client, Config, Resource};
use tower::util::MapRequestLayer;

pub(crate) struct Session {
    pub(crate) client: Client,
    pub(crate) namespace: String,
    sent: Arc<Mutex<Vec<String>>>,
}

impl Session {
    pub(crate) async fn start(task: &str) -> Result<Self> {
        let (client, sent) = connect(config().await?)?;
        let meta = ObjectMeta {
            generate_name: Some(format!("rs-{task}-")),
            ..ObjectMeta::default()
        };
        let namespace = Namespace {
            metadata: meta,
            ..Namespace::default()
        };
        let namespace = Api::all(client.clone())
            .create(&PostParams::default(), &namespace)
            .await?;
        let namespace = namespace
            .metadata
            .name
            .context("a namespace without a name")?;
        Ok(Self {
            client,
            namespace,
            sent,
        })
    }

    /// Returns a session for the same namespace that connects through `address`.
    pub(crate) async fn via_proxy(&self, address: SocketAddr) -> Result<Self> {
        let mut config = config().await?;
        let scheme = config.cluster_url.scheme_str().context("no scheme")?;
        config.cluster_url = format!("{scheme}://{address}").parse()?;
        let (client, sent) = connect(config)?;
        Ok(Self {
            client,
            namespace: self.namespace.clone(),
            sent,
        })
    }

    /// Returns the API for a resource in the session's namespace.
    pub(crate) fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug,
    {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub(crate) fn maps(&self) -> Api<ConfigMap> {
        self.api()
    }

    /// Returns the requests so far that contain all of `fragments`, as `GET /path?query`.
    pub(crate) fn requests_matching(&self, fragments: &[&str]) -> Vec<String> {
        let sent = self.sent.lock().expect("the mutex should not be poisoned");
        let has_all =
            |request: &&String| fragments.iter().all(|fragment| request.contains(fragment));
        sent.iter().filter(has_all).cloned().collect()
    }
}

/// Loads the kubeconfig from `KUBECONFIG`.
pub(crate) async fn config() -> Result<Config> {
    let options = kube::config::KubeConfigOptions::default();
    Config::from_kubeconfig(&options)
        .await
        .context("KUBECONFIG")
}

fn connect(config: Config) -> Result<(Client, Arc<Mutex<Vec<String>>>)> {
    let sent = Arc::new(Mutex::new(Vec::new()));
    let recorded = sent.clone();
    let recorder = MapRequestLayer::new(move |request: http::Request<Body>| {
        let line = format!("{} {}", request.method(), request.uri());
        recorded
            .lock()
            .expect("the mutex should not be poisoned")
            .push(line);
        request
    });
    let client = ClientBuilder::try_from(config)?
        .with_layer(&recorder)
        .build();
    Ok((client, sent))
}

pub(crate) fn pairs(pairs: &[(&str, &str)]) -> Option<BTreeMap<String, String>> {
    let to_owned_pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    Some(pairs.iter().map(to_owned_pair).collect())
}

/// Returns a ConfigMap with labels and data.
pub(crate) fn config_map(name: &str, labels: &[(&str, &str)], data: &[(&str, &str)]) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            labels: pairs(labels),
            ..ObjectMeta::default()
        },
        data: pairs(data),
        ..ConfigMap::default()
    }
}
