//! Content negotiation: the `Accept` and `Content-Type` headers.

use holdfast_machinery::meta::status::{Reason, Status};
use holdfast_machinery::patch::PatchType;
use holdfast_machinery::printers::IncludeObject;
use holdfast_machinery::scheme::api_resource::ApiResource;
use holdfast_machinery::serializer::decode::MediaType;
use http::HeaderMap;
use http::header::{ACCEPT, ACCEPT_ENCODING, CONTENT_TYPE, USER_AGENT};

use super::path::{Query, Target};

/// The media type of protobuf.
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// The representation in which an object or a list is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Representation {
    /// The whole object.
    #[default]
    Object,
    /// `as=Table`.
    Table,
    /// `as=PartialObjectMetadata`, or `as=PartialObjectMetadataList` for a list.
    Metadata,
}

/// The encoding of a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    #[default]
    Json,
    IndentedJson,
    Yaml,
    Protobuf,
}

/// One entry of an `Accept` header.
struct Clause<'a> {
    media_type: &'a str,
    parameters: Vec<(&'a str, &'a str)>,
}

impl<'a> Clause<'a> {
    fn all(headers: &'a HeaderMap) -> impl Iterator<Item = Clause<'a>> {
        let values = headers.get_all(ACCEPT).into_iter();
        let values = values.filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).map(|clause| {
            let mut parts = clause.split(';').map(str::trim);
            let media_type = parts.next().unwrap_or_default();
            let parameters = parts.filter_map(|part| part.split_once('=')).collect();
            Clause {
                media_type,
                parameters,
            }
        })
    }

    fn parameter(&self, name: &str) -> &'a str {
        let found = self.parameters.iter().find(|(item, _)| *item == name);
        found.map_or("", |(_, value)| value)
    }

    fn is_json(&self) -> bool {
        matches!(
            self.media_type,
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
        "only the following media types are accepted: application/json, application/yaml, application/vnd.kubernetes.protobuf",
    )
}

/// Negotiates the format of the response.
pub(crate) fn negotiate(
    headers: &HeaderMap,
    verb: &str,
    resource: &ApiResource,
    target: &Target,
    query: &Query,
    now: i64,
) -> Result<MediaTypeOptions, Status> {
    let has_tables = matches!(target.subresource.as_str(), "" | "status" | "scale")
        && resource.supports_verb("get");
    let (representation, encoding) = match negotiate_representation(headers, resource, has_tables)?
    {
        (_, Encoding::Yaml) if verb == "watch" => return Err(not_acceptable()),
        (representation, Encoding::Json) if wants_indentation(headers, query) => {
            (representation, Encoding::IndentedJson)
        }
        negotiated => negotiated,
    };
    let include = match query.get("includeObject") {
        "" | "Metadata" => IncludeObject::Metadata,
        "Object" => IncludeObject::Object,
        "None" => IncludeObject::None,
        other => {
            return Err(Status::bad_request(format!(
                "unknown includeObject: {other:?}"
            )));
        }
    };
    Ok(MediaTypeOptions {
        representation,
        encoding,
        include,
        accepts_gzip: accepts_gzip(headers),
        now,
    })
}

/// Returns whether the client has asked for indented JSON, or is a program whose output people read.
fn wants_indentation(headers: &HeaderMap, query: &Query) -> bool {
    let agent = headers
        .get(USER_AGENT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default();
    match query.get("pretty") {
        "" => ["curl", "Wget", "Mozilla"]
            .iter()
            .any(|name| agent.starts_with(name)),
        value => matches!(value, "1" | "t" | "T" | "true" | "TRUE" | "True"),
    }
}

/// Returns the negotiated representation and encoding. `has_tables` is false for reviews and for subresources that have
/// no other representation. Tables and complete custom resources are not sent as protobuf.
fn negotiate_representation(
    headers: &HeaderMap,
    resource: &ApiResource,
    has_tables: bool,
) -> Result<(Representation, Encoding), Status> {
    if !headers.contains_key(ACCEPT) {
        return Ok((Representation::Object, Encoding::Json));
    }
    for clause in Clause::all(headers) {
        let encoding = match clause.media_type {
            PROTOBUF => Encoding::Protobuf,
            "application/yaml" => Encoding::Yaml,
            _ if clause.is_json() => Encoding::Json,
            _ => continue,
        };
        let is_protobuf = encoding == Encoding::Protobuf;
        let representation = match clause.parameter("as") {
            "" if is_protobuf && resource.custom.is_some() => continue,
            "" => Representation::Object,
            "Table" if clause.is_meta_v1() && has_tables && !is_protobuf => Representation::Table,
            "PartialObjectMetadata" | "PartialObjectMetadataList"
                if clause.is_meta_v1() && has_tables =>
            {
                Representation::Metadata
            }
            _ => continue,
        };
        return Ok((representation, encoding));
    }
    Err(not_acceptable())
}

/// Returns whether the client prefers errors as protobuf. Errors have one representation, so clauses that name another
/// are ignored.
pub(crate) fn prefers_protobuf_errors(headers: &HeaderMap) -> bool {
    let mut clauses = Clause::all(headers).filter(|clause| clause.parameter("as").is_empty());
    let first = clauses.find(|clause| clause.media_type == PROTOBUF || clause.is_json());
    first.is_some_and(|clause| clause.media_type == PROTOBUF)
}

/// Returns whether the client accepts a document as JSON.
pub(crate) fn accepts_json(headers: &HeaderMap) -> bool {
    let mut clauses = Clause::all(headers).filter(|clause| clause.parameter("as").is_empty());
    !headers.contains_key(ACCEPT) || clauses.any(|clause| clause.is_json())
}

/// Returns whether the client prefers OpenAPI v2 as protobuf, as kubectl does.
pub(crate) fn prefers_protobuf_openapi(headers: &HeaderMap) -> bool {
    let known = [
        "application/com.github.proto-openapi.spec.v2@v1.0+protobuf",
        "application/com.github.proto-openapi.spec.v2.v1.0+protobuf",
    ];
    let first =
        Clause::all(headers).find(|clause| clause.is_json() || known.contains(&clause.media_type));
    first.is_some_and(|clause| !clause.is_json())
}

/// Returns whether the client prefers aggregated discovery.
pub(crate) fn prefers_aggregated_discovery(headers: &HeaderMap) -> bool {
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

/// Returns whether the client accepts gzip.
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let value = headers
        .get(ACCEPT_ENCODING)
        .and_then(|value| value.to_str().ok());
    value.is_some_and(|value| {
        let mut codings = value.split(',').map(str::trim);
        codings.any(|coding| {
            coding == "gzip" || coding.starts_with("gzip;") && !coding.ends_with("q=0")
        })
    })
}

fn content_type(headers: &HeaderMap) -> &str {
    let value = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    value
        .and_then(|value| value.split(';').next())
        .unwrap_or_default()
        .trim()
}

/// Returns the media type of the request body.
pub(crate) fn media_type(headers: &HeaderMap) -> Result<MediaType, Status> {
    match content_type(headers) {
        "application/json" | "" => Ok(MediaType::Json),
        "application/yaml" => Ok(MediaType::Yaml),
        PROTOBUF => Ok(MediaType::Protobuf),
        _ => Err(Status::new(
            Reason::UnsupportedMediaType,
            "the body of the request was in an unknown format - accepted media types include: application/json, \
             application/yaml, application/vnd.kubernetes.protobuf",
        )),
    }
}

/// Returns the patch type, or `None` for server-side apply. Custom resources do not support strategic merge patches.
pub(crate) fn patch_type(
    headers: &HeaderMap,
    resource: &ApiResource,
) -> Result<Option<PatchType>, Status> {
    let is_builtin = resource.custom.is_none();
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

/// The negotiated format of a response.
#[derive(Clone, Debug, Default)]
pub(crate) struct MediaTypeOptions {
    pub(crate) representation: Representation,
    pub(crate) encoding: Encoding,
    pub(crate) include: IncludeObject,
    pub(crate) accepts_gzip: bool,
    /// The time of the request in seconds since the Unix epoch. Tables compute ages from it.
    pub(crate) now: i64,
}

impl MediaTypeOptions {
    pub(crate) fn is_protobuf(&self) -> bool {
        self.encoding == Encoding::Protobuf
    }
}

#[cfg(test)]
mod tests {
    use holdfast_machinery::scheme::api_resource::Scheme;

    use super::*;

    fn accepting(value: &'static str) -> HeaderMap {
        HeaderMap::from_iter([(ACCEPT, value.parse().unwrap())])
    }

    #[test]
    fn first_acceptable_representation_wins() {
        let table = accepting(
            "application/json;as=Table;v=v1;g=meta.k8s.io,application/json;as=Table;v=v1beta1;g=meta.k8s.io,application/json",
        );
        let pods = Scheme::builtin().find_resource("", "v1", "pods").unwrap();
        let representation =
            |headers: &HeaderMap, has_tables| negotiate_representation(headers, pods, has_tables);
        assert_eq!(
            representation(&table, true),
            Ok((Representation::Table, Encoding::Json))
        );
        assert_eq!(
            representation(&table, false),
            Ok((Representation::Object, Encoding::Json))
        );
        let typed = accepting("application/vnd.kubernetes.protobuf,application/json");
        assert_eq!(
            representation(&typed, true),
            Ok((Representation::Object, Encoding::Protobuf))
        );
        assert!(prefers_protobuf_errors(&typed));
        let metadata = accepting(
            "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json",
        );
        assert_eq!(
            representation(&metadata, true),
            Ok((Representation::Metadata, Encoding::Protobuf))
        );
        assert!(!prefers_protobuf_errors(&metadata));
        let table = accepting(
            "application/vnd.kubernetes.protobuf;as=Table;v=v1;g=meta.k8s.io,application/json",
        );
        assert_eq!(
            representation(&table, true),
            Ok((Representation::Object, Encoding::Json))
        );
        assert_eq!(
            representation(&accepting("*/*"), true),
            Ok((Representation::Object, Encoding::Json))
        );
        let none = representation(&accepting("text/html"), true).unwrap_err();
        assert_eq!(none.reason, Reason::NotAcceptable);
        assert!(prefers_aggregated_discovery(&accepting(
            "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json"
        )));
        assert!(!prefers_aggregated_discovery(&accepting(
            "application/json"
        )));
    }
}
