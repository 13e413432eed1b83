//! The verbs that all resources share. Every write goes through one loop, like upstream's `GuaranteedUpdate`: read the
//! object, plan the write, and commit the plan if nothing that it was derived from has changed.
//!
//! `mutation` builds the new object, with `patch` and `scale`. `create`, `update` and `delete` complete and validate
//! it, and call the resource's [`Strategy`](strategy::Strategy).

pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod get;
pub(crate) mod list;
pub(crate) mod mutation;
pub(crate) mod patch;
pub(crate) mod scale;
pub(crate) mod strategy;
mod unsafe_delete;
pub(crate) mod update;
pub(crate) mod watch;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use holdfast_machinery::admission::Operation;
use holdfast_machinery::budget::Budget;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::{apiextensions, fieldmanager};
use http::StatusCode;
use tokio::sync::OwnedSemaphorePermit;

use self::delete::{DeleteOptions, is_deletion_pending};
use self::mutation::{DecodedBody, Mutation};
use self::patch::Patch;
use super::apiextensions::customresource::{check_crd_current, require_crd_unchanged};
use super::core::pod::binding;
use super::{Registry, strategy_for};
use crate::admission::Chain;
use crate::error::budget_exceeded;
use crate::meta;
use crate::request::negotiation::Representation;
use crate::request::{Request, negotiation};
use crate::response::RestResponse;
use crate::storage::codec::{Object, StoredObject};
use crate::storage::{Txn, codec};

/// How often a write is attempted while its compares keep failing.
const MAX_WRITE_ATTEMPTS: usize = 32;

/// The space in a transaction that is reserved for compares and other operations.
const TXN_OVERHEAD_BYTES: usize = 4096;

/// The effect of a write on its object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Created,
    Updated,
    Unchanged,
    Deleted,
}

/// A write that is ready to be committed.
struct WritePlan {
    key: String,
    /// The currently stored object.
    current: Option<StoredObject>,
    object: Object,
    outcome: Outcome,
    /// The additional compares and operations of the transaction.
    txn: Txn,
    warnings: Vec<String>,
}

/// The result of a write.
pub(crate) struct WriteResult {
    /// Null if the response is built from `stored`. It is always set after a delete.
    pub(crate) object: Object,
    outcome: Outcome,
    /// The stored form, so that the response need not encode the object again.
    stored: Option<StoredObject>,
    warnings: Vec<String>,
}

impl WritePlan {
    fn into_result(self, stored: Option<StoredObject>) -> WriteResult {
        let stored = stored.or(self.current.filter(|_| self.outcome == Outcome::Unchanged));
        WriteResult {
            object: self.object,
            outcome: self.outcome,
            stored,
            warnings: self.warnings,
        }
    }
}

impl WriteResult {
    pub(crate) fn is_deleted(&self) -> bool {
        self.outcome == Outcome::Deleted
    }

    fn response(self, request: &Request) -> Result<RestResponse, Status> {
        let Request {
            resource, output, ..
        } = request;
        let code = if self.outcome == Outcome::Created {
            StatusCode::CREATED
        } else {
            StatusCode::OK
        };
        let mut response = match self.stored {
            Some(stored) if responds_with_stored_form(request) => {
                let mut json = Vec::new();
                stored.write_json(resource, &mut json)?;
                RestResponse::json(code, json)
            }
            _ if request.target.subresource == "scale" => {
                RestResponse::scale(&scale::to_scale(resource, &self.object.value), output)
            }
            _ => RestResponse::object(code, resource, &self.object.into_value(), output),
        };
        response.warnings = self.warnings;
        Ok(response)
    }
}

impl Registry {
    /// Handles any mutating request.
    pub(crate) async fn mutate(&self, request: &Request) -> Result<RestResponse, Status> {
        let resource = &request.resource;
        let patch;
        let mutation = match (request.verb, request.target.subresource.as_str()) {
            ("delete", _) => {
                return self
                    .delete(request, &DeleteOptions::from_request(request)?)
                    .await;
            }
            ("deletecollection", _) => {
                return self
                    .delete_collection(request, &DeleteOptions::from_request(request)?)
                    .await;
            }
            // The legacy path, `POST ../bindings`, does not name the pod.
            ("create", subresource)
                if subresource == "binding"
                    || resource.group.is_empty() && resource.kind == "Binding" =>
            {
                return self.bind(request).await;
            }
            ("create", "eviction") => return self.evict(request).await,
            ("create", _) => Mutation::Create(None),
            ("update", _) => Mutation::Update,
            _ => match negotiation::patch_type(&request.headers, resource)? {
                Some(patch_type) => {
                    patch = Patch::decode(patch_type, &request.body)?;
                    Mutation::Patch(&patch)
                }
                None => Mutation::Apply,
            },
        };
        self.write(request, mutation).await?.response(request)
    }

    /// Creates an object on behalf of the server.
    pub(crate) async fn create_internal(
        &self,
        resource: &Arc<ApiResource>,
        namespace: &str,
        object: Value,
    ) -> Result<(), Status> {
        let request = self.internal_request("create", resource, namespace, "");
        Box::pin(self.write(&request, Mutation::Create(Some(&object))))
            .await
            .map(drop)
    }

    /// Executes a mutation. The first attempt uses the local replica, which may be stale; if it writes, the
    /// transaction detects that. Any other result is returned only after this member has caught up with the leader.
    pub(crate) async fn write(
        &self,
        request: &Request,
        mutation: Mutation<'_>,
    ) -> Result<WriteResult, Status> {
        let is_dry_run = match mutation {
            Mutation::Delete(delete_options) => delete_options.is_dry_run,
            _ => request.is_dry_run(),
        };
        let mut chain = self.admission_chain(request, mutation, is_dry_run);
        // A webhook must not get a stale object, nor be called a second time just to confirm a rejection.
        let calls_webhook = request.bulkhead.is_some();
        if calls_webhook {
            request.auth.revalidate(&self.storage).await?;
            check_crd_current(self, &request.resource).await?;
        }
        for attempt in 0..MAX_WRITE_ATTEMPTS {
            // A stale read is safe for an internal update: controllers see every change, and then reconcile again.
            let is_caught_up =
                attempt > 0 || calls_webhook || matches!(mutation, Mutation::Internal(_));
            let _memory = self.reserve_memory(request, mutation).await?;
            let mut unchanged = None;
            let mut warnings = Vec::new();
            let mut budget = Budget::default();
            let sent = budget.run(|| mutation.decode_body(request, &mut warnings));
            let sent = sent.map_err(budget_exceeded)??;
            chain.begin_attempt(is_caught_up)?;
            let planned = {
                let mut plan = pin!(self.plan(
                    request,
                    &mut chain,
                    (mutation, sent),
                    warnings,
                    is_caught_up
                ));
                let poll =
                    |context: &mut Context<'_>| match budget.run(|| plan.as_mut().poll(context)) {
                        Ok(polled) => polled.map(Ok),
                        Err(limit) => Poll::Ready(Err(budget_exceeded(limit))),
                    };
                poll_fn(poll).await?
            };
            match planned {
                Ok(mut plan) if plan.outcome != Outcome::Unchanged && !is_dry_run => {
                    chain.finish_attempt(&mut plan.txn);
                    if let Some(written) = self.commit(request, mutation, plan).await? {
                        return Ok(written);
                    }
                }
                planned if is_caught_up => return planned.map(|plan| plan.into_result(None)),
                planned => {
                    unchanged = planned
                        .ok()
                        .filter(|plan| plan.outcome == Outcome::Unchanged)
                }
            }
            request.auth.revalidate(&self.storage).await?;
            check_crd_current(self, &request.resource).await?;
            let revision = |stored: &StoredObject| stored.revision;
            if let Some(plan) = unchanged
                && self.storage.get(&plan.key)?.as_ref().map(revision)
                    == plan.current.as_ref().map(revision)
                && chain.is_attempt_current()
            {
                return Ok(plan.into_result(None));
            }
        }
        Err(meta::too_many_conflicts(
            &request.resource,
            &request.target.name,
        ))
    }

    /// Returns the admission chain of a write. Policies and webhooks do not apply to the objects that the server itself
    /// creates and updates, so that they cannot keep it from starting.
    fn admission_chain<'a>(
        &'a self,
        request: &'a Request,
        mutation: Mutation<'a>,
        is_dry_run: bool,
    ) -> Chain<'a> {
        let (request, has_hooks) = match mutation {
            Mutation::Bind(original, _) => (original, true),
            Mutation::Delete(delete_options) => (request, !delete_options.skips_admission),
            _ => (request, !request.is_internal),
        };
        let mut chain = self.admission.chain(request, is_dry_run, has_hooks);
        if let Mutation::Delete(delete_options) = mutation {
            chain.set_delete_options(delete_options.to_value());
        }
        chain
    }

    /// Waits until the stored object may be decoded.
    async fn reserve_memory(
        &self,
        request: &Request,
        mutation: Mutation<'_>,
    ) -> Result<Option<OwnedSemaphorePermit>, Status> {
        if matches!(mutation, Mutation::Create(_)) {
            return Ok(None);
        }
        let bytes = self.storage.stored_size(&request.key());
        let webhook = self.storage.webhooks.for_resource(&request.resource);
        let budget = match (&webhook, &request.bulkhead) {
            (Some(webhook), _) => &webhook.decode_budget,
            (None, Some(bulkhead)) => &bulkhead.decode_budget,
            (None, None) => &self.decode_budget,
        };
        let peak = &self.metrics.decoded_peak_bytes;
        budget.acquire(bytes, peak).await
    }

    async fn plan(
        &self,
        request: &Request,
        chain: &mut Chain<'_>,
        (mutation, sent): (Mutation<'_>, DecodedBody),
        mut warnings: Vec<String>,
        is_caught_up: bool,
    ) -> Result<WritePlan, Status> {
        let (resource, key) = (&request.resource, request.key());
        let current = match mutation {
            Mutation::Create(_) => None,
            _ => self.storage.get_converted(resource, &key).await?,
        };
        let Some(stored) = &current else {
            let is_rejected = matches!(mutation, Mutation::Update) && !resource.creates_on_update;
            let subresource = &request.target.subresource;
            let may_create = subresource.is_empty()
                || strategy_for(resource).allow_create_on_subresource(subresource);
            if is_rejected || !may_create {
                return Err(Status::not_found(request.object_ref()));
            }
            let new = self
                .apply_mutation(request, resource, (mutation, sent), None, &mut warnings)
                .await?;
            let is_caught_up = is_caught_up && matches!(mutation, Mutation::Create(_));
            let mut plan = self
                .plan_create(request, chain, new, warnings, is_caught_up)
                .await?;
            drop_applied_nulls(resource, mutation, &mut plan.object.value)?;
            plan.object.check_depth()?;
            return Ok(plan);
        };
        let (old, mut txn) = (stored.decode_object(resource)?, Txn::default());
        let new = match mutation {
            Mutation::Delete(delete_options) => {
                self.plan_delete(request, chain, &old, delete_options, &mut txn)
                    .await?
            }
            _ => Some(
                self.plan_update(
                    request,
                    chain,
                    (mutation, sent),
                    &old,
                    &mut txn,
                    &mut warnings,
                )
                .await?,
            ),
        };
        let is_client_write = !matches!(mutation, Mutation::Delete(_) | Mutation::Internal(_));
        let (object, outcome) = match new {
            None => (old, Outcome::Deleted),
            Some(mut new) => {
                let is_same = new.value == old.value
                    && fieldmanager::equal_ignoring_timestamps(
                        &new.managed_fields,
                        &old.managed_fields,
                    )
                    && !(is_client_write && self.storage.needs_migration(resource, &key)?);
                let is_deleted =
                    meta::is_terminating(&new.value) && !is_deletion_pending(resource, &new.value);
                if !is_same && !is_deleted {
                    strategy_for(resource).begin_update(
                        self,
                        request,
                        &old.value,
                        &mut new.value,
                        &mut txn,
                    )?;
                }
                if matches!(
                    mutation,
                    Mutation::Update | Mutation::Patch(_) | Mutation::Apply
                ) {
                    validate_update(request, chain, &old, &new).await?;
                }
                if is_same {
                    (old, Outcome::Unchanged)
                } else if is_deleted {
                    (new, Outcome::Deleted)
                } else {
                    if is_client_write {
                        new.check_depth()?;
                    }
                    chain.charge_quota(
                        &chain.attributes(Operation::Update, Some(&old)),
                        &new.value,
                    )?;
                    (new, Outcome::Updated)
                }
            }
        };
        Ok(WritePlan {
            key,
            current,
            object,
            outcome,
            txn,
            warnings,
        })
    }

    /// Returns the updated object, after the mutating admission phase, the strategy and validation.
    async fn plan_update(
        &self,
        request: &Request,
        chain: &mut Chain<'_>,
        (mutation, sent): (Mutation<'_>, DecodedBody),
        old: &Object,
        txn: &mut Txn,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let resource = &request.resource;
        let mut new = match mutation {
            Mutation::Bind(_, binding) => {
                Box::pin(binding::plan(chain, binding, old, request.now())).await?
            }
            _ if request.target.subresource == "scale" => {
                Box::pin(self.apply_scale_mutation(request, chain, (mutation, sent), old, warnings))
                    .await?
            }
            _ => {
                let mut new = self
                    .apply_mutation(request, resource, (mutation, sent), Some(old), warnings)
                    .await?;
                if matches!(mutation, Mutation::Internal(_)) {
                    return Ok(new);
                }
                chain
                    .admit(&chain.attributes(Operation::Update, Some(old)), &mut new)
                    .await?;
                // A webhook may have changed the namespace.
                create::ensure_namespace(resource, &request.target.namespace, &mut new.value)?;
                new
            }
        };
        self.admission
            .authorize_write(request, Some(&old.value), Some(&new.value), txn)
            .await?;
        warnings.extend(update::before_update(
            self,
            request,
            &old.value,
            &mut new.value,
        )?);
        drop_applied_nulls(resource, mutation, &mut new.value)?;
        Ok(new)
    }

    /// Commits a plan in one transaction. Returns `None` if something that it was derived from has changed.
    async fn commit(
        &self,
        request: &Request,
        mutation: Mutation<'_>,
        mut plan: WritePlan,
    ) -> Result<Option<WriteResult>, Status> {
        let (resource, object) = (&request.resource, &mut plan.object);
        let (revision, mut lease) = plan
            .current
            .as_ref()
            .map_or((0, 0), |current| (current.revision, current.lease));
        let mut txn = std::mem::take(&mut plan.txn);
        txn.compare_mod_revision(&plan.key, revision);
        request.auth.identity.add_compares(&mut txn);
        request.auth.permission.add_compares(&mut txn);
        let mut stored = None;
        if plan.outcome == Outcome::Deleted {
            // Release the allocations of the stored object, not those of the final update.
            if let Some(current) = &plan.current {
                strategy_for(resource).begin_delete(resource, current, &mut txn)?;
            }
            txn.delete(&plan.key);
        } else {
            require_crd_unchanged(resource, &mut txn);
            if plan.outcome == Outcome::Created
                && let Some(event) = strategy_for(resource).creation_event(self, &object.value)?
            {
                let events = meta::builtin("", "v1", "events");
                let key = events.key(
                    meta::field(&event, "namespace"),
                    meta::field(&event, "name"),
                );
                let encoded = codec::encode(events, &event);
                let lease = self.storage.lease(events.ttl, &encoded).await?;
                txn.put(&key, encoded, lease);
            }
            let mut encoded = self.storage.encode(resource, object).await?;
            // An object that is too large with `managedFields` is stored without them, except by an apply, which needs
            // them.
            if encoded.size() + TXN_OVERHEAD_BYTES > self.storage.max_bytes
                && !matches!(mutation, Mutation::Apply)
            {
                object.managed_fields = "".into();
                encoded = self.storage.encode(resource, object).await?;
            }
            if resource.ttl > 0 {
                lease = self.storage.lease(resource.ttl, &encoded).await?;
            }
            txn.put(&plan.key, encoded.clone(), lease);
            stored = Some(encoded);
            // Free the decoded object now, so that the next request reuses its memory while that is still in the CPU
            // cache.
            if responds_with_stored_form(request) && !matches!(mutation, Mutation::Delete(_)) {
                *object = Object::default();
            }
        }
        let Some(revision) = self.storage.commit(txn, &request.auth.user.name).await? else {
            return Ok(None);
        };
        codec::set_resource_version(&mut object.value, revision);
        Ok(Some(plan.into_result(stored.map(|encoded| StoredObject {
            encoded,
            revision,
            lease,
        }))))
    }
}

/// Runs the validating admission phase for an update, even if it changes nothing.
async fn validate_update(
    request: &Request,
    chain: &mut Chain<'_>,
    old: &Object,
    new: &Object,
) -> Result<(), Status> {
    if request.target.subresource != "scale" {
        return chain
            .validate(&chain.attributes(Operation::Update, Some(old)), new)
            .await;
    }
    let [old, new] = [old, new]
        .map(|object| Object::unmanaged(scale::to_scale(&request.resource, &object.value)));
    Box::pin(chain.validate(&scale::attributes(chain, &old), &new)).await
}

/// Drops the nulls that an apply has left in fields that are not `nullable`. As in upstream, validation and the
/// generation check see them, but readers do not.
fn drop_applied_nulls(
    resource: &ApiResource,
    mutation: Mutation<'_>,
    object: &mut Value,
) -> Result<(), Status> {
    if let (Mutation::Apply, Some(crd)) = (mutation, &resource.custom) {
        *object = apiextensions::coerce(crd, object.take())?.value;
    }
    Ok(())
}

/// Returns whether the response to a write is the object as it is stored.
fn responds_with_stored_form(request: &Request) -> bool {
    request.output.representation == Representation::Object
        && request.resource.webhook().is_none()
        && request.target.subresource != "scale"
}
