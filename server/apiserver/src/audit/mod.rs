//! The audit log: one JSON event per line, in the format of kube-apiserver.
//!
//! Requests never wait for the disk. If it cannot keep up, events are dropped, and a line in their place reports how
//! many.

pub(crate) mod file;

use std::io;
use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use holdfast_machinery::auth::audit::{Level, Policy, RequestAuditConfig, Stage};
use holdfast_machinery::auth::{Attributes, UserInfo};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::schema::Models;
use holdfast_machinery::serializer::decode::{MediaType, decode};
use holdfast_net::listener::Peer;

use self::file::RotatingFile;
use crate::error::REDACTED;
use crate::meta;
use crate::options::{AuditOptions, load_file};
use crate::request::info::RequestInfo;
use crate::request::{Request, negotiation};
use crate::response::RestResponse;
use crate::storage::predicate::Projection;

/// The maximum size of the events that a [`Backend`] queues.
pub const MAX_BUFFERED_BYTES: usize = 32 * 1024 * 1024;

/// The maximum size of a logged object, and of a logged client-supplied string.
const MAX_OBJECT_BYTES: usize = 1024 * 1024;
const MAX_STRING_BYTES: usize = 2048;

/// The maximum size of an annotation from admission.
const MAX_ANNOTATION_BYTES: usize = 16 * 1024;

/// How long shutdown waits for queued events.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Delivers audit events to the log's output.
pub trait Backend: Send + Sync {
    /// Queues one line without blocking. The line is dropped if [`MAX_BUFFERED_BYTES`] are already queued.
    fn write(&self, line: &str);

    /// Blocks until all queued lines are written, or until the deadline.
    fn flush(&self, deadline: Instant);
}

/// Returns the line that a backend writes in place of `count` dropped events.
pub fn lost_events_line(count: u64) -> String {
    let annotations = json!({ "holdfast/lost-events": count.to_string() });
    let event = json!({
    "kind": "Event", "apiVersion": "audit.k8s.io/v1",
    "stageTimestamp": format_micro_time(SystemTime::now()), "annotations": annotations,
    });
    format!("{event}\n")
}

pub(crate) struct Audit {
    policy: Policy,
    backend: Arc<dyn Backend>,
}

impl Audit {
    pub(crate) fn open(
        options: &AuditOptions,
        start_backend: impl FnOnce(Box<dyn Write + Send>) -> io::Result<Arc<dyn Backend>>,
    ) -> Result<Self, String> {
        let policy = options
            .policy
            .as_deref()
            .map(|path| load_file("audit-policy-file", path, Policy::parse));
        let policy = policy.transpose()?.unwrap_or_else(Policy::metadata_only);
        let describe_error = |error: io::Error| {
            format!(
                "--audit-log-path: {} cannot be used: {error}",
                options.path.display()
            )
        };
        let output: Box<dyn Write + Send> = match options.path.to_str() {
            Some("-") => Box::new(io::stdout()),
            _ => Box::new(RotatingFile::open(options).map_err(describe_error)?),
        };

        Ok(Self {
            policy,
            backend: start_backend(output).map_err(describe_error)?,
        })
    }

    /// Waits briefly for queued events to be written.
    pub(crate) fn flush(&self) {
        self.backend.flush(Instant::now() + FLUSH_TIMEOUT);
    }

    /// Creates the audit context of a request, as the policy specifies. `user` is `None` if authentication failed.
    pub(crate) fn begin(
        &self,
        peer: &Peer,
        info: &RequestInfo,
        user: Option<&UserInfo>,
    ) -> AuditContext {
        let (attrs, no_user) = (info.attributes(), UserInfo::default());
        let config = self.policy.evaluate(user.unwrap_or(&no_user), &attrs);
        if config.level == Level::None {
            return AuditContext::default();
        }
        let header = |name| {
            info.headers
                .get(name)
                .and_then(|value| value.to_str().ok())
                .map(truncate)
        };
        let forwarded = header("x-forwarded-for").unwrap_or_default();
        // Only the last address can be trusted: the client supplies the others.
        let mut sources: Vec<std::net::IpAddr> = forwarded
            .split(',')
            .filter_map(|item| item.trim().parse().ok())
            .collect();
        sources.push(peer.address.ip());
        let mut event = json!({
            "kind": "Event", "apiVersion": "audit.k8s.io/v1", "level": Value::from_serialize(&config.level), "auditID": info.id.to_str().ok(),
            "requestURI": truncate(info.uri.path_and_query().map_or("", |all| all.as_str())), "verb": attrs.verb,
            "user": Value::from_serialize(user.unwrap_or(&no_user)), "sourceIPs": Value::from_serialize(&sources),
            "userAgent": header("user-agent").unwrap_or_default(),
            "requestReceivedTimestamp": format_micro_time(SystemTime::now() - info.received_at.elapsed()),
        });
        if attrs.path.is_none() {
            event["objectRef"] = object_reference(&attrs);
        }
        let mut pending = PendingEvent {
            backend: self.backend.clone(),
            config,
            event,
            final_stage: Stage::ResponseComplete,
            redacts_errors: false,
        };
        match user {
            Some(_) => pending.write(Stage::RequestReceived),
            None => pending.final_stage = Stage::ResponseStarted,
        }
        AuditContext(Some(Box::new(pending)))
    }
}

/// The audit event of one request. The final stage is logged on drop, and therefore also if the client disconnects. The
/// default value logs nothing.
#[derive(Default)]
pub(crate) struct AuditContext(Option<Box<PendingEvent>>);

struct PendingEvent {
    backend: Arc<dyn Backend>,
    config: RequestAuditConfig,
    event: Value,
    final_stage: Stage,
    redacts_errors: bool,
}

impl AuditContext {
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn annotate(&mut self, name: &str, value: &str) {
        if let Some(pending) = &mut self.0 {
            pending.event["annotations"][name] = truncate(value).into();
        }
    }

    /// Adds the annotations of admission. They cannot replace earlier ones, such as the authorization decision.
    pub(crate) fn record_admission(&mut self, annotations: Vec<(String, String)>) {
        let Some(pending) = &mut self.0 else { return };
        for (name, value) in annotations {
            // A patch can contain secrets, so it is logged only together with the request body.
            let is_hidden =
                name.starts_with("patch.webhook.") && pending.config.level < Level::Request;
            if !is_hidden && pending.event["annotations"].get(truncate(&name)).is_none() {
                let value = &value[..value.floor_char_boundary(MAX_ANNOTATION_BYTES)];
                pending.event["annotations"][truncate(&name)] = value.into();
            }
        }
    }

    pub(crate) fn record_impersonation(&mut self, user: &UserInfo) {
        if let Some(pending) = &mut self.0 {
            pending.event["impersonatedUser"] = Value::from_serialize(user);
        }
    }

    /// Records the request body.
    pub(crate) fn record_request(&mut self, request: &Request) {
        let Some(pending) = self
            .0
            .as_mut()
            .filter(|pending| pending.config.level >= Level::Request && !request.body.is_empty())
        else {
            return;
        };
        // Patches are JSON or YAML.
        let read = |media_type| decode(media_type, &request.body, Models::builtin(), None).ok();
        let read = || {
            negotiation::media_type(&request.headers).map_or_else(
                |_| read(MediaType::Json).or_else(|| read(MediaType::Yaml)),
                read,
            )
        };
        let object = (request.body.len() <= MAX_OBJECT_BYTES)
            .then(read)
            .flatten();
        pending.attach("requestObject", object.map(|decoded| decoded.value));
    }

    /// Records the response body.
    pub(crate) fn record_response(&mut self, request: &Request, response: &RestResponse) {
        let Some(pending) = &mut self.0 else { return };
        if request.verb == "create" && request.target.name.is_empty() {
            let projected = response
                .json_body()
                .and_then(|json| Projection::new([["metadata", "name"]]).project_json(json));
            pending.set_name(meta::field(&projected.unwrap_or_default(), "name"));
        }
        if pending.config.level == Level::RequestResponse {
            let json = response
                .json_body()
                .filter(|json| json.len() <= MAX_OBJECT_BYTES);
            pending.attach(
                "responseObject",
                json.and_then(|json| serde_json::from_slice(json).ok()),
            );
        }
    }

    /// Records the status code of a successful response.
    pub(crate) fn record_status(&mut self, code: u16) {
        if let Some(pending) = &mut self.0 {
            pending.event["responseStatus"] = json!({ "metadata": {}, "code": code });
        }
    }

    /// Logs only the reason and the field paths of an error. Decoders, validation and webhooks all quote values.
    pub(crate) fn redact_errors(&mut self) {
        if let Some(pending) = &mut self.0 {
            pending.redacts_errors = true;
        }
    }

    pub(crate) fn record_error(&mut self, error: &Status) {
        if let Some(pending) = &mut self.0 {
            pending.set_name(
                error
                    .details
                    .object_ref
                    .as_ref()
                    .map_or("", |object_ref| &object_ref.name),
            );
            let (code, reason) = error.code_and_reason();
            let message = if pending.redacts_errors {
                &redacted_message(error)
            } else {
                &error.message
            };
            pending.event["responseStatus"] = json!({
                "metadata": {}, "status": "Failure", "reason": truncate(reason), "message": truncate(message),
                "code": code,
            });
        }
    }

    /// Logs the `ResponseStarted` stage of a long-running request.
    pub(crate) fn record_started(&mut self, code: u16) {
        self.record_status(code);
        if let Some(pending) = &mut self.0 {
            pending.write(Stage::ResponseStarted);
        }
    }
}

impl PendingEvent {
    fn write(&mut self, stage: Stage) {
        if !self.config.omit_stages.contains(&stage) {
            self.event["stage"] = Value::from_serialize(&stage);
            self.event["stageTimestamp"] = format_micro_time(SystemTime::now()).into();
            self.backend.write(&format!("{}\n", self.event));
        }
    }

    /// Sets the object name of a create, whose URL does not contain it.
    fn set_name(&mut self, name: &str) {
        if !name.is_empty()
            && self.event["verb"] == "create"
            && self.event["objectRef"]["name"].is_null()
        {
            self.event["objectRef"]["name"] = truncate(name).into();
        }
    }

    /// Adds an object to the event, or marks the event as truncated.
    fn attach(&mut self, field: &str, object: Option<Value>) {
        let Some(mut object) = object else {
            self.event["annotations"]["audit.k8s.io/truncated"] = "true".into();
            return;
        };
        if self.config.omit_managed_fields {
            let strip = |object: &mut Value| drop(meta::take_managed_fields(object));
            strip(&mut object);
            object
                .get_mut("items")
                .and_then(Value::as_array_mut)
                .into_iter()
                .flatten()
                .for_each(strip);
        }
        self.event[field] = object;
    }
}

impl Drop for PendingEvent {
    fn drop(&mut self) {
        if self.event["responseStatus"].is_null() {
            let message = "the client disconnected before the response; a write may or may not have been applied";
            self.event["responseStatus"] = json!({ "metadata": {}, "status": "Failure", "reason": "Timeout", "message": message, "code": 504 });
        }
        self.write(self.final_stage);
    }
}

fn redacted_message(error: &Status) -> String {
    let causes = error
        .details
        .causes
        .iter()
        .filter(|cause| !cause.field.is_empty());
    causes.fold(REDACTED.to_owned(), |message, cause| {
        message + "; " + &cause.field + ": " + &cause.reason
    })
}

fn object_reference(attrs: &Attributes<'_>) -> Value {
    let fields = [
        ("resource", attrs.resource),
        ("namespace", attrs.namespace),
        ("name", attrs.name),
        ("apiGroup", attrs.group),
        ("apiVersion", attrs.version),
        ("subresource", attrs.subresource),
    ];
    let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
    fields
        .map(|(name, value)| (name, truncate(value)))
        .collect()
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_STRING_BYTES)]
}

/// Formats a time as RFC 3339 with microseconds.
fn format_micro_time(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = meta::timestamp(since.as_secs().cast_signed());
    format!(
        "{}.{:06}Z",
        seconds.trim_end_matches('Z'),
        since.subsec_micros()
    )
}
