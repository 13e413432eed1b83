//! The client and its policy for load balancing, retries, hedging and timeouts.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::balancer::{Backend, Balancer};
use crate::error::{Error, ErrorKind, Outcome};
use crate::namespace::Namespace;
use crate::options::{Credentials, Endpoints, Options};
use crate::session::{Session, TOKEN_METADATA_KEY};

/// The largest response that the client accepts. Effectively unlimited, because a list can be arbitrarily large.
pub(crate) const MAX_MESSAGE_BYTES: usize = i32::MAX as usize;
/// A read that takes this long is also sent to another member. Short enough for a lease of a few seconds to survive.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The initial backoff once every member has failed. It doubles with each further failure.
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// A client for one cluster. Clones share their connections.
///
/// - Requests are distributed round-robin, skipping members that failed recently.
/// - **Reads are retried** until they succeed or [`Options::request_timeout`] expires.
/// - **Writes are retried only if the previous attempt is known to have had no effect.** After [`Outcome::Unknown`], only
///   the caller can determine whether a retry is safe.
/// - Any future may be dropped. A write whose future was dropped may still be applied.
#[derive(Clone)]
pub struct Client {
    pub(crate) members: Arc<Balancer>,
    pub(crate) session: Arc<Session>,
    pub(crate) request_timeout: Duration,
    pub(crate) namespace: Namespace,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let members = self.members.list().iter();
        let endpoints: Vec<_> = members.map(|member| &member.endpoint).collect();
        f.debug_struct("Client")
            .field("endpoints", &endpoints)
            .field("credentials", &self.session)
            .finish_non_exhaustive()
    }
}

impl Options {
    /// Connects to a cluster; see [`Client::connect`].
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if an endpoint or certificate is invalid, [`ErrorKind::Unavailable`] if no member is
    /// reachable or presents a trusted certificate, [`ErrorKind::Unauthenticated`] if the password is wrong.
    pub async fn connect(self, endpoints: impl Into<Endpoints>) -> Result<Client, Error> {
        let Endpoints(endpoints) = endpoints.into();
        let (options, urls) = (self.clone(), endpoints.clone());
        let transports = tokio::task::spawn_blocking(move || {
            let transports = urls.iter().map(|url| options.transport(url));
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
            Arc::new(Backend::new(endpoint, transport, channel))
        });
        let list: Vec<_> = list.collect();
        // The other members are not yet known to be reachable.
        list[first].record_success();
        let client = Client {
            members: Arc::new(Balancer::new(list, first)),
            session: Arc::new(Session::new(self.credentials)?),
            request_timeout: self.request_timeout,
            namespace: Namespace::default(),
        };
        client.authenticate_now().await?;
        Ok(client)
    }
}

impl Client {
    /// Connects with the default [`Options`].
    ///
    /// Returns once one member has been reached. Connections to the others are established on first use.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), holdfast_client::Error> {
    /// use holdfast_client::Client;
    ///
    /// let client = Client::connect(["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]).await?;
    /// client.put("greeting", "hello").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Options::connect`].
    pub async fn connect(endpoints: impl Into<Endpoints>) -> Result<Client, Error> {
        Options::default().connect(endpoints).await
    }

    /// Returns one client per endpoint, for per-member calls such as [`status`](Client::status) and
    /// [`defragment`](Client::defragment).
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// for member in client.each_endpoint() {
    ///     println!("{:?}", member.status().await);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn each_endpoint(&self) -> impl Iterator<Item = Client> {
        self.members.list().iter().map(|member| Client {
            members: Arc::new(Balancer::new(vec![member.clone()], 0)),
            ..self.clone()
        })
    }

    /// Returns a client that adds `prefix` to every key that it sends, and removes it from every key that it returns.
    /// This includes transactions, watches, caches, locks and controllers, but not the permissions of roles.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let staging = client.namespace("staging/");
    /// staging.put("color", "blue").await?;
    /// assert!(client.get("staging/color").await?.is_some());
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn namespace(&self, prefix: impl AsRef<[u8]>) -> Client {
        Client {
            namespace: self.namespace.join(prefix.as_ref()),
            ..self.clone()
        }
    }

    /// Sends an idempotent request.
    pub(crate) async fn read<M, T, F>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call(message, send, true).await
    }

    /// Sends a request that is only retried if it is known to have had no effect.
    pub(crate) async fn write<M, T, F>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.call(message, send, false).await
    }

    async fn call<M, T, F>(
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
                else => return Err(Error::timeout()),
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
                Error::from_status(&status)
            }),
            Err(_) => Err(Error::timeout()),
        };
        match &response {
            Err(error) if error.is_transient() => member.record_failure(Instant::now()),
            _ => member.record_success(),
        }
        response
    }

    /// Returns a client that shares these connections but acts as another user. It authenticates now, and again
    /// whenever its token expires.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::Error> {
    /// let ann = client.authenticate("ann", "secret").await?;
    /// ann.put("ann/color", "blue").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ErrorKind::Unauthenticated`] if the name or password is wrong.
    pub async fn authenticate(
        &self,
        name: impl Into<String>,
        password: impl Into<String>,
    ) -> Result<Client, Error> {
        let client = Client {
            session: Arc::new(Session::new(Credentials::password(name, password))?),
            ..self.clone()
        };
        client.authenticate_now().await?;
        Ok(client)
    }

    /// Obtains the first token, so that a wrong password is detected immediately.
    async fn authenticate_now(&self) -> Result<(), Error> {
        if !matches!(self.session.credentials, Credentials::Password { .. }) {
            return Ok(());
        }
        let authenticate = |channel, _: Request<()>| async move {
            self.session.authenticate(channel).await.map(Response::new)
        };
        self.read((), authenticate).await
    }

    /// Sends a request, retrying once with a new token if the current one has expired.
    async fn send<M, T, F>(
        &self,
        member: &Backend,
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
