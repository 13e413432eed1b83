//! Asks one endpoint, and says in words why it does not answer.

use std::future::Future;
use std::io;
use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_etcd::grpc;
use holdfast_net::dialer;
use holdfast_net::dialer::{Channel, Connection, Dialer};
use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::{
    Member, MemberListRequest, StatusRequest, StatusResponse,
};
use holdfast_state::types::auth_error::AuthError;
use tonic::{Code, Response, Status};

use crate::commands::explain;

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Silence {
    /// The port is closed.
    #[error("nobody listens there (connection refused)")]
    Refused,
    /// No connection.
    #[error("cannot connect: {0}")]
    Unreachable(String),
    /// A node accepts connections before it serves.
    #[error(
        "accepts connections, but did not answer within {0:?}; it may be waiting for other members"
    )]
    Mute(Duration),
    /// A member that has told no client address.
    #[error("has not started yet: its client address is not known")]
    NeverStarted,
    /// There are users, and whoever asks must be one.
    #[error("answers only users, and this command cannot log in yet")]
    NeedsLogin,
    /// The member answered with an error.
    #[error("answered with an error: {0}")]
    Failed(String),
    /// Something that speaks gRPC, but is no client port of a member.
    #[error(
        "answers, but does not know this request; is it a peer port? Use the client port, such as 2379"
    )]
    OtherService,
}

/// One endpoint, with a connection that is kept from one question to the next.
pub(crate) struct Endpoint {
    url: String,
    dialer: Dialer,
    patience: Duration,
    connected: Option<(Channel, Connection)>,
}

impl Endpoint {
    /// The endpoint at a URL. Nothing is asked yet.
    pub(crate) fn new(url: &str, dialer: &Dialer, patience: Duration) -> Self {
        Self {
            url: url.to_owned(),
            dialer: dialer.clone(),
            patience,
            connected: None,
        }
    }

    /// Its address, as people write it.
    pub(crate) fn address(&self) -> &str {
        bare(&self.url)
    }

    /// Its status.
    pub(crate) async fn status(&mut self) -> Result<StatusResponse, Silence> {
        let ask = |channel| async move {
            MaintenanceClient::new(channel)
                .status(StatusRequest {})
                .await
        };
        self.call(ask).await
    }

    /// Who the members are, as far as this one knows. It answers this without a leader, too.
    pub(crate) async fn members(&mut self) -> Result<Vec<Member>, Silence> {
        let request = MemberListRequest {
            linearizable: false,
        };
        let ask = |channel| async move { ClusterClient::new(channel).member_list(request).await };
        self.call(ask).await.map(|list| list.members)
    }

    async fn call<A, F>(&mut self, ask: impl FnOnce(Channel) -> F) -> Result<A, Silence>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        // After an error, the next question gets a new connection.
        let (channel, mut connection) = self.connect().await?;
        let asking = async {
            tokio::select! {
                // If the connection has ended, it knows why better than the call.
                biased;
                reason = &mut connection => Err(Silence::Unreachable(explain(&reason))),
                answer = ask(channel.clone()) => answer.map_err(|status| {
                    match (status.code(), status.message()) {
                        (Code::Unimplemented, _) => Silence::OtherService,
                        (code, "") => Silence::Failed(code.to_string()),
                        (_, text) if text == grpc::Status::from(AuthError::UserEmpty).message() => {
                            Silence::NeedsLogin
                        }
                        (_, message) => Silence::Failed(message.to_owned()),
                    }
                }),
            }
        };
        let answer = tokio::time::timeout(self.patience, asking).await;
        let answer = answer.unwrap_or(Err(Silence::Mute(self.patience)))?;
        self.connected = Some((channel, connection));
        Ok(answer.into_inner())
    }

    /// The connection of the last question, if it is still open, or else a new one.
    async fn connect(&mut self) -> Result<(Channel, Connection), Silence> {
        if let Some((channel, mut connection)) = self.connected.take()
            && connection.as_mut().now_or_never().is_none()
        {
            return Ok((channel, connection));
        }
        let opened = dialer::open(&self.dialer, &self.url, self.patience).await;
        opened.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => Silence::Refused,
            io::ErrorKind::TimedOut => {
                Silence::Unreachable(format!("no answer within {:?}", self.patience))
            }
            _ => Silence::Unreachable(explain(&error)),
        })
    }
}

/// A URL without its scheme.
pub(super) fn bare(url: &str) -> &str {
    let bare = url.strip_prefix("http://");
    bare.or_else(|| url.strip_prefix("https://")).unwrap_or(url)
}
