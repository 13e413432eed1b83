//! Reads objects: get and list here, and `watch`. `pick` chooses objects by selectors, and watches share a `feed`.

pub(crate) mod feed;
pub(crate) mod pick;
mod watch;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{About, Fault, FieldError, Reason, Status};
use holdfast_machinery::scheme::kind::Kind;
use holdfast_proto::etcd::etcdserverpb::RangeRequest;
use http::StatusCode;

use self::pick::Wanted;
pub(crate) use self::watch::{begin_line, end_line, previous};
use crate::resource::objects::end_of_prefix;
use crate::resource::reply::{List, Reply};
use crate::resource::request::Request;
use crate::resource::request::negotiate::Form;
use crate::resource::{Api, error, strategy};

impl Api {
    /// Answers a request for one object.
    pub(crate) async fn get(&self, request: &Request) -> Result<Reply, Status> {
        self.catch_up(&request.kind, version(request)?).await?;
        let found = self.registry.look_as(&request.kind, &request.key()).await?;
        let found = found.ok_or_else(|| Status::not_found(request.about()))?;
        if request.wish.form == Form::Whole {
            let mut json = Vec::new();
            found.write_json(&request.kind, &mut json)?;
            return Ok(Reply::json(StatusCode::OK, json));
        }
        let object = found.value(&request.kind)?;
        Ok(Reply::object(
            StatusCode::OK,
            &request.kind,
            &object,
            &request.wish,
        ))
    }

    /// Answers a request for a list.
    pub(crate) async fn list(&self, request: &Request) -> Result<Reply, Status> {
        let kind = &request.kind;
        let selection = request.selection()?;
        let limit = request.query.number("limit").unwrap_or(0).max(0);
        let token = request.query.text("continue");
        let prefix = kind.key(&request.target.namespace, "");
        let from = match token {
            "" => Start::of(request, limit)?,
            token => {
                check_continued(request)?;
                Start::continued(token, &prefix)?
            }
        };
        self.catch_up(kind, from.wait).await?;
        let view = self.registry.reader().view();
        let revision = match from.exactly {
            Some(revision) if revision > view.revision => {
                return Err(error::too_large(revision, view.revision));
            }
            Some(revision) => revision,
            None => view.revision,
        };
        let is_expired = |error: Status| match error.reason {
            Reason::Expired if !token.is_empty() => expired_token(&from.key, &prefix),
            Reason::Expired => Status::new(
                Reason::Expired,
                "The resourceVersion for the provided list is too old.",
            ),
            _ => error,
        };
        let (records, has_more, remaining) = if selection.selector.is_everything() {
            let range = RangeRequest {
                key: Bytes::copy_from_slice(from.key.as_bytes()),
                range_end: end_of_prefix(&prefix),
                revision,
                limit,
                ..RangeRequest::default()
            };
            let found = self.registry.range(&view, &range);
            let mut found = found.map_err(is_expired)?;
            let records = &mut found.records;
            self.registry.convert_records(kind, records).await?;
            let left = found.count - found.records.len() as i64;
            (
                found.records,
                found.has_more,
                found.has_more.then_some(left),
            )
        } else {
            let wanted = Wanted {
                kind,
                namespace: &request.target.namespace,
                selection: &selection,
                from: &from.key,
                revision,
                limit,
            };
            let (records, has_more) = self.pick(&view, &wanted).await.map_err(is_expired)?;
            (records, has_more, None)
        };
        let last = records.last().filter(|_| has_more);
        let list = List {
            kind,
            revision,
            token: last.map(|last| continue_token(last.key(), revision, &prefix)),
            remaining,
        };
        list.reply(records, &request.wish).await
    }

    /// Waits until this member's state is new enough for a read.
    async fn catch_up(&self, kind: &Kind, version: Version) -> Result<(), Status> {
        // Secrets always need the leader: a partitioned member does not learn that a permission was revoked.
        if version == Version::Newest || strategy::is_secret(kind) {
            self.registry.barrier().await?;
        }
        match version {
            Version::At(revision) => self.registry.reach(revision).await,
            Version::Newest | Version::Any => Ok(()),
        }
    }
}

/// How new the objects must be that a client gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    Newest,
    Any,
    At(i64),
}

fn version(request: &Request) -> Result<Version, Status> {
    match request.query.text("resourceVersion") {
        "" => Ok(Version::Newest),
        "0" => Ok(Version::Any),
        text => revision(text).map(Version::At),
    }
}

/// A revision that a client names.
pub(super) fn revision(text: &str) -> Result<i64, Status> {
    text.parse()
        .ok()
        .filter(|revision| *revision >= 0)
        .ok_or_else(|| {
            // Go's numbers have one more bit, but no revision ever needs it.
            let why = match text.bytes().all(|byte| byte.is_ascii_digit()) {
                true if !text.is_empty() => "value out of range",
                _ => "invalid syntax",
            };
            let error = FieldError::new(
                "resourceVersion",
                Fault::Invalid,
                format!("strconv.ParseUint: parsing {text:?}: {why}"),
            )
            .of(text);
            options(&[error])
        })
}

/// The error for parameters that are not valid.
pub(super) fn options(errors: &[FieldError]) -> Status {
    let about = About {
        group: "meta.k8s.io".to_owned(),
        kind: "ListOptions".to_owned(),
        name: String::new(),
    };
    Status::invalid(about, errors)
}

/// Where a list begins, and at which revision.
struct Start {
    key: String,
    wait: Version,
    exactly: Option<i64>,
}

impl Start {
    fn of(request: &Request, limit: i64) -> Result<Self, Status> {
        let kind = &request.kind;
        let wait = version(request)?;
        let matching = request.query.text("resourceVersionMatch");
        check_match(request)?;
        let exactly = match (matching, wait) {
            ("", Version::At(revision)) if limit > 0 => Some(revision),
            ("Exact", Version::At(revision)) => Some(revision),
            _ => None,
        };
        Ok(Self {
            key: kind.key(&request.target.namespace, ""),
            wait,
            exactly,
        })
    }

    fn continued(token: &str, prefix: &str) -> Result<Self, Status> {
        let invalid = || {
            Status::bad_request("continue key is not valid: the token was not made by this server")
        };
        let bytes = URL_SAFE_NO_PAD
            .decode(token.trim_end_matches('='))
            .map_err(|_| invalid())?;
        let token: Value = serde_json::from_slice(&bytes).map_err(|_| invalid())?;
        let start = token["start"].as_str().ok_or_else(invalid)?;
        let revision = token["rv"].as_i64().ok_or_else(invalid)?;
        let is_odd = |part: &str| matches!(part, "." | "..");
        if token["v"] != "meta.k8s.io/v1"
            || revision == 0
            || start.is_empty()
            || start.split('/').any(is_odd)
        {
            return Err(invalid());
        }
        Ok(Self {
            key: format!("{prefix}{start}"),
            wait: if revision > 0 {
                Version::At(revision)
            } else {
                Version::Newest
            },
            exactly: (revision > 0).then_some(revision),
        })
    }
}

/// Checks that the parameters about versions fit together. Reports all errors.
fn check_match(request: &Request) -> Result<(), Status> {
    let query = &request.query;
    let (matching, version) = (
        query.text("resourceVersionMatch"),
        query.text("resourceVersion"),
    );
    let forbidden =
        |detail: &str| FieldError::new("resourceVersionMatch", Fault::Forbidden, detail);
    let mut errors = Vec::new();
    if !matching.is_empty() {
        if version.is_empty() {
            let detail = "resourceVersionMatch is forbidden unless resourceVersion is provided";
            errors.push(forbidden(detail));
        }
        if !query.text("continue").is_empty() {
            let detail = "resourceVersionMatch is forbidden when continue is provided";
            errors.push(forbidden(detail));
        }
        if !["Exact", "NotOlderThan"].contains(&matching) {
            let detail = "supported values: \"Exact\", \"NotOlderThan\", \"\"";
            let error = FieldError::new("resourceVersionMatch", Fault::NotSupported, detail);
            errors.push(error.of(matching));
        }
        if (matching, version) == ("Exact", "0") {
            let detail = "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"";
            errors.push(forbidden(detail));
        }
    }
    if query.has("sendInitialEvents") {
        let detail = "sendInitialEvents is forbidden for list";
        errors.push(FieldError::new(
            "sendInitialEvents",
            Fault::Forbidden,
            detail,
        ));
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(options(&errors))
}

fn check_continued(request: &Request) -> Result<(), Status> {
    check_match(request)?;
    match request.query.text("resourceVersion") {
        "" | "0" => Ok(()),
        _ => Err(Status::bad_request(
            "specifying resource version is not allowed when using continue",
        )),
    }
}

fn continue_token(last: &[u8], revision: i64, prefix: &str) -> String {
    let last = String::from_utf8_lossy(last.get(prefix.len()..).unwrap_or_default());
    let token = json!({ "v": "meta.k8s.io/v1", "rv": revision, "start": format!("{last}\0") });
    URL_SAFE_NO_PAD.encode(token.to_string())
}

/// The error for a token whose revision is compacted. It has a new token, which continues at the newest revision.
fn expired_token(key: &str, prefix: &str) -> Status {
    let start = key.strip_prefix(prefix).unwrap_or_default();
    let token = json!({ "v": "meta.k8s.io/v1", "rv": -1, "start": start });
    let mut status = Status::new(
        Reason::Expired,
        "The provided continue parameter is too old to display a consistent list result. You can start a new list \
         without the continue parameter, or use the continue token in this response to retrieve the remainder of the \
         results. Continuing with the provided token results in an inconsistent list - objects that were created, \
         modified, or deleted between the time the first chunk was returned and now may show up in the list.",
    );
    status.details.continue_token = Some(URL_SAFE_NO_PAD.encode(token.to_string()));
    status
}
