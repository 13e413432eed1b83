//! The gRPC server on the peer port. It checks each caller, and dispatches its requests.
//!
//! A caller is rejected if it belongs to another cluster, addresses another member, claims this member's ID, presents a
//! certificate that does not match its claimed ID (`identity`), or was removed (`authorization`). An unknown peer may
//! send only Raft messages: it may have been added, and even elected, while this member was offline, and this member
//! has no other way to learn that. Each such peer is logged once.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use holdfast_net::body::{Body, BodyAborted};
use holdfast_net::listener::RequestBody;
use holdfast_net::{dialer, listener};
use holdfast_proto::peer::peer_server::{Peer as PeerRpc, PeerServer};
use holdfast_proto::peer::{self as pb, MembersRequest, MembersResponse};
use http::{Request as HttpRequest, Response as HttpResponse, StatusCode, Version};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tonic::{Code, Request, Response, Status, Streaming};

use super::addresses::PeerAddresses;
use super::identity::IdentityVerifier;
use super::rpc::with_rpcs;
use super::{Inbound, Peer, PeerError, RequestStream, ResponseStream};
use crate::metrics::Metrics;
use crate::storage::data_dir::superseded_message;

/// The header with the cluster ID. Every RPC except `Members` carries all three ID headers, in hexadecimal.
pub(crate) const CLUSTER_HEADER: &str = "holdfast-cluster";
/// The header with the caller's member ID.
pub(crate) const FROM_HEADER: &str = "holdfast-from";
/// The header with the callee's member ID.
pub(crate) const TO_HEADER: &str = "holdfast-to";

/// The status code for a caller that was removed. It is used for nothing else.
pub(crate) const MEMBER_REMOVED_CODE: Code = Code::PermissionDenied;

/// The maximum size of a peer message: the largest configurable request, plus one chunk read from the log.
pub(crate) const MAX_MESSAGE_BYTES: usize = (1 << 30) + (8 << 20);

/// The maximum message size of the other RPCs, which are read before the caller is checked. It fits 100,000 leases.
const MAX_CONTROL_MESSAGE_BYTES: usize = 4 << 20;

/// The RPCs that a peer may call although it is not in the member table.
const RAFT_RPCS: [&str; 6] = [
    "Hello",
    "Append",
    "Snapshot",
    "Vote",
    "TransferLeader",
    "Term",
];

/// The maximum number of warnings that are tracked in order to log each only once.
const MAX_LOGGED_WARNINGS: usize = 1024;

/// Serves the peer port.
pub(crate) struct PeerService {
    /// Serves the RPCs that carry entries, commands or files. The caller is checked before their messages are read.
    bulk: PeerServer<Handler>,
    /// Serves all other RPCs.
    control: PeerServer<Handler>,
    addresses: Arc<PeerAddresses>,
    metrics: Arc<Metrics>,
}

struct Handler {
    cluster_id: u64,
    /// The clusters that this one has superseded.
    superseded: Vec<u64>,
    member_id: u64,
    inbound: Arc<Inbound>,
    addresses: Arc<PeerAddresses>,
    /// Verifies certificates. If `None`, any certificate from the CA is accepted.
    verifier: Option<IdentityVerifier>,
    /// The warnings that were logged, each with its peer ID.
    logged_warnings: Mutex<BTreeSet<(String, u64)>>,
}

/// The client certificate of a request's connection.
#[derive(Clone)]
struct ClientCertificate(Bytes);

impl PeerService {
    /// Creates a service that dispatches to `inbound`. Without a `verifier`, a caller with a valid certificate may
    /// claim any member ID.
    pub(crate) fn new(
        (cluster_id, member_id): (u64, u64),
        superseded: Vec<u64>,
        inbound: Arc<Inbound>,
        addresses: Arc<PeerAddresses>,
        verifier: Option<IdentityVerifier>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let handler = Arc::new(Handler {
            cluster_id,
            superseded,
            member_id,
            inbound,
            addresses: addresses.clone(),
            verifier,
            logged_warnings: Mutex::default(),
        });
        let server = |max_bytes| {
            PeerServer::from_arc(handler.clone())
                .max_decoding_message_size(max_bytes)
                .max_encoding_message_size(MAX_MESSAGE_BYTES)
        };
        Self {
            bulk: server(MAX_MESSAGE_BYTES),
            control: server(MAX_CONTROL_MESSAGE_BYTES),
            addresses,
            metrics,
        }
    }
}

impl listener::Serve for PeerService {
    async fn respond(
        &self,
        peer: &listener::Peer,
        request: HttpRequest<RequestBody>,
    ) -> HttpResponse<Body> {
        // Members use HTTP/2, which browsers do not use without TLS. Otherwise a web page could act as a member through
        // DNS rebinding.
        if request.version() != Version::HTTP_2 {
            let mut response = HttpResponse::new(Body::Empty);
            *response.status_mut() = StatusCode::HTTP_VERSION_NOT_SUPPORTED;
            return response;
        }
        let mut server = match request.uri().path().rsplit('/').next() {
            Some("Append" | "Forward" | "Snapshot") => self.bulk.clone(),
            _ => self.control.clone(),
        };
        // Label only with known member IDs, because a caller can send any ID.
        let from = request
            .headers()
            .get(FROM_HEADER)
            .and_then(|value| value.to_str().ok());
        let from = from.and_then(|value| u64::from_str_radix(value, 16).ok());
        let from = from.filter(|&id| self.addresses.contains(id)).unwrap_or(0);
        let received = &self.metrics.peer_received_bytes;
        let received = received.with_label_values(&[&format!("{from:x}")]);
        let mut request = request.map(|body| dialer::count_bytes(body, received));
        if let Some(certificate) = peer.certificate() {
            let extension = ClientCertificate(certificate.clone());
            request.extensions_mut().insert(extension);
        }
        let result = tower_service::Service::call(&mut server, request).await;
        let Ok(response) = result;
        // tonic reports errors in trailers. An error of the body itself aborts the response.
        response.map(|body| Body::Abortable(Box::pin(body.map_err(|_: Status| BodyAborted))))
    }
}

impl Handler {
    /// Checks the caller, and returns the handler for its call of `rpc`.
    fn admit<T>(&self, rpc: &str, request: &Request<T>) -> Result<Arc<dyn Peer>, Status> {
        let id = |name| id(request, name);
        let (Some(cluster), Some(from), Some(to)) =
            (id(CLUSTER_HEADER), id(FROM_HEADER), id(TO_HEADER))
        else {
            return Err(Status::failed_precondition(
                "this is the peer port of a Holdfast member; clients use its client port",
            ));
        };
        let reason = if cluster != self.cluster_id && self.superseded.contains(&cluster) {
            Some(format!(
                "{}: its member {from:x} must stay off. Member {:x} now belongs to cluster {:x}",
                superseded_message(cluster),
                self.member_id,
                self.cluster_id
            ))
        } else if cluster != self.cluster_id {
            // Both sides log this message, so it names both.
            Some(format!(
                "member {from:x} belongs to cluster {cluster:x}, but member {:x} belongs to cluster {:x}. If one of \
                 these clusters was abandoned, add its members to the other one (etcdctl member add), with empty data \
                 directories",
                self.member_id, self.cluster_id
            ))
        } else if to != self.member_id {
            Some(format!(
                "member {from:x} calls member {to:x}, but this address belongs to member {:x}",
                self.member_id
            ))
        } else if from == self.member_id {
            Some(format!(
                "the caller claims to be member {from:x}, which is the callee's own ID"
            ))
        } else {
            self.identity_mismatch(from, request)
        };
        if let Some(reason) = reason {
            return Err(self.reject(from, reason));
        }
        // The handler rejects a removed member, with the dedicated status code.
        let is_unknown = !self.addresses.is_removed(from) && !self.addresses.contains(from);
        if is_unknown && self.is_first_warning(from, "unknown") {
            tracing::warn!(
                peer = format!("{from:x}"),
                "a peer is not in the member table: it was added while this member was offline, or does not belong to \
                 this cluster (logged only once)"
            );
        }
        if is_unknown && !RAFT_RPCS.contains(&rpc) {
            return Err(self.reject(from, format!("member {from:x} is unknown")));
        }
        self.inbound
            .local(from)
            .ok_or_else(|| Status::failed_precondition("the member is starting"))
    }

    /// Returns why the caller is not the member that it claims to be, or `None` if its certificate matches or none is
    /// required.
    fn identity_mismatch<T>(&self, from: u64, request: &Request<T>) -> Option<String> {
        let ClientCertificate(certificate) = request.extensions().get::<ClientCertificate>()?;
        let verifier = self.verifier.as_ref()?;
        verifier.find_mismatch(from, certificate)
    }

    fn reject(&self, from: u64, reason: String) -> Status {
        if self.is_first_warning(from, &reason) {
            tracing::warn!(
                peer = format!("{from:x}"),
                reason,
                "rejected a peer (logged only once)"
            );
        }
        Status::failed_precondition(reason)
    }

    /// Converts an RPC error to a gRPC status.
    fn status(&self, error: PeerError) -> Status {
        match error {
            PeerError::Removed(from) => Status::new(
                MEMBER_REMOVED_CODE,
                self.reject(from, error.to_string()).message(),
            ),
            other => status(other),
        }
    }

    /// Returns whether this warning has not been logged for the peer yet.
    fn is_first_warning(&self, from: u64, warning: &str) -> bool {
        let mut logged_warnings = self.logged_warnings.lock();
        logged_warnings.len() < MAX_LOGGED_WARNINGS
            && logged_warnings.insert((warning.to_owned(), from))
    }
}

/// Parses the ID in a header.
fn id<T>(request: &Request<T>, name: &str) -> Option<u64> {
    let value = request.metadata().get(name)?.to_str().ok()?;
    u64::from_str_radix(value, 16).ok()
}

fn status(error: PeerError) -> Status {
    match error {
        PeerError::Rejected(reason) => Status::failed_precondition(reason),
        other => Status::unavailable(other.to_string()),
    }
}

/// Returns the incoming messages until the stream ends or the connection breaks.
fn requests<T: Send + 'static>(request: Request<Streaming<T>>) -> RequestStream<T> {
    // An error ends the stream, which the sender notices.
    Box::pin(
        request
            .into_inner()
            .scan((), |(), received| std::future::ready(received.ok())),
    )
}

type GrpcStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

fn responses<T: Send + 'static>(responses: ResponseStream<T>) -> Response<GrpcStream<T>> {
    Response::new(Box::pin(responses.map(|response| response.map_err(status))))
}

macro_rules! serve {
    ($($name:ident $method:ident($request:ident) -> $response:ident),*;
     $($stream:ident $open:ident($sent:ident) -> $received:ident),*) => {
        #[tonic::async_trait]
        impl PeerRpc for Handler {
            type AppendStream = GrpcStream<pb::AppendResponse>;
            type ForwardStream = GrpcStream<pb::ForwardResponse>;
            type SnapshotStream = GrpcStream<pb::SnapshotResponse>;

            $(async fn $method(&self, request: Request<pb::$request>) -> Result<Response<pb::$response>, Status> {
                let response = self.admit(stringify!($name), &request)?.$method(request.into_inner()).await;
                response.map(Response::new).map_err(|error| self.status(error))
            })*

            $(async fn $open(
                &self,
                request: Request<Streaming<pb::$sent>>,
            ) -> Result<Response<GrpcStream<pb::$received>>, Status> {
                let opened = self.admit(stringify!($stream), &request)?.$open(requests(request)).await;
                opened.map(responses).map_err(|error| self.status(error))
            })*

            async fn members(&self, _: Request<MembersRequest>) -> Result<Response<MembersResponse>, Status> {
                Ok(Response::new(MembersResponse {
                    cluster_id: self.cluster_id,
                    members: self.addresses.members(),
                    // A starting member does not know it yet. The joining member then learns it in its first handshake.
                    feature_level: self.inbound.local_member().map_or(0, |member| member.feature_level()),
                }))
            }
        }
    };
}
with_rpcs!(serve);
