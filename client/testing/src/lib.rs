#![doc = include_str!("../README.md")]

use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, thread};

use holdfast_api::error_chain;
pub use holdfast_apiserver::faults::{Fault, Faults};
use holdfast_apiserver::faults::{FaultInjector, SEED_VARIABLE};
use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::CompactionRequest;
use holdfast_server::{Config, Running};
use holdfast_store::request::{NodeError, RequestContext};

/// The timeout for all operations. Only a severely overloaded machine reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);

const FLAGS: [(&str, &str); 4] = [
    ("listen-client-urls", "http://127.0.0.1:0"),
    ("advertise-client-urls", "http://127.0.0.1:0"),
    ("listen-api-urls", "http://127.0.0.1:0"),
    // Tests may write any key.
    ("guard-registry", "false"),
];

/// Configures a [`Server`].
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    runs_controllers: bool,
    faults: Option<Faults>,
}

impl Builder {
    /// Sets whether the built-in controllers run: garbage collection, namespace deletion, default service accounts and
    /// quotas. They do by default. Without them, the server behaves like controller-runtime's envtest.
    pub fn controllers(mut self, enabled: bool) -> Self {
        self.runs_controllers = enabled;
        self
    }

    /// Injects faults into the Kubernetes API. The seed is printed with the output of the test, if that fails.
    pub fn faults(mut self, faults: Faults) -> Self {
        self.faults = Some(faults);
        self
    }

    /// Starts the server; see [`Server::start`].
    ///
    /// # Panics
    ///
    /// Also panics if `HOLDFAST_FAULT_SEED` is not a number.
    #[must_use = "the server stops when it is dropped"]
    pub fn start(self) -> Server {
        let faults = self.faults.map(|faults| {
            let injector = FaultInjector::new(faults).unwrap_or_else(|error| panic!("{error}"));
            // The test harness shows this only for a failed test.
            eprintln!(
                "to repeat these faults, set {SEED_VARIABLE}={}",
                injector.seed()
            );
            Arc::new(injector)
        });
        let mut flags = FLAGS.to_vec();
        if !self.runs_controllers {
            // No namespace would have the service account that pods need.
            flags.push(("disable-admission-plugins", "ServiceAccount"));
        }
        let mut config = Config::in_memory(&flags).expect("the flags are valid");
        config.runs_controllers = self.runs_controllers;
        config.api_faults = faults.clone();
        let running = block_on_thread(|| {
            let running = holdfast_server::start(config).unwrap_or_else(|error| {
                panic!("failed to start the server: {}", error_chain(&error))
            });
            async {
                let bootstrapped = tokio::time::timeout(TIMEOUT, running.bootstrapped()).await;
                bootstrapped.expect("timed out waiting for the bootstrap objects");
                running
            }
        });
        Server {
            running: Some(running),
            faults,
        }
    }
}

/// A running in-memory server. Dropping it stops the server and discards its data.
pub struct Server {
    /// Only `None` during drop.
    running: Option<Running>,
    faults: Option<Arc<FaultInjector>>,
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("api", &self.api())
            .field("endpoint", &self.endpoint())
            .finish_non_exhaustive()
    }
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
        Self::builder().start()
    }

    /// Returns a builder, for a server with faults or without controllers.
    pub fn builder() -> Builder {
        Builder {
            runs_controllers: true,
            faults: None,
        }
    }

    /// Returns how often a fault has been injected.
    pub fn injected(&self, fault: Fault) -> u64 {
        self.faults
            .as_ref()
            .map_or(0, |faults| faults.injected(fault))
    }

    /// Injects no further faults, for example before a test checks that its controller converges.
    pub fn stop_faults(&self) {
        self.faults.iter().for_each(|faults| faults.stop());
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

    /// Drops all client connections to simulate a network failure. Clients can reconnect immediately, but
    /// their next request may still fail on the old connection.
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
        let node = self.running().store();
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
