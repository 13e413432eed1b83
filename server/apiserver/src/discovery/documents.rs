//! The discovery and OpenAPI documents, with their caching headers.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use holdfast_machinery::aggregation::RemoteApi;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::scheme::api_resource::Scheme;
use holdfast_machinery::{discovery, openapi};
use holdfast_net::body::Body;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, EXPIRES, IF_NONE_MATCH, LOCATION, VARY};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::request::negotiation;
use crate::request::path::Path;
use crate::response;
use crate::storage::codec;

const AGGREGATED_DISCOVERY: &str =
    "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

const PROTOBUF_OPENAPI: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

/// With more custom resource versions than this, the OpenAPI v2 document omits all of them.
const MAX_CUSTOM_RESOURCES_IN_V2: usize = 500;

/// Clients may cache a document indefinitely if its URL contains its hash.
const FAR_FUTURE: &str = "Fri, 31 Dec 2100 00:00:00 GMT";

/// The documents of a resource set. Each is built on first use, and shared by all responses, however slowly they are read.
pub(crate) struct Documents {
    scheme: Arc<Scheme>,
    remote: Arc<[Arc<RemoteApi>]>,
    /// The OpenAPI v3 documents of the built-in group versions. All resource sets share them.
    builtin: Arc<OnceLock<HashMap<String, Document>>>,
    core: OnceLock<Document>,
    groups: OnceLock<Document>,
    /// The protobuf form and the JSON form.
    openapi_2: [OnceLock<Document>; 2],
    openapi_3: OnceLock<OpenApi>,
}

#[derive(Clone)]
struct Document {
    bytes: Bytes,
    hash: String,
}

/// The OpenAPI v3 index, and each document with the hash in its URL.
struct OpenApi {
    index: Bytes,
    documents: HashMap<String, (String, OnceLock<Option<Document>>)>,
}

impl Document {
    fn from_value(value: &Value) -> Self {
        Self::from_bytes(codec::to_json(value).into())
    }

    fn from_bytes(bytes: Bytes) -> Self {
        let hash = discovery::hash(&bytes);
        Self { bytes, hash }
    }

    fn etag(&self) -> String {
        format!("\"{}\"", self.hash)
    }

    fn from_openapi(scheme: &Scheme, name: &str, hash: &str) -> Option<Self> {
        let document = openapi::document(scheme, name)?;
        Some(Self {
            bytes: codec::to_json(&document).into(),
            hash: hash.to_owned(),
        })
    }

    /// Responds with the document, or with 304 if the client's ETag matches. A 304 has no content type, because clients
    /// would apply it to their cached copy.
    pub(crate) fn respond(&self, headers: &HeaderMap, media_type: &'static str) -> Response<Body> {
        let etag = self.etag();
        let is_cached = headers
            .get_all(IF_NONE_MATCH)
            .iter()
            .filter_map(|text| text.to_str().ok())
            .any(|text| text.split(',').any(|item| item.trim() == etag));
        let mut response = if is_cached {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        } else {
            response::bytes_response(
                StatusCode::OK,
                HeaderValue::from_static(media_type),
                self.bytes.clone(),
            )
        };
        let headers = response.headers_mut();
        if let Ok(etag) = HeaderValue::from_str(&etag) {
            headers.insert(ETAG, etag);
        }
        headers.insert(VARY, HeaderValue::from_static("Accept"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("public"));
        response
    }
}

fn json_document(value: &Value) -> Response<Body> {
    response::bytes_response(
        StatusCode::OK,
        HeaderValue::from_static("application/json"),
        codec::to_json(value).into(),
    )
}

/// The Kubernetes release that this API implements, and its commit.
const RELEASE: &str = "v1.37.1";
const RELEASE_COMMIT: &str = "f78e722310e50bcaca9276be22276d9e91d91308";

/// Serves `/version`. `kubectl --match-server-version` compares `gitVersion`, `gitCommit` and `gitTreeState` with its
/// own, so Holdfast's version is in a field that clients only display.
pub(crate) fn version(holdfast_version: &str) -> Response<Body> {
    json_document(&json!({
        "major": "1",
        "minor": "37",
        "emulationMajor": "1",
        "emulationMinor": "37",
        "minCompatibilityMajor": "1",
        "minCompatibilityMinor": "36",
        "gitVersion": RELEASE,
        "gitCommit": RELEASE_COMMIT,
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": format!("holdfast-{holdfast_version}"),
        "compiler": "rustc",
        "platform": format!("{}/{}", std::env::consts::OS, match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        }),
    }))
}

impl Documents {
    pub(crate) fn new(scheme: Arc<Scheme>) -> Self {
        Self::with_builtin(scheme, Arc::default(), Arc::default())
    }

    /// Returns the documents of another set of resources, which share the built-in ones.
    pub(crate) fn with(&self, scheme: Arc<Scheme>, remote: Arc<[Arc<RemoteApi>]>) -> Self {
        Self::with_builtin(scheme, remote, self.builtin.clone())
    }

    fn with_builtin(
        scheme: Arc<Scheme>,
        remote: Arc<[Arc<RemoteApi>]>,
        builtin: Arc<OnceLock<HashMap<String, Document>>>,
    ) -> Self {
        Self {
            scheme,
            remote,
            builtin,
            core: OnceLock::new(),
            groups: OnceLock::new(),
            openapi_2: Default::default(),
            openapi_3: OnceLock::new(),
        }
    }

    /// Serves the document at a path. Returns `None` if there is none, or none in a format that the client accepts.
    /// `hash` is the hash that the client expects of an OpenAPI v3 document.
    pub(crate) fn respond(
        &self,
        path: &Path,
        hash: &str,
        headers: &HeaderMap,
    ) -> Option<Response<Body>> {
        match path {
            Path::Root => Some(self.paths()),
            Path::CoreVersions => Some(self.core(headers)),
            Path::Groups => Some(self.groups(headers)),
            Path::Group(group) => self.group(group),
            Path::GroupVersion(group, version) => self.resources(group, version),
            Path::OpenApi2 => self.openapi_2(headers),
            Path::OpenApi3 => Some(self.openapi_3()),
            Path::OpenApi3Document(name) => self.openapi_3_document(name, hash, headers),
            _ => None,
        }
    }

    /// `/`: the list of all paths.
    fn paths(&self) -> Response<Body> {
        let mut paths = vec!["/api".to_owned(), "/api/v1".to_owned(), "/apis".to_owned()];
        for resource in self
            .scheme
            .all()
            .iter()
            .filter(|resource| !resource.group.is_empty())
        {
            for path in [
                format!("/apis/{}", resource.group),
                format!("/apis/{}/{}", resource.group, resource.version),
            ] {
                if !paths.contains(&path) {
                    paths.push(path);
                }
            }
        }
        paths.extend(self.remote.iter().map(|api| format!("/{}", api.path())));
        paths.extend(
            [
                "/healthz",
                "/livez",
                "/metrics",
                "/openapi/v2",
                "/openapi/v3",
                "/readyz",
                "/version",
            ]
            .map(str::to_owned),
        );
        json_document(&json!({ "paths": paths }))
    }

    /// `/api`.
    fn core(&self, headers: &HeaderMap) -> Response<Body> {
        if !negotiation::prefers_aggregated_discovery(headers) {
            return json_document(&discovery::versions(""));
        }
        let build = || Document::from_bytes(discovery::aggregated(&self.scheme, true).into());
        self.core
            .get_or_init(build)
            .respond(headers, AGGREGATED_DISCOVERY)
    }

    /// `/apis`.
    fn groups(&self, headers: &HeaderMap) -> Response<Body> {
        if !negotiation::prefers_aggregated_discovery(headers) {
            return json_document(&self.group_list());
        }
        let build = || {
            let local = discovery::aggregated(&self.scheme, false);
            if self.remote.is_empty() {
                return Document::from_bytes(local.into());
            }
            let mut list = serde_json::from_str(&local).unwrap_or_default();
            self.remote
                .iter()
                .for_each(|api| api.add_to_aggregated(&mut list));
            Document::from_value(&list)
        };
        self.groups
            .get_or_init(build)
            .respond(headers, AGGREGATED_DISCOVERY)
    }

    fn group_list(&self) -> Value {
        let mut list = discovery::groups(&self.scheme);
        self.remote
            .iter()
            .for_each(|api| api.add_to_groups(&mut list));
        list
    }

    /// `/apis/<group>`.
    fn group(&self, name: &str) -> Option<Response<Body>> {
        let mut group = self.group_list()["groups"]
            .items()
            .iter()
            .find(|group| group["name"] == name)?
            .clone();
        (group["kind"], group["apiVersion"]) = (json!("APIGroup"), json!("v1"));
        Some(json_document(&group))
    }

    /// `/api/v1`, `/apis/<group>/<version>`.
    fn resources(&self, group: &str, version: &str) -> Option<Response<Body>> {
        let found = discovery::resources(&self.scheme, group, version);
        found.map(|resources| json_document(&resources))
    }

    /// `/openapi/v2`.
    fn openapi_2(&self, headers: &HeaderMap) -> Option<Response<Body>> {
        if negotiation::prefers_protobuf_openapi(headers) {
            let document = self.openapi_2[0]
                .get_or_init(|| Document::from_bytes(openapi::v2_protobuf(&self.v2_json()).into()));
            return Some(document.respond(headers, PROTOBUF_OPENAPI));
        }
        if !negotiation::accepts_json(headers) {
            return None;
        }
        let document = self.openapi_2[1].get_or_init(|| Document::from_value(&self.v2_json()));
        Some(document.respond(headers, "application/json"))
    }

    fn v2_json(&self) -> Value {
        let mut document = openapi::v2_json(self.v2_scheme());
        self.remote
            .iter()
            .for_each(|api| api.add_to_openapi_v2(&mut document));
        document
    }

    /// Returns the resources of the OpenAPI v2 document. With very many custom resources, that single document would
    /// take seconds and a gigabyte to build, so it omits them. Clients that still use it then skip their validation;
    /// the server validates anyway.
    fn v2_scheme(&self) -> &Scheme {
        let custom = self
            .scheme
            .all()
            .iter()
            .filter(|resource| resource.custom.is_some());
        if custom.count() > MAX_CUSTOM_RESOURCES_IN_V2 {
            Scheme::builtin()
        } else {
            &self.scheme
        }
    }

    /// Returns the documents of the built-in group versions.
    fn builtin(&self) -> &HashMap<String, Document> {
        self.builtin.get_or_init(|| {
            let documents = openapi::documents(Scheme::builtin()).into_iter();
            documents
                .map(|(name, document)| (name, Document::from_value(&document)))
                .collect()
        })
    }

    fn openapi(&self) -> &OpenApi {
        self.openapi_3.get_or_init(|| {
            // A document of custom resources changes only with their CRDs, so hashing the CRD revisions is enough.
            let mut custom: BTreeMap<String, String> = BTreeMap::new();
            for resource in self.scheme.all() {
                if let Some(crd_info) = &resource.custom {
                    let name = openapi::document_name(resource);
                    let text = custom.entry(name).or_default();
                    let _ = write!(text, "{} {};", crd_info.crd_name, crd_info.revision);
                }
            }
            let mut hashes: HashMap<String, String> = self
                .builtin()
                .iter()
                .map(|(name, document)| (name.clone(), document.hash.clone()))
                .collect();
            let custom = custom.into_iter();
            hashes.extend(custom.map(|(name, text)| (name, discovery::hash(text.as_bytes()))));
            // Requests for these documents are forwarded.
            hashes.extend(
                self.remote
                    .iter()
                    .filter_map(|api| Some((api.path(), api.openapi_v3_hash.clone()?))),
            );
            let mut entries: Vec<(String, String)> = hashes.clone().into_iter().collect();
            entries.sort();
            OpenApi {
                index: Bytes::from(codec::to_json(&openapi::index(&entries))),
                documents: hashes
                    .into_iter()
                    .map(|(name, hash)| (name, (hash, OnceLock::new())))
                    .collect(),
            }
        })
    }

    /// `/openapi/v3`.
    fn openapi_3(&self) -> Response<Body> {
        let media_type = HeaderValue::from_static("application/json");
        response::bytes_response(StatusCode::OK, media_type, self.openapi().index.clone())
    }

    /// `/openapi/v3/<name>`.
    fn openapi_3_document(
        &self,
        name: &str,
        hash: &str,
        headers: &HeaderMap,
    ) -> Option<Response<Body>> {
        let (current_hash, custom) = self.openapi().documents.get(name)?;
        if !hash.is_empty() && hash != current_hash {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
            let location = format!("/openapi/v3/{name}?hash={current_hash}");
            let location = HeaderValue::from_str(&location).ok()?;
            response.headers_mut().insert(LOCATION, location);
            return Some(response);
        }
        let builtin = self.builtin().get(name);
        let document = match builtin.filter(|document| document.hash == *current_hash) {
            Some(document) => document,
            None => custom
                .get_or_init(|| Document::from_openapi(&self.scheme, name, current_hash))
                .as_ref()?,
        };
        let mut response = document.respond(headers, "application/json");
        let out = response.headers_mut();
        if hash.is_empty() {
            out.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
        } else {
            let immutable = "public, immutable";
            out.insert(CACHE_CONTROL, HeaderValue::from_static(immutable));
            out.insert(EXPIRES, HeaderValue::from_static(FAR_FUTURE));
        }
        if response.status() == StatusCode::NOT_MODIFIED {
            response.headers_mut().remove(CONTENT_TYPE);
        }
        Some(response)
    }
}
