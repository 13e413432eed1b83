//! Workload requests for the Kubernetes API. Each key is a ConfigMap, and requests match those of a client library.

mod scan;

use std::fmt::Write as _;

use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use http::{Method, Request, Uri};
use rand::Rng as _;
use rand::rngs::SmallRng;
pub(crate) use scan::EventCounter;

use super::rest::Body;
use super::{Endpoint, KEY_DIGITS};

/// The namespace of all objects. It exists once a node is ready.
const NAMESPACE: &str = "default";
/// Distinguishes the workload's objects from others that the server creates.
const NAME_PREFIX: &str = "item-";
/// How much of a response is buffered to find its `resourceVersion`, which is near the start.
const MAX_START_BYTES: usize = 64 * 1024;

/// Builds requests and reads responses. Each client has its own instance.
#[derive(Clone)]
pub(crate) struct ConfigMapRequests {
    /// Request heads for reads and for writes, without the path.
    read: Request<()>,
    write: Request<()>,
    collection: String,
    /// The size of an object in a create request.
    size: usize,
    /// Reused as soon as the transport has released the last request.
    buffer: BytesMut,
    /// The start of the last response.
    start: Vec<u8>,
}

impl ConfigMapRequests {
    /// Creates a builder for objects of `size` bytes.
    pub(crate) fn new(endpoint: Endpoint, size: usize) -> Result<ConfigMapRequests> {
        let head = || {
            Request::builder()
                .header("accept", "application/json")
                .header("user-agent", "holdfast-bench")
        };
        Ok(ConfigMapRequests {
            read: head().body(())?,
            write: head().header("content-type", "application/json").body(())?,
            collection: format!(
                "{}/api/v1/namespaces/{NAMESPACE}/configmaps",
                endpoint.url()
            ),
            size,
            buffer: BytesMut::new(),
            start: Vec::new(),
        })
    }

    /// Builds a get request.
    pub(crate) fn get(&self, number: u64) -> Result<Request<()>> {
        self.head(Method::GET, self.path(number))
    }

    /// Builds an unpaginated list request.
    pub(crate) fn list(&self) -> Result<Request<()>> {
        self.head(Method::GET, self.collection.clone())
    }

    /// Builds a watch request for all changes after `revision`.
    pub(crate) fn watch(&self, revision: i64) -> Result<Request<()>> {
        let path = format!("{}?watch=true&resourceVersion={revision}", self.collection);
        self.head(Method::GET, path)
    }

    /// Builds a create request with random data if `revision` is 0, or else an update that is conditional on
    /// `revision`. The data has the same length in both cases.
    pub(crate) fn put(
        &mut self,
        number: u64,
        revision: i64,
        random: &mut SmallRng,
    ) -> Result<(Request<()>, Bytes)> {
        const DATA: &str = "},\"data\":{\"value\":\"";
        const END: &str = "\"}}";
        let head = match revision {
            0 => self.head(Method::POST, self.collection.clone())?,
            _ => self.head(Method::PUT, self.path(number))?,
        };
        let buffer = &mut self.buffer;
        buffer.clear();
        write!(
            buffer,
            "{{\"apiVersion\":\"v1\",\"kind\":\"ConfigMap\",\"metadata\":{{\"name\":\"{NAME_PREFIX}{number:0width$}\",\
             \"namespace\":\"{NAMESPACE}\"",
            width = KEY_DIGITS
        )?;
        let fixed = buffer.len();
        if revision > 0 {
            write!(buffer, ",\"resourceVersion\":\"{revision}\"")?;
        }
        buffer.extend_from_slice(DATA.as_bytes());
        let content = self.size.checked_sub(fixed + DATA.len() + END.len());
        write_digits(
            buffer,
            content.context("the value size is below the minimum object size")?,
            random,
        );
        buffer.extend_from_slice(END.as_bytes());
        Ok((head, buffer.split().freeze()))
    }

    /// Reads a response, and returns its object count and the `resourceVersion` of the object or list.
    pub(crate) async fn receive(&mut self, mut response: Body) -> Result<(u64, i64)> {
        let mut names = scan::ObjectCounter::default();
        self.start.clear();
        while let Some(chunk) = response.next().await? {
            names.feed(&chunk);
            if self.start.len() < MAX_START_BYTES {
                self.start.extend_from_slice(&chunk);
            }
        }
        Ok((names.count(), scan::revision(&self.start)?))
    }

    fn path(&self, number: u64) -> String {
        format!(
            "{}/{NAME_PREFIX}{number:0width$}",
            self.collection,
            width = KEY_DIGITS
        )
    }

    fn head(&self, method: Method, path: String) -> Result<Request<()>> {
        let mut head = match method {
            Method::GET => self.read.clone(),
            _ => self.write.clone(),
        };
        *head.method_mut() = method;
        *head.uri_mut() = Uri::from_maybe_shared(Bytes::from(path))?;
        Ok(head)
    }
}

/// Appends random hex digits, which need no JSON escaping and cannot match the scanner's marker.
fn write_digits(buffer: &mut BytesMut, length: usize, random: &mut SmallRng) {
    let end = buffer.len() + length;
    while buffer.len() < end {
        let mut remaining = random.random::<u64>();
        let step = (end - buffer.len()).min(16);
        let digits: [u8; 16] = std::array::from_fn(|_| {
            let digit = b"0123456789abcdef"[(remaining % 16) as usize];
            remaining /= 16;
            digit
        });
        buffer.extend_from_slice(&digits[..step]);
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use rand::SeedableRng as _;
    use rand::rngs::SmallRng;
    use serde_json::{Value, json};

    use super::{ConfigMapRequests, scan};

    fn objects(size: usize) -> ConfigMapRequests {
        let address = SocketAddr::from(([127, 0, 0, 1], 6443));
        ConfigMapRequests::new(address.into(), size).unwrap()
    }

    #[test]
    fn created_objects_have_the_planned_size_and_random_content() {
        let (mut objects, mut random) = (objects(1024), SmallRng::seed_from_u64(1));
        let (head, body) = objects.put(42, 0, &mut random).unwrap();
        assert_eq!(head.method(), "POST");
        assert_eq!(head.uri().path(), "/api/v1/namespaces/default/configmaps");
        assert_eq!(head.headers()["content-type"], "application/json");
        assert_eq!((body.len(), scan::count(&body)), (1024, 1));
        let object: Value = serde_json::from_slice(&body).unwrap();
        let metadata = json!({ "name": "item-0000000042", "namespace": "default" });
        assert_eq!(object["metadata"], metadata);
        let (_, other) = objects.put(42, 0, &mut random).unwrap();
        assert_ne!(body, other);
    }

    #[test]
    fn an_update_carries_the_expected_resource_version() {
        let (head, body) = objects(1024)
            .put(7, 123, &mut SmallRng::seed_from_u64(1))
            .unwrap();
        assert_eq!(head.method(), "PUT");
        let path = "/api/v1/namespaces/default/configmaps/item-0000000007";
        assert_eq!(head.uri().path(), path);
        let object: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(object["metadata"]["resourceVersion"], "123");
        assert_eq!(object["data"]["value"].as_str().map(str::len), {
            let (_, body) = objects(1024)
                .put(7, 0, &mut SmallRng::seed_from_u64(1))
                .unwrap();
            let object: Value = serde_json::from_slice(&body).unwrap();
            object["data"]["value"].as_str().map(str::len)
        });
        assert_eq!(scan::revision(&body).unwrap(), 123);
    }

    #[test]
    fn read_requests_have_no_content_type() {
        let watch = objects(1024).watch(9).unwrap();
        assert_eq!(watch.uri().query(), Some("watch=true&resourceVersion=9"));
        assert!(!watch.headers().contains_key("content-type"));
        assert_eq!(
            objects(1024).get(1).unwrap().headers()["accept"],
            "application/json"
        );
        assert_eq!(objects(1024).list().unwrap().uri().query(), None);
    }

    #[test]
    fn objects_have_a_minimum_size() {
        assert!(
            objects(50)
                .put(1, 0, &mut SmallRng::seed_from_u64(1))
                .is_err()
        );
    }
}
