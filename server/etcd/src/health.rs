//! The standard gRPC health service. It only knows the empty service name, which stands for the whole server.

use std::future::ready;

use futures_util::{StreamExt as _, stream};
use holdfast_proto::health::health_check_response::ServingStatus;
use holdfast_proto::health::{HealthCheckRequest, HealthCheckResponse};
use holdfast_store::request::Readiness;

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
    Ok(Reply::unary(&message(serving_status(
        *service.store.readiness().borrow(),
    ))))
}

fn serving_status(readiness: Readiness) -> ServingStatus {
    match readiness {
        Readiness::Ready => ServingStatus::Serving,
        Readiness::Starting | Readiness::Stopping => ServingStatus::NotServing,
    }
}

/// Handles `Watch`. Sends the status immediately, and again when it changes.
pub(crate) async fn watch(
    service: &Service,
    _context: &Context,
    request: HealthCheckRequest,
) -> Result<Reply, Status> {
    let is_known = request.service.is_empty();
    let mut readiness = service.store.readiness();
    readiness.mark_changed();
    let changes = stream::unfold(Some(readiness), async |readiness| {
        let mut readiness = readiness?;
        readiness.changed().await.ok()?;
        let current = *readiness.borrow_and_update();
        Some((
            serving_status(current),
            Some(readiness).filter(|_| current != Readiness::Stopping),
        ))
    });
    let statuses = match is_known {
        true => changes.boxed(),
        // The protocol requires the stream to stay open in case the service is registered later. It never is.
        false => stream::once(ready(ServingStatus::ServiceUnknown))
            .chain(stream::pending())
            .boxed(),
    };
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
