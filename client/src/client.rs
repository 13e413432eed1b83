//! The client, which runs on a remote cluster or on an embedded store.

use std::sync::Arc;

use holdfast_api::{Backend, Call};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::embedded::Retrying;
use crate::error::{self, Error, ErrorKind};
use crate::namespace::Namespace;
use crate::options::{Credentials, Endpoints, Options};
use crate::remote::Remote;

/// A client for one cluster, [remote](Client::connect) or [embedded](Client::embedded). Clones share their connections.
///
/// - Requests are distributed round-robin, skipping members that failed recently.
/// - **Reads are retried** until they succeed or [`Options::request_timeout`] expires.
/// - **Writes are retried only if the previous attempt is known to have had no effect.** After [`Outcome::Unknown`](crate::Outcome::Unknown), only
///   the caller can determine whether a retry is safe.
/// - Any future may be dropped. A write whose future was dropped may still be applied.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) backend: Arc<dyn Backend>,
    /// The same backend if it is remote, for the calls that only servers have.
    remote: Option<Arc<Remote>>,
    pub(crate) namespace: Namespace,
}

impl Options {
    /// Connects to a cluster; see [`Client::connect`].
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if an endpoint or certificate is invalid, [`ErrorKind::Unavailable`] if no member is
    /// reachable or presents a trusted certificate, [`ErrorKind::Unauthenticated`] if the password is wrong.
    pub async fn connect(self, endpoints: impl Into<Endpoints>) -> Result<Client, Error> {
        let Endpoints(endpoints) = endpoints.into();
        let remote = Remote::connect(self, endpoints).await?;
        Ok(Client::remote(remote, Namespace::default()))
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

    /// Returns a client of a member that runs in this process: pass a `&holdfast_store::Store`.
    ///
    /// It has all permissions, and does not keep the store running. Users, roles, [`hash_kv`](Client::hash_kv) and
    /// [`snapshot`](Client::snapshot) need a server, and fail with [`ErrorKind::Unimplemented`].
    pub fn embedded(store: impl Into<Arc<dyn Backend>>) -> Client {
        Client {
            backend: Arc::new(Retrying(store.into())),
            remote: None,
            namespace: Namespace::default(),
        }
    }

    fn remote(remote: Remote, namespace: Namespace) -> Client {
        let remote = Arc::new(remote);
        Client {
            backend: remote.clone(),
            remote: Some(remote),
            namespace,
        }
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
        let remotes = self.remote.iter().flat_map(|remote| remote.each_endpoint());
        let remotes = remotes.map(|remote| Client::remote(remote, self.namespace.clone()));
        remotes.chain(self.remote.is_none().then(|| self.clone()))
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

    /// Executes a request on the backend.
    pub(crate) async fn call<C: Call>(&self, request: C) -> Result<C::Response, Error> {
        let response = self.backend.call(request.into()).await?;
        C::response(response).ok_or_else(|| error::protocol("the response is of another type"))
    }

    fn server(&self) -> Result<&Remote, Error> {
        let message = "this needs a server; an embedded store has no users, and saves snapshots with Store::save_snapshot";
        self.remote
            .as_deref()
            .ok_or_else(|| Error::new(ErrorKind::Unimplemented, message))
    }

    /// Sends an idempotent request that only servers have.
    pub(crate) async fn read<M, T, F>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.server()?.send_with_retries(message, send, true).await
    }

    /// Sends a request that only servers have. It is retried only if it is known to have had no effect.
    pub(crate) async fn write<M, T, F>(
        &self,
        message: M,
        send: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error>
    where
        M: Clone,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.server()?.send_with_retries(message, send, false).await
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
        let remote = self
            .server()?
            .as_user(Credentials::password(name, password))
            .await?;
        Ok(Client::remote(remote, self.namespace.clone()))
    }
}
