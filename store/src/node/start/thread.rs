//! Runs Raft on a dedicated thread, so that consensus never waits behind client connections.
//!
//! This thread also stops a failed node. It drops its runtime, which ends every task of Raft and closes the peer port
//! without help from the component that failed.

use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};

use tokio::runtime::{self, Handle};

use super::StartError;
use super::assemble::{self, Environment};
use crate::config::Config;
use crate::node::Store;
use crate::raft::SupervisedRuntime;
use crate::runtime::{Phase, Supervisor, WorkerExecutor};

/// The thread and the single-threaded runtime of Raft. Peer connections run there too.
pub(crate) struct RaftThread {
    runtime: Handle,
    thread: JoinHandle<()>,
    supervisor: Supervisor,
    exec: Arc<dyn WorkerExecutor>,
}

impl RaftThread {
    /// Starts a node, and blocks until it is serving. `listen` runs on the new runtime first.
    ///
    /// After an error, the thread has ended, and the caller must join the workers.
    pub(crate) fn spawn(
        config: Config,
        options: Environment,
        listen: impl FnOnce() -> io::Result<()> + Send + 'static,
        cancelled: Arc<AtomicBool>,
    ) -> Result<(Store, Self), StartError> {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let (supervisor, exec) = (options.supervisor.clone(), options.exec.clone());
        let (started, result) = mpsc::channel();
        let run = move || {
            let supervisor = options.supervisor.clone();
            supervisor.adopt_thread();
            let mut queues = None;
            let serve = async {
                listen()?;
                let node =
                    assemble::start::<SupervisedRuntime>(config, options, &cancelled, &mut queues)
                        .await?;
                // The receiver is waiting below.
                let _ = started.send(Ok(node.clone()));
                supervisor.reached(Phase::ShuttingDown).await;
                node.stop_parts().await;
                Ok::<(), StartError>(())
            };
            let served = supervisor.catch("the thread raft", || {
                runtime.block_on(async {
                    tokio::select! {
                        biased;
                        () = supervisor.reached(Phase::Failed) => Ok(()),
                        served = serve => served,
                    }
                })
            });
            // This drops all tasks. Only name lookups may continue in the background.
            runtime.shutdown_background();
            supervisor.advance(Phase::Stopped);
            if let Some(queues) = queues {
                queues.close();
            }
            if let Some(Err(error)) = served {
                let _ = started.send(Err(error));
            }
        };
        let this = Self {
            runtime: handle,
            thread: thread::Builder::new().name("raft".to_owned()).spawn(run)?,
            supervisor,
            exec,
        };
        let error = match result.recv() {
            Ok(Ok(node)) => return Ok((node, this)),
            Ok(Err(error)) => error,
            Err(_) => StartError::Stopped(this.supervisor.failure().unwrap_or_default().to_owned()),
        };
        // The supervisor has reported any panic.
        let _ = this.thread.join();
        Err(error)
    }

    /// Returns a handle to the runtime.
    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Makes the node shut down, unless it has failed.
    pub(crate) fn request_shutdown(&self) {
        self.supervisor.advance(Phase::ShuttingDown);
    }

    /// Blocks until this thread and all workers have ended.
    pub(crate) fn join(self) {
        // The supervisor has reported any panic.
        let _ = self.thread.join();
        self.exec.join();
    }
}
