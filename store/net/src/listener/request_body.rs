//! The bodies of requests, and one memory budget for all unfinished bodies of a port.
//!
//! If the budget is exceeded, the body that was silent for longest ends with an error, and frees what it holds. So a
//! client that keeps sending is served, however many others have stopped.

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

/// Flag byte and length before each message of gRPC.
const PREFIX: usize = 5;

/// Less is not worth counting: the stream itself costs more.
const SMALL: usize = 1024;

/// What a piece of a body costs beside its bytes.
const PIECE: usize = 64;

/// Shortest time between two warnings about too many requests.
const TELL: Duration = Duration::from_secs(10);

/// Why a body broke off.
#[derive(Debug, thiserror::Error)]
pub enum Broken {
    /// The client or its connection is gone.
    #[error("the client went away before it had sent its request")]
    Gone(#[source] hyper::Error),
    /// The budget was exceeded.
    #[error("too many requests are arriving at the same time; nothing was done, please try again")]
    Crowded,
}

/// What all unfinished bodies of a port hold.
pub(super) struct Budget {
    limit: usize,
    /// How often bodies had to make room.
    crowds: AtomicU64,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    held: usize,
    /// Bodies that wait for more data, in the order in which they last got some.
    bodies: BTreeMap<u64, (usize, Waker)>,
    next: u64,
    told: Option<Instant>,
}

impl Waiting {
    fn forget(&mut self, place: u64) -> bool {
        let forgotten = self.bodies.remove(&place);
        self.held -= forgotten.as_ref().map_or(0, |(bytes, _)| *bytes);
        forgotten.is_some()
    }
}

impl Budget {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            crowds: AtomicU64::new(0),
            waiting: Mutex::default(),
        })
    }

    /// A body that holds `bytes` waits for more. Returns its new place; none if it had to make room meanwhile.
    fn wait(&self, place: Option<u64>, bytes: usize, waker: &Waker) -> Option<u64> {
        let mut longest = Vec::new();
        let mut waiting = self.waiting.lock();
        if place.is_some_and(|place| !waiting.forget(place)) {
            return None;
        }
        let place = waiting.next;
        waiting.next += 1;
        waiting.held += bytes;
        waiting.bodies.insert(place, (bytes, waker.clone()));
        // The newest one stays, however long it is.
        while waiting.held > self.limit
            && waiting.bodies.len() > 1
            && let Some((_, (bytes, waker))) = waiting.bodies.pop_first()
        {
            waiting.held -= bytes;
            longest.push(waker);
            self.crowds.fetch_add(1, Ordering::Relaxed);
        }
        let is_news = waiting.told.is_none_or(|told| told.elapsed() >= TELL);
        if !longest.is_empty() && is_news {
            waiting.told = Some(Instant::now());
            tracing::warn!(
                limit = self.limit,
                "too many requests are arriving at the same time; those that were silent for the longest time are dropped"
            );
        }
        drop(waiting);
        longest.into_iter().for_each(Waker::wake);
        Some(place)
    }
}

/// The body of a request, as it comes.
pub struct Arriving {
    body: Incoming,
    budget: Arc<Budget>,
    unfinished: Unfinished,
    place: Option<Place>,
}

/// Where a body waits, how much it held when it got there, and the number of crowds until then.
struct Place {
    number: u64,
    held: usize,
    crowds: u64,
}

impl Arriving {
    pub(super) fn of(request: Request<Incoming>, budget: &Arc<Budget>) -> Request<Self> {
        let kind = request.headers().get(CONTENT_TYPE);
        let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        request.map(|body| Self {
            body,
            budget: budget.clone(),
            unfinished: if is_grpc {
                Unfinished::Message(Begun::default())
            } else {
                Unfinished::Body(0)
            },
            place: None,
        })
    }

    fn leave(&mut self) {
        if let Some(place) = self.place.take() {
            self.budget.waiting.lock().forget(place.number);
        }
    }

    /// Tells the budget how much is held, if that has changed.
    fn wait(&mut self, waker: &Waker) -> Result<(), Broken> {
        let held = self.unfinished.held();
        let crowds = self.budget.crowds.load(Ordering::Relaxed);
        let is_known = match &self.place {
            Some(place) => place.held == held && place.crowds == crowds,
            None => held <= SMALL,
        };
        if is_known {
            return Ok(());
        }
        let before = self.place.take().map(|place| place.number);
        let number = self.budget.wait(before, held, waker);
        self.place = Some(Place {
            number: number.ok_or(Broken::Crowded)?,
            held,
            crowds,
        });
        Ok(())
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        self.leave();
    }
}

impl Body for Arriving {
    type Data = Bytes;
    type Error = Broken;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Broken>>> {
        let arriving = self.get_mut();
        let polled = Pin::new(&mut arriving.body).poll_frame(context);
        match &polled {
            Poll::Ready(Some(Ok(frame))) => {
                // Ignore bodies that are complete: nearly all requests arrive at once.
                if let Some(data) = frame.data_ref()
                    && !arriving.body.is_end_stream()
                {
                    arriving.unfinished.take(data);
                }
            }
            Poll::Ready(_) => arriving.leave(),
            Poll::Pending => {
                if let Err(crowded) = arriving.wait(context.waker()) {
                    return Poll::Ready(Some(Err(crowded)));
                }
            }
        }
        polled.map_err(Broken::Gone)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// How much of an unfinished body is held in memory.
enum Unfinished {
    /// All of the body so far.
    Body(usize),
    /// With gRPC, only the last message: those before it were used.
    Message(Begun),
}

#[derive(Default)]
struct Begun {
    prefix: [u8; PREFIX],
    held: usize,
}

impl Begun {
    /// How long the message is with its prefix, once that is known.
    fn length(&self) -> Option<usize> {
        let [_, length @ ..] = self.prefix;
        (self.held >= PREFIX).then(|| PREFIX + u32::from_be_bytes(length) as usize)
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

impl Unfinished {
    fn take(&mut self, data: &[u8]) {
        match self {
            Self::Body(held) => *held += data.len() + PIECE,
            Self::Message(begun) => begun.take(data),
        }
    }

    fn held(&self) -> usize {
        match self {
            Self::Body(held) => *held,
            Self::Message(begun) => begun.held,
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
    fn the_request_body_that_was_silent_longest_makes_room() {
        let budget = Budget::new(100);
        let woken: [Arc<Woken>; 3] = Default::default();
        let [silent, slow, new] = woken.clone().map(Waker::from);
        let silent_place = budget.wait(None, 40, &silent);
        let slow_place = budget.wait(None, 30, &slow);
        // The slow one has heard something meanwhile, the silent one has not.
        let slow_place = budget.wait(slow_place, 40, &slow);
        let new_place = budget.wait(None, 50, &new);
        let woken = woken.map(|woken| woken.0.load(Ordering::Relaxed));
        assert_eq!(woken, [1, 0, 0]);
        assert_eq!(budget.wait(silent_place, 40, &silent), None);
        assert!(budget.wait(slow_place, 40, &slow).is_some());
        assert!(budget.wait(new_place, 60, &new).is_some());
        assert_eq!(budget.waiting.lock().held, 100);
    }

    #[test]
    fn only_the_last_grpc_message_counts_in_pieces_of_any_size() {
        let message = |length: u8| [vec![0, 0, 0, 0, length], vec![7; length.into()]].concat();
        let all = [message(9), message(0), message(20)].concat();
        let expected = |sent: usize| match sent {
            0..=14 => sent,
            15..=19 => sent - 14,
            _ => sent - 19,
        };
        for cut in 0..=all.len() {
            let mut begun = Begun::default();
            begun.take(&all[..cut]);
            assert_eq!(begun.held, expected(cut), "{cut}");
            begun.take(&all[cut..]);
            assert_eq!(begun.held, 25, "cut at {cut}");
        }
    }
}
