//! Runs benchmarks against an existing, possibly production, cluster: connects, limits the impact, and cleans up.

mod connection;
mod ports;
mod probe;
mod tls;

use std::time::Duration;

use anyhow::{Error, Result, bail, ensure};
use bytes::Bytes;
use clap::builder::NonEmptyStringValueParser;
pub(crate) use connection::{ConnectionArgs, endpoints};
use holdfast_proto::etcd::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use holdfast_proto::etcd::etcdserverpb::request_op::Request as Op;
use holdfast_proto::etcd::etcdserverpb::response_op::Response as OpResponse;
use holdfast_proto::etcd::etcdserverpb::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest, RangeResponse,
    RequestOp, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
};
use probe::Probe;

use crate::args::{self, CLUSTER_HEADING, UsageError};
use crate::console::note;
use crate::load::unary::RANGE;
use crate::report::{count, number};
use crate::stop;
use crate::wire::{AdminClient, Endpoint, range_of};

/// Limits the impact on an existing cluster.
#[derive(clap::Args, Default, PartialEq)]
#[command(next_help_heading = CLUSTER_HEADING)]
pub(crate) struct SafetyArgs {
    /// Prefix of all keys; it must be unused, and the keys are deleted afterwards (default: /holdfast-bench/)
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    prefix: Option<String>,
    /// Abort if a probe read on a separate connection takes longer; 0 disables the probe (default: 1)
    #[arg(long, value_name = "SECONDS", value_parser = args::seconds)]
    probe_timeout: Option<Duration>,
    /// Only print the expected impact on the cluster
    #[arg(long)]
    dry_run: bool,
}

/// Keys per delete request. Small batches let other clients' requests interleave.
const DELETE_BATCH_SIZE: i64 = 1_000;
/// How long to wait for in-flight writes after a run is aborted.
const DRAIN_DELAY: Duration = Duration::from_millis(500);
/// A run may fill at most this fraction of the backend quota.
const MAX_QUOTA_FRACTION: f64 = 0.8;
/// Writes per second that the impact estimate assumes for a load without a rate limit.
pub(crate) const ASSUMED_MAX_RATE: f64 = 20_000.0;
/// Storage per revision in addition to its value: the key, metadata, and page overhead.
const REVISION_OVERHEAD_BYTES: u64 = 150;
const MIB: f64 = (1 << 20) as f64;

/// An upper bound on what a subcommand does to a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Impact {
    pub(crate) duration: Duration,
    pub(crate) connections: usize,
    pub(crate) watchers: usize,
    /// Events per second delivered to all watchers.
    pub(crate) events: u64,
    /// Maximum number of keys that exist at the same time.
    pub(crate) keys: u64,
    pub(crate) writes: u64,
    /// Total size of all written values.
    pub(crate) bytes: u64,
    /// The number of leases and their TTL in seconds.
    pub(crate) leases: Option<(u64, i64)>,
    /// Whether the load has no rate limit. If so, the other fields assume [`ASSUMED_MAX_RATE`].
    pub(crate) is_unlimited: bool,
}

impl Impact {
    /// Adds `rate` writes per second for `duration`.
    pub(crate) fn write(&mut self, rate: f64, duration: Duration, value_size: usize) {
        #[allow(clippy::cast_possible_truncation, reason = "no run writes so much")]
        #[allow(clippy::cast_sign_loss, reason = "rates are not negative")]
        let writes = (rate * duration.as_secs_f64()).ceil() as u64;
        self.fill(writes, value_size);
    }

    /// Adds one write for each of `keys` keys.
    pub(crate) fn fill(&mut self, keys: u64, value_size: usize) {
        self.writes += keys;
        self.bytes += keys * value_size as u64;
    }

    /// Returns how many bytes the database grows until its next compaction.
    fn growth(&self) -> f64 {
        (self.bytes + self.writes * REVISION_OVERHEAD_BYTES) as f64
    }
}

/// A cluster that the benchmark did not start.
pub(crate) struct ExistingCluster {
    /// The configured endpoints, with the leader first if it is among them.
    pub(crate) endpoints: Vec<Endpoint>,
    /// The members' process IDs. Empty unless all of them run on this machine.
    pub(crate) pids: Vec<u32>,
    /// A one-line description for reports.
    pub(crate) description: String,
    status: StatusResponse,
    prefix: String,
    probe_timeout: Duration,
    is_dry_run: bool,
}

impl ExistingCluster {
    /// Queries the status of each configured endpoint, and checks that they belong to one cluster.
    pub(crate) fn connect(
        connection: &ConnectionArgs,
        safety: &SafetyArgs,
    ) -> Result<ExistingCluster> {
        let prefix = safety
            .prefix
            .as_deref()
            .unwrap_or("/holdfast-bench/")
            .to_owned();
        let probe_timeout = safety.probe_timeout.unwrap_or(Duration::from_secs(1));
        let mut members = Vec::new();
        let configured = endpoints(connection)?;
        for endpoint in &configured {
            let status = status_of(*endpoint).map_err(|error| {
                let hint = hint(&format!("{error:#}"), endpoint, configured.len());
                error.context(format!(
                    "cannot get the status of {} ({hint})",
                    endpoint.url()
                ))
            })?;
            members.push((*endpoint, status));
        }
        let cluster = |status: &StatusResponse| Some(status.header.as_ref()?.cluster_id);
        if let Some((other, _)) = members
            .iter()
            .find(|(_, status)| cluster(status) != cluster(&members[0].1))
        {
            let (first, other) = (members[0].0.url(), other.url());
            let message = format!("--endpoints: {first} and {other} belong to different clusters");
            return Err(UsageError(message).into());
        }
        let is_leader = |status: &StatusResponse| {
            let member_id = status.header.as_ref().map(|header| header.member_id);
            member_id == Some(status.leader)
        };
        members.sort_by_key(|(_, status)| !is_leader(status));
        let endpoints: Vec<_> = members.iter().map(|(endpoint, _)| *endpoint).collect();
        let (_, status) = members.swap_remove(0);
        let pids = connection.pid.clone();
        Ok(ExistingCluster {
            pids: pids.unwrap_or_else(|| processes(&endpoints)),
            description: format!(
                "etcd v3 API {}, {} endpoints: {}",
                status.version,
                endpoints.len(),
                endpoints
                    .iter()
                    .map(Endpoint::url)
                    .collect::<Vec<_>>()
                    .join(", ")
            ),
            endpoints,
            status,
            prefix,
            probe_timeout,
            is_dry_run: safety.dry_run,
        })
    }

    /// Returns the key prefix for workloads.
    pub(crate) fn load_prefix(&self) -> String {
        format!("{}load/", self.prefix)
    }

    /// Returns the key that marks the prefix as in use.
    fn claim_key(&self) -> Bytes {
        format!("{}claim", self.prefix).into()
    }

    /// Prints the expected impact, runs `body`, and deletes its keys even if it fails. Returns `None` for a dry run.
    pub(crate) fn execute<T>(
        &self,
        impact: &Impact,
        body: impl FnOnce() -> Result<T>,
    ) -> Result<Option<T>> {
        note!("{}", self.describe(impact));
        self.check_space(impact)?;
        if self.is_dry_run {
            return Ok(None);
        }
        self.stop_on_signals()?;
        self.claim()?;
        let probe = (!self.probe_timeout.is_zero())
            .then(|| Probe::start(self.endpoints[0], &self.prefix, self.probe_timeout));
        let mut done = probe.transpose().and_then(|_probe| body());
        if let Err(error) = done {
            // Some writes may still be in flight.
            std::thread::sleep(DRAIN_DELAY);
            done = Err(self.add_unreachable_members(error));
        }
        let mut removed = Ok(());
        for endpoint in &self.endpoints {
            removed = self.remove_keys(*endpoint);
            if removed.is_ok() {
                break;
            }
        }
        if let Err(error) = removed {
            let message = format!(
                "failed to delete the keys on any member ({error:#}). Once the cluster is available again, {}",
                self.cleanup_hint()
            );
            match done {
                Ok(_) => bail!(message),
                Err(_) => note!("holdfast-bench: {message}"),
            }
        }
        done.map(Some)
    }

    /// Adds the endpoints that no longer respond to an error's context.
    fn add_unreachable_members(&self, error: Error) -> Error {
        let unreachable = self.endpoints.iter();
        let unreachable = unreachable.filter(|endpoint| status_of(**endpoint).is_err());
        match unreachable
            .map(Endpoint::url)
            .collect::<Vec<_>>()
            .join(", ")
        {
            none if none.is_empty() => error,
            unreachable => error.context(format!("no response from {unreachable}")),
        }
    }

    fn describe(&self, impact: &Impact) -> String {
        let minutes = impact.duration.as_secs_f64() / 60.0;
        let unlimited = match impact.is_unlimited {
            true => " The load has no rate limit, so actual usage may be higher.",
            false => "",
        };
        let watchers = match impact.watchers {
            0 => String::new(),
            watchers => format!(
                " and up to {} watchers, which receive up to {} events per second",
                count(watchers as u64),
                count(impact.events)
            ),
        };
        let leases = match impact.leases {
            Some((leases, seconds)) => {
                let leases = count(leases);
                format!(" It grants {leases} leases, which expire within {seconds} s.")
            }
            None => String::new(),
        };
        let probe_timeout = match self.probe_timeout.as_secs_f64() {
            0.0 => String::new(),
            probe_timeout => format!(
                " It aborts if a probe read on a separate connection takes longer than {probe_timeout} s."
            ),
        };
        format!(
            "{}; {} MiB of data.\n\
             This takes about {minutes:.1} minutes. It opens {} connections{watchers}. It writes up to {} revisions, so that \
             the database grows by up to {} MiB until its next compaction.{unlimited} All keys (up to {}) are under {}, and are \
             deleted at the end, even after Ctrl-C.{leases}{probe_timeout}",
            self.description,
            number(self.status.db_size as f64 / MIB),
            impact.connections,
            count(impact.writes),
            number(impact.growth() / MIB),
            // Includes the claim key.
            count(impact.keys + 1),
            self.prefix,
        )
    }

    /// Fails if the run would approach the backend quota, beyond which the cluster rejects all writes.
    fn check_space(&self, impact: &Impact) -> Result<()> {
        let (used, quota) = (self.status.db_size as f64, self.status.db_size_quota as f64);
        ensure!(
            quota <= 0.0 || used + impact.growth() <= MAX_QUOTA_FRACTION * quota,
            "the run would approach the backend quota of {} MiB: compact and defragment the cluster, or reduce the load",
            number(quota / MIB)
        );
        Ok(())
    }

    /// Stops the load on Ctrl-C or SIGTERM, so that the keys get deleted. A second signal exits immediately.
    fn stop_on_signals(&self) -> Result<()> {
        let (command, mut is_second) = (self.cleanup_hint(), false);
        stop::on_signals(move || {
            if std::mem::replace(&mut is_second, true) {
                note!("holdfast-bench: some keys may remain; {command}");
                std::process::exit(130);
            }
            stop::request(stop::INTERRUPTED);
            note!("holdfast-bench: deleting the keys; press Ctrl-C again to skip the cleanup");
        })
    }

    /// Claims the prefix. Fails if it already contains keys.
    fn claim(&self) -> Result<()> {
        let (key, range_end) = range_of(&self.prefix);
        // An empty range compares like a key that does not exist.
        let is_empty = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: key.clone(),
            range_end: range_end.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
        };
        let put = PutRequest {
            key: self.claim_key(),
            value: "holdfast-bench is using this prefix, and deletes this key when it finishes"
                .into(),
            ..PutRequest::default()
        };
        let count = |key, range_end| RequestOp {
            request: Some(Op::RequestRange(RangeRequest {
                key,
                range_end,
                count_only: true,
                ..RangeRequest::default()
            })),
        };
        let claim = TxnRequest {
            compare: vec![is_empty],
            success: vec![RequestOp {
                request: Some(Op::RequestPut(put)),
            }],
            failure: vec![count(key, range_end), count(self.claim_key(), Bytes::new())],
        };
        let mut admin = AdminClient::new(self.endpoints[0])?;
        let response: TxnResponse = admin.fetch("/etcdserverpb.KV/Txn", &claim)?;
        if response.succeeded {
            return Ok(());
        }
        let found = |index: usize| match response.responses.get(index)?.response.as_ref()? {
            OpResponse::ResponseRange(found) => Some(found.count),
            _ => None,
        };
        let hint = match found(1) {
            Some(1) => format!(
                "Another benchmark is running, or an earlier one was killed; in that case, {}",
                self.cleanup_hint()
            ),
            _ => "They were not written by holdfast-bench".to_owned(),
        };
        bail!(
            "the prefix {} is not empty (keys: {}); choose another with --prefix. {hint}",
            self.prefix,
            found(0).unwrap_or_default()
        )
    }

    fn cleanup_hint(&self) -> String {
        format!(
            "delete its keys with: etcdctl del --prefix {0}load/; etcdctl del {0}claim",
            self.prefix
        )
    }

    /// Deletes the workload's keys and the claim key. Other keys under the same prefix are kept.
    fn remove_keys(&self, endpoint: Endpoint) -> Result<()> {
        let mut admin = AdminClient::new(endpoint)?;
        let (mut key, range_end) = range_of(&self.load_prefix());
        let first = key.clone();
        loop {
            let list = RangeRequest {
                key: key.clone(),
                range_end: range_end.clone(),
                limit: DELETE_BATCH_SIZE,
                keys_only: true,
                ..RangeRequest::default()
            };
            let found: RangeResponse = admin.fetch(RANGE, &list)?;
            let Some(last) = found.kvs.last() else {
                if key == first {
                    break;
                }
                // Rescan, in case a write that was in flight when the load stopped has been applied since.
                key = first.clone();
                continue;
            };
            let next: Bytes = [&last.key[..], b"\0"].concat().into();
            remove(&mut admin, key, next.clone())?;
            key = next;
        }
        remove(&mut admin, self.claim_key(), Bytes::new())
    }
}

/// Suggests the flag that most likely fixes a failed first request. `endpoints` is the number of configured endpoints.
fn hint(error: &str, endpoint: &Endpoint, endpoints: usize) -> &'static str {
    if error.contains("user name is empty") {
        "the cluster requires --user"
    } else if error.contains("CertificateRequired") {
        "the cluster requires --cert and --key"
    } else if error.contains("UnknownIssuer") {
        "pass the cluster's CA with --cacert"
    } else if endpoint.tls.is_none() {
        "check --endpoints; if the cluster uses TLS, use https://"
    } else if endpoints > 1 {
        "to measure without it, remove it from --endpoints"
    } else {
        "check --endpoints"
    }
}

/// Queries a member's status.
fn status_of(endpoint: Endpoint) -> Result<StatusResponse> {
    let path = "/etcdserverpb.Maintenance/Status";
    AdminClient::new(endpoint)?.fetch(path, &StatusRequest::default())
}

/// Deletes a range of keys, or a single key if `range_end` is empty.
fn remove(admin: &mut AdminClient, key: Bytes, range_end: Bytes) -> Result<()> {
    let request = DeleteRangeRequest {
        key,
        range_end,
        ..DeleteRangeRequest::default()
    };
    let _: DeleteRangeResponse = admin.fetch("/etcdserverpb.KV/DeleteRange", &request)?;
    Ok(())
}

/// Returns the process IDs behind the endpoints, or none unless all of them are on this machine.
fn processes(endpoints: &[Endpoint]) -> Vec<u32> {
    let found = endpoints
        .iter()
        .map(|endpoint| ports::listener(endpoint.address));
    let mut found: Vec<u32> = found.collect::<Option<_>>().unwrap_or_default();
    found.sort_unstable();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_proto::etcd::etcdserverpb::StatusResponse;

    use super::{ExistingCluster, Impact};

    fn cluster(megabytes: i64, quota: i64) -> ExistingCluster {
        ExistingCluster {
            endpoints: Vec::new(),
            pids: Vec::new(),
            description: "a cluster".to_owned(),
            status: StatusResponse {
                db_size: megabytes << 20,
                db_size_quota: quota << 20,
                ..StatusResponse::default()
            },
            prefix: "/here/".to_owned(),
            probe_timeout: Duration::from_secs(1),
            is_dry_run: false,
        }
    }

    fn impact(megabytes: u64) -> Impact {
        let mut impact = Impact {
            duration: Duration::from_secs(90),
            keys: 1_000,
            ..Impact::default()
        };
        impact.write(100.0, Duration::from_secs(10), 0);
        impact.bytes = megabytes << 20;
        impact
    }

    #[test]
    fn a_run_that_would_approach_the_quota_is_rejected() {
        assert!(cluster(700, 1_000).check_space(&impact(90)).is_ok());
        let error = cluster(700, 1_000).check_space(&impact(110)).unwrap_err();
        assert!(error.to_string().contains("quota of 1,000 MiB"), "{error}");
        // Older etcd versions do not report their quota.
        assert!(cluster(700, 0).check_space(&impact(110)).is_ok());
    }

    #[test]
    fn the_impact_is_described_in_time_revisions_and_bytes() {
        let describe = cluster(700, 1_000).describe(&impact(90));
        for part in [
            "about 1.5 minutes",
            "up to 1,000 revisions",
            "grows by up to 90.1 MiB",
            "under /here/",
            "longer than 1 s",
        ] {
            assert!(describe.contains(part), "{part}: {describe}");
        }
        let unlimited = Impact {
            is_unlimited: true,
            ..impact(90)
        };
        let describe = cluster(700, 1_000).describe(&unlimited);
        assert!(describe.contains("usage may be higher"), "{describe}");
    }
}
