//! Makes the new object from what the client sent: the edit itself, then the defaults, then the owners of fields.

use holdfast_machinery::fieldmanager::{Converted, Halt, Writer};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::validation;

use super::create::{check_place, wipe};
use super::delete::Deletion;
use super::patch::{Patch, applied};
use super::scale::SCALE;
use super::update::check_name;
use crate::resource::objects::stored::{self, Object};
use crate::resource::request::Request;
use crate::resource::{Api, meta};

/// What is to happen to an object.
#[derive(Clone, Copy)]
pub(crate) enum Edit<'a> {
    /// With the server's own object, or with the body of the request.
    Create(Option<&'a Value>),
    Replace,
    Patch(&'a Patch),
    Apply,
    /// Gives a pod its node. Nobody owns these fields.
    Bind(&'a (dyn Fn(&mut Value) -> Result<(), Status> + Sync)),
    /// A change by the server itself, to which no rules apply.
    Tend(&'a (dyn Fn(&mut Value) + Sync)),
    Delete(&'a Deletion),
}

/// A whole object from a client, with its defaults; or what it applies.
#[derive(Default)]
pub(super) struct Sent {
    value: Value,
    /// Its `managedFields`.
    owners: Option<Value>,
}

impl Edit<'_> {
    /// Decodes the object of the request, if the edit has one. Each try does that anew: a tree is many times as large as
    /// its text, and few writes are tried twice.
    pub(super) fn sent(
        self,
        request: &Request,
        warnings: &mut Vec<String>,
    ) -> Result<Sent, Status> {
        let (kind, namespace) = (&*request.kind, &request.target.namespace);
        match self {
            Self::Create(own) => {
                let mut object =
                    own.map_or_else(|| request.object(warnings), |own| Ok(own.clone()))?;
                check_place(kind, namespace, &mut object)?;
                // Upstream's storage checks this, and a dry run does not reach it.
                let version = meta::text(&object, "resourceVersion").parse::<u64>();
                if !request.is_dry_run() && version.is_ok_and(|version| version != 0) {
                    return Err(Status::bad_request(
                        "resourceVersion should not be set on objects to be created",
                    ));
                }
                wipe(&mut object);
                Sent::new(kind, object)
            }
            Self::Replace => {
                let (sent_kind, mut object) = match request.target.subresource.as_str() {
                    "scale" => (Kind::scale(), request.other(SCALE)?),
                    _ => (kind, request.object(warnings)?),
                };
                check_place(kind, namespace, &mut object)?;
                check_name(request, &object)?;
                Sent::new(sent_kind, object)
            }
            Self::Apply => Ok(Sent {
                value: applied(request, warnings)?,
                owners: None,
            }),
            Self::Patch(_) | Self::Bind(_) | Self::Tend(_) | Self::Delete(_) => Ok(Sent::default()),
        }
    }
}

impl Sent {
    fn new(kind: &Kind, mut value: Value) -> Result<Self, Status> {
        stored::complete(kind, &mut value)?;
        let owners = stored::take_owners(&mut value);
        let errors = owners.as_ref().map(validation::owners).unwrap_or_default();
        if !errors.is_empty() {
            return Err(meta::invalid(kind, meta::text(&value, "name"), &errors));
        }
        Ok(Self { value, owners })
    }
}

impl Api {
    /// An object after an edit. `kind` is that of the request, or `Scale`.
    pub(super) async fn edited(
        &self,
        request: &Request,
        kind: &Kind,
        (edit, sent): (Edit<'_>, Sent),
        old: Option<&Object>,
        warnings: &mut Vec<String>,
    ) -> Result<Object, Status> {
        let (before, owners) = (old.map(|old| &old.value), old.map_or("", |old| &old.owners));
        let Sent {
            value,
            owners: sent,
        } = match (edit, old) {
            (Edit::Create(_) | Edit::Replace, _) => sent,
            (Edit::Apply, _) => {
                let is_forced = request.query.is_set("force");
                let apply =
                    |writer: Writer<'_>| writer.apply(before, &sent.value, owners, is_forced);
                let (mut value, owners) = self.as_writer(request, kind, apply).await?;
                let uid = meta::text(&value, "uid");
                if old.is_none() && !uid.is_empty() {
                    let why = format!(
                        "uid mismatch: the provided object specified uid {uid}, and no existing object was found"
                    );
                    return Err(Status::conflict(request.about(), &why));
                }
                check_place(&request.kind, &request.target.namespace, &mut value)?;
                check_name(request, &value)?;
                stored::complete(kind, &mut value)?;
                let owners = owners.into();
                return Ok(Object { value, owners });
            }
            (Edit::Patch(patch), Some(old)) => {
                let whole = patch.needs_owners().then(|| old.clone().whole());
                let names = (&*kind.group, &*kind.version, &*kind.kind);
                let patched = patch.apply(
                    request,
                    whole.as_ref().unwrap_or(&old.value),
                    names,
                    warnings,
                )?;
                check_name(request, &patched)?;
                Sent::new(kind, patched)?
            }
            (Edit::Bind(bind), Some(old)) => {
                let mut new = old.clone();
                bind(&mut new.value)?;
                return Ok(new);
            }
            (Edit::Tend(tend), Some(old)) => {
                let mut value = old.value.clone();
                tend(&mut value);
                Sent {
                    value,
                    owners: None,
                }
            }
            (Edit::Delete(_), _) | (_, None) => return Err(Status::not_found(request.about())),
        };
        let update = |writer: Writer<'_>| writer.update(before, &value, owners, sent.as_ref());
        // As in upstream, an update does not fail for its owners' sake if a webhook is down: they stay as they are.
        let owners = self
            .as_writer(request, kind, update)
            .await
            .map_or_else(|_| owners.into(), Into::into);
        Ok(Object { value, owners })
    }

    /// Works out who owns what. If that takes an object in another version, the kind's webhook is asked, and it begins again.
    async fn as_writer<T>(
        &self,
        request: &Request,
        kind: &Kind,
        work: impl Fn(Writer<'_>) -> Result<T, Halt>,
    ) -> Result<T, Status> {
        let now = meta::timestamp(request.wish.now);
        let mut converted = Vec::new();
        loop {
            let writer = Writer {
                kind,
                manager: request.manager(),
                subresource: &request.target.subresource,
                now: &now,
                converted: &converted,
            };
            let (from, wanted) = match work(writer) {
                Ok(done) => return Ok(done),
                Err(Halt::Refused(error)) => return Err(error),
                Err(Halt::Convert(from, wanted)) => (from, wanted),
            };
            let webhook = kind.webhook().unwrap_or(&Value::Null);
            // A part of an object may lack its metadata, but a webhook needs it.
            let mut sent = from.clone();
            meta::of(&mut sent);
            let answer = Box::pin(self.registry.ask(webhook, &wanted, vec![sent])).await?;
            converted.extend(answer.into_iter().next().map(|to| Converted { from, to }));
        }
    }
}
