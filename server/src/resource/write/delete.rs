//! Delete: at once, or when nothing holds the object any more.

use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{About, Fault, FieldError, Status};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::scheme::schema::Schemas;
use holdfast_machinery::serializer::decode::decode;
use http::StatusCode;

use super::{Edit, Outcome};
use crate::resource::objects::Change;
use crate::resource::read::pick::Wanted;
use crate::resource::reply::{List, Reply};
use crate::resource::request::path::Query;
use crate::resource::request::{Request, mismatch, negotiate, options};
use crate::resource::{Api, meta, strategy};

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

/// The warning for clients that delete a job and do not say what becomes of its pods.
const PRESERVED: &str = "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to \
                         remove them or set propagationPolicy=Orphan to suppress this warning";

/// How an object is to be deleted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Deletion {
    pub(crate) is_dry: bool,
    pub(crate) grace: Option<i64>,
    pub(crate) policy: Option<String>,
    pub(crate) uid: Option<String>,
    pub(crate) version: Option<String>,
    /// Whether it is an eviction: a disruption budget must allow it, and counts it.
    pub(crate) is_eviction: bool,
}

impl Deletion {
    /// Reads the options from the body, if there is one, and from the query.
    pub(crate) fn read(request: &Request) -> Result<Self, Status> {
        let mut options = json!({});
        if !request.body.is_empty() {
            let schemas = Schemas::builtin();
            let definition = schemas.of_kind("", "v1", "DeleteOptions");
            options = decode(
                negotiate::media(&request.headers)?,
                &request.body,
                schemas,
                definition,
            )?
            .value;
            // Clients send the options with the group of the object, or with any other.
            let said = |name: &str| options[name].as_str().unwrap_or_default();
            if !["", "DeleteOptions"].contains(&said("kind")) {
                let wanted = ("meta.k8s.io", "v1", "DeleteOptions");
                let why = mismatch(said("apiVersion"), said("kind"), wanted);
                return Err(Status::bad_request(why.unwrap_or_default()));
            }
        }
        Self::of(&options, &request.query)
    }

    pub(super) fn of(said: &Value, query: &Query) -> Result<Self, Status> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let asked = |name: &str| Some(query.text(name)).filter(|text| !text.is_empty());
        let in_body = said["dryRun"].as_array().into_iter().flatten();
        let stages: Vec<&str> = in_body
            .filter_map(Value::as_str)
            .chain(query.all("dryRun"))
            .collect();
        let policy = text(&said["propagationPolicy"])
            .or_else(|| asked("propagationPolicy").map(str::to_owned));
        let orphans = said["orphanDependents"].as_bool().or_else(|| {
            let is_asked = query.has("orphanDependents");
            is_asked.then(|| query.is_set("orphanDependents"))
        });
        let mut errors = Vec::new();
        if let (Some(policy), Some(_)) = (&policy, orphans) {
            let detail = "orphanDependents and deletionPropagation cannot be both set";
            let error = FieldError::new("propagationPolicy", Fault::Invalid, detail);
            errors.push(error.of(policy.as_str()));
        }
        if let Some(other) = &policy
            && !["Background", "Foreground", "Orphan"].contains(&other.as_str())
        {
            let detail = "supported values: \"Foreground\", \"Background\", \"Orphan\", \"nil\"";
            let error = FieldError::new("propagationPolicy", Fault::NotSupported, detail);
            errors.push(error.of(other.as_str()));
        }
        errors.extend(options::check_dry_run(stages.iter().copied()));
        options::refuse("DeleteOptions", &errors)?;
        let orphaning = |orphans| if orphans { "Orphan" } else { "Background" };
        Ok(Self {
            is_dry: stages.contains(&"All"),
            grace: said["gracePeriodSeconds"]
                .as_i64()
                .or_else(|| query.number("gracePeriodSeconds")),
            policy: policy.or_else(|| orphans.map(|orphans| orphaning(orphans).to_owned())),
            uid: text(&said["preconditions"]["uid"]),
            version: text(&said["preconditions"]["resourceVersion"]),
            is_eviction: false,
        })
    }

    fn warning(&self, kind: &Kind) -> Option<String> {
        let is_silent = self.policy.is_none() && strategy::is_job(kind);
        is_silent.then(|| PRESERVED.to_owned())
    }
}

impl Api {
    /// Answers a request to delete one object.
    pub(crate) async fn delete(
        &self,
        request: &Request,
        deletion: &Deletion,
    ) -> Result<Reply, Status> {
        let kind = &request.kind;
        let deleted = self.write(request, Edit::Delete(deletion)).await?;
        let mut reply = if deleted.outcome != Outcome::Gone || kind.returns_deleted {
            deleted.reply(request)?
        } else {
            Reply::value(StatusCode::OK, &success(kind, &deleted.object.value))
        };
        reply.warnings.extend(deletion.warning(kind));
        Ok(reply)
    }

    /// Answers a request to delete all that a list would show.
    pub(crate) async fn delete_collection(
        &self,
        request: &Request,
        deletion: &Deletion,
    ) -> Result<Reply, Status> {
        let kind = &request.kind;
        let selection = request.selection()?;
        self.confirm(&request.pass).await?;
        let view = self.registry.reader().view();
        let prefix = kind.key(&request.target.namespace, "");
        let wanted = Wanted {
            kind,
            namespace: &request.target.namespace,
            selection: &selection,
            from: &prefix,
            revision: view.revision,
            limit: 0,
        };
        let (records, _) = self.pick(&view, &wanted).await?;
        let mut one = request.clone();
        for record in &records {
            one.target.name = String::from_utf8_lossy(&record.key()[prefix.len()..]).into_owned();
            match self.write(&one, Edit::Delete(deletion)).await {
                Ok(_) => {}
                // Somebody else has deleted it.
                Err(gone) if gone.reason == holdfast_machinery::meta::status::Reason::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let list = List {
            kind,
            revision: view.revision,
            token: None,
            remaining: None,
        };
        // As in kube-apiserver, the response has the objects as they were listed.
        let mut reply = list.reply(records, &request.wish).await?;
        reply.warnings.extend(deletion.warning(kind));
        Ok(reply)
    }

    /// What a delete makes of an object: `None` if it goes at once, or else the object with the marks of its deletion.
    pub(super) fn after_delete(
        &self,
        request: &Request,
        object: &Value,
        deletion: &Deletion,
        change: &mut Change,
    ) -> Result<Option<Value>, Status> {
        check(&request.kind, object, deletion)?;
        if deletion.is_eviction {
            strategy::evicting(self, object, change)?;
        }
        Ok(marked(&request.kind, object, deletion, request.wish.now))
    }
}

fn check(kind: &Kind, object: &Value, deletion: &Deletion) -> Result<(), Status> {
    let preconditions = [
        ("UID", &deletion.uid, "uid", "deleted and then recreated"),
        (
            "ResourceVersion",
            &deletion.version,
            "resourceVersion",
            "modified",
        ),
    ];
    for (what, expected, name, happened) in preconditions {
        let found = meta::text(object, name);
        if let Some(expected) = expected
            && expected != found
        {
            // Here alone, upstream names the kind where the resource should be.
            let about = About {
                kind: kind.kind.clone(),
                ..meta::about(kind, meta::text(object, "name"))
            };
            let why = format!(
                "the {what} in the precondition ({expected}) does not match the {what} in record ({found}). The object \
                 might have been {happened}"
            );
            return Err(Status::conflict(about, &why));
        }
    }
    strategy::may_delete(kind, object)
}

/// The object, marked as being deleted. `None` if nothing holds it, so that it can be deleted at once.
fn marked(kind: &Kind, object: &Value, deletion: &Deletion, now: i64) -> Option<Value> {
    let mut new = object.clone();
    let mut finalizers: Vec<String> = meta::finalizers(object)
        .into_iter()
        .map(str::to_owned)
        .collect();
    let is_decided = finalizers
        .iter()
        .any(|one| one == ORPHAN || one == FOREGROUND);
    let by_default = (!is_decided && strategy::orphans_by_default(kind)).then_some("Orphan");
    let policy = deletion.policy.as_deref().or(by_default);
    if policy.is_some() {
        finalizers.retain(|one| one != ORPHAN && one != FOREGROUND);
    }
    match policy {
        Some("Orphan") => finalizers.push(ORPHAN.to_owned()),
        Some("Foreground") => finalizers.push(FOREGROUND.to_owned()),
        _ => {}
    }
    if let Some(own) = strategy::finalizer_of_deletion(kind)
        && !meta::is_being_deleted(object)
        && !finalizers.iter().any(|one| one == own)
    {
        finalizers.push(own.to_owned());
    }
    let metadata = meta::of(&mut new);
    if finalizers.is_empty() {
        metadata.remove("finalizers");
    } else {
        metadata.insert("finalizers", json!(finalizers));
    }
    let grace = strategy::grace(kind, object, deletion.grace);
    if grace == 0 && !strategy::is_held(kind, &new) {
        return None;
    }
    let was_marked = meta::is_being_deleted(object);
    let metadata = meta::of(&mut new);
    let left = metadata
        .get("deletionGracePeriodSeconds")
        .and_then(Value::as_i64);
    if !was_marked || left.is_some_and(|left| grace < left) {
        metadata.insert(
            "deletionTimestamp",
            meta::timestamp(now.saturating_add(grace)).into(),
        );
        metadata.insert("deletionGracePeriodSeconds", json!(grace));
        if kind.counts_generations
            && !was_marked
            && let Some(generation) = metadata.get("generation").and_then(Value::as_i64)
        {
            metadata.insert("generation", json!(generation + 1));
        }
    }
    strategy::marking(kind, &mut new);
    if deletion.is_eviction {
        let condition = json!({
            "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
            "message": "Eviction API: evicting",
        });
        meta::set_condition(&mut new, condition, now);
    }
    Some(new)
}

/// The answer to a delete after which the object is gone.
fn success(kind: &Kind, object: &Value) -> Value {
    let mut details = json!({
        "name": meta::text(object, "name"),
        "kind": kind.plural,
        "uid": meta::text(object, "uid"),
    });
    if !kind.group.is_empty() {
        details["group"] = json!(kind.group);
    }
    json!({
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": details,
    })
}
