//! A minimal HTTP/1.1 client that gives tests full control over request headers and exposes all response headers.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

/// A response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// Headers in wire order, with lower-case names.
    pub headers: Vec<(String, String)>,
    /// The decoded body.
    pub body: String,
}

impl Response {
    /// Returns the first value of a header, given its lower-case name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(other, _)| other == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// Sends a GET request.
pub fn get(endpoint: &str, path: &str) -> Response {
    call(endpoint, "GET", path, &[], "")
}

/// Sends a POST request.
pub fn post(endpoint: &str, path: &str, body: &str) -> Response {
    call(endpoint, "POST", path, &[], body)
}

/// Sends a request on a new connection and reads the response.
pub fn call(
    endpoint: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Response {
    let mut stream = open(endpoint, method, path, headers, body);
    let (status, headers) = head(&mut stream);
    let is_chunked = headers
        .iter()
        .any(|(name, value)| name == "transfer-encoding" && value == "chunked");
    let body = if is_chunked {
        std::iter::from_fn(|| chunk(&mut stream)).collect()
    } else {
        let mut body = String::new();
        stream.read_to_string(&mut body).unwrap();
        body
    };
    Response {
        status,
        headers,
        body,
    }
}

/// Sends a request and returns the connection without reading the response.
pub fn open(
    endpoint: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> BufReader<TcpStream> {
    let mut stream = TcpStream::connect(endpoint).unwrap();
    let mut request = format!("{method} {path} HTTP/1.1\r\nconnection: close\r\n");
    if !headers.iter().any(|(name, _)| *name == "host") {
        request += &format!("host: {endpoint}\r\n");
    }
    for (name, value) in headers {
        request += &format!("{name}: {value}\r\n");
    }
    request += &format!("content-length: {}\r\n\r\n{body}", body.len());
    // A server that rejects the request early may close the connection before reading all of it.
    let _ = stream.write_all(request.as_bytes());
    BufReader::new(stream)
}

/// Reads the status line and the headers.
pub fn head(stream: &mut BufReader<TcpStream>) -> (u16, Vec<(String, String)>) {
    let mut line = String::new();
    stream.read_line(&mut line).unwrap();
    let status = line.split(' ').nth(1).unwrap().parse().unwrap();
    let mut headers = Vec::new();
    loop {
        line.clear();
        stream.read_line(&mut line).unwrap();
        let Some((name, value)) = line.trim_end().split_once(": ") else {
            return (status, headers);
        };
        headers.push((name.to_lowercase(), value.to_owned()));
    }
}

/// Reads the next chunk of a chunked body. Returns `None` at the end of the body.
pub fn chunk(stream: &mut BufReader<TcpStream>) -> Option<String> {
    let mut line = String::new();
    stream.read_line(&mut line).unwrap();
    let length = usize::from_str_radix(line.trim_end(), 16).unwrap();
    let mut chunk = vec![0; length + 2];
    stream.read_exact(&mut chunk).unwrap();
    chunk.truncate(length);
    (length > 0).then(|| String::from_utf8(chunk).unwrap())
}
