//! The `get` verb, and the `resourceVersion` semantics that it shares with `list` and `watch`.

use holdfast_machinery::auth::Attributes;
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use http::StatusCode;

use crate::registry::{Registry, strategy_for};
use crate::request::Request;
use crate::request::negotiation::Representation;
use crate::response::RestResponse;
use crate::storage::Snapshot;
use crate::{error, meta};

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

    /// Fails as for a compacted revision if `revision` is older than the namespace of the request. That history belongs to
    /// an earlier namespace with the same name, so only a permission for all namespaces covers it.
    pub(super) async fn authorize_history(
        &self,
        request: &Request,
        snapshot: &Snapshot,
        revision: i64,
    ) -> Result<(), Status> {
        if revision >= snapshot.revision {
            return Ok(());
        }
        let selector;
        let namespace = if meta::has_group_kind(&request.resource, "", "Namespace") {
            // The Roles in a namespace can grant access to the Namespace itself.
            selector = request.selector()?;
            selector
                .fields
                .requires_exact_match("metadata.name")
                .unwrap_or_default()
        } else {
            &request.target.namespace
        };
        if namespace.is_empty() {
            return Ok(());
        }
        let key = meta::builtin("", "v1", "namespaces").key("", namespace);
        let revisions = self.storage.revisions(snapshot, &key);
        let oldest = revisions.map_or(snapshot.revision, |(created, _)| created);
        if revision >= oldest {
            return Ok(());
        }
        let attrs = Attributes {
            namespace: "",
            ..request.attributes("list")
        };
        let decision = Box::pin(self.authorizer.authorize(&request.auth.user, &attrs)).await;
        match decision.preconditions {
            Some(permission) if permission.holds(&self.storage) => Ok(()),
            _ => Err(error::resource_version_too_old(revision, oldest)),
        }
    }

    /// Waits until the local state is fresh enough for a read.
    pub(crate) async fn catch_up(
        &self,
        resource: &ApiResource,
        freshness: Freshness,
    ) -> Result<(), Status> {
        if self.storage.is_cut_off() {
            return Err(error::cut_off());
        }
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
