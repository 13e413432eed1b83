//! Fuzzes the API with nearly valid bodies. None may cause an internal server error, and every stored object must be
//! readable in every format. `server/machinery/tests/fuzz.rs` runs more iterations without HTTP.

use std::thread;

use serde_json::Value;

use super::harness::Api;
use super::http_client::{
    Connection, JSON, JSON_PATCH, MERGE, PROTOBUF, Request, STRATEGIC, YAML, get, put,
};
use super::manifests::Manifest;
use super::mutate::{FORMATS, Format, Rng, encoded, mutated, named};

/// Number of bodies per run. The `BODIES` environment variable overrides it. `server/machinery/tests/fuzz.rs` runs
/// eight times as many.
const BODIES: usize = 25_000;

/// Number of concurrent connections, and of pipelined requests on each.
const CONNECTIONS: usize = 4;
const PIPELINE_DEPTH: usize = 8;

fn media(format: Format) -> &'static str {
    match format {
        Format::Json => JSON,
        Format::Yaml => YAML,
        Format::Protobuf => PROTOBUF,
    }
}

/// Generates a request. Most are creates; some update or patch an existing object.
fn request(rng: &mut Rng, manifests: &[Manifest], unique: &str) -> Request {
    let manifest = rng.pick(manifests);
    let format = *rng.pick(&FORMATS);
    let collection = manifest.collection("fuzz");
    let at = format!("{collection}/{}", manifest.name());
    let validation = *rng.pick(&["", "?fieldValidation=Strict", "?fieldValidation=Ignore"]);
    match rng.below(10) {
        0 => {
            let body = mutated(rng, format, &manifest.object);
            Request::new("PUT", format!("{at}{validation}")).with(media(format), body)
        }
        1 => {
            let media = *rng.pick(&[MERGE, STRATEGIC, JSON_PATCH]);
            let patch = if media == JSON_PATCH {
                let names = [
                    "spec",
                    "metadata",
                    "data",
                    "status",
                    "kind",
                    "metadata/labels",
                    "spec/template/spec",
                ];
                let steps = ["add", "replace", "remove", "test", "copy", "move"];
                serde_json::json!([{
                    "op": rng.pick(&steps), "path": format!("/{}", rng.pick(&names)),
                    "from": format!("/{}", rng.pick(&names)), "value": manifest.object,
                }])
            } else {
                manifest.object.clone()
            };
            let body = mutated(rng, Format::Json, &patch);
            Request::new("PATCH", format!("{at}{validation}")).with(media, body)
        }
        _ => {
            let body = mutated(rng, format, &named(&manifest.object, unique));
            Request::new("POST", format!("{collection}{validation}")).with(media(format), body)
        }
    }
}

/// Sends requests in pipelined batches and returns how many succeeded.
fn send(endpoint: &str, seed: u64, number: usize, count: usize) -> usize {
    let manifests = Manifest::all("fuzz");
    let mut rng = Rng::from_seed(seed ^ (number as u64) << 32);
    let mut connection = Connection::open(endpoint).unwrap();
    let mut succeeded = 0;
    let mut sent = 0;
    while sent < count {
        let batch: Vec<Request> = (0..PIPELINE_DEPTH)
            .map(|offset| {
                request(
                    &mut rng,
                    &manifests,
                    &format!("f{number}-{}", sent + offset),
                )
            })
            .collect();
        sent += batch.len();
        for request in &batch {
            connection.write(request).unwrap();
        }
        for request in &batch {
            let response = connection.read();
            let body = String::from_utf8_lossy(&request.body);
            let context = || {
                format!(
                    "seed {seed}: {} {} {:?}\n{body}",
                    request.method, request.path, request.headers
                )
            };
            let response = response.unwrap_or_else(|error| panic!("{error} after {}", context()));
            let is_expected = matches!(
                response.status,
                200 | 201 | 400 | 403 | 404 | 409 | 413 | 415 | 422
            );
            assert!(
                is_expected,
                "{} {} after {}",
                response.status,
                response.text(),
                context()
            );
            let json: Value = serde_json::from_slice(&response.body)
                .unwrap_or_else(|error| panic!("{error} after {}", context()));
            let is_error = response.status >= 400;
            assert_eq!(
                is_error,
                json["kind"] == "Status",
                "{json} after {}",
                context()
            );
            if is_error {
                assert_eq!(json["code"], response.status);
                assert!(
                    json["message"]
                        .as_str()
                        .is_some_and(|message| !message.is_empty()),
                    "{json} after {}",
                    context()
                );
            }
            succeeded += usize::from(!is_error);
        }
    }
    succeeded
}

#[test]
fn nearly_valid_bodies_never_break_the_server_or_its_data() {
    let api = Api::start();
    api.namespace("fuzz");
    let manifests = Manifest::all("fuzz");
    for manifest in &manifests {
        for (number, format) in FORMATS.into_iter().enumerate() {
            // The seed bodies must be valid.
            let object = match number {
                0 => manifest.object.clone(),
                _ => named(&manifest.object, &format!("{}-{number}", manifest.name())),
            };
            let request = Request::new("POST", manifest.collection("fuzz"))
                .with(media(format), encoded(format, &object));
            let response = api.send(&request);
            // A CRD's name must match its group and plural, so a renamed one is rejected.
            let is_named = manifest.resource.kind == "CustomResourceDefinition" && number > 0;
            assert!(
                response.status == 201 || is_named,
                "{format:?} {object}: {}",
                response.text()
            );
        }
    }
    let seed = holdfast_testkit::seed();
    let bodies = holdfast_testkit::from_env("BODIES")
        .map_or(BODIES, |bodies| usize::try_from(bodies).unwrap());
    let started = std::time::Instant::now();
    let succeeded: usize = thread::scope(|scope| {
        let endpoint = api.endpoint.as_str();
        let senders: Vec<_> = (0..CONNECTIONS)
            .map(|number| scope.spawn(move || send(endpoint, seed, number, bodies / CONNECTIONS)))
            .collect();
        senders
            .into_iter()
            .map(|sender| sender.join().unwrap())
            .sum()
    });
    eprintln!(
        "seed {seed}: {bodies} bodies in {:?}, {succeeded} succeeded",
        started.elapsed()
    );
    assert!(
        succeeded > bodies / 20,
        "seed {seed}: only {succeeded} of {bodies} succeeded"
    );

    // Stored objects are valid JSON for etcd clients, and complete for API clients.
    let stored = api.stored("/registry/");
    for (key, value) in stored
        .iter()
        .filter(|(key, _)| !key.starts_with("/registry/holdfast/"))
    {
        let object: Result<Value, _> = serde_json::from_slice(value);
        assert!(
            object.is_ok(),
            "seed {seed}: {key}: {}",
            String::from_utf8_lossy(value)
        );
    }
    let mut kinds: Vec<&Manifest> = Vec::new();
    for manifest in &manifests {
        if kinds
            .iter()
            .all(|one| !std::ptr::eq(one.resource, manifest.resource))
        {
            kinds.push(manifest);
        }
    }
    let mut connection = api.connect();
    let mut found = 0;
    let mut changed = Vec::new();
    for manifest in kinds {
        let collection = manifest.collection("fuzz");
        let list = connection.call(&get(collection.as_str())).unwrap().ok(200);
        let table = get(collection.as_str()).accept("application/json;as=Table;v=v1;g=meta.k8s.io");
        let table = connection.call(&table).unwrap().ok(200);
        let items = list["items"].as_array().unwrap();
        assert_eq!(table["rows"].as_array().unwrap().len(), items.len());
        for item in items {
            found += 1;
            let name = item["metadata"]["name"].as_str().unwrap();
            // Some resources allow any character in names except a slash.
            let name: String = name
                .bytes()
                .map(|byte| match byte {
                    b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' => char::from(byte).to_string(),
                    _ => format!("%{byte:02X}"),
                })
                .collect();
            let at = format!("{collection}/{name}");
            let got = connection.call(&get(at.as_str())).unwrap();
            assert_eq!(got.status, 200, "seed {seed}: {at}: {}", got.text());
            let got = got.json();
            assert_eq!(got["metadata"], item["metadata"], "seed {seed}: {at}");
            assert_eq!(got["kind"], manifest.resource.kind, "seed {seed}: {at}");
            let same = connection.call(&put(at.as_str(), &got)).unwrap();
            if same.status != 200 || same.json() != got {
                changed.push(format!("{got}\nbecame\n{}", same.text()));
            }
        }
    }
    assert!(found > 100, "seed {seed}: {found}");
    assert!(
        changed.is_empty(),
        "seed {seed}: a no-op update changed the object:\n{}",
        changed.join("\n")
    );
}
