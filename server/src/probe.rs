//! A client for the status and member list of one endpoint.

use std::future::Future;
use std::io;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_etcd::grpc;
use holdfast_net::dialer;
use holdfast_net::dialer::{Channel, Connection, Dialer};
use holdfast_net::url::parse_host_port;
use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::{
    Member, MemberListRequest, StatusRequest, StatusResponse,
};
use holdfast_state::types::auth_error::AuthError;
use tonic::{Code, Response, Status};

/// Why a request to an endpoint failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EndpointError {
    /// The port is closed.
    #[error("connection refused")]
    ConnectionRefused,
    /// The connection failed.
    #[error("cannot connect: {0}")]
    Unreachable(String),
    /// No response arrived in time. A starting node accepts connections before it serves requests.
    #[error(
        "accepts connections, but did not respond within {0:?}; it may be waiting for other members"
    )]
    Timeout(Duration),
    /// The member has not published a client URL.
    #[error("has not started yet: its client URL is unknown")]
    NotStarted,
    /// Authentication is enabled.
    #[error("requires authentication, which this command does not support yet")]
    Unauthenticated,
    /// The member returned an error.
    #[error("returned an error: {0}")]
    Failed(String),
    /// The endpoint serves gRPC, but is not a client port.
    #[error("does not implement this RPC; is it a peer port? Use the client port, such as 2379")]
    OtherService,
}

/// An endpoint whose connection is reused between requests.
pub(crate) struct Endpoint {
    url: String,
    dialer: Dialer,
    timeout: Duration,
    connected: Option<(Channel, Connection)>,
}

impl Endpoint {
    /// Creates a client for a URL. It connects lazily.
    pub(crate) fn new(url: &str, dialer: &Dialer, timeout: Duration) -> Self {
        Self {
            url: url.to_owned(),
            dialer: dialer.clone(),
            timeout,
            connected: None,
        }
    }

    /// The URL without its scheme.
    pub(crate) fn address(&self) -> &str {
        strip_scheme(&self.url)
    }

    /// Requests the member's status.
    pub(crate) async fn status(&mut self) -> Result<StatusResponse, EndpointError> {
        let rpc = |channel| async move {
            MaintenanceClient::new(channel)
                .status(StatusRequest {})
                .await
        };
        self.call(rpc).await
    }

    /// Requests the member list. The request is serializable, so it succeeds without a leader.
    pub(crate) async fn members(&mut self) -> Result<Vec<Member>, EndpointError> {
        let request = MemberListRequest {
            linearizable: false,
        };
        let rpc = |channel| async move { ClusterClient::new(channel).member_list(request).await };
        self.call(rpc).await.map(|list| list.members)
    }

    async fn call<A, F>(&mut self, rpc: impl FnOnce(Channel) -> F) -> Result<A, EndpointError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        // After an error, the next request uses a new connection.
        let (channel, mut connection) = self.connect().await?;
        let call = async {
            tokio::select! {
                // If the connection has failed, its error is more informative than the RPC's.
                biased;
                reason = &mut connection => Err(EndpointError::Unreachable(describe_connect_error(&reason))),
                response = rpc(channel.clone()) => response.map_err(|status| {
                    match (status.code(), status.message()) {
                        (Code::Unimplemented, _) => EndpointError::OtherService,
                        (code, "") => EndpointError::Failed(code.to_string()),
                        (_, text) if text == grpc::Status::from(AuthError::UserEmpty).message() => {
                            EndpointError::Unauthenticated
                        }
                        (_, message) => EndpointError::Failed(message.to_owned()),
                    }
                }),
            }
        };
        let response = tokio::time::timeout(self.timeout, call).await;
        let response = response.unwrap_or(Err(EndpointError::Timeout(self.timeout)))?;
        self.connected = Some((channel, connection));
        Ok(response.into_inner())
    }

    /// Returns the previous connection if it is still open, otherwise a new one.
    async fn connect(&mut self) -> Result<(Channel, Connection), EndpointError> {
        if let Some((channel, mut connection)) = self.connected.take()
            && connection.as_mut().now_or_never().is_none()
        {
            return Ok((channel, connection));
        }
        let opened = dialer::open(&self.dialer, &self.url, self.timeout).await;
        opened.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => EndpointError::ConnectionRefused,
            io::ErrorKind::TimedOut => {
                EndpointError::Unreachable(format!("timed out after {:?}", self.timeout))
            }
            _ => EndpointError::Unreachable(describe_connect_error(&error)),
        })
    }
}

/// Removes the scheme from a URL.
pub(crate) fn strip_scheme(url: &str) -> &str {
    let address = url.strip_prefix("http://");
    address
        .or_else(|| url.strip_prefix("https://"))
        .unwrap_or(url)
}

/// Returns a member's Raft role.
pub(crate) fn role(response: Option<&StatusResponse>) -> &'static str {
    match response {
        None => "unreachable",
        Some(status) if status.is_learner => "learner",
        Some(status) if status.leader != 0 && status.leader == id_of(status) => "leader",
        Some(_) => "follower",
    }
}

pub(crate) fn id_of(status: &StatusResponse) -> u64 {
    status.header.as_ref().map_or(0, |header| header.member_id)
}

/// Returns whether anything accepts TCP connections at a URL. This blocks.
pub(crate) fn is_listening(url: &str) -> bool {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let addresses = parse_host_port(url)
        .ok()
        .and_then(|address| address.to_socket_addrs().ok());
    addresses
        .into_iter()
        .flatten()
        .any(|address| TcpStream::connect_timeout(&address, TIMEOUT).is_ok())
}

/// Describes a connection error in terms of these flags.
pub(crate) fn describe_connect_error(error: &io::Error) -> String {
    let message = holdfast_api::error_chain(error);
    // The name of the TLS alert.
    if message.contains("CertificateRequired") {
        return "the server requires a client certificate: pass one with --cert and --key"
            .to_owned();
    }
    message
}
