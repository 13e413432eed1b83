//! Builds the new object of a write: applies the mutation, then the defaults, and then updates `managedFields`.

use holdfast_machinery::fieldmanager::{Converted, FieldManager, FieldManagerError};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::validation;

use super::create::{ensure_namespace, wipe_system_fields};
use super::delete::DeleteOptions;
use super::patch::{Patch, decode_apply_body};
use super::scale::SCALE;
use super::update::check_name;
use crate::meta;
use crate::registry::Registry;
use crate::request::Request;
use crate::storage::codec::Object;

/// How a write changes an object.
#[derive(Clone, Copy)]
pub(crate) enum Mutation<'a> {
    /// Creates an object that the server supplies, or else the one in the request body.
    Create(Option<&'a Value>),
    Update,
    Patch(&'a Patch),
    Apply,
    /// Binds a pod to a node: the request as the client sent it, and its Binding. No field manager is recorded.
    Bind(&'a Request, &'a Value),
    /// An update by the server itself, which skips strategies' update rules and validation.
    Internal(&'a (dyn Fn(&mut Value) + Sync)),
    Delete(&'a DeleteOptions),
}

/// The decoded request body: a defaulted object, or an apply configuration.
#[derive(Default)]
pub(crate) struct DecodedBody {
    value: Value,
    /// The `managedFields` that the client sent.
    managed_fields: Option<Value>,
}

impl Mutation<'_> {
    /// Decodes the request body, if the mutation has one. Each attempt decodes it again, because the decoded form is
    /// many times larger and few writes are retried.
    pub(crate) fn decode_body(
        self,
        request: &Request,
        warnings: &mut Vec<String>,
    ) -> Result<DecodedBody, Status> {
        let (resource, namespace) = (&*request.resource, &request.target.namespace);
        match self {
            Self::Create(internal) => {
                let mut object = internal.map_or_else(
                    || request.decode_body(warnings),
                    |internal| Ok(internal.clone()),
                )?;
                ensure_namespace(resource, namespace, &mut object)?;
                // Upstream checks this in its storage layer, which a dry run does not reach.
                let version = meta::field(&object, "resourceVersion").parse::<u64>();
                if !request.is_dry_run() && version.is_ok_and(|version| version != 0) {
                    return Err(Status::bad_request(
                        "resourceVersion should not be set on objects to be created",
                    ));
                }
                wipe_system_fields(&mut object);
                DecodedBody::new(resource, object)
            }
            Self::Update => {
                let (sent_kind, mut object) = match request.target.subresource.as_str() {
                    "scale" => (ApiResource::scale(), request.decode_body_as(SCALE)?),
                    _ => (resource, request.decode_body(warnings)?),
                };
                ensure_namespace(resource, namespace, &mut object)?;
                check_name(request, &object)?;
                DecodedBody::new(sent_kind, object)
            }
            Self::Apply => Ok(DecodedBody {
                value: decode_apply_body(request, warnings)?,
                managed_fields: None,
            }),
            Self::Patch(_) | Self::Bind(..) | Self::Internal(_) | Self::Delete(_) => {
                Ok(DecodedBody::default())
            }
        }
    }
}

impl DecodedBody {
    fn new(resource: &ApiResource, mut value: Value) -> Result<Self, Status> {
        meta::set_defaults(resource, &mut value)?;
        let managed_fields = meta::take_managed_fields(&mut value);
        let errors = managed_fields
            .as_ref()
            .map(validation::validate_managed_fields)
            .unwrap_or_default();
        if !errors.is_empty() {
            return Err(meta::invalid(
                resource,
                meta::field(&value, "name"),
                &errors,
            ));
        }
        Ok(Self {
            value,
            managed_fields,
        })
    }
}

impl Registry {
    /// Returns the object after a mutation. `resource` is that of the request, or `Scale`.
    pub(crate) async fn apply_mutation(
        &self,
        request: &Request,
        resource: &ApiResource,
        (mutation, sent): (Mutation<'_>, DecodedBody),
        old: Option<&Object>,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let (before, managed_fields) = (
            old.map(|old| &old.value),
            old.map_or("", |old| &old.managed_fields),
        );
        let DecodedBody {
            value,
            managed_fields: sent,
        } = match (mutation, old) {
            (Mutation::Create(_) | Mutation::Update, _) => sent,
            (Mutation::Apply, _) => {
                let is_forced = request.query.is_true("force");
                let apply = |manager: FieldManager<'_>| {
                    manager.apply(before, &sent.value, managed_fields, is_forced)
                };
                let (mut value, managed_fields) =
                    self.run_field_manager(request, resource, apply).await?;
                let uid = meta::field(&value, "uid");
                if old.is_none() && !uid.is_empty() {
                    let message = format!(
                        "uid mismatch: the provided object specified uid {uid}, and no existing object was found"
                    );
                    return Err(Status::conflict(request.object_ref(), &message));
                }
                ensure_namespace(&request.resource, &request.target.namespace, &mut value)?;
                check_name(request, &value)?;
                meta::set_defaults(resource, &mut value)?;
                let managed_fields = managed_fields.into();
                return Ok(Object {
                    value,
                    managed_fields,
                });
            }
            (Mutation::Patch(patch), Some(old)) => {
                let whole = patch
                    .needs_managed_fields()
                    .then(|| old.clone().into_value());
                let names = (&*resource.group, &*resource.version, &*resource.kind);
                let patched = patch.apply(
                    request,
                    whole.as_ref().unwrap_or(&old.value),
                    names,
                    self.storage.is_confidential(resource),
                    warnings,
                )?;
                check_name(request, &patched)?;
                DecodedBody::new(resource, patched)?
            }
            (Mutation::Internal(modify), Some(old)) => {
                let mut value = old.value.clone();
                modify(&mut value);
                DecodedBody {
                    value,
                    managed_fields: None,
                }
            }
            (Mutation::Delete(_) | Mutation::Bind(..), _) | (_, None) => {
                return Err(Status::not_found(request.object_ref()));
            }
        };
        let update = |manager: FieldManager<'_>| {
            manager.update(before, &value, managed_fields, sent.as_ref())
        };
        // As in upstream, an update does not fail if a conversion webhook is down: `managedFields` then stays
        // unchanged.
        let managed_fields = self
            .run_field_manager(request, resource, update)
            .await
            .map_or_else(|_| managed_fields.into(), Into::into);
        Ok(Object {
            value,
            managed_fields,
        })
    }

    /// Runs the field manager. If it needs an object in another version, calls the conversion webhook and runs it
    /// again.
    async fn run_field_manager<T>(
        &self,
        request: &Request,
        resource: &ApiResource,
        work: impl Fn(FieldManager<'_>) -> Result<T, FieldManagerError>,
    ) -> Result<T, Status> {
        let now = meta::timestamp(request.now());
        let mut converted = Vec::new();
        loop {
            let manager = FieldManager {
                resource,
                manager: request.field_manager(),
                subresource: &request.target.subresource,
                now: &now,
                converted: &converted,
            };
            let (from, api_version) = match work(manager) {
                Ok(done) => return Ok(done),
                Err(FieldManagerError::Rejected(error)) => return Err(error),
                Err(FieldManagerError::NeedsConversion(from, api_version)) => (from, api_version),
            };
            let webhook = resource.webhook().unwrap_or(&Value::Null);
            // A partial object may lack metadata, but a webhook needs it.
            let mut sent = from.clone();
            meta::metadata_mut(&mut sent);
            let response = Box::pin(self.storage.call_conversion_webhook(
                webhook,
                &api_version,
                vec![sent],
            ))
            .await?;
            converted.extend(response.into_iter().next().map(|to| Converted { from, to }));
        }
    }
}
