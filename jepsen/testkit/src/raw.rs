//! An etcd client for testing servers: one member, no retries, and the messages of the protocol. It hides nothing that
//! `holdfast-client` would repair, such as a repeated event.

use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::etcd::etcdserverpb::auth_client::AuthClient;
use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::watch_client::WatchClient;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    AuthenticateRequest, CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest,
    RangeResponse, StatusRequest, WatchCreateRequest, WatchRequest, WatchResponse,
};
use holdfast_proto::etcd::mvccpb::KeyValue;
use tokio_stream::StreamExt as _;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{self, Certificate, Channel, ClientTlsConfig, Endpoint, Identity};
use tonic::{Request, Response, Status, Streaming};

/// Connection options.
#[derive(Clone, Debug)]
pub struct Options {
    /// The CA, the client certificate and its key, as PEM.
    pub tls: Option<[Vec<u8>; 3]>,
    /// The timeout for connecting, and for each call of [`Client`]'s own methods.
    pub timeout: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            tls: None,
            // Longer than the server's request timeout.
            timeout: Duration::from_secs(10),
        }
    }
}

impl Options {
    /// Connects to a URL, or to `host:port`.
    pub async fn connect(&self, endpoint: impl AsRef<str>) -> Result<Client, transport::Error> {
        let url = match (endpoint.as_ref(), &self.tls) {
            (url, _) if url.contains("://") => url.to_owned(),
            (address, Some(_)) => format!("https://{address}"),
            (address, None) => format!("http://{address}"),
        };
        let mut endpoint = Endpoint::from_shared(url)?
            .connect_timeout(self.timeout)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(i32::MAX.cast_unsigned());
        if let Some([ca, certificate, key]) = &self.tls {
            let tls = ClientTlsConfig::new()
                .ca_certificate(Certificate::from_pem(ca))
                .identity(Identity::from_pem(certificate, key));
            endpoint = endpoint.tls_config(tls.timeout(self.timeout))?;
        }
        Ok(Client {
            channel: endpoint.connect().await?,
            token: None,
            timeout: self.timeout,
        })
    }
}

/// Connects with the default options.
pub async fn connect(endpoint: impl AsRef<str>) -> Result<Client, transport::Error> {
    Options::default().connect(endpoint).await
}

/// A `key` and a `range_end`.
#[derive(Clone, Debug)]
pub struct Keys(pub Bytes, pub Bytes);

impl Keys {
    /// Selects the keys with a prefix, which must not be empty or end with 0xff.
    pub fn prefix(prefix: impl Into<Vec<u8>>) -> Keys {
        let key: Vec<u8> = prefix.into();
        let mut range_end = key.clone();
        *range_end.last_mut().unwrap() += 1;
        Keys(key.into(), range_end.into())
    }

    /// Selects all keys.
    pub fn all() -> Keys {
        Keys(Bytes::from_static(b"\0"), Bytes::from_static(b"\0"))
    }
}

impl<T: AsRef<[u8]>> From<T> for Keys {
    fn from(key: T) -> Keys {
        Keys(Bytes::copy_from_slice(key.as_ref()), Bytes::new())
    }
}

/// The fields of a status response that tests compare.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are etcd's")]
pub struct MemberStatus {
    pub cluster_id: u64,
    pub member_id: u64,
    pub revision: i64,
    pub leader: u64,
    pub raft_term: u64,
    pub raft_index: u64,
    pub raft_applied_index: u64,
    pub storage_version: String,
    pub db_size: i64,
    pub db_size_in_use: i64,
    pub is_learner: bool,
    pub errors: Vec<String>,
}

/// A connection to one member. After a disconnect, the next request reconnects.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    token: Option<MetadataValue<Ascii>>,
    timeout: Duration,
}

impl Client {
    /// The connection.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// The KV service.
    pub fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel()).max_decoding_message_size(usize::MAX)
    }

    /// The Watch service.
    pub fn watches(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel()).max_decoding_message_size(usize::MAX)
    }

    /// The Maintenance service.
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel()).max_decoding_message_size(usize::MAX)
    }

    /// Builds a request with the client's token.
    pub fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    async fn call<T>(
        &self,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Status> {
        match tokio::time::timeout(self.timeout, call).await {
            Ok(response) => response.map(Response::into_inner),
            Err(_) => Err(Status::deadline_exceeded("the test's client timed out")),
        }
    }

    /// Returns a client with a token for this user.
    pub async fn authenticate(&self, name: &str, password: &str) -> Result<Client, Status> {
        let request = AuthenticateRequest {
            name: name.to_owned(),
            password: password.to_owned(),
        };
        let response = self
            .call(AuthClient::new(self.channel()).authenticate(request))
            .await?;
        Ok(Client {
            token: Some(response.token.parse().unwrap()),
            ..self.clone()
        })
    }

    /// Writes a key and returns the revision.
    pub async fn put(
        &self,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<i64, Status> {
        let request = self.request(PutRequest {
            key: key.into().into(),
            value: value.into().into(),
            ..PutRequest::default()
        });
        Ok(self
            .call(self.kv().put(request))
            .await?
            .header
            .unwrap()
            .revision)
    }

    /// Deletes keys and returns the revision.
    pub async fn delete(&self, keys: impl Into<Keys>) -> Result<i64, Status> {
        let Keys(key, range_end) = keys.into();
        let request = self.request(DeleteRangeRequest {
            key,
            range_end,
            prev_kv: false,
        });
        Ok(self
            .call(self.kv().delete_range(request))
            .await?
            .header
            .unwrap()
            .revision)
    }

    /// Reads a key.
    pub async fn get(&self, key: impl Into<Keys>) -> Result<Option<KeyValue>, Status> {
        Ok(self.list(key).await?.kvs.pop())
    }

    /// Reads keys.
    pub async fn list(&self, keys: impl Into<Keys>) -> Result<RangeResponse, Status> {
        self.list_at(keys, 0).await
    }

    /// Reads keys at a revision.
    pub async fn list_at(
        &self,
        keys: impl Into<Keys>,
        revision: i64,
    ) -> Result<RangeResponse, Status> {
        self.range(keys.into(), revision, false).await
    }

    /// Reads keys from the member's local state.
    pub async fn list_serializable(&self, keys: impl Into<Keys>) -> Result<RangeResponse, Status> {
        self.range(keys.into(), 0, true).await
    }

    async fn range(
        &self,
        Keys(key, range_end): Keys,
        revision: i64,
        serializable: bool,
    ) -> Result<RangeResponse, Status> {
        let request = self.request(RangeRequest {
            key,
            range_end,
            revision,
            serializable,
            ..RangeRequest::default()
        });
        self.call(self.kv().range(request)).await
    }

    /// Compacts the history.
    pub async fn compact(&self, revision: i64) -> Result<(), Status> {
        let request = self.request(CompactionRequest {
            revision,
            physical: false,
        });
        self.call(self.kv().compact(request)).await.map(drop)
    }

    /// Returns the status of the member.
    pub async fn status(&self) -> Result<MemberStatus, Status> {
        let status = self
            .call(self.maintenance().status(self.request(StatusRequest {})))
            .await?;
        let header = status.header.unwrap();
        Ok(MemberStatus {
            cluster_id: header.cluster_id,
            member_id: header.member_id,
            revision: header.revision,
            leader: status.leader,
            raft_term: status.raft_term,
            raft_index: status.raft_index,
            raft_applied_index: status.raft_applied_index,
            storage_version: status.storage_version,
            db_size: status.db_size,
            db_size_in_use: status.db_size_in_use,
            is_learner: status.is_learner,
            errors: status.errors,
        })
    }

    /// Opens a watch on a stream of its own. A start revision of 0 means the next one.
    pub async fn stream(
        &self,
        keys: impl Into<Keys>,
        start_revision: i64,
    ) -> Result<Stream, StreamError> {
        self.open(keys.into(), start_revision, false).await
    }

    /// Opens a watch that fails when the member has no leader.
    pub async fn stream_with_leader(&self, keys: impl Into<Keys>) -> Result<Stream, StreamError> {
        self.open(keys.into(), 0, true).await
    }

    async fn open(
        &self,
        Keys(key, range_end): Keys,
        start_revision: i64,
        requires_leader: bool,
    ) -> Result<Stream, StreamError> {
        let create = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
                key,
                range_end,
                start_revision,
                ..WatchCreateRequest::default()
            })),
        };
        let mut request = self.request(tokio_stream::once(create).chain(tokio_stream::pending()));
        if requires_leader {
            request
                .metadata_mut()
                .insert("hasleader", MetadataValue::from_static("true"));
        }
        let mut stream = Stream(self.call(self.watches().watch(request)).await?);
        let created = tokio::time::timeout(self.timeout, stream.next()).await;
        let created =
            created.map_err(|_| Status::deadline_exceeded("the watch was not created"))??;
        assert!(created.created, "{created:?}");
        Ok(stream)
    }
}

/// Why a watch ended or could not be opened.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StreamError {
    /// The server canceled the watch, for this reason.
    #[error("the server canceled the watch: {0}")]
    Canceled(String),
    /// The history before this revision has been compacted.
    #[error("the watch needs history before revision {0}, which has been compacted")]
    Compacted(i64),
    /// The connection or the server failed.
    #[error("the watch stream failed")]
    Rpc(#[from] Status),
}

/// A watch that the server has accepted.
#[derive(Debug)]
pub struct Stream(Streaming<WatchResponse>);

impl Stream {
    /// Waits for the next response. This method is cancel safe.
    pub async fn next(&mut self) -> Result<WatchResponse, StreamError> {
        match self.0.message().await? {
            None => Err(Status::unavailable("the server closed the stream").into()),
            Some(response) if response.compact_revision > 0 => {
                Err(StreamError::Compacted(response.compact_revision))
            }
            Some(response) if response.canceled => {
                Err(StreamError::Canceled(response.cancel_reason))
            }
            Some(response) => Ok(response),
        }
    }
}
