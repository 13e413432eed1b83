//! The `list` verb: pagination, continue tokens and `resourceVersionMatch`.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::meta::status::{ErrorType, FieldError, Reason, Status};

use super::get::{Freshness, freshness, invalid_list_options};
use crate::error;
use crate::registry::Registry;
use crate::request::Request;
use crate::response::{List, RestResponse};
use crate::storage::list::ListQuery;

impl Registry {
    /// Handles a list.
    pub(crate) async fn list(&self, request: &Request) -> Result<RestResponse, Status> {
        let resource = &request.resource;
        let predicate = request.predicate()?;
        let limit = request.query.get_int("limit").unwrap_or(0).max(0);
        let token = request.query.get("continue");
        let prefix = resource.key(&request.target.namespace, "");
        let from = match token {
            "" => ListStart::from_request(request, limit)?,
            token => {
                validate_continue(request)?;
                ListStart::from_continue_token(token, &prefix)?
            }
        };
        self.catch_up(resource, from.freshness).await?;
        let snapshot = self.storage.snapshot();
        let revision = match from.exact_revision {
            Some(revision) if revision > snapshot.revision => {
                return Err(error::resource_version_too_large(
                    revision,
                    snapshot.revision,
                ));
            }
            Some(revision) => revision,
            None => snapshot.revision,
        };
        let map_expired = |error: Status| match error.reason {
            Reason::Expired if !token.is_empty() => expired_token(&from.key, &prefix),
            Reason::Expired => Status::new(
                Reason::Expired,
                "The resourceVersion for the provided list is too old.",
            ),
            _ => error,
        };
        self.authorize_history(request, &snapshot, revision)
            .await
            .map_err(map_expired)?;
        let query = ListQuery {
            resource,
            namespace: &request.target.namespace,
            predicate: &predicate,
            from: &from.key,
            revision,
            limit,
        };
        let mut cursor = self
            .storage
            .list(&snapshot, &query)
            .await
            .map_err(map_expired)?;
        // A page of large objects ends before the limit, which the API allows.
        let has_more = limit > 0 && cursor.truncate();
        let total = match from.remaining {
            _ if !has_more || !predicate.selector.is_everything() => None,
            Some(total) => Some(total),
            None => Some(
                self.storage
                    .count(&snapshot, query.range())
                    .await
                    .map_err(map_expired)?,
            ),
        };
        drop(snapshot);
        let page = cursor.buffered();
        let remaining = total.map(|total| total.saturating_sub(page.len() as i64).max(1));
        let last = page.back().filter(|_| has_more);
        let list = List {
            resource,
            revision,
            token: last.map(|last| continue_token(&last.key, revision, remaining, &prefix)),
            remaining,
        };
        list.response(cursor, &request.output).await
    }
}

/// The key and the revision at which a list starts.
struct ListStart {
    key: String,
    freshness: Freshness,
    exact_revision: Option<i64>,
    /// The number of objects from the key on, if the previous page has counted them.
    remaining: Option<i64>,
}

impl ListStart {
    fn from_request(request: &Request, limit: i64) -> Result<Self, Status> {
        let resource = &request.resource;
        let freshness = freshness(request)?;
        let version_match = request.query.get("resourceVersionMatch");
        validate_resource_version_match(request)?;
        let exact_revision = match (version_match, freshness) {
            ("", Freshness::NotOlderThan(revision)) if limit > 0 => Some(revision),
            ("Exact", Freshness::NotOlderThan(revision)) => Some(revision),
            _ => None,
        };
        Ok(Self {
            key: resource.key(&request.target.namespace, ""),
            freshness,
            exact_revision,
            remaining: None,
        })
    }

    fn from_continue_token(token: &str, prefix: &str) -> Result<Self, Status> {
        let invalid = || {
            Status::bad_request(
                "continue key is not valid: the token was not issued by this server",
            )
        };
        let bytes = URL_SAFE_NO_PAD
            .decode(token.trim_end_matches('='))
            .map_err(|_| invalid())?;
        let token: Value = serde_json::from_slice(&bytes).map_err(|_| invalid())?;
        let start = token["start"].as_str().ok_or_else(invalid)?;
        let revision = token["rv"].as_i64().ok_or_else(invalid)?;
        let is_invalid = |segment: &str| matches!(segment, "." | "..");
        if token["v"] != "meta.k8s.io/v1"
            || revision == 0
            || start.is_empty()
            || start.split('/').any(is_invalid)
        {
            return Err(invalid());
        }
        Ok(Self {
            key: format!("{prefix}{start}"),
            freshness: if revision > 0 {
                Freshness::NotOlderThan(revision)
            } else {
                Freshness::MostRecent
            },
            exact_revision: (revision > 0).then_some(revision),
            remaining: token["remaining"].as_i64(),
        })
    }
}

/// Validates `resourceVersionMatch` and the parameters that it interacts with. Reports all errors.
fn validate_resource_version_match(request: &Request) -> Result<(), Status> {
    let query = &request.query;
    let (version_match, version) = (
        query.get("resourceVersionMatch"),
        query.get("resourceVersion"),
    );
    let forbidden =
        |detail: &str| FieldError::new("resourceVersionMatch", ErrorType::Forbidden, detail);
    let mut errors = Vec::new();
    if !version_match.is_empty() {
        if version.is_empty() {
            let detail = "resourceVersionMatch is forbidden unless resourceVersion is provided";
            errors.push(forbidden(detail));
        }
        if !query.get("continue").is_empty() {
            let detail = "resourceVersionMatch is forbidden when continue is provided";
            errors.push(forbidden(detail));
        }
        if !["Exact", "NotOlderThan"].contains(&version_match) {
            let detail = "supported values: \"Exact\", \"NotOlderThan\", \"\"";
            let error = FieldError::new("resourceVersionMatch", ErrorType::NotSupported, detail);
            errors.push(error.with_value(version_match));
        }
        if (version_match, version) == ("Exact", "0") {
            let detail = "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"";
            errors.push(forbidden(detail));
        }
    }
    if query.contains("sendInitialEvents") {
        let detail = "sendInitialEvents is forbidden for list";
        errors.push(FieldError::new(
            "sendInitialEvents",
            ErrorType::Forbidden,
            detail,
        ));
    }
    if errors.is_empty() {
        return Ok(());
    }
    Err(invalid_list_options(&errors))
}

fn validate_continue(request: &Request) -> Result<(), Status> {
    validate_resource_version_match(request)?;
    match request.query.get("resourceVersion") {
        "" | "0" => Ok(()),
        _ => Err(Status::bad_request(
            "specifying resource version is not allowed when using continue",
        )),
    }
}

fn continue_token(last: &[u8], revision: i64, remaining: Option<i64>, prefix: &str) -> String {
    let last = String::from_utf8_lossy(last.get(prefix.len()..).unwrap_or_default());
    let mut token = json!({ "v": "meta.k8s.io/v1", "rv": revision, "start": format!("{last}\0") });
    if let Some(remaining) = remaining {
        token["remaining"] = json!(remaining);
    }
    URL_SAFE_NO_PAD.encode(token.to_string())
}

/// Returns the error for a continue token whose revision is compacted. It includes a new token, which continues at the
/// latest revision.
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
