//! `holdfast snapshot save`: what `etcdctl snapshot save` does, for machines without etcdctl.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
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

use super::{Failure, Progress, file, say};
use crate::commands::explain;
use crate::text::human;

/// How long the connection may take.
const CONNECT: Duration = Duration::from_secs(5);

/// A message is a blob of 32 KiB and little more; a server of another kind may send larger ones.
const LONGEST: usize = 4 << 20;

/// Saves a snapshot of the member at the URL `endpoint`. The file appears under its name only when it is whole.
pub(super) fn run(path: &Path, endpoint: &str, tls: Option<&Settings>) -> Result<(), Failure> {
    let dialer = Dialer::new(tls.cloned().map(Tls::open).transpose()?);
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
        .map_err(|error| format!("cannot make {}: {error}", part.display()))?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let saved = runtime.block_on(fetch(&dialer, endpoint, &mut out));
    let version = match saved.and_then(|version| check(&part, &out).map(|()| version)) {
        Ok(version) => version,
        Err(error) => {
            // The partial file is useless. If it cannot be removed, the first error still matters more.
            let _ = fs::remove_file(&part);
            return Err(error);
        }
    };
    fs::rename(&part, path)?;
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()?;
    let size = out.metadata()?.len();
    say(&format!(
        "saved {} at {} ({}, server version {version})",
        endpoint,
        path.display(),
        human(size)
    ));
    Ok(())
}

/// Makes the file durable, and checks the digest at its end.
fn check(part: &Path, out: &File) -> Result<(), Failure> {
    out.sync_all()?;
    file::digest(part, &file::open(part)?, false, &mut super::reporter()).map(drop)
}

/// Writes all blobs one after the other. Returns the version of the server.
async fn fetch(dialer: &Dialer, endpoint: &str, out: &mut File) -> Result<String, Failure> {
    let connecting = tokio::time::timeout(CONNECT, dialer.connect(endpoint)).await;
    let connected =
        connecting.map_err(|_| format!("cannot connect to {endpoint} in {CONNECT:?}"))?;
    let complain = |error: io::Error| format!("cannot connect to {endpoint}: {}", explain(&error));
    let stream = connected.map_err(complain)?;
    let (mut client, connection) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    let mut connection = Box::pin(connection);
    let request = Request::post(format!("{endpoint}/etcdserverpb.Maintenance/Snapshot"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(codec::frame(&SnapshotRequest {})))?;
    let response = tokio::select! {
        // If the connection has ended, it knows why better than the request.
        biased;
        ended = &mut connection => return Err(complain(dialer::reason(ended)).into()),
        response = client.send_request(request) => response?,
    };
    tokio::spawn(connection);
    refused(endpoint, response.headers())?;
    let mut body = response.into_body();
    let (mut buffer, mut version) = (BytesMut::new(), String::new());
    let (mut progress, mut written) = (Progress::new(), 0);
    let mut is_complete = false;
    while let Some(frame) = body.frame().await {
        match frame?.into_data() {
            Ok(data) => buffer.extend_from_slice(&data),
            Err(frame) => {
                if let Some(trailers) = frame.trailers_ref() {
                    refused(endpoint, trailers)?;
                    is_complete = trailers.contains_key("grpc-status");
                }
            }
        }
        while let Some(message) = next_message(&mut buffer)? {
            let SnapshotResponse {
                blob,
                version: told,
                remaining_bytes,
                ..
            } = SnapshotResponse::decode(message)?;
            out.write_all(&blob)?;
            version = told;
            written += blob.len() as u64;
            progress.tell(|| format!("saved {}, {} to go", human(written), human(remaining_bytes)));
        }
    }
    if !is_complete || !buffer.is_empty() {
        return Err(format!("the answer of {endpoint} ended in the middle of the snapshot").into());
    }
    Ok(version)
}

/// Takes a whole message off the front of what came in.
fn next_message(buffer: &mut BytesMut) -> Result<Option<Bytes>, Failure> {
    let Some(prefix) = buffer.first_chunk::<{ codec::PREFIX_LEN }>() else {
        return Ok(None);
    };
    let len = u32::from_be_bytes([prefix[1], prefix[2], prefix[3], prefix[4]]) as usize;
    if prefix[0] != 0 || len > LONGEST {
        return Err("the server did not send a snapshot".into());
    }
    if buffer.len() < codec::PREFIX_LEN + len {
        return Ok(None);
    }
    buffer.advance(codec::PREFIX_LEN);
    Ok(Some(buffer.split_to(len).freeze()))
}

fn refused(endpoint: &str, headers: &HeaderMap) -> Result<(), Failure> {
    match headers.get("grpc-status").map(|status| status.as_bytes()) {
        None | Some(b"0") => Ok(()),
        Some(status) => {
            let message = headers
                .get("grpc-message")
                .map_or(&b""[..], |message| message.as_bytes());
            Err(format!(
                "{endpoint} refused: {} (gRPC status {})",
                String::from_utf8_lossy(message),
                String::from_utf8_lossy(status)
            )
            .into())
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_testkit::fuzz::fuzz_unlimited;

    use super::*;

    #[test]
    fn only_complete_messages_are_read_from_any_input() {
        // The first byte says how long a piece is.
        fuzz_unlimited("unary", 50_000, |input| {
            let Some((&size, rest)) = input.split_first() else {
                return 0;
            };
            let (mut buffer, mut taken) = (BytesMut::new(), 0);
            for piece in rest.chunks(usize::from(size).max(1)) {
                buffer.extend_from_slice(piece);
                loop {
                    match next_message(&mut buffer) {
                        Ok(Some(message)) => {
                            let from = taken + codec::PREFIX_LEN;
                            assert_eq!(message, rest[from..from + message.len()]);
                            taken = from + message.len();
                            let _ = SnapshotResponse::decode(message);
                        }
                        Ok(None) => break,
                        Err(_) => return taken,
                    }
                }
            }
            assert_eq!(taken + buffer.len(), rest.len());
            taken
        });
    }
}
