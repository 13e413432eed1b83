//! Requests for certificates: each holds who really asked, and each part of its status has one way to be written.

use holdfast_machinery::auth::User;
use holdfast_machinery::json::{Value, json};

use crate::resource::meta;

/// Writes who asks, in place of what the client has said.
pub(super) fn creating(request: &mut Value, user: &User) {
    let (Value::Object(known), Some(spec)) = (Value::of(user), request["spec"].as_object_mut())
    else {
        return;
    };
    spec.retain(|name, _| !["username", "uid", "groups", "extra"].contains(&name.as_str()));
    spec.extend(known);
}

/// Restores what a write may not change: the spec always; the certificate for an approver; the approval for a signer.
pub(super) fn merging(old: &Value, new: &mut Value, subresource: &str, now: i64) {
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
    let is_verdict =
        |condition: &Value| condition["type"] == "Approved" || condition["type"] == "Denied";
    let is_decided = before.iter().any(is_verdict);
    // A verdict is final, and only an approver gives it.
    if subresource == "status" || is_decided {
        after.retain(|condition| !is_verdict(condition));
        after.splice(
            ..0,
            before
                .iter()
                .filter(|condition| is_verdict(condition))
                .cloned(),
        );
    }
    for condition in &mut after {
        let earlier = before.iter().find(|one| one["type"] == condition["type"]);
        for time in ["lastUpdateTime", "lastTransitionTime"] {
            if condition[time].is_null() {
                condition[time] = earlier.map_or_else(
                    || meta::timestamp(now).into(),
                    |earlier| earlier[time].clone(),
                );
            }
        }
    }
    let issued = &old["status"]["certificate"];
    let certificate = if subresource == "status" && issued.is_null() {
        &new["status"]["certificate"]
    } else {
        issued
    };
    let mut status = json!({});
    if !certificate.is_null() {
        status["certificate"] = certificate.clone();
    }
    if !after.is_empty() {
        status["conditions"] = after.into();
    }
    new["status"] = status;
}
