//! Low-level access for testing servers: one member, no retries, and wire types. Not part of the stable API.

use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use tonic::Request;
use tonic::transport::Channel;

use crate::client::{Client, MAX_MESSAGE_BYTES};
use crate::error::Error;
use crate::keys::Keys;
use crate::options::{Endpoints, Options};
pub use crate::stream::{Batch, Stream, StreamError, StreamOptions};

/// Connects to one member, with retries disabled.
///
/// # Errors
/// See [`Options::connect`].
pub async fn connect(endpoint: impl Into<Endpoints>) -> Result<Client, Error> {
    let client = Options::default().connect(endpoint).await?;
    Ok(client.without_retries())
}

#[doc(hidden)]
impl Client {
    /// Disables retries and hedging.
    #[must_use]
    pub fn without_retries(mut self) -> Client {
        self.retries_disabled = true;
        self
    }

    /// The connection to the first member.
    pub fn channel(&self) -> Channel {
        self.members.list()[0].channel()
    }

    /// The KV service of the first member.
    pub fn kv(&self) -> KvClient<Channel> {
        crate::kv::kv(self.channel())
    }

    /// The Watch service of the first member.
    pub fn watches(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// The Maintenance service of the first member.
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Builds a request with the client's auth token attached.
    pub fn request<M>(&self, message: M) -> Request<M> {
        self.session.request(message)
    }

    /// Opens a single watch on a dedicated stream, without reconnecting.
    ///
    /// # Errors
    /// Fails if the member rejects the watch or the stream cannot be opened.
    pub async fn stream(
        &self,
        keys: impl Into<Keys>,
        options: impl Into<StreamOptions>,
    ) -> Result<Stream, StreamError> {
        let (keys, options) = (keys.into(), options.into());
        let channel = self.channel();
        Stream::open(
            &channel,
            &self.session,
            &keys,
            &options,
            self.request_timeout,
        )
        .await
    }
}
