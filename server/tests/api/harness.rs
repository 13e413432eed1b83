//! The test harness: a node that concurrent tests can share, with read-only fixtures.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use holdfast_testkit::{Node, check, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::http_client::{self, Connection, Event, Request, Response, Watch};
use crate::api::tls_proxy;

pub(crate) const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
pub(crate) const PODS: &str = "/api/v1/namespaces/default/pods";
pub(crate) const NAMESPACES: &str = "/api/v1/namespaces";
pub(crate) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
pub(crate) const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";

/// A node that serves the API over plain HTTP. It stops when the last test that uses it ends.
pub(crate) struct Api {
    pub(crate) endpoint: String,
    /// The TLS address of the same API.
    pub(crate) secure: String,
    /// The endpoint for etcd clients.
    pub(crate) etcd: String,
    pub(crate) node: Mutex<Node>,
    dir: TempDir,
}

impl Api {
    /// Returns the shared node, starting it if necessary.
    pub(crate) fn shared() -> Arc<Self> {
        static SHARED: Mutex<Weak<Api>> = Mutex::new(Weak::new());
        let mut shared = SHARED
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner());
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

    /// Starts a dedicated node for one test.
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    pub(crate) fn start_with(flags: &[String]) -> Self {
        Self::start_in(TempDir::new().unwrap(), flags)
    }

    /// Kills the node and restarts it with the same data.
    pub(crate) fn restart(self) -> Self {
        self.restart_with(&[])
    }

    pub(crate) fn restart_with(self, flags: &[String]) -> Self {
        Self::start_in(self.stop(), flags)
    }

    /// Kills the node and returns its data directory.
    pub(crate) fn stop(self) -> TempDir {
        self.node.into_inner().unwrap().kill();
        self.dir
    }

    /// Returns the node's certificate directory.
    pub(crate) fn pki(&self) -> PathBuf {
        self.dir.path().join("pki")
    }

    /// Returns the flags that let etcdctl read objects.
    pub(crate) fn etcdctl_flags(&self) -> Vec<String> {
        etcdctl_flags(&self.etcd, &self.pki())
    }

    /// Opens a plain HTTP proxy to etcd's JSON gateway that authenticates as the admin.
    pub(crate) fn etcd_as_admin(&self) -> String {
        tls_proxy::open(&self.etcd, &self.pki(), Some("admin"))
    }

    pub(crate) fn start_in(dir: TempDir, flags: &[String]) -> Self {
        let [endpoint, secure] =
            [(); 2].map(|()| format!("127.0.0.1:{}", holdfast_testkit::free_port()));
        let urls = format!("--listen-api-urls=http://{endpoint},https://{secure}");
        let flags: Vec<&str> = flags.iter().chain([&urls]).map(String::as_str).collect();
        let node = Node::start_with(dir.path(), &flags);
        let api = Self {
            endpoint,
            secure,
            etcd: node.endpoint.clone(),
            node: Mutex::new(node),
            dir,
        };
        api.wait_for("/readyz");
        api.wait_for("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes");
        api
    }

    pub(crate) fn send(&self, request: &Request) -> Response {
        let response = self.connect().call(request);
        response.unwrap_or_else(|error| panic!("{error} after {} {}", request.method, request.path))
    }

    pub(crate) fn connect(&self) -> Connection {
        Connection::open(&self.endpoint).unwrap()
    }

    pub(crate) fn watch(&self, path: impl Into<String>) -> Watch {
        Watch::open(&self.endpoint, &http_client::get(path)).unwrap()
    }

    /// Collects all events of a watch until the server closes it.
    pub(crate) fn collect_events(&self, path: impl Into<String>) -> Vec<Event> {
        let watch = self.watch(path);
        assert_eq!(watch.status, 200);
        watch.rest().unwrap()
    }

    /// Creates an object and returns it.
    #[track_caller]
    pub(crate) fn create(&self, path: &str, object: &Value) -> Value {
        self.send(&http_client::post(path, object)).ok(201)
    }

    #[track_caller]
    pub(crate) fn read(&self, path: &str) -> Value {
        self.send(&http_client::get(path)).ok(200)
    }

    /// Creates a namespace for one test and returns the path of its ConfigMaps.
    pub(crate) fn namespace(&self, name: &str) -> String {
        self.create(NAMESPACES, &json!({ "metadata": { "name": name } }));
        format!("{NAMESPACES}/{name}/configmaps")
    }

    /// Waits until an object that the server creates exists.
    pub(crate) fn wait_for(&self, path: &str) {
        self.wait(path, |response| response.status == 200);
    }

    /// Waits until an object is gone.
    pub(crate) fn wait_until_gone(&self, path: &str) {
        self.wait(path, |response| response.status == 404);
    }

    pub(crate) fn wait(&self, path: &str, is_done: impl Fn(&Response) -> bool) {
        eventually(path, || {
            let response = self.send(&http_client::get(path));
            check(is_done(&response), response.text())
        });
    }

    /// Returns the raw keys and values under a prefix, read through the etcd API.
    pub(crate) fn stored(&self, prefix: &str) -> Vec<(String, Vec<u8>)> {
        let port = tls_proxy::open_for_grpc(&self.etcd, &self.pki());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.unwrap().block_on(async {
            let client = holdfast_testkit::raw::connect(port).await.unwrap();
            let found = client
                .list(holdfast_testkit::raw::Keys::prefix(prefix))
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

/// Runs etcdctl without credentials, and returns its output.
#[track_caller]
pub(crate) fn etcdctl(endpoint: &str, arguments: &[&str]) -> String {
    let mut command = std::process::Command::new(holdfast_testkit::etcdctl());
    let output = command
        .args(["--endpoints", endpoint, "--command-timeout=60s"])
        .args(arguments)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the flags that make etcdctl present the admin certificate.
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

/// Returns a minimal ConfigMap.
pub(crate) fn config_map(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": { "key": "value" } })
}

/// Returns a ConfigMap with an additional metadata field.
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
        http_client::post(CONFIG_MAPS, &config_map("there")),
        http_client::post(CONFIG_MAPS, &config_map("not-deleted")),
        http_client::post(PODS, &pod("there")),
        http_client::post(DEPLOYMENTS, &deployment("there")),
        http_client::post(LEASES, &lease("there")),
    ]
}

/// Defines tests that each send one request to the shared node and compare the complete error.
macro_rules! error_tests {
    ($($name:ident: $request:expr => $code:literal $reason:literal $message:expr;)*) => {$(
        #[test]
        fn $name() {
            let api = $crate::api::harness::Api::shared();
            api.send(&$request).assert_error($code, $reason, $message);
        }
    )*};
}
pub(crate) use error_tests;
