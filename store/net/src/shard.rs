//! Connection shards: single-thread runtimes on which connections live, and how other threads reach their tasks.
//!
//! A connection is served by one shard for its whole life. Waking a task of another thread costs a system call, so
//! answers travel in bulk: a [`Bulk`] collects many of them and wakes each shard once. The watch hub does the same with
//! tasks that have events. The shard's own delivery task then wakes the others, which is cheap on the same thread.

use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::{io, thread};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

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
    /// Starts `count` runtimes, each on a thread of its own.
    pub fn start(count: usize) -> io::Result<Self> {
        Self::start_as("shard", count)
    }

    /// The same for work of another kind, after which the threads are named.
    pub fn start_as(kind: &str, count: usize) -> io::Result<Self> {
        let mut shards = Self {
            handles: Vec::new(),
            stops: Vec::new(),
            threads: Vec::new(),
        };
        for number in 0..count.max(1) {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            let (stop, stopped) = oneshot::channel::<()>();
            shards.handles.push(runtime.handle().clone());
            shards.stops.push(stop);
            let thread = thread::Builder::new()
                .name(format!("{kind}-{number}"))
                .spawn(move || {
                    let mailbox = Arc::new(Mailbox::default());
                    CURRENT.with(|current| *current.borrow_mut() = Some(mailbox.clone()));
                    runtime.block_on(async move {
                        tokio::spawn(deliver(mailbox));
                        // An error means that the `Shards` were dropped: the same as a stop.
                        let _ = stopped.await;
                    });
                    runtime.shutdown_background();
                })?;
            shards.threads.push(thread);
        }
        Ok(shards)
    }

    /// One handle for each shard.
    pub fn handles(&self) -> &[Handle] {
        &self.handles
    }

    /// Ends the shards; connections that are still open are cut.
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

/// What other threads have for the tasks of one shard.
#[derive(Default)]
pub struct Mailbox {
    arrived: Mutex<Arrived>,
    waker: AtomicWaker,
}

#[derive(Default)]
struct Arrived {
    answers: Vec<Box<dyn Deliver>>,
    /// Tasks to be woken.
    tasks: Vec<Waker>,
}

impl Mailbox {
    /// That of the calling thread, if it is a shard.
    pub fn here() -> Option<Arc<Self>> {
        CURRENT.with(|current| current.borrow().clone())
    }

    /// Wakes tasks of the shard, and leaves the list empty for reuse.
    pub fn wake(&self, tasks: &mut Vec<Waker>) {
        if !tasks.is_empty() {
            self.arrived.lock().tasks.append(tasks);
            self.waker.wake();
        }
    }
}

/// Answers for callers of one shard.
trait Deliver: Send {
    fn deliver(self: Box<Self>);
}

/// Responses and the channels that they go to.
struct Answers<T>(Vec<(oneshot::Sender<T>, T)>);

impl<T: Send> Deliver for Answers<T> {
    fn deliver(self: Box<Self>) {
        for (sender, value) in self.0 {
            // The caller may have been cancelled.
            let _ = sender.send(value);
        }
    }
}

/// Hands out what arrives, for as long as the shard lives.
async fn deliver(mailbox: Arc<Mailbox>) {
    let mut arrived = Arrived::default();
    std::future::poll_fn(|context| {
        mailbox.waker.register(context.waker());
        // What is empty now takes the place of what has arrived, so that the memory of both is used again.
        std::mem::swap(&mut *mailbox.arrived.lock(), &mut arrived);
        for answers in arrived.answers.drain(..) {
            answers.deliver();
        }
        arrived.tasks.drain(..).for_each(Waker::wake);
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
    let mailbox = Mailbox::here();
    (Reply { sender, mailbox }, receiver)
}

impl<T> Reply<T> {
    /// Sends the response at once. It is dropped if the caller has been cancelled.
    pub fn send(self, value: T) {
        let _ = self.sender.send(value);
    }
}

/// Collects responses, to wake each shard once for all of them.
pub struct Bulk<T> {
    // A handful of shards: a scan beats hashing.
    shards: Vec<(Arc<Mailbox>, Answers<T>)>,
    elsewhere: Vec<(Reply<T>, T)>,
}

impl<T> Default for Bulk<T> {
    fn default() -> Self {
        Self {
            shards: Vec::new(),
            elsewhere: Vec::new(),
        }
    }
}

impl<T: Send + 'static> Bulk<T> {
    /// Adds a response without waking its receiver.
    pub fn add(&mut self, mut reply: Reply<T>, value: T) {
        let Some(mailbox) = reply.mailbox.take() else {
            self.elsewhere.push((reply, value));
            return;
        };
        let response = (reply.sender, value);
        let mut shards = self.shards.iter_mut();
        match shards.find(|(known, _)| Arc::ptr_eq(known, &mailbox)) {
            Some((_, answers)) => answers.0.push(response),
            None => self.shards.push((mailbox, Answers(vec![response]))),
        }
    }

    /// Delivers all responses.
    pub fn send(self) {
        for (mailbox, answers) in self.shards {
            mailbox.arrived.lock().answers.push(Box::new(answers));
            mailbox.waker.wake();
        }
        for (reply, value) in self.elsewhere {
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

    /// Tells on which thread it is woken.
    struct Teller(Sender<ThreadId>);

    impl Wake for Teller {
        fn wake(self: Arc<Self>) {
            self.0.send(thread::current().id()).unwrap();
        }
    }

    #[test]
    fn a_batch_of_tasks_is_woken_on_their_shard() {
        let shards = Shards::start(1).unwrap();
        let (send, received) = channel();
        shards.handles()[0].spawn(async move {
            let here = (Mailbox::here().unwrap(), thread::current().id());
            send.send(here).unwrap();
        });
        let (mailbox, shard) = received.recv().unwrap();
        let (tell, told) = channel();
        let waker = Waker::from(Arc::new(Teller(tell)));
        for _ in 0..2 {
            let mut batch = vec![waker.clone(), waker.clone()];
            mailbox.wake(&mut batch);
            assert!(batch.is_empty());
            assert_eq!([told.recv(), told.recv()], [Ok(shard), Ok(shard)]);
        }
        shards.stop();
    }

    #[test]
    fn bulk_replies_reach_callers_on_shards_and_on_other_threads() {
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
        let mut bulk = Bulk::default();
        for (number, reply) in received.iter().take(20) {
            bulk.add(reply, number);
        }
        let (here, waiting) = reply();
        bulk.add(here, 42);
        bulk.send();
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
