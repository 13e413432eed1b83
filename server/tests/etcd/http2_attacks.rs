//! Frame-level HTTP/2 attacks. The server closes the offending connection and keeps serving others.

use std::io::{self, Write as _};
use std::net::TcpStream;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use holdfast_testkit::{Node, eventually, http};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Frame types.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

/// Frame flags.
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn start() -> (tempfile::TempDir, Node) {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir.path().join("data"));
    (dir, node)
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let mut frame = length[1..].to_vec();
    frame.extend([kind, flags]);
    frame.extend(stream.to_be_bytes());
    frame.extend(payload);
    frame
}

/// Encodes the headers of a gRPC call in the simplest HPACK form.
fn call(path: &str) -> Vec<u8> {
    // `:method: POST` and `:scheme: http` are in the static table.
    let mut block = vec![0x83, 0x86];
    let path: (&[u8], &str) = (&[0x04], path);
    let authority: (&[u8], &str) = (&[0x01], "node");
    let kind: (&[u8], &str) = (&[0x0f, 0x10], "application/grpc");
    for (name, value) in [path, authority, kind] {
        block.extend(name);
        block.push(u8::try_from(value.len()).unwrap());
        block.extend(value.as_bytes());
    }
    block
}

/// Returns client-initiated stream IDs.
fn streams(count: u32) -> impl Iterator<Item = u32> {
    (0..count).map(|number| 2 * number + 1)
}

/// Opens a connection, with a thread that discards everything the server sends until the connection closes.
fn open(node: &Node, settings: &[u8]) -> (TcpStream, JoinHandle<io::Result<u64>>) {
    let mut stream = TcpStream::connect(&node.endpoint).unwrap();
    stream.write_all(PREFACE).unwrap();
    stream.write_all(&frame(SETTINGS, 0, 0, settings)).unwrap();
    let mut responses = stream.try_clone().unwrap();
    let reading = thread::spawn(move || io::copy(&mut responses, &mut io::sink()));
    (stream, reading)
}

/// Sends `first`, then `more` repeatedly. Asserts that the server closes the connection and still serves others.
fn assert_connection_closed(first: &[u8], more: &[u8]) {
    let (_dir, node) = start();
    let (mut stream, reading) = open(&node, &[]);
    let _ = stream.write_all(first);
    for _ in 0..100 {
        // This fails once the server has closed the connection.
        if stream.write_all(more).is_err() {
            break;
        }
    }
    eventually("the server to close the connection", || {
        reading.is_finished()
    });
    assert_eq!(http::get(&node.endpoint, "/health").status, 200);
}

#[test]
fn rapid_reset_closes_the_connection() {
    let block = call("/etcdserverpb.KV/Range");
    let open_and_reset = |stream| {
        let request = frame(HEADERS, END_HEADERS, stream, &block);
        [request, frame(RST_STREAM, 0, stream, &[0, 0, 0, 8])].concat()
    };
    let flood: Vec<u8> = streams(10_000).flat_map(open_and_reset).collect();
    assert_connection_closed(&flood, &[]);
}

#[test]
fn continuation_flood_closes_the_connection() {
    let headers = frame(HEADERS, 0, 1, &call("/etcdserverpb.KV/Range"));
    let more = frame(CONTINUATION, 0, 1, &[0, 1, b'a', 1, b'b']);
    assert_connection_closed(&headers, &more.repeat(1_000));
}

#[test]
fn empty_data_frame_flood_closes_the_connection() {
    let headers = frame(HEADERS, END_HEADERS, 1, &call("/etcdserverpb.KV/Put"));
    assert_connection_closed(&headers, &frame(DATA, 0, 1, &[]).repeat(1_000));
}

#[test]
fn others_are_served_while_a_client_reads_one_byte_at_a_time() {
    const STREAMS: u32 = 200;
    let (_dir, node) = start();
    let put = |key: &str, value: &str| {
        let request = format!(r#"{{"key":"{key}","value":"{value}"}}"#);
        assert_eq!(
            http::post(&node.endpoint, "/v3/kv/put", &request).status,
            200
        );
    };
    // Store 750 KB under the key `a`.
    put("YQ==", &"dmFs".repeat(250_000));
    let one = 1_u32.to_be_bytes();
    let (mut stream, _) = open(&node, &[&[0, 4][..], &one].concat());
    let block = call("/etcdserverpb.KV/Range");
    let range = [0, 0, 0, 0, 3, 0x0a, 1, b'a'];
    for number in streams(STREAMS) {
        let request = [
            frame(HEADERS, END_HEADERS, number, &block),
            frame(DATA, END_STREAM, number, &range),
        ];
        stream.write_all(&request.concat()).unwrap();
    }
    let mut updates = frame(WINDOW_UPDATE, 0, 0, &STREAMS.to_be_bytes());
    updates.extend(streams(STREAMS).flat_map(|number| frame(WINDOW_UPDATE, 0, number, &one)));
    // Runs until the node exits.
    thread::spawn(move || {
        while stream.write_all(&updates).is_ok() {
            thread::sleep(Duration::from_millis(5));
        }
    });
    for _ in 0..20 {
        put("Yg==", "");
    }
}
