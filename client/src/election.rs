//! Observing an election without campaigning.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::Stream;

use crate::client::Client;
use crate::error::Error;
use crate::keys::Keys;
use crate::kv::KeyValue;
use crate::lock::{first_create, key_prefix};
use crate::types::Revision;
use crate::watch::{Event, Update, Watch};

impl Client {
    /// Returns the current leader or lock holder. The value is the one passed to [`campaign`](Client::campaign).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// if let Some(leader) = client.leader("elections/web").await? {
    ///     println!("{} is the leader", leader.value_str()?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn leader(&self, name: impl Into<Vec<u8>>) -> Result<Option<KeyValue>, Error> {
        let candidates = self
            .list_with(Keys::prefix(key_prefix(name)), first_create())
            .await?;
        Ok(candidates.kvs.into_iter().next())
    }

    /// Observes the current leader and every change of leadership.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let mut leaders = client.observe("elections/web");
    /// loop {
    ///     match leaders.recv().await? {
    ///         Some(leader) => println!("{} is the leader", leader.value_str()?),
    ///         None => println!("no leader"),
    ///     }
    /// }
    /// # }
    /// ```
    pub fn observe(&self, name: impl Into<Vec<u8>>) -> Leaders {
        Leaders {
            watch: self.list_and_watch(Keys::prefix(key_prefix(name))),
            candidates: BTreeMap::new(),
            last_reported: None,
        }
    }
}

/// The successive leaders of an election, as a `Stream` that never ends. See [`Client::observe`].
#[derive(Debug)]
pub struct Leaders {
    watch: Watch,
    /// Keyed by create revision. The first candidate is the leader.
    candidates: BTreeMap<Revision, KeyValue>,
    /// The value last returned.
    last_reported: Option<Option<KeyValue>>,
}

impl Leaders {
    /// Waits until the leader or its value changes, and returns `None` if there is no leader. Short-lived leaders may
    /// be skipped. This method is cancel safe.
    ///
    /// # Errors
    /// [`PermissionDenied`](crate::ErrorKind::PermissionDenied) if the user may not read the election's keys.
    pub async fn recv(&mut self) -> Result<Option<KeyValue>, Error> {
        poll_fn(|context| self.poll_recv(context)).await
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<KeyValue>, Error>> {
        loop {
            match ready!(self.watch.poll_recv(context))? {
                Update::Progress(_) => continue,
                Update::State { kvs, .. } => {
                    let candidates = kvs.into_iter().map(|kv| (kv.create_revision, kv));
                    self.candidates = candidates.collect();
                }
                Update::Changes(events) => {
                    for event in events {
                        match event {
                            Event::Put { kv, .. } => {
                                self.candidates.insert(kv.create_revision, kv);
                            }
                            Event::Delete { key, .. } => {
                                self.candidates.retain(|_, kv| kv.key != key)
                            }
                        }
                    }
                }
            }
            let leader = self.candidates.values().next().cloned();
            if self.last_reported.as_ref() != Some(&leader) {
                self.last_reported = Some(leader.clone());
                return Poll::Ready(Ok(leader));
            }
        }
    }
}

impl Stream for Leaders {
    type Item = Result<Option<KeyValue>, Error>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_recv(context).map(Some)
    }
}
