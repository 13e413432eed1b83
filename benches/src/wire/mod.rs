//! A low-overhead client. It sends pre-encoded gRPC requests over `h2` and scans responses for the few fields that a
//! run needs. It also sends REST requests on the same kind of connection.

mod admin;
mod buffered;
mod client;
mod endpoint;
mod event;
mod fields;
mod message;
mod request;
mod rest;
mod scan;

pub(crate) use admin::AdminClient;
pub(crate) use client::{Channel, Method, STREAM_WINDOW, Stream, connect, connect_with};
pub(crate) use endpoint::Endpoint;
pub(crate) use event::Event;
pub(crate) use message::{framed, take_message};
pub(crate) use request::{KEY_DIGITS, Request, key_at, range_of, watch};
pub(crate) use scan::ResponseSummary;
