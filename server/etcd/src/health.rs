//! The standard gRPC health service. It only knows the empty service name, which stands for the whole server.

use std::future::{pending, ready};

use futures_util::{StreamExt as _, stream};
use holdfast_proto::health::health_check_response::ServingStatus;
use holdfast_proto::health::{HealthCheckRequest, HealthCheckResponse};

use crate::grpc::{Rpc, Status, codec, status};
use crate::service::{Context, Reply, Service};

/// Handles `Check`.
pub(crate) async fn check(
    service: &Service,
    _context: &Context,
    request: HealthCheckRequest,
) -> Result<Reply, Status> {
    if !request.service.is_empty() {
        return Err(status::UNKNOWN_SERVICE);
    }
    let is_stopping = *service.stopping.borrow();
    Ok(Reply::unary(&message(if is_stopping {
        ServingStatus::NotServing
    } else {
        ServingStatus::Serving
    })))
}

/// Handles `Watch`. Sends the status immediately, and again when shutdown begins.
pub(crate) async fn watch(
    service: &Service,
    _context: &Context,
    request: HealthCheckRequest,
) -> Result<Reply, Status> {
    let is_known = request.service.is_empty();
    let first = if is_known {
        ServingStatus::Serving
    } else {
        ServingStatus::ServiceUnknown
    };
    let mut stopping = service.stopping.clone();
    let last = async move {
        if !is_known {
            // The protocol requires the stream to stay open in case the service is registered later. It never is.
            pending::<()>().await;
        }
        // A dropped sender also means shutdown.
        let _ = stopping.wait_for(|is_stopping| *is_stopping).await;
        ServingStatus::NotServing
    };
    let statuses = stream::once(ready(first)).chain(stream::once(last));
    let messages = statuses.map(|status| Ok(codec::frame(&message(status))));
    let end = stream::once(ready(Err(status::STOPPED)));
    let method = service.method_metrics(Rpc::HealthWatch);
    Ok(Reply::streaming(method, messages.chain(end)))
}

fn message(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status.into(),
    }
}
