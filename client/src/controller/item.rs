//! The argument of a reconcile function.

use std::sync::Arc;

use serde::Serialize;

use crate::cache::Cache;
use crate::client::Client;
use crate::error::{Error, ErrorKind, Outcome};
use crate::json::Entry;
use crate::txn::{Compare, CompareOp, Op, Txn};
use crate::types::FencingToken;

/// One object for a [`Controller`](super::Controller) to reconcile.
#[derive(Debug)]
pub struct Item<D, A> {
    /// The name of the object.
    pub name: String,
    /// The desired state, or `None` if the object should not exist.
    pub desired: Option<Arc<Entry<D>>>,
    /// The actual state last recorded by the controller, if any.
    pub actual: Option<Arc<Entry<A>>>,
    pub(super) key: String,
    pub(super) is_leader: Compare,
    pub(super) token: FencingToken,
    pub(super) client: Client,
    pub(super) cache: Cache<A>,
}

impl<D, A> Item<D, A> {
    /// The controller's client.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns a condition that holds while this process is the leader. Add it to transactions that write other keys.
    pub fn leadership_held(&self) -> Compare {
        self.is_leader.clone()
    }

    /// The token of this leadership, to fence writes to other systems.
    pub fn fencing_token(&self) -> FencingToken {
        self.token
    }

    /// Records the actual state, provided that this process is still the leader and the key has not been modified since
    /// it was read. Like every change of the actual state, this causes another reconcile, so write only if it differs.
    ///
    /// # Errors
    /// [`ErrorKind::Conflict`] if either condition fails; see [`Error`] for the rest. Return the error from the
    /// reconcile function to retry.
    pub async fn set_actual(&mut self, actual: &A) -> Result<(), Error>
    where
        A: Serialize,
    {
        self.write(Op::put_json(self.key.as_str(), actual)?).await
    }

    /// Deletes the recorded actual state, under the same conditions as [`set_actual`](Item::set_actual).
    ///
    /// # Errors
    /// See [`set_actual`](Item::set_actual).
    pub async fn clear_actual(&mut self) -> Result<(), Error> {
        self.write(Op::delete(self.key.as_str())).await
    }

    async fn write(&mut self, op: Op) -> Result<(), Error> {
        let key = self.key.as_str();
        let unchanged = match &self.actual {
            Some(actual) => Compare::mod_revision(key, CompareOp::Equal, actual.mod_revision),
            None => Compare::missing(key),
        };
        let write = Txn::new().when(self.leadership_held()).when(unchanged);
        let response = self.client.txn(write.and_then(op)).await?;
        if !response.succeeded {
            let message = format!("{key} was modified concurrently, or leadership was lost");
            return Err(Error::new(ErrorKind::Conflict, message));
        }
        // Wait for the cache, so that the next reconcile of this name does not see stale state.
        let seen = self.cache.at(response.revision).await;
        let seen = seen.and_then(|view| view.get(&self.name));
        self.actual = seen.map_err(|error| {
            Error::new(error.kind(), format!("failed to read back {key}"))
                .with_outcome(Outcome::Applied)
                .with_source(error)
        })?;
        Ok(())
    }
}
