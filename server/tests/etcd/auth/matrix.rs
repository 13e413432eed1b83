//! The authorization matrix: every RPC, called by every kind of user, on Holdfast and on the real etcd.

use std::time::Duration;

use bytes::Bytes;
use holdfast_etcd::grpc::Rpc;
use holdfast_proto::etcd::etcdserverpb::alarm_request::AlarmAction;
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Operation;
use holdfast_proto::etcd::etcdserverpb::watch_request::RequestUnion;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGetRequest,
    AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest, AuthenticateRequest, CompactionRequest,
    Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, MoveLeaderRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use holdfast_proto::etcd::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use holdfast_proto::etcd::v3lockpb::{LockRequest, UnlockRequest};
use holdfast_testkit::Node;
use holdfast_testkit::upstream_etcd;
use holdfast_testkit::upstream_etcd::Etcd;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use serde_json::json;

use super::{LOW_BCRYPT_COST, PASSWORD, add_user, base64, enable_auth, log_in, send_ok};

/// The real users. Two more callers come first: one without credentials and one with an invalid token.
const USERS: [&str; 6] = ["idle", "reader", "writer", "owner", "part", "root"];

/// A lease with a key that some users can read and write, and one with a key that only root can see.
const LEASE: i64 = 0x4d;
const SECRET_LEASE: i64 = 0x4e;

/// The result of a call.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    code: String,
    message_text: String,
    has_response: bool,
}

type Connection = http2::SendRequest<Full<Bytes>>;

async fn connect(endpoint: &str) -> Connection {
    let stream = tokio::net::TcpStream::connect(endpoint).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let io = TokioIo::new(stream);
    let (requests, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
    tokio::spawn(connection);
    requests
}

/// Makes a call with a single request message. For a stream, only the first response is used.
async fn call(to: &mut Connection, rpc: Rpc, token: &str, message: &[u8]) -> Outcome {
    let request_bytes = message.escape_ascii().to_string();
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let body = [&[0][..], &length, message].concat();
    let mut request = Request::post(format!("http://node{}", rpc.path()))
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    if !token.is_empty() {
        request = request.header("token", token);
    }
    let request = request.body(Full::from(body)).unwrap();
    let response = to.send_request(request).await.unwrap();
    let header_value = |headers: &HeaderMap, name: &str| {
        let value = headers.get(name);
        value.map_or_else(String::new, |value| value.to_str().unwrap().to_owned())
    };
    let mut end = response.headers().clone();
    let mut body = response.into_body();
    let mut has_response = false;
    loop {
        let frame = tokio::time::timeout(Duration::from_secs(30), body.frame());
        let Ok(frame) = frame.await else {
            panic!("timed out waiting for {rpc:?}: {request_bytes:?}");
        };
        let Some(frame) = frame else { break };
        match frame.unwrap().into_data() {
            Ok(data) if data.is_empty() => {}
            Ok(data) => {
                has_response = true;
                if rpc == Rpc::Watch {
                    let response = WatchResponse::decode(&data[5..]).unwrap();
                    let message_text = response.cancel_reason;
                    let code = format!("canceled: {}", response.canceled);
                    return Outcome {
                        code,
                        message_text,
                        has_response,
                    };
                }
                if rpc.kind() == "server_stream" {
                    break;
                }
            }
            Err(frame) => {
                if let Ok(trailers) = frame.into_trailers() {
                    end = trailers;
                }
            }
        }
    }
    Outcome {
        code: header_value(&end, "grpc-status"),
        message_text: header_value(&end, "grpc-message"),
        has_response,
    }
}

fn range(key: &'static str, end: &'static str) -> RangeRequest {
    RangeRequest {
        key: key.into(),
        range_end: end.into(),
        ..RangeRequest::default()
    }
}

fn put(key: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: "value".into(),
        ..PutRequest::default()
    }
}

fn delete(key: &'static str, end: &'static str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: key.into(),
        range_end: end.into(),
        ..DeleteRangeRequest::default()
    }
}

fn op(request: Operation) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

fn watch(key: &'static str, end: &'static str) -> WatchRequest {
    let create = WatchCreateRequest {
        key: key.into(),
        range_end: end.into(),
        ..WatchCreateRequest::default()
    };
    WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    }
}

/// Returns all requests for an RPC. `caller` makes new names unique, and `number` does the same for lease IDs.
fn requests(rpc: Rpc, caller: &str, number: i64) -> Vec<Vec<u8>> {
    fn all<M: Message>(messages: impl IntoIterator<Item = M>) -> Vec<Vec<u8>> {
        let messages = messages.into_iter();
        messages.map(|message| message.encode_to_vec()).collect()
    }
    let with = |success: Vec<RequestOp>| TxnRequest {
        success,
        ..TxnRequest::default()
    };
    let ghost = || "ghost".to_owned();
    let leader = || {
        Some(LeaderKey {
            name: "a/vote".into(),
            key: "a/vote/4d".into(),
            rev: 1,
            lease: LEASE,
        })
    };
    match rpc {
        Rpc::Range => all([
            range("a/1", ""),
            range("a", "b"),
            range("a/1", "a/3"),
            range("a", "c"),
            range("a", "\0"),
            range("\0", "\0"),
            range("x", ""),
            range("b", "a"),
            RangeRequest {
                serializable: true,
                ..range("x", "")
            },
        ]),
        Rpc::RangeStream => all([range("a/1", ""), range("a", "b"), range("x", "")]),
        Rpc::Put => all([
            put("a/1"),
            put("x"),
            PutRequest {
                prev_kv: true,
                ..put("a/1")
            },
            PutRequest {
                lease: LEASE,
                ..put("a/leased")
            },
            PutRequest {
                lease: SECRET_LEASE,
                ..put("a/leased")
            },
        ]),
        Rpc::DeleteRange => all([
            delete("a/none", ""),
            delete("a/n", "a/o"),
            // Extends beyond what any user but root can write. The range is empty.
            delete("a/zz", "b/"),
            DeleteRangeRequest {
                prev_kv: true,
                ..delete("a/none", "")
            },
        ]),
        Rpc::Txn => {
            let nested = |request| with(vec![op(Operation::RequestTxn(request))]);
            let compare = |key: &'static str, end: &'static str| TxnRequest {
                compare: vec![Compare {
                    key: key.into(),
                    range_end: end.into(),
                    ..Compare::default()
                }],
                ..TxnRequest::default()
            };
            all([
                TxnRequest::default(),
                compare("a/1", ""),
                compare("a", "b"),
                compare("x", ""),
                with(vec![op(Operation::RequestRange(range("a", "b")))]),
                with(vec![op(Operation::RequestPut(put("a/2")))]),
                with(vec![op(Operation::RequestDeleteRange(delete("x", "")))]),
                TxnRequest {
                    failure: vec![op(Operation::RequestPut(put("x")))],
                    ..TxnRequest::default()
                },
                nested(with(vec![op(Operation::RequestPut(put("a/2")))])),
                nested(nested(with(vec![op(Operation::RequestRange(range(
                    "x", "",
                )))]))),
                nested(compare("x", "")),
            ])
        }
        Rpc::Compact => all([CompactionRequest {
            revision: 1,
            physical: false,
        }]),
        Rpc::Watch => all([
            watch("a/1", ""),
            watch("a", "b"),
            watch("a", "\0"),
            watch("x", ""),
            watch("", "\0"),
        ]),
        Rpc::LeaseGrant => all([LeaseGrantRequest {
            ttl: 600,
            id: 1000 + number,
        }]),
        Rpc::LeaseRevoke => {
            // Later calls need this lease.
            let secret = if caller == "root" {
                99_998
            } else {
                SECRET_LEASE
            };
            all([secret, 100 + number, 99_999].map(|id| LeaseRevokeRequest { id }))
        }
        Rpc::LeaseTimeToLive => {
            let cases = [(LEASE, true), (SECRET_LEASE, true), (SECRET_LEASE, false)];
            all(cases.map(|(id, keys)| LeaseTimeToLiveRequest { id, keys }))
        }
        Rpc::LeaseKeepAlive => {
            all([LEASE, SECRET_LEASE, 99_999].map(|id| LeaseKeepAliveRequest { id }))
        }
        // A learner does not count toward the quorum, so the cluster stays available.
        Rpc::MemberAdd => all([MemberAddRequest {
            peer_urls: vec!["http://127.0.0.1:1".to_owned()],
            is_learner: true,
        }]),
        Rpc::MemberRemove => all([MemberRemoveRequest { id: 7 }]),
        Rpc::MemberUpdate => all([MemberUpdateRequest {
            id: 7,
            peer_urls: vec!["http://127.0.0.1:2".to_owned()],
        }]),
        Rpc::MemberPromote => all([MemberPromoteRequest { id: 7 }]),
        Rpc::Alarm => all(
            [AlarmAction::Get, AlarmAction::Deactivate].map(|action| AlarmRequest {
                action: action as i32,
                ..AlarmRequest::default()
            }),
        ),
        Rpc::MoveLeader => all([MoveLeaderRequest { target_id: 7 }]),
        Rpc::Authenticate => all(["reader", "ghost", ""].map(|name| AuthenticateRequest {
            name: name.to_owned(),
            password: PASSWORD.to_owned(),
        })),
        Rpc::UserAdd => all([AuthUserAddRequest {
            name: format!("new-{caller}"),
            password: PASSWORD.to_owned(),
            ..AuthUserAddRequest::default()
        }]),
        Rpc::UserGet => all([caller, "idle", "ghost"].map(|name| AuthUserGetRequest {
            name: name.to_owned(),
        })),
        Rpc::UserDelete => all([AuthUserDeleteRequest { name: ghost() }]),
        Rpc::UserChangePassword => all([AuthUserChangePasswordRequest {
            name: ghost(),
            password: PASSWORD.to_owned(),
            ..AuthUserChangePasswordRequest::default()
        }]),
        Rpc::UserGrantRole => all([AuthUserGrantRoleRequest {
            user: ghost(),
            role: "reader".to_owned(),
        }]),
        Rpc::UserRevokeRole => all([AuthUserRevokeRoleRequest {
            name: ghost(),
            role: "reader".to_owned(),
        }]),
        Rpc::RoleAdd => all([AuthRoleAddRequest {
            name: format!("new-{caller}"),
        }]),
        Rpc::RoleGet => all([caller, "reader", "ghost"].map(|role| AuthRoleGetRequest {
            role: role.to_owned(),
        })),
        Rpc::RoleDelete => all([AuthRoleDeleteRequest { role: ghost() }]),
        Rpc::RoleGrantPermission => all([AuthRoleGrantPermissionRequest {
            name: ghost(),
            perm: None,
        }]),
        Rpc::RoleRevokePermission => all([AuthRoleRevokePermissionRequest {
            role: ghost(),
            ..AuthRoleRevokePermissionRequest::default()
        }]),
        Rpc::Lock => all(
            [format!("a/lock/{caller}"), "x".to_owned()].map(|name| LockRequest {
                name: name.into(),
                lease: 0,
            }),
        ),
        Rpc::Unlock => all(["a/none", "x"].map(|key| UnlockRequest { key: key.into() })),
        Rpc::Campaign => all([CampaignRequest {
            name: format!("a/campaign/{caller}").into(),
            value: "me".into(),
            lease: 0,
        }]),
        Rpc::Leader | Rpc::Observe => all([LeaderRequest {
            name: "a/vote".into(),
        }]),
        Rpc::Proclaim => all([ProclaimRequest {
            leader: leader(),
            value: "me".into(),
        }]),
        Rpc::Resign => all([ResignRequest { leader: leader() }]),
        // These take an empty request.
        Rpc::MemberList
        | Rpc::LeaseLeases
        | Rpc::Status
        | Rpc::Defragment
        | Rpc::Hash
        | Rpc::HashKV
        | Rpc::Snapshot
        | Rpc::Downgrade
        | Rpc::AuthEnable
        | Rpc::AuthDisable
        | Rpc::AuthStatus
        | Rpc::UserList
        | Rpc::RoleList
        | Rpc::HealthCheck
        | Rpc::HealthWatch => vec![Vec::new()],
    }
}

/// Creates the same users, keys and leases on a server, and returns a token for each caller.
fn prepare(endpoint: &str) -> Vec<String> {
    let put = |key: String, lease: i64| {
        let request = json!({"key": base64(&key), "value": "", "lease": lease.to_string()});
        send_ok(endpoint, "", "kv/put", request);
    };
    let grant = |id: i64| {
        let request = json!({"ID": id.to_string(), "TTL": "600"});
        send_ok(endpoint, "", "lease/grant", request);
    };
    for (id, key) in [(LEASE, "a/vote/4d"), (SECRET_LEASE, "x")] {
        grant(id);
        put(key.to_owned(), id);
    }
    for number in 0..8 {
        grant(100 + number);
        put(format!("a/revoked/{number}"), 100 + number);
    }
    put("a/1".to_owned(), 0);
    for (name, permission) in [
        ("idle", None),
        ("reader", Some(("READ", ["a", "b"]))),
        ("writer", Some(("WRITE", ["a", "b"]))),
        ("owner", Some(("READWRITE", ["a", "b"]))),
        ("part", Some(("READ", ["a", "a/5"]))),
    ] {
        add_user(endpoint, "", name, permission);
    }
    enable_auth(endpoint);
    let tokens = USERS.map(|name| log_in(endpoint, name));
    let invalid_tokens = ["", "guessed"].map(str::to_owned);
    invalid_tokens.into_iter().chain(tokens).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn authorization_of_every_rpc_matches_etcd() {
    upstream_etcd::check_version();
    let dir = tempfile::tempdir().unwrap();
    let peer = "--initial-advertise-peer-urls=http://127.0.0.1:3";
    let node = Node::start_with(&dir.path().join("data"), &[LOW_BCRYPT_COST, peer]);
    let etcd = Etcd::start_with(&[LOW_BCRYPT_COST]);
    let mut servers = Vec::new();
    for endpoint in [&node.endpoint, &etcd.endpoint] {
        servers.push((connect(endpoint).await, prepare(endpoint)));
    }
    let callers = ["nobody", "stranger"].into_iter().chain(USERS);
    let callers: Vec<(usize, &str)> = callers.enumerate().collect();
    // AuthDisable runs last, because no permissions are checked afterwards.
    let (last, others): (Vec<Rpc>, Vec<Rpc>) = Rpc::ALL
        .iter()
        .copied()
        .partition(|rpc| *rpc == Rpc::AuthDisable);
    let mut differences = Vec::new();
    let mut cells = 0;
    for rpc in others.into_iter().chain(last) {
        for &(index, caller) in &callers {
            // Holdfast has no older version to downgrade to.
            if (rpc, caller) == (Rpc::Downgrade, "root") {
                continue;
            }
            let number = i64::try_from(index).unwrap();
            for (request_index, message) in requests(rpc, caller, number).iter().enumerate() {
                let mut outcomes = Vec::new();
                for (connection, tokens) in &mut servers {
                    outcomes.push(call(connection, rpc, &tokens[index], message).await);
                }
                cells += 1;
                if outcomes[0] != outcomes[1] {
                    let [ours, theirs] = [&outcomes[0], &outcomes[1]];
                    differences.push(format!(
                        "{rpc:?} {request_index} by {caller}:\n  Holdfast {ours:?}\n  etcd     {theirs:?}"
                    ));
                }
            }
        }
    }
    assert!(cells > 8 * Rpc::ALL.len());
    assert!(
        differences.is_empty(),
        "{} of {cells} responses differ:\n{}",
        differences.len(),
        differences.join("\n")
    );
}
