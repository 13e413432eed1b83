//! The audit log: who did what, one JSON object a line, in the form of kube-apiserver.
//!
//! No request waits for the disk. If the disk cannot keep up, events are dropped, and a line in their place says how many.

mod file;

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use holdfast_machinery::auth::audit::{Choice, Level, Policy, Stage};
use holdfast_machinery::auth::{Action, User};
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::Status;
use holdfast_machinery::scheme::schema::Schemas;
use holdfast_machinery::serializer::decode::{Media, decode};
use holdfast_net::listener::Peer;

use self::file::Rotating;
use super::{AuditSettings, read};
use crate::logging::Queue;
use crate::resource::meta;
use crate::resource::objects::glance::Fields;
use crate::resource::reply::Reply;
use crate::resource::request::{Asked, Request, negotiate};

/// How many bytes of events may wait for the disk.
const ROOM: usize = 32 * 1024 * 1024;

/// The longest object that is written down, and the longest text of a client.
const LONGEST_OBJECT: usize = 1024 * 1024;
const LONGEST_TEXT: usize = 2048;

/// How long the end of the process waits for the last events.
const PATIENCE: Duration = Duration::from_secs(2);

pub(crate) struct Audit {
    policy: Policy,
    queue: Arc<Queue>,
}

impl Audit {
    pub(super) fn open(settings: &AuditSettings) -> Result<Self, String> {
        let policy = settings
            .policy
            .as_deref()
            .map(|path| read("audit-policy-file", path, Policy::read));
        let policy = policy.transpose()?.unwrap_or_else(Policy::of_metadata);
        let refuse = |error: io::Error| {
            format!(
                "--audit-log-path: {} cannot be used: {error}",
                settings.path.display()
            )
        };
        let output: Box<dyn Write + Send> = match settings.path.to_str() {
            Some("-") => Box::new(io::stdout()),
            _ => Box::new(Rotating::open(settings).map_err(refuse)?),
        };
        let gap = |count: u64| {
            let annotations = json!({ "holdfast/lost-events": count.to_string() });
            let event = json!({ "kind": "Event", "apiVersion": "audit.k8s.io/v1", "stageTimestamp": precise(SystemTime::now()), "annotations": annotations });
            format!("{event}\n")
        };
        Ok(Self {
            policy,
            queue: Queue::start("audit", ROOM, output, gap).map_err(refuse)?,
        })
    }

    /// Waits a little for the events that are not written yet.
    pub(crate) fn flush(&self) {
        self.queue.flush(Instant::now() + PATIENCE);
    }

    /// Begins the trail of a request, if the policy wants one. A client who is not known has no user.
    pub(crate) fn begin(&self, peer: &Peer, asked: &Asked, user: Option<&User>) -> Trail {
        let (action, nobody) = (asked.action(), User::default());
        let choice = self.policy.choose(user.unwrap_or(&nobody), &action);
        if choice.level == Level::None {
            return Trail::default();
        }
        let header = |name| {
            asked
                .headers
                .get(name)
                .and_then(|value| value.to_str().ok())
                .map(short)
        };
        let forwarded = header("x-forwarded-for").unwrap_or_default();
        // Only the last address is certain: clients say the others.
        let mut sources: Vec<std::net::IpAddr> = forwarded
            .split(',')
            .filter_map(|one| one.trim().parse().ok())
            .collect();
        sources.push(peer.address.ip());
        let mut event = json!({
            "kind": "Event", "apiVersion": "audit.k8s.io/v1", "level": Value::of(&choice.level), "auditID": asked.id.to_str().ok(),
            "requestURI": short(asked.uri.path_and_query().map_or("", |all| all.as_str())), "verb": action.verb,
            "user": Value::of(user.unwrap_or(&nobody)), "sourceIPs": Value::of(&sources),
            "userAgent": header("user-agent").unwrap_or_default(),
            "requestReceivedTimestamp": precise(SystemTime::now() - asked.began.elapsed()),
        });
        if action.path.is_none() {
            event["objectRef"] = reference(&action);
        }
        let mut open = Open {
            queue: self.queue.clone(),
            choice,
            event,
            last: Stage::ResponseComplete,
        };
        match user {
            Some(_) => open.write(Stage::RequestReceived),
            None => open.last = Stage::ResponseStarted,
        }
        Trail(Some(Box::new(open)))
    }
}

/// What is written down of one request. Its last line is written when it is dropped, so also if the client leaves. The default
/// writes nothing.
#[derive(Default)]
pub(crate) struct Trail(Option<Box<Open>>);

struct Open {
    queue: Arc<Queue>,
    choice: Choice,
    event: Value,
    last: Stage,
}

impl Trail {
    pub(crate) fn is_kept(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn annotate(&mut self, name: &str, value: &str) {
        if let Some(open) = &mut self.0 {
            open.event["annotations"][name] = short(value).into();
        }
    }

    pub(crate) fn impersonated(&mut self, user: &User) {
        if let Some(open) = &mut self.0 {
            open.event["impersonatedUser"] = Value::of(user);
        }
    }

    /// Notes what a client has sent.
    pub(crate) fn sent(&mut self, request: &Request) {
        let Some(open) = self
            .0
            .as_mut()
            .filter(|open| open.choice.level >= Level::Request && !request.body.is_empty())
        else {
            return;
        };
        // Patches are JSON or YAML.
        let read = |media| decode(media, &request.body, Schemas::builtin(), None).ok();
        let read = || {
            negotiate::media(&request.headers)
                .map_or_else(|_| read(Media::Json).or_else(|| read(Media::Yaml)), read)
        };
        let object = (request.body.len() <= LONGEST_OBJECT).then(read).flatten();
        open.keep("requestObject", object.map(|decoded| decoded.value));
    }

    /// Notes what a client gets.
    pub(crate) fn replied(&mut self, request: &Request, reply: &Reply) {
        let Some(open) = &mut self.0 else { return };
        if request.verb == "create" && request.target.name.is_empty() {
            let seen = reply
                .whole_json()
                .and_then(|json| Fields::at([["metadata", "name"]]).of_json(json));
            open.name(meta::text(&seen.unwrap_or_default(), "name"));
        }
        if open.choice.level == Level::RequestResponse {
            let json = reply
                .whole_json()
                .filter(|json| json.len() <= LONGEST_OBJECT);
            open.keep(
                "responseObject",
                json.and_then(|json| serde_json::from_slice(json).ok()),
            );
        }
    }

    /// Notes the code of a good answer.
    pub(crate) fn answered(&mut self, code: u16) {
        if let Some(open) = &mut self.0 {
            open.event["responseStatus"] = json!({ "metadata": {}, "code": code });
        }
    }

    pub(crate) fn failed(&mut self, error: &Status) {
        if let Some(open) = &mut self.0 {
            open.name(error.details.about.as_ref().map_or("", |about| &about.name));
            open.event["responseStatus"] = json!({
                "metadata": {}, "status": "Failure", "reason": error.reason.name(), "message": short(&error.message),
                "code": error.reason.code(),
            });
        }
    }

    /// Notes that a watch has begun.
    pub(crate) fn started(&mut self) {
        self.answered(200);
        if let Some(open) = &mut self.0 {
            open.write(Stage::ResponseStarted);
        }
    }
}

impl Open {
    fn write(&mut self, stage: Stage) {
        if !self.choice.omitted.contains(&stage) {
            self.event["stage"] = Value::of(&stage);
            self.event["stageTimestamp"] = precise(SystemTime::now()).into();
            self.queue.add(&format!("{}\n", self.event), false);
        }
    }

    /// The path of a create does not name the object.
    fn name(&mut self, name: &str) {
        if !name.is_empty()
            && self.event["verb"] == "create"
            && self.event["objectRef"]["name"].is_null()
        {
            self.event["objectRef"]["name"] = short(name).into();
        }
    }

    /// Adds an object, or says that it is left out.
    fn keep(&mut self, field: &str, object: Option<Value>) {
        let Some(mut object) = object else {
            self.event["annotations"]["audit.k8s.io/truncated"] = "true".into();
            return;
        };
        if self.choice.omits_owners {
            let strip =
                |object: &mut Value| drop(crate::resource::objects::stored::take_owners(object));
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

impl Drop for Open {
    fn drop(&mut self) {
        if self.event["responseStatus"].is_null() {
            let message =
                "the client left before the answer; a change may or may not have happened";
            self.event["responseStatus"] = json!({ "metadata": {}, "status": "Failure", "reason": "Timeout", "message": message, "code": 504 });
        }
        self.write(self.last);
    }
}

fn reference(action: &Action<'_>) -> Value {
    let fields = [
        ("resource", action.resource),
        ("namespace", action.namespace),
        ("name", action.name),
        ("apiGroup", action.group),
        ("apiVersion", action.version),
        ("subresource", action.subresource),
    ];
    let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
    fields.map(|(name, value)| (name, short(value))).collect()
}

fn short(text: &str) -> &str {
    &text[..text.floor_char_boundary(LONGEST_TEXT)]
}

/// A time as RFC 3339, with microseconds.
fn precise(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = meta::timestamp(since.as_secs().cast_signed());
    format!(
        "{}.{:06}Z",
        seconds.trim_end_matches('Z'),
        since.subsec_micros()
    )
}
