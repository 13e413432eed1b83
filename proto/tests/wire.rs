//! Guards the wire format: etcd's API, the log and the peer protocol.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use prost::Message as _;
use prost::bytes::Bytes;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

/// The descriptors of everything that has been published.
const BASELINE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/baseline.binpb");

#[test]
fn no_field_value_or_method_is_ever_removed_or_changed() {
    let (known, compiled) = (
        items(&std::fs::read(BASELINE).unwrap()),
        items(holdfast_proto::DESCRIPTORS),
    );
    assert!(
        known.is_subset(&compiled),
        "removed or changed: {:#?}",
        &known - &compiled
    );
    if std::env::var_os("RECORD").is_some() {
        return std::fs::write(BASELINE, holdfast_proto::DESCRIPTORS).unwrap();
    }
    assert!(
        compiled == known,
        "run this test with RECORD=1 to protect the additions: {:#?}",
        &compiled - &known
    );
}

/// The Rust names of some fields differ from upstream's; their numbers must not.
#[test]
fn renamed_rust_fields_keep_their_numbers() {
    let member = holdfast_proto::etcd::etcdserverpb::Member {
        id: 1,
        name: "n".to_owned(),
        peer_urls: vec!["p".to_owned()],
        client_urls: vec!["c".to_owned()],
        is_learner: true,
    };
    assert_eq!(
        member.encode_to_vec(),
        b"\x08\x01\x12\x01n\x1a\x01p\x22\x01c\x28\x01"
    );
}

#[test]
fn decoded_bytes_fields_share_the_buffer_of_the_message() {
    let put = holdfast_proto::etcd::etcdserverpb::PutRequest {
        key: Bytes::from_static(b"key"),
        value: Bytes::from(vec![7; 1024]),
        ..Default::default()
    };
    let buffer = Bytes::from(put.encode_to_vec());
    let decoded = holdfast_proto::etcd::etcdserverpb::PutRequest::decode(buffer.clone()).unwrap();
    assert_eq!(decoded, put);
    assert!(buffer.as_ptr_range().contains(&decoded.value.as_ptr()));
}

/// Describes each field, enum value and method of a descriptor set.
fn items(descriptors: &[u8]) -> BTreeSet<String> {
    let mut items = BTreeSet::new();
    for file in FileDescriptorSet::decode(descriptors).unwrap().file {
        let scope = format!("{} {}", file.syntax(), file.package());
        add_types(&mut items, &scope, &file.message_type, &file.enum_type);
        for service in &file.service {
            items.extend(
                service
                    .method
                    .iter()
                    .map(|method| format!("{scope}.{} {method:?}", service.name())),
            );
        }
    }
    items
}

fn add_types(
    items: &mut BTreeSet<String>,
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) {
    for message in messages {
        let scope = format!("{scope}.{}", message.name());
        items.extend(
            message
                .field
                .iter()
                .map(|field| format!("{scope} {field:?}")),
        );
        add_types(items, &scope, &message.nested_type, &message.enum_type);
    }
    for enumeration in enums {
        items.extend(
            enumeration
                .value
                .iter()
                .map(|value| format!("{scope}.{} {value:?}", enumeration.name())),
        );
    }
}
