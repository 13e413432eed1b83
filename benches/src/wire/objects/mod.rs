//! The resource API in a run: its keys are ConfigMaps, and requests are as a client library sends them.

mod scan;

use std::fmt::Write as _;

use anyhow::{Context, Result};
use bytes::{Bytes, BytesMut};
use http::{Method, Request, Uri};
use rand::Rng as _;
use rand::rngs::SmallRng;

use crate::wire::ask::Body;
use crate::wire::{Endpoint, KEY_DIGITS};

pub(crate) use scan::Lines;

/// Where all objects of a run are. A node that is ready has this namespace.
const NAMESPACE: &str = "default";
/// The prefix of all their names: a server may make other objects beside them.
const NAME_PREFIX: &str = "item-";
/// So much of an answer is kept to find its revision, which is near the front.
const FRONT_BYTES: usize = 64 * 1024;

/// Makes requests and reads answers; a client has one of its own.
#[derive(Clone)]
pub(crate) struct Objects {
    /// Request heads for reads and for writes, without the path.
    read: Request<()>,
    write: Request<()>,
    collection: String,
    /// Bytes of an object as it is created.
    size: usize,
    /// Reused as soon as the transport has released the last request.
    buffer: BytesMut,
    /// The front of the last answer.
    front: Vec<u8>,
}

impl Objects {
    /// Objects of `size` bytes.
    pub(crate) fn new(endpoint: Endpoint, size: usize) -> Result<Objects> {
        let head = || {
            Request::builder()
                .header("accept", "application/json")
                .header("user-agent", "holdfast-bench")
        };
        Ok(Objects {
            read: head().body(())?,
            write: head().header("content-type", "application/json").body(())?,
            collection: format!(
                "{}/api/v1/namespaces/{NAMESPACE}/configmaps",
                endpoint.url()
            ),
            size,
            buffer: BytesMut::new(),
            front: Vec::new(),
        })
    }

    /// Gets one object.
    pub(crate) fn get(&self, number: u64) -> Result<Request<()>> {
        self.head(Method::GET, self.path(number))
    }

    /// Lists all objects in one answer.
    pub(crate) fn list(&self) -> Result<Request<()>> {
        self.head(Method::GET, self.collection.clone())
    }

    /// Watches all changes after a revision.
    pub(crate) fn watch(&self, revision: i64) -> Result<Request<()>> {
        let path = format!("{}?watch=true&resourceVersion={revision}", self.collection);
        self.head(Method::GET, path)
    }

    /// Creates the object of a number with random content; or replaces it, if it still is at `revision` and that is
    /// not 0. The content has the same length in both.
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
            content.context("an object is longer than that")?,
            random,
        );
        buffer.extend_from_slice(END.as_bytes());
        Ok((head, buffer.split().freeze()))
    }

    /// Reads an answer: how many objects it has, and the revision of the object or of the list.
    pub(crate) async fn receive(&mut self, mut answer: Body) -> Result<(u64, i64)> {
        let mut names = scan::Names::default();
        self.front.clear();
        while let Some(piece) = answer.next().await? {
            names.feed(&piece);
            if self.front.len() < FRONT_BYTES {
                self.front.extend_from_slice(&piece);
            }
        }
        Ok((names.count(), scan::revision(&self.front)?))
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

/// Random hexadecimal digits: text that needs no escapes, and has no letter that a scan looks for.
fn write_digits(buffer: &mut BytesMut, length: usize, random: &mut SmallRng) {
    let end = buffer.len() + length;
    while buffer.len() < end {
        let mut left = random.random::<u64>();
        let step = (end - buffer.len()).min(16);
        let digits: [u8; 16] = std::array::from_fn(|_| {
            let digit = b"0123456789abcdef"[(left % 16) as usize];
            left /= 16;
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

    use super::{Objects, scan};

    fn objects(size: usize) -> Objects {
        let address = SocketAddr::from(([127, 0, 0, 1], 6443));
        Objects::new(address.into(), size).unwrap()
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
    fn an_update_says_which_revision_it_replaces() {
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
