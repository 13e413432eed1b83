//! Tests of the gateway's routes and JSON conversion.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::LazyLock;
use std::task::Context;
use std::time::Duration;

use futures_util::FutureExt as _;
use holdfast_proto::etcd::{etcdserverpb as pb, mvccpb};
use holdfast_testkit::corruption::each_corruption;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage};

use super::request::ObjectScanner;
use super::*;
use crate::grpc::codec::PREFIX_LEN;

fn pool() -> DescriptorPool {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(holdfast_proto::DESCRIPTORS).unwrap());
    POOL.clone()
}

fn descriptor(name: &str) -> MessageDescriptor {
    let name = format!("etcdserverpb.{name}");
    pool().get_message_by_name(&name).unwrap()
}

fn read<M: prost::Message + Default>(name: &str, json: &str) -> Result<M, String> {
    let message = json::decode(&descriptor(name), json.as_bytes());
    let message = message.map_err(|error| error.to_string())?;
    Ok(M::decode(&message.encode_to_vec()[..]).unwrap())
}

fn to_json(name: &str, message: &impl prost::Message) -> String {
    let mut json = Vec::new();
    json::encode(&descriptor(name), &message.encode_to_vec(), &mut json).unwrap();
    String::from_utf8(json).unwrap()
}

#[test]
fn every_etcd_call_except_range_stream_has_a_gateway_path() {
    let gateway = Gateway::new();
    let paths: usize = Rpc::ALL.iter().map(|rpc| rpc.gateway_paths().len()).sum();
    assert_eq!(
        gateway.routes.len(),
        paths,
        "every path should have a route"
    );
    let mut without = Vec::new();
    for service in pool().services() {
        let name = service.full_name();
        if !name.starts_with("etcdserverpb") && !name.starts_with("v3") {
            continue;
        }
        for call in service.methods() {
            let path = format!("/{name}/{}", call.name());
            let rpc = Rpc::find(&path).unwrap();
            let kind = match (call.is_client_streaming(), call.is_server_streaming()) {
                (false, false) => "unary",
                (false, true) => "server_stream",
                (true, _) => "bidi_stream",
            };
            assert_eq!(rpc.kind(), kind, "{path}");
            if rpc.gateway_paths().is_empty() {
                without.push(path);
            }
        }
    }
    assert_eq!(without, ["/etcdserverpb.KV/RangeStream"]);
}

#[test]
fn requests_accept_the_forms_that_clients_send() {
    let expected = pb::RangeRequest {
        key: "\u{fb}\u{ff}".into(),
        range_end: "foo".into(),
        limit: 7,
        revision: -3,
        sort_order: pb::range_request::SortOrder::Descend as i32,
        serializable: true,
        ..pb::RangeRequest::default()
    };
    let forms = [
        r#"{"key":"w7vDvw==","range_end":"Zm9v","limit":"7","revision":"-3","sort_order":"DESCEND","serializable":true}"#,
        r#"{"key":"w7vDvw","rangeEnd":"Zm9v","limit":7,"revision":-3,"sortOrder":2,"serializable":true}"#,
        r#" {"key":"w7vDvw==","rangeEnd":"Zm9v","limit":7.0,"revision":"-3","sortOrder":2,"serializable":true} garbage"#,
        r#"{"what":[{}],"key":"w7vDvw==","range_end":"Zm9v","limit":0.7e1,"revision":-3,"sort_order":2,"sort_target":"NO_SUCH","min_mod_revision":null,"serializable":true}"#,
    ];
    for json in forms {
        assert_eq!(read("RangeRequest", json), Ok(expected.clone()), "{json}");
    }
    let url_safe: pb::RangeRequest = read("RangeRequest", r#"{"key":"-_8="}"#).unwrap();
    assert_eq!(url_safe.key, &b"\xfb\xff"[..]);
    for empty in ["", " \n", "{}"] {
        assert_eq!(read("RangeRequest", empty), Ok(pb::RangeRequest::default()));
    }
}

#[test]
fn malformed_requests_are_rejected() {
    let cases = [
        "[]",
        "null",
        "5",
        "{",
        r#"{"key":"Zm9"#,
        r#"{"key":5}"#,
        r#"{"key":"!"}"#,
        r#"{"key":"Zg\n=="}"#,
        r#"{"limit":"x"}"#,
        r#"{"limit":" 1"}"#,
        r#"{"limit":1.5}"#,
        r#"{"limit":9223372036854775808}"#,
        r#"{"limit":1e19}"#,
        r#"{"limit":true}"#,
        r#"{"sort_order":true}"#,
        r#"{"sort_order":3000000000}"#,
        r#"{"serializable":"true"}"#,
        r#"{"serializable":1}"#,
    ];
    for json in cases {
        let message = read::<pb::RangeRequest>("RangeRequest", json);
        assert!(message.is_err(), "{json}: {message:?}");
    }
    let both = r#"{"success":[{"request_put":{},"request_range":{}}]}"#;
    let error = read::<pb::TxnRequest>("TxnRequest", both).unwrap_err();
    assert!(error.contains("oneof"), "{error}");
    assert!(read::<pb::TxnRequest>("TxnRequest", r#"{"success":[null]}"#).is_err());
    assert!(read::<pb::TxnRequest>("TxnRequest", r#"{"success":{}}"#).is_err());
}

#[test]
fn requests_may_be_nested_as_in_etcd_but_not_too_deeply() {
    let nested = |levels: usize| {
        let (open, close) = (r#"{"success":[{"request_txn":"#, "}]}");
        open.repeat(levels) + "{}" + &close.repeat(levels)
    };
    assert!(read::<pb::TxnRequest>("TxnRequest", &nested(31)).is_ok());
    assert!(read::<pb::TxnRequest>("TxnRequest", &nested(100_000)).is_err());
    let unknown = r#"{"x":"#.to_owned() + &"[".repeat(1_000_000);
    assert!(read::<pb::TxnRequest>("TxnRequest", &unknown).is_err());
}

#[test]
fn responses_are_encoded_like_protojson() {
    let header = Some(pb::ResponseHeader {
        cluster_id: u64::MAX,
        member_id: 0,
        revision: -1,
        raft_term: 2,
    });
    let pair = |key: &'static str| mvccpb::KeyValue {
        key: key.into(),
        version: 1,
        ..mvccpb::KeyValue::default()
    };
    let range = pb::RangeResponse {
        header,
        kvs: vec![pair("a"), pair(""), pair("?>")],
        more: true,
        count: 3,
    };
    let range_json = r#"{"header":{"cluster_id":"18446744073709551615","revision":"-1","raft_term":"2"},"kvs":[{"key":"YQ==","version":"1"},{"version":"1"},{"key":"Pz4=","version":"1"}],"more":true,"count":"3"}"#;
    assert_eq!(to_json("RangeResponse", &range), range_json);
    assert_eq!(
        to_json("RangeResponse", &pb::RangeResponse::default()),
        "{}"
    );
    let members = pb::MemberListResponse {
        header: None,
        members: vec![pb::Member {
            id: 7,
            name: "a\"\\\n\u{1}é".to_owned(),
            peer_urls: vec!["x".to_owned(), "y".to_owned()],
            client_urls: Vec::new(),
            is_learner: true,
        }],
    };
    assert_eq!(
        to_json("MemberListResponse", &members),
        r#"{"members":[{"ID":"7","name":"a\"\\\n\u0001é","peerURLs":["x","y"],"isLearner":true}]}"#
    );
    let alarms = pb::AlarmResponse {
        header: None,
        alarms: [1, 9]
            .map(|alarm| pb::AlarmMember {
                member_id: 1,
                alarm,
            })
            .into(),
    };
    assert_eq!(
        to_json("AlarmResponse", &alarms),
        r#"{"alarms":[{"memberID":"1","alarm":"NOSPACE"},{"memberID":"1","alarm":9}]}"#
    );
    let hash = pb::HashKvResponse {
        header: None,
        hash: u32::MAX,
        compact_revision: -1,
        hash_revision: 4,
    };
    assert_eq!(
        to_json("HashKVResponse", &hash),
        r#"{"hash":4294967295,"compact_revision":"-1","hash_revision":"4"}"#
    );
}

#[test]
fn encoding_is_independent_of_the_chunk_size() {
    let pair = |number: usize| mvccpb::KeyValue {
        key: vec![b'k'; number * 7].into(),
        mod_revision: 1 << number,
        ..mvccpb::KeyValue::default()
    };
    let range = pb::RangeResponse {
        header: Some(pb::ResponseHeader::default()),
        kvs: (0..40).map(pair).collect(),
        more: true,
        count: i64::MAX,
    };
    let whole = to_json("RangeResponse", &range);
    let encoded = prost::Message::encode_to_vec(&range);
    for length in [1, 2, 3, 19, 20, 21, 64, 1000] {
        let mut json = Vec::new();
        let mut buffer = Vec::new();
        let mut encoder = json::Encoder::new(descriptor("RangeResponse"), &mut json);
        for chunk in encoded.chunks(length) {
            buffer.extend_from_slice(chunk);
            let taken = encoder.write(&buffer, &mut json).unwrap();
            buffer.drain(..taken);
        }
        assert!(buffer.is_empty());
        encoder.finish(&mut json);
        assert_eq!(
            String::from_utf8(json).unwrap(),
            whole,
            "chunks of {length}"
        );
    }
}

#[test]
fn large_nested_messages_are_encoded_like_small_ones() {
    let range = pb::RangeResponse {
        kvs: vec![
            mvccpb::KeyValue {
                key: "a".into(),
                ..mvccpb::KeyValue::default()
            };
            20_000
        ],
        count: 20_000,
        ..pb::RangeResponse::default()
    };
    let op = pb::ResponseOp {
        response: Some(pb::response_op::Response::ResponseRange(range)),
    };
    let txn = pb::TxnResponse {
        header: None,
        succeeded: true,
        responses: vec![op.clone(), op],
    };
    let kvs = vec![r#"{"key":"YQ=="}"#; 20_000].join(",");
    let op = format!(r#"{{"response_range":{{"kvs":[{kvs}],"count":"20000"}}}}"#);
    let expected = format!(r#"{{"succeeded":true,"responses":[{op},{op}]}}"#);
    assert_eq!(to_json("TxnResponse", &txn), expected);
}

/// A body that yields the given frames, and then either ends or stays pending.
struct MockBody {
    frames: VecDeque<Frame<Bytes>>,
    has_end: bool,
}

impl MockBody {
    fn body(frames: Vec<Frame<Bytes>>) -> Body {
        Body::Other(Box::pin(Self {
            frames: frames.into(),
            has_end: true,
        }))
    }
}

impl http_body::Body for MockBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        match self.frames.pop_front() {
            None if !self.has_end => Poll::Pending,
            frame => Poll::Ready(frame.map(Ok)),
        }
    }
}

/// Returns the text received from a body, and whether the body was aborted.
async fn collect_text(mut body: Body) -> (String, bool) {
    let mut text = Vec::new();
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            assert!(
                body.frame().await.is_none(),
                "no frame should follow the error"
            );
            return (String::from_utf8(text).unwrap(), true);
        };
        text.extend_from_slice(&frame.into_data().unwrap());
    }
    (String::from_utf8(text).unwrap(), false)
}

#[tokio::test]
async fn a_chunked_response_is_valid_json_only_if_the_call_succeeded() {
    let range = pb::RangeResponse {
        kvs: (0..20_u8)
            .map(|number| mvccpb::KeyValue {
                key: vec![number; 10].into(),
                ..mvccpb::KeyValue::default()
            })
            .collect(),
        count: 20,
        ..pb::RangeResponse::default()
    };
    let whole = codec::frame(&range);
    let rest = |from: usize| Frame::data(whole.slice(from..));
    let success = || Frame::trailers(holdfast_net::body::ok_trailers());
    let failure = || Frame::trailers(codec::failure(&status::STORE_FAILURE));
    for cut in [0, 3, PREFIX_LEN, 40, PREFIX_LEN + 3 * 14, whole.len() - 1] {
        let chunked_response = |frames: Vec<Frame<Bytes>>| {
            let (body, first) = (MockBody::body(frames), whole.slice(..cut));
            collect_text(response::unary_body(body, first, &descriptor("RangeResponse")).unwrap())
        };
        let text = chunked_response(vec![rest(cut), success()]).await;
        assert_eq!(
            text,
            (to_json("RangeResponse", &range), false),
            "cut at {cut}"
        );
        let cases = [
            ("failure halfway", vec![failure()]),
            ("failure after the last byte", vec![rest(cut), failure()]),
            ("truncated message", vec![success()]),
            ("no trailers", vec![rest(cut)]),
            (
                "trailers without a status",
                vec![rest(cut), Frame::trailers(HeaderMap::new())],
            ),
        ];
        for (case, frames) in cases {
            let (text, is_aborted) = chunked_response(frames).await;
            assert!(is_aborted, "{case}, cut at {cut}: {text}");
            assert!(
                serde_json::from_str::<serde_json::Value>(&text).is_err(),
                "{case}: {text}"
            );
        }
    }
}

/// Converts a request body that arrives in chunks of `chunk` bytes. Returns the frames and the error, if any.
async fn requests(json: &[u8], chunk: usize, has_end: bool) -> (Vec<Bytes>, Option<Status>) {
    let chunks = json.chunks(chunk).map(Bytes::copy_from_slice);
    let body = MockBody {
        frames: chunks.map(Frame::data).collect(),
        has_end,
    };
    let request_error = ErrorSlot::default();
    let descriptor = descriptor("WatchRequest");
    let mut requests = RequestFrames::new(body, descriptor, 1 << 20, request_error.clone());
    let mut frames = Vec::new();
    // Without an end, the body waits for more after the last frame.
    while let Some(Some(frame)) = requests.frame().now_or_never() {
        frames.push(frame.unwrap().into_data().unwrap());
    }
    (frames, request_error.get().cloned())
}

#[tokio::test]
async fn a_chunked_request_is_forwarded_once_it_is_complete() {
    let values = [
        r#"{"create_request":{"key":"YQ==","filters":[1],"x":"}\"{"}}"#,
        r#" {"progress_request":{}}"#,
        "\n{}",
    ];
    let descriptor = descriptor("WatchRequest");
    let expected = values.map(|json| encode_request(&descriptor, json.as_bytes()).unwrap());
    let json = values.concat();
    for chunk in (1..=json.len()).rev() {
        let found = requests(json.as_bytes(), chunk, false).await;
        assert_eq!(found, (expected.to_vec(), None), "chunks of {chunk}");
        let (frames, request_error) = requests((json.clone() + " {").as_bytes(), chunk, true).await;
        assert_eq!(frames, expected, "chunks of {chunk}");
        assert_eq!(request_error.unwrap().code(), Code::InvalidArgument);
    }
    for wrong in [
        "[",
        "]",
        "5",
        "\"",
        "nul",
        ",{}",
        "{]",
        r#"{"x"}"#,
        r#"{"create_request":5}"#,
    ] {
        let (frames, request_error) = requests(format!("{{}}{wrong}").as_bytes(), 1, false).await;
        assert_eq!(
            frames,
            [encode_request(&descriptor, b"{}").unwrap()],
            "{wrong}"
        );
        assert!(
            request_error.is_some(),
            "{wrong} should be rejected immediately"
        );
    }
}

#[tokio::test]
async fn a_large_request_in_small_chunks_is_reassembled_up_to_the_limit() {
    // Rescanning the whole request for each chunk would read 60 GB.
    let value = "x".repeat(500_000);
    let json = format!(r#"{{"what":"{value}"}}"#);
    let (frames, request_error) = requests(json.as_bytes(), 2, true).await;
    assert_eq!((frames.len(), request_error), (1, None));
    let endless = json.repeat(3).replace("\"}", "x");
    let (frames, request_error) = requests(endless.as_bytes(), 2, true).await;
    assert_eq!(frames.len(), 0);
    assert_eq!(request_error.unwrap().code(), Code::ResourceExhausted);
}

#[tokio::test]
async fn a_stream_ends_with_an_error_at_its_deadline() {
    let message = codec::frame(&pb::WatchResponse {
        created: true,
        ..pb::WatchResponse::default()
    });
    let line = r#"{"result":{"created":true}}"#;
    let late = r#"{"error":{"code":4,"message":"context deadline exceeded"}}"#;
    let lines = |frames: Vec<Frame<Bytes>>, has_end, millis| {
        let stream = MockBody {
            frames: frames.into(),
            has_end,
        };
        let lines = response::JsonLines::new(
            Body::Other(Box::pin(stream)),
            message.clone(),
            descriptor("WatchResponse"),
            Some(Instant::now() + Duration::from_millis(millis)),
            ErrorSlot::default(),
        );
        collect_text(Body::Other(Box::pin(lines)))
    };
    let ended = vec![Frame::trailers(holdfast_net::body::ok_trailers())];
    let text = lines(ended, true, 60_000).await;
    assert_eq!(text, (format!("{line}\n"), false));
    let text = lines(Vec::new(), false, 10).await;
    assert_eq!(text, (format!("{line}\n{late}\n"), false));
}

#[tokio::test]
async fn a_call_that_exceeds_its_deadline_fails() {
    let with_deadline = |call, millis: Option<u64>| {
        let deadline = millis.map(|millis| Instant::now() + Duration::from_millis(millis));
        with_deadline(deadline, call)
    };
    let ready = || std::future::ready(Ok(1)).boxed();
    let never = || std::future::pending::<Result<u8, Status>>().boxed();
    assert_eq!(with_deadline(ready(), None).await, Ok(1));
    assert_eq!(with_deadline(ready(), Some(60_000)).await, Ok(1));
    let late = Err(status::DEADLINE_EXCEEDED);
    assert_eq!(with_deadline(never(), Some(10)).await, late);
    assert_eq!(
        with_deadline(ready(), Some(0)).await,
        late,
        "the call should not start"
    );
}

#[test]
fn bytes_that_do_not_decode_as_a_message_are_an_error() {
    let mut json = Vec::new();
    for encoded in [&b"\x0a\x05ab"[..], b"\x0b", b"\x08\x01", &[0xff; 30]] {
        assert!(json::encode(&descriptor("RangeResponse"), encoded, &mut json).is_err());
    }
}

#[test]
fn arbitrary_json_is_decoded_or_rejected() {
    let descriptors = ["RangeRequest", "TxnRequest", "WatchRequest"].map(descriptor);
    each_corruption("json", |input| {
        let end = ObjectScanner::default().find(input);
        assert!(end.is_none_or(|end| end <= input.len()));
        let mut chunks = ObjectScanner::default();
        let in_chunks = (0..=input.len()).find_map(|length| chunks.find(&input[..length]));
        assert_eq!(in_chunks, end);
        let mut output_bytes = 0;
        for descriptor in &descriptors {
            let Ok(message) = json::decode(descriptor, input) else {
                continue;
            };
            // The decoded message ends at the position that the scanner found.
            if let Some(end) = end {
                assert_eq!(json::decode(descriptor, &input[..end]).unwrap(), message);
            } else {
                assert_eq!(message, DynamicMessage::new(descriptor.clone()));
            }
            // If the message can be written as JSON, reading that gives the same message.
            let encoded = message.encode_to_vec();
            let mut json = Vec::new();
            if json::encode(descriptor, &encoded, &mut json).is_ok() {
                let again = json::decode(descriptor, &json).unwrap();
                assert_eq!(again.encode_to_vec(), encoded);
            }
            output_bytes += encoded.len() + json.len();
        }
        output_bytes / 8
    });
}

#[test]
fn arbitrary_bytes_are_encoded_as_json_or_rejected() {
    let descriptors = ["RangeRequest", "TxnRequest"].map(descriptor);
    each_corruption("request", |input| {
        let mut output_bytes = 0;
        for descriptor in &descriptors {
            let mut json = Vec::new();
            if json::encode(descriptor, input, &mut json).is_ok() {
                serde_json::from_slice::<serde::de::IgnoredAny>(&json).unwrap();
            }
            output_bytes += json.len();
        }
        output_bytes / 16
    });
}

/// Builds a chunked response with the trailers `end`. The first byte of `input` is the chunk size.
fn chunked_response(input: &[u8], end: Option<HeaderMap>) -> (Bytes, Body) {
    let (&size, rest) = input.split_first().unwrap_or((&0, &[]));
    let mut chunks = rest
        .chunks(usize::from(size).max(1))
        .map(Bytes::copy_from_slice);
    let first = chunks.next().unwrap_or_default();
    let frames = chunks.map(Frame::data).chain(end.map(Frame::trailers));
    (first, MockBody::body(frames.collect()))
}

/// Returns whether `text` is one complete JSON value.
fn is_json(text: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok()
}

#[test]
fn a_response_is_valid_json_unless_it_is_aborted() {
    let descriptors = ["RangeRequest", "TxnRequest"].map(descriptor);
    each_corruption("unary", |input| {
        let mut output_bytes = 0;
        for descriptor in &descriptors {
            for end in [Some(holdfast_net::body::ok_trailers()), None] {
                let (first, body) = chunked_response(input, end);
                let Ok(body) = response::unary_body(body, first, descriptor) else {
                    continue;
                };
                let (text, is_aborted) = collect_text(body)
                    .now_or_never()
                    .expect("the input is complete");
                assert_eq!(is_json(&text), !is_aborted, "{text}");
                output_bytes += text.len();
            }
        }
        output_bytes / 16
    });
}

#[test]
fn every_line_of_a_stream_is_valid_json() {
    let descriptors = ["RangeRequest", "TxnRequest", "WatchRequest"].map(descriptor);
    each_corruption("unary", |input| {
        let mut output_bytes = 0;
        for descriptor in &descriptors {
            let (first, body) = chunked_response(input, Some(codec::failure(&status::STOPPED)));
            let request_error = ErrorSlot::default();
            let lines =
                response::JsonLines::new(body, first, descriptor.clone(), None, request_error);
            let text = collect_text(Body::Other(Box::pin(lines))).now_or_never();
            let (text, _) = text.expect("the input is complete");
            assert!(text.ends_with('\n') && text.lines().all(is_json), "{text}");
            output_bytes += text.len();
        }
        output_bytes / 24
    });
}

#[test]
fn request_decoding_is_independent_of_chunking() {
    each_corruption("json", |input| {
        let taken = |chunk| {
            requests(input, chunk, true)
                .now_or_never()
                .expect("the input is complete")
        };
        let (frames, request_error) = taken(input.len().max(1));
        let (in_chunks, chunked_error) = taken(1 + input.len() % 7);
        assert_eq!(in_chunks, frames);
        assert_eq!(chunked_error, request_error);
        frames.iter().map(Bytes::len).sum()
    });
}
