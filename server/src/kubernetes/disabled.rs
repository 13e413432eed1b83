//! Takes the place of `mod.rs` in a build without the Kubernetes API, whose configuration rejects all of its flags.

mod node_parts;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_net::body::Body;
use holdfast_net::listener::{Peer, RequestBody, Serve};
use tokio::runtime::Handle;
use tokio::sync::watch;

pub(crate) use self::node_parts::NodeParts;
use crate::config::Config;

pub(crate) struct Files;

/// Has no values.
pub(crate) enum ApiServer {}

pub(crate) fn load(_: &Config) -> Result<Files, String> {
    Ok(Files)
}

pub(crate) fn check_encryption_config(_: &Path) -> Result<(), String> {
    Ok(())
}

pub(crate) fn ca_files(_: &Config) -> (Option<PathBuf>, Option<PathBuf>) {
    (None, None)
}

pub(crate) fn start(
    _: &Config,
    _: Files,
    _: NodeParts,
    _: &Handle,
) -> Result<Option<Arc<ApiServer>>, String> {
    Ok(None)
}

impl ApiServer {
    pub(crate) fn bootstrapped(&self) -> watch::Receiver<bool> {
        match *self {}
    }

    pub(crate) async fn announce_shutdown(&self) {
        match *self {}
    }

    pub(crate) fn end_watches(&self) {
        match *self {}
    }

    pub(crate) fn flush_audit_log(&self) {
        match *self {}
    }

    pub(crate) async fn rotate_signing_key(&self, _: bool) -> Result<(), String> {
        match *self {}
    }
}

impl Serve for ApiServer {
    async fn respond(&self, _: &Peer, _: http::Request<RequestBody>) -> http::Response<Body> {
        match *self {}
    }
}
