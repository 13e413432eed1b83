#![doc = include_str!("../README.md")]

use std::future::Future;
use std::net::SocketAddr;
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use holdfast_proto::command::command::Op;
use holdfast_proto::etcd::etcdserverpb::CompactionRequest;
use holdfast_server::Running;
use holdfast_server::config::{Config, Invocation};
use holdfast_store::raft::node::Call;
use holdfast_store::types::CallError;

/// How long anything here may take. Only a machine that hardly runs needs so long.
const PATIENCE: Duration = Duration::from_secs(60);

/// What differs from a node that is started without any flag.
const FLAGS: [&str; 6] = [
    "--listen-client-urls=http://127.0.0.1:0",
    "--advertise-client-urls=http://127.0.0.1:0",
    "--listen-api-urls=http://127.0.0.1:0",
    // A test may write what it likes.
    "--guard-registry=false",
    // Many servers may run at the same time: each gets few threads.
    "--client-shards=1",
    // There are no files to check.
    "--scrub-rate=0",
];

/// A running server. It stops when it is dropped, and its data are gone.
pub struct Server {
    /// None only while it is dropped.
    running: Option<Running>,
}

impl Server {
    /// Starts a server. On return, both ports answer, and the objects that every cluster has are there, such as the
    /// namespace `default`.
    ///
    /// # Panics
    ///
    /// If the system refuses what the server needs, such as threads. The text says what it was.
    #[must_use = "the server stops when it is dropped"]
    pub fn start() -> Self {
        let running = aside(|| {
            let running = holdfast_server::start(config()).unwrap_or_else(|error| {
                panic!(
                    "the server did not start: {}",
                    holdfast_store::types::error_chain(&error)
                )
            });
            async {
                let furnished = tokio::time::timeout(PATIENCE, running.furnished()).await;
                furnished.expect("the first objects are made in time");
                running
            }
        });
        Self {
            running: Some(running),
        }
    }

    fn running(&self) -> &Running {
        self.running.as_ref().expect("it runs until it is dropped")
    }

    fn api_address(&self) -> SocketAddr {
        let address = self.running().api_addr();
        address.expect("the flags ask for the API")
    }

    /// Where the Kubernetes API is: `http://127.0.0.1:<port>`.
    pub fn api(&self) -> String {
        format!("http://{}", self.api_address())
    }

    /// Where clients of etcd connect: `http://127.0.0.1:<port>`.
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.running().client_addr())
    }

    /// A kubeconfig for the Kubernetes API, as YAML.
    pub fn kubeconfig(&self) -> String {
        format!(
            "apiVersion: v1\nkind: Config\nclusters:\n- name: holdfast\n  cluster:\n    server: {}\ncontexts:\n- name: \
             holdfast\n  context:\n    cluster: holdfast\n    user: holdfast\ncurrent-context: holdfast\nusers:\n- name: \
             holdfast\n  user: {{}}\n",
            self.api()
        )
    }

    /// Cuts all connections, as a network does that breaks. Clients can connect again at once.
    pub fn disconnect(&self) {
        self.running().disconnect_clients();
    }

    /// Forgets all history. A watch that continues from an older version is told that it is gone (410), and must list
    /// again, as after a long time away.
    ///
    /// # Panics
    ///
    /// If the server does not answer.
    pub fn compact(&self) {
        let node = self.running().node();
        let revision = node.reader().view().revision;
        let request = Op::Compact(CompactionRequest {
            revision,
            physical: false,
        });
        let call = Call::new(PATIENCE);
        match aside(|| node.propose(&call, request)) {
            // It is refused if nothing was written since the last time.
            Ok(_) | Err(CallError::Refused(_)) => {}
            Err(error) => panic!("the server did not compact: {error}"),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            // Clients may live on this very thread, so there is no use in waiting for them.
            aside(|| running.stop_within(Duration::ZERO));
        }
    }
}

fn config() -> Config {
    let flags = FLAGS.map(str::to_owned);
    let Ok(Invocation::Run(mut config)) = Invocation::read(&flags, &Vec::new()) else {
        unreachable!("these flags start a node");
    };
    config.store.is_in_memory = true;
    // There are no other members.
    config.store.listen_peer_urls.clear();
    *config
}

/// Runs a future on a thread and a runtime of its own, and waits for it. The caller's thread may belong to a runtime, and
/// then nothing may wait there.
fn aside<F: Future<Output: Send>>(work: impl FnOnce() -> F + Send) -> F::Output {
    thread::scope(|scope| {
        let working = scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            let runtime = runtime.expect("the system has files for a runtime");
            runtime.block_on(work())
        });
        working.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}
