//! The backend for a remote cluster: gRPC, with load balancing, retries, hedging and timeouts.
//!
//! - `balancer`: chooses the member. `session`: the token.
//! - `watches`: all watchers on one stream.
//! - `status`: converts gRPC statuses to errors.

mod balancer;
mod session;
mod status;
mod watches;

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::{self, FuturesUnordered};
use holdfast_api::{self as api, Backend, BoxFuture, WatchError, Watcher};
use holdfast_proto::etcd::etcdserverpb::cluster_client::ClusterClient;
use holdfast_proto::etcd::etcdserverpb::kv_client::KvClient;
use holdfast_proto::etcd::etcdserverpb::lease_client::LeaseClient;
use holdfast_proto::etcd::etcdserverpb::maintenance_client::MaintenanceClient;
use holdfast_proto::etcd::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchCreateRequest,
};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use self::balancer::{Balancer, Subchannel};
use self::session::{Session, TOKEN_METADATA_KEY};
pub(crate) use self::status::from_status;
use self::watches::Watches;
use crate::error::{self, Error, ErrorKind, Outcome};
use crate::options::{Credentials, Options};

/// The largest response that the client accepts. Effectively unlimited, because a list can be arbitrarily large.
pub(crate) const MAX_MESSAGE_BYTES: usize = i32::MAX as usize;
/// A read that takes this long is also sent to another member. Short enough for a lease of a few seconds to survive.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The initial backoff once every member has failed. It doubles with each further failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// The connections to a cluster, as one user.
pub(crate) struct Remote {
    members: Arc<Balancer>,
    session: Arc<Session>,
    request_timeout: Duration,
    watches: Watches,
}

impl fmt::Debug for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = self.members.list().iter();
        let endpoints: Vec<_> = members.map(|member| &member.endpoint).collect();
        f.debug_struct("Remote")
            .field("endpoints", &endpoints)
            .field("credentials", &self.session)
            .finish_non_exhaustive()
    }
}

impl Backend for Remote {
    fn call(&self, request: api::Request) -> BoxFuture<'_, Result<api::Response, Error>> {
        let is_idempotent = request.is_idempotent();
        macro_rules! dispatch {
            ($($name:ident => $service:ident.$method:ident,)*) => {
                match request {
                    $(api::Request::$name(message) => Box::pin(async move {
                        let send = |channel, request| async move {
                            let mut service = $service::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                            service.$method(request).await
                        };
                        Ok(self.send_with_retries(message, send, is_idempotent).await?.into())
                    }),)*
                    api::Request::LeaseKeepAlive(message) => {
                        Box::pin(async move { Ok(self.send_with_retries(message, keep_alive, is_idempotent).await?.into()) })
                    }
                }
            };
        }
        dispatch! {
            Range => KvClient.range,
            Put => KvClient.put,
            DeleteRange => KvClient.delete_range,
            Txn => KvClient.txn,
            Compact => KvClient.compact,
            LeaseGrant => LeaseClient.lease_grant,
            LeaseRevoke => LeaseClient.lease_revoke,
            LeaseTimeToLive => LeaseClient.lease_time_to_live,
            LeaseLeases => LeaseClient.lease_leases,
            MemberList => ClusterClient.member_list,
            MemberAdd => ClusterClient.member_add,
            MemberRemove => ClusterClient.member_remove,
            MemberUpdate => ClusterClient.member_update,
            MemberPromote => ClusterClient.member_promote,
            Status => MaintenanceClient.status,
            Alarm => MaintenanceClient.alarm,
            Defragment => MaintenanceClient.defragment,
            MoveLeader => MaintenanceClient.move_leader,
        }
    }

    fn watch(
        &self,
        request: WatchCreateRequest,
    ) -> BoxFuture<'_, Result<Box<dyn Watcher>, WatchError>> {
        Box::pin(
            async move { Ok(Box::new(self.create_watcher(request).await?) as Box<dyn Watcher>) },
        )
    }

    fn request_timeout(&self) -> Duration {
        self.request_timeout
    }
}

impl Remote {
    pub(crate) async fn connect(options: Options, endpoints: Vec<String>) -> Result<Remote, Error> {
        let (settings, urls) = (options.clone(), endpoints.clone());
        let transports = tokio::task::spawn_blocking(move || {
            let transports = urls.iter().map(|url| settings.transport(url));
            transports.collect::<Result<Vec<_>, _>>()
        });
        let transports = transports.await.map_err(|error| {
            Error::new(ErrorKind::Config, "failed to load the TLS configuration").with_source(error)
        })??;
        // Connect to all endpoints concurrently, so that a host that is down adds no delay.
        let attempts = transports.iter().enumerate();
        let mut attempts: FuturesUnordered<_> = attempts
            .map(|(index, transport)| async move { (index, transport.connect().await) })
            .collect();
        let mut failure = Error::new(ErrorKind::Config, "no endpoints were provided");
        let (first, mut connected) = loop {
            match attempts.next().await {
                Some((index, Ok(channel))) => break (index, Some(channel)),
                Some((index, Err(error))) => {
                    let message = format!("failed to connect to {}", endpoints[index]);
                    failure = Error::new(ErrorKind::Unavailable, message).with_source(error);
                }
                None => return Err(failure),
            }
        };
        drop(attempts);
        let list = endpoints.into_iter().zip(transports).enumerate();
        let list = list.map(|(index, (endpoint, transport))| {
            let channel = connected.take_if(|_| index == first);
            let channel = channel.unwrap_or_else(|| transport.connect_lazy());
            Arc::new(Subchannel::new(endpoint, transport, channel))
        });
        let list: Vec<_> = list.collect();
        // The other members are not yet known to be reachable.
        list[first].record_success();
        let remote = Remote {
            members: Arc::new(Balancer::new(list, first)),
            session: Arc::new(Session::new(options.credentials)?),
            request_timeout: options.request_timeout,
            watches: Watches::default(),
        };
        remote.authenticate_now().await?;
        Ok(remote)
    }

    /// Returns a backend for each endpoint.
    pub(crate) fn each_endpoint(&self) -> impl Iterator<Item = Remote> {
        let members = self.members.list().iter();
        members.map(|member| {
            self.with(
                Arc::new(Balancer::new(vec![member.clone()], 0)),
                self.session.clone(),
            )
        })
    }

    /// Returns a backend that shares these connections, but acts as another user.
    pub(crate) async fn as_user(&self, credentials: Credentials) -> Result<Remote, Error> {
        let remote = self.with(self.members.clone(), Arc::new(Session::new(credentials)?));
        remote.authenticate_now().await?;
        Ok(remote)
    }

    fn with(&self, members: Arc<Balancer>, session: Arc<Session>) -> Remote {
        Remote {
            members,
            session,
            request_timeout: self.request_timeout,
            watches: Watches::default(),
        }
    }

    /// Sends a request. Unless it is idempotent, it is retried only if it is known to have had no effect.
    pub(crate) async fn send_with_retries<M, T, F>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
        is_idempotent: bool,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let members = self.members.list().len();
        let deadline = Instant::now() + self.request_timeout;
        let attempt = || self.attempt(message.clone(), &send, deadline);
        let mut in_flight = FuturesUnordered::new();
        in_flight.push(attempt());
        let mut attempts = 1;
        let mut backoff = INITIAL_BACKOFF;
        // When to start another attempt.
        let mut next = Instant::now() + HEDGE_DELAY;
        let mut may_attempt = is_idempotent && members > 1;
        loop {
            tokio::select! {
                biased;
                Some(response) = in_flight.next() => {
                    let error = match response {
                        Ok(response) => return Ok(response),
                        Err(error) => error,
                    };
                    let is_retriable = error.is_transient()
                        && (is_idempotent || error.outcome() == Outcome::NotApplied);
                    if !is_retriable {
                        return Err(error);
                    }
                    let mut at = Instant::now();
                    if attempts >= members {
                        at += backoff;
                        backoff = (backoff * 2).min(MAX_BACKOFF);
                    }
                    if at < deadline {
                        next = if may_attempt { next.min(at) } else { at };
                        may_attempt = true;
                    } else if in_flight.is_empty() {
                        return Err(error);
                    }
                }
                () = sleep_until(next), if may_attempt => {
                    in_flight.push(attempt());
                    attempts += 1;
                    next = Instant::now() + HEDGE_DELAY;
                    may_attempt = is_idempotent && attempts < members;
                }
                else => return Err(error::timeout()),
            }
        }
    }

    /// Sends one attempt to the next member and updates that member's health.
    async fn attempt<M, T, F>(
        &self,
        message: M,
        send: &impl Fn(Channel, Request<M>) -> F,
        deadline: Instant,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let member = self.members.next(Instant::now());
        let sent = self.send(member, message, send);
        let mut response = pin!(timeout_at(deadline, sent));
        let response = match timeout(HEDGE_DELAY, response.as_mut()).await {
            Ok(response) => response,
            Err(_) => {
                // Mark the member as failed now, so that other requests avoid it.
                member.record_failure(Instant::now());
                response.await
            }
        };
        let response = match response {
            Ok(response) => response.map_err(|status| {
                member.reset_channel_if_dead(&status);
                from_status(&status)
            }),
            Err(_) => Err(error::timeout()),
        };
        match &response {
            Err(error) if error.is_transient() => member.record_failure(Instant::now()),
            _ => member.record_success(),
        }
        response
    }

    /// Obtains the first token, so that a wrong password is detected immediately.
    async fn authenticate_now(&self) -> Result<(), Error> {
        if !matches!(self.session.credentials, Credentials::Password { .. }) {
            return Ok(());
        }
        let authenticate = |channel, _: Request<()>| async move {
            self.session.authenticate(channel).await.map(Response::new)
        };
        self.send_with_retries((), authenticate, true).await
    }

    /// Sends a request, retrying once with a new token if the current one has expired.
    async fn send<M, T, F>(
        &self,
        member: &Subchannel,
        message: M,
        send: &impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Status>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let request = self.session.request(message.clone());
        let token = request.metadata().get(TOKEN_METADATA_KEY).cloned();
        let response = match send(member.channel(), request).await {
            Err(status) if self.session.is_token_expired(status.message()) => {
                self.session.renew(member.channel(), token.as_ref()).await?;
                send(member.channel(), self.session.request(message)).await
            }
            response => response,
        };
        response.map(Response::into_inner)
    }
}

/// Sends one keep-alive on a dedicated stream.
async fn keep_alive(
    channel: Channel,
    request: Request<LeaseKeepAliveRequest>,
) -> Result<Response<LeaseKeepAliveResponse>, Status> {
    let request = request.map(|message| stream::iter([message]));
    let responses = LeaseClient::new(channel).lease_keep_alive(request).await?;
    let response = responses.into_inner().message().await?;
    let response = response.ok_or_else(|| Status::unavailable("the server closed the stream"))?;
    Ok(Response::new(response))
}
