//! Observing an election without campaigning.

use std::collections::BTreeMap;

use crate::client::Client;
use crate::error::Error;
use crate::keys::Keys;
use crate::kv::KeyValue;
use crate::lock::{first_create, key_prefix};
use crate::watch::{EventType, Update, Watch};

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
    ///     match leaders.next().await? {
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

/// The successive leaders of an election. See [`Client::observe`].
#[derive(Debug)]
pub struct Leaders {
    watch: Watch,
    /// Keyed by create revision. The first candidate is the leader.
    candidates: BTreeMap<i64, KeyValue>,
    /// The value last returned by `next`.
    last_reported: Option<Option<KeyValue>>,
}

impl Leaders {
    /// Waits until the leader or its value changes, and returns `None` if there is no leader. Short-lived leaders may
    /// be skipped. This method is cancel safe.
    ///
    /// # Errors
    /// [`Error::Rejected`] if the user is not permitted to read the election's keys.
    pub async fn next(&mut self) -> Result<Option<KeyValue>, Error> {
        loop {
            match self.watch.next().await? {
                Update::Progress(_) => continue,
                Update::State { kvs, .. } => {
                    let candidates = kvs.into_iter().map(|kv| (kv.create_revision, kv));
                    self.candidates = candidates.collect();
                }
                Update::Changes(events) => {
                    for event in events {
                        match event.event_type {
                            EventType::Put => {
                                self.candidates.insert(event.kv.create_revision, event.kv);
                            }
                            EventType::Delete => {
                                self.candidates.retain(|_, kv| kv.key != event.kv.key);
                            }
                        }
                    }
                }
            }
            let leader = self.candidates.values().next().cloned();
            if self.last_reported.as_ref() != Some(&leader) {
                self.last_reported = Some(leader.clone());
                return Ok(leader);
            }
        }
    }
}
