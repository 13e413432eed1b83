//! Create: a new object, with what the server adds to it.

use std::sync::Arc;

use holdfast_machinery::apiextensions::{follow_rules, in_place};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::validation;

use super::{Outcome, Plan};
use crate::resource::objects::Change;
use crate::resource::objects::stored::{self, Object};
use crate::resource::request::Request;
use crate::resource::{Api, meta, strategy};

impl Api {
    /// Plans to create an object that has its defaults and owners. Unless `is_certain`, only the transaction finds out
    /// whether the name is free.
    pub(super) fn plan_create(
        &self,
        request: &Request,
        mut new: Object,
        mut change: Change,
        mut warnings: Vec<String>,
        is_certain: bool,
    ) -> Result<Plan, Status> {
        let (kind, object) = (&request.kind, &mut new.value);
        let base = meta::text(object, "generateName");
        let is_generated = meta::text(object, "name").is_empty() && !base.is_empty();
        if is_generated {
            object["metadata"]["name"] = meta::generate_name(base).into();
        }
        if kind.kind == "LimitRange"
            && kind.custom.is_none()
            && meta::text(object, "name").is_empty()
        {
            object["metadata"]["name"] = uuid::Uuid::new_v4().to_string().into();
        }
        prepare(kind, object, request.wish.now);
        // Some defaults come from the name or the uid.
        if matches!(&*kind.kind, "Namespace" | "Job") {
            stored::complete(kind, object)?;
        }
        let name = meta::text(object, "name").to_owned();
        let key = kind.key(&request.target.namespace, &name);
        // What the object depends on is read here. The transaction checks that it is still the same.
        strategy::creating(self, request, object, &mut change)?;
        let mut errors = validation::created(kind, object);
        if let Some(known) = &kind.custom {
            follow_rules(known, object, None, &mut errors);
        }
        if !errors.is_empty() {
            return Err(meta::invalid(kind, &name, &errors));
        }
        strategy::charging(self, kind, object, &mut change)?;
        if is_certain && !is_generated {
            self.check_free(kind, &key, &name)?;
        }
        warnings.extend(validation::warnings::warnings(kind, object, None));
        Ok(Plan {
            key,
            current: None,
            object: new,
            outcome: Outcome::Created,
            change,
            warnings,
        })
    }

    /// Checks that no object has this name.
    fn check_free(&self, kind: &Arc<Kind>, key: &str, name: &str) -> Result<(), Status> {
        let Some(held) = self.registry.look(key)? else {
            return Ok(());
        };
        let mut taken = Status::already_exists(meta::about(kind, name));
        if meta::is_being_deleted(&held.value(&in_place(kind))?) {
            taken.message.insert_str(0, "object is being deleted: ");
        }
        Err(taken)
    }
}

/// Checks that the object is in the namespace of the path.
pub(super) fn check_place(kind: &Kind, namespace: &str, object: &mut Value) -> Result<(), Status> {
    let said = meta::text(object, "namespace").to_owned();
    if !kind.namespaced {
        meta::of(object).remove("namespace");
        return Ok(());
    }
    if namespace.is_empty() {
        return Err(Status::bad_request(
            "an empty namespace may not be set during creation",
        ));
    }
    if !said.is_empty() && said != namespace {
        return Err(Status::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    meta::of(object).insert("namespace", namespace.into());
    Ok(())
}

/// Removes the metadata of a new object that only the server may write.
pub(super) fn wipe(object: &mut Value) {
    let metadata = meta::of(object);
    for name in [
        "selfLink",
        "uid",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "generation",
    ] {
        metadata.remove(name);
    }
}

/// Writes that metadata.
fn prepare(kind: &Kind, object: &mut Value, now: i64) {
    wipe(object);
    let metadata = meta::of(object);
    metadata.insert("uid", uuid::Uuid::new_v4().to_string().into());
    metadata.insert("creationTimestamp", meta::timestamp(now).into());
    if kind.counts_generations {
        metadata.insert("generation", json!(1));
    }
}
