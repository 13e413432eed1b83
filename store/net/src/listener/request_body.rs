//! Request bodies, and the memory budget that all partially received bodies of a port share.
//!
//! When the budget is exceeded, the body that has been idle longest fails and frees its memory. A client that keeps
//! sending is therefore served, however many others have stalled.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Request;
use http::header::CONTENT_TYPE;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use parking_lot::Mutex;

/// The compression flag and length that precede each gRPC message.
const GRPC_PREFIX_LEN: usize = 5;

/// Smaller bodies are not tracked: the stream itself costs more.
const MIN_TRACKED_BYTES: usize = 1024;

/// The memory overhead per chunk.
const CHUNK_OVERHEAD: usize = 64;

/// The minimum interval between warnings about evicted requests.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// Why reading a request body failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestBodyError {
    /// The client disconnected.
    #[error("the client disconnected before sending its complete request")]
    Disconnected(#[source] hyper::Error),
    /// The budget was exceeded.
    #[error(
        "too many requests are being received concurrently; this one was not processed, please try again"
    )]
    Evicted,
}

/// The memory budget for all partially received bodies of a port.
pub(super) struct Budget {
    limit: usize,
    /// The number of evictions so far.
    evictions: AtomicU64,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    held: usize,
    /// Bodies that are waiting for more data, ordered by when they last received some.
    bodies: BTreeMap<u64, (usize, Waker)>,
    next: u64,
    last_warning: Option<Instant>,
}

impl Waiting {
    fn remove(&mut self, entry: u64) -> bool {
        let removed = self.bodies.remove(&entry);
        self.held -= removed.as_ref().map_or(0, |(bytes, _)| *bytes);
        removed.is_some()
    }
}

impl Budget {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            evictions: AtomicU64::new(0),
            waiting: Mutex::default(),
        })
    }

    /// Registers a body that holds `bytes` and waits for more. Returns its new entry, or `None` if it has been evicted.
    fn wait(&self, entry: Option<u64>, bytes: usize, waker: &Waker) -> Option<u64> {
        let mut evicted = Vec::new();
        let mut waiting = self.waiting.lock();
        if entry.is_some_and(|entry| !waiting.remove(entry)) {
            return None;
        }
        let entry = waiting.next;
        waiting.next += 1;
        waiting.held += bytes;
        waiting.bodies.insert(entry, (bytes, waker.clone()));
        // The newest body is never evicted, however large it is.
        while waiting.held > self.limit
            && waiting.bodies.len() > 1
            && let Some((_, (bytes, waker))) = waiting.bodies.pop_first()
        {
            waiting.held -= bytes;
            evicted.push(waker);
            self.evictions.fetch_add(1, Ordering::Relaxed);
        }
        let should_warn = waiting
            .last_warning
            .is_none_or(|last_warning| last_warning.elapsed() >= WARN_INTERVAL);
        if !evicted.is_empty() && should_warn {
            waiting.last_warning = Some(Instant::now());
            tracing::warn!(
                limit = self.limit,
                "too many requests are being received concurrently; dropping the longest idle ones"
            );
        }
        drop(waiting);
        evicted.into_iter().for_each(Waker::wake);
        Some(entry)
    }
}

/// A streaming request body.
pub struct RequestBody {
    body: Incoming,
    budget: Arc<Budget>,
    buffered: Buffered,
    entry: Option<Registration>,
}

/// A body's entry in the budget, with its size and the eviction count at the time of registration.
struct Registration {
    number: u64,
    held: usize,
    evictions: u64,
}

impl RequestBody {
    pub(super) fn wrap(request: Request<Incoming>, budget: &Arc<Budget>) -> Request<Self> {
        let content_type = request.headers().get(CONTENT_TYPE);
        let is_grpc = content_type
            .is_some_and(|content_type| content_type.as_bytes().starts_with(b"application/grpc"));
        request.map(|body| Self {
            body,
            budget: budget.clone(),
            buffered: if is_grpc {
                Buffered::Message(PartialMessage::default())
            } else {
                Buffered::Body(0)
            },
            entry: None,
        })
    }

    /// Declares that the reader keeps the whole body, whatever its content type, and holds `overhead` more bytes.
    pub fn keep_whole(&mut self, overhead: usize) {
        self.buffered = Buffered::Body(overhead);
    }

    fn deregister(&mut self) {
        if let Some(entry) = self.entry.take() {
            self.budget.waiting.lock().remove(entry.number);
        }
    }

    /// Updates the body's entry in the budget, if anything has changed.
    fn wait(&mut self, waker: &Waker) -> Result<(), RequestBodyError> {
        let held = self.buffered.held();
        let evictions = self.budget.evictions.load(Ordering::Relaxed);
        let is_known = match &self.entry {
            Some(entry) => entry.held == held && entry.evictions == evictions,
            None => held <= MIN_TRACKED_BYTES,
        };
        if is_known {
            return Ok(());
        }
        let before = self.entry.take().map(|entry| entry.number);
        let number = self.budget.wait(before, held, waker);
        self.entry = Some(Registration {
            number: number.ok_or(RequestBodyError::Evicted)?,
            held,
            evictions,
        });
        Ok(())
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        self.deregister();
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = RequestBodyError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, RequestBodyError>>> {
        let this = self.get_mut();
        let mut polled = Pin::new(&mut this.body).poll_frame(context);
        match &mut polled {
            Poll::Ready(Some(Ok(frame))) => {
                // Skip complete bodies: almost all requests arrive in one chunk.
                if let Some(data) = frame.data_mut()
                    && !this.body.is_end_stream()
                {
                    this.buffered.take(data);
                    // A reader that keeps a small chunk would keep the whole buffer that it was read into.
                    if matches!(this.buffered, Buffered::Body(_)) {
                        *data = Bytes::copy_from_slice(data);
                    }
                }
            }
            Poll::Ready(_) => this.deregister(),
            Poll::Pending => {
                if let Err(error) = this.wait(context.waker()) {
                    return Poll::Ready(Some(Err(error)));
                }
            }
        }
        polled.map_err(RequestBodyError::Disconnected)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// How much of a partially received body is held in memory.
enum Buffered {
    /// All of the body so far.
    Body(usize),
    /// For gRPC, only the last message: earlier ones have been consumed.
    Message(PartialMessage),
}

#[derive(Default)]
struct PartialMessage {
    prefix: [u8; GRPC_PREFIX_LEN],
    held: usize,
}

impl PartialMessage {
    /// Returns the length of the message including its prefix, once that is known.
    fn length(&self) -> Option<usize> {
        let [_, length @ ..] = self.prefix;
        (self.held >= GRPC_PREFIX_LEN)
            .then(|| GRPC_PREFIX_LEN + u32::from_be_bytes(length) as usize)
    }

    fn take(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            if self.length() == Some(self.held) {
                self.held = 0;
            }
            let taken = match self.length() {
                Some(length) => data.len().min(length - self.held),
                None => {
                    self.prefix[self.held] = data[0];
                    1
                }
            };
            self.held += taken;
            data = &data[taken..];
        }
    }
}

impl Buffered {
    fn take(&mut self, data: &[u8]) {
        match self {
            Self::Body(held) => *held += data.len() + CHUNK_OVERHEAD,
            Self::Message(partial) => partial.take(data),
        }
    }

    fn held(&self) -> usize {
        match self {
            Self::Body(held) => *held,
            Self::Message(partial) => partial.held,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Wake;

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn the_longest_idle_request_body_is_evicted() {
        let budget = Budget::new(100);
        let woken: [Arc<Woken>; 3] = Default::default();
        let [silent, slow, new] = woken.clone().map(Waker::from);
        let silent_entry = budget.wait(None, 40, &silent);
        let slow_entry = budget.wait(None, 30, &slow);
        // The slow body has received data in the meantime; the silent one has not.
        let slow_entry = budget.wait(slow_entry, 40, &slow);
        let new_entry = budget.wait(None, 50, &new);
        let woken = woken.map(|woken| woken.0.load(Ordering::Relaxed));
        assert_eq!(woken, [1, 0, 0]);
        assert_eq!(budget.wait(silent_entry, 40, &silent), None);
        assert!(budget.wait(slow_entry, 40, &slow).is_some());
        assert!(budget.wait(new_entry, 60, &new).is_some());
        assert_eq!(budget.waiting.lock().held, 100);
    }

    #[test]
    fn only_the_last_grpc_message_counts_for_any_chunk_size() {
        let message = |length: u8| [vec![0, 0, 0, 0, length], vec![7; length.into()]].concat();
        let all = [message(9), message(0), message(20)].concat();
        let expected = |sent: usize| match sent {
            0..=14 => sent,
            15..=19 => sent - 14,
            _ => sent - 19,
        };
        for cut in 0..=all.len() {
            let mut partial = PartialMessage::default();
            partial.take(&all[..cut]);
            assert_eq!(partial.held, expected(cut), "{cut}");
            partial.take(&all[cut..]);
            assert_eq!(partial.held, 25, "cut at {cut}");
        }
    }
}
