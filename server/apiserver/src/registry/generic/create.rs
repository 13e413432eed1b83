//! The `create` verb.

use std::sync::Arc;

use holdfast_machinery::admission::Operation;
use holdfast_machinery::admission::podsecurity::forbid_privileged;
use holdfast_machinery::apiextensions::{validate_cel_rules, without_conversion};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::scheme::defaulting;
use holdfast_machinery::validation;

use super::update::check_name;
use super::{Outcome, WritePlan};
use crate::admission::Chain;
use crate::meta;
use crate::registry::{Registry, strategy_for};
use crate::request::Request;
use crate::storage::Txn;
use crate::storage::codec::Object;

/// Upstream does not limit the names of some kinds, such as Events. Every member keeps all keys in memory.
const MAX_NAME_BYTES: usize = 1024;

impl Registry {
    /// Plans the creation of an object that already has its defaults and `managedFields`. Unless `is_caught_up`, only
    /// the transaction checks whether the name is free.
    pub(super) async fn plan_create(
        &self,
        request: &Request,
        chain: &mut Chain<'_>,
        mut new: Object,
        mut warnings: Vec<String>,
        is_caught_up: bool,
    ) -> Result<WritePlan, Status> {
        let (resource, namespace) = (&request.resource, &request.target.namespace);
        let (attrs, mut txn) = (chain.attributes(Operation::Create, None), Txn::default());
        chain.admit(&attrs, &mut new).await?;
        let object = &mut new.value;
        // A webhook may have changed these.
        ensure_namespace(resource, namespace, object)?;
        if !request.target.name.is_empty() {
            check_name(request, object)?;
        }
        self.admission
            .authorize_write(request, None, Some(object), &mut txn)
            .await?;
        let base = meta::field(object, "generateName");
        let is_generated = meta::field(object, "name").is_empty() && !base.is_empty();
        if is_generated {
            let is_taken =
                |name: &str| self.storage.stored_size(&resource.key(namespace, name)) > 0;
            object["metadata"]["name"] = chain.generate_name(base, is_taken).into();
        }
        let strategy = strategy_for(resource);
        if meta::field(object, "name").is_empty()
            && let Some(name) = strategy.default_name()
        {
            object["metadata"]["name"] = name.into();
        }
        set_system_fields(resource, object, chain.uid(), request.now());
        // Some defaults derive from the name or the UID.
        if strategy.defaults_depend_on_metadata() {
            meta::set_defaults(resource, object)?;
        }
        let name = meta::field(object, "name").to_owned();
        let key = resource.key(namespace, &name);
        // These steps read the objects that the new one depends on. The transaction checks that they are unchanged.
        strategy.begin_create(self, request, object, &mut txn)?;
        defaulting::prepare_for_create(resource, object);
        strategy.prepare_for_create(self, request, object, &mut txn)?;
        let mut errors = holdfast_machinery::strategy::validate_create(resource, object);
        if let Some(crd) = &resource.custom {
            validate_cel_rules(crd, object, None, &mut errors);
        }
        if !self.auth_options.allow_privileged {
            errors.extend(forbid_privileged(resource, object));
        }
        if errors.is_empty() && name.len() > MAX_NAME_BYTES {
            errors.push(FieldError::new(
                "metadata.name",
                ErrorType::TooLong,
                format!("may not be more than {MAX_NAME_BYTES} bytes"),
            ));
        }
        if !errors.is_empty() {
            return Err(meta::invalid(resource, &name, &errors));
        }
        warnings.extend(validation::warnings::warnings(resource, object, None));
        chain.validate(&attrs, &new).await?;
        chain.charge_quota(&attrs, &new.value)?;
        if is_caught_up && !is_generated {
            self.check_name_free(resource, &key, &name)?;
        }
        Ok(WritePlan {
            key,
            current: None,
            object: new,
            outcome: Outcome::Created,
            txn,
            warnings,
        })
    }

    /// Fails if an object with this name exists.
    fn check_name_free(
        &self,
        resource: &Arc<ApiResource>,
        key: &str,
        name: &str,
    ) -> Result<(), Status> {
        let Some(existing) = self.storage.get(key)? else {
            return Ok(());
        };
        let mut error = Status::already_exists(meta::object_ref(resource, name));
        if meta::is_terminating(&existing.value(&without_conversion(resource))?) {
            error.message.insert_str(0, "object is being deleted: ");
        }
        Err(error)
    }
}

/// Checks that the namespace of the object matches that of the request, and sets it.
pub(crate) fn ensure_namespace(
    resource: &ApiResource,
    namespace: &str,
    object: &mut Value,
) -> Result<(), Status> {
    let sent = meta::field(object, "namespace").to_owned();
    if !resource.namespaced {
        meta::metadata_mut(object).remove("namespace");
        return Ok(());
    }
    if namespace.is_empty() {
        return Err(Status::bad_request(
            "an empty namespace may not be set during creation",
        ));
    }
    if !sent.is_empty() && sent != namespace {
        return Err(Status::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    meta::metadata_mut(object).insert("namespace", namespace.into());
    Ok(())
}

/// Removes the metadata fields that only the server may set.
pub(crate) fn wipe_system_fields(object: &mut Value) {
    let metadata = meta::metadata_mut(object);
    for name in [
        "selfLink",
        "uid",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ] {
        metadata.remove(name);
    }
}

/// Sets the UID, the creation timestamp and the generation.
fn set_system_fields(resource: &ApiResource, object: &mut Value, uid: &str, now: i64) {
    wipe_system_fields(object);
    let metadata = meta::metadata_mut(object);
    metadata.insert("uid", uid.into());
    metadata.insert("creationTimestamp", meta::timestamp(now).into());
    if resource.counts_generations {
        metadata.insert("generation", json!(1));
    }
}
