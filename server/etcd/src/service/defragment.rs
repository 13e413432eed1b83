//! `Defragment`: rewrites the database while the node goes on serving.

use holdfast_proto::etcd::etcdserverpb::{DefragmentRequest, DefragmentResponse};
use holdfast_store::raft::defragment::DefragmentError;
use holdfast_store::raft::node::Node;
use parking_lot::Mutex;
use tokio::sync::watch::{self, Receiver};

use super::error::{self, Status};
use super::{Context, Outcome, Service};

/// How a run ended; none while it goes on.
type Ended = Option<Result<(), Status>>;

/// Allows one run at a time. A call that comes during a run shares it.
#[derive(Default)]
pub(super) struct Defragments {
    running: Mutex<Option<Receiver<Ended>>>,
}

impl Defragments {
    /// Starts a run, or joins the one there is.
    ///
    /// A run has a thread of its own. It goes on to its end even if all its callers are gone, because half a run gains
    /// nothing.
    fn join(&self, node: &Node) -> Receiver<Ended> {
        let mut running = self.running.lock();
        if let Some(running) = &*running
            // If the sender is gone, the thread has ended, with or without a result.
            && running.has_changed().is_ok()
            && running.borrow().is_none()
        {
            return running.clone();
        }
        let (end, ended) = watch::channel(None);
        let worker = node.clone();
        let work = move || {
            let result = worker.defragment().map_err(|error| match error {
                DefragmentError::NoSpace(reason) => error::no_room_to_defragment(&reason),
                DefragmentError::Failed(reason) => error::defragment_failed(&reason),
            });
            drop(worker);
            end.send_replace(Some(result));
        };
        let thread = std::thread::Builder::new().name("defragment".to_owned());
        if let Err(error) = thread.spawn(work) {
            tracing::error!(%error, "cannot start a thread to defragment; raise the thread limit of this process");
        }
        *running = Some(ended.clone());
        ended
    }
}

/// Answers `Defragment` when the database has been rewritten. The answer has no header, as in etcd.
pub(super) async fn defragment(
    service: &Service,
    _context: &Context,
    _request: DefragmentRequest,
) -> Result<Outcome, Status> {
    let mut running = service.defragments.join(&service.node);
    let ended = running.wait_for(Option::is_some).await;
    ended
        .map_err(|_| error::STOPPED)?
        .clone()
        .unwrap_or(Ok(()))?;
    Ok(Outcome::of_message(&DefragmentResponse::default()))
}
