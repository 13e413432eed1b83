//! One node for all tests that run at the same time, with some objects in it that nobody changes.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use holdfast_testkit::{Node, check, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::wire::{self, Answer, Connection, Event, Request, Watch};
use crate::relay;

pub(crate) const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
pub(crate) const PODS: &str = "/api/v1/namespaces/default/pods";
pub(crate) const NAMESPACES: &str = "/api/v1/namespaces";
pub(crate) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
pub(crate) const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";

/// A node with the API on plain HTTP. It ends with the last test that uses it.
pub(crate) struct Api {
    pub(crate) endpoint: String,
    /// The same API with TLS.
    pub(crate) secure: String,
    /// The endpoint for etcd clients.
    pub(crate) etcd: String,
    pub(crate) node: Mutex<Node>,
    folder: TempDir,
}

impl Api {
    /// The node that tests share.
    pub(crate) fn shared() -> Arc<Self> {
        static SHARED: Mutex<Weak<Api>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(|held| held.into_inner());
        if let Some(api) = shared.upgrade() {
            return api;
        }
        let api = Arc::new(Self::start());
        for request in fixtures() {
            api.send(&request).ok(201);
        }
        *shared = Arc::downgrade(&api);
        api
    }

    /// Starts a node for one test alone.
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    pub(crate) fn start_with(flags: &[String]) -> Self {
        Self::start_in(TempDir::new().unwrap(), flags)
    }

    /// Kills the node, and starts it again with its data.
    pub(crate) fn restart(self) -> Self {
        self.restart_with(&[])
    }

    pub(crate) fn restart_with(self, flags: &[String]) -> Self {
        Self::start_in(self.stop(), flags)
    }

    /// Kills the node, and returns its data folder.
    pub(crate) fn stop(self) -> TempDir {
        self.node.into_inner().unwrap().kill();
        self.folder
    }

    /// The folder with its certificates.
    pub(crate) fn pki(&self) -> PathBuf {
        self.folder.path().join("pki")
    }

    /// The flags with which etcdctl may read objects.
    pub(crate) fn etcdctl_flags(&self) -> Vec<String> {
        etcdctl_flags(&self.etcd, &self.pki())
    }

    /// A plain port that leads to etcd's JSON gateway, where it may read objects.
    pub(crate) fn etcd_as_admin(&self) -> String {
        relay::open(&self.etcd, &self.pki(), Some("admin"))
    }

    pub(crate) fn start_in(folder: TempDir, flags: &[String]) -> Self {
        let [endpoint, secure] =
            [(); 2].map(|()| format!("127.0.0.1:{}", holdfast_testkit::free_port()));
        let urls = format!("--listen-api-urls=http://{endpoint},https://{secure}");
        let flags: Vec<&str> = flags.iter().chain([&urls]).map(String::as_str).collect();
        let node = Node::start_with(folder.path(), &flags);
        let api = Self {
            endpoint,
            secure,
            etcd: node.endpoint.clone(),
            node: Mutex::new(node),
            folder,
        };
        api.wait_for("/readyz");
        api.wait_for("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes");
        api
    }

    pub(crate) fn send(&self, request: &Request) -> Answer {
        let answer = self.connect().call(request);
        answer.unwrap_or_else(|error| panic!("{error} after {} {}", request.method, request.path))
    }

    pub(crate) fn connect(&self) -> Connection {
        Connection::open(&self.endpoint).unwrap()
    }

    pub(crate) fn watch(&self, path: impl Into<String>) -> Watch {
        Watch::open(&self.endpoint, &wire::get(path)).unwrap()
    }

    /// All events of a watch until it ends by itself.
    pub(crate) fn watched(&self, path: impl Into<String>) -> Vec<Event> {
        let watch = self.watch(path);
        assert_eq!(watch.status, 200);
        watch.rest().unwrap()
    }

    /// Creates an object and returns it.
    #[track_caller]
    pub(crate) fn create(&self, path: &str, object: &Value) -> Value {
        self.send(&wire::post(path, object)).ok(201)
    }

    #[track_caller]
    pub(crate) fn read(&self, path: &str) -> Value {
        self.send(&wire::get(path)).ok(200)
    }

    /// Makes a namespace for one test; the path of its config maps.
    pub(crate) fn namespace(&self, name: &str) -> String {
        self.create(NAMESPACES, &json!({ "metadata": { "name": name } }));
        format!("{NAMESPACES}/{name}/configmaps")
    }

    /// Waits for an object that the server makes by itself.
    pub(crate) fn wait_for(&self, path: &str) {
        self.wait(path, |answer| answer.status == 200);
    }

    /// Waits until an object is gone.
    pub(crate) fn wait_until_gone(&self, path: &str) {
        self.wait(path, |answer| answer.status == 404);
    }

    pub(crate) fn wait(&self, path: &str, is_done: impl Fn(&Answer) -> bool) {
        eventually(path, || {
            let response = self.send(&wire::get(path));
            check(is_done(&response), response.text())
        });
    }

    /// What the store holds under a prefix, as etcd's clients see it.
    pub(crate) fn stored(&self, prefix: &str) -> Vec<(String, Vec<u8>)> {
        let port = relay::open_for_grpc(&self.etcd, &self.pki());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.unwrap().block_on(async {
            let client = holdfast_client::raw::connect(port).await.unwrap();
            let found = client
                .list(holdfast_client::Keys::prefix(prefix))
                .await
                .unwrap();
            let found = found.kvs.into_iter();
            found
                .map(|kv| {
                    (
                        String::from_utf8(kv.key.to_vec()).unwrap(),
                        kv.value.to_vec(),
                    )
                })
                .collect()
        })
    }
}

/// The flags with which etcdctl shows the certificate of the API's first user.
pub(crate) fn etcdctl_flags(endpoint: &str, pki: &Path) -> Vec<String> {
    let files = [
        ("cacert", "ca.crt"),
        ("cert", "admin.crt"),
        ("key", "admin.key"),
    ];
    let files = files.map(|(flag, file)| format!("--{flag}={}", pki.join(file).display()));
    [format!("--endpoints=https://{endpoint}")]
        .into_iter()
        .chain(files)
        .collect()
}

/// A config map.
pub(crate) fn config_map(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": { "key": "value" } })
}

/// A config map with more metadata.
pub(crate) fn config_map_with(name: &str, field: &str, value: Value) -> Value {
    let mut object = config_map(name);
    object["metadata"][field] = value;
    object
}

pub(crate) fn pod(name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name },
        "spec": { "containers": [{ "name": "main", "image": "example/app:1" }] },
    })
}

pub(crate) fn deployment(name: &str) -> Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": name },
        "spec": {
            "selector": { "matchLabels": { "app": name } },
            "template": {
                "metadata": { "labels": { "app": name } },
                "spec": { "containers": [{ "name": "main", "image": "example/app:1" }] },
            },
        },
    })
}

pub(crate) fn lease(name: &str) -> Value {
    json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": { "name": name },
        "spec": { "holderIdentity": "somebody" },
    })
}

/// Objects that always exist and never change.
fn fixtures() -> Vec<Request> {
    vec![
        wire::post(CONFIG_MAPS, &config_map("there")),
        wire::post(CONFIG_MAPS, &config_map("not-deleted")),
        wire::post(PODS, &pod("there")),
        wire::post(DEPLOYMENTS, &deployment("there")),
        wire::post(LEASES, &lease("there")),
    ]
}

/// Tests that send one request to the shared node and compare the whole error.
macro_rules! rules {
    ($($name:ident: $request:expr => $code:literal $reason:literal $message:expr;)*) => {$(
        #[test]
        fn $name() {
            let api = $crate::shared::Api::shared();
            api.send(&$request).refuses($code, $reason, $message);
        }
    )*};
}
pub(crate) use rules;
