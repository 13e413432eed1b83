//! The `get` verb, and the `resourceVersion` semantics that it shares with `list` and `watch`.

use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use http::StatusCode;

use crate::registry::{Registry, strategy_for};
use crate::request::Request;
use crate::request::negotiation::Representation;
use crate::response::RestResponse;

impl Registry {
    /// Handles a get.
    pub(crate) async fn get(&self, request: &Request) -> Result<RestResponse, Status> {
        self.catch_up(&request.resource, freshness(request)?)
            .await?;
        let found = self
            .storage
            .get_converted(&request.resource, &request.key())
            .await?;
        let found = found.ok_or_else(|| Status::not_found(request.object_ref()))?;
        if request.output.representation == Representation::Object {
            let mut json = Vec::new();
            found.write_json(&request.resource, &mut json)?;
            return Ok(RestResponse::json(StatusCode::OK, json));
        }
        let object = found.value(&request.resource)?;
        Ok(RestResponse::object(
            StatusCode::OK,
            &request.resource,
            &object,
            &request.output,
        ))
    }

    /// Waits until the local state is fresh enough for a read.
    pub(crate) async fn catch_up(
        &self,
        resource: &ApiResource,
        freshness: Freshness,
    ) -> Result<(), Status> {
        if freshness == Freshness::MostRecent || strategy_for(resource).requires_consistent_read() {
            self.storage.read_barrier().await?;
        }
        match freshness {
            Freshness::NotOlderThan(revision) => self.storage.wait_for_revision(revision).await,
            Freshness::MostRecent | Freshness::Any => Ok(()),
        }
    }
}

/// The freshness that the `resourceVersion` parameter requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    MostRecent,
    Any,
    NotOlderThan(i64),
}

pub(super) fn freshness(request: &Request) -> Result<Freshness, Status> {
    match request.query.get("resourceVersion") {
        "" => Ok(Freshness::MostRecent),
        "0" => Ok(Freshness::Any),
        text => parse_resource_version(text).map(Freshness::NotOlderThan),
    }
}

/// Parses a resourceVersion.
pub(crate) fn parse_resource_version(text: &str) -> Result<i64, Status> {
    text.parse()
        .ok()
        .filter(|revision| *revision >= 0)
        .ok_or_else(|| {
            // Go parses it as unsigned, but no revision ever needs the extra bit.
            let message = match text.bytes().all(|byte| byte.is_ascii_digit()) {
                true if !text.is_empty() => "value out of range",
                _ => "invalid syntax",
            };
            let error = FieldError::new(
                "resourceVersion",
                ErrorType::Invalid,
                format!("strconv.ParseUint: parsing {text:?}: {message}"),
            )
            .with_value(text);
            invalid_list_options(&[error])
        })
}

/// Returns the error for invalid `ListOptions`.
pub(crate) fn invalid_list_options(errors: &[FieldError]) -> Status {
    let object_ref = ObjectRef {
        group: "meta.k8s.io".to_owned(),
        kind: "ListOptions".to_owned(),
        name: String::new(),
    };
    Status::invalid(object_ref, errors)
}
