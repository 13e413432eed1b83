//! Keeps the watches of one flow from occupying a thread.
//!
//! An established watch holds no seat, and one event can wake thousands. If each has to parse a large object, the other
//! clients on their thread would wait for all of them.

use std::pin::Pin;
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use futures_util::{Stream, stream};
use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

/// After the streams have run for this long in total, all of them pause.
const TIME_SLICE: Duration = Duration::from_millis(20);
const PAUSE: Duration = Duration::from_millis(5);

/// Shorter polls are not counted, so that ordinary events are never delayed.
const MIN_COUNTED_POLL: Duration = Duration::from_micros(200);

/// The time slice that a set of streams shares.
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
        let mut stream = Box::pin(stream);
        let mut pause: Option<Pin<Box<Sleep>>> = None;
        stream::poll_fn(move |context| {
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
            let polled = stream.as_mut().poll_next(context);
            let elapsed = started.elapsed();
            if elapsed >= MIN_COUNTED_POLL {
                let mut state = self.0.lock();
                state.used += elapsed;
                if state.used >= TIME_SLICE {
                    (state.used, state.paused_until) =
                        (Duration::ZERO, Some(started + elapsed + PAUSE));
                }
            }
            polled
        })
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
        assert!(resumed >= finished + PAUSE);
    }
}
