//! `holdfast snapshot save`: the equivalent of `etcdctl snapshot save`, for machines without etcdctl.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use holdfast_etcd::grpc::codec;
use holdfast_net::dialer;
use holdfast_net::dialer::{Connector as _, Dialer};
use holdfast_net::tls::{Settings, Tls};
use holdfast_proto::etcd::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use http::{HeaderMap, Request};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;

use super::{BackupError, Progress, file, log};
use crate::cli::format::format_bytes;
use crate::probe::describe_connect_error;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A message normally holds a 32 KiB blob, but other servers may send larger ones.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

pub(super) fn run(path: &Path, endpoint: &str, tls: Option<&Settings>) -> Result<(), BackupError> {
    let version = save(path, endpoint, tls)?;
    let size = format_bytes(fs::metadata(path)?.len());
    log(&format!(
        "saved {endpoint} at {} ({size}, server version {version})",
        path.display()
    ));
    Ok(())
}

/// Saves a snapshot of the member, and returns its version. The file gets its final name only when it is complete.
fn save(path: &Path, endpoint: &str, tls: Option<&Settings>) -> Result<String, BackupError> {
    let mut part = path.as_os_str().to_owned();
    part.push(".part");
    let part = PathBuf::from(part);
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600);
    let mut out = options
        .open(&part)
        .map_err(|error| format!("cannot create {}: {error}", part.display()))?;
    let saved = download(endpoint, tls, &mut out, &part)
        .and_then(|version| Ok(out.sync_all().map(|()| version)?));
    let version = match saved {
        Ok(version) => version,
        Err(error) => {
            // The partial file is useless. If it cannot be removed, the original error is still the one to report.
            let _ = fs::remove_file(&part);
            return Err(error);
        }
    };
    fs::rename(&part, path)?;
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()?;
    Ok(version)
}

/// Writes a snapshot of the member to `out`, verifies its digest, and returns the server version. `name` is for errors.
pub(in crate::cli) fn download(
    endpoint: &str,
    tls: Option<&Settings>,
    out: &mut File,
    name: &Path,
) -> Result<String, BackupError> {
    let dialer = Dialer::new(tls.cloned().map(Tls::open).transpose()?);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let version = runtime.block_on(fetch(&dialer, endpoint, out))?;
    out.rewind()?;
    file::digest(name, out, false, &mut super::reporter())?;
    out.rewind()?;
    Ok(version)
}

/// Streams the snapshot into `out`. Returns the server version.
async fn fetch(dialer: &Dialer, endpoint: &str, out: &mut File) -> Result<String, BackupError> {
    let connecting = tokio::time::timeout(CONNECT_TIMEOUT, dialer.connect(endpoint)).await;
    let connected =
        connecting.map_err(|_| format!("cannot connect to {endpoint} in {CONNECT_TIMEOUT:?}"))?;
    let connect_error = |error: io::Error| {
        format!(
            "cannot connect to {endpoint}: {}",
            describe_connect_error(&error)
        )
    };
    let stream = connected.map_err(connect_error)?;
    let (mut client, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    let mut connection = Box::pin(connection);
    let request = Request::post(format!("{endpoint}/etcdserverpb.Maintenance/Snapshot"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(codec::frame(&SnapshotRequest {})))?;
    let response = tokio::select! {
        // If the connection has failed, its error is more informative than the request's.
        biased;
        ended = &mut connection => return Err(connect_error(dialer::close_reason(ended)).into()),
        response = client.send_request(request) => response?,
    };
    tokio::spawn(connection);
    check_grpc_status(endpoint, response.headers())?;
    let mut body = response.into_body();
    let (mut buffer, mut version) = (BytesMut::new(), String::new());
    let (mut progress, mut written) = (Progress::new(), 0);
    let mut is_complete = false;
    while let Some(frame) = body.frame().await {
        match frame?.into_data() {
            Ok(data) => buffer.extend_from_slice(&data),
            Err(frame) => {
                if let Some(trailers) = frame.trailers_ref() {
                    check_grpc_status(endpoint, trailers)?;
                    is_complete = trailers.contains_key("grpc-status");
                }
            }
        }
        while let Some(message) = next_message(&mut buffer)? {
            let SnapshotResponse {
                blob,
                version: server_version,
                remaining_bytes,
                ..
            } = SnapshotResponse::decode(message)?;
            out.write_all(&blob)?;
            version = server_version;
            written += blob.len() as u64;
            progress.report(|| {
                format!(
                    "saved {}, {} remaining",
                    format_bytes(written),
                    format_bytes(remaining_bytes)
                )
            });
        }
    }
    if !is_complete || !buffer.is_empty() {
        return Err(
            format!("the response from {endpoint} ended in the middle of the snapshot").into(),
        );
    }
    Ok(version)
}

/// Removes the first complete gRPC message from the buffer.
fn next_message(buffer: &mut BytesMut) -> Result<Option<Bytes>, BackupError> {
    let Some(prefix) = buffer.first_chunk::<{ codec::PREFIX_LEN }>() else {
        return Ok(None);
    };
    let len = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
    if prefix[0] != 0 || len > MAX_MESSAGE_BYTES {
        return Err("the server did not send a snapshot".into());
    }
    if buffer.len() < codec::PREFIX_LEN + len {
        return Ok(None);
    }
    buffer.advance(codec::PREFIX_LEN);
    Ok(Some(buffer.split_to(len).freeze()))
}

fn check_grpc_status(endpoint: &str, headers: &HeaderMap) -> Result<(), BackupError> {
    match headers.get("grpc-status").map(|status| status.as_bytes()) {
        None | Some(b"0") => Ok(()),
        Some(status) => {
            let message = headers
                .get("grpc-message")
                .map_or(&b""[..], |message| message.as_bytes());
            Err(format!(
                "{endpoint} returned an error: {} (gRPC status {})",
                String::from_utf8_lossy(message),
                String::from_utf8_lossy(status)
            )
            .into())
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_testkit::corruption::each_corruption;

    use super::*;

    #[test]
    fn only_complete_messages_are_read_from_any_input() {
        // The first byte is the chunk size.
        each_corruption("unary", |input| {
            let Some((&size, rest)) = input.split_first() else {
                return 0;
            };
            let (mut buffer, mut consumed) = (BytesMut::new(), 0);
            for chunk in rest.chunks(usize::from(size).max(1)) {
                buffer.extend_from_slice(chunk);
                loop {
                    match next_message(&mut buffer) {
                        Ok(Some(message)) => {
                            let from = consumed + codec::PREFIX_LEN;
                            assert_eq!(message, rest[from..from + message.len()]);
                            consumed = from + message.len();
                            let _ = SnapshotResponse::decode(message);
                        }
                        Ok(None) => break,
                        Err(_) => return consumed,
                    }
                }
            }
            assert_eq!(consumed + buffer.len(), rest.len());
            consumed
        });
    }
}
