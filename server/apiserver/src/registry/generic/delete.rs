//! The `delete` and `deletecollection` verbs, with graceful deletion and finalizers.

use holdfast_machinery::admission::Operation;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::decode;
use http::StatusCode;

use super::Outcome;
use super::mutation::Mutation;
use super::unsafe_delete::invalid_option;
use crate::admission::Chain;
use crate::meta;
use crate::registry::core::pod::eviction::charge_disruption_budget;
use crate::registry::{Registry, strategy_for};
use crate::request::path::Query;
use crate::request::{Request, negotiation, options, type_mismatch};
use crate::response::{List, RestResponse};
use crate::storage::Txn;
use crate::storage::codec::Object;
use crate::storage::list::{ListQuery, TimeSlice};

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

/// The option that deletes an object that cannot be read.
pub(crate) const IGNORE_READ_ERRORS: &str = "ignoreStoreReadErrorWithClusterBreakingPotential";

/// The options of a delete.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeleteOptions {
    pub(crate) is_dry_run: bool,
    pub(crate) grace_period_seconds: Option<i64>,
    pub(crate) policy: Option<String>,
    pub(crate) uid: Option<String>,
    pub(crate) resource_version: Option<String>,
    pub(crate) ignores_read_errors: bool,
    /// Whether this is an eviction, which a PodDisruptionBudget must allow and is charged for.
    pub(crate) is_eviction: bool,
    /// Whether the delete is a consequence of another request, which policies and webhooks have already admitted.
    pub(crate) skips_admission: bool,
}

impl DeleteOptions {
    /// Parses the options from the body, if there is one, and from the query.
    pub(crate) fn from_request(request: &Request) -> Result<Self, Status> {
        let mut options = json!({});
        if !request.body.is_empty() {
            let models = Models::builtin();
            let model = models.by_gvk("", "v1", "DeleteOptions");
            options = decode(
                negotiation::media_type(&request.headers)?,
                &request.body,
                models,
                model,
            )?
            .value;
            // Clients send the options with the `apiVersion` of the object, or with any other.
            let field = |name: &str| options[name].as_str().unwrap_or_default();
            if !["", "DeleteOptions"].contains(&field("kind")) {
                let expected = ("meta.k8s.io", "v1", "DeleteOptions");
                let message = type_mismatch(field("apiVersion"), field("kind"), expected);
                return Err(Status::bad_request(message.unwrap_or_default()));
            }
        }
        Self::parse(&options, &request.query)
    }

    pub(crate) fn parse(sent: &Value, query: &Query) -> Result<Self, Status> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let parameter = |name: &str| Some(query.get(name)).filter(|text| !text.is_empty());
        let in_body = sent["dryRun"].as_array().into_iter().flatten();
        let stages: Vec<&str> = in_body
            .filter_map(Value::as_str)
            .chain(query.get_all("dryRun"))
            .collect();
        let policy = text(&sent["propagationPolicy"])
            .or_else(|| parameter("propagationPolicy").map(str::to_owned));
        let orphans = sent["orphanDependents"].as_bool().or_else(|| {
            let is_present = query.contains("orphanDependents");
            is_present.then(|| query.is_true("orphanDependents"))
        });
        let mut errors = Vec::new();
        if let (Some(policy), Some(_)) = (&policy, orphans) {
            let detail = "orphanDependents and deletionPropagation cannot be both set";
            let error = FieldError::new("propagationPolicy", ErrorType::Invalid, detail);
            errors.push(error.with_value(policy.as_str()));
        }
        if let Some(other) = &policy
            && !["Background", "Foreground", "Orphan"].contains(&other.as_str())
        {
            let detail = "supported values: \"Foreground\", \"Background\", \"Orphan\", \"nil\"";
            let error = FieldError::new("propagationPolicy", ErrorType::NotSupported, detail);
            errors.push(error.with_value(other.as_str()));
        }
        errors.extend(options::check_dry_run(stages.iter().copied()));
        options::into_result("DeleteOptions", &errors)?;
        let orphaning = |orphans| if orphans { "Orphan" } else { "Background" };
        Ok(Self {
            is_dry_run: stages.contains(&"All"),
            grace_period_seconds: sent["gracePeriodSeconds"]
                .as_i64()
                .or_else(|| query.get_int("gracePeriodSeconds")),
            policy: policy.or_else(|| orphans.map(|orphans| orphaning(orphans).to_owned())),
            uid: text(&sent["preconditions"]["uid"]),
            resource_version: text(&sent["preconditions"]["resourceVersion"]),
            ignores_read_errors: sent[IGNORE_READ_ERRORS]
                .as_bool()
                .unwrap_or_else(|| query.is_true(IGNORE_READ_ERRORS)),
            is_eviction: false,
            skips_admission: false,
        })
    }

    /// Returns the options as policies and webhooks see them.
    pub(crate) fn to_value(&self) -> Value {
        fn present<const COUNT: usize>(fields: [(&str, Value); COUNT]) -> Value {
            fields
                .into_iter()
                .filter(|(_, value)| !value.is_null())
                .collect()
        }
        let preconditions = (self.uid.is_some() || self.resource_version.is_some()).then(|| {
            present([
                ("uid", json!(self.uid)),
                ("resourceVersion", json!(self.resource_version)),
            ])
        });
        present([
            ("gracePeriodSeconds", json!(self.grace_period_seconds)),
            ("preconditions", preconditions.into()),
            ("propagationPolicy", json!(self.policy)),
        ])
    }

    fn warning(&self, resource: &ApiResource) -> Option<String> {
        let warning = strategy_for(resource).default_propagation_warning();
        warning.filter(|_| self.policy.is_none()).map(str::to_owned)
    }
}

impl Registry {
    /// Handles a delete.
    pub(crate) async fn delete(
        &self,
        request: &Request,
        delete_options: &DeleteOptions,
    ) -> Result<RestResponse, Status> {
        if delete_options.ignores_read_errors {
            return Box::pin(self.unsafe_delete(request, delete_options)).await;
        }
        let resource = &request.resource;
        let deleted = self
            .write(request, Mutation::Delete(delete_options))
            .await?;
        let mut response = if deleted.outcome != Outcome::Deleted || resource.returns_deleted {
            deleted.response(request)?
        } else {
            RestResponse::value(
                StatusCode::OK,
                &success_status(resource, &deleted.object.value),
            )
        };
        response.warnings.extend(delete_options.warning(resource));
        Ok(response)
    }

    /// Handles a deletecollection, which deletes every object that the same list would return.
    pub(crate) async fn delete_collection(
        &self,
        request: &Request,
        delete_options: &DeleteOptions,
    ) -> Result<RestResponse, Status> {
        if delete_options.ignores_read_errors {
            return Err(invalid_option(
                "is not allowed with DELETECOLLECTION, try again after removing the option",
            ));
        }
        let resource = &request.resource;
        let predicate = request.predicate()?;
        request.auth.revalidate(&self.storage).await?;
        let snapshot = self.storage.snapshot();
        let prefix = resource.key(&request.target.namespace, "");
        let query = ListQuery {
            resource,
            namespace: &request.target.namespace,
            predicate: &predicate,
            from: &prefix,
            revision: snapshot.revision,
            limit: 0,
        };
        let listed = self.storage.list(&snapshot, &query).await?;
        drop(snapshot);
        let (mut single, mut cursor, mut slice) =
            (request.clone(), listed.clone(), TimeSlice::start());
        while let Some(record) = cursor.next().await? {
            // A dry run never waits.
            slice.yield_if_used().await;
            single.target.name = String::from_utf8_lossy(&record.key[prefix.len()..]).into_owned();
            match self.write(&single, Mutation::Delete(delete_options)).await {
                Ok(_) => {}
                // Another client has deleted it.
                Err(error) if error.reason == Reason::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let list = List {
            resource,
            revision: query.revision,
            token: None,
            remaining: None,
        };
        // As in kube-apiserver, the response has the objects as they were listed.
        let mut response = list.response(listed, &request.output).await?;
        response.warnings.extend(delete_options.warning(resource));
        Ok(response)
    }

    /// Checks a delete. Returns the object marked as terminating, or `None` if it can be removed immediately.
    pub(super) async fn plan_delete(
        &self,
        request: &Request,
        chain: &mut Chain<'_>,
        old: &Object,
        delete_options: &DeleteOptions,
        txn: &mut Txn,
    ) -> Result<Option<Object>, Status> {
        self.admission
            .authorize_write(request, Some(&old.value), None, txn)
            .await?;
        check_preconditions(&request.resource, &old.value, delete_options)?;
        strategy_for(&request.resource).validate_delete(self, &request.resource, &old.value)?;
        if delete_options.is_eviction {
            Box::pin(charge_disruption_budget(self, &old.value, txn)).await?;
        } else {
            let (attrs, mut none) = (
                chain.attributes(Operation::Delete, Some(old)),
                Object::default(),
            );
            chain.admit(&attrs, &mut none).await?;
            chain.validate(&attrs, &none).await?;
        }
        let marked =
            mark_for_deletion(&request.resource, &old.value, delete_options, request.now());
        Ok(marked.map(|value| Object {
            value,
            managed_fields: old.managed_fields.clone(),
        }))
    }
}

fn check_preconditions(
    resource: &ApiResource,
    object: &Value,
    delete_options: &DeleteOptions,
) -> Result<(), Status> {
    let preconditions = [
        (
            "UID",
            &delete_options.uid,
            "uid",
            "deleted and then recreated",
        ),
        (
            "ResourceVersion",
            &delete_options.resource_version,
            "resourceVersion",
            "modified",
        ),
    ];
    for (label, expected, name, cause) in preconditions {
        let found = meta::field(object, name);
        if let Some(expected) = expected
            && expected != found
        {
            // In this error, upstream uses the kind in place of the resource.
            let object_ref = ObjectRef {
                kind: resource.kind.clone(),
                ..meta::object_ref(resource, meta::field(object, "name"))
            };
            let message = format!(
                "the {label} in the precondition ({expected}) does not match the {label} in record ({found}). The object \
                 might have been {cause}"
            );
            return Err(Status::conflict(object_ref, &message));
        }
    }
    Ok(())
}

/// Returns the object with its deletion timestamp and finalizers, or `None` if it can be removed immediately.
fn mark_for_deletion(
    resource: &ApiResource,
    object: &Value,
    delete_options: &DeleteOptions,
    now: i64,
) -> Option<Value> {
    let strategy = strategy_for(resource);
    let mut new = object.clone();
    let mut finalizers: Vec<String> = meta::finalizers(object)
        .into_iter()
        .map(str::to_owned)
        .collect();
    let has_gc_finalizer = finalizers
        .iter()
        .any(|item| item == ORPHAN || item == FOREGROUND);
    let default_policy = (!has_gc_finalizer && strategy.orphans_by_default()).then_some("Orphan");
    let policy = delete_options.policy.as_deref().or(default_policy);
    if policy.is_some() {
        finalizers.retain(|item| item != ORPHAN && item != FOREGROUND);
    }
    match policy {
        Some("Orphan") => finalizers.push(ORPHAN.to_owned()),
        Some("Foreground") => finalizers.push(FOREGROUND.to_owned()),
        _ => {}
    }
    if let Some(finalizer) = strategy.deletion_finalizer()
        && !meta::is_terminating(object)
        && !finalizers.iter().any(|item| item == finalizer)
    {
        finalizers.push(finalizer.to_owned());
    }
    let metadata = meta::metadata_mut(&mut new);
    if finalizers.is_empty() {
        metadata.remove("finalizers");
    } else {
        metadata.insert("finalizers", json!(finalizers));
    }
    let grace_period_seconds = grace_period(resource, object, delete_options.grace_period_seconds);
    if grace_period_seconds == 0 && !is_deletion_pending(resource, &new) {
        return None;
    }
    let was_marked = meta::is_terminating(object);
    let metadata = meta::metadata_mut(&mut new);
    let remaining = metadata
        .get("deletionGracePeriodSeconds")
        .and_then(Value::as_i64);
    if !was_marked || remaining.is_some_and(|remaining| grace_period_seconds < remaining) {
        metadata.insert(
            "deletionTimestamp",
            meta::timestamp(now.saturating_add(grace_period_seconds)).into(),
        );
        metadata.insert("deletionGracePeriodSeconds", json!(grace_period_seconds));
        if resource.counts_generations
            && !was_marked
            && let Some(generation) = metadata.get("generation").and_then(Value::as_i64)
        {
            metadata.insert("generation", json!(generation + 1));
        }
    }
    strategy.mark_terminating(&mut new);
    if delete_options.is_eviction {
        let condition = json!({
            "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
            "message": "Eviction API: evicting",
        });
        meta::set_condition(&mut new, condition, now);
    }
    Some(new)
}

/// Returns the `Status` for a delete that has removed the object.
pub(super) fn success_status(resource: &ApiResource, object: &Value) -> Value {
    let mut details = json!({
        "name": meta::field(object, "name"),
        "kind": resource.plural,
        "uid": meta::field(object, "uid"),
    });
    if !resource.group.is_empty() {
        details["group"] = json!(resource.group);
    }
    json!({
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": details,
    })
}

/// Returns the grace period of a deletion, in seconds.
fn grace_period(resource: &ApiResource, object: &Value, requested: Option<i64>) -> i64 {
    if !resource.graceful {
        return 0;
    }
    let is_finished = matches!(
        object["status"]["phase"].as_str(),
        Some("Succeeded" | "Failed")
    );
    let is_scheduled = object["spec"]["nodeName"]
        .as_str()
        .is_some_and(|node| !node.is_empty());
    if !is_scheduled || is_finished {
        return 0;
    }
    let spec_seconds = object["spec"]["terminationGracePeriodSeconds"]
        .as_i64()
        .unwrap_or(30);
    match requested.unwrap_or(spec_seconds) {
        seconds if seconds < 0 => 1,
        seconds => seconds,
    }
}

/// Returns whether anything must still happen before an object can be removed.
pub(crate) fn is_deletion_pending(resource: &ApiResource, object: &Value) -> bool {
    strategy_for(resource).delays_deletion(object) || !meta::finalizers(object).is_empty()
}
