//! Every change of an object goes through one loop: read it, plan the change, and commit the plan if nothing that it was
//! made from has changed.
//!
//! `edit` makes the new object, with `patch` and `scale`. `create`, `update` and `delete` complete and check it. `pods` has
//! the subresources that act on pods.

mod create;
mod delete;
mod edit;
mod patch;
mod pods;
mod scale;
mod update;

use std::sync::Arc;

use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::{apiextensions, fieldmanager};
use http::StatusCode;
use tokio::sync::OwnedSemaphorePermit;

pub(crate) use self::delete::Deletion;
pub(crate) use self::edit::Edit;
use self::edit::Sent;
use self::patch::Patch;
use super::objects::Change;
use super::objects::stored::{self, Object, Stored};
use super::reply::Reply;
use super::request::Request;
use super::request::negotiate::{self, Form};
use super::{Api, meta, strategy};

/// How often a change is tried again, because something that it was made from has changed.
const AGAIN: usize = 32;

/// Room in a transaction for what goes with the object.
const AROUND: usize = 4096;

/// What happens to the object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Created,
    Changed,
    Same,
    Gone,
}

/// A write that is ready to be committed.
struct Plan {
    key: String,
    /// What is stored now.
    current: Option<Stored>,
    object: Object,
    outcome: Outcome,
    /// What else the transaction compares and writes.
    change: Change,
    warnings: Vec<String>,
}

/// The result of a write.
pub(crate) struct Written {
    /// Null if the answer is made of the stored bytes. After a delete, it is always there.
    pub(crate) object: Object,
    outcome: Outcome,
    /// The stored bytes, so that an answer need not encode the object again.
    kept: Option<Stored>,
    warnings: Vec<String>,
}

impl Plan {
    fn done(self, kept: Option<Stored>) -> Written {
        let kept = kept.or(self.current.filter(|_| self.outcome == Outcome::Same));
        Written {
            object: self.object,
            outcome: self.outcome,
            kept,
            warnings: self.warnings,
        }
    }
}

impl Written {
    pub(crate) fn is_gone(&self) -> bool {
        self.outcome == Outcome::Gone
    }

    fn reply(self, request: &Request) -> Result<Reply, Status> {
        let Request { kind, wish, .. } = request;
        let code = if self.outcome == Outcome::Created {
            StatusCode::CREATED
        } else {
            StatusCode::OK
        };
        let mut reply = match self.kept {
            Some(kept) if wants_stored(request) => {
                let mut json = Vec::new();
                kept.write_json(kind, &mut json)?;
                Reply::json(code, json)
            }
            _ if request.target.subresource == "scale" => {
                Reply::scale(&scale::scale_of(kind, &self.object.value), wish)
            }
            _ => Reply::object(code, kind, &self.object.whole(), wish),
        };
        reply.warnings = self.warnings;
        Ok(reply)
    }
}

impl Api {
    /// Answers any request that changes objects.
    pub(crate) async fn change(&self, request: &Request) -> Result<Reply, Status> {
        let kind = &request.kind;
        let patch;
        let edit = match (request.verb, request.target.subresource.as_str()) {
            ("delete", _) => return self.delete(request, &Deletion::read(request)?).await,
            ("deletecollection", _) => {
                return self
                    .delete_collection(request, &Deletion::read(request)?)
                    .await;
            }
            // The older path of bindings, `POST ../bindings`, names no pod.
            ("create", part)
                if part == "binding" || kind.group.is_empty() && kind.kind == "Binding" =>
            {
                return self.bind(request).await;
            }
            ("create", "eviction") => return self.evict(request).await,
            ("create", _) => Edit::Create(None),
            ("update", _) => Edit::Replace,
            _ => match negotiate::patch_type(&request.headers, kind)? {
                Some(patch_type) => {
                    patch = Patch::read(patch_type, &request.body)?;
                    Edit::Patch(&patch)
                }
                None => Edit::Apply,
            },
        };
        self.write(request, edit).await?.reply(request)
    }

    /// The server itself creates an object.
    pub(crate) async fn create_own(
        &self,
        kind: &Arc<Kind>,
        namespace: &str,
        object: Value,
    ) -> Result<(), Status> {
        let request = self.own("create", kind, namespace, "");
        Box::pin(self.write(&request, Edit::Create(Some(&object))))
            .await
            .map(drop)
    }

    /// The server itself deletes an object, or begins to.
    pub(crate) async fn delete_own(
        &self,
        kind: &Arc<Kind>,
        namespace: &str,
        name: &str,
        deletion: &Deletion,
    ) -> Result<Written, Status> {
        Box::pin(self.write(
            &self.own("delete", kind, namespace, name),
            Edit::Delete(deletion),
        ))
        .await
    }

    /// Carries out an edit. The first try uses what this member knows, which may be old: if it writes, the transaction
    /// finds that out. Any other result counts only once the member has caught up with the leader.
    pub(crate) async fn write(&self, request: &Request, edit: Edit<'_>) -> Result<Written, Status> {
        let is_dry = match edit {
            Edit::Delete(deletion) => deletion.is_dry,
            _ => request.is_dry_run(),
        };
        for again in 0..AGAIN {
            // The keeper hears of every change, and looks again then.
            let is_certain = again > 0 || matches!(edit, Edit::Tend(_));
            let _memory = self.reserve_memory(request, edit).await?;
            let mut unchanged = None;
            let mut warnings = Vec::new();
            let sent = edit.sent(request, &mut warnings)?;
            match self.plan(request, (edit, sent), warnings, is_certain).await {
                Ok(plan) if plan.outcome != Outcome::Same && !is_dry => {
                    if let Some(written) = self.commit(request, edit, plan).await? {
                        return Ok(written);
                    }
                }
                planned if is_certain => return planned.map(|plan| plan.done(None)),
                planned => unchanged = planned.ok().filter(|plan| plan.outcome == Outcome::Same),
            }
            self.confirm(&request.pass).await?;
            strategy::check_definition(self, &request.kind).await?;
            let revision = |stored: &Stored| stored.revision;
            if let Some(plan) = unchanged
                && self.registry.look(&plan.key)?.as_ref().map(revision)
                    == plan.current.as_ref().map(revision)
            {
                return Ok(plan.done(None));
            }
        }
        Err(meta::too_busy(&request.kind, &request.target.name))
    }

    /// Waits until the stored object may be decoded.
    async fn reserve_memory(
        &self,
        request: &Request,
        edit: Edit<'_>,
    ) -> Result<Option<OwnedSemaphorePermit>, Status> {
        if matches!(edit, Edit::Create(_)) {
            return Ok(None);
        }
        let bytes = self
            .registry
            .reader()
            .view()
            .index
            .stored_len(request.key().as_bytes());
        let webhook = self.registry.webhooks.of_kind(&request.kind);
        let budget = webhook
            .as_ref()
            .map_or(&self.decode_budget, |webhook| &webhook.decode_budget);
        let peak = &self.metrics.api_decoded_peak_bytes;
        budget.acquire(bytes, peak).await
    }

    async fn plan(
        &self,
        request: &Request,
        (edit, sent): (Edit<'_>, Sent),
        mut warnings: Vec<String>,
        is_certain: bool,
    ) -> Result<Plan, Status> {
        let (kind, key) = (&request.kind, request.key());
        let current = match edit {
            Edit::Create(_) => None,
            _ => self.registry.look_as(kind, &key).await?,
        };
        let mut change = Change::default();
        let Some(stored) = &current else {
            let is_refused = matches!(edit, Edit::Replace) && !kind.creates_on_update;
            if is_refused || !strategy::may_create(kind, &request.target.subresource) {
                return Err(Status::not_found(request.about()));
            }
            let new = self
                .edited(request, kind, (edit, sent), None, &mut warnings)
                .await?;
            self.check_write(request, None, Some(&new.value), &mut change)
                .await?;
            let is_create = matches!(edit, Edit::Create(_));
            let mut plan =
                self.plan_create(request, new, change, warnings, is_certain && is_create)?;
            drop_applied_nulls(kind, edit, &mut plan.object.value)?;
            return Ok(plan);
        };
        let (old, mut new);
        if let Edit::Delete(deletion) = edit {
            old = stored.apart(kind)?;
            self.check_write(request, Some(&old.value), None, &mut change)
                .await?;
            let Some(value) = self.after_delete(request, &old.value, deletion, &mut change)? else {
                return Ok(Plan {
                    key,
                    current,
                    object: old,
                    outcome: Outcome::Gone,
                    change,
                    warnings,
                });
            };
            new = Object {
                value,
                owners: old.owners.clone(),
            };
        } else {
            old = stored.apart(kind)?;
            new = match request.target.subresource.as_str() {
                "scale" => {
                    Box::pin(self.rescaled(request, (edit, sent), &old, &mut warnings)).await?
                }
                _ => {
                    self.edited(request, kind, (edit, sent), Some(&old), &mut warnings)
                        .await?
                }
            };
        }
        let is_of_client = !matches!(edit, Edit::Delete(_) | Edit::Tend(_));
        if is_of_client {
            self.check_write(request, Some(&old.value), Some(&new.value), &mut change)
                .await?;
            warnings.extend(update::settle(self, request, &old.value, &mut new.value)?);
            drop_applied_nulls(kind, edit, &mut new.value)?;
        }
        let is_same = new.value == old.value && fieldmanager::are_same(&new.owners, &old.owners);
        let outcome = if is_same && !(is_of_client && self.registry.is_outdated(kind, &key)?) {
            new = old;
            Outcome::Same
        } else if meta::is_being_deleted(&new.value) && !strategy::is_held(kind, &new.value) {
            Outcome::Gone
        } else {
            strategy::updating(self, request, &old.value, &mut new.value, &mut change)?;
            Outcome::Changed
        };
        Ok(Plan {
            key,
            current,
            object: new,
            outcome,
            change,
            warnings,
        })
    }

    /// Commits a plan in one transaction. `None` if something that it was made from has changed.
    async fn commit(
        &self,
        request: &Request,
        edit: Edit<'_>,
        mut plan: Plan,
    ) -> Result<Option<Written>, Status> {
        let (kind, object) = (&request.kind, &mut plan.object);
        let (revision, mut lease) = plan
            .current
            .as_ref()
            .map_or((0, 0), |current| (current.revision, current.lease));
        let mut change = std::mem::take(&mut plan.change);
        change.only_at(&plan.key, revision);
        request.pass.identity.require(&mut change);
        request.pass.right.require(&mut change);
        let mut kept = None;
        if plan.outcome == Outcome::Gone {
            // What is freed is what the stored object has, whatever its last update says.
            if let Some(current) = &plan.current {
                strategy::deleting(kind, current, &mut change)?;
            }
            change.delete(&plan.key);
        } else {
            strategy::require_definition(self, kind, &mut change);
            if plan.outcome == Outcome::Created {
                strategy::explaining(self, kind, &object.value, &mut change).await?;
            }
            if kind.ttl > 0 {
                lease = self.registry.lease(kind.ttl).await?;
            }
            let mut bytes = self.registry.keep(kind, object).await?;
            // An object that is too large with its owners is stored without them. An apply needs them.
            if bytes.len() + AROUND > self.registry.most_bytes && !matches!(edit, Edit::Apply) {
                object.owners = "".into();
                bytes = self.registry.keep(kind, object).await?;
            }
            change.put(&plan.key, bytes.clone(), lease);
            kept = Some(bytes);
            // The next request gets this memory while it is still in the processor's cache.
            if wants_stored(request) && !matches!(edit, Edit::Delete(_)) {
                *object = Object::default();
            }
        }
        let Some(revision) = self
            .registry
            .commit(change, &request.pass.user.name)
            .await?
        else {
            return Ok(None);
        };
        stored::set_revision(&mut object.value, revision);
        Ok(Some(plan.done(kept.map(|bytes| Stored {
            bytes,
            revision,
            lease,
        }))))
    }
}

/// Drops the nulls that an apply has left in fields that are not `nullable`. As upstream, validation and the count of
/// generations see them, and readers do not.
fn drop_applied_nulls(kind: &Kind, edit: Edit<'_>, object: &mut Value) -> Result<(), Status> {
    if let (Edit::Apply, Some(known)) = (edit, &kind.custom) {
        *object = apiextensions::conform(known, object.take())?.value;
    }
    Ok(())
}

/// Whether the answer to a write is the object as it is stored.
fn wants_stored(request: &Request) -> bool {
    request.wish.form == Form::Whole
        && request.kind.webhook().is_none()
        && request.target.subresource != "scale"
}
