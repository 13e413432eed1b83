//! CertificateSigningRequests. The server records the requester, and each part of the status has one subresource that
//! may write it.

use holdfast_machinery::auth::UserInfo;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;

use crate::meta;
use crate::registry::Registry;
use crate::registry::generic::strategy::Strategy;
use crate::request::Request;
use crate::storage::Txn;

pub(crate) struct CertificateSigningRequestStrategy;

impl Strategy for CertificateSigningRequestStrategy {
    fn begin_create(
        &self,
        _registry: &Registry,
        request: &Request,
        object: &mut Value,
        _txn: &mut Txn,
    ) -> Result<(), Status> {
        set_requester(object, &request.auth.user);
        Ok(())
    }

    fn prepare_for_update(
        &self,
        registry: &Registry,
        old: &Value,
        new: &mut Value,
        subresource: &str,
    ) {
        restrict_update(old, new, subresource, registry.storage.now());
    }
}

/// Overwrites the requester fields in the spec with the authenticated user.
fn set_requester(csr: &mut Value, user: &UserInfo) {
    let (Value::Object(user_info), Some(spec)) =
        (Value::from_serialize(user), csr["spec"].as_object_mut())
    else {
        return;
    };
    spec.retain(|name, _| !["username", "uid", "groups", "extra"].contains(&name.as_str()));
    spec.extend(user_info);
}

/// Restores the spec, the certificate (for an approver) and the details of the approval (for a signer). Validation rejects
/// other changes that a subresource may not make.
fn restrict_update(old: &Value, new: &mut Value, subresource: &str, now: i64) {
    new["spec"] = old["spec"].clone();
    if subresource.is_empty() {
        return;
    }
    let conditions = |object: &Value| {
        object["status"]["conditions"]
            .as_array()
            .cloned()
            .unwrap_or_default()
    };
    let (before, mut after) = (conditions(old), conditions(new));
    let is_decision =
        |condition: &Value| condition["type"] == "Approved" || condition["type"] == "Denied";
    for condition in &mut after {
        let previous = before.iter().find(|item| item["type"] == condition["type"]);
        if let Some(previous) =
            previous.filter(|previous| subresource == "status" && is_decision(previous))
        {
            condition.clone_from(previous);
        }
        for time in ["lastUpdateTime", "lastTransitionTime"] {
            if condition[time].is_null() {
                condition[time] = previous.map_or_else(
                    || meta::timestamp(now).into(),
                    |previous| previous[time].clone(),
                );
            }
        }
    }
    let certificate = &(if subresource == "status" { &*new } else { old })["status"]["certificate"];
    let mut status = json!({});
    if !certificate.is_null() {
        status["certificate"] = certificate.clone();
    }
    if !after.is_empty() {
        status["conditions"] = after.into();
    }
    new["status"] = status;
}
