//! Typed values, stored as JSON, and the compare-and-swap loop.

use std::ops::Deref;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use crate::client::Client;
use crate::error::{self, Error, ErrorKind};
use crate::keys::bytes;
use crate::kv::{KeyValue, PutOptions};
use crate::txn::{Compare, Op, OpResponse, Txn};
use crate::types::{LeaseId, Revision};

/// A deserialized value with the metadata of its key. Dereferences to the value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry<T> {
    /// The value.
    pub value: T,
    /// The revision that created the key.
    pub create_revision: Revision,
    /// The revision of this version.
    pub mod_revision: Revision,
    /// The attached lease.
    pub lease: Option<LeaseId>,
}

impl<T> Deref for Entry<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: DeserializeOwned> Entry<T> {
    pub(crate) fn decode(kv: &KeyValue) -> Result<Entry<T>, Error> {
        Ok(Entry {
            value: kv.json()?,
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            lease: kv.lease,
        })
    }
}

fn encode(key: &[u8], value: &(impl Serialize + ?Sized)) -> Result<Vec<u8>, Error> {
    serde_json::to_vec(value).map_err(|error| error::invalid_value(key, error))
}

impl Op {
    /// Writes a value as JSON.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidValue`] if serialization fails.
    pub fn put_json(
        key: impl Into<Vec<u8>>,
        value: &(impl Serialize + ?Sized),
    ) -> Result<Op, Error> {
        let key = key.into();
        let value = encode(&key, value)?;
        Ok(Op::put(key, value))
    }
}

impl Client {
    /// Reads a key and deserializes its value from JSON.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidValue`] if deserialization fails; see [`Error`] for the rest.
    pub async fn get_json<T: DeserializeOwned>(
        &self,
        key: impl Into<Vec<u8>>,
    ) -> Result<Option<Entry<T>>, Error> {
        self.get(key).await?.as_ref().map(Entry::decode).transpose()
    }

    /// Writes a value as JSON and returns the revision of the write.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// client.put_json("ports", &[80, 443]).await?;
    /// let ports = client.get_json::<Vec<u16>>("ports").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::InvalidValue`] if serialization fails; see [`put`](Client::put) for the rest.
    pub async fn put_json(
        &self,
        key: impl Into<Vec<u8>>,
        value: &(impl Serialize + ?Sized),
    ) -> Result<Revision, Error> {
        let key = key.into();
        let value = encode(&key, value)?;
        self.put(key, value).await
    }

    /// Atomically replaces a JSON value with `update(current)`, and returns what was stored.
    ///
    /// This is a compare-and-swap loop: if another client writes the key in between, `update` is called again with the
    /// newer value. The key keeps its lease, and is not written if its value would not change.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let count = client.update_json("visits", |count: Option<u64>| count.unwrap_or(0) + 1).await?;
    /// println!("visit number {}", count.value);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::Conflict`] if every attempt within the request timeout conflicted. If the error's
    /// [`outcome`](Error::outcome) is unknown, the update may have been applied, once.
    pub async fn update_json<T: Serialize + DeserializeOwned>(
        &self,
        key: impl Into<Vec<u8>>,
        mut update: impl FnMut(Option<T>) -> T,
    ) -> Result<Entry<T>, Error> {
        let update = |current| Ok(update(current));
        self.try_update_json(key, update).await
    }

    /// Like [`update_json`](Client::update_json), but `update` can abort with an error.
    ///
    /// # Errors
    /// The error from `update`, in which case nothing is written; see [`update_json`](Client::update_json) for the rest.
    pub async fn try_update_json<T: Serialize + DeserializeOwned, E: From<Error>>(
        &self,
        key: impl Into<Vec<u8>>,
        mut update: impl FnMut(Option<T>) -> Result<T, E>,
    ) -> Result<Entry<T>, E> {
        let key = bytes(key);
        let started = Instant::now();
        let mut current = self.get(key.clone()).await?;
        loop {
            let value = update(current.as_ref().map(KeyValue::json).transpose()?)?;
            let encoded = encode(&key, &value)?;
            let entry = |value, mod_revision| Entry {
                value,
                create_revision: current
                    .as_ref()
                    .map_or(mod_revision, |kv| kv.create_revision),
                mod_revision,
                lease: current.as_ref().and_then(|kv| kv.lease),
            };
            let (unchanged, options) = match &current {
                Some(kv) if kv.value == encoded => return Ok(entry(value, kv.mod_revision)),
                Some(kv) => (Compare::unchanged(kv), PutOptions::new().ignore_lease()),
                None => (Compare::missing(key.clone()), PutOptions::new()),
            };
            let swap = Txn::new()
                .when(unchanged)
                .and_then(Op::put_with(key.clone(), encoded, options))
                .or_else(Op::get(key.clone()));
            let mut response = self.txn(swap).await?;
            if response.succeeded {
                return Ok(entry(value, response.revision));
            }
            if started.elapsed() >= self.backend.request_timeout() {
                let message = format!("every update of {} conflicted", key.escape_ascii());
                return Err(Error::new(ErrorKind::Conflict, message).into());
            }
            current = match response.responses.pop() {
                Some(OpResponse::Get(mut list)) => list.kvs.pop(),
                _ => return Err(error::protocol("unexpected transaction responses").into()),
            };
        }
    }
}
