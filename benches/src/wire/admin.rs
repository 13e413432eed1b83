//! A blocking client for individual calls outside the main load, such as status, compaction, hash and count.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::BytesMut;
use holdfast_proto::etcd::etcdserverpb::{
    AlarmRequest, CompactionRequest, DeleteRangeRequest, HashKvRequest, LeaseLeasesRequest,
    RangeRequest, RangeStreamResponse, StatusRequest,
};
use prost::Message;
use tokio::runtime::{Builder, Runtime};

use crate::wire::{self, Channel, Endpoint, Method, ResponseSummary, framed, take_message};

/// Timeout for connecting and for [`AdminClient::fetch`].
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A blocking client with its own connection and runtime.
pub(crate) struct AdminClient {
    runtime: Runtime,
    channel: Channel,
    endpoint: Endpoint,
}

/// The result of a streamed range.
pub(crate) struct RangeStreamStats {
    /// Keys in all messages.
    pub(crate) keys: u64,
    pub(crate) messages: u64,
    /// Time until the last byte.
    pub(crate) elapsed: Duration,
}

/// The database size that the server reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    /// Bytes on disk.
    pub(crate) total: u64,
    /// Bytes in use.
    pub(crate) in_use: u64,
    /// The current revision.
    pub(crate) revision: i64,
}

impl AdminClient {
    pub(crate) fn new(endpoint: Endpoint) -> Result<AdminClient> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let channel = runtime.block_on(async {
            let connected = tokio::time::timeout(REQUEST_TIMEOUT, wire::connect(endpoint)).await;
            connected.with_context(|| format!("no connection to {}", endpoint.address))?
        })?;
        Ok(AdminClient {
            runtime,
            channel,
            endpoint,
        })
    }

    /// Makes a unary call and decodes the full response.
    pub(crate) fn fetch<T: Message + Default>(
        &mut self,
        path: &str,
        request: &impl Message,
    ) -> Result<T> {
        let method = Method::new(self.endpoint, path)?;
        self.runtime.block_on(async {
            let response =
                tokio::time::timeout(REQUEST_TIMEOUT, self.channel.fetch(&method, request)).await;
            response.with_context(|| format!("no response to {path}"))?
        })
    }

    /// Makes a unary call, and returns the response summary and the latency.
    fn call(&mut self, path: &str, request: &impl Message) -> Result<(ResponseSummary, Duration)> {
        let method = Method::new(self.endpoint, path)?;
        let begin = Instant::now();
        let response = self
            .runtime
            .block_on(self.channel.call(&method, framed(request)))
            .with_context(|| format!("calling {path}"))?;
        Ok((response, begin.elapsed()))
    }

    /// Queries the database size.
    pub(crate) fn size(&mut self) -> Result<Size> {
        let (response, _) = self.call(
            "/etcdserverpb.Maintenance/Status",
            &StatusRequest::default(),
        )?;
        Ok(Size {
            total: response.numbers[3],
            in_use: response.numbers[9],
            revision: response.revision,
        })
    }

    /// Compacts to `revision`. With `physical`, waits until the revisions are removed from disk.
    pub(crate) fn compact(&mut self, revision: i64, physical: bool) -> Result<Duration> {
        let request = CompactionRequest { revision, physical };
        Ok(self.call("/etcdserverpb.KV/Compact", &request)?.1)
    }

    /// Deletes a prefix, and returns the number of deleted keys.
    pub(crate) fn delete(&mut self, prefix: &str) -> Result<u64> {
        let (key, range_end) = wire::range_of(prefix);
        let request = DeleteRangeRequest {
            key,
            range_end,
            ..DeleteRangeRequest::default()
        };
        Ok(self
            .call("/etcdserverpb.KV/DeleteRange", &request)?
            .0
            .numbers[2])
    }

    /// Hashes all keys at the current revision.
    pub(crate) fn hash(&mut self) -> Result<(u64, Duration)> {
        let (response, elapsed) = self.call(
            "/etcdserverpb.Maintenance/HashKV",
            &HashKvRequest::default(),
        )?;
        Ok((response.numbers[2], elapsed))
    }

    /// Counts the keys under a prefix.
    pub(crate) fn count(&mut self, prefix: &str, serializable: bool) -> Result<(u64, Duration)> {
        let (key, range_end) = wire::range_of(prefix);
        let request = RangeRequest {
            key,
            range_end,
            count_only: true,
            serializable,
            ..RangeRequest::default()
        };
        let (response, elapsed) = self.call("/etcdserverpb.KV/Range", &request)?;
        Ok((response.numbers[4], elapsed))
    }

    /// Lists all leases and returns their count.
    pub(crate) fn leases(&mut self) -> Result<(u64, Duration)> {
        let (response, elapsed) = self.call(
            "/etcdserverpb.Lease/LeaseLeases",
            &LeaseLeasesRequest::default(),
        )?;
        Ok((u64::from(response.counts[2]), elapsed))
    }

    /// Times the cheapest RPC, as a baseline.
    pub(crate) fn noop(&mut self) -> Result<Duration> {
        Ok(self
            .call("/etcdserverpb.Maintenance/Alarm", &AlarmRequest::default())?
            .1)
    }

    /// Streams all keys under a prefix and discards them.
    pub(crate) fn stream(&mut self, prefix: &str) -> Result<RangeStreamStats> {
        let (key, range_end) = wire::range_of(prefix);
        let request = RangeRequest {
            key,
            range_end,
            ..RangeRequest::default()
        };
        let method = Method::new(self.endpoint, "/etcdserverpb.KV/RangeStream")?;
        let begin = Instant::now();
        let (mut keys, mut messages) = (0, 0);
        let mut bytes = BytesMut::new();
        let on_chunk = |chunk: &[u8]| {
            bytes.extend_from_slice(chunk);
            while let Some(message) = take_message(&mut bytes) {
                let response = RangeStreamResponse::decode(message)?;
                messages += 1;
                keys += response
                    .range_response
                    .map_or(0, |part| part.kvs.len() as u64);
            }
            Ok(())
        };
        self.runtime
            .block_on(self.channel.download(&method, framed(&request), on_chunk))?;
        Ok(RangeStreamStats {
            keys,
            messages,
            elapsed: begin.elapsed(),
        })
    }
}
