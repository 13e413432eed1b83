//! Runs Raft on a dedicated thread, so that consensus never waits behind client connections.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::thread::{self, JoinHandle};

use openraft::impls::TokioRuntime;
use tokio::runtime::{self, Handle};

use super::error::StartError;
use super::node::Node;
use super::start::{Cleanup, NodeOptions, start_cancellable};

/// The thread and the single-threaded runtime of Raft. Peer connections run there too.
pub(crate) struct RaftThread {
    runtime: Handle,
    thread: JoinHandle<()>,
}

impl RaftThread {
    /// Starts a node, and blocks until it is serving. `listen` runs on the new runtime first.
    ///
    /// After an error, the thread and all workers have ended.
    pub(crate) fn spawn(
        options: NodeOptions,
        listen: impl FnOnce() -> io::Result<()> + Send + 'static,
        cancelled: Arc<AtomicBool>,
    ) -> Result<(Node, Self), StartError> {
        let (hub, exec) = (options.hub.clone(), options.exec.clone());
        Self::try_spawn(options, listen, cancelled).inspect_err(|_| {
            hub.close();
            exec.join();
        })
    }

    fn try_spawn(
        options: NodeOptions,
        listen: impl FnOnce() -> io::Result<()> + Send + 'static,
        cancelled: Arc<AtomicBool>,
    ) -> Result<(Node, Self), StartError> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let (started, result) = std::sync::mpsc::channel();
        let run = async move {
            let mut cleanup = Cleanup::Nothing;
            let result = match listen() {
                Ok(()) => {
                    start_cancellable::<TokioRuntime>(options, &cancelled, &mut cleanup).await
                }
                Err(error) => Err(StartError::Thread(error)),
            };
            let stopped = result.as_ref().ok().map(Node::stopped);
            // The receiver is waiting below.
            let _ = started.send(result);
            match (stopped, cleanup) {
                (Some(stopped), _) => stopped.await,
                (None, Cleanup::Node(node)) => {
                    node.write_gate().space.stop();
                    node.shutdown().await;
                }
                (None, Cleanup::Workers(close)) => close(),
                (None, Cleanup::Nothing) => {}
            }
        };
        let thread = thread::Builder::new()
            .name("raft".to_owned())
            .spawn(move || runtime.block_on(run))?;
        let this = Self {
            runtime: handle,
            thread,
        };
        match result.recv() {
            Ok(Ok(node)) => Ok((node, this)),
            Ok(Err(error)) => {
                this.join();
                Err(error)
            }
            // The workers' queues were not closed, so they cannot be joined.
            Err(_) => panic!("the raft thread panicked during startup"),
        }
    }

    /// Returns a handle to the runtime.
    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Shuts the node down, and blocks until the thread has ended and the peer port is closed.
    pub(crate) fn shutdown(self, node: &Node) {
        let node = node.clone();
        self.runtime.spawn(async move { node.shutdown().await });
        self.join();
    }

    fn join(self) {
        if self.thread.join().is_err() {
            tracing::error!("the raft thread panicked");
        }
    }
}
