//! For tests of servers: one member, asked once, in the messages of the wire. This is no part of the interface that the
//! crate promises.

use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use tonic::Request;
use tonic::transport::Channel;

pub use crate::stream::{Batch, End, Stream, StreamOptions};

use crate::client::MESSAGE_BYTES;
use crate::{Client, Endpoints, Error, Keys, Options};

/// Connects to one member. Nothing is sent twice, so the first answer counts.
///
/// # Errors
/// See [`Options::connect`].
pub async fn connect(endpoint: impl Into<Endpoints>) -> Result<Client, Error> {
    let client = Options::default().connect(endpoint).await?;
    Ok(client.once())
}

#[doc(hidden)]
impl Client {
    /// The same client, but it sends nothing twice.
    #[must_use]
    pub fn once(mut self) -> Client {
        self.asks_once = true;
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
        WatchClient::new(self.channel()).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// The Maintenance service of the first member.
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel()).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// A request in the name of the client's user.
    pub fn request<M>(&self, message: M) -> Request<M> {
        self.session.request(message)
    }

    /// One watcher on a stream of its own, which ends with its stream.
    ///
    /// # Errors
    /// Why the member does not want it.
    pub async fn stream(
        &self,
        keys: impl Into<Keys>,
        options: impl Into<StreamOptions>,
    ) -> Result<Stream, End> {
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
