//! Runs a member that must not participate in its cluster. It leaves its data untouched, and reports the reason.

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

/// How often the reason is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// How long connections may take to drain at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// Clients do not retry these RPCs, except on the error that a learner returns: then they try another endpoint. If the
/// reason were returned instead, every write that reaches this member would fail.
const WRITE_METHODS: [&str; 6] = [
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseRevoke",
];

/// Rejects all requests. Except for writes, the response carries the reason for the quarantine.
struct QuarantineHandler {
    status: Status,
}

impl Serve for QuarantineHandler {
    async fn respond(&self, _: &Peer, request: Request<RequestBody>) -> Response<Body> {
        let content_type = request.headers().get(CONTENT_TYPE);
        if content_type
            .is_some_and(|content_type| content_type.as_bytes().starts_with(b"application/grpc"))
        {
            let is_write = WRITE_METHODS.contains(&request.uri().path());
            return match is_write {
                true => codec::error_response(&NOT_SUPPORTED_FOR_LEARNER),
                false => codec::error_response(&self.status),
            };
        }
        let reason = serde_json::json!({"health": "false", "reason": self.status.message()});
        let mut response = Response::new(Body::Other(Box::pin(Full::new(Bytes::from(
            reason.to_string(),
        )))));
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        let json = HeaderValue::from_static("application/json");
        response.headers_mut().insert(CONTENT_TYPE, json);
        response
    }
}

/// Serves the reason for the quarantine until a signal arrives.
pub(super) async fn serve(config: &Config, reason: &str, signals: &mut Signals) -> ExitCode {
    let handler = Arc::new(QuarantineHandler {
        status: Status::new(Code::Unavailable, format!("etcdserver: {reason}")),
    });
    let ports = [
        (&config.listen_client_urls, &config.client_tls),
        (&config.listen_client_http_urls, &config.client_tls),
        (&config.listen_metrics_urls, &config.client_tls),
        (&config.store.listen_peer_urls, &config.store.peer_tls),
    ];
    let mut listeners = Vec::new();
    // If one port is in use, the others still report the reason.
    for (urls, tls) in ports {
        let runtimes = [Handle::current()];
        let options = listener::Options::default();
        let listening = bind(urls).and_then(|sockets| {
            let tls = certificates::open(tls.clone())?;
            Ok(Listeners::start(
                sockets,
                tls,
                handler.clone(),
                &runtimes,
                options,
            )?)
        });
        match listening {
            Ok(listening) => listeners.push(listening),
            Err(error) => {
                tracing::warn!(error = holdfast_api::error_chain(&error), "cannot listen")
            }
        }
    }
    systemd::notify("READY=1\nSTATUS=quarantined");
    loop {
        tracing::error!("{reason}");
        tokio::select! {
            name = signals.next() => {
                tracing::info!(signal = name, "received signal; stopped");
                break;
            }
            () = tokio::time::sleep(LOG_INTERVAL) => {}
        }
    }
    for listening in listeners {
        listening.stop(DRAIN_TIMEOUT).await;
    }
    ExitCode::SUCCESS
}
