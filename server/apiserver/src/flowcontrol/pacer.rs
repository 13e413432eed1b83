//! Keeps the requests and watches of one flow from occupying a thread.
//!
//! Seats do not prevent that: work that never waits has returned its seat before the next request runs, and an
//! established watch holds none. If thousands each parse a large object, other clients would wait for all of them.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{Stream, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

/// After the tasks have run for this long in total, all of them pause for a quarter of the time that they took.
const TIME_SLICE: Duration = Duration::from_millis(20);

/// A longer time counts as this much: the whole process may have been suspended.
const MAX_COUNTED: Duration = Duration::from_secs(1);

/// Shorter polls are not counted, so that ordinary events and requests are never delayed. Seats limit how many such
/// polls are ready at once.
pub(crate) const CHEAP_WITHOUT_SEAT: Duration = Duration::from_micros(200);
pub(crate) const CHEAP_WITH_SEAT: Duration = Duration::from_millis(3);

/// The time slice that a set of tasks shares.
#[derive(Clone, Default)]
pub(crate) struct Pacer(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    used: Duration,
    paused_until: Option<Instant>,
}

impl Pacer {
    /// Adds a stream to the set. It is not polled during a pause, so its events stay within the store's memory limit.
    pub(crate) fn pace<S: Stream>(self, stream: S) -> impl Stream<Item = S::Item> {
        let (mut stream, mut pause) = (Box::pin(stream), None);
        stream::poll_fn(move |context| {
            self.poll(context, &mut pause, CHEAP_WITHOUT_SEAT, |context| {
                stream.as_mut().poll_next(context)
            })
        })
    }

    /// Runs a future as a part of the set. Polls that are shorter than `cheap` are not counted.
    pub(crate) async fn run<F: Future>(
        &self,
        cheap: Duration,
        mut future: Pin<&mut F>,
    ) -> F::Output {
        let mut pause = None;
        std::future::poll_fn(|context| {
            self.poll(context, &mut pause, cheap, |context| {
                future.as_mut().poll(context)
            })
        })
        .await
    }

    fn poll<T>(
        &self,
        context: &mut Context<'_>,
        pause: &mut Option<Pin<Box<Sleep>>>,
        cheap: Duration,
        work: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        let started = Instant::now();
        let paused_until = self.0.lock().paused_until;
        if let Some(until) = paused_until.filter(|until| *until > started) {
            ready!(
                pause
                    .insert(Box::pin(sleep_until(until)))
                    .as_mut()
                    .poll(context)
            );
        }
        let polled = work(context);
        let elapsed = started.elapsed();
        if elapsed >= cheap {
            let mut state = self.0.lock();
            state.used += elapsed;
            if state.used >= TIME_SLICE {
                let until =
                    started + elapsed + std::mem::take(&mut state.used).min(MAX_COUNTED) / 4;
                state.paused_until = state.paused_until.max(Some(until));
            }
        }
        polled
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt as _;

    use super::*;

    #[tokio::test]
    async fn a_stream_that_uses_up_the_slice_pauses_the_others() {
        let pacer = Pacer::default();
        let slow = stream::repeat_with(|| {
            std::thread::sleep(TIME_SLICE);
            Instant::now()
        });
        let finished = pacer.clone().pace(slow).next().await.unwrap();
        let resumed = pacer
            .pace(stream::repeat_with(Instant::now))
            .next()
            .await
            .unwrap();
        assert!(resumed >= finished + TIME_SLICE / 4);
    }
}
