#![doc = include_str!("../README.md")]

use std::future::Future;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::CompactionRequest;
use holdfast_server::Running;
use holdfast_server::cli::parse_config;
use holdfast_server::config::Config;
use holdfast_store::internal::raft::node::RequestContext;
use holdfast_store::internal::types::NodeError;

/// The timeout for all operations. Only a severely overloaded machine reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The flags that differ from the defaults.
const FLAGS: [&str; 6] = [
    "--listen-client-urls=http://127.0.0.1:0",
    "--advertise-client-urls=http://127.0.0.1:0",
    "--listen-api-urls=http://127.0.0.1:0",
    // Tests may write any key.
    "--guard-registry=false",
    // Many servers may run concurrently, so each gets few threads.
    "--client-shards=1",
    // There are no files to scrub.
    "--scrub-rate=0",
];

/// A running in-memory server. Dropping it stops the server and discards its data.
pub struct Server {
    /// Only `None` during drop.
    running: Option<Running>,
}

impl Server {
    /// Starts a server. Returns once both ports are serving and the bootstrap objects, such as the `default` namespace,
    /// exist.
    ///
    /// # Panics
    ///
    /// Panics if the server cannot get a system resource such as threads. The message names the cause.
    #[must_use = "the server stops when it is dropped"]
    pub fn start() -> Self {
        let running = block_on_thread(|| {
            let running = holdfast_server::start(config()).unwrap_or_else(|error| {
                panic!(
                    "failed to start the server: {}",
                    holdfast_store::internal::types::error_chain(&error)
                )
            });
            async {
                let bootstrapped = tokio::time::timeout(TIMEOUT, running.bootstrapped()).await;
                bootstrapped.expect("timed out waiting for the bootstrap objects");
                running
            }
        });
        Self {
            running: Some(running),
        }
    }

    fn running(&self) -> &Running {
        self.running
            .as_ref()
            .expect("the server runs until it is dropped")
    }

    fn api_address(&self) -> SocketAddr {
        let address = self.running().api_addr();
        address.expect("the flags enable the Kubernetes API")
    }

    /// Returns the URL of the Kubernetes API: `http://127.0.0.1:<port>`.
    pub fn api(&self) -> String {
        format!("http://{}", self.api_address())
    }

    /// Returns the etcd client endpoint: `http://127.0.0.1:<port>`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.running().client_addr())
    }

    /// Returns a kubeconfig for the Kubernetes API, as YAML.
    pub fn kubeconfig(&self) -> String {
        format!(
            "apiVersion: v1\nkind: Config\nclusters:\n- name: holdfast\n  cluster:\n    server: {}\ncontexts:\n- name: \
             holdfast\n  context:\n    cluster: holdfast\n    user: holdfast\ncurrent-context: holdfast\nusers:\n- name: \
             holdfast\n  user: {{}}\n",
            self.api()
        )
    }

    /// Drops all client connections to simulate a network failure. Clients can reconnect immediately.
    pub fn disconnect(&self) {
        self.running().disconnect_clients();
    }

    /// Compacts all history. A watch that resumes from an older resource version gets 410 Gone and must relist, as
    /// after a long outage.
    ///
    /// # Panics
    ///
    /// Panics if the server does not respond.
    pub fn compact(&self) {
        let node = self.running().node();
        let revision = node.reader().view().revision;
        let request = Op::Compact(CompactionRequest {
            revision,
            physical: false,
        });
        let ctx = RequestContext::new(TIMEOUT);
        match block_on_thread(|| node.propose(&ctx, request)) {
            // The request is rejected if nothing was written since the last compaction.
            Ok(_) | Err(NodeError::Rejected(_)) => {}
            Err(error) => panic!("failed to compact: {error}"),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            // Clients may be running on this thread, so waiting for them would block.
            block_on_thread(|| running.stop_within(Duration::ZERO));
        }
    }
}

fn config() -> Config {
    let mut config = parse_config(FLAGS, &[]).expect("the flags are valid");
    config.store.is_in_memory = true;
    // There are no other members.
    config.store.listen_peer_urls.clear();
    config
}

/// Blocks on a future, using a dedicated thread and runtime. The caller's thread may belong to a runtime, where
/// `block_on` would panic.
fn block_on_thread<F: Future<Output: Send>>(work: impl FnOnce() -> F + Send) -> F::Output {
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let runtime = runtime.expect("failed to build a runtime");
            runtime.block_on(work())
        });
        worker.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}
