//! A request for objects, read once: who asks, for what, with which options, and in which form.

mod asked;
pub(crate) mod negotiate;
pub(crate) mod options;
pub(crate) mod path;

use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::apiextensions;
use holdfast_machinery::auth::{MASTERS, User};
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::selector::Selector;
use holdfast_machinery::meta::status::{About, Fault, FieldError, Reason, Status};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::scheme::schema::{Definition, Schemas};
use holdfast_machinery::serializer::decode::{Decoded, Media, decode};
use http::HeaderMap;
use http::header::USER_AGENT;

pub(crate) use self::asked::Asked;
use crate::resource::access::Pass;
use crate::resource::objects::glance::Selection;
use crate::resource::reply::Wish;
use crate::resource::request::path::{Query, Target};
use crate::resource::{Api, meta};

/// A request for objects.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) pass: Pass,
    /// As discovery names it.
    pub(crate) verb: &'static str,
    pub(crate) kind: Arc<Kind>,
    pub(crate) target: Target,
    pub(crate) query: Query,
    pub(crate) wish: Wish,
    pub(crate) headers: Arc<HeaderMap>,
    pub(crate) body: Bytes,
}

impl Api {
    /// A request of the server itself.
    pub(crate) fn own(
        &self,
        verb: &'static str,
        kind: &Arc<Kind>,
        namespace: &str,
        name: &str,
    ) -> Request {
        Request {
            pass: Pass {
                user: Arc::new(User::new("system:apiserver", &[MASTERS])),
                ..Pass::default()
            },
            verb,
            kind: kind.clone(),
            target: Target {
                namespace: namespace.to_owned(),
                name: name.to_owned(),
                ..Target::default()
            },
            query: Query::read(Some("fieldManager=holdfast")),
            wish: Wish {
                now: self.registry.now(),
                ..Wish::default()
            },
            headers: Arc::default(),
            body: Bytes::new(),
        }
    }
}

impl Request {
    /// The key of the object, or the common prefix of all keys of the collection.
    pub(crate) fn key(&self) -> String {
        self.kind.key(&self.target.namespace, &self.target.name)
    }

    /// The object that errors name.
    pub(crate) fn about(&self) -> About {
        meta::about(&self.kind, &self.target.name)
    }

    /// Whether the client wants a dry run, which writes nothing.
    pub(crate) fn is_dry_run(&self) -> bool {
        self.query.all("dryRun").any(|stage| stage == "All")
    }

    pub(crate) fn selector(&self) -> Result<Selector, Status> {
        Selector::read(
            &self.kind,
            self.query.text("labelSelector"),
            self.query.text("fieldSelector"),
        )
    }

    /// The same, to choose stored objects.
    pub(crate) fn selection(&self) -> Result<Selection, Status> {
        self.selector().map(Selection::new)
    }

    /// The name under which the client owns fields: the one that it gives, or that of its program.
    pub(crate) fn manager(&self) -> &str {
        let given = self.query.text("fieldManager");
        if !given.is_empty() {
            return given;
        }
        let agent = self
            .headers
            .get(USER_AGENT)
            .and_then(|agent| agent.to_str().ok());
        let program = agent
            .and_then(|agent| agent.split(['/', '\t']).next())
            .unwrap_or_default();
        &program[..program.len().min(options::MANAGER)]
    }

    /// Treats the faults that strict decoding found as `fieldValidation` says: as an error, as warnings, or not at all.
    pub(crate) fn judge(
        &self,
        faults: Vec<String>,
        warnings: &mut Vec<String>,
    ) -> Result<(), String> {
        match self.query.text("fieldValidation") {
            "Strict" if !faults.is_empty() => {
                return Err(format!("strict decoding error: {}", faults.join(", ")));
            }
            "Strict" | "Ignore" => {}
            _ => warnings.extend(faults),
        }
        Ok(())
    }

    /// Decodes a body that is an object of the kind.
    pub(crate) fn object(&self, warnings: &mut Vec<String>) -> Result<Value, Status> {
        let kind = &self.kind;
        let names = (&*kind.group, &*kind.version, &*kind.kind);
        let media = negotiate::media(&self.headers)?;
        let mut decoded = decode(media, &self.body, Schemas::builtin(), kind.schema)?;
        if kind.custom.is_some() && media != Media::Protobuf {
            check_custom_type(kind, &decoded.value)?;
        }
        check_type(&mut decoded.value, names)?;
        if let Some(custom) = &kind.custom {
            if media == Media::Protobuf {
                let message = "objects of custom kinds are sent as JSON or YAML, not as protobuf";
                return Err(Status::new(Reason::UnsupportedMediaType, message));
            }
            let repeated = decoded.faults;
            decoded = apiextensions::conform(custom, decoded.value)?;
            decoded.faults.splice(..0, repeated);
        }
        let Decoded { value, faults } = decoded;
        self.judge(faults, warnings).map_err(|why| {
            let (kind, version) = (&kind.kind, &kind.version);
            Status::bad_request(format!(
                "{kind} in version {version:?} cannot be handled as a {kind}: {why}"
            ))
        })?;
        Ok(value)
    }

    /// Decodes a body that is an object of another kind, such as a `Scale`.
    pub(crate) fn other(
        &self,

        (group, version, kind): (&str, &str, &str),
    ) -> Result<Value, Status> {
        let definition: Option<Definition> = Schemas::builtin().of_kind(group, version, kind);
        let mut value = decode(
            negotiate::media(&self.headers)?,
            &self.body,
            Schemas::builtin(),
            definition,
        )?
        .value;
        check_type(&mut value, (group, version, kind))?;
        Ok(value)
    }
}

/// For custom kinds, upstream has other words if a body is of another version or kind.
fn check_custom_type(kind: &Kind, value: &Value) -> Result<(), Status> {
    let other = |name: &str, wanted: &str| {
        value[name]
            .as_str()
            .filter(|said| !["", wanted].contains(said))
    };
    let expected = kind.api_version();
    if let Some(said) = other("apiVersion", &expected) {
        return Err(Status::bad_request(format!(
            "the API version in the data ({said}) does not match the expected API version ({expected})"
        )));
    }
    let Some(said) = other("kind", &kind.kind) else {
        return Ok(());
    };
    let about = About {
        kind: said.to_owned(),
        ..meta::about(kind, meta::text(value, "name"))
    };
    let error = FieldError::new("kind", Fault::Invalid, format!("must be {}", kind.kind));
    Err(Status::invalid(about, &[error.of(said)]))
}

/// Checks that a body has the wanted group, version and kind. Fields that the body leaves out are filled in.
fn check_type(value: &mut Value, wanted: (&str, &str, &str)) -> Result<(), Status> {
    let Some(fields) = value.as_object_mut() else {
        return Err(Status::bad_request(
            "the body of the request is not an object",
        ));
    };
    let text = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
    let api_version = api_version(wanted.0, wanted.1);
    let said_version = Some(text("apiVersion")).filter(|said| !said.is_empty());
    let said_kind = Some(text("kind")).filter(|said| !said.is_empty());
    let said_version = said_version.unwrap_or(&api_version);
    if let Some(why) = mismatch(said_version, said_kind.unwrap_or(wanted.2), wanted) {
        return Err(Status::bad_request(why));
    }
    fields.insert("apiVersion", api_version.into());
    fields.insert("kind", wanted.2.into());
    Ok(())
}

fn api_version(group: &str, version: &str) -> String {
    match group {
        "" => version.to_owned(),
        group => format!("{group}/{version}"),
    }
}

/// Why a body cannot be handled as the wanted kind, in upstream's words. `None` if it is of that kind.
pub(crate) fn mismatch(
    said_version: &str,
    said_kind: &str,
    (group, version, kind): (&str, &str, &str),
) -> Option<String> {
    let (said_group, short) = said_version.rsplit_once('/').unwrap_or(("", said_version));
    if (said_group, short, said_kind) == (group, version, kind) {
        return None;
    }
    let head = format!("{said_kind} in version {short:?} cannot be handled as a {kind}: ");
    if Schemas::builtin()
        .of_kind(said_group, short, said_kind)
        .is_none()
    {
        return Some(format!(
            "{head}no kind {said_kind:?} is registered for version {said_version:?} in scheme \
             \"pkg/api/legacyscheme/scheme.go:30\""
        ));
    }
    if (said_group, said_kind) == (group, kind) {
        let expected = api_version(group, version);
        return Some(format!(
            "the API version in the data ({said_version}) does not match the expected API version ({expected})"
        ));
    }
    // Upstream names the package of its unversioned kinds after the first part of the group.
    let package = match group.split('.').next() {
        None | Some("") => "core",
        Some(first) => first,
    };
    Some(format!(
        "{head}converting ({short}.{said_kind}) to ({package}.{kind}): unknown conversion"
    ))
}
