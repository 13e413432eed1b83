//! A member that may not take part in its cluster: it leaves its data alone, and tells everybody why.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use holdfast_etcd::grpc::status::NOT_SUPPORTED_FOR_LEARNER;
use holdfast_etcd::grpc::{Status, codec};
use holdfast_net::body::Body;
use holdfast_net::listener;
use holdfast_net::listener::{Listeners, Peer, RequestBody, Serve};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::Full;
use tokio::runtime::Handle;
use tonic::Code;

use super::{bind, certificates, systemd};
use crate::config::Config;
use crate::signals::Signals;

/// How often the reason is logged again.
const REMIND: Duration = Duration::from_secs(60 * 60);

/// How long clients may take to leave at the end.
const PATIENCE: Duration = Duration::from_secs(1);

/// Clients do not repeat these calls, unless a member says that it cannot do what others can: then clients that know
/// other members ask those. If the answer were the reason instead, each write that reaches this member would fail.
const WRITES: [&str; 6] = [
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseRevoke",
];

/// Answers every other request with the reason.
struct Notice {
    refusal: Status,
}

impl Serve for Notice {
    async fn respond(&self, _: &Peer, request: Request<RequestBody>) -> Response<Body> {
        let kind = request.headers().get(CONTENT_TYPE);
        if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
            let is_write = WRITES.contains(&request.uri().path());
            return match is_write {
                true => codec::error_response(&NOT_SUPPORTED_FOR_LEARNER),
                false => codec::error_response(&self.refusal),
            };
        }
        let reason = serde_json::json!({"health": "false", "reason": self.refusal.message()});
        let mut response = Response::new(Body::Other(Box::pin(Full::new(Bytes::from(
            reason.to_string(),
        )))));
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        let json = HeaderValue::from_static("application/json");
        response.headers_mut().insert(CONTENT_TYPE, json);
        response
    }
}

/// Stays up until a signal comes.
pub(super) async fn stay(config: &Config, reason: &str, signals: &mut Signals) -> ExitCode {
    let notice = Arc::new(Notice {
        refusal: Status::new(Code::Unavailable, format!("etcdserver: {reason}")),
    });
    let ports = [
        (&config.listen_client_urls, &config.client_tls),
        (&config.listen_client_http_urls, &config.client_tls),
        (&config.listen_metrics_urls, &config.client_tls),
        (&config.store.listen_peer_urls, &config.store.peer_tls),
    ];
    let mut listeners = Vec::new();
    // If one port is taken, the others still tell the reason.
    for (urls, tls) in ports {
        let here = [Handle::current()];
        let options = listener::Options::default();
        let listening = bind(urls).and_then(|sockets| {
            let tls = certificates::open(tls.clone())?;
            Ok(Listeners::start(
                sockets,
                tls,
                notice.clone(),
                &here,
                options,
            )?)
        });
        match listening {
            Ok(listening) => listeners.push(listening),
            Err(error) => tracing::warn!(
                error = holdfast_store::internal::types::error_chain(&error),
                "cannot listen"
            ),
        }
    }
    systemd::tell("READY=1\nSTATUS=quarantined");
    loop {
        tracing::error!("{reason}");
        tokio::select! {
            name = signals.next() => {
                tracing::info!(signal = name, "received signal; stopped");
                break;
            }
            () = tokio::time::sleep(REMIND) => {}
        }
    }
    for listening in listeners {
        listening.stop(PATIENCE).await;
    }
    ExitCode::SUCCESS
}
