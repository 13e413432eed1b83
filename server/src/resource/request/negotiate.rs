//! What a client wants to get, and what it sends: `Accept` and `Content-Type`.

use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::patch::PatchType;
use holdfast_machinery::printers::Include;
use holdfast_machinery::scheme::kind::Kind;
use holdfast_machinery::serializer::decode::Media;
use http::HeaderMap;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE};

use super::path::{Query, Target};
use crate::resource::reply::Wish;

/// The media type of protobuf.
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// The form in which an object or a list is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Form {
    /// The whole object.
    #[default]
    Whole,
    /// `as=Table`.
    Table,
    /// `as=PartialObjectMetadata`, or of a list `as=PartialObjectMetadataList`.
    Metadata,
}

/// One entry of an `Accept` header.
struct Clause<'a> {
    media: &'a str,
    parameters: Vec<(&'a str, &'a str)>,
}

impl<'a> Clause<'a> {
    fn all(headers: &'a HeaderMap) -> impl Iterator<Item = Clause<'a>> {
        let texts = headers.get_all(ACCEPT).into_iter();
        let texts = texts.filter_map(|text| text.to_str().ok());
        texts.flat_map(|text| text.split(',')).map(|clause| {
            let mut parts = clause.split(';').map(str::trim);
            let media = parts.next().unwrap_or_default();
            let parameters = parts.filter_map(|part| part.split_once('=')).collect();
            Clause { media, parameters }
        })
    }

    fn parameter(&self, name: &str) -> &'a str {
        let found = self.parameters.iter().find(|(one, _)| *one == name);
        found.map_or("", |(_, value)| value)
    }

    fn is_json(&self) -> bool {
        matches!(
            self.media,
            "application/json" | "application/*" | "*/*" | ""
        )
    }

    fn is_meta_v1(&self) -> bool {
        self.parameter("g") == "meta.k8s.io" && matches!(self.parameter("v"), "v1")
    }
}

fn not_acceptable() -> Status {
    Status::new(
        Reason::NotAcceptable,
        "only the following media types are accepted: application/json, application/vnd.kubernetes.protobuf",
    )
}

/// How the client wants its answer.
pub(crate) fn wish(
    headers: &HeaderMap,
    kind: &Kind,
    target: &Target,
    query: &Query,
    now: i64,
) -> Result<Wish, Status> {
    let has_tables = matches!(target.subresource.as_str(), "" | "status" | "scale");
    let (form, is_binary) = form(headers, kind, has_tables)?;
    let include = match query.text("includeObject") {
        "" | "Metadata" => Include::Metadata,
        "Object" => Include::Object,
        "None" => Include::None,
        other => {
            return Err(Status::bad_request(format!(
                "unknown includeObject: {other:?}"
            )));
        }
    };
    Ok(Wish {
        form,
        is_binary,
        include,
        takes_gzip: takes_gzip(headers),
        now,
    })
}

/// The form that the client asked for, and whether it wants protobuf. `has_tables` is false for subresources that are only
/// sent whole. Tables are only sent as JSON, and so are whole objects of custom kinds.
fn form(headers: &HeaderMap, kind: &Kind, has_tables: bool) -> Result<(Form, bool), Status> {
    if !headers.contains_key(ACCEPT) {
        return Ok((Form::Whole, false));
    }
    for clause in Clause::all(headers) {
        let is_binary = clause.media == PROTOBUF;
        if !is_binary && !clause.is_json() {
            continue;
        }
        let form = match clause.parameter("as") {
            "" if is_binary && kind.custom.is_some() => continue,
            "" => Form::Whole,
            "Table" if clause.is_meta_v1() && has_tables && !is_binary => Form::Table,
            "PartialObjectMetadata" | "PartialObjectMetadataList"
                if clause.is_meta_v1() && has_tables =>
            {
                Form::Metadata
            }
            _ => continue,
        };
        return Ok((form, is_binary));
    }
    Err(not_acceptable())
}

/// Whether the client prefers errors as protobuf. These have only one form, so clauses that name another do not count.
pub(crate) fn takes_binary_errors(headers: &HeaderMap) -> bool {
    let mut clauses = Clause::all(headers).filter(|clause| clause.parameter("as").is_empty());
    let first = clauses.find(|clause| clause.media == PROTOBUF || clause.is_json());
    first.is_some_and(|clause| clause.media == PROTOBUF)
}

/// Whether the client takes a document as JSON.
pub(crate) fn takes_json(headers: &HeaderMap) -> bool {
    let mut clauses = Clause::all(headers).filter(|clause| clause.parameter("as").is_empty());
    !headers.contains_key(ACCEPT) || clauses.any(|clause| clause.is_json())
}

/// Whether the client prefers the binary form of OpenAPI version 2, as kubectl does.
pub(crate) fn takes_binary_openapi(headers: &HeaderMap) -> bool {
    let known = [
        "application/com.github.proto-openapi.spec.v2@v1.0+protobuf",
        "application/com.github.proto-openapi.spec.v2.v1.0+protobuf",
    ];
    let first =
        Clause::all(headers).find(|clause| clause.is_json() || known.contains(&clause.media));
    first.is_some_and(|clause| !clause.is_json())
}

/// Whether the client wants discovery in one document.
pub(crate) fn takes_aggregated(headers: &HeaderMap) -> bool {
    let mut clauses = Clause::all(headers);
    let first = clauses.find(|clause| {
        clause.is_json() && matches!(clause.parameter("as"), "" | "APIGroupDiscoveryList")
    });
    first.is_some_and(|clause| {
        clause.parameter("as") == "APIGroupDiscoveryList"
            && clause.parameter("g") == "apidiscovery.k8s.io"
            && clause.parameter("v") == "v2"
    })
}

/// Whether answers may be compressed.
pub(crate) fn takes_gzip(headers: &HeaderMap) -> bool {
    let text = headers
        .get(ACCEPT_ENCODING)
        .and_then(|text| text.to_str().ok());
    text.is_some_and(|text| {
        let mut codings = text.split(',').map(str::trim);
        codings.any(|coding| {
            coding == "gzip" || coding.starts_with("gzip;") && !coding.ends_with("q=0")
        })
    })
}

fn content_type(headers: &HeaderMap) -> &str {
    let text = headers
        .get(CONTENT_TYPE)
        .and_then(|text| text.to_str().ok());
    text.and_then(|text| text.split(';').next())
        .unwrap_or_default()
        .trim()
}

/// The format of a body.
pub(crate) fn media(headers: &HeaderMap) -> Result<Media, Status> {
    match content_type(headers) {
        "application/json" | "" => Ok(Media::Json),
        "application/yaml" => Ok(Media::Yaml),
        PROTOBUF => Ok(Media::Protobuf),
        _ => Err(Status::new(
            Reason::UnsupportedMediaType,
            "the body of the request was in an unknown format - accepted media types include: application/json, \
             application/yaml, application/vnd.kubernetes.protobuf",
        )),
    }
}

/// What kind of patch a body is; `None` for an apply. Custom kinds take no strategic patch.
pub(crate) fn patch_type(headers: &HeaderMap, kind: &Kind) -> Result<Option<PatchType>, Status> {
    let is_builtin = kind.custom.is_none();
    match content_type(headers) {
        "application/json-patch+json" => Ok(Some(PatchType::Json)),
        "application/merge-patch+json" => Ok(Some(PatchType::Merge)),
        "application/strategic-merge-patch+json" if is_builtin => Ok(Some(PatchType::Strategic)),
        "application/apply-patch+yaml" => Ok(None),
        _ => {
            let strategic = if is_builtin {
                "application/strategic-merge-patch+json, "
            } else {
                ""
            };
            let message = format!(
                "the body of the request was in an unknown format - accepted media types include: \
                 application/json-patch+json, application/merge-patch+json, {strategic}application/apply-patch+yaml"
            );
            Err(Status::new(Reason::UnsupportedMediaType, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::scheme::kind::Kinds;

    use super::*;

    fn accepting(text: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(ACCEPT, text.parse().unwrap())])
    }

    #[test]
    fn the_first_accepted_form_that_can_be_served_wins() {
        let table = accepting(
            "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json",
        );
        let pods = Kinds::builtin().at("", "v1", "pods").unwrap();
        let form = |headers: &HeaderMap, has_tables| form(headers, pods, has_tables);
        assert_eq!(form(&table, true), Ok((Form::Table, false)));
        assert_eq!(form(&table, false), Ok((Form::Whole, false)));
        let typed = accepting("application/vnd.kubernetes.protobuf,application/json");
        assert_eq!(form(&typed, true), Ok((Form::Whole, true)));
        assert!(takes_binary_errors(&typed));
        let metadata = accepting(
            "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json",
        );
        assert_eq!(form(&metadata, true), Ok((Form::Metadata, true)));
        assert!(!takes_binary_errors(&metadata));
        let table = accepting(
            "application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io,application/json",
        );
        assert_eq!(form(&table, true), Ok((Form::Whole, false)));
        assert_eq!(form(&accepting("*/*"), true), Ok((Form::Whole, false)));
        let none = form(&accepting("text/html"), true).unwrap_err();
        assert_eq!(none.reason, Reason::NotAcceptable);
        assert!(takes_aggregated(&accepting(
            "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json"
        )));
        assert!(!takes_aggregated(&accepting("application/json")));
    }
}
