//! Documents that say what is served, with the headers that clients need to cache them.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use holdfast_machinery::json::{Value, json};
use holdfast_machinery::scheme::kind::Kinds;
use holdfast_machinery::{discovery, openapi};
use holdfast_net::body::Body;
use holdfast_store::version::HOLDFAST_VERSION;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, EXPIRES, IF_NONE_MATCH, LOCATION, VARY};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::resource::objects::stored;
use crate::resource::reply;
use crate::resource::request::negotiate;
use crate::resource::request::path::Path;

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

const BINARY_OPENAPI: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

/// With more custom kinds than these, counting each version, the document of OpenAPI v2 has none.
const MOST_IN_VERSION_2: usize = 500;

/// The year 2100: clients may keep the document, because the hash in its address changes with it.
const FAR: &str = "Fri, 31 Dec 2100 00:00:00 GMT";

/// The documents of a catalogue. Each is made when it is first requested.
pub(crate) struct Documents {
    kinds: Arc<Kinds>,
    /// Those of group versions that only have kinds of the binary. All catalogues share them.
    builtin: Arc<OnceLock<HashMap<String, Document>>>,
    core: OnceLock<Document>,
    groups: OnceLock<Document>,
    /// In binary form.
    openapi_2: OnceLock<Document>,
    openapi_3: OnceLock<OpenApi>,
}

#[derive(Clone)]
struct Document {
    bytes: Bytes,
    hash: String,
}

/// The list of the OpenAPI documents, with the hash that each one's address has.
struct OpenApi {
    index: Bytes,
    hashes: HashMap<String, String>,
}

impl Document {
    fn of(value: &Value) -> Self {
        Self::of_bytes(stored::write(value).into())
    }

    fn of_bytes(bytes: Bytes) -> Self {
        let hash = discovery::hash(&bytes);
        Self { bytes, hash }
    }

    fn tag(&self) -> String {
        format!("\"{}\"", self.hash)
    }

    fn of_openapi(kinds: &Kinds, name: &str, hash: &str) -> Option<Self> {
        let document = openapi::document(kinds, name)?;
        Some(Self {
            bytes: stored::write(&document).into(),
            hash: hash.to_owned(),
        })
    }

    /// Answers with the document, or with 304 if the client has it already. A 304 has no media type, because clients
    /// would apply it to their own copy.
    fn answer(&self, headers: &HeaderMap, media: &'static str) -> Response<Body> {
        let tag = self.tag();
        let is_known = headers
            .get_all(IF_NONE_MATCH)
            .iter()
            .filter_map(|text| text.to_str().ok())
            .any(|text| text.split(',').any(|one| one.trim() == tag));
        let mut response = if is_known {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = StatusCode::NOT_MODIFIED;
            response
        } else {
            reply::whole(
                StatusCode::OK,
                HeaderValue::from_static(media),
                self.bytes.clone(),
            )
        };
        let headers = response.headers_mut();
        if let Ok(tag) = HeaderValue::from_str(&tag) {
            headers.insert(ETAG, tag);
        }
        headers.insert(VARY, HeaderValue::from_static("Accept"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("public"));
        response
    }
}

fn json_document(value: &Value) -> Response<Body> {
    reply::whole(
        StatusCode::OK,
        HeaderValue::from_static("application/json"),
        stored::write(value).into(),
    )
}

/// The release of Kubernetes that this API follows, and the commit that it was built from.
const RELEASE: &str = "v1.37.1";
const RELEASE_COMMIT: &str = "f78e722310e50bcaca9276be22276d9e91d91308";

/// The version of Kubernetes that clients see. `kubectl --match-server-version` compares `gitVersion`, `gitCommit` and
/// `gitTreeState` with its own, so Holdfast is named in a field that clients only show.
pub(crate) fn version() -> Response<Body> {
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
        "goVersion": format!("holdfast-{HOLDFAST_VERSION}"),
        "compiler": "rustc",
        "platform": format!("{}/{}", std::env::consts::OS, match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        }),
    }))
}

impl Documents {
    pub(crate) fn new(kinds: Arc<Kinds>) -> Self {
        Self::sharing(kinds, Arc::default())
    }

    /// The documents of other kinds.
    pub(crate) fn with(&self, kinds: Arc<Kinds>) -> Self {
        Self::sharing(kinds, self.builtin.clone())
    }

    fn sharing(kinds: Arc<Kinds>, builtin: Arc<OnceLock<HashMap<String, Document>>>) -> Self {
        Self {
            kinds,
            builtin,
            core: OnceLock::new(),
            groups: OnceLock::new(),
            openapi_2: OnceLock::new(),
            openapi_3: OnceLock::new(),
        }
    }

    /// The document that a path names. `None` if there is none, or not in a form that the client takes. `hash` is what the
    /// client expects an OpenAPI document to have.
    pub(crate) fn answer(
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
            Path::Resources(group, version) => self.resources(group, version),
            Path::OpenApi2 => self.openapi_2(headers),
            Path::OpenApi3 => Some(self.openapi_3()),
            Path::OpenApi3Document(name) => self.openapi_3_document(name, hash, headers),
            _ => None,
        }
    }

    /// `/`: the list of all paths.
    fn paths(&self) -> Response<Body> {
        let mut paths = vec!["/api".to_owned(), "/api/v1".to_owned(), "/apis".to_owned()];
        for kind in self
            .kinds
            .all()
            .iter()
            .filter(|kind| !kind.group.is_empty())
        {
            for path in [
                format!("/apis/{}", kind.group),
                format!("/apis/{}/{}", kind.group, kind.version),
            ] {
                if !paths.contains(&path) {
                    paths.push(path);
                }
            }
        }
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
        if !negotiate::takes_aggregated(headers) {
            return json_document(&discovery::versions(""));
        }
        let made = || Document::of_bytes(discovery::aggregated(&self.kinds, true).into());
        self.core.get_or_init(made).answer(headers, AGGREGATED)
    }

    /// `/apis`.
    fn groups(&self, headers: &HeaderMap) -> Response<Body> {
        if !negotiate::takes_aggregated(headers) {
            return json_document(&discovery::groups(&self.kinds));
        }
        let made = || Document::of_bytes(discovery::aggregated(&self.kinds, false).into());
        self.groups.get_or_init(made).answer(headers, AGGREGATED)
    }

    /// `/apis/<group>`.
    fn group(&self, group: &str) -> Option<Response<Body>> {
        discovery::group(&self.kinds, group).map(|group| json_document(&group))
    }

    /// `/api/v1`, `/apis/<group>/<version>`.
    fn resources(&self, group: &str, version: &str) -> Option<Response<Body>> {
        let found = discovery::resources(&self.kinds, group, version);
        found.map(|resources| json_document(&resources))
    }

    /// `/openapi/v2`. The binary form is kept, because clients ask whether it has changed.
    fn openapi_2(&self, headers: &HeaderMap) -> Option<Response<Body>> {
        if negotiate::takes_binary_openapi(headers) {
            let document = self.openapi_2.get_or_init(|| {
                Document::of_bytes(openapi::version_2_protobuf(self.kinds_of_version_2()).into())
            });
            return Some(document.answer(headers, BINARY_OPENAPI));
        }
        if !negotiate::takes_json(headers) {
            return None;
        }
        let document = Document::of(&openapi::version_2(self.kinds_of_version_2()));
        Some(document.answer(headers, "application/json"))
    }

    /// OpenAPI v2 has everything in one document. With very many custom kinds that would take seconds and a gigabyte, so then
    /// it has none of them. Clients that still read it do not check their objects then; the server does.
    fn kinds_of_version_2(&self) -> &Kinds {
        let custom = self.kinds.all().iter().filter(|kind| kind.custom.is_some());
        if custom.count() > MOST_IN_VERSION_2 {
            Kinds::builtin()
        } else {
            &self.kinds
        }
    }

    /// The documents of group versions that only have kinds of the binary.
    fn builtin(&self) -> &HashMap<String, Document> {
        self.builtin.get_or_init(|| {
            let documents = openapi::documents(Kinds::builtin()).into_iter();
            documents
                .map(|(name, document)| (name, Document::of(&document)))
                .collect()
        })
    }

    fn openapi(&self) -> &OpenApi {
        self.openapi_3.get_or_init(|| {
            // A document of custom kinds is as new as their definitions: this is enough to tell that it has changed.
            let mut custom: BTreeMap<String, String> = BTreeMap::new();
            for kind in self.kinds.all() {
                if let Some(known) = &kind.custom {
                    let name = openapi::name_of(kind);
                    let text = custom.entry(name).or_default();
                    let _ = write!(text, "{} {};", known.definition, known.revision);
                }
            }
            let mut hashes: HashMap<String, String> = self
                .builtin()
                .iter()
                .map(|(name, document)| (name.clone(), document.hash.clone()))
                .collect();
            let custom = custom.into_iter();
            hashes.extend(custom.map(|(name, text)| (name, discovery::hash(text.as_bytes()))));
            let mut listed: Vec<(String, String)> = hashes.clone().into_iter().collect();
            listed.sort();
            OpenApi {
                index: Bytes::from(stored::write(&openapi::index(&listed))),
                hashes,
            }
        })
    }

    /// `/openapi/v3`.
    fn openapi_3(&self) -> Response<Body> {
        let media = HeaderValue::from_static("application/json");
        reply::whole(StatusCode::OK, media, self.openapi().index.clone())
    }

    /// `/openapi/v3/<name>`.
    fn openapi_3_document(
        &self,
        name: &str,
        hash: &str,
        headers: &HeaderMap,
    ) -> Option<Response<Body>> {
        let right = self.openapi().hashes.get(name)?;
        if !hash.is_empty() && hash != right {
            let mut response = Response::new(Body::Empty);
            *response.status_mut() = StatusCode::MOVED_PERMANENTLY;
            let right = format!("/openapi/v3/{name}?hash={right}");
            let right = HeaderValue::from_str(&right).ok()?;
            response.headers_mut().insert(LOCATION, right);
            return Some(response);
        }
        let builtin = self.builtin().get(name);
        let document = match builtin.filter(|document| document.hash == *right) {
            Some(document) => document.clone(),
            None => Document::of_openapi(&self.kinds, name, right)?,
        };
        let mut response = document.answer(headers, "application/json");
        let out = response.headers_mut();
        if hash.is_empty() {
            out.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache, private"));
        } else {
            let immutable = "public, immutable";
            out.insert(CACHE_CONTROL, HeaderValue::from_static(immutable));
            out.insert(EXPIRES, HeaderValue::from_static(FAR));
        }
        if response.status() == StatusCode::NOT_MODIFIED {
            response.headers_mut().remove(CONTENT_TYPE);
        }
        Some(response)
    }
}
