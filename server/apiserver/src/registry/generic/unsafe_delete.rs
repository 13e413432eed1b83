//! Deletes an object that cannot be decrypted or decoded. Finalizers, admission and the resource's strategy all need the
//! object, so they are skipped.

use holdfast_machinery::apiextensions::without_conversion;
use holdfast_machinery::json::json;
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Status};
use http::StatusCode;

use super::delete::{DeleteOptions, IGNORE_READ_ERRORS, success_status};
use crate::meta;
use crate::registry::Registry;
use crate::request::Request;
use crate::request::recorder::Notes;
use crate::response::RestResponse;
use crate::storage::Txn;

/// The user needs this verb in addition to `delete`.
const VERB: &str = "unsafe-delete-ignore-read-errors";
const AUDIT_ANNOTATION: &str = "apiserver.k8s.io/unsafe-delete-ignore-read-error";

impl Registry {
    pub(super) async fn unsafe_delete(
        &self,
        request: &Request,
        options: &DeleteOptions,
    ) -> Result<RestResponse, Status> {
        let Request {
            auth,
            resource,
            target,
            ..
        } = request;
        request.recorder.record(Notes {
            annotations: vec![(AUDIT_ANNOTATION.to_owned(), String::new())],
            ..Notes::default()
        });
        for (name, is_set) in [
            ("propagationPolicy", options.policy.is_some()),
            ("gracePeriodSeconds", options.grace_period_seconds.is_some()),
            (
                "preconditions",
                options.uid.is_some() || options.resource_version.is_some(),
            ),
        ] {
            if is_set {
                return Err(invalid_option(&format!(
                    "cannot be set together with .{name}"
                )));
            }
        }
        auth.revalidate(&self.storage).await?;
        let attrs = request.attributes(VERB);
        let permission = self
            .authorizer
            .authorize_or_reject(&auth.user, &attrs)
            .await?;
        let key = request.key();
        let stored = self.storage.get(&key)?;
        let stored = stored.ok_or_else(|| Status::not_found(request.object_ref()))?;
        // An object is not corrupt just because its conversion webhook is down.
        let decoded = stored.value(&without_conversion(resource));
        if decoded.is_ok_and(|object| object["metadata"].is_object()) {
            return Err(invalid_option(
                "is exclusively used to delete corrupt object(s), try again by removing this option",
            ));
        }
        if !options.is_dry_run {
            let mut txn = Txn::default();
            txn.compare_mod_revision(&key, stored.revision).delete(&key);
            for preconditions in [&auth.identity, &auth.permission, &permission] {
                preconditions.add_compares(&mut txn);
            }
            let committed = self.storage.commit(txn, &auth.user.name).await?;
            committed.ok_or_else(|| meta::too_many_conflicts(resource, &target.name))?;
            tracing::warn!(key, user = auth.user.name, "deleted an unreadable object");
        }
        let object = json!({ "metadata": { "name": target.name } });
        Ok(RestResponse::value(
            StatusCode::OK,
            &success_status(resource, &object),
        ))
    }
}

pub(super) fn invalid_option(detail: &str) -> Status {
    let object_ref = ObjectRef {
        group: "meta.k8s.io".to_owned(),
        kind: "DeleteOptions".to_owned(),
        name: String::new(),
    };
    let error = FieldError::new(IGNORE_READ_ERRORS, ErrorType::Invalid, detail);
    Status::invalid(object_ref, &[error.with_value(true)])
}
