//! The runtime of a real node: tokio, except that a panic in any task fails the node.
//!
//! openraft detaches many of its tasks. A leader that had lost one could keep its followers from electing another.

use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use holdfast_net::BoxFuture;
use openraft::impls::TokioRuntime as Tokio;
use openraft::{AsyncRuntime, OptionalSend};

use crate::runtime::{Executor, Supervisor, supervised};

/// Returns an executor that runs the store's other tasks on the same runtime as openraft's.
pub(crate) fn executor<R: AsyncRuntime>() -> Arc<dyn Executor> {
    struct Adapter<R>(PhantomData<fn() -> R>);

    impl<R: AsyncRuntime> Executor for Adapter<R> {
        fn spawn(&self, task: BoxFuture<()>) {
            drop(R::spawn(task));
        }

        fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<io::Result<()>> {
            Box::pin(R::spawn_blocking(work))
        }

        fn sleep(&self, duration: Duration) -> BoxFuture<()> {
            Box::pin(R::sleep(duration))
        }
    }

    Arc::new(Adapter::<R>(PhantomData))
}

#[derive(Debug)]
pub(crate) struct SupervisedRuntime(Tokio);

impl AsyncRuntime for SupervisedRuntime {
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Tokio as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Watch = <Tokio as AsyncRuntime>::Watch;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        Tokio::spawn(supervised(future))
    }

    fn spawn_blocking<F, T>(work: F) -> impl Future<Output = io::Result<T>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let supervisor = Supervisor::current().unwrap_or_default();
        let done = Tokio::spawn_blocking(move || supervisor.catch("a blocking raft task", work));
        async {
            done.await?
                .ok_or_else(|| io::Error::other("the task panicked"))
        }
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Tokio::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        Tokio::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Tokio::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(Tokio::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
