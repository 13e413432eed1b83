//! Links to other members over gRPC: a connection for each link, kept up for as long as somebody holds it.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt as _};
use holdfast_net::dialer::{Channel, Connection, Connector};
use holdfast_net::{BoxFuture, dialer};
use holdfast_proto::peer::peer_client::PeerClient;
use holdfast_proto::peer::{
    AppendReply, AppendRequest, ForwardReply, ForwardRequest, HashReply, HashRequest, HealthReply,
    HealthRequest, HelloReply, HelloRequest, LeasesReply, LeasesRequest, MembersReply,
    MembersRequest, ReadIndexReply, ReadIndexRequest, SnapshotReply, SnapshotRequest,
    TransferLeaderReply, TransferLeaderRequest, VoteReply, VoteRequest,
};
use parking_lot::Mutex;
use prometheus::{Histogram, IntCounter};
use tokio::sync::watch;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Code, Request, Status, Streaming};

use super::addresses::Addresses;
use super::handshake::Greeter;
use super::server::{CLUSTER, FROM, MAX_MESSAGE, REMOVED, TO};
use super::{Answers, LinkError, Peer, Requests, Transport};
use crate::metrics::Metrics;

/// Pause between two tries to connect: the first and the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// A peer that is back within this time, or is only starting, is not worth a line in the log.
const QUIET: Duration = Duration::from_secs(2);

/// How long a call waits for the connection to be up.
const UP: Duration = Duration::from_millis(500);

/// The member that calls others, and how long it waits for them.
#[derive(Clone, Copy, Debug)]
pub struct Speaker {
    /// The cluster.
    pub cluster_id: u64,
    /// This member.
    pub member_id: u64,
    /// A peer that is silent for this long is taken for gone, and a try to connect may take as long.
    pub patience: Duration,
}

struct Shared {
    speaker: Speaker,
    addresses: Arc<Addresses>,
    greeter: Arc<Greeter>,
    metrics: Arc<Metrics>,
    connector: Arc<dyn Connector>,
    /// For each member, since when a connection to it has been up. Every connection that is up holds the value.
    connected_since: Mutex<BTreeMap<u64, Weak<Instant>>>,
}

impl Shared {
    fn request<T>(&self, to: u64, message: T) -> Request<T> {
        let mut request = Request::new(message);
        let headers = request.metadata_mut();
        let Speaker {
            cluster_id,
            member_id,
            ..
        } = self.speaker;
        for (name, id) in [(CLUSTER, cluster_id), (FROM, member_id), (TO, to)] {
            if let Ok(value) = AsciiMetadataValue::try_from(format!("{id:x}")) {
                headers.insert(name, value);
            }
        }
        request
    }

    /// Counts a member as connected for as long as the result is held.
    fn hold_connected(&self, to: u64) -> Arc<Instant> {
        let mut all = self.connected_since.lock();
        let since = all.get(&to).and_then(Weak::upgrade);
        let since = since.unwrap_or_else(|| Arc::new(Instant::now()));
        all.insert(to, Arc::downgrade(&since));
        since
    }

    /// Makes a connection to a member, and greets it.
    async fn connect(&self, to: u64, url: &str) -> io::Result<(Channel, Connection)> {
        let patience = self.speaker.patience;
        let (channel, mut connection) = dialer::open(&*self.connector, url, patience).await?;
        let sent = self
            .metrics
            .peer_sent_bytes
            .with_label_values(&[&format!("{to:x}")]);
        let channel = channel.counting(sent);
        let refused = |error: LinkError| io::Error::other(error.to_string());
        let greeting = self.greeter.greet(to).map_err(refused)?;
        let mut client = PeerClient::new(channel.clone());
        let hello = client.hello(self.request(to, greeting.request()));
        let hello = tokio::time::timeout(patience, hello);
        let answer = tokio::select! {
            biased;
            reason = &mut connection => return Err(reason),
            answer = hello => answer.map_err(|_| io::ErrorKind::TimedOut)?,
        };
        let answer = match answer {
            Ok(answer) => answer.into_inner(),
            Err(status) => {
                if status.code() == REMOVED {
                    greeting.refused_for_removal();
                }
                return Err(io::Error::other(status.message().to_owned()));
            }
        };
        let answered = self.greeter.answered(greeting, answer);
        answered.await.map_err(refused)?;
        Ok((channel, connection))
    }
}

/// Reaches the other members over gRPC. To be used on one tokio runtime.
pub struct Grpc {
    shared: Arc<Shared>,
    controls: Mutex<BTreeMap<u64, Arc<Link>>>,
}

impl Grpc {
    /// The way to the members that `addresses` knows.
    pub fn new(
        speaker: Speaker,
        addresses: Arc<Addresses>,
        greeter: Arc<Greeter>,
        metrics: Arc<Metrics>,
        connector: Arc<dyn Connector>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                speaker,
                addresses,
                greeter,
                metrics,
                connector,
                connected_since: Mutex::default(),
            }),
            controls: Mutex::default(),
        }
    }

    fn new_link(&self, to: u64, purpose: &'static str) -> Arc<Link> {
        let (peer, metrics) = (format!("{to:x}"), &self.shared.metrics);
        Arc::new(Link {
            shared: self.shared.clone(),
            to,
            purpose,
            failures: metrics.peer_sent_failures.with_label_values(&[&peer]),
            round_trips: metrics.peer_round_trip.with_label_values(&[&peer]),
            connection: OnceLock::new(),
        })
    }
}

impl Transport for Grpc {
    fn link(&self, to: u64, purpose: &'static str) -> Arc<dyn Peer> {
        self.new_link(to, purpose)
    }

    fn control(&self, to: u64) -> Arc<dyn Peer> {
        let mut controls = self.controls.lock();
        let link = controls
            .entry(to)
            .or_insert_with(|| self.new_link(to, "control"));
        link.clone()
    }

    fn connected_for(&self, to: u64) -> Duration {
        let since = self
            .shared
            .connected_since
            .lock()
            .get(&to)
            .and_then(Weak::upgrade);
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// A link to one member. It connects at its first use.
struct Link {
    shared: Arc<Shared>,
    to: u64,
    purpose: &'static str,
    failures: IntCounter,
    round_trips: Histogram,
    /// The connection, if it is up. Dropping the link ends the task that keeps it up.
    connection: OnceLock<watch::Receiver<Option<Channel>>>,
}

type Client = PeerClient<Channel>;

/// [`Requests`] under a name: the compiler cannot tell that a call with the boxed trait itself can move between threads.
struct Sent<T>(Requests<T>);

impl<T> Stream for Sent<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.as_mut().poll_next(context)
    }
}

impl Link {
    /// The connection, once it is up.
    fn client(&self) -> impl Future<Output = Result<Client, LinkError>> + Send + use<> {
        let to = self.to;
        let connection = self.connection.get_or_init(|| {
            let (sender, receiver) = watch::channel(None);
            tokio::spawn(keep_up(self.shared.clone(), to, self.purpose, sender));
            receiver
        });
        let mut connection = connection.clone();
        async move {
            let up = tokio::time::timeout(UP, connection.wait_for(Option::is_some)).await;
            let Ok(Ok(channel)) = up else {
                return Err(LinkError::NotConnected(to));
            };
            let channel = channel.clone().ok_or(LinkError::NotConnected(to))?;
            Ok(PeerClient::new(channel)
                .max_decoding_message_size(MAX_MESSAGE)
                .max_encoding_message_size(MAX_MESSAGE))
        }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        self.shared.request(self.to, message)
    }

    /// One question and its answer, or one stream of them.
    fn call<Q, A, F>(
        &self,
        message: Q,
        call: impl FnOnce(Client, Request<Q>) -> F + Send + 'static,
    ) -> BoxFuture<Result<A, LinkError>>
    where
        Q: Send + 'static,
        F: Future<Output = Result<tonic::Response<A>, Status>> + Send,
    {
        let (client, request) = (self.client(), self.request(message));
        let failures = self.failures.clone();
        Box::pin(async move {
            let answered = async {
                let answer = call(client.await?, request).await;
                answer.map(tonic::Response::into_inner).map_err(link_error)
            };
            let answer = answered.await;
            if let Err(LinkError::NotConnected(_) | LinkError::Broken(_)) = &answer {
                failures.inc();
            }
            answer
        })
    }

    fn stream<Q, A, F>(
        &self,
        requests: Requests<Q>,
        call: impl FnOnce(Client, Request<Sent<Q>>) -> F + Send + 'static,
    ) -> BoxFuture<Result<Answers<A>, LinkError>>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Future<Output = Result<tonic::Response<Streaming<A>>, Status>> + Send,
    {
        let opened = self.call(Sent(requests), call);
        Box::pin(async move {
            let answers = opened.await?;
            Ok(Box::pin(answers.map(|answer| answer.map_err(link_error))) as Answers<A>)
        })
    }
}

impl Peer for Link {
    fn hello(&self, request: HelloRequest) -> BoxFuture<Result<HelloReply, LinkError>> {
        let round_trips = self.round_trips.clone();
        self.call(request, |mut client, request| async move {
            let begun = Instant::now();
            let answer = client.hello(request).await?;
            round_trips.observe(begun.elapsed().as_secs_f64());
            Ok(answer)
        })
    }

    fn append(
        &self,
        requests: Requests<AppendRequest>,
    ) -> BoxFuture<Result<Answers<AppendReply>, LinkError>> {
        self.stream(requests, |mut client, request| async move {
            client.append(request).await
        })
    }

    fn vote(&self, request: VoteRequest) -> BoxFuture<Result<VoteReply, LinkError>> {
        self.call(request, |mut client, request| async move {
            client.vote(request).await
        })
    }

    fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> BoxFuture<Result<TransferLeaderReply, LinkError>> {
        self.call(request, |mut client, request| async move {
            client.transfer_leader(request).await
        })
    }

    fn read_index(
        &self,
        request: ReadIndexRequest,
    ) -> BoxFuture<Result<ReadIndexReply, LinkError>> {
        self.call(request, |mut client, request| async move {
            client.read_index(request).await
        })
    }

    fn hash(&self, request: HashRequest) -> BoxFuture<Result<HashReply, LinkError>> {
        self.call(request, |mut client, request| async move {
            client.hash(request).await
        })
    }

    fn health(&self, request: HealthRequest) -> BoxFuture<Result<HealthReply, LinkError>> {
        self.call(request, |mut client, request| async move {
            client.health(request).await
        })
    }

    fn leases(&self, request: LeasesRequest) -> BoxFuture<Result<LeasesReply, LinkError>> {
        self.call(request, |mut client, request| async move {
            client.leases(request).await
        })
    }

    fn forward(
        &self,
        requests: Requests<ForwardRequest>,
    ) -> BoxFuture<Result<Answers<ForwardReply>, LinkError>> {
        self.stream(requests, |mut client, request| async move {
            client.forward(request).await
        })
    }

    fn snapshot(
        &self,
        requests: Requests<SnapshotRequest>,
    ) -> BoxFuture<Result<Answers<SnapshotReply>, LinkError>> {
        self.stream(requests, |mut client, request| async move {
            client.snapshot(request).await
        })
    }
}

/// Tells from a failed call whether the request was refused or may have been done.
fn link_error(status: Status) -> LinkError {
    match status.code() {
        // The codes of `serve`, given before anything is done.
        Code::FailedPrecondition | Code::PermissionDenied | Code::Unimplemented => {
            LinkError::Refused(status.message().to_owned())
        }
        _ => LinkError::Broken(status.message().to_owned()),
    }
}

/// Asks the peer at an address who the members of its cluster are.
pub async fn members(connector: &dyn Connector, url: &str) -> io::Result<MembersReply> {
    let (channel, connection) = dialer::open(connector, url, Duration::from_secs(5)).await?;
    let mut client = PeerClient::new(channel);
    let answer = tokio::select! {
        biased;
        reason = connection => return Err(reason),
        answer = client.members(MembersRequest {}) => answer.map_err(io::Error::other)?,
    };
    Ok(answer.into_inner())
}

/// Keeps a connection up until nobody holds the link any more.
async fn keep_up(
    shared: Arc<Shared>,
    to: u64,
    purpose: &'static str,
    sender: watch::Sender<Option<Channel>>,
) {
    let (mut pause, mut turn, mut is_told) = (FIRST_PAUSE, 0, false);
    let mut down_since = Instant::now();
    loop {
        let urls = shared.addresses.of(to);
        let connected = match urls.get(turn % urls.len().max(1)) {
            Some(url) => tokio::select! {
                connected = shared.connect(to, url) => connected,
                () = sender.closed() => return,
            },
            None => Err(io::Error::new(
                io::ErrorKind::NotFound,
                "its address is not known",
            )),
        };
        turn += 1;
        match connected {
            Ok((channel, connection)) => {
                if is_told {
                    tracing::info!(
                        peer = format!("{to:x}"),
                        purpose,
                        "the peer can be reached again"
                    );
                }
                (pause, is_told) = (FIRST_PAUSE, false);
                let _connected = shared.hold_connected(to);
                sender.send_replace(Some(channel));
                tokio::select! {
                    _ = connection => {}
                    () = sender.closed() => return,
                }
                sender.send_replace(None);
                down_since = Instant::now();
            }
            Err(error) => {
                if !is_told && down_since.elapsed() >= QUIET {
                    tracing::warn!(
                        peer = format!("{to:x}"),
                        urls = urls.join(","),
                        purpose,
                        error = crate::types::error_chain(&error),
                        "cannot reach a peer; trying again until it answers"
                    );
                    is_told = true;
                }
                tokio::select! {
                    () = tokio::time::sleep(pause) => {}
                    () = sender.closed() => return,
                }
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
        }
    }
}
