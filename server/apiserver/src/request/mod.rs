//! Parsed requests: the user, the target, the options and the negotiated media types.

pub(crate) mod info;
pub(crate) mod negotiation;
pub(crate) mod options;
pub(crate) mod path;
pub(crate) mod recorder;

use std::sync::Arc;

use bytes::Bytes;
use holdfast_machinery::apiextensions;
use holdfast_machinery::auth::Attributes;
use holdfast_machinery::json::Value;
use holdfast_machinery::meta::status::{ErrorType, FieldError, ObjectRef, Reason, Status};
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::scheme::schema::{Model, Models};
use holdfast_machinery::selector::Selector;
use holdfast_machinery::serializer::decode::{Decoded, MediaType, decode};
use http::HeaderMap;
use http::header::USER_AGENT;

use self::negotiation::MediaTypeOptions;
use self::path::{Query, Target};
use self::recorder::Recorder;
use crate::authentication::preconditions::AuthContext;
use crate::flowcontrol::Bulkhead;
use crate::meta;
use crate::storage::predicate::SelectionPredicate;

/// A resource request.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) auth: AuthContext,
    /// The Kubernetes verb.
    pub(crate) verb: &'static str,
    pub(crate) resource: Arc<ApiResource>,
    pub(crate) target: Target,
    pub(crate) query: Query,
    pub(crate) output: MediaTypeOptions,
    pub(crate) headers: Arc<HeaderMap>,
    pub(crate) body: Bytes,
    /// Whether the server makes the request on its own behalf.
    pub(crate) is_internal: bool,
    /// Set for a write that may call admission webhooks.
    pub(crate) bulkhead: Option<Arc<Bulkhead>>,
    pub(crate) recorder: Recorder,
    pub(crate) deadline: Option<tokio::time::Instant>,
}

impl Request {
    /// Returns the time at which the request was received, in seconds since the Unix epoch.
    pub(crate) fn now(&self) -> i64 {
        self.output.now
    }

    /// Returns the key of the object, or the key prefix of the collection.
    pub(crate) fn key(&self) -> String {
        self.resource.key(&self.target.namespace, &self.target.name)
    }

    /// Returns the group, resource and name with which errors identify the object.
    pub(crate) fn object_ref(&self) -> ObjectRef {
        meta::object_ref(&self.resource, &self.target.name)
    }

    /// Returns the attributes with which another verb on the same target is authorized.
    pub(crate) fn attributes(&self, verb: &'static str) -> Attributes<'_> {
        Attributes {
            verb,
            group: &self.resource.group,
            version: &self.resource.version,
            resource: &self.resource.plural,
            subresource: &self.target.subresource,
            namespace: &self.target.namespace,
            name: &self.target.name,
            ..Attributes::default()
        }
    }

    /// Returns whether the request is a dry run.
    pub(crate) fn is_dry_run(&self) -> bool {
        self.query.get_all("dryRun").any(|stage| stage == "All")
    }

    pub(crate) fn selector(&self) -> Result<Selector, Status> {
        Selector::parse(
            &self.resource,
            self.query.get("labelSelector"),
            self.query.get("fieldSelector"),
        )
    }

    /// Returns the selectors as a predicate on stored objects.
    pub(crate) fn predicate(&self) -> Result<SelectionPredicate, Status> {
        self.selector().map(SelectionPredicate::new)
    }

    /// Returns the field manager: the `fieldManager` parameter, or else the product in the user agent.
    pub(crate) fn field_manager(&self) -> &str {
        let given = self.query.get("fieldManager");
        if !given.is_empty() {
            return given;
        }
        let agent = self
            .headers
            .get(USER_AGENT)
            .and_then(|agent| agent.to_str().ok());
        let product = agent
            .and_then(|agent| agent.split(['/', '\t']).next())
            .unwrap_or_default();
        &product[..product.len().min(options::MAX_FIELD_MANAGER_LENGTH)]
    }

    /// Handles strict decoding errors as `fieldValidation` specifies: fails, warns, or ignores them.
    pub(crate) fn handle_strict_errors(
        &self,
        strict_errors: Vec<String>,
        warnings: &mut Vec<String>,
    ) -> Result<(), String> {
        match self.query.get("fieldValidation") {
            "Strict" if !strict_errors.is_empty() => {
                return Err(format!(
                    "strict decoding error: {}",
                    strict_errors.join(", ")
                ));
            }
            "Strict" | "Ignore" => {}
            _ => warnings.extend(strict_errors),
        }
        Ok(())
    }

    /// Decodes the body as an object of the requested resource.
    pub(crate) fn decode_body(&self, warnings: &mut Vec<String>) -> Result<Value, Status> {
        let resource = &self.resource;
        let names = (&*resource.group, &*resource.version, &*resource.kind);
        let media_type = negotiation::media_type(&self.headers)?;
        let mut decoded = decode(media_type, &self.body, Models::builtin(), resource.schema)?;
        if resource.custom.is_some() && media_type != MediaType::Protobuf {
            check_custom_type(resource, &decoded.value)?;
        }
        check_type(&mut decoded.value, names)?;
        if let Some(crd_info) = &resource.custom {
            if media_type == MediaType::Protobuf {
                let message = "custom resources must be sent as JSON or YAML, not as protobuf";
                return Err(Status::new(Reason::UnsupportedMediaType, message));
            }
            let duplicates = decoded.strict_errors;
            decoded = apiextensions::coerce(crd_info, decoded.value)?;
            decoded.strict_errors.splice(..0, duplicates);
        }
        let Decoded {
            value,
            strict_errors,
        } = decoded;
        self.handle_strict_errors(strict_errors, warnings)
            .map_err(|message| {
                let (kind, version) = (&resource.kind, &resource.version);
                Status::bad_request(format!(
                    "{kind} in version {version:?} cannot be handled as a {kind}: {message}"
                ))
            })?;
        Ok(value)
    }

    /// Decodes the body as an object of another kind, such as `Scale`.
    pub(crate) fn decode_body_as(
        &self,

        (group, version, kind): (&str, &str, &str),
    ) -> Result<Value, Status> {
        let model: Option<Model> = Models::builtin().by_gvk(group, version, kind);
        let mut value = decode(
            negotiation::media_type(&self.headers)?,
            &self.body,
            Models::builtin(),
            model,
        )?
        .value;
        check_type(&mut value, (group, version, kind))?;
        Ok(value)
    }
}

/// Checks the `apiVersion` and `kind` of a custom resource, for which upstream has different error messages.
fn check_custom_type(resource: &ApiResource, value: &Value) -> Result<(), Status> {
    let other = |name: &str, expected_type: &str| {
        value[name]
            .as_str()
            .filter(|sent| !["", expected_type].contains(sent))
    };
    let expected = resource.api_version();
    if let Some(sent) = other("apiVersion", &expected) {
        return Err(Status::bad_request(format!(
            "the API version in the data ({sent}) does not match the expected API version ({expected})"
        )));
    }
    let Some(sent) = other("kind", &resource.kind) else {
        return Ok(());
    };
    let object_ref = ObjectRef {
        kind: sent.to_owned(),
        ..meta::object_ref(resource, meta::field(value, "name"))
    };
    let error = FieldError::new(
        "kind",
        ErrorType::Invalid,
        format!("must be {}", resource.kind),
    );
    Err(Status::invalid(object_ref, &[error.with_value(sent)]))
}

/// Checks that a body has the expected group, version and kind, and fills in those that it omits.
fn check_type(value: &mut Value, expected_type: (&str, &str, &str)) -> Result<(), Status> {
    let Some(fields) = value.as_object_mut() else {
        return Err(Status::bad_request(
            "the body of the request is not an object",
        ));
    };
    let text = |name: &str| fields.get(name).and_then(Value::as_str).unwrap_or_default();
    let api_version = api_version(expected_type.0, expected_type.1);
    let sent_version = Some(text("apiVersion")).filter(|sent| !sent.is_empty());
    let sent_kind = Some(text("kind")).filter(|sent| !sent.is_empty());
    let sent_version = sent_version.unwrap_or(&api_version);
    if let Some(message) = type_mismatch(
        sent_version,
        sent_kind.unwrap_or(expected_type.2),
        expected_type,
    ) {
        return Err(Status::bad_request(message));
    }
    fields.insert("apiVersion", api_version.into());
    fields.insert("kind", expected_type.2.into());
    Ok(())
}

fn api_version(group: &str, version: &str) -> String {
    match group {
        "" => version.to_owned(),
        group => format!("{group}/{version}"),
    }
}

/// Returns upstream's error message if a body is not of the expected kind.
pub(crate) fn type_mismatch(
    sent_version: &str,
    sent_kind: &str,
    (group, version, kind): (&str, &str, &str),
) -> Option<String> {
    let (sent_group, sent_bare_version) =
        sent_version.rsplit_once('/').unwrap_or(("", sent_version));
    if (sent_group, sent_bare_version, sent_kind) == (group, version, kind) {
        return None;
    }
    let prefix =
        format!("{sent_kind} in version {sent_bare_version:?} cannot be handled as a {kind}: ");
    if Models::builtin()
        .by_gvk(sent_group, sent_bare_version, sent_kind)
        .is_none()
    {
        return Some(format!(
            "{prefix}no kind {sent_kind:?} is registered for version {sent_version:?} in scheme \
             \"pkg/api/legacyscheme/scheme.go:30\""
        ));
    }
    if (sent_group, sent_kind) == (group, kind) {
        let expected = api_version(group, version);
        return Some(format!(
            "the API version in the data ({sent_version}) does not match the expected API version ({expected})"
        ));
    }
    // Upstream names the package of its internal types after the first label of the group.
    let package = match group.split('.').next() {
        None | Some("") => "core",
        Some(first) => first,
    };
    Some(format!(
        "{prefix}converting ({sent_bare_version}.{sent_kind}) to ({package}.{kind}): unknown conversion"
    ))
}
