//! Answers peers on the peer port: checks who calls, and passes the requests on.
//!
//! A peer is refused if it is of another cluster, calls another member, claims to be this member, shows a certificate that
//! does not belong to the member that it claims to be (`identity`), or was removed (`authorization`). An unknown peer may only
//! send raft's own messages: it may have
//! been added, and even lead by now, while this member was away, and this member hears of that in no other way. Each such
//! peer is logged once.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use holdfast_net::body::{Body, BrokenOff};
use holdfast_net::listener::Arriving;
use holdfast_net::{dialer, listener};
use holdfast_proto::peer::peer_server::{Peer as Protocol, PeerServer};
use holdfast_proto::peer::{
    AppendReply, AppendRequest, ForwardReply, ForwardRequest, HashReply, HashRequest, HealthReply,
    HealthRequest, HelloReply, HelloRequest, LeasesReply, LeasesRequest, MembersReply,
    MembersRequest, ReadIndexReply, ReadIndexRequest, SnapshotReply, SnapshotRequest,
    TransferLeaderReply, TransferLeaderRequest, VoteReply, VoteRequest,
};
use http::{Request as HttpRequest, Response as HttpResponse, StatusCode, Version};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tonic::{Code, Request, Response, Status, Streaming};

use super::addresses::Addresses;
use super::identity::Identities;
use super::{Answers, Inbound, LinkError, Peer, Requests};
use crate::metrics::Metrics;

/// Headers of every call but `Members`: ids in hexadecimal.
pub const CLUSTER: &str = "holdfast-cluster";
/// Who calls.
pub const FROM: &str = "holdfast-from";
/// The member that is called.
pub const TO: &str = "holdfast-to";

/// The code with which a peer refuses a caller that was removed, and nothing else.
pub const REMOVED: Code = Code::PermissionDenied;

/// The longest message between peers: the largest request that a flag allows, and what is read of a log at once.
pub const MAX_MESSAGE: usize = (1 << 30) + (8 << 20);

/// The longest message of the other calls: 100,000 leases fit. It is read before anybody has checked who calls.
const SHORT_MESSAGE: usize = 4 << 20;

/// How many strangers are remembered, to log each only once.
const STRANGERS: usize = 1024;

/// Serves the peer port.
pub struct PeerService {
    /// For the calls that carry entries, commands or files. Who calls is checked before their messages are read.
    long: PeerServer<Answering>,
    /// For all others.
    short: PeerServer<Answering>,
    addresses: Arc<Addresses>,
    metrics: Arc<Metrics>,
}

struct Answering {
    cluster_id: u64,
    member_id: u64,
    inbound: Arc<Inbound>,
    addresses: Arc<Addresses>,
    /// Checks certificates; none if any certificate of the authority is enough.
    identities: Option<Identities>,
    /// Which warning was logged about which peer.
    strangers: Mutex<BTreeSet<(String, u64)>>,
}

/// The certificate of the connection on which a request came.
#[derive(Clone)]
struct Shown(Bytes);

impl PeerService {
    /// Answers for this member through `inbound`. Without `identities`, a caller that shows a certificate may claim to be
    /// any member.
    pub fn new(
        (cluster_id, member_id): (u64, u64),
        inbound: Arc<Inbound>,
        addresses: Arc<Addresses>,
        identities: Option<Identities>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let answering = Arc::new(Answering {
            cluster_id,
            member_id,
            inbound,
            addresses: addresses.clone(),
            identities,
            strangers: Mutex::default(),
        });
        let server = |longest| {
            PeerServer::from_arc(answering.clone())
                .max_decoding_message_size(longest)
                .max_encoding_message_size(MAX_MESSAGE)
        };
        Self {
            long: server(MAX_MESSAGE),
            short: server(SHORT_MESSAGE),
            addresses,
            metrics,
        }
    }
}

impl listener::Serve for PeerService {
    async fn respond(
        &self,
        peer: &listener::Peer,
        request: HttpRequest<Arriving>,
    ) -> HttpResponse<Body> {
        // Members speak HTTP/2, which browsers do not without TLS. A web page that made its own name point to this port
        // could act as a member otherwise.
        if request.version() != Version::HTTP_2 {
            let mut response = HttpResponse::new(Body::Empty);
            *response.status_mut() = StatusCode::HTTP_VERSION_NOT_SUPPORTED;
            return response;
        }
        let mut server = match request.uri().path().rsplit('/').next() {
            Some("Append" | "Forward" | "Snapshot") => self.long.clone(),
            _ => self.short.clone(),
        };
        // Count by known members only: anybody may send any id.
        let from = request
            .headers()
            .get(FROM)
            .and_then(|text| text.to_str().ok());
        let from = from.and_then(|text| u64::from_str_radix(text, 16).ok());
        let from = from.filter(|&id| self.addresses.knows(id)).unwrap_or(0);
        let received = &self.metrics.peer_received_bytes;
        let received = received.with_label_values(&[&format!("{from:x}")]);
        let mut request = request.map(|body| dialer::counted(body, received));
        if let Some(certificate) = peer.certificate() {
            let shown = Shown(certificate.clone());
            request.extensions_mut().insert(shown);
        }
        let answered = tower_service::Service::call(&mut server, request).await;
        let Ok(response) = answered;
        // tonic puts errors into trailers; an error of the body itself breaks the answer off.
        response.map(|body| Body::Fragile(Box::pin(body.map_err(|_: Status| BrokenOff))))
    }
}

impl Answering {
    /// Checks who calls. Returns what answers for this member.
    fn admit<T>(&self, request: &Request<T>) -> Result<Arc<dyn Peer>, Status> {
        let id = |name| id(request, name);
        let (Some(cluster), Some(from), Some(to)) = (id(CLUSTER), id(FROM), id(TO)) else {
            return Err(Status::failed_precondition(
                "this is the peer port of a Holdfast member; clients use its client port",
            ));
        };
        let refusal = if cluster != self.cluster_id {
            // Both ends log it, so it names both.
            Some(format!(
                "member {from:x} is of cluster {cluster:x}, but member {:x} is of cluster {:x}. If one of these clusters \
                 was given up, add its members to the other one (etcdctl member add), with empty data folders",
                self.member_id, self.cluster_id
            ))
        } else if to != self.member_id {
            Some(format!(
                "member {from:x} calls member {to:x}, but this address belongs to member {:x}",
                self.member_id
            ))
        } else if from == self.member_id {
            Some(format!(
                "the caller claims to be member {from:x}, which is the member that it calls"
            ))
        } else {
            self.impostor(from, request)
        };
        if let Some(reason) = refusal {
            return Err(self.refuse(from, reason));
        }
        let is_removed = self.addresses.has_removed(from);
        if !is_removed && !self.addresses.knows(from) && self.is_news(from, "unknown") {
            tracing::warn!(
                peer = format!("{from:x}"),
                "a peer is not known as a member here: it was added while this member was away, or is not of this \
                 cluster (logged only once)"
            );
        }
        self.inbound
            .local(from)
            .ok_or_else(|| Status::failed_precondition("the member is starting"))
    }

    /// Why the caller is not the member that it claims to be; none if its certificate fits, or if it needs none.
    fn impostor<T>(&self, from: u64, request: &Request<T>) -> Option<String> {
        let Shown(certificate) = request.extensions().get::<Shown>()?;
        let identities = self.identities.as_ref()?;
        identities.refuses(from, certificate)
    }

    /// As [`Answering::admit`], for what only a known member may ask.
    fn admit_member<T>(&self, request: &Request<T>) -> Result<Arc<dyn Peer>, Status> {
        let local = self.admit(request)?;
        match id(request, FROM) {
            // `local` refuses a removed member, with the code for that.
            Some(from) if self.addresses.knows(from) || self.addresses.has_removed(from) => {
                Ok(local)
            }
            from => {
                let from = from.unwrap_or_default();
                let reason = format!("member {from:x} is not known here");
                Err(self.refuse(from, reason))
            }
        }
    }

    fn refuse(&self, from: u64, reason: String) -> Status {
        if self.is_news(from, &reason) {
            tracing::warn!(
                peer = format!("{from:x}"),
                reason,
                "refused a peer (logged only once)"
            );
        }
        Status::failed_precondition(reason)
    }

    /// The status for a call that failed.
    fn status(&self, error: LinkError) -> Status {
        match error {
            LinkError::Removed(from) => {
                Status::new(REMOVED, self.refuse(from, error.to_string()).message())
            }
            other => status(other),
        }
    }

    /// Whether this was not logged about the peer before.
    fn is_news(&self, from: u64, what: &str) -> bool {
        let mut strangers = self.strangers.lock();
        strangers.len() < STRANGERS && strangers.insert((what.to_owned(), from))
    }
}

/// The id in a header.
fn id<T>(request: &Request<T>, name: &str) -> Option<u64> {
    let text = request.metadata().get(name)?.to_str().ok()?;
    u64::from_str_radix(text, 16).ok()
}

fn status(error: LinkError) -> Status {
    match error {
        LinkError::Refused(reason) => Status::failed_precondition(reason),
        other => Status::unavailable(other.to_string()),
    }
}

/// What arrives, up to its end or until the connection breaks.
fn requests<T: Send + 'static>(request: Request<Streaming<T>>) -> Requests<T> {
    let received = request.into_inner();
    Box::pin(received.map_while_ok())
}

trait MapWhileOk<T> {
    fn map_while_ok(self) -> impl Stream<Item = T> + Send;
}

impl<T: Send + 'static> MapWhileOk<T> for Streaming<T> {
    fn map_while_ok(self) -> impl Stream<Item = T> + Send {
        // An error ends the connection: the sender notices it there.
        self.map(Result::ok)
            .take_while(|received| std::future::ready(received.is_some()))
            .filter_map(std::future::ready)
    }
}

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn replies<T: Send + 'static>(answers: Answers<T>) -> Response<Replies<T>> {
    Response::new(Box::pin(answers.map(|answer| answer.map_err(status))))
}

#[tonic::async_trait]
impl Protocol for Answering {
    type AppendStream = Replies<AppendReply>;
    type ForwardStream = Replies<ForwardReply>;
    type SnapshotStream = Replies<SnapshotReply>;

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let local = self.admit(&request)?;
        Ok(replies(
            local
                .append(requests(request))
                .await
                .map_err(|error| self.status(error))?,
        ))
    }

    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloReply>, Status> {
        let local = self.admit(&request)?;
        let answer = local
            .hello(request.into_inner())
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(answer))
    }

    async fn vote(&self, request: Request<VoteRequest>) -> Result<Response<VoteReply>, Status> {
        let local = self.admit(&request)?;
        let answer = local
            .vote(request.into_inner())
            .await
            .map_err(|error| self.status(error))?;
        Ok(Response::new(answer))
    }

    async fn transfer_leader(
        &self,
        request: Request<TransferLeaderRequest>,
    ) -> Result<Response<TransferLeaderReply>, Status> {
        let local = self.admit(&request)?;
        let answer = local.transfer_leader(request.into_inner()).await;
        Ok(Response::new(answer.map_err(|error| self.status(error))?))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexReply>, Status> {
        let local = self.admit_member(&request)?;
        let answer = local.read_index(request.into_inner()).await;
        Ok(Response::new(answer.map_err(|error| self.status(error))?))
    }

    async fn hash(&self, request: Request<HashRequest>) -> Result<Response<HashReply>, Status> {
        let local = self.admit_member(&request)?;
        let answer = local.hash(request.into_inner()).await;
        Ok(Response::new(answer.map_err(|error| self.status(error))?))
    }

    async fn health(
        &self,
        request: Request<HealthRequest>,
    ) -> Result<Response<HealthReply>, Status> {
        let local = self.admit_member(&request)?;
        let answer = local.health(request.into_inner()).await;
        Ok(Response::new(answer.map_err(|error| self.status(error))?))
    }

    async fn leases(
        &self,
        request: Request<LeasesRequest>,
    ) -> Result<Response<LeasesReply>, Status> {
        let local = self.admit_member(&request)?;
        let answer = local.leases(request.into_inner()).await;
        Ok(Response::new(answer.map_err(|error| self.status(error))?))
    }

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let local = self.admit_member(&request)?;
        Ok(replies(
            local
                .forward(requests(request))
                .await
                .map_err(|error| self.status(error))?,
        ))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotRequest>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let local = self.admit(&request)?;
        Ok(replies(
            local
                .snapshot(requests(request))
                .await
                .map_err(|error| self.status(error))?,
        ))
    }

    async fn members(&self, _: Request<MembersRequest>) -> Result<Response<MembersReply>, Status> {
        Ok(Response::new(MembersReply {
            cluster_id: self.cluster_id,
            members: self.addresses.all(),
            // A member that is starting does not know it yet. The new member hears it with the first greeting then.
            level: self.inbound.myself().map_or(0, |myself| myself.level()),
        }))
    }
}
