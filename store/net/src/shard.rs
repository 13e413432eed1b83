//! Connection shards: single-threaded runtimes that serve connections, and batched wake-ups of their tasks.
//!
//! A connection stays on one shard for its lifetime. Waking a task on another thread costs a system call, so a
//! [`ReplyBatch`] collects many responses and wakes each shard once. The watch hub does the same for tasks that have
//! events. The shard's delivery task then wakes the individual tasks, which is cheap on the same thread.

use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::{io, thread};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// The stack of a thread that serves requests. An overflow aborts the process, so each depth limit must hold on half of it.
pub const STACK_BYTES: usize = 8 << 20;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Mailbox>>> = const { RefCell::new(None) };
}

/// The runtimes that serve connections.
pub struct Shards {
    handles: Vec<Handle>,
    stops: Vec<oneshot::Sender<()>>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl Shards {
    /// Starts `count` runtimes, each on its own thread.
    pub fn start(count: usize) -> io::Result<Self> {
        Self::start_named("shard", count)
    }

    /// Like [`Shards::start`], with `name` as the prefix of the thread names.
    pub fn start_named(name: &str, count: usize) -> io::Result<Self> {
        let mut shards = Self {
            handles: Vec::new(),
            stops: Vec::new(),
            threads: Vec::new(),
        };
        for number in 0..count.max(1) {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .thread_stack_size(STACK_BYTES)
                .build()?;
            let (stop, stopped) = oneshot::channel::<()>();
            shards.handles.push(runtime.handle().clone());
            shards.stops.push(stop);
            let thread = thread::Builder::new()
                .name(format!("{name}-{number}"))
                .stack_size(STACK_BYTES)
                .spawn(move || {
                    let mailbox = Arc::new(Mailbox::default());
                    CURRENT.with(|current| *current.borrow_mut() = Some(mailbox.clone()));
                    runtime.block_on(async move {
                        tokio::spawn(deliver(mailbox));
                        // An error means that the `Shards` were dropped, which also stops the shard.
                        let _ = stopped.await;
                    });
                    runtime.shutdown_background();
                })?;
            shards.threads.push(thread);
        }
        Ok(shards)
    }

    /// Returns one handle per shard.
    pub fn handles(&self) -> &[Handle] {
        &self.handles
    }

    /// Stops the shards. Connections that are still open are dropped.
    pub fn stop(self) {
        for stop in self.stops {
            let _ = stop.send(());
        }
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("a connection shard panicked");
            }
        }
    }
}

/// Responses and wake-ups that other threads send to the tasks of one shard.
#[derive(Default)]
pub struct Mailbox {
    pending: Mutex<Pending>,
    waker: AtomicWaker,
}

#[derive(Default)]
struct Pending {
    responses: Vec<Box<dyn Deliver>>,
    /// Tasks to be woken.
    tasks: Vec<Waker>,
}

impl Mailbox {
    /// Returns the mailbox of the current thread, if it is a shard.
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.with(|current| current.borrow().clone())
    }

    /// Wakes tasks of the shard, and leaves the list empty for reuse.
    pub fn wake(&self, tasks: &mut Vec<Waker>) {
        if !tasks.is_empty() {
            self.pending.lock().tasks.append(tasks);
            self.waker.wake();
        }
    }
}

/// A batch of responses for the callers on one shard.
trait Deliver: Send {
    fn deliver(self: Box<Self>);
}

/// Responses and the channels that they go to.
struct Responses<T>(Vec<(oneshot::Sender<T>, T)>);

impl<T: Send> Deliver for Responses<T> {
    fn deliver(self: Box<Self>) {
        for (sender, value) in self.0 {
            // The caller may have been cancelled.
            let _ = sender.send(value);
        }
    }
}

/// Delivers the contents of the mailbox for the lifetime of the shard.
async fn deliver(mailbox: Arc<Mailbox>) {
    let mut pending = Pending::default();
    std::future::poll_fn(|context| {
        mailbox.waker.register(context.waker());
        // Swap the buffers, so that both allocations are reused.
        std::mem::swap(&mut *mailbox.pending.lock(), &mut pending);
        for responses in pending.responses.drain(..) {
            responses.deliver();
        }
        pending.tasks.drain(..).for_each(Waker::wake);
        Poll::<()>::Pending
    })
    .await;
}

/// The sending half of a oneshot channel, and the shard of its receiver.
pub struct Reply<T> {
    sender: oneshot::Sender<T>,
    mailbox: Option<Arc<Mailbox>>,
}

/// Creates a channel for one response to the calling task.
pub fn reply<T>() -> (Reply<T>, oneshot::Receiver<T>) {
    let (sender, receiver) = oneshot::channel();
    let mailbox = Mailbox::current();
    (Reply { sender, mailbox }, receiver)
}

impl<T> Reply<T> {
    /// Sends the response immediately. It is dropped if the caller has been cancelled.
    pub fn send(self, value: T) {
        let _ = self.sender.send(value);
    }
}

/// Collects responses, to wake each shard once for all of them.
pub struct ReplyBatch<T> {
    // A handful of shards: a scan beats hashing.
    shards: Vec<(Arc<Mailbox>, Responses<T>)>,
    unsharded: Vec<(Reply<T>, T)>,
}

impl<T> Default for ReplyBatch<T> {
    fn default() -> Self {
        Self {
            shards: Vec::new(),
            unsharded: Vec::new(),
        }
    }
}

impl<T: Send + 'static> ReplyBatch<T> {
    /// Adds a response without waking its receiver.
    pub fn add(&mut self, mut reply: Reply<T>, value: T) {
        let Some(mailbox) = reply.mailbox.take() else {
            self.unsharded.push((reply, value));
            return;
        };
        let response = (reply.sender, value);
        let mut shards = self.shards.iter_mut();
        match shards.find(|(known, _)| Arc::ptr_eq(known, &mailbox)) {
            Some((_, responses)) => responses.0.push(response),
            None => self.shards.push((mailbox, Responses(vec![response]))),
        }
    }

    /// Delivers all responses.
    pub fn send(self) {
        for (mailbox, responses) in self.shards {
            mailbox.pending.lock().responses.push(Box::new(responses));
            mailbox.waker.wake();
        }
        for (reply, value) in self.unsharded {
            reply.send(value);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::task::Wake;
    use std::thread::ThreadId;

    use super::*;

    /// Reports the thread on which it is woken.
    struct ThreadReporter(Sender<ThreadId>);

    impl Wake for ThreadReporter {
        fn wake(self: Arc<Self>) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[test]
    fn a_batch_of_tasks_is_woken_on_their_shard() {
        let shards = Shards::start(1).unwrap();
        let (send, received) = channel();
        shards.handles()[0].spawn(async move {
            let here = (Mailbox::current().unwrap(), thread::current().id());
            send.send(here).unwrap();
        });
        let (mailbox, shard) = received.recv().unwrap();
        let (sender, woken) = channel();
        let waker = Waker::from(Arc::new(ThreadReporter(sender)));
        for _ in 0..2 {
            let mut batch = vec![waker.clone(), waker.clone()];
            mailbox.wake(&mut batch);
            assert!(batch.is_empty());
            assert_eq!([woken.recv(), woken.recv()], [Ok(shard), Ok(shard)]);
        }
        shards.stop();
    }

    #[test]
    fn batched_replies_reach_callers_on_shards_and_on_other_threads() {
        let shards = Shards::start(2).unwrap();
        let (replies, received) = channel();
        let (results, collected) = channel();
        for handle in shards.handles() {
            for number in 0..10 {
                let (replies, results) = (replies.clone(), results.clone());
                handle.spawn(async move {
                    let (reply, waiting) = reply();
                    replies.send((number, reply)).unwrap();
                    results.send(waiting.await.unwrap()).unwrap();
                });
            }
        }
        let mut batch = ReplyBatch::default();
        for (number, reply) in received.iter().take(20) {
            batch.add(reply, number);
        }
        let (here, waiting) = reply();
        batch.add(here, 42);
        batch.send();
        let mut seen: Vec<i32> = collected.iter().take(20).collect();
        seen.sort_unstable();
        assert_eq!(
            seen,
            (0..10)
                .flat_map(|number| [number, number])
                .collect::<Vec<_>>()
        );
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        assert_eq!(runtime.block_on(waiting), Ok(42));
        shards.stop();
    }
}
