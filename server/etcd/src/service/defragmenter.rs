//! Runs defragmentation, which rewrites the database while the node continues to serve.

use holdfast_store::Store;
use holdfast_store::request::DefragmentError;
use parking_lot::Mutex;
use tokio::sync::watch::{self, Receiver};

use crate::grpc::{Status, status};

/// The result of a run, or `None` while it is in progress.
type Completion = Option<Result<(), Status>>;

/// Allows one run at a time. Calls that arrive during a run share its result.
#[derive(Default)]
pub(crate) struct Defragmenter {
    running: Mutex<Option<Receiver<Completion>>>,
}

impl Defragmenter {
    /// Starts a run, or joins the one in progress.
    ///
    /// A run has its own thread. It continues even if all callers cancel, because a partial run frees no space.
    pub(crate) fn join(&self, store: &Store) -> Receiver<Completion> {
        let mut running = self.running.lock();
        if let Some(running) = &*running
            // If the sender was dropped, the thread has exited, with or without a result.
            && running.has_changed().is_ok()
            && running.borrow().is_none()
        {
            return running.clone();
        }
        let (sender, receiver) = watch::channel(None);
        let worker = store.clone();
        let work = move || {
            let result = worker.defragment().map_err(|error| match error {
                DefragmentError::NoSpace(reason) => status::defragment_no_space(&reason),
                DefragmentError::Failed(reason) => status::defragment_failed(&reason),
            });
            drop(worker);
            sender.send_replace(Some(result));
        };
        let thread = std::thread::Builder::new().name("defragment".to_owned());
        if let Err(error) = thread.spawn(work) {
            tracing::error!(%error, "cannot start a thread to defragment; raise the thread limit of this process");
        }
        *running = Some(receiver.clone());
        receiver
    }
}
