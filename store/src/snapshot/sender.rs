//! Sends a snapshot to a member that needs purged entries. Files are sent in chunks, and an interrupted transfer is
//! resumed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{self, BoxFuture, Either};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use holdfast_proto::peer::snapshot_request::{Begin, Chunk, EndFile, Part};
use holdfast_proto::peer::snapshot_response::{Result as SnapshotResult, ResumePosition};
use holdfast_proto::peer::{LogId, SnapshotRequest, Vote};
use holdfast_state::Reader;
use holdfast_state::engine::checkpoint::{Checkpoint, MAX_CHUNK_BYTES};
use tokio::sync::mpsc;

use crate::raft::{SnapshotHandle, SnapshotSender};
use crate::runtime::Runtime;
use crate::runtime::throttle::Throttle;
use crate::transport::{Peer, PeerError, ResponseStream, Transport};
use crate::types::error_chain;

/// The transfer rate limit, because both members keep serving other traffic.
const MAX_BYTES_PER_SECOND: u64 = 256 << 20;

/// The number of chunks buffered between the disk and the connection.
const READ_AHEAD_CHUNKS: usize = 4;

/// How many connections are attempted before the failure is reported to Raft.
const MAX_ATTEMPTS: usize = 20;

/// The delay between attempts.
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The timeout for a response. Installing a large snapshot is slow.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

/// How long the log stays pinned after the installation. The member's acknowledgements retain it from then on.
const PIN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Sends snapshots.
pub(crate) struct Sender {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) reader: Reader,
    pub(crate) runtime: Runtime,
}

impl SnapshotSender for Sender {
    fn send(
        &self,
        to: u64,
        vote: Vote,
        snapshot: SnapshotHandle,
    ) -> BoxFuture<'_, Result<Option<Vote>, PeerError>> {
        Box::pin(self.send_checkpoint(to, vote, snapshot))
    }
}

impl Sender {
    async fn send_checkpoint(
        &self,
        to: u64,
        vote: Vote,
        snapshot: SnapshotHandle,
    ) -> Result<Option<Vote>, PeerError> {
        let link = self.transport.peer_client(to, "snapshot");
        let term = vote.term;
        // `snapshot` is held until the end of this function, because it pins the log entries that follow it.
        let (snapshot, created) = self
            .runtime
            .blocking(move || {
                let created = snapshot.checkpoint(term);
                (snapshot, created)
            })
            .await
            .map_err(PeerError::rejected)?;
        let created = created.map_err(|error| {
            PeerError::Rejected(format!(
                "failed to create the snapshot: {}",
                error_chain(&error)
            ))
        })?;
        let Some(checkpoint) = created.map(Arc::new) else {
            return Ok(None);
        };
        let bytes = checkpoint.manifest().size();
        tracing::info!(
            member = format!("{to:x}"),
            bytes,
            applied_index = checkpoint.meta().applied.index,
            "sending a snapshot to a lagging member"
        );
        let mut last_error = PeerError::NotConnected(to);
        for _ in 0..MAX_ATTEMPTS {
            match self.attempt(&*link, vote, &checkpoint).await {
                Ok(installed) => {
                    tracing::info!(
                        member = format!("{to:x}"),
                        bytes,
                        "the member has installed the snapshot"
                    );
                    let grace_period = self.runtime.sleep(PIN_GRACE_PERIOD);
                    self.runtime.spawn(grace_period.map(|()| drop(snapshot)));
                    return Ok(Some(installed));
                }
                Err(error @ PeerError::Rejected(_)) => return Err(error),
                Err(error) => last_error = error,
            }
            self.runtime.sleep(RETRY_DELAY).await;
        }
        Err(last_error)
    }

    async fn attempt(
        &self,
        link: &dyn Peer,
        vote: Vote,
        checkpoint: &Arc<Checkpoint>,
    ) -> Result<Vote, PeerError> {
        let (sender, mut receiver) = mpsc::channel(READ_AHEAD_CHUNKS);
        let requests = stream::poll_fn(move |context| receiver.poll_recv(context));
        let opened = link.snapshot(Box::pin(requests));
        let view = self.reader.view();
        let terms = view.terms.first_entries().iter().map(|first| LogId {
            term: first.term,
            index: first.index,
        });
        let begin = Part::Begin(Begin {
            vote: Some(vote),
            manifest: checkpoint.manifest().encode().into(),
            terms: terms.collect(),
        });
        // The channel is empty, so this succeeds.
        let _ = sender.try_send(request(begin));
        let mut responses = self.with_timeout(opened).await??;
        let resume = match self.with_timeout(responses.next()).await? {
            Some(response) => response?.result,
            None => None,
        };
        match resume {
            Some(SnapshotResult::Resume(resume)) => {
                let sending = Box::pin(self.send_chunks(sender, checkpoint.clone(), resume));
                let installation = Box::pin(installed(&mut responses));
                match future::select(sending, installation).await {
                    Either::Left((Ok(()), installation)) => self.with_timeout(installation).await?,
                    // A receiver that closed the stream may have sent the reason.
                    Either::Left((Err(error), installation)) => {
                        installation.now_or_never().unwrap_or(Err(error))
                    }
                    // The receiver has already responded, so the remaining chunks are not needed.
                    Either::Right((installation, _)) => installation,
                }
            }
            Some(SnapshotResult::Installed(vote)) => Ok(vote),
            None => Err(PeerError::Interrupted(
                "no response to the snapshot request".to_owned(),
            )),
        }
    }

    async fn with_timeout<F: Future>(&self, operation: F) -> Result<F::Output, PeerError> {
        let output = self.runtime.timeout(RESPONSE_TIMEOUT, operation).await;
        // Not another attempt, because the log would stay pinned for a member whose disk hangs.
        output.ok_or_else(|| PeerError::rejected("the member made no progress with the snapshot"))
    }

    /// Sends all files, starting at the receiver's resume position.
    async fn send_chunks(
        &self,
        sender: mpsc::Sender<SnapshotRequest>,
        checkpoint: Arc<Checkpoint>,
        resume: ResumePosition,
    ) -> Result<(), PeerError> {
        let files = checkpoint.manifest().files.len();
        let mut offset = resume.offset;
        let mut throttle = Throttle::new(MAX_BYTES_PER_SECOND);
        for file in resume.file as usize..files {
            let number = u32::try_from(file).unwrap_or(u32::MAX);
            loop {
                let reading = checkpoint.clone();
                let read = self
                    .runtime
                    .blocking(move || {
                        let mut buffer = vec![0; MAX_CHUNK_BYTES];
                        let length = reading.read(file, offset, &mut buffer)?;
                        buffer.truncate(length);
                        Ok::<_, holdfast_state::StoreError>(Bytes::from(buffer))
                    })
                    .await
                    .map_err(PeerError::interrupted)?;
                let data = read.map_err(|error| PeerError::Rejected(error_chain(&error)))?;
                let length = data.len();
                if length == 0 {
                    break;
                }
                let chunk = Part::Chunk(Chunk {
                    file: number,
                    offset,
                    data,
                });
                self.with_timeout(sender.send(request(chunk)))
                    .await?
                    .map_err(PeerError::interrupted)?;
                offset += length as u64;
                if let Some(delay) = throttle.delay(length as u64) {
                    self.runtime.sleep(delay).await;
                }
            }
            let reading = checkpoint.clone();
            let crc = self
                .runtime
                .blocking(move || reading.checksum(file))
                .await
                .map_err(PeerError::interrupted)?
                .map_err(|error| PeerError::Rejected(error_chain(&error)))?;
            let end = Part::EndFile(EndFile {
                file: number,
                crc32c: crc,
            });
            self.with_timeout(sender.send(request(end)))
                .await?
                .map_err(PeerError::interrupted)?;
            offset = 0;
        }
        // Everything is sent. Keep the request stream open until the receiver has confirmed that.
        self.with_timeout(sender.closed()).await
    }
}

fn request(part: Part) -> SnapshotRequest {
    SnapshotRequest { part: Some(part) }
}

async fn installed(
    responses: &mut ResponseStream<holdfast_proto::peer::SnapshotResponse>,
) -> Result<Vote, PeerError> {
    loop {
        // No response arrives while chunks are being sent, so there is no timeout. The connection breaks if the
        // receiver is gone.
        match responses.next().await {
            Some(response) => {
                if let Some(SnapshotResult::Installed(vote)) = response?.result {
                    return Ok(vote);
                }
            }
            None => {
                return Err(PeerError::Interrupted(
                    "the snapshot receiver disconnected".to_owned(),
                ));
            }
        }
    }
}
